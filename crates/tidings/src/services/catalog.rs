//! The catalog: all services of the cluster as this node knows them. The driver updates it; readers
//! take immutable listings from it, and wait for the service that they are interested in.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tidings_proto::base::policy::SERVICES;
use tidings_proto::io::{Event, Member, MemberChange, Status};
use tidings_proto::membership::facts::EXTENDED_SINCE;
use tidings_proto::{NodeId, View};
use tokio::sync::watch;

use super::corrections::{Corrections, NODE};
use super::record::{Check, Health, Service, worst};
use crate::watch::locked;

/// A node that offers services.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Host {
    /// The identity of the member.
    pub id: NodeId,
    /// The name of the member.
    pub name: String,
    /// Its address for gossip.
    pub addr: SocketAddr,
    /// The tags of the member.
    pub tags: BTreeMap<String, String>,
    /// False once this node considers it failed.
    pub alive: bool,
    /// Checks that concern all services of the node.
    pub checks: Vec<Check>,
}

impl Host {
    /// The worst result of its own checks; critical if the node has failed.
    pub fn health(&self) -> Health {
        if self.alive { worst(&self.checks) } else { Health::Critical }
    }
}

/// One node's offer of a service.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Instance {
    /// The node that offers it.
    pub host: Arc<Host>,
    /// What that node has registered.
    pub service: Arc<Service>,
    /// The index of the service when this node first saw the instance.
    pub created: u64,
    /// The index of the service when the instance changed last.
    pub modified: u64,
}

impl Instance {
    /// The worst result of all checks of the service and its node.
    pub fn health(&self) -> Health {
        self.service.health().max(self.host.health())
    }

    /// The address and port for clients: those of the service, or the address of its node.
    pub fn target(&self) -> (String, u16) {
        let own = Some(self.service.address.clone()).filter(|address| !address.is_empty());
        (own.unwrap_or_else(|| self.host.addr.ip().to_string()), self.service.port)
    }
}

/// All instances of one service, by node and id.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Listing {
    /// Rises with every change of this service, and with no other. Never 0. It is the time of the
    /// change in microseconds, so it does not fall when a node restarts, and the indexes of
    /// different nodes are close to each other.
    pub index: u64,
    /// The instances, healthy or not.
    pub instances: Vec<Arc<Instance>>,
}

/// The names of all services with the tags of their instances.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Names {
    /// Rises when a name or a tag appears or disappears.
    pub index: u64,
    /// For each service, the tags that any of its instances has.
    pub tags: BTreeMap<Arc<str>, BTreeSet<String>>,
}

/// The services of the cluster as one node knows them. Reading it never waits.
#[derive(Debug)]
pub struct Catalog {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    owners: BTreeMap<NodeId, Owner>,
    topics: BTreeMap<Arc<str>, Topic>,
    /// Empty once the node has stopped.
    names: Option<watch::Sender<Arc<Names>>>,
    /// The index of the last change of any service or member.
    latest: watch::Sender<u64>,
    /// The index of services that this node does not remember.
    floor: u64,
    /// Topics opened since those without instances and readers were removed.
    opened: usize,
}

/// What one node has published, also while it is away.
#[derive(Debug, Default)]
struct Owner {
    /// `None` while the node is not a member.
    host: Option<Arc<Host>>,
    checks: Vec<Check>,
    records: BTreeMap<String, Arc<Service>>,
    /// The instances that readers see: one for each record while the node is a member.
    instances: BTreeMap<String, Arc<Instance>>,
}

#[derive(Debug)]
struct Topic {
    instances: BTreeSet<(NodeId, String)>,
    listing: watch::Sender<Arc<Listing>>,
}

impl Default for Catalog {
    fn default() -> Catalog {
        let state = State {
            owners: BTreeMap::new(),
            topics: BTreeMap::new(),
            names: Some(watch::Sender::new(Arc::new(Names { index: 1, tags: BTreeMap::new() }))),
            latest: watch::Sender::new(1),
            floor: 1,
            opened: 0,
        };
        Catalog { state: Mutex::new(state) }
    }
}

