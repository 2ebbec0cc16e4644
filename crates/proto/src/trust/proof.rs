//! The proof with which the facts of a member end. The member signs its facts anew for each
//! incarnation and standing. Nodes that do not sign forward it like any field that they do not know.

use std::sync::{Arc, OnceLock};

use super::certificate::{CERTIFICATE_BYTES_MAX, NodeCertificate, split_signed};
use super::{PublicKey, Trust, Verify, message};
use crate::wire::codec::{Decoded, Reader, put_bytes, put_u64};

#[derive(Debug)]
pub struct RecordProof {
    pub certificate: Arc<NodeCertificate>,
    /// The public key with which the process agrees on a key with each peer.
    pub exchange: PublicKey,
    /// Whether the member requires signatures.
    pub requires: bool,
    pub incarnation: u64,
    /// The number of the standing.
    pub standing: u8,
    /// The length of the facts before the proof.
    pub begins: usize,
    is_sound: OnceLock<bool>,
}

impl RecordProof {
    /// Appends a proof to facts that have none.
    pub fn append(
        facts: &mut Vec<u8>,
        trust: &Trust,
        cluster: &str,
        incarnation: u64,
        standing: u8,
    ) {
        facts.push(FIELD);
        put_bytes(facts, trust.certificate.bytes());
        facts.extend_from_slice(&trust.exchange);
        put_u64(facts, incarnation);
        facts.extend_from_slice(&[standing, u8::from(trust.requires)]);
        let signature = trust.signer.sign(&message(PURPOSE, &[cluster.as_bytes(), facts]));
        facts.extend_from_slice(&signature);
    }

    /// Reads the proof that follows the first `begins` bytes of facts. Anything else there is a
    /// field of a later version.
    pub fn find(facts: &[u8], begins: usize) -> Option<RecordProof> {
        RecordProof::read(facts.get(begins..)?.strip_prefix(&[FIELD])?, begins).ok()
    }

    fn read(bytes: &[u8], begins: usize) -> Decoded<RecordProof> {
        let mut r = Reader::new(split_signed(bytes)?.0);
        let certificate = NodeCertificate::decode(r.bytes(CERTIFICATE_BYTES_MAX, "certificate")?)?;
        let (exchange, incarnation) = (r.array("exchange key")?, r.u64("incarnation")?);
        let (standing, mode) = (r.u8("standing")?, r.u8("mode")?);
        Ok(RecordProof {
            certificate: Arc::new(certificate),
            exchange,
            incarnation,
            standing,
            requires: mode & 1 == 1,
            begins,
            is_sound: OnceLock::new(),
        })
    }

    /// Whether the signature was checked before, so that asking again costs nothing.
    pub fn is_checked(&self) -> bool {
        self.is_sound.get().is_some()
    }

    /// Whether the holder of the certificate has signed `facts`, which end with this proof.
    pub(super) fn signs(&self, facts: &[u8], cluster: &str, verify: Verify) -> bool {
        *self.is_sound.get_or_init(|| {
            split_signed(facts).is_ok_and(|(body, signature)| {
                let message = message(PURPOSE, &[cluster.as_bytes(), body]);
                verify(&self.certificate.key, &message, signature)
            })
        })
    }
}

/// The bytes of the facts decide whether two proofs are equal; this compares what they state.
impl PartialEq for RecordProof {
    fn eq(&self, other: &RecordProof) -> bool {
        (&self.certificate, self.exchange, self.requires)
            == (&other.certificate, other.exchange, other.requires)
    }
}

const FIELD: u8 = 1;
const PURPOSE: &str = "member record";
