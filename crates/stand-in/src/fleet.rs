//! Passes packets between the real agent and the one core that answers for all played members.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::hash::HashKey;
use tidings_proto::base::rng::Rng;
use tidings_proto::detection::message::{Ack, Ping};
use tidings_proto::dissemination::tree::{Handover, MemberRange, PacketName, TreeAck};
use tidings_proto::io::{Input, Outbox, Output, RequestError, RequestId};
use tidings_proto::membership::facts::{FactStore, Facts};
use tidings_proto::membership::known::Known;
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::wire::batch::unpacked_frames;
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::wire::packet::{self, HEADER_BYTES};
use tidings_proto::{Config, Identity, Node, NodeId, Now, Snapshot, Time};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::member::{Member, wall_ms};
use crate::sockets::{Arrival, Arrivals, address_of, member_at, report};

/// The member whose identity the core has.
pub(crate) const CORE: usize = 0;

pub(crate) struct Fleet {
    pub(crate) core: Node,
    pub(crate) members: Vec<Member>,
    pub(crate) cluster: String,
    pub(crate) verifier: Arc<Verifier>,
    pub(crate) rng: Rng,
    agent: Option<NodeId>,
    began: Instant,
    last_number: u64,
    /// The requests that the core has yet to answer, with the member in whose name it does.
    unanswered: BTreeMap<RequestId, (usize, oneshot::Sender<Vec<u8>>)>,
    connections: JoinSet<()>,
    arrivals: Arrivals,
}

impl Fleet {
    pub(crate) fn new(
        members: Vec<Member>,
        cluster: &str,
        verifier: Arc<Verifier>,
        arrivals: Arrivals,
    ) -> Result<Fleet, Box<dyn Error>> {
        let Member { facts, endpoint, .. } = &members[CORE];
        let identity = Identity {
            id: facts.id,
            name: facts.name.to_string(),
            addr: facts.addr,
            tags: facts.tags.iter().map(|(tag, it)| (tag.to_string(), it.to_string())).collect(),
            boot: facts.boot,
            replaces: None,
            fresh: true,
        };
        let known = Known::new(cluster, members.iter().map(|it| Arc::clone(&it.facts)));
        let snapshot = Snapshot { pairs: Vec::new(), members: Some(Arc::new(known)) };
        let config = Config { cluster: cluster.into(), durable: false, ..Config::lan() };
        let now = Now { mono: Time::START, wall_ms: wall_ms() };
        let (facts, trust) = (FactStore::default(), Some(endpoint.trust.clone()));

        Ok(Fleet {
            core: Node::with_trust(config, identity, [1; 32], snapshot, facts, now, trust)?,
            members,
            cluster: cluster.to_owned(),
            verifier,
            rng: Rng::from_u64(1),
            agent: None,
            began: Instant::now(),
            last_number: 0,
            unanswered: BTreeMap::new(),
            connections: JoinSet::new(),
            arrivals,
        })
    }

    pub(crate) fn next_deadline(&self) -> Instant {
        self.began + self.core.next_deadline().since(Time::START)
    }

    pub(crate) fn tick(&mut self) {
        while self.connections.try_join_next().is_some() {}
        self.run(CORE, Input::Tick);
    }

    pub(crate) fn agent(&self) -> Option<Arc<Facts>> {
        self.core.view().facts(self.agent?)
    }

    pub(crate) fn on_datagram(&mut self, at: usize, from: SocketAddr, datagram: &mut [u8]) {
        let Some(agent) = self.agent().filter(|_| !self.members[at].is_dead) else { return };
        let Some(packet) = self.members[at].endpoint.decrypt(datagram, &agent) else { return };

        let frames = &packet[HEADER_BYTES..];
        match Frames::new(frames).flatten().next() {
            Some((kind::TREE_ACK, _)) => {}
            Some((kind::HANDOVER, body)) => self.on_handover(at, body, frames),
            _ => {
                let bytes = &self.packet(agent.id, &aimed_at(self.id(CORE), frames));
                self.run(at, Input::Datagram { from, sender: Some(agent.id), bytes });
            }
        }
    }

