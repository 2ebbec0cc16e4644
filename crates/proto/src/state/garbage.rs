//! Garbage collection: removes deletes and departed writers once all members know of them.
//!
//! [`Store::follow`] handles the return of a member: it removes the entries that the
//! others deleted while the member was away.

use std::collections::BTreeMap;

use super::crdt::Merged;
use super::entry::Entry;
use super::store::{EntrySlot, Store};
use super::write_set::WriteSet;
use crate::base::clocks::{Dot, Hlc, INTERVALS_MAX, Run};
use crate::base::context::ShortDot;
use crate::base::id::NodeId;
use crate::limits::FOLDED_MAX;
use crate::wire::codec::{Decoded, Reader, put_u32, put_u64, put_varint};
use crate::wire::frame::{kind, put_frame};

/// Runs of writes in one request, so that it fits a datagram.
pub const CUT_MAX: usize = 48;
/// Deletes examined for one request. Further ones are left to the next.
const SCAN_MAX: usize = 65_536;

/// Asks a member whether it has durably applied these writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectRequest {
    pub pass: u64,
    pub round: u8,
    /// The latest garbage collection epoch of the node that asks.
    pub head: u64,
    pub cut: WriteSet,
    /// Deletes with a later timestamp are kept. Some clock is behind them, and a node with that
    /// clock would issue lower timestamps than theirs.
    pub upto: Hlc,
    /// A bit for each departed writer, at the position of its last run in `cut`. The bit asks
    /// whether the writer can be removed. In the last round, it tells members to remove it.
    pub gone: u64,
    /// The coordinator is short of room, so the pass does not wait for absent members.
    pub forced: bool,
    /// The values to fold are deleted, so no write of a member that has left can count twice.
    pub of_deleted: bool,
    /// Departed writers that the coordinator wants to fold.
    pub settling: Vec<Settling>,
}

/// The short id of a writer, and a hash of which of its writes were applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settling {
    pub writer: u64,
    pub digest: u32,
}

/// The last round: all members have agreed, so they can collect.
pub const COMMIT_ROUND: u8 = u8::MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectResponse {
    pub pass: u64,
    pub round: u8,
    pub yes: bool,
    pub head: u64,
    /// The latest timestamp of deletes that this member agrees to collect.
    pub clock: Hlc,
    /// The departed writers that this member agrees to remove.
    pub gone: u64,
    /// If `yes`: writes that lost to others on this member. As long as some members do not know
    /// that, an old copy could return. Otherwise: the writes of the request that this member has
    /// not applied.
    pub writes: WriteSet,
    /// A bit for each writer that this member agrees to fold.
    pub settled: u64,
}

impl CollectRequest {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::GC_REQUEST, |out| {
            put_u64(out, self.pass);
            out.push(self.round);
            put_u64(out, self.head);
            put_u64(out, self.gone);
            put_u64(out, self.upto.0);
            self.cut.put(out);
            out.extend([self.forced, self.of_deleted].map(u8::from));
            put_varint(out, self.settling.len() as u64);
            for settling in &self.settling {
                put_u64(out, settling.writer);
                put_u32(out, settling.digest);
            }
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<CollectRequest> {
        let mut r = Reader::new(body);
        Ok(CollectRequest {
            pass: r.u64("pass")?,
            round: r.u8("round")?,
            head: r.u64("head")?,
            gone: r.u64("gone")?,
            upto: r.hlc("deletes up to")?,
            cut: WriteSet::read(&mut r, CUT_MAX)?,
            forced: r.u8("forced")? != 0,
            of_deleted: r.u8("of deleted")? != 0,
            settling: (0..r.count(FOLDED_MAX, 12, "writers")?)
                .map(|_| Ok(Settling { writer: r.u64("writer")?, digest: r.u32("digest")? }))
                .collect::<Decoded<_>>()?,
        })
    }
}

impl CollectResponse {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::GC_RESPONSE, |out| {
            put_u64(out, self.pass);
            out.push(self.round);
            out.push(u8::from(self.yes));
            put_u64(out, self.head);
            put_u64(out, self.gone);
            put_u64(out, self.clock.0);
            self.writes.put(out);
            put_varint(out, self.settled);
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<CollectResponse> {
        let mut r = Reader::new(body);
        Ok(CollectResponse {
            pass: r.u64("pass")?,
            round: r.u8("round")?,
            yes: r.u8("yes")? != 0,
            head: r.u64("head")?,
            gone: r.u64("gone")?,
            clock: r.hlc("clock")?,
            writes: WriteSet::read(&mut r, CUT_MAX)?,
            settled: if r.is_empty() { 0 } else { r.varint("settled")? },
        })
    }
}

/// The slots for which a peer has an entry. The entry is included if it differs from the local one.
pub type PeerEntries = BTreeMap<EntrySlot, Option<Box<Entry>>>;

/// Whether some node has applied a write.
type HasApplied<'a> = &'a dyn Fn(Dot) -> bool;

/// Deletes that all members have agreed to drop, and the slot at which the search for them
/// continues.
#[derive(Debug)]
pub(super) struct Agreed {
    cut: WriteSet,
    upto: Hlc,
    next: EntrySlot,
}

impl Store {
    /// Number of deletes and cleared values.
    pub fn tombstones(&self) -> usize {
        self.dead.len()
    }

