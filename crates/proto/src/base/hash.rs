//! The keyed hashes of the wire protocol.
//!
//! SipHash is used where a peer could gain from a collision (fingerprints of entries, coded
//! symbols, random draws). XXH3 is used for checksums and for fingerprints of data that is already
//! hashed.

use std::hash::Hasher as _;
use std::ops::{AddAssign, SubAssign};

use siphasher::sip128::{Hasher128 as _, SipHasher13 as Sip128};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

/// The key of every hash in one cluster, derived from the cluster's name. Packets of other clusters
/// fail verification, and an outsider who does not know the name cannot construct collisions.
#[derive(Clone, Copy, Debug)]
pub struct HashKey {
    key: [u8; 16],
    tag: [u8; 3],
    seed: u64,
}

impl HashKey {
    pub fn for_cluster(name: &str) -> HashKey {
        let mut h = blake3::Hasher::new_derive_key("tidings 2026 cluster hash key");
        h.update(name.as_bytes());
        let out = h.finalize();
        let b = out.as_bytes();
        let mut key = [0; 16];
        key.copy_from_slice(&b[..16]);
        let seed = u64::from_le_bytes(b[24..].try_into().expect("8 bytes of 32"));
        HashKey { key, tag: [b[16], b[17], b[18]], seed }
    }

    /// Three bytes at the front of each packet that distinguish a packet of another cluster from a
    /// damaged one.
    pub fn cluster_tag(&self) -> [u8; 3] {
        self.tag
    }

    /// A 128-bit SipHash of the parts. Each part is preceded by its length, so moving bytes between
    /// parts changes the hash.
    pub fn wide(&self, domain: u8, parts: &[&[u8]]) -> u128 {
        let mut h = Sip128::new_with_key(&self.key);
        h.write(&[domain]);
        for part in parts {
            h.write(&(part.len() as u64).to_le_bytes());
            h.write(part);
        }
        h.finish128().as_u128()
    }

    /// A checksum that detects damage and data of other clusters. The hash of each part seeds the
    /// hash of the next.
    pub fn checksum(&self, domain: u8, parts: &[&[u8]]) -> u64 {
        let seed = self.seed ^ u64::from(domain);
        parts.iter().fold(seed, |seed, part| xxh3_64_with_seed(part, seed))
    }

    /// A fast 128-bit hash of a short input that a peer cannot choose freely.
    pub fn fingerprint(&self, domain: u8, bytes: &[u8]) -> u128 {
        xxh3_128_with_seed(bytes, self.seed ^ u64::from(domain))
    }
}

/// The domain of a hash. It keeps, for example, the checksum of a packet from being valid for a
/// record.
pub mod domain {
    pub const PACKET: u8 = 1;
    pub const RECORD: u8 = 2;
    pub const ENTRY: u8 = 3;
    pub const MEMBER_FINGERPRINT: u8 = 4;
    pub const ENTRY_FINGERPRINT: u8 = 5;
    pub const VECTOR_FINGERPRINT: u8 = 6;
    pub const EVENT_FINGERPRINT: u8 = 7;
    pub const EVENT: u8 = 8;
    pub const WITNESS: u8 = 9;
    pub const SKETCH: u8 = 10;
    pub const FILTER: u8 = 11;
    pub const FLAG: u8 = 12;
    pub const ENTRY_DELTA: u8 = 13;
    pub const ZONE: u8 = 14;
    pub const FORWARDED: u8 = 15;
    pub const PAIRING: u8 = 16;
}

/// An incremental hash of a set that does not depend on order: the sum modulo 2^128 of the keyed
/// hashes of its elements. A change costs O(1), and equal sets have equal fingerprints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint(pub u128);

impl Fingerprint {
    /// The eight bytes that every probe carries.
    pub fn low(self) -> u64 {
        self.0 as u64
    }
}

impl AddAssign<u128> for Fingerprint {
    fn add_assign(&mut self, element: u128) {
        self.0 = self.0.wrapping_add(element);
    }
}

impl SubAssign<u128> for Fingerprint {
    fn sub_assign(&mut self, element: u128) {
        self.0 = self.0.wrapping_sub(element);
    }
}

/// A hash by which equal byte strings are stored only once.
pub fn content_address(bytes: &[u8]) -> u128 {
    let out = blake3::hash(bytes);
    u128::from_le_bytes(out.as_bytes()[..16].try_into().expect("32 bytes hold 16"))
}
