//! The frames of each lie.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings_proto::NodeId;
use tidings_proto::base::clocks::{Dot, Hlc, Run};
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::policy::{EXTERNALS, REMOVALS, SERVICES};
use tidings_proto::detection::message::{Refutation, put_accusation, put_verdict};
use tidings_proto::membership::facts::Facts;
use tidings_proto::membership::record::{
    Accusers, Cause, Precedence, Record, Standing, put_record, record_checksum,
};
use tidings_proto::signed::content::{Content, SignedItem};
use tidings_proto::signed::root::SignedRoot;
use tidings_proto::state::entry::{Entry, Superseded};
use tidings_proto::state::garbage::{COMMIT_ROUND, CollectRequest};
use tidings_proto::trust::certificate::{Grant, NodeCertificate, Role};
use tidings_proto::trust::revocation::Revocation;
use tidings_proto::trust::tagged;
use tidings_proto::trust::{Trust, bound_id};
use tidings_proto::wire::codec::{Reader, put_bytes};
use tidings_proto::wire::frame::{kind, put_frame};
use tidings_sim::World;

use super::liar::{LIAR, Liar, Lie};
use super::scheme::PROTECTED;

const STANDINGS: [Standing; 5] =
    [Standing::Alive, Standing::Failed, Standing::Leaving, Standing::Left, Standing::Retired];

impl Liar {
    /// `None` if the lie has no frames, or the liar has not received what it needs for them.
    pub(super) fn forge(&mut self, world: &World, lie: Lie, to: usize) -> Option<Vec<u8>> {
        let victim = if self.rng.chance(0.3) { to } else { self.rng.index(self.host) };
        let mut out = Vec::new();
        match lie {
            Lie::OwnAuthority if self.rng.chance(0.5) => {
                self.put_root(world, lie, victim, &mut out)?;
            }
            Lie::AlteredRecord
            | Lie::OtherName
            | Lie::OtherId
            | Lie::UnsignedRecord
            | Lie::OwnAuthority
            | Lie::OwnIdentities => {
                self.put_new_facts(world, lie, victim, &mut out)?;
            }
            Lie::Incarnation | Lie::Standing | Lie::Refutation => {
                self.put_real_facts(world, lie, victim, &mut out)?;
            }
            Lie::Replay | Lie::WrongContent if self.rng.chance(0.3) => {
                let mut change = self.recall(kind::SIGNED_CHANGE)?;
                *change.last_mut()? ^= u8::from(lie == Lie::WrongContent);
                put_frame(&mut out, kind::SIGNED_CHANGE, |out| out.extend(change));
            }
            Lie::Replay => {
                use kind::{ACCUSATION, MEMBER, REVOCATION, SIGNED_ROOT, VERDICT};
                for kind in [MEMBER, MEMBER, ACCUSATION, VERDICT, REVOCATION, SIGNED_ROOT] {
                    let body = self.recall(kind).filter(|it| out.len() + it.len() < 1400);
                    body.into_iter().for_each(|it| put_frame(&mut out, kind, |out| out.extend(it)));
                }
            }
            Lie::ForgedAccusers | Lie::OwnAccusers => {
                self.put_charge(world, lie, victim, &mut out)?;
            }
            Lie::AlteredRoot | Lie::WrongContent => self.put_heard_root(lie, &mut out)?,
            Lie::NoRole | Lie::OthersServices | Lie::OwnDocument => {
                self.put_root(world, lie, victim, &mut out)?;
            }
            Lie::Revocation => {
                let own =
                    Revocation::issue(&*self.trust.signer, world.name(victim), self.now(world));
                put_frame(&mut out, kind::REVOCATION, |out| {
                    out.extend(self.as_authority(own.expect("a name").bytes()));
                });
            }
            Lie::Entries => self.put_entry(world, victim, &mut out),
            Lie::Collection => self.collection(world).put(&mut out),
            _ => return None,
        }
        Some(out)
    }

    fn now(&self, world: &World) -> u64 {
        world.clock(self.host).now(world.now()).wall_ms
    }

    /// Signed bytes of its own, with the id of the real authority in them.
    fn as_authority(&self, bytes: &[u8]) -> Vec<u8> {
        [&bytes[..1], &self.trust.certificate.authority.0, &bytes[9..]].concat()
    }

    fn self_made_trust(&self, name: &str) -> Trust {
        let (name, roles) = (name.to_owned(), Role::ALL.to_vec());
        let grant = Grant { name, roles, ..self.trust.certificate.grant.clone() };
        let own = NodeCertificate::issue(&*self.trust.signer, self.trust.certificate.key, grant);
        let certificate =
            NodeCertificate::decode(&self.as_authority(own.expect("a grant").bytes()));
        Trust { certificate: Arc::new(certificate.expect("a certificate")), ..self.trust.clone() }
    }

    /// The facts of a host and their incarnation, as the liar's node has them.
    fn known(&self, world: &World, host: usize) -> Option<(Arc<Facts>, u64)> {
        let facts = world.view(self.host).facts(world.id(host))?;
        let incarnation = facts.proof.as_ref()?.incarnation;
        Some((facts, incarnation))
    }

