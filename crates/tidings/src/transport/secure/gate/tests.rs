//! Credentials that are valid, damaged or too many.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tidings_proto::trust::revocation::Revocation;

use super::*;
use crate::transport::secure::cost::ring;
use crate::transport::secure::credentials::{read_refusal, refusal};
use crate::transport::secure::handshake::Challenge;
use crate::transport::secure::specimens::{EXPIRES_MS, authority, process, verifier};

fn gate(name: &str) -> Arc<Gate> {
    let (trust, exchange) = process(name, 0);
    Gate::new(exchange, &trust, &Arc::new(verifier())).0
}

fn host(n: u8) -> IpAddr {
    [10, 0, 0, n].into()
}

fn flaw(gate: &Gate, bytes: &[u8], wall_ms: u64) -> Option<Flaw> {
    gate.examine(bytes, host(1), wall_ms).unwrap().verdict.err()
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(30),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn random_bytes_are_never_valid_credentials(bytes in vec(any::<u8>(), 0..400)) {
        let read = Credentials::decode(&bytes);
        prop_assert!(!read.is_ok_and(|it| it.check(&verifier(), 0).is_ok()));
    }

    #[test]
    fn the_fields_of_a_later_release_are_ignored(more in vec(any::<u8>(), 0..100)) {
        let (trust, verifier) = (process("a", 0).0, verifier());
        let bytes = [Credentials::encode(&trust, &verifier), more.clone()].concat();
        let read = Credentials::decode(&bytes).unwrap();
        prop_assert_eq!(read.check(&verifier, 0), Ok(&trust.certificate));
        for flaw in [Flaw::Missing, Flaw::Foreign, Flaw::Expired, Flaw::Revoked, Flaw::Forged] {
            prop_assert_eq!(read_refusal(&[&refusal(flaw)[..], &more].concat()), Some(flaw));
        }
    }
}

#[test]
fn no_flipped_bit_and_no_truncation_passes() {
    let (whole, verifier) = (gate("a").own(), verifier());
    let passes =
        |bytes: &[u8]| Credentials::decode(bytes).is_ok_and(|it| it.check(&verifier, 0).is_ok());
    assert!(passes(&whole));
    for bit in 0..whole.len() * 8 {
        let mut broken = whole.to_vec();
        broken[bit / 8] ^= 1 << (bit % 8);
        assert!(!passes(&broken), "bit {bit}");
    }
    assert!((0..whole.len()).all(|len| !passes(&whole[..len])));
}

#[test]
fn credentials_count_only_in_their_cluster_and_with_a_usable_key() {
    let (mut trust, _) = process("b", 0);
    let elsewhere = Credentials::encode(&trust, &Verifier::new("another", trust.verify));
    assert_eq!(flaw(&gate("a"), &elsewhere, 0), Some(Flaw::Forged));
    trust.exchange = [0; 32];
    assert_eq!(flaw(&gate("a"), &Credentials::encode(&trust, &verifier()), 0), Some(Flaw::Forged));
}

#[test]
fn remembered_credentials_still_expire_and_can_be_revoked() {
    let (a, theirs) = (gate("a"), gate("b").own());
    assert_eq!(flaw(&a, &theirs, 0), None);
    assert_eq!(flaw(&a, &theirs, EXPIRES_MS), Some(Flaw::Expired));
    let mut verifier = verifier();
    verifier.revoke(Revocation::issue(&authority(), "b", 0).unwrap());
    a.follow(&process("a", 0).0, &Arc::new(verifier));
    assert_eq!(flaw(&a, &theirs, 0), Some(Flaw::Revoked));
}

#[tokio::test(start_paused = true)]
async fn forgeries_use_up_only_the_checks_of_their_address() {
    let (a, known, new) = (gate("a"), gate("b").own(), gate("c").own());
    assert_eq!(flaw(&a, &known, 0), None);
    let mut forged = new.to_vec();
    forged[0] ^= 1;
    let checked = || (0..100).filter_map(|_| a.examine(&forged, host(1), 0)).count();
    assert_eq!(checked(), 8);
    assert_eq!(flaw(&a, &known, 0), None, "this needs no check");
    assert!(a.examine(&new, host(2), 0).unwrap().verdict.is_ok());
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(checked(), 4);
}

#[tokio::test(start_paused = true)]
async fn memory_is_bounded() {
    let a = gate("a");
    let examined = a.examine(&a.own(), host(1), 0).unwrap();
    let mut state = locked(&a.state);
    for n in 0..3 * REMEMBERED_MAX as u32 {
        state.remember(blake3::hash(&n.to_le_bytes()), examined.clone());
        state.charge(IpAddr::V4(n.into()), FORGERY_COST);
    }
    assert!(state.recent.len() + state.earlier.len() <= REMEMBERED_MAX);
    assert_eq!(state.paid_until.len(), PAYERS_MAX + 1);
}

#[test]
fn the_key_of_a_connection_depends_on_all_that_its_ends_have_exchanged() {
    let ring = ring();
    let key = |group: usize, random, secret, credentials: [&[u8]; 2]| {
        let challenge = Challenge::new(&ring, false, [random; 16]).signing();
        *challenge.session_key(&ring.keys[group], &[secret; 32], credentials).streams
    };
    let base = key(0, 1, 1, [b"ab", b"c"]);
    assert_eq!(base, key(0, 1, 1, [b"ab", b"c"]));
    let others = [
        key(1, 1, 1, [b"ab", b"c"]),
        key(0, 2, 1, [b"ab", b"c"]),
        key(0, 1, 2, [b"ab", b"c"]),
        key(0, 1, 1, [b"c", b"ab"]),
        key(0, 1, 1, [b"a", b"bc"]),
    ];
    assert!(!others.contains(&base));
}

#[test]
fn a_challenge_that_says_that_its_server_signs_lists_the_same_keys() {
    let silent = Challenge::new(&ring(), false, [1; 16]);
    let signing = silent.clone().signing();
    assert!(signing.signs() && !silent.signs() && !signing.accepts_plain());
    assert!(signing.keys().eq(silent.keys()));
    let (first, rest) = signing.bytes.split_first_chunk().unwrap();
    assert_eq!(Challenge::rest(first), rest.len());
}
