//! Optional fields of an entry: lifetime, causes, client flags, generation and original.
//!
//! A node keeps and forwards fields that it does not know byte for byte, so old and new versions
//! can run together.

use super::causal::Causes;
pub use super::lifetime::Lifetime;
use super::memory::ALLOCATION_BYTES;
use crate::base::clocks::{Dot, Hlc};
use crate::base::time::{Now, Time};
use crate::limits::ENTRY_EXTRA_BYTES_MAX;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_dot, put_u64, put_varint};

/// All tags. Fields are encoded in ascending order, and later versions add higher tags.
mod tag {
    pub(super) const LIFETIME: u8 = 1;
    pub(super) const CAUSES: u8 = 2;
    pub(super) const CLIENT_FLAGS: u8 = 3;
    pub(super) const GENERATION: u8 = 4;
    pub(super) const ORIGINAL: u8 = 5;
}

/// The fields of one entry. Without fields nothing is allocated.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Fields(Option<Box<Parts>>);

#[derive(Clone, Debug, Default, PartialEq)]
struct Parts {
    lifetime: Option<Lifetime>,
    causes: Option<Causes>,
    client_flags: u64,
    generation: u64,
    original: Option<Box<Original>>,
    /// Encoded fields of later versions.
    unknown: Vec<u8>,
}

/// Marks an entry that a restore has copied from a backup.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Original {
    /// The write that the backup has saved.
    pub dot: Dot,
    /// The timestamp of the copy. A value that merges keeps its fields, so this tells the copy from
    /// its later states.
    pub copy: Hlc,
}

impl Fields {
    pub(super) fn memory_bytes(&self) -> usize {
        let Some(parts) = &self.0 else { return 0 };
        let original = self.original().map_or(0, |_| ALLOCATION_BYTES + size_of::<Original>());
        ALLOCATION_BYTES + size_of::<Parts>() + original + parts.unknown.len()
    }

    pub fn lifetime(&self) -> Option<Lifetime> {
        self.0.as_ref().and_then(|parts| parts.lifetime)
    }

    pub fn set_lifetime(&mut self, lifetime: Option<Lifetime>) {
        self.0.get_or_insert_default().lifetime = lifetime;
        self.0.take_if(|parts| **parts == Parts::default());
    }

    /// The causes of the write, if its keyspace is causal.
    pub fn causes(&self) -> Option<&Causes> {
        self.0.as_ref().and_then(|parts| parts.causes.as_ref())
    }

    pub fn set_causes(&mut self, causes: Option<Causes>) {
        self.0.get_or_insert_default().causes = causes;
        self.0.take_if(|parts| **parts == Parts::default());
    }

    /// 64 bits that have a meaning only for clients, as in Consul. 0 means not set.
    pub fn client_flags(&self) -> u64 {
        self.0.as_ref().map_or(0, |parts| parts.client_flags)
    }

    pub fn set_client_flags(&mut self, flags: u64) {
        self.0.get_or_insert_default().client_flags = flags;
        self.0.take_if(|parts| **parts == Parts::default());
    }

    /// How often the key has changed its kind after a delete.
    pub fn generation(&self) -> u64 {
        self.0.as_ref().map_or(0, |parts| parts.generation)
    }

    pub fn set_generation(&mut self, generation: u64) {
        if generation != self.generation() {
            self.0.get_or_insert_default().generation = generation;
            self.0.take_if(|parts| **parts == Parts::default());
        }
    }

    pub fn original(&self) -> Option<Original> {
        self.0.as_ref()?.original.as_deref().copied()
    }

    pub fn set_original(&mut self, original: Original) {
        self.0.get_or_insert_default().original = Some(Box::new(original));
    }

    /// `wall_ms` is the present wall time, added for an entry that is read from disk later.
    pub(super) fn put(&self, out: &mut Vec<u8>, now: Time, wall_ms: Option<u64>) {
        let Some(parts) = &self.0 else { return };
        if let Some(lifetime) = parts.lifetime {
            let mut body = Vec::with_capacity(24);
            lifetime.put(&mut body, now, wall_ms);
            out.push(tag::LIFETIME);
            put_bytes(out, &body);
        }
        if let Some(causes) = &parts.causes {
            let mut body = Vec::with_capacity(64);
            causes.put(&mut body);
            out.push(tag::CAUSES);
            put_bytes(out, &body);
        }
        let numbers =
            [(tag::CLIENT_FLAGS, parts.client_flags), (tag::GENERATION, parts.generation)];
        for (tag, number) in numbers.into_iter().filter(|&(_, number)| number != 0) {
            let mut body = Vec::with_capacity(10);
            put_varint(&mut body, number);
            out.push(tag);
            put_bytes(out, &body);
        }
        if let Some(original) = &parts.original {
            let mut body = Vec::with_capacity(34);
            put_dot(&mut body, original.dot);
            put_u64(&mut body, original.copy.0);
            out.push(tag::ORIGINAL);
            put_bytes(out, &body);
        }
        out.extend_from_slice(&parts.unknown);
    }

