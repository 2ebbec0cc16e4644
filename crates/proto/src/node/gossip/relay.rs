//! Decides what this node sends along the broadcast tree, and when: its own updates, and those that
//! it forwards.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::rates::Limit;
use super::{Gossip, GossipCx, Update};
use crate::base::clocks::Hlc;
use crate::base::hash::domain;
use crate::base::time::Time;
use crate::config::Broadcast;
use crate::dissemination::forwarded::{Forwarded, Forwarding};
use crate::dissemination::link::{Parcel, WAIT_MAX};
use crate::dissemination::queue::{Encoded, Topic};
use crate::dissemination::retry_budget::Retry;
use crate::dissemination::trail::Provenance;
use crate::dissemination::tree::{MemberRange, TreeAck};
use crate::flow::budget::Traffic;
use crate::flow::transmit_limit;
use crate::limits::RELAY_BYTES_MAX;
use crate::membership::table::{ME, Slot};
use crate::node::env::{BytesFor, Env, Source};
use crate::wire::frame::{Frames, kind};

/// Fewer updates of this node than this wait for the end of the batch, so that a key that changes
/// often is only sent in its newest version.
const BATCH_UPDATES: usize = 16;
/// The shortest wait for the rate limit, so that packets are still full.
const PACED_STEP: Duration = Duration::from_millis(2);

/// This node's part of the broadcast tree.
#[derive(Debug, Default)]
pub(super) struct Relay {
    pub forwarded: Forwarded,
    /// The updates of this node that are not in a link yet, by [`Urgency`].
    own: [OwnLane; 2],
    own_details: BTreeMap<(Topic, u64), OwnUpdate>,
    /// The end of their batch.
    own_at: Time,
    /// The members to which the last of them went.
    roots: Vec<Slot>,
    /// The end of the last wait of the ordinary lane for the byte budget. Zero once the lane is empty.
    paced_until: Time,
    /// Whether keys have left that lane for syncs while that budget has been short.
    pub has_left_to_syncs: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    Urgent,
    Ordinary,
}

impl Urgency {
    const ALL: [Urgency; 2] = [Urgency::Urgent, Urgency::Ordinary];

    fn of(topic: Topic) -> Urgency {
        if topic.is_urgent() { Urgency::Urgent } else { Urgency::Ordinary }
    }
}

#[derive(Debug, Default)]
struct OwnLane {
    /// The oldest first.
    updates: VecDeque<(Topic, u64)>,
    /// Until then, they wait for the rate limit. `NEVER` while they wait for acknowledgements.
    held_until: Time,
}

#[derive(Debug)]
struct OwnUpdate {
    written: Time,
    /// Members that read the key often.
    readers: Vec<Slot>,
}

impl Relay {
    #[inline]
    pub(super) fn next_deadline(&self, links: Time) -> Time {
        let own = match self.unsent() {
            0 => Time::NEVER,
            1..BATCH_UPDATES => self.own_at,
            _ => Time::ZERO,
        };
        let waiting = self.own.iter().filter(|lane| !lane.updates.is_empty());
        let held_until = waiting.map(|lane| lane.held_until).fold(Time::NEVER, Time::min);
        links.min(own.max(held_until))
    }

    pub(super) fn is_queued(&self, topic: Topic, key: u64) -> bool {
        self.own_details.contains_key(&(topic, key))
    }

    /// The updates of this node that were not sent yet.
    pub(super) fn unsent(&self) -> usize {
        self.own_details.len()
    }

    /// Those that wait in the same lane as this topic.
    pub(super) fn unsent_with(&self, topic: Topic) -> usize {
        self.own[Urgency::of(topic) as usize].updates.len()
    }

    pub(super) fn drop_unsent(&mut self, topic: Topic) {
        self.own[Urgency::of(topic) as usize].updates.retain(|update| update.0 != topic);
        self.own_details.retain(|it, _| it.0 != topic);
        if self.own[Urgency::Ordinary as usize].updates.is_empty() {
            self.paced_until = Time::ZERO;
        }
    }
}

