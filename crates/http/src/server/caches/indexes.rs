//! The two indexes of the catalog and of gossip keys: one that rises, and one that agents agree on.
//!
//! The second is a hash. It must cover only what its reader may see, who could otherwise test
//! guesses of a secret against it. Agents of different releases have to compute it alike.

/// Lua prints a longer number with an exponent.
const HASH_END: u64 = 10_u64.pow(14);
/// Clients send 0 or 1 when they know nothing.
pub(crate) const HASH_MIN: u64 = 2;

/// The indexes of one answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) rising: u64,
    /// Only for a client that gets hashed indexes.
    pub(crate) hash: Option<u64>,
}

/// Which indexes a caller can use.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Accepts {
    Any,
    OnlyRising,
}

impl Position {
    /// The value of `X-Consul-Index`.
    pub(crate) fn shown(self) -> u64 {
        self.hash.unwrap_or(self.rising)
    }
}

/// The digest of one item. That of a set is the wrapping sum of these, so it needs no order, and a
/// change of one item reads no other.
pub(crate) fn digest(parts: &[&[u8]]) -> u64 {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
    }
    u64::from_le_bytes(*hasher.finalize().as_bytes().first_chunk().expect("it has 32 bytes"))
}

/// The index for a sum of digests, and for whatever else tells its answers apart.
pub(crate) fn hashed_index(sum: u64, context: &[u8]) -> u64 {
    HASH_MIN + digest(&[&sum.to_le_bytes(), context]) % (HASH_END - HASH_MIN)
}
