//! Finds what has to be done about departed writers. Every restart leaves one behind, and none may
//! stay for good:
//!
//! | the writer is still named by | remedy |
//! |---|---|
//! | a value that merges | the value is *folded* (`state/crdt/fold.rs`) |
//! | the dot of an entry | the entry is *adopted*: written again, unchanged |
//! | only the version vector | it is dropped from the vector |
//!
//! Each remedy follows a pass of garbage collection (`collecting`), which shows that this node has
//! missed nothing.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::clocks::Dot;
use crate::base::context::ShortDot;
use crate::base::id::NodeId;
use crate::base::policy::SERVICES;
use crate::base::time::Time;
use crate::base::writer;
use crate::limits::{EVENT_ORIGINS_MAX, FOLDED_MAX};
use crate::membership::record::Standing;
use crate::node::env::Source;
use crate::node::replica::ReplicaCx;
use crate::node::swim::Electorate;
use crate::state::census::writers_tolerated;
use crate::state::entry::Entry;
use crate::state::garbage::{CUT_MAX, CollectRequest, Settling};
use crate::state::store::{EntrySlot, MergeResult};
use crate::state::write_set::WriteSet;

#[derive(Debug, Default)]
pub(super) struct Departed {
    /// Departed writers that no entry refers to, and since when.
    idle: BTreeMap<NodeId, Time>,
    /// Those that the next pass will drop.
    pub(super) to_drop: Vec<NodeId>,
    pub(super) to_rewrite: Rewrite,
    /// Where the searches for entries to adopt and for values to fold continue.
    next_entry: EntrySlot,
    next_value: EntrySlot,
}

/// Folds and adoptions that wait for a pass.
#[derive(Debug, Default)]
pub(super) struct Rewrite {
    /// The writers to fold, if all members have applied the same writes of them.
    pub(super) writers: Vec<Settling>,
    /// A value has so many writers that its fold cannot wait for absent members.
    pub(super) is_urgent: bool,
    pub(super) of_deleted: bool,
    values: Vec<EntrySlot>,
    entries: Vec<(EntrySlot, Dot)>,
}

impl Rewrite {
    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty() && self.entries.is_empty()
    }
}

