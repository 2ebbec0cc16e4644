//! An index of the members by identity and by address, with the secret that this process shares
//! with each. It has one entry for each listed member, so the limit of the core's table bounds it
//! too.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use tidings_proto::membership::facts::Facts;
use tidings_proto::trust::certificate::NodeCertificate;
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{PublicKey, Trust};
use tidings_proto::{NodeId, View};
use zeroize::Zeroizing;

use super::gate::Gate;

pub(crate) struct Peers {
    pub(super) gate: Arc<Gate>,
    pub(super) requires: bool,
    verifier: Arc<Verifier>,
    /// The certificate of this node.
    own: Arc<NodeCertificate>,
    /// The member in each slot of the core's table, when the table had the index `member_index`.
    slots: Vec<Option<NodeId>>,
    member_index: u64,
    by_id: HashMap<NodeId, Peer>,
    /// Any member can claim any address. The earliest claim comes first.
    claims: HashMap<SocketAddr, Vec<NodeId>>,
}

struct Peer {
    facts: Arc<Facts>,
    slot: usize,
    is_live: bool,
    /// Whether it had no flaw when the present verifier first looked at it.
    is_sound: Option<bool>,
    /// It is agreed at the first use. The inner `None` stands for a key that gives no secret.
    pair: Option<Option<Pair>>,
}

/// What this process shares with another one.
pub(super) struct Pair {
    /// It depends on both keys and both names, so a member gains nothing by copying the key of
    /// another.
    pub(super) secret: Zeroizing<[u8; 32]>,
    /// Distinguishes the two directions.
    pub(super) is_first: bool,
    /// Under which its packet numbers are kept.
    pub(super) window: NodeId,
}

/// The changes that concern open streams.
#[derive(Default)]
pub(crate) struct Changes {
    /// The mode, the authorities or the revocations are others.
    pub(crate) rules: bool,
    /// The certificate of this node has other roles.
    pub(crate) own_roles: bool,
    /// The new certificates of members whose roles have changed.
    pub(crate) roles: Vec<Arc<NodeCertificate>>,
}

impl Peers {
    pub(crate) fn new(gate: Arc<Gate>, trust: &Trust, verifier: &Arc<Verifier>) -> Peers {
        let (slots, by_id, claims) = Default::default();
        let (requires, verifier, own) =
            (trust.requires, verifier.clone(), trust.certificate.clone());
        Peers { gate, requires, verifier, own, slots, member_index: 0, by_id, claims }
    }

    /// Forgets all members, because the core was replaced.
    pub(crate) fn restart(&mut self) {
        (self.slots, self.member_index, self.by_id, self.claims) = Default::default();
    }

    /// Copies what has changed in the core. Usually that is nothing, which takes four comparisons.
    pub(crate) fn follow(&mut self, view: &View<'_>, me: NodeId, wall_ms: u64) -> Changes {
        let mut changes = Changes::default();
        let Some((trust, verifier)) = view.trust().zip(view.verifier()) else { return changes };
        changes.rules = !Arc::ptr_eq(verifier, &self.verifier) || trust.requires != self.requires;
        if changes.rules || !Arc::ptr_eq(&trust.certificate, &self.own) {
            changes.own_roles = trust.certificate.grant.roles != self.own.grant.roles;
            (self.requires, self.verifier) = (trust.requires, verifier.clone());
            self.own = trust.certificate.clone();
            self.by_id.values_mut().for_each(|peer| peer.is_sound = None);
            self.gate.follow(trust, verifier);
        }
        if view.member_index() == self.member_index {
            return changes;
        }
        for (slot, member) in view.members_since(self.member_index) {
            let facts = member.filter(|it| it.id != me).and_then(|it| view.facts(it.id));
            let is_live = facts.as_ref().is_some_and(|facts| view.is_live(facts.id));
            changes.roles.extend(self.set(slot as usize, facts.map(|it| (it, is_live)), wall_ms));
        }
        self.member_index = view.member_index();
        changes
    }

    /// Fills a slot with a member and whether it is live. Returns its certificate if that is valid,
    /// and has other roles than the last one.
    pub(crate) fn set(
        &mut self,
        slot: usize,
        member: Option<(Arc<Facts>, bool)>,
        wall_ms: u64,
    ) -> Option<Arc<NodeCertificate>> {
        self.assign(slot, member.as_ref().map(|(facts, _)| facts.id));
        member.and_then(|(facts, is_live)| self.update(slot, facts, is_live, wall_ms))
    }

    /// What this process shares with a member whose datagrams count now.
    pub(super) fn pair(&mut self, id: NodeId, wall_ms: u64) -> Option<&Pair> {
        let peer = self.by_id.get_mut(&id)?;
        if !peer.has_key(self.requires, &self.verifier, wall_ms) {
            return None;
        }
        let agree = || Pair::agree(&self.gate, self.own.name(), &peer.facts);
        peer.pair.get_or_insert_with(agree).as_ref()
    }

    /// The same, but only if it was needed before.
    pub(super) fn known_pair(&self, id: NodeId) -> Option<&Pair> {
        self.by_id.get(&id)?.pair.as_ref()?.as_ref()
    }

