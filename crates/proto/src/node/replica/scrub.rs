//! Finds values in memory whose bits have changed. A slow scan compares all entries with their
//! stored checksums and fetches corrupted ones again from a peer.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use crate::base::time::Time;
use crate::config::Config;
use crate::flow::SYNC_TIMEOUT;
use crate::io::{Alarm, Event};
use crate::limits::{CORRUPTED_MAX, SCRUB_STEP_MAX};
use crate::node::env::Phase;
use crate::node::env::requests::PendingRequest;
use crate::node::env::requests::RequestKind;
use crate::node::replica::ReplicaCx;
use crate::state::corruption::Repair;
use crate::state::entry::{Advert, Entry};
use crate::state::store::EntrySlot;
use crate::wire::codec::DecodeError;
use crate::wire::frame::{Frames, kind};

/// The state of the scan.
#[derive(Debug, Default)]
pub(crate) struct Scrub {
    at: EntrySlot,
    /// The scan continues when the node is awake after this time. It does not wake the node itself.
    due: Time,
    /// Corrupted entries that were not repaired yet.
    corrupted: VecDeque<EntrySlot>,
}

impl Scrub {
    pub(crate) fn is_due(&self, config: &Config, now: Time) -> bool {
        self.due <= now && !config.scrub_cycle.is_zero()
    }
}

/// How many entries to check now, so that one cycle covers all. The work per step is limited, so a
/// cycle may take a little longer.
fn step(all: usize, since: Duration, cycle: Duration) -> usize {
    let share = since.as_secs_f64() / cycle.as_secs_f64();
    (libm::ceil(all as f64 * share) as usize).min(all).min(SCRUB_STEP_MAX)
}

impl ReplicaCx<'_> {
    pub(crate) fn run_scrub(&mut self) {
        let now = self.env.now.mono;
        if !self.replica.scrub.is_due(&self.env.config, now) {
            return;
        }
        let since = now.since(self.replica.scrub.due) + self.env.config.probe_period;
        self.replica.scrub.due = now + self.env.config.probe_period;
        let all = self.replica.store.slots_end() as usize;
        for _ in 0..step(all, since, self.env.config.scrub_cycle) {
            self.check_next(all);
        }
        if let Some(slot) = self.replica.scrub.corrupted.pop_front() {
            self.ask_again(slot);
        }
    }

    fn check_next(&mut self, all: usize) {
        let slot = self.replica.scrub.at;
        self.replica.scrub.at += 1;
        if self.replica.scrub.at as usize >= all {
            self.replica.scrub.at = 0;
            self.env.stats.scrub_cycles += 1;
        }
        self.env.stats.scrub_checked += 1;
        if self.replica.store.is_intact(slot) || self.replica.scrub.corrupted.contains(&slot) {
            return;
        }
        self.env.stats.scrub_faults += 1;
        let Some(kept) = self.replica.store.get(slot) else { return };
        let (keyspace, key) = (kept.entry.keyspace.clone(), kept.entry.key.clone());
        self.env.alarm(Alarm::BitRot { keyspace, key });
        if self.replica.scrub.corrupted.len() < CORRUPTED_MAX {
            self.replica.scrub.corrupted.push_back(slot);
        }
    }

    /// Requests an entry from a random live peer. If that fails, another peer is asked later.
    fn ask_again(&mut self, slot: EntrySlot) {
        if self.replica.store.is_intact(slot) {
            return; // replaced since
        }
        self.replica.scrub.corrupted.push_back(slot);
        let live = self.swim.table().live();
        if live.is_empty() || self.env.phase != Phase::Running {
            return;
        }
        let member = self.gossip.choose(live);
        let (peer, addr): (_, SocketAddr) =
            (self.swim.table().id(member), self.swim.table().facts(member).addr);
        let start = self.env.begin();
        let entry = &self.replica.store.kept(slot).entry;
        Advert { keyspace: &entry.keyspace, key: &entry.key, dot: entry.dot }
            .put(&mut self.env.out.bytes, kind::FETCH);
        let asked = PendingRequest { ask: RequestKind::Repair { slot }, peer: Some(peer), addr };
        self.gossip().ask(start, asked, SYNC_TIMEOUT);
    }

    /// Replaces the corrupted entry by the peer's copy if both are the same write.
    pub(crate) fn on_repair_answer(
        &mut self,
        slot: EntrySlot,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        for frame in Frames::new(body) {
            let (kind::ENTRY, body) = frame? else { continue };
            let Some(entry) = Entry::decode(body, &self.env.key, self.env.now)? else {
                self.env.stats.entry_checksum += 1;
                continue;
            };
            match self.replica.store.repair(slot, entry) {
                Repair::Yes => {
                    self.env.stats.scrub_repaired += 1;
                    self.replica.scrub.corrupted.retain(|&s| s != slot);
                    let entry = &self.replica.store.kept(slot).entry;
                    let (keyspace, key) = (entry.keyspace.clone(), entry.key.clone());
                    self.env.out.event(Event::Alarm(Alarm::BitRotMended { keyspace, key }));
                }
                // The peer has a newer write. Apply it like any other.
                Repair::Another(entry) => {
                    self.apply_entry(*entry, crate::node::env::Source::Sync, false);
                    if self.replica.store.is_intact(slot) {
                        self.replica.scrub.corrupted.retain(|&s| s != slot);
                    }
                }
            }
        }
        Ok(())
    }
}
