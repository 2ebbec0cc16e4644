//! Lasting streams: connections that stay open and carry whole messages in both directions.
//!
//! | module | contains |
//! |---|---|
//! | `opening` | the exchange with which a stream begins |
//! | `framing` | the layout of messages, and their encryption |
//! | `socket` | a connection that the node can close while others use it |
//! | `halves` | the sender and the receiver of a stream |
//! | `peer` | who is at the other end |
//!
//! A stream belongs to a *protocol*, and to one of its *lanes*. Each lane has its own budget of
//! accepted streams, so one kind of traffic cannot lock out another.

#[cfg(all(test, feature = "encryption", feature = "testing"))]
mod certified_tests;
pub(crate) mod framing;
mod halves;
pub(crate) mod opening;
mod peer;
mod socket;
#[cfg(all(test, feature = "testing"))]
mod tests;
#[cfg(all(feature = "encryption", feature = "_trials"))]
pub(crate) mod trials;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tidings_proto::base::hash::HashKey;
use tidings_proto::io::{RequestError, Stats};
use tidings_proto::trust::certificate::{self, NodeCertificate};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::Instrument;

use self::framing::{Codec, Role};
pub(crate) use self::halves::{Receiver, Sender};
use self::opening::{Opening, Verdict};
pub(crate) use self::peer::StreamPeer;
use self::socket::{Socket, Traffic};
use super::certified::Distrust;
use super::stream::{self, Unanswered};
use super::tunnel;
use crate::host::Host;
use crate::host::any_transport::AnyTransport;
use crate::host::stream::Stream;
use crate::mutex::locked;
use crate::transport::secure::StreamKeys;
use crate::transport::secure::gate::Certified;
use crate::transport::secure::handshake::Agreed;
use crate::transport::secure::keyring::KeyId;

/// The lasting streams of one node, both those that it has opened and those that it serves.
pub(crate) struct Streams {
    pub(crate) host: Host,
    pub(super) transport: AnyTransport,
    name: String,
    cluster: HashKey,
    state: Mutex<State>,
    /// When the first certificate of an open stream expires.
    expires_ms: AtomicU64,
    traffic: Arc<Traffic>,
}

struct State {
    keys: StreamKeys,
    phase: Phase,
    protocols: BTreeMap<u8, Served>,
    open: Vec<OpenStream>,
    serving: JoinSet<()>,
    serving_to_the_end: JoinSet<()>,
}

/// What decides whether a stream may stay open.
struct OpenStream {
    socket: Weak<Socket>,
    protocol: u8,
    addr: SocketAddr,
    /// `None` for plaintext.
    key: Option<KeyId>,
    peer: Option<Certified>,
    /// What the peer needs in this lane.
    role: Option<certificate::Role>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// The protocols are not known yet.
    Starting,
    Running,
    /// The subsystems have stopped, but the node still gossips, and its program still answers.
    Leaving,
    Closed,
}

/// What both ends know about a kind of streams.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Protocol {
    /// Names it on the wire. Numbers are never reused.
    pub(crate) number: u8,
    /// How many streams a node accepts in each lane. Further ones are refused as busy.
    pub(crate) budgets: &'static [usize],
    /// The role that both ends need in each of the first lanes, if the node requires signatures.
    pub(crate) roles: &'static [certificate::Role],
    /// A longer message ends its stream.
    pub(crate) message_bytes_max: usize,
}

/// Serves one stream. The node drops the future when it ends.
pub(crate) type Handler =
    Arc<dyn Fn(Sender, Receiver) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send + Sync>;

struct Served {
    protocol: Protocol,
    lanes: Vec<Arc<Semaphore>>,
    handler: Handler,
}

/// The right to serve one stream.
pub(crate) struct Admission {
    protocol: Protocol,
    lane: u8,
    place: OwnedSemaphorePermit,
    handler: Handler,
}

impl Streams {
    pub(crate) fn new(
        host: Host,
        transport: AnyTransport,
        name: &str,
        cluster: &str,
        keys: StreamKeys,
    ) -> Streams {
        let state = Mutex::new(State {
            keys,
            phase: Phase::Starting,
            protocols: BTreeMap::new(),
            open: Vec::new(),
            serving: JoinSet::new(),
            serving_to_the_end: JoinSet::new(),
        });
        let (name, cluster) = (name.to_owned(), HashKey::for_cluster(cluster));
        let (expires_ms, traffic) = (AtomicU64::new(u64::MAX), Arc::default());
        Streams { host, transport, name, cluster, state, expires_ms, traffic }
    }