    /// Lists the members that get a copy of a datagram to this address: the newest identity of each
    /// name, live ones first. Returns whether that serves the live member there, if there is one.
    pub(super) fn claimants(
        &mut self,
        to: SocketAddr,
        wall_ms: u64,
        out: &mut Vec<NodeId>,
    ) -> bool {
        out.clear();
        let Some(claims) = self.claims.get(&canonical(to)) else { return false };
        let (mut with_key, mut without_key) = (false, false);
        for is_live in [true, false] {
            for id in claims {
                let peer = self.by_id.get_mut(id).filter(|peer| peer.is_live == is_live);
                let Some(peer) = peer else { continue };
                if !peer.has_key(self.requires, &self.verifier, wall_ms) {
                    without_key |= is_live && !self.requires;
                    continue;
                }
                with_key |= is_live;
                let (peer, has_room) = (&self.by_id[id], out.len() < CLAIMANTS_MAX);
                match out.iter_mut().find(|it| self.by_id[*it].facts.name == peer.facts.name) {
                    Some(chosen) if peer.succeeds(&self.by_id[chosen]) => *chosen = *id,
                    None if has_room => out.push(*id),
                    _ => {}
                }
            }
        }
        with_key && !without_key
    }

    /// Gives a slot to a member. The one that had it is forgotten, unless it has moved to another.
    fn assign(&mut self, slot: usize, new: Option<NodeId>) {
        self.slots.resize(self.slots.len().max(slot + 1), None);
        let old = std::mem::replace(&mut self.slots[slot], new).filter(|old| Some(*old) != new);
        let old = old.filter(|old| self.by_id.get(old).is_some_and(|peer| peer.slot == slot));
        if let Some(gone) = old.and_then(|old| self.by_id.remove(&old)) {
            self.withdraw_claim(&gone.facts);
        }
    }

    fn update(
        &mut self,
        slot: usize,
        facts: Arc<Facts>,
        is_live: bool,
        wall_ms: u64,
    ) -> Option<Arc<NodeCertificate>> {
        let (old, mut peer) = (
            self.by_id.remove(&facts.id),
            Peer { facts, slot, is_live, is_sound: None, pair: None },
        );
        let facts = peer.facts.clone();
        if old.as_ref().is_none_or(|old| old.facts.addr != facts.addr) {
            old.iter().for_each(|old| self.withdraw_claim(&old.facts));
            self.claims.entry(canonical(facts.addr)).or_default().push(facts.id);
        }
        let proofs = old.as_ref().and_then(|old| old.facts.proof.clone()).zip(facts.proof.as_ref());
        let is_same = proofs.as_ref().is_some_and(|(old, new)| old.exchange == new.exchange);
        peer.pair =
            old.filter(|old| is_same && old.facts.name == facts.name).and_then(|it| it.pair);
        self.by_id.insert(facts.id, peer);
        let (old, new) = proofs?;
        let has_changed = old.certificate.grant.roles != new.certificate.grant.roles;
        (has_changed && facts.flaw(&self.verifier, wall_ms).is_none())
            .then(|| new.certificate.clone())
    }

    fn withdraw_claim(&mut self, facts: &Facts) {
        let addr = canonical(facts.addr);
        let Some(claims) = self.claims.get_mut(&addr) else { return };
        claims.retain(|id| *id != facts.id);
        if claims.is_empty() {
            self.claims.remove(&addr);
        }
    }
}

impl Peer {
    /// Under `warn` any proof gives a key, because the peer encrypts with it whatever its flaws.
    fn has_key(&mut self, requires: bool, verifier: &Verifier, wall_ms: u64) -> bool {
        let Some(proof) = &self.facts.proof else { return false };
        !requires
            || wall_ms < proof.certificate.grant.expires_ms
                && *self
                    .is_sound
                    .get_or_insert_with(|| self.facts.flaw(verifier, wall_ms).is_none())
    }

    fn succeeds(&self, other: &Peer) -> bool {
        self.is_live == other.is_live && self.facts.succeeds(&other.facts)
    }
}

impl Pair {
    fn agree(gate: &Gate, name: &str, peer: &Facts) -> Option<Pair> {
        let exchange = peer.proof.as_ref()?.exchange;
        let (own, other) = ((gate.exchange.public(), name), (exchange, &*peer.name));
        let mut hasher = blake3::Hasher::new_derive_key("tidings 2026 pair secret");
        hasher.update(&*gate.exchange.agree(&exchange)?);
        for (key, name) in [own.min(other), own.max(other)] {
            hasher.update(&key).update(blake3::hash(name.as_bytes()).as_bytes());
        }
        let secret = Zeroizing::new(*hasher.finalize().as_bytes());
        Some(Pair { secret, is_first: own < other, window: window_of(peer.id, &exchange) })
    }
}

/// Packet numbers are kept for each identity and key. So a forged record, which `warn` accepts,
/// cannot use up the numbers of the real process.
pub(super) fn window_of(id: NodeId, exchange: &PublicKey) -> NodeId {
    let hash = blake3::keyed_hash(exchange, &id.0);
    NodeId(*hash.as_bytes().first_chunk().expect("32 bytes hold 16"))
}

fn canonical(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), addr.port())
}

/// Names that get a copy of one datagram. Later claims to the address get none while the earlier
/// ones are live.
const CLAIMANTS_MAX: usize = 4;
