//! What the clients of a scenario do with keys: they declare keyspaces, write, delete and read.

use std::sync::Arc;

use tidings_proto::Time;
use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::base::policy::Values;
use tidings_proto::io::Command;

use super::action::Actor;
use super::history::{KeyName, PendingWrite};
use super::play::{CommandSubject, PendingCommand, Runner};
use super::tracker::Evidence;

impl Runner<'_> {
    /// The first node declares the keyspaces as soon as it is in sync, as an agent does.
    pub(super) fn declare_keyspaces(&mut self) {
        let (host, at) = (0, self.world.now());
        for (keyspace, &policy) in &self.scenario.keyspaces {
            let command = Command::Expect { keyspace: keyspace.clone(), policy };
            let command = self.world.command(host, command);
            let about = CommandSubject::Declare { keyspace: keyspace.clone() };
            self.asked.push(PendingCommand { command, host, at, about });
        }
    }

    /// Writes a value, or deletes the key if there is none.
    pub(super) fn write(&mut self, line: usize, by: &Actor, name: KeyName, value: Option<Vec<u8>>) {
        let Some(host) = self.actor(by) else {
            let verb = verb_of(value.as_deref());
            return self.log_action(line, format!("{verb} {}: no node is running", name.key));
        };
        let kind = match self.scenario.keyspaces.get(&name.keyspace).map(|policy| policy.values) {
            Some(Values::Merging(kind)) => Some(kind),
            _ => None,
        };

        let command = command_for(&name, kind, value.clone());
        let write = PendingWrite::new(&self.world, host, name, kind, value.map(Arc::from));
        self.ask(line, host, command, CommandSubject::Write(write));
    }

    /// Follows an acknowledged write to all nodes.
    pub(super) fn written(
        &mut self,
        host: usize,
        at: Time,
        write: PendingWrite,
        (dot, timestamp): (Dot, Hlc),
    ) {
        let keyspace = write.name.keyspace.clone();
        let key = write.name.key.as_bytes().to_vec();
        let evidence = match write.kind.is_some() && write.value.is_some() {
            true => Evidence::Operation { keyspace, key, dot },
            false => Evidence::Key { keyspace, key, timestamp, dot },
        };
        let verb = verb_of(write.value.as_deref());

        self.tracker.follow(&self.world, verb, describe(&write), host, at, evidence);
        self.timeline_recorder.written(host, at);
        self.history.acknowledged(&self.world, host, at, write, dot);
    }

    /// Reads a key from a node's own copy. Reads are only counted, because there are so many.
    pub(super) fn read(&mut self, line: usize, by: &Actor, name: &KeyName) {
        let Some(host) = self.actor(by) else {
            return self.log_action(line, format!("read {}: no node is running", name.key));
        };
        self.history.read(&self.world, host, name);

        let keyspace = name.keyspace.clone();
        let key = name.key.as_bytes().to_vec();
        self.world.command(host, Command::Read { keyspace, key });
    }
}

pub(super) fn describe(write: &PendingWrite) -> String {
    format!("{} {}", verb_of(write.value.as_deref()), write.name)
}

fn verb_of(value: Option<&[u8]>) -> &'static str {
    if value.is_some() { "write" } else { "delete" }
}

/// A write adds its value to a set, and replaces the values of a register that its node holds.
fn command_for(name: &KeyName, kind: Option<Kind>, value: Option<Vec<u8>>) -> Command {
    let keyspace = name.keyspace.clone();
    let key = name.key.as_bytes().to_vec();
    let Some(kind) = kind else { return Command::Write { keyspace, writes: vec![(key, value)] } };

    let operation = match value {
        None => Operation::Clear,
        Some(element) if kind == Kind::Set => Operation::Insert(element),
        Some(value) => Operation::Assign { value, read: None },
    };
    Command::Update { keyspace, key, kind, operation }
}
