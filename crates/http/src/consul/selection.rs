//! Which nodes, instances and checks a lookup asks for, and in which order.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tidings::services::lookup::Freshness;
use tidings::services::{Host, PackedInstance, PackedListing, may_be_node_id};
use tidings::{Member, Members, NodeId, Status};
use tidings_server::acl::Resource;
use tokio::time::Instant;

use super::filter::{Element, Filter};
use super::{outline, shape};
use crate::server::caches::digests::HASHING_STEPS;
use crate::server::caches::indexes::hashed_index;
use crate::server::caches::materialized::{Incremental, Selected};
use crate::server::message::query::Query;
use crate::server::message::streamed;
use crate::server::work::Meter;
use crate::server::{ApiError, App, Caller};

/// All parameters that an answer depends on, apart from `near`.
pub(super) const PARAMETERS: [&str; 5] = ["passing", "tag", "node-meta", "filter", "pretty"];
/// The steps to look at a node or an instance, and those to describe one.
const LOOKING_STEPS: usize = 20;
pub(super) const DESCRIBING_STEPS: usize = 500;

pub(super) struct Selection<'a> {
    pub(super) app: &'a App,
    pub(super) caller: &'a Caller,
    /// The same for all requests that get the same answer.
    key: &'a str,
    /// The end of the path.
    pub(super) name: &'a str,
    pub(super) datacenter: &'a str,
    /// The service, if the path names one.
    pub(super) listing: Option<&'a PackedListing>,
    /// An endpoint sets this if it gives instances from behind a cut.
    pub(super) last_known: Cell<Option<Instant>>,
    /// The sum of the digests of all that the answer has so far. Only with hashed indexes.
    sum: Option<Cell<u64>>,
    filter: Filter,
    /// Whether the outline of an element has all that the filter needs.
    is_outlined: bool,
    query: &'a Query,
    /// All of them, in lower case.
    tags: BTreeSet<String>,
    /// Tags of the node with their values, all of them.
    node_meta: BTreeSet<(String, String)>,
    distances: &'a Distances,
    meter: &'a Meter,
}

/// What a lookup makes of an instance.
pub(super) enum Outcome<T> {
    /// The caller may not see it.
    Hidden,
    Unwanted,
    Wanted(T),
}

/// The round trips from the node in the parameter `near`.
#[derive(Default)]
pub(super) struct Distances(BTreeMap<NodeId, Duration>);

