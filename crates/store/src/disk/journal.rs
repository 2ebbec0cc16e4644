//! The format of fjall's journals, and the seal that each of our commits adds.
//!
//! A batch is a header with its count and sequence number, its items, and a checksum of the items
//! alone. The seal is its last item, so it brings the sequence number under that checksum.

use std::ops::Range;

use tidings_proto::wire::record::{Appended, Bytes, Wire, record};
use xxhash_rust::xxh3::xxh3_64;

/// The key of the seal. The tables keep the latest one, as they do for any key.
pub(super) const SEAL: [u8; 4] = [0xFF, 0xFF, b's', 1];
pub(super) const SUFFIX: &str = ".jnl";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Seal {
    /// As in `Papers`.
    pub(super) mark: u64,
    pub(super) seqno: u64,
    /// The sequence number of the commit before this one. It may be 0 if that is in a table.
    pub(super) previous: u64,
    /// Whether `notes::TOTALS` counts. Release 0.5 keeps that note, but writes no such field.
    pub(super) keeps_totals: Appended<bool>,
}

/// A batch whose items have the right checksum.
pub(super) struct Batch<'a> {
    /// Its place in the file.
    pub(super) span: Range<usize>,
    /// What its header says.
    pub(super) seqno: u64,
    /// Releases before the seal wrote none.
    pub(super) seal: Option<Seal>,
    /// Whether its header agrees with its items.
    pub(super) is_consistent: bool,
    items: &'a [u8],
}

pub(super) struct Item<'a> {
    pub(super) key: &'a [u8],
    /// `None` deletes.
    pub(super) value: Option<&'a [u8]>,
    /// Only fjall writes such values, and only if a program has enabled that feature of it.
    pub(super) is_compressed: bool,
}

/// Replaces the content of `out` by one batch.
pub(super) fn encode(out: &mut Vec<u8>, changes: &[(Bytes, Option<Bytes>)], seal: Seal) {
    out.clear();
    out.push(START);
    out.extend((changes.len() as u32 + 1).to_le_bytes());
    out.extend(seal.seqno.to_le_bytes());
    changes.iter().for_each(|(key, value)| put_item(out, key, value.as_deref()));
    put_item(out, &SEAL, Some(&seal.encode()));
    let checksum = xxh3_64(&out[HEADER_BYTES..]);
    out.push(END);
    out.extend(checksum.to_le_bytes());
    out.extend(TRAILER);
}

/// All batches of a file, also those after damage.
pub(super) fn batches(file: &[u8]) -> Vec<Batch<'_>> {
    let (mut found, mut at, end) = (Vec::new(), 0, written_bytes(file));
    while at < end {
        let batch = batch_at(file, at);
        at = batch.as_ref().map_or(at + 1, |batch| batch.span.end);
        found.extend(batch);
    }
    found
}

/// The length without the zeros at the end, which were never written.
pub(super) fn written_bytes(file: &[u8]) -> usize {
    const ZEROS: [u8; 512] = [0; 512];
    let blank = file.rchunks_exact(ZEROS.len()).take_while(|chunk| **chunk == ZEROS).count();
    let rest = &file[..file.len() - blank * ZEROS.len()];
    rest.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1)
}

impl<'a> Batch<'a> {
    pub(super) fn items(&self) -> impl Iterator<Item = Item<'a>> + use<'a> {
        let mut rest = self.items;
        std::iter::from_fn(move || take_item(&mut rest))
    }
}

fn put_item(out: &mut Vec<u8>, key: &[u8], value: Option<&[u8]>) {
    let length = (value.map_or(0, <[u8]>::len) as u32).to_le_bytes();
    out.extend([ITEM, u8::from(value.is_none()), 0]);
    out.extend(KEYSPACE.to_le_bytes());
    out.extend((key.len() as u16).to_le_bytes());
    // Before and after compression.
    out.extend(length);
    out.extend(length);
    out.extend_from_slice(key);
    out.extend_from_slice(value.unwrap_or_default());
}

fn batch_at(file: &[u8], start: usize) -> Option<Batch<'_>> {
    let mut rest = file[start..].strip_prefix(&[START])?;
    let count = u32::from_le_bytes(take(&mut rest)?);
    let seqno = u64::from_le_bytes(take(&mut rest)?);
    let (body, mut counted, mut last) = (rest, 0_u64, None);
    while rest.first() == Some(&ITEM) {
        last = Some(take_item(&mut rest)?);
        counted += 1;
    }
    let (items, last) = (&body[..body.len() - rest.len()], last?);
    rest = rest.strip_prefix(&[END])?;
    let checksum = u64::from_le_bytes(take(&mut rest)?);
    rest = rest.strip_prefix(&TRAILER).filter(|_| checksum == xxh3_64(items))?;
    let seal = last.value.filter(|_| last.key == SEAL).and_then(|value| Seal::decode(value).ok());
    let is_consistent = counted == u64::from(count)
        && seqno < SEQNO_MAX
        && seal.is_none_or(|seal| seal.seqno == seqno);
    Some(Batch { span: start..file.len() - rest.len(), seqno, seal, is_consistent, items })
}

fn take_item<'a>(rest: &mut &'a [u8]) -> Option<Item<'a>> {
    let [ITEM, is_removal @ 0..=1, is_compressed @ 0..=1] = take(rest)? else { return None };
    let keyspace = u64::from_le_bytes(take(rest)?);
    let key_bytes = u16::from_le_bytes(take(rest)?);
    let _plain_bytes: [u8; 4] = take(rest)?;
    let value_bytes = u32::from_le_bytes(take(rest)?);
    let key = rest.split_off(..usize::from(key_bytes))?;
    let value = rest.split_off(..value_bytes as usize)?;
    let item =
        Item { key, value: (is_removal == 0).then_some(value), is_compressed: is_compressed == 1 };
    (keyspace == KEYSPACE && !key.is_empty()).then_some(item)
}

/// Takes bytes from the front.
pub(super) fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

record!(Seal { mark, seqno, previous, keeps_totals });

const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const TRAILER: [u8; 4] = *b"FJL\x03";
const HEADER_BYTES: usize = 13;
const KEYSPACE: u64 = 1;
/// No store commits so often, and fjall panics at the end of its numbers.
const SEQNO_MAX: u64 = 1 << 56;
