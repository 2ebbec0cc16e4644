//! Checks replicated state against signed roots. An authority signs the root of the state from time
//! to time. A replica's state is valid if it consists of a signed root and of writes that were made
//! after it.
//!
//! A root identifies the writes that it includes by a version vector, not by a time. A write that
//! reaches the authority after the root was signed therefore counts as later than the root, and lag
//! never causes a rejection: a replica bases its [`Claim`] on the newest root whose writes it has
//! applied, however old. A state is rejected only if it cannot be derived from a signed root and
//! later writes.
//!
//! Signatures are opaque: [`Roots::offer`] returns a [`SignatureCheck`], and the caller reports its
//! result with [`Roots::verified`]. This crate does not authenticate the writer of an entry.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::anti_entropy::merkle::{Hash, HashRange, MerkleTree};
use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::limits::{KEYSPACE_BYTES_MAX, VECTOR_ORIGINS_MAX};
use tidings_proto::wire::codec::{
    DecodeError, Decoded, Reader, put_bytes, put_dot, put_id, put_u64, put_varint,
};

/// The maximum number of changed keys in a claim. A replica with more waits for a newer root.
pub const CLAIM_CHANGES_MAX: usize = 100_000;
/// The maximum number of verified roots per scope. The oldest is evicted, and verified again if a
/// claim needs it.
pub const ROOTS_KEPT_MAX: usize = 16;
/// The maximum number of pending signature checks. Further roots are refused as busy.
pub const ROOTS_ASKED_MAX: usize = 64;
/// The maximum size of a signature.
pub const SIGNATURE_BYTES_MAX: usize = 128;

/// The data that a root covers: a keyspace, or a range of its elements.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scope {
    pub keyspace: Arc<str>,
    pub span: HashRange,
}

/// What an authority signs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Root {
    pub scope: Scope,
    /// Rises by one with each root of a scope.
    pub epoch: u64,
    pub hash: Hash,
    /// The number of elements in the tree.
    pub count: u64,
    /// When it was made.
    pub stamp: Hlc,
    pub authority: NodeId,
    /// The version vector of the included and superseded writes, sorted by node id.
    pub seen: Vec<(NodeId, u64)>,
}

impl Root {
    pub fn covers(&self, dot: Dot) -> bool {
        let at = self.seen.binary_search_by_key(&dot.origin, |&(origin, _)| origin);
        at.is_ok_and(|at| dot.seq <= self.seen[at].1)
    }

    /// The bytes to sign. A unique prefix separates them from other signed messages.
    pub fn statement(&self) -> Vec<u8> {
        let mut out = b"tidings committed root 1\0".to_vec();
        self.put(&mut out);
        out
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.scope.keyspace.as_bytes());
        self.scope.span.put(out);
        put_varint(out, self.epoch);
        out.extend_from_slice(&self.hash);
        put_varint(out, self.count);
        put_u64(out, self.stamp.0);
        put_id(out, self.authority);
        put_varint(out, self.seen.len() as u64);
        for &(origin, upto) in &self.seen {
            put_id(out, origin);
            put_varint(out, upto);
        }
    }

    fn read(r: &mut Reader<'_>) -> Decoded<Root> {
        let keyspace = r.text(KEYSPACE_BYTES_MAX, "keyspace")?.into();
        let scope = Scope { keyspace, span: HashRange::read(r)? };
        let epoch = r.seq("epoch")?;
        let hash = r.take(16, "root")?.try_into().expect("16 bytes were taken");
        let count = r.varint("count")?;
        let (stamp, authority) = (r.hlc("stamp")?, r.id("authority")?);
        let n = r.count(VECTOR_ORIGINS_MAX, 17, "vector")?;
        let seen: Vec<_> =
            (0..n).map(|_| Ok((r.id("vector")?, r.seq("vector")?))).collect::<Decoded<_>>()?;
        if !seen.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(DecodeError::Invalid("vector"));
        }
        Ok(Root { scope, epoch, hash, count, stamp, authority, seen })
    }
}

/// A root with its signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    pub root: Root,
    pub signature: Vec<u8>,
}

impl Signed {
    pub fn put(&self, out: &mut Vec<u8>) {
        self.root.put(out);
        put_bytes(out, &self.signature);
    }

    pub fn read(r: &mut Reader<'_>) -> Decoded<Signed> {
        let root = Root::read(r)?;
        Ok(Signed { root, signature: r.bytes(SIGNATURE_BYTES_MAX, "signature")?.to_vec() })
    }
}

