//! A frame is a kind, a length and that many bytes. Unknown kinds are skipped.

use super::codec::{Decoded, Reader, varint_len};

/// All kinds of frames. Numbers are never reused.
pub mod kind {
    // Messages in datagrams.
    pub const PING: u8 = 1;
    pub const ACK: u8 = 2;
    pub const PING_REQ: u8 = 3;
    pub const INDIRECT_ACK: u8 = 4;
    pub const NACK: u8 = 5;
    pub const NOT_ME: u8 = 6;
    /// Travels next to an ack.
    pub const COORDINATE: u8 = 7;
    pub const SHORT_PING: u8 = 8;
    /// Begin the packets of the broadcast tree.
    pub const HANDOVER: u8 = 9;
    pub const TREE_ACK: u8 = 10;
    pub const PULL: u8 = 14;
    pub const INTEREST: u8 = 15;
    pub const AGGREGATE: u8 = 12;
    pub const AGGREGATE_ANSWER: u8 = 13;
    // State updates, which any packet can carry.
    pub const MEMBER: u8 = 16;
    pub const ACCUSATION: u8 = 17;
    pub const ENTRY: u8 = 18;
    pub const ADVERT: u8 = 19;
    pub const EVENT: u8 = 20;
    pub const NAME_CLAIM: u8 = 21;
    pub const HEARTBEATS: u8 = 22;
    pub const VERDICT: u8 = 23;
    pub const REFUTATION: u8 = 24;
    pub const ENTRY_DELTA: u8 = 25;
    // 26 and 27 are retired.
    // Which members have applied a write.
    pub const ASK: u8 = 28;
    pub const ANSWER: u8 = 29;
    /// Describes the path on which the following update came.
    pub const TRAIL: u8 = 30;
    // Garbage collection of deletes.
    pub const GC_REQUEST: u8 = 58;
    pub const GC_RESPONSE: u8 = 59;
    pub const EPOCH: u8 = 60;
    pub const EPOCHS: u8 = 61;
    pub const APPLIED: u8 = 62;
    pub const RESYNC: u8 = 63;
    // Requests and responses on streams.
    pub const JOIN: u8 = 32;
    pub const JOIN_REFUSED: u8 = 33;
    pub const MEMBER_DIGEST: u8 = 34;
    pub const MEMBER_PUSH: u8 = 35;
    pub const MEMBERS_END: u8 = 36;
    pub const VECTOR_REQUEST: u8 = 37;
    pub const VECTOR: u8 = 38;
    pub const DELTA_REQUEST: u8 = 39;
    pub const DELTA_END: u8 = 40;
    pub const FETCH: u8 = 41;
    pub const COMPARE: u8 = 42;
    pub const COMPARED: u8 = 43;
    pub const EXCHANGE: u8 = 44;
    pub const SYMBOLS: u8 = 45;
    pub const EXCHANGED: u8 = 46;
    pub const TREE: u8 = 47;
    pub const FILTER: u8 = 48;
    /// Begin a lasting stream. The library handles them, not the core.
    pub const OPEN_STREAM: u8 = 49;
    pub const STREAM_VERDICT: u8 = 50;

    // Signed state. Only for members that sign.
    pub const SIGNED_ROOT: u8 = 51;
    pub const REVOCATION: u8 = 52;
    /// Travels next to a ping.
    pub const SIGNED_SUM: u8 = 53;
    // 54 is retired.
    pub const SIGNED_END: u8 = 55;
    pub const BLOB_REQUEST: u8 = 56;
    pub const BLOB: u8 = 57;
    pub const DELEGATION: u8 = 64;

    pub const ROLL_CALL: u8 = 65;
    pub const ROLL_ANSWER: u8 = 66;
    pub const ROLL_REQUEST: u8 = 67;
    pub const ROLL: u8 = 68;
    /// In a page of members: how long the following one has been gone.
    pub const GONE_FOR: u8 = 69;
    /// A write of the receiver that has lost against a concurrent one.
    pub const CONFLICT: u8 = 70;
    /// On a stream: all frames of the message, compressed.
    pub const COMPRESSED: u8 = 71;

    // A response that is too long for one message.
    pub const PIECE: u8 = 72;
    pub const PIECE_REQUEST: u8 = 73;

    // How far a member has delivered the sender's events, and
    // events that are too large for a datagram.
    pub const EVENT_CHECK: u8 = 80;
    pub const EVENT_HEAD: u8 = 81;
    pub const EVENT_PART: u8 = 82;

