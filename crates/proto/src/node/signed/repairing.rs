//! Decides when to compare with a peer: at the start, and when the sums in a ping differ.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::Detector;
use crate::membership::table::{Slot, name_hash};
use crate::node::signed::pulling::Occasion;
use crate::node::signed::{Signed, SignedCx, takes_part};
use crate::peers;
use crate::signed::collection::Collection;
use crate::signed::fingerprint::{PeerSums, UNDO_PERIODS};
use crate::signed::inventory::Extent;
use crate::wire::codec::Decoded;

pub(super) struct SignedRepair {
    /// Whether this node has once fetched all that enough peers had, or has had no peer to ask.
    is_synced: bool,
    has_cluster: bool,
    /// Until then, those peers by the hash of their name: since when, and whether each was synced.
    sources: BTreeMap<u64, (Time, bool)>,
    /// When to pull from a random peer: until this node is synced, and if no ping can start a pull.
    unasked_at: Time,
    /// While all peers differ only in the services of departed members: when to compare those, and
    /// the pause before that.
    departed_at: Option<(Time, Duration)>,
}

impl SignedRepair {
    pub(super) fn new(now: Time) -> SignedRepair {
        let sources = BTreeMap::new();
        SignedRepair {
            is_synced: false,
            has_cluster: true,
            sources,
            unasked_at: now,
            departed_at: None,
        }
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.unasked_at
    }

    /// This node has fetched all that the peer with this hash of its name has offered.
    pub(super) fn on_fetched_all(&mut self, name: u64, is_peer_synced: bool, now: Time) {
        if !self.is_synced {
            self.sources.entry(name).or_insert((now, false)).1 = is_peer_synced;
            self.unasked_at = Time::ZERO;
        }
    }

    /// After its first few sources, a node asks one in each period. Otherwise members that start
    /// together would each compare with all others, while they wait for their seeds.
    fn is_pausing(&self, now: Time, period: Duration) -> bool {
        let is_recent = |&(since, _): &(Time, bool)| now.since(since) < period;
        self.sources.len() >= SOURCES_MAX && self.sources.values().any(is_recent)
    }

    /// Members with different retentions differ for good, so the pause doubles.
    fn is_time_for_departed(&mut self, now: Time, period: Duration) -> bool {
        let first_pause = period * DEPARTED_PERIODS;
        let (due_at, pause) = self.departed_at.get_or_insert((now + first_pause, first_pause));
        if now < *due_at {
            return false;
        }

        *pause = (*pause * 2).min(period * DEPARTED_PERIODS_MAX);
        *due_at = now + *pause;
        true
    }
}

impl Signed {
    pub(crate) fn is_synced(&self) -> bool {
        self.repair.is_synced
    }

    /// Follows whether the node has found its cluster. What it had found alone before is not all.
    pub(crate) fn on_cluster(&mut self, is_found: bool) {
        if std::mem::replace(&mut self.repair.has_cluster, is_found) != is_found {
            self.repair.is_synced &= is_found;
            self.repair.unasked_at = Time::ZERO;
        }
    }
}

