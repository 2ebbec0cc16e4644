//! Sends updates along the broadcast tree: those of this node, and those that it forwards.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::rates::Limit;
use super::{Gossip, GossipCx, Update};
use crate::base::clocks::Hlc;
use crate::base::hash::domain;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::Broadcast;
use crate::dissemination::forwarded::{Forwarded, Forwarding};
use crate::dissemination::link::{Link, LinkHealth, LinkTerms, Parcel, Undelivered, WAIT_MAX};
use crate::dissemination::queue::{Encoded, Topic};
use crate::dissemination::trail::Provenance;
use crate::dissemination::tree::{Branch, MemberRange, Order, TreeAck};
use crate::flow::budget::Traffic;
use crate::limits::{FORWARDED_MAX, LINK_BYTES_MAX, RELAY_BYTES_MAX};
use crate::membership::facts::TREE_SINCE;
use crate::membership::record::Standing;
use crate::membership::table::{ME, Slot, Table};
use crate::node::env::{BytesFor, Env, Source, Usage};
use crate::peers::unheard::UnheardPeers;
use crate::wire::frame::{Frames, kind};
use crate::wire::packet::HEADER_BYTES;

/// Fewer updates of this node than this wait for the end of the batch, so that a key that changes
/// often is only sent in its newest version.
const BATCH_UPDATES: usize = 16;
/// The shortest wait for the rate limit, so that packets are still full.
const PACED_STEP: Duration = Duration::from_millis(2);
/// A link with more waiting bytes than this is backed up.
const BACKLOG_BYTES: usize = LINK_BYTES_MAX / 16;
/// A link that has sent nothing for this long is forgotten.
const IDLE_TIME: Duration = Duration::from_secs(600);
/// Unanswered packets per minute to all members at one IP address that were never heard.
const UNHEARD_PACKETS_MAX: u8 = 64;

/// This node's part of the broadcast tree.
#[derive(Debug)]
pub(super) struct Relay {
    order: Order,
    children: BTreeMap<Slot, Child>,
    /// The deadline of each busy link.
    timers: BTreeSet<(Time, Slot)>,
    waiting_bytes: usize,
    pub forwarded: Forwarded,
    unheard: UnheardPeers,
    /// The updates of this node that are not in a link yet, oldest first.
    own: VecDeque<(Topic, u64)>,
    own_details: BTreeMap<(Topic, u64), OwnUpdate>,
    /// The end of their batch.
    own_at: Time,
    /// Until then, they wait for the rate limit. `NEVER` while they wait for acknowledgements.
    own_held_until: Time,
    /// The members to which the last of them went.
    roots: Vec<Slot>,
    /// Until then, the byte budget keeps all links from sending.
    blocked_until: Time,
}

/// A member to which this node has sent.
#[derive(Debug)]
struct Child {
    id: NodeId,
    link: Link,
    /// What [`Relay::timers`] and [`Relay::waiting_bytes`] hold for it.
    counted: (Time, usize),
}

#[derive(Debug)]
struct OwnUpdate {
    written: Time,
    /// Members that read the key often.
    readers: Vec<Slot>,
}

impl Relay {
    pub(super) fn new() -> Relay {
        Relay {
            order: Order::default(),
            children: BTreeMap::new(),
            timers: BTreeSet::new(),
            waiting_bytes: 0,
            forwarded: Forwarded::default(),
            unheard: UnheardPeers::new(UNHEARD_PACKETS_MAX),
            own: VecDeque::new(),
            own_details: BTreeMap::new(),
            own_at: Time::ZERO,
            own_held_until: Time::ZERO,
            roots: Vec::new(),
            blocked_until: Time::ZERO,
        }
    }

    #[inline]
    pub(super) fn next_deadline(&self) -> Time {
        let links = self.timers.first().map_or(Time::NEVER, |&(at, _)| at);
        let own = match self.own.len() {
            0 => Time::NEVER,
            1..BATCH_UPDATES => self.own_at,
            _ => Time::ZERO,
        };
        links.min(own.max(self.own_held_until)).max(self.blocked_until)
    }

    pub(super) fn is_queued(&self, topic: Topic, key: u64) -> bool {
        self.own_details.contains_key(&(topic, key))
    }

    /// The updates of this node that were not sent yet.
    pub(super) fn unsent(&self) -> usize {
        self.own.len()
    }

    pub(super) fn drop_unsent(&mut self, topic: Topic) {
        self.own.retain(|it| it.0 != topic);
        self.own_details.retain(|it, _| it.0 != topic);
    }

