//! User events: each node delivers every event exactly once and in order for each sender.
//!
//! Events stay in a window for some time, so that members that join later receive them too.
//!
//! A sender that has crashed continues after the last of its events that it finds. Later ones that
//! only some members have are *stranded*: the others can no longer deliver them in order. So those
//! members gossip the last one again, and each of the others reports the gap and gossips it too.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::event_parts::{EventPart, PART_BYTES_MAX};
use crate::base::clocks::Hlc;
use crate::base::hash::{Fingerprint, HashKey, domain};
use crate::base::id::NodeId;
use crate::base::shares;
use crate::base::time::Time;
use crate::limits::{
    EVENT_NAME_BYTES_MAX, EVENT_ORIGINS_MAX, EVENT_PAYLOAD_BYTES_MAX, EVENTS_KEPT_MAX,
    EVENTS_WAITING_MAX, NAME_BYTES_MAX, REMOVED_EVENT_ORIGINS_MAX, SMALL_EVENT_BYTES_MAX,
    WINDOW_BYTES_PER_EVENT,
};
use crate::wire::codec::{
    DecodeError, Decoded, Reader, put_bytes, put_id, put_u32, put_u64, put_varint,
};
use crate::wire::frame::{kind, put_frame};

/// An event as it is stored and sent.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredEvent {
    pub origin: NodeId,
    pub seq: u64,
    /// The previous event of the sender, which has to be delivered first. 0 starts a new sequence,
    /// as after a restart, when the sender continues from a reserved block of numbers.
    pub previous: u64,
    pub timestamp: Hlc,
    pub from: Box<str>,
    pub name: Box<str>,
    pub payload: Box<[u8]>,
    /// When it was sent, on this node's clock. The wire format has its age, not its time.
    pub born: Time,
}

impl StoredEvent {
    pub fn put(&self, out: &mut Vec<u8>, key: &HashKey, now: Time) {
        put_frame(out, kind::EVENT, |out| self.put_body(out, key, now.since(self.born)));
    }

    /// Appends one of the event's [`StoredEvent::parts`].
    pub fn put_part(&self, index: u8, out: &mut Vec<u8>, key: &HashKey, now: Time) {
        if !self.is_large() {
            return self.put(out, key, now);
        }

        let mut body = Vec::new();
        self.put_body(&mut body, key, Duration::ZERO);

        let count = self.parts();
        let mut slices = body.chunks(body.len().div_ceil(usize::from(count)));
        let bytes = slices.nth(usize::from(index)).expect("a body is far longer than its count");
        let age = now.since(self.born);
        EventPart { origin: self.origin, seq: self.seq, age, index, count, bytes }.put(out);
    }

    /// The number of frames in which datagrams carry it.
    pub fn parts(&self) -> u8 {
        if !self.is_large() {
            return 1;
        }
        (FIELDS_BYTES_MAX + self.from.len() + self.bytes()).div_ceil(PART_BYTES_MAX) as u8
    }

    /// Whether datagrams carry it in parts.
    pub fn is_large(&self) -> bool {
        self.payload.len() > SMALL_EVENT_BYTES_MAX
    }

    /// Returns `None` if the event's own checksum is wrong.
    pub fn decode(body: &[u8], key: &HashKey, now: Time) -> Decoded<Option<StoredEvent>> {
        let mut r = Reader::new(body);
        let origin = r.id("event origin")?;
        let seq = r.seq("event seq")?;
        let previous = r.seq("previous event")?;
        if seq == 0 || previous >= seq {
            return Err(DecodeError::Invalid("event seq"));
        }
        let timestamp = r.hlc("event stamp")?;
        let age = Duration::from_millis(r.varint("event age")?.min(1 << 40));
        let sum = r.u32("event checksum")?;
        let event = StoredEvent {
            origin,
            seq,
            previous,
            timestamp,
            born: now - age,
            from: r.text(NAME_BYTES_MAX, "event sender")?.into(),
            name: r.text(EVENT_NAME_BYTES_MAX, "event name")?.into(),
            payload: r.bytes(EVENT_PAYLOAD_BYTES_MAX, "event payload")?.into(),
        };
        Ok((event.checksum(key) == sum).then_some(event))
    }

