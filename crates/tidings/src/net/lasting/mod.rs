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
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tidings_proto::base::hash::HashKey;
use tidings_proto::io::RequestError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::framing::{Codec, Role};
pub(crate) use self::halves::{Receiver, Sender};
use self::opening::{Opening, Verdict};
pub(crate) use self::peer::StreamPeer;
use self::socket::Socket;
use super::stream;
use crate::host::{Connection, Host};
use crate::secure::StreamKeys;
use crate::secure::handshake::Agreed;
use crate::secure::keyring::KeyId;
use crate::watch::locked;

/// The lasting streams of one node, both those that it has opened and those that it serves.
pub(crate) struct Streams {
    pub(crate) host: Host,
    name: String,
    cluster: HashKey,
    state: Mutex<State>,
}

struct State {
    keys: StreamKeys,
    phase: Phase,
    protocols: BTreeMap<u8, Served>,
    open: Vec<OpenStream>,
    serving: JoinSet<()>,
}

/// What decides whether a stream may stay open.
struct OpenStream {
    socket: Weak<Socket>,
    addr: SocketAddr,
    /// `None` for plaintext.
    key: Option<KeyId>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The protocols are not known yet.
    Starting,
    Running,
    Closed,
}

/// What both ends know about a kind of streams.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Protocol {
    /// Names it on the wire. Numbers are never reused.
    pub(crate) number: u8,
    /// How many streams a node accepts in each lane. Further ones are refused as busy.
    pub(crate) budgets: &'static [usize],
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
    place: OwnedSemaphorePermit,
    handler: Handler,
}

impl Streams {
    pub(crate) fn new(host: Host, name: &str, cluster: &str, keys: StreamKeys) -> Streams {
        let (protocols, open, serving) = (BTreeMap::new(), Vec::new(), JoinSet::new());
        let state = Mutex::new(State { keys, phase: Phase::Starting, protocols, open, serving });
        Streams { host, name: name.to_owned(), cluster: HashKey::for_cluster(cluster), state }
    }

    /// Accepts streams of these protocols from now on, and calls all others unsupported.
    pub(crate) fn start(&self, protocols: impl IntoIterator<Item = (Protocol, Handler)>) {
        let mut state = locked(&self.state);
        if state.phase != Phase::Starting {
            return;
        }
        state.phase = Phase::Running;
        for (protocol, handler) in protocols {
            let lanes = protocol.budgets.iter().map(|&it| Arc::new(Semaphore::new(it))).collect();
            state.protocols.insert(protocol.number, Served { protocol, lanes, handler });
        }
    }

    /// Opens a stream to the node of this name. The error has the kind `Unsupported` if that node
    /// knows lasting streams, but not this protocol or lane.
    pub(crate) async fn connect(
        &self,
        (name, to): (&str, SocketAddr),
        protocol: Protocol,
        lane: u8,
    ) -> io::Result<(Sender, Receiver)> {
        let keys = locked(&self.state).keys.clone();
        let random = self.host.random()?;
        let opening = Opening { protocol: protocol.number, lane, random, name: name.to_owned() };
        let request = opening.encode(&self.cluster, keys.me);
        let asked = timeout(OPENING_LIMIT, stream::ask(&self.host, to, &request, &keys)).await;
        let (connection, response, agreed) =
            asked.map_err(io::Error::from)?.map_err(|unanswered| io_error(unanswered.why))?;
        Verdict::read(&response.bytes, &self.cluster)?;
        let codec = Codec::new(agreed.as_ref(), &request, Role::Client, protocol.message_bytes_max);
        self.adopt((connection, to), agreed, codec, None)
    }

    /// Decides about a request, and returns the response. `None` if it does not open a stream of
    /// this cluster.
    pub(crate) fn admit(&self, request: &[u8]) -> Option<(Vec<u8>, Option<Admission>)> {
        let opening = Opening::decode(request, &self.cluster)?;
        let state = locked(&self.state);
        let admitted = match state.protocols.get(&opening.protocol) {
            _ if opening.name != self.name => Err(Verdict::OtherNode),
            _ if state.phase != Phase::Running => Err(Verdict::Busy),
            None => Err(Verdict::Unsupported),
            Some(served) => served.admit(opening.lane),
        };
        let verdict = *admitted.as_ref().err().unwrap_or(&Verdict::Accepted);
        Some((verdict.encode(&self.cluster, state.keys.me), admitted.ok()))
    }