impl SignedCx<'_> {
    /// Compares the sums that came with a ping. A difference in more than the latest versions starts a
    /// pull. Returns that difference, or 0.
    pub(crate) fn on_sum(&mut self, body: &[u8], sender: NodeId) -> Decoded<u64> {
        let now = self.env.now.mono;
        let period = self.env.config.probe_period;
        let theirs = PeerSums::decode(body, self.env.now, period)?;
        let Some(slot) = self.swim.slot_of(sender) else { return Ok(0) };

        let fingerprint = self.fingerprint();
        fingerprint.expire(now);
        let ours = fingerprint.as_of(theirs.cut_ms);
        let is_equal = theirs.present == fingerprint.present.all;
        let agrees_on_all = is_equal || theirs.at_cut.all == ours.all;
        let agrees = agrees_on_all || theirs.at_cut.live == ours.live;
        let difference = if agrees { 0 } else { theirs.at_cut.live.wrapping_sub(ours.live) };

        if agrees {
            let as_of = if is_equal { now } else { now - period * UNDO_PERIODS };
            self.signed.agreed_at = self.signed.agreed_at.max(as_of);
            self.on_agreement(slot);
            self.on_compared();
        }
        if !self.signed.is_synced() {
            return Ok(difference);
        }

        let repair = &mut self.signed.repair;
        // Members that ping and then stall can take all room, but cannot be chosen at random.
        repair.unasked_at = match self.signed.pulls.has_room_for_pings() {
            true => now + period * UNPINGED_PERIODS,
            false => repair.unasked_at.min(now + period),
        };

        if agrees_on_all {
            repair.departed_at = None;
        } else if !agrees {
            self.compare_with(slot, Extent::Live, Occasion::Ping);
        } else if repair.is_time_for_departed(now, period) {
            self.compare_with(slot, Extent::All, Occasion::Timer);
        }
        Ok(difference)
    }

    pub(super) fn run_repair(&mut self) {
        let now = self.env.now.mono;
        let period = self.env.config.probe_period;
        if self.signed.repair.unasked_at > now {
            return;
        }

        let is_synced = self.signed.is_synced();
        self.signed.repair.unasked_at =
            now + if is_synced { period * UNPINGED_PERIODS } else { period / 4 };

        if self.swim.awaits_list() {
            return;
        }

        // Pings have no sum once the last keys are gone, and this node would go on asking for good.
        let is_unused =
            self.signed.collection == Collection::MemberKeys && self.fingerprint().is_empty();
        if is_synced && is_unused && self.env.config.detector == Detector::Swim {
            return;
        }

        let table = self.swim.table();
        let is_skipped = |slot: Slot| {
            !takes_part(self.signed.collection, slot, self.swim, self.env)
                || self.signed.repair.sources.contains_key(&name_hash(&table.facts(slot).name))
        };
        let mut unasked = Vec::new();
        peers::uniform(table, 1, self.gossip.peer_rng(), is_skipped, &mut unasked);
        if unasked.is_empty() {
            // Random draws can miss the last few.
            unasked.extend(table.live().iter().find(|&&slot| !is_skipped(slot)));
        }

        if !is_synced && self.swim.is_synced() && self.has_enough_sources(unasked.is_empty()) {
            return self.set_synced();
        }

        // A second pull beside one that is under way would fetch everything again.
        let is_fetching = !is_synced
            && (self.signed.pulls.has_young_comparison(now, period)
                || self.awaits_slow_comparison(now));
        let must_wait = is_fetching || !is_synced && self.signed.repair.is_pausing(now, period);
        if let Some(&slot) = unasked.first().filter(|_| !must_wait) {
            self.compare_with(slot, Extent::All, Occasion::Timer);
        }
    }

    /// One peer may withhold documents, or have just started too. This node would then replace its own
    /// earlier document by one without its keys. So it asks two that are synced, if it can find them.
    fn has_enough_sources(&self, has_asked_all: bool) -> bool {
        let sources = &self.signed.repair.sources;
        let patience = self.env.config.probe_period * SOURCES_PERIODS;
        let has_waited = |&(since, _): &(Time, bool)| self.env.now.mono.since(since) >= patience;
        let gives_up = sources.len() >= SOURCES_MAX || sources.values().any(has_waited);

        let needed = match self.signed.collection {
            Collection::SignedState => 2,
            Collection::MemberKeys => 1, // a run has no earlier document
        };
        sources.values().filter(|(_, is_synced)| *is_synced).count() >= needed
            || gives_up && !self.signed.pulls.has_fruitful_comparison()
            || has_asked_all && (sources.is_empty() || !self.swim.is_searching())
    }

    pub(crate) fn set_synced(&mut self) {
        let now = self.env.now.mono;
        let repair = &mut self.signed.repair;
        repair.is_synced = true;
        repair.sources.clear();
        repair.unasked_at = now + self.env.config.probe_period * UNPINGED_PERIODS;

        self.signed.review_soon();
        self.signed.mirror_soon(now);
        self.on_first_sync();
        self.on_compared();
    }
}

/// A node that finds no two synced peers goes on after this many others, or this many probe periods.
const SOURCES_MAX: usize = 5;
const SOURCES_PERIODS: u32 = 5;
/// A node whose datagrams are blocked gets no sums, so it asks by itself.
const UNPINGED_PERIODS: u32 = 15;
const DEPARTED_PERIODS: u32 = 3;
const DEPARTED_PERIODS_MAX: u32 = 3600;
