//! Sends the updates of the broadcast tree to one member: collects them into packets, repeats a
//! packet until it is acknowledged, and gives ranges back if the member does not serve them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::packing::{Packer, Packing};
use super::queue::Topic;
use super::trail::Provenance;
use super::tree::{Handover, MemberRange, PacketName, TreeAck};
use crate::base::policy::Mode;
use crate::base::time::Time;
use crate::limits::{LINK_BYTES_MAX, LINK_PACKETS_MAX};

/// The shortest wait for an acknowledgement. A busy process needs that long to be scheduled.
const TIMEOUT_MIN: Duration = Duration::from_millis(10);
/// After this many timeouts, the sender serves the member's range itself.
const BYPASS_AFTER: u8 = 3;
/// From this attempt on, each wait is twice as long as the last, up to a tick.
const BACK_OFF_FROM: u8 = 5;
const ATTEMPTS: u8 = 12;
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

    /// Members go before services, and those before all else.
    fn priority(&self) -> u8 {
        u8::from(self.is_about_member()) + u8::from(self.topic.is_urgent())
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

/// How a member has answered lately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkHealth {
    Answers,
    /// It gets its own copy with retries, but serves no range.
    Late,
    /// It gets each packet once.
    Silent,
}

/// A packet that waits for its acknowledgement.
#[derive(Debug)]
pub struct Flight {
    pub name: PacketName,
    pub parcels: Vec<Parcel>,
    /// The packet after its header, as it was last sent.
    pub frames: Vec<u8>,
    first_sent: Time,
    last_sent: Time,
    due: Time,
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
    health: LinkHealth,
    waiting: VecDeque<Parcel>,
    waiting_bytes: usize,
    waiting_bytes_max: usize,
    packer: Packer,
    flights: VecDeque<Flight>,
    number: u16,
    /// Grows with each acknowledgement and halves with each loss.
    window: usize,
    /// The smoothed round trip and its deviation (Jacobson 1988).
    round_trip: (Duration, Duration),
    is_measured: bool,
    /// When the last new packet left, and when the last acknowledgement came.
    sent: Option<Time>,
    answered: Option<Time>,
}

impl Link {
    /// `round_trip` is a guess, which the first acknowledgement replaces.
    pub fn new(round_trip: Duration) -> Link {
        Link {
            health: LinkHealth::Answers,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            waiting_bytes_max: LINK_BYTES_MAX,
            packer: Packer::default(),
            flights: VecDeque::new(),
            number: 0,
            window: 0,
            round_trip: (round_trip, round_trip / 2),
            is_measured: false,
            sent: None,
            answered: None,
        }
    }

    pub fn set_packing(&mut self, packing: Packing) {
        self.packer.set_packing(packing);
    }

