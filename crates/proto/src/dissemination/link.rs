//! Sends the updates of the broadcast tree to one member: collects them into packets, keeps each
//! until it is acknowledged, and gives ranges back if the member does not serve them. `congestion`
//! decides when.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

pub use super::congestion::LinkHealth;
use super::congestion::{CongestionControl, Duty, LinkStep};
use super::packing::{Packer, Packing};
use super::queue::Topic;
use super::retry_budget::RetryBudget;
use super::trail::Provenance;
use super::tree::{Handover, MemberRange, PacketName, TreeAck};
use crate::base::policy::Mode;
use crate::base::time::Time;
use crate::limits::{LINK_BYTES_MAX, LINK_PACKETS_MAX};
use crate::wire::compression::has_acl_entry;

/// The bytes that wait for a silent member. With more, a network partition would fill the room of
/// all links, and hold up the writes for the members that answer.
const SILENT_BYTES_MAX: usize = LINK_BYTES_MAX / 32;
/// About the least that an entry takes in a plain packet.
const SMALL_UPDATE_BYTES: usize = 64;
/// How many times [`LINK_BYTES_MAX`] may wait if the updates pack that well.
const PACKED_BACKLOG_MAX: usize = 4;
/// An update that could not leave for this long is left to syncs. Its frame states how long its
/// entry still lives, so it must not get old.
pub const WAIT_MAX: Duration = Duration::from_secs(10);

/// An encoded update on its way to one member.
#[derive(Clone, Debug)]
pub struct Parcel {
    pub frame: Arc<[u8]>,
    pub trail: Provenance,
    pub topic: Topic,
    /// The mode of its keyspace, if it is an entry.
    pub mode: Option<Mode>,
    /// The members to which the receiver forwards it.
    pub range: Option<MemberRange>,
    /// When this node got it.
    pub since: Time,
}

impl Parcel {
    /// The longest frame that fits the smallest datagram.
    pub const FRAME_BYTES_MAX: usize = 1140;

    pub fn is_about_member(&self) -> bool {
        self.topic.is_about_member()
    }

    /// Members and ACLs go before services, and those before all else.
    fn priority(&self) -> u8 {
        match self.topic {
            Topic::Accusation | Topic::Member => 2,
            Topic::Service => 1 + u8::from(has_acl_entry(&self.frame)),
            Topic::State | Topic::Event => 0,
        }
    }

    fn bytes(&self) -> usize {
        self.frame.len() + Provenance::BYTES_MAX
    }
}

/// The settings that a link follows.
#[derive(Clone, Copy, Debug)]
pub struct LinkTerms {
    pub batch: Duration,
    pub tick: Duration,
    /// The bytes of a packet after its header.
    pub room: usize,
    /// The packets that may be unacknowledged at first, and after losses.
    pub window: usize,
}

/// A packet that waits for its acknowledgement.
#[derive(Debug)]
pub struct Flight {
    pub name: PacketName,
    pub parcels: Vec<Parcel>,
    /// The packet after its header, as it was last sent.
    pub frames: Vec<u8>,
}

impl Flight {
    /// Encodes as many parcels as fit into `room`, and returns the others.
    fn pack(&mut self, packer: &mut Packer, room: usize, now: Time) -> Vec<Parcel> {
        let mut count = self.parcels.len();
        loop {
            self.encode_plain(count, now);
            packer.shorten(&mut self.frames, count);

            let plain = self.parcels[..count].iter().map(Parcel::bytes).sum();
            packer.learn(plain, self.frames.len(), room);
            if self.frames.len() <= room || count == 1 {
                self.frames.shrink_to(room);
                return self.parcels.split_off(count);
            }
            count = (count * (room - room / 32) / self.frames.len()).max(1);
        }
    }

    fn encode_plain(&mut self, count: usize, now: Time) {
        self.frames.clear();
        for run in self.parcels[..count].chunk_by(|a, b| a.range == b.range) {
            Handover { packet: self.name, range: run[0].range }.put(&mut self.frames);
            for parcel in run {
                parcel.trail.put(&mut self.frames, now);
                self.frames.extend_from_slice(&parcel.frame);
            }
        }
    }
}

/// What a link cannot deliver itself.
#[derive(Debug, Default)]
pub struct Undelivered {
    /// Updates whose ranges the sender has to serve.
    pub ranges: Vec<Parcel>,
    /// The number of updates that the member may never have received.
    pub given_up: u64,
}

impl Undelivered {
    fn take_ranges<'a>(&mut self, parcels: impl IntoIterator<Item = &'a mut Parcel>) {
        for parcel in parcels.into_iter().filter(|parcel| parcel.range.is_some()) {
            self.ranges.push(parcel.clone());
            parcel.range = None;
        }
    }
}

