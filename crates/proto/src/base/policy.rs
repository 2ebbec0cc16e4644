//! The declared properties of a keyspace: the kind of its values, its consistency, how long keys
//! live, and how updates spread.
//!
//! There is no "strong" consistency to declare, because gossip cannot provide it.

use std::fmt;

use super::operation::Kind;

/// The keyspace that always exists. Its name is that of Consul's.
pub const DEFAULT_KEYSPACE: &str = "kv";
/// The keyspace that holds these declarations, with one key for each declared keyspace.
pub const POLICIES: &str = ".keyspaces";
/// The keyspace that holds the services that nodes offer. Each key begins with the identity of its
/// owner.
pub const SERVICES: &str = ".services";
/// Stands for the keys that members have of their own. It has documents, but no entries.
pub const MEMBER_KEYS: &str = ".members";
/// The keyspace that says which Raft logs exist, with one key for each. Only the library writes it.
pub const LOGS: &str = ".consensus";
/// The keyspace that spreads the ring of the store, under its epoch. Only the library writes it.
pub const RINGS: &str = ".ring";
/// The keyspace of external services.
#[doc(hidden)]
pub const EXTERNALS: &str = "external-services";
/// The signed keyspace in which administrators remove members, with one key for each identity.
#[doc(hidden)]
pub const REMOVALS: &str = ".removals";
/// The keyspace of access control: the agent's policies, roles and tokens.
#[doc(hidden)]
pub const ACL: &str = ".acl";
/// The keyspace whose keys identify a cluster among other sites. Only gateways write it.
#[doc(hidden)]
pub const SITE: &str = ".site";
/// The keyspace of feature flags. It has room of its own, so that a bad rollout can always stop.
pub(crate) const FLAGS: &str = "flags";
/// The key in [`ACL`] that says that a management token has existed. It gives no right and has to
/// outlast every administrator, so it is never signed.
#[doc(hidden)]
pub const BOOTSTRAPPED: &[u8] = b"bootstrapped";
/// The tag in which a member says which of its entries in [`SERVICES`] are out of date.
pub const CORRECTIONS_TAG: &str = ".stale";
/// The tag by which a node says that it leaves for good.
#[doc(hidden)]
pub const RETIRES_TAG: &str = ".retires";
/// The tag in which a voter that is short of memory says how many bytes of Raft state it can hold.
#[doc(hidden)]
pub const CAPACITY_TAG: &str = ".capacity";
/// The tag in which an agent names its problems.
#[doc(hidden)]
pub const PROBLEMS_TAG: &str = ".problems";
/// The tag in which an agent shows the settings on which all should agree.
#[doc(hidden)]
pub const SETTINGS_TAG: &str = ".settings";
/// The tag in which an agent names its release.
#[doc(hidden)]
pub const RELEASE_TAG: &str = ".release";
/// The tag by which a process says that the one before it was stopped on purpose.
#[doc(hidden)]
pub const PLANNED_TAG: &str = ".planned";

/// Names that begin with a dot are reserved: users can read these keyspaces but not write to them.
pub fn is_reserved(keyspace: &str) -> bool {
    keyspace.starts_with('.')
}

/// The keyspaces on which discovery, access control and the quorums depend. Each has the limits of
/// the state for itself, so a client that writes keys cannot use up their room.
pub(crate) const WITH_OWN_ROOM: [&str; 7] = [SERVICES, EXTERNALS, FLAGS, ACL, LOGS, RINGS, SITE];

pub(crate) fn has_own_room(keyspace: &str) -> bool {
    WITH_OWN_ROOM.contains(&keyspace)
}

/// The values that keys of a keyspace may hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Values {
    /// Any value. The first write of a key decides its kind.
    #[default]
    Any,
    /// Plain values: the last write wins.
    Plain,
    /// Mergeable values of one kind.
    Merging(Kind),
}

impl Values {
    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Values::Any => "any",
            Values::Plain => "lww",
            Values::Merging(kind) => kind.as_str(),
        }
    }

    /// The inverse of [`as_str`](Self::as_str).
    pub fn parse(text: &str) -> Option<Values> {
        match text {
            "any" => Some(Values::Any),
            "lww" => Some(Values::Plain),
            other => Kind::parse(other).map(Values::Merging),
        }
    }

    /// Whether a write of this kind is allowed; `None` stands for a plain value.
    #[doc(hidden)]
    pub fn admit(self, kind: Option<Kind>) -> bool {
        match self {
            Values::Any => true,
            Values::Plain => kind.is_none(),
            Values::Merging(own) => kind == Some(own),
        }
    }
}