impl Gossip {
    /// Whether the byte budget holds back updates of this node that no other member has yet.
    pub(crate) fn holds_own_updates(&self) -> bool {
        self.relay.paced_until != Time::ZERO && self.relay.unsent() > 0
    }

    /// Drops the keys that the byte budget holds back.
    pub(crate) fn leave_held_keys_to_syncs(&mut self) {
        if self.holds_own_updates() {
            self.relay.drop_unsent(Topic::State);
            self.relay.has_left_to_syncs = true;
        }
    }

    /// Whether the byte budget holds updates back, in a queue or for syncs.
    pub(crate) fn waits_for_budget(&self) -> bool {
        self.is_budget_short() && self.backlog() > 0 || self.relay.has_left_to_syncs
    }

    /// How long the byte budget needs for all that waits in the links, and for so many further bytes.
    fn budget_delay(&self, bytes: usize) -> Duration {
        self.pace.budget.time_until(self.links.waiting_bytes() + bytes)
    }

    /// The members that get a direct copy of an update, if it waits for the tree.
    pub(crate) fn readers_of(&mut self, topic: Topic, key: u64) -> Option<&mut Vec<Slot>> {
        self.relay.own_details.get_mut(&(topic, key)).map(|own| &mut own.readers)
    }
}

/// Whether the settings allow the tree.
pub(crate) fn uses_tree(env: &Env) -> bool {
    env.config.broadcast == Broadcast::Tree && env.config.gossip
}

