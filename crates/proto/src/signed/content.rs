//! The keys and values of a document, as a Merkle tree of *blobs*.
//!
//! A small document is one leaf. A larger one has a top that lists the hashes of its leaves. The keys
//! decide where a leaf ends, so a change leaves the other leaves as they are, and only its own leaf is
//! fetched. Each blob can be checked alone against the hash that names it. Versions share their leaves,
//! so a new one costs only those that have changed, and the top.
//!
//! A leaf keeps only its items, whose values readers share. It is encoded again for a peer or the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use xxhash_rust::xxh3::xxh3_64;

use crate::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use crate::trust::certificate::read_time;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_varint};

pub type BlobHash = [u8; 32];
pub type Blobs = BTreeMap<BlobHash, Arc<[u8]>>;
pub type Items = BTreeMap<Arc<[u8]>, SignedItem>;
/// What makes one version of another. `None` takes a key out, and leaves no delete in its place.
pub type Edits = BTreeMap<Arc<[u8]>, Option<SignedItem>>;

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
    /// That of the top.
    pub hash: BlobHash,
    /// The top, unless that is the only leaf.
    branch: Option<Blob>,
    /// In the order of their keys. Only the single leaf of an empty document has no items.
    leaves: Vec<Arc<Leaf>>,
    keys: usize,
    bytes: usize,
}

#[derive(Debug)]
struct Leaf {
    hash: BlobHash,
    bytes: usize,
    items: Vec<(Arc<[u8]>, SignedItem)>,
}

/// Cuts items into leaves.
struct Cutter {
    leaves: Vec<Arc<Leaf>>,
    /// The leaf that has not ended yet.
    items: Vec<(Arc<[u8]>, SignedItem)>,
    bytes: Vec<u8>,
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

impl SignedItem {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.written_ms);
        out.push(u8::from(self.value.is_some()));
        self.value.iter().for_each(|value| put_bytes(out, value));
    }

    pub(super) fn read(r: &mut Reader<'_>) -> Decoded<SignedItem> {
        let written_ms = read_time(r)?;
        let value = match r.u8("item flags")? {
            0 => None,
            _ => Some(r.bytes(VALUE_BYTES_MAX, "value")?.into()),
        };
        Ok(SignedItem { written_ms, value })
    }
}

impl Content {
    pub fn new(items: Items) -> Content {
        let mut cutter = Cutter::new();
        items.into_iter().for_each(|(key, item)| cutter.add(key, item));
        cutter.finish()
    }

