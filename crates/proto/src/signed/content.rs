//! The keys and values of a document, as a Merkle tree of *blobs*.
//!
//! A small document is one leaf. A larger one has a top that lists the hashes of its leaves. The keys
//! decide where a leaf ends, so a change leaves the other leaves as they are, and only its own leaf is
//! fetched. Each blob can be checked alone against the hash that names it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use crate::trust::certificate::read_time;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_varint};

pub type BlobHash = [u8; 32];
pub type Blobs = BTreeMap<BlobHash, Arc<[u8]>>;
pub type Items = BTreeMap<Arc<[u8]>, SignedItem>;

/// The value of one key. A delete has none.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SignedItem {
    pub written_ms: u64,
    pub value: Option<Arc<[u8]>>,
}

#[derive(Clone, Debug)]
pub struct Blob {
    pub hash: BlobHash,
    pub bytes: Arc<[u8]>,
}

#[derive(Debug)]
pub struct Content {
    pub items: Items,
    pub top: Blob,
    /// The top and all leaves.
    pub blobs: Arc<Blobs>,
}

impl Blob {
    pub fn new(bytes: &[u8]) -> Blob {
        Blob { hash: *blake3::hash(bytes).as_bytes(), bytes: bytes.into() }
    }

    /// The hashes of the leaves below a top. A leaf has none.
    pub fn children(&self) -> &[BlobHash] {
        self.bytes.strip_prefix(&[BRANCH]).unwrap_or_default().as_chunks().0
    }
}

impl Content {
    pub fn new(items: Items) -> Content {
        let (mut leaves, mut leaf) = (Vec::new(), vec![LEAF]);
        for (key, item) in &items {
            put_item(&mut leaf, key, item);
            let is_boundary = leaf.len() >= LEAF_BYTES_MIN && xxh3_64(key).is_multiple_of(32);
            if is_boundary || leaf.len() >= LEAF_BYTES_FULL {
                leaves.push(Blob::new(&leaf));
                leaf.truncate(1);
            }
        }
        if leaf.len() > 1 || leaves.is_empty() {
            leaves.push(Blob::new(&leaf));
        }
        let top = match &leaves[..] {
            [only] => only.clone(),
            _ => {
                let hashes = leaves.iter().flat_map(|leaf| leaf.hash);
                Blob::new(&Vec::from_iter([BRANCH].into_iter().chain(hashes)))
            }
        };
        let blobs = leaves.into_iter().chain([top.clone()]).map(|it| (it.hash, it.bytes)).collect();
        Content { items, top, blobs: Arc::new(blobs) }
    }

    /// Reads the document under a top. `leaf` finds a blob whose hash was checked. `limits` are the
    /// most keys and bytes.
    pub fn assemble(
        top: Blob,
        leaf: impl Fn(&BlobHash) -> Option<Arc<[u8]>>,
        (keys_max, bytes_max): (usize, usize),
    ) -> Decoded<Content> {
        let mut blobs = BTreeMap::from([(top.hash, top.bytes.clone())]);
        let (mut items, mut bytes) = (Vec::new(), top.bytes.len());
        if top.children().is_empty() {
            read_leaf(&top.bytes, &mut items, keys_max)?;
        }
        for hash in top.children() {
            let leaf = leaf(hash).ok_or(DecodeError::Truncated("document"))?;
            bytes += leaf.len();
            if bytes > bytes_max {
                return Err(DecodeError::TooLong("document"));
            }
            read_leaf(&leaf, &mut items, keys_max)?;
            blobs.insert(*hash, leaf);
        }
        Ok(Content { items: items.into_iter().collect(), top, blobs: Arc::new(blobs) })
    }

    pub fn bytes(&self) -> usize {
        self.blobs.values().map(|blob| blob.len()).sum()
    }
}

/// The keys that have different items in two versions.
pub fn changed_keys(old: &Items, new: &Items) -> BTreeSet<Arc<[u8]>> {
    let (mut changed, mut before) = (BTreeSet::new(), old.iter().peekable());
    for (key, item) in new {
        while let Some((gone, _)) = before.next_if(|(other, _)| *other < key) {
            changed.insert(gone.clone());
        }
        if before.next_if(|(other, _)| *other == key).is_none_or(|(_, was)| was != item) {
            changed.insert(key.clone());
        }
    }
    changed.extend(before.map(|(gone, _)| gone.clone()));
    changed
}

fn put_item(out: &mut Vec<u8>, key: &[u8], item: &SignedItem) {
    put_bytes(out, key);
    put_varint(out, item.written_ms);
    out.push(u8::from(item.value.is_some()));
    item.value.iter().for_each(|value| put_bytes(out, value));
}

