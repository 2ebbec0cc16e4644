//! Replicated keys and user events: writes, sync and garbage collection.
//!
//! | file | what it does |
//! |---|---|
//! | `writes`, `applying` | own writes; entries from other members |
//! | `emitting`, `events` | sends user events at the pace of the members; delivers them |
//! | `merging`, `flags`, `policies` | values that merge; feature flags; declared policies of keyspaces |
//! | `durability`, `scrub` | writes to disk; finds corrupted values in memory |
//! | `restoring` | copies entries from a backup; deletes the copies of keys that were deleted since |
//! | `skipped` | gets the records again that were unreadable at the start |
//! | `copies` | learns whether another member has this node's entries, and lets writers wait for that |
//! | `pulling`, `interest` | keyspaces that are pulled; hot keys |
//! | `sync`, `answering` | carries out the steps of anti-entropy; answers the syncs of peers |
//! | `requests`, `pages`, `readings` | sends the requests of a sync; applies what they bring; gathers the facts that decide it |
//! | `fetching` | fetches the entries that gossip only announces |
//! | `collecting`, `epoch_checks`, `resync` | garbage collection; finds out that a member has missed one; lets it catch up |
//! | `retention`, `departed` | how long tombstones are kept; what becomes of departed writers |
//! | `readers` | reads that wait until this node has caught up with a client session |
//! | `conflicts`, `oversized` | lists the writes that have lost; values that have merged beyond their limit |
//! | `ttl_checks` | asks peers for the TTLs that a restart has left to the wall clock |
//! | `essentials` | repairs the services of a node that has no room for keys |
//! | `updates`, `report` | encodes updates for gossip; answers what operators ask |

pub(crate) mod answering;
pub(crate) mod applying;
mod collecting;
mod conflicts;
mod copies;
mod departed;
mod durability;
mod emitting;
pub(crate) mod epoch_checks;
mod essentials;
mod events;
mod fetching;
mod flags;
mod interest;
mod merging;
mod oversized;
mod pages;
mod policies;
mod pulling;
mod readers;
mod readings;
mod report;
pub(crate) mod requests;
mod restoring;
pub(crate) mod resync;
mod retention;
mod scrub;
mod skipped;
mod sync;
mod ttl_checks;
mod updates;
mod writes;

use std::collections::BTreeMap;

use crate::anti_entropy::cursors::SyncCursors;
use crate::anti_entropy::digest::{InSync, Vectors};
use crate::anti_entropy::live::LiveSet;
use crate::anti_entropy::scheduler::SyncScheduler;
use crate::base::clocks::HybridClock;
use crate::base::hash::HashKey;
use crate::base::id::NodeId;
use crate::base::policy::SERVICES;
use crate::base::time::{Now, Time};
use crate::config::Config;
use crate::dissemination::event_parts::IncompleteEvents;
use crate::dissemination::events::EventLog;
use crate::dissemination::fetches::FetchQueue;
use crate::dissemination::queue::Topic;
use crate::flow;
use crate::io::{CommandError, RequestId};
use crate::limits::LIVE_CHANGES_MAX;
use crate::node::env::Env;
use crate::node::gossip::{Gossip, GossipCx};
use crate::node::majority::Majorities;
use crate::node::replica::collecting::GarbageCollection;
use crate::node::replica::conflicts::Conflicts;
use crate::node::replica::copies::Copies;
use crate::node::replica::emitting::Emitter;
use crate::node::replica::flags::Flags;
use crate::node::replica::interest::Interests;
use crate::node::replica::pulling::Pulling;
use crate::node::replica::readers::Readers;
use crate::node::replica::requests::SyncRequest;
use crate::node::replica::scrub::Scrub;
use crate::node::replica::skipped::SkippedRecords;
use crate::node::replica::ttl_checks::TtlChecks;
use crate::node::replica::writes::Writes;
use crate::node::swim::{Replicated, Swim};
use crate::state::deletes::RecentDeletes;
use crate::state::disk::{self, Recovered};
use crate::state::entry::Entry;
use crate::state::memory::ProcessMemory;
use crate::state::room::Quota;
use crate::state::store::Store;
use crate::wire::codec::put_u64;
use crate::wire::frame::{kind, put_frame};

