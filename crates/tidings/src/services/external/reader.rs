//! Puts the entries of external nodes together for the catalog. They can arrive in any order: a
//! service appears once its node is there, and a check once its service is.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings_proto::node::EntryView;
use tidings_proto::{NodeId, View};

use super::checkers::Checkers;
use super::format::{ExternalNode, Part, identity, split_check};
use super::results::ResultReader;
use super::{EXTERNAL_KEYSPACE, queries};
use crate::services::catalog::{Catalog, Update};
use crate::services::creation;
use crate::services::packed::PackedService;
use crate::services::record::{Check, Health, Service};

#[derive(Debug, Default)]
pub(in crate::services) struct Externals {
    /// By the name in lower case.
    nodes: BTreeMap<String, Stored>,
    changed: BTreeSet<Arc<[u8]>>,
    pub(in crate::services) checkers: Checkers,
    results: ResultReader,
}

/// The entries of one node.
#[derive(Debug, Default)]
struct Stored {
    node: Option<Arc<ExternalNode>>,
    services: BTreeMap<String, PackedService>,
    /// By the id of the service, which is empty for the node, and that of the check.
    /// A tree has room for eleven values even if it holds one, so they are boxed.
    /// An unreadable check is `None`, so that it is still deleted with its service.
    checks: BTreeMap<(String, String), Option<Box<Check>>>,
    /// The id of the service of each check.
    service_of: BTreeMap<String, String>,
}

impl Externals {
    pub(in crate::services) fn note(&mut self, key: Arc<[u8]>) {
        self.changed.insert(key);
    }

    /// Notes the checks whose status changes with these members, or with new results.
    pub(in crate::services) fn review_results(
        &mut self,
        view: &View<'_>,
        members: &BTreeSet<NodeId>,
    ) {
        self.results.read(view, members, &mut self.checkers);
        let mut changed = self.checkers.settle();
        if view.synced() {
            changed.extend(self.checkers.on_joined());
        }
        self.changed.extend(changed.into_iter().map(Arc::<[u8]>::from));
    }

    pub(in crate::services) fn restore_statuses(&mut self, statuses: BTreeMap<u64, Health>) {
        self.checkers.restored = statuses;
        self.changed.extend(self.checkers.keys().map(Arc::from));
    }

    pub(in crate::services) fn restart_results(&mut self, view: &View<'_>) {
        self.results.restart(view, &mut self.checkers);
    }

    /// The keys to read again after the core was started or replaced. Some may be gone from it.
    pub(in crate::services) fn all_keys(&self, view: &View<'_>, shown: &Catalog) -> Vec<Arc<[u8]>> {
        let mut keys: Vec<_> =
            view.entries(EXTERNAL_KEYSPACE, b"").map(|entry| entry.key).collect();
        keys.extend(shown.queries().borrow().by_id.keys().map(|id| queries::key(id).into()));
        for (name, stored) in &self.nodes {
            let services = stored.services.keys().map(|id| Part::Service(id));
            let parts = services.chain(stored.service_of.keys().map(|id| Part::Check(id)));
            keys.extend(parts.chain([Part::Node]).map(|part| part.key(name).into()));
        }

        keys.sort();
        keys.dedup();
        keys
    }

    pub(in crate::services) fn is_behind(&self) -> bool {
        !self.changed.is_empty()
    }

    pub(in crate::services) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub(in crate::services) fn has_node(&self, name: &str) -> bool {
        self.nodes.contains_key(&name.to_lowercase())
    }

    /// The id of the service that has this check, which is empty for the node.
    pub(in crate::services) fn service_of(&self, node: &str, check: &str) -> Option<&str> {
        self.nodes.get(&node.to_lowercase())?.service_of.get(check).map(String::as_str)
    }

    /// Without its checks.
    pub(super) fn service(&self, node: &str, id: &str) -> Option<&PackedService> {
        self.nodes.get(&node.to_lowercase())?.services.get(id)
    }

    /// The keys of the checks of a service or, with an empty id, of the node.
    pub(super) fn check_keys(&self, view: &View<'_>, node: &str, service: &str) -> Vec<Vec<u8>> {
        let stored = self.nodes.get(&node.to_lowercase());
        let listed = stored.into_iter().flat_map(|stored| stored.listed_checks(service));
        let mut keys = BTreeSet::from_iter(listed.map(|(id, _)| Part::Check(id).key(node)));

        // The changes of this turn are not listed yet.
        let prefix = Part::Check("").key(node);
        keys.extend(
            self.changed.iter().filter(|key| key.starts_with(&prefix)).map(|key| key.to_vec()),
        );

        let is_own = |key: &Vec<u8>| {
            let value = view.entry(EXTERNAL_KEYSPACE, key).and_then(|entry| entry.value);
            value.as_deref().and_then(split_check).is_some_and(|(id, _)| id == service)
        };
        keys.into_iter().filter(is_own).collect()
    }

