//! Keeps the catalog up to date with the entries and members of the core.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::policy::SERVICES;
use tidings_proto::io::{Alarm, Event, Member, MemberChange, Status};
use tidings_proto::lookup::HostState;
use tidings_proto::node::EntryView;
use tidings_proto::{NodeId, View};
use tokio::sync::watch;
use tokio::time::Instant;

use super::catalog::Catalog;
use super::corrections::{Corrections, NODE, with_refused_health};
use super::creation::index_at;
use super::departures::Cause;
use super::dependencies::Dependencies;
use super::displaced::Occupants;
use super::external::{EXTERNAL_KEYSPACE, withdrawn};
use super::instance::Host;
use super::last_known::{BehindCut, MarkedHosts};
use super::node_topics::NodeChange;
use super::packed::PackedInstance;
use super::recent::Recent;
use super::record::Service;
use crate::driver::Attachment;
use crate::host;
use crate::mutex::locked;

/// The driver's side of the catalog: collects the events of one turn and applies them together.
#[derive(Debug, Default)]
pub(super) struct Follower {
    catalog: Arc<Catalog>,
    /// The identity of this node at the last event.
    me: Option<NodeId>,
    writer: Option<NodeId>,
    keys: BTreeSet<Arc<[u8]>>,
    /// The entries that are still to be read since the core was started or replaced. Each turn takes
    /// only some, so that the node goes on answering probes.
    backlog: VecDeque<Unread>,
    /// Until when the backlog may wait for the members, and whether it does.
    patient_until: Option<Instant>,
    awaits_list: bool,
    dependencies: Dependencies,
    /// Members that have changed.
    members: BTreeSet<NodeId>,
    /// The hosts that lookups may leave out. No event announces them.
    avoided: BTreeMap<NodeId, HostState>,
    /// While they are many, their next review waits until then.
    avoid_at: Option<Instant>,
    have_avoided_changed: bool,
    occupants: Occupants,
    cut: MarkedHosts,
    /// Whether a change of a member concerns readers. A suspicion does not until it is avoided.
    members_changed: bool,
    /// Those changes, for the readers that wait for one node.
    nodes: Vec<NodeChange>,
    /// The entries of this node that another process may have changed, such as an earlier one whose
    /// disk was rolled back. A signed entry does not name its process, so each of its changes is
    /// here.
    disturbed: watch::Sender<Recent>,
}

/// The key of an entry in one of the two keyspaces of the catalog.
#[derive(Debug)]
enum Unread {
    Service(Arc<[u8]>),
    External(Arc<[u8]>),
}

impl Follower {
    /// The catalog for readers, and the signal for the publisher.
    pub(super) fn links(&self) -> (Arc<Catalog>, watch::Receiver<Recent>) {
        (self.catalog.clone(), self.disturbed.subscribe())
    }

    /// Whether anything has changed since the last call of `refresh`.
    fn is_behind(&self) -> bool {
        !self.keys.is_empty()
            || !self.members.is_empty()
            || !self.nodes.is_empty()
            || locked(&self.catalog.externals).is_behind()
    }

    /// Treats the next entries of the backlog as changed.
    fn take_from_backlog(&mut self) {
        let count = self.backlog.len().min(BACKLOG_PER_TURN);
        for unread in self.backlog.drain(..count) {
            match unread {
                Unread::Service(key) => {
                    self.keys.insert(key);
                }
                Unread::External(key) => locked(&self.catalog.externals).note(key),
            }
        }

        if self.backlog.is_empty() {
            self.backlog.shrink_to_fit();
        }
    }

    fn review_avoided(&mut self, view: &View<'_>) {
        if self.avoid_at.is_some_and(|at| Instant::now() < at) {
            return;
        }

        let mut avoided = BTreeMap::from_iter(view.held_back().map(|id| (id, HostState::Unsteady)));
        avoided.extend(view.avoided().into_iter().map(|id| (id, HostState::Suspect)));
        avoided.extend(self.occupants.review(view).into_iter().map(|id| (id, HostState::Failed)));

        let all = avoided.keys().chain(self.avoided.keys());
        for &id in all.filter(|id| avoided.get(id) != self.avoided.get(id)) {
            self.have_avoided_changed = true;
            self.members.insert(id);
            self.nodes.extend(view.member_by_id(id).map(|member| change_of(&member, false)));
        }
        let pause = Duration::from_millis(avoided.len() as u64 / AVOIDED_PER_MS);
        self.avoid_at = (!pause.is_zero()).then(|| Instant::now() + pause);
        self.avoided = avoided;
    }

    /// Adds the keys of the records that may differ although their entries do not.
    fn review_dependencies(&mut self, view: &View<'_>) {
        let owners = self.keys.iter().filter_map(|key| key.first_chunk().copied().map(NodeId));
        let owners: BTreeSet<NodeId> = owners.chain(self.members.iter().copied()).collect();
        for owner in owners {
            self.keys.extend(self.dependencies.review(view, owner));
        }
    }

