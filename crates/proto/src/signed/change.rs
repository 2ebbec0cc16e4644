//! A new version of a document as its root and the records that have changed.
//!
//! The records have no signature of their own. The receiver applies them to the version before, and
//! checks the result against the root.

use std::sync::Arc;

use super::collection::Collection;
use super::content::{Content, Edits, SignedItem};
use super::root::{ROOT_BYTES_MAX, SignedRoot};
use crate::dissemination::link::Parcel;
use crate::limits::KEY_BYTES_MAX;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes};
use crate::wire::frame::{kind, put_frame};

/// A change with more parts is fetched over a stream.
pub const PARTS_MAX: usize = 16;

/// The parts of one change that have arrived. Each part fits a datagram.
#[derive(Debug)]
pub struct SignedChange {
    /// How the hash of the content before the change begins.
    base: [u8; BASE_BYTES],
    parts: Vec<Option<Box<[u8]>>>,
}

impl SignedChange {
    /// One frame for each part. `None` if they would be more than `parts_max`.
    pub fn frames(
        root: &SignedRoot,
        base: &Content,
        edits: &Edits,
        parts_max: usize,
    ) -> Option<Vec<Arc<[u8]>>> {
        assert!(parts_max <= PARTS_MAX, "peers would refuse the change");
        let room = room_beside(root);

        let mut records = Vec::new();
        for (key, edit) in edits {
            put_bytes(&mut records, key);
            records.push(u8::from(edit.is_some()));
            edit.iter().for_each(|item| item.put(&mut records));
            if records.len() > parts_max * room {
                return None;
            }
        }

        Some(cut_into_frames(root, &base.hash[..BASE_BYTES], &records))
    }

    /// The frames in which a relay passes on a change that it has checked. It cuts the records
    /// anew, because the parts of a faulty sender may be too long. `None` if they would be too many.
    pub fn forwarded(&self, root: &SignedRoot) -> Option<Vec<Arc<[u8]>>> {
        let records = self.records().expect("a checked change has all its parts");
        let fits = records.len() <= PARTS_MAX * room_beside(root);
        fits.then(|| cut_into_frames(root, &self.base, &records))
    }

    /// Reads one part. Does not check the signatures.
    pub fn decode(collection: Collection, body: &[u8]) -> Decoded<(SignedRoot, SignedChange)> {
        let mut r = Reader::new(body);
        let root = SignedRoot::decode_in(collection, r.bytes(ROOT_BYTES_MAX, "root")?)?;
        let base = r.array("base")?;
        let number = usize::from(r.u8("part")?);
        let count = usize::from(r.u8("parts")?);
        if number >= count || count > PARTS_MAX {
            return Err(DecodeError::Invalid("part"));
        }

        let mut parts = vec![None; count];
        parts[number] = Some(r.bytes(Parcel::FRAME_BYTES_MAX, "records")?.into());
        Ok((root, SignedChange { base, parts }))
    }

    /// Takes further parts of the same change. Returns whether one of them is new.
    pub fn add(&mut self, other: SignedChange) -> bool {
        if self.base != other.base || self.parts.len() != other.parts.len() {
            return false;
        }

        let before = self.parts.iter().flatten().count();
        for (own, other) in self.parts.iter_mut().zip(other.parts) {
            *own = own.take().or(other);
        }
        self.parts.iter().flatten().count() > before
    }

    /// Whether all parts are here, and this is the content before them.
    pub fn applies_to(&self, content: &Content) -> bool {
        content.hash.starts_with(&self.base) && self.parts.iter().all(Option::is_some)
    }

    pub fn bytes(&self) -> usize {
        self.parts.iter().flatten().map(|part| part.len()).sum()
    }

    /// The result has yet to be checked against the root.
    pub fn apply(&self, base: &Content) -> Decoded<Content> {
        let edits = self.edits()?;

        // A few such records could make this node hash a whole large document, at no cost to the author.
        if edits.iter().any(|(key, edit)| base.get(key) == edit.as_ref()) {
            return Err(DecodeError::Invalid("record without effect"));
        }
        Ok(base.edited(&edits))
    }

