//! The lasting streams of the store, by the names of their peers.
//!
//! Packets leave on the newest stream with a peer, whichever side has opened it. So a node can answer
//! a peer that gossip does not know yet, and both sides notice when packets are lost.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tidings_proto::io::Member;
use tidings_store::io::{Input, Rights};
use tidings_store::limits::PACKET_BYTES_MAX;
use tidings_store::ring::Ring;
use tidings_store::sender_of;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument;

use super::Attached;
use super::inbox::Arrival;
use crate::consensus::Rejections;
use crate::driver::Shared;
use crate::driver::mirror::Mirror;
use crate::signatures::Role;
use crate::transport::lasting::{Protocol, Receiver, Sender, StreamPeer, Streams};

pub(super) const PROTOCOL: Protocol =
    Protocol { number: 3, budgets: &[4096], roles: &[], message_bytes_max: PACKET_BYTES_MAX };

pub(super) struct Links {
    network: Arc<Network>,
    peers: BTreeMap<Arc<str>, Peer>,
    tasks: JoinSet<()>,
}

/// What the tasks of the streams share.
pub(super) struct Network {
    pub(super) streams: Arc<Streams>,
    pub(super) rejections: Arc<Rejections>,
    mirror: Arc<Mirror>,
    attached: Arc<Attached>,
    /// For the bytes of packets in the inbox. Without room, streams are not read.
    room: Arc<Semaphore>,
    links_made: AtomicU64,
    /// Until then, a member that gossip does not know may be one that this node has yet to meet.
    met_by: Instant,
}

#[derive(Default)]
struct Peer {
    /// The newest comes last.
    links: Vec<Link>,
    retry_at: Option<Instant>,
    /// Its address while gossip takes it to be alive.
    addr: Option<SocketAddr>,
    has_failed: bool,
    rtt: Option<Duration>,
}

/// The driver's end of a stream. Dropping it closes the stream.
pub(super) struct Link {
    number: u64,
    queue: mpsc::UnboundedSender<Vec<u8>>,
    queued_bytes: Arc<AtomicUsize>,
    _held: oneshot::Sender<!>,
}

/// The task's end.
struct Outgoing {
    number: u64,
    queue: mpsc::UnboundedReceiver<Vec<u8>>,
    queued_bytes: Arc<AtomicUsize>,
    dropped: oneshot::Receiver<!>,
}

impl Links {
    pub(super) fn new(network: Network) -> Links {
        Links { network: Arc::new(network), peers: BTreeMap::new(), tasks: JoinSet::new() }
    }

    /// Never waits. If the packet cannot be queued, the inbox gets [`Arrival::Broken`].
    pub(super) fn send(&mut self, to: Arc<str>, packet: Vec<u8>) {
        let peer = self.peers.entry(to.clone()).or_default();
        if peer.links.is_empty()
            && !peer.has_failed
            && peer.retry_at.is_none_or(|at| at <= Instant::now())
        {
            let ((link, outgoing), network, to) =
                (self.network.link(), self.network.clone(), to.clone());
            peer.links.push(link);
            while self.tasks.try_join_next().is_some() {}
            let carrying = async move { network.carry(&to, outgoing, network.open(&to)).await };
            self.tasks.spawn(carrying.in_current_span());
        }
        let link = peer.links.last();
        if !link.is_some_and(|link| link.queue(packet)) {
            self.network.attached.inbox.push(Arrival::Broken(to, link.map(|link| link.number)));
        }
    }

    pub(super) fn accept(&mut self, halves: (Sender, Receiver)) {
        let network = self.network.clone();
        while self.tasks.try_join_next().is_some() {}
        let carrying = async move {
            if let Err(error) = network.serve(halves).await {
                tracing::debug!("a stream of the store has ended before its first packet: {error}");
            }
        };
        self.tasks.spawn(carrying.in_current_span());
    }

    pub(super) fn add(&mut self, peer: Arc<str>, link: Link) {
        self.peers.entry(peer).or_default().links.push(link);
    }

