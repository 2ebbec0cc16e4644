//! A stand-in for a signature scheme, for simulations and tests. Anybody could forge its signatures,
//! so a simulated liar is only given its own [`PretendKey`].

use std::sync::Arc;

use super::certificate::{Grant, NodeCertificate};
use super::{PublicKey, Signature, Signer, Trust};

#[derive(Clone, Copy, Debug)]
pub struct PretendKey(PublicKey);

impl PretendKey {
    pub fn of(holder: &str) -> PretendKey {
        PretendKey(*blake3::hash(holder.as_bytes()).as_bytes())
    }

    /// What the node of this grant needs to require signatures, with this key as its authority.
    pub fn trust(&self, grant: Grant) -> Trust {
        let signer = PretendKey::of(&grant.name);
        let certificate = NodeCertificate::issue(self, signer.0, grant).expect("a valid grant");
        Trust {
            requires: true,
            verify,
            signer: Arc::new(signer),
            certificate: Arc::new(certificate),
            exchange: signer.0,
            authorities: vec![self.0],
            revocations: Vec::new(),
            delegations: Vec::new(),
            protected: Vec::new(),
        }
    }
}

impl Signer for PretendKey {
    fn public_key(&self) -> PublicKey {
        self.0
    }

    fn sign(&self, message: &[u8]) -> Signature {
        let mut signature = [0; 64];
        blake3::Hasher::new_keyed(&self.0).update(message).finalize_xof().fill(&mut signature);
        signature
    }
}

pub fn verify(key: &PublicKey, message: &[u8], signature: &Signature) -> bool {
    PretendKey(*key).sign(message) == *signature
}