    pub fn edits(&self) -> Decoded<Edits> {
        let records = self.records()?;
        let mut r = Reader::new(&records);
        let mut edits = Edits::new();
        while !r.is_empty() {
            let key = r.bytes(KEY_BYTES_MAX, "key")?;
            if key <= edits.last_key_value().map_or(&[][..], |(last, _)| last) {
                return Err(DecodeError::Invalid("order of keys"));
            }

            let has_item = r.u8("record flags")? != 0;
            edits.insert(key.into(), has_item.then(|| SignedItem::read(&mut r)).transpose()?);
        }
        Ok(edits)
    }

    fn records(&self) -> Decoded<Vec<u8>> {
        let mut records = Vec::new();
        for part in &self.parts {
            records.extend_from_slice(part.as_ref().ok_or(DecodeError::Truncated("change"))?);
        }
        Ok(records)
    }
}

/// The bytes of records in one part.
fn room_beside(root: &SignedRoot) -> usize {
    root.collection().frame_room() - root.bytes().len() - OTHER_BYTES
}

fn cut_into_frames(root: &SignedRoot, base: &[u8], records: &[u8]) -> Vec<Arc<[u8]>> {
    let room = room_beside(root);
    let count = records.len().div_ceil(room).max(1);
    let frame_of = |number: usize| {
        let mut frame = Vec::new();
        root.collection().put(&mut frame, |out| {
            put_frame(out, kind::SIGNED_CHANGE, |out| {
                put_bytes(out, root.bytes());
                out.extend_from_slice(base);
                out.extend([number as u8, count as u8]);
                put_bytes(out, records.chunks(room).nth(number).unwrap_or_default());
            });
        });
        Arc::from(frame)
    };
    (0..count).map(frame_of).collect()
}

const BASE_BYTES: usize = 16;
/// What a frame has besides the root and the records: its kind, three lengths, and two numbers.
const OTHER_BYTES: usize = BASE_BYTES + 9;
const _: () = assert!(ROOT_BYTES_MAX + OTHER_BYTES < Parcel::FRAME_BYTES_MAX);

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::option;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::trust::certificate::Grant;
    use crate::trust::pretend::{PretendKey, verify};
    use crate::trust::verifier::Verifier;
    use crate::wire::frame::Frames;

    fn root() -> SignedRoot {
        let grant = Grant {
            name: "a".into(),
            issued_ms: 0,
            expires_ms: 9,
            roles: vec![],
            services: vec![],
        };
        let trust = PretendKey::of("authority").trust(grant);
        SignedRoot::sign(&trust, &Verifier::new("c", verify), "config", 1, &[0; 32]).unwrap()
    }

    fn edits() -> impl Strategy<Value = Edits> {
        let value = option::of(vec(any::<u8>(), 0..300).prop_map(Arc::from));
        let item =
            (0..1000u64, value).prop_map(|(written_ms, value)| SignedItem { written_ms, value });
        btree_map(vec(0..4u8, 1..6).prop_map(Arc::from), option::of(item), 0..40)
    }

    fn part_in(frame: &[u8]) -> SignedChange {
        assert!(frame.len() <= Parcel::FRAME_BYTES_MAX);
        let body = Frames::new(frame).next().unwrap().unwrap().1;
        SignedChange::decode(Collection::SignedState, body).unwrap().1
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(74),
            failure_persistence: None,
            cases: 64,
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_change_applies_once_all_parts_are_here_in_any_order(edits in edits()) {
            let base = Content::empty();
            let mut frames = SignedChange::frames(&root(), base, &edits, PARTS_MAX).unwrap();
            let sent = frames.clone();
            let single = SignedChange::frames(&root(), base, &edits, 1);
            prop_assert_eq!(single.is_some(), frames.len() == 1);

            let mut change = part_in(&frames.pop().unwrap());
            for frame in frames {
                prop_assert!(!change.applies_to(base) && change.edits().is_err());
                prop_assert!(change.add(part_in(&frame)));
                prop_assert!(!change.add(part_in(&frame)));
            }
            prop_assert!(change.applies_to(base));
            prop_assert_eq!(change.apply(base).is_ok(), edits.values().all(Option::is_some));
            prop_assert_eq!(change.edits(), Ok(edits));
            prop_assert_eq!(change.forwarded(&root()), Some(sent));
        }

        #[test]
        fn random_records_are_refused_or_have_proper_keys(records in vec(0..3u8, 0..12)) {
            let change = SignedChange { base: [0; BASE_BYTES], parts: vec![Some(records.into())] };
            prop_assert!(change.edits().iter().flatten().all(|(key, _)| !key.is_empty()));
        }
    }
}
