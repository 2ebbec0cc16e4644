//! The requests and answers of `/v1/tidings/keyspace`.

use serde::{Deserialize, Serialize};
use tidings::kv::Policy;
use tidings_proto::node::KeyspaceUse;

use crate::memory::in_units;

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
    /// Only in the list of keyspaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<KeyspaceUsage>,
}

/// What a keyspace takes at the agent that answers.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyspaceUsage {
    /// Of its keys and values.
    pub bytes: usize,
    pub memory_bytes: usize,
    /// Those whose writes take the most memory, in that order.
    pub writers: Vec<BusyWriter>,
}

#[derive(Serialize, Deserialize)]
pub struct BusyWriter {
    pub name: String,
    pub memory_bytes: usize,
}

impl From<KeyspaceUse> for KeyspaceUsage {
    fn from(KeyspaceUse { bytes, memory, writers }: KeyspaceUse) -> KeyspaceUsage {
        let writers =
            writers.into_iter().map(|(name, memory_bytes)| BusyWriter { name, memory_bytes });
        KeyspaceUsage { bytes, memory_bytes: memory, writers: writers.collect() }
    }
}

impl KeyspaceUsage {
    /// Such as `a (1.5 MiB), b (2.0 KiB)`.
    pub fn busiest(&self) -> String {
        let named =
            |writer: &BusyWriter| format!("{} ({})", writer.name, in_units(writer.memory_bytes));
        match &self.writers[..] {
            [] => "-".to_owned(),
            writers => Vec::from_iter(writers.iter().map(named)).join(", "),
        }
    }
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
            usage: None,
        }
    }
}
