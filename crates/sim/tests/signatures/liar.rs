//! The liar: a real node, and packets that are made with its key from what it has received.
//!
//! It has two powers beyond that, which a real one could have with more packets: it knows the address
//! and the present identity of each host, and it guesses the number and the time of each probe.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::hash::HashKey;
use tidings_proto::base::rng::Rng;
use tidings_proto::detection::message::{Fingerprints, Ping, put_answer};
use tidings_proto::dissemination::tree::{Handover, MemberRange, PacketName};
use tidings_proto::trust::Trust;
use tidings_proto::wire::codec::{Reader, put_u64};
use tidings_proto::wire::compression::plain_frames;
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::wire::packet::{self, HEADER_BYTES};
use tidings_proto::{NodeId, Time};
use tidings_sim::lying::Overheard;
use tidings_sim::{Packet, World};

pub(super) const LIAR: &str = "liar";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Lie {
    // Member records.
    AlteredRecord,
    OtherName,
    OtherId,
    UnsignedRecord,
    Incarnation,
    Standing,
    Refutation,
    OwnIdentities,
    /// Certificates for any name and role, which it has signed itself.
    OwnAuthority,
    /// Anything that it has received.
    Replay,
    // Failures.
    ForgedAccusers,
    OwnAccusers,
    NotMe,
    IndirectAck,
    // Signed state.
    AlteredRoot,
    NoRole,
    OthersServices,
    WrongContent,
    OwnDocument,
    Revocation,
    // Unsigned state.
    Entries,
    Collection,
    Vectors,
    // Syncs and joins.
    Sums,
    JoinRefusal,
    OtherJoiner,
    Withholding,
    EndlessPages,
    // Floods.
    ForgeryFlood,
    AddressFlood,
}

impl Lie {
    /// Those that no honest node could have sent, and that a node can attribute.
    pub(super) const REPORTED: [Lie; 15] = {
        use Lie::*;
        [
            AlteredRecord,
            OtherName,
            OtherId,
            Incarnation,
            Standing,
            Refutation,
            OwnAuthority,
            ForgedAccusers,
            AlteredRoot,
            NoRole,
            OthersServices,
            WrongContent,
            Revocation,
            OtherJoiner,
            ForgeryFlood,
        ]
    };

    pub(super) fn all() -> Vec<Lie> {
        use Lie::*;
        let others = [
            UnsignedRecord,
            OwnIdentities,
            Replay,
            OwnAccusers,
            NotMe,
            IndirectAck,
            OwnDocument,
            Entries,
            Collection,
            Vectors,
            Sums,
            JoinRefusal,
            Withholding,
            EndlessPages,
            AddressFlood,
        ];
        [&Lie::REPORTED[..], &others].concat()
    }
}

pub(super) struct Liar {
    pub host: usize,
    pub trust: Trust,
    pub rng: Rng,
    pub lies: Vec<Lie>,
    /// The bodies of the frames that it has received, by kind.
    heard: BTreeMap<u8, Vec<Vec<u8>>>,
    /// The identities that it has made besides that of its node.
    pub identities: Vec<NodeId>,
    /// The blobs of its own last document.
    pub blobs: Vec<Arc<[u8]>>,
    /// How many requests of each host it has answered, and with how many bytes.
    pub served: BTreeMap<usize, (u64, u64)>,
    next_lie: Time,
    last_probe: Option<Arc<[u8]>>,
}

impl Liar {
    pub(super) fn new(host: usize, trust: Trust, lies: Vec<Lie>, rng: Rng) -> Liar {
        let (heard, identities, blobs, served) = Default::default();
        let (next_lie, last_probe) = (Time::from_secs(1), None);
        Liar { host, trust, rng, lies, heard, identities, blobs, served, next_lie, last_probe }
    }

    /// Reacts to what has happened, and lies if it is time to.
    pub(super) fn act(&mut self, world: &mut World) {
        let has_begun = world.now() >= Time::from_secs(1);
        for overheard in world.take_overheard() {
            match overheard {
                Overheard::Packet(packet) => self.remember(&packet),
                Overheard::Answer { call, response, .. } if !has_begun => {
                    world.answer_as_liar(call, &response);
                }
                Overheard::Answer { call, to, request, response } => {
                    let Some(answer) = self.answer(world, to, &request, &response) else {
                        continue;
                    };
                    let served = self.served.entry(to).or_default();
                    *served = (served.0 + 1, served.1 + answer.len() as u64);
                    world.answer_as_liar(call, &self.packet(world, world.id(self.host), &answer));
                }
            }
        }
        if has_begun {
            self.answer_probe_of_another(world);
        }
        if world.now() >= self.next_lie {
            self.next_lie = world.now() + Duration::from_millis(self.rng.below(200));
            let (lie, to) = (self.lies[self.rng.index(self.lies.len())], self.rng.index(self.host));
            self.send_lie(world, lie, to);
        }
    }

    fn remember(&mut self, packet: &[u8]) {
        use kind::{ACCUSATION, MEMBER, REVOCATION, SIGNED_CHANGE, SIGNED_ROOT, VERDICT};
        for (kind, body) in Frames::new(&frames_of(packet)).flatten() {
            if matches!(kind, MEMBER | ACCUSATION | VERDICT | SIGNED_ROOT | REVOCATION) {
                self.keep(kind, body);
            } else if kind == SIGNED_CHANGE {
                self.keep(kind, body);

                let mut r = Reader::new(body);
                r.bytes(usize::MAX, "root").expect("an honest change");
                self.keep(SIGNED_ROOT, &body[..body.len() - r.rest().len()]);
            }
        }
    }

