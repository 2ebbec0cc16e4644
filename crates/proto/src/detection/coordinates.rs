//! Network coordinates: they estimate the round trip between any two members without a measurement.
//!
//! This is Vivaldi (Dabek et al. 2004) with the adjustment of Serf and the gravity of Ledlie et al.
//! (2007). All lengths are in milliseconds.

use std::time::Duration;

use crate::base::rng::Rng;
use crate::membership::table::Slot;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_u16};
use crate::wire::frame::{kind, put_frame};

/// The earth has three dimensions. The eight of Serf and Consul are no more accurate in our tests
/// and take twice the bytes.
pub const DIMENSIONS: usize = 4;
const ENCODED: usize = 6 + 2 * DIMENSIONS;
/// One ack in this many carries the coordinate of this node, which costs one byte per probe. The
/// first acks after a start all carry it.
const SEND_EVERY: u32 = 16;
const SENT_AT_FIRST: u32 = 120;
/// How strongly the error and the position follow a sample, and the initial error.
const ERROR_GAIN: f64 = 0.25;
const POSITION_GAIN: f64 = 0.4;
const ERROR_MAX: f64 = 1.5;
/// The lowest error that is accepted, whatever a member claims.
const ERROR_MIN: f64 = 0.01;
const HEIGHT_MIN: f64 = 0.01;
/// The adjustment is half the average error of this many round trips.
const WINDOW: usize = 20;
/// The pull towards the origin is (distance / this) squared. It keeps the cluster as a whole from
/// drifting.
const GRAVITY: f64 = 256.0;
/// Components are sent in units of 2^shift microseconds. The finest unit is a microsecond; the
/// coarsest allows components of a second.
const SHIFT_MAX: u8 = 5;
/// A confident member is not believed if its distance is more than this factor times the round trip
/// plus the slack.
const IMPLAUSIBLE: f64 = 8.0;
const SLACK: f64 = 250.0;
/// The largest change per sample depends on the measured round trip and this slack, not on the
/// claim of the peer.
const STEP_SLACK: f64 = 30.0;
/// A coordinate with a lower error counts as confident.
const CONFIDENT: f64 = 0.3;
/// The largest component, in milliseconds, that the coarsest unit can express.
const POSITION_MAX: f64 = 1_000.0;
const UNKNOWN: [u8; ENCODED] = [u8::MAX; ENCODED];

/// A position in the space. The distance of two coordinates is the distance of their vectors plus
/// both heights. The height stands for the access link of a member, which every packet has to
/// cross.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Coordinate {
    pub vector: [f64; DIMENSIONS],
    pub height: f64,
    /// Corrects distances that no position can explain. The adjustments of both members are added;
    /// they may be negative.
    pub adjustment: f64,
    /// The relative error of estimates with this coordinate: 0.01 to 1.5.
    pub error: f64,
}

/// The estimated round trip between two members.
#[derive(Clone, Copy, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct RoundTrip {
    /// The time there and back.
    pub estimate: Duration,
    /// The relative error of the less accurate of the two coordinates: 0.01 to 1.5. For members
    /// that are much closer to each other than to most others the real error is higher.
    pub error: f64,
}

impl Coordinate {
    const ORIGIN: Coordinate = Coordinate {
        vector: [0.0; DIMENSIONS],
        height: HEIGHT_MIN,
        adjustment: 0.0,
        error: ERROR_MAX,
    };

    fn distance(&self, other: &Coordinate) -> f64 {
        length(&std::array::from_fn(|i| self.vector[i] - other.vector[i]))
            + self.height
            + other.height
    }

    /// The estimated round trip between two coordinates.
    pub fn round_trip(&self, other: &Coordinate) -> RoundTrip {
        let distance = self.distance(other);
        let adjusted = distance + self.adjustment + other.adjustment;
        let ms = if adjusted > 0.0 { adjusted } else { distance };
        RoundTrip {
            estimate: Duration::from_secs_f64(ms / 1e3),
            error: self.error.max(other.error),
        }
    }

