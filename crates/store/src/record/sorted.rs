//! A sorted set, which is stored and replaced whole, as a string is.

use std::collections::BTreeMap;
use std::fmt;

use tidings_proto::wire::codec::{put_bytes, varint_len};
use tidings_proto::wire::record::{Bytes, DecodeError, Decoded, Reader, Wire};

use super::Record;

/// For each member, the eight bytes of its score, and then its name with its length. They are in the
/// order of the scores, and then of the names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SortedSet(pub(super) Bytes);

/// A number that may be infinite. Its bits are arranged so that they sort as the numbers do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Score(u64);

const SIGN: u64 = 1 << 63;

impl SortedSet {
    /// Of two scores for one name, the later counts.
    pub fn of<'a>(members: impl IntoIterator<Item = (Score, &'a [u8])>) -> SortedSet {
        let by_name = BTreeMap::from_iter(members.into_iter().map(|(score, name)| (name, score)));
        let mut members = Vec::from_iter(by_name.into_iter().map(|(name, score)| (score, name)));
        members.sort();
        SortedSet::of_ordered(members, 0)
    }

    /// `capacity` is the length of the encoding, if that is known.
    pub(crate) fn of_ordered<'a>(
        members: impl IntoIterator<Item = (Score, &'a [u8])>,
        capacity: usize,
    ) -> SortedSet {
        let mut bytes = Vec::with_capacity(capacity);
        for (score, name) in members {
            score.put(&mut bytes);
            put_bytes(&mut bytes, name);
        }
        SortedSet(bytes.into())
    }

    /// From the lowest score on.
    pub fn members(&self) -> impl Iterator<Item = (Score, &[u8])> {
        let mut from = Reader::new(&self.0);
        std::iter::from_fn(move || {
            (!from.is_empty()).then(|| read_member(&mut from).expect("the bytes were checked"))
        })
    }

    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn bytes_of_member(name: &[u8]) -> usize {
        size_of::<Score>() + varint_len(name.len() as u64) + name.len()
    }

    pub(super) fn checked(bytes: Bytes) -> Decoded<SortedSet> {
        let mut from = Reader::new(&bytes);
        let mut last = None;

        while !from.is_empty() {
            let member = read_member(&mut from)?;
            if last.replace(member) >= Some(member) {
                return Err(DecodeError::Invalid("the order of a sorted set"));
            }
        }
        Ok(SortedSet(bytes))
    }
}

impl Record {
    /// The same sorted set with these members. Its timestamps and its deadline stay.
    pub(crate) fn with_members(&self, SortedSet(bytes): SortedSet) -> Record {
        let mut record = self.clone();
        let plain = record.plain.as_mut().filter(|plain| plain.is_sorted);
        plain.expect("the record has a sorted set").bytes = bytes;
        record
    }
}

impl Score {
    pub const ZERO: Score = Score(SIGN);

    /// `None` for NaN. Both zeros are the same.
    pub fn new(number: f64) -> Option<Score> {
        let bits = if number < 0.0 { !number.to_bits() } else { number.to_bits() | SIGN };
        (!number.is_nan()).then_some(Score(bits))
    }

    pub fn parse(text: &[u8]) -> Option<Score> {
        let number: f64 = str::from_utf8(text).ok()?.parse().ok()?;
        let overflows = number.is_infinite() && text.iter().any(u8::is_ascii_digit);
        Score::new(number).filter(|_| !overflows)
    }

    pub fn number(self) -> f64 {
        f64::from_bits(if self.0 < SIGN { !self.0 } else { self.0 ^ SIGN })
    }

    /// Its place among all scores. So a range of places can include or exclude either end.
    pub fn place(self) -> u64 {
        self.0
    }
}

/// The shortest text that gives the same number, with an exponent where Redis has one.
impl fmt::Display for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = self.number();
        if number.fract() == 0.0 && number.abs() <= (i64::MAX / 2) as f64 {
            return write!(f, "{}", number as i64);
        }

        let scientific = format!("{number:e}");
        let Some((mantissa, exponent)) = scientific.split_once('e') else {
            return f.write_str(&scientific); // it is infinite
        };
        let exponent: i32 = exponent.parse().map_err(|_| fmt::Error)?;
        let digits = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;

        let power_of_last_digit = exponent + 1 - digits;
        if (-6..8).contains(&power_of_last_digit) || exponent.abs() < 4 {
            return write!(f, "{number}");
        }
        write!(f, "{mantissa}e{exponent:+}")
    }
}

impl Wire for Score {
    fn put(&self, out: &mut Vec<u8>) {
        self.number().to_le_bytes().put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Score> {
        Score::new(f64::from_bits(from.u64("a score")?)).ok_or(DecodeError::Invalid("a score"))
    }
}

impl Wire for SortedSet {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<SortedSet> {
        SortedSet::checked(Wire::read(from)?)
    }
}

fn read_member<'a>(from: &mut Reader<'a>) -> Decoded<(Score, &'a [u8])> {
    Ok((Score::read(from)?, from.bytes(usize::MAX, "a member")?))
}

#[cfg(test)]
mod tests {
    use tidings_proto::base::rng::Rng;

    use super::*;
    use crate::record::{Stamp, Value};

    #[test]
    fn scores_keep_their_order_and_survive_their_text() {
        let mut rng = Rng::from_u64(1);
        for _ in 0..10_000 {
            let numbers = [rng.u64(), rng.u64()].map(f64::from_bits);
            let [Some(a), Some(b)] = numbers.map(Score::new) else { continue };

            assert_eq!(a < b, numbers[0] < numbers[1]);
            assert_eq!(Score::parse(a.to_string().as_bytes()), Some(a));
        }
    }

    #[test]
    fn a_record_keeps_its_format_and_a_damaged_one_is_refused_or_in_order() {
        let set = SortedSet::of([(Score::new(2.0).unwrap(), &b"a"[..]), (Score::ZERO, b"b")]);
        assert_eq!(*set.0, *b"\0\0\0\0\0\0\0\0\x01b\0\0\0\0\0\0\0\x40\x01a");

        let value = Value::Sorted(set);
        let bytes = Record::holding(Stamp::default(), &value, None).encode();
        assert_eq!((bytes[0], Record::decode(&bytes).unwrap().value()), (3, Some(value)));

        let mut rng = Rng::from_u64(1);
        for _ in 0..10_000 {
            let mut damaged = bytes.clone();
            damaged[rng.index(bytes.len())] = rng.u64() as u8;
            if let Ok(Some(Value::Sorted(set))) =
                Record::decode(&damaged).map(|record| record.value())
            {
                assert!(set.members().is_sorted());
            }
        }
    }
}