    /// Number of deletes with a later timestamp than this, as far as one pass examines them.
    pub fn deletes_after(&self, timestamp: Hlc) -> usize {
        let deletes = self.dead.iter().take(SCAN_MAX).map(|&slot| &self.kept(slot).entry);
        deletes.filter(|delete| delete.timestamp > timestamp).count()
    }

    /// The median timestamp of the deletes that a pass could collect.
    pub fn median_delete(&self) -> Hlc {
        let deletes = self.dead.iter().take(SCAN_MAX).map(|&slot| &self.kept(slot).entry);
        let collectable = deletes.filter(|it| it.merged.is_none() || self.needs(it).is_some());
        let mut timestamps: Vec<Hlc> = collectable.map(|delete| delete.timestamp).collect();
        match timestamps.len() {
            0 => Hlc(0),
            count => *timestamps.select_nth_unstable((count - 1) / 2).1,
        }
    }

    /// Number of departed writers that were removed and are still remembered.
    pub fn dropped_writers(&self) -> usize {
        self.pruned.len()
    }

    /// The writes of these runs that were not applied here. Runs of removed writers do not count.
    pub fn lacking(&self, runs: impl Iterator<Item = Run>) -> WriteSet {
        let dropped = |run: &Run| self.pruned(run.origin).is_some_and(|last| last >= run.to);
        let open = runs.filter(|run| !self.vector.covers_run(*run) && !dropped(run));
        let lacking: Vec<Run> = open.flat_map(|run| self.not_applied(run)).collect();
        let full = |run: &Run| self.vector.beyond(run.origin).len() == INTERVALS_MAX;
        if !lacking.iter().any(full) {
            return lacking.into_iter().collect();
        }
        // The vector is full and does not list all applied writes. Deletes that are held were
        // applied.
        let held = self.dead.iter().take(SCAN_MAX).map(|&slot| self.kept(slot).entry.dot);
        let held: WriteSet = held.map(Run::from).collect();
        lacking.into_iter().flat_map(|run| held.beside(run)).collect()
    }

    fn not_applied(&self, run: Run) -> Vec<Run> {
        let applied: WriteSet = self.vector.runs(run.origin, run.to).collect();
        applied.beside(run)
    }

    /// The writes that all members must have applied before the deletes up to this timestamp can be
    /// dropped, and whether there are more than fit one request.
    pub fn deletes_cut(&self, upto: Hlc) -> (WriteSet, bool) {
        let mut cut = WriteSet::default();
        let mut more = self.dead.len() > SCAN_MAX;
        for needs in self.deletes_up_to(upto) {
            let runs: Vec<Run> = needs
                .into_iter()
                .map(|dot| self.run_up_to(dot))
                .filter(|&r| !cut.covers(r))
                .collect();
            if cut.len() + runs.len() <= CUT_MAX {
                cut.join(&runs.into_iter().collect());
            } else {
                more = true;
            }
        }
        (cut, more)
    }

    /// The same for clusters in which a full member has not applied all writes before a delete.
    /// Only the deletes themselves are listed, without those that some member is `lacking`.
    pub fn single_deletes_cut(&self, upto: Hlc, lacking: &WriteSet) -> (WriteSet, bool) {
        let mut cut = WriteSet::default();
        let mut more = self.dead.len() > SCAN_MAX;
        let mut deletes: Vec<Vec<Dot>> = self.deletes_up_to(upto).collect();
        deletes.retain(|needs| !needs.iter().any(|&dot| lacking.covers(dot.into())));
        deletes.sort_unstable();
        for needs in deletes {
            let runs = needs.iter().filter(|&&dot| !cut.extends_to(dot)).count();
            if cut.len() + runs <= CUT_MAX {
                needs.into_iter().for_each(|dot| cut.append(dot));
            } else {
                more = true;
            }
        }
        (cut, more)
    }