impl fmt::Display for Values {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The consistency that readers of a keyspace have without a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Consistency {
    /// All replicas become equal once writes stop.
    #[default]
    Eventual,
    /// Also, no reader sees a write before the writes that it depends on (COPS, Lloyd et al. 2011).
    Causal,
}

impl Consistency {
    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Consistency::Eventual => "eventual",
            Consistency::Causal => "causal",
        }
    }
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// How updates of a keyspace spread (Demers et al. 1987, section 1.4).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Mode {
    /// Nodes send new updates to peers unasked. This is fast, and each node receives several
    /// copies.
    #[default]
    Push,
    /// Nodes ask peers for new updates. Each node receives about one copy, some intervals later.
    /// For updates that can wait.
    Pull,
    /// Both: the few nodes that the push misses ask.
    PushPull,
}

impl Mode {
    #[doc(hidden)]
    pub const ALL: [Mode; 3] = [Mode::Push, Mode::Pull, Mode::PushPull];

    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Mode::Push => "push",
            Mode::Pull => "pull",
            Mode::PushPull => "push-pull",
        }
    }

    /// The inverse of [`as_str`](Self::as_str).
    pub fn parse(text: &str) -> Option<Mode> {
        Mode::ALL.into_iter().find(|mode| mode.as_str() == text)
    }

    /// Whether nodes send updates unasked.
    #[doc(hidden)]
    pub fn pushes(self) -> bool {
        self != Mode::Pull
    }

    /// Whether nodes keep updates for peers that ask.
    #[doc(hidden)]
    pub fn pulls(self) -> bool {
        self != Mode::Push
    }
}

/// The declaration of one keyspace. It is replicated as an entry, so every node has the same one.
///
/// Strong consistency cannot be declared: the text form is refused, and the code form does not
/// compile.
/// ```compile_fail
/// # use tidings_proto::base::policy::{Consistency, Policy};
/// // transfer_funds: two balances, moved in one step, never below zero.
/// let policy = Policy::default().consistency(Consistency::Linearizable);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Policy {
    /// The values that keys may hold.
    pub values: Values,
    /// What readers without a session can rely on.
    pub consistency: Consistency,
    /// Milliseconds that a key lives unless its write says otherwise; `None` means forever.
    /// Values that merge never expire.
    pub lifetime_ms: Option<u64>,
    /// How updates spread.
    pub mode: Mode,
    /// Members that read a key often receive its updates first.
    pub hot: bool,
}

/// Consistency levels that need consensus.
const STRONG: [&str; 7] = [
    "strong",
    "linearizable",
    "linearisable",
    "sequential",
    "serializable",
    "serialisable",
    "consistent",
];

impl Policy {
    /// Allows only these values.
    #[must_use]
    pub fn values(self, values: Values) -> Policy {
        Policy { values, ..self }
    }

    /// Gives readers this consistency.
    #[must_use]
    pub fn consistency(self, consistency: Consistency) -> Policy {
        Policy { consistency, ..self }
    }

    /// Sets one field of a declaration: `kind`, `consistency`, `lifetime_ms`, `mode` or `hot`.
    pub fn set(&mut self, field: &str, value: &str) -> Result<(), PolicyError> {
        let refused = |expected: &'static str| PolicyError::Value {
            field: field.to_owned(),
            value: value.to_owned(),
            expected,
        };
        match field {
            "kind" => {
                self.values = Values::parse(value).ok_or_else(|| {
                    refused("any, lww, register, counter, set, flag, map, max or min")
                })?;
            }
            "consistency" => {
                self.consistency = match value {
                    "eventual" => Consistency::Eventual,
                    "causal" => Consistency::Causal,
                    strong if STRONG.contains(&strong) => {
                        return Err(PolicyError::Strong { asked: strong.to_owned() });
                    }
                    _ => return Err(refused("eventual or causal")),
                };
            }
            "lifetime_ms" => {
                let ms = value.parse().map_err(|_| refused("milliseconds, or 0 for no expiry"))?;
                self.lifetime_ms = Some(ms).filter(|&ms| ms > 0);
            }
            "mode" => {
                self.mode = Mode::parse(value).ok_or_else(|| refused("push, pull or push-pull"))?;
            }
            "hot" => {
                self.hot = match value {
                    "on" => true,
                    "off" => false,
                    _ => return Err(refused("on or off")),
                };
            }
            _ => return Err(PolicyError::UnknownField { field: field.to_owned() }),
        }
        Ok(())
    }

    /// Parses `FIELD=VALUE` pairs separated by blanks. Unknown fields are skipped, as later
    /// versions may write them; an unknown value of a known field gives `None`.
    pub fn read(text: &str) -> Option<Policy> {
        let mut policy = Policy::default();
        for pair in text.split_ascii_whitespace() {
            let (field, value) = pair.split_once('=')?;
            match policy.set(field, value) {
                Ok(()) | Err(PolicyError::UnknownField { .. }) => {}
                Err(_) => return None,
            }
        }
        Some(policy)
    }
}

