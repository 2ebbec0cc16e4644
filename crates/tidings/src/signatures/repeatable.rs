//! Files of an authority whose keys are no secret, so that a seed repeats its history. This exists
//! for the tests in this repository, so any release may change it.

use tidings_proto::trust::Signer;
use tidings_proto::trust::certificate::{Grant, NodeCertificate};
use tidings_proto::trust::revocation::Revocation;

use super::files::{AUTHORITY, CERTIFICATE, NODE_KEY, REVOCATION, line};
use crate::transport::secure::curve::SigningKey;

/// The text of the file of authorities.
pub fn authorities() -> String {
    line(AUTHORITY, &key(&AUTHORITY_SEED).public_key(), "").to_string()
}

/// The text of a node's file, with the key that follows from `seed`.
pub fn certificate(grant: Grant, seed: &[u8; 32]) -> String {
    let issued = NodeCertificate::issue(&key(&AUTHORITY_SEED), key(seed).public_key(), grant);
    let issued = issued.expect("a grant within the limits");
    line(NODE_KEY, seed, "").to_string() + line(CERTIFICATE, issued.bytes(), "").as_str()
}

/// The lines that revoke these names until this time.
pub fn revocations(names: impl Iterator<Item = String>, until_ms: u64) -> String {
    let authority = key(&AUTHORITY_SEED);
    let lines = names.map(|name| {
        let revocation = Revocation::issue(&authority, &name, until_ms).expect("a valid name");
        line(REVOCATION, revocation.bytes(), &name).to_string()
    });
    lines.collect()
}

fn key(seed: &[u8; 32]) -> SigningKey {
    SigningKey::new(seed).expect("any bytes are a key")
}

const AUTHORITY_SEED: [u8; 32] = [1; 32];