/// The tree element for a key and its value. It depends on both, so that a write to one key cannot
/// hide the removal of another.
pub fn element(key: u128, value_hash: u128) -> u128 {
    let mut bytes = [0; 32];
    bytes[..16].copy_from_slice(&key.to_le_bytes());
    bytes[16..].copy_from_slice(&value_hash.to_le_bytes());
    let hash = blake3::keyed_hash(b"tidings committed element, v. 01", &bytes);
    u128::from_le_bytes(hash.as_bytes()[..16].try_into().expect("32 bytes hold 16"))
}

/// A key that was written after a root, with the hashes of its old and new values. `None` means
/// absent or deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// Hash of keyspace and key.
    pub key: u128,
    pub old: Option<u128>,
    pub new: Option<u128>,
    /// The winning write.
    pub dot: Dot,
}

/// A replica's claim that its state equals a signed root plus these changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub base: Signed,
    pub changes: Vec<Change>,
}

impl Claim {
    pub fn put(&self, out: &mut Vec<u8>) {
        self.base.put(out);
        put_varint(out, self.changes.len() as u64);
        for change in &self.changes {
            out.push(u8::from(change.old.is_some()) | u8::from(change.new.is_some()) << 1);
            for hash in [Some(change.key), change.old, change.new].into_iter().flatten() {
                out.extend_from_slice(&hash.to_le_bytes());
            }
            put_dot(out, change.dot);
        }
    }

    pub fn read(r: &mut Reader<'_>) -> Decoded<Claim> {
        let base = Signed::read(r)?;
        let n = r.count(CLAIM_CHANGES_MAX, 34, "changes")?;
        let mut changes = Vec::with_capacity(n);
        for _ in 0..n {
            let flags = r.u8("change")?;
            if flags > 3 {
                return Err(DecodeError::Invalid("change"));
            }
            let key = r.u128("change")?;
            let old = if flags & 1 != 0 { Some(r.u128("change")?) } else { None };
            let new = if flags & 2 != 0 { Some(r.u128("change")?) } else { None };
            changes.push(Change { key, old, new, dot: r.dot("change")? });
        }
        Ok(Claim { base, changes })
    }
}

/// A signature that the caller must verify.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignatureCheck {
    pub id: u64,
    pub authority: NodeId,
    pub statement: Vec<u8>,
    pub signature: Vec<u8>,
}

/// The result of [`Roots::offer`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OfferOutcome {
    Known,
    Ask(SignatureCheck),
    Refused(Refused),
}

/// Why a root was refused. The caller should report it with the peer that sent the root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The signer is not a known authority.
    Stranger,
    /// Its timestamp is in the future.
    Future,
    Signature,
    /// The authority has signed a different root for the same epoch.
    Equivocation,
    /// Too many signature checks are pending. The root can be offered again later.
    Busy,
}

/// The result of validating a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The state is a signed root plus later writes. `lag` counts the newer roots known here.
    Holds { epoch: u64, lag: usize },
    /// The base root is not verified yet. Offer it, then validate again.
    Unverified,
    /// The state matches no signed root. Reject it and report the peer.
    Forged(Forgery),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forgery {
    /// Not the root that was signed for the epoch.
    Base,
    /// A change names a write that the root already covers.
    OldWrite,
    /// A key is changed twice.
    Repeated,
    /// Undoing the changes does not reproduce the root.
    State,
}

impl fmt::Display for Forgery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Forgery::Base => "the root is not the one that was signed for its epoch",
            Forgery::OldWrite => "a write that the root has seen is claimed to be after it",
            Forgery::Repeated => "a key is changed twice",
            Forgery::State => "the state is not the signed one with its later writes",
        })
    }
}

/// Whether the authority still publishes roots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// There is no root yet, so every state is accepted.
    None,
    Fresh {
        epoch: u64,
    },
    /// The newest root is older than the window: the authority is down or cut off. States are
    /// still validated against it, the proofs grow, and an alarm is raised.
    Degraded {
        epoch: u64,
        age: Duration,
    },
}

/// The roots that a node has verified.
#[derive(Debug)]
pub struct Roots {
    authorities: BTreeSet<NodeId>,
    /// How old the newest root of a scope may be, and how far ahead of the clock.
    window: Duration,
    known: BTreeMap<Scope, BTreeMap<u64, Root>>,
    pending: BTreeMap<u64, Root>,
    next_check_id: u64,
    alarmed: BTreeSet<Scope>,
}

impl Roots {
    pub fn new(authorities: impl IntoIterator<Item = NodeId>, window: Duration) -> Roots {
        Roots {
            authorities: authorities.into_iter().collect(),
            window,
            known: BTreeMap::new(),
            pending: BTreeMap::new(),
            next_check_id: 0,
            alarmed: BTreeSet::new(),
        }
    }

