//! This agent's copy of all records. It follows the keyspace one key at a time.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use tidings::acl::AclChanges;

use super::records::{DELETED, Stored};
use super::rules::{Level, Rule};
use super::table::{Merged, Tables};
use super::{
    ANONYMOUS, AclToken, Caller, Kind, Link, MANAGEMENT_POLICY, Options, Policy, Resource, Role,
    Rules, Stamp,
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
        let (has_changed, mut linked) = (!values.is_empty(), HashSet::new());
        for (key, value) in values {
            let name = String::from_utf8_lossy(&key);
            linked.extend(self.set(&name, value.as_deref()));
            self.bytes -= self.values.remove(&key).map_or(0, |old| key.len() + old.len());
            if let Some(value) = value {
                self.bytes += key.len() + value.len();
                self.values.insert(Arc::clone(&key), value);
            }
            self.review_delete(name.strip_prefix(DELETED).unwrap_or(&name));
        }
        if !linked.is_empty() {
            self.forget_rights(linked);
        }
        self.merged.forget_unused();
        has_changed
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

    /// The ids and names of all policies or all roles.
    pub(super) fn names(&self, kind: Kind) -> Vec<(&str, &str)> {
        match kind {
            Kind::Token => Vec::new(),
            Kind::Policy => self.policies.values().map(|(it, _)| (&*it.id, &*it.name)).collect(),
            Kind::Role => self.roles.values().map(|it| (&*it.id, &*it.name)).collect(),
        }
    }

    /// Only concurrent writes give a name several ids.
    pub(super) fn named(&self, kind: Kind, name: &str) -> Vec<&str> {
        let names = self.names(kind).into_iter();
        names.filter(|(_, other)| other.eq_ignore_ascii_case(name)).map(|(id, _)| id).collect()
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
                self.policies.insert(policy.id.clone(), (policy, Arc::new(Tables::of(&parsed.0))));
            }
            Stored::Role { role } => drop(self.roles.insert(role.id.clone(), role)),
            Stored::Token { token, hash } => {
                if let Some(hash) = hash {
                    let accessors = self.accessors.entry(hash).or_default();
                    accessors.push(token.accessor.clone());
                    accessors.sort();
                }
                let (accessor, caller) = (token.accessor.clone(), OnceLock::new());
                self.tokens.insert(accessor, KnownToken { token, hash, caller });
            }
            Stored::Deleted { hash, .. } => self.deleted_secrets.extend(hash),
        }
    }

    fn remove(&mut self, kind: Kind, id: &str) {
        self.unreadable.remove(&kind.key(id));
        match kind {
            Kind::Policy => drop(self.policies.remove(id)),
            Kind::Role => drop(self.roles.remove(id)),
            Kind::Token => {
                let Some(hash) = self.tokens.remove(id).and_then(|known| known.hash) else {
                    return;
                };
                let mut accessors = self.accessors.remove(&hash).unwrap_or_default();
                accessors.retain(|accessor| accessor != id);
                self.accessors.extend((!accessors.is_empty()).then_some((hash, accessors)));
            }
        }
    }

    /// Only the tokens that depend on these policies and roles work out their rights again.
    fn forget_rights(&mut self, mut ids: HashSet<String>) {
        let has =
            |ids: &HashSet<String>, links: &[Link]| links.iter().any(|it| ids.contains(&it.id));
        let roles = self.roles.values().filter(|role| has(&ids, &role.grants.policies));
        let roles: Vec<String> = roles.map(|role| role.id.clone()).collect();
        ids.extend(roles);
        for KnownToken { token, caller, .. } in self.tokens.values_mut() {
            if has(&ids, &token.grants.policies) || has(&ids, &token.roles) {
                caller.take();
            }
        }
    }
}

pub(super) fn is_built_in(kind: Kind, id: &str) -> bool {
    matches!((kind, id), (Kind::Policy, MANAGEMENT_POLICY) | (Kind::Token, ANONYMOUS))
}