    /// Appends the frame. Its components are in units of 2^shift microseconds, with the smallest
    /// shift that fits all of them.
    fn put(&self, out: &mut Vec<u8>) {
        let largest = self.vector.iter().fold(0.0, |most: f64, v| most.max(v.abs()));
        let largest = largest.max(self.height / 2.0).max(self.adjustment.abs());
        let fits = |&shift: &u8| largest * 1e3 <= f64::from(i16::MAX) * f64::from(1u32 << shift);
        let shift = (0..SHIFT_MAX).find(fits).unwrap_or(SHIFT_MAX);
        // The conversion to an integer saturates.
        let units = |ms: f64| (ms * 1e3 / f64::from(1u32 << shift)).round();
        put_frame(out, kind::COORDINATE, |out| {
            out.push(shift);
            self.vector.iter().for_each(|&v| put_u16(out, units(v) as i16 as u16));
            put_u16(out, units(self.height) as u16);
            put_u16(out, units(self.adjustment) as i16 as u16);
            out.push((self.error * 100.0).round() as u8);
        });
    }

    /// Decodes a frame. Components are integers, so every encoded coordinate is finite and within
    /// bounds.
    pub fn decode(body: &[u8]) -> Decoded<Coordinate> {
        let mut r = Reader::new(body);
        let shift = r.u8("unit of the coordinate")?;
        if shift > SHIFT_MAX {
            return Err(DecodeError::Invalid("unit of the coordinate"));
        }
        let unit = f64::from(1u32 << shift) / 1e3;
        let mut vector = [0.0; DIMENSIONS];
        for component in &mut vector {
            *component = f64::from(r.u16("component")? as i16) * unit;
        }
        let height = f64::from(r.u16("height")?) * unit;
        let adjustment = f64::from(r.u16("adjustment")? as i16) * unit;
        let error = f64::from(r.u8("error of the coordinate")?) / 100.0;
        if error > ERROR_MAX {
            return Err(DecodeError::Invalid("error of the coordinate"));
        }
        let (height, error) = (height.max(HEIGHT_MIN), error.max(ERROR_MIN));
        Ok(Coordinate { vector, height, adjustment, error })
    }
}

/// The coordinate of this node and the last received ones of all members, 14 bytes each.
#[derive(Debug)]
pub struct Coordinates {
    own: Coordinate,
    received: Vec<[u8; ENCODED]>,
    /// Half the error of the latest round trips.
    misfits: [f64; WINDOW],
    samples: u32,
    /// The member whose coordinate came in the present packet. An older one cannot be compared with
    /// a new round trip.
    fresh: Option<Slot>,
    acks: u32,
    rng: Rng,
}

impl Coordinates {
    pub fn new(seed: &[u8; 32]) -> Coordinates {
        let mut rng = Rng::fork(seed, "coordinates");
        let acks = rng.index(SEND_EVERY as usize) as u32; // nodes send at different acks
        let (own, misfits) = (Coordinate::ORIGIN, [0.0; WINDOW]);
        Coordinates { own, received: Vec::new(), misfits, samples: 0, fresh: None, acks, rng }
    }

    /// This node's coordinate; `None` before the first measured round trip.
    pub fn own(&self) -> Option<Coordinate> {
        (self.samples > 0).then_some(self.own)
    }

    pub fn of(&self, slot: Slot) -> Option<Coordinate> {
        self.received.get(slot as usize).and_then(|bytes| Coordinate::decode(bytes).ok())
    }

    pub fn clear(&mut self, slot: Slot) {
        if let Some(received) = self.received.get_mut(slot as usize) {
            *received = UNKNOWN;
        }
    }

    /// Appends this node's coordinate to one ack in `SEND_EVERY`, and to all of the first ones.
    #[inline(always)] // once for each ping
    pub fn put_sometimes(&mut self, out: &mut Vec<u8>) {
        self.acks = self.acks.wrapping_add(1);
        if self.acks <= SENT_AT_FIRST || self.acks.is_multiple_of(SEND_EVERY) {
            self.own.put(out);
        }
    }

