//! How much a command can add to the state, for a leader that has yet to propose it.

use super::{State, keys, sessions};
use crate::model::{Command, Operation};

impl State {
    /// An upper bound: conditions count as met, and deletes beside writes free nothing.
    pub(crate) fn growth(&self, command: &Command) -> u64 {
        match command {
            Command::Transact(operations) => {
                operations.iter().map(|operation| self.growth_by(operation)).sum()
            }
            Command::Import { entries } => {
                entries.iter().map(|entry| self.growth_at(&entry.key, &entry.value)).sum()
            }
            Command::CreateSession { spec, .. } => sessions::weight(spec),
            Command::DestroySession { .. }
            | Command::ExpireSession { .. }
            | Command::EndDelay { .. }
            | Command::ClosePrefix { .. }
            | Command::CancelPrefix { .. }
            | Command::OpenPrefix { .. }
            | Command::DecideRing { .. } => 0,
        }
    }

    fn growth_by(&self, operation: &Operation) -> u64 {
        match operation {
            // A release writes a value too, which must not keep a lock from being released.
            Operation::Unlock { value, .. } if value.len() <= RELEASE_VALUE_BYTES => 0,
            _ => operation.value().map_or(0, |value| self.growth_at(operation.key(), value)),
        }
    }

    fn growth_at(&self, key: &[u8], value: &[u8]) -> u64 {
        let before = self.keys.get(key).map_or(0, |entry| keys::weight(entry));
        let after = (key.len() + value.len()) as u64 + keys::BOOKKEEPING_BYTES;
        after.saturating_sub(before)
    }
}

/// A release with a longer value counts like any other write.
const RELEASE_VALUE_BYTES: usize = 1024;