    /// What each delete up to this timestamp needs, as far as one pass looks.
    fn deletes_up_to(&self, upto: Hlc) -> impl Iterator<Item = Vec<Dot>> + '_ {
        let deletes = self.dead.iter().take(SCAN_MAX).map(|&slot| &self.kept(slot).entry);
        deletes.filter(move |entry| entry.timestamp <= upto).filter_map(|entry| self.needs(entry))
    }

    /// The run of applied writes that ends with this one.
    fn run_up_to(&self, dot: Dot) -> Run {
        let last = self.vector.runs(dot.origin, dot.seq).last();
        last.filter(|run| run.to == dot.seq).unwrap_or(dot.into())
    }

    /// The writes that all members must have applied before this delete can be dropped; `None` if
    /// they are not all applied here.
    fn needs(&self, entry: &Entry) -> Option<Vec<Dot>> {
        let mut needs = vec![entry.dot];
        for write in entry.merged.iter().flat_map(|merged| merged.context().dots()) {
            // If there is no origin, the writer has departed and was removed.
            if let Some((origin, _)) = self.vector.find_short(write.writer) {
                needs.push(Dot { origin, seq: write.seq });
            }
        }
        let here = needs.len() <= CUT_MAX && needs[1..].iter().all(|&dot| self.vector.covers(dot));
        here.then_some(needs)
    }

    /// Allows deletes up to this timestamp to be dropped if `cut` covers them. After that, only the
    /// version vector shows that they were applied.
    pub fn mark_collectable(&mut self, cut: WriteSet, upto: Hlc) {
        self.agreed.push_back(Agreed { cut, upto, next: 0 });
    }

    /// Whether some deletes are still to be examined for dropping.
    pub fn has_collectable(&self) -> bool {
        !self.agreed.is_empty()
    }

    /// Examines up to `most` deletes, and drops and returns those that can go.
    pub fn drop_tombstones(&mut self, most: usize) -> Vec<Entry> {
        let Some(mut agreed) = self.agreed.pop_front() else { return Vec::new() };
        let within = |needs: Vec<Dot>| needs.iter().all(|&dot| agreed.cut.covers(dot.into()));
        let looked_at: Vec<EntrySlot> =
            self.dead.range(agreed.next..).copied().take(most).collect();
        let may_go = |slot: &EntrySlot| {
            let entry = &self.kept(*slot).entry;
            entry.timestamp <= agreed.upto && self.needs(entry).is_some_and(within)
        };
        let over: Vec<EntrySlot> = looked_at.iter().copied().filter(may_go).collect();
        if let (Some(last), true) = (looked_at.last(), looked_at.len() == most) {
            agreed.next = last + 1;
            self.agreed.push_front(agreed);
        }
        over.into_iter().map(|slot| self.remove(slot)).collect()
    }

    /// Adds the writes beyond the contiguous prefixes that a peer has applied, after a complete
    /// sync with it.
    pub fn join_beyond(&mut self, applied: &WriteSet) {
        for Run { origin, from, to } in applied.runs().filter(|run| run.from > 1) {
            let room = self.has_room_for_writer(origin);
            if room && self.pruned(origin).is_none_or(|last| last < to) {
                self.void(origin, from, to);
            }
        }
    }

    /// Removes losing writes that all members know.
    pub fn settle_losers(&mut self, known: &WriteSet) {
        self.losers.retain(|&origin, &mut seq| !known.covers(Dot { origin, seq }.into()));
    }

    /// Writes that lost to others here and that some members may not have applied.
    pub fn losers(&self) -> WriteSet {
        self.losers.iter().flat_map(|(&origin, &seq)| self.vector.runs(origin, seq)).collect()
    }

    /// Whether no entry was written by this writer, and no write of it after `last` was applied.
    pub fn is_idle(&self, origin: NodeId, last: u64) -> bool {
        let here = self.vector.last(origin) <= last;
        (here || self.pruned.contains_key(&origin)) && !self.by_origin.contains_key(&origin)
    }

    /// Removes a departed writer, whose last known write is `last`.
    pub fn prune(&mut self, origin: NodeId, last: u64) {
        let here = self.vector.last(origin);
        if here > 0 {
            self.uncover(origin);
        }
        self.remember_pruned(origin, here.max(last));
        self.losers.remove(&origin);
    }

    /// Whether this writer was removed recently.
    pub fn was_pruned(&self, origin: NodeId) -> bool {
        self.pruned.contains_key(&origin)
    }

    /// The last write of a removed writer.
    pub fn pruned(&self, origin: NodeId) -> Option<u64> {
        self.pruned.get(&origin).copied()
    }