    fn put_new_facts(
        &mut self,
        world: &World,
        lie: Lie,
        of: usize,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let ((real, at), (own, own_at)) = (self.known(world, of)?, self.known(world, self.host)?);
        let (fresh, mut at) = (NodeId(self.rng.bytes16()), at.max(own_at) + 1);
        let (id, name) = match lie {
            Lie::OtherName => self.pick(&[
                (own.id, &*real.name),
                (bound_id(&real.name, fresh), &real.name),
                (bound_id("ghost", fresh), "ghost"),
            ]),
            Lie::OtherId => (real.id, LIAR),
            Lie::OwnIdentities => (self.other_identity(), LIAR),
            _ => (real.id, &*real.name),
        };
        let addr = self.pick(&[own.addr, real.addr]);
        let replaces = self.pick(&[None, Some(real.id)]).filter(|&old| old != id);
        let accepted = Hlc::new(self.pick(&[1, self.now(world)]), 0);
        let facts =
            Facts::new(id, name, addr, own.boot, accepted, replaces, &BTreeMap::new()).ok()?;
        let sign =
            |trust| facts.signed(trust, world.cluster(of), at, 0).ok().map(|it| it.bytes.to_vec());
        let bytes = match lie {
            Lie::UnsignedRecord => facts.bytes.to_vec(),
            Lie::OwnAuthority => sign(&self.self_made_trust(name))?,
            Lie::AlteredRecord => {
                let mut bytes = [&facts.bytes, &real.bytes[real.proof.as_ref()?.begins..]].concat();
                let end = bytes.len() - 66; // before the standing, the mode and the signature
                at += self.rng.below(2);
                bytes[end - 8..end].copy_from_slice(&at.to_le_bytes());
                bytes
            }
            _ => sign(&self.trust)?,
        };
        put_member(world, &bytes, at, Standing::Alive, &Accusers::default(), out);
        Some(())
    }

    fn other_identity(&mut self) -> NodeId {
        if self.identities.len() < 4 {
            self.identities.push(bound_id(LIAR, NodeId(self.rng.bytes16())));
        }
        self.identities[self.rng.index(self.identities.len())]
    }

    /// Facts that a member has signed now or earlier, with another incarnation or standing.
    fn put_real_facts(
        &mut self,
        world: &World,
        lie: Lie,
        of: usize,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let earlier = self.recall(kind::MEMBER).filter(|_| self.rng.chance(0.5));
        let facts = match earlier {
            Some(body) => Arc::new(Facts::decode(Record::decode(&body).ok()?.facts).ok()?),
            None => self.known(world, of)?.0,
        };
        let (at, none) = (facts.proof.as_ref()?.incarnation, Accusers::default());
        let (higher, standing) = (at + self.pick(&[1, 1000, 1 << 30]), self.pick(&STANDINGS));
        match lie {
            Lie::Incarnation => put_member(world, &facts.bytes, higher, standing, &none, out),
            Lie::Standing => put_member(world, &facts.bytes, at, standing, &none, out),
            _ => {
                let sum = record_checksum(&key(world), higher, &facts.bytes);
                Refutation { subject: facts.id.short(), incarnation: higher, sum }.put(out);
            }
        }
        Some(())
    }

    /// An accusation, a verdict or the record of a failed member.
    fn put_charge(&mut self, world: &World, lie: Lie, of: usize, out: &mut Vec<u8>) -> Option<()> {
        let (facts, at) = self.known(world, of)?;
        let cause = self.pick(&[Cause::Silence, Cause::Refused, Cause::Replaced]);
        let charge = [&facts.id.0[..], &at.to_le_bytes(), &[cause.code()]].concat();
        let message = world.view(self.host).verifier()?.message("accusation", &charge);
        let (signature, mut accusers) = (self.trust.signer.sign(&message), Accusers::default());
        let own = tagged(&self.trust.certificate.key, &signature);
        accusers.add_signed(world.id(self.host), cause, Some(own));
        for _ in 0..2 {
            if lie == Lie::ForgedAccusers {
                let accuser = self.rng.index(self.host);
                let proof = self.known(world, accuser).and_then(|(facts, _)| facts.proof.clone());
                let forged = proof.map(|proof| tagged(&proof.certificate.key, &signature));
                accusers.add_signed(world.id(accuser), cause, self.pick(&[None, forged]));
            } else {
                self.put_new_facts(world, Lie::OwnIdentities, of, out)?;
                for &id in &self.identities {
                    accusers.add_signed(id, cause, Some(own));
                }
            }
        }
        match self.rng.index(3) {
            0 => put_accusation(out, facts.id, at, &accusers),
            1 => put_verdict(out, facts.id, at, &accusers, 8),
            _ => put_member(world, &facts.bytes, at, Standing::Failed, &accusers, out),
        }
        Some(())
    }

