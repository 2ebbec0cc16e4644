//! Rule 21: no key gets stuck. A node that accepts writes refuses no delete, and a key
//! that reads as absent accepts a value of any kind.

use tidings_proto::base::operation::Operation;
use tidings_proto::io::{Command, CommandError, CommandId};

use crate::world::World;

impl World {
    /// Checks the rule when a node refuses a command.
    pub(crate) fn check_refusal(&mut self, id: CommandId, error: &CommandError) {
        let Some((host, command)) = self.seen.pending.get(&id) else { return };
        let (keyspace, keys, deletes) = match command {
            Command::Write { keyspace, writes } if !writes.is_empty() => {
                let keys = writes.iter().map(|(key, _)| key).collect();
                (keyspace, keys, writes.iter().all(|(_, value)| value.is_none()))
            }
            Command::Update { keyspace, key, operation, .. } => {
                (keyspace, vec![key], *operation == Operation::Clear)
            }
            _ => return,
        };
        let is_absent = |key: &&Vec<u8>| self.view(*host).last_write(keyspace, key).is_none();
        let wrong = match error {
            CommandError::Kind { .. } => deletes || keys.iter().all(is_absent),
            CommandError::Full { .. } | CommandError::ValueLength { .. } => deletes,
            _ => false,
        };
        if wrong && self.stuck.is_none() {
            let (name, key) = (self.name(*host), String::from_utf8_lossy(keys[0]));
            let verb = if deletes { "delete" } else { "write" };
            self.stuck = Some(format!("rule 21: {name} cannot {verb} {key}: {error}"));
        }
    }

    /// Returns the first violation of rule 21.
    pub(crate) fn no_key_is_stuck(&self) -> Result<(), String> {
        self.stuck.clone().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use tidings_proto::Config;

    /// Breaks the rule with a reply that a faulty node could give.
    #[test]
    fn a_full_node_may_refuse_a_write_but_no_delete() {
        let config = Config { durable: true, ..Config::local() };
        let mut world = joined(1, WorldConfig::default(), 2, &config);
        let full = CommandError::Full { what: "entries", max: 1 };
        let (write, delete) = (world.set(0, "k", "v"), world.delete(0, "k"));
        world.check_refusal(write, &full);
        assert_eq!(world.no_key_is_stuck(), Ok(()));
        world.check_refusal(delete, &full);
        assert!(world.no_key_is_stuck().unwrap_err().starts_with("rule 21: n0 cannot delete k"));
    }
}