    /// Decodes all of `bytes`.
    pub fn read(bytes: &[u8], now: Now) -> Decoded<Fields> {
        let mut fields = Fields::default();
        let (mut r, mut last) = (Reader::new(bytes), 0);
        if bytes.len() > ENTRY_EXTRA_BYTES_MAX {
            return Err(DecodeError::TooLong("fields"));
        }
        while !r.is_empty() {
            let field = r.rest();
            let tag = r.u8("field tag")?;
            let body = r.bytes(ENTRY_EXTRA_BYTES_MAX, "field")?;
            if tag <= last {
                return Err(DecodeError::Invalid("order of fields"));
            }
            last = tag;
            let parts = fields.0.get_or_insert_default();
            match tag {
                tag::LIFETIME => parts.lifetime = Some(Lifetime::read(body, now)?),
                tag::CAUSES => parts.causes = Some(Causes::read(body)?),
                tag::CLIENT_FLAGS => parts.client_flags = read_number(body, "client flags")?,
                tag::GENERATION => parts.generation = read_number(body, "generation")?,
                tag::ORIGINAL => parts.original = Some(Box::new(read_original(body)?)),
                _ => parts.unknown.extend_from_slice(&field[..field.len() - r.rest().len()]),
            }
        }
        Ok(fields)
    }
}

fn read_original(body: &[u8]) -> Decoded<Original> {
    let mut r = Reader::new(body);
    let original = Original { dot: r.dot("original")?, copy: r.hlc("time of a copy")? };
    if r.is_empty() { Ok(original) } else { Err(DecodeError::Invalid("original")) }
}

fn read_number(body: &[u8], what: &'static str) -> Decoded<u64> {
    let mut r = Reader::new(body);
    let number = r.varint(what)?;
    if number != 0 && r.is_empty() { Ok(number) } else { Err(DecodeError::Invalid(what)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::time::Duration;

    const NOW: Now = Now { mono: Time::from_secs(50), wall_ms: 1_000_000 };

    fn written(fields: &Fields, now: Time, wall_ms: Option<u64>) -> Vec<u8> {
        let mut out = Vec::new();
        fields.put(&mut out, now, wall_ms);
        out
    }

    fn lasting(secs: u64) -> Fields {
        let mut fields = Fields::default();
        fields.set_lifetime(Some(Lifetime::from(NOW.mono, Duration::from_secs(secs))));
        fields
    }

    /// An old node forwards the fields of later versions unchanged.
    #[test]
    fn unknown_fields_are_kept_byte_for_byte() {
        let mut bytes = written(&lasting(30), NOW.mono, None);
        bytes.extend_from_slice(&[200, 3, 1, 2, 3, 201, 0]);
        let fields = Fields::read(&bytes, NOW).unwrap();
        assert_eq!(fields.lifetime().unwrap().whole, Duration::from_secs(30));
        assert_eq!(written(&fields, NOW.mono, None), bytes);
        assert!(Fields::read(&[201, 0, 200, 0], NOW).is_err(), "tags ascend");
        assert!(Fields::read(&[200, 0, 200, 0], NOW).is_err(), "each once");
        let long = [&[200, 0xff, 0x1f][..], &[0; 4095]].concat();
        assert_eq!(Fields::read(&long, NOW), Err(DecodeError::TooLong("fields")));
    }

    #[test]
    fn all_64_bits_of_client_flags_are_kept_and_none_cost_nothing() {
        for flags in [1, 0x2ddc_cbc0_58a5_0c18, u64::MAX] {
            let mut fields = lasting(30);
            fields.set_client_flags(flags);
            let bytes = written(&fields, NOW.mono, None);
            assert_eq!(Fields::read(&bytes, NOW).unwrap().client_flags(), flags);
            fields.set_client_flags(0);
            assert_eq!(fields, lasting(30));
        }
        assert!(Fields::read(&[3, 1, 0], NOW).is_err(), "no flags are not written");
    }

    #[test]
    fn the_original_of_a_copy_is_kept_and_every_cut_of_it_is_refused() {
        let dot = Dot { origin: crate::base::id::NodeId::from_u128(7), seq: 300 };
        let mut fields = Fields::default();
        fields.set_original(Original { dot, copy: Hlc::new(5, 1) });

        let bytes = written(&fields, NOW.mono, None);
        assert_eq!(Fields::read(&bytes, NOW).unwrap(), fields);
        for length in 0..bytes[1] {
            let cut = [&[tag::ORIGINAL, length], &bytes[2..][..usize::from(length)]].concat();
            assert!(Fields::read(&cut, NOW).is_err(), "{length} bytes");
        }
    }

    #[test]
    fn the_remaining_lifetime_is_sent_and_counts_from_the_arrival() {
        let sent = NOW.mono + Duration::from_secs(10);
        let there = Now { mono: Time::from_secs(7_000), wall_ms: 5 };
        let fields = Fields::read(&written(&lasting(30), sent, None), there).unwrap();
        let lifetime = fields.lifetime().unwrap();
        assert_eq!(lifetime.expires_at, there.mono + Duration::from_secs(20));
        assert_eq!(lifetime.whole, Duration::from_secs(30));
    }

    #[test]
    fn stopped_time_counts_and_a_clock_set_back_adds_no_lifetime() {
        let bytes = written(&lasting(30), NOW.mono, Some(NOW.wall_ms));
        for (away_ms, left_ms) in [(12_000, 18_000), (-600_000, 30_000), (600_000, 0)] {
            let wall_ms = NOW.wall_ms.saturating_add_signed(away_ms);
            let back = Now { mono: Time::from_secs(1), wall_ms };
            let expires_at = Fields::read(&bytes, back).unwrap().lifetime().unwrap().expires_at;
            assert_eq!(expires_at.since(back.mono), Duration::from_millis(left_ms));
        }
    }

    proptest! {
        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>) {
            if let Ok(fields) = Fields::read(&bytes, NOW) {
                let again = written(&fields, NOW.mono, None);
                prop_assert_eq!(Fields::read(&again, NOW).unwrap(), fields);
            }
        }
    }
}