    fn bytes(&self) -> usize {
        self.name.len() + self.payload.len()
    }

    fn put_body(&self, out: &mut Vec<u8>, key: &HashKey, age: Duration) {
        put_id(out, self.origin);
        put_varint(out, self.seq);
        put_varint(out, self.previous);
        put_u64(out, self.timestamp.0);
        put_varint(out, age.as_millis() as u64);
        put_u32(out, self.checksum(key));
        put_bytes(out, self.from.as_bytes());
        put_bytes(out, self.name.as_bytes());
        put_bytes(out, &self.payload);
    }

    fn checksum(&self, key: &HashKey) -> u32 {
        key.checksum(
            domain::EVENT,
            &[
                &self.origin.0,
                &self.seq.to_le_bytes(),
                &self.previous.to_le_bytes(),
                &self.timestamp.0.to_le_bytes(),
                self.from.as_bytes(),
                self.name.as_bytes(),
                &self.payload,
            ],
        ) as u32
    }
}

/// The events of all senders.
#[derive(Debug)]
pub struct EventLog {
    key: HashKey,
    window: Duration,
    per_origin: usize,
    origins: BTreeMap<NodeId, Origin>,
    /// The last delivered event of senders that were garbage-collected, oldest first.
    removed: VecDeque<(NodeId, u64)>,
    /// Fingerprint of the last delivered event of each sender. It is part of the state fingerprint.
    fingerprint: Fingerprint,
    waiting: usize,
    /// What all windows hold.
    kept: WindowSize,
    /// The parts of the latest arrivals. Their numbers are their keys in the gossip queue.
    recent: VecDeque<(Arc<StoredEvent>, u8)>,
    recent_base: u64,
    /// The senders of events that were skipped since the last call of `take_gaps`.
    gaps: Vec<NodeId>,
    stranded: Vec<Arc<StoredEvent>>,
}

/// Arrivals that gossip can still send. Older ones are left to syncs.
pub const RECENT_MAX: usize = 8192;
/// The bytes of a body with the age 0, without its names and its payload.
const FIELDS_BYTES_MAX: usize = 56;

#[derive(Clone, Copy, Debug, Default)]
struct WindowSize {
    events: usize,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Origin {
    /// The last delivered event.
    head: u64,
    window: VecDeque<Arc<StoredEvent>>,
    window_bytes: usize,
    waiting: BTreeMap<u64, Arc<StoredEvent>>,
    /// The numbers that the sender has passed over at its last restart, as if it had not used them.
    unused: Range<u64>,
}

impl Origin {
    /// Makes the first event after the restart follow a stranded one, so that a member which catches
    /// up from this node finds the gap too.
    fn on_stranded(&mut self, seq: u64) {
        let first = std::mem::take(&mut self.unused).end;
        if let Some(event) = self.window.iter_mut().find(|event| event.seq == first) {
            Arc::make_mut(event).previous = seq;
        }
    }

    fn keep(&mut self, event: Arc<StoredEvent>, total: &mut WindowSize) {
        self.window_bytes += event.bytes();
        total.bytes += event.bytes();
        total.events += 1;
        self.window.push_back(event);
    }

    fn drop_oldest(&mut self, total: &mut WindowSize) {
        let event = self.window.pop_front().expect("the window is not empty");
        self.window_bytes -= event.bytes();
        total.bytes -= event.bytes();
        total.events -= 1;
    }

    fn shorten(&mut self, most: WindowSize, total: &mut WindowSize) {
        while self.window.len() > most.events || self.window_bytes > most.bytes {
            self.drop_oldest(total);
        }
    }
}

/// The result of receiving an event.
#[derive(Debug, PartialEq)]
pub enum Received {
    /// These events can be delivered now, in this order.
    Deliver(Vec<Arc<StoredEvent>>),
    /// The event waits for an earlier one.
    Waits,
    Duplicate,
    /// The event was dropped because too many are waiting. A sync brings it again.
    Full,
}

impl EventLog {
    pub fn new(key: HashKey, window: Duration, per_origin: usize) -> EventLog {
        EventLog {
            key,
            window,
            per_origin,
            origins: BTreeMap::new(),
            removed: VecDeque::new(),
            fingerprint: Fingerprint::default(),
            waiting: 0,
            kept: WindowSize::default(),
            recent: VecDeque::new(),
            recent_base: 0,
            gaps: Vec::new(),
            stranded: Vec::new(),
        }
    }

