//! The name of an encryption key, by which a data directory remembers it.

use std::fmt;

pub(crate) const KEY_ID_BYTES: usize = 3;

/// Names a key in packets, logs and output. It says nothing about the secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KeyId(pub(crate) [u8; KEY_ID_BYTES]);

impl KeyId {
    pub(crate) fn parse(text: &str) -> Option<KeyId> {
        let number =
            u32::from_str_radix(text, 16).ok().filter(|_| text.len() == 2 * KEY_ID_BYTES)?;
        let [_, id @ ..] = number.to_be_bytes();
        Some(KeyId(id))
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let KeyId([a, b, c]) = self;
        write!(f, "{a:02x}{b:02x}{c:02x}")
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The key that a node used before a restart. `None` if it encrypted with a key that is no longer
/// known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastKey(pub(crate) Option<KeyId>);
