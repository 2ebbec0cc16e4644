//! Policies, roles and tokens. The JSON of these types is their format in the keyspace and in
//! snapshots, which every later release has to read.

use std::fmt;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::AclError;
use super::rules::Rules;
use crate::config::tokens::Token;

/// The id of the built-in policy that allows everything.
pub const MANAGEMENT_POLICY: &str = "00000000-0000-0000-0000-000000000001";
/// The accessor of the built-in token for requests without a secret.
pub const ANONYMOUS: &str = "00000000-0000-0000-0000-000000000002";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Token,
    Policy,
    Role,
}

/// Milliseconds since 1970. Each update raises the second, whatever the clock shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stamp {
    pub created_ms: u64,
    pub modified_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Policy {
    pub id: String,
    pub name: String,
    pub description: String,
    pub rules: String,
    /// Empty for all.
    pub datacenters: Vec<String>,
    pub stamp: Stamp,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Role {
    pub id: String,
    pub name: String,
    pub description: String,
    pub grants: Grants,
    pub stamp: Stamp,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AclToken {
    pub accessor: String,
    pub description: String,
    pub grants: Grants,
    pub roles: Vec<Link>,
    /// It is kept for clients of Consul, and has no effect.
    pub local: bool,
    pub expires_ms: Option<u64>,
    pub stamp: Stamp,
}

/// What both tokens and roles can have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Grants {
    pub policies: Vec<Link>,
    pub services: Vec<ServiceIdentity>,
    pub nodes: Vec<NodeIdentity>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub templates: Vec<TemplatedPolicy>,
}

/// A write gives the id, or else the name. Only the id is stored, and a read has both.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Link {
    pub id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ServiceIdentity {
    pub name: String,
    /// Empty for all.
    pub datacenters: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeIdentity {
    pub name: String,
    pub datacenter: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TemplatedPolicy {
    /// Such as `builtin/service`.
    pub template: String,
    /// Its only variable. `None` if the client has sent no variables.
    pub name: Option<String>,
    /// Empty for all.
    pub datacenters: Vec<String>,
}

/// The value of one key.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stored {
    Policy {
        policy: Policy,
        parsed: Rules,
    },
    Role {
        role: Role,
    },
    /// Only the anonymous token has no hash.
    Token {
        token: AclToken,
        hash: Option<Token>,
    },
    /// It has a key of its own, so no write to the record can replace it.
    Deleted {
        kind: Kind,
        id: String,
        hash: Option<Token>,
    },
}

/// A change that an older agent must not overlook needs a new version, which that agent refuses.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Versioned<T> {
    V1(T),
    /// It has templated policies. Their `read` rules also take `write` away under the default policy
    /// `allow`, so an agent that skipped them could grant too much.
    V2(T),
}

/// A random UUID.
pub fn new_id() -> Result<String, AclError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| AclError::Unavailable(format!("no random numbers: {error}")))?;
    let hex = format!("{:032x}", u128::from_be_bytes(bytes));
    Ok([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    encode_with(value, &[])
}

/// Encodes a value that contains these records, in the lowest version that holds them.
pub(super) fn encode_with(value: &impl Serialize, records: &[Stored]) -> Vec<u8> {
    let versioned = match records.iter().any(Stored::has_templates) {
        true => Versioned::V2(value),
        false => Versioned::V1(value),
    };
    serde_json::to_vec(&versioned).expect("these types have no maps, so JSON holds them")
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    serde_json::from_slice(bytes).ok().map(|(Versioned::V1(value) | Versioned::V2(value))| value)
}

impl Stored {
    /// `None` if the value is damaged, has a later version, or belongs to another key.
    pub(super) fn read(key: &[u8], value: &[u8]) -> Option<Stored> {
        decode(value).filter(|stored: &Stored| stored.key().as_bytes() == key)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        encode_with(self, std::slice::from_ref(self))
    }

    pub(super) fn has_templates(&self) -> bool {
        match self {
            Stored::Role { role } => !role.grants.templates.is_empty(),
            Stored::Token { token, .. } => !token.grants.templates.is_empty(),
            Stored::Policy { .. } | Stored::Deleted { .. } => false,
        }
    }

    pub(super) fn subject(&self) -> (Kind, &str) {
        match self {
            Stored::Policy { policy, .. } => (Kind::Policy, &policy.id),
            Stored::Role { role } => (Kind::Role, &role.id),
            Stored::Token { token, .. } => (Kind::Token, &token.accessor),
            Stored::Deleted { kind, id, .. } => (*kind, id),
        }
    }

    pub(super) fn key(&self) -> String {
        let (kind, id) = self.subject();
        if matches!(self, Stored::Deleted { .. }) { kind.deleted_key(id) } else { kind.key(id) }
    }

    pub(super) fn stamp(&self) -> Option<Stamp> {
        match self {
            Stored::Policy { policy, .. } => Some(policy.stamp),
            Stored::Role { role } => Some(role.stamp),
            Stored::Token { token, .. } => Some(token.stamp),
            Stored::Deleted { .. } => None,
        }
    }
}

impl Kind {
    pub(super) fn key(self, id: &str) -> String {
        format!("{self}/{id}")
    }

    pub(super) fn deleted_key(self, id: &str) -> String {
        format!("{DELETED}{self}/{id}")
    }

    /// The opposite of `key`.
    pub(super) fn of(key: &str) -> Option<(Kind, &str)> {
        match key.split_once('/')? {
            ("token", id) => Some((Kind::Token, id)),
            ("policy", id) => Some((Kind::Policy, id)),
            ("role", id) => Some((Kind::Role, id)),
            _ => None,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Token => "token",
            Kind::Policy => "policy",
            Kind::Role => "role",
        })
    }
}

impl AclToken {
    pub(super) fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|at| at <= now_ms)
    }
}

impl Serialize for Token {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0.to_hex())
    }
}

impl<'de> Deserialize<'de> for Token {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Token, D::Error> {
        let hex = String::deserialize(deserializer)?;
        blake3::Hash::from_hex(hex).map(Token).map_err(D::Error::custom)
    }
}

pub(super) const DELETED: &str = "deleted/";
