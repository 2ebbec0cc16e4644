//! The signed root of one version of a document.

use std::sync::Arc;

use super::collection::Collection;
use super::content::BlobHash;
use super::run::MemberRun;
use super::{Authorship, Subject};
use crate::base::hash::content_address;
use crate::limits::KEYSPACE_BYTES_MAX;
use crate::trust::certificate::{CERTIFICATE_BYTES_MAX, NodeCertificate, read_time, split_signed};
use crate::trust::verifier::Verifier;
use crate::trust::{Flaw, Trust};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_varint};

pub const ROOT_BYTES_MAX: usize = CERTIFICATE_BYTES_MAX + KEYSPACE_BYTES_MAX + 128;

#[derive(Debug)]
pub struct SignedRoot {
    pub subject: Subject,
    pub authorship: Authorship,
    /// The time of the signature in milliseconds, or one more than the version before it.
    pub version: u64,
    pub hash: BlobHash,
    author: RootAuthor,
    /// A hash of all of this, which stands for it in fingerprints.
    pub print: u128,
    bytes: Box<[u8]>,
}

#[derive(Debug)]
enum RootAuthor {
    Certified(Arc<NodeCertificate>),
    Run(MemberRun),
}

impl SignedRoot {
    /// Fails if the keyspace cannot be signed, or the version is too high.
    pub fn sign(
        trust: &Trust,
        verifier: &Verifier,
        keyspace: &str,
        version: u64,
        hash: &BlobHash,
    ) -> Decoded<SignedRoot> {
        let mut out = vec![VERSION];
        put_bytes(&mut out, keyspace.as_bytes());
        put_varint(&mut out, version);
        out.extend_from_slice(hash);
        put_bytes(&mut out, trust.certificate.bytes());
        let signature = trust.signer.sign(&verifier.message(PURPOSE, &out));
        SignedRoot::decode(&[&out[..], &signature].concat())
    }

    /// Does not check the signatures.
    pub fn decode(bytes: &[u8]) -> Decoded<SignedRoot> {
        let mut r = Reader::new(split_signed(bytes)?.0);
        if r.u8("root format")? != VERSION {
            return Err(DecodeError::Invalid("root format"));
        }
        let keyspace = r.text(KEYSPACE_BYTES_MAX, "keyspace")?;
        let authorship = Authorship::of(keyspace).ok_or(DecodeError::Invalid("keyspace"))?;
        let (version, hash) = (read_time(&mut r)?, r.array("root")?);
        let certificate = NodeCertificate::decode(r.bytes(CERTIFICATE_BYTES_MAX, "certificate")?)?;
        if !r.is_empty() {
            return Err(DecodeError::TooLong("root"));
        }
        let (subject, print) = (Subject::of(keyspace, certificate.name()), content_address(bytes));
        Ok(SignedRoot {
            subject,
            authorship,
            version,
            hash,
            author: RootAuthor::Certified(Arc::new(certificate)),
            print,
            bytes: bytes.into(),
        })
    }

    /// Refuses a root of the other collection.
    pub fn decode_in(collection: Collection, bytes: &[u8]) -> Decoded<SignedRoot> {
        if collection == Collection::SignedState {
            return SignedRoot::decode(bytes);
        }

        let (run, version, hash) = MemberRun::read_root(bytes)?;
        Ok(SignedRoot {
            subject: run.subject(),
            authorship: Authorship::Runs,
            version,
            hash,
            author: RootAuthor::Run(run),
            print: content_address(bytes),
            bytes: bytes.into(),
        })
    }

    pub fn collection(&self) -> Collection {
        match self.author {
            RootAuthor::Certified(_) => Collection::SignedState,
            RootAuthor::Run(_) => Collection::MemberKeys,
        }
    }

    /// Only for a root of signed state.
    pub fn certificate(&self) -> &NodeCertificate {
        self.shared_certificate().expect("the keys of a member have no certificate")
    }

    pub(crate) fn shared_certificate(&self) -> Option<&Arc<NodeCertificate>> {
        match &self.author {
            RootAuthor::Certified(certificate) => Some(certificate),
            RootAuthor::Run(_) => None,
        }
    }

    /// Uses `other` in place of its own copy, if the two are equal.
    pub(crate) fn share_certificate(&mut self, other: Option<&Arc<NodeCertificate>>) {
        if let Some(other) = other.filter(|&other| self.shared_certificate() == Some(other)) {
            self.author = RootAuthor::Certified(Arc::clone(other));
        }
    }

    /// The author, if this is the root of a member's keys.
    pub fn run(&self) -> Option<MemberRun> {
        match self.author {
            RootAuthor::Certified(_) => None,
            RootAuthor::Run(run) => Some(run),
        }
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn keyspace(&self) -> &Arc<str> {
        &self.subject.keyspace
    }

    /// The order is total, so all nodes end with the same version.
    pub fn replaces(&self, other: &SignedRoot) -> bool {
        (self.version, self.print) > (other.version, other.print)
    }

    /// The checks that need no signature. Services end with the certificate of their node. Other
    /// documents outlast it, so that the cluster's configuration does not expire.
    pub fn screen(&self, verifier: &Verifier, wall_ms: u64) -> Result<(), Flaw> {
        verifier.screen(self.certificate(), self.counts_at(wall_ms))
    }

    pub fn has_role(&self) -> bool {
        self.authorship.role().is_none_or(|role| self.certificate().has(role))
    }

    /// Checks the certificate and the signature, but not the role.
    pub fn check(&self, verifier: &Verifier, wall_ms: u64) -> Result<(), Flaw> {
        verifier.check(self.certificate(), self.counts_at(wall_ms))?;
        let (body, signature) = split_signed(&self.bytes).map_err(|_| Flaw::Forged)?;
        let is_signed = verifier.is_signed(&self.certificate().key, PURPOSE, body, signature);
        if is_signed { Ok(()) } else { Err(Flaw::Forged) }
    }

    fn counts_at(&self, wall_ms: u64) -> u64 {
        if self.authorship == Authorship::Owners { wall_ms } else { self.version }
    }
}

const VERSION: u8 = 1;
const PURPOSE: &str = "root";