/// The state of the replicated keys and events.
pub(crate) struct Replica {
    clock: HybridClock,
    store: Store,
    live: LiveSet,
    writes: Writes,
    copies: Copies,
    gc: GarbageCollection,
    flags: Flags,
    conflicts: Conflicts,
    deletes: RecentDeletes,
    /// Whether an entry has changed that signed state mirrors.
    has_shadowed_change: bool,
    /// The entries that downloads have brought.
    downloaded: u64,
    /// A comparison has shown that this process has the entries of a member. Downloads leave a notice.
    has_synced: bool,
    readers: Readers,
    pulling: Pulling,
    interests: Interests,
    scheduler: SyncScheduler,
    cursors: SyncCursors,
    /// The requests of syncs that wait for a response, each with its peer.
    sync_requests: BTreeMap<RequestId, (NodeId, SyncRequest)>,
    /// When to continue building the hash tree, if a peer needs it.
    next_tree_step: Option<Time>,
    fetches: FetchQueue,
    scrub: Scrub,
    skipped: Option<SkippedRecords>,
    ttl_checks: TtlChecks,
    /// Notices for the router.
    taken: Vec<(NodeId, InSync)>,
    /// User events.
    events: EventLog,
    incomplete_events: IncompleteEvents,
    emitter: Emitter,
}