    pub fn empty() -> &'static Content {
        static EMPTY: LazyLock<Content> = LazyLock::new(|| Content::new(Items::new()));
        &EMPTY
    }

    /// Reads the document under a top. It takes each leaf from `before`, or else from `blobs`, whose
    /// hashes were checked. The limits are the most keys and bytes.
    pub fn assemble(
        top: Blob,
        before: &Content,
        blobs: &Blobs,
        (keys_max, bytes_max): (usize, usize),
    ) -> Decoded<Content> {
        if top.children().is_empty() {
            return Ok(Content::of(None, vec![Leaf::read(top, keys_max)?]));
        }

        let known = BTreeMap::from_iter(before.leaves.iter().map(|leaf| (leaf.hash, leaf)));
        let mut leaves = Vec::<Arc<Leaf>>::new();
        let mut keys = 0;
        let mut bytes = top.bytes.len();
        for &hash in top.children() {
            let leaf = match (known.get(&hash), blobs.get(&hash).cloned()) {
                (Some(&leaf), _) => Arc::clone(leaf),
                (None, Some(bytes)) => Leaf::read(Blob { hash, bytes }, keys_max - keys)?,
                (None, None) => return Err(DecodeError::Truncated("document")),
            };

            keys += leaf.items.len();
            bytes += leaf.bytes;
            if keys > keys_max || bytes > bytes_max {
                return Err(DecodeError::TooLong("document"));
            }

            let last_key = leaves.last().map_or(&[][..], |leaf| leaf.last_key());
            if leaf.items.first().is_none_or(|(key, _)| **key <= *last_key) {
                return Err(DecodeError::Invalid("order of keys"));
            }
            leaves.push(leaf);
        }
        Ok(Content::of(Some(top), leaves))
    }

    /// The same tree that [`Content::new`] would make of the edited items.
    pub fn edited(&self, edits: &Edits) -> Content {
        let mut cutter = Cutter::new();
        let placed = edits.iter().map(|(key, edit)| (self.leaf_for(key), key, edit));
        let mut placed = placed.peekable();

        for (number, leaf) in self.leaves.iter().enumerate() {
            // A leaf that has lost its last key runs on into the next one.
            let is_cut_alike = cutter.items.is_empty();
            if is_cut_alike && placed.peek().is_none_or(|&(next, ..)| next != number) {
                cutter.leaves.push(Arc::clone(leaf));
                continue;
            }

            let mut items = Items::from_iter(leaf.items.iter().cloned());
            while let Some((_, key, edit)) = placed.next_if(|&(next, ..)| next == number) {
                match edit {
                    Some(item) => items.insert(Arc::clone(key), item.clone()),
                    None => items.remove(key),
                };
            }
            items.into_iter().for_each(|(key, item)| cutter.add(key, item));
        }
        cutter.finish()
    }

    /// Exactly the keys that have different items in the two versions.
    pub fn edits_since(&self, old: &Content) -> Edits {
        let mut before = old.leaves_not_in(self).flat_map(|leaf| &leaf.items).peekable();
        let mut edits = Vec::new();
        for (key, item) in self.leaves_not_in(old).flat_map(|leaf| &leaf.items) {
            while let Some((gone, _)) = before.next_if(|(other, _)| other < key) {
                edits.push((Arc::clone(gone), None));
            }
            if before.next_if(|(other, _)| other == key).is_none_or(|(_, was)| was != item) {
                edits.push((Arc::clone(key), Some(item.clone())));
            }
        }
        edits.extend(before.map(|(gone, _)| (Arc::clone(gone), None)));
        Edits::from_iter(edits)
    }

    pub fn get(&self, key: &[u8]) -> Option<&SignedItem> {
        self.iter_from(key).next().filter(|(found, _)| ***found == *key).map(|(_, item)| item)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Arc<[u8]>, &SignedItem)> {
        self.iter_from(&[])
    }

    /// The items whose key is not below `first`.
    pub fn iter_from<'a>(
        &'a self,
        first: &[u8],
    ) -> impl Iterator<Item = (&'a Arc<[u8]>, &'a SignedItem)> + use<'a> {
        let leaves = &self.leaves[self.leaf_for(first)..];
        let skipped = leaves[0].items.partition_point(|(key, _)| **key < *first);
        let later = leaves[1..].iter().flat_map(|leaf| &leaf.items);
        leaves[0].items[skipped..].iter().chain(later).map(|(key, item)| (key, item))
    }

    pub fn keys(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        self.iter().map(|(key, _)| key)
    }

    pub fn key_count(&self) -> usize {
        self.keys
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// About how much memory it takes.
    pub fn memory_bytes(&self) -> usize {
        self.bytes + self.keys * ITEM_OVERHEAD_BYTES
    }

    pub fn top(&self) -> Blob {
        self.branch.clone().unwrap_or_else(|| self.leaves[0].blob())
    }

    pub fn top_bytes(&self) -> usize {
        self.branch.as_ref().map_or(self.bytes, |top| top.bytes.len())
    }

    /// The hashes of the leaves below the top. There are none if the top is the only leaf.
    pub fn children(&self) -> &[BlobHash] {
        self.branch.as_ref().map_or(&[], Blob::children)
    }

    /// The top, and then the leaves below it.
    pub fn blobs(&self) -> impl Iterator<Item = Blob> {
        self.branch.iter().cloned().chain(self.leaves.iter().map(|leaf| leaf.blob()))
    }

    /// The hashes of [`Content::blobs`].
    pub fn hashes(&self) -> impl Iterator<Item = &BlobHash> {
        std::iter::once(&self.hash).chain(self.children())
    }

    pub fn blob(&self, hash: &BlobHash) -> Option<Blob> {
        if *hash == self.hash {
            return Some(self.top());
        }
        let number = self.children().iter().position(|child| child == hash)?;
        Some(self.leaves[number].blob())
    }

    pub fn blobs_not_in<'a>(&'a self, other: &'a Content) -> impl Iterator<Item = Blob> {
        let leaves = self.leaves_not_in(other).map(|leaf| leaf.blob());
        leaves.chain(self.branch_not_in(other).cloned())
    }

    /// The bytes of [`Content::blobs_not_in`].
    pub fn bytes_not_in(&self, other: &Content) -> usize {
        let leaves = self.leaves_not_in(other).map(|leaf| leaf.bytes);
        leaves.chain(self.branch_not_in(other).map(|top| top.bytes.len())).sum()
    }

    fn branch_not_in(&self, other: &Content) -> Option<&Blob> {
        self.branch.as_ref().filter(|top| top.hash != other.hash)
    }

    fn leaves_not_in<'a>(&'a self, other: &'a Content) -> impl Iterator<Item = &'a Arc<Leaf>> {
        let is_shared = |(own, other): &(&Arc<Leaf>, &Arc<Leaf>)| Arc::ptr_eq(own, other);
        let front = self.leaves.iter().zip(&other.leaves).take_while(is_shared).count();
        let own = &self.leaves[front..];
        let others = &other.leaves[front..];
        let back = own.iter().rev().zip(others.iter().rev()).take_while(is_shared).count();

        let known = BTreeSet::from_iter(others.iter().rev().skip(back).map(|leaf| &leaf.hash));
        own[..own.len() - back].iter().filter(move |leaf| !known.contains(&leaf.hash))
    }

    /// The number of the leaf that has this key, or would get it.
    fn leaf_for(&self, key: &[u8]) -> usize {
        self.leaves.partition_point(|leaf| leaf.last_key() < key).min(self.leaves.len() - 1)
    }

    fn of(branch: Option<Blob>, mut leaves: Vec<Arc<Leaf>>) -> Content {
        let listed = branch.as_ref().map_or(1, |top| top.children().len());
        assert_eq!(leaves.len(), listed, "a top lists its leaves, or is one");
        leaves.shrink_to_fit();

        let hash = branch.as_ref().map_or(leaves[0].hash, |top| top.hash);
        let keys = leaves.iter().map(|leaf| leaf.items.len()).sum();
        let above = branch.iter().map(|top| top.bytes.len());
        let bytes = above.chain(leaves.iter().map(|leaf| leaf.bytes)).sum();
        Content { hash, branch, leaves, keys, bytes }
    }
}

