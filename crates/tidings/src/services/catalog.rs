//! The catalog: all services of the cluster as this node knows them. The driver updates it; readers
//! take immutable listings from it, and wait for the service that they are interested in.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use tidings_proto::NodeId;
use tidings_proto::node::EntryView;
use tokio::sync::watch;

use super::addresses::AddressIndex;
use super::change_log::{ChangeLog, Cursor, Followed, Missed};
use super::creation::{self, Creations};
use super::departures::{Cause, Departure, Departures};
use super::external::{self, Checkers, Externals, QueryChanges, StoredQueries};
use super::instance::{Host, Instance, Listing, Names};
use super::last_known::{BehindCut, Cuts};
use super::node_topics::{NodeChange, NodeTopics, Subject};
use super::outputs::Outputs;
use super::packed::{PackedInstance, PackedListing, PackedService};
use super::record::{Check, Health, Service};
use super::tags::Tags;
use super::topics::{Case, Change, Topics};
use crate::mutex::locked;

/// The services of the cluster as one node knows them. Reading it never waits.
///
/// It keeps instances in a compact form. The first request for the [`Listing`] of a service unpacks
/// its instances, and from then on they take more memory.
#[derive(Debug)]
pub struct Catalog {
    state: Mutex<State>,
    /// Whoever needs both locks takes this one first.
    pub(super) externals: Mutex<Externals>,
    /// Whether entries of external services have changed that readers do not see yet.
    pub(super) is_behind: watch::Sender<bool>,
    /// Whether it has all that the node held at its start.
    pub(super) is_loaded: watch::Sender<bool>,
    /// The revision of [`Checkers`].
    pub(super) assignments: watch::Sender<u64>,
    /// That of its combined statuses.
    pub(super) statuses: watch::Sender<u64>,
    cuts: Cuts,
}

#[derive(Debug)]
struct State {
    owners: BTreeMap<NodeId, Owner>,
    topics: Topics,
    node_topics: NodeTopics,
    addresses: AddressIndex,
    /// Empty once the node has stopped.
    tags: Option<Tags>,
    /// The index of the last change of any service, check or node.
    latest: watch::Sender<u64>,
    /// The index of the last change of any instance, apart from its health.
    registered: watch::Sender<u64>,
    /// The index of the last change of a node or of its own checks.
    nodes_index: u64,
    /// Also those without services, which have no owner.
    suspects: BTreeSet<NodeId>,
    /// Each log begins with its first reader, because most nodes never have one.
    change_log: Option<ChangeLog>,
    registration_log: Option<ChangeLog>,
    departures: Departures,
    outputs: Outputs,
    creations: Creations,
    queries: watch::Sender<Arc<StoredQueries>>,
}

/// What one node has published, also while it is away.
#[derive(Debug, Default)]
struct Owner {
    /// `None` while the node is neither a member nor registered as an external one.
    host: Option<Arc<Host>>,
    checks: Vec<Check>,
    /// By the key of their entry.
    records: BTreeMap<Arc<[u8]>, Record>,
    /// It begins with its first reader, because only sessions need it.
    results: Option<Results>,
}

/// The results of the checks of instances, by the id of the check and the key of its record.
type Results = BTreeMap<(Box<str>, Arc<[u8]>), Health>;

/// Readers see the records of an owner only while there is a host.
#[derive(Debug)]
enum Record {
    Shown(Arc<PackedInstance>),
    Hidden(PackedService),
}

/// Changes that readers will see together, under one index.
pub(super) struct Update<'a> {
    state: &'a mut State,
    index: u64,
    changes: Vec<Change>,
    pub(super) nodes: Vec<NodeChange>,
    /// The owners that may have nothing left.
    touched: BTreeSet<NodeId>,
    /// Whether a node or its checks have changed. It may have no instance that would show that.
    pub(super) nodes_changed: bool,
    queries: QueryChanges,
}

