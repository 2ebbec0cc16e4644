//! Decides about the credentials of peers. The loop and all connections of a node that signs share
//! one gate. It remembers the credentials that it has checked, and limits the checks for each
//! address.

#[cfg(all(test, feature = "encryption", feature = "_trials"))]
mod tests;

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::trust::certificate::NodeCertificate;
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Flaw, PublicKey, Trust};
use tokio::sync::mpsc;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::credentials::Credentials;
use super::curve::ExchangeKey;
use crate::mutex::locked;
use crate::transport::source_network;

pub(crate) struct Gate {
    pub(super) exchange: ExchangeKey,
    /// Whether the mode is `require` now.
    pub(crate) requires: Arc<AtomicBool>,
    state: Mutex<State>,
    notices: mpsc::Sender<Notice>,
}

struct State {
    verifier: Arc<Verifier>,
    certificate: Arc<NodeCertificate>,
    /// The credentials of this node.
    own: Arc<[u8]>,
    /// Valid credentials by their hash. When `recent` is full, it replaces `earlier`.
    recent: HashMap<blake3::Hash, Examined>,
    earlier: HashMap<blake3::Hash, Examined>,
    /// For each address, until when its checks are paid for. `None` stands for all further ones.
    paid_until: HashMap<Option<IpAddr>, Instant>,
}

/// The result of a look at credentials.
#[derive(Clone)]
pub(crate) struct Examined {
    /// The name that they state.
    pub(crate) name: Option<String>,
    pub(crate) verdict: Result<Certified, Flaw>,
    /// The secret of the two processes. `None` if this node refuses the peer anyway.
    pub(crate) secret: Option<Zeroizing<[u8; 32]>>,
}

/// A process whose certificate was valid when it was checked.
#[derive(Clone, Debug)]
pub(crate) struct Certified {
    pub(crate) certificate: Arc<NodeCertificate>,
    pub(crate) exchange: PublicKey,
}

/// What a connection reports to the loop.
#[derive(Debug)]
pub(crate) enum Notice {
    /// The peer has no valid certificate. It has stated this name, or this identity.
    Uncertified { addr: SocketAddr, name: Option<String>, id: Option<NodeId>, flaw: Flaw },
    /// The peer does not accept this node.
    Refused { by: SocketAddr, flaw: Flaw },
}

impl Gate {
    pub(crate) fn new(
        exchange: ExchangeKey,
        trust: &Trust,
        verifier: &Arc<Verifier>,
    ) -> (Arc<Gate>, mpsc::Receiver<Notice>) {
        let (recent, earlier, paid_until) = Default::default();
        let (certificate, own) = (trust.certificate.clone(), Credentials::encode(trust, verifier));
        let (verifier, own) = (verifier.clone(), own.into());
        let state = Mutex::new(State { verifier, certificate, own, recent, earlier, paid_until });
        let (requires, (notices, noticed)) =
            (Arc::new(AtomicBool::new(trust.requires)), mpsc::channel(NOTICES_WAITING_MAX));
        (Arc::new(Gate { exchange, requires, state, notices }), noticed)
    }

    /// Takes over the mode, the certificate and the verifier of the core.
    pub(crate) fn follow(&self, trust: &Trust, verifier: &Arc<Verifier>) {
        let mut state = locked(&self.state);
        state.verifier = verifier.clone();
        if state.certificate != trust.certificate {
            state.certificate = trust.certificate.clone();
            state.own = Credentials::encode(trust, verifier).into();
        }
        self.requires.store(trust.requires, Ordering::Relaxed);
    }

    pub(crate) fn requires(&self) -> bool {
        self.requires.load(Ordering::Relaxed)
    }

    pub(crate) fn own(&self) -> Arc<[u8]> {
        locked(&self.state).own.clone()
    }

    /// Whether what a peer has proven earlier still counts.
    pub(crate) fn screen(&self, peer: Option<&Certified>, wall_ms: u64) -> Result<(), Flaw> {
        locked(&self.state).verifier.screen(&peer.ok_or(Flaw::Missing)?.certificate, wall_ms)
    }

