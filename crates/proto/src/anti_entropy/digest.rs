//! The messages of syncs by digest: fingerprints of member groups, version vectors with cursors for
//! entries, and the latest event of each sender.

use crate::base::id::NodeId;
use crate::limits::MEMBERS_MAX;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_id, put_u64, put_varint};
use crate::wire::frame::{kind, put_frame};

/// Number of buckets in a member digest: about eight members each, between 1 and 1,024 buckets.
pub fn buckets_for(members: usize) -> usize {
    (members / 8).next_power_of_two().clamp(1, 1024)
}

/// Asks for the members in buckets that differ, from `cursor` on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDigest {
    pub cursor: u64,
    /// One fingerprint for each bucket. A single fingerprint of 0 requests all members.
    pub fingerprints: Vec<u64>,
}

impl MemberDigest {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::MEMBER_DIGEST, |out| {
            put_varint(out, self.cursor);
            put_varint(out, self.fingerprints.len() as u64);
            for &fingerprint in &self.fingerprints {
                put_u64(out, fingerprint);
            }
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<MemberDigest> {
        let mut r = Reader::new(body);
        let cursor = r.varint("cursor")?;
        let n = r.count(1024, 8, "buckets")?;
        if !n.is_power_of_two() {
            return Err(DecodeError::Invalid("buckets"));
        }
        let fingerprints = (0..n).map(|_| r.u64("bucket fingerprint")).collect::<Decoded<_>>()?;
        Ok(MemberDigest { cursor, fingerprints })
    }
}

/// Ends a page of member records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembersEnd {
    /// The start of the next page; `None` after the last one.
    pub next: Option<u64>,
    /// The end of the member table at this time. Members that join later are after it.
    pub upto: u64,
    /// The buckets that differed, one bit each.
    pub differing: Vec<u8>,
}

impl MembersEnd {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::MEMBERS_END, |out| {
            put_varint(out, self.next.map_or(0, |n| n + 1));
            put_varint(out, self.upto);
            out.extend_from_slice(&self.differing);
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<MembersEnd> {
        let mut r = Reader::new(body);
        let next = r.varint("next page")?.checked_sub(1);
        let upto = r.varint("end of table")?;
        if r.rest().len() > 128 {
            return Err(DecodeError::TooLong("differing buckets"));
        }
        Ok(MembersEnd { next, upto, differing: r.rest().to_vec() })
    }

    pub fn differs(&self, bucket: usize) -> bool {
        self.differing.get(bucket / 8).is_some_and(|b| b & 1 << (bucket % 8) != 0)
    }
}

/// A node and a number: a prefix of its writes, or its latest event.
pub type Pairs = Vec<(NodeId, u64)>;

pub fn put_pairs(out: &mut Vec<u8>, pairs: &[(NodeId, u64)]) {
    put_varint(out, pairs.len() as u64);
    for &(id, n) in pairs {
        put_id(out, id);
        put_varint(out, n);
    }
}

fn read_pairs(r: &mut Reader<'_>, what: &'static str) -> Decoded<Pairs> {
    let n = r.count(MEMBERS_MAX, 17, what)?;
    (0..n).map(|_| Ok((r.id(what)?, r.seq(what)?))).collect()
}

/// Everything that a node has applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Vectors {
    pub entries: Pairs,
    pub events: Pairs,
}

impl Vectors {
    pub fn put(&self, out: &mut Vec<u8>) {
        self.put_as(kind::VECTOR, out);
    }

    /// The same body in another kind of frame.
    pub fn put_as(&self, kind: u8, out: &mut Vec<u8>) {
        put_frame(out, kind, |out| self.put_body(out));
    }

    fn put_body(&self, out: &mut Vec<u8>) {
        put_pairs(out, &self.entries);
        put_pairs(out, &self.events);
    }

    pub fn decode(body: &[u8]) -> Decoded<Vectors> {
        Vectors::read(&mut Reader::new(body))
    }

    fn read(r: &mut Reader<'_>) -> Decoded<Vectors> {
        Ok(Vectors { entries: read_pairs(r, "vector")?, events: read_pairs(r, "event heads")? })
    }
}

/// A place in the order in which one process of a peer has applied its entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncPosition {
    pub boot: u64,
    pub cursor: u64,
}

impl SyncPosition {
    pub const START: SyncPosition = SyncPosition { boot: 0, cursor: 0 };
}

