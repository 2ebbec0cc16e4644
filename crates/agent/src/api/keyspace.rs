//! The requests and answers of `/v1/tidings/keyspace`.

use serde::{Deserialize, Serialize};
use tidings::kv::Policy;

/// A declaration. Fields that the client omits keep their value.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Declaration {
    pub(crate) kind: Option<String>,
    pub(crate) consistency: Option<String>,
    /// A duration such as 60s; 0s: forever.
    pub(crate) lifetime: Option<String>,
    /// push, pull or push-pull.
    pub(crate) mode: Option<String>,
    /// on or off.
    pub(crate) hot: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Keyspace {
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) consistency: String,
    pub(crate) lifetime_ms: Option<u64>,
    pub(crate) mode: String,
    pub(crate) hot: bool,
    /// False: the defaults apply because nobody declared the keyspace.
    pub(crate) declared: bool,
}

impl Keyspace {
    pub(crate) fn of(name: &str, policy: Option<Policy>) -> Keyspace {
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
