//! Keeps policies, roles and tokens, and says what a secret allows. Every agent has all of them, so a
//! check asks no other member. `design/acl.md` explains the design.
//!
//! | files | job |
//! |---|---|
//! | `rules`, `table`, `rights` | read rules, and decide by them |
//! | `records`, `state`, `index` | the format of the keyspace, and this agent's copy |
//! | `policy`, `following` | the default policy of an agent whose settings name none |
//! | `resolving`, `reading` | answer from that copy |
//! | `topics` | what a reader waits for |
//! | `changing`, `forwarding`, `turns`, `validating`, `writing` | the steps of a change |
//! | `requests` | passes writes to the catalog on in the same way |
//! | `room` | the limits, and forgetting old deletes |
//! | `bootstrap`, `claim` | the first management token |
//! | `rechecking` | the tokens that members send to voters and owners |
//! | `sites` | rights in other sites, and those of other sites |

mod bootstrap;
mod changing;
mod claim;
mod error;
mod following;
mod forwarding;
mod index;
mod policy;
mod reading;
mod rechecking;
mod records;
pub mod requests;
mod resolving;
mod rights;
mod room;
mod rules;
mod sites;
mod state;
mod table;
mod templates;
mod topics;
pub mod trials; // for the fuzz target
mod turns;
mod validating;
mod writing;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard};

use tidings::Node;
use tidings::acl::AclReplica;
use tidings::questions::Question;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use self::changing::{Deleted, Put, Saved};
pub use self::error::AclError;
pub use self::following::forget_followed;
pub use self::reading::Health;
pub use self::records::{
    ANONYMOUS, AclToken, Grants, Kind, Link, MANAGEMENT_POLICY, NodeIdentity, Policy, Role,
    ServiceIdentity, Stamp, TemplatedPolicy, new_id,
};
pub use self::resolving::Caller;
pub use self::rights::Rights;
pub use self::rules::{Resource, Rules};
pub use self::sites::WAN_POLICY;
use self::state::State;
use self::topics::Topics;
pub use self::topics::{Reading, Subscription};
use self::turns::Turns;
use crate::api::status::{AclPolicy, AclSource, Acls};
use crate::config::Settings;
use crate::config::access::DefaultPolicy;
use crate::config::tokens::Tokens;
use crate::failure::Failure;

pub const KEYSPACE: &str = tidings_proto::base::policy::ACL;

pub struct Acl {
    node: Node,
    replica: AclReplica,
    state: RwLock<State>,
    topics: Arc<Topics>,
    in_force: watch::Sender<Acls>,
    /// The default with which `state` works out rights. It is here so that a look needs no lock.
    allows: AtomicBool,
    turns: Turns,
    /// It is locked during a sync on demand.
    synced_at: Mutex<Option<Instant>>,
    routes: OnceLock<mpsc::Sender<requests::Passed>>,
}

#[derive(Clone, Debug, Default)]
pub struct Options {
    pub allows_by_default: bool,
    pub datacenter: String,
}

impl Options {
    /// `None` unless the settings turn policies on.
    pub fn of(settings: &Settings) -> Option<Options> {
        let allows_by_default = settings.acl_default_policy? == DefaultPolicy::Allow;
        Some(Options { allows_by_default, datacenter: settings.datacenter.clone() })
    }
}

impl Acl {
    /// Reads the node's copy, and follows it until the node stops.
    pub async fn start(
        node: Node,
        options: Options,
        file: Option<Tokens>,
    ) -> Result<Arc<Acl>, Failure> {
        let default_policy =
            if options.allows_by_default { AclPolicy::Allow } else { AclPolicy::Deny };
        let stated = Acls { default_policy, source: AclSource::Setting, ..Acls::default() };
        let state = State::new(options, file);
        Acl::launch(node, state, watch::Sender::new(stated), Arc::default()).await
    }

