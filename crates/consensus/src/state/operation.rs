//! What all kinds of operations have in common.

use crate::model::{Bytes, Operation};

impl Operation {
    /// The key, or the prefix of a tree.
    pub fn key(&self) -> &Bytes {
        match self {
            Operation::Set { key, .. }
            | Operation::Cas { key, .. }
            | Operation::Lock { key, .. }
            | Operation::Unlock { key, .. }
            | Operation::Get { key }
            | Operation::GetOrEmpty { key }
            | Operation::Delete { key }
            | Operation::DeleteCas { key, .. }
            | Operation::CheckIndex { key, .. }
            | Operation::CheckSession { key, .. }
            | Operation::CheckNotExists { key } => key,
            Operation::GetTree { prefix } | Operation::DeleteTree { prefix } => prefix,
        }
    }

    /// Whether it can change the state, and so must go through the log.
    pub fn writes(&self) -> bool {
        self.value().is_some()
            || matches!(
                self,
                Operation::Delete { .. }
                    | Operation::DeleteCas { .. }
                    | Operation::DeleteTree { .. }
            )
    }

    pub(super) fn value(&self) -> Option<&Bytes> {
        match self {
            Operation::Set { value, .. }
            | Operation::Cas { value, .. }
            | Operation::Lock { value, .. }
            | Operation::Unlock { value, .. } => Some(value),
            _ => None,
        }
    }
}