impl Catalog {
    /// The instances of a service now. Empty if nobody offers it.
    pub fn service(&self, name: &str) -> Arc<Listing> {
        let state = locked(&self.state);
        match state.topics.get(name) {
            Some(topic) => topic.listing.borrow().clone(),
            None => Arc::new(Listing { index: state.floor, instances: Vec::new() }),
        }
    }

    /// The instances of a service, now and after each change of this service.
    pub fn follow(&self, name: &str) -> watch::Receiver<Arc<Listing>> {
        let mut state = locked(&self.state);
        if state.names.is_none() {
            return watch::channel(Arc::default()).1; // its sender is gone: the node has stopped
        }
        state.topic(name).listing.subscribe()
    }

    /// The names and tags of all services, now and after each change of them.
    pub fn names(&self) -> watch::Receiver<Arc<Names>> {
        match &locked(&self.state).names {
            Some(names) => names.subscribe(),
            None => watch::channel(Arc::default()).1,
        }
    }

    /// The index of the last change of any service or member, now and after each change.
    pub fn latest(&self) -> watch::Receiver<u64> {
        locked(&self.state).latest.subscribe()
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

    /// Nodes that have published services and are not members.
    pub(super) fn absent_owners(&self) -> BTreeSet<NodeId> {
        let state = locked(&self.state);
        state.owners.iter().filter(|(_, o)| o.host.is_none()).map(|(id, _)| *id).collect()
    }

    /// Ends all waiting readers, because the node has stopped.
    pub(crate) fn close(&self) {
        let mut state = locked(&self.state);
        state.topics.clear();
        state.names = None;
        state.latest = watch::Sender::new(0);
    }
}

/// The driver's side of the catalog: collects the events of one turn and applies them together.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    catalog: Arc<Catalog>,
    keys: BTreeSet<Arc<[u8]>>,
    /// Members that have changed. One can keep its identity under a new name, and another can take
    /// over the name under a new identity.
    members: BTreeSet<NodeId>,
    names: BTreeSet<String>,
    /// Whether a change of a member concerns readers. Suspicions do not.
    members_changed: bool,
    /// Rises when a node other than the owner has changed an entry of this node, or when a member
    /// of an older release may be unable to read one.
    disturbed: watch::Sender<u64>,
}

impl Follower {
    /// The catalog for readers, and the signal for the publisher.
    pub(crate) fn links(&self) -> (Arc<Catalog>, watch::Receiver<u64>) {
        (self.catalog.clone(), self.disturbed.subscribe())
    }

    pub(crate) fn note(&mut self, event: &Event, me: NodeId) {
        match event {
            Event::Key { keyspace, key, dot, .. } if **keyspace == *SERVICES => {
                self.keys.insert(key.clone());
                if key.starts_with(&me.0) && !dot.is_from(me) {
                    self.disturbed.send_modify(|count| *count += 1);
                }
            }
            Event::Member { member, change } => {
                self.members_changed |=
                    !matches!(change, MemberChange::Suspect | MemberChange::Refute);
                if member.protocol < EXTENDED_SINCE {
                    self.disturbed.send_modify(|count| *count += 1);
                }
                self.members.insert(member.id);
                self.names.insert(member.name.clone());
            }
            _ => {}
        }
    }

    /// Reads everything again, because the core was started or replaced.
    pub(crate) fn restart(&mut self, view: &View<'_>) {
        self.keys.extend(view.entries(SERVICES, b"").map(|entry| entry.key));
        for member in view.members() {
            self.members.insert(member.id);
            self.names.insert(member.name);
        }
        self.disturbed.send_modify(|count| *count += 1);
    }

    /// Whether anything has changed since the last call of `refresh`.
    pub(crate) fn is_behind(&self) -> bool {
        !self.keys.is_empty() || !self.members.is_empty()
    }

