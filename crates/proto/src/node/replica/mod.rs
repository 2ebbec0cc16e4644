//! Replicated keys and user events: writes, sync and garbage collection.
//!
//! | file | what it does |
//! |---|---|
//! | `writes`, `applying`, `events` | own writes; entries from other members; user events |
//! | `merging`, `flags`, `policies` | values that merge; feature flags; declared policies of keyspaces |
//! | `durability`, `scrub` | writes to disk; finds corrupted values in memory |
//! | `pulling`, `interest`, `tree` | keyspaces that are pulled; hot keys; events broadcast along a tree |
//! | `sync`, `sync_state` | decides when to sync; what a sync is waiting for |
//! | `requests` | sends the requests of a sync and dispatches their responses |
//! | `reconciling`, `answering` | finds the differences; answers the syncs of peers |
//! | `collecting`, `resync` | garbage collection; resync of members that missed one |
//! | `retention`, `departed` | how long tombstones are kept; what becomes of departed writers |
//! | `readers` | reads that wait until this node has caught up with a client session |
//! | `refusals` | handles entries that a limit rejects |

pub(crate) mod answering;
mod applying;
pub(crate) mod collecting;
mod departed;
pub(crate) mod durability;
pub(crate) mod events;
pub(crate) mod flags;
pub(crate) mod interest;
pub(crate) mod merging;
pub(crate) mod policies;
pub(crate) mod pulling;
pub(crate) mod readers;
pub(crate) mod reconciling;
pub(crate) mod refusals;
pub(crate) mod requests;
pub(crate) mod resync;
mod retention;
pub(crate) mod scrub;
pub(crate) mod sync;
pub(crate) mod sync_state;
pub(crate) mod tree;
pub(crate) mod writes;

use std::collections::VecDeque;
use std::sync::Arc;

use crate::anti_entropy::digest::{InSync, Vectors};
use crate::anti_entropy::live::LiveSet;
use crate::anti_entropy::mismatch::Mismatch;
use crate::base::clocks::HybridClock;
use crate::base::hash::HashKey;
use crate::base::id::NodeId;
use crate::base::time::{Now, Time};
use crate::config::Config;
use crate::dissemination::events::EventLog;
use crate::dissemination::queue::Topic;
use crate::flow;
use crate::io::{CommandError, Conflict};
use crate::limits::HANDOVERS_MAX;
use crate::node::env::Env;
use crate::node::gossip::{Gossip, GossipCx};
use crate::node::replica::collecting::GarbageCollection;
use crate::node::replica::flags::Flags;
use crate::node::replica::pulling::Pulling;
use crate::node::replica::readers::Readers;
use crate::node::replica::scrub::Scrub;
use crate::node::replica::sync::Syncs;
use crate::node::replica::tree::Branches;
use crate::node::replica::writes::Writes;
use crate::node::swim::{Swim, SwimCx};
use crate::state::disk::Recovered;
use crate::state::store::{Quota, Store};
use crate::wire::codec::put_u64;
use crate::wire::frame::{kind, put_frame};

/// The state of the replicated keys and events.
pub(crate) struct Replica {
    pub clock: HybridClock,
    pub store: Store,
    pub live: LiveSet,
    pub writes: Writes,
    pub gc: GarbageCollection,
    pub flags: Flags,
    /// The latest writes that lost against concurrent ones, oldest first.
    pub conflicts: VecDeque<Arc<Conflict>>,
    pub readers: Readers,
    pub pulling: Pulling,
    pub sync: Syncs,
    pub scrub: Scrub,
    pub state_mismatch: Mismatch,
    /// Peers that have sent all of their state, each with whether it is in sync itself. The router
    /// handles them.
    pub taken: Vec<(NodeId, InSync)>,
    /// User events, and the tree along which they are broadcast.
    pub events: EventLog,
    pub branches: Branches,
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
            gc: GarbageCollection::new(disk.epochs.clone(), seed),
            flags: Flags::new(),
            conflicts: VecDeque::new(),
            readers: Readers::default(),
            pulling: Pulling::new(),
            sync: Syncs::default(),
            scrub: Scrub::default(),
            state_mismatch: Mismatch::default(),
            taken: Vec::new(),
            events: EventLog::new(
                HashKey::for_cluster(&config.cluster),
                config.event_window,
                config.events_per_origin,
            ),
            branches: Branches::new(seed),
            store,
        }
    }

    /// The earliest timer: a sync, flag, expiry, pull, event, or a retry of the disk.
    #[inline]
    pub(crate) fn next_deadline(&self) -> Time {
        self.sync
            .next_deadline()
            .min(self.flags.next_deadline())
            .min(self.store.next_expiry())
            .min(self.pulling.next_deadline())
            .min(self.branches.tree.next_deadline())
            .min(self.writes.retry_at)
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

    /// The fingerprint of all entries and events.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.store.fingerprint().0.wrapping_add(self.events.fingerprint().0) as u64
    }

    /// The writes and events that this node has applied, by origin.
    pub(crate) fn vectors(&self) -> Vectors {
        Vectors {
            entries: self.store.vector().prefixes().collect(),
            events: self.events.heads().collect(),
        }
    }
}

pub(crate) fn quota(config: &Config) -> Quota {
    Quota { state: config.state_bytes_max, keyspace: config.keyspace_bytes_max }
}

/// The replica component, and what it uses of the others.
pub(crate) struct ReplicaCx<'a> {
    pub env: &'a mut Env,
    pub gossip: &'a mut Gossip,
    pub swim: &'a mut Swim,
    pub replica: &'a mut Replica,
}

impl ReplicaCx<'_> {
    pub(crate) fn gossip(&mut self) -> GossipCx<'_> {
        GossipCx { env: self.env, gossip: self.gossip, swim: self.swim, replica: self.replica }
    }

    pub(crate) fn swim(&mut self) -> SwimCx<'_> {
        SwimCx { env: self.env, gossip: self.gossip, swim: self.swim, replica: self.replica }
    }

    /// Refuses new writes or events of our own users when half of the queue holds updates that were
    /// never sent, so that updates from others need not be dropped. Without live peers there is no
    /// limit.
    pub(crate) fn check_backlog(&self, topic: Topic) -> Result<(), CommandError> {
        let waiting = self.gossip.queue.never_sent(topic);
        let handed = self.replica.branches.tree.waiting();
        let most = if topic == Topic::Event { HANDOVERS_MAX / 2 } else { usize::MAX };
        if waiting <= self.env.config.queue_max / 2 && handed <= most
            || self.swim.table.live().is_empty()
        {
            return Ok(());
        }
        let retry_after =
            flow::drain_time(&self.env.config, waiting).max(self.gossip.budget_time(waiting / 2));
        Err(CommandError::Overloaded { waiting, retry_after })
    }
}