    /// Applies what has changed. `now_ms` is the wall clock.
    fn refresh(&mut self, view: &View<'_>, now_ms: u64) {
        self.review_dependencies(view);
        let keys = std::mem::take(&mut self.keys);
        let members = std::mem::take(&mut self.members);
        let members_changed = std::mem::take(&mut self.members_changed);
        let nodes = std::mem::take(&mut self.nodes);
        let mut externals = locked(&self.catalog.externals);
        self.catalog.update(index_at(now_ms, self.me), |update| {
            (update.nodes_changed, update.nodes) = (members_changed, nodes);
            if std::mem::take(&mut self.have_avoided_changed) {
                let suspects = self.avoided.iter().filter(|(_, it)| **it != HostState::Unsteady);
                update.put_suspects(suspects.map(|(id, _)| *id).collect());
            }

            let mut hosts = BTreeSet::new();
            for key in keys {
                let Some((owner, id)) = key.split_first_chunk() else { continue };
                let (owner, Ok(id)) = (NodeId(*owner), std::str::from_utf8(id)) else { continue };
                let entry = view.entry(SERVICES, &key);
                let mut record = record(view, entry.as_ref(), owner, id);
                if Some(owner) == self.me {
                    update.add_outputs(owner, id, record.as_mut());
                }
                update.put_record(owner, id, record, entry.as_ref());
                hosts.extend((id.is_empty() || !update.has_host(owner)).then_some(owner));
            }
            hosts.extend(members.iter().filter(|&&id| update.is_owner(id)));
            for id in hosts {
                update
                    .put_host(id, host(view, id, self.avoided.get(&id).copied(), self.cut.of(id)));
            }
            externals.refresh(view, update);
            update.note_departures(now_ms, |instance| cause(view, instance, &self.occupants));
            if !self.cut.is_empty() {
                update.supersede(|host| self.cut.is_settled(host, view));
            }
        });
        self.catalog.is_behind.send_if_modified(std::mem::take);
        let revision = externals.checkers.revision();
        self.catalog.assignments.send_if_modified(|it| std::mem::replace(it, revision) != revision);
        let revision = externals.checkers.status_revision();
        self.catalog.statuses.send_if_modified(|it| std::mem::replace(it, revision) != revision);
        if self.backlog.is_empty() {
            self.catalog
                .is_loaded
                .send_if_modified(|is_loaded| !std::mem::replace(is_loaded, true));
        }
    }
}

impl Attachment for Follower {
    fn note_slot(&mut self, _: &View<'_>, old: Option<&Member>, new: Option<&Member>) {
        old.into_iter().chain(new).for_each(|member| self.occupants.note(member));

        // No event tells that a member is forgotten or replaced, which name it had before, or that
        // one which only the disk names is listed as failed.
        if !old.zip(new).is_some_and(|(old, new)| looks_the_same(old, new)) {
            self.members.extend(old.into_iter().chain(new).map(|member| member.id));
            self.nodes.extend(old.map(|member| change_of(member, true)));
            self.nodes.extend(new.map(|member| change_of(member, false)));
        }
    }

    fn note(&mut self, event: &Event, me: NodeId) {
        self.me = Some(me);
        match event {
            Event::Key { keyspace, key, dot, .. } if **keyspace == *SERVICES => {
                self.keys.insert(key.clone());
                if let Some(id) = key.strip_prefix(&me.0)
                    && Some(dot.origin) != self.writer
                {
                    self.disturbed.send_modify(|disturbed| match std::str::from_utf8(id) {
                        Ok(id) => disturbed.note(id),
                        Err(_) => disturbed.note_all(),
                    });
                }
            }
            Event::Key { keyspace, key, .. } if **keyspace == *EXTERNAL_KEYSPACE => {
                self.members.extend(withdrawn::member_in(key));
                locked(&self.catalog.externals).note(key.clone());
                self.catalog.is_behind.send_replace(true);
            }
            Event::Member { member, change } => {
                if !matches!(change, MemberChange::Suspect | MemberChange::Refute) {
                    self.members_changed = true;
                    self.nodes.push(change_of(member, false));
                }
                self.members.insert(member.id);
            }
            _ => {}
        }
    }

    /// Reads everything again. The mode of signatures decides which services count.
    fn restart(&mut self, view: &View<'_>) {
        let services = view.entries(SERVICES, b"").map(|entry| Unread::Service(entry.key));
        locked(&self.catalog.externals).restart_results(view);
        let externals = locked(&self.catalog.externals).all_keys(view, &self.catalog);
        self.backlog = services.chain(externals.into_iter().map(Unread::External)).collect();
        self.patient_until = Some(Instant::now() + LIST_WAIT_MAX);

        (self.me, self.writer) = (Some(view.me().id), Some(view.writer()));
        self.members_changed = true;
        for member in view.members() {
            self.nodes.push(change_of(&member, false));
            self.members.insert(member.id);
        }
        self.members.extend(self.catalog.owners());
        self.disturbed.send_modify(Recent::note_all);
    }

