//! The identity of a node: 128 random bits, independent of its name and address.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

/// Identity of a node. It stays the same as long as the data directory does; a node without one
/// draws a new identity at each start.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct NodeId(pub [u8; 16]);

impl NodeId {
    /// The identity with these bits.
    pub const fn from_u128(v: u128) -> NodeId {
        NodeId(v.to_be_bytes())
    }

    /// The identity as a number.
    pub const fn as_u128(self) -> u128 {
        u128::from_be_bytes(self.0)
    }

    /// The first eight bytes: enough for a ping to name the identity that it expects.
    #[doc(hidden)]
    pub const fn short(self) -> u64 {
        (self.as_u128() >> 64) as u64
    }

    /// The lowest identity with this short form.
    #[doc(hidden)]
    pub const fn first_with_short(short: u64) -> NodeId {
        NodeId::from_u128((short as u128) << 64)
    }

    /// Reads 32 hexadecimal digits.
    pub fn parse(text: &str) -> Option<NodeId> {
        if text.len() != 32 || !text.bytes().all(|b| b.is_ascii_hexdigit()) {
            return None;
        }
        u128::from_str_radix(text, 16).ok().map(NodeId::from_u128)
    }
}

/// The order is that of the bytes. Comparing them as one number saves a call to `memcmp` in every
/// step of a lookup.
impl Ord for NodeId {
    #[inline]
    fn cmp(&self, other: &NodeId) -> Ordering {
        self.as_u128().cmp(&other.as_u128())
    }
}

impl PartialOrd for NodeId {
    #[inline]
    fn partial_cmp(&self, other: &NodeId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.as_u128())
    }
}

impl FromStr for NodeId {
    type Err = InvalidNodeId;

    fn from_str(text: &str) -> Result<NodeId, InvalidNodeId> {
        NodeId::parse(text).ok_or_else(|| InvalidNodeId(text.to_owned()))
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.short() >> 32)
    }
}

/// A text that is not a [`NodeId`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidNodeId(String);

impl fmt::Display for InvalidNodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node id {:?}: expected 32 hexadecimal digits", self.0)
    }
}

impl std::error::Error for InvalidNodeId {}
