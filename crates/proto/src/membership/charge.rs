//! What the accuser of a member signs.

use crate::base::id::NodeId;
use crate::membership::record::Cause;
use crate::trust::verifier::Verifier;
use crate::trust::{PublicKey, Signature, TaggedSignature, Trust, tagged};

#[derive(Clone, Copy, Debug)]
pub struct Charge {
    pub subject: NodeId,
    pub incarnation: u64,
    pub cause: Cause,
}

const PURPOSE: &str = "accusation";

impl Charge {
    pub fn sign(self, accuser: &Trust, verifier: &Verifier) -> TaggedSignature {
        let message = verifier.message(PURPOSE, &self.bytes());
        tagged(&accuser.certificate.key, &accuser.signer.sign(&message))
    }

    pub fn is_signed(self, key: &PublicKey, signature: &Signature, verifier: &Verifier) -> bool {
        verifier.is_signed(key, PURPOSE, &self.bytes(), signature)
    }

    fn bytes(self) -> Vec<u8> {
        [&self.subject.0[..], &self.incarnation.to_le_bytes(), &[self.cause.code()]].concat()
    }
}