#[derive(Debug)]
pub struct Link {
    waiting: VecDeque<Parcel>,
    waiting_bytes: usize,
    waiting_bytes_max: usize,
    packer: Packer,
    flights: VecDeque<Flight>,
    congestion: CongestionControl,
    /// When the last new packet left.
    sent: Option<Time>,
}

impl Link {
    /// `round_trip` is a guess, which the first acknowledgement replaces.
    pub fn new(round_trip: Duration) -> Link {
        Link {
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            waiting_bytes_max: LINK_BYTES_MAX,
            packer: Packer::default(),
            flights: VecDeque::new(),
            congestion: CongestionControl::new(round_trip),
            sent: None,
        }
    }

    pub fn set_packing(&mut self, packing: Packing) {
        self.packer.set_packing(packing);
    }

    pub fn health(&self) -> LinkHealth {
        self.congestion.health()
    }

    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    pub fn has_room(&self) -> bool {
        match self.health() {
            LinkHealth::Answers => self.waiting_bytes < self.waiting_bytes_max,
            LinkHealth::Late => self.waiting_bytes < LINK_BYTES_MAX,
            LinkHealth::Silent => self.waiting_bytes < SILENT_BYTES_MAX,
        }
    }

    pub fn last_sent(&self) -> Time {
        self.sent.unwrap_or(Time::ZERO)
    }

    /// The updates about members and services that wait. They are ahead of all others.
    pub fn urgent_waiting(&self) -> usize {
        self.waiting.partition_point(|parcel| parcel.topic.is_urgent())
    }

    pub fn push(&mut self, parcel: Parcel) {
        self.waiting_bytes += parcel.bytes();
        if parcel.topic.is_urgent() {
            // Otherwise a backlog of writes would delay the verdict on a dead member.
            let priority = parcel.priority();
            let place = self.waiting.partition_point(|other| other.priority() >= priority);
            self.waiting.insert(place, parcel);
        } else {
            self.waiting.push_back(parcel);
        }
    }

    /// When a packet can be sent or has to be repeated.
    pub fn next_deadline(&self, terms: LinkTerms) -> Time {
        self.congestion.next_deadline(terms).min(self.send_at(terms))
    }

    /// Returns the next packet to send now, a repeated one or a new one. Updates that are late and
    /// for which `is_outdated` holds are dropped.
    pub fn poll(
        &mut self,
        now: Time,
        terms: LinkTerms,
        is_outdated: impl Fn(&Parcel) -> bool,
        budget: &mut RetryBudget,
        left: &mut Undelivered,
    ) -> Option<&Flight> {
        let is_needed =
            |parcel: &Parcel| now.since(parcel.since) <= WAIT_MAX && !is_outdated(parcel);
        while let Some(step) = self.congestion.poll(now, terms, budget) {
            if let Some(at) = self.take_step(step, is_needed, left) {
                return Some(self.pack_flight(at, now, terms));
            }
        }

        if self.send_at(terms) > now {
            return None;
        }

        self.drop_stale(now, terms, is_outdated, left);
        (self.send_at(terms) <= now).then(|| self.begin_flight(now, terms))
    }

    /// Handles an acknowledgement. Returns whether a packet was waiting for it.
    pub fn on_ack(
        &mut self,
        ack: TreeAck,
        now: Time,
        terms: LinkTerms,
        budget: &mut RetryBudget,
        left: &mut Undelivered,
    ) -> bool {
        let wanted_window = if self.waiting.is_empty() { terms.window } else { LINK_PACKETS_MAX };
        self.congestion.on_ack(ack.packet, now, wanted_window, budget);

        let at = self.position_of(ack.packet.number);
        let Some(mut flight) = at.and_then(|at| self.flights.remove(at)) else { return false };
        if ack.declined {
            left.take_ranges(&mut flight.parcels);
        }
        true
    }

    /// Stops relying on the member until it answers, and takes all its ranges back.
    pub fn bypass(&mut self, health: LinkHealth, left: &mut Undelivered) {
        self.congestion.distrust(health);
        self.take_all_ranges(left);
    }

    /// Drops the updates that have waited until they are of no use, as far as the next packet reaches.
    fn drop_stale(
        &mut self,
        now: Time,
        terms: LinkTerms,
        is_outdated: impl Fn(&Parcel) -> bool,
        left: &mut Undelivered,
    ) {
        let mut position = 0;
        let mut bytes = 0;
        while let Some(parcel) = self.waiting.get(position)
            && bytes <= self.packer.capacity(terms.room)
        {
            let waited = now.since(parcel.since);
            if waited > WAIT_MAX || waited > terms.tick && is_outdated(parcel) {
                self.waiting_bytes -= parcel.bytes();
                left.given_up += u64::from(waited > WAIT_MAX);
                self.waiting.remove(position);
            } else {
                bytes += parcel.bytes();
                position += 1;
            }
        }
    }

