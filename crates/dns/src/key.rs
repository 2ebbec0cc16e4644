//! A name as the key of a hash map.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};

use hickory_proto::rr::Name;

/// Hashes a name in one piece. `Name` hashes byte by byte, which is slow for a reply with many targets.
#[derive(PartialEq, Eq)]
pub(super) struct Key<N>(pub(super) N);

impl<N: Borrow<Name>> Hash for Key<N> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let mut text = [0; Name::MAX_LENGTH];
        let mut length = 0;
        for label in self.0.borrow() {
            // A name is at most this long, with one more byte for each label.
            let Some(place) = text.get_mut(length..length + label.len()) else { break };
            place.copy_from_slice(label);
            length += label.len() + 1;
        }
        let text = &mut text[..length.min(Name::MAX_LENGTH)];
        text.make_ascii_lowercase();
        state.write(text);
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};

    use super::*;

    #[test]
    fn only_names_that_are_equal_have_the_same_hash() {
        let hasher = RandomState::new();
        let hash = |text: &str| hasher.hash_one(Key(Name::from_ascii(text).unwrap()));
        assert_eq!(hash("Web-1.NODE.consul."), hash("web-1.node.consul."));
        assert_ne!(hash("ab.c.consul."), hash("a.bc.consul."));
        let longest = format!("{0}.{0}.{0}.{1}", "a".repeat(63), "a".repeat(60));
        assert_ne!(hash(&format!("{longest}a.")), hash(&format!("{longest}b.")));
    }
}
