//! Read-only access to the state of a node. Readers get copies and never touch the components.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::Node;
use super::env::{Phase, Usage};
use super::gossip::pace::PaceStatus;
use super::gossip::relay::uses_tree;
use super::majority::attendance::Majority;
use super::signed::is_signed_write;
use super::swim::Electorate;
use super::swim::Replicated;
use super::swim::past::{Measurement, PastSuspicion};
use super::swim::report::{Evidence, SuspicionLevel};
use crate::aggregation::tally::Outcome;
use crate::base::clocks::{Dot, Hlc};
use crate::base::id::NodeId;
use crate::base::policy::{Policy, is_reserved};
use crate::base::session::Session;
use crate::base::time::{Now, Time};
use crate::config::Config;
use crate::convergence::delay::Delays;
use crate::convergence::held::Groups;
use crate::convergence::quiet::{Comparing, LOSS_ASSUMED, Quiet, quiet};
use crate::detection::connection::ConnectionState;
use crate::detection::connectivity::{Connectedness, Connectivity, unsettled_period};
use crate::detection::coordinates::{Coordinate, RoundTrip};
use crate::dissemination::fetches::FETCHES_MAX;
use crate::dissemination::queue::TOPICS;
use crate::flow::forecast::RoundForecast;
use crate::flow::pace::Counted;
use crate::io::{CommandError, Conflict, Member, Ownership, Status, TakeOver, UserEvent};
use crate::membership::facts::Facts;
use crate::membership::record::Standing;
use crate::membership::table::{ME, Slot};
use crate::state::crdt::Merged;
use crate::state::deletes::RecentDelete;
use crate::state::flag::{self, Flag};
use crate::state::store::Kept;
use crate::{flow, limits};

/// Read-only access for HTTP, metrics and tests.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub(super) node: &'a Node,
}

/// A key with its value and metadata.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct EntryView {
    /// The key.
    pub key: Arc<[u8]>,
    /// `None` if the key is deleted.
    pub value: Option<Arc<[u8]>>,
    /// The decoded value if its type merges concurrent writes. `value` holds its encoding.
    pub merged: Option<Arc<Merged>>,
    /// The time of the write.
    pub timestamp: Hlc,
    /// The identity of the write.
    pub dot: Dot,
    /// When the entry expires, on this node's monotonic clock.
    #[doc(hidden)]
    pub expires: Option<Time>,
    /// The whole lifetime that the write has given the entry, in milliseconds; 0 for none.
    #[doc(hidden)]
    pub lifetime_ms: u64,
    /// An opaque number that the client stored with the value.
    pub client_flags: u64,
    /// Position in this node's apply order. It rises with every change that this node applies.
    pub applied_index: u64,
    /// Position in the apply order at which this node first saw the key.
    pub created_index: u64,
}

/// A feature flag as this node sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct FlagView {
    pub name: String,
    pub flag: Flag,
    /// Whether the current rollout stage includes this node.
    pub staged_here: bool,
    pub dot: Dot,
    pub timestamp: Hlc,
}

