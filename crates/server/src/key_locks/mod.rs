//! Locks the keys of a write over several slots of the store.
//!
//! The first member of the store that answers is the *coordinator*. It has the locks only in its
//! memory, so they hold while all agents agree on it. `design/ordering.md` explains that.

mod coordinator;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tidings::{Node, NodeId, Status};
use tidings_proto::base::hash::HashKey;
use tokio::runtime::Handle;
use tokio::time::Instant;

pub use self::coordinator::Coordinator;
use self::coordinator::{HOLD, Verb, encode};
use self::table::LEASE;

/// As long as the store waits for the leader of a slot.
const PATIENCE: Duration = Duration::from_millis(400);
/// A member that has not answered is passed over for so long, and then while it is suspected.
const PASSED_OVER_FOR: Duration = Duration::from_secs(2);
/// After so many silent members, a write runs without locks. The store then decides its fate.
const SILENT_MAX: usize = 3;
const WAIT_MAX: Duration = Duration::from_secs(10);

/// What the writes of one agent share.
pub struct KeyLocks {
    node: Node,
    hash: HashKey,
    silent_at: Mutex<BTreeMap<NodeId, Instant>>,
}

/// The locks of one write, or its place in their queues. Dropping it gives them up.
pub struct KeyLock {
    locks: Arc<KeyLocks>,
    id: u64,
    /// Two keys with the same hash only make their writes wait for each other.
    keys: Vec<u32>,
    /// The member that may know this write, and when that was last asked.
    asked: Option<(NodeId, Instant)>,
}

impl KeyLocks {
    pub fn new(node: Node) -> Arc<KeyLocks> {
        let hash = HashKey::for_cluster("key locks");
        Arc::new(KeyLocks { node, hash, silent_at: Mutex::default() })
    }

    pub fn request(self: &Arc<KeyLocks>, keys: impl Iterator<Item: AsRef<[u8]>>) -> KeyLock {
        let keys = keys.map(|key| self.hash.checksum(0, &[key.as_ref()]) as u32).collect();
        KeyLock { locks: Arc::clone(self), id: fastrand::u64(..), keys, asked: None }
    }

    fn coordinator(&self) -> Option<NodeId> {
        let (ring, members) = (self.node.ring().current()?, self.node.members());
        let mut silent_at = self.silent_at();
        silent_at.retain(|id, at| {
            at.elapsed() < PASSED_OVER_FOR
                || members.iter().any(|it| it.id == *id && it.status == Status::Suspect)
        });

        let in_order = ring.read_layout().members().iter().filter_map(|it| members.get(&it.name));
        let live = in_order.filter(|it| it.status.is_live());
        live.map(|member| member.id).find(|id| !silent_at.contains_key(id))
    }

    /// `None` if the member is silent, or of a release without these locks.
    async fn ask(&self, member: NodeId, question: Vec<u8>, patience: Duration) -> Option<bool> {
        // The keys of a large write need time to travel.
        let limit = HOLD + patience + Duration::from_micros(question.len() as u64);
        let answer = self.node.ask_member(member, question, limit).await.ok()?;
        self.silent_at().remove(&member);
        Some(answer == [1])
    }

    fn silent_at(&self) -> MutexGuard<'_, BTreeMap<NodeId, Instant>> {
        self.silent_at.lock()
    }
}

impl KeyLock {
    /// Returns whether the write may run now. Otherwise it is queued.
    pub async fn try_take(&mut self) -> bool {
        self.ask(Verb::Try).await
    }

    /// Returns false if other writes have kept it waiting for too long.
    pub async fn take(&mut self) -> bool {
        let deadline = Instant::now() + WAIT_MAX;
        while Instant::now() < deadline {
            if self.ask(Verb::Wait).await {
                return true;
            }
        }
        false
    }

    /// Returns false if the write was so slow that another one has got its keys meanwhile.
    pub async fn release(mut self) -> bool {
        let late = self.asked.take_if(|(_, at)| at.elapsed() >= LEASE);
        let Some((member, _)) = late else { return true };
        self.locks.ask(member, encode(Verb::Release, self.id, &[]), PATIENCE).await != Some(false)
    }

    async fn ask(&mut self, verb: Verb) -> bool {
        for _ in 0..SILENT_MAX {
            let Some(member) = self.locks.coordinator() else { break };
            if self.asked.is_some_and(|(earlier, _)| earlier != member) {
                self.withdraw();
            }

            self.asked = Some((member, Instant::now()));
            match self.locks.ask(member, encode(verb, self.id, &self.keys), PATIENCE).await {
                Some(holds) => return holds,
                None => self.locks.silent_at().insert(member, Instant::now()),
            };
        }
        self.withdraw();
        true
    }

    /// If this is lost, the lease ends the locks.
    fn withdraw(&mut self) {
        let (Some((member, _)), Ok(runtime)) = (self.asked.take(), Handle::try_current()) else {
            return;
        };
        let (locks, question) = (Arc::clone(&self.locks), encode(Verb::Release, self.id, &[]));
        // A paused coordinator answers this as it resumes, so all agents return to it at once.
        runtime.spawn(async move { locks.ask(member, question, WAIT_MAX).await });
    }
}

impl Drop for KeyLock {
    fn drop(&mut self) {
        self.withdraw();
    }
}