    /// Checks credentials from this address. `None` if it has used up its checks for now.
    pub(crate) fn examine(&self, bytes: &[u8], from: IpAddr, wall_ms: u64) -> Option<Examined> {
        let (hash, mut state) = (blake3::hash(bytes), locked(&self.state));
        let verifier = state.verifier.clone();
        if let Some(mut known) = state.find(hash) {
            let screen = |it: Certified| verifier.screen(&it.certificate, wall_ms).map(|()| it);
            known.verdict = known.verdict.and_then(screen);
            return Some(known);
        }
        // The loop takes this lock too, so it is free while signatures are checked.
        drop(state);
        let Ok(credentials) = Credentials::decode(bytes) else {
            return Some(Examined { name: None, verdict: Err(Flaw::Forged), secret: None });
        };
        let name = credentials.certificate.as_ref().map(|it| it.name().to_owned());
        if let (Err(flaw), true) = (credentials.screen(&verifier, wall_ms), self.requires()) {
            return Some(Examined { name, verdict: Err(flaw), secret: None });
        }
        if !locked(&self.state).charge(from, CHECK_COST) {
            return None;
        }
        let (exchange, checked) = (credentials.exchange, credentials.check(&verifier, wall_ms));
        let is_needed = checked.is_ok() || !self.requires();
        let secret = is_needed.then(|| self.exchange.agree(&exchange)).flatten();
        let verdict = checked.and_then(|certificate| match secret {
            Some(_) => Ok(Certified { certificate: certificate.clone(), exchange }),
            None => Err(Flaw::Forged),
        });
        let examined = Examined { name, verdict, secret };
        match examined.verdict {
            Ok(_) => locked(&self.state).remember(hash, examined.clone()),
            Err(Flaw::Forged) => drop(locked(&self.state).charge(from, FORGERY_COST)),
            Err(_) => {}
        }
        Some(examined)
    }

    pub(crate) fn report(&self, notice: Notice) {
        let _ = self.notices.try_send(notice); // full: the loop reports only a few a minute anyway
    }
}

impl State {
    fn find(&mut self, hash: blake3::Hash) -> Option<Examined> {
        if let Some(known) = self.earlier.remove(&hash) {
            self.remember(hash, known);
        }
        self.recent.get(&hash).cloned()
    }

    fn remember(&mut self, hash: blake3::Hash, examined: Examined) {
        if self.recent.len() >= REMEMBERED_MAX / 2 {
            self.earlier = std::mem::take(&mut self.recent);
        }
        self.recent.insert(hash, examined);
    }

    /// Whether the address still has credit. If so, it pays.
    fn charge(&mut self, from: IpAddr, cost: Duration) -> bool {
        let (now, payer) = (Instant::now(), Some(source_network(from)));
        let is_known = self.paid_until.contains_key(&payer);
        if !is_known && self.paid_until.len() >= PAYERS_MAX {
            self.paid_until.retain(|_, until| *until > now);
        }
        let payer = payer.filter(|_| is_known || self.paid_until.len() < PAYERS_MAX);
        let until = self.paid_until.entry(payer).or_insert(now);
        let has_credit = *until < now + CREDIT;
        if has_credit {
            *until = now.max(*until) + cost;
        }
        has_credit
    }
}

/// An address gets 500 checks a second, or four of forged credentials, after a burst of two
/// seconds' worth. A check takes about 0.2 ms.
const CHECK_COST: Duration = Duration::from_millis(2);
const FORGERY_COST: Duration = Duration::from_millis(250);
const CREDIT: Duration = Duration::from_secs(2);
/// Addresses with a debt. Further ones share one account.
const PAYERS_MAX: usize = 256;
/// Credentials of about 600 bytes each. Beyond this, those that were unused for longest are
/// forgotten.
const REMEMBERED_MAX: usize = 4096;
const NOTICES_WAITING_MAX: usize = 64;
