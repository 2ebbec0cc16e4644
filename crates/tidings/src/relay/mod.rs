//! Carries the pub/sub and the scripts of Redis between agents. This exists for the agent, so any
//! release may change it.
//!
//! Each request goes to every member with a relay, as in Redis Cluster. So a subscription is known
//! only to its own agent, and is in force at once.
//!
//! With rechecks, only members of the store take part, and the others use a [`Delegation`].

mod attachment;
mod delegation;
mod link;
mod message;
mod serving;
#[cfg(all(feature = "encryption", feature = "_trials"))]
pub(crate) mod trials;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings_proto::io::{Alarm, Status};
use tidings_proto::wire::record::Wire;
use tokio::runtime;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(crate) use self::attachment::{Attached, attach};
pub use self::delegation::Delegation;
use self::link::Link;
use self::message::Envelope;
pub use self::message::{Answer, Call, Kind, Order, Reply, Request};
use self::serving::Server;
use crate::driver::mirror::Mirror;
use crate::driver::{DriverRequest, Handle, WeakHandle};
use crate::mutex::locked;
use crate::signatures::Role;
use crate::transport::lasting::{Protocol, StreamPeer, Streams};

/// How a relay runs.
#[allow(missing_debug_implementations, reason = "only the agent uses it")]
pub struct Setup {
    /// Runs the streams and `answer`.
    pub runtime: runtime::Handle,
    /// Whether only members with the role `store` take part, if signatures are required.
    pub needs_role: bool,
    /// Answers the request of another member. It must not wait.
    pub answer: Box<dyn Fn(&Request) -> Answer + Send + Sync>,
    /// Gets the streams that members without the role open. The lane limits their number.
    pub delegations: mpsc::UnboundedSender<Delegation>,
}

/// Sends requests to the other members that have a relay.
#[allow(missing_debug_implementations, reason = "only the agent uses it")]
pub struct Relay {
    network: Arc<Network>,
    attached: Arc<Attached>,
    run: [u8; 16],
    outgoing: Mutex<Outgoing>,
    has_met: watch::Receiver<bool>,
    turn: AtomicUsize,
}

/// What has come back for a request.
#[derive(Debug, Default)]
pub struct Answers {
    /// Those that have come in time.
    pub given: Vec<Answer>,
    /// How many members have given none, although they count as alive.
    pub missing: usize,
}

#[derive(Default)]
struct Outgoing {
    last_number: u64,
    links: BTreeMap<String, Link>,
}

/// What the tasks of the streams share.
struct Network {
    setup: Setup,
    streams: Arc<Streams>,
    mirror: Arc<Mirror>,
    node: WeakHandle,
    lost: AtomicU64,
}

impl Relay {
    pub(crate) async fn open(node: &Handle, setup: Setup) -> io::Result<Relay> {
        let shared = node.shared();
        let (streams, mirror) = (shared.streams.clone(), shared.mirror.clone());
        let lost = AtomicU64::new(0);
        let network = Arc::new(Network { setup, streams, mirror, node: shared.downgrade(), lost });
        let (attached, run) = (Attached::of(shared).clone(), shared.host.random()?);
        if attached.server.set(Arc::new(Server::new(network.clone()))).is_err() {
            return Err(io::Error::other("a node has only one relay"));
        }
        let failed = |error| tracing::warn!("pub/sub: other agents will send nothing: {error}");
        node.announce(TAG, "1".to_owned(), failed).await.map_err(io::Error::other)?;
        let (mut synced, (met, has_met)) = (shared.synced.clone(), watch::channel(false));
        tokio::spawn(async move {
            if synced.wait_for(|synced| *synced).await.is_ok() {
                sleep(MEETING_TIME).await;
                met.send_replace(true);
            }
        });
        let turn = AtomicUsize::new(run[0].into());
        Ok(Relay { network, attached, run, outgoing: Mutex::default(), has_met, turn })
    }

    /// Waits until a node that has just started and the others have had time to hear of each other.
    /// Returns false if it has not joined its cluster.
    pub async fn ready(&self) -> bool {
        let mut has_met = self.has_met.clone();
        matches!(timeout(MEETING_TIME + PATIENCE, has_met.wait_for(|it| *it)).await, Ok(Ok(_)))
    }

    /// Whether [`Setup::needs_role`] leaves this node out.
    pub fn lacks_role(&self) -> bool {
        self.network.setup.needs_role && !self.network.mirror.has_role(Role::Store)
    }

    /// Whether [`Setup::needs_role`] is set, and this node has the role.
    pub fn serves_delegations(&self) -> bool {
        self.network.setup.needs_role && !self.lacks_role()
    }

    /// Queues a request of at most 2 MiB at once. Each member gets it at most once, and in the order
    /// of the calls. The future has the answers that come in time.
    pub fn send(&self, request: Request) -> impl Future<Output = Answers> + use<> {
        let Network { setup, mirror, .. } = &*self.network;
        let is_message = matches!(request, Request::Publish { .. });
        let mut outgoing = locked(&self.outgoing);
        outgoing.last_number += 1;
        let number = outgoing.last_number;
        let bytes = Envelope { run: self.run, number, request }.encode().into();
        let (members, mut awaited) = (mirror.members(), Vec::new());
        outgoing.links.retain(|name, _| members.get(name).is_some());
        for (&id, name) in locked(&self.attached.peers).iter() {
            let Some(member) = members.get(name).filter(|member| member.id == id) else { continue };
            if setup.needs_role && !mirror.member_has(id, Role::Store) {
                continue;
            }
            let link = outgoing.links.entry(name.clone());
            let link = link.or_insert_with(|| Link::new(&self.network, name));
            // A failed member gets it too, because a link returns before gossip says so.
            let answer = link.push(number, Arc::clone(&bytes), is_message);
            let is_live = member.status.is_live();
            awaited.push((answer.filter(|_| member.status != Status::Failed), is_live));
        }
        let deadline = Instant::now() + PATIENCE;
        async move {
            let mut answers = Answers::default();
            for (pending, is_live) in awaited {
                let answer = async { timeout_at(deadline, pending?).await.ok()?.ok() };
                match answer.await {
                    None | Some(Answer::Repeated) => answers.missing += usize::from(is_live),
                    Some(answer) => answers.given.push(answer),
                }
            }
            answers
        }
    }

    /// The messages that were given up, counted once for each member that has not confirmed them.
    pub fn lost(&self) -> u64 {
        self.network.lost.load(Ordering::Relaxed)
    }

    /// Raises an alarm without waiting.
    pub fn raise(&self, alarm: Alarm) {
        self.network.raise(alarm);
    }
}

impl Network {
    fn raise(&self, alarm: Alarm) {
        let (node, report) = (self.node.clone(), DriverRequest::Report(alarm));
        // This fails only if the node has ended, and then nobody listens.
        self.setup.runtime.spawn(async move { node.send_request(report).await });
    }

    fn check(&self, peer: &StreamPeer) -> io::Result<()> {
        if self.setup.needs_role && !peer.has(Role::Store) {
            return Err(io::Error::other("its certificate lacks the role store"));
        }
        Ok(())
    }
}

/// The tag by which a member says that it has a relay.
const TAG: &str = ".pubsub";
const PROTOCOL: Protocol =
    Protocol { number: 5, budgets: &[4096, 4096], roles: &[], message_bytes_max: 2 << 20 };
const MEETING_TIME: Duration = Duration::from_secs(2);
/// Nobody waits for a member that has been silent for so long.
const PATIENCE: Duration = Duration::from_millis(500);
