//! This agent's copy of all records. It follows the keyspace one key at a time.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex, OnceLock};

use tidings::acl::AclChanges;

use super::index::Index;
use super::records::{DELETED, Stored};
use super::rules::{Level, Rule};
use super::table::{Merged, Tables};
use super::{
    ANONYMOUS, AclToken, Caller, Kind, Link, MANAGEMENT_POLICY, Options, POISONED, Policy,
    Resource, Role, Rules, Stamp,
};
use crate::config::tokens::{Token, Tokens};

#[derive(Default)]
pub(super) struct State {
    pub(super) options: Options,
    pub(super) file: Option<Tokens>,
    pub(super) has_copy: bool,
    /// The keyspace, whose values are shared with the node.
    pub(super) values: HashMap<Arc<[u8]>, Arc<[u8]>>,
    pub(super) bytes: usize,
    /// These three have no record that is deleted or unreadable.
    pub(super) policies: BTreeMap<String, (Policy, Arc<Tables>)>,
    pub(super) roles: BTreeMap<String, Role>,
    pub(super) tokens: HashMap<String, KnownToken>,
    pub(super) merged: Arc<Merged>,
    /// Sorted. Only concurrent creations give a secret several, and then the first one counts.
    pub(super) accessors: HashMap<Token, Vec<String>>,
    /// The number of tokens that have a secret.
    secrets: usize,
    /// The policies and roles, by [`name_key`].
    names: Index,
    roles_by_policy: Index,
    /// The tokens whose rights are worked out, by the ids of their policies and roles.
    resolved: Mutex<Index>,
    /// The times at which tokens expire, with their accessors.
    expiries: BTreeSet<(u64, String)>,
    /// The keys of deleted records. They stay here even if the keyspace loses the delete.
    deleted: HashSet<String>,
    pub(super) deleted_secrets: HashSet<Token>,
    /// The deleted records that the keyspace has again. Other agents may accept them.
    pub(super) revived: BTreeSet<String>,
    pub(super) unreadable: BTreeSet<String>,
}

pub(super) struct KnownToken {
    pub(super) token: AclToken,
    pub(super) hash: Option<Token>,
    /// It is worked out at the first use. `None` while a policy or a role is missing.
    pub(super) caller: OnceLock<Option<Caller>>,
}

impl State {
    pub(super) fn new(options: Options, file: Option<Tokens>) -> State {
        let mut state = State { options, file, ..State::default() };
        let stamp = Stamp { created_ms: 1, modified_ms: 1 };
        let parsed = Rules(Resource::ALL.map(|resource| Rule::all(resource, Level::Write)).into());
        let policy = Policy {
            id: MANAGEMENT_POLICY.to_owned(),
            name: "global-management".to_owned(),
            description: "The built-in policy that allows everything".to_owned(),
            rules: parsed.to_string(),
            datacenters: Vec::new(),
            stamp,
        };
        state.insert(Stored::Policy { policy, parsed });
        let (accessor, description) = (ANONYMOUS.to_owned(), "Anonymous Token".to_owned());
        let token = AclToken { accessor, description, stamp, ..AclToken::default() };
        state.insert(Stored::Token { token, hash: None });
        state
    }

    /// Returns whether anything has changed.
    pub(super) fn apply(&mut self, AclChanges { mut values, complete }: AclChanges) -> bool {
        if complete {
            for key in self.values.keys() {
                values.entry(Arc::clone(key)).or_default();
            }
        }
        values.retain(|key, value| self.values.get(key) != value.as_ref());
        let has_changed = !values.is_empty();
        for (key, value) in values {
            let name = String::from_utf8_lossy(&key);
            if let Some(id) = self.set(&name, value.as_deref()) {
                self.forget_rights(&id);
            }
            self.bytes -= self.values.remove(&key).map_or(0, |old| key.len() + old.len());
            if let Some(value) = value {
                self.bytes += key.len() + value.len();
                self.values.insert(Arc::clone(&key), value);
            }
            self.review_delete(name.strip_prefix(DELETED).unwrap_or(&name));
        }
        self.merged.forget_unused();
        has_changed
    }

    pub(super) fn set_default(&mut self, allows: bool) {
        self.options.allows_by_default = allows;
        self.tokens.values_mut().for_each(|known| drop(known.caller.take()));
        *self.resolved.get_mut().expect(POISONED) = Index::default();
    }

    pub(super) fn is_deleted(&self, kind: Kind, id: &str) -> bool {
        self.deleted.contains(&kind.key(id))
    }

    /// `None` if there is no such record.
    pub(super) fn stamp(&self, kind: Kind, id: &str) -> Option<Stamp> {
        match kind {
            Kind::Token => self.tokens.get(id).map(|known| known.token.stamp),
            Kind::Policy => self.policies.get(id).map(|(policy, _)| policy.stamp),
            Kind::Role => self.roles.get(id).map(|role| role.stamp),
        }
    }

    /// Only concurrent writes give a name several ids.
    pub(super) fn named(&self, kind: Kind, name: &str) -> Vec<&str> {
        self.names.get(&name_key(kind, name)).collect()
    }

    /// How many records have the name or the secret of another one.
    pub(super) fn duplicates(&self) -> usize {
        self.names.duplicates() + self.secrets - self.accessors.len()
    }