    pub(super) fn usage(&self) -> [Usage; 2] {
        [
            Usage::of("bytes waiting in the tree", self.waiting_bytes, 2 * RELAY_BYTES_MAX),
            Usage::of("forwarded updates", self.forwarded.remembered(), FORWARDED_MAX),
        ]
    }

    pub(super) fn keep_house(&mut self, now: Time) {
        self.forwarded.expire(now);
        let is_used = |it: &Child| now.since(it.link.last_sent()) < IDLE_TIME;
        self.children.retain(|_, child| child.counted.0 != Time::NEVER || is_used(child));
    }

    /// Updates the timer and the sum of bytes after a link has changed.
    fn recount(&mut self, slot: Slot, terms: LinkTerms) {
        let Some(child) = self.children.get_mut(&slot) else { return };
        let (due, bytes) = (child.link.next_deadline(terms), child.link.waiting_bytes());
        let before = std::mem::replace(&mut child.counted, (due, bytes));
        self.waiting_bytes = self.waiting_bytes + bytes - before.1;
        if due != before.0 {
            self.timers.remove(&(before.0, slot));
            self.timers.extend((due != Time::NEVER).then_some((due, slot)));
        }
    }

    /// Removes the link of a member that is gone, and takes its ranges back.
    fn remove(&mut self, slot: Slot, left: &mut Undelivered) {
        let Some(mut child) = self.children.remove(&slot) else { return };
        child.link.bypass(LinkHealth::Silent, left);
        self.timers.remove(&(child.counted.0, slot));
        self.waiting_bytes -= child.counted.1;
    }

    /// Whether half of the members that get this node's updates cannot keep up. A single slow member
    /// of many must not delay the others.
    fn must_wait(&self) -> bool {
        let is_slow = |child: &&Child| {
            child.link.health() == LinkHealth::Answers && child.link.waiting_bytes() > BACKLOG_BYTES
        };
        let slow = self.roots.iter().filter_map(|slot| self.children.get(slot)).filter(is_slow);
        2 * slow.count() >= self.roots.len().max(1) || self.waiting_bytes > RELAY_BYTES_MAX
    }
}

impl Child {
    fn is_at(&self, slot: Slot, table: &Table) -> bool {
        table.in_use(slot) && table.id(slot) == self.id && table.is_live(slot)
    }
}

impl Gossip {
    /// Adds members that get a direct copy of an update, if it waits for the tree.
    pub(crate) fn readers_of(&mut self, topic: Topic, key: u64) -> Option<&mut Vec<Slot>> {
        self.relay.own_details.get_mut(&(topic, key)).map(|own| &mut own.readers)
    }
}

/// Whether the settings and the members allow the tree.
pub(crate) fn uses_tree(env: &Env, table: &Table) -> bool {
    let is_older = |&slot: &Slot| table.is_live(slot) && table.facts(slot).protocol < TREE_SINCE;
    env.config.broadcast == Broadcast::Tree
        && env.config.gossip
        && !table.older().iter().any(is_older)
}

