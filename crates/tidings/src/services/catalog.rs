//! The catalog: all services of the cluster as this node knows them. The driver updates it; readers
//! take immutable listings from it, and wait for the service that they are interested in.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use tidings_proto::NodeId;
use tokio::sync::watch;

use super::external;
use super::instance::{Host, Instance, Listing, Names};
use super::outputs::Outputs;
use super::record::{Check, Health, Service};
use super::topics::{Change, Tags, Topics};
use crate::mutex::locked;

/// The services of the cluster as one node knows them. Reading it never waits.
#[derive(Debug)]
pub struct Catalog {
    state: Mutex<State>,
    /// Whether entries of external services have changed that readers do not see yet.
    pub(super) is_behind: watch::Sender<bool>,
}

#[derive(Debug)]
struct State {
    owners: BTreeMap<NodeId, Owner>,
    exact: Topics,
    any_case: Topics,
    /// Empty once the node has stopped.
    tags: Option<Tags>,
    /// The index of the last change of any service, check or node.
    latest: watch::Sender<u64>,
    /// The index of the last change of any instance, apart from its health.
    registered: watch::Sender<u64>,
    outputs: Outputs,
}

/// What one node has published, also while it is away.
#[derive(Debug, Default)]
struct Owner {
    /// `None` while the node is neither a member nor registered as an external one.
    host: Option<Arc<Host>>,
    checks: Vec<Check>,
    records: BTreeMap<String, Arc<Service>>,
    /// The instances that readers see: one for each record while there is a host.
    instances: BTreeMap<String, Arc<Instance>>,
}

/// Changes that readers will see together, under one index.
pub(super) struct Update<'a> {
    state: &'a mut State,
    index: u64,
    changes: Vec<Change>,
    /// The owners that may have nothing left.
    touched: BTreeSet<NodeId>,
    /// Whether a node or its checks have changed. It may have no instance that would show that.
    pub(super) nodes_changed: bool,
}

impl Default for Catalog {
    fn default() -> Catalog {
        let state = State {
            owners: BTreeMap::new(),
            exact: Topics::exact(),
            any_case: Topics::any_case(),
            tags: Some(Tags::default()),
            latest: watch::Sender::new(1),
            registered: watch::Sender::new(1),
            outputs: Outputs::default(),
        };
        Catalog { state: Mutex::new(state), is_behind: watch::Sender::new(false) }
    }
}

impl Catalog {
    /// The instances of a service now. Empty if nobody offers it.
    pub fn service(&self, name: &str) -> Arc<Listing> {
        locked(&self.state).exact.listing(name)
    }

    /// The instances of all services that have this name in any letter case.
    pub fn service_in_any_case(&self, name: &str) -> Arc<Listing> {
        locked(&self.state).any_case.listing(name)
    }

    /// The instances of a service, now and after each change of this service.
    pub fn follow(&self, name: &str) -> watch::Receiver<Arc<Listing>> {
        let mut state = locked(&self.state);
        if state.tags.is_some() { state.exact.follow(name) } else { stopped() }
    }

    /// The same for all services that have this name in any letter case.
    pub fn follow_in_any_case(&self, name: &str) -> watch::Receiver<Arc<Listing>> {
        let mut state = locked(&self.state);
        if state.tags.is_some() { state.any_case.follow(name) } else { stopped() }
    }

    /// The names and tags of all services, now and after each change of them.
    pub fn names(&self) -> watch::Receiver<Arc<Names>> {
        locked(&self.state).tags.as_ref().map_or_else(stopped, Tags::follow)
    }

    /// The index of the last change of any service, check or node, now and after each change.
    pub fn latest(&self) -> watch::Receiver<u64> {
        locked(&self.state).latest.subscribe()
    }

    /// The index at which an instance last appeared, disappeared, or changed in anything but its
    /// health, now and after each such change.
    pub fn registered(&self) -> watch::Receiver<u64> {
        locked(&self.state).registered.subscribe()
    }

