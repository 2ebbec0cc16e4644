//! Writes values that merge concurrent changes, such as counters and sets. Gossip sends only the
//! change to a large value. A node that lacks what the change builds on gets the complete value by
//! a sync.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::base::context::ShortDot;
use crate::base::operation::{Kind, Operation};
use crate::base::time::Time;
use crate::dissemination::queue::Topic;
use crate::io::{CommandError, CommandId};
use crate::limits::DELTAS_KEPT_MAX;
use crate::node::env::Source;
use crate::node::replica::ReplicaCx;
use crate::node::replica::applying::Applied;
use crate::state::crdt::Merged;
use crate::state::delta::EntryDelta;
use crate::state::entry::Advert;
use crate::state::room::Growth;
use crate::state::store::{EntrySlot, MergeResult};

/// A missing base is forgotten after this many ticks. The next change may just arrive out of order
/// again.
const GAP_TICKS: u32 = 10;
/// Changes that wait for their base. A further one replaces the newest.
const EARLY_MAX: usize = 32;

/// The changes that gossip sends instead of complete values, by entry.
#[derive(Debug, Default)]
pub(crate) struct Deltas {
    kept: BTreeMap<EntrySlot, PendingMerge>,
    /// Entries for which a change arrived without its base, each with the time from which another
    /// one makes this node fetch the complete value.
    gaps: BTreeMap<EntrySlot, Time>,
    /// Changes from the tree that came before their base, each with the time of its arrival.
    early: Vec<(Time, Source, EntryDelta)>,
}

/// Recent changes of one entry.
#[derive(Debug)]
struct PendingMerge {
    /// Each change with its arrival time, oldest first.
    parts: VecDeque<(Time, EntryDelta)>,
    /// The newest changes that fit into one update. A node that missed one of them gets it with the
    /// next.
    together: EntryDelta,
}

impl Deltas {
    pub(crate) fn of(&self, slot: EntrySlot) -> Option<&EntryDelta> {
        self.kept.get(&slot).map(|earlier| &earlier.together)
    }

    /// Whether to fetch the complete value, because another change arrived without its base and the
    /// base is not merely late.
    fn is_lacking(&mut self, slot: EntrySlot, tick: Duration, now: Time) -> bool {
        let due = self.gaps.get(&slot).copied().filter(|&due| now < due + tick * GAP_TICKS);
        let lacking = due.is_some_and(|due| due <= now);
        if lacking || due.is_none() {
            if self.gaps.len() >= DELTAS_KEPT_MAX {
                self.gaps.pop_first();
            }
            self.gaps.insert(slot, now + tick);
        }
        lacking
    }

    /// Adds a change to those that arrived after `since`.
    fn keep(&mut self, slot: EntrySlot, delta: EntryDelta, since: Time, now: Time) {
        let earlier = self.kept.remove(&slot).map(|earlier| earlier.parts).unwrap_or_default();
        let mut parts: VecDeque<_> = earlier.into_iter().filter(|&(at, _)| at > since).collect();
        let mut together = delta.clone();
        let fit = parts.iter().rev().take_while(|(_, part)| together.merge(part)).count();
        parts.drain(..parts.len() - fit);
        parts.push_back((now, delta));
        if self.kept.len() >= DELTAS_KEPT_MAX {
            self.kept.pop_first();
        }
        self.kept.insert(slot, PendingMerge { parts, together });
    }
}

/// A removal can add more bytes for its writer than it frees. If it were refused for that, a new
/// process could never shrink a set of short elements.
fn is_allowed_at_any_size(operation: &Operation) -> bool {
    match operation {
        Operation::Field { operation, .. } => is_allowed_at_any_size(operation),
        Operation::Remove(_) | Operation::RemoveField { .. } => true,
        Operation::Disable | Operation::Clear | Operation::Restore(_) => true,
        Operation::Assign { .. } | Operation::Insert(_) | Operation::Enable => false,
        Operation::Add(_) | Operation::Offer(_) => false,
    }
}