    /// Adds the bytes of these streams, which the core does not see.
    pub(crate) fn add_to(&self, stats: &mut Stats) {
        stats.stream_bytes_sent += self.traffic.sent.load(Ordering::Relaxed);
        stats.stream_bytes_received += self.traffic.received.load(Ordering::Relaxed);
    }

    /// Accepts streams of these protocols from now on, and calls all others unsupported.
    pub(crate) fn start(&self, protocols: impl IntoIterator<Item = (Protocol, Handler)>) {
        let mut state = locked(&self.state);
        if state.phase != Phase::Starting {
            return;
        }
        state.phase = Phase::Running;
        for (protocol, handler) in protocols {
            state.protocols.insert(protocol.number, Served::new(protocol, handler));
        }
    }

    /// Accepts streams of this protocol even before [`Streams::start`].
    pub(crate) fn accept_at_once(&self, protocol: Protocol, handler: Handler) {
        locked(&self.state).protocols.insert(protocol.number, Served::new(protocol, handler));
    }

    /// Opens a stream to the node of this name. The error has the kind `Unsupported` if that node
    /// knows lasting streams, but not this protocol or lane.
    pub(crate) async fn connect(
        &self,
        (name, to): (&str, SocketAddr),
        protocol: Protocol,
        lane: u8,
    ) -> io::Result<(Sender, Receiver)> {
        self.open((Some(name), to), protocol, lane).await
    }

    /// Sends one request on a connection of its own, and returns the response.
    pub(crate) async fn exchange(
        &self,
        (name, to): (&str, SocketAddr),
        request: &[u8],
    ) -> io::Result<Vec<u8>> {
        let keys = locked(&self.state).keys.clone();
        let asked = stream::ask(self, (Some(name), to), request, &keys).await;
        asked.map(|(_, response, _)| response.bytes).map_err(io_error)
    }

    /// Opens a stream to whichever node has this address.
    pub(super) async fn connect_to_any(
        &self,
        to: SocketAddr,
        protocol: Protocol,
    ) -> io::Result<(Sender, Receiver)> {
        self.open((None, to), protocol, 0).await
    }