    /// All instances on one node, by id.
    pub fn on_node(&self, id: NodeId) -> Vec<Arc<Instance>> {
        let state = locked(&self.state);
        state.owners.get(&id).map_or(Vec::new(), |o| o.instances.values().cloned().collect())
    }

    /// The checks of a node that belong to no service.
    pub fn node_checks(&self, id: NodeId) -> Vec<Check> {
        locked(&self.state).owners.get(&id).map_or(Vec::new(), |owner| owner.checks.clone())
    }

    /// The external node that has this name in any letter case.
    pub fn external_host(&self, name: &str) -> Option<Arc<Host>> {
        let id = external::identity(&name.to_lowercase());
        locked(&self.state).owners.get(&id)?.external().cloned()
    }

    /// All external nodes, with or without services, by name.
    pub fn external_hosts(&self) -> Vec<Arc<Host>> {
        let mut hosts: Vec<Arc<Host>> =
            locked(&self.state).owners.values().filter_map(Owner::external).cloned().collect();
        hosts.sort_by(|a, b| a.name.cmp(&b.name));
        hosts
    }

    /// Nodes that have published services and are not members.
    pub(super) fn absent_owners(&self) -> BTreeSet<NodeId> {
        let state = locked(&self.state);
        state.owners.iter().filter(|(_, o)| o.host.is_none()).map(|(id, _)| *id).collect()
    }

    /// Makes changes and shows them to readers. Their index is `earliest`, or the next one.
    pub(super) fn update(&self, earliest: u64, change: impl FnOnce(&mut Update<'_>)) {
        let mut state = locked(&self.state);
        if state.tags.is_none() {
            return; // the node has stopped
        }
        let index = (*state.latest.borrow() + 1).max(earliest);
        let (changes, touched) = Default::default();
        let mut update =
            Update { state: &mut state, index, changes, touched, nodes_changed: false };
        change(&mut update);
        update.publish();
    }

    /// See [`Services::set_output`](super::Services::set_output). `id` is empty for the node.
    pub(super) fn set_output(&self, me: NodeId, id: &str, check: &str, health: Health, text: &str) {
        self.update(0, |update| {
            let State { owners, outputs, .. } = &mut *update.state;
            let Some(owner) = owners.get(&me) else {
                outputs.note(id, check, health, text, &[]);
                return;
            };
            if !outputs.note(id, check, health, text, owner.checks_of(id)) {
                return;
            }
            let host = owner.host.as_deref().cloned();
            let mut record = match owner.records.get(id) {
                Some(record) => Service::clone(record),
                None => Service::of_node(owner.checks.clone()),
            };
            update.add_outputs(me, id, Some(&mut record));
            update.put_record(me, id, Some(record));
            update.put_host(me, host);
        });
    }

    pub(super) fn forget_outputs(&self, id: &str) {
        locked(&self.state).outputs.forget(id);
    }

    /// Ends all waiting readers, because the node has stopped.
    pub(crate) fn close(&self) {
        let mut state = locked(&self.state);
        state.exact.close();
        state.any_case.close();
        state.tags = None;
        state.latest = watch::Sender::new(0);
        state.registered = watch::Sender::new(0);
        self.is_behind.send_replace(false);
    }
}

impl Owner {
    fn external(&self) -> Option<&Arc<Host>> {
        self.host.as_ref().filter(|host| host.external.is_some())
    }

    /// The checks of a service or, with an empty id, of the node.
    fn checks_of(&self, id: &str) -> &[Check] {
        match id {
            "" => &self.checks,
            _ => self.records.get(id).map_or(&[], |record| &record.checks),
        }
    }
}

impl Update<'_> {
    pub(super) fn knows(&self, owner: NodeId) -> bool {
        self.state.owners.contains_key(&owner)
    }

