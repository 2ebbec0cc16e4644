//! Sends updates first to the members that need them most. The application can name preferred
//! members. In keyspaces that are declared `hot`, members that read a key often tell the node that
//! wrote it.

use std::time::Duration;

use crate::base::id::NodeId;
use crate::dissemination::interest::Interest;
use crate::dissemination::trail::Provenance;
use crate::flow::budget::Traffic;
use crate::io::{CommandError, Reply};
use crate::limits::PREFERRED_MAX;
use crate::membership::table::{ME, Slot};
use crate::node::env::BytesFor;
use crate::node::env::Source;
use crate::node::replica::ReplicaCx;
use crate::node::replica::updates::put_entry;
use crate::peers::hot::{self, HotKeys, Reads};
use crate::state::store::EntrySlot;
use crate::wire::packet;

/// The keys that are read often here, and the members that read the keys written here.
#[derive(Debug, Default)]
pub(super) struct Interests {
    reads: Reads,
    pub hot: HotKeys,
    /// The readers chosen last. The buffer is reused.
    picked: Vec<Slot>,
}

impl ReplicaCx<'_> {
    /// Runs one gossip round. Readers of hot keys get their updates first.
    pub(crate) fn run_gossip_round(&mut self) {
        if !self.gossip().may_run_round() {
            return;
        }
        if self.gossip.budget_allows(Traffic::State) {
            self.push_to_readers();
        }
        self.gossip().run_round();
        if self.replica.interests.hot.is_waiting() {
            let batch = self.env.config.batch.max(Duration::from_millis(1));
            self.gossip.schedule_round(self.env.now.mono, batch);
        }
    }

    /// Sets the members that get all updates first for a while.
    pub(crate) fn prefer(
        &mut self,
        members: &[String],
        lasting: Duration,
    ) -> Result<Reply, CommandError> {
        if members.len() > PREFERRED_MAX {
            return Err(CommandError::Full { what: "preferred members", max: PREFERRED_MAX });
        }
        let mut slots = Vec::with_capacity(members.len());
        for name in members {
            let slot = self.swim.table().find_name(name);
            let unknown = || CommandError::UnknownMember { name: name.clone() };
            slots.push(slot.ok_or_else(unknown)?);
        }
        let others = slots.into_iter().filter(|&slot| slot != ME);
        self.gossip.prefer(others, self.env.now.mono + lasting);
        Ok(Reply::Done)
    }

    /// Counts a read by a local user. If the key becomes hot, this node tells the member that wrote
    /// it last.
    pub(crate) fn on_read(&mut self, keyspace: &str, key: &[u8]) {
        if !self.replica.pulling.is_hot(keyspace) {
            return;
        }
        let Some(slot) = self.replica.store.slot(keyspace, key) else { return };
        let (depth, config) = (self.gossip.backlog(), &self.env.config);
        let (threshold, window) = (f64::from(config.hot_threshold), config.hot_window);
        let busy = depth > config.hot_shed;
        if !self.replica.interests.reads.read(slot, busy, threshold, window, self.env.now.mono) {
            return;
        }
        // Notify the member that wrote the key last, because updates of it will start there.
        let writer = self.swim.member_of(self.replica.store.kept(slot).entry.dot.origin);
        let Some(writer) = writer.filter(|&w| w != ME && self.swim.table().is_live(w)) else {
            return;
        };
        let to = self.swim.table().addr(writer);
        let start = self.env.begin();
        Interest { keyspace, key, depth: depth as u64 }.put(&mut self.env.out.bytes);
        self.env.stats.interest_sent += 1;
        self.gossip().send(BytesFor::Pull, start, to);
    }

    pub(crate) fn on_interest(&mut self, interest: &Interest<'_>, sender: NodeId) {
        if !self.replica.pulling.is_hot(interest.keyspace) {
            return;
        }
        let reader = self.swim.table().find(sender);
        let key = self.replica.store.slot(interest.keyspace, interest.key);
        if let (Some(reader), Some(key)) = (reader, key) {
            let busy = interest.depth > self.env.config.hot_shed as u64;
            self.replica.interests.hot.note(key, reader, busy, self.env.now.mono);
        }
    }

    /// Sends a hot key to its readers: together with the tree, or in the next rounds of gossip.
    pub(crate) fn on_hot_write(&mut self, slot: EntrySlot, via: Source) {
        let topic = self.replica.topic_of(slot);
        let (config, now, hot) =
            (&self.env.config, self.env.now.mono, &mut self.replica.interests.hot);
        let on = config.gossip && config.hot_bias > 0.0 && !matches!(via, Source::Tree(..));
        if !on || !hot.written(slot, config.hot_window, now) {
            return;
        }
        match self.gossip.readers_of(topic, u64::from(slot)) {
            // The tree has reached the other readers before a second group could leave.
            Some(readers) => {
                hot.take_first(slot, hot::share(config.hot_bias, config.eager_fanout), readers);
            }
            None => self.gossip.schedule_round(now, config.batch),
        }
    }

    /// Sends a hot key to the next group of its readers, in addition to the regular peers of the
    /// round.
    pub(crate) fn push_to_readers(&mut self) {
        if !self.replica.interests.hot.is_waiting() {
            return;
        }
        let now = self.env.now.mono;
        let share = hot::share(self.env.config.hot_bias, self.env.config.eager_fanout);
        let mut readers = std::mem::take(&mut self.replica.interests.picked);
        let key = self.replica.interests.hot.next(share, &mut readers);
        if let Some(kept) = key.and_then(|key| self.replica.store.get(key)) {
            let (origin, mode) =
                (kept.entry.dot.origin, self.replica.pulling.mode(&kept.entry.keyspace));
            let start = self.env.begin();
            let before = self.env.out.bytes.len();
            let trail = match origin == self.env.writer {
                true => Provenance::here(now),
                false => Provenance::NONE,
            };
            put_entry(&mut self.env.out.bytes, &kept.entry, trail, &self.env.key, now);
            let bytes = self.env.out.bytes.len() - before;
            packet::seal(&mut self.env.out.bytes, start, &self.env.key);
            let table = self.swim.table();
            readers.retain(|&s| {
                table.in_use(s) && table.is_live(s) && Some(s) != self.swim.member_of(origin)
            });
            self.gossip().count_mode(mode, bytes, readers.len() as u64);
            self.env.stats.entry_updates_sent += readers.len() as u64;
            self.env.stats.reader_updates_sent += readers.len() as u64;
            for &reader in &readers {
                let to = self.swim.table().addr(reader);
                self.gossip().send_to_peer(start, to);
            }
        }
        self.replica.interests.picked = readers;
    }
}