impl ReplicaCx<'_> {
    /// The value that an operation builds on, including own writes that are not on disk yet.
    pub(crate) fn value_to_update(
        &self,
        keyspace: &str,
        key: &[u8],
        kind: Kind,
    ) -> Result<Merged, CommandError> {
        let Some(entry) = self.replica.latest(keyspace, key) else { return Ok(Merged::new(kind)) };
        self.may_become(&entry, Some(kind))?;
        let value = entry.merged.as_deref().filter(|value| value.kind() == kind);
        Ok(value.cloned().unwrap_or_else(|| Merged::new(kind)))
    }

    /// Applies an operation to a value that merges.
    pub(crate) fn update(
        &mut self,
        command: CommandId,
        keyspace: String,
        key: Vec<u8>,
        kind: Kind,
        operation: Operation,
    ) {
        // Clearing a value frees capacity, so the limits treat it as a delete.
        let writes = vec![(key, (operation != Operation::Clear).then(Vec::new))];
        let may =
            self.may_update(&keyspace, kind).and_then(|()| self.may_accept(&keyspace, &writes));
        let merged = may.and_then(|()| {
            let event =
                ShortDot { writer: self.env.writer.short(), seq: self.replica.writes.next_seq() };
            let mut value = self.value_to_update(&keyspace, &writes[0].0, kind)?;
            let change = value.apply(event, &operation).map_err(CommandError::Operation)?;
            if !value.is_empty() {
                self.check_size(&keyspace, &writes[0].0, &operation, value.size())?;
            }
            Ok((value, change))
        });
        let (merged, change) = match merged {
            Ok(merged) => merged,
            Err(error) => {
                self.count_refusal(&error);
                return self.env.reply(command, Err(error));
            }
        };
        let mut entries = self.number(&keyspace, writes, Some(kind));
        entries[0].set_merged(merged);
        self.make_durable(command, entries, Some(change));
    }

    /// Beyond its limit, a value accepts only operations that shrink it.
    fn check_size(
        &self,
        keyspace: &str,
        key: &[u8],
        operation: &Operation,
        bytes: usize,
    ) -> Result<(), CommandError> {
        if bytes > self.env.config.limits.value_bytes && !is_allowed_at_any_size(operation) {
            let before = self.replica.latest(keyspace, key).map_or(0, |entry| entry.value_bytes());
            if bytes >= before {
                return Err(CommandError::ValueLength { bytes });
            }
        }

        let held = self.replica.store.find(keyspace, key).map_or(0, |kept| kept.entry.bytes());
        let before =
            self.replica.store.find(keyspace, key).map_or(0, |kept| kept.entry.value_bytes());
        let memory =
            if is_allowed_at_any_size(operation) { 0 } else { bytes.saturating_sub(before) };
        self.replica.fits_quota(keyspace, Growth { bytes: bytes.saturating_sub(held), memory })
    }

    /// An update builds on the data of its keyspace. Like any write, the first one creates it.
    fn may_update(&self, keyspace: &str, kind: Kind) -> Result<(), CommandError> {
        if self.replica.knows_keyspace(keyspace) {
            self.replica.may_read(keyspace, self.swim.is_synced())?;
        }
        self.replica.policy_admits(keyspace, Some(kind))
    }

    /// Stores the change that gossip sends for this entry. Without one, gossip sends the complete
    /// value.
    pub(crate) fn keep_delta(&mut self, slot: EntrySlot, delta: Option<EntryDelta>, via: Source) {
        let now = self.env.now.mono;
        let topic = self.replica.topic_of(slot);
        let key = u64::from(slot);

        // The tree delivers the changes of others itself. Here they would crowd out our own.
        let waits_for_tree = self.gossip.waits_for_tree(topic, key);
        if waits_for_tree && matches!(via, Source::Tree(..)) {
            return;
        }

        let Some(delta) = delta else {
            self.replica.writes.deltas.kept.remove(&slot);
            return;
        };

        // The tree sends each change once. After a dropped one, all would fetch the whole value.
        let unsent = self.replica.writes.deltas.of(slot).filter(|_| waits_for_tree);
        if unsent.is_some_and(|unsent| !delta.clone().merge(unsent)) {
            self.gossip().send_early(topic, key);
        }

        let since = if self.gossip.waits_for_tree(topic, key) {
            Time::ZERO
        } else if self.gossip.is_queued(topic, key) {
            now - self.swim.spread_time(&self.env.config)
        } else {
            now
        };
        self.replica.writes.deltas.keep(slot, delta, since, now);
    }

    /// Applies a change, and then those that have overtaken it on the way.
    pub(crate) fn apply_delta(
        &mut self,
        delta: EntryDelta,
        via: Source,
        from: SocketAddr,
    ) -> Applied {
        let applied = self.apply_one_delta(delta, via, from);
        if applied == Applied::New {
            self.apply_early_deltas();
        }
        applied
    }

    /// The tree sends each change once, so one that lacks its base has to be tried again.
    pub(super) fn apply_early_deltas(&mut self) {
        let (now, longest) = (self.env.now.mono, self.env.config.tick * GAP_TICKS);
        let mut early = std::mem::take(&mut self.replica.writes.deltas.early);
        early.retain(|(at, _, delta)| {
            now.since(*at) < longest && !self.is_unknown_writer(delta.dot.origin)
        });
        let mut before = usize::MAX;
        while std::mem::replace(&mut before, early.len()) > early.len() {
            early.retain(|(_, via, delta)| self.merge_delta(delta, *via).is_none());
        }
        self.replica.writes.deltas.early = early;
    }

    fn apply_one_delta(&mut self, delta: EntryDelta, via: Source, from: SocketAddr) -> Applied {
        if self.is_cloned(std::iter::empty(), Some(delta.change.upto())) {
            return Applied::Ignored;
        }
        if self.is_unknown_writer(delta.dot.origin) {
            self.env.stats.entries_ignored += 1;
            return Applied::Ignored;
        }
        let writer = delta.dot.origin;
        if !self.is_within_write_limit(writer, Topic::of_keyspace(&delta.keyspace)) {
            self.overrun();
            return Applied::Limited;
        }
        if !self.follow_clock(delta.timestamp, delta.dot.origin) {
            return Applied::Future;
        }
        if let Some(applied) = self.merge_delta(&delta, via) {
            return applied;
        }
        self.on_missing_base(&delta, via, from);
        if matches!(via, Source::Tree(..)) {
            let early = &mut self.replica.writes.deltas.early;
            early.truncate(EARLY_MAX - 1);
            early.push((self.env.now.mono, via, delta));
        }
        Applied::Ignored
    }

    /// Returns `None` if the base of the change is missing.
    fn merge_delta(&mut self, delta: &EntryDelta, via: Source) -> Option<Applied> {
        let topic = Topic::of_keyspace(&delta.keyspace);
        let mut won = Vec::new();
        let applied = match self.replica.store.receive_delta(delta, &mut |slot| won.push(slot))? {
            MergeResult::Won(_) => {
                self.count_write(delta.dot.origin, topic);
                self.env.stats.entries_applied += 1;
                self.env.stats.deltas_applied += 1;
                Applied::New
            }
            _ => {
                self.env.stats.entries_stale += 1;
                if let Some(slot) = self.known_write(&delta.keyspace, &delta.key, delta.dot) {
                    self.gossip().on_duplicate(topic, u64::from(slot), via);
                }
                Applied::Stale
            }
        };
        let mut delta = Some(delta.clone());
        for slot in won {
            // The first is the entry itself. Entries that were held back for it are sent
            // completely.
            self.entry_won(slot, delta.take(), via);
        }
        Some(applied)
    }

    /// Handles a change whose base is missing. Usually the base is on its way. If it does not
    /// arrive soon, the complete value is fetched like an announced one.
    fn on_missing_base(&mut self, delta: &EntryDelta, via: Source, from: SocketAddr) {
        self.env.stats.deltas_gapped += 1;
        let from = via.sender().map_or(Some(from), |sender| self.swim.address_of(sender));
        let Some(from) = from else { return };
        let slot = self.replica.store.slot(&delta.keyspace, &delta.key);
        let tick = self.env.config.tick;
        if slot
            .is_none_or(|slot| self.replica.writes.deltas.is_lacking(slot, tick, self.env.now.mono))
        {
            let EntryDelta { keyspace, key, dot, .. } = delta;
            self.advertised(&Advert { keyspace, key, dot: *dot }, None, via, from);
        }
    }
}