    /// Changes the limits. Events beyond the new ones are removed when they expire or when their
    /// sender sends more.
    pub fn set_window(&mut self, window: Duration, per_origin: usize) {
        (self.window, self.per_origin) = (window, per_origin);
    }

    /// The number of the last part of the latest arrival, which is its key in the gossip queue.
    pub fn newest_number(&self) -> u64 {
        self.recent_base + self.recent.len() as u64 - 1
    }

    pub fn by_number(&self, number: u64) -> Option<&(Arc<StoredEvent>, u8)> {
        self.recent.get(number.checked_sub(self.recent_base)? as usize)
    }

    /// The number of a part of an event if that is among the latest arrivals.
    pub fn number_of(&self, (origin, seq): (NodeId, u64), part: u8) -> Option<u64> {
        const LATEST: usize = 64;
        let first = self.recent.len().saturating_sub(LATEST);
        let mut latest = self.recent.range(first..);
        let at = latest
            .rposition(|(event, index)| (event.origin, event.seq, *index) == (origin, seq, part))?;
        Some(self.recent_base + (first + at) as u64)
    }

    /// Whether a limit has been reached, so that events of this sender are refused.
    pub fn is_full_for(&self, origin: NodeId) -> bool {
        let known = self.origins.contains_key(&origin);
        !known && self.origins.len() >= EVENT_ORIGINS_MAX
    }

    /// Handles a received event. `complete` means that the peer has no earlier undelivered event of
    /// this sender, as in a sync: events missing in between have expired.
    pub fn receive(&mut self, event: StoredEvent, complete: bool) -> Received {
        if self.is_full_for(event.origin) {
            return Received::Full;
        }
        let origin = self.origins.entry(event.origin).or_default();
        if origin.unused.contains(&event.seq) {
            origin.on_stranded(event.seq);
            self.gaps.push(event.origin);
            self.stranded.push(Arc::new(event));
            return Received::Duplicate;
        }
        if event.seq <= origin.head || origin.waiting.contains_key(&event.seq) && !complete {
            return Received::Duplicate;
        }
        let due = complete || event.previous <= origin.head;
        if !due
            && (origin.waiting.len() >= EVENTS_WAITING_MAX
                || self.waiting >= 8 * EVENTS_WAITING_MAX)
        {
            return Received::Full;
        }
        let (id, skip_to) = (event.origin, if complete { event.previous } else { 0 });
        let event = Arc::new(event);
        if origin.waiting.insert(event.seq, event.clone()).is_none() {
            self.waiting += 1;
        }
        self.add_recent(&event);
        if !due {
            return Received::Waits;
        }
        let delivered = self.deliver(id, skip_to);
        if delivered.is_empty() { Received::Waits } else { Received::Deliver(delivered) }
    }

    /// Handles the end of a sync, with the last event that the peer delivered. Events that the peer
    /// did not send have expired. Returns the events that can be delivered now.
    pub fn skip_to(&mut self, origin: NodeId, head: u64) -> Vec<Arc<StoredEvent>> {
        let full = self.origins.len() >= EVENT_ORIGINS_MAX && !self.origins.contains_key(&origin);
        if full || self.head(origin) >= head {
            return Vec::new();
        }
        self.deliver(origin, head)
    }

    /// The numbers of events that wait for an earlier one, that are in the windows, and that gossip
    /// can still send.
    pub fn counts(&self) -> (usize, usize, usize) {
        (self.waiting, self.kept.events, self.recent.len())
    }

    pub fn kept_bytes(&self) -> usize {
        self.kept.bytes
    }

    /// Number of known senders.
    pub fn origins(&self) -> usize {
        self.origins.len()
    }

    pub fn head(&self, origin: NodeId) -> u64 {
        self.origins.get(&origin).map_or(0, |o| o.head)
    }

    pub fn heads(&self) -> impl Iterator<Item = (NodeId, u64)> + '_ {
        self.origins.iter().filter(|(_, o)| o.head > 0).map(|(&id, o)| (id, o.head))
    }

