//! The frames of signed state, and the answers to a peer that pulls it.

use std::sync::Arc;

use crate::base::id::NodeId;
use crate::flow::SYNC_TIMEOUT;
use crate::limits::{KEYSPACE_BYTES_MAX, NAME_BYTES_MAX, PAGE_BYTES, SIGNED_PAGE_BYTES};
use crate::membership::table::name_hash;
use crate::node::signed::SignedCx;
use crate::node::signed::holding::Statement;
use crate::signed::content::{Blob, BlobHash};
use crate::signed::retained::Version;
use crate::signed::root::{ROOT_BYTES_MAX, SignedRoot};
use crate::signed::{SignedDocument, Subject};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_u64, put_varint};
use crate::wire::frame::{Frames, kind, put_frame};

/// The hashes in one request. Further ones are not read.
pub(super) const BLOBS_ASKED_MAX: usize = 512;

/// Whether a request with this frame is for this component.
pub(crate) fn is_for_signed(question: u8) -> bool {
    matches!(question, kind::SIGNED_DIGEST | kind::BLOB_REQUEST)
}

/// Appends a root, and the top of its tree if the frame stays within `room`.
pub(super) fn put_root(
    out: &mut Vec<u8>,
    SignedDocument { root, content }: &SignedDocument,
    room: usize,
) {
    put_frame(out, kind::SIGNED_ROOT, |out| {
        put_bytes(out, root.bytes());
        if root.bytes().len() + content.top.bytes.len() + 8 <= room {
            out.extend_from_slice(&content.top.bytes);
        }
    });
}

pub(super) fn read_root(body: &[u8]) -> Decoded<(Arc<SignedRoot>, Option<&[u8]>)> {
    let mut r = Reader::new(body);
    let root = SignedRoot::decode(r.bytes(ROOT_BYTES_MAX, "root")?)?;
    Ok((Arc::new(root), Some(r.rest()).filter(|top| !top.is_empty())))
}

pub(super) fn put_blob_request(out: &mut Vec<u8>, subject: &Subject, hashes: &[BlobHash]) {
    put_frame(out, kind::BLOB_REQUEST, |out| {
        put_bytes(out, subject.keyspace.as_bytes());
        put_bytes(out, subject.author.as_bytes());
        out.extend_from_slice(hashes.as_flattened());
    });
}

