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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::trust::certificate::{Grant, Role};
    use crate::trust::pretend::{self, PretendKey};
    use crate::trust::{Signer, bound_id, is_bound};

    fn grant(name: &str, issued_ms: u64) -> Grant {
        let (roles, services) = (vec![Role::Store], vec!["web".to_owned(), "api-*".to_owned()]);
        Grant { name: name.to_owned(), issued_ms, expires_ms: 1000, roles, services }
    }

    fn issue(authority: &str, name: &str, issued_ms: u64) -> NodeCertificate {
        NodeCertificate::issue(&PretendKey::of(authority), [1; 32], grant(name, issued_ms)).unwrap()
    }

    fn trusting(authorities: &[&str]) -> Verifier {
        let mut verifier = Verifier::new("c", pretend::verify);
        let keys: Vec<_> = authorities.iter().map(|it| PretendKey::of(it).public_key()).collect();
        verifier.set_authorities(&keys);
        verifier
    }

    #[test]
    fn a_certificate_counts_until_it_expires_and_allows_what_it_lists() {
        let (verifier, certificate) = (trusting(&["old", "new"]), issue("new", "a", 0));
        assert_eq!(certificate.grant, grant("a", 0));
        assert_eq!(verifier.check(&certificate, 999), Ok(()));
        assert_eq!(verifier.check(&certificate, 1000), Err(Flaw::Expired));
        assert_eq!(trusting(&["old"]).check(&certificate, 0), Err(Flaw::Foreign));
        assert_eq!(Role::ALL.map(|role| certificate.has(role)), [false, true, false, false]);
        let services = ["web", "web2", "api-", "api-1", "api", ""];
        let allowed = services.map(|name| certificate.may_offer(name));
        assert_eq!(allowed, [true, false, true, true, false, false]);
    }

    #[test]
    fn no_certificate_or_revocation_with_a_flipped_bit_or_a_cut_counts() {
        let (verifier, certificate) = (trusting(&["ca"]), issue("ca", "a", 0));
        let revocation = Revocation::issue(&PretendKey::of("ca"), "a", 5).unwrap();
        let counts = |bytes: &[u8]| {
            NodeCertificate::decode(bytes).is_ok_and(|it| verifier.check(&it, 0).is_ok())
                || Revocation::decode(bytes).is_ok_and(|it| verifier.check_revocation(&it).is_ok())
        };
        for whole in [certificate.bytes(), revocation.bytes()] {
            assert!(counts(whole));
            assert!((0..whole.len()).all(|len| !counts(&whole[..len])));
            for bit in 0..whole.len() * 8 {
                let mut flipped = whole.to_vec();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert!(!counts(&flipped), "bit {bit}");
            }
        }
    }

    #[test]
    fn a_revocation_covers_the_earlier_certificates_of_one_name_and_is_never_undone() {
        let mut verifier = trusting(&["ca", "other"]);
        let revoke = |until| Revocation::issue(&PretendKey::of("ca"), "a", until).unwrap();
        verifier.revoke(revoke(10));
        verifier.revoke(revoke(3));
        verifier.set_authorities(&[]);
        assert_eq!((verifier.revocations().count(), verifier.all_revocations().count()), (0, 1));
        verifier.set_authorities(&["ca", "other"].map(|it| PretendKey::of(it).public_key()));
        assert_eq!(verifier.check(&issue("ca", "a", 10), 20), Err(Flaw::Revoked));
        for valid in [issue("ca", "a", 11), issue("ca", "b", 10), issue("other", "a", 10)] {
            assert_eq!(verifier.check(&valid, 20), Ok(()));
        }
    }

    #[test]
    fn an_identity_is_bound_to_one_name() {
        let id = bound_id("a", NodeId([7; 16]));
        assert!(is_bound(id, "a") && !is_bound(id, "b") && !is_bound(NodeId([7; 16]), "a"));
        assert_ne!(id.short(), bound_id("a", NodeId([8; 16])).short());
    }
}