impl Default for Catalog {
    fn default() -> Catalog {
        let state = State {
            owners: BTreeMap::new(),
            topics: Topics::default(),
            node_topics: NodeTopics::default(),
            addresses: AddressIndex::default(),
            tags: Some(Tags::default()),
            latest: watch::Sender::new(1),
            registered: watch::Sender::new(1),
            nodes_index: 1,
            suspects: BTreeSet::new(),
            change_log: None,
            registration_log: None,
            departures: Departures::default(),
            outputs: Outputs::default(),
            creations: Creations::default(),
            queries: watch::Sender::default(),
        };
        Catalog {
            state: Mutex::new(state),
            externals: Mutex::default(),
            is_behind: watch::Sender::new(false),
            is_loaded: watch::Sender::new(false),
            assignments: watch::Sender::new(0),
            statuses: watch::Sender::new(0),
            cuts: Cuts::default(),
        }
    }
}

impl Catalog {
    /// The instances of a service now. Empty if nobody offers it.
    pub fn service(&self, name: &str) -> Arc<Listing> {
        locked(&self.state).topics.listing(name, Case::Exact)
    }

    /// The instances of all services that have this name in any letter case.
    pub fn service_in_any_case(&self, name: &str) -> Arc<Listing> {
        locked(&self.state).topics.listing(name, Case::Any)
    }

    /// The instances of a service, now and after each change of this service.
    pub fn follow(&self, name: &str) -> watch::Receiver<Arc<Listing>> {
        let mut state = locked(&self.state);
        if state.tags.is_some() { state.topics.follow(name, Case::Exact) } else { stopped() }
    }

    /// The same for all services that have this name in any letter case.
    pub fn follow_in_any_case(&self, name: &str) -> watch::Receiver<Arc<Listing>> {
        let mut state = locked(&self.state);
        if state.tags.is_some() { state.topics.follow(name, Case::Any) } else { stopped() }
    }

    /// The instances of all services that have this name in any letter case, as they are kept.
    #[doc(hidden)]
    pub fn packed(&self, name: &str) -> Arc<PackedListing> {
        locked(&self.state).topics.packed(name)
    }

