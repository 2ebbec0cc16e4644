//! What the handlers share: the state of the agent, and the guard and the caches of this port.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use tidings_server::acl::Resource;
use tidings_server::agent::AgentState;
use tidings_server::api::writers::Writers;
use tidings_server::config::tokens::Tokens;
use tidings_server::health::Monitor;
use tidings_server::rollouts::Rollouts;
use tokio::sync::{Semaphore, mpsc, watch};

use super::Caller;
use super::crossings::Crossings;
use super::reload::ReloadRequest;
use crate::server::caches::answers::Answers;
use crate::server::caches::digests::Registrations;
use crate::server::caches::indexes::Accepts;
use crate::server::caches::keys::Keys;
use crate::server::caches::listing::Listings;
use crate::server::caches::materialized::Materialized;
use crate::server::caches::samples::Samples;
use crate::server::caches::stages::Stages;
use crate::server::caches::sums::Sums;
use crate::server::caches::window::Windows;
use crate::server::request::guard::Guard;
use crate::server::waiting::feed::Feed;
use crate::server::waiting::loops::Loops;

/// Further values wait here, because a registration has to wait for all that the disk got before.
const UNDER_WAY_BYTES_MAX: usize = 2 * tidings_proto::limits::VALUE_BYTES_MAX;

/// It dereferences to the state of the agent, which nearly every handler reads.
pub struct App {
    pub agent: Arc<AgentState>,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) rollouts: Arc<Rollouts>,
    pub(crate) reloads: mpsc::Sender<ReloadRequest>,
    pub(crate) crossings: Crossings,

    pub(crate) guard: Mutex<Guard>,
    /// Those of the guard, for the answers that are under way.
    pub(crate) tokens: watch::Sender<Option<Tokens>>,
    /// Whether the agent has joined, and has checked the changes from before that.
    pub(crate) knows_policy: watch::Sender<bool>,
    /// Locked during each of these changes, so that the check cannot pass between its steps.
    pub(crate) early_change: Mutex<()>,

    pub(crate) answers: Answers,
    pub(crate) materialized: Materialized,
    pub(crate) registrations: Registrations,
    pub(crate) samples: Samples,
    pub(crate) keys: Keys,
    pub(crate) stages: Stages,
    pub(crate) sums: Sums,
    pub(crate) listings: Listings,
    pub(crate) windows: Windows,

    pub(crate) loops: Loops,
    pub(crate) feed: Feed,
    pub(crate) watch_missed: AtomicU64,

    /// One permit for each byte of the gossip values that are on their way to the disk.
    pub(crate) values_under_way: Semaphore,
    /// A voter has memory for only one backup of the Raft log.
    pub(crate) backing_up: Arc<tokio::sync::Mutex<()>>,
    /// Two restores at once would both add what a counter lacks.
    pub(crate) restoring: tokio::sync::Mutex<()>,
    /// Only one version of a protected keyspace is read at a time, because it can be large.
    pub(crate) publishing: tokio::sync::Mutex<()>,
}

impl App {
    /// Requests for a reload go to `reloads`.
    pub fn new(
        agent: Arc<AgentState>,
        guard: Guard,
        reloads: mpsc::Sender<ReloadRequest>,
    ) -> Arc<App> {
        Arc::new(App {
            monitor: Monitor::new(Arc::clone(&agent)),
            rollouts: Arc::default(),
            reloads,
            crossings: Crossings::default(),
            tokens: watch::Sender::new(guard.tokens()),
            guard: Mutex::new(guard),
            knows_policy: watch::Sender::new(false),
            early_change: Mutex::default(),
            answers: Answers::default(),
            materialized: Materialized::default(),
            registrations: Registrations::default(),
            samples: Samples::default(),
            keys: Keys::new(agent.node.clone(), agent.index_base, agent.about.hashes_indexes),
            stages: Stages::new(),
            sums: Sums::default(),
            listings: Listings::default(),
            windows: Windows::default(),
            loops: Loops::default(),
            feed: Feed::new(agent.acl.is_some()),
            watch_missed: AtomicU64::new(0),
            values_under_way: Semaphore::new(UNDER_WAY_BYTES_MAX),
            backing_up: Arc::default(),
            restoring: tokio::sync::Mutex::default(),
            publishing: tokio::sync::Mutex::default(),
            agent,
        })
    }

    /// Finds the members that made writes, among those that the caller sees.
    pub(crate) fn writers(&self, caller: &Caller) -> Writers {
        let writers = Writers::new(self.node.members());
        if caller.sees_all(Resource::Node) {
            return writers;
        }
        let rights = Arc::clone(caller.rights());
        writers.showing(move |name| rights.may_read(Resource::Node, name))
    }

    /// Whether this caller gets hashed indexes.
    pub(crate) fn hashes_for(&self, caller: &Caller) -> bool {
        self.about.hashes_indexes && caller.accepts() == Accepts::Any
    }

    /// Returns whether the tokens have changed.
    pub fn replace_guard(&self, guard: Guard) -> bool {
        let mut current = self.guard.lock();
        let differ = !guard.has_tokens_of(&current);
        self.tokens.send_replace(guard.tokens());
        if let Some(acl) = &self.acl {
            acl.replace_file(guard.file());
        }
        *current = guard;
        differ
    }
}

impl Deref for App {
    type Target = AgentState;

    fn deref(&self) -> &AgentState {
        &self.agent
    }
}