impl Replica {
    /// `store` contains the entries recovered from disk.
    pub(crate) fn new(
        config: &Config,
        writer: NodeId,
        seed: &[u8; 32],
        mut store: Store,
        disk: &Recovered,
        now: Now,
    ) -> Replica {
        store.set_quota(quota(config));
        let mut clock = HybridClock::new(config.clock_bound);
        for kept in store.since(0) {
            clock.observe(now.wall_ms, kept.entry.timestamp);
        }
        Replica {
            clock,
            live: LiveSet::new(HashKey::for_cluster(&config.cluster)),
            writes: Writes::new(disk.reserved.unwrap_or_default(), &store, writer),
            copies: Copies::default(),
            gc: GarbageCollection::new(disk.epochs.clone(), seed),
            flags: Flags::new(),
            conflicts: Conflicts::default(),
            deletes: RecentDeletes::default(),
            has_shadowed_change: false,
            downloaded: 0,
            has_synced: false,
            readers: Readers::default(),
            pulling: Pulling::new(),
            interests: Interests::default(),
            scheduler: SyncScheduler::default(),
            cursors: SyncCursors::default(),
            sync_requests: BTreeMap::new(),
            next_tree_step: None,
            fetches: FetchQueue::new(config.tick),
            scrub: Scrub::default(),
            skipped: None,
            ttl_checks: TtlChecks::new(now.mono),
            taken: Vec::new(),
            events: EventLog::new(
                HashKey::for_cluster(&config.cluster),
                config.event_window,
                config.events_per_origin,
            ),
            incomplete_events: IncompleteEvents::default(),
            emitter: Emitter::default(),
            store,
        }
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Time {
        self.next_timer()
            .min(self.readers.next_deadline())
            .min(self.gc.next_deadline())
            .min(self.writes.commit_at)
    }

    /// The earliest timer of those that do not follow changes of the state.
    #[inline]
    fn next_timer(&self) -> Time {
        self.scheduler
            .deadline()
            .min(self.next_tree_step.unwrap_or(Time::NEVER))
            .min(self.fetches.next_deadline())
            .min(self.flags.next_deadline())
            .min(self.store.next_expiry())
            .min(self.ttl_checks.next_deadline(&self.store))
            .min(self.skipped.as_ref().map_or(Time::NEVER, |skipped| skipped.next_try))
            .min(self.pulling.next_deadline())
            .min(self.emitter.next_deadline())
            .min(self.copies.next_deadline())
            .min(self.writes.retry_at)
    }

    /// When the disk is tried again.
    pub(crate) fn next_disk_retry(&self) -> Time {
        self.writes.retry_at
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn set_memory(&mut self, process: ProcessMemory) {
        self.store.set_memory(process);
    }

    pub(crate) fn count_signed_memory(&mut self, keyspace: &str, before: usize, after: usize) {
        self.store.count_signed_memory(keyspace, before, after);
    }

    pub(crate) fn set_registered_memory(&mut self, bytes: usize) {
        self.store.set_registered_memory(bytes);
    }

    pub(crate) fn deletes(&self) -> &RecentDeletes {
        &self.deletes
    }

    /// Local writes that are not on disk yet.
    pub(crate) fn unpublished(&self) -> impl Iterator<Item = &Entry> {
        self.writes.waiting()
    }

    pub(crate) fn has_disk_failed(&self) -> bool {
        self.writes.failed
    }

    pub(crate) fn read_clock(&mut self, now: Now) {
        self.clock.read(now.wall_ms);
    }

    /// Remembers the present fingerprint, to recognise peers that are only a little behind.
    pub(crate) fn note_fingerprint(&mut self, now: Time) {
        self.scheduler.on_own_fingerprint(self.fingerprint(), now);
    }

    /// This node starts a cluster, so no write that it lacks can be a cause.
    pub(crate) fn on_cluster_started(&mut self) {
        self.store.assume_causes_complete();
    }

    pub(crate) fn on_member_removed(&mut self, id: NodeId) {
        self.events.abandon(id);
        self.cursors.on_member_removed(id);
    }

    pub(crate) fn has_collected(&self) -> bool {
        self.gc.epochs.head() != 0
    }

    pub(crate) fn downloaded(&self) -> u64 {
        self.downloaded
    }

    pub(crate) fn take_shadowed_change(&mut self) -> bool {
        std::mem::take(&mut self.has_shadowed_change)
    }

    pub(crate) fn has_notices(&self) -> bool {
        !self.taken.is_empty()
    }

    /// The peers that have sent all of their state, each with whether it is in sync itself.
    pub(crate) fn take_notices(&mut self) -> Vec<(NodeId, InSync)> {
        std::mem::take(&mut self.taken)
    }

    /// The entries and vectors, encoded as a data directory would hold them.
    pub(crate) fn encoded(
        &self,
        swim: &Swim,
        key: &HashKey,
        now: Now,
    ) -> impl Iterator<Item = disk::DiskPair> {
        let entries =
            self.store.since(0).map(move |kept| disk::entry_change(&kept.entry, key, now));
        let mut vectors = Vec::new();
        durability::put_vectors(self, swim, &mut vectors);
        entries.chain(vectors).filter_map(|(at, value)| Some((at, value?)))
    }

    pub(crate) fn has_synced(&self) -> bool {
        self.has_synced
    }

    pub(crate) fn flip_bit(&mut self, keyspace: &str, key: &[u8]) -> bool {
        self.store.slot(keyspace, key).is_some_and(|slot| self.store.flip_bit(slot))
    }

    /// Whether something waits for a change of the state, which no deadline announces.
    pub(crate) fn follows_state(&self, config: &Config, now: Time) -> bool {
        !self.readers.is_idle()
            || !self.writes.expected.is_empty()
            || self.scrub.is_due(config, now)
            || self.gc.wants_pass(config, &self.store)
    }

    /// Adds our GC epoch to a request for state.
    pub(crate) fn put_epoch(&self, out: &mut Vec<u8>) {
        let head = self.gc.epochs.head();
        if head != 0 {
            put_frame(out, kind::EPOCH, |out| put_u64(out, head));
        }
    }

    /// The writes and events that this node has applied, by origin.
    pub(crate) fn vectors(&self) -> Vectors {
        Vectors {
            entries: self.store.vector().prefixes().collect(),
            events: self.events.heads().collect(),
        }
    }
}

impl Replicated for Replica {
    fn writers(&self) -> Vec<NodeId> {
        self.store.vector().origins().collect()
    }

    fn has_entries(&self) -> bool {
        self.store.counts().1 > 0
    }

    fn has_shared_entries(&self) -> bool {
        self.store.counts().1 > self.store.held_entries(SERVICES)
    }

    fn fingerprint(&self) -> u64 {
        self.wide_fingerprint() as u64
    }
}

/// Whether this node has applied all writes and events in the vectors of a peer.
fn covers(store: &Store, events: &EventLog, theirs: &Vectors) -> bool {
    theirs.entries.iter().all(|&(writer, seq)| store.vector().upto(writer) >= seq)
        && theirs.events.iter().all(|&(sender, number)| events.head(sender) >= number)
}

fn quota(config: &Config) -> Quota {
    Quota { state: config.state_bytes_max, keyspace: config.keyspace_bytes_max }
}

/// The replica component, and what it uses of the others.
pub(crate) struct ReplicaCx<'a> {
    pub env: &'a mut Env,
    pub gossip: &'a mut Gossip,
    pub swim: &'a Swim,
    pub majority: &'a Majorities,
    pub replica: &'a mut Replica,
}

impl ReplicaCx<'_> {
    pub(crate) fn gossip(&mut self) -> GossipCx<'_> {
        self.swim.gossip(self.env, self.gossip, self.replica)
    }

    /// Runs the timers that are due, and what follows changes of the state.
    pub(crate) fn run_timers(&mut self) {
        let due = self.replica.next_timer() <= self.env.now.mono;
        if due {
            if self.replica.next_tree_step.is_some_and(|at| at <= self.env.now.mono) {
                self.build_tree();
            }
            self.run_scheduler();
            self.run_fetches();
            self.run_flags();
            self.expire_entries();
            self.run_ttl_checks();
            self.fetch_skipped_records();
            self.run_emitter();
            self.run_copies();
        }
        self.run_policies();
        self.run_readers();
        if due {
            self.run_pulls();
        }
        self.run_scrub();
        self.run_garbage_collection();
        if due {
            self.retry_disk();
        }
    }

    /// Does what needs no exact time.
    pub(crate) fn keep_house(&mut self) {
        self.replica.events.expire(self.env.now.mono);
        self.replica.incomplete_events.expire(self.env.now.mono);
        self.replica.emitter.audience.forget_idle(self.env.now.mono);
        self.find_departed_writers();
        self.tell_writers();
        self.report_oversized();
    }

    /// Stores what an input has changed. `is_urgent` means that something may wait for the disk.
    #[inline]
    pub(crate) fn end_input(&mut self, is_urgent: bool) {
        self.flush_disk(is_urgent);
        if self.replica.store.live_changes().len() >= LIVE_CHANGES_MAX {
            self.update_live_set();
        }
        self.replica.note_fingerprint(self.env.now.mono);
    }

    pub(crate) fn on_new_settings(&mut self, older: &Config) {
        let (replica, config) = (&mut *self.replica, &self.env.config);
        replica.events.set_window(config.event_window, config.events_per_origin);
        replica.clock.set_bound(config.clock_bound);
        replica.gc.settings_changed();
        replica.store.set_quota(quota(config));
        if config.pull_interval < older.pull_interval {
            self.env.shorten(&mut replica.pulling.next, self.env.config.pull_interval);
        }
        self.read_modes();
    }

    /// Refuses new writes or events of our own users when half of the queue holds updates that were
    /// never sent, so that updates from others need not be dropped. Without live peers there is no
    /// limit.
    pub(crate) fn check_backlog(&self, topic: Topic) -> Result<(), CommandError> {
        let waiting = self.gossip.never_sent(topic);
        if waiting <= self.env.config.queue_max / 2 || self.swim.table().live().is_empty() {
            return Ok(());
        }
        let retry_after =
            flow::drain_time(&self.env.config, waiting).max(self.gossip.budget_time(waiting / 2));
        Err(CommandError::Overloaded { waiting, retry_after })
    }
}
