//! Spreads entries by the mode of their keyspace: they are pushed, kept for peers that pull, or
//! both. This file also sends and answers pull requests.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::base::clocks::Dot;
use crate::base::policy::{Mode, POLICIES, Policy};
use crate::base::time::Time;
use crate::config::{Broadcast, Config};
use crate::dissemination::pull::{Pull, RecentUpdate, RecentUpdates};
use crate::flow;
use crate::flow::budget::Traffic;
use crate::node::env::BytesFor;
use crate::node::env::Source;
use crate::node::replica::updates::put_entry;
use crate::node::replica::{Replica, ReplicaCx};
use crate::node::swim::Replicated;
use crate::state::delta::EntryDelta;
use crate::state::entry::Entry;
use crate::state::store::{EntrySlot, Store};
use crate::wire::frame::kind;

#[derive(Debug)]
pub(crate) struct Pulling {
    /// The keyspaces with a mode other than push, or with hot keys.
    modes: BTreeMap<Arc<str>, (Mode, bool)>,
    pub(crate) recent: RecentUpdates,
    pub(crate) next: Time,
}

impl Pulling {
    pub(crate) fn new() -> Pulling {
        Pulling { modes: BTreeMap::new(), recent: RecentUpdates::default(), next: Time::NEVER }
    }

    pub(crate) fn next_deadline(&self) -> Time {
        self.next
    }

    pub(crate) fn mode(&self, keyspace: &str) -> Mode {
        if self.modes.is_empty() {
            return Mode::Push;
        }
        self.modes.get(keyspace).map_or(Mode::Push, |of| of.0)
    }

    /// Whether members that read a key often get its updates first.
    pub(crate) fn is_hot(&self, keyspace: &str) -> bool {
        !self.modes.is_empty() && self.modes.get(keyspace).is_some_and(|of| of.1)
    }

    /// Whether some keyspace spreads by pulling alone.
    pub(crate) fn is_only_source(&self) -> bool {
        self.modes.values().any(|of| of.0 == Mode::Pull)
    }

    /// The mode that pull requests are counted for.
    fn asked_for(&self) -> Mode {
        if self.is_only_source() { Mode::Pull } else { Mode::PushPull }
    }
}

fn recent_dot(store: &Store, update: RecentUpdate) -> Option<Dot> {
    store.get(update.key as EntrySlot).map(|kept| kept.entry.dot)
}

impl Replica {
    /// The mode of the keyspace, if this frame is an entry or a change of one.
    pub(crate) fn mode_of(&self, frame: u8, body: &[u8]) -> Option<Mode> {
        let keyspace = match frame {
            kind::ENTRY => Entry::keyspace_in(body),
            kind::ENTRY_DELTA => EntryDelta::keyspace_in(body),
            _ => None,
        };
        keyspace.map(|keyspace| self.pulling.mode(keyspace))
    }

    /// How much longer an update may take because its keyspace is only pulled.
    pub(crate) fn pull_delay(&self, config: &Config, members: usize) -> Duration {
        match self.pulling.is_only_source() && config.gossip {
            true => flow::pull_time(config, members),
            false => Duration::ZERO,
        }
    }

    fn mode_of_slot(&self, key: u64) -> Mode {
        let kept = self.store.get(key as EntrySlot);
        kept.map_or(Mode::Push, |kept| self.pulling.mode(&kept.entry.keyspace))
    }
}

