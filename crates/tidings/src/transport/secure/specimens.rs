//! Certificates and keys that are the same in every run, and the fuzz target for credentials. Only
//! fuzzing and tests use this module, through the feature `_trials`.

use std::sync::{Arc, LazyLock};

use tidings_proto::trust::certificate::{Grant, NodeCertificate, Role};
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Flaw, Signer, Trust};

use super::cost::CLUSTER;
use super::credentials::{self, Credentials};
use super::curve::{self, ExchangeKey, SigningKey};

/// When the certificates expire. They are issued at the time 0.
pub(super) const EXPIRES_MS: u64 = 1000;

pub(super) fn authority() -> SigningKey {
    SigningKey::new(&[1; 32]).expect("any bytes are a key")
}

pub(super) fn verifier() -> Verifier {
    let mut verifier = Verifier::new(CLUSTER, curve::verify);
    verifier.set_authorities(&[authority().public_key()]);
    verifier
}

/// One of the processes of a node that requires signatures.
pub(super) fn process(name: &str, start: u8) -> (Trust, ExchangeKey) {
    let seed = *blake3::hash(name.as_bytes()).as_bytes();
    let signer = SigningKey::new(&seed).expect("any bytes are a key");
    let exchange = ExchangeKey::new(blake3::keyed_hash(&seed, &[start]).as_bytes());
    let exchange = exchange.expect("any bytes are a key");
    let (name, roles, services) = (name.to_owned(), vec![Role::Voter], vec!["web-*".to_owned()]);
    let grant = Grant { name, issued_ms: 0, expires_ms: EXPIRES_MS, roles, services };
    let certificate = NodeCertificate::issue(&authority(), signer.public_key(), grant);
    let trust = Trust {
        requires: true,
        verify: curve::verify,
        signer: Arc::new(signer),
        certificate: Arc::new(certificate.expect("the grant is within the limits")),
        exchange: exchange.public(),
        authorities: vec![authority().public_key()],
        revocations: Vec::new(),
        delegations: Vec::new(),
        protected: Vec::new(),
    };
    (trust, exchange)
}

/// Only credentials that a certified node has made are accepted.
pub(crate) fn credentials(data: &[u8]) {
    static KNOWN: LazyLock<(Verifier, Vec<Credentials>)> = LazyLock::new(|| {
        (verifier(), samples().iter().filter_map(|it| Credentials::decode(it).ok()).collect())
    });
    let (verifier, genuine) = &*KNOWN;
    if let Some(flaw) = credentials::read_refusal(data) {
        assert!(flaw == Flaw::Forged || data.starts_with(&credentials::refusal(flaw)));
    }
    let Ok(read) = Credentials::decode(data) else { return };
    if read.check(verifier, 0).is_ok() {
        let states = |it: &Credentials| (it.exchange, it.certificate.clone());
        assert!(genuine.iter().any(|it| states(it) == states(&read)));
        assert_eq!(read.check(verifier, EXPIRES_MS).err(), Some(Flaw::Expired));
    }
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let of = |name: &str| Credentials::encode(&process(name, 0).0, &verifier());
    vec![of("a"), of(&"n".repeat(128)), credentials::refusal(Flaw::Revoked).to_vec()]
}