    /// Gives a connection to its protocol, after the response to `request` was sent.
    pub(crate) fn serve(
        &self,
        connection: (Connection, SocketAddr),
        agreed: Option<Agreed>,
        request: &[u8],
        Admission { protocol, place, handler }: Admission,
    ) -> io::Result<()> {
        let codec = Codec::new(agreed.as_ref(), request, Role::Server, protocol.message_bytes_max);
        let (sender, receiver) = self.adopt(connection, agreed, codec, Some(place))?;
        let served = handler(sender, receiver);
        let mut state = locked(&self.state);
        while state.serving.try_join_next().is_some() {}
        if state.phase == Phase::Running {
            state.serving.spawn(served);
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
        let barred: Vec<_> = state.open.extract_if(.., |open| !open.is_allowed(keys)).collect();
        drop(state);
        close_all(barred);
    }

    /// Closes all streams for good, and returns the tasks that served them.
    pub(crate) fn close(&self) -> JoinSet<()> {
        let mut state = locked(&self.state);
        state.phase = Phase::Closed;
        let (open, serving) = (std::mem::take(&mut state.open), std::mem::take(&mut state.serving));
        // A handler may hold these streams.
        let _protocols = std::mem::take(&mut state.protocols);
        drop(state);
        close_all(open);
        serving
    }

    fn adopt(
        &self,
        (connection, addr): (Connection, SocketAddr),
        agreed: Option<Agreed>,
        codec: Codec,
        place: Option<OwnedSemaphorePermit>,
    ) -> io::Result<(Sender, Receiver)> {
        connection.make_lasting()?;
        let (socket, key) = (Socket::new(connection, place), agreed.map(|agreed| agreed.key.id));
        let open = OpenStream { socket: Arc::downgrade(&socket), addr, key };
        let mut state = locked(&self.state);
        // The key may have been removed during the handshake.
        if state.phase == Phase::Closed || !open.is_allowed(&state.keys) {
            return Err(socket::closed());
        }
        // Looking only when the list would grow keeps the cost for each stream constant.
        if state.open.len() == state.open.capacity() {
            state.open.retain(|open| open.socket.strong_count() > 0);
            let kept = state.open.len();
            state.open.reserve(kept);
        }
        state.open.push(open);
        Ok(halves::split(socket, StreamPeer::default(), codec))
    }
}

impl OpenStream {
    fn is_allowed(&self, keys: &StreamKeys) -> bool {
        keys.allows(self.key) && keys.allowed.allows(self.addr)
    }
}

impl Served {
    fn admit(&self, lane: u8) -> Result<Admission, Verdict> {
        let budget = self.lanes.get(usize::from(lane)).ok_or(Verdict::Unsupported)?;
        let place = budget.clone().try_acquire_owned().map_err(|_| Verdict::Busy)?;
        Ok(Admission { protocol: self.protocol, place, handler: self.handler.clone() })
    }
}

fn close_all(streams: Vec<OpenStream>) {
    streams.iter().filter_map(|open| open.socket.upgrade()).for_each(|socket| socket.close());
}

fn io_error(why: RequestError) -> io::Error {
    match why {
        RequestError::Refused => io::ErrorKind::ConnectionRefused.into(),
        RequestError::Timeout => io::ErrorKind::TimedOut.into(),
        RequestError::NoSharedKey => {
            io::Error::new(io::ErrorKind::PermissionDenied, "no key in common")
        }
        _ => io::Error::new(io::ErrorKind::ConnectionReset, "the connection broke"),
    }
}

/// Time from the first packet of a stream to its verdict.
const OPENING_LIMIT: Duration = Duration::from_secs(10);
