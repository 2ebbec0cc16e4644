//! The requests and answers of `/v1/tidings/keyspace`.

use serde::{Deserialize, Serialize};
use tidings::kv::Policy;

/// A declaration. Fields that the client omits keep their value.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Declaration {
    pub kind: Option<String>,
    pub consistency: Option<String>,
    /// A duration such as 60s; 0s: forever.
    pub lifetime: Option<String>,
    /// push, pull or push-pull.
    pub mode: Option<String>,
    /// on or off.
    pub hot: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Keyspace {
    pub name: String,
    pub kind: String,
    pub consistency: String,
    pub lifetime_ms: Option<u64>,
    pub mode: String,
    pub hot: bool,
    /// False: the defaults apply because nobody declared the keyspace.
    pub declared: bool,
}

impl Keyspace {
    pub fn of(name: &str, policy: Option<Policy>) -> Keyspace {
        let Policy { values, consistency, lifetime_ms, mode, hot } = policy.unwrap_or_default();
        Keyspace {
            name: name.to_owned(),
            kind: values.as_str().to_owned(),
            consistency: consistency.as_str().to_owned(),
            lifetime_ms,
            mode: mode.as_str().to_owned(),
            hot,
            declared: policy.is_some(),
        }
    }
}