    /// The frames after a handover, packed.
    pub const BATCH: u8 = 83;
    /// Holds one frame about documents, which concerns the keys of members and not signed state.
    pub const MEMBER_KEYS: u8 = 84;
    /// In the response to a join, if any member has keys.
    pub const HAS_MEMBER_KEYS: u8 = 85;

    // Only for members that sign.
    pub const SIGNED_CHANGE: u8 = 74;
    pub const SIGNED_SPANS: u8 = 75;
    pub const SIGNED_SPLIT: u8 = 76;
    /// Follows `JOIN` if the joiner's data directory is never copied or restored.
    pub const UNIQUE_DATA_DIR: u8 = 77;
    pub const RANGES_REQUEST: u8 = 78;
    pub const RANGES_RESPONSE: u8 = 79;
    /// Restricts the following `DELTA_REQUEST` to the keyspaces with room of their own.
    pub const ESSENTIALS: u8 = 86;
    /// Asks what is left of the TTLs of some writes.
    pub const TTL_REQUEST: u8 = 87;
    pub const TTL_RESPONSE: u8 = 88;
    /// In the response to a join, if the sender has not joined yet.
    pub const STILL_JOINING: u8 = 89;
    /// Ends a request to join that a search has sent.
    pub const JOIN_TERMS: u8 = 90;
    /// The whole response of a synced member to a join that has asked only for that.
    pub const HAS_JOINED: u8 = 91;
    /// Follows the first page of members, for a node that asks which cluster runs here.
    pub const INTRODUCTION: u8 = 92;
}

/// Iterates over the frames of a body. Ends with an error at the first malformed frame.
pub struct Frames<'a> {
    reader: Reader<'a>,
}

impl<'a> Frames<'a> {
    pub fn new(body: &'a [u8]) -> Frames<'a> {
        Frames { reader: Reader::new(body) }
    }

    /// The frames that were not read yet.
    pub fn rest(&self) -> &'a [u8] {
        self.reader.rest()
    }

    #[inline(always)] // once for each update in a packet
    fn read(&mut self) -> Decoded<(u8, &'a [u8])> {
        let kind = self.reader.u8("frame kind")?;
        let body = self.reader.bytes(usize::MAX, "frame")?;
        Ok((kind, body))
    }
}

impl<'a> Iterator for Frames<'a> {
    type Item = Decoded<(u8, &'a [u8])>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.reader.is_empty() {
            return None;
        }
        let frame = self.read();
        if frame.is_err() {
            self.reader = Reader::new(&[]);
        }
        Some(frame)
    }
}

/// Appends a frame; `write` appends its body.
pub fn put_frame(out: &mut Vec<u8>, kind: u8, write: impl FnOnce(&mut Vec<u8>)) {
    out.push(kind);
    out.push(0);
    let start = out.len();
    write(out);
    let len = (out.len() - start) as u64;
    let extra = varint_len(len) - 1;
    if extra > 0 {
        // The length needs more than the one byte reserved for it: move the body.
        let end = out.len();
        out.resize(end + extra, 0);
        out.copy_within(start..end, start + extra);
    }
    let mut value = len;
    let (last, first) =
        out[start - 1..start + extra].split_last_mut().expect("a length has a byte");
    for byte in first {
        *byte = value as u8 & 0x7f | 0x80;
        value >>= 7;
    }
    *last = value as u8;
}

/// Whether a packet that begins with this frame is a probe or its answer. Some acks follow a
/// coordinate.
pub fn is_probe(frame: u8) -> bool {
    use kind::{ACK, COORDINATE, INDIRECT_ACK, NACK, NOT_ME, PING, PING_REQ, SHORT_PING};
    matches!(frame, PING | SHORT_PING | ACK | COORDINATE | PING_REQ | INDIRECT_ACK | NACK | NOT_ME)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn frames_round_trip(frames in proptest::collection::vec((any::<u8>(), proptest::collection::vec(any::<u8>(), 0..300)), 0..6)) {
            let mut out = Vec::new();
            for (kind, body) in &frames {
                put_frame(&mut out, *kind, |o| o.extend_from_slice(body));
            }
            let read: Vec<(u8, Vec<u8>)> =
                Frames::new(&out).map(|f| f.map(|(k, b)| (k, b.to_vec())).unwrap()).collect();
            prop_assert_eq!(read, frames);
        }

        #[test]
        fn decoding_random_bytes_terminates(bytes: Vec<u8>) {
            prop_assert!(Frames::new(&bytes).count() <= bytes.len());
        }
    }
}
