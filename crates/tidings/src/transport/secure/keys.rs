//! Keys that a program has in memory, and the choice between them and a file.

use std::fmt::{self, Write};
use std::path::PathBuf;

use zeroize::Zeroizing;

use super::encoding::Encoding;
use super::keyring::{Keyring, KeyringFault, secret};

/// The keys of a cluster from a secret manager or the environment, instead of a file.
///
/// A node checks them when it gets them, through [`Builder::keys`](crate::Builder::keys) or
/// [`Node::set_keys`](crate::Node::set_keys). This copy of the secrets is wiped when it is dropped,
/// and `Debug` does not show it.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let keys = tidings::keyring::Keys::from_text(std::env::var("GOSSIP_KEYS")?);
/// let node = tidings::Node::builder("a").bind("0.0.0.0:7946").keys(keys).start().await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Keys(Zeroizing<String>);

impl Keys {
    /// Takes the content of a keyring file: a line of 64 hexadecimal digits for each key, the
    /// oldest first.
    pub fn from_text(text: impl AsRef<[u8]>) -> Keys {
        Keys(Encoding::of(text.as_ref()).decode(text.as_ref()))
    }

    /// Takes one to eight random secrets, the oldest first. Each stands for a line of a keyring
    /// file, and errors call it so.
    pub fn from_secrets(secrets: &[[u8; 32]]) -> Keys {
        // With room for all of it, no copy of the secrets stays behind in freed memory.
        let mut text = Zeroizing::new(String::with_capacity(secrets.len() * 65));
        for secret in secrets {
            for byte in secret {
                write!(text, "{byte:02x}").expect("a string takes any text");
            }
            text.push('\n');
        }
        Keys(text)
    }

    pub(crate) fn derive(&self, cluster: &str) -> Result<Keyring, KeyringFault> {
        // The further keys would pass for a note, and be dropped without a word.
        if let Some(index) = self.0.lines().position(has_further_key) {
            return Err(KeyringFault::SharedLine { number: index + 1 });
        }

        Keyring::parse(&self.0, cluster)
    }
}

fn has_further_key(line: &str) -> bool {
    let is_comment = line.trim_start().starts_with('#');
    !is_comment && line.split_whitespace().skip(1).any(|word| secret(word).is_some())
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}

/// Where a node gets its keys at its start.
#[derive(Clone)]
pub(crate) enum KeySource {
    File(PathBuf),
    Memory(Keys),
}

impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeySource::File(path) => path.display().fmt(f),
            KeySource::Memory(_) => f.write_str("in memory"),
        }
    }
}