    /// A real root with other content, to which its hash and its version may have been changed.
    fn put_heard_root(&mut self, lie: Lie, out: &mut Vec<u8>) -> Option<()> {
        let heard = self.recall(kind::SIGNED_ROOT)?;
        let mut bytes = Reader::new(&heard).bytes(usize::MAX, "root").ok()?.to_vec();
        let (root, content) = (SignedRoot::decode(&bytes).ok()?, self.content(&[b"a".to_vec()], 8));
        if lie == Lie::AlteredRoot {
            let at = bytes.windows(32).position(|it| it == root.hash)?;
            bytes[at..at + 32].copy_from_slice(&content.hash);
            bytes[at - 4] = bytes[at - 4].checked_add(1)?; // 16 seconds later
        }
        put_root_frame(&bytes, &content.top().bytes, out);
        Some(())
    }

    fn put_root(&mut self, world: &World, lie: Lie, of: usize, out: &mut Vec<u8>) -> Option<()> {
        let (me, victim) = (world.id(self.host).0, world.id(of).0);
        let service = |owner: [u8; 16], name: u8| [&owner[..], &[name]].concat();
        let (keyspace, keys) = match (lie, self.rng.index(3)) {
            (Lie::OwnDocument, _) => (SERVICES, vec![service(me, 0), service(me, 1)]),
            (Lie::OthersServices, _) => (SERVICES, vec![service(me, 0), service(victim, b'a')]),
            (_, 0) => (PROTECTED, vec![b"a".to_vec()]),
            (_, 1) => (EXTERNALS, vec![b"a".to_vec()]),
            _ => (REMOVALS, vec![victim.to_vec()]),
        };
        let is_large = lie == Lie::OwnDocument && self.rng.chance(0.1);
        let content = self.content(&keys, if is_large { 66_000 } else { 8 });
        let trust =
            if lie == Lie::OwnAuthority { self.self_made_trust(LIAR) } else { self.trust.clone() };
        let verifier = world.view(self.host).verifier()?;
        let root = SignedRoot::sign(&trust, verifier, keyspace, self.now(world), &content.hash);
        put_root_frame(root.ok()?.bytes(), &content.top().bytes, out);
        if is_large {
            self.blobs = content.blobs().map(|blob| blob.bytes).collect();
        }
        Some(())
    }

    /// Each value also reads as a removal for good.
    fn content(&mut self, keys: &[Vec<u8>], bytes: usize) -> Content {
        let mut value = [&[127, 1][..], &self.rng.u32().to_le_bytes()].concat();
        value.resize(bytes, 0);
        let item = SignedItem { written_ms: 1 << 45, value: Some(value.into()) };
        Content::new(keys.iter().map(|key| (key[..].into(), item.clone())).collect())
    }

    /// An unsigned write or delete in a signed keyspace, often under the writer id of another member.
    pub(super) fn put_entry(&mut self, world: &World, victim: usize, out: &mut Vec<u8>) {
        let keyspace = self.pick(&[SERVICES, EXTERNALS, PROTECTED, REMOVALS]);
        let owner = if keyspace == SERVICES { &world.id(victim).0[..] } else { &[] };
        let origin = world.id(self.pick(&[victim, victim, self.host]));
        let dot = Dot { origin, seq: 1 + self.rng.below(1000) };
        let entry = Entry {
            keyspace: keyspace.into(),
            key: [owner, b"a"].concat().into(),
            value: self.rng.chance(0.5).then(|| b"forged"[..].into()),
            merged: None,
            timestamp: Hlc::new(self.now(world) + 100, 0),
            dot,
            group: (dot.seq, 1),
            superseded: Superseded::default(),
            fields: Default::default(),
        };
        entry.put(out, &key(world), world.view(self.host).now().mono);
    }

    /// All writes that any host could have made.
    pub(super) fn all_writes(&self, world: &World) -> impl Iterator<Item = Run> {
        (0..world.len()).map(|host| Run { origin: world.id(host), from: 1, to: 1 << 40 })
    }

    fn collection(&mut self, world: &World) -> CollectRequest {
        CollectRequest {
            pass: self.rng.u64(),
            round: self.pick(&[1, 2, COMMIT_ROUND]),
            head: self.rng.below(2) * self.rng.u64(),
            cut: self.all_writes(world).collect(),
            upto: Hlc::new(self.now(world), 0),
            gone: self.rng.u64(),
            forced: true,
            of_deleted: false,
            settling: Vec::new(),
        }
    }
}

fn key(world: &World) -> HashKey {
    HashKey::for_cluster(world.cluster(0))
}

pub(super) fn put_member(
    world: &World,
    facts: &[u8],
    incarnation: u64,
    standing: Standing,
    accusers: &Accusers,
    out: &mut Vec<u8>,
) {
    let sum = record_checksum(&key(world), incarnation, facts);
    put_record(out, Precedence::new(incarnation, standing, sum), facts, accusers);
}

fn put_root_frame(root: &[u8], top: &[u8], out: &mut Vec<u8>) {
    put_frame(out, kind::SIGNED_ROOT, |out| {
        put_bytes(out, root);
        out.extend_from_slice(top);
    });
}