    async fn open(
        &self,
        (name, to): (Option<&str>, SocketAddr),
        protocol: Protocol,
        lane: u8,
    ) -> io::Result<(Sender, Receiver)> {
        let keys = locked(&self.state).keys.clone();
        if !keys.allowed.allows(to) {
            let text = "its address is outside the allowed networks";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        let random = self.host.random()?;
        let wanted = name.unwrap_or_default().to_owned();
        let opening = Opening { protocol: protocol.number, lane, random, name: wanted };
        let request = opening.encode(&self.cluster, keys.me);
        let asked = stream::ask(self, (name, to), &request, &keys);
        let asked = timeout(OPENING_LIMIT, asked).await;
        let (connection, response, agreed) = asked.map_err(io::Error::from)?.map_err(io_error)?;
        Verdict::read(&response.bytes, &self.cluster)?;
        let codec = Codec::new(agreed.as_ref(), &request, Role::Client, protocol.message_bytes_max);
        self.adopt((connection, to), agreed, codec, (protocol, lane), None)
    }

    /// Decides about a request, and returns the response. `None` if it does not open a stream of
    /// this cluster.
    pub(crate) fn admit(
        &self,
        request: &[u8],
        peer: Option<&Certified>,
    ) -> Option<(Vec<u8>, Result<Admission, Verdict>)> {
        let opening = Opening::decode(request, &self.cluster)?;
        let state = locked(&self.state);
        let is_for_any = opening.protocol == TUNNEL;
        let admitted = match state.protocols.get(&opening.protocol) {
            _ if opening.name != self.name && !is_for_any => Err(Verdict::OtherNode),
            None if state.phase != Phase::Running => Err(Verdict::Busy),
            None => Err(Verdict::Unsupported),
            Some(served) if !has_role(&state.keys, peer, served.protocol.role(opening.lane)) => {
                Err(Verdict::LacksRole)
            }
            Some(served) => served.admit(opening.lane),
        };
        let verdict = *admitted.as_ref().err().unwrap_or(&Verdict::Accepted);
        Some((verdict.encode(&self.cluster, state.keys.me), admitted))
    }

    /// Gives a connection to its protocol, after the response to `request` was sent.
    pub(crate) fn serve(
        &self,
        connection: (Stream, SocketAddr),
        agreed: Option<Agreed>,
        request: &[u8],
        Admission { protocol, lane, place, handler }: Admission,
    ) -> io::Result<()> {
        let codec = Codec::new(agreed.as_ref(), request, Role::Server, protocol.message_bytes_max);
        let (sender, receiver) =
            self.adopt(connection, agreed, codec, (protocol, lane), Some(place))?;
        let served = handler(sender, receiver);
        let mut state = locked(&self.state);
        if state.phase.allows(protocol.number) {
            let tasks = match protocol.number {
                TUNNEL | QUESTIONS | LAST_WRITES => &mut state.serving_to_the_end,
                _ => &mut state.serving,
            };
            while tasks.try_join_next().is_some() {}
            tasks.spawn(served.in_current_span());
        }
        Ok(())
    }

    /// Uses these keys from now on, and closes the streams that they do not allow.
    pub(crate) fn rekey(&self, keys: &StreamKeys) {
        let mut state = locked(&self.state);
        if state.keys.is_same(keys) {
            return;
        }
        state.keys = keys.clone();
        drop(state);
        self.review();
    }

    /// Whether the certificate of a stream has expired since the last [`Streams::review`].
    pub(crate) fn has_expired(&self, wall_ms: u64) -> bool {
        self.expires_ms.load(Ordering::Relaxed) <= wall_ms
    }

    /// Closes the streams that could not be opened now.
    pub(crate) fn review(&self) {
        let (mut state, wall_ms) = (locked(&self.state), self.host.wall_ms());
        let State { open, keys, .. } = &mut *state;
        let barred: Vec<_> = open.extract_if(.., |it| !it.is_allowed(keys, wall_ms)).collect();
        // Under `warn`, a stream outlasts its certificate.
        let next = open.iter().map(OpenStream::expires_ms).filter(|&at| at > wall_ms).min();
        self.expires_ms.store(next.unwrap_or(u64::MAX), Ordering::Relaxed);
        drop(state);
        close_all(barred);
    }

    /// Closes the streams on which this node, or the holder of a `renewed` certificate, has proven
    /// other roles than it has now. Their users open them again.
    pub(crate) fn close_outdated(&self, own: bool, renewed: &[Arc<NodeCertificate>]) {
        let is_outdated = |open: &mut OpenStream| {
            let Some(old) = open.peer.as_ref().map(|it| &it.certificate.grant) else {
                return false;
            };
            let mut renewed = renewed.iter().map(|new| &new.grant);
            own || renewed.any(|new| new.name == old.name && new.roles != old.roles)
        };
        let outdated = locked(&self.state).open.extract_if(.., is_outdated).collect();
        close_all(outdated);
    }

    /// Closes all streams for good, and returns the tasks that served those of subsystems.
    pub(crate) fn close(&self) -> JoinSet<()> {
        let serving = self.close_subsystems();
        self.enter(Phase::Closed);
        let _last = std::mem::take(&mut locked(&self.state).serving_to_the_end);
        serving
    }

    /// As [`Streams::close`], but keeps the streams for datagrams, questions and last writes.
    pub(crate) fn close_subsystems(&self) -> JoinSet<()> {
        self.enter(Phase::Leaving);
        std::mem::take(&mut locked(&self.state).serving)
    }

    /// Ends the streams and the protocols that this phase does not allow.
    fn enter(&self, phase: Phase) {
        let mut state = locked(&self.state);
        state.phase = state.phase.max(phase);
        let ended = state.open.extract_if(.., |open| !phase.allows(open.protocol)).collect();
        // A handler may hold these streams.
        let _protocols: Vec<_> =
            state.protocols.extract_if(.., |&number, _| !phase.allows(number)).collect();
        drop(state);
        close_all(ended);
    }

    fn adopt(
        &self,
        (connection, addr): (Stream, SocketAddr),
        agreed: Option<Agreed>,
        codec: Codec,
        (protocol, lane): (Protocol, u8),
        place: Option<OwnedSemaphorePermit>,
    ) -> io::Result<(Sender, Receiver)> {
        connection.make_lasting()?;
        // The core has counted its datagrams already.
        let is_counted = protocol.number == TUNNEL;
        let traffic = if is_counted { Arc::default() } else { self.traffic.clone() };
        let socket = Socket::new(connection, place, traffic);
        let role = protocol.role(lane);
        let key = agreed.as_ref().map(|it| it.key.id);
        let peer = agreed.and_then(|agreed| agreed.peer);
        let certificate = peer.as_ref().map(|peer| peer.certificate.clone());
        let open = OpenStream {
            socket: Arc::downgrade(&socket),
            protocol: protocol.number,
            addr,
            key,
            peer,
            role,
        };
        let mut state = locked(&self.state);
        // The key may have been removed, or the certificate revoked, during the handshake.
        if !state.phase.allows(protocol.number)
            || !open.is_allowed(&state.keys, self.host.wall_ms())
        {
            return Err(socket::closed());
        }
        // Looking only when the list would grow keeps the cost for each stream constant.
        if state.open.len() == state.open.capacity() {
            state.open.retain(|open| open.socket.strong_count() > 0);
            let kept = state.open.len();
            state.open.reserve(kept);
        }
        self.expires_ms.fetch_min(open.expires_ms(), Ordering::Relaxed);
        state.open.push(open);
        let requires = state.keys.gate.as_ref().map(|gate| gate.requires.clone());
        Ok(halves::split(socket, addr, StreamPeer { requires, certificate }, lane, codec))
    }
}

impl Phase {
    fn allows(self, protocol: u8) -> bool {
        match self {
            Phase::Starting | Phase::Running => true,
            Phase::Leaving => matches!(protocol, TUNNEL | QUESTIONS | LAST_WRITES),
            Phase::Closed => false,
        }
    }
}

impl OpenStream {
    fn is_allowed(&self, keys: &StreamKeys, wall_ms: u64) -> bool {
        let gate = keys.gate.as_ref().filter(|gate| gate.requires());
        keys.allows(self.key)
            && keys.allowed.allows(self.addr)
            && gate.is_none_or(|gate| gate.screen(self.peer.as_ref(), wall_ms).is_ok())
            && has_role(keys, self.peer.as_ref(), self.role)
    }