    /// Stores a received coordinate. `slots` is the number of slots in the member table.
    pub fn on_coordinate(&mut self, slot: Slot, body: &[u8], slots: Slot) -> Decoded<()> {
        Coordinate::decode(body)?;
        if self.received.len() <= slot as usize {
            self.received.reserve_exact(slots as usize - self.received.len());
            self.received.resize(slots as usize, UNKNOWN);
        }
        self.received[slot as usize].copy_from_slice(&body[..ENCODED]);
        self.fresh = Some(slot);
        Ok(())
    }

    /// Updates the coordinate of this node with a measured round trip. Returns false, and changes
    /// nothing, if the coordinate that the member sent cannot be true.
    pub fn measured(&mut self, slot: Slot, rtt: Duration) -> bool {
        let received = self.fresh.take() == Some(slot);
        let Some(other) = self.of(slot).filter(|_| received) else { return true };
        let rtt = (rtt.as_secs_f64() * 1e3).max(HEIGHT_MIN);
        let distance = self.own.distance(&other);
        let sure = self.own.error < CONFIDENT && other.error < CONFIDENT;
        if sure && distance > rtt * IMPLAUSIBLE + SLACK {
            return false;
        }
        self.own = step(&self.own, &other, rtt, &mut self.rng);
        let most = rtt + STEP_SLACK;
        let misfit = (rtt - self.own.distance(&other)).clamp(-most, most) / 2.0;
        self.misfits[self.samples as usize % WINDOW] = misfit;
        self.samples = self.samples.saturating_add(1);
        self.own.adjustment = self.misfits.iter().sum::<f64>() / WINDOW as f64;
        true
    }
}

fn length(vector: &[f64; DIMENSIONS]) -> f64 {
    libm::sqrt(vector.iter().map(|v| v * v).sum())
}

