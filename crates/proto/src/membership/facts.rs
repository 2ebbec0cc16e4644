//! The facts about a member (identity, name, address, tags): their encoding, and shared storage in
//! one process.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use crate::base::clocks::Hlc;
use crate::base::hash::content_address;
use crate::base::id::NodeId;
pub use crate::limits::PROTOCOL;
use crate::limits::{
    FACTS_BYTES_MAX, LONG_FACTS_BYTES_MAX, LONG_TAGS_MAX, NAME_BYTES_MAX, TAGS_MAX,
};
use crate::membership::table::name_hash;
use crate::trust::proof::RecordProof;
use crate::trust::verifier::Verifier;
use crate::trust::{Flaw, Trust, is_bound};
use crate::wire::codec::{
    DecodeError, Decoded, Reader, put_addr, put_bytes, put_id, put_u64, put_varint,
};

/// The facts of one member. They rarely change, so all nodes of a process share one decoded copy.
#[derive(Clone, Debug, PartialEq)]
pub struct Facts {
    /// The bytes that the member itself encoded. They are forwarded unchanged, including fields of
    /// later versions.
    pub bytes: Box<[u8]>,
    /// Content address of `bytes`, which stands for them in fingerprints.
    pub content: u128,
    pub id: NodeId,
    pub name: Box<str>,
    pub addr: SocketAddr,
    /// A random number for each process start. It distinguishes two processes with the same
    /// identity.
    pub boot: u64,
    /// When the cluster accepted this identity. If two members claim a name, the one accepted
    /// earlier keeps it.
    pub accepted: Hlc,
    /// The previous identity that this one replaces. That identity is retired.
    pub replaces: Option<NodeId>,
    pub tags: BTreeMap<Box<str>, Box<str>>,
    /// The newest version of the protocol that the member understands.
    pub protocol: u8,
    /// Orders the members in the broadcast tree: by zone, and then by identity.
    pub place: u64,
    /// The certificate and the signature of a member that signs. They may be wrong.
    pub proof: Option<Arc<RecordProof>>,
}

/// The bits of [`Facts::place`] that stand for the zone.
pub const ZONE_OF_PLACE: u64 = !0 << 40;

/// The lowest bit of the flags. The other bits hold the version of the protocol minus 1.
const HAS_REPLACES: u8 = 1;

/// How large the facts of a member may be, without its status tags and with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordRoom {
    Short,
    Long,
}

impl RecordRoom {
    pub(crate) fn holds(self, bytes: usize, tags: usize) -> bool {
        match self {
            RecordRoom::Short => bytes <= FACTS_BYTES_MAX && tags <= TAGS_MAX,
            RecordRoom::Long => bytes <= LONG_FACTS_BYTES_MAX && tags <= LONG_TAGS_MAX,
        }
    }

    pub(crate) fn fits(self, facts: &Facts) -> bool {
        self.holds(facts.bytes.len(), facts.tags.len())
    }
}

impl Facts {
    /// Encodes the facts and decodes the result, so this node keeps exactly what peers will see.
    pub fn new(
        id: NodeId,
        name: &str,
        addr: SocketAddr,
        boot: u64,
        accepted: Hlc,
        replaces: Option<NodeId>,
        tags: &BTreeMap<Box<str>, Box<str>>,
    ) -> Decoded<Facts> {
        Facts::of_version(PROTOCOL, id, name, addr, boot, accepted, replaces, tags)
    }

    /// The same for a node that announces another version of the protocol.
    pub fn of_version(
        protocol: u8,
        id: NodeId,
        name: &str,
        addr: SocketAddr,
        boot: u64,
        accepted: Hlc,
        replaces: Option<NodeId>,
        tags: &BTreeMap<Box<str>, Box<str>>,
    ) -> Decoded<Facts> {
        let mut out = Vec::with_capacity(64);
        put_id(&mut out, id);
        put_bytes(&mut out, name.as_bytes());
        put_addr(&mut out, addr);
        put_u64(&mut out, boot);
        put_u64(&mut out, accepted.0);
        out.push((protocol - 1) << 1 | if replaces.is_some() { HAS_REPLACES } else { 0 });
        if let Some(old) = replaces {
            put_id(&mut out, old);
        }
        put_varint(&mut out, tags.len() as u64);
        for (k, v) in tags {
            put_bytes(&mut out, k.as_bytes());
            put_bytes(&mut out, v.as_bytes());
        }
        Facts::decode(&out)
    }

    /// The zone of the member, from its tag `zone`.
    pub fn zone(&self) -> Option<&str> {
        self.tags.get("zone").map(|zone| &**zone)
    }

