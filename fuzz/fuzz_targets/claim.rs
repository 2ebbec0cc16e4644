//! Fuzzes the claims of `tidings-attest`. The other targets are in `src/`, as `tidings-proto` tests
//! them without cargo-fuzz; the properties of claims are tested in their own crate.
#![no_main]

use std::time::Duration;

use tidings_attest::{Claim, OfferOutcome, Roots, Verdict};
use tidings_proto::anti_entropy::merkle::MerkleTree;
use tidings_proto::wire::codec::Reader;

libfuzzer_sys::fuzz_target!(|data: &[u8]| claim(data));

/// A decoded claim survives a round trip, and validating it leaves the state unchanged.
fn claim(data: &[u8]) {
    let Ok(claim) = Claim::read(&mut Reader::new(data)) else { return };
    let mut again = Vec::new();
    claim.put(&mut again);
    assert_eq!(Claim::read(&mut Reader::new(&again)).as_ref(), Ok(&claim));
    let mut roots = Roots::new([claim.base.root.authority], Duration::from_secs(60));
    let mut state = MerkleTree::new();
    assert_eq!(roots.validate(&claim, &mut state), Verdict::Unverified);
    if let OfferOutcome::Ask(check) = roots.offer(&claim.base, u64::MAX / 2) {
        assert_eq!(roots.verified(check.id, true), Ok(()));
        let before = state.root();
        roots.validate(&claim, &mut state);
        assert_eq!(state.root(), before);
    }
}
