//! The pool's records, which bind the name of each site to the identity of one cluster.
//!
//! A cluster claims its name under the key `SITE/IDENTITY`, so no claim overwrites another. The
//! oldest one counts. The key `SITE/` says that an operator has removed the site.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::wire::codec::{Reader, put_bytes, put_varint};

use super::gateway::{SITE_BYTES_MAX, is_site_name};
use super::message::SITES_MAX;

/// All names are in lower case, except [`Claim::name`].
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Records {
    pub(super) bound: BTreeMap<String, Claim>,
    pub(super) removed: BTreeSet<String>,
}

/// The order is that of precedence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Claim {
    pub(super) created_ms: u64,
    pub(super) identity: String,
    pub(super) name: String,
}

impl Records {
    /// Skips what it cannot read.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        let parts = std::str::from_utf8(key).ok().and_then(|key| key.split_once('/'));
        let Some((site, identity)) = parts.filter(|(site, _)| is_site_name(site)) else { return };
        if identity.is_empty() {
            self.removed.extend((self.removed.len() < SITES_MAX).then(|| site.to_owned()));
        } else if let Some(claim) = Claim::decode(site, identity, value) {
            match self.bound.get(site) {
                Some(older) if *older <= claim => {}
                None if self.bound.len() >= SITES_MAX => {}
                _ => drop(self.bound.insert(site.to_owned(), claim)),
            }
        }
    }
}

impl Claim {
    /// Its key and its value.
    pub(super) fn encode(&self) -> (Vec<u8>, Vec<u8>) {
        let mut value = vec![VERSION];
        put_varint(&mut value, self.created_ms);
        put_bytes(&mut value, self.name.as_bytes());
        ([prefix(&self.name), self.identity.clone().into_bytes()].concat(), value)
    }

    /// A later version may append fields.
    fn decode(site: &str, identity: &str, value: &[u8]) -> Option<Claim> {
        let mut r = Reader::new(value);
        r.u8("version").ok().filter(|version| *version >= VERSION)?;
        let (created_ms, name) = (r.varint("time").ok()?, r.text(SITE_BYTES_MAX, "site").ok()?);
        let is_valid = name.to_ascii_lowercase() == site && identity.len() <= IDENTITY_BYTES_MAX;
        is_valid.then(|| Claim { created_ms, identity: identity.into(), name: name.into() })
    }
}

/// The beginning of all keys of a site, and the key of its removal.
pub(super) fn prefix(site: &str) -> Vec<u8> {
    format!("{}/", site.to_ascii_lowercase()).into_bytes()
}

/// An ordinary keyspace of the pool.
pub(super) const KEYSPACE: &str = "sites";
pub(super) const VERSION: u8 = 1;
const IDENTITY_BYTES_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_claim_counts_in_any_order_and_any_letter_case() {
        let claim = |created_ms, identity: &str, name: &str| Claim {
            created_ms,
            identity: identity.into(),
            name: name.into(),
        };
        let claims = [claim(7, "a", "west"), claim(5, "b", "West"), claim(5, "c", "WEST")];
        for first in 0..claims.len() {
            let mut records = Records::default();
            for (key, value) in claims.iter().cycle().skip(first).take(3).map(Claim::encode) {
                records.add(&key, &value);
            }
            records.add(b"east/x", &claims[0].encode().1);
            assert_eq!(records.bound, [("west".to_owned(), claims[1].clone())].into());
        }
    }
}
