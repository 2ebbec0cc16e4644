//! The encoding of everything that consensus and the store keep or send.
//!
//! Numbers are varints. Lists and byte strings begin with their length. A record begins with its
//! length too, and a variant with its number and its length. So a later release can append fields,
//! which this one skips. Decoding never panics, and allocates only as it reads.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub use super::codec::{DecodeError, Decoded, Reader};
use super::codec::{put_bytes, put_varint};

/// A value with an encoding. The macros `record!` and `variants!` implement it.
pub trait Wire: Sized {
    fn put(&self, out: &mut Vec<u8>);
    fn read(from: &mut Reader<'_>) -> Decoded<Self>;

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out);
        out
    }

    /// As [`Wire::encode`]. The result is a copy anyway, so the buffer can begin large.
    fn encode_shared(&self) -> Bytes {
        let mut out = Vec::with_capacity(1024);
        self.put(&mut out);
        out.into()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let mut from = Reader::new(bytes);
        let value = Self::read(&mut from)?;
        if from.is_empty() { Ok(value) } else { Err(DecodeError::TooLong("a message")) }
    }
}

/// A key or a value. Clones share the bytes.
pub type Bytes = Arc<[u8]>;

/// Encodes a struct as its fields, in this order: `record!(Voter { id, name });`.
///
/// Fields of a third crate's types cannot implement [`Wire`]. For them, a trait with the same methods
/// can be named first: `record!(Format for Append { vote, entries });`.
#[doc(hidden)]
#[macro_export]
macro_rules! wire_record {
    ($name:ident $fields:tt) => {
        const _: () = {
            use $crate::wire::record::Wire;
            $crate::wire_record!(Wire for $name $fields);
        };
    };
    ($wire:ident for $name:ident { $($field:ident),* $(,)? }) => {
        impl $wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $crate::wire::record::put_nested(out, |out| {
                    $($wire::put(&self.$field, out);)*
                });
            }

            fn read(
                from: &mut $crate::wire::record::Reader<'_>,
            ) -> $crate::wire::record::Decoded<Self> {
                let mut from = $crate::wire::record::nested(from, stringify!($name))?;
                Ok($name { $($field: $wire::read(&mut from)?),* })
            }
        }
    };
}

/// Encodes an enum: `variants!(Shape { 1 Point, 2 Circle { radius }, 3 Group(parts) });`. A number
/// is never used again for something else. It can name another trait, as `record!` can.
#[doc(hidden)]
#[macro_export]
macro_rules! wire_variants {
    ($name:ident $variants:tt) => {
        const _: () = {
            use $crate::wire::record::Wire;
            $crate::wire_variants!(Wire for $name $variants);
        };
    };
    ($wire:ident for $name:ident {
        $($number:literal $variant:ident $({ $($field:ident),* })? $(($inner:ident))?),* $(,)?
    }) => {
        impl $wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $($name::$variant $({ $($field),* })? $(($inner))? => {
                        out.push($number);
                        $crate::wire::record::put_nested(out, |_out| {
                            $($($wire::put($field, _out);)*)?
                            $($wire::put($inner, _out);)?
                        });
                    })*
                }
            }

            fn read(
                from: &mut $crate::wire::record::Reader<'_>,
            ) -> $crate::wire::record::Decoded<Self> {
                let number = from.u8(stringify!($name))?;
                let mut _from = $crate::wire::record::nested(from, stringify!($name))?;
                match number {
                    $($number => {
                        $($(let $field = $wire::read(&mut _from)?;)*)?
                        $(let $inner = $wire::read(&mut _from)?;)?
                        Ok($name::$variant $({ $($field),* })? $(($inner))?)
                    })*
                    _ => Err($crate::wire::record::DecodeError::Invalid(stringify!($name))),
                }
            }
        }
    };
}

pub use {wire_record as record, wire_variants as variants};