    /// Also leaves most of the backlog of a silent member to syncs.
    fn take_all_ranges(&mut self, left: &mut Undelivered) {
        let flying = self.flights.iter_mut().flat_map(|flight| &mut flight.parcels);
        left.take_ranges(flying.chain(&mut self.waiting));

        while self.health() == LinkHealth::Silent
            && self.waiting_bytes > SILENT_BYTES_MAX
            && let Some(parcel) = self.waiting.pop_back_if(|parcel| !parcel.topic.is_urgent())
        {
            self.waiting_bytes -= parcel.bytes();
            left.given_up += 1;
        }
    }

    fn position_of(&self, number: u16) -> Option<usize> {
        self.flights.iter().position(|flight| flight.name.number == number)
    }

    /// Returns the position of a packet that has to be sent again.
    fn take_step(
        &mut self,
        step: LinkStep,
        is_needed: impl Fn(&Parcel) -> bool,
        left: &mut Undelivered,
    ) -> Option<usize> {
        let position_of = |number| self.position_of(number).expect("both know the same packets");
        match step {
            LinkStep::BypassMember => self.take_all_ranges(left),
            LinkStep::BypassPacket(number) => {
                let at = position_of(number);
                left.take_ranges(&mut self.flights[at].parcels);
            }
            LinkStep::GiveUp(number) => {
                let at = position_of(number);
                left.given_up += self.flights[at].parcels.len() as u64;
                self.flights.remove(at);
            }
            LinkStep::Retransmit(name) => {
                let at = position_of(name.number);
                self.flights[at].name = name;
                self.flights[at].parcels.retain(is_needed);
                if !self.flights[at].parcels.is_empty() {
                    return Some(at);
                }

                self.flights.remove(at);
                self.congestion.forget(name.number);
            }
        }
        None
    }

    /// An idle link sends at once. A busy one waits a little for a full packet.
    fn send_at(&self, terms: LinkTerms) -> Time {
        if self.waiting.is_empty() || !self.congestion.is_window_open(terms) {
            return Time::NEVER;
        }

        // A window of batches must not keep the receiver busier than one of plain packets can.
        let flying: usize = self.flights.iter().map(|flight| flight.parcels.len()).sum();
        if flying >= LINK_PACKETS_MAX * terms.room / SMALL_UPDATE_BYTES {
            return Time::NEVER;
        }

        let is_full = self.waiting_bytes + Handover::BYTES_MAX > self.packer.capacity(terms.room)
            || self.waiting.len() >= self.packer.updates_max();
        let busy_since = self.sent.filter(|_| !is_full);
        busy_since.map_or(Time::ZERO, |sent| sent + self.congestion.pause(terms))
    }

    fn begin_flight(&mut self, now: Time, terms: LinkTerms) -> &Flight {
        let (mut parcels, mut bytes) = (Vec::<Parcel>::new(), 0);
        while let Some(next) = self.waiting.front() {
            let continues = parcels.last().is_some_and(|last| last.range == next.range);
            bytes += next.bytes() + if continues { 0 } else { Handover::BYTES_MAX };
            let is_full = bytes > self.packer.capacity(terms.room)
                || parcels.len() == self.packer.updates_max();
            if is_full && !parcels.is_empty() {
                break;
            }
            self.waiting_bytes -= next.bytes();
            parcels.extend(self.waiting.pop_front());
        }
        if self.waiting.is_empty() {
            self.waiting.shrink_to(terms.window);
        }

        let has_range = parcels.iter().any(|parcel| parcel.range.is_some());
        let duty = if has_range { Duty::Forward } else { Duty::Keep };
        let name = self.congestion.begin(duty, now, terms);
        self.sent = Some(now);
        self.flights.push_back(Flight { name, parcels, frames: Vec::with_capacity(bytes) });
        self.pack_flight(self.flights.len() - 1, now, terms)
    }