impl SignedCx<'_> {
    /// Asks for all that a peer has in the buckets that differ, from a position of its list on.
    pub(super) fn put_digest(&mut self, cursor: u64) {
        let count = (self.signed.documents.len() / 8).next_power_of_two().min(BUCKETS_MAX);
        let sums = self.bucket_sums(count);
        put_frame(&mut self.env.out.bytes, kind::SIGNED_DIGEST, |out| {
            put_varint(out, cursor);
            sums.into_iter().for_each(|sum| put_u64(out, sum));
        });
    }

    fn bucket_sums(&self, count: usize) -> Vec<u64> {
        let mut sums = vec![0u64; count];
        let statements = Statement::all(&self.guard().verifier).map(|it| (it.name, it.print()));
        let roots =
            self.signed.passed_on().map(|it| (&*it.root.subject.author, it.root.print as u64));
        for (name, print) in statements.chain(roots) {
            let sum = &mut sums[bucket_of(name, count)];
            *sum = sum.wrapping_add(print);
        }
        sums
    }

    /// Answers a request, and returns how many things it has examined.
    pub(crate) fn serve(
        &mut self,
        sender: NodeId,
        body: &[u8],
        out: &mut Vec<u8>,
    ) -> Decoded<usize> {
        for frame in Frames::new(body) {
            match frame? {
                (kind::SIGNED_DIGEST, body) => self.put_page(body, out)?,
                (kind::BLOB_REQUEST, body) => return self.put_blobs(sender, body, out).map(|()| 1),
                _ => {}
            }
        }
        Ok(self.signed.documents.len())
    }

    fn put_page(&self, digest: &[u8], out: &mut Vec<u8>) -> Decoded<()> {
        let mut r = Reader::new(digest);
        let (cursor, theirs) = (r.varint("position")?, r.rest().as_chunks::<8>().0);
        if !(1..=BUCKETS_MAX).contains(&theirs.len()) {
            return Err(DecodeError::Invalid("buckets"));
        }
        let ours = self.bucket_sums(theirs.len());
        let differs = |name: &str| {
            let bucket = bucket_of(name, ours.len());
            ours[bucket] != u64::from_le_bytes(theirs[bucket])
        };
        // Statements come first, because they decide which documents the peer takes.
        let statements = Statement::all(&self.guard().verifier).map(|it| (Some(it), None));
        let all = statements.chain(self.signed.passed_on().map(|it| (None, Some(it))));
        let (mut next, mut sent) = (0, 0);
        for (at, (statement, document)) in (0..).zip(all).filter(|(at, _)| *at >= cursor) {
            if out.len() >= SIGNED_PAGE_BYTES || sent == PAGE_ITEMS_MAX {
                next = at;
                break;
            }
            let before = out.len();
            statement.filter(|it| differs(it.name)).inspect(|it| it.put(out));
            let document = document.filter(|it| differs(&it.root.subject.author));
            document.inspect(|document| put_root(out, document, INLINE_BYTES_MAX));
            sent += usize::from(out.len() > before);
        }
        put_frame(out, kind::SIGNED_END, |out| {
            put_varint(out, next);
            out.push(u8::from(self.signed.is_synced()));
        });
        Ok(())
    }

    /// Answers from one version, and keeps that version if the peer will ask for more of it. If the
    /// requested one is gone, the answer has the present root, which the peer then fetches instead.
    fn put_blobs(&mut self, sender: NodeId, request: &[u8], out: &mut Vec<u8>) -> Decoded<()> {
        let mut r = Reader::new(request);
        let keyspace = r.text(KEYSPACE_BYTES_MAX, "keyspace")?;
        let subject = Subject::of(keyspace, r.text(NAME_BYTES_MAX, "author")?);
        let hashes = r.rest().as_chunks::<32>().0;
        let hashes = &hashes[..hashes.len().min(BLOBS_ASKED_MAX)];

        let slot = self.swim.slot_of(sender);
        let fetcher = slot.map(|slot| name_hash(&self.swim.table().facts(slot).name));
        let pinned = self.signed.retained.unpin(fetcher, &subject, hashes);

        let mut version = pinned.or_else(|| self.version_with(&subject, hashes));
        if version.is_none()
            && let Some(present) = self.signed.document(&subject)
        {
            put_root(out, present, INLINE_BYTES_MAX);
            version = Some(Version::of(present));
        }

        if let Some(version) = version {
            let sent = put_page_of_blobs(out, &version, hashes);
            let leaves_follow = hashes == [version.top] && version.blobs.len() > 1;
            if sent < hashes.len() || sent == BLOBS_ASKED_MAX || leaves_follow {
                // This response and the next request may each take until their timeout.
                self.signed.retained.pin(fetcher, version, self.env.now.mono + 2 * SYNC_TIMEOUT);
            }
        }

        put_frame(out, kind::SIGNED_END, |out| put_varint(out, 0));
        Ok(())
    }

    fn version_with(&self, subject: &Subject, hashes: &[BlobHash]) -> Option<Version> {
        let held = [self.signed.revoked.documents.get(subject), self.signed.document(subject)];
        let mut held = held.into_iter().flatten().map(Version::of);
        let found = held.find(|version| version.has_all(hashes));
        found.or_else(|| self.signed.retained.find(subject, hashes))
    }
}

/// Returns how many of the blobs it has appended.
fn put_page_of_blobs(out: &mut Vec<u8>, version: &Version, hashes: &[BlobHash]) -> usize {
    let mut sent = 0;
    for blob in hashes.iter().filter_map(|hash| version.blobs.get(hash)) {
        if out.len() >= PAGE_BYTES {
            break;
        }
        put_frame(out, kind::BLOB, |out| out.extend_from_slice(blob));
        sent += 1;
    }
    sent
}

/// The top that came with a root, if it is the one that was signed.
pub(super) fn checked_top(root: &SignedRoot, top: &[u8]) -> Option<Blob> {
    Some(Blob::new(top)).filter(|top| top.hash == root.hash)
}

fn bucket_of(name: &str, count: usize) -> usize {
    (name_hash(name) % count as u64) as usize
}

const BUCKETS_MAX: usize = 1024;
/// A peer checks the signatures of this many within one input.
pub(super) const PAGE_ITEMS_MAX: usize = 256;
const INLINE_BYTES_MAX: usize = 8 * 1024;
