//! The path of an update: how many nodes have forwarded it, and how old it is.
//!
//! Each node adds the time that it held the update and half a round trip for the transfer, so the
//! age does not depend on wall clocks.

use std::time::Duration;

use crate::base::time::Time;
use crate::wire::codec::{Decoded, Reader, put_varint};
use crate::wire::frame::{kind, put_frame};

/// The path of an update to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Provenance {
    /// Nodes that forwarded it, including the last one; [`UNKNOWN`] if one of them did not report
    /// it.
    hops: u8,
    /// Duplicates received so far.
    duplicates: u8,
    /// When it was first sent, on this node's clock.
    born: Time,
}

const UNKNOWN: u8 = u8::MAX;
/// Unit of an age on the wire. Ages above [`AGE_MAX`] (28 hours) are reduced to it.
const AGE_UNIT_MICROS: u64 = 100;
const AGE_MAX: u64 = 1_000_000_000;

impl Provenance {
    pub const BYTES_MAX: usize = 10;

    /// An update of this node.
    pub fn here(now: Time) -> Provenance {
        Provenance { hops: 0, duplicates: 0, born: now }
    }

    /// An update with an unknown path: it did not come by gossip, or a node did not report the
    /// path.
    pub const NONE: Provenance = Provenance { hops: UNKNOWN, duplicates: 0, born: Time::ZERO };

    /// The number of hops and the age, if known.
    #[inline]
    pub fn hops_and_age(self, now: Time) -> Option<(u8, Duration)> {
        (self.hops != UNKNOWN).then(|| (self.hops, now.since(self.born)))
    }

    pub fn duplicates(self) -> u8 {
        self.duplicates
    }

    pub fn add_duplicate(&mut self) {
        self.duplicates = self.duplicates.saturating_add(1);
    }

    /// The same path without the duplicates, for an update that this node starts to forward.
    pub fn without_duplicates(self) -> Provenance {
        Provenance { duplicates: 0, ..self }
    }

    /// Appends the path of the frame that follows; nothing if it is unknown.
    #[inline]
    pub fn put(self, out: &mut Vec<u8>, now: Time) {
        if let Some((hops, age)) = self.hops_and_age(now) {
            self.put_hops_and_age(hops, age, out);
        }
    }

    fn put_hops_and_age(self, hops: u8, age: Duration, out: &mut Vec<u8>) {
        put_frame(out, kind::TRAIL, |out| {
            out.push(hops);
            put_age(out, age);
            if self.duplicates > 0 {
                out.push(self.duplicates);
            }
        });
    }

    /// Decodes the path of the next frame and adds one hop. `transit` is the time that this packet
    /// took.
    pub fn decode(body: &[u8], now: Time, transit: Duration) -> Decoded<Provenance> {
        let mut r = Reader::new(body);
        let hops = r.u8("hops")?;
        let age = read_age(&mut r)?;
        let duplicates = if r.is_empty() { 0 } else { r.u8("duplicates")? };
        let hops = hops.saturating_add(1).min(UNKNOWN - 1);
        Ok(Provenance { hops, duplicates, born: now - (age + transit) })
    }
}

/// Appends a duration in tenths of a millisecond.
pub fn put_age(out: &mut Vec<u8>, age: Duration) {
    let units = age.as_micros() / u128::from(AGE_UNIT_MICROS);
    put_varint(out, u64::try_from(units).unwrap_or(AGE_MAX).min(AGE_MAX));
}

pub fn read_age(r: &mut Reader<'_>) -> Decoded<Duration> {
    Ok(Duration::from_micros(r.varint("age")?.min(AGE_MAX) * AGE_UNIT_MICROS))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::frame::Frames;
    use proptest::prelude::*;

    fn passed_on(trail: Provenance, sent: Time, received: Time) -> Option<Provenance> {
        let mut out = Vec::new();
        trail.put(&mut out, sent);
        assert!(out.len() <= 9, "a trail takes {} bytes", out.len());
        let (_, body) = Frames::new(&out).next()?.unwrap();
        Some(Provenance::decode(body, received, Duration::from_millis(3)).unwrap())
    }

    #[test]
    fn hops_and_age_add_up_whatever_the_clocks() {
        let at = Time::from_millis;
        let born = Provenance::here(at(1000));
        // Each node's clock shows a different time.
        let second = passed_on(born, at(1010), at(500_000)).unwrap();
        assert_eq!(second.hops_and_age(at(500_000)), Some((1, Duration::from_millis(13))));
        let third = passed_on(second, at(500_100), at(70_000)).unwrap();
        assert_eq!(third.hops_and_age(at(70_001)), Some((2, Duration::from_millis(117))));
        assert_eq!(passed_on(Provenance::NONE, at(5), at(6)), None);
    }

    #[test]
    fn hops_saturate_below_the_value_for_unknown() {
        let mut trail = Provenance::here(Time::from_secs(9));
        for _ in 0..300 {
            trail = passed_on(trail, Time::from_secs(9), Time::from_secs(9)).unwrap();
        }
        assert_eq!(trail.hops_and_age(Time::from_secs(9)).unwrap().0, 254);
    }

    proptest! {
        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>, now: u64) {
            let _ = Provenance::decode(&bytes, Time(now), Duration::ZERO);
        }
    }
}
