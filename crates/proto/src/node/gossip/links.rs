//! Gives the updates of the broadcast tree to the link of each branch, and takes the place of
//! members that do not answer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::GossipCx;
use super::relay::Urgency;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::dissemination::link::{Link, LinkHealth, LinkTerms, Parcel, Undelivered};
use crate::dissemination::packing::Packing;
use crate::dissemination::retry_budget::RetryBudget;
use crate::dissemination::tree::{Branch, MemberRange, Order, TreeAck};
use crate::limits::{LINK_BYTES_MAX, LINK_URGENT_MAX, RELAY_BYTES_MAX};
use crate::membership::record::Standing;
use crate::membership::table::{ME, Slot, Table};
use crate::node::env::{BytesFor, Env};
use crate::peers::unheard::UnheardPeers;
use crate::wire::packet::HEADER_BYTES;

/// A link with more waiting bytes than this is backed up.
const BACKLOG_BYTES: usize = LINK_BYTES_MAX / 16;
/// For urgent updates, it also takes more of those than this.
const URGENT_BACKLOG: usize = LINK_URGENT_MAX / 4;
/// A link that has sent nothing for this long is forgotten.
const IDLE_TIME: Duration = Duration::from_secs(600);
/// Unanswered packets per minute to all members at one IP address that were never heard.
const UNHEARD_PACKETS_MAX: u8 = 16;

/// The links to all members that this node has served lately.
#[derive(Debug)]
pub(super) struct Links {
    pub(super) order: Order,
    pub(super) retries: RetryBudget,
    children: BTreeMap<Slot, Child>,
    /// The deadline of each busy link.
    timers: BTreeSet<(Time, Slot)>,
    waiting_bytes: usize,
    unheard: UnheardPeers,
}

/// A member to which this node has sent.
#[derive(Debug)]
struct Child {
    id: NodeId,
    link: Link,
    /// The packets that it got before it was ever heard.
    unproven: u8,
    /// What [`Links::timers`] and [`Links::waiting_bytes`] hold for it.
    counted: (Time, usize),
}

impl Links {
    pub(super) fn new() -> Links {
        Links {
            order: Order::default(),
            retries: RetryBudget::default(),
            children: BTreeMap::new(),
            timers: BTreeSet::new(),
            waiting_bytes: 0,
            unheard: UnheardPeers::new(UNHEARD_PACKETS_MAX),
        }
    }