impl Leaf {
    fn read(blob: Blob, keys_max: usize) -> Decoded<Arc<Leaf>> {
        let body = blob.bytes.strip_prefix(&[LEAF]).ok_or(DecodeError::Invalid("leaf"))?;
        let mut r = Reader::new(body);
        let mut leaf = Leaf { hash: blob.hash, bytes: blob.bytes.len(), items: Vec::new() };
        while !r.is_empty() {
            let key = r.bytes(KEY_BYTES_MAX, "key")?;
            if key <= leaf.last_key() {
                return Err(DecodeError::Invalid("order of keys"));
            }
            if leaf.items.len() == keys_max {
                return Err(DecodeError::TooLong("document"));
            }
            leaf.items.push((key.into(), SignedItem::read(&mut r)?));
        }

        // With any other encoding, this node could not pass on what was signed.
        if *leaf.encode() != *blob.bytes {
            return Err(DecodeError::Invalid("leaf"));
        }

        leaf.items.shrink_to_fit();
        Ok(Arc::new(leaf))
    }

    fn blob(&self) -> Blob {
        Blob { hash: self.hash, bytes: self.encode().into() }
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes);
        out.push(LEAF);
        self.items.iter().for_each(|(key, item)| put_item(&mut out, key, item));
        out
    }

    fn last_key(&self) -> &[u8] {
        self.items.last().map_or(&[], |(key, _)| key)
    }
}

impl Cutter {
    fn new() -> Cutter {
        Cutter { leaves: Vec::new(), items: Vec::new(), bytes: vec![LEAF] }
    }

    fn add(&mut self, key: Arc<[u8]>, item: SignedItem) {
        put_item(&mut self.bytes, &key, &item);

        let is_boundary = self.bytes.len() >= LEAF_BYTES_MIN && xxh3_64(&key).is_multiple_of(32);
        self.items.push((key, item));
        if is_boundary || self.bytes.len() >= LEAF_BYTES_FULL {
            self.end_leaf();
        }
    }

    fn end_leaf(&mut self) {
        let mut items = std::mem::take(&mut self.items);
        items.shrink_to_fit();
        let hash = *blake3::hash(&self.bytes).as_bytes();
        self.leaves.push(Arc::new(Leaf { hash, bytes: self.bytes.len(), items }));
        self.bytes.truncate(1);
    }

    fn finish(mut self) -> Content {
        if !self.items.is_empty() || self.leaves.is_empty() {
            self.end_leaf();
        }
        if self.leaves.len() == 1 {
            return Content::of(None, self.leaves);
        }

        let mut top = vec![BRANCH];
        self.leaves.iter().for_each(|leaf| top.extend_from_slice(&leaf.hash));
        Content::of(Some(Blob::new(&top)), self.leaves)
    }
}