impl<'a> Selection<'a> {
    pub(super) fn new(
        app: &'a App,
        caller: &'a Caller,
        key: &'a str,
        name: &'a str,
        query: &'a Query,
        element: Element,
        distances: &'a Distances,
        meter: &'a Meter,
    ) -> Result<Selection<'a>, ApiError> {
        let tags = query.all("tag").filter(|tag| !tag.is_empty()).map(|tag| tag.to_lowercase());
        let pair = |text: String| {
            let (name, value) = text.split_once(':').unwrap_or((&text, ""));
            (name.to_owned(), value.to_owned())
        };
        let (tags, node_meta) = (tags.collect(), query.all("node-meta").map(pair).collect());
        let filter = Filter::parse(query.text("filter").as_deref(), element, meter)?;
        let datacenter = app.datacenter();
        Ok(Selection {
            app,
            caller,
            key,
            name,
            datacenter,
            listing: None,
            last_known: Cell::new(None),
            sum: app.about.hashes_indexes.then(Cell::default),
            is_outlined: filter.needs_only(outline::fields(element)),
            filter,
            query,
            tags,
            node_meta,
            distances,
            meter,
        })
    }

    /// Whether only healthy instances are wanted. `passing`, `passing=` and `passing=1` mean that.
    pub(super) fn passing(&self) -> Result<bool, ApiError> {
        match self.query.text("passing").as_deref() {
            None | Some("0" | "f" | "F" | "false" | "False" | "FALSE") => Ok(false),
            Some("" | "1" | "t" | "T" | "true" | "True" | "TRUE") => Ok(true),
            Some(_) => Err(ApiError::bad("Invalid value for ?passing")),
        }
    }

    pub(super) fn has_conditions(&self) -> bool {
        self.query.has("node-meta") || self.query.has("filter")
    }

    pub(super) fn freshness(&self) -> Freshness {
        let takes_any = self.tags.is_empty() && self.node_meta.is_empty() && self.filter.is_empty();
        if takes_any { Freshness::Preferred } else { Freshness::Required }
    }

    /// The wanted instances of the service in the path.
    pub(super) fn instances(&self) -> Vec<Arc<PackedInstance>> {
        let listing = self.listing.expect("the path names a service");
        self.distances.sorted(self.instances_in(listing), |instance| instance.host.id)
    }

    fn instances_in(&self, listing: &PackedListing) -> Vec<Arc<PackedInstance>> {
        // With this estimate, a large service goes straight to the right lane.
        if !self.may_describe(listing.instances.len()) {
            return Vec::new();
        }
        listing.instances.iter().filter(|instance| self.admits(instance)).cloned().collect()
    }

    /// If not, the job is over for now.
    pub(super) fn may_describe(&self, count: usize) -> bool {
        self.meter.allows(count * DESCRIBING_STEPS)
    }

    /// Whether the filter admits what `describe` returns.
    pub(super) fn keeps<T: Serialize>(&self, describe: impl FnOnce() -> T) -> bool {
        self.filter.is_empty()
            || self.meter.allows(0) && self.filter.admits_within(&describe(), self.meter)
    }

    /// The same, but it calls `describe` only if the outline does not decide.
    pub(super) fn keeps_by<T: Serialize, O: Serialize>(
        &self,
        outline: impl FnOnce() -> O,
        describe: impl FnOnce() -> T,
    ) -> bool {
        if self.is_outlined { self.keeps(outline) } else { self.keeps(describe) }
    }

    /// False if the filter drops an element with this outline.
    pub(super) fn may_keep<O: Serialize>(&self, outline: impl FnOnce() -> O) -> bool {
        !self.is_outlined || self.keeps(outline)
    }

    pub(super) fn admits(&self, instance: &PackedInstance) -> bool {
        let has_tag = |tag: &String| {
            let mut own = instance.service.tags();
            own.any(|own| self.meter.allows_test(LOOKING_STEPS) && own.to_lowercase() == *tag)
        };
        self.sees_instance(instance)
            && self.tags.iter().all(has_tag)
            && self.admits_node(&instance.host)
    }

    /// The instances on a node that the caller sees.
    pub(super) fn instances_on(&self, host: &Host) -> Vec<Arc<PackedInstance>> {
        let mut instances = self.app.catalog.packed_on_node(host.id);
        if !self.may_describe(instances.len()) {
            return Vec::new();
        }
        instances.retain(|instance| self.sees_instance(instance));
        instances
    }

    /// What `select` finds on the wanted members and external nodes, in the order of their names.
    /// That is kept until a node changes, so it must depend on nothing but the node and the request.
    pub(super) fn of_all_nodes<T: Clone + Send + Sync + 'static, I: IntoIterator<Item = T>>(
        &self,
        select: impl Fn(&Arc<Host>) -> I,
    ) -> Vec<T> {
        let select_all = |members: &Members| {
            let mut hosts = self.all_nodes(members);
            let count = hosts.len();
            hosts.retain(|host| self.sees(host));
            let is_filtered = hosts.len() < count;

            hosts.retain(|host| self.admits_node(host));
            hosts.sort_by_cached_key(|host| host.name.to_lowercase());
            Selected { elements: hosts.iter().flat_map(&select).collect(), is_filtered }
        };

        let (materialized, catalog, node) =
            (&self.app.materialized, &self.app.catalog, &self.app.node);
        match materialized.of_nodes(self.key, catalog, node.members(), self.meter, select_all) {
            Some(selected) if self.may_describe(selected.elements.len()) => {
                self.caller.noting(!selected.is_filtered);
                selected.elements.clone()
            }
            _ => Vec::new(),
        }
    }

    /// Reads a result of this lookup for which only changed instances are judged again. So `judge`
    /// must depend on nothing but the instance and the request. `None` if the job is over for now.
    pub(super) fn of_all_instances<T: Incremental, R>(
        &self,
        judge: impl Fn(&PackedInstance) -> T::Part,
        read: impl FnOnce(&T) -> R,
    ) -> Option<R> {
        self.app.materialized.of_instances(self.key, &self.app.catalog, self.meter, judge, read)
    }

    /// The caller is not told of a refusal, because the instance may be one that is gone.
    pub(super) fn may_read(&self, instance: &PackedInstance) -> bool {
        let rights = self.caller.rights();
        rights.may_read(Resource::Service, instance.service.name())
            && rights.may_read(Resource::Node, &instance.host.name)
    }

    /// Sorts by the round trip from the node in the parameter `near`, if there is one.
    pub(super) fn nearest_first<T>(&self, elements: Vec<T>, node_of: fn(&T) -> NodeId) -> Vec<T> {
        self.distances.sorted(elements, node_of)
    }

    /// The node with this name: exactly, or else in any case. A member comes before an external node.
    fn node(&self) -> Option<Arc<Host>> {
        let (members, lower) = (self.app.node.members(), self.name.to_lowercase());
        self.meter.allows(members.len() * LOOKING_STEPS).then_some(())?;
        let listed = || members.iter().filter(|member| is_listed(member));
        let exact = listed().find(|member| member.name == self.name);
        let member = exact.or_else(|| listed().find(|member| member.name.to_lowercase() == lower));
        member.map(|it| self.host(it)).or_else(|| self.app.catalog.external_host(self.name))
    }

    /// The node with this name, or else the only one whose ID begins with it.
    pub(super) fn node_or_id(&self) -> Option<Arc<Host>> {
        self.node().filter(|host| self.sees(host)).or_else(|| {
            let mut hosts =
                may_be_node_id(self.name).then(|| self.all_nodes(&self.app.node.members()))?;
            let id = self.name.to_lowercase();
            hosts.retain(|host| self.sees(host));
            hosts.retain(|host| shape::node_id(host).to_lowercase().starts_with(&id));
            hosts.pop().filter(|_| hosts.is_empty())
        })
    }

    /// A list of the elements that the filter admits. Each comes with its [`Selection::digest`].
    pub(super) fn list<T: Serialize>(
        &self,
        elements: impl Iterator<Item = (T, u64)>,
    ) -> Result<Vec<u8>, ApiError> {
        self.json(&streamed::list(self.filtered(elements)))
    }

    /// The same for elements that the filter has admitted before.
    pub(super) fn list_admitted<T: Serialize>(
        &self,
        elements: impl Iterator<Item = (T, u64)>,
    ) -> Result<Vec<u8>, ApiError> {
        let reached = elements.take_while(|_| self.meter.allows(0));
        self.json(&streamed::list(reached.map(|(element, digest)| {
            self.count(digest);
            element
        })))
    }

    /// The elements that the filter admits. Only their digests count for the index.
    pub(super) fn filtered<T: Serialize>(
        &self,
        elements: impl Iterator<Item = (T, u64)>,
    ) -> impl Iterator<Item = T> {
        let elements = elements.take_while(|_| self.meter.allows(0));
        elements.filter(|(element, _)| self.keeps(|| element)).map(|(element, digest)| {
            self.count(digest);
            element
        })
    }

    /// Computes a digest only if it is needed.
    pub(super) fn digest(&self, compute: impl FnOnce() -> u64) -> u64 {
        if self.sum.is_some() && self.meter.allows(HASHING_STEPS) { compute() } else { 0 }
    }

    /// Makes the hashed index depend on this digest.
    pub(super) fn count(&self, digest: u64) {
        if let Some(sum) = &self.sum {
            sum.set(sum.get().wrapping_add(digest));
        }
    }

    /// The same for the registrations of all visible services, of which the answer has only names.
    pub(super) fn count_registrations(&self) {
        if self.sum.is_none() {
            return;
        }

        let (registrations, catalog) = (&self.app.registrations, &self.app.catalog);
        let names = catalog.names().borrow().clone();
        for name in names.tags.keys().filter(|name| self.caller.sees(Resource::Service, &***name)) {
            let sum = registrations.sum(name, catalog.packed(name), self.caller, self.meter);
            match sum.filter(|_| self.meter.allows(LOOKING_STEPS)) {
                Some(sum) => self.count(sum),
                None => break,
            }
        }
        registrations.sweep(&names);
    }

    /// Call this after the answer is rendered.
    pub(super) fn hashed_index(&self) -> Option<u64> {
        let is_old = self.last_known.get().is_some();
        self.sum.as_ref().map(|sum| hashed_index(sum.get(), &[is_old.into()]))
    }

    pub(super) fn json(&self, value: &impl Serialize) -> Result<Vec<u8>, ApiError> {
        self.meter.json(value, self.query.pretty())
    }

    /// It also counts the copies of the tags, of which each check has one.
    pub(super) fn sees_instance(&self, instance: &PackedInstance) -> bool {
        let copies = || instance.service.tags().count() * (1 + instance.service.results().count());
        self.meter.allows(0)
            && self.caller.sees_instance(instance)
            && self.meter.allows(copies() * LOOKING_STEPS)
    }

    fn sees(&self, host: &Host) -> bool {
        self.caller.sees(Resource::Node, &host.name)
    }

    pub(super) fn admits_node(&self, host: &Host) -> bool {
        self.node_meta.iter().all(|(name, value)| host.tags.get(name) == Some(value))
    }

    /// Also those that the caller may not see.
    fn all_nodes(&self, members: &Members) -> Vec<Arc<Host>> {
        let external = self.app.catalog.external_hosts();
        if !self.may_describe(members.len() + external.len()) {
            return Vec::new();
        }

        let hosts = members.iter().filter(|member| is_listed(member)).map(|it| self.host(it));
        hosts.chain(external).collect()
    }

    /// A member, whether it offers services or not.
    fn host(&self, member: &Member) -> Arc<Host> {
        let Member { id, name, addr, mut tags, status, .. } = member.clone();
        tags.retain(|name, _| !name.starts_with('.')); // those are not the user's
        let (alive, checks) = (status != Status::Failed, self.app.catalog.node_checks(id));
        Arc::new(Host {
            id,
            name,
            addr,
            tags,
            alive,
            avoided: self.app.catalog.is_suspect(id),
            is_unsteady: false,
            behind_cut: self.app.catalog.behind_cut(id),
            checks,
            external: None,
        })
    }
}