    pub(super) fn owners(&self) -> impl Iterator<Item = (NodeId, Option<&Host>)> {
        self.state.owners.iter().map(|(id, owner)| (*id, owner.host.as_deref()))
    }

    /// Completes a new record of this node with the outputs of its checks.
    pub(super) fn add_outputs(&mut self, me: NodeId, id: &str, record: Option<&mut Service>) {
        let State { owners, outputs, .. } = &mut *self.state;
        let shown = owners.get(&me).map_or(&[][..], |owner| owner.checks_of(id));
        outputs.add_to(id, record.map_or(&mut [], |record| &mut record.checks), shown);
    }

    /// The record without an id has the checks of the node, which [`Update::put_host`] applies.
    pub(super) fn put_record(&mut self, owner_id: NodeId, id: &str, record: Option<Service>) {
        self.touched.insert(owner_id);
        let owner = self.state.owners.entry(owner_id).or_default();
        if id.is_empty() {
            let checks = record.map_or(Vec::new(), |record| record.checks);
            self.nodes_changed |= owner.checks != checks;
            owner.checks = checks;
            return;
        }
        match record {
            Some(record) if owner.records.get(id).is_some_and(|known| **known == record) => return,
            Some(record) => drop(owner.records.insert(id.to_owned(), Arc::new(record))),
            None => drop(owner.records.remove(id)),
        }
        self.changes.extend(renew_instance(owner, id, self.index));
    }

    pub(super) fn put_host(&mut self, id: NodeId, host: Option<Host>) {
        self.touched.insert(id);
        let owner = self.state.owners.entry(id).or_default();
        let host = host.map(|host| Host { checks: owner.checks.clone(), ..host });
        if owner.host.as_deref() == host.as_ref() {
            return;
        }
        self.nodes_changed |= owner.external().is_some();
        owner.host = host.map(Arc::new);
        self.nodes_changed |= owner.external().is_some();
        let ids: Vec<String> = owner.records.keys().cloned().collect();
        self.changes.extend(ids.iter().filter_map(|id| renew_instance(owner, id, self.index)));
    }

    fn publish(self) {
        let Update { state, index, changes, touched, nodes_changed } = self;
        let is_empty =
            |o: &Owner| o.records.is_empty() && o.checks.is_empty() && o.external().is_none();
        for id in touched {
            if state.owners.get(&id).is_some_and(is_empty) {
                state.owners.remove(&id);
            }
        }
        state.exact.apply(&changes, index);
        state.any_case.apply(&changes, index);
        state.tags.iter_mut().for_each(|tags| tags.apply(&changes, index));
        if changes.iter().any(|it| it.new.as_ref().is_none_or(|new| new.registered == index)) {
            state.registered.send_replace(index);
        }
        if nodes_changed || !changes.is_empty() {
            state.latest.send_replace(index);
        }
    }
}

/// Makes the instance that readers see match the owner's record.
fn renew_instance(owner: &mut Owner, id: &str, index: u64) -> Option<Change> {
    let old = owner.instances.get(id).cloned();
    let Some((host, service)) = owner.host.clone().zip(owner.records.get(id).cloned()) else {
        return owner.instances.remove(id).map(|old| Change { old: Some(old), new: None });
    };
    let is_same = |old: &&Arc<Instance>| {
        old.host.is_registered_as(&host)
            && (Arc::ptr_eq(&old.service, &service) || old.service.is_registered_as(&service))
    };
    let registered = old.as_ref().filter(is_same).map_or(index, |old| old.registered);
    let created = old.as_ref().map_or(index, |old| old.created);
    let new = Arc::new(Instance { host, service, created, modified: index, registered });
    owner.instances.insert(id.to_owned(), new.clone());
    Some(Change { old, new: Some(new) })
}

/// A channel whose sender is gone.
fn stopped<T: Default>() -> watch::Receiver<T> {
    watch::channel(T::default()).1
}