    /// The accessors of the tokens that have expired by this time.
    pub(super) fn expired(&self, by_ms: u64) -> impl Iterator<Item = &str> {
        let expired = self.expiries.iter().take_while(move |(at_ms, _)| *at_ms <= by_ms);
        expired.map(|(_, accessor)| accessor.as_str())
    }

    /// Without this, a token would keep its rights when one of its policies or roles changes.
    pub(super) fn note_resolved(&self, token: &AclToken) {
        let mut resolved = self.resolved.lock().expect(POISONED);
        links_of(token).for_each(|link| resolved.add(&link.id, &token.accessor));
    }

    /// Returns the id if it is that of a policy or a role.
    fn set(&mut self, key: &str, value: Option<&[u8]>) -> Option<String> {
        let deleted = key.strip_prefix(DELETED);
        // Other kinds of records belong to a later release.
        let (kind, id) = Kind::of(deleted.unwrap_or(key))?;
        if is_built_in(kind, id) && (deleted.is_some() || kind == Kind::Policy) {
            return None;
        }
        self.remove(kind, id);
        // The key alone deletes, even if its value is damaged.
        self.deleted.extend(deleted.map(str::to_owned));
        match value.and_then(|value| Stored::read(key.as_bytes(), value)) {
            Some(stored) if deleted.is_some() || !self.is_deleted(kind, id) => self.insert(stored),
            _ if self.is_deleted(kind, id) => {}
            // The anonymous token is never removed, so it was lost, and its `deny` rules with it.
            _ if value.is_some() || is_built_in(kind, id) => {
                tracing::warn!(
                    "acl: {key:?} is unreadable, so the tokens that need it are refused"
                );
                self.unreadable.insert(key.to_owned());
            }
            _ => {}
        }
        (kind != Kind::Token).then(|| id.to_owned())
    }

    fn review_delete(&mut self, record: &str) {
        let has = |key: &str| self.values.contains_key(key.as_bytes());
        if self.deleted.contains(record) && has(record) && !has(&format!("{DELETED}{record}")) {
            self.revived.insert(record.to_owned());
        } else {
            self.revived.remove(record);
        }
    }

    fn insert(&mut self, stored: Stored) {
        match stored {
            Stored::Policy { policy, parsed } => {
                self.names.add(&name_key(Kind::Policy, &policy.name), &policy.id);
                self.policies.insert(policy.id.clone(), (policy, Arc::new(Tables::of(&parsed.0))));
            }
            Stored::Role { role } => {
                self.names.add(&name_key(Kind::Role, &role.name), &role.id);
                for link in &role.grants.policies {
                    self.roles_by_policy.add(&link.id, &role.id);
                }
                self.roles.insert(role.id.clone(), role);
            }
            Stored::Token { token, hash } => {
                if let Some(hash) = hash {
                    let accessors = self.accessors.entry(hash).or_default();
                    accessors.push(token.accessor.clone());
                    accessors.sort();
                    self.secrets += 1;
                }
                self.expiries.extend(token.expires_ms.map(|at_ms| (at_ms, token.accessor.clone())));

                let (accessor, caller) = (token.accessor.clone(), OnceLock::new());
                self.tokens.insert(accessor, KnownToken { token, hash, caller });
            }
            Stored::Deleted { hash, .. } => self.deleted_secrets.extend(hash),
        }
    }

    fn remove(&mut self, kind: Kind, id: &str) {
        self.unreadable.remove(&kind.key(id));
        match kind {
            Kind::Policy => {
                let Some((policy, _)) = self.policies.remove(id) else { return };
                self.names.remove(&name_key(kind, &policy.name), id);
            }
            Kind::Role => {
                let Some(role) = self.roles.remove(id) else { return };
                self.names.remove(&name_key(kind, &role.name), id);
                for link in &role.grants.policies {
                    self.roles_by_policy.remove(&link.id, id);
                }
            }
            Kind::Token => self.remove_token(id),
        }
    }

    fn remove_token(&mut self, id: &str) {
        let Some(KnownToken { token, hash, .. }) = self.tokens.remove(id) else { return };
        let resolved = self.resolved.get_mut().expect(POISONED);
        links_of(&token).for_each(|link| resolved.remove(&link.id, id));
        if let Some(at_ms) = token.expires_ms {
            self.expiries.remove(&(at_ms, token.accessor));
        }

        let Some(hash) = hash else { return };
        let mut accessors = self.accessors.remove(&hash).unwrap_or_default();
        accessors.retain(|accessor| accessor != id);
        self.accessors.extend((!accessors.is_empty()).then_some((hash, accessors)));
        self.secrets -= 1;
    }

    /// Only the tokens that depend on this policy or role work out their rights again.
    fn forget_rights(&mut self, id: &str) {
        let resolved = self.resolved.get_mut().expect(POISONED);
        let changed = self.roles_by_policy.get(id).chain([id]);
        for accessor in changed.flat_map(|id| resolved.take(id)) {
            let known = self.tokens.get_mut(&accessor).expect("a removed token leaves the index");
            known.caller.take();
        }
    }
}

pub(super) fn is_built_in(kind: Kind, id: &str) -> bool {
    matches!((kind, id), (Kind::Policy, MANAGEMENT_POLICY) | (Kind::Token, ANONYMOUS))
}

/// Names match in any letter case.
fn name_key(kind: Kind, name: &str) -> String {
    kind.key(&name.to_ascii_lowercase())
}

fn links_of(token: &AclToken) -> impl Iterator<Item = &Link> {
    token.grants.policies.iter().chain(&token.roles)
}
