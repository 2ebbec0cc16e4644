//! What many revocations cost the verifier.

use std::sync::Arc;

use tidings_proto::trust::Signer;
use tidings_proto::trust::pretend::{self, PretendKey};
use tidings_proto::trust::revocation::Revocation;
use tidings_proto::trust::verifier::Verifier;
use tidings_sweep::sized;

use crate::meter;

fn revocation(authority: &str, number: usize, until_ms: u64) -> Revocation {
    Revocation::issue(&PretendKey::of(authority), &format!("web-{number}"), until_ms).unwrap()
}

fn trusting(authority: &str) -> Verifier {
    let mut verifier = Verifier::new("c", pretend::verify);
    verifier.set_authorities(&[PretendKey::of(authority).public_key()]);
    verifier
}

#[test]
fn one_more_revocation_copies_little_although_another_thread_holds_the_verifier() {
    let count = sized(10_000, 10_000, 200_000);
    let mut verifier = trusting("ca");
    let all = meter::most_held(|| {
        (0..count).for_each(|number| verifier.revoke(revocation("ca", number, 1)));
    });
    assert!(all < 400 * count, "{all} bytes");

    let held = Arc::new(verifier);
    let mut changed = Arc::clone(&held);
    let copied =
        meter::most_held(|| Arc::make_mut(&mut changed).revoke(revocation("ca", count, 1)));
    assert!(copied < 10_000, "{copied} bytes");
    assert_eq!([held.revocation_count(), changed.revocation_count()], [count, count + 1]);
}

#[test]
fn only_the_latest_revocations_count_and_only_those_of_a_retired_authority_are_taken() {
    let mut verifier = trusting("new");
    for (authority, until_ms) in [("old", 1), ("new", 1), ("new", 3), ("new", 2)] {
        (100..600).for_each(|number| verifier.revoke(revocation(authority, number, until_ms)));
    }
    assert_eq!([verifier.revocation_count(), verifier.revoked_name_bytes()], [500, 500 * 7]);

    assert_eq!(std::iter::from_fn(|| verifier.take_retired()).count(), 500);
    assert_eq!(verifier.retired(), None);
    let expected = (100..600).map(|number| revocation("new", number, 3));
    assert!(verifier.all_revocations().cloned().eq(expected));
}