    /// Applies the entries that have changed. One that cannot be read counts as deleted.
    pub(in crate::services) fn refresh(&mut self, view: &View<'_>, update: &mut Update<'_>) {
        let keys = std::mem::take(&mut self.changed);
        let mut changed: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for key in &keys {
            let entry = view.entry(EXTERNAL_KEYSPACE, key);
            if let Some(id) = queries::id_in(key) {
                update.put_query(id, entry.and_then(|entry| entry.value));
                continue;
            }
            let Some((name, part)) = Part::parse(key) else { continue };
            let stored = self.nodes.entry(name.to_owned()).or_default();
            let services = changed.entry(name).or_default();
            stored.put(name, part, entry.as_ref(), services);
            if let Part::Check(id) = part
                && !stored.has_check(id)
            {
                self.checkers.remove_check(name, id);
            }
        }
        for (name, services) in changed {
            let stored = &self.nodes[name];
            stored.show(name, &services, &mut self.checkers, update);
            if stored.node.is_none() && stored.services.is_empty() && stored.checks.is_empty() {
                self.nodes.remove(name);
            }
        }
    }
}

impl Stored {
    /// Adds the ids of the services that the entry concerns.
    fn put(
        &mut self,
        name: &str,
        part: Part<'_>,
        entry: Option<&EntryView>,
        services: &mut BTreeSet<String>,
    ) {
        let value = entry.and_then(|entry| entry.value.as_deref());
        match part {
            Part::Node => {
                let node = value.and_then(|value| ExternalNode::decode(value).ok());
                let node = node.filter(|node| node.name.to_lowercase() == name);
                let was_checked = self.node.as_deref().map(ExternalNode::is_checked);
                if node.as_ref().map(ExternalNode::is_checked) != was_checked {
                    services.extend(self.services.keys().cloned());
                }
                self.node = node.map(Arc::new);
            }
            Part::Service(id) => {
                match value.and_then(|value| Service::decode(id, value).ok()) {
                    Some(service) => {
                        let known = self.services.get(id);
                        let created = entry.map(|entry| creation::of_entry(entry, known));
                        let packed = PackedService::sharing(&service, created, None);
                        self.services.insert(id.to_owned(), packed)
                    }
                    None => self.services.remove(id),
                };
                services.insert(id.to_owned());
            }
            Part::Check(id) => {
                if let Some(service) = self.service_of.remove(id) {
                    self.checks.remove(&(service.clone(), id.to_owned()));
                    services.insert(service);
                }
                let Some((service, check)) = value.and_then(split_check) else { return };
                let check = Check::decode(check).ok().map(Box::new);
                self.checks.insert((service.to_owned(), id.to_owned()), check);
                self.service_of.insert(id.to_owned(), service.to_owned());
                services.insert(service.to_owned());
            }
        }
    }

    /// Gives the catalog the node and these of its services.
    fn show(
        &self,
        name: &str,
        services: &BTreeSet<String>,
        checkers: &mut Checkers,
        update: &mut Update<'_>,
    ) {
        let (owner, is_there) = (identity(name), self.node.is_some());
        let of_node = Service::of_node(self.checks_of(name, "", checkers));
        update.put_record(owner, "", is_there.then_some(of_node), None);
        update.put_host(owner, self.node.as_ref().map(ExternalNode::host));
        for id in services.iter().filter(|id| !id.is_empty()) {
            let checks = self.checks_of(name, id, checkers);
            let Some(stored) = self.services.get(id).filter(|_| is_there) else {
                update.put_record(owner, id, None, None);
                continue;
            };
            let service = Service { checks, ..stored.unpack(id) };
            update.put_external(
                owner,
                id,
                PackedService::sharing(&service, stored.created(), None),
            );
        }
    }

    /// The checks of a service as readers see them. This also tells `checkers` which of them run.
    fn checks_of(&self, name: &str, service: &str, checkers: &mut Checkers) -> Vec<Check> {
        let is_checked = self.node.as_deref().is_some_and(ExternalNode::is_checked)
            && (service.is_empty() || self.services.contains_key(service));

        let shown = self.listed_checks(service).filter_map(|(id, check)| {
            let mut check = check?.clone();
            if !is_checked || check.definition.is_empty() {
                checkers.remove_check(name, id);
                return Some(check);
            }

            let status = checkers.put_check(name, id, &check);
            if std::mem::replace(&mut check.health, status) != status {
                check.output.clear(); // it explains the registered status
            }
            Some(check)
        });
        shown.collect()
    }

    /// Whether it has a readable check with this id.
    fn has_check(&self, id: &str) -> bool {
        let check = |service: &String| self.checks.get(&(service.clone(), id.to_owned()));
        self.service_of.get(id).and_then(check).is_some_and(Option::is_some)
    }

    fn listed_checks(&self, id: &str) -> impl Iterator<Item = (&str, Option<&Check>)> {
        let from = self.checks.range((id.to_owned(), String::new())..);
        let own = from.take_while(move |((service, _), _)| service == id);
        own.map(|((_, id), check)| (id.as_str(), check.as_deref()))
    }
}