    /// Applies what has changed. `now_ms` is the wall clock.
    pub(crate) fn refresh(&mut self, view: &View<'_>, now_ms: u64) {
        let mut keys = std::mem::take(&mut self.keys);
        let (members, names) = (std::mem::take(&mut self.members), std::mem::take(&mut self.names));
        let mut state = locked(&self.catalog.state);
        if state.names.is_none() {
            return; // the node has stopped
        }
        // The record of a member has the corrections of its entries.
        for id in &members {
            keys.extend(view.entries(SERVICES, &id.0).map(|entry| entry.key));
            if state.owners.contains_key(id) || Corrections::of(view, *id).contains(NODE) {
                keys.insert(id.0.into());
            }
        }
        let index = (*state.latest.borrow() + 1).max(now_ms.saturating_mul(1000));
        let mut changed = BTreeSet::new();
        let mut hosts = BTreeSet::new();
        for key in keys {
            let Some((owner, id)) = key.split_first_chunk() else { continue };
            let (owner, Ok(id)) = (NodeId(*owner), std::str::from_utf8(id)) else { continue };
            let record = record(view, &key, owner, id);
            if state.owners.entry(owner).or_default().store(id, record) {
                hosts.insert(owner);
            }
            state.renew_instance(owner, id, index, &mut changed);
        }
        // A member can be unknown when its services arrive.
        let concerned = |(id, owner): &(&NodeId, &Owner)| {
            members.contains(*id) || owner.host.as_ref().is_none_or(|h| names.contains(&h.name))
        };
        hosts.extend(state.owners.iter().filter(concerned).map(|(id, _)| *id));
        for id in hosts {
            state.renew_host(id, host(view, id), index, &mut changed);
        }
        state.owners.retain(|_, owner| !owner.records.is_empty() || !owner.checks.is_empty());
        state.publish(&changed, index);
        if std::mem::take(&mut self.members_changed) || !changed.is_empty() {
            state.latest.send_replace(index);
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.catalog.close();
    }
}

/// The record that an owner has published, with its correction.
fn record(view: &View<'_>, key: &[u8], owner: NodeId, id: &str) -> Option<Service> {
    let written = view.entry(SERVICES, key).and_then(|entry| Service::read(&entry));
    let no_checks = || id.is_empty().then(|| (NODE, Service::of_node(Vec::new())));
    let (seq, record) = written.or_else(no_checks)?;
    Corrections::of(view, owner).apply(seq, record)
}

/// The node as a host of services, unless it has left.
fn host(view: &View<'_>, id: NodeId) -> Option<Host> {
    let Member { name, addr, mut tags, status, .. } = view.member_by_id(id)?;
    if matches!(status, Status::Left | Status::Leaving) {
        return None;
    }
    tags.retain(|tag, _| !tag.starts_with('.')); // the others are for this library
    Some(Host { id, name, addr, tags, alive: status != Status::Failed, checks: Vec::new() })
}

impl Owner {
    /// Returns whether the checks of the node have changed; their record has no id.
    fn store(&mut self, id: &str, record: Option<Service>) -> bool {
        if id.is_empty() {
            let checks = record.map_or(Vec::new(), |record| record.checks);
            return std::mem::replace(&mut self.checks, checks.clone()) != checks;
        }
        match record {
            Some(record) if self.records.get(id).is_some_and(|known| **known == record) => {}
            Some(record) => drop(self.records.insert(id.to_owned(), Arc::new(record))),
            None => drop(self.records.remove(id)),
        }
        false
    }
}

impl State {
    fn topic(&mut self, name: &str) -> &mut Topic {
        if !self.topics.contains_key(name) {
            self.opened += 1;
            if self.opened > TOPICS_OPENED_MAX {
                self.close_topics();
            }
            let listing = Arc::new(Listing { index: self.floor, instances: Vec::new() });
            let topic = Topic { instances: BTreeSet::new(), listing: watch::Sender::new(listing) };
            self.topics.insert(name.into(), topic);
        }
        self.topics.get_mut(name).expect("inserted above")
    }