    fn keep(&mut self, kind: u8, body: &[u8]) {
        let heard = self.heard.entry(kind).or_default();
        if !heard.iter().any(|known| known == body) {
            heard.push(body.to_vec());
        }
    }

    /// The body of a random frame of this kind that it has received.
    pub(super) fn recall(&mut self, kind: u8) -> Option<Vec<u8>> {
        let heard = self.heard.get(&kind)?;
        Some(heard[self.rng.index(heard.len())].clone())
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.index(choices.len())]
    }

    /// Whether to use this lie now.
    pub(super) fn uses(&mut self, lie: Lie) -> bool {
        self.lies.contains(&lie) && self.rng.chance(0.8)
    }

    fn packet(&self, world: &World, sender: NodeId, frames: &[u8]) -> Vec<u8> {
        let (key, mut bytes) = (HashKey::for_cluster(world.cluster(self.host)), Vec::new());
        packet::begin(&mut bytes, &key, sender);
        bytes.extend_from_slice(frames);
        packet::seal(&mut bytes, 0, &key);
        bytes
    }

    fn send_lie(&mut self, world: &mut World, lie: Lie, to: usize) {
        let (me, other, mut frames) = (world.id(self.host), self.rng.index(self.host), Vec::new());
        match lie {
            Lie::AddressFlood if self.rng.chance(0.05) => {
                let packet = self.packet(world, world.id(other), &[200; 1300]);
                (0..2000).for_each(|_| world.send_as_liar(to, other, false, &packet));
            }
            Lie::ForgeryFlood => {
                for _ in 0..20 {
                    let frames = self.forge(world, Lie::AlteredRoot, to).unwrap_or_default();
                    world.send_as_liar(to, self.host, true, &self.packet(world, me, &frames));
                }
            }
            Lie::Sums => {
                let fingerprints = Fingerprints { members: self.rng.u64(), state: self.rng.u64() };
                Ping { seq: 0, target: 0, fingerprints }.put(&mut frames);
                put_frame(&mut frames, kind::SIGNED_SUM, |out| put_u64(out, self.rng.u64()));
                let packet = self.packet(world, me, &frames);
                (0..self.host).for_each(|to| world.send_as_liar(to, self.host, true, &packet));
            }
            Lie::OtherJoiner => {
                put_frame(&mut frames, kind::JOIN, |_| {});
                frames.extend(self.forge(world, Lie::OtherName, to).unwrap_or_default());
                world.ask_as_liar(to, &self.packet(world, me, &frames));
            }
            _ => {
                if let Some(frames) = self.forge(world, lie, to) {
                    self.send_by_any_path(world, to, &frames);
                }
            }
        }
    }

    fn send_by_any_path(&mut self, world: &mut World, to: usize, frames: &[u8]) {
        let (me, other, mut first) = (world.id(self.host), self.rng.index(self.host), Vec::new());
        match self.rng.index(8) {
            0..=1 => {
                let packet = PacketName { number: self.rng.u32() as u16, attempt: 0 };
                Handover { packet, range: Some(MemberRange::ALL) }.put(&mut first);
                let packet = self.packet(world, me, &[&first, frames].concat());
                world.send_as_liar(to, self.host, true, &packet);
            }
            2 => world.ask_as_liar(to, &self.packet(world, me, frames)),
            3 => {
                let packet = self.packet(world, world.id(other), frames);
                world.send_as_liar(to, other, self.rng.chance(0.3), &packet);
                world.ask_as_liar(to, &packet);
            }
            4 => {
                let packet = self.packet(world, me, frames);
                (0..self.host).for_each(|to| world.send_as_liar(to, self.host, true, &packet));
            }
            _ => world.send_as_liar(to, self.host, true, &self.packet(world, me, frames)),
        }
    }

    /// Answers a ping that an honest node has just sent to another one, before that one can.
    fn answer_probe_of_another(&mut self, world: &mut World) {
        let is_ping = |it: &&Packet| {
            matches!(it.bytes.get(HEADER_BYTES), Some(&(kind::PING | kind::SHORT_PING)))
        };
        let Some(ping) = world.sent_last().find(is_ping).cloned() else { return };
        let before = self.last_probe.replace(Arc::clone(&ping.bytes));
        if ping.host == self.host || before.is_some_and(|it| Arc::ptr_eq(&it, &ping.bytes)) {
            return;
        }
        let seq = u16::from_le_bytes([2, 3].map(|at| ping.bytes[HEADER_BYTES + at]));
        for (lie, kind) in [(Lie::NotMe, kind::NOT_ME), (Lie::IndirectAck, kind::INDIRECT_ACK)] {
            if self.lies.contains(&lie) {
                let mut frames = Vec::new();
                put_answer(&mut frames, kind, seq);
                let (packet, is_sealed) =
                    (self.packet(world, world.id(self.host), &frames), self.rng.chance(0.9));
                let sources = if lie == Lie::NotMe { 0..self.host } else { 0..1 };
                sources.for_each(|from| world.send_as_liar(ping.host, from, is_sealed, &packet));
            }
        }
    }
}

/// The liar has to read compressed messages too, or it could not falsify them.
pub(super) fn frames_of(packet: &[u8]) -> Vec<u8> {
    plain_frames(&packet[HEADER_BYTES..], usize::MAX).expect("an honest packet").into_owned()
}