/// The text form that [`Policy::read`] parses.
impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (values, consistency) = (self.values.as_str(), self.consistency.as_str());
        let lifetime = self.lifetime_ms.unwrap_or(0);
        write!(f, "kind={values} consistency={consistency} lifetime_ms={lifetime}")?;
        if self.mode != Mode::Push {
            write!(f, " mode={}", self.mode.as_str())?;
        }
        if self.hot { f.write_str(" hot=on") } else { Ok(()) }
    }
}

/// Why a declaration was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PolicyError {
    /// A declaration has no such field.
    UnknownField {
        /// The name that was given.
        field: String,
    },
    /// A field has an invalid value.
    Value {
        /// The name of the field.
        field: String,
        /// The value that was given.
        value: String,
        /// What would have been valid.
        expected: &'static str,
    },
    /// The level needs consensus, which gossip does not have.
    Strong {
        /// The level that was given.
        asked: String,
    },
}

impl fmt::Display for PolicyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PolicyError::UnknownField { field } => {
                write!(f, "{field:?}: expected kind, consistency, lifetime_ms, mode or hot")
            }
            PolicyError::Value { field, value, expected } => {
                write!(f, "{field} {value:?}: expected {expected}")
            }
            PolicyError::Strong { asked } => write!(
                f,
                "consistency {asked:?} needs consensus: gossip can provide eventual or causal; put \
                 such keys under a strong prefix; see docs/concepts/consistency.md"
            ),
        }
    }
}

impl std::error::Error for PolicyError {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn policies_round_trip(values in 0usize..9, causal: bool, ms: Option<u64>, mode in 0usize..3, hot: bool) {
            let values = match values {
                0 => Values::Any,
                1 => Values::Plain,
                n => Values::Merging(Kind::ALL[n - 2]),
            };
            let consistency = if causal { Consistency::Causal } else { Consistency::Eventual };
            let lifetime_ms = ms.filter(|&ms| ms > 0);
            let policy = Policy { values, consistency, lifetime_ms, mode: Mode::ALL[mode], hot };
            prop_assert_eq!(Policy::read(&policy.to_string()), Some(policy));
        }

        #[test]
        fn any_text_is_a_policy_or_none(text: String) {
            if let Some(policy) = Policy::read(&text) {
                prop_assert_eq!(Policy::read(&policy.to_string()), Some(policy));
            }
        }
    }

    #[test]
    fn unknown_fields_are_skipped_and_unknown_values_are_refused() {
        let later = Policy::read("kind=set shards=7 consistency=causal").unwrap();
        assert_eq!(later.values, Values::Merging(Kind::Set));
        assert_eq!(later.consistency, Consistency::Causal);
        assert_eq!(Policy::read("consistency=sometimes"), None);
    }

    /// A request for strong consistency is refused with the reason, whatever name it uses.
    #[test]
    fn strong_promises_are_refused_with_the_reason() {
        for asked in STRONG {
            let error = Policy::default().set("consistency", asked).unwrap_err();
            assert_eq!(error, PolicyError::Strong { asked: asked.to_owned() });
            let text = error.to_string();
            assert!(text.contains("consensus") && text.contains("docs/concepts/consistency.md"));
        }
        let error = Policy::default().set("consistency", "maybe").unwrap_err();
        assert_eq!(error.to_string(), "consistency \"maybe\": expected eventual or causal");
    }
}