    /// Receives a root from any peer. It takes effect once its signature is verified.
    pub fn offer(&mut self, signed: &Signed, wall_ms: u64) -> OfferOutcome {
        let root = &signed.root;
        if !self.authorities.contains(&root.authority) {
            return OfferOutcome::Refused(Refused::Stranger);
        }
        if self.signed_for(root) == Some(root) {
            return OfferOutcome::Known;
        }
        if root.stamp.wall_ms() > wall_ms + self.window.as_millis() as u64 {
            return OfferOutcome::Refused(Refused::Future);
        }
        if self.pending.len() >= ROOTS_ASKED_MAX {
            return OfferOutcome::Refused(Refused::Busy);
        }
        self.next_check_id += 1;
        self.pending.insert(self.next_check_id, root.clone());
        OfferOutcome::Ask(SignatureCheck {
            id: self.next_check_id,
            authority: root.authority,
            statement: root.statement(),
            signature: signed.signature.clone(),
        })
    }

    /// Reports the result of a signature check. Unknown ids are ignored.
    pub fn verified(&mut self, id: u64, ok: bool) -> Result<(), Refused> {
        let Some(root) = self.pending.remove(&id) else { return Ok(()) };
        if !ok {
            return Err(Refused::Signature);
        }
        if self.signed_for(&root).is_some_and(|known| *known != root) {
            return Err(Refused::Equivocation);
        }
        let epochs = self.known.entry(root.scope.clone()).or_default();
        let epoch = root.epoch;
        epochs.insert(epoch, root);
        if epochs.len() > ROOTS_KEPT_MAX {
            // Keep the root that was just verified, because a claim is based on it.
            let oldest = epochs.keys().copied().find(|&e| e != epoch).expect("more than one");
            epochs.remove(&oldest);
        }
        Ok(())
    }

    fn signed_for(&self, root: &Root) -> Option<&Root> {
        self.known.get(&root.scope)?.get(&root.epoch)
    }

    pub fn newest(&self, scope: &Scope) -> Option<&Root> {
        self.known.get(scope)?.values().next_back()
    }

    /// Validates a peer's state, given as a tree of its [`element`]s, and leaves the tree
    /// unchanged.
    /// Costs O(changes * log n).
    pub fn validate(&self, claim: &Claim, state: &mut MerkleTree) -> Verdict {
        let base = &claim.base.root;
        let Some(epochs) = self.known.get(&base.scope) else { return Verdict::Unverified };
        match epochs.get(&base.epoch) {
            None => return Verdict::Unverified,
            Some(signed) if signed != base => return Verdict::Forged(Forgery::Base),
            Some(_) => {}
        }
        let mut keys = BTreeSet::new();
        for change in &claim.changes {
            if base.covers(change.dot) {
                return Verdict::Forged(Forgery::OldWrite);
            }
            if !keys.insert(change.key) {
                return Verdict::Forged(Forgery::Repeated);
            }
        }
        if !matches_root(state, base, &claim.changes) {
            return Verdict::Forged(Forgery::State);
        }
        Verdict::Holds { epoch: base.epoch, lag: epochs.range(base.epoch + 1..).count() }
    }

    /// Whether to accept an entry from a peer with a valid claim on an older root. An entry that
    /// the newest root covers can only win against that root's value if it is forged. This is only
    /// detectable if `own_holds`: this node's state was validated against the newest root.
    pub fn admits(&self, scope: &Scope, dot: Dot, wins: bool, own_holds: bool) -> bool {
        let seen = self.newest(scope).is_some_and(|root| root.covers(dot));
        !(seen && wins && own_holds)
    }

    pub fn freshness(&self, scope: &Scope, wall_ms: u64) -> Freshness {
        let Some(root) = self.newest(scope) else { return Freshness::None };
        let age = Duration::from_millis(wall_ms.saturating_sub(root.stamp.wall_ms()));
        match age > self.window {
            false => Freshness::Fresh { epoch: root.epoch },
            true => Freshness::Degraded { epoch: root.epoch, age },
        }
    }

    /// Returns the scopes whose roots became overdue since the last call, so each raises one alarm.
    pub fn overdue(&mut self, wall_ms: u64) -> Vec<Scope> {
        let silent =
            |scope: &&Scope| matches!(self.freshness(scope, wall_ms), Freshness::Degraded { .. });
        let silent: BTreeSet<Scope> = self.known.keys().filter(silent).cloned().collect();
        let new = silent.difference(&self.alarmed).cloned().collect();
        self.alarmed = silent;
        new
    }
}