    /// Takes back the removal of a writer that is a member again. Its earlier writes count as
    /// applied again, so that the member finds out which of them were deleted.
    pub fn remember_writer(&mut self, origin: NodeId) {
        if let Some(last @ 1..) = self.pruned.remove(&origin)
            && self.has_room_for_writer(origin)
        {
            self.void(origin, 1, last);
        }
    }

    /// Follows the deletes of a peer after all of its entries were received. An entry that the peer
    /// has `seen` but no longer has was deleted there: it is removed and returned, or replaced by
    /// the peer's version, whose slot is returned. Entries that the peer has not seen stay.
    pub fn follow(
        &mut self,
        mut held: PeerEntries,
        seen: &WriteSet,
    ) -> (Vec<Entry>, Vec<EntrySlot>) {
        let seen = |dot: Dot| seen.covers(dot.into());
        let (mut deleted, mut changed) = (Vec::new(), Vec::new());
        for slot in 0..self.entries.len() as EntrySlot {
            let Some(ours) = self.get(slot).map(|kept| &kept.entry) else { continue };
            let theirs = match held.remove(&slot) {
                // A higher rank would have won here, unless this node had deleted it.
                Some(Some(theirs)) if theirs.rank() <= ours.rank() => Some(*theirs),
                Some(_) => continue,
                None => None,
            };
            let same_kind = theirs.as_ref().is_some_and(|theirs| theirs.rank() == ours.rank());
            let was_deleted = match &ours.merged {
                Some(merged) => {
                    // A writer leaves the version vector only after all members had its writes.
                    let is_removed = |writer| self.vector.origin_of(writer).is_none();
                    let was_seen = |it: ShortDot| {
                        self.has(it, &seen) || is_removed(it.writer) && seen(ours.dot)
                    };
                    !same_kind && merged.context().dots().all(was_seen)
                }
                None => seen(ours.dot),
            };
            let rest = self.without_deleted(ours, theirs.as_ref(), &seen);
            if let Some(entry) = if was_deleted { theirs } else { rest } {
                self.replace(slot, entry);
                changed.push(slot);
            } else if was_deleted {
                deleted.push(self.remove(slot));
            }
        }
        (deleted, changed)
    }

    /// A received entry without the parts that this node has deleted and garbage-collected; `None`
    /// if it has no such parts.
    pub fn without_collected(&self, entry: &Entry) -> Option<Entry> {
        let ours = entry.kind().and_then(|_| self.find(&entry.keyspace, &entry.key));
        self.without_deleted(entry, ours.map(|kept| &kept.entry), &|dot| self.vector.covers(dot))
    }

    /// A received entry without the parts that earlier folds of the value here have replaced.
    pub(super) fn without_folded(&self, entry: Entry) -> Entry {
        let ours = entry.kind().and_then(|_| self.find(&entry.keyspace, &entry.key));
        let fold = ours.and_then(|kept| kept.entry.merged.as_ref()?.last_fold());
        fold.and_then(|_| self.without_collected(&entry)).unwrap_or(entry)
    }

    /// An entry without the parts that some node has deleted, given its entry of the key and the
    /// writes that it has applied. If its entry knows nothing of an applied write, that write went
    /// with a tombstone or a fold.
    fn without_deleted(
        &self,
        entry: &Entry,
        held: Option<&Entry>,
        applied: HasApplied,
    ) -> Option<Entry> {
        let merged = entry.merged.as_ref()?;
        let rest = merged.without(|write| {
            let known = held.is_some_and(|held| {
                let has_seen = || held.merged.as_ref().is_some_and(|value| value.has_seen(write));
                held.rank() > entry.rank() || held.rank() == entry.rank() && has_seen()
            });
            // The last write of a writer includes its earlier ones.
            let last = ShortDot { seq: merged.context().upto(write.writer), ..write };
            !known && (self.has(write, applied) || self.has(last, applied))
        })?;

        // That node may count the earlier writes as applied although it has never held them.
        if !self.rescues_of(entry).into_iter().all(applied) {
            return None;
        }

        let mut entry = entry.clone();
        entry.set_merged(rest);
        Some(entry)
    }

    /// Whether a node has applied all writes to this value.
    pub(super) fn has_all(&self, merged: &Merged, applied: HasApplied) -> bool {
        merged.context().dots().all(|write| self.has(write, applied))
    }

    fn has(&self, ShortDot { writer, seq }: ShortDot, applied: HasApplied) -> bool {
        // A resync drops the writers that the peer has dropped before it compares the values.
        let dropped = || {
            let (&origin, _) = self.pruned.range(NodeId::first_with_short(writer)..).next()?;
            (origin.short() == writer).then_some(origin)
        };
        let origin = self.vector.origin_of(writer).or_else(dropped);
        origin.is_some_and(|origin| applied(Dot { origin, seq }))
    }
}