/// One step of Vivaldi (figure 3 of the paper): a spring between two members. The force is larger
/// if this node is uncertain and the other one confident. The step is bounded by the measured round
/// trip and the slack.
fn step(own: &Coordinate, other: &Coordinate, rtt: f64, rng: &mut Rng) -> Coordinate {
    let distance = own.distance(other);
    let trust = own.error / (own.error + other.error);
    let wrong = ((distance - rtt).abs() / rtt).min(ERROR_MAX);
    let error = own.error + ERROR_GAIN * trust * (wrong - own.error);
    let most = rtt + STEP_SLACK;
    let force = POSITION_GAIN * trust * (rtt - distance).clamp(-most, most);

    let mut away: [f64; DIMENSIONS] = std::array::from_fn(|i| own.vector[i] - other.vector[i]);
    let flat = length(&away);
    let mut height = own.height;
    if flat > 1e-6 {
        away.iter_mut().for_each(|v| *v /= flat);
        // Serf's part for the height, limited to the change of the position, because a height may
        // be false too.
        let share = ((own.height + other.height) / flat.max(rtt)).min(1.0);
        height += share * force;
    } else {
        // Two members at the same position move apart in a random direction.
        away.iter_mut().for_each(|v| *v = rng.unit() - 0.5);
        let chance = length(&away).max(1e-6);
        away.iter_mut().for_each(|v| *v /= chance);
    }
    let out = length(&own.vector).max(1e-6);
    let pull = ((out / GRAVITY) * (out / GRAVITY)).min(out) / out;
    let vector = std::array::from_fn(|i| {
        let place = own.vector[i] + away[i] * force;
        (place - own.vector[i] * pull).clamp(-POSITION_MAX, POSITION_MAX)
    });
    Coordinate {
        vector,
        height: height.clamp(HEIGHT_MIN, POSITION_MAX),
        adjustment: own.adjustment,
        error: error.clamp(ERROR_MIN, ERROR_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(x: f64, y: f64, error: f64) -> Coordinate {
        let mut place = Coordinate { error, ..Coordinate::ORIGIN };
        (place.vector[0], place.vector[1]) = (x, y);
        place
    }

    fn encoded(place: &Coordinate) -> Vec<u8> {
        let mut out = Vec::new();
        place.put(&mut out);
        assert_eq!(out.len(), ENCODED + 2);
        out.split_off(2)
    }

    #[test]
    fn coordinates_round_trip_within_a_unit_and_malformed_ones_are_refused() {
        for scale in [0.1, 3.0, 40.0, 900.0] {
            let sent = Coordinate {
                height: scale / 3.0,
                adjustment: -scale / 9.0,
                ..at(scale, -scale / 7.0, 0.23)
            };
            let read = Coordinate::decode(&encoded(&sent)).expect("a coordinate");
            let unit = (scale / 16_000.0).max(0.001);
            assert!(
                (0..DIMENSIONS).all(|i| (read.vector[i] - sent.vector[i]).abs() <= unit),
                "{read:?}"
            );
            assert!((read.height - sent.height).abs() <= unit && read.error == sent.error);
            assert!((read.adjustment - sent.adjustment).abs() <= unit);
        }
        let bytes = encoded(&at(1.0, 2.0, 0.5));
        assert!((0..ENCODED).all(|cut| Coordinate::decode(&bytes[..cut]).is_err()));
        for (place, value) in [(0, SHIFT_MAX + 1), (ENCODED - 1, 151)] {
            let mut bad = bytes.clone();
            bad[place] = value;
            assert!(Coordinate::decode(&bad).is_err(), "byte {place}");
        }
        assert!(Coordinate::decode(&UNKNOWN).is_err());
    }

    #[test]
    fn steps_lead_to_a_position_that_explains_all_round_trips() {
        let peers = [at(0.0, 0.0, 0.1), at(60.0, 0.0, 0.1), at(0.0, 80.0, 0.1)];
        let truth = [50.0, 50.0, 50.0]; // the middle of the long side
        let mut here = Coordinates::new(&[7; 32]);
        for step in 0..300 {
            here.on_coordinate(step % 3, &encoded(&peers[step as usize % 3]), 3)
                .expect("a coordinate");
            assert!(
                here.measured(step % 3, Duration::from_millis(truth[step as usize % 3] as u64))
            );
        }
        let own = here.own().expect("it was measured");
        for (peer, truth) in peers.iter().zip(truth) {
            let found = own.round_trip(peer).estimate.as_secs_f64() * 1e3;
            assert!((found - truth).abs() < 4.0, "{found} for {truth}: {own:?}");
        }
    }

    #[test]
    fn false_coordinates_move_a_new_node_little_and_a_confident_one_not_at_all() {
        let mut here = Coordinates::new(&[1; 32]);
        let rtt = Duration::from_millis(10);
        let (far, near) = (encoded(&at(1_000.0, 1_000.0, 0.0)), encoded(&at(10.0, 0.0, 0.1)));
        let most = POSITION_GAIN * (10.0 + STEP_SLACK);
        let high = encoded(&Coordinate { height: POSITION_MAX, ..at(1.0, 0.0, 0.0) });
        let odd = encoded(&Coordinate { adjustment: -POSITION_MAX, ..at(1.0, 0.0, 0.0) });
        for lie in [&far, &high, &odd] {
            let before = here.own;
            here.on_coordinate(1, lie, 2).expect("a coordinate");
            assert!(here.measured(1, rtt), "a node without samples cannot judge");
            let step: [f64; DIMENSIONS] =
                std::array::from_fn(|i| here.own.vector[i] - before.vector[i]);
            assert!(length(&step) <= most + 0.1, "{:?}", here.own);
            assert!((here.own.height - before.height).abs() <= most, "{:?}", here.own);
            assert!(here.own.adjustment.abs() <= 10.0 + STEP_SLACK, "{:?}", here.own);
        }
        for _ in 0..100 {
            here.on_coordinate(0, &near, 2).expect("a coordinate");
            assert!(here.measured(0, rtt));
        }
        let before = here.own;
        here.on_coordinate(1, &far, 2).expect("a coordinate");
        assert!(!here.measured(1, rtt));
        assert_eq!(here.own, before);
    }
}