    pub(super) fn remove(&mut self, peer: &str, number: u64) {
        if let Some(peer) = self.peers.get_mut(peer) {
            peer.links.retain(|link| link.number != number);
            peer.retry_at = Some(Instant::now() + RETRY_PAUSE);
        }
    }

    pub(super) fn set_round_trips(&mut self, times: Vec<(Arc<str>, Option<Duration>)>) {
        times.into_iter().for_each(|(name, rtt)| self.peers.entry(name).or_default().rtt = rtt);
    }

    /// Whether nodes with the mode of this one take rings from it.
    pub(super) fn spreads_rings(&self) -> bool {
        self.network.mirror.has_role(Role::Voter)
    }

    /// Passes on what gossip knows about the members of the ring, and closes the streams with peers
    /// that have failed or moved.
    pub(super) fn review(&mut self, ring: Option<&Ring>, mut pass: impl FnMut(Input<'_>)) {
        let (members, has_met) = (self.network.mirror.members(), self.network.has_met());
        let in_ring: BTreeSet<_> =
            ring.iter().flat_map(|it| it.members()).map(|it| &it.name).collect();
        for &name in &in_ring {
            self.peers.entry(name.clone()).or_default();
        }
        self.peers.retain(|name, peer| in_ring.contains(name) || !peer.links.is_empty());
        for (name, peer) in &mut self.peers {
            let member = members.get(name);
            let addr = member.filter(|member| is_live(member)).map(|member| member.addr);
            peer.has_failed = addr.is_none() && (member.is_some() || has_met);
            let before = std::mem::replace(&mut peer.addr, addr);
            if before != addr {
                peer.retry_at = None;
                if before.is_some() && !std::mem::take(&mut peer.links).is_empty() {
                    pass(Input::Broken { peer: name });
                }
            }
            if in_ring.contains(name) {
                // An owner without the role is as good as failed. It can still be a client.
                let mirror = &self.network.mirror;
                peer.has_failed |= member.is_some_and(|it| !mirror.member_has(it.id, Role::Store));
                pass(Input::Peer { name, is_alive: !peer.has_failed, rtt: peer.rtt });
            }
        }
    }
}

impl Link {
    /// Returns false if too much is waiting, or the stream has ended.
    fn queue(&self, packet: Vec<u8>) -> bool {
        self.queued_bytes.fetch_add(packet.len(), Ordering::Relaxed) < WAITING_BYTES_MAX
            && self.queue.send(packet).is_ok()
    }
}

impl Network {
    pub(super) fn new(node: &Shared) -> Network {
        let attached = Attached::of(node);
        let _clock = node.runtime.handle().enter();
        Network {
            streams: node.streams.clone(),
            rejections: Arc::new(Rejections::new(node, node.runtime.handle().clone())),
            mirror: node.mirror.clone(),
            attached: attached.clone(),
            room: Arc::new(Semaphore::new(WAITING_BYTES_MAX)),
            links_made: AtomicU64::new(0),
            met_by: Instant::now() + MEETING_TIME,
        }
    }

    fn has_met(&self) -> bool {
        Instant::now() >= self.met_by
    }

    fn link(&self) -> (Link, Outgoing) {
        let ((to_task, queue), (_held, dropped)) = (mpsc::unbounded_channel(), oneshot::channel());
        let (number, queued_bytes) =
            (self.links_made.fetch_add(1, Ordering::Relaxed), Arc::default());
        let link = Link { number, queue: to_task, queued_bytes: Arc::clone(&queued_bytes), _held };
        (link, Outgoing { number, queue, queued_bytes, dropped })
    }

    async fn open(&self, name: &str) -> io::Result<(Sender, Receiver)> {
        let addr = loop {
            match self.mirror.members().get(name).map(|member| member.addr) {
                Some(addr) => break addr,
                None if self.has_met() => return Err(io::Error::other("it is no member")),
                None => {}
            }
            sleep(MEETING_PAUSE).await;
        };
        timeout(OPENING_LIMIT, self.streams.connect((name, addr), PROTOCOL, 0)).await?
    }