impl ReplicaCx<'_> {
    /// Spreads an entry that is new on this node.
    pub(crate) fn broadcast_entry(&mut self, slot: EntrySlot, via: Source) {
        let mode = self.replica.pulling.mode(&self.replica.store.kept(slot).entry.keyspace);
        if mode.pulls() && self.env.config.gossip {
            let asked_for = flow::pull_time(&self.env.config, self.swim.table().size());
            self.replica.pulling.recent.put(
                u64::from(slot),
                via.trail(self.env.now.mono).without_duplicates(),
                self.env.now.mono + asked_for,
            );
        }
        if mode.pushes() {
            let topic = self.replica.topic_of(slot);
            self.gossip().spread(topic, u64::from(slot), via);
        }
        if self.replica.pulling.is_hot(&self.replica.store.kept(slot).entry.keyspace) {
            self.on_hot_write(slot, via);
        }
    }

    /// Reads the declared modes. If a keyspace is no longer pulled, entries that were kept for
    /// peers are broadcast now.
    pub(crate) fn read_modes(&mut self) {
        let mut modes = BTreeMap::new();
        for kept in self.replica.store.with_prefix(POLICIES, b"") {
            let text = kept.entry.value.as_deref().and_then(|v| std::str::from_utf8(v).ok());
            let Policy { mode, hot, .. } = text.and_then(Policy::read).unwrap_or_default();
            // The tree sends one copy to each member, so pulling would save nothing.
            let mode = if self.env.config.broadcast == Broadcast::Tree { Mode::Push } else { mode };
            let matters = mode.pulls() || hot;
            if let (Ok(name), true) = (std::str::from_utf8(&kept.entry.key), matters) {
                modes.insert(Arc::from(name), (mode, hot));
            }
        }
        if modes == self.replica.pulling.modes {
            return;
        }
        self.replica.pulling.modes = modes;
        let recent = std::mem::take(&mut self.replica.pulling.recent);
        for RecentUpdate { key, .. } in recent.iter() {
            if self.replica.store.get(key as EntrySlot).is_some() {
                self.broadcast_entry(key as EntrySlot, Source::Sync);
            }
        }
        let interval = self.env.config.pull_interval;
        self.replica.pulling.next = match self.replica.pulling.modes.values().any(|of| of.0.pulls())
        {
            false => Time::NEVER,
            // Start at a random time within the interval, so that members do not all pull at once.
            true => self.env.now.mono + interval.mul_f64(self.gossip.pull_jitter()),
        };
    }

    pub(crate) fn run_pulls(&mut self) {
        let now = self.env.now.mono;
        if self.replica.pulling.next > now {
            return;
        }
        let jitter = 0.9 + 0.2 * self.gossip.pull_jitter();
        self.replica.pulling.next = now + self.env.config.pull_interval.mul_f64(jitter);
        self.replica.pulling.recent.expire(now);
        if !self.env.config.gossip || !self.gossip.budget_allows(Traffic::State) {
            return;
        }
        if let Some(to) = self.gossip().peer_to_pull() {
            self.pull(to, false);
        }
    }

    fn pull(&mut self, to: SocketAddr, back: bool) {
        let start = self.env.begin();
        let header = self.env.out.bytes.len();
        let store = &self.replica.store;
        let have =
            self.replica.pulling.recent.iter().filter_map(|update| recent_dot(store, update));
        Pull::put(&mut self.env.out.bytes, back, self.replica.fingerprint(), have);
        let mode = self.replica.pulling.asked_for();
        let bytes = self.env.out.bytes.len() - header;
        self.gossip().count_mode(mode, bytes, 1);
        self.env.stats.pulls_sent += 1;
        self.gossip().send(BytesFor::Pull, start, to);
    }

    pub(crate) fn on_pull(&mut self, pull: Pull<'_>, from: SocketAddr) {
        if pull.fingerprint == self.replica.fingerprint() || !self.env.config.gossip {
            return;
        }
        self.answer_pull(&pull, from);
        if !pull.back && pull.have().any(|write| self.lacks(write)) {
            self.pull(from, true);
        }
    }

    /// Sends the entries that the peer did not list, in a few packets at most.
    fn answer_pull(&mut self, pull: &Pull<'_>, to: SocketAddr) {
        let mut at = 0;
        for _ in 0..self.env.config.burst_packets {
            let start = self.env.begin();
            let header = self.env.out.bytes.len();
            let end = (header + self.env.config.changes_bytes)
                .min(start + self.env.config.datagram_bytes);
            while let Some(update) = self.replica.pulling.recent.get(at) {
                let before = self.env.out.bytes.len();
                let lacking =
                    recent_dot(&self.replica.store, update).is_some_and(|dot| !pull.has(dot));
                if let (Some(kept), true) =
                    (self.replica.store.get(update.key as EntrySlot), lacking)
                {
                    put_entry(
                        &mut self.env.out.bytes,
                        &kept.entry,
                        update.trail,
                        &self.env.key,
                        self.env.now.mono,
                    );
                }
                if self.env.out.bytes.len() > end {
                    self.env.out.bytes.truncate(before);
                    break;
                }
                let mode = self.replica.mode_of_slot(update.key);
                let bytes = self.env.out.bytes.len() - before;
                self.gossip().count_mode(mode, bytes, 1);
                self.env.stats.entry_updates_sent += u64::from(lacking);
                at += 1;
            }
            if self.env.out.bytes.len() == header {
                self.env.out.bytes.truncate(start);
                return;
            }
            self.gossip().count_since(BytesFor::Pull, start);
            self.gossip().send_bare(start, to);
        }
    }

    /// Whether this node lacks a write.
    fn lacks(&self, (writer, seq): (u64, u64)) -> bool {
        let origin = self.replica.store.vector().origin_of(writer);
        origin.is_none_or(|origin| !self.replica.store.vector().covers(Dot { origin, seq }))
    }

    /// How long an update of the state may take to spread. Only a difference that lasts longer
    /// needs a sync.
    pub(crate) fn state_spread(&self) -> Duration {
        let spread = self.swim.spread_time(&self.env.config);

        // Without this, a keyspace that nobody writes to would delay the repair of all others.
        if self.replica.pulling.recent.get(0).is_none() {
            return spread;
        }
        spread + self.replica.pull_delay(&self.env.config, self.swim.table().size())
    }
}
