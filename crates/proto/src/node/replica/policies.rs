//! The policies of keyspaces. They are stored as entries of a reserved keyspace, so that all nodes
//! agree on them.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::base::operation::Kind;
use crate::base::policy::{Consistency, DEFAULT_KEYSPACE, POLICIES, Policy, Values, is_reserved};
use crate::io::{Alarm, CommandError, CommandId, Conflict, Event, Outbox, Reply};
use crate::limits::{KEYSPACE_BYTES_MAX, KEYSPACES_MAX};
use crate::node::env::INTERNAL;
use crate::node::replica::writes::check_lifetime;
use crate::node::replica::{Replica, ReplicaCx};
use crate::state::flag;

fn may_declare(keyspace: &str, policy: Policy) -> Result<(), CommandError> {
    check_lifetime(policy.lifetime_ms.map(Duration::from_millis))?;
    if keyspace.is_empty() || keyspace.len() > KEYSPACE_BYTES_MAX {
        return Err(CommandError::Keyspace { name: keyspace.to_owned() });
    }
    if is_reserved(keyspace) {
        return Err(CommandError::Reserved { keyspace: keyspace.to_owned() });
    }
    Ok(())
}

impl Replica {
    /// The declared policy of a keyspace, or the default.
    pub(crate) fn policy(&self, keyspace: &str) -> Policy {
        self.declared(keyspace).unwrap_or_default()
    }

    pub(crate) fn declared(&self, keyspace: &str) -> Option<Policy> {
        let kept = self.store.find(POLICIES, keyspace.as_bytes())?;
        Policy::read(std::str::from_utf8(kept.entry.value.as_deref()?).ok()?)
    }

    /// Whether this node knows a declaration of the keyspace or a write to it.
    pub(crate) fn knows_keyspace(&self, name: &str) -> bool {
        name == DEFAULT_KEYSPACE
            || is_reserved(name)
            || name == flag::KEYSPACE
            || self.store.has_keyspace(name)
            || self.declared(name).is_some()
    }

    pub(crate) fn policies(&self) -> Vec<(String, Option<Policy>)> {
        let written = self.store.keyspaces().filter(|name| !is_reserved(name));
        let mut names: BTreeSet<String> = written.map(|name| name.to_string()).collect();
        let declared = self.store.with_prefix(POLICIES, b"");
        names.extend(declared.filter_map(|k| String::from_utf8(k.entry.key.to_vec()).ok()));
        names.insert(DEFAULT_KEYSPACE.to_owned());
        let policy = |name: String| {
            let policy = self.declared(&name);
            (name, policy)
        };
        names.into_iter().map(policy).collect()
    }

    /// Checks whether users may write values of this kind to a keyspace. `None` stands for plain
    /// values.
    pub(crate) fn policy_admits(
        &self,
        keyspace: &str,
        kind: Option<Kind>,
    ) -> Result<(), CommandError> {
        if is_reserved(keyspace) {
            return Err(CommandError::Reserved { keyspace: keyspace.to_owned() });
        }
        match self.policy(keyspace).values {
            values if values.admit(kind) => Ok(()),
            Values::Any | Values::Plain => {
                Err(CommandError::Policy { keyspace: keyspace.to_owned(), holds: "lww" })
            }
            Values::Merging(kind) => {
                Err(CommandError::Policy { keyspace: keyspace.to_owned(), holds: kind.as_str() })
            }
        }
    }

    /// Raises an alarm if two nodes have declared different policies concurrently.
    pub(crate) fn check_policy_conflict(&self, conflict: &Conflict, out: &mut Outbox) {
        if *conflict.keyspace != *POLICIES {
            return;
        }
        let Ok(keyspace) = String::from_utf8(conflict.key.to_vec()) else { return };
        let text = conflict.value.as_deref().and_then(|value| std::str::from_utf8(value).ok());
        let stands = self.policy(&keyspace);
        if text.and_then(Policy::read) != Some(stands) {
            out.event(Event::Alarm(Alarm::PolicyConflict { keyspace, stands }));
        }
    }

    pub(crate) fn may_read(&self, keyspace: &str, synced: bool) -> Result<(), CommandError> {
        if !self.knows_keyspace(keyspace) {
            return Err(CommandError::UnknownKeyspace { name: keyspace.to_owned() });
        }
        let causal = || self.policy(keyspace).consistency == Consistency::Causal;
        if self.store.is_early(Some(keyspace)) || !synced && causal() {
            return Err(CommandError::NotSynced);
        }
        Ok(())
    }
}

impl ReplicaCx<'_> {
    pub(crate) fn declare(&mut self, command: CommandId, keyspace: String, policy: Policy) {
        let writes = vec![(keyspace.clone().into_bytes(), Some(policy.to_string().into_bytes()))];
        let may = may_declare(&keyspace, policy).and_then(|()| self.may_accept(POLICIES, &writes));
        if let Err(error) = may {
            self.env.stats.writes_refused += 1;
            return self.env.reply(command, Err(error));
        }
        let entries = self.number(POLICIES, writes, None);
        self.make_durable(command, entries, None);
    }

    pub(crate) fn expect_policy(
        &mut self,
        keyspace: String,
        policy: Policy,
    ) -> Result<Reply, CommandError> {
        may_declare(&keyspace, policy)?;
        if self.replica.writes.expected.len() >= KEYSPACES_MAX {
            return Err(CommandError::Full { what: "keyspaces", max: KEYSPACES_MAX });
        }
        self.replica.writes.expected.push((keyspace, policy));
        Ok(Reply::Done)
    }

    /// Declares the keyspaces from this node's settings that no other node has declared.
    pub(crate) fn run_policies(&mut self) {
        if self.replica.writes.expected.is_empty()
            || !self.swim.is_synced()
            || self.replica.writes.refused()
        {
            return;
        }
        for (keyspace, policy) in std::mem::take(&mut self.replica.writes.expected) {
            match self.replica.declared(&keyspace) {
                None => self.declare(INTERNAL, keyspace, policy),
                Some(stands) if stands != policy => {
                    let alarm = Alarm::PolicyConflict { keyspace, stands };
                    self.env.out.event(Event::Alarm(alarm));
                }
                Some(_) => {}
            }
        }
    }
}
