//! Who can read a datagram, and whose datagrams count.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tidings_proto::base::clocks::Hlc;
use tidings_proto::base::hash::HashKey;
use tidings_proto::membership::facts::Facts;
use tidings_proto::trust::{Trust, bound_id};
use tidings_proto::wire::packet as plain_packet;

use super::*;
use crate::transport::secure::cost::{CLUSTER, ring};
use crate::transport::secure::gate::Gate;
use crate::transport::secure::packet::ENCRYPTED;
use crate::transport::secure::specimens::{EXPIRES_MS, process, verifier};

const PING: [u8; 3] = [kind::PING, 1, 7];
const PING_AND_ENTRY: [u8; 6] = [kind::PING, 1, 7, kind::ENTRY, 1, 9];

/// A process, without a core.
struct End {
    id: NodeId,
    trust: Trust,
    group: Security,
    pairwise: Pairwise,
    slots: usize,
    wall_ms: u64,
}

fn host(n: u8) -> SocketAddr {
    ([10, 0, 0, n], 7946).into()
}

impl End {
    /// Each start has another identity and another key.
    fn new(name: &str, start: u8, requires: bool) -> End {
        let ((trust, exchange), verifier) = (process(name, start), Arc::new(verifier()));
        let (trust, id) = (Trust { requires, ..trust }, bound_id(name, NodeId([start; 16])));
        let peers = Peers::new(Gate::new(exchange, &trust, &verifier).0, &trust, &verifier);
        let group = Security::new(ring(), CLUSTER, id, 1, None);
        End { id, trust, group, pairwise: Pairwise::new(peers), slots: 0, wall_ms: 0 }
    }

    fn unsigned(&self, addr: SocketAddr) -> Facts {
        let (name, accepted) = (self.trust.certificate.name(), Hlc::new(self.id.0[15].into(), 0));
        Facts::new(self.id, name, addr, 0, accepted, None, &BTreeMap::new()).unwrap()
    }

    fn at(&self, addr: SocketAddr) -> Facts {
        self.unsigned(addr).signed(&self.trust, CLUSTER, 1, 0).unwrap()
    }

    fn learn(&mut self, facts: Facts, is_live: bool) {
        self.pairwise.peers.set(self.slots, Some((Arc::new(facts), is_live)), 0);
        self.slots += 1;
    }

    fn packet(&self, frames: &[u8]) -> Vec<u8> {
        let (mut out, cluster) = (Vec::new(), HashKey::for_cluster(CLUSTER));
        plain_packet::begin(&mut out, &cluster, self.id);
        out.extend_from_slice(frames);
        plain_packet::seal(&mut out, 0, &cluster);
        out
    }

    fn send(&mut self, to: SocketAddr, frames: &[u8]) -> Vec<Vec<u8>> {
        let (packet, mut copies) = (self.packet(frames), Vec::new());
        self.pairwise
            .protect(&self.group, (&packet, to), self.wall_ms, |it| copies.push(it.into()));
        copies
    }

    /// The proven sender and the frames of the copies that reach the core.
    fn receive(&mut self, copies: &[Vec<u8>]) -> Vec<(Option<NodeId>, Vec<u8>)> {
        let read = |mut copy: Vec<u8>| {
            let (sender, packet) =
                self.pairwise.check(&mut self.group, &mut copy, self.wall_ms).ok()?;
            let (_, frames) = plain_packet::open(packet, &HashKey::for_cluster(CLUSTER)).unwrap();
            Some((sender, frames.to_vec()))
        };
        copies.iter().cloned().filter_map(read).collect()
    }
}

/// `a` at the host 1 and `b` at the host 2, which know each other.
fn pair(requires: bool) -> (End, End) {
    let (mut a, mut b) = (End::new("a", 0, requires), End::new("b", 0, requires));
    a.learn(b.at(host(2)), true);
    b.learn(a.at(host(1)), true);
    (a, b)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: RngSeed::Fixed(30),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_datagram_arrives_once_and_proves_its_sender(
        frames in vec(any::<u8>(), 0..1400),
        requires: bool,
    ) {
        let (mut a, mut b) = pair(requires);
        let copies = a.send(host(2), &frames);
        prop_assert_eq!((copies.len(), copies[0].len()), (1, a.packet(&frames).len() + 20));
        prop_assert_eq!(b.receive(&copies), [(Some(a.id), frames)]);
        prop_assert_eq!(b.receive(&copies), []);
    }

    #[test]
    fn the_group_gets_at_most_one_probe_frame(frames in vec(0..8u8, 0..40)) {
        let copies = End::new("a", 0, true).send(host(2), &frames);
        for (_, read) in End::new("b", 0, true).receive(&copies) {
            let kinds: Vec<u8> = Frames::new(&read).map(|frame| frame.unwrap().0).collect();
            prop_assert!(matches!(kinds[..], [kind::PING | kind::ACK | kind::NOT_ME]));
        }
    }
}

