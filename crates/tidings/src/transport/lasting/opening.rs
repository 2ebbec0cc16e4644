//! The exchange with which a lasting stream begins. Both messages are packets with one frame, so
//! another cluster is noticed as usual.

use std::io::{self, ErrorKind};

use tidings_proto::NodeId;
use tidings_proto::base::hash::HashKey;
use tidings_proto::limits::NAME_BYTES_MAX;
use tidings_proto::wire::codec::{Decoded, Reader, put_bytes};
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::wire::packet;

pub(super) const OTHER_NODE: &str = "another node has its address";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Opening {
    pub(crate) protocol: u8,
    pub(crate) lane: u8,
    /// Gives the stream keys of its own, even if the challenge was used before.
    pub(crate) random: [u8; 16],
    /// The node that the client wants to reach. Another one may have its address by now. It is
    /// empty if any node will do.
    pub(crate) name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Accepted = 0,
    /// The node does not know the protocol or the lane.
    Unsupported = 1,
    /// The lane is full, or the node is starting or stopping.
    Busy = 2,
    OtherNode = 3,
    /// The lane needs a role that the certificate of the client lacks.
    LacksRole = 4,
}

impl Opening {
    pub(crate) fn encode(&self, cluster: &HashKey, me: NodeId) -> Vec<u8> {
        sealed(cluster, me, kind::OPEN_STREAM, |out| {
            out.extend_from_slice(&[self.protocol, self.lane]);
            out.extend_from_slice(&self.random);
            put_bytes(out, self.name.as_bytes());
        })
    }

    /// `None` for all other requests, which the core answers or counts.
    pub(crate) fn decode(request: &[u8], cluster: &HashKey) -> Option<Opening> {
        // This spares other requests a second checksum.
        if request.get(packet::HEADER_BYTES) != Some(&kind::OPEN_STREAM) {
            return None;
        }
        let (_, frames) = packet::open(request, cluster).ok()?;
        let (_, body) = Frames::new(frames).next()?.ok()?;
        Opening::read(&mut Reader::new(body)).ok()
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Opening> {
        Ok(Opening {
            protocol: from.u8("protocol")?,
            lane: from.u8("lane")?,
            random: from.id("random bytes")?.0,
            name: from.text(NAME_BYTES_MAX, "name")?.to_owned(),
        })
    }
}

impl Verdict {
    pub(crate) fn encode(self, cluster: &HashKey, me: NodeId) -> Vec<u8> {
        sealed(cluster, me, kind::STREAM_VERDICT, |out| out.push(self as u8))
    }

    /// Succeeds if the response accepts the stream.
    pub(crate) fn read(response: &[u8], cluster: &HashKey) -> io::Result<()> {
        let Ok((_, frames)) = packet::open(response, cluster) else {
            return Err(io::Error::other("a node of another cluster has its address"));
        };
        let verdict = match Frames::new(frames).next() {
            Some(Ok((kind::STREAM_VERDICT, [verdict, ..]))) => *verdict,
            _ => return Err(io::Error::other("it has not answered the opening of the stream")),
        };
        let is = |known: Verdict| verdict == known as u8;
        let (kind, text) = match verdict {
            _ if is(Verdict::Accepted) => return Ok(()),
            _ if is(Verdict::Unsupported) => {
                (ErrorKind::Unsupported, "its build lacks this feature")
            }
            _ if is(Verdict::Busy) => (ErrorKind::ResourceBusy, "it takes no further stream now"),
            _ if is(Verdict::OtherNode) => (ErrorKind::NotFound, OTHER_NODE),
            _ if is(Verdict::LacksRole) => {
                (ErrorKind::PermissionDenied, "the certificate of this node lacks the lane's role")
            }
            _ => (ErrorKind::Other, "it refuses the stream"),
        };
        Err(io::Error::new(kind, text))
    }
}

fn sealed(cluster: &HashKey, me: NodeId, kind: u8, body: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    let start = packet::begin(&mut out, cluster, me);
    put_frame(&mut out, kind, body);
    packet::seal(&mut out, start, cluster);
    out
}
