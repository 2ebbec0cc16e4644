//! The frames of signed state, and the answers to a peer that pulls it.

use std::sync::Arc;

use crate::base::id::NodeId;
use crate::flow::SYNC_TIMEOUT;
use crate::flow::transfer::longest_time;
use crate::limits::{KEYSPACE_BYTES_MAX, NAME_BYTES_MAX, PAGE_BYTES};
use crate::membership::table::name_hash;
use crate::node::signed::SignedCx;
use crate::signed::collection::Collection;
use crate::signed::comparison::answer_spans;
use crate::signed::content::{Blob, BlobHash};
use crate::signed::inventory::{Statement, Thing};
use crate::signed::retained::Version;
use crate::signed::root::{ROOT_BYTES_MAX, SignedRoot};
use crate::signed::{SignedDocument, Subject};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_varint};
use crate::wire::frame::{Frames, kind, put_frame};

/// The hashes in one request. Further ones are not read.
pub(super) const BLOBS_ASKED_MAX: usize = 512;

/// Whether a request with this frame is for this component.
pub(crate) fn is_for_signed(question: u8) -> bool {
    matches!(question, kind::SIGNED_SPANS | kind::BLOB_REQUEST)
}

/// Appends a root, and the top of its tree if the frame stays within `room`.
pub(super) fn put_root(
    out: &mut Vec<u8>,
    SignedDocument { root, content }: &SignedDocument,
    room: usize,
) {
    put_frame(out, kind::SIGNED_ROOT, |out| {
        put_bytes(out, root.bytes());
        if root.bytes().len() + content.top_bytes() + 8 <= room {
            out.extend_from_slice(&content.top().bytes);
        }
    });
}

/// The same for a datagram.
pub(super) fn root_frame(document: &SignedDocument) -> Arc<[u8]> {
    let mut frame = Vec::new();
    let collection = document.root.collection();
    collection.put(&mut frame, |out| put_root(out, document, collection.frame_room()));
    frame.into()
}

pub(super) fn put_statement(out: &mut Vec<u8>, statement: &Statement) {
    put_frame(out, statement.kind, |out| out.extend_from_slice(&statement.bytes));
}

pub(super) fn read_root(
    collection: Collection,
    body: &[u8],
) -> Decoded<(SignedRoot, Option<&[u8]>)> {
    let mut r = Reader::new(body);
    let root = SignedRoot::decode_in(collection, r.bytes(ROOT_BYTES_MAX, "root")?)?;
    Ok((root, Some(r.rest()).filter(|top| !top.is_empty())))
}

pub(super) fn put_blob_request(out: &mut Vec<u8>, subject: &Subject, hashes: &[BlobHash]) {
    put_frame(out, kind::BLOB_REQUEST, |out| {
        put_bytes(out, subject.keyspace.as_bytes());
        put_bytes(out, subject.author.as_bytes());
        out.extend_from_slice(hashes.as_flattened());
    });
}

impl SignedCx<'_> {
    /// Answers a request, and returns how many things it has examined.
    pub(crate) fn serve(
        &mut self,
        sender: NodeId,
        body: &[u8],
        out: &mut Vec<u8>,
    ) -> Decoded<usize> {
        let inventory = &self.signed.inventory;
        let page = match Frames::new(body).flatten().find(|&(frame, _)| is_for_signed(frame)) {
            Some((kind::SIGNED_SPANS, spans)) => answer_spans(inventory, spans, out, put_thing)?,
            Some((_, request)) => return self.put_blobs(sender, request, out).map(|()| 1),
            None => return Err(DecodeError::Truncated("question")),
        };

        put_frame(out, kind::SIGNED_END, |out| {
            put_varint(out, page.next);
            out.push(u8::from(self.signed.is_synced()));
        });
        Ok(page.examined)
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
            let content = &version.content;
            let leaves_follow = hashes == [content.hash] && !content.children().is_empty();
            if sent < hashes.len() || sent == BLOBS_ASKED_MAX || leaves_follow {
                // This response and the next request may each take until their timeout.
                let longest = 2 * SYNC_TIMEOUT + longest_time(out.len());
                self.signed.retained.pin(fetcher, version, self.env.now.mono + longest);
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
    let mut blobs = hashes.iter().filter_map(|hash| version.content.blob(hash));
    while out.len() < BLOB_PAGE_BYTES
        && let Some(blob) = blobs.next()
    {
        put_frame(out, kind::BLOB, |out| out.extend_from_slice(&blob.bytes));
        sent += 1;
    }
    sent
}

/// The top that came with a root, if it is the one that was signed.
pub(super) fn checked_top(root: &SignedRoot, top: &[u8]) -> Option<Blob> {
    Some(Blob::new(top)).filter(|top| top.hash == root.hash)
}

/// A small document goes whole, because a request for its leaves would cost more.
fn put_thing(thing: &Thing, out: &mut Vec<u8>) {
    let document = match thing {
        Thing::Statement(statement) => return put_statement(out, statement),
        Thing::Document(document) => document,
    };

    put_root(out, document, INLINE_BYTES_MAX + ROOT_BYTES_MAX);
    if document.content.bytes() <= INLINE_BYTES_MAX {
        for leaf in document.content.blobs().skip(1) {
            put_frame(out, kind::BLOB, |out| out.extend_from_slice(&leaf.bytes));
        }
    }
}

const INLINE_BYTES_MAX: usize = 8 * 1024;
/// A long link idles for four round trips before each page, but a break loses a whole page.
const BLOB_PAGE_BYTES: usize = 2 * PAGE_BYTES;
