//! What a host and an issuer send each other. Both are lines like those of the files, and no secret.

use std::cmp::Reverse;

use tidings_proto::limits::NAME_BYTES_MAX;
use tidings_proto::trust::certificate::{
    CERTIFICATE_BYTES_MAX, NodeCertificate, read_time, split_signed,
};
use tidings_proto::trust::delegation::REVOKED_ISSUER;
use tidings_proto::trust::revocation::Revocation;
use tidings_proto::trust::{PublicKey, Signer, message};
use tidings_proto::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_varint};

use crate::signatures::files::{self, Authorities, line};
use crate::signatures::growth::LINE_BYTES;
use crate::transport::secure::curve;

/// A host asks for a certificate for the key with which it has signed this. Whoever repeats the
/// message gets a certificate for a key that they lack.
#[derive(Debug)]
pub struct Application {
    pub(crate) cluster: String,
    pub(crate) name: String,
    pub(crate) key: PublicKey,
    pub(crate) wall_ms: u64,
    /// Empty if the host has none yet.
    pub(crate) certificate: Vec<u8>,
    /// Such a host ignores the revocations in an answer.
    pub(crate) has_authorities: bool,
}

/// The new certificate, and all that the issuer knows from authorities.
pub(in crate::signatures) struct Answer {
    pub(in crate::signatures) certificate: NodeCertificate,
    pub(in crate::signatures) listed: Authorities,
}

impl Application {
    /// A longer text is no application.
    pub const BYTES_MAX: usize = 4096;

    /// `None` if it is malformed, or not signed with its key.
    pub fn read(text: &str) -> Option<Application> {
        let mut found = None;
        let mut take = |word: &str, bytes: &[u8]| {
            (word == PURPOSE && found.is_none()).then_some(())?;
            found = Some(Application::decode(bytes).ok()?);
            Some(())
        };
        files::parse_lines(text, &mut take).ok()?;
        found
    }

    /// The name that the host asks for.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn text(&self, signer: &dyn Signer) -> String {
        let mut out = vec![VERSION];
        out.extend_from_slice(&self.key);
        put_varint(&mut out, self.wall_ms);
        put_bytes(&mut out, self.cluster.as_bytes());
        put_bytes(&mut out, self.name.as_bytes());
        put_bytes(&mut out, &self.certificate);
        out.extend(self.has_authorities.then_some(HAS_AUTHORITIES));
        let signature = signer.sign(&message(PURPOSE, &[&out]));
        line(PURPOSE, &[&out[..], &signature].concat(), "").to_string()
    }

    fn decode(bytes: &[u8]) -> Decoded<Application> {
        let (body, signature) = split_signed(bytes)?;
        let mut r = Reader::new(body);
        if r.u8("version")? != VERSION {
            return Err(DecodeError::Invalid("version"));
        }
        let read = Application {
            key: r.array("key")?,
            wall_ms: read_time(&mut r)?,
            cluster: r.text(Application::BYTES_MAX, "cluster")?.to_owned(),
            name: r.text(NAME_BYTES_MAX, "name")?.to_owned(),
            certificate: r.bytes(CERTIFICATE_BYTES_MAX, "certificate")?.to_vec(),
            has_authorities: !r.is_empty() && r.u8("flags")? & HAS_AUTHORITIES != 0,
        };
        let is_signed = curve::verify(&read.key, &message(PURPOSE, &[body]), signature);
        if is_signed { Ok(read) } else { Err(DecodeError::Invalid("signature")) }
    }
}

impl Answer {
    /// Checks no signature.
    pub(in crate::signatures) fn read(text: &str) -> Option<Answer> {
        let (mut certificate, mut listed) = (None, Authorities::default());
        let mut take = |word: &str, bytes: &[u8]| match word {
            files::CERTIFICATE => {
                certificate.replace(NodeCertificate::decode(bytes).ok()?).is_none().then_some(())
            }
            _ => listed.add_line(word, bytes),
        };
        files::parse_lines(text, &mut take).ok()?;
        Some(Answer { certificate: certificate?, listed })
    }

    pub(in crate::signatures) fn text(&self) -> String {
        [line(files::CERTIFICATE, self.certificate.bytes(), "").as_str(), &self.authorities()]
            .concat()
    }

    /// The text of a file of authorities. If not all revocations fit, it has those of issuers and
    /// the latest others. Gossip brings the rest.
    pub(super) fn authorities(&self) -> String {
        let Authorities { keys, delegations, revocations, .. } = &self.listed;
        let keys = keys.iter().map(|key| line(files::AUTHORITY, key, ""));
        let issuers = delegations.iter().map(|it| line(files::ISSUER, it.bytes(), ""));
        let mut text: String = keys.chain(issuers).map(|line| line.to_string()).collect();

        for revocation in most_urgent(revocations.iter()) {
            let line = line(files::REVOCATION, revocation.bytes(), "");
            if text.len() + line.len() > LISTED_BYTES_MAX {
                break;
            }
            text += &line;
        }
        text
    }
}

/// No more than an answer could hold: first those of issuers, and then the latest.
pub(super) fn most_urgent<'a>(
    revocations: impl Iterator<Item = &'a Revocation>,
) -> Vec<Revocation> {
    let mut sorted = Vec::from_iter(revocations);
    sorted.sort_by_cached_key(|revocation| {
        Reverse((revocation.name.starts_with(REVOKED_ISSUER), revocation.until_ms))
    });
    sorted.into_iter().take(LISTED_BYTES_MAX / LINE_BYTES).cloned().collect()
}

/// A host refuses an answer of more than 8 MiB, of which the certificate takes a little.
const LISTED_BYTES_MAX: usize = (8 << 20) - 4 * CERTIFICATE_BYTES_MAX;
const VERSION: u8 = 1;
const HAS_AUTHORITIES: u8 = 1;
const PURPOSE: &str = "application";