/// Writes the length of what `content` writes, and then that.
pub fn put_nested(out: &mut Vec<u8>, content: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.push(0);
    content(out);
    let length = out.len() - start - 1;
    if length < 0x80 {
        out[start] = length as u8;
    } else {
        put_long_length(out, start, length);
    }
}

/// Puts a length of several bytes in place of the one byte at `start`, without an allocation.
fn put_long_length(out: &mut Vec<u8>, start: usize, length: usize) {
    let end = out.len();
    if length > 1 << 20 {
        out.reserve_exact(16); // or a full buffer with a backup would double for these few bytes
    }
    put_varint(out, length as u64);

    // The last byte takes that place, and the others move in front of it.
    out[start] = out.pop().expect("a varint has a byte");
    let others = out.len() - end;
    out[start..].rotate_right(others);
}

pub fn nested<'a>(from: &mut Reader<'a>, what: &'static str) -> Decoded<Reader<'a>> {
    from.bytes(usize::MAX, what).map(Reader::new)
}

impl Wire for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, *self);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<u64> {
        from.varint("a number")
    }
}

impl Wire for usize {
    fn put(&self, out: &mut Vec<u8>) {
        (*self as u64).put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<usize> {
        u64::read(from)?.try_into().map_err(|_| DecodeError::TooLong("a number"))
    }
}

/// The same bits as the unsigned number, so a negative one takes ten bytes.
impl Wire for i64 {
    fn put(&self, out: &mut Vec<u8>) {
        self.cast_unsigned().put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<i64> {
        u64::read(from).map(u64::cast_signed)
    }
}

/// A hash, in sixteen bytes.
impl Wire for u128 {
    fn put(&self, out: &mut Vec<u8>) {
        self.to_le_bytes().put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<u128> {
        from.u128("a hash")
    }
}

impl Wire for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<bool> {
        match from.u8("a flag")? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(DecodeError::Invalid("a flag")),
        }
    }
}

/// In nanoseconds, which is enough for 584 years.
impl Wire for Duration {
    fn put(&self, out: &mut Vec<u8>) {
        u64::try_from(self.as_nanos()).unwrap_or(u64::MAX).put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Duration> {
        from.varint("a duration").map(Duration::from_nanos)
    }
}

impl Wire for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Bytes> {
        from.bytes(usize::MAX, "a byte string").map(Bytes::from)
    }
}

impl Wire for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.as_bytes());
    }

    fn read(from: &mut Reader<'_>) -> Decoded<String> {
        from.text(usize::MAX, "a text").map(str::to_owned)
    }
}

impl Wire for Arc<str> {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.as_bytes());
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Arc<str>> {
        from.text(usize::MAX, "a text").map(Arc::from)
    }
}

impl<T: Wire> Wire for Range<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.start.put(out);
        self.end.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Range<T>> {
        Ok(T::read(from)?..T::read(from)?)
    }
}

impl<const N: usize> Wire for [u8; N] {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<[u8; N]> {
        from.take(N, "an id")?.try_into().map_err(|_| DecodeError::Truncated("an id"))
    }
}

/// A field that was appended after a release. It is `None` in what that release has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended<T>(pub Option<T>);

impl<T> Default for Appended<T> {
    fn default() -> Appended<T> {
        Appended(None)
    }
}

impl<T> From<T> for Appended<T> {
    fn from(value: T) -> Appended<T> {
        Appended(Some(value))
    }
}

/// Only further appended fields may follow it, and after a `None` they have to be `None` too.
impl<T: Wire> Wire for Appended<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.iter().for_each(|value| value.put(out));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Appended<T>> {
        (!from.is_empty()).then(|| T::read(from)).transpose().map(Appended)
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Option<T>> {
        bool::read(from)?.then(|| T::read(from)).transpose()
    }
}

