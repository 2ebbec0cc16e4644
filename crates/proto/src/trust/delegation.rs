//! A delegation: an authority lets the holder of another key, an *issuer*, sign certificates within
//! limits. Every member checks the limits, so they also hold if that key is stolen.

use super::certificate::{AuthorityId, Grant, SERVICES_BYTES_MAX, read_time, split_signed};
use super::{PublicKey, Signer, Verify, message};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_varint};

/// A delegation travels in one datagram, so a longer one is refused.
pub const DELEGATION_BYTES_MAX: usize = 704;
pub const ISSUER_BYTES_MAX: usize = 64;
/// An issuer is revoked like a node whose name has this in front. No certificate has such a name.
pub const REVOKED_ISSUER: &str = "issuer*";

/// What an issuer may sign. An item that ends with `*` stands for all that begin like it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// The name of the issuer.
    pub issuer: String,
    pub names: Vec<String>,
    pub except: Vec<String>,
    pub services: Vec<String>,
    pub lifetime_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delegation {
    pub authority: AuthorityId,
    pub key: PublicKey,
    /// What the issuer's certificates have in place of the id of an authority.
    pub id: AuthorityId,
    pub scope: Scope,
    /// The name that its revocation has.
    pub revoked_as: String,
    bytes: Box<[u8]>,
}

impl Scope {
    /// Case is ignored, because DNS would take `DB-1` for `db-1`.
    pub fn covers(&self, name: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => {
                name.get(..prefix.len()).is_some_and(|it| it.eq_ignore_ascii_case(prefix))
            }
            None => name.eq_ignore_ascii_case(pattern),
        };
        is_host_name(name) && self.names.iter().any(matches) && !self.except.iter().any(matches)
    }

    /// Whether it includes this service, or all services of this pattern.
    pub fn includes(&self, service: &str) -> bool {
        let stem = service.strip_suffix('*').unwrap_or(service);
        self.services.iter().any(|allowed| match allowed.strip_suffix('*') {
            Some(prefix) => stem.starts_with(prefix),
            None => allowed == service,
        })
    }

    pub fn allows(&self, grant: &Grant) -> bool {
        grant.roles.is_empty()
            && self.covers(&grant.name)
            && grant.expires_ms <= grant.begins_ms() + self.lifetime_ms
            && grant.services.iter().all(|service| self.includes(service))
    }
}

impl Delegation {
    /// Fails if the scope exceeds a limit.
    pub fn issue(authority: &dyn Signer, key: PublicKey, scope: &Scope) -> Decoded<Delegation> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&AuthorityId::of(&authority.public_key()).0);
        out.extend_from_slice(&key);
        put_varint(&mut out, scope.lifetime_ms);
        put_bytes(&mut out, scope.issuer.as_bytes());
        for items in [&scope.names, &scope.except, &scope.services] {
            let mut list = Vec::new();
            items.iter().for_each(|item| put_bytes(&mut list, item.as_bytes()));
            put_bytes(&mut out, &list);
        }
        let signature = authority.sign(&message(PURPOSE, &[&out]));
        Delegation::decode(&[&out[..], &signature].concat())
    }

    /// Does not check the signature.
    pub fn decode(bytes: &[u8]) -> Decoded<Delegation> {
        let mut r = Reader::new(split_signed(bytes)?.0);
        if r.u8("delegation version")? != VERSION {
            return Err(DecodeError::Invalid("delegation version"));
        }
        let (authority, key) = (AuthorityId(r.array("authority")?), r.array("key")?);
        let scope = Scope {
            lifetime_ms: read_time(&mut r)?,
            issuer: r.text(ISSUER_BYTES_MAX, "issuer")?.to_owned(),
            names: read_list(r.bytes(DELEGATION_BYTES_MAX, "names")?)?,
            except: read_list(r.bytes(DELEGATION_BYTES_MAX, "exceptions")?)?,
            services: read_list(r.bytes(SERVICES_BYTES_MAX, "services")?)?,
        };
        // A further field could be a limit, so it must not be skipped.
        if !r.is_empty() || bytes.len() > DELEGATION_BYTES_MAX {
            return Err(DecodeError::TooLong("delegation"));
        }
        let (id, revoked_as) = (AuthorityId::of(&key), format!("{REVOKED_ISSUER}{}", scope.issuer));
        Ok(Delegation { authority, key, id, scope, revoked_as, bytes: bytes.into() })
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn is_signed_by(&self, authority: &PublicKey, verify: Verify) -> bool {
        split_signed(&self.bytes)
            .is_ok_and(|(body, signature)| verify(authority, &message(PURPOSE, &[body]), signature))
    }
}

/// Issuers sign only such names, so that none can be made to look like another.
pub fn is_host_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    name.split('.').all(|label| !label.is_empty() && label.bytes().all(is_plain))
}

fn read_list(bytes: &[u8]) -> Decoded<Vec<String>> {
    let (mut r, mut items) = (Reader::new(bytes), Vec::new());
    while !r.is_empty() {
        items.push(r.text(DELEGATION_BYTES_MAX, "pattern")?.to_owned());
    }
    Ok(items)
}

const VERSION: u8 = 1;
const PURPOSE: &str = "delegation";