    /// Encodes a packet. Its length is only known then, and can grow when it is repeated, so what
    /// does not fit returns to the front of the queue.
    fn pack_flight(&mut self, at: usize, now: Time, terms: LinkTerms) -> &Flight {
        let surplus = self.flights[at].pack(&mut self.packer, terms.room, now);
        for parcel in surplus.into_iter().rev() {
            let place = self.waiting.partition_point(|other| other.priority() > parcel.priority());
            self.waiting_bytes += parcel.bytes();
            self.waiting.insert(place, parcel);
        }

        // A relay gets the batches of all writers at once, and would leave most of them to syncs.
        let gain = self.packer.capacity(terms.room) / terms.room;
        self.waiting_bytes_max = LINK_BYTES_MAX * gain.min(PACKED_BACKLOG_MAX);
        &self.flights[at]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::policy::{ACL, SERVICES};
    use crate::wire::codec::put_bytes;
    use crate::wire::frame::{kind, put_frame};

    const MS: Duration = Duration::from_millis(1);
    const TERMS: LinkTerms = LinkTerms {
        batch: Duration::from_millis(10),
        tick: Duration::from_millis(200),
        room: 1376,
        window: 2,
    };

    fn link_with(updates: usize, mode: Mode) -> Link {
        let mut link = Link::new(MS);
        (0..updates).for_each(|_| link.push(parcel(mode)));
        link
    }

    fn parcel(mode: Mode) -> Parcel {
        let (frame, range) = (Arc::from([0; 240]), Some(MemberRange::ALL));
        let (trail, topic) = (Provenance::NONE, Topic::State);
        Parcel { frame, trail, topic, mode: Some(mode), range, since: Time::ZERO }
    }

    /// Runs the link without answers. Returns the millisecond of each packet, and of the bypass.
    fn unanswered(link: &mut Link) -> (Vec<u64>, Option<u64>) {
        let (mut left, mut sent, mut bypassed) = (Undelivered::default(), Vec::new(), None);
        let mut budget = RetryBudget::default();
        let mut now = Time::ZERO;
        while now != Time::NEVER {
            let flight = link.poll(now, TERMS, |_| false, &mut budget, &mut left);
            sent.extend(flight.map(|_| now.as_millis()));
            bypassed = bypassed.or(left.ranges.pop().map(|_| now.as_millis()));
            now = link.next_deadline(TERMS).max(now);
        }
        (sent, bypassed)
    }

    #[test]
    fn a_silent_member_is_bypassed_and_then_gets_each_packet_once() {
        let mut link = link_with(1, Mode::Push);
        assert_eq!(unanswered(&mut link), (vec![0, 10, 20, 60, 220, 860], Some(30)));
        link.push(Parcel { range: None, ..parcel(Mode::Push) });
        assert_eq!((unanswered(&mut link).0.len(), link.health()), (1, LinkHealth::Silent));
    }

    #[test]
    fn a_silent_member_holds_little_of_the_room_of_all_links() {
        let (mut link, mut left) = (link_with(2000, Mode::Push), Undelivered::default());
        link.bypass(LinkHealth::Silent, &mut left);
        assert!(link.waiting_bytes() <= SILENT_BYTES_MAX);
        assert_eq!((left.ranges.len(), left.given_up as usize), (2000, 2000 - link.waiting.len()));
    }

    #[test]
    fn a_change_of_the_acls_overtakes_services_and_keys() {
        let mut link = link_with(1, Mode::Push);
        for keyspace in [SERVICES, ACL] {
            let mut frame = Vec::new();
            put_frame(&mut frame, kind::ENTRY, |body| {
                body.extend([0; 5]);
                put_bytes(body, keyspace.as_bytes());
            });
            let topic = Topic::of_keyspace(keyspace);
            link.push(Parcel { frame: frame.into(), topic, ..parcel(Mode::Push) });
        }

        assert!(link.waiting[0].frame.ends_with(ACL.as_bytes()));
        assert!(link.waiting[1].frame.ends_with(SERVICES.as_bytes()));
    }

    #[test]
    fn acknowledgements_pace_full_packets_and_the_rest_waits_for_the_batch() {
        let (mut link, mut left) = (link_with(16, Mode::Push), Undelivered::default());
        let mut next = |link: &mut Link| {
            let flight =
                link.poll(Time::ZERO, TERMS, |_| false, &mut RetryBudget::default(), &mut left);
            flight.map(|flight| (flight.name, flight.parcels.len()))
        };
        let [Some((first, 5)), Some((_, 5)), None] = [(); 3].map(|()| next(&mut link)) else {
            panic!("the window allows two packets of five updates");
        };
        let mut declined = Undelivered::default();
        let ack = TreeAck { packet: first, declined: true };
        assert!(link.on_ack(ack, Time::ZERO, TERMS, &mut RetryBudget::default(), &mut declined));
        assert_eq!(declined.ranges.len(), 5);
        assert!(matches!([(); 2].map(|()| next(&mut link)), [Some((_, 5)), None]));
        assert_eq!(link.send_at(TERMS), Time::ZERO + TERMS.batch);
    }
}
