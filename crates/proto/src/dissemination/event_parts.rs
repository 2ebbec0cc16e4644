//! Splits an event that is too large for a datagram into parts, and puts them together again.

use std::collections::BTreeMap;
use std::time::Duration;

use super::link::WAIT_MAX;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::limits::{EVENT_PARTS_MAX, EVENTS_INCOMPLETE_MAX};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_id, put_varint};
use crate::wire::frame::{kind, put_frame};

/// With its other fields, a part then fits `GOSSIP_BYTES_MAX`.
pub const PART_BYTES_MAX: usize = 960;

/// A slice of the body of an `EVENT` frame. That body has the age 0, so that the parts of different
/// members fit together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventPart<'a> {
    pub origin: NodeId,
    pub seq: u64,
    pub age: Duration,
    pub index: u8,
    pub count: u8,
    pub bytes: &'a [u8],
}

/// The events of which only some parts have arrived.
#[derive(Debug, Default)]
pub struct IncompleteEvents(BTreeMap<(NodeId, u64), IncompleteEvent>);

#[derive(Debug, PartialEq, Eq)]
pub enum PartOutcome {
    /// It was the last one of this body.
    Completes(Vec<u8>),
    Kept,
    Duplicate,
    Full,
}

#[derive(Debug)]
struct IncompleteEvent {
    began: Time,
    parts: Vec<Option<Box<[u8]>>>,
}

impl<'a> EventPart<'a> {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::EVENT_PART, |out| {
            put_id(out, self.origin);
            put_varint(out, self.seq);
            put_varint(out, self.age.as_millis() as u64);
            out.extend_from_slice(&[self.index, self.count]);
            put_bytes(out, self.bytes);
        });
    }

    pub fn decode(body: &'a [u8]) -> Decoded<EventPart<'a>> {
        let mut reader = Reader::new(body);
        let part = EventPart {
            origin: reader.id("event origin")?,
            seq: reader.seq("event seq")?,
            age: Duration::from_millis(reader.varint("event age")?.min(1 << 40)),
            index: reader.u8("index of a part")?,
            count: reader.u8("number of parts")?,
            bytes: reader.bytes(PART_BYTES_MAX, "part of an event")?,
        };

        if part.index >= part.count || part.count > EVENT_PARTS_MAX {
            return Err(DecodeError::Invalid("index of a part"));
        }
        Ok(part)
    }
}

impl IncompleteEvents {
    pub fn add(&mut self, part: &EventPart<'_>, now: Time) -> PartOutcome {
        let name = (part.origin, part.seq);
        if self.0.len() >= EVENTS_INCOMPLETE_MAX && !self.0.contains_key(&name) {
            return PartOutcome::Full;
        }

        let begin = || IncompleteEvent { began: now, parts: vec![None; usize::from(part.count)] };
        let parts = &mut self.0.entry(name).or_insert_with(begin).parts;
        let Some(place @ None) = parts.get_mut(usize::from(part.index)) else {
            return PartOutcome::Duplicate;
        };
        *place = Some(part.bytes.into());

        let all: Option<Vec<&[u8]>> = parts.iter().map(Option::as_deref).collect();
        let Some(body) = all.map(|slices| slices.concat()) else { return PartOutcome::Kept };
        self.0.remove(&name);
        PartOutcome::Completes(body)
    }

    /// Drops the parts of an event that has arrived as a whole.
    pub fn remove(&mut self, origin: NodeId, seq: u64) {
        self.0.remove(&(origin, seq));
    }

    /// Drops the events whose other parts the tree has given up.
    pub fn expire(&mut self, now: Time) {
        self.0.retain(|_, event| now.since(event.began) <= WAIT_MAX);
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn part(seq: u64, index: u8, count: u8) -> EventPart<'static> {
        let origin = NodeId::from_u128(1);
        EventPart { origin, seq, age: Duration::from_secs(3), index, count, bytes: b"ab" }
    }

    #[test]
    fn events_that_stay_incomplete_are_limited_and_expire() {
        let mut incomplete = IncompleteEvents::default();
        for seq in 1..=EVENTS_INCOMPLETE_MAX as u64 {
            assert_eq!(incomplete.add(&part(seq, 0, 2), Time::ZERO), PartOutcome::Kept);
        }
        assert_eq!(incomplete.add(&part(0, 0, 2), Time::ZERO), PartOutcome::Full);
        assert_eq!(incomplete.add(&part(1, 5, 9), Time::ZERO), PartOutcome::Duplicate);

        incomplete.expire(Time::ZERO + 2 * WAIT_MAX);
        assert_eq!(incomplete.count(), 0);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn only_possible_parts_are_read(index in 0..12u8, count in 0..12u8, cut in 0..4usize) {
            let mut frame = Vec::new();
            part(7, index, count).put(&mut frame);

            let is_valid = cut == 0 && index < count && count <= EVENT_PARTS_MAX;
            let read = EventPart::decode(&frame[2..frame.len() - cut]).ok();
            prop_assert_eq!(read, is_valid.then(|| part(7, index, count)));
        }
    }
}
