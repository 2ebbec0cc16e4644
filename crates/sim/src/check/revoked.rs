//! Rule 20: a delete wins against an earlier write, even if its node had not seen that write. An
//! unseen write may only survive on a host that was no longer remembered, as a live or a failed
//! member, when the tombstone was collected, or if tombstones have exceeded their budget.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::io::{CommandId, Reply, Status};
use tidings_proto::limits::Limits;

use crate::world::World;

/// Keys that are written once and deleted once.
#[derive(Debug, Default)]
pub(crate) struct Grants(BTreeMap<String, Grant>);

#[derive(Debug)]
struct Grant {
    write: CommandId,
    delete: Option<CommandId>,
    /// Whether the node that deleted the key had its value.
    seen: bool,
    collected_at: BTreeSet<usize>,
    excused: bool,
}

impl World {
    pub(crate) fn grant(&mut self, host: usize, key: String) {
        if !self.grants.0.contains_key(&key) {
            let (write, collected_at) = (self.set(host, &key, "v"), BTreeSet::new());
            let grant = Grant { write, delete: None, seen: false, collected_at, excused: false };
            self.grants.0.insert(key, grant);
        }
    }

    pub(crate) fn revoke(&mut self, host: usize, key: String) {
        if self.grants.0.get(&key).is_some_and(|grant| grant.delete.is_none()) {
            let (seen, delete) = (self.get(host, &key).is_some(), Some(self.delete(host, &key)));
            self.grants
                .0
                .entry(key)
                .and_modify(|grant| (grant.seen, grant.delete) = (seen, delete));
        }
    }

    /// Checks the rule in a quiet world.
    pub(crate) fn revoked_keys_are_gone(&self) -> Result<(), String> {
        for (key, grant) in self.grants.0.iter().filter(|(_, grant)| !grant.excused) {
            let write = self.acknowledgement(Some(grant.write));
            let Some((write, delete)) = write.zip(self.acknowledgement(grant.delete)) else {
                continue;
            };
            let binding = delete.0 > write.0 && self.is_held(&delete.1);
            if binding && let Some(host) = self.members().find(|&h| self.get(h, key).is_some()) {
                let (name, how) = (self.name(host), if grant.seen { "had" } else { "had not" });
                return Err(format!(
                    "rule 20: {key} is back at {name} after a delete that {how} seen it"
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn has_excused_delete(&self) -> bool {
        self.grants.0.values().any(|grant| grant.excused)
    }

    /// Call this when a node has dropped tombstones.
    pub(crate) fn after_collection(&mut self, host: usize) {
        let mut grants = std::mem::take(&mut self.grants);
        let view = self.view(host);
        let is_forgotten = |other: usize| {
            view.member_by_id(self.id(other)).is_none_or(|member| member.status > Status::Failed)
        };
        // Only lowered limits let a scenario reach the budget for tombstones.
        let is_over_budget = view.config().limits != Limits::default()
            && self.up().any(|host| self.node(host).stats().gc_passes_forced > 0);
        for (key, grant) in grants.0.iter_mut().filter(|(_, grant)| !grant.seen) {
            let applied =
                self.acknowledgement(grant.delete).is_some_and(|(_, dot)| view.covers(dot));
            if applied && self.entry(host, key).is_none() && grant.collected_at.insert(host) {
                grant.excused |= is_over_budget
                    || (0..self.len()).any(|h| is_forgotten(h) && self.has_value(h, key));
            }
        }
        self.grants = grants;
    }

    /// Call this when a backup was restored. Nobody could have waited for the writes in it.
    pub(crate) fn after_restore(&mut self, host: usize) {
        let mut grants = std::mem::take(&mut self.grants);
        for (key, grant) in grants.0.iter_mut().filter(|(_, grant)| !grant.seen) {
            grant.excused |= !grant.collected_at.is_empty() && self.has_value(host, key);
        }
        self.grants = grants;
    }

    fn has_value(&self, host: usize, key: &str) -> bool {
        if self.is_up(host) {
            return self.get(host, key).is_some();
        }
        self.stored_at(host).find("kv", key.as_bytes()).is_some_and(|kept| kept.entry.is_live())
    }

    fn acknowledgement(&self, command: Option<CommandId>) -> Option<(Hlc, Dot)> {
        let Ok(Reply::Written { dots, timestamp }) = self.reply_to(command?)? else { return None };
        Some((*timestamp, dots[0]))
    }
}

#[cfg(test)]
mod tests {
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use std::time::Duration;
    use tidings_proto::Config;

    /// Breaks the rule: the partition has not healed yet.
    #[test]
    fn a_key_that_outlives_a_later_delete_is_found() {
        let mut world = joined(1, WorldConfig::default(), 3, &Config::local());
        world.split_off([2]);
        world.grant(2, "k".to_owned());
        world.run_for(Duration::from_secs(1));
        world.revoke(0, "k".to_owned());
        assert!(world.revoked_keys_are_gone().unwrap_err().starts_with("rule 20: k is back at n2"));
        world.net.heal();
        world.run_for(Duration::from_secs(10));
        assert_eq!(world.revoked_keys_are_gone(), Ok(()));
    }
}
