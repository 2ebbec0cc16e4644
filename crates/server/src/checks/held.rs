//! Holds back the changes that clients make before this agent knows the policy of its cluster.
//!
//! 1. Such a change applies here at once, but its service, or the node, is no longer published.
//! 2. Its caller is saved with it, and so is the record from before it.
//! 3. At the join, each service returns to the record before its first forbidden change, and is
//!    published again.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidings::Service;

use super::loading::Offered;
use super::state::{NODE, Running, State, service_id};
use super::store::Record;
use super::{CheckDefinition, Defined, Probe, Registrar};
use crate::config::tokens::Token;

/// For each service. Every further one would keep another copy of its record.
const CALLERS_MAX: usize = 16;
const UNDONE: &str = "a client changed it before its agent had joined, and lacks the right to that";

/// A caller, and what its change needs.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Unchecked {
    /// Only the hash of its secret.
    pub token: Option<Token>,
    pub rights: BTreeSet<Right>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Right {
    WriteNode,
    WriteService(String),
    ReadService(String),
    ReadCatalog,
}

/// A service has as many unchecked callers as it can have.
#[derive(Debug)]
pub struct TooManyCallers;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct HeldChange {
    pub(super) by: Unchecked,
    pub(super) before: Record,
}

/// The unchecked changes of one owner.
#[derive(Debug, Default)]
pub(super) struct Held {
    /// The oldest comes first.
    pub(super) changes: Vec<HeldChange>,
    /// What the service files define, because no record has that.
    file_service: Option<Service>,
    file_checks: Vec<Arc<CheckDefinition>>,
}

impl Held {
    /// The files are read afterwards.
    pub(super) fn saved(changes: Vec<HeldChange>) -> Held {
        Held { changes, ..Held::default() }
    }

    pub(super) fn follow(&mut self, owner: &str, files: &Defined) {
        let defined = files.services.get(owner);
        let checks = if owner == NODE { Some(&files.checks) } else { defined.map(|it| &it.checks) };
        self.file_service = defined.map(|it| it.service.clone());
        self.file_checks = checks.into_iter().flatten().cloned().map(Arc::new).collect();
    }

    fn begin(state: &State, owner: &str) -> Held {
        let is_from_file = state.services().get(owner).is_some_and(|known| known.from_file);
        let checks = state.checks_of(owner).filter(|running| running.from_file);
        Held {
            changes: Vec::new(),
            file_service: state.service(owner).filter(|_| is_from_file),
            file_checks: checks.map(|running| Arc::clone(&running.definition)).collect(),
        }
    }
}

impl Registrar {
    /// Precedes a change of a service or, without an id, of the node.
    pub fn hold(&self, service: Option<&str>, by: Unchecked) -> Result<(), TooManyCallers> {
        let (mut state, owner) = (self.state(), service.unwrap_or(NODE));
        let mut held = state.held.remove(owner).unwrap_or_else(|| Held::begin(&state, owner));

        // If the earlier change of this caller is undone, this one is undone with it.
        let is_known = held.changes.iter().any(|change| change.by == by);
        let has_room = held.changes.len() < CALLERS_MAX;
        if !is_known && has_room {
            held.changes.push(HeldChange { by, before: state.record(owner) });
            // The change saves this with it, so no restart finds the one without the other.
            state.note_change(owner.to_owned());
        }
        state.held.insert(owner.to_owned(), held);
        if is_known || has_room { Ok(()) } else { Err(TooManyCallers) }
    }

    /// Follows the change. Without this, requests for unknown ids would fill the memory.
    pub fn forget_if_absent(&self, service: &str) {
        let mut state = self.state();
        let was_absent = |held: &Held| {
            held.file_service.is_none()
                && held.changes.iter().all(|change| change.before == Record::default())
        };
        if !state.has_owner(service) && state.held.get(service).is_some_and(was_absent) {
            state.held.remove(service);
            state.note_change(service.to_owned());
        }
        self.commit(&mut state);
    }

    /// Undoes the changes that are not allowed, and publishes the others.
    pub fn release(self: &Arc<Registrar>, is_allowed: impl Fn(&Unchecked) -> bool) {
        let (mut state, mut offered) = (self.state(), None);
        for (owner, held) in std::mem::take(&mut state.held) {
            if let Some(forbidden) = held.changes.iter().find(|change| !is_allowed(&change.by)) {
                let service = service_id(&owner);
                tracing::warn!(service, "a change of a service or the node is undone: {UNDONE}");
                let offered = offered.get_or_insert_with(|| Offered::by(&self.node));
                self.put_back(&mut state, &owner, &forbidden.before, &held, offered);
            }
            state.note_change(owner);
        }
        self.commit(&mut state);
    }

    fn put_back(
        self: &Arc<Registrar>,
        state: &mut State,
        owner: &str,
        before: &Record,
        held: &Held,
        offered: &Offered,
    ) {
        match (&before.service, &held.file_service) {
            (Some(service), _) => state.put_service(service.unpack(owner), false),
            (None, Some(service)) => state.put_service(service.clone(), true),
            (None, None) if owner == NODE => {}
            (None, None) => {
                state.remove_service(owner, UNDONE);
                return;
            }
        }

        let of_files = held.file_checks.iter().filter(|_| before.service.is_none());
        let of_files = of_files.map(|check| (check, true));
        let checks = Vec::from_iter(of_files.chain(before.checks.iter().map(|it| (it, false))));
        // A check that stays keeps its health, which for a TTL may be that of a forbidden report.
        state.retain_checks(owner, |Running { definition, .. }| {
            !matches!(definition.probe, Probe::Ttl(_))
                && checks.iter().any(|(check, _)| *check == definition)
        });
        for (check, from_file) in checks {
            self.run(state, Arc::clone(check), owner, from_file, offered.health(owner, &check.id));
        }
        state.set_maintenance(owner, before.maintenance.clone());
    }
}

impl fmt::Debug for Unchecked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unchecked").field("rights", &self.rights).finish_non_exhaustive()
    }
}
