//! The messages with which the ends of a connection show their certificates, or refuse one.
//!
//! ```text
//! credentials   X25519 key, 32 bytes   the node's signature over it, 64 bytes   certificate
//! refusal       "!"                    the flaw, 1 byte
//! ```
//! Credentials are no secret, and any holder of the keyring can repeat them. Only a message with
//! the key that is derived from them proves who has sent it.

use std::sync::Arc;

use tidings_proto::trust::certificate::{CERTIFICATE_BYTES_MAX, NodeCertificate};
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Flaw, PublicKey, Signature, Trust};
use tidings_proto::wire::codec::{Decoded, Reader, put_bytes};

/// Longer credentials are not read. This leaves room for the fields of later releases.
pub(crate) const CREDENTIALS_BYTES_MAX: usize = 4 * CERTIFICATE_BYTES_MAX;

/// What a peer states about itself.
#[derive(Debug)]
pub(crate) struct Credentials {
    pub(crate) exchange: PublicKey,
    signature: Signature,
    /// `None` if it cannot be read.
    pub(crate) certificate: Option<Arc<NodeCertificate>>,
}

impl Credentials {
    /// Those of this node. This makes a signature.
    pub(crate) fn encode(trust: &Trust, verifier: &Verifier) -> Vec<u8> {
        let body = signed(&trust.exchange, &trust.certificate);
        let signature = trust.signer.sign(&verifier.message(PURPOSE, &body));
        let mut out = [&trust.exchange[..], &signature].concat();
        put_bytes(&mut out, trust.certificate.bytes());
        out
    }

    /// Bytes after the known fields are ignored.
    pub(crate) fn decode(bytes: &[u8]) -> Decoded<Credentials> {
        let mut reader = Reader::new(bytes);
        let (exchange, signature) = (reader.array("exchange key")?, reader.array("signature")?);
        let certificate = reader.bytes(CREDENTIALS_BYTES_MAX, "certificate")?;
        let certificate = NodeCertificate::decode(certificate).ok().map(Arc::new);
        Ok(Credentials { exchange, signature, certificate })
    }

    /// The part of [`Credentials::check`] that takes no time.
    pub(crate) fn screen(
        &self,
        verifier: &Verifier,
        wall_ms: u64,
    ) -> Result<&Arc<NodeCertificate>, Flaw> {
        let certificate = self.certificate.as_ref().ok_or(Flaw::Forged)?;
        verifier.screen(certificate, wall_ms).map(|()| certificate)
    }

    /// Checks the signatures of the authority and of the node.
    pub(crate) fn check(
        &self,
        verifier: &Verifier,
        wall_ms: u64,
    ) -> Result<&Arc<NodeCertificate>, Flaw> {
        let certificate = self.screen(verifier, wall_ms)?;
        verifier.check(certificate, wall_ms)?;
        let body = signed(&self.exchange, certificate);
        let is_signed = verifier.is_signed(&certificate.key, PURPOSE, &body, &self.signature);
        if is_signed { Ok(certificate) } else { Err(Flaw::Forged) }
    }
}

/// Says why this node does not accept the peer. No request begins with its first byte.
pub(crate) fn refusal(flaw: Flaw) -> [u8; 2] {
    let code = FLAWS.iter().position(|known| *known == flaw).unwrap_or(FLAWS.len());
    [REFUSAL, code as u8]
}

/// `None` for any other message. The flaws of later releases count as [`Flaw::Forged`].
pub(crate) fn read_refusal(message: &[u8]) -> Option<Flaw> {
    let [REFUSAL, code, ..] = *message else { return None };
    Some(FLAWS.get(usize::from(code)).copied().unwrap_or(Flaw::Forged))
}

fn signed(exchange: &PublicKey, certificate: &NodeCertificate) -> Vec<u8> {
    [exchange, certificate.bytes()].concat()
}

const PURPOSE: &str = "credentials";
const REFUSAL: u8 = b'!';
/// In the order of their numbers on the wire.
const FLAWS: [Flaw; 5] = [Flaw::Missing, Flaw::Foreign, Flaw::Expired, Flaw::Revoked, Flaw::Forged];