    /// The same with the default policy that the administrators announce, which may be none.
    pub async fn follow(
        node: Node,
        datacenter: String,
        file: Option<Tokens>,
        data_dir: Option<&Path>,
    ) -> Result<Arc<Acl>, Failure> {
        let (in_force, topics) = Default::default();
        let begun = following::begin(&node, data_dir, &in_force, &topics).await;
        begun.map_err(|error| Failure::Failed(error.to_string()))?;
        let state = State::new(Options { allows_by_default: false, datacenter }, file);
        Acl::launch(node, state, in_force, topics).await
    }

    /// Whether policies apply now. Ask this before any rights: it brings their default up to date,
    /// which the node's loop cannot do without waiting for a lock.
    pub fn is_on(&self) -> bool {
        let policy = self.in_force.borrow().default_policy;
        if self.allows.load(Ordering::Acquire) != (policy == AclPolicy::Allow) {
            let mut state = self.state_mut();
            let allows = self.in_force.borrow().default_policy == AclPolicy::Allow;
            state.set_default(allows);
            self.allows.store(allows, Ordering::Release);
        }
        policy != AclPolicy::Off
    }

    /// Which default policy applies, and why.
    pub fn in_force(&self) -> watch::Receiver<Acls> {
        self.in_force.subscribe()
    }

    /// Whether the settings of this agent name no default policy.
    pub fn follows(&self) -> bool {
        self.in_force.borrow().source != AclSource::Setting
    }

    async fn launch(
        node: Node,
        state: State,
        in_force: watch::Sender<Acls>,
        topics: Arc<Topics>,
    ) -> Result<Arc<Acl>, Failure> {
        let replica = AclReplica::new(node.clone());
        let forwarded =
            replica.follow().await.map_err(|error| Failure::Failed(error.to_string()))?;
        let acl = Arc::new(Acl {
            node,
            replica,
            allows: AtomicBool::new(state.options.allows_by_default),
            state: RwLock::new(state),
            topics,
            in_force,
            turns: Turns::new(),
            synced_at: Mutex::new(None),
            routes: OnceLock::new(),
        });
        acl.refresh();
        acl.begin_rechecks();
        tokio::spawn(Arc::clone(&acl).run(forwarded));
        Ok(acl)
    }

    pub fn replace_file(&self, file: Option<Tokens>) {
        self.state_mut().file = file;
        self.set_own_secret();
        self.topics.note_settings();
    }

    pub fn allows_by_default(&self) -> bool {
        self.state().options.allows_by_default
    }

    /// Counts the changes since the start.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.topics.latest.subscribe()
    }

    /// The clock by which tokens expire, in milliseconds since 1970.
    pub fn now_ms(&self) -> u64 {
        self.replica.now_ms()
    }

    async fn run(self: Arc<Acl>, mut forwarded: mpsc::Receiver<Question>) {
        let (mut tasks, acl) = (JoinSet::new(), Arc::clone(&self));
        tasks.spawn(async move { acl.announce_management_line().await });
        loop {
            let has_copy = self.state().has_copy;
            tokio::select! {
                () = self.replica.arrived() => self.refresh(),
                Ok(()) = self.node.joined(), if !has_copy => self.refresh(),
                Some(question) = forwarded.recv(), if tasks.len() < SERVED_MAX => {
                    let acl = Arc::clone(&self);
                    tasks.spawn(async move { acl.serve(question).await });
                }
                Some(_) = tasks.join_next() => {}
                _ = self.node.stopped() => return,
            }
        }
    }

    /// Applies the records that have arrived.
    ///
    /// It takes them under the lock, so that two callers cannot apply them out of order.
    pub fn refresh(&self) {
        let mut state = self.state_mut();
        // This is read first, because the changes then include all that the first sync has brought.
        let is_first_copy = !state.has_copy && self.replica.has_copy();
        let has_changed = state.apply(self.replica.take());
        state.has_copy |= is_first_copy;
        if has_changed || !state.touches.is_empty() {
            self.topics.note(std::mem::take(&mut state.touches));
        }
        if is_first_copy {
            self.topics.note_settings();
        }
    }

    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().expect(POISONED)
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().expect(POISONED)
    }
}

/// Further forwarded changes wait.
const SERVED_MAX: usize = 64;
const POISONED: &str = "a panic has left the policies half changed, so they decide nothing";