    pub(crate) fn on_connection(&mut self, at: usize, connection: (TcpStream, SocketAddr)) {
        if let Some(member) = self.members.get(at).filter(|member| !member.is_dead) {
            let (arrivals, from) = (self.arrivals.clone(), connection.1);
            let forward = move |bytes, answer| {
                report(&arrivals, Arrival::Request { at, from, bytes, answer });
            };
            self.connections.spawn(member.endpoint.connector().serve(connection, forward));
        }
    }

    pub(crate) fn on_request(
        &mut self,
        at: usize,
        from: SocketAddr,
        request: &[u8],
        answer: oneshot::Sender<Vec<u8>>,
    ) {
        let Ok((sender, frames)) = packet::open(request, &self.hash_key()) else { return };
        self.agent = Some(sender);
        self.ask_core((sender, from), frames, (at, answer));
    }

    pub(crate) fn on_response(
        &mut self,
        at: usize,
        id: RequestId,
        result: Result<Vec<u8>, RequestError>,
    ) {
        self.run(at, Input::Response { id, result: result.as_deref().map_err(|error| *error) });
    }

    /// Sends a datagram from a member to the agent.
    pub(crate) fn send(&mut self, from: usize, frames: &[u8]) {
        let Some(agent) = self.agent() else { return };
        let packet = self.packet(self.id(from), frames);

        let Member { endpoint, socket, .. } = &mut self.members[from];
        endpoint.encrypt(&packet, &agent, |datagram| {
            if let Err(error) = socket.try_send_to(datagram, agent.addr) {
                eprintln!("a datagram to the agent is lost: {error}");
            }
        });
    }

    pub(crate) fn tell_core(&mut self, from: usize, frames: &[u8]) {
        let (sender, bytes) = (Some(self.id(from)), &self.packet(self.id(from), frames));
        self.run(CORE, Input::Datagram { from: address_of(from), sender, bytes });
    }

    /// These frames as a packet of the broadcast tree, whose receiver has to serve the range.
    pub(crate) fn handover(&mut self, range: Option<MemberRange>, frames: &[u8]) -> Vec<u8> {
        let (packet, mut out) = (PacketName { number: self.number() as u16, attempt: 0 }, vec![]);
        Handover { packet, range }.put(&mut out);
        out.extend(frames);
        out
    }

    /// Runs the core. What it sends to the agent comes from this member.
    fn run(&mut self, speaker: usize, input: Input<'_>) {
        let now = Now { mono: Time::START + self.began.elapsed(), wall_ms: wall_ms() };
        let mut out = Outbox::default();
        self.core.handle(now, input, &mut out);

        for output in out.items {
            match output {
                Output::Datagram { to, bytes } => match member_at(to) {
                    None => self.send(speaker, &out.bytes[bytes][HEADER_BYTES..]),
                    Some(member) => self.answer_core(member, &out.bytes[bytes][HEADER_BYTES..]),
                },
                Output::Request { to, id, bytes, timeout } => {
                    let frames = &out.bytes[bytes][HEADER_BYTES..];
                    match member_at(to) {
                        None => self.ask_agent((speaker, to), id, frames, timeout),
                        Some(member) => self.serve_core(member, id, frames),
                    }
                }
                Output::Response { id, bytes } => {
                    self.respond(id, &out.bytes[bytes][HEADER_BYTES..]);
                }
                _ => {}
            }
        }
    }

    /// The core gets only what the agent has written itself, because it has what that relays.
    fn on_handover(&mut self, at: usize, handover: &[u8], frames: &[u8]) {
        self.send(at, &tree_ack(handover));

        let Some(agent) = self.agent() else { return };
        let name = agent.name.as_bytes();
        let frames = unpacked_frames(frames).expect("the agent sends valid batches");
        let mut own = Vec::new();
        for (kind, body) in Frames::new(&frames).flatten() {
            if body.windows(name.len()).any(|part| part == name) {
                put_frame(&mut own, kind, |out| out.extend(body));
            }
        }
        if !own.is_empty() {
            let packet = self.handover(None, &own);
            self.tell_core(at.max(CORE + 1), &packet);
        }
    }