impl GossipCx<'_> {
    /// Sends an update of this node to all members, along the tree if possible.
    pub(crate) fn publish(&mut self, topic: Topic, key: u64) {
        let (now, relay) = (self.env.now.mono, &mut self.gossip.relay);
        if self.table.live().is_empty() || !uses_tree(self.env) {
            return self.broadcast(topic, key, Provenance::here(now));
        }
        let own = OwnUpdate { written: now, readers: Vec::new() };
        let lane = &mut relay.own[Urgency::of(topic) as usize].updates;
        if relay.own_details.insert((topic, key), own).is_none() {
            lane.push_back((topic, key));
        }
        if lane.len() > self.env.config.queue_max
            && let Some(oldest) = lane.pop_front()
        {
            relay.own_details.remove(&oldest);
            self.count_shed(oldest.0);
        }
    }

    /// Sends an update of this node that waits for the tree now, before the end of its batch.
    pub(crate) fn send_early(&mut self, topic: Topic, key: u64) {
        let relay = &mut self.gossip.relay;
        let Some(own) = relay.own_details.remove(&(topic, key)) else { return };

        relay.own[Urgency::of(topic) as usize].updates.retain(|&update| update != (topic, key));
        self.send_own(Update { topic, key, trail: Provenance::here(own.written) }, own.readers);
    }

    /// Whether to gossip an update that is new here. If a repair has brought a recent one, the tree may
    /// only be late, and still deliver it to the others.
    pub(crate) fn may_pass_on(&mut self, via: Source, written: Hlc) -> bool {
        if !uses_tree(self.env) {
            return true;
        }

        // Gossip costs ten copies for each member, and a sync one.
        let is_limited =
            self.gossip.is_budget_short() || !self.gossip.budget_allows(Traffic::Syncs);
        if via == Source::Sync && is_limited {
            return false;
        }

        let age = Duration::from_millis(self.env.now.wall_ms.abs_diff(written.wall_ms()));
        if age > WAIT_MAX {
            return true;
        }

        let packets = transmit_limit(self.env.config.transmit_factor, self.table.size()) as usize;
        let is_overdue = age >= self.env.config.tick;
        match via {
            Source::Sync => is_overdue && self.may_push_repair(packets),
            // The repair push of another member. Without a limit, each would start an epidemic.
            Source::Gossip(_, Provenance::NONE) if is_overdue => self.may_push_repair(packets),
            _ => true,
        }
    }

    /// Whether so many packets may go to random peers, with an update that the tree has missed.
    /// If not, each member that lacks the update finds that out by a probe, and fetches it.
    pub(crate) fn may_push_repair(&mut self, packets: usize) -> bool {
        let push = Retry::RepairPush { packets: packets as u32 };
        self.gossip.links.retries.try_spend(push, self.env.now.mono)
    }

    /// Whether a request may be repeated, which costs as much as a retransmission in the tree.
    pub(crate) fn may_repeat_request(&mut self) -> bool {
        self.gossip.links.retries.try_spend(Retry::Retransmission, self.env.now.mono)
    }

    /// Whether this node has the means to forward updates of so many bytes now. If it had to wait
    /// for its byte budget, its whole range would wait too.
    pub(crate) fn can_forward(&self, bytes: usize) -> bool {
        let copies = bytes * self.env.requested.eager_fanout;
        self.has_room_in_links() && self.gossip.budget_delay(copies).is_zero()
    }

    pub(crate) fn has_room_in_links(&self) -> bool {
        self.env.config.gossip && self.gossip.links.waiting_bytes() < RELAY_BYTES_MAX
    }

    /// Forwards an update that came along the tree, unless it was forwarded before. `is_new` says
    /// whether it has changed anything here.
    pub(crate) fn forward(&mut self, parcel: Parcel, is_new: bool) -> Forwarding {
        let hash = self.env.key.checksum(domain::FORWARDED, &[&parcel.frame]);
        let decided = self.gossip.relay.forwarded.decide(hash, parcel.range, is_new, parcel.since);
        if decided == Forwarding::Due {
            if is_new {
                self.send_direct_copies(&parcel, Vec::new());
            }
            self.serve(&parcel, |_| {});
        }
        decided
    }

    pub(crate) fn acknowledge(&mut self, ack: TreeAck, to: SocketAddr) {
        let start = self.env.begin();
        ack.put(&mut self.env.out.bytes);
        self.env.stats.tree_acks_sent += 1;
        self.count_since(BytesFor::Tree, start);
        self.send_bare(start, to);
    }

    /// Sends what is due. The links never wait for the byte budget, because keys and events enter
    /// them only within it. Otherwise the debt of a few large values would hold up a failed check.
    pub(crate) fn run_tree(&mut self) {
        let now = self.env.now.mono;
        while self.gossip.relay.next_deadline(self.gossip.links.next_deadline()) <= now {
            match self.gossip.links.next_deadline() <= now {
                true => self.run_link(),
                false => self.send_own_updates(),
            }
            let Gossip { relay, links, .. } = self.gossip;
            for (lane, urgency) in relay.own.iter_mut().zip(Urgency::ALL) {
                if lane.held_until == Time::NEVER && !links.is_backed_up(&relay.roots, urgency) {
                    lane.held_until = now;
                }
            }
        }
    }

    fn send_own_updates(&mut self) {
        self.gossip.relay.own_at = self.env.now.mono + self.env.requested.batch;

        Urgency::ALL.into_iter().for_each(|urgency| self.send_lane(urgency));
    }

    fn send_lane(&mut self, urgency: Urgency) {
        let now = self.env.now.mono;
        let lane = urgency as usize;
        let before = self.gossip.links.waiting_bytes();
        while let Some(&(topic, key)) = self.gossip.relay.own[lane].updates.front() {
            // An update waits here, and not in the links. There it would be half spread, and syncs
            // would bring it to the other members a second time.
            let budget_delay = self.gossip.budget_delay(0);
            if urgency == Urgency::Ordinary
                && !budget_delay.is_zero()
                && !self.has_small_packets(before)
            {
                let relay = &mut self.gossip.relay;
                relay.paced_until = now + budget_delay + self.env.requested.tick;
                relay.own[lane].held_until = relay.paced_until;
                self.env.stats.budget_waits += 1;
                return;
            }

            // If the wait for the budget counted, the queue would never fill up and refuse writes.
            let (Gossip { relay, links, limits, .. }, config) =
                (&mut *self.gossip, &self.env.config);
            let waits_since = relay.own_details[&(topic, key)].written.max(relay.paced_until);
            let is_old = config.anti_entropy && now.since(waits_since) > WAIT_MAX;
            if !is_old && links.is_backed_up(&relay.roots, urgency) {
                relay.own[lane].held_until = Time::NEVER;
                return;
            }
            if !is_old && !limits.try_take(Limit::OwnWrites, ME, config, now) {
                relay.own[lane].held_until =
                    now + (Duration::from_secs(1) / config.peer_writes).max(PACED_STEP);
                return;
            }
            relay.own[lane].updates.pop_front();
            let own = relay.own_details.remove(&(topic, key)).expect("each update has details");
            if is_old {
                self.count_shed(topic);
            } else {
                self.send_own(
                    Update { topic, key, trail: Provenance::here(own.written) },
                    own.readers,
                );
            }
        }
        self.gossip.relay.own[lane].updates.shrink_to(BATCH_UPDATES);
        if urgency == Urgency::Ordinary {
            self.gossip.relay.paced_until = Time::ZERO;
        }
    }

    /// Whether the updates since the links held so many bytes have begun packets, but not filled
    /// them. Sent one by one, updates cost up to half more.
    fn has_small_packets(&self, before: usize) -> bool {
        let added = self.gossip.links.waiting_bytes().saturating_sub(before);
        let nearly_full = self.gossip.relay.roots.len() * self.env.config.datagram_bytes * 3 / 4;
        0 < added && added < nearly_full
    }

    pub(super) fn send_own(&mut self, update: Update, readers: Vec<Slot>) {
        let Update { topic, key, trail } = update;
        let (owner, mut frame) = (self.owner_of(topic), Vec::new());
        let bare = Update { trail: Provenance::NONE, ..update };
        if matches!(owner.encode(bare, self.env, &mut frame), Encoded::Gone) {
            return;
        }
        // Members fetch a large entry from its announcer, and a relay does not have it yet.
        let is_advert = Frames::new(&frame).flatten().any(|(it, _)| it == kind::ADVERT);
        if is_advert || frame.len() > Parcel::FRAME_BYTES_MAX {
            return self.broadcast(topic, key, trail);
        }
        let (frame, mode, since) = (Arc::from(frame), owner.mode(update), self.env.now.mono);
        let parcel = Parcel { frame, trail, topic, mode, range: Some(MemberRange::ALL), since };
        // The update comes back if this node is further down in the tree.
        let hash = self.env.key.checksum(domain::FORWARDED, &[&parcel.frame]);
        self.gossip.relay.forwarded.decide(hash, None, true, since);
        self.send_direct_copies(&parcel, readers);
        let mut roots = std::mem::take(&mut self.gossip.relay.roots);
        roots.clear();
        self.serve(&parcel, |slot| roots.push(slot));
        self.gossip.relay.roots = roots;
    }

    /// Sends a new update straight to these members, to the preferred ones, and to newcomers.
    pub(super) fn send_direct_copies(&mut self, parcel: &Parcel, mut to: Vec<Slot>) {
        self.env.stats.reader_updates_sent += to.len() as u64;
        self.gossip.choice.add_preferred(self.table, parcel.since, &mut to);
        self.gossip.choice.newcomers.add(self.table, parcel.since, &mut to);
        let table = self.table;
        for slot in to.into_iter().filter(|&it| it != ME && table.in_use(it) && table.is_live(it)) {
            self.queue_for(slot, Parcel { range: None, ..parcel.clone() });
        }
    }
}