impl FlagView {
    /// The value that applies to this node.
    pub fn value(&self) -> &Arc<str> {
        match &self.flag.document.stage {
            Some(stage) if self.staged_here => &stage.value,
            _ => &self.flag.document.value,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Contact {
    pub last_heard: Option<Time>,
    pub rtt: Option<Duration>,
}

impl<'a> View<'a> {
    pub fn me(&self) -> Member {
        self.node.swim.member(ME, &self.node.env)
    }

    /// All members, including this node, in no particular order. Identities that another one
    /// replaced are left out.
    pub fn members(&self) -> impl Iterator<Item = Member> + 'a {
        let node = self.node;
        self.listed().map(|slot| node.swim.member(slot, &node.env))
    }

    /// The slots of the member table that may have changed since [`View::member_index`] was
    /// `index`, each with the member that it holds now. For the index 0, these are all slots.
    pub fn members_since(&self, index: u64) -> impl Iterator<Item = (Slot, Option<Member>)> + 'a {
        let (swim, env) = (&self.node.swim, &self.node.env);
        let member = move |slot| swim.table().is_listed(slot).then(|| swim.member(slot, env));
        swim.table().changed_since(index).map(move |slot| (slot, member(slot)))
    }

    /// Name, status and one tag of each listed member, without copying them.
    pub fn tag(&self, tag: &'a str) -> impl Iterator<Item = (&'a str, Status, Option<&'a str>)> {
        let swim = &self.node.swim;
        self.listed().map(move |slot| {
            let facts = swim.table().facts(slot);
            (&*facts.name, swim.status_of(slot), facts.tags.get(tag).map(|value| &**value))
        })
    }

    /// The member that users refer to by this name.
    pub fn member(&self, name: &str) -> Option<Member> {
        self.shown(self.node.swim.table().find_name(name)?)
    }

    pub fn member_by_id(&self, id: NodeId) -> Option<Member> {
        self.shown(self.node.swim.table().find(id)?)
    }

    /// The number of live members, including suspects and this node. O(1).
    pub fn alive(&self) -> usize {
        self.node.swim.table().live().len() + usize::from(self.node.env.phase != Phase::Left)
    }

    /// Whether this node considers the member alive. Suspects count as alive.
    pub fn is_live(&self, id: NodeId) -> bool {
        self.node
            .swim
            .table()
            .find(id)
            .is_some_and(|slot| slot == ME || self.node.swim.table().is_live(slot))
    }

    /// The number of failed members. O(1).
    pub fn failed(&self) -> usize {
        self.node.swim.table().lost().len() - self.node.swim.table().forgotten()
    }

    /// Whether this node is with most of the members that count. O(n log n).
    pub fn majority(&self) -> Majority {
        self.node.majority.count(&self.node.swim)
    }

    /// The numbers of members that are alive (including suspects and this node), failed, and left.
    pub fn counts(&self) -> (usize, usize, usize) {
        let table = self.node.swim.table();
        let me = usize::from(self.node.env.phase != Phase::Left);
        let left =
            self.listed().filter(|&s| s != ME && table.standing(s) == Standing::Left).count();
        (self.alive(), self.failed(), left + 1 - me)
    }

    /// Whether this node may speak for its cluster. O(1) while all is calm.
    pub fn connection(&self) -> ConnectionState {
        match self.synced() {
            true => self.node.swim.connection(&self.node.env),
            false => ConnectionState::Joining,
        }
    }

    /// Whether this node has lost most members to silence. It needs no vote, and so proves nothing.
    /// O(1) while all is calm.
    pub fn connectivity(&self) -> Connectivity {
        let connectivity = self.node.swim.connectivity(&self.node.env);
        let planted = self.config().limits.planted;
        if planted == Some(limits::PlantedFault::DiscoveryWaitsForVote) && !self.majority().is_held
        {
            return Connectivity { state: Connectedness::CutOff, ..connectivity };
        }

        // A disk or a peer also names the dead that the cluster has long done without.
        let is_disproved = connectivity.is_inherited && self.majority().is_held;
        if is_disproved { Connectivity::default() } else { connectivity }
    }

    /// The time within which the verdicts on the members behind one cut come.
    pub(crate) fn unsettled_period(&self) -> Duration {
        unsettled_period(flow::suspicion_min(self.config(), self.node.swim.table().size()))
    }

    /// The addresses of this node and of the other members that nobody suspects.
    pub(crate) fn unsuspected_addresses(&self) -> impl Iterator<Item = SocketAddr> + 'a {
        let table = self.node.swim.table();
        let others = table.live().iter().copied().filter(|&slot| !table.is_suspect(slot));
        others.chain([ME]).map(|slot| table.addr(slot))
    }

    /// Whether the host of a failed member has said that its process is gone, which no cut does.
    pub fn has_closed_port(&self, id: NodeId) -> bool {
        self.node.swim.has_closed_port(id)
    }

