//! Lets hosts withhold the signed documents of others. They probe, acknowledge and answer as usual,
//! so their peers see no reason to go around them.

use std::sync::Arc;

use tidings_proto::base::hash::HashKey;
use tidings_proto::limits::{KEYSPACE_BYTES_MAX, NAME_BYTES_MAX, STREAM_BYTES_MAX};
use tidings_proto::signed::root::{ROOT_BYTES_MAX, SignedRoot};
use tidings_proto::wire::codec::{Decoded, Reader};
use tidings_proto::wire::compression::{compress_frames, plain_frames};
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::wire::packet::{self, HEADER_BYTES};

use crate::world::World;

impl World {
    /// Sets whether the processes of a host pass on no document but their own.
    pub fn set_withholding(&mut self, host: usize, withholds: bool) {
        self.hosts[host].withholds = withholds;
    }

    /// The frames that all hosts have withheld so far.
    pub fn frames_withheld(&self) -> u64 {
        self.frames_withheld
    }

    /// What a host lets out of a datagram, or of its answer to a request.
    pub(crate) fn withhold(
        &mut self,
        host: usize,
        packet: Arc<[u8]>,
        request: Option<&[u8]>,
    ) -> Arc<[u8]> {
        if !self.hosts[host].withholds {
            return packet;
        }

        let name = self.name(host);
        let has_own_blobs = request.is_some_and(|request| asks_for_blobs_of(request, name));
        let (header, body) = packet.split_at(HEADER_BYTES);
        let frames = plain_frames(body, STREAM_BYTES_MAX).expect(WELL_FORMED);

        let mut kept = header.to_vec();
        let mut withheld = 0;
        for frame in Frames::new(&frames) {
            let (frame, content) = frame.expect(WELL_FORMED);
            let is_foreign = match frame {
                kind::SIGNED_ROOT | kind::SIGNED_CHANGE => {
                    root_in(content).expect(WELL_FORMED).certificate().name() != name
                }
                kind::BLOB => !has_own_blobs,
                _ => false,
            };
            match is_foreign {
                true => withheld += 1,
                false => put_frame(&mut kept, frame, |out| out.extend_from_slice(content)),
            }
        }

        if body.first() == Some(&kind::COMPRESSED) {
            compress_frames(&mut kept, HEADER_BYTES);
        }
        packet::seal(&mut kept, 0, &HashKey::for_cluster(self.cluster(host)));
        self.frames_withheld += withheld;
        kept.into()
    }
}

fn root_in(frame: &[u8]) -> Decoded<SignedRoot> {
    SignedRoot::decode(Reader::new(frame).bytes(ROOT_BYTES_MAX, "root")?)
}

fn asks_for_blobs_of(request: &[u8], author: &str) -> bool {
    let names_author = |content| {
        let mut reader = Reader::new(content);
        reader.text(KEYSPACE_BYTES_MAX, "keyspace").is_ok()
            && reader.text(NAME_BYTES_MAX, "author").is_ok_and(|name| name == author)
    };
    let mut frames = Frames::new(&request[HEADER_BYTES..]).flatten();
    frames.any(|(frame, content)| frame == kind::BLOB_REQUEST && names_author(content))
}

const WELL_FORMED: &str = "a node sends well-formed packets";