    pub fn find(&self, origin: NodeId, seq: u64) -> Option<&Arc<StoredEvent>> {
        let o = self.origins.get(&origin)?;
        let at = o.window.partition_point(|e| e.seq < seq);
        o.window.get(at).filter(|e| e.seq == seq).or_else(|| o.waiting.get(&seq))
    }

    /// The events in the window after the given heads, in order for each sender.
    pub fn after<'a>(
        &'a self,
        head: impl Fn(NodeId) -> u64 + 'a,
    ) -> impl Iterator<Item = &'a Arc<StoredEvent>> + 'a {
        self.origins.iter().flat_map(move |(&id, o)| {
            let from = head(id);
            o.window.iter().filter(move |e| e.seq > from)
        })
    }

    pub fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// Removes expired events. The last delivered number of a sender stays, so nothing is delivered
    /// twice.
    pub fn expire(&mut self, now: Time) {
        while self.recent.front().is_some_and(|(e, _)| now.since(e.born) > self.window) {
            self.recent.pop_front();
            self.recent_base += 1;
        }
        for origin in self.origins.values_mut() {
            while origin.window.front().is_some_and(|e| now.since(e.born) > self.window) {
                origin.drop_oldest(&mut self.kept);
            }
        }
    }

    /// Whether there are no events of this sender in the window or waiting.
    pub fn is_quiet(&self, origin: NodeId) -> bool {
        self.origins.get(&origin).is_none_or(|o| o.window.is_empty() && o.waiting.is_empty())
    }

    /// Garbage-collects a departed sender whose events have expired.
    pub fn remove_origin(&mut self, origin: NodeId) {
        let head = self.head(origin);
        if self.is_quiet(origin) && self.origins.remove(&origin).is_some() && head > 0 {
            self.fingerprint -= fingerprint_of(&self.key, origin, head);
            if self.removed.len() >= REMOVED_EVENT_ORIGINS_MAX {
                self.removed.pop_front();
            }
            self.removed.push_back((origin, head));
        }
    }

    /// Undoes the removal of a sender that is a member again. If it was paused, it may still hold
    /// events that were delivered here. Returns the events that can be delivered now.
    pub fn restore_origin(&mut self, origin: NodeId) -> Vec<Arc<StoredEvent>> {
        let at = self.removed.iter().position(|&(id, _)| id == origin);
        let removed = at.and_then(|at| self.removed.remove(at));
        let due = removed.map_or_else(Vec::new, |(_, head)| self.skip_to(origin, head));

        // This node had delivered what it has just skipped.
        self.gaps.retain(|&sender| removed.is_none() || sender != origin);
        due
    }

    /// The senders of which some events will never be delivered, each time that this has happened.
    pub fn take_gaps(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.gaps)
    }

    /// Whether an event with this number would be of any use here.
    pub fn lacks(&self, sender: NodeId, seq: u64) -> bool {
        self.origins.get(&sender).is_none_or(|origin| {
            origin.unused.contains(&seq) || seq > origin.head && !origin.waiting.contains_key(&seq)
        })
    }

    /// The numbers of the parts of newly stranded events, for the gossip queue.
    pub fn take_stranded(&mut self) -> Range<u64> {
        let first = self.recent_base + self.recent.len() as u64;
        for event in std::mem::take(&mut self.stranded) {
            self.add_recent(&event);
        }
        first..self.recent_base + self.recent.len() as u64
    }

    /// Drops the waiting events of a sender that the cluster has deleted, because the events before
    /// them are lost. The last delivered number stays, as peers may still send events that were
    /// delivered here.
    pub fn abandon(&mut self, origin: NodeId) {
        if let Some(gone) = self.origins.get_mut(&origin) {
            self.waiting -= gone.waiting.len();
            gone.waiting.clear();
        }
    }

    fn add_recent(&mut self, event: &Arc<StoredEvent>) {
        self.recent.extend((0..event.parts()).map(|index| (event.clone(), index)));
        while self.recent.len() > RECENT_MAX {
            self.recent.pop_front();
            self.recent_base += 1;
        }
    }

    /// Delivers waiting events: all up to `skip_to`, even if others are missing, and then those
    /// whose predecessor has been delivered.
    fn deliver(&mut self, id: NodeId, skip_to: u64) -> Vec<Arc<StoredEvent>> {
        let origin = self.origins.entry(id).or_default();
        let bytes = self.per_origin.max(EVENTS_WAITING_MAX) * WINDOW_BYTES_PER_EVENT;
        let most = WindowSize { events: self.per_origin, bytes };
        let before = origin.head;
        let mut delivered = Vec::new();
        let mut has_gap = false;
        while let Some(first) = origin.waiting.first_entry() {
            let event = first.get();
            if event.seq > skip_to && event.previous > origin.head.max(skip_to) {
                break;
            }
            let event = first.remove();
            self.waiting -= 1;
            has_gap |= event.previous > origin.head;
            if event.previous < origin.head {
                self.stranded.extend(origin.window.back().cloned());
            }

            let unused = origin.head.max(event.previous) + 1..event.seq;
            if !unused.is_empty() {
                origin.unused = unused;
            }
            origin.head = event.seq;
            origin.keep(event.clone(), &mut self.kept);
            origin.shorten(most, &mut self.kept);
            delivered.push(event);
        }
        if (has_gap || skip_to > origin.head) && !self.gaps.contains(&id) {
            self.gaps.push(id);
        }
        origin.head = origin.head.max(skip_to);
        if origin.head != before {
            if before > 0 {
                self.fingerprint -= fingerprint_of(&self.key, id, before);
            }
            self.fingerprint += fingerprint_of(&self.key, id, origin.head);
        }
        self.make_room();
        delivered
    }

    /// Frees a quarter of the limits if the windows exceed one together. The oldest go, which
    /// nearly all members have. Equal shares would cut a busy sender's window below its lead.
    fn make_room(&mut self) {
        let bytes_max = shares::EVENTS.bytes();
        if self.kept.events <= EVENTS_KEPT_MAX && self.kept.bytes <= bytes_max {
            return;
        }

        let first_of = |id, origin: &Origin| Some(Reverse((origin.window.front()?.born, id)));
        let firsts = self.origins.iter().filter_map(|(&id, origin)| first_of(id, origin));
        let mut oldest = BinaryHeap::from_iter(firsts);

        while self.kept.events > EVENTS_KEPT_MAX / 4 * 3 || self.kept.bytes > bytes_max / 4 * 3 {
            let Reverse((_, id)) = oldest.pop().expect("some window has events");
            let origin = self.origins.get_mut(&id).expect("it was listed above");
            origin.drop_oldest(&mut self.kept);
            oldest.extend(first_of(id, origin));
        }
    }
}