fn read_leaf(leaf: &[u8], items: &mut Vec<(Arc<[u8]>, SignedItem)>, most: usize) -> Decoded<()> {
    let mut r = Reader::new(leaf.strip_prefix(&[LEAF]).ok_or(DecodeError::Invalid("leaf"))?);
    while !r.is_empty() {
        let (key, written_ms) = (r.bytes(KEY_BYTES_MAX, "key")?, read_time(&mut r)?);
        if key <= items.last().map_or(&[][..], |(last, _)| last) {
            return Err(DecodeError::Invalid("order of keys"));
        }
        if items.len() == most {
            return Err(DecodeError::TooLong("document"));
        }
        let value = match r.u8("item flags")? {
            0 => None,
            _ => Some(r.bytes(VALUE_BYTES_MAX, "value")?.into()),
        };
        items.push((key.into(), SignedItem { written_ms, value }));
    }
    Ok(())
}

const LEAF: u8 = 0;
const BRANCH: u8 = 1;
/// A document below this size is one leaf, which can travel in a datagram with its root.
const LEAF_BYTES_MIN: usize = 1024;
const LEAF_BYTES_FULL: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const NO_LIMITS: (usize, usize) = (usize::MAX, usize::MAX);

    fn item(value: &[u8]) -> SignedItem {
        SignedItem { written_ms: 1, value: Some(value.into()) }
    }

    fn numbered(keys: usize) -> Items {
        (0..keys).map(|n| (format!("key-{n}").as_bytes().into(), item(&[7; 100]))).collect()
    }

    fn read_back(content: &Content, limits: (usize, usize)) -> Decoded<Content> {
        Content::assemble(content.top.clone(), |hash| content.blobs.get(hash).cloned(), limits)
    }

    fn items() -> impl Strategy<Value = Items> {
        let item = (0..1000u64, proptest::option::of(vec(any::<u8>(), 0..80))).prop_map(
            |(written_ms, value)| SignedItem { written_ms, value: value.map(Into::into) },
        );
        btree_map(vec(0..4u8, 1..6).prop_map(Arc::from), item, 0..200)
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(30),
            failure_persistence: None,
            cases: 64,
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_document_is_read_as_it_was_written(items in items()) {
            let content = Content::new(items.clone());
            let read = read_back(&content, NO_LIMITS).unwrap();
            prop_assert_eq!((read.items, read.blobs), (items, content.blobs));
        }

        #[test]
        fn exactly_the_keys_that_differ_have_changed(old in items(), new in items()) {
            let keys = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key));
            prop_assert_eq!(changed_keys(&old, &new), keys.cloned().collect::<BTreeSet<_>>());
        }

        #[test]
        fn random_bytes_are_refused_or_in_order(kind in 0..3u8, bytes in vec(0..4u8, 0..70)) {
            let top = Blob::new(&[&[kind], &bytes[..]].concat());
            if let Ok(content) = Content::assemble(top, |_| None, NO_LIMITS) {
                prop_assert!(kind == LEAF && content.items.keys().all(|key| !key.is_empty()));
            }
        }
    }

    #[test]
    fn a_new_key_changes_at_most_two_leaves_and_the_top() {
        let (old, mut items) = (Content::new(numbered(5000)), numbered(5000));
        items.insert(b"key-2500a"[..].into(), item(b"new"));
        let new = Content::new(items);
        assert!(old.blobs.len() > 100, "{} blobs", old.blobs.len());
        let added = new.blobs.keys().filter(|hash| !old.blobs.contains_key(*hash)).count();
        assert!((2..=3).contains(&added), "{added} new blobs");
    }

    #[test]
    fn a_document_with_a_missing_or_repeated_leaf_or_beyond_a_limit_is_refused() {
        let content = Content::new(numbered(200));
        let refused = |result: Decoded<Content>| result.map(drop).unwrap_err();
        assert!(read_back(&content, (200, content.bytes())).is_ok());
        let too_long = DecodeError::TooLong("document");
        assert_eq!(refused(read_back(&content, (199, usize::MAX))), too_long);
        assert_eq!(refused(read_back(&content, (200, content.bytes() - 1))), too_long);

        let first = content.top.children()[0];
        let others = |hash: &BlobHash| content.blobs.get(hash).filter(|_| *hash != first).cloned();
        let missing = Content::assemble(content.top.clone(), others, NO_LIMITS);
        assert_eq!(refused(missing), DecodeError::Truncated("document"));
        let twice = Blob::new(&[&[BRANCH], &first[..], &first[..]].concat());
        let repeated = Content::assemble(twice, |hash| content.blobs.get(hash).cloned(), NO_LIMITS);
        assert_eq!(refused(repeated), DecodeError::Invalid("order of keys"));
    }
}