    pub fn decode(bytes: &[u8]) -> Decoded<Facts> {
        if bytes.len() > LONG_FACTS_BYTES_MAX {
            return Err(DecodeError::TooLong("facts"));
        }
        let mut r = Reader::new(bytes);
        let id = r.id("member id")?;
        if id == NodeId::default() {
            return Err(DecodeError::Invalid("member id")); // probes use it for "any identity"
        }
        let name = r.text(NAME_BYTES_MAX, "name")?;
        if name.is_empty() {
            return Err(DecodeError::Invalid("name"));
        }
        let addr = r.addr("address")?;
        let boot = r.u64("boot")?;
        let accepted = r.hlc("accepted")?;
        let flags = r.u8("facts flags")?;
        let replaces = if flags & HAS_REPLACES != 0 { Some(r.id("replaces")?) } else { None };
        if replaces == Some(id) {
            return Err(DecodeError::Invalid("replaces"));
        }
        let mut tags = BTreeMap::<Box<str>, Box<str>>::new();
        for _ in 0..r.count(LONG_TAGS_MAX, 2, "tags")? {
            let key = r.text(FACTS_BYTES_MAX, "tag")?;
            tags.insert(key.into(), r.text(FACTS_BYTES_MAX, "tag")?.into());
        }
        let zone = tags.get("zone").map_or(0, |zone| name_hash(zone) << 40);
        // The remaining bytes are fields of later versions. They stay in `bytes`.
        Ok(Facts {
            bytes: bytes.into(),
            content: content_address(bytes),
            id,
            name: name.into(),
            addr,
            boot,
            accepted,
            replaces,
            tags,
            protocol: (flags >> 1) + 1,
            place: zone | (id.short() ^ id.short() >> 24) & !ZONE_OF_PLACE,
            proof: RecordProof::find(bytes, bytes.len() - r.rest().len()).map(Arc::new),
        })
    }

    /// These facts with a new proof. The error is their length, if that exceeds the limit.
    pub fn signed(
        &self,
        trust: &Trust,
        cluster: &str,
        incarnation: u64,
        standing: u8,
    ) -> Result<Facts, usize> {
        let mut bytes = self.without_proof().to_vec();
        RecordProof::append(&mut bytes, trust, cluster, incarnation, standing);
        Facts::decode(&bytes).map_err(|_| bytes.len())
    }

    /// Why `require` refuses this member. This checks its signatures, unless that was done before.
    pub fn flaw(&self, verifier: &Verifier, wall_ms: u64) -> Option<Flaw> {
        let Some(proof) = &self.proof else { return Some(Flaw::Missing) };
        let is_own = || proof.certificate.name() == &*self.name && is_bound(self.id, &self.name);
        let checked = verifier.check_record(proof, &self.bytes, wall_ms);
        checked.err().or_else(|| (!is_own()).then_some(Flaw::Forged))
    }

    /// Whether the two differ at most in the incarnation and the standing that were signed.
    pub fn restates(&self, other: &Facts) -> bool {
        self.proof.is_some()
            && (self.without_proof(), &self.proof) == (other.without_proof(), &other.proof)
    }

    /// Whether this is a later identity than another one with its name.
    pub fn succeeds(&self, old: &Facts) -> bool {
        // The clock may have been set back between the two.
        let is_later = self.accepted > old.accepted && old.replaces != Some(self.id);
        self.id != old.id && (self.replaces == Some(old.id) || is_later)
    }

    fn without_proof(&self) -> &[u8] {
        &self.bytes[..self.proof.as_ref().map_or(self.bytes.len(), |proof| proof.begins)]
    }
}

/// Stores equal facts once for all nodes of a process. Only updates that are new take the lock, not
/// every packet.
#[derive(Clone, Debug, Default)]
pub struct FactStore {
    interned: Arc<Mutex<Interned>>,
}

#[derive(Debug, Default)]
struct Interned {
    by_content: BTreeMap<u128, Weak<Facts>>,
    sweep_at: usize,
}

impl FactStore {
    /// Decodes `bytes`, or returns the copy that exists already.
    pub fn decode(&self, bytes: &[u8]) -> Decoded<Arc<Facts>> {
        let content = content_address(bytes);
        let mut interned = self.interned.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = interned.by_content.get(&content).and_then(Weak::upgrade) {
            return Ok(known);
        }
        let facts = Arc::new(Facts::decode(bytes)?);
        interned.add(&facts);
        Ok(facts)
    }

    pub fn intern(&self, facts: Facts) -> Arc<Facts> {
        let facts = Arc::new(facts);
        self.interned.lock().unwrap_or_else(PoisonError::into_inner).add(&facts);
        facts
    }
}

impl Interned {
    fn add(&mut self, facts: &Arc<Facts>) {
        if self.by_content.len() >= self.sweep_at {
            self.by_content.retain(|_, weak| weak.strong_count() > 0);
            self.sweep_at = (self.by_content.len() * 2).max(64);
        }
        self.by_content.insert(facts.content, Arc::downgrade(facts));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sample(tags: BTreeMap<Box<str>, Box<str>>) -> Facts {
        let addr = "127.0.0.1:7946".parse().unwrap();
        Facts::new(NodeId::from_u128(1), "a", addr, 2, Hlc(3), Some(NodeId::from_u128(4)), &tags)
            .unwrap()
    }

    #[test]
    fn fields_of_later_versions_are_kept() {
        let facts = sample(BTreeMap::from([("zone".into(), "b".into())]));
        let mut longer = facts.bytes.to_vec();
        longer.extend_from_slice(b"new field");
        let read = Facts::decode(&longer).unwrap();
        assert_eq!(read.tags, facts.tags);
        assert_eq!(&read.bytes[..], &longer[..]);
        assert_ne!(read.content, facts.content);
    }

    #[test]
    fn equal_bytes_are_stored_once_and_dropped_with_the_last_user() {
        let store = FactStore::default();
        let facts = sample(BTreeMap::new());
        let a = store.decode(&facts.bytes).unwrap();
        let b = store.decode(&facts.bytes).unwrap();
        assert!(Arc::ptr_eq(&a, &b));
    }

    proptest! {
        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>) {
            let _ = Facts::decode(&bytes);
        }
    }
}