    /// Removes services without instances that nobody waits for.
    fn close_topics(&mut self) {
        let floor = &mut self.floor;
        self.topics.retain(|_, topic| {
            let used = !topic.instances.is_empty() || topic.listing.receiver_count() > 0;
            if !used {
                *floor = (*floor).max(topic.listing.borrow().index);
            }
            used
        });
        self.opened = 0;
    }

    /// Makes the instance that readers see match the owner's record. Adds the names of services
    /// whose listing has changed.
    fn renew_instance(
        &mut self,
        owner_id: NodeId,
        id: &str,
        index: u64,
        changed: &mut BTreeSet<Arc<str>>,
    ) {
        let Some(owner) = self.owners.get_mut(&owner_id) else { return };
        let old = owner.instances.get(id).cloned();
        let new = owner.host.as_ref().zip(owner.records.get(id)).map(|(host, service)| {
            let created = old.as_ref().map_or(index, |old| old.created);
            let (host, service) = (host.clone(), service.clone());
            Arc::new(Instance { host, service, created, modified: index })
        });
        let same = |a: &Instance, b: &Instance| a.host == b.host && a.service == b.service;
        match (&old, &new) {
            (None, None) => return,
            (Some(old), Some(new)) if same(old, new) => return,
            _ => {}
        }
        match &new {
            Some(new) => owner.instances.insert(id.to_owned(), new.clone()),
            None => owner.instances.remove(id),
        };
        let name = |instance: &Arc<Instance>| instance.service.name.clone();
        let (before, after) = (old.as_ref().map(name), new.as_ref().map(name));
        if let Some(name) = before.as_ref().filter(|name| Some(*name) != after.as_ref()) {
            self.topic(name).instances.remove(&(owner_id, id.to_owned()));
        }
        if let Some(name) = &after {
            self.topic(name).instances.insert((owner_id, id.to_owned()));
        }
        changed.extend(before.into_iter().chain(after).map(Arc::from));
    }

    fn renew_host(
        &mut self,
        id: NodeId,
        host: Option<Host>,
        index: u64,
        changed: &mut BTreeSet<Arc<str>>,
    ) {
        let Some(owner) = self.owners.get_mut(&id) else { return };
        let host = host.map(|host| Host { checks: owner.checks.clone(), ..host });
        if owner.host.as_deref() == host.as_ref() {
            return;
        }
        owner.host = host.map(Arc::new);
        let ids: Vec<String> = owner.records.keys().cloned().collect();
        ids.iter().for_each(|service| self.renew_instance(id, service, index, changed));
    }

    /// Shows the new listings to their readers.
    fn publish(&mut self, changed: &BTreeSet<Arc<str>>, index: u64) {
        if changed.is_empty() {
            return;
        }
        for name in changed {
            let Some(topic) = self.topics.get(name) else { continue };
            let find = |(owner, id): &(NodeId, String)| self.owners.get(owner)?.instances.get(id);
            let mut instances: Vec<Arc<Instance>> =
                topic.instances.iter().filter_map(find).cloned().collect();
            instances
                .sort_by(|a, b| (&a.host.name, &a.service.id).cmp(&(&b.host.name, &b.service.id)));
            topic.listing.send_replace(Arc::new(Listing { index, instances }));
        }
        if let Some(names) = &self.names {
            let mut tags = names.borrow().tags.clone();
            for name in changed {
                match self.topics.get(name).map(|topic| topic.listing.borrow().clone()) {
                    Some(listing) if !listing.instances.is_empty() => {
                        let all = listing.instances.iter().flat_map(|i| i.service.tags.clone());
                        tags.insert(name.clone(), all.collect());
                    }
                    _ => drop(tags.remove(name)),
                }
            }
            if names.borrow().tags != tags {
                names.send_replace(Arc::new(Names { index, tags }));
            }
        }
    }
}

/// Names that readers can open before those that nobody offers are removed.
const TOPICS_OPENED_MAX: usize = 1024;
