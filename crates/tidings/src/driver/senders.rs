//! Proves the senders of what the core receives, and reports peers without a valid certificate.

use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use tidings_proto::io::{Alarm, Event, Input};
use tidings_proto::trust::{Flaw, is_bound};
use tidings_proto::wire::packet::HEADER_BYTES;
use tidings_proto::{NodeId, Now, View};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Driver;
use crate::transport::secure::curve::ExchangeKey;
use crate::transport::secure::gate::{Gate, Notice};
use crate::transport::secure::pairwise::Pairwise;
use crate::transport::secure::peers::Peers;
use crate::transport::stream::Received;

/// What only the loop of a node that signs has.
pub(super) struct Senders {
    pub(super) gate: Arc<Gate>,
    pub(super) datagrams: Pairwise,
    notices: mpsc::Receiver<Notice>,
}

impl Senders {
    pub(super) fn new(exchange: ExchangeKey, view: &View<'_>) -> Option<Box<Senders>> {
        let (trust, verifier) = view.trust().zip(view.verifier())?;
        let (gate, notices) = Gate::new(exchange, trust, verifier);
        let datagrams = Pairwise::new(Peers::new(gate.clone(), trust, verifier));
        Some(Box::new(Senders { gate, datagrams, notices }))
    }
}

impl Driver {
    /// The proven sender and the packet of a datagram, unless it is dropped.
    pub(super) fn check_datagram<'a>(
        &mut self,
        from: SocketAddr,
        datagram: &'a mut [u8],
    ) -> Option<(Option<NodeId>, &'a [u8])> {
        let checked = match &mut self.senders {
            None => self.security.check(datagram).map(|bytes| (None, bytes)),
            Some(it) => it.datagrams.check(&mut self.security, datagram, self.host.wall_ms()),
        };
        checked.map_err(|why| self.on_dropped(why, from)).ok()
    }

    pub(super) fn feed_datagram(&mut self, from: SocketAddr, sender: Option<NodeId>, bytes: &[u8]) {
        self.senders.iter_mut().for_each(|it| it.datagrams.answering = Some((from, sender)));
        self.feed(Input::Datagram { from, sender, bytes });
        self.senders.iter_mut().for_each(|it| it.datagrams.answering = None);
    }

    /// Takes over the keys of the members and the rules of the core, and closes the lasting streams
    /// that no longer pass. This precedes the sending of an outbox, so a revocation holds at once.
    pub(super) fn follow_trust(&mut self, now: Now) {
        let Some(senders) = &mut self.senders else { return };
        let (view, streams) = (self.core.view(), &self.exchanges.lasting.0);
        let changes = senders.datagrams.peers.follow(&view, self.identity.id, now.wall_ms);
        if changes.rules || streams.has_expired(now.wall_ms) {
            streams.review();
        }
        if changes.own_roles || !changes.roles.is_empty() {
            streams.close_outdated(changes.own_roles, &changes.roles);
        }
    }

    /// The proven sender of a request or a response for the core. An error means that it is
    /// dropped.
    pub(super) fn prove(&mut self, message: &Received) -> Result<Option<NodeId>, Flaw> {
        let sender = self.proven_sender(message)?;
        let Some(fresh) = message.fresh else { return Ok(sender) };
        self.security.correct(fresh);
        if let (Some(senders), Some(peer)) = (&mut self.senders, &message.peer) {
            senders.datagrams.correct(fresh, peer);
        }
        Ok(sender)
    }

    /// Whether the sender of a message has a certificate that counts. The mode or the revocations
    /// may have changed since its connection began.
    pub(super) fn screen(&self, message: &Received) -> Result<bool, Flaw> {
        let Some(Senders { gate, .. }) = self.senders.as_deref() else { return Ok(false) };
        match gate.screen(message.peer.as_ref(), self.host.wall_ms()) {
            Err(flaw) if gate.requires() => Err(flaw),
            screened => Ok(screened.is_ok()),
        }
    }

    fn proven_sender(&mut self, message: &Received) -> Result<Option<NodeId>, Flaw> {
        let (true, Some(peer)) = (self.screen(message)?, &message.peer) else { return Ok(None) };
        let header = message.bytes.first_chunk::<HEADER_BYTES>();
        let (sender, name) = (header.and_then(|it| it.last_chunk()), peer.certificate.name());
        if let Some(sender) = sender.map(|id| NodeId(*id)).filter(|id| is_bound(*id, name)) {
            return Ok(Some(sender));
        }
        let (addr, name) = (message.from, Some(name.to_owned()));
        self.on_notice(Notice::Uncertified { addr, name, id: None, flaw: Flaw::Forged });
        Err(Flaw::Forged)
    }

    pub(super) fn poll_notices(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(senders) = &mut self.senders else { return false };
        let Poll::Ready(Some(notice)) = senders.notices.poll_recv(cx) else { return false };
        self.on_notice(notice);
        true
    }

    /// Raises an alarm, unless there was one about this address lately.
    pub(super) fn on_notice(&mut self, notice: Notice) {
        let (watch, now) = (&mut self.key_watch, Instant::now());
        let alarm = match notice {
            Notice::Uncertified { addr, name, id, flaw } => {
                let is_refused = self.senders.as_ref().is_some_and(|it| it.gate.requires());
                let seen = if is_refused { &mut watch.uncertified } else { &mut watch.tolerated };
                seen.count(addr.ip().to_canonical(), 1, now).map(|_| {
                    // A connection comes from any port, so the record has the better address.
                    let member = id.and_then(|id| self.core.view().member_by_id(id));
                    let member = member.filter(|member| member.addr.ip() == addr.ip());
                    let (name, from) = member.map_or((name, addr), |it| (Some(it.name), it.addr));
                    Alarm::Uncertified { name, from, reason: flaw.to_string(), is_refused }
                })
            }
            Notice::Refused { by, flaw } => {
                let due = watch.refusing.count(by.ip().to_canonical(), 1, now);
                due.map(|_| Alarm::CertificateRefused { by, reason: flaw.to_string() })
            }
        };
        if let Some(alarm) = alarm {
            self.publish(Event::Alarm(alarm), self.clock.now());
        }
    }
}