    /// A live member acknowledges what the core sends it. For each probe, it probes the agent, so
    /// the agent is probed as often as any member.
    fn answer_core(&mut self, member: usize, frames: &[u8]) {
        let Some((kind, body)) = Frames::new(frames).flatten().find(|it| it.0 != kind::COORDINATE)
        else {
            return;
        };

        let mut answer = Vec::new();
        match kind {
            _ if self.members[member].is_dead => return,
            kind::HANDOVER => answer = tree_ack(body),
            kind::PING | kind::SHORT_PING => {
                let seq = ping_in(kind, body).expect("it is a ping").seq;
                Ack { seq, fingerprints: None, summary: None }.put(&mut answer);
            }
            _ => return,
        }
        if let (kind::SHORT_PING, Some(agent)) = (kind, self.agent) {
            self.send(member, &aimed_at(agent, frames));
        }
        self.tell_core(member, &answer);
    }

    /// The core answers its own request in the name of the member.
    fn serve_core(&mut self, member: usize, id: RequestId, frames: &[u8]) {
        let (answer, mut answered) = oneshot::channel();
        if !self.members[member].is_dead {
            self.ask_core((self.id(member), address_of(member)), frames, (member, answer));
        }

        let response = answered.try_recv();
        let result = response.as_deref().map_err(|_| RequestError::Timeout);
        self.run(CORE, Input::Response { id, result });
    }

    fn ask_core(
        &mut self,
        (sender, from): (NodeId, SocketAddr),
        frames: &[u8],
        answer: (usize, oneshot::Sender<Vec<u8>>),
    ) {
        let (id, speaker) = (RequestId(self.number()), answer.0);
        self.unanswered.insert(id, answer);
        let bytes = &self.packet(sender, &aimed_at(self.id(CORE), frames));

        let is_agent = Some(sender) == self.agent;
        self.run(speaker, Input::Request { from, sender: Some(sender), id, bytes });
        if !is_agent {
            self.unanswered.remove(&id);
        }
    }

    fn respond(&mut self, id: RequestId, frames: &[u8]) {
        if let Some((speaker, answer)) = self.unanswered.remove(&id) {
            let _ = answer.send(self.packet(self.id(speaker), frames)); // gone: it timed out
        }
    }

    fn ask_agent(
        &mut self,
        (at, to): (usize, SocketAddr),
        id: RequestId,
        frames: &[u8],
        timeout: Duration,
    ) {
        let request = self.packet(self.id(at), frames);

        let asking = self.members[at].endpoint.connector().ask(to, request, timeout);
        let arrivals = self.arrivals.clone();
        self.connections.spawn(async move {
            report(&arrivals, Arrival::Response { at, id, result: asking.await });
        });
    }

    fn packet(&self, sender: NodeId, frames: &[u8]) -> Vec<u8> {
        let (mut out, key) = (Vec::new(), self.hash_key());
        packet::begin(&mut out, &key, sender);
        out.extend(frames);
        packet::seal(&mut out, 0, &key);
        out
    }

    fn hash_key(&self) -> HashKey {
        HashKey::for_cluster(&self.cluster)
    }

    fn id(&self, member: usize) -> NodeId {
        self.members[member].facts.id
    }

    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

/// The same frames, with each ping meant for this node.
fn aimed_at(target: NodeId, frames: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    for (kind, body) in Frames::new(frames).flatten() {
        match ping_in(kind, body).map(|ping| Ping { target: target.short(), ..ping }) {
            Some(ping) if kind == kind::SHORT_PING => ping.put_short(&mut out),
            Some(ping) => ping.put(&mut out),
            None => put_frame(&mut out, kind, |out| out.extend(body)),
        }
    }
    out
}

fn ping_in(kind: u8, body: &[u8]) -> Option<Ping> {
    match kind {
        kind::PING => Ping::decode(body).ok(),
        kind::SHORT_PING => Ping::decode_short(body, NodeId::default()).ok(),
        _ => None,
    }
}

fn tree_ack(handover: &[u8]) -> Vec<u8> {
    let packet = Handover::decode(handover).expect("nodes send valid frames").packet;
    let mut out = Vec::new();
    TreeAck { packet, declined: false }.put(&mut out);
    out
}