/// Whether undoing the changes reproduces the root.
fn matches_root(state: &mut MerkleTree, base: &Root, changes: &[Change]) -> bool {
    let elements = |change: &Change| {
        [change.new, change.old]
            .map(|value_hash| value_hash.map(|value_hash| element(change.key, value_hash)))
    };
    let mut undone = Vec::new();
    let mut fits = true;
    for [new, old] in changes.iter().map(elements) {
        let taken = new.map(|new| (new, state.remove(new)));
        let added = old.map(|old| (old, state.insert(old, 0)));
        fits &= taken.is_none_or(|(_, slot)| slot.is_some());
        fits &= added.is_none_or(|(_, slot)| slot.is_none());
        undone.push((taken, added));
        if !fits {
            break;
        }
    }
    let node = state.node(base.scope.span);
    fits &= node.hash == base.hash && u64::from(node.count) == base.count;
    for (taken, added) in undone.into_iter().rev() {
        if let Some((old, before)) = added {
            restore(state, old, before);
        }
        if let Some((new, before)) = taken {
            restore(state, new, before);
        }
    }
    fits
}

fn restore(state: &mut MerkleTree, element: u128, slot: Option<u32>) {
    match slot {
        Some(slot) => state.insert(element, slot),
        None => state.remove(element),
    };
}

/// One write to a key as a replica has seen it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    /// The higher timestamp wins. The dot breaks ties.
    pub stamp: Hlc,
    pub dot: Dot,
    /// `None`: deleted.
    pub value_hash: Option<u128>,
}

/// Returns the winning version. The base version can win against a write that arrived late.
fn winning_version(base: Option<Version>, since: &[Version]) -> Option<Version> {
    base.iter().chain(since).copied().max_by_key(|v| (v.stamp, v.dot))
}

/// Tracks what a replica needs for its claims: each key written since the base root, with its
/// version in that root and all later ones.
#[derive(Clone, Debug)]
pub struct Ledger {
    base: Signed,
    since: BTreeMap<u128, (Option<Version>, Vec<Version>)>,
}

impl Ledger {
    /// Starts from a root that this replica's state was found to equal.
    pub fn new(base: Signed) -> Ledger {
        Ledger { base, since: BTreeMap::new() }
    }

    pub fn base(&self) -> &Signed {
        &self.base
    }

    /// Records a newly applied write, whether it won or lost. `before` is the previous winner.
    pub fn wrote(&mut self, key: u128, before: Option<Version>, version: Version) {
        let (_, versions) = self.since.entry(key).or_insert((before, Vec::new()));
        versions.push(version);
    }

    pub fn claim(&self) -> Claim {
        let changes = self.since.iter().map(|(&key, (base, versions))| {
            let now = winning_version(*base, versions).expect("a key was written");
            Change { key, old: base.and_then(|v| v.value_hash), new: now.value_hash, dot: now.dot }
        });
        // Skip keys that were created and deleted again, or whose writes lost to the base.
        let changes = changes.filter(|change| change.old != change.new).collect();
        Claim { base: self.base.clone(), changes }
    }