    fn due(&self) -> Option<Instant> {
        let reads_at = self.patient_until.filter(|_| self.awaits_list);
        let backlog = (!self.backlog.is_empty()).then(|| reads_at.unwrap_or_else(Instant::now));
        backlog.into_iter().chain(self.avoid_at).min()
    }

    fn look(&mut self, view: &View<'_>, host: &host::Host) -> Option<Alarm> {
        self.review_avoided(view);

        // Otherwise a restart would show each stored instance twice: first behind a cut, and then
        // with its member.
        self.awaits_list = view.is_list_arriving() && Some(Instant::now()) < self.patient_until;
        if !self.awaits_list {
            self.members.extend(self.cut.review(view, self.catalog.cuts()));
            self.take_from_backlog();
        }
        locked(&self.catalog.externals).review_results(view, &self.members);
        if self.is_behind() {
            self.refresh(view, host.wall_ms());
        }
        None
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.catalog.close();
    }
}

fn change_of(member: &Member, is_gone: bool) -> NodeChange {
    NodeChange::Member { id: member.id, name: member.name.clone(), is_gone }
}

/// Apart from the tags, whose changes have events.
fn looks_the_same(old: &Member, new: &Member) -> bool {
    let status = |it: &Member| if it.status == Status::Suspect { Status::Alive } else { it.status };
    (old.id, &old.name, old.addr, status(old)) == (new.id, &new.name, new.addr, status(new))
}

/// The record that an owner has published, with its correction. [`Dependencies`] must have all that
/// this reads besides the entry, or the catalog would miss a change of that.
fn record(view: &View<'_>, entry: Option<&EntryView>, owner: NodeId, id: &str) -> Option<Service> {
    let written = entry.and_then(Service::read);
    let written = written.filter(|(_, it)| id.is_empty() || view.may_offer(owner, &it.name));
    let no_checks = || id.is_empty().then(|| (NODE, Service::of_node(Vec::new())));
    let (seq, record) = written.or_else(no_checks)?;
    let record = with_refused_health(view, &[&owner.0, id.as_bytes()].concat(), record);
    let corrected = Corrections::of(view, owner).apply(seq, record)?;
    withdrawn::remainder(view, owner, corrected)
}

/// Why [`record`] or [`host()`] no longer has this instance.
fn cause(view: &View<'_>, instance: &PackedInstance, occupants: &Occupants) -> Cause {
    let host = &instance.host;
    if host.external.is_some() {
        return Cause::Deregistered;
    }

    // A member that takes over a name makes the former holder count as left.
    let is_replaced = || {
        view.member(&host.name).is_some_and(|it| view.is_live(it.id))
            || occupants.is_taken(host.addr)
    };
    match view.member_by_id(host.id).map(|member| member.status) {
        None | Some(Status::Left) if is_replaced() => return Cause::NodeReplaced,
        None => return Cause::NodeForgotten,
        Some(Status::Left | Status::Leaving) => return Cause::NodeLeft,
        Some(_) => {}
    }

    let written = view.entry(SERVICES, &instance.key).as_ref().and_then(Service::read);
    match written.and_then(|(seq, record)| Corrections::of(view, host.id).apply(seq, record)) {
        None => Cause::Withdrawn,
        Some(record) if !view.may_offer(host.id, &record.name) => Cause::Uncertified,
        Some(_) => Cause::Deregistered,
    }
}

/// The node as a host of services, unless it has left.
fn host(
    view: &View<'_>,
    id: NodeId,
    avoided: Option<HostState>,
    behind_cut: Option<BehindCut>,
) -> Option<Host> {
    let (name, addr, mut tags, status) = if behind_cut == Some(BehindCut::Unlisted) {
        // Otherwise a restart during a cut would tell a proxy that these services do not exist.
        let facts = view.unmet_facts(id)?;
        let tags = facts.tags.iter().map(|(tag, value)| (tag.to_string(), value.to_string()));
        (facts.name.to_string(), facts.addr, tags.collect(), Status::Failed)
    } else {
        let Member { name, addr, tags, status, .. } = view.member_by_id(id)?;
        (name, addr, tags, status)
    };
    if matches!(status, Status::Left | Status::Leaving) {
        return None;
    }
    tags.retain(|tag, _| !tag.starts_with('.')); // the others are for this library
    Some(Host {
        id,
        name,
        addr,
        tags,
        alive: status != Status::Failed && avoided != Some(HostState::Failed),
        avoided: matches!(avoided, Some(HostState::Suspect | HostState::Unsteady)),
        is_unsteady: avoided == Some(HostState::Unsteady),
        behind_cut,
        checks: Vec::new(),
        external: None,
    })
}

/// A review of the avoided members reads them all, so the next waits a millisecond for this many.
const AVOIDED_PER_MS: u64 = 50;
/// The start of a node waits for the backlog, so a slow link must not hold that up for long.
const LIST_WAIT_MAX: Duration = Duration::from_secs(5);
/// So many entries take a few milliseconds.
const BACKLOG_PER_TURN: usize = 256;