impl ReplicaCx<'_> {
    /// Plans the work of the next passes.
    pub(crate) fn find_departed_writers(&mut self) {
        self.plan_drops();
        self.plan_adoptions();
        self.plan_folds();
        self.shorten_causes();
    }

    /// Writers of entries are only dropped after a long time, or when the version vector is half
    /// full, because members that come back need them to find out which entries were deleted.
    fn plan_drops(&mut self) {
        let (now, config) = (self.env.now.mono, &self.env.config);
        let vector = self.replica.store.vector();
        let known = vector.origins().chain(self.replica.events.heads().map(|(origin, _)| origin));
        let over = known.filter(|&origin| self.is_over(origin, vector.last(origin)));
        let since = |origin| self.replica.gc.departed.idle.get(&origin).copied().unwrap_or(now);
        let idle: BTreeMap<NodeId, Time> = over.map(|id| (id, since(id))).collect();
        let crowded = vector.len() > config.limits.writers / 2
            || self.replica.events.heads().count() > EVENT_ORIGINS_MAX / 2;
        // A small vector keeps the earlier writers of its members, for backups of any age.
        let stays = |origin| {
            let is_member = |slot| self.swim.table().standing(slot).is_live();
            vector.len() <= config.limits.writers / 64
                && self.swim.member_of(origin).is_some_and(is_member)
        };
        let is_due = |&(since, origin): &(Time, NodeId)| {
            let is_old = now.since(since) >= config.member_retention * WRITER_KEPT;
            crowded || !vector.knows(origin) || is_old && !stays(origin)
        };
        let mut due: Vec<_> = idle.iter().map(|(&id, &since)| (since, id)).filter(is_due).collect();
        due.sort_unstable();
        let departed = &mut self.replica.gc.departed;
        departed.to_drop = due.into_iter().take(CUT_MAX).map(|(_, origin)| origin).collect();
        departed.idle = idle;
    }

    /// Chooses entries to adopt once they keep a quarter of the possible writers in the version
    /// vector. Writers with many entries are not worth it.
    fn plan_adoptions(&mut self) {
        let most = (self.env.config.limits.writers / 4).max(2);
        let (store, departed) = (&mut self.replica.store, &mut self.replica.gc.departed);
        if store.vector().len() <= most {
            return;
        }
        let slots = store.slots_from(departed.next_entry, ENTRIES_EXAMINED);
        store.forget_removed_writers(slots.clone());
        // A store that keeps growing must not keep the search at its end.
        departed.next_entry = if slots.len() < ENTRIES_EXAMINED as usize { 0 } else { slots.end };
        let is_kept =
            |&writer: &NodeId| store.entries_of(writer) > 0 && self.swim.has_departed(writer);
        let kept = store.vector().origins().filter(is_kept).count();
        let chosen = &mut departed.to_rewrite.entries;
        if kept <= most || !self.majority.is_held(self.swim) {
            return chosen.clear();
        }
        let few = 2 * store.counts().1 / kept;
        let found = slots.filter_map(|slot| {
            let entry = &store.get(slot)?.entry;
            // Only its owner may write a service. An estimated TTL would replace the measured ones.
            let may = entry.is_live() && *entry.keyspace != *SERVICES && !entry.has_estimated_ttl();
            let writer = entry.dot.origin;
            (may && store.entries_of(writer) <= few && is_kept(&writer))
                .then_some((slot, entry.dot))
        });
        chosen.retain(|&(slot, dot)| store.get(slot).is_some_and(|it| it.entry.dot == dot));
        chosen.extend(found);
        // An adoption only helps if it takes all entries of a writer.
        chosen.sort_unstable_by_key(|&(_, dot)| dot);
        chosen.dedup();
        chosen.truncate(ADOPTED_AT_ONCE);
        if chosen.iter().all(|(_, dot)| dot.origin == chosen[0].1.origin) {
            chosen.clear();
        }
    }

    /// Chooses values to fold, and the writers that the members have to agree on for that.
    pub(super) fn plan_folds(&mut self) {
        let (store, start) = (&self.replica.store, self.replica.gc.departed.next_value);
        let crowded = &store.census().crowded;
        let may = self.majority.is_held(self.swim);
        let all_present = self.swim.absent().next().is_none();
        let (mut writers, mut values, mut kind) = (BTreeSet::new(), Vec::new(), (false, false));
        let (mut examined, mut next) = (0, start);
        for &slot in crowded.range(start..).chain(crowded.range(..start)).take_while(|_| may) {
            let entry = &store.kept(slot).entry;
            let Some(value) = &entry.merged else { continue };
            let urgent = value.context().writers() > URGENT_WRITERS;
            let deleted = !entry.is_live();
            let foldable = value.foldable().map(|dot| dot.writer);
            let gone: Vec<u64> =
                foldable.filter(|&it| self.may_fold(it, urgent || deleted)).collect();
            let is_due = gone.len() > writers_tolerated(entry, &self.env.config.limits);
            if is_due && (urgent || all_present) && (values.is_empty() || (urgent, deleted) == kind)
            {
                for writer in value.last_fold().map(|dot| dot.writer).into_iter().chain(gone) {
                    writers.extend((writers.len() < FOLDED_MAX).then_some(writer));
                }
                values.push(slot);
                kind = (urgent, deleted);
            }
            (examined, next) = (examined + entry.bytes(), slot + 1);
            if examined >= VALUE_BYTES_EXAMINED {
                break;
            }
        }
        let settling = |writer| Settling { writer, digest: store.digest_of(writer) };
        let writers = writers.into_iter().map(settling).collect();
        let departed = &mut self.replica.gc.departed;
        let entries = std::mem::take(&mut departed.to_rewrite.entries);
        let (is_urgent, of_deleted) = kind;
        departed.to_rewrite = Rewrite { writers, is_urgent, of_deleted, values, entries };
        departed.next_value = next;
    }

    /// Whether the writer with this short id has departed. A member that has left may not have
    /// handed over its last writes, so its writers are only folded `even_if_left`.
    fn may_fold(&self, writer: u64, even_if_left: bool) -> bool {
        let has_left = |slot| self.swim.table().standing(slot) == Standing::Left;
        self.replica.store.vector().origin_of(writer).is_none_or(|origin| {
            self.is_gone(origin)
                && (even_if_left || !self.swim.member_of(origin).is_some_and(has_left))
        })
    }

    /// A bit for each writer of the request that this node agrees to fold.
    pub(super) fn settled(&self, request: &CollectRequest) -> u64 {
        let may = request.forced || self.swim.absent().next().is_none();
        let agrees = |&Settling { writer, digest }: &Settling| {
            may && self.may_fold(writer, request.forced || request.of_deleted)
                && self.replica.store.digest_of(writer) == digest
        };
        request
            .settling
            .iter()
            .enumerate()
            .fold(0, |mask, (at, it)| mask | u64::from(agrees(it)) << at)
    }

    /// Folds and adopts under a writer id that is used only this once, so nothing has to wait for the
    /// disk. Returns whether anything was written.
    pub(super) fn rewrite(&mut self, plan: &Rewrite, settled: u64, writer: NodeId) -> bool {
        if !self.majority.is_held(self.swim) {
            return false;
        }
        let agreed = plan.writers.iter().enumerate().filter(|(at, _)| settled >> at & 1 == 1);
        let agreed: BTreeSet<u64> = agreed.map(|(_, it)| it.writer).collect();
        let folds = plan.values.iter().map(|&slot| (slot, None));
        let (mut dot, mut bytes) = (Dot { origin: writer, seq: 1 }, 0);
        for (slot, adopted) in folds.chain(plan.entries.iter().map(|&(at, dot)| (at, Some(dot)))) {
            let Some(old) = self.replica.store.get(slot).map(|kept| &kept.entry) else { continue };
            let short = ShortDot::from(dot);
            let value = old.merged.as_ref().and_then(|value| match adopted {
                Some(_) => Some(value.rewritten(short)),
                None => value.folded(short, &agreed),
            });
            if !adopted.map_or(value.is_some(), |dot| dot == old.dot) || bytes > REWRITTEN_BYTES {
                continue;
            }
            // Every write that would have won against the old entry also wins against this one.
            let timestamp = old.timestamp.next();
            let mut entry = Entry { timestamp, dot, group: (dot.seq, 1), ..old.clone() };
            entry.superseded.add(old.dot);
            value.into_iter().for_each(|value| entry.set_merged(value));
            bytes += entry.bytes();
            if let MergeResult::Won(slot) = self.replica.store.apply(entry) {
                dot.seq += 1;
                self.env.stats.entries_adopted += u64::from(adopted.is_some());
                self.env.stats.values_folded += u64::from(adopted.is_none());
                self.entry_won(slot, None, Source::Own);
            }
        }
        dot.seq > 1
    }

    /// Lets causal writes leave out the writers that are long gone.
    pub(super) fn shorten_causes(&mut self) {
        self.replica.store.find_implied_causes(|it| self.swim.is_long_gone(it, self.env.now));
    }

    /// Whether a writer has departed and nothing that this node holds refers to it.
    pub(super) fn is_over(&self, origin: NodeId, last: u64) -> bool {
        self.is_gone(origin)
            && self.replica.store.is_idle(origin, last)
            && self.replica.events.is_quiet(origin)
    }

    /// Whether the writer cannot write again.
    pub(super) fn is_gone(&self, origin: NodeId) -> bool {
        origin != self.env.writer && origin != self.env.id && self.swim.has_departed(origin)
    }

    /// Drops departed writers that the peer has dropped too.
    pub(super) fn drop_writers_with_peer(&mut self, applied: &WriteSet) {
        for run in applied.runs().filter(|run| run.from == 1) {
            let last = self.replica.store.vector().last(run.origin);
            if self.is_over(run.origin, last) || run.to == 0 && self.is_failed_sender(run.origin) {
                self.drop_writer(run.origin, 0);
            }
        }
    }

    /// Whether all that remains of a failed member is the number of its last event. A peer that has
    /// dropped that number does not take it back, so keeping it would keep the fingerprints apart.
    fn is_failed_sender(&self, origin: NodeId) -> bool {
        let table = self.swim.table();
        table.find(origin).is_some_and(|slot| table.standing(slot) == Standing::Failed)
            && self.replica.store.is_idle(origin, 0)
            && self.replica.events.is_quiet(origin)
    }

    pub(super) fn drop_writer(&mut self, origin: NodeId, last: u64) {
        self.replica.store.prune(origin, last);
        self.replica.events.remove_origin(origin);
        self.env.stats.writers_collected += 1;
    }

    /// Undoes `drop_writer` for a node that is a member again.
    pub(crate) fn restore_writer(&mut self, origin: NodeId) {
        self.replica.store.remember_writer(origin);
        if let Some(slot) = self.swim.table().find(origin) {
            let boot = self.swim.table().facts(slot).boot;
            self.replica.store.remember_writer(writer::of_process(origin, boot));
        }
        let due = self.replica.events.restore_origin(origin);
        self.deliver(due);
    }
}

/// A departed writer stays in the version vector for this many times `member_retention`, 30 days by
/// default. A member that was away for as long can still find out which of its entries were
/// deleted.
const WRITER_KEPT: u32 = 10;
/// A counter with this many writers has a sixth of the largest size.
const URGENT_WRITERS: usize = 4096;
/// These bound the work of one step to a few milliseconds.
const ENTRIES_EXAMINED: EntrySlot = 16_384;
const VALUE_BYTES_EXAMINED: usize = 256 * 1024;
const ADOPTED_AT_ONCE: usize = 2048;
const REWRITTEN_BYTES: usize = 4 * 1024 * 1024;
