//! The part of the store that runs in the node's loop, and what it shares with the handles. It passes
//! on rings and changes of members, and ends the store when the loop ends.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::base::policy::RINGS;
use tidings_proto::io::Event;
use tidings_store::io::{Command, Report, Stats};
use tidings_store::ring::Ring;
use tidings_store::{Config, Wire};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};

use super::inbox::{Arrival, Inbox};
use crate::driver::{Attachment, Launch, Shared};
use crate::host::disk::Closing;
use crate::mutex::locked;

/// An agent has five seconds for its whole shutdown.
const DRAIN_WAIT: Duration = Duration::from_millis(1500);

/// The loop's side.
struct InLoop(Arc<Attached>);

pub(crate) struct Attached {
    pub(super) inbox: Inbox,
    pub(super) seed: [u8; 32],
    /// Set at the start of the node.
    pub(super) config: OnceLock<Config>,
    /// Empty until the store has been started.
    pub(super) runtime: OnceLock<Handle>,
    /// Closes when the store's thread has released its files.
    pub(super) ended: Mutex<Option<oneshot::Receiver<()>>>,
    /// Copies, so that no reader waits for the store's thread and its disk.
    pub(super) shown: Mutex<Option<(Stats, Report)>>,
    pub(super) large_reads: Semaphore,
    ring: Mutex<Option<Arc<Ring>>>,
    /// The name of this node if it keeps no keys, until it has warned that a ring expects them.
    storeless: Mutex<Option<String>>,
}

/// Derives its seed from that of the core. Drawing one would change the runs on a test network.
pub(crate) fn attach(launch: &mut Launch, core_seed: &[u8; 32]) {
    let attached = Arc::new(Attached {
        inbox: Inbox::default(),
        seed: blake3::derive_key("tidings 2026 store seed", core_seed),
        config: OnceLock::new(),
        runtime: OnceLock::new(),
        ended: Mutex::default(),
        shown: Mutex::default(),
        large_reads: Semaphore::new(super::paging::reads_max()),
        ring: Mutex::default(),
        storeless: Mutex::default(),
    });
    launch
        .view()
        .entries(RINGS, b"")
        .filter_map(|it| it.value)
        .for_each(|ring| attached.hear(&ring));
    launch.keep(attached.clone());
    launch.attach(InLoop(attached));
}

impl Attachment for InLoop {
    /// The mode or the certificate of this node has changed, and so has who may be an owner.
    fn note_trust(&mut self) {
        self.0.pass_on(Arrival::Members);
    }

    fn note(&mut self, event: &Event, _: NodeId) {
        match event {
            Event::Key { keyspace, value: Some(ring), .. } if **keyspace == *RINGS => {
                self.0.hear(ring);
            }
            Event::Member { .. } | Event::Cut(_) => self.0.pass_on(Arrival::Members),
            _ => {}
        }
    }

    /// Waits for the end of the store.
    fn released(&self) -> Option<Closing> {
        let attached = self.0.clone();
        Some(Box::pin(async move { attached.released().await }))
    }
}

impl Drop for InLoop {
    fn drop(&mut self) {
        self.0.inbox.close();
    }
}

impl Attached {
    pub(crate) fn of(node: &Shared) -> &Arc<Attached> {
        node.state()
    }

    /// Finishes the edits that other nodes have passed to this one, before its streams close.
    pub(crate) async fn drain(&self) {
        if self.runtime.get().is_some()
            && tokio::time::timeout(DRAIN_WAIT, self.inbox.submit(Command::Drain)).await.is_err()
        {
            tracing::warn!("the store stops before it has answered all edits of other nodes");
        }
    }

    /// Waits for the end of the store, after the loop has ended.
    async fn released(&self) {
        let ended = locked(&self.ended).take();
        if let Some(ended) = ended {
            let _ = ended.await; // nothing is ever sent
        }
    }

    /// The latest ring that this node knows.
    pub(super) fn ring(&self) -> Option<Arc<Ring>> {
        locked(&self.ring).clone()
    }

    /// Takes a ring that the Raft log has decided.
    pub(super) fn learn(&self, ring: Arc<Ring>) {
        let mut known = locked(&self.ring);
        if known.as_ref().is_none_or(|known| known.id == ring.id && ring.supersedes(known)) {
            *known = Some(ring.clone());
        }
        drop(known);
        self.warn_if_member();
        self.pass_on(Arrival::Ring(ring));
    }

    /// Notes that this node, which has this name, keeps no keys.
    pub(super) fn keep_no_keys(&self, name: &str) {
        *locked(&self.storeless) = Some(name.to_owned());
        self.warn_if_member();
    }

    fn warn_if_member(&self) {
        let Some(ring) = self.ring() else { return };
        let is_member =
            |name: &mut String| ring.layout.members().iter().any(|it| *it.name == **name);
        if let Some(name) = locked(&self.storeless).take_if(is_member) {
            tracing::warn!(
                "the ring of epoch {} has this node as a member, but it runs without a store: \
                 start it with --store, or run `tidings ring commit --remove {name}`",
                ring.epoch
            );
        }
    }

    /// Takes the ring that the store follows. It replaces one of another cluster.
    pub(super) fn follow(&self, ring: &Arc<Ring>) {
        let mut known = locked(&self.ring);
        if known.as_ref().is_none_or(|known| known.id != ring.id || ring.supersedes(known)) {
            *known = Some(ring.clone());
        }
    }

    fn hear(&self, encoded: &[u8]) {
        match Ring::decode(encoded) {
            Ok(ring) => self.learn(Arc::new(ring)),
            Err(error) => tracing::warn!("gossip has a ring that this node cannot read: {error}"),
        }
    }

    /// A store that starts later looks at the ring and the members by itself.
    fn pass_on(&self, arrival: Arrival) {
        if self.runtime.get().is_some() {
            self.inbox.push(arrival);
        }
    }
}