    /// Moves the base to a newer verified root if this replica has applied all of its writes.
    /// `state` is the replica's tree, and `upto` returns its version vector's entry for a writer.
    ///
    /// Equal states are not enough. The replica may not have heard of a key that is deleted in the
    /// root. A delayed write from before the delete would then win here and invalidate the claim.
    pub fn rebase(
        &mut self,
        newer: &Signed,
        state: &mut MerkleTree,
        upto: impl Fn(NodeId) -> u64,
    ) -> bool {
        let root = &newer.root;
        if root.scope != self.base.root.scope || root.epoch <= self.base.root.epoch {
            return false;
        }
        if root.seen.iter().any(|&(origin, seq)| upto(origin) < seq) {
            return false;
        }
        let mut next = Ledger::new(newer.clone());
        for (&key, (base, versions)) in &self.since {
            let (seen, after): (Vec<Version>, _) =
                versions.iter().copied().partition(|v| root.covers(v.dot));
            if !after.is_empty() {
                next.since.insert(key, (winning_version(*base, &seen), after));
            }
        }
        let fits = matches_root(state, root, &next.claim().changes);
        if fits {
            *self = next;
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use tidings_proto::base::rng::Rng;

    const WINDOW: Duration = Duration::from_secs(60);
    const AUTHORITY: NodeId = NodeId::from_u128(1000);

    /// A fake signature: a hash with a secret.
    fn sign(root: Root, secret: u8) -> Signed {
        let signature = blake3::keyed_hash(&[secret; 32], &root.statement()).as_bytes().to_vec();
        Signed { root, signature }
    }

    fn answer(roots: &mut Roots, check: &SignatureCheck) -> Result<(), Refused> {
        let real = blake3::keyed_hash(&[7; 32], &check.statement);
        roots.verified(check.id, check.signature == real.as_bytes())
    }

    fn take(roots: &mut Roots, signed: &Signed) {
        match roots.offer(signed, signed.root.stamp.wall_ms()) {
            OfferOutcome::Ask(check) => answer(roots, &check).expect("a real signature"),
            known => assert_eq!(known, OfferOutcome::Known),
        }
    }

    fn scope() -> Scope {
        Scope { keyspace: "config".into(), span: HashRange::ALL }
    }

    #[derive(Clone, Copy, Debug)]
    struct Write {
        key: u128,
        version: Version,
    }

    fn write(origin: u128, seq: u64, key: u128, value_hash: Option<u128>, wall_ms: u64) -> Write {
        let dot = Dot { origin: NodeId::from_u128(origin), seq };
        Write { key, version: Version { stamp: Hlc::new(wall_ms, 0), dot, value_hash } }
    }

    /// A replica that applies writes in any order, last writer wins.
    struct Replica {
        winning_version: BTreeMap<u128, Version>,
        seen: BTreeSet<(NodeId, u64)>,
        tree: MerkleTree,
        ledger: Ledger,
        roots: Roots,
    }

    impl Replica {
        fn new(first: &Signed) -> Replica {
            let mut roots = Roots::new([AUTHORITY], WINDOW);
            take(&mut roots, first);
            Replica {
                winning_version: BTreeMap::new(),
                seen: BTreeSet::new(),
                tree: MerkleTree::new(),
                ledger: Ledger::new(first.clone()),
                roots,
            }
        }

        fn apply(&mut self, Write { key, version }: Write) {
            if !self.seen.insert((version.dot.origin, version.dot.seq)) {
                return;
            }
            let before = self.winning_version.get(&key).copied();
            self.ledger.wrote(key, before, version);
            if before.is_none_or(|b| (version.stamp, version.dot) > (b.stamp, b.dot)) {
                if let Some(old) = before.and_then(|b| b.value_hash) {
                    self.tree.remove(element(key, old));
                }
                if let Some(new) = version.value_hash {
                    self.tree.insert(element(key, new), 1);
                }
                self.winning_version.insert(key, version);
            }
        }

        /// Receives a root. Returns whether it became the new base.
        fn hear(&mut self, signed: &Signed) -> bool {
            take(&mut self.roots, signed);
            let vector: BTreeMap<NodeId, u64> = self.vector().into_iter().collect();
            let upto = |origin| vector.get(&origin).copied().unwrap_or(0);
            self.ledger.rebase(signed, &mut self.tree, upto)
        }

        /// The version vector, without writes beyond a gap.
        fn vector(&self) -> Vec<(NodeId, u64)> {
            let origins: BTreeSet<NodeId> = self.seen.iter().map(|&(origin, _)| origin).collect();
            let upto = |origin| (1..).find(|&seq| !self.seen.contains(&(origin, seq))).unwrap() - 1;
            origins.into_iter().map(|origin| (origin, upto(origin))).collect()
        }

        /// A root of what the vector covers: an authority waits for holes to close before it signs.
        fn commit(&mut self, epoch: u64, wall_ms: u64) -> Option<Signed> {
            let seen = self.vector();
            let contiguous = seen.iter().map(|&(_, upto)| upto as usize).sum::<usize>();
            (contiguous == self.seen.len()).then(|| {
                let hash = self.tree.root();
                let (count, stamp) = (self.tree.len() as u64, Hlc::new(wall_ms, 0));
                let scope = scope();
                sign(Root { scope, epoch, hash, count, stamp, authority: AUTHORITY, seen }, 7)
            })
        }
    }

    fn first() -> Signed {
        let root = Root {
            scope: scope(),
            epoch: 0,
            hash: MerkleTree::new().root(),
            count: 0,
            stamp: Hlc::new(1, 0),
            authority: AUTHORITY,
            seen: Vec::new(),
        };
        sign(root, 7)
    }

    /// Four replicas, the first of which is the authority; writes arrive late, twice and out of order.
    struct Cluster {
        replicas: Vec<Replica>,
        writes: Vec<Write>,
        signed: Vec<Signed>,
        rng: Rng,
    }

    impl Cluster {
        fn run(seed: u64, steps: usize) -> Cluster {
            let replicas = (0..4).map(|_| Replica::new(&first())).collect();
            let (writes, signed) = (Vec::new(), vec![first()]);
            let mut cluster = Cluster { replicas, writes, signed, rng: Rng::from_u64(seed) };
            for step in 0..steps as u64 {
                cluster.step(step + 1);
            }
            cluster
        }

        fn step(&mut self, wall_ms: u64) {
            let at = self.rng.index(self.replicas.len());
            match self.rng.below(10) {
                0..3 => {
                    let origin = NodeId::from_u128(at as u128 + 1);
                    let own = |w: &&Write| w.version.dot.origin == origin;
                    let seq = self.writes.iter().filter(own).count() as u64;
                    let value_hash = self.rng.chance(0.8).then(|| self.rng.u64().into());
                    let (key, stamp) = (self.rng.below(12).into(), Hlc::new(wall_ms, at as u16));
                    let dot = Dot { origin, seq: seq + 1 };
                    let write = Write { key, version: Version { stamp, dot, value_hash } };
                    self.writes.push(write);
                    self.replicas[at].apply(write);
                }
                3..8 if !self.writes.is_empty() => {
                    for _ in 0..5 {
                        let write = self.writes[self.rng.index(self.writes.len())];
                        self.replicas[at].apply(write);
                    }
                }
                8 => {
                    let epoch = self.signed.len() as u64;
                    self.signed.extend(self.replicas[0].commit(epoch, wall_ms));
                }
                _ => {
                    // Roots spread late too, and not to all.
                    let signed = self.signed[self.rng.index(self.signed.len())].clone();
                    self.replicas[at].hear(&signed);
                }
            }
        }
    }

    fn judged(validate: &mut Roots, claim: &Claim, tree: &mut MerkleTree) -> Verdict {
        let before = tree.root();
        let mut verdict = validate.validate(claim, tree);
        if verdict == Verdict::Unverified
            && let OfferOutcome::Ask(check) = validate.offer(&claim.base, u64::MAX / 2)
            && answer(validate, &check).is_ok()
        {
            verdict = validate.validate(claim, tree);
        }
        assert_eq!(tree.root(), before, "the tree is left as it was");
        verdict
    }

    /// Tampers with a state or its claim. `None`: nothing there to tamper with.
    fn forge(kind: u64, claim: &mut Claim, tree: &mut MerkleTree, rng: &mut Rng) -> Option<()> {
        let some = tree.range(HashRange::ALL).map(|(e, _)| e).next();
        let change = if claim.changes.is_empty() { 0 } else { rng.index(claim.changes.len()) };
        match kind {
            0 => {
                tree.insert(element(77, 5), 0);
            }
            1 => {
                tree.remove(some?);
            }
            2 => {
                tree.remove(some?);
                tree.insert(element(77, 5), 0);
            }
            3 => {
                claim.changes.get(change)?;
                claim.changes.remove(change);
            }
            4 => claim.changes.get_mut(change)?.old = Some(rng.u64().into()),
            5 => claim.changes.get_mut(change)?.new = Some(rng.u64().into()),
            6 => claim.changes.push(*claim.changes.get(change)?),
            7 => {
                let &(origin, seq) = claim.base.root.seen.first()?;
                tree.insert(element(78, 6), 0);
                let dot = Dot { origin, seq };
                claim.changes.push(Change { key: 78, old: None, new: Some(6), dot });
            }
            8 => {
                // Removes an element and claims a write to another key instead.
                let dot = Dot { origin: NodeId::from_u128(9), seq: 1 };
                tree.remove(some?);
                tree.insert(element(79, 6), 0);
                claim.changes.push(Change { key: 79, old: Some(6), new: Some(6), dot });
            }
            9 => claim.base.root.hash[0] ^= 1,
            10 => claim.base.root.count += 1,
            11 => {
                claim.base.root.epoch += 100;
                claim.base = sign(claim.base.root.clone(), 8); // another's key
            }
            _ => claim.base.root.authority = NodeId::from_u128(66),
        }
        Some(())
    }

    const FORGERIES: u64 = 13;

    /// Every replica accepts an honest state, however far it lags, and rejects a forged one.
    fn judge_all(mut cluster: Cluster) {
        let rng = &mut cluster.rng;
        for at in 0..cluster.replicas.len() {
            let claim = cluster.replicas[at].ledger.claim();
            let mut tree = std::mem::take(&mut cluster.replicas[at].tree);
            for other in &mut cluster.replicas {
                let verdict = judged(&mut other.roots, &claim, &mut tree);
                let Verdict::Holds { epoch, .. } = verdict else { panic!("{verdict:?} {claim:?}") };
                assert_eq!(epoch, claim.base.root.epoch);
            }
            for kind in 0..FORGERIES {
                let (mut forged, mut state) = (claim.clone(), MerkleTree::new());
                for (element, slot) in tree.range(HashRange::ALL) {
                    state.insert(element, slot);
                }
                if forge(kind, &mut forged, &mut state, rng).is_none() {
                    continue;
                }
                let roots = &mut cluster.replicas[0].roots;
                let verdict = judged(roots, &forged, &mut state);
                assert!(!matches!(verdict, Verdict::Holds { .. }), "{kind} {forged:?}");
            }
            cluster.replicas[at].tree = tree;
        }
    }

    /// The same cases on each run; `PROPTEST_CASES` asks for more.
    fn fixed() -> ProptestConfig {
        let config = ProptestConfig::default();
        let cases = config.cases.max(1000);
        ProptestConfig { cases, rng_seed: RngSeed::Fixed(5), failure_persistence: None, ..config }
    }

    proptest! {
        #![proptest_config(fixed())]

        #[test]
        fn lagging_replicas_are_accepted_and_forgeries_are_rejected(seed: u64, steps in 1usize..250) {
            judge_all(Cluster::run(seed, steps));
        }

        #[test]
        fn claims_round_trip(seed: u64) {
            let cluster = Cluster::run(seed, 100);
            for replica in &cluster.replicas {
                let (claim, mut out) = (replica.ledger.claim(), Vec::new());
                claim.put(&mut out);
                let mut r = Reader::new(&out);
                prop_assert_eq!(Claim::read(&mut r), Ok(claim));
                prop_assert!(r.is_empty());
            }
        }

        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>) {
            let _ = Claim::read(&mut Reader::new(&bytes));
        }
    }

    /// Inputs for which honest replicas were once rejected. In the first two, a replica adopted a
    /// root before it had one of its writes, which later lost (first) or won for a while (second).
    /// In the third, it treated a late write as the winner although it lost to the root's value.
    #[test]
    fn a_lagging_replica_that_was_once_rejected_is_accepted() {
        let rejected =
            [(8216350042146988657, 75), (14776127908906862955, 86), (8087248155562508121, 125)];
        for (seed, steps) in rejected {
            judge_all(Cluster::run(seed, steps));
        }
    }

    /// An authority and a replica. Each test delivers their writes itself.
    fn pair() -> (Replica, Replica) {
        (Replica::new(&first()), Replica::new(&first()))
    }

    fn holds(validate: &mut Replica, replica: &mut Replica, epoch: u64) -> bool {
        let claim = replica.ledger.claim();
        let verdict = judged(&mut validate.roots, &claim, &mut replica.tree);
        matches!(verdict, Verdict::Holds { epoch: built_on, .. } if built_on == epoch)
    }

    #[test]
    fn a_state_that_equals_a_root_by_chance_does_not_build_on_it() {
        let (mut authority, mut replica) = pair();
        let (set, delete) = (write(1, 1, 5, Some(50), 10), write(2, 1, 5, None, 20));
        authority.apply(set);
        authority.apply(delete);
        let root = authority.commit(1, 30).expect("no holes");
        assert_eq!(replica.tree.root(), root.root.hash, "both are empty");
        assert!(!replica.hear(&root), "the set is still to come");
        replica.apply(set);
        assert!(holds(&mut authority, &mut replica, 0));
        replica.apply(delete);
        assert!(replica.hear(&root));
        assert!(holds(&mut authority, &mut replica, 1));
    }

    #[test]
    fn a_late_write_that_loses_to_what_the_root_holds_changes_nothing() {
        let (mut authority, mut replica) = pair();
        let (newer, late) = (write(2, 1, 5, Some(50), 20), write(1, 1, 5, Some(40), 10));
        authority.apply(newer);
        replica.apply(newer);
        let root = authority.commit(1, 30).expect("no holes");
        assert!(replica.hear(&root));
        replica.apply(late);
        assert_eq!(replica.ledger.claim().changes, []);
        assert!(holds(&mut authority, &mut replica, 1));
        // Nor once the replica builds on another root that has not seen it.
        let again = authority.commit(2, 40).expect("no holes");
        assert!(replica.hear(&again));
        assert!(holds(&mut authority, &mut replica, 2));
    }

    /// Replicas that have everything build on the newest root: claims do not grow for ever.
    #[test]
    fn an_up_to_date_replica_builds_on_the_newest_root() {
        let mut cluster = Cluster::run(3, 400);
        for replica in &mut cluster.replicas {
            cluster.writes.iter().for_each(|&write| replica.apply(write));
        }
        let newest = cluster.replicas[0].commit(1000, 500).expect("nothing is missing");
        for replica in &mut cluster.replicas {
            assert!(!replica.ledger.claim().changes.is_empty());
            assert!(replica.hear(&newest));
            assert!(replica.ledger.claim().changes.is_empty());
        }
    }

    #[test]
    fn only_authorities_sign_once_an_epoch_and_not_in_the_future() {
        let mut roots = Roots::new([AUTHORITY], WINDOW);
        let at = |epoch, count, wall_ms, secret| {
            let (mut root, stamp) = (first().root, Hlc::new(wall_ms, 0));
            (root.epoch, root.count, root.stamp) = (epoch, count, stamp);
            sign(root, secret)
        };
        let ask = |roots: &mut Roots, signed: &Signed| match roots.offer(signed, 1000) {
            OfferOutcome::Ask(check) => answer(roots, &check),
            OfferOutcome::Known => Ok(()),
            OfferOutcome::Refused(why) => Err(why),
        };
        let mut stranger = at(1, 0, 1, 7);
        stranger.root.authority = NodeId::from_u128(5);
        assert_eq!(ask(&mut roots, &stranger), Err(Refused::Stranger));
        assert_eq!(ask(&mut roots, &at(1, 0, 100_000, 7)), Err(Refused::Future));
        assert_eq!(ask(&mut roots, &at(1, 0, 900, 8)), Err(Refused::Signature));
        assert_eq!(ask(&mut roots, &at(1, 0, 900, 7)), Ok(()));
        assert_eq!(ask(&mut roots, &at(1, 0, 900, 7)), Ok(()), "the same again");
        assert_eq!(ask(&mut roots, &at(1, 5, 900, 7)), Err(Refused::Equivocation));
        for epoch in 2..100 {
            assert_eq!(ask(&mut roots, &at(epoch, 0, 900, 7)), Ok(()));
        }
        assert_eq!(roots.known[&scope()].len(), ROOTS_KEPT_MAX);
        assert_eq!(
            ask(&mut roots, &at(3, 0, 900, 7)),
            Ok(()),
            "an old one that somebody builds on"
        );
        assert!(
            roots.known[&scope()].contains_key(&3) && roots.newest(&scope()).unwrap().epoch == 99
        );
        for n in 0..ROOTS_ASKED_MAX as u64 {
            assert!(matches!(roots.offer(&at(200 + n, 0, 900, 7), 1000), OfferOutcome::Ask(_)));
        }
        assert_eq!(roots.offer(&at(400, 0, 900, 7), 1000), OfferOutcome::Refused(Refused::Busy));
    }

    #[test]
    fn a_silent_authority_only_raises_an_alarm() {
        let mut roots = Roots::new([AUTHORITY], WINDOW);
        assert_eq!(roots.freshness(&scope(), 0), Freshness::None);
        take(&mut roots, &first());
        assert_eq!(roots.freshness(&scope(), 50_000), Freshness::Fresh { epoch: 0 });
        assert_eq!(roots.overdue(50_000), []);
        let age = Duration::from_millis(69_999);
        assert_eq!(roots.freshness(&scope(), 70_000), Freshness::Degraded { epoch: 0, age });
        assert_eq!(roots.overdue(70_000), [scope()]);
        assert_eq!(roots.overdue(71_000), [], "one alarm");
        let claim = Claim { base: first(), changes: Vec::new() };
        assert_eq!(
            roots.validate(&claim, &mut MerkleTree::new()),
            Verdict::Holds { epoch: 0, lag: 0 }
        );
    }

    /// The base is too old to cover the forged write, but the newest root covers it.
    #[test]
    fn a_write_made_up_below_an_old_root_is_not_admitted() {
        let mut roots = Roots::new([AUTHORITY], WINDOW);
        take(&mut roots, &first());
        let origin = NodeId::from_u128(1);
        let mut newer = first().root;
        (newer.epoch, newer.seen) = (1, vec![(origin, 10)]);
        take(&mut roots, &sign(newer, 7));
        let mut state = MerkleTree::new();
        state.insert(element(5, 6), 0);
        let made_up = Change { key: 5, old: None, new: Some(6), dot: Dot { origin, seq: 3 } };
        let claim = Claim { base: first(), changes: vec![made_up] };
        assert_eq!(roots.validate(&claim, &mut state), Verdict::Holds { epoch: 0, lag: 1 });
        assert!(!roots.admits(&scope(), made_up.dot, true, true), "it would win");
        assert!(roots.admits(&scope(), made_up.dot, false, true), "it loses: late, not made up");
        assert!(roots.admits(&scope(), Dot { origin, seq: 11 }, true, true), "after the root");
        assert!(roots.admits(&scope(), made_up.dot, true, false), "we lag ourselves");
    }
}