#[test]
fn no_flipped_bit_and_no_truncation_passes() {
    let (mut a, mut b) = pair(true);
    let whole = a.send(host(2), &PING).remove(0);
    for bit in 0..whole.len() * 8 {
        let mut broken = whole.clone();
        broken[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(b.receive(&[broken]), [], "bit {bit}");
    }
    assert!((0..whole.len()).all(|len| b.receive(&[whole[..len].to_vec()]).is_empty()));
    assert_eq!(b.receive(&[whole]).len(), 1);
}

#[test]
fn a_third_member_can_neither_read_a_datagram_nor_send_one_as_another() {
    let ((mut a, mut b), mut liar) = (pair(true), End::new("liar", 0, true));
    liar.learn(a.at(host(1)), true);
    liar.learn(b.at(host(2)), true);
    b.learn(liar.at(host(3)), true);
    assert_eq!(liar.receive(&a.send(host(2), &PING)), []);
    liar.id = a.id;
    assert_eq!(b.receive(&liar.send(host(2), &PING)), []);
}

#[test]
fn a_copied_key_does_not_redirect_datagrams() {
    let ((mut a, mut b), mut liar) = (pair(true), End::new("liar", 0, true));
    liar.trust.exchange = b.trust.exchange;
    a.learn(liar.at(host(3)), true);
    let for_liar = a.send(host(3), &PING);
    assert_eq!((for_liar.len(), b.receive(&for_liar)), (1, vec![]));
}

#[test]
fn each_name_at_an_address_gets_one_copy_and_no_claim_displaces_a_live_one() {
    let (mut a, mut b) = (End::new("a", 0, true), End::new("b", 1, true));
    b.learn(a.at(host(1)), true);
    for n in 0..5 {
        a.learn(End::new(&format!("failed-{n}"), 0, true).at(host(2)), false);
        a.learn(End::new("liar", n, true).at(host(2)), true);
    }
    a.learn(End::new("b", 0, true).at(host(2)), true);
    a.learn(b.at(host(2)), true);
    for n in 0..5 {
        a.learn(End::new(&format!("later-{n}"), 0, true).at(host(2)), true);
        let copies = a.send(host(2), &PING_AND_ENTRY);
        assert_eq!(copies.len(), 4);
        assert_eq!(b.receive(&copies), [(Some(a.id), PING_AND_ENTRY.to_vec())]);
    }
}

#[test]
fn a_claim_ends_when_its_member_moves_or_is_forgotten() {
    let (mut a, b) = pair(true);
    let copies = |a: &mut End| [2, 3].map(|n| a.send(host(n), &[kind::ENTRY, 0]).len());
    // The member takes another slot before its old one is given up.
    a.learn(b.at(host(3)), true);
    a.pairwise.peers.set(0, None, 0);
    assert_eq!(copies(&mut a), [0, 1]);
    a.pairwise.peers.set(1, None, 0);
    assert_eq!(copies(&mut a), [0, 0]);
}

#[test]
fn after_its_expiry_a_member_gets_only_bare_probes_and_is_not_heard() {
    let (mut a, mut b) = pair(true);
    assert_eq!(a.receive(&b.send(host(1), &PING)).len(), 1);
    a.wall_ms = EXPIRES_MS;
    assert_eq!(a.receive(&b.send(host(1), &PING)), []);
    assert_eq!(b.receive(&a.send(host(2), &PING_AND_ENTRY)), [(None, PING.to_vec())]);
    assert_eq!(a.send(host(2), &[kind::ENTRY, 0]).len(), 0);
}

#[test]
fn under_warn_a_member_without_a_proof_gets_all_although_another_claims_its_address() {
    let ((mut a, _), mut off) = (pair(false), End::new("off", 0, false));
    a.learn(off.unsigned(host(2)), true);
    assert_eq!(off.receive(&a.send(host(2), &PING_AND_ENTRY)), [(None, PING_AND_ENTRY.to_vec())]);
}

#[test]
fn a_member_that_has_failed_reads_only_one_of_its_two_copies() {
    for requires in [false, true] {
        let (mut a, mut b) = pair(requires);
        a.learn(b.at(host(2)), false);
        let copies = a.send(host(2), &PING);
        assert_eq!(copies.iter().map(|it| it[0]).collect::<Vec<_>>(), [PAIRWISE, ENCRYPTED]);
        assert_eq!(b.receive(&copies), [(Some(a.id), PING.to_vec())]);
    }
}

#[test]
fn an_answer_reaches_a_restarted_member_and_one_behind_another_address() {
    let ((mut a, mut b), mut restarted) = (pair(true), End::new("b", 1, true));
    a.pairwise.answering = Some((host(2), None));
    assert_eq!(restarted.receive(&a.send(host(2), &PING_AND_ENTRY)), [(None, PING.to_vec())]);
    a.pairwise.answering = Some((host(9), Some(b.id)));
    assert_eq!(b.receive(&a.send(host(9), &PING)), [(Some(a.id), PING.to_vec())]);
}

#[test]
fn the_key_of_the_group_cannot_use_up_the_numbers_of_a_member() {
    for requires in [false, true] {
        let (mut a, mut b) = pair(requires);
        let mut forged = Vec::new();
        packet::encrypt(&ring().keys[0], u64::MAX, &a.packet(&PING), &mut forged);
        assert_eq!(b.receive(&[forged]), [(None, PING.to_vec())]);
        assert_eq!(b.receive(&a.send(host(2), &PING)), [(Some(a.id), PING.to_vec())]);
        let as_stranger = a.send(host(9), &PING);
        assert_eq!(b.receive(&as_stranger).len(), usize::from(requires));
    }
}