    pub fn health(&self) -> LinkHealth {
        self.health
    }

    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    pub fn has_room(&self) -> bool {
        self.waiting_bytes < self.waiting_bytes_max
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
            let place = self.waiting.partition_point(|other| other.priority() >= parcel.priority());
            self.waiting.insert(place, parcel);
        } else {
            self.waiting.push_back(parcel);
        }
    }

    /// When a packet can be sent or has to be repeated.
    pub fn next_deadline(&self, terms: LinkTerms) -> Time {
        self.flights.iter().map(|flight| flight.due).fold(self.send_at(terms), Time::min)
    }

    /// Returns the next packet to send now, a repeated one or a new one. Updates that are late and
    /// for which `is_outdated` holds are dropped.
    pub fn poll(
        &mut self,
        now: Time,
        terms: LinkTerms,
        is_outdated: impl Fn(&Parcel) -> bool,
        left: &mut Undelivered,
    ) -> Option<&Flight> {
        while let Some(at) = self.flights.iter().position(|flight| flight.due <= now) {
            self.flights[at].parcels.retain(|it| !is_outdated(it));
            if self.on_timeout(at, now, terms, left) {
                return Some(self.pack_flight(at, now, terms));
            }
            self.flights.remove(at);
        }
        let is_useless = |it: &mut Parcel| {
            let waited = now.since(it.since);
            waited > WAIT_MAX || waited > terms.tick && is_outdated(it)
        };
        while let Some(old) = self.waiting.pop_front_if(is_useless) {
            self.waiting_bytes -= old.bytes();
            left.given_up += u64::from(now.since(old.since) > WAIT_MAX);
        }
        (self.send_at(terms) <= now).then(|| self.begin_flight(now, terms))
    }

    /// Handles an acknowledgement. Returns whether a packet was waiting for it.
    pub fn on_ack(&mut self, ack: TreeAck, now: Time, left: &mut Undelivered) -> bool {
        (self.health, self.answered) = (LinkHealth::Answers, Some(now));
        let at = self.flights.iter().position(|flight| flight.name.number == ack.packet.number);
        let Some(mut flight) = at.and_then(|at| self.flights.remove(at)) else { return false };
        if ack.packet.attempt == 0 {
            self.measure(now.since(flight.first_sent));
        } else if ack.packet == flight.name {
            self.measure(now.since(flight.last_sent));
        }
        self.window += usize::from(!self.waiting.is_empty() && self.window < LINK_PACKETS_MAX);
        if ack.declined {
            left.take_ranges(&mut flight.parcels);
        }
        true
    }

    /// Stops relying on the member until it answers, and takes all its ranges back.
    pub fn bypass(&mut self, health: LinkHealth, left: &mut Undelivered) {
        self.health = health;
        let flying = self.flights.iter_mut().flat_map(|flight| &mut flight.parcels);
        left.take_ranges(flying.chain(&mut self.waiting));
    }

    /// An idle link sends at once. A busy one waits a little for a full packet.
    fn send_at(&self, terms: LinkTerms) -> Time {
        let window = match self.health {
            LinkHealth::Silent => LINK_PACKETS_MAX,
            LinkHealth::Answers | LinkHealth::Late => self.window.max(terms.window),
        };
        if self.waiting.is_empty() || self.flights.len() >= window {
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
        busy_since.map_or(Time::ZERO, |sent| sent + terms.batch.max(self.round_trip.0 / 4))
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
        self.number = self.number.wrapping_add(1);
        (self.sent, self.window) = (Some(now), self.window.max(terms.window));
        let name = PacketName { number: self.number, attempt: 0 };
        let due = now + self.timeout(0, terms);
        let frames = Vec::with_capacity(bytes);
        let flight = Flight { name, parcels, frames, first_sent: now, last_sent: now, due };
        self.flights.push_back(flight);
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
        let gain = match self.health {
            LinkHealth::Answers => self.packer.capacity(terms.room) / terms.room,
            LinkHealth::Late | LinkHealth::Silent => 1,
        };
        self.waiting_bytes_max = LINK_BYTES_MAX * gain.min(PACKED_BACKLOG_MAX);
        &self.flights[at]
    }

    /// Returns whether the packet is sent again.
    fn on_timeout(
        &mut self,
        at: usize,
        now: Time,
        terms: LinkTerms,
        left: &mut Undelivered,
    ) -> bool {
        let attempt = self.flights[at].name.attempt + 1;
        let is_quiet = self.answered.is_none_or(|answered| answered < self.flights[at].first_sent);
        if attempt == 1 {
            self.window /= 2;
        } else if attempt == ATTEMPTS && is_quiet {
            self.bypass(LinkHealth::Silent, left);
        } else if attempt == BYPASS_AFTER && is_quiet && self.health == LinkHealth::Answers {
            self.bypass(LinkHealth::Late, left);
        }
        let due = now + self.timeout(attempt, terms);
        let flight = &mut self.flights[at];
        if attempt >= BYPASS_AFTER {
            left.take_ranges(&mut flight.parcels);
        }
        if attempt == ATTEMPTS || self.health == LinkHealth::Silent {
            left.given_up += flight.parcels.len() as u64;
            return false;
        }
        // Peers that did not get such an entry within a tick will pull it.
        let is_pulled =
            |it: &Parcel| it.mode == Some(Mode::PushPull) && now.since(it.since) > terms.tick;
        flight.parcels.retain(|it| !is_pulled(it) && now.since(it.since) <= WAIT_MAX);
        (flight.name.attempt, flight.last_sent, flight.due) = (attempt, now, due);
        !flight.parcels.is_empty()
    }

    /// How long to wait after a packet that was sent `attempt` times before.
    fn timeout(&self, attempt: u8, terms: LinkTerms) -> Duration {
        let (mean, deviation) = self.round_trip;
        let usual = (mean + (deviation * 4).max(mean / 4)).max(TIMEOUT_MIN);
        let doubled = usual * (1 << (attempt + 2).saturating_sub(BACK_OFF_FROM));
        doubled.min(terms.tick).max(usual)
    }

    fn measure(&mut self, sample: Duration) {
        let (mean, deviation) = self.round_trip;
        self.round_trip = match std::mem::replace(&mut self.is_measured, true) {
            true => ((mean * 7 + sample) / 8, (deviation * 3 + mean.abs_diff(sample)) / 4),
            false => (sample, sample / 2),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        while let Some(now) = Some(link.next_deadline(TERMS)).filter(|&at| at != Time::NEVER) {
            sent.extend(link.poll(now, TERMS, |_| false, &mut left).map(|_| now.as_millis()));
            bypassed = bypassed.or(left.ranges.pop().map(|_| now.as_millis()));
        }
        (sent, bypassed)
    }

    #[test]
    fn a_silent_member_is_bypassed_after_three_tries_and_given_up_after_twelve() {
        let mut link = link_with(1, Mode::Push);
        let tries = vec![0, 10, 20, 30, 40, 60, 100, 180, 340, 540, 740, 940];
        assert_eq!(unanswered(&mut link), (tries, Some(30)));
        link.push(Parcel { range: None, ..parcel(Mode::Push) });
        assert_eq!((unanswered(&mut link).0.len(), link.health()), (1, LinkHealth::Silent));
    }

    #[test]
    fn an_entry_that_peers_pull_is_not_repeated_after_a_tick() {
        assert_eq!(unanswered(&mut link_with(1, Mode::PushPull)).0.last(), Some(&180));
    }

    #[test]
    fn acknowledgements_pace_full_packets_and_the_rest_waits_for_the_batch() {
        let (mut link, mut left) = (link_with(16, Mode::Push), Undelivered::default());
        let mut next = |link: &mut Link| {
            link.poll(Time::ZERO, TERMS, |_| false, &mut left).map(|it| (it.name, it.parcels.len()))
        };
        let [Some((first, 5)), Some((_, 5)), None] = [(); 3].map(|()| next(&mut link)) else {
            panic!("the window allows two packets of five updates");
        };
        let mut declined = Undelivered::default();
        assert!(link.on_ack(TreeAck { packet: first, declined: true }, Time::ZERO, &mut declined));
        assert_eq!(declined.ranges.len(), 5);
        assert!(matches!([(); 2].map(|()| next(&mut link)), [Some((_, 5)), None]));
        assert_eq!(link.send_at(TERMS), Time::ZERO + TERMS.batch);
    }
}