    async fn serve(&self, (sender, mut receiver): (Sender, Receiver)) -> io::Result<()> {
        receiver.move_here()?;
        let first = loop {
            if let Some(packet) = timeout(FIRST_PACKET_LIMIT, receiver.advance()).await?? {
                break packet;
            }
        };
        let peer: Arc<str> = sender_of(&first).ok_or(io::ErrorKind::InvalidData)?.into();
        let (rights, (link, outgoing)) =
            (self.rights(&receiver.peer(), &peer, &first)?, self.link());
        self.attached.inbox.push(Arrival::Linked(peer.clone(), link));
        self.deliver(first, rights).await;
        self.carry(&peer, outgoing, async { Ok((sender, receiver)) }).await;
        Ok(())
    }

    /// Runs a stream until it breaks, or the driver drops its link.
    async fn carry(
        &self,
        peer: &Arc<str>,
        Outgoing { number, mut queue, queued_bytes, dropped }: Outgoing,
        opening: impl Future<Output = io::Result<(Sender, Receiver)>>,
    ) {
        let carrying = async {
            let (mut sender, mut receiver) = opening.await?;
            let proven = receiver.peer();
            let writing = async {
                let mut packets = Vec::new();
                while queue.recv_many(&mut packets, PACKETS_PER_WRITE).await > 0 {
                    // The stream may date from a time when names were not checked.
                    if !proven.is(peer) {
                        return Err(io::ErrorKind::PermissionDenied.into());
                    }
                    sender.send(&packets).await?;
                    let bytes = packets.drain(..).map(|packet| packet.len()).sum();
                    queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
                }
                io::Result::Ok(())
            };
            tokio::select! {
                biased;
                result = writing => result,
                result = self.read(&mut receiver, peer) => result,
            }
        };
        tokio::select! {
            biased;
            _ = dropped => {}
            Err(error) = carrying => {
                tracing::debug!("the store's stream with {peer:?} has ended: {error}");
                self.attached.inbox.push(Arrival::Broken(peer.clone(), Some(number)));
            }
        }
    }

    /// Returns only with an error.
    async fn read(&self, receiver: &mut Receiver, name: &str) -> io::Result<()> {
        let peer = receiver.peer();
        loop {
            let Some(packet) = receiver.advance().await? else {
                self.attached.inbox.push(Arrival::Progress(name.into()));
                continue;
            };

            let rights = self.rights(&peer, name, &packet)?;
            self.deliver(packet, rights).await;
        }
    }

    /// What the sender of a packet may do. Fails if the stream or the packet is under a false name.
    fn rights(&self, peer: &StreamPeer, name: &str, packet: &[u8]) -> io::Result<Rights> {
        if !peer.is(name) || sender_of(packet).is_some_and(|sender| !peer.is(sender)) {
            let reason = "it speaks under another name than its certificate has";
            self.rejections.report(peer.name(), "a packet of the store", reason);
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
        }
        Ok(Rights { replicates: peer.has(Role::Store), spreads_rings: peer.has(Role::Voter) })
    }

    async fn deliver(&self, packet: Vec<u8>, rights: Rights) {
        let bytes = (packet.len() + size_of::<Arrival>()) as u32;
        let room = self.room.clone().acquire_many_owned(bytes).await.expect("it is never closed");
        self.attached.inbox.push(Arrival::Packet(packet, rights, room));
    }
}

/// A suspect is most often alive.
pub(super) fn is_live(member: &Member) -> bool {
    member.status.is_live()
}

/// How long a node that has started may take to learn the members.
pub(super) const MEETING_TIME: Duration = Duration::from_secs(2);
const MEETING_PAUSE: Duration = Duration::from_millis(20);
/// Packets that wait for one stream, and those that wait for the driver. A stream with more is
/// closed.
const WAITING_BYTES_MAX: usize = 4 * PACKET_BYTES_MAX;
const PACKETS_PER_WRITE: usize = 16;
const OPENING_LIMIT: Duration = Duration::from_secs(3);
const FIRST_PACKET_LIMIT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
