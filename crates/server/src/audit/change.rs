//! What a request has changed, where its path does not say that. It has names, and never a value.

use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct Change {
    action: Action,
    kind: &'static str,
    name: String,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Write,
    Delete,
    /// The token, role or policy of the first change has gained this.
    Add,
    /// It has lost this.
    Remove,
}

/// The part of a line that only the handler of a request knows.
#[derive(Default, Serialize)]
pub struct Effects {
    /// The ID or accessor of a new policy, role or token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<Change>,
}

impl Change {
    pub fn new(action: Action, kind: &'static str, name: impl Into<String>) -> Change {
        Change { action, kind, name: name.into() }
    }

    pub fn of_key(action: Action, kind: &'static str, key: &[u8]) -> Change {
        Change::new(action, kind, super::target::encoded(key))
    }
}