    /// The facts of a member that only the disk names so far.
    pub fn unmet_facts(&self, id: NodeId) -> Option<&'a Facts> {
        self.node.swim.unmet_facts(id)
    }

    /// The names of the missing members that [`View::members`] lacks: those that only the disk
    /// knows, and those beyond their retention while this node is without a majority.
    #[doc(hidden)]
    pub fn unlisted(&self) -> Vec<String> {
        let (swim, table) = (&self.node.swim, self.node.swim.table());
        let is_outnumbered = table.forgotten() > 0 && !self.majority().is_held;
        let is_unlisted = |facts: &&Facts| {
            table.find(facts.id).is_none_or(|slot| is_outnumbered && table.is_forgotten(slot))
        };

        let absent = swim.absent().map(|(facts, _)| facts);
        absent.filter(is_unlisted).map(|facts| facts.name.to_string()).collect()
    }

    /// The facts that a member published about itself, in their wire encoding.
    pub fn facts(&self, id: NodeId) -> Option<Arc<Facts>> {
        self.node.swim.table().find(id).map(|slot| Arc::clone(self.node.swim.table().facts(slot)))
    }

    /// The suspects that lookups should leave out although they have not failed; see
    /// [`Config::avoid_suspects`].
    pub fn avoided(&self) -> Vec<NodeId> {
        self.node.swim.avoided(&self.node.env)
    }

    /// How long ago a member has failed, even if that was before this node started. It is `None`
    /// if the member has not failed, or has been missing since all members restarted.
    pub fn failed_for(&self, id: NodeId) -> Option<Duration> {
        self.node.swim.failed_for(id, self.node.env.now.mono)
    }

    /// Whether a member that is not live still counts for a [`Majority`].
    pub fn still_counts(&self, id: NodeId) -> bool {
        self.node
            .swim
            .table()
            .find(id)
            .is_some_and(|slot| self.node.majority.still_counts(&self.node.swim, slot))
    }

    /// The members that have just returned after failing again and again, or that lose most of
    /// their packets. Lookups should do without them, as far as the other instances can take the load.
    pub fn held_back(&self) -> impl Iterator<Item = NodeId> + 'a {
        self.node.swim.held_back(self.node.env.now.mono)
    }

    pub fn evidence(&self, id: NodeId) -> Option<Evidence> {
        self.node.swim.evidence(id)
    }

    /// The latest suspicions of all identities with this name, oldest first.
    pub fn past_suspicions(&self, name: &str) -> Vec<PastSuspicion> {
        self.node.swim.past_suspicions(name)
    }

    /// The round trips of the last few probes, oldest first.
    pub fn measurements(&self) -> impl Iterator<Item = Measurement> + 'a {
        self.node.swim.measurements()
    }

    /// The ids of the accusers.
    pub fn accusers(&self, id: NodeId) -> Vec<NodeId> {
        self.node.swim.accusers(id)
    }

    pub fn contact(&self, id: NodeId) -> Option<Contact> {
        let slot = self.node.swim.table().find(id)?;
        Some(Contact {
            last_heard: self.node.swim.table().last_heard(slot),
            rtt: self.node.swim.table().rtt(slot).map(|(mean, _)| mean),
        })
    }

    /// The suspicion level of a live member. `None` if probes judge it instead: always with the
    /// SWIM detector, otherwise until its first heartbeat.
    pub fn level(&self, id: NodeId) -> Option<SuspicionLevel> {
        self.node.swim.suspicion_level(id, &self.node.env)
    }

    /// The network coordinate of a member. `None` until the member has sent it. A node knows its
    /// own coordinate from its first round trip on.
    pub fn coordinate(&self, id: NodeId) -> Option<Coordinate> {
        match self.node.swim.table().find(id)? {
            ME => self.node.swim.coordinates().own(),
            slot => self.node.swim.coordinates().of(slot),
        }
    }

    /// The round trip between two members as estimated from their coordinates. `None` if either
    /// coordinate is unknown.
    pub fn rtt(&self, a: NodeId, b: NodeId) -> Option<RoundTrip> {
        let (from, to) = (self.coordinate(a)?, self.coordinate(b)?);
        let known = from.round_trip(&to);
        Some(if a == b { RoundTrip { estimate: Duration::ZERO, ..known } } else { known })
    }

    /// The smoothed round trips to live members, in no particular order. Members without a
    /// measurement are skipped.
    pub fn round_trips(&self) -> impl Iterator<Item = Duration> + 'a {
        let table = self.node.swim.table();
        table.live().iter().filter_map(|&slot| table.rtt(slot).map(|(mean, _)| mean))
    }

    /// The time of the last input.
    pub fn now(&self) -> Now {
        self.node.env.now
    }

    /// A live entry or a tombstone.
    pub fn entry(&self, keyspace: &str, key: &[u8]) -> Option<EntryView> {
        if self.is_signed(keyspace) {
            return self.signed_entry(keyspace, key);
        }
        self.node.replica.store().find(keyspace, key).map(entry_view)
    }

    /// The write whose value a key has once this node's pending writes are on disk. `None` if the
    /// key has no value then.
    pub fn last_write(&self, keyspace: &str, key: &[u8]) -> Option<Dot> {
        let replica = &self.node.replica;
        let stored = replica.store().find(keyspace, key).map(|kept| &kept.entry);
        let pending = replica.unpublished().filter(|e| *e.keyspace == *keyspace && *e.key == *key);
        let last = stored.into_iter().chain(pending).max_by_key(|entry| entry.timestamp);
        last.filter(|entry| entry.is_live()).map(|entry| entry.dot)
    }

    /// The last local write to a keyspace that waits for the disk.
    pub fn last_unpublished(&self, keyspace: &str) -> Option<Dot> {
        let pending = self.node.replica.unpublished().filter(|entry| *entry.keyspace == *keyspace);
        pending.last().map(|entry| entry.dot)
    }

    /// The live entries whose key starts with `prefix`, in key order.
    pub fn entries(&self, keyspace: &str, prefix: &[u8]) -> impl Iterator<Item = EntryView> + 'a {
        let signed = self.is_signed(keyspace).then(|| self.signed_entries(keyspace, prefix));
        let unsigned = signed.is_none().then(|| self.unsigned_entries(keyspace, prefix));
        unsigned.into_iter().flatten().chain(signed.into_iter().flatten())
    }

    /// The same from the replica, even if readers of the keyspace see signed state.
    #[doc(hidden)]
    pub fn unsigned_entries(
        &self,
        keyspace: &str,
        prefix: &[u8],
    ) -> impl Iterator<Item = EntryView> + 'a {
        let live = |kept: &&Kept| kept.entry.is_live();
        self.node.replica.store().with_prefix(keyspace, prefix).filter(live).map(entry_view)
    }

    /// The keys under a prefix that only the wall clock takes for expired, and that may return.
    #[doc(hidden)]
    pub fn hidden_keys(&self, keyspace: &str, prefix: &[u8]) -> Vec<Arc<[u8]>> {
        let store = self.node.replica.store();
        if store.census().estimated.is_empty() {
            return Vec::new();
        }

        let entries = store.with_prefix(keyspace, prefix).map(|kept| &kept.entry);
        let hidden = entries.filter(|entry| !entry.is_live() && !entry.is_tombstone());
        hidden.map(|entry| entry.key.clone()).collect()
    }

    pub fn flag(&self, name: &str) -> Option<FlagView> {
        let (flag, staged_here) = {
            let node = self.node;
            node.replica.flag(name.as_bytes(), node.swim.me(), &node.env.key)?
        };
        let entry = &self.node.replica.store().find(flag::KEYSPACE, name.as_bytes())?.entry;
        let (dot, timestamp) = (entry.dot, entry.timestamp);
        Some(FlagView { name: name.to_owned(), flag, staged_here, dot, timestamp })
    }

    /// For each flag with a running stage, how many of its members this node has seen fail.
    #[doc(hidden)]
    pub fn stage_failures(&self) -> BTreeMap<Arc<[u8]>, usize> {
        self.node.replica.stage_failures()
    }

    /// All flags, sorted by name.
    pub fn flags(&self) -> Vec<FlagView> {
        let keys = self.node.replica.store().with_prefix(flag::KEYSPACE, b"");
        keys.filter_map(|kept| self.flag(std::str::from_utf8(&kept.entry.key).ok()?)).collect()
    }

    /// Adds an entry to what a client session has read, including all writes that were merged into
    /// its value.
    pub fn add_to_session(
        &self,
        entry: &EntryView,
        session: &mut Session,
    ) -> Result<(), CommandError> {
        if is_signed_write(entry.dot) {
            return Ok(()); // no version vector has it
        }
        let merged = entry.merged.iter().flat_map(|merged| merged.context().dots());
        let vector = self.node.replica.store().vector();
        // A writer that the vector lacks was removed from it, after all members had its writes.
        let known =
            merged.filter_map(|it| Some(Dot { origin: vector.origin_of(it.writer)?, seq: it.seq }));
        let fits = known
            .chain([entry.dot])
            .all(|dot| self.make_room(session, dot.origin) && session.add(dot));
        if fits { Ok(()) } else { Err(CommandError::SessionFull) }
    }

    /// Whether a client session can hold a write of this writer. If it is full, it forgets the
    /// writers whose writes every member has.
    pub fn make_room(&self, session: &mut Session, writer: NodeId) -> bool {
        if !session.has_room(writer) {
            let is_long_gone = |origin| self.node.swim.is_long_gone(origin, self.node.env.now);
            session.remove(|dot| self.covers(dot) && is_long_gone(dot.origin));
        }
        session.has_room(writer)
    }

    /// The id under which this process numbers its writes.
    pub fn writer(&self) -> NodeId {
        self.node.env.writer
    }

    /// The writes that a client session has seen and this node lacks.
    pub fn missing(&self, session: &Session) -> Vec<Dot> {
        session.missing(self.node.replica.store().vector())
    }

    /// How often the key had changed its kind at this write, if that is its last one.
    pub fn generation(&self, keyspace: &str, key: &[u8], write: Dot) -> Option<u64> {
        let entry = &self.node.replica.store().find(keyspace, key)?.entry;
        (entry.dot == write).then(|| entry.fields.generation())
    }

    /// The encoded size of an entry's causal dependencies, and how many writers they name.
    pub fn causal_bytes(&self, keyspace: &str, key: &[u8]) -> Option<(usize, usize)> {
        let causes = self.node.replica.store().find(keyspace, key)?.entry.fields.causes()?;
        let mut bytes = Vec::new();
        causes.put(&mut bytes);
        Some((bytes.len(), causes.dots().len()))
    }

    /// Whether the keyspace is declared hot, so that reads are counted (`Command::Read`).
    pub fn counts_reads(&self, keyspace: &str) -> bool {
        self.node.replica.is_hot(keyspace)
    }

    /// Checks whether this node can serve reads of a keyspace now.
    pub fn may_read(&self, keyspace: &str) -> Result<(), CommandError> {
        if self.is_signed(keyspace) && !is_reserved(keyspace) {
            return self.why_not_synced().map_or(Ok(()), Err);
        }
        self.node.replica.may_read(keyspace, self.node.swim.is_synced())
    }

    /// The keyspaces that this node knows, sorted by name, with their declared policies.
    pub fn policies(&self) -> Vec<(String, Option<Policy>)> {
        let mut all = self.node.replica.policies();
        let Some(trust) = self.trust() else { return all };
        // Any member can declare a policy, so none applies to signed state.
        all.retain(|(name, _)| !self.is_signed(name));
        let shown = self.keyspaces().into_iter().map(|name| name.to_string());
        let signed = shown.chain(trust.protected.iter().cloned());
        all.extend(signed.filter(|it| self.is_signed(it) && !is_reserved(it)).map(|it| (it, None)));
        all.sort_by(|a, b| a.0.cmp(&b.0));
        all.dedup_by(|a, b| a.0 == b.0);
        all
    }

    /// The declared policy of a keyspace. `None` means that the default applies.
    pub fn declared(&self, keyspace: &str) -> Option<Policy> {
        self.node.replica.declared(keyspace)
    }

    /// The names of the aggregates that this node takes part in.
    pub fn aggregates(&self) -> Vec<String> {
        self.node.aggregates.names().map(str::to_owned).collect()
    }

    /// The result of the last epoch of an aggregate or, during the first epoch, the estimate so
    /// far.
    pub fn aggregate(&self, name: &str) -> Option<Outcome> {
        self.node.aggregates.outcome(name, self.node.swim.table().size(), self.node.env.now.mono)
    }

    pub fn keyspaces(&self) -> Vec<Arc<str>> {
        let unsigned = self.node.replica.store().keyspaces().filter(|it| !self.is_signed(it));
        let signed = self.node.signed.iter().flat_map(|signed| signed.keyspaces());
        let mut all: Vec<_> =
            unsigned.chain(signed.filter(|it| self.is_signed(it))).cloned().collect();
        all.sort();
        all
    }

    /// The number of tombstones that were not garbage-collected yet.
    pub fn tombstones(&self) -> usize {
        self.node.replica.store().tombstones()
    }

    /// Whether the cluster has ever collected a tombstone.
    #[doc(hidden)]
    pub fn has_collected(&self) -> bool {
        self.node.replica.has_collected()
    }

    /// What they count towards `tombstone_bytes_max`.
    pub fn tombstone_bytes(&self) -> usize {
        self.node.replica.store().census().tombstone_bytes
    }

    /// The bytes of the largest value that has so many writers that it should be folded.
    pub fn largest_unfolded(&self) -> usize {
        let store = self.node.replica.store();
        let crowded = store.census().crowded.iter();
        crowded.map(|&slot| store.kept(slot).entry.value_bytes()).max().unwrap_or(0)
    }

    /// The number of tombstones with a timestamp ahead of this node's clock. They cannot be
    /// collected before the clock has passed it.
    pub fn tombstones_ahead(&self) -> usize {
        self.node.replica.tombstones_ahead()
    }

    /// The names of failed members that block garbage collection until they come back or are
    /// retired.
    pub fn members_blocking_gc(&self) -> Vec<String> {
        self.node.replica.blocking_members(&self.node.swim, &self.node.env)
    }

    /// Writes that lost against concurrent ones, oldest first. Only the last
    /// [`CONFLICTS_MAX`](limits::CONFLICTS_MAX) are kept.
    pub fn conflicts(&self) -> impl Iterator<Item = Arc<Conflict>> + 'a {
        self.node.replica.conflicts()
    }

    /// The last deletes of a key that this process has applied, newest first. Of all keys together,
    /// only the last [`DELETES_MAX`](limits::DELETES_MAX) are kept.
    #[doc(hidden)]
    pub fn recent_deletes(&self, keyspace: &str, key: &[u8]) -> Vec<RecentDelete> {
        self.node.replica.deletes().of(keyspace, key)
    }

    /// The numbers of live entries and of tombstones.
    pub fn entry_counts(&self) -> (usize, usize) {
        let (live, all) = self.node.replica.store().counts();
        (live, all - live)
    }

    /// The number of live entries in a keyspace. It reads no entry.
    pub fn live_entries(&self, keyspace: &str) -> usize {
        match self.is_signed(keyspace) {
            true => self.signed_entries(keyspace, b"").count(),
            false => self.node.replica.store().live_entries(keyspace),
        }
    }

    /// Bytes of all live keys and values.
    pub fn state_bytes(&self) -> usize {
        self.node.replica.store().bytes()
    }

    /// An index that rises with every change of the replicated state. Never 0.
    pub fn apply_index(&self) -> u64 {
        self.node.replica.store().head()
            + 1
            + self.node.signed.as_ref().map_or(0, |it| it.changes())
    }

    /// An index that rises with every change of the member table. Never 0.
    pub fn member_index(&self) -> u64 {
        self.node.swim.table().index()
    }

    pub fn vector(&self) -> Vec<(NodeId, u64)> {
        self.node.replica.store().vector().prefixes().collect()
    }

    /// The number up to which this node has all writes of a writer.
    pub fn upto(&self, writer: NodeId) -> u64 {
        self.node.replica.store().vector().upto(writer)
    }

    /// Whether this node has applied the write, or one that superseded it.
    pub fn covers(&self, dot: Dot) -> bool {
        self.node.replica.store().vector().covers(dot)
    }

    /// The events of the event window, oldest first for each sender.
    pub fn events(&self) -> Vec<Arc<UserEvent>> {
        self.node.replica.user_events()
    }

    /// The fingerprints of the member table and of the replicated state, 128 bits each.
    pub fn fingerprints(&self) -> (u128, u128) {
        (self.node.swim.table().fingerprint().0, self.node.replica.wide_fingerprint())
    }

    /// Whether this side of a network partition may own resources that need a single owner.
    pub fn owning(&self) -> Ownership {
        self.node.majority.owning()
    }

    /// Whether this node may hold such resources, and the members whose resources are free.
    pub fn take_over(&self) -> &'a TakeOver {
        self.node.majority.take_over()
    }

    /// Whether this node is back with a majority, and only waits for others to let go.
    #[doc(hidden)]
    pub fn is_returning(&self) -> bool {
        self.node.majority.is_returning(self.now().mono)
    }

    /// The settings as the user gave them. The values in use can differ where gossip adapts to a
    /// target.
    pub fn settings(&self) -> &'a Config {
        &self.node.env.requested
    }

    /// The current pace of gossip, if a [`Tuner`](crate::Tuner) has set it.
    pub fn pace_status(&self) -> Option<PaceStatus> {
        self.node.gossip.pace_status()
    }

    /// The traffic since the node started.
    pub(crate) fn traffic(&self) -> Counted {
        self.node.gossip.traffic()
    }

    /// The number of live members, including this one, and the mean round trip to them.
    pub(crate) fn size_and_round_trip(&self) -> (usize, Duration) {
        (self.node.swim.table().live().len() + 1, self.node.swim.mean_rtt())
    }

    pub fn local_health(&self) -> u32 {
        self.node.swim.local_health()
    }

    /// Whether this node has synced with its cluster, or started it. Only then does it acknowledge
    /// writes.
    pub fn synced(&self) -> bool {
        let mut collections = self.node.signed.iter().chain(&self.node.member_keys);
        let has_documents = collections.all(|documents| documents.is_synced());
        self.node.swim.is_synced() && self.node.env.phase != Phase::Starting && has_documents
    }

    /// Whether this node is joining, and has only a part of the members so far.
    #[doc(hidden)]
    pub fn is_list_arriving(&self) -> bool {
        !self.node.swim.is_synced() && self.node.env.is_list_arriving()
    }

    /// The bytes of all responses since the start, while a long transfer is under way.
    #[doc(hidden)]
    pub fn bytes_fetched(&self) -> Option<u64> {
        self.node.env.bytes_fetched()
    }

    /// Why this node is not synced, if it is not.
    pub fn why_not_synced(&self) -> Option<CommandError> {
        (!self.synced()).then(|| self.node.swim.not_synced_error())
    }

    /// Says which seeds this node waits for, if it has no data and has found no running cluster.
    #[doc(hidden)]
    pub fn awaited_seeds(&self) -> Option<String> {
        self.node.lifecycle.awaited_seeds().map(ToString::to_string)
    }

    /// The number of keys that would be lost with the last member.
    #[doc(hidden)]
    pub fn user_keys(&self) -> usize {
        self.node.replica.user_keys()
    }

    /// For how long writers have had to wait because no other member has their earlier writes.
    #[doc(hidden)]
    pub fn writers_waited(&self) -> Option<Duration> {
        self.node.replica.writers_waited(&self.node.swim, self.node.env.now.mono)
    }

    /// Whether the start has skipped unreadable records, which other members have yet to supply.
    #[doc(hidden)]
    pub fn awaits_skipped_records(&self) -> bool {
        self.node.replica.awaits_records(&self.node.swim)
    }

    /// Whether this node is still looking for its cluster.
    pub fn joining(&self) -> bool {
        self.node.lifecycle.is_joining()
    }

    pub fn writes_refused(&self) -> bool {
        self.node.replica.has_disk_failed()
    }

    /// How often this node can still change its own record without waiting for the disk.
    pub fn incarnations_left(&self) -> u64 {
        self.node.env.incarnations_after(self.node.swim.incarnation())
    }

    /// The expected time for an update to reach all members.
    pub fn spread_time(&self) -> Duration {
        self.node.swim.spread_time(&self.node.env.config)
    }

    /// How many live members, including this node, hold each state, according to the fingerprints
    /// in their last probes.
    pub fn state_groups(&self) -> Groups {
        let node = self.node;
        let places = node.swim.table().live().iter().map(|&slot| slot as usize);
        node.receipts.groups(node.replica.fingerprint(), places)
    }

    /// How long nothing has changed here, and how likely it is that all members have every update,
    /// as of the last input. Updates that this node still holds back, and signed ones that it
    /// waits for, count as a change just now.
    pub fn quiet(&self) -> Quiet {
        let (node, config) = (self.node, &self.node.env.config);
        let rounds = RoundForecast {
            nodes: node.swim.table().size().max(2) as u64,
            fanout: config.fanout as u32,
            loss: LOSS_ASSUMED,
            pushes: true,
            pulls: false,
        };
        let is_held_back = TOPICS.into_iter().any(|topic| node.gossip.never_sent(topic) > 0)
            || node.gossip.waits_for_budget();
        let signed = node.signed.as_ref().map_or(Time::ZERO, |signed| signed.changed());
        // A node that is alone has nobody to send its backlog to.
        let changed = match is_held_back && self.alive() > 1 || self.signed_lag().is_some() {
            true => node.env.now.mono,
            false => node.swim.changed().max(node.replica.changed()).max(signed),
        };
        let sends = flow::transmit_limit(config.transmit_factor, node.swim.table().size());
        let every = config.probe_period.as_nanos().div_ceil(config.tick.as_nanos().max(1)) as u32;
        let comparing = config.anti_entropy.then_some(Comparing { every });
        quiet(rounds, sends, comparing, node.env.now.mono.since(changed), config.tick)
    }

    /// How long updates took to arrive, by topic.
    pub fn delays(&self) -> &'a Delays {
        self.node.gossip.delays()
    }

    /// Whether this node sends its writes, events and tags along the broadcast tree. It gossips them
    /// if the settings say so, or while a live member runs a release without the tree.
    pub fn uses_tree(&self) -> bool {
        uses_tree(&self.node.env)
    }

    /// Whether less than half of the byte budget is left, so that updates may have to wait.
    pub fn is_budget_short(&self) -> bool {
        self.node.gossip.is_budget_short()
    }

    pub fn queued_updates(&self) -> usize {
        self.node.gossip.backlog()
    }

    /// The size and limit of every data structure that remote input or users can make grow.
    pub fn usage(&self) -> Vec<Usage> {
        let Node { env, gossip, swim, replica, lifecycle, receipts, aggregates, .. } = self.node;
        let requests = [
            Usage::of("requests under way", env.asked.len(), limits::REQUESTS_MAX),
            Usage::of("fetches", env.fetches().count(), FETCHES_MAX),
        ];
        let mut usage = swim.usage();
        usage.push(self.node.majority.usage());
        usage.extend(gossip.usage(&env.config).into_iter().chain(requests));
        usage.extend(replica.usage(&env.config));
        usage.extend(receipts.usage().into_iter().chain([lifecycle.usage(), aggregates.usage()]));
        usage
    }

    pub fn seeds(&self) -> Vec<SocketAddr> {
        self.node.swim.seeds().collect()
    }

    /// Whether this node may join the seed without asking which cluster runs there.
    #[doc(hidden)]
    pub fn trusts_seed(&self, addr: SocketAddr) -> bool {
        self.node.swim.trusts_seed(addr, &self.node.env, &self.node.replica)
    }

    pub fn config(&self) -> &'a Config {
        &self.node.env.config
    }

    pub fn is_leaving(&self) -> bool {
        self.node.env.phase == Phase::Leaving
    }

    pub fn left(&self) -> bool {
        self.node.env.phase == Phase::Left
    }

    fn shown(&self, slot: Slot) -> Option<Member> {
        let swim = &self.node.swim;
        (!swim.table().is_forgotten(slot)).then(|| swim.member(slot, &self.node.env))
    }

    fn listed(&self) -> impl Iterator<Item = Slot> + 'a {
        let table = self.node.swim.table();
        table.slots().filter(|&slot| table.is_listed(slot))
    }
}

fn entry_view(kept: &Kept) -> EntryView {
    EntryView {
        key: kept.entry.key.clone(),
        value: kept.entry.value.clone().filter(|_| kept.entry.is_live()),
        merged: kept.entry.merged.clone(),
        timestamp: kept.entry.timestamp,
        dot: kept.entry.dot,
        expires: kept.entry.expires_at(),
        lifetime_ms: kept.entry.fields.lifetime().map_or(0, |it| it.whole.as_millis() as u64),
        client_flags: kept.entry.fields.client_flags(),
        applied_index: kept.applied,
        created_index: kept.created,
    }
}
