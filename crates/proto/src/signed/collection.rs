//! The two sets of documents. A node compares and fetches each by itself, so that the keys of
//! members can neither delay a revocation nor reach a release that would not read them.

use crate::dissemination::link::Parcel;
use crate::wire::codec::{DecodeError, Decoded};
use crate::wire::frame::{Frames, kind, put_frame};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Collection {
    /// What certificates vouch for. Only members that sign hold it.
    SignedState,
    /// One document for each run of a member that has keys of its own. All members hold it.
    MemberKeys,
}

impl Collection {
    /// Appends the one frame that `put` writes, as a frame of this collection.
    pub fn put(self, out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
        match self {
            Collection::SignedState => put(out),
            Collection::MemberKeys => put_frame(out, kind::MEMBER_KEYS, put),
        }
    }

    /// The collection of a frame, and the frame that was given to [`Collection::put`].
    pub fn open((frame, body): (u8, &[u8])) -> Decoded<(Collection, (u8, &[u8]))> {
        if frame != kind::MEMBER_KEYS {
            return Ok((Collection::SignedState, (frame, body)));
        }

        let inner = Frames::new(body).next().ok_or(DecodeError::Truncated("members' keys"))??;
        Ok((Collection::MemberKeys, inner))
    }

    /// The longest frame that still fits a datagram after [`Collection::put`].
    pub fn frame_room(self) -> usize {
        match self {
            Collection::SignedState => Parcel::FRAME_BYTES_MAX,
            Collection::MemberKeys => Parcel::FRAME_BYTES_MAX - ENVELOPE_BYTES,
        }
    }
}

/// The kind and the length of the outer frame.
const ENVELOPE_BYTES: usize = 3;