fn fingerprint_of(key: &HashKey, origin: NodeId, head: u64) -> u128 {
    key.wide(domain::EVENT_FINGERPRINT, &[&origin.0, &head.to_le_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Rng;
    use crate::dissemination::event_parts::{IncompleteEvents, PartOutcome};
    use crate::limits::GOSSIP_BYTES_MAX;

    fn event(seq: u64) -> StoredEvent {
        StoredEvent {
            origin: NodeId::from_u128(1),
            seq,
            previous: seq - 1,
            timestamp: Hlc(seq),
            from: "a".into(),
            name: "deploy".into(),
            payload: vec![1, 2, 3].into(),
            born: Time::from_secs(1),
        }
    }

    fn log() -> EventLog {
        EventLog::new(HashKey::for_cluster("e"), Duration::from_secs(300), 512)
    }

    #[test]
    fn any_order_and_repetition_delivers_each_once_and_in_order() {
        let mut rng = Rng::from_u64(4);
        for _ in 0..200 {
            let mut arrivals: Vec<u64> = (1..=20).chain(1..=20).collect();
            rng.shuffle(&mut arrivals);
            let mut log = log();
            let mut seen = Vec::new();
            for seq in arrivals {
                if let Received::Deliver(events) = log.receive(event(seq), false) {
                    seen.extend(events.iter().map(|e| e.seq));
                }
            }
            assert_eq!(seen, (1..=20).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_sender_that_returns_after_its_removal_continues_where_it_stopped() {
        let (mut log, sender) = (log(), event(1).origin);
        log.receive(event(1), false);
        let before = log.fingerprint();
        log.expire(Time::from_secs(1000));
        log.remove_origin(sender);
        assert_eq!(log.origins(), 0);
        log.restore_origin(sender);
        assert_eq!(log.fingerprint(), before);
        assert_eq!(log.receive(event(1), true), Received::Duplicate);
        assert_eq!(log.receive(event(2), false), Received::Deliver(vec![Arc::new(event(2))]));
    }

    #[test]
    fn a_late_joiner_receives_the_window_and_skips_expired_events() {
        let mut log = log();
        assert_eq!(log.receive(event(9), false), Received::Waits);
        let Received::Deliver(events) = log.receive(event(7), true) else { panic!() };
        assert_eq!(events.iter().map(|e| e.seq).collect::<Vec<_>>(), [7]);
        let events = log.skip_to(NodeId::from_u128(1), 8);
        assert_eq!(events.iter().map(|e| e.seq).collect::<Vec<_>>(), [9]);
        assert_eq!(log.head(NodeId::from_u128(1)), 9);
    }

    #[test]
    fn the_fingerprint_depends_only_on_the_heads() {
        let (mut a, mut b) = (log(), log());
        a.receive(event(1), false);
        a.receive(event(2), false);
        b.skip_to(NodeId::from_u128(1), 2);
        assert_eq!(a.fingerprint(), b.fingerprint());
        a.expire(Time::from_secs(10_000));
        assert_eq!(a.receive(event(2), false), Received::Duplicate);
        a.abandon(NodeId::from_u128(1));
        assert_eq!(a.receive(event(2), false), Received::Duplicate);
        assert_eq!(a.fingerprint(), b.fingerprint());
    }

    #[test]
    fn windows_are_bounded_in_bytes_and_make_room_for_new_events() {
        let mut log = log();
        for sender in 1..=130 {
            let origin = NodeId::from_u128(sender);
            for seq in 1..=130 {
                let payload = vec![0; EVENT_PAYLOAD_BYTES_MAX].into();
                log.receive(StoredEvent { origin, payload, ..event(seq) }, false);
            }

            assert!(log.find(origin, 130).is_some() && log.find(origin, 2).is_none());
            assert!(log.kept_bytes() <= shares::EVENTS.bytes());
        }

        log.expire(Time::from_secs(1000));
        assert_eq!(log.kept_bytes(), 0);
    }

    #[test]
    fn the_parts_of_any_large_event_fit_gossip_and_join_in_any_order() {
        let key = HashKey::for_cluster("e");
        for bytes in (SMALL_EVENT_BYTES_MAX + 1..=EVENT_PAYLOAD_BYTES_MAX).rev().step_by(8) {
            let large = StoredEvent {
                from: "f".repeat(NAME_BYTES_MAX).into(),
                name: "n".repeat(EVENT_NAME_BYTES_MAX).into(),
                payload: (0..bytes).map(|at| at as u8).collect(),
                ..event(1 << 47)
            };

            let mut incomplete = IncompleteEvents::default();
            let mut outcome = PartOutcome::Kept;
            for index in (0..large.parts()).rev() {
                let now = Time::from_secs(80_000 + u64::from(index));
                let mut frame = Vec::new();
                large.put_part(index, &mut frame, &key, now);
                assert!(frame.len() <= GOSSIP_BYTES_MAX);
                outcome = incomplete.add(&EventPart::decode(&frame[3..]).unwrap(), now);
            }

            let PartOutcome::Completes(body) = outcome else { panic!("{bytes}: {outcome:?}") };
            assert_eq!(StoredEvent::decode(&body, &key, large.born), Ok(Some(large)));
        }
    }

    #[test]
    fn bytes_round_trip_with_their_age() {
        let key = HashKey::for_cluster("e");
        let mut out = Vec::new();
        event(3).put(&mut out, &key, Time::from_secs(4));
        let body = &out[2..];
        let read = StoredEvent::decode(body, &key, Time::from_secs(100)).unwrap().unwrap();
        assert_eq!(read.born, Time::from_secs(97));
        let mut broken = body.to_vec();
        *broken.last_mut().unwrap() ^= 1;
        assert_eq!(StoredEvent::decode(&broken, &key, Time::ZERO), Ok(None));
    }
}
