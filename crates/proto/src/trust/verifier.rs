//! Decides whether a certificate counts: it knows the trusted authorities and all revocations.

use std::collections::BTreeMap;

use super::certificate::{AuthorityId, NodeCertificate};
use super::proof::RecordProof;
use super::revocation::Revocation;
use super::{Flaw, PublicKey, Signature, Verify, message};

#[derive(Clone, Debug)]
pub struct Verifier {
    cluster: String,
    verify: Verify,
    authorities: BTreeMap<AuthorityId, PublicKey>,
    /// The latest of each name. Those of an authority stay when it is no longer trusted.
    revoked: BTreeMap<AuthorityId, BTreeMap<String, Revocation>>,
}

impl Verifier {
    pub fn new(cluster: &str, verify: Verify) -> Verifier {
        let (authorities, revoked) = Default::default();
        Verifier { cluster: cluster.to_owned(), verify, authorities, revoked }
    }

    pub fn set_authorities(&mut self, keys: &[PublicKey]) {
        self.authorities = keys.iter().map(|key| (AuthorityId::of(key), *key)).collect();
    }

    pub fn authorities(&self) -> impl Iterator<Item = AuthorityId> {
        self.authorities.keys().copied()
    }

    /// Checks everything about a certificate at this time.
    pub fn check(&self, certificate: &NodeCertificate, wall_ms: u64) -> Result<(), Flaw> {
        let authority = self.authority_of(certificate, wall_ms)?;
        if certificate.is_signed_by(authority, self.verify) { Ok(()) } else { Err(Flaw::Forged) }
    }

    /// The part of [`Verifier::check`] that needs no signature and so takes no time.
    pub fn screen(&self, certificate: &NodeCertificate, wall_ms: u64) -> Result<(), Flaw> {
        self.authority_of(certificate, wall_ms).map(drop)
    }

    /// Checks the certificate and the signature in the facts of a member.
    pub fn check_record(
        &self,
        proof: &RecordProof,
        facts: &[u8],
        wall_ms: u64,
    ) -> Result<(), Flaw> {
        self.screen(&proof.certificate, wall_ms)?;
        if !proof.signs(facts, &self.cluster, self.verify) {
            return Err(Flaw::Forged);
        }
        self.check(&proof.certificate, wall_ms)
    }

    /// The bytes that a member of this cluster signs.
    pub fn message(&self, purpose: &str, body: &[u8]) -> Vec<u8> {
        message(purpose, &[self.cluster.as_bytes(), body])
    }

    /// Whether the holder of `key` has signed that [`Verifier::message`].
    pub fn is_signed(&self, key: &PublicKey, purpose: &str, body: &[u8], by: &Signature) -> bool {
        (self.verify)(key, &self.message(purpose, body), by)
    }

    /// Whether a revocation would take back more than those that are known.
    pub fn lacks(&self, revocation: &Revocation) -> bool {
        let known = self.revocation(revocation.authority, &revocation.name);
        known.is_none_or(|known| known.until_ms < revocation.until_ms)
    }

    pub fn check_revocation(&self, revocation: &Revocation) -> Result<(), Flaw> {
        let authority = self.authorities.get(&revocation.authority).ok_or(Flaw::Foreign)?;
        if revocation.is_signed_by(authority, self.verify) { Ok(()) } else { Err(Flaw::Forged) }
    }

    /// Adds a revocation that was checked.
    pub fn revoke(&mut self, revocation: Revocation) {
        if self.lacks(&revocation) {
            let of_authority = self.revoked.entry(revocation.authority).or_default();
            of_authority.insert(revocation.name.clone(), revocation);
        }
    }

    /// The revocations of the trusted authorities.
    pub fn revocations(&self) -> impl Iterator<Item = &Revocation> {
        self.authorities().filter_map(|id| self.revoked.get(&id)).flat_map(BTreeMap::values)
    }

    /// Those of all authorities that were ever trusted.
    pub fn all_revocations(&self) -> impl Iterator<Item = &Revocation> {
        self.revoked.values().flat_map(BTreeMap::values)
    }

    fn revocation(&self, authority: AuthorityId, name: &str) -> Option<&Revocation> {
        self.revoked.get(&authority)?.get(name)
    }

    fn authority_of(
        &self,
        certificate: &NodeCertificate,
        wall_ms: u64,
    ) -> Result<&PublicKey, Flaw> {
        let authority = self.authorities.get(&certificate.authority).ok_or(Flaw::Foreign)?;
        let revocation = self.revocation(certificate.authority, certificate.name());
        if revocation.is_some_and(|it| certificate.grant.issued_ms <= it.until_ms) {
            return Err(Flaw::Revoked);
        }
        if wall_ms >= certificate.grant.expires_ms { Err(Flaw::Expired) } else { Ok(authority) }
    }
}