impl<T: Wire, E: Wire> Wire for Result<T, E> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_ok().put(out);
        match self {
            Ok(value) => value.put(out),
            Err(error) => error.put(out),
        }
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Result<T, E>> {
        if bool::read(from)? { T::read(from).map(Ok) } else { E::read(from).map(Err) }
    }
}

impl<T: Wire> Wire for Arc<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Arc<T>> {
        T::read(from).map(Arc::new)
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<(A, B)> {
        Ok((A::read(from)?, B::read(from)?))
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Vec<T>> {
        let count = from.count(usize::MAX, 1, "a list")?;
        (0..count).map(|_| T::read(from)).collect()
    }
}

impl<K: Wire + Ord, V: Wire> Wire for BTreeMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn read(from: &mut Reader<'_>) -> Decoded<BTreeMap<K, V>> {
        let count = from.count(usize::MAX, 1, "a map")?;
        (0..count).map(|_| <(K, V)>::read(from)).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Debug, PartialEq)]
    struct Old {
        name: String,
    }

    struct New {
        name: String,
        added: Appended<Vec<u64>>,
    }

    #[derive(Debug, PartialEq)]
    enum Shape {
        Point,
        Circle { radius: u64 },
        Group(Vec<Old>),
    }

    record!(Old { name });
    record!(New { name, added });
    variants!(Shape { 1 Point, 2 Circle { radius }, 3 Group(parts) });

    type Mixed = (Vec<Option<String>>, BTreeMap<u64, Result<bool, [u8; 3]>>);

    #[test]
    fn a_field_that_a_later_release_has_appended_is_skipped() {
        let new = (New { name: "a".to_owned(), added: vec![1, 300].into() }, 7_u64);
        assert_eq!(New::decode(&new.0.encode()).unwrap().added, new.0.added);
        let old = (Old { name: "a".to_owned() }, 7_u64);
        assert_eq!(<(New, u64)>::decode(&old.encode()).unwrap().0.added, Appended(None));
        assert_eq!(Wire::decode(&new.encode()), Ok((Old { name: "a".to_owned() }, 7_u64)));
        assert_eq!(Shape::decode(&[2, 2, 5, 9]), Ok(Shape::Circle { radius: 5 }));
    }

    #[test]
    fn a_nested_length_takes_as_many_bytes_as_it_needs() {
        for length in [0, 126, 127, 128, 16_381, 16_382, 20_000] {
            let name = "n".repeat(length);
            let content = name.encode();
            assert_eq!(Old { name: name.clone() }.encode(), Bytes::from(content).encode());
            let group = Shape::Group(vec![Old { name }]);
            assert_eq!(Shape::decode(&group.encode_shared()), Ok(group));
        }
    }

    #[test]
    fn what_has_no_meaning_is_refused() {
        assert_eq!(Shape::decode(&[1, 0]), Ok(Shape::Point));
        assert_eq!(Shape::decode(&[4, 0]), Err(DecodeError::Invalid("Shape")));
        assert_eq!(Shape::decode(&[1, 0, 0]), Err(DecodeError::TooLong("a message")));
        assert_eq!(Shape::decode(&[2, 0, 5]), Err(DecodeError::Truncated("a number")));
        assert_eq!(bool::decode(&[2]), Err(DecodeError::Invalid("a flag")));
        assert!(String::decode(&[1, 0xff]).is_err());
        assert_eq!(Vec::<u64>::decode(&u64::MAX.encode()), Err(DecodeError::Truncated("a list")));
    }

    #[test]
    fn a_duration_that_is_too_long_becomes_the_longest() {
        assert_eq!(Duration::decode(&Duration::MAX.encode()), Ok(Duration::from_nanos(u64::MAX)));
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 32,
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_value_comes_back_whole_or_not_at_all(value: Mixed, cut: prop::sample::Index) {
            let bytes = value.encode();
            prop_assert!(Mixed::decode(&bytes[..cut.index(bytes.len())]).is_err());
            prop_assert_eq!(Mixed::decode(&bytes), Ok(value));
        }
    }
}
