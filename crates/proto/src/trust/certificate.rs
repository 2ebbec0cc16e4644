//! The certificate of a node: what an authority allows the holder of a key to say under one name.

use std::fmt;
use std::str::FromStr;
use std::sync::OnceLock;
use std::time::Duration;

use super::{PublicKey, Signature, Signer, Verify, message};
use crate::limits::NAME_BYTES_MAX;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_varint};

/// The bytes of all service names of a certificate, each with one more. Certificates travel in
/// member records, so a longer list is refused.
pub const SERVICES_BYTES_MAX: usize = 256;
pub const CERTIFICATE_BYTES_MAX: usize = 128 + NAME_BYTES_MAX + SERVICES_BYTES_MAX;

/// What a node may do beyond speaking for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Role {
    /// It takes part in Raft, and signs what gossip spreads about the log and the ring.
    Voter,
    /// It keeps replicas of the store.
    Store,
    /// It signs the versions of protected keyspaces.
    Publisher,
    /// It removes members, and registers external services.
    Administrator,
}

/// The terms of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub name: String,
    /// In milliseconds since 1970, like the next one. It may have [`BEYOND_CLOCKS`] added.
    pub issued_ms: u64,
    pub expires_ms: u64,
    pub roles: Vec<Role>,
    /// Names of services. One that ends with `*` stands for all that begin like it.
    pub services: Vec<String>,
}

/// The first bytes of the hash of an authority's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AuthorityId(pub [u8; 8]);

#[derive(Debug)]
pub struct NodeCertificate {
    pub grant: Grant,
    pub key: PublicKey,
    pub authority: AuthorityId,
    bytes: Box<[u8]>,
    is_sound: OnceLock<bool>,
}

impl Role {
    /// All roles.
    pub const ALL: [Role; 4] = [Role::Voter, Role::Store, Role::Publisher, Role::Administrator];

    /// The name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Voter => "voter",
            Role::Store => "store",
            Role::Publisher => "publisher",
            Role::Administrator => "administrator",
        }
    }

    fn bit(self) -> u8 {
        1 << self as u8
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Role, String> {
        let found = Role::ALL.into_iter().find(|role| role.as_str() == text);
        found.ok_or_else(|| format!("{text:?}: expected voter, store, publisher or administrator"))
    }
}

impl Grant {
    /// The time of the issue by the clock of the authority.
    pub fn begins_ms(&self) -> u64 {
        self.issued_ms % BEYOND_CLOCKS
    }

    /// The time that is left, but only in the last quarter of its life, and for 30 days at most.
    pub fn left_if_due(&self, wall_ms: u64) -> Option<Duration> {
        let left = self.expires_ms.saturating_sub(wall_ms);
        let life = self.expires_ms.saturating_sub(self.begins_ms());
        (left <= (life / 4).min(30 * 86_400_000)).then(|| Duration::from_millis(left))
    }
}

impl AuthorityId {
    pub fn of(key: &PublicKey) -> AuthorityId {
        let hash = blake3::derive_key("tidings 2026 authority id", key);
        AuthorityId(*hash.first_chunk().expect("32 bytes hold 8"))
    }
}

impl fmt::Display for AuthorityId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

impl NodeCertificate {
    /// Fails if the grant exceeds a limit.
    pub fn issue(authority: &dyn Signer, key: PublicKey, grant: Grant) -> Decoded<NodeCertificate> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&AuthorityId::of(&authority.public_key()).0);
        out.extend_from_slice(&key);
        put_varint(&mut out, grant.issued_ms);
        put_varint(&mut out, grant.expires_ms);
        out.push(grant.roles.iter().fold(0, |bits, role| bits | role.bit()));
        put_bytes(&mut out, grant.name.as_bytes());
        let mut services = Vec::new();
        grant.services.iter().for_each(|name| put_bytes(&mut services, name.as_bytes()));
        put_bytes(&mut out, &services);
        let signature = authority.sign(&message(PURPOSE, &[&out]));
        NodeCertificate::decode(&[&out[..], &signature].concat())
    }

    /// Does not check the signature.
    pub fn decode(bytes: &[u8]) -> Decoded<NodeCertificate> {
        if bytes.len() > CERTIFICATE_BYTES_MAX {
            return Err(DecodeError::TooLong("certificate"));
        }
        let mut r = Reader::new(split_signed(bytes)?.0);
        if r.u8("certificate version")? != VERSION {
            return Err(DecodeError::Invalid("certificate version"));
        }
        let (authority, key) = (AuthorityId(r.array("authority")?), r.array("key")?);
        let (issued_ms, expires_ms) = (read_time(&mut r)?, read_time(&mut r)?);
        let bits = r.u8("roles")?;
        let roles = Role::ALL.into_iter().filter(|role| bits & role.bit() != 0).collect();
        let name = r.text(NAME_BYTES_MAX, "name")?.to_owned();
        if name.is_empty() {
            return Err(DecodeError::Invalid("name"));
        }
        let (mut list, mut services) =
            (Reader::new(r.bytes(SERVICES_BYTES_MAX, "services")?), Vec::new());
        while !list.is_empty() {
            services.push(list.text(SERVICES_BYTES_MAX, "service")?.to_owned());
        }
        services.shrink_to_fit();
        let grant = Grant { name, issued_ms, expires_ms, roles, services };
        Ok(NodeCertificate {
            grant,
            key,
            authority,
            bytes: bytes.into(),
            is_sound: OnceLock::new(),
        })
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn name(&self) -> &str {
        &self.grant.name
    }

    pub fn has(&self, role: Role) -> bool {
        self.grant.roles.contains(&role)
    }

    pub fn may_offer(&self, service: &str) -> bool {
        lists_service(&self.grant.services, service)
    }

    /// Whether the authority has signed it. The answer is kept, so the key must be the one that
    /// [`NodeCertificate::authority`] names.
    pub(super) fn is_signed_by(&self, authority: &PublicKey, verify: Verify) -> bool {
        *self.is_sound.get_or_init(|| {
            split_signed(&self.bytes).is_ok_and(|(body, signature)| {
                verify(authority, &message(PURPOSE, &[body]), signature)
            })
        })
    }
}

impl PartialEq for NodeCertificate {
    fn eq(&self, other: &NodeCertificate) -> bool {
        self.bytes == other.bytes
    }
}

/// Whether the services of a [`Grant`] include this one.
pub fn lists_service(services: &[String], service: &str) -> bool {
    services.iter().any(|allowed| match allowed.strip_suffix('*') {
        Some(prefix) => service.starts_with(prefix),
        None => allowed == service,
    })
}

/// Splits off the signature with which signed bytes end.
pub fn split_signed(bytes: &[u8]) -> Decoded<(&[u8], &Signature)> {
    bytes.split_last_chunk().ok_or(DecodeError::Truncated("signature"))
}

/// Times in milliseconds stay below this, in the year 4199, so that they fit a timestamp.
pub const TIME_MAX: u64 = 1 << 46;

/// A time that no clock shows, in the year 3084. A revocation until then covers certificates of which
/// the authority has no record. Those that it issues for the name afterwards have this added.
pub const BEYOND_CLOCKS: u64 = 1 << 45;

pub fn read_time(r: &mut Reader<'_>) -> Decoded<u64> {
    Some(r.varint("time")?).filter(|&ms| ms < TIME_MAX).ok_or(DecodeError::Invalid("time"))
}

const VERSION: u8 = 1;
const PURPOSE: &str = "certificate";