fn put_item(out: &mut Vec<u8>, key: &[u8], item: &SignedItem) {
    put_bytes(out, key);
    item.put(out);
}

/// The place of an item in its leaf, and its two allocations.
const ITEM_OVERHEAD_BYTES: usize = 100;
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

    fn blobs_of(content: &Content) -> Blobs {
        content.blobs().map(|blob| (blob.hash, blob.bytes)).collect()
    }

    fn read_back(content: &Content, limits: (usize, usize)) -> Decoded<Content> {
        Content::assemble(content.top(), Content::empty(), &blobs_of(content), limits)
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
            prop_assert!(read.iter().eq(&items));
            prop_assert_eq!(blobs_of(&read), blobs_of(&content));
        }

        #[test]
        fn exactly_the_keys_that_differ_have_changed(old in items(), new in items()) {
            let keys = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key));
            let edits = Edits::from_iter(keys.map(|key| (key.clone(), new.get(key).cloned())));
            prop_assert_eq!(Content::new(new).edits_since(&Content::new(old)), edits);
        }

        #[test]
        fn an_edited_document_is_the_one_that_its_items_make(
            mut items in items(),
            added in items(),
            spacing in 1..40usize,
        ) {
            let old = Content::new(items.clone());
            let removed = old.keys().step_by(spacing).map(|key| (key.clone(), None));
            let added = added.into_iter().step_by(spacing).map(|(key, item)| (key, Some(item)));
            let edits = Edits::from_iter(removed.chain(added));
            items.retain(|key, _| !edits.contains_key(key));
            items.extend(edits.clone().into_iter().filter_map(|(key, edit)| Some((key, edit?))));

            let new = old.edited(&edits);
            prop_assert!(edits.iter().all(|(key, edit)| new.get(key) == edit.as_ref()));
            prop_assert_eq!(blobs_of(&new), blobs_of(&Content::new(items)));
            prop_assert_eq!(new.edited(&old.edits_since(&new)).hash, old.hash);
        }

        #[test]
        fn random_bytes_are_refused_or_in_order(kind in 0..3u8, bytes in vec(0..4u8, 0..70)) {
            let top = Blob::new(&[&[kind], &bytes[..]].concat());
            if let Ok(content) = Content::assemble(top, Content::empty(), &Blobs::new(), NO_LIMITS) {
                prop_assert!(kind == LEAF && content.keys().all(|key| !key.is_empty()));
            }
        }
    }

    #[test]
    fn a_leaf_is_taken_only_if_it_can_be_passed_on_unchanged() {
        let read = |bytes: &[u8]| {
            let read =
                Content::assemble(Blob::new(bytes), Content::empty(), &Blobs::new(), NO_LIMITS);
            read.map(|content| content.top().bytes.to_vec())
        };
        let usual = [LEAF, 1, b'k', 7, 1, 1, b'v'];
        assert_eq!(read(&usual), Ok(usual.to_vec()));
        assert_eq!(read(&[LEAF, 1, b'k', 7, 2, 1, b'v']), Err(DecodeError::Invalid("leaf")));
        assert!(read(&[LEAF, 1, b'k', 0x87, 0, 1, 1, b'v']).is_err());
    }

    #[test]
    fn a_new_key_changes_at_most_two_leaves_and_the_top() {
        let old = Content::new(numbered(5000));
        let new = old.edited(&Edits::from([(b"key-2500a"[..].into(), Some(item(b"new")))]));
        let rebuilt = new.leaves.iter().filter(|leaf| Arc::strong_count(leaf) == 1).count();
        assert!(old.leaves.len() > 100 && rebuilt <= 2, "{rebuilt} leaves are not shared");

        let added = new.blobs_not_in(&old).count();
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

        let first = content.children()[0];
        let mut others = blobs_of(&content);
        others.remove(&first);
        let missing = Content::assemble(content.top(), Content::empty(), &others, NO_LIMITS);
        assert_eq!(refused(missing), DecodeError::Truncated("document"));
        let twice = Blob::new(&[&[BRANCH], &first[..], &first[..]].concat());
        let repeated = Content::assemble(twice, &content, &others, NO_LIMITS);
        assert_eq!(refused(repeated), DecodeError::Invalid("order of keys"));
    }
}
