//! The encryption and the handshake of a member that has no node, for the benchmark in which one
//! process plays a whole fleet. Only that uses this module, through the feature `_trials`.

use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::io::RequestError;
use tidings_proto::membership::facts::Facts;
use tidings_proto::trust::certificate::{Grant, NodeCertificate};
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Signer, Trust, bound_id};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

use crate::host::Host;
use crate::host::any_transport::AnyTransport;
use crate::host::sockets::Sockets;
use crate::host::stream::Stream;
use crate::services::Service;
use crate::signatures::read_authority_key;
use crate::transport::lasting::Streams;
use crate::transport::secure::curve::{ExchangeKey, SigningKey};
use crate::transport::secure::gate::Gate;
use crate::transport::secure::keyring::Keyring;
use crate::transport::secure::pairwise::Pairwise;
use crate::transport::secure::peers::Peers;
use crate::transport::secure::{KEYS_TAG, Security, StreamKeys};
use crate::transport::stream::{self, Incoming};

/// The secrets of a cluster, with which it admits further members.
#[allow(missing_debug_implementations, reason = "it holds keys")]
pub struct Secrets {
    authority: SigningKey,
    keyring: PathBuf,
    cluster: String,
    /// It accepts every signature, because the time of the played members is of no interest.
    pub verifier: Arc<Verifier>,
}

/// One played member, which talks to one real node.
#[allow(missing_debug_implementations, reason = "it holds keys")]
pub struct Endpoint {
    pub id: NodeId,
    pub trust: Trust,
    security: Security,
    pairwise: Pairwise,
    streams: Arc<Streams>,
}

/// What a connection of an [`Endpoint`] needs.
#[allow(missing_debug_implementations, reason = "it holds keys")]
pub struct Connector(Arc<Streams>, StreamKeys);

impl Secrets {
    pub fn open(
        authority: &Path,
        keyring: &Path,
        cluster: &str,
    ) -> Result<Secrets, Box<dyn Error>> {
        let authority = read_authority_key(authority)?;
        let mut verifier = Verifier::new(cluster, |_, _, _| true);
        verifier.set_authorities(&[authority.public_key()]);

        let (keyring, cluster) = (keyring.to_owned(), cluster.to_owned());
        Ok(Secrets { authority, keyring, cluster, verifier: Arc::new(verifier) })
    }

    pub fn admit(&self, grant: Grant, addr: SocketAddr) -> Result<Endpoint, Box<dyn Error>> {
        let (host, name) = (Host::Real { bind: addr.ip() }, grant.name.clone());
        let signer = SigningKey::new(&host.random()?).expect("any bytes are a key");
        let exchange = ExchangeKey::new(&host.random()?).expect("any bytes are a key");
        let certificate = NodeCertificate::issue(&self.authority, signer.public_key(), grant);
        let certificate = certificate.map_err(|error| error.to_string())?;
        let trust = Trust {
            requires: true,
            verify: |_, _, _| true,
            signer: Arc::new(signer),
            certificate: Arc::new(certificate),
            exchange: exchange.public(),
            authorities: vec![self.authority.public_key()],
            revocations: Vec::new(),
            delegations: Vec::new(),
            protected: Vec::new(),
        };

        let id = bound_id(&name, NodeId(host.random()?));
        let ring = Keyring::read(&self.keyring, &self.cluster)?;
        let mut security = Security::new(ring, &self.cluster, id, 1, None);
        let (gate, _) = Gate::new(exchange, &trust, &self.verifier);
        security.streams.gate = Some(Arc::clone(&gate));

        let pairwise = Pairwise::new(Peers::new(gate, &trust, &self.verifier));
        let (transport, keys) = (AnyTransport::new(Sockets::new(addr)), security.streams.clone());
        let streams = Arc::new(Streams::new(host, transport, &name, &self.cluster, keys));
        Ok(Endpoint { id, trust, security, pairwise, streams })
    }
}

impl Endpoint {
    /// The tag in which a member announces its keyring.
    pub fn keys_tag(&self) -> (String, String) {
        (KEYS_TAG.to_owned(), self.security.announced().unwrap_or_default())
    }

    pub fn encrypt(&mut self, packet: &[u8], to: &Arc<Facts>, send: impl FnMut(&[u8])) {
        let wall_ms = self.meet(to);
        self.pairwise.protect(&self.security, (packet, to.addr), wall_ms, send);
    }

    /// `None` unless that node has encrypted the datagram for this member alone.
    pub fn decrypt<'a>(&mut self, datagram: &'a mut [u8], from: &Arc<Facts>) -> Option<&'a [u8]> {
        let wall_ms = self.meet(from);
        let (sender, packet) = self.pairwise.check(&mut self.security, datagram, wall_ms).ok()?;
        sender.map(|_| packet)
    }

    pub fn connector(&self) -> Connector {
        Connector(Arc::clone(&self.streams), self.security.streams.clone())
    }

    fn meet(&mut self, peer: &Arc<Facts>) -> u64 {
        let wall_ms = self.streams.host.wall_ms();
        self.pairwise.peers.set(0, Some((Arc::clone(peer), true)), wall_ms);
        wall_ms
    }
}

impl Connector {
    pub async fn ask(
        self,
        to: SocketAddr,
        request: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, RequestError> {
        let response = stream::transfer(&self.0, to, request, self.1, timeout, drop).await;
        response.map(|response| response.bytes).map_err(|unanswered| unanswered.why)
    }

    /// Gives the request of a connection to `forward`, with the channel for its response.
    pub async fn serve(
        self,
        (socket, from): (TcpStream, SocketAddr),
        forward: impl FnOnce(Vec<u8>, oneshot::Sender<Vec<u8>>),
    ) {
        let (requests, mut incoming) = mpsc::channel(1);
        let (stream, (losses, progress)) = (Stream::new(socket), Default::default());
        let serving = stream::serve(stream, from, self.0, self.1, requests, losses, progress);
        let forwarding = async {
            if let Some(Incoming { message, answer }) = incoming.recv().await {
                forward(message.bytes, answer);
            }
        };
        tokio::join!(serving, forwarding);
    }
}

/// The value of the entry in which a member offers this instance.
pub fn encode_service(service: &Service, created_index: u64) -> Vec<u8> {
    service.encode(Some(created_index))
}
