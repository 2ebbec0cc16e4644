//! Compares with members before version 5 of the protocol. The asker sends the sums of buckets, and
//! gets everything in those that differ.

use crate::limits::SIGNED_PAGE_BYTES;
use crate::membership::table::name_hash;
use crate::node::signed::answering::{INLINE_BYTES_MAX, put_root, put_statement};
use crate::signed::comparison::{PAGE_ITEMS_MAX, SignedPage};
use crate::signed::inventory::{Extent, Inventory, Span, Thing};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_u64, put_varint};
use crate::wire::frame::{kind, put_frame};

/// Asks from a position of the peer's list on.
pub(super) fn put_digest(own: &Inventory, cursor: u64, out: &mut Vec<u8>) {
    let count = (own.count() / 8).next_power_of_two().min(BUCKETS_MAX);
    put_frame(out, kind::SIGNED_DIGEST, |out| {
        put_varint(out, cursor);
        bucket_sums(own, count).into_iter().for_each(|sum| put_u64(out, sum));
    });
}

pub(super) fn answer_digest(
    own: &Inventory,
    digest: &[u8],
    out: &mut Vec<u8>,
) -> Decoded<SignedPage> {
    let mut r = Reader::new(digest);
    let cursor = r.varint("position")?;
    let theirs = r.rest().as_chunks::<8>().0;
    if !(1..=BUCKETS_MAX).contains(&theirs.len()) {
        return Err(DecodeError::Invalid("buckets"));
    }

    let ours = bucket_sums(own, theirs.len());
    let differing = all_of(own).filter(|&(place, _, thing)| {
        let bucket = bucket_of(thing, ours.len());
        place >= cursor && ours[bucket] != u64::from_le_bytes(theirs[bucket])
    });

    let examined = own.count();
    for (sent, (place, _, thing)) in differing.enumerate() {
        if out.len() >= SIGNED_PAGE_BYTES || sent == PAGE_ITEMS_MAX {
            return Ok(SignedPage { next: place, examined });
        }
        match thing {
            Thing::Statement(statement) => put_statement(out, statement),
            Thing::Document(document) => put_root(out, document, INLINE_BYTES_MAX),
        }
    }
    Ok(SignedPage { next: 0, examined })
}

fn all_of(own: &Inventory) -> impl Iterator<Item = (u64, u64, &Thing)> {
    own.things(Span::STATEMENTS, Extent::All).chain(own.things(Span::DOCUMENTS, Extent::All))
}

fn bucket_sums(own: &Inventory, count: usize) -> Vec<u64> {
    let mut sums = vec![0u64; count];
    for (_, print, thing) in all_of(own) {
        let sum = &mut sums[bucket_of(thing, count)];
        *sum = sum.wrapping_add(print);
    }
    sums
}

fn bucket_of(thing: &Thing, count: usize) -> usize {
    let name = match thing {
        Thing::Statement(statement) => statement.name_hash,
        Thing::Document(document) => name_hash(&document.root.subject.author),
    };
    (name % count as u64) as usize
}

const BUCKETS_MAX: usize = 1024;