    #[inline]
    pub(super) fn next_deadline(&self) -> Time {
        self.timers.first().map_or(Time::NEVER, |&(at, _)| at)
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    pub(super) fn forget_idle(&mut self, now: Time) {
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

    /// Whether half of these members cannot keep up. A single slow member of many must not delay
    /// the others.
    pub(super) fn is_backed_up(&self, members: &[Slot], lane: Urgency) -> bool {
        let is_slow = |child: &&Child| {
            child.link.health() == LinkHealth::Answers
                && child.link.waiting_bytes() > BACKLOG_BYTES
                && (lane == Urgency::Ordinary || child.link.urgent_waiting() > URGENT_BACKLOG)
        };
        let slow = members.iter().filter_map(|slot| self.children.get(slot)).filter(is_slow);
        let room = match lane {
            Urgency::Urgent => RELAY_BYTES_MAX + RELAY_BYTES_MAX / 2,
            Urgency::Ordinary => RELAY_BYTES_MAX,
        };
        2 * slow.count() >= members.len().max(1) || self.waiting_bytes > room
    }
}

impl Child {
    fn is_at(&self, slot: Slot, table: &Table) -> bool {
        table.in_use(slot) && table.id(slot) == self.id && table.is_live(slot)
    }
}

impl GossipCx<'_> {
    /// Returns whether a packet was waiting for this acknowledgement.
    pub(crate) fn on_tree_ack(&mut self, ack: TreeAck, from: Slot) -> bool {
        let (terms, links, mut left) =
            (self.link_terms(), &mut self.gossip.links, Undelivered::default());
        let Some(child) = links.children.get_mut(&from) else { return false };
        let now = self.env.now.mono;
        let was_expected = child.link.on_ack(ack, now, terms, &mut links.retries, &mut left);
        links.unheard.on_answer(self.table, from, std::mem::take(&mut child.unproven));
        links.recount(from, terms);
        self.take_back(left);
        was_expected
    }

    /// No process listens at this address, so the members there are bypassed at once.
    pub(super) fn bypass_refused(&mut self, to: SocketAddr) {
        let mut left = Undelivered::default();
        for (&slot, child) in &mut self.gossip.links.children {
            if child.is_at(slot, self.table) && self.table.addr(slot) == to {
                child.link.bypass(LinkHealth::Silent, &mut left);
            }
        }
        self.take_back(left);
    }

    /// Gives an update to the first member of each part of its range. This node takes the place of
    /// those that cannot be relied on. `sent_to` learns who gets a copy.
    pub(super) fn serve(&mut self, parcel: &Parcel, mut sent_to: impl FnMut(Slot)) {
        let (mut ranges, mut branches) = (Vec::from_iter(parcel.range), Vec::<Branch>::new());
        // The tuner changes the fanout in use, but all nodes have to compute the same tree.
        let ways = self.env.requested.eager_fanout;
        while let Some(range) = ranges.pop() {
            self.gossip.links.order.split(self.table, range, ways, &mut branches);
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
        let (table, links) = (self.table, &self.gossip.links);
        let answers = |it: &Child| it.link.health() == LinkHealth::Answers && it.link.has_room();
        table.standing(slot) == Standing::Alive
            && !table.is_suspect(slot)
            && links.children.get(&slot).filter(|it| it.is_at(slot, table)).is_none_or(answers)
    }

    /// If only this node cannot reach a member, another one delivers its updates.
    fn send_around(&mut self, slot: Slot, parcel: &Parcel) {
        let (table, children) = (self.table, &self.gossip.links.children);
        let place = table.facts(slot).place;
        let range = Some(MemberRange { first: place, last: place });
        let is_unreached = children.get(&slot).is_some_and(|child| match child.link.health() {
            LinkHealth::Answers => false,
            LinkHealth::Late => parcel.is_about_member(),
            LinkHealth::Silent => true,
        });
        if !is_unreached || table.is_suspect(slot) || parcel.range == range {
            return;
        }

        // If all members had the same helper, a few slow ones would overload it too.
        let live = table.live();
        let (earlier, later) = live.split_at(slot as usize % live.len().max(1));
        if let Some(&helper) = later.iter().chain(earlier).find(|&&other| self.is_reliable(other)) {
            self.queue_for(helper, Parcel { range, ..parcel.clone() });
        }
    }

    pub(super) fn queue_for(&mut self, slot: Slot, parcel: Parcel) {
        let (terms, table, links) = (self.link_terms(), self.table, &mut self.gossip.links);
        let mut left = Undelivered::default();
        if links.children.get(&slot).is_some_and(|child| !child.is_at(slot, table)) {
            links.remove(slot, &mut left);
        }
        let child = links.children.entry(slot).or_insert_with(|| Child {
            id: table.id(slot),
            link: Link::new(self.members.round_trip(slot).unwrap_or(terms.tick / 2)),
            unproven: 0,
            counted: (Time::NEVER, 0),
        });
        let has_own_room =
            parcel.topic.is_urgent() && child.link.urgent_waiting() < LINK_URGENT_MAX;
        if (has_own_room || child.link.has_room())
            && links.waiting_bytes + Parcel::FRAME_BYTES_MAX * 2 < 2 * RELAY_BYTES_MAX
        {
            child.link.push(parcel);
            links.recount(slot, terms);
        } else {
            self.env.stats.branches_untracked += 1;
        }
        self.take_back(left);
    }

    /// Sends one packet of the link whose deadline is first.
    pub(super) fn run_link(&mut self) {
        let Some(&(_, slot)) = self.gossip.links.timers.first() else { return };
        let terms = self.link_terms();
        let (now, links, mut left) =
            (self.env.now.mono, &mut self.gossip.links, Undelivered::default());
        let Some(child) = links.children.get_mut(&slot).filter(|it| it.is_at(slot, self.table))
        else {
            links.remove(slot, &mut left);
            return self.take_back(left);
        };
        child.link.set_packing(packing_of(self.env));
        let (mut start, state) = (None, self.state);
        let is_outdated = |parcel: &Parcel| state.is_outdated(&parcel.frame, self.env);
        // Somebody may have invented this member to direct traffic at its address.
        if let Some(flight) =
            child.link.poll(now, terms, is_outdated, &mut links.retries, &mut left)
            && !links.unheard.reached_limit(self.table, slot, now)
        {
            links.unheard.count(self.table, &[slot], now);
            let is_unheard = self.table.last_heard(slot).is_none();
            child.unproven = child.unproven.saturating_add(is_unheard.into());
            start = Some(self.env.begin());
            self.env.out.bytes.extend_from_slice(&flight.frames);
            self.env.stats.branches_retransmitted += u64::from(flight.name.attempt > 0);
            let plain: usize = flight.parcels.iter().map(|parcel| parcel.frame.len()).sum();
            for parcel in &flight.parcels {
                super::count_copies(&mut self.env.stats, parcel.topic, 1);
                if let Some(mode) = parcel.mode {
                    let sent = parcel.frame.len() * flight.frames.len().min(plain) / plain;
                    super::count_mode(&mut self.env.stats, mode, sent);
                }
            }
        }
        links.recount(slot, terms);
        if let Some(start) = start {
            self.env.stats.gossip_packets_sent += 1;
            self.env.stats.tree_packets_sent += 1;
            self.count_since(BytesFor::Tree, start);
            self.send_bare(start, self.table.addr(slot));
        }
        for parcel in left.ranges.iter().filter(|parcel| parcel.is_about_member()) {
            self.send_around(slot, parcel);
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

fn packing_of(env: &Env) -> Packing {
    // A batch compresses only keys and events, whose length would help a client to guess them.
    if env.config.compression && !env.has_acls { Packing::Compressed } else { Packing::Shared }
}