impl GossipCx<'_> {
    /// Sends an update of this node to all members, along the tree if possible.
    pub(crate) fn publish(&mut self, topic: Topic, key: u64) {
        let (now, relay) = (self.env.now.mono, &mut self.gossip.relay);
        // Gossip spreads the load evenly, so it gets more out of a budget that is running short.
        let is_short = !self.gossip.pace.budget.has_reserve();
        if is_short || self.table.live().is_empty() || !uses_tree(self.env, self.table) {
            return self.broadcast(topic, key, Provenance::here(now));
        }
        let own = OwnUpdate { written: now, readers: Vec::new() };
        if relay.own_details.insert((topic, key), own).is_none() {
            relay.own.push_back((topic, key));
        }
        if relay.own.len() > self.env.config.queue_max
            && let Some(oldest) = relay.own.pop_front()
        {
            relay.own_details.remove(&oldest);
            self.count_shed(oldest.0);
        }
    }

    /// Whether a sync has overtaken the tree, which still delivers this update to the others.
    pub(crate) fn has_overtaken(&self, via: Source, written: Hlc) -> bool {
        let age = || Duration::from_millis(self.env.now.wall_ms.abs_diff(written.wall_ms()));
        via == Source::Sync && age() < self.env.config.tick && uses_tree(self.env, self.table)
    }

    /// Whether this node has the means to forward updates now.
    pub(crate) fn can_forward(&self) -> bool {
        let has_room = self.gossip.relay.waiting_bytes < RELAY_BYTES_MAX;
        self.env.config.gossip && has_room && self.gossip.pace.budget.has_reserve()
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

    /// Returns whether a packet was waiting for this acknowledgement.
    pub(crate) fn on_tree_ack(&mut self, ack: TreeAck, from: Slot) -> bool {
        let (terms, relay, mut left) =
            (self.link_terms(), &mut self.gossip.relay, Undelivered::default());
        let Some(child) = relay.children.get_mut(&from) else { return false };
        let was_expected = child.link.on_ack(ack, self.env.now.mono, &mut left);
        relay.unheard.on_answer(self.table, from);
        relay.recount(from, terms);
        self.take_back(left);
        was_expected
    }

    /// No process listens at this address, so the members there are bypassed at once.
    pub(super) fn bypass_refused(&mut self, to: SocketAddr) {
        let mut left = Undelivered::default();
        for (&slot, child) in &mut self.gossip.relay.children {
            if child.is_at(slot, self.table) && self.table.addr(slot) == to {
                child.link.bypass(LinkHealth::Silent, &mut left);
            }
        }
        self.take_back(left);
    }

    /// Sends what is due.
    pub(crate) fn run_tree(&mut self) {
        let (now, terms) = (self.env.now.mono, self.link_terms());
        while self.gossip.relay.next_deadline() <= now {
            if !self.gossip.budget_allows(Traffic::State) {
                self.env.stats.budget_waits += 1;
                self.gossip.relay.blocked_until = self.gossip.pace.budget.wait(Traffic::State);
                return;
            }
            match self.gossip.relay.timers.first() {
                Some(&(due, slot)) if due <= now => self.run_link(slot, terms),
                _ => self.send_own_updates(),
            }
            let relay = &mut self.gossip.relay;
            if relay.own_held_until == Time::NEVER && !relay.must_wait() {
                relay.own_held_until = now;
            }
        }
    }

    fn send_own_updates(&mut self) {
        let now = self.env.now.mono;
        self.gossip.relay.own_at = now + self.env.requested.batch;
        while let Some(&(topic, key)) = self.gossip.relay.own.front() {
            let (Gossip { relay, limits, .. }, config) = (&mut *self.gossip, &self.env.config);
            let is_old = config.anti_entropy
                && now.since(relay.own_details[&(topic, key)].written) > WAIT_MAX;
            if !is_old && relay.must_wait() {
                relay.own_held_until = Time::NEVER;
                return;
            }
            if !is_old && !limits.try_take(Limit::OwnWrites, ME, config, now) {
                relay.own_held_until =
                    now + (Duration::from_secs(1) / config.peer_writes).max(PACED_STEP);
                return;
            }
            relay.own.pop_front();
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
        self.gossip.relay.own.shrink_to(BATCH_UPDATES);
    }

    fn send_own(&mut self, update: Update, readers: Vec<Slot>) {
        let Update { topic, key, trail } = update;
        let (owner, mut frame) = (self.owner_of(topic), Vec::new());
        let bare = Update { trail: Provenance::NONE, ..update };
        if matches!(owner.encode(bare, self.env, &mut frame), Encoded::Gone) {
            return;
        }
        // A large entry is fetched from whoever announces it, so only those that have it may do so.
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
    fn send_direct_copies(&mut self, parcel: &Parcel, mut to: Vec<Slot>) {
        self.env.stats.reader_updates_sent += to.len() as u64;
        self.gossip.choice.add_preferred(self.table, parcel.since, &mut to);
        self.gossip.choice.newcomers.add(self.table, parcel.since, &mut to);
        let table = self.table;
        for slot in to.into_iter().filter(|&it| it != ME && table.in_use(it) && table.is_live(it)) {
            self.queue_for(slot, Parcel { range: None, ..parcel.clone() });
        }
    }

    /// Gives an update to the first member of each part of its range. This node takes the place of
    /// those that cannot be relied on. `sent_to` learns who gets a copy.
    fn serve(&mut self, parcel: &Parcel, mut sent_to: impl FnMut(Slot)) {
        let (mut ranges, mut branches) = (Vec::from_iter(parcel.range), Vec::<Branch>::new());
        // The tuner changes the fanout in use, but all nodes have to compute the same tree.
        let ways = self.env.requested.eager_fanout;
        while let Some(range) = ranges.pop() {
            self.gossip.relay.order.split(self.table, range, ways, &mut branches);
            for (slot, mut rest) in branches.drain(..) {
                if slot == ME || !self.is_reliable(slot) {
                    ranges.extend(rest.take());
                }
                if slot != ME {
                    self.queue_for(slot, Parcel { range: rest, ..parcel.clone() });
                    self.send_around(slot, parcel);
                    sent_to(slot);
                }
            }
        }
    }

    fn is_reliable(&self, slot: Slot) -> bool {
        let (table, relay) = (self.table, &self.gossip.relay);
        let answers = |it: &Child| it.link.health() == LinkHealth::Answers && it.link.has_room();
        table.standing(slot) == Standing::Alive
            && !table.is_suspect(slot)
            && relay.children.get(&slot).filter(|it| it.is_at(slot, table)).is_none_or(answers)
    }

    /// If only this node cannot reach a member, another one delivers its updates.
    fn send_around(&mut self, slot: Slot, parcel: &Parcel) {
        let (table, children) = (self.table, &self.gossip.relay.children);
        let place = table.facts(slot).place;
        let range = Some(MemberRange { first: place, last: place });
        let is_silent =
            children.get(&slot).is_some_and(|it| it.link.health() == LinkHealth::Silent);
        if !is_silent || table.is_suspect(slot) || parcel.range == range {
            return;
        }
        if let Some(&helper) = table.live().iter().find(|&&other| self.is_reliable(other)) {
            self.queue_for(helper, Parcel { range, ..parcel.clone() });
        }
    }

    fn queue_for(&mut self, slot: Slot, parcel: Parcel) {
        let (terms, table, relay) = (self.link_terms(), self.table, &mut self.gossip.relay);
        let mut left = Undelivered::default();
        if relay.children.get(&slot).is_some_and(|child| !child.is_at(slot, table)) {
            relay.remove(slot, &mut left);
        }
        let child = relay.children.entry(slot).or_insert_with(|| Child {
            id: table.id(slot),
            link: Link::new(self.members.round_trip(slot).unwrap_or(terms.tick / 2)),
            counted: (Time::NEVER, 0),
        });
        if child.link.has_room()
            && relay.waiting_bytes + Parcel::FRAME_BYTES_MAX * 2 < 2 * RELAY_BYTES_MAX
        {
            child.link.push(parcel);
            relay.recount(slot, terms);
        } else {
            self.env.stats.branches_untracked += 1;
        }
        self.take_back(left);
    }

    /// Sends one packet of a link whose deadline has come.
    fn run_link(&mut self, slot: Slot, terms: LinkTerms) {
        let (now, relay, mut left) =
            (self.env.now.mono, &mut self.gossip.relay, Undelivered::default());
        let Some(child) = relay.children.get_mut(&slot).filter(|it| it.is_at(slot, self.table))
        else {
            relay.remove(slot, &mut left);
            return self.take_back(left);
        };
        let (mut start, state) = (None, self.state);
        let is_outdated = |parcel: &Parcel| state.is_outdated(&parcel.frame, self.env);
        // Somebody may have invented this member to direct traffic at its address.
        if let Some(flight) = child.link.poll(now, terms, is_outdated, &mut left)
            && !relay.unheard.reached_limit(self.table, slot, now)
        {
            relay.unheard.count(self.table, &[slot], now);
            start = Some(self.env.begin());
            flight.put(&mut self.env.out.bytes, now);
            self.env.stats.branches_retransmitted += u64::from(flight.name.attempt > 0);
            for parcel in &flight.parcels {
                super::count_copies(&mut self.env.stats, parcel.topic, 1);
                if let Some(mode) = parcel.mode {
                    super::count_mode(&mut self.env.stats, mode, parcel.frame.len());
                }
            }
        }
        relay.recount(slot, terms);
        if let Some(start) = start {
            self.env.stats.gossip_packets_sent += 1;
            self.env.stats.tree_packets_sent += 1;
            self.count_since(BytesFor::Tree, start);
            self.send_bare(start, self.table.addr(slot));
        }
        self.take_back(left);
    }

    /// Serves the ranges that a member has not served.
    fn take_back(&mut self, left: Undelivered) {
        self.env.stats.branches_given_up += left.given_up;
        self.env.stats.branches_moved += left.ranges.len() as u64;
        left.ranges.iter().for_each(|parcel| self.serve(parcel, |_| {}));
    }

    fn link_terms(&self) -> LinkTerms {
        let config = &self.env.requested;
        let (room, window) = (config.datagram_bytes - HEADER_BYTES, config.burst_packets);
        LinkTerms { batch: config.batch, tick: config.tick, room, window }
    }
}