    fn expires_ms(&self) -> u64 {
        self.peer.as_ref().map_or(u64::MAX, |peer| peer.certificate.grant.expires_ms)
    }
}

impl Protocol {
    fn role(&self, lane: u8) -> Option<certificate::Role> {
        self.roles.get(usize::from(lane)).copied()
    }
}

impl Served {
    fn new(protocol: Protocol, handler: Handler) -> Served {
        let lanes = protocol.budgets.iter().map(|&budget| Arc::new(Semaphore::new(budget)));
        Served { protocol, lanes: lanes.collect(), handler }
    }

    fn admit(&self, lane: u8) -> Result<Admission, Verdict> {
        let budget = self.lanes.get(usize::from(lane)).ok_or(Verdict::Unsupported)?;
        let place = budget.clone().try_acquire_owned().map_err(|_| Verdict::Busy)?;
        Ok(Admission { protocol: self.protocol, lane, place, handler: self.handler.clone() })
    }
}

fn has_role(keys: &StreamKeys, peer: Option<&Certified>, role: Option<certificate::Role>) -> bool {
    let needed = role.filter(|_| keys.gate.as_ref().is_some_and(|gate| gate.requires()));
    needed.is_none_or(|role| peer.is_some_and(|peer| peer.certificate.has(role)))
}

fn close_all(streams: Vec<OpenStream>) {
    streams.iter().filter_map(|open| open.socket.upgrade()).for_each(|socket| socket.close());
}

fn io_error(unanswered: Unanswered) -> io::Error {
    let denied = |text: String| io::Error::new(io::ErrorKind::PermissionDenied, text);
    match unanswered.distrust {
        Some(Distrust::Theirs(flaw)) => return denied(flaw.to_string()),
        Some(Distrust::Ours { flaw, .. }) => {
            return denied(format!("it refuses this node because {flaw}"));
        }
        Some(Distrust::OtherName) => {
            return io::Error::new(io::ErrorKind::NotFound, opening::OTHER_NODE);
        }
        None => {}
    }
    match unanswered.why {
        RequestError::Refused => io::ErrorKind::ConnectionRefused.into(),
        RequestError::Timeout => io::ErrorKind::TimedOut.into(),
        RequestError::NoSharedKey => denied("no key in common".to_owned()),
        _ => io::Error::new(io::ErrorKind::ConnectionReset, "the connection broke"),
    }
}

/// The number of the protocol for the questions of programs.
pub(crate) const QUESTIONS: u8 = 7;
/// The number of the protocol with which consistent reads ask for the last writes of a member.
pub(crate) const LAST_WRITES: u8 = 8;
const TUNNEL: u8 = tunnel::PROTOCOL.number;
/// Time from the first packet of a stream to its verdict.
const OPENING_LIMIT: Duration = Duration::from_secs(10);