    /// The index of [`Catalog::packed`], now and after each change.
    #[doc(hidden)]
    pub fn follow_index(&self, name: &str) -> watch::Receiver<u64> {
        let mut state = locked(&self.state);
        if state.tags.is_some() { state.topics.follow_index(name) } else { stopped() }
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

    /// The index of the last change of a node or of its own checks.
    #[doc(hidden)]
    pub fn nodes_index(&self) -> u64 {
        locked(&self.state).nodes_index
    }

    /// No change of the subject came after this index.
    #[doc(hidden)]
    pub fn index_of(&self, subject: Subject<'_>) -> u64 {
        locked(&self.state).node_topics.index(subject)
    }

    /// The same, now and after each change of the subject.
    #[doc(hidden)]
    pub fn subscribe(&self, subject: Subject<'_>) -> watch::Receiver<u64> {
        let mut state = locked(&self.state);
        if state.tags.is_some() { state.node_topics.follow(subject) } else { stopped() }
    }

    /// The result of a check of a node, or of one of its instances.
    #[cfg(feature = "consensus")]
    pub(crate) fn result(&self, node: NodeId, check: &str) -> Option<Health> {
        let mut state = locked(&self.state);
        let Owner { checks, records, results, .. } = state.owners.get_mut(&node)?;
        if let Some(own) = checks.iter().find(|own| own.id == check) {
            return Some(own.health);
        }

        let results = results.get_or_insert_with(|| {
            records.values().filter_map(Record::instance).flat_map(|it| results_of(it)).collect()
        });
        let ((id, _), health) = results.range((Box::from(check), Arc::default())..).next()?;
        (**id == *check).then_some(*health)
    }

    /// Whether lookups take this member for gone, although it has not been declared failed.
    #[doc(hidden)]
    pub fn is_suspect(&self, id: NodeId) -> bool {
        locked(&self.state).suspects.contains(&id)
    }

    /// The mark of a member that may be behind a network partition.
    #[doc(hidden)]
    pub fn behind_cut(&self, id: NodeId) -> Option<BehindCut> {
        locked(&self.state).owners.get(&id)?.host.as_ref()?.behind_cut
    }

    /// What has happened to the instances since an earlier call, and the cursor for the next one.
    #[doc(hidden)]
    pub fn missed(&self, followed: Followed, since: Option<Cursor>) -> (Missed, Cursor) {
        let state = &mut *locked(&self.state);
        let log = match followed {
            Followed::Everything => state.change_log.get_or_insert_default(),
            Followed::Registrations => state.registration_log.get_or_insert_default(),
        };

        let missed = match since.and_then(|cursor| log.since(cursor)) {
            Some(changes) => Missed::Changes(changes),
            None => Missed::Snapshot(state.topics.all_packed()),
        };
        (missed, log.end())
    }

    /// The instances that have left and are not back, newest first.
    #[doc(hidden)]
    pub fn departures(&self) -> Vec<Departure> {
        let state = locked(&self.state);
        let gone = state.departures.iter().filter(|it| !state.topics.has_namesake(&it.instance));
        gone.rev().cloned().collect()
    }

    /// The agent's prepared queries, now and after each change.
    #[doc(hidden)]
    pub fn queries(&self) -> watch::Receiver<Arc<StoredQueries>> {
        locked(&self.state).queries.subscribe()
    }

    /// All instances on one node, by id.
    pub fn on_node(&self, id: NodeId) -> Vec<Arc<Instance>> {
        self.packed_on_node(id).iter().map(|instance| instance.unpack()).collect()
    }

    /// The same as they are kept.
    #[doc(hidden)]
    pub fn packed_on_node(&self, id: NodeId) -> Vec<Arc<PackedInstance>> {
        let state = locked(&self.state);
        let records = state.owners.get(&id).into_iter().flat_map(|owner| owner.records.values());
        records.filter_map(Record::instance).cloned().collect()
    }

    /// The instance with this id on a node, as it is kept.
    #[doc(hidden)]
    pub fn packed_instance(&self, node: NodeId, id: &str) -> Option<Arc<PackedInstance>> {
        locked(&self.state).owners.get(&node)?.records.get(&*key(node, id))?.instance().cloned()
    }

    /// The instance on an external node that has this check.
    #[doc(hidden)]
    pub fn packed_with_check(&self, host: &Host, check: &str) -> Option<Arc<PackedInstance>> {
        let externals = locked(&self.externals);
        self.packed_instance(host.id, externals.service_of(&host.name, check)?)
    }

    /// The checks of a node that belong to no service.
    pub fn node_checks(&self, id: NodeId) -> Vec<Check> {
        locked(&self.state).owners.get(&id).map_or(Vec::new(), |owner| owner.checks.clone())
    }

    /// The number of live members and external nodes that have own checks, and whose checks meet a
    /// condition. The condition must not use the catalog.
    #[doc(hidden)]
    pub fn count_nodes_with(&self, condition: impl Fn(&[Check]) -> bool) -> usize {
        let state = locked(&self.state);
        let checked = state.owners.values().filter(|owner| !owner.checks.is_empty());
        let found = checked.filter(|owner| condition(&owner.checks));
        found.filter(|owner| owner.host.as_ref().is_some_and(|host| host.alive)).count()
    }

    /// The external node that has this name in any letter case.
    pub fn external_host(&self, name: &str) -> Option<Arc<Host>> {
        let id = external::identity(&name.to_lowercase());
        locked(&self.state).owners.get(&id)?.external().cloned()
    }

    /// Those that have one of these names in any letter case.
    #[doc(hidden)]
    pub fn external_hosts_named<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<Arc<Host>> {
        let externals = locked(&self.externals);
        let taken = names.take_while(|_| !externals.is_empty()).filter(|it| externals.has_node(it));
        taken.filter_map(|name| self.external_host(name)).collect()
    }

    /// All external nodes, with or without services, by name.
    pub fn external_hosts(&self) -> Vec<Arc<Host>> {
        self.external_hosts_with(|_| true)
    }

    /// Those of them that meet a condition, which must not use the catalog.
    #[doc(hidden)]
    pub fn external_hosts_with(&self, condition: impl Fn(&Host) -> bool) -> Vec<Arc<Host>> {
        let state = locked(&self.state);
        let all = state.owners.values().filter_map(Owner::external);
        let mut hosts = Vec::from_iter(all.filter(|host| condition(host)).cloned());
        drop(state);

        hosts.sort_by(|a, b| a.name.cmp(&b.name));
        hosts
    }

    /// The first external node that has registered an address in this range, and that meets a
    /// condition. The condition must not use the catalog.
    #[doc(hidden)]
    pub fn external_host_at(
        &self,
        range: RangeInclusive<IpAddr>,
        condition: impl Fn(&Host) -> bool,
    ) -> Option<Arc<Host>> {
        locked(&self.state).addresses.externals(range).find(|host| condition(host)).cloned()
    }

    /// The first service that has an instance with an address of its own in this range. The
    /// condition gets the names of the service and of the node, and must not use the catalog.
    #[doc(hidden)]
    pub fn service_at(
        &self,
        range: RangeInclusive<IpAddr>,
        condition: impl Fn(&str, &str) -> bool,
    ) -> Option<String> {
        let state = locked(&self.state);
        let mut instances = state.addresses.instances(range);
        let (service, _) = instances.find(|(service, node)| condition(service, node))?;
        Some(service.to_owned())
    }

    /// Reads who checks external nodes, and their results. The node waits meanwhile, so `read` must
    /// be brief, and must not use the catalog.
    #[doc(hidden)]
    pub fn checkers<R>(&self, read: impl FnOnce(&Checkers) -> R) -> R {
        read(&locked(&self.externals).checkers)
    }

    /// Changes when the checks of external nodes do, or the members that can run them.
    #[doc(hidden)]
    pub fn follow_assignments(&self) -> watch::Receiver<u64> {
        self.assignments.subscribe()
    }

    /// Changes when [`Checkers::last_statuses`] does. It first waits until all checks are read.
    #[doc(hidden)]
    pub async fn follow_statuses(&self) -> watch::Receiver<u64> {
        self.loaded().await;
        self.statuses.subscribe()
    }

    /// Continues with what [`Checkers::last_statuses`] gave before a restart.
    #[doc(hidden)]
    pub fn restore_statuses(&self, statuses: BTreeMap<u64, Health>) {
        locked(&self.externals).restore_statuses(statuses);
    }

    /// See [`last_known`](super::last_known).
    #[doc(hidden)]
    pub fn cuts(&self) -> &Cuts {
        &self.cuts
    }

    /// Whether one of the absent owners has published this service.
    #[cfg(feature = "sites")]
    pub(crate) fn has_absent_owner(&self, service: &str) -> bool {
        let service = service.to_lowercase();
        let state = locked(&self.state);
        let absent = state.owners.values().filter(|owner| owner.is_absent());
        let mut records = absent.flat_map(|owner| owner.records.values());
        records.any(|record| record.service().name().to_lowercase() == service)
    }

    /// The nodes that have published anything, without the external ones.
    pub(super) fn owners(&self) -> Vec<NodeId> {
        let state = locked(&self.state);
        state.owners.iter().filter(|(_, it)| it.external().is_none()).map(|(id, _)| *id).collect()
    }

    /// Nodes that have published services and are not members.
    pub(crate) fn absent_owners(&self) -> BTreeSet<NodeId> {
        let state = locked(&self.state);
        state.owners.iter().filter(|(_, o)| o.is_absent()).map(|(id, _)| *id).collect()
    }

    /// Waits until it has all that the node held at its start, or the node has stopped.
    pub(crate) async fn loaded(&self) {
        let mut is_loaded = self.is_loaded.subscribe();
        is_loaded.wait_for(|is_loaded| *is_loaded).await.expect("the catalog has the sender");
    }

    /// The creation index for an instance that this node registers now.
    pub(super) fn next_created(&self, now_ms: u64, me: NodeId) -> u64 {
        locked(&self.state).creations.choose(now_ms, me)
    }

    /// Makes changes and shows them to readers. Their index is `earliest`, or the next one.
    pub(super) fn update(&self, earliest: u64, change: impl FnOnce(&mut Update<'_>)) {
        let mut state = locked(&self.state);
        if state.tags.is_none() {
            return; // the node has stopped
        }
        let index = (*state.latest.borrow() + 1).max(earliest);
        let (changes, nodes, touched, queries) = Default::default();
        let mut update = Update {
            state: &mut state,
            index,
            changes,
            nodes,
            touched,
            nodes_changed: false,
            queries,
        };
        change(&mut update);
        update.publish();
    }

    /// See [`Services::set_output`](super::Services::set_output). `id` is empty for the node.
    pub(super) fn set_output(&self, me: NodeId, id: &str, check: &str, health: Health, text: &str) {
        self.update(0, |update| {
            let State { owners, outputs, .. } = &mut *update.state;
            let owner = owners.get(&me);
            let Some(mut record) = owner.and_then(|owner| owner.record(me, id)) else {
                outputs.note(id, check, health, text, &[]);
                return;
            };
            if !outputs.note(id, check, health, text, &record.checks) {
                return;
            }
            let host = owner.and_then(|owner| owner.host.as_deref().cloned());
            update.add_outputs(me, id, Some(&mut record));
            update.put_record(me, id, Some(record), None);
            update.put_host(me, host);
        });
    }

    pub(super) fn forget_outputs(&self, id: &str) {
        locked(&self.state).outputs.forget(id);
    }

    /// Ends all waiting readers, because the node has stopped.
    pub(crate) fn close(&self) {
        let mut state = locked(&self.state);
        state.topics.close();
        state.node_topics.close();
        state.addresses = AddressIndex::default();
        state.tags = None;
        state.latest = watch::Sender::new(0);
        state.registered = watch::Sender::new(0);
        state.queries = watch::Sender::default();
        self.is_behind.send_replace(false);
        self.is_loaded.send_replace(true);
    }
}

impl Owner {
    fn is_absent(&self) -> bool {
        self.host.as_ref().is_none_or(|host| host.behind_cut == Some(BehindCut::Unlisted))
    }

    fn external(&self) -> Option<&Arc<Host>> {
        self.host.as_ref().filter(|host| host.external.is_some())
    }

    /// A service or, with an empty id, the checks of the node.
    fn record(&self, owner: NodeId, id: &str) -> Option<Service> {
        match id {
            "" => Some(Service::of_node(self.checks.clone())),
            _ => Some(self.records.get(&*key(owner, id))?.service().unpack(id)),
        }
    }
}

impl Record {
    fn instance(&self) -> Option<&Arc<PackedInstance>> {
        match self {
            Record::Shown(instance) => Some(instance),
            Record::Hidden(_) => None,
        }
    }

    fn service(&self) -> &PackedService {
        match self {
            Record::Shown(instance) => &instance.service,
            Record::Hidden(service) => service,
        }
    }

    /// Makes what readers see match this service and its host.
    fn renew(
        &mut self,
        key: &Arc<[u8]>,
        service: PackedService,
        host: Option<&Arc<Host>>,
        index: u64,
    ) -> Option<Change> {
        let old = self.instance().cloned();
        let Some(host) = host.cloned() else {
            *self = Record::Hidden(service);
            return old.map(|old| Change { old: Some(old), new: None });
        };
        let definition = |service: &PackedService| service.unpack("").without_checks();
        let created = service.created().expect("the catalog gives each record a creation index");
        let is_same = |old: &&Arc<PackedInstance>| {
            old.created == created
                && old.host.is_registered_as(&host)
                && (old.service == service || definition(&old.service) == definition(&service))
        };
        let is_in_doubt = !host.alive && host.behind_cut.is_some();
        let new = Arc::new(PackedInstance {
            key: key.clone(),
            is_superseded: is_in_doubt && old.as_ref().is_some_and(|old| old.is_superseded),
            health: service.health().max(host.health()),
            created,
            modified: index,
            registered: old.as_ref().filter(is_same).map_or(index, |old| old.registered),
            host,
            service,
        });
        *self = Record::Shown(new.clone());
        Some(Change { old, new: Some(new) })
    }
}

impl Update<'_> {
    pub(super) fn has_host(&self, owner: NodeId) -> bool {
        self.state.owners.get(&owner).is_some_and(|owner| owner.host.is_some())
    }

    /// Whether this member has published anything.
    pub(super) fn is_owner(&self, id: NodeId) -> bool {
        self.state.owners.get(&id).is_some_and(|owner| owner.external().is_none())
    }

    /// Completes a new record of this node with the outputs of its checks.
    pub(super) fn add_outputs(&mut self, me: NodeId, id: &str, record: Option<&mut Service>) {
        let State { owners, outputs, .. } = &mut *self.state;
        let shown = owners.get(&me).and_then(|owner| owner.record(me, id));
        let shown = shown.map_or(Vec::new(), |record| record.checks);
        outputs.add_to(id, record.map_or(&mut [], |record| &mut record.checks), &shown);
    }

    /// The record without an id has the checks of the node, which [`Update::put_host`] applies.
    /// Others share the memory of their `entry`, if they can.
    pub(super) fn put_record(
        &mut self,
        owner_id: NodeId,
        id: &str,
        record: Option<Service>,
        entry: Option<&EntryView>,
    ) {
        self.touched.insert(owner_id);
        let owner = self.state.owners.entry(owner_id).or_default();
        if id.is_empty() {
            let checks = record.map_or(Vec::new(), |record| record.checks);
            self.nodes_changed |= owner.checks != checks;
            owner.checks = checks;
            return;
        }
        let key = entry.map_or_else(|| key(owner_id, id).into(), |entry| entry.key.clone());
        let Some(record) = record else {
            if let Some(Record::Shown(old)) = owner.records.remove(&key) {
                self.changes.push(Change { old: Some(old), new: None });
            }
            return;
        };
        let known = owner.records.get(&key).map(Record::service);
        let created = match entry {
            Some(entry) => Some(creation::of_entry(entry, known)),
            None => known.and_then(PackedService::created),
        };
        let value = entry.and_then(|entry| entry.value.as_ref());
        self.put_packed(owner_id, key, PackedService::sharing(&record, created, value));
    }

    /// A service of an external node, whose checks have entries of their own.
    pub(super) fn put_external(&mut self, owner: NodeId, id: &str, service: PackedService) {
        self.put_packed(owner, key(owner, id).into(), service);
    }

    fn put_packed(&mut self, owner_id: NodeId, key: Arc<[u8]>, service: PackedService) {
        let owner = self.state.owners.entry(owner_id).or_default();
        if owner.records.get(&key).is_some_and(|known| *known.service() == service) {
            return;
        }
        if let Some(created) = service.created() {
            self.state.creations.note(created, self.index);
        }

        let record = owner.records.entry(key.clone()).or_insert(Record::Hidden(service.clone()));
        self.changes.extend(record.renew(&key, service, owner.host.as_ref(), self.index));
    }

    pub(super) fn put_host(&mut self, id: NodeId, host: Option<Host>) {
        self.touched.insert(id);
        let owner = self.state.owners.entry(id).or_default();
        let host = host.map(|host| Host { checks: owner.checks.clone(), ..host });
        if owner.host.as_deref() == host.as_ref() {
            return;
        }
        let host = host.map(Arc::new);
        let [old_mark, new_mark] = [&owner.host, &host].map(|host| host.as_ref()?.behind_cut);
        self.nodes_changed |= owner.external().is_some() || old_mark != new_mark;
        self.state.addresses.replace_host(owner.host.as_ref(), host.as_ref());
        let old = std::mem::replace(&mut owner.host, host.clone());
        self.nodes.push(NodeChange::Host { old, new: host });
        self.nodes_changed |= owner.external().is_some();
        for (key, record) in &mut owner.records {
            let service = record.service().clone();
            self.changes.extend(record.renew(key, service, owner.host.as_ref(), self.index));
        }
    }

    pub(super) fn put_suspects(&mut self, suspects: BTreeSet<NodeId>) {
        self.nodes_changed |= self.state.suspects != suspects;
        self.state.suspects = suspects;
    }

    /// Keeps the instances on these hosts out of lookups if a survivor of their service has changed.
    /// Clients have had only the survivors, and would be sent back to hosts that are probably dead.
    pub(super) fn supersede(&mut self, is_settled: impl Fn(NodeId) -> bool) {
        let changed = self.changes.iter().filter_map(|change| change.old.as_ref());
        let survivors = changed.filter(|old| old.is_passing_survivor());
        let names = BTreeSet::from_iter(survivors.map(|old| old.service.name()));
        let listings = Vec::from_iter(names.iter().map(|name| self.state.topics.packed(name)));

        let listed = listings.iter().flat_map(|listing| &listing.instances);
        for silent in listed.filter(|instance| is_settled(instance.host.id)) {
            let owner = self.state.owners.get_mut(&silent.host.id);
            let record = owner.and_then(|owner| owner.records.get_mut(&silent.key));
            if let Some(Record::Shown(shown)) = record
                && shown.host.behind_cut.is_some()
                && !shown.is_superseded
            {
                let new = Arc::new(PackedInstance { is_superseded: true, ..(**shown).clone() });
                let old = std::mem::replace(shown, Arc::clone(&new));
                self.changes.push(Change { old: Some(old), new: Some(new) });
            }
        }
    }

    /// Remembers the instances that the changes so far take out of their service.
    pub(super) fn note_departures(&mut self, at_ms: u64, why: impl Fn(&PackedInstance) -> Cause) {
        let departures = self.changes.iter().filter_map(|change| {
            let old = change.old.as_deref()?;
            let cause = match &change.new {
                None => why(old),
                Some(new) if new.service.name() != old.service.name() => Cause::Renamed,
                Some(_) => return None,
            };
            let instance = Arc::new(PackedInstance { modified: self.index, ..old.clone() });
            Some(Departure { instance, at_ms, cause })
        });
        self.state.departures.add(departures.collect());
    }

    pub(super) fn put_query(&mut self, id: &[u8], value: Option<Arc<[u8]>>) {
        if self.state.queries.borrow().by_id.get(id) != value.as_ref() {
            self.queries.push((id.into(), value));
        }
    }

    fn publish(self) {
        let Update { state, index, changes, nodes, touched, nodes_changed, queries } = self;
        if !queries.is_empty() {
            let index = index.max(state.queries.borrow().index + 1);
            for (id, value) in &queries {
                state.node_topics.note_query(id, value.is_none(), index);
            }
            state.queries.send_modify(|shown| Arc::make_mut(shown).apply(queries, index));
        }
        for (instance, is_new) in changes.iter().flat_map(Change::steps) {
            match state.owners.get_mut(&instance.host.id).and_then(|it| it.results.as_mut()) {
                Some(results) if is_new => results.extend(results_of(instance)),
                Some(results) => results_of(instance).for_each(|(key, _)| _ = results.remove(&key)),
                None => {}
            }
        }
        let is_empty =
            |o: &Owner| o.records.is_empty() && o.checks.is_empty() && o.external().is_none();
        for id in touched {
            if state.owners.get(&id).is_some_and(is_empty) {
                state.owners.remove(&id);
            }
        }
        state.topics.apply(&changes, index);
        state.node_topics.apply(&changes, &nodes, index);
        state.addresses.apply(&changes);
        state.tags.iter_mut().for_each(|tags| tags.apply(&changes, index));
        if let Some(log) = &mut state.change_log {
            changes.iter().for_each(|change| log.push(change));
        }
        if let Some(log) = &mut state.registration_log {
            let registrations = changes.iter().filter(|change| change.concerns_registration());
            registrations.for_each(|change| log.push(change));
        }
        if nodes_changed {
            state.nodes_index = index;
        }
        if changes.iter().any(Change::concerns_registration) {
            state.registered.send_replace(index);
        }
        if nodes_changed || !nodes.is_empty() || !changes.is_empty() {
            state.latest.send_replace(index);
        }
    }
}

fn results_of(instance: &PackedInstance) -> impl Iterator<Item = ((Box<str>, Arc<[u8]>), Health)> {
    instance.service.results().map(|(id, health)| ((id.into(), instance.key.clone()), health))
}

fn key(owner: NodeId, id: &str) -> Vec<u8> {
    [&owner.0, id.as_bytes()].concat()
}

/// A channel whose sender is gone.
fn stopped<T: Default>() -> watch::Receiver<T> {
    watch::channel(T::default()).1
}