impl Distances {
    /// To the nodes of a service or, without one, to all members.
    pub(super) async fn from(
        app: &App,
        near: &str,
        service: Option<&PackedListing>,
    ) -> Result<Distances, ApiError> {
        let members = app.node.members();
        let named = |member: &&Member| member.name.eq_ignore_ascii_case(near);
        let from = match near {
            "_agent" => Some(app.node.id()),
            _ => members.iter().filter(named).max_by_key(|it| it.name == near).map(|it| it.id),
        };
        let Some(from) = from else { return Ok(Distances::default()) };
        let nodes: BTreeSet<NodeId> = match service {
            Some(listing) => listing.instances.iter().map(|instance| instance.host.id).collect(),
            None => members.iter().map(|member| member.id).collect(),
        };
        let ways = app.node.query(move |view, _| {
            nodes.into_iter().filter_map(|to| Some((to, view.rtt(from, to)?.estimate))).collect()
        });
        Ok(Distances(ways.await?))
    }

    /// Sorts by the round trip to the node of each element. Unknown ones come last.
    fn sorted<T>(&self, mut elements: Vec<T>, node_of: fn(&T) -> NodeId) -> Vec<T> {
        elements.sort_by_key(|it| self.0.get(&node_of(it)).copied().unwrap_or(Duration::MAX));
        elements
    }
}

/// Whether the catalog shows a member: until it leaves.
fn is_listed(member: &Member) -> bool {
    !matches!(member.status, Status::Left | Status::Leaving)
}