/// Asks for missing entries and events, from a position of the peer's apply order on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeltaRequest {
    /// The process of the peer to which the cursor belongs. A new process starts from the
    /// beginning.
    pub boot: u64,
    pub cursor: u64,
    /// Whether to send all entries, even those that the vectors cover. Used after a fault.
    pub full: bool,
    pub have: Vectors,
}

impl DeltaRequest {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::DELTA_REQUEST, |out| {
            put_u64(out, self.boot);
            put_varint(out, self.cursor);
            out.push(u8::from(self.full));
            self.have.put_body(out);
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<DeltaRequest> {
        let mut r = Reader::new(body);
        Ok(DeltaRequest {
            boot: r.u64("boot")?,
            cursor: r.varint("cursor")?,
            full: r.u8("full")? != 0,
            have: Vectors::read(&mut r)?,
        })
    }
}

/// Whether a node has received the state of its cluster after joining.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InSync {
    #[default]
    Yes,
    /// It is still looking for a member that has it.
    NotYet,
    /// It has asked all known addresses, and no node there has it.
    NoMemberIs,
}

/// Ends a page of entries and events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeltaEnd {
    pub boot: u64,
    /// The position reached in the sender's apply order.
    pub cursor: u64,
    /// Only on the last page: everything that the sender had applied at `cursor`, and its state
    /// fingerprint.
    pub closed: Option<(Vectors, u64)>,
    /// Only sent on the last page.
    pub in_sync: InSync,
}

impl DeltaEnd {
    pub fn position(&self) -> SyncPosition {
        SyncPosition { boot: self.boot, cursor: self.cursor }
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::DELTA_END, |out| {
            put_u64(out, self.boot);
            put_varint(out, self.cursor);
            out.push(u8::from(self.closed.is_some()));
            if let Some((vectors, fingerprint)) = &self.closed {
                put_u64(out, *fingerprint);
                vectors.put_body(out);
                match self.in_sync {
                    InSync::Yes => {}
                    InSync::NotYet => out.push(1),
                    InSync::NoMemberIs => out.push(2),
                }
            }
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<DeltaEnd> {
        let mut r = Reader::new(body);
        let boot = r.u64("boot")?;
        let cursor = r.varint("cursor")?;
        let closed = match r.u8("closed")? {
            0 => None,
            _ => {
                let fingerprint = r.u64("state fingerprint")?;
                Some((Vectors::read(&mut r)?, fingerprint))
            }
        };
        let in_sync = match r.rest().first() {
            Some(1) if closed.is_some() => InSync::NotYet,
            Some(2) if closed.is_some() => InSync::NoMemberIs,
            _ => InSync::Yes,
        };
        Ok(DeltaEnd { boot, cursor, closed, in_sync })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::codec::SEQ_MAX;
    use proptest::prelude::*;

    fn pairs() -> impl Strategy<Value = Pairs> {
        proptest::collection::vec((any::<u128>().prop_map(NodeId::from_u128), 0..SEQ_MAX), 0..5)
    }

    fn body(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let mut out = Vec::new();
        write(&mut out);
        let mut r = Reader::new(&out);
        r.u8("kind").unwrap();
        r.bytes(usize::MAX, "body").unwrap().to_vec()
    }

    proptest! {
        #[test]
        fn deltas_round_trip(boot: u64, cursor: u64, full: bool, entries in pairs(), events in pairs(), fingerprint: u64) {
            let have = Vectors { entries, events };
            let request = DeltaRequest { boot, cursor, full, have: have.clone() };
            prop_assert_eq!(DeltaRequest::decode(&body(|o| request.put(o))), Ok(request));
            for in_sync in [InSync::Yes, InSync::NotYet, InSync::NoMemberIs] {
                let end = DeltaEnd { boot, cursor, closed: Some((have.clone(), fingerprint)), in_sync };
                prop_assert_eq!(DeltaEnd::decode(&body(|o| end.put(o))), Ok(end));
            }
            let end = DeltaEnd { boot, cursor, closed: None, in_sync: InSync::Yes };
            prop_assert_eq!(DeltaEnd::decode(&body(|o| end.put(o))), Ok(end));
        }

        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>) {
            let _ = MemberDigest::decode(&bytes);
            let _ = MembersEnd::decode(&bytes);
            let _ = Vectors::decode(&bytes);
            let _ = DeltaRequest::decode(&bytes);
            let _ = DeltaEnd::decode(&bytes);
        }
    }
}
