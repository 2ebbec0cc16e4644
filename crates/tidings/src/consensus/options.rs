//! What a program says about consensus before its node starts.

use std::sync::Arc;

use tidings_consensus::Settings;
use tidings_consensus::limits::{KEY_BYTES_MAX, PREFIXES_MAX};
use tidings_proto::wire::record::Bytes;

use crate::errors::StartError;
use crate::signatures::Role;

#[derive(Clone, Default)]
pub(crate) struct Options {
    pub(crate) voter: bool,
    pub(crate) prefixes: Vec<String>,
    pub(crate) tunings: Vec<Arc<dyn Fn(&mut Settings) + Send + Sync>>,
}

/// The bytes of a strong prefix as users write it. `/` stands for all keys, and gives no bytes.
pub fn parse_prefix(text: &str) -> Result<Bytes, StartError> {
    let expected = match text {
        "/" => return Ok(Bytes::from(&[][..])),
        "" => "a prefix such as locks/, or / for all keys",
        _ if text.starts_with('/') => "no leading slash, as in locks/, or / alone for all keys",
        _ if text.contains('*') => "the start of keys, as in locks/, and no pattern",
        _ if text.len() > KEY_BYTES_MAX => "at most 512 bytes",
        _ => return Ok(Bytes::from(text.as_bytes())),
    };
    Err(StartError::Address { what: "strong prefix", value: text.to_owned(), expected })
}

impl Options {
    pub(crate) fn check(&self, has_data_dir: bool) -> Result<(), StartError> {
        if self.voter && !has_data_dir {
            return Err(StartError::VoterWithoutDataDir);
        }
        self.prefixes().map(drop)
    }

    /// What the certificate of this node needs.
    pub(crate) fn role(&self) -> Option<Role> {
        self.voter.then_some(Role::Voter)
    }

    /// In order, and each once.
    pub(super) fn prefixes(&self) -> Result<Vec<Bytes>, StartError> {
        let parsed = self.prefixes.iter().map(|text| parse_prefix(text));
        let mut prefixes = parsed.collect::<Result<Vec<_>, _>>()?;
        prefixes.sort();
        prefixes.dedup();
        if prefixes.len() > PREFIXES_MAX {
            let (what, value) = ("number of strong prefixes", prefixes.len().to_string());
            return Err(StartError::Address { what, value, expected: "at most 64" });
        }
        Ok(prefixes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_the_beginning_of_a_key_or_one_slash() {
        assert_eq!(*parse_prefix("/").unwrap(), *b"");
        assert_eq!(*parse_prefix("locks/").unwrap(), *b"locks/");
        assert_eq!(parse_prefix(&"k".repeat(KEY_BYTES_MAX)).unwrap().len(), KEY_BYTES_MAX);
        for (text, expected) in [
            ("", "or / for all keys"),
            ("/locks", "no leading slash"),
            ("//", "no leading slash"),
            (&"k".repeat(KEY_BYTES_MAX + 1), "at most 512 bytes"),
        ] {
            let refused = parse_prefix(text).unwrap_err();
            assert!(refused.misuse() && refused.to_string().contains(expected), "{refused}");
        }
    }

    #[test]
    fn repeated_prefixes_count_once_towards_their_limit() {
        let options = |count: usize| Options {
            prefixes: (0..2 * count).map(|n| format!("{}/", n % count)).collect(),
            ..Options::default()
        };
        assert_eq!(options(PREFIXES_MAX).prefixes().unwrap().len(), PREFIXES_MAX);
        let refused = options(PREFIXES_MAX + 1).check(false).unwrap_err().to_string();
        assert_eq!(refused, "number of strong prefixes \"65\": expected at most 64");
    }
}
