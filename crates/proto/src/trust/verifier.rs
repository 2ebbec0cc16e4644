//! Decides whether a certificate counts: it knows the authorities, their issuers and revocations.

use std::collections::BTreeMap;
use std::sync::Arc;

use immutable_chunkmap::map::Map;

use super::certificate::{AuthorityId, NodeCertificate};
use super::delegation::Delegation;
use super::proof::RecordProof;
use super::revocation::Revocation;
use super::{Flaw, PublicKey, Signature, Verify, message};

/// Other threads hold copies, so each change makes one. Copies share their revocations.
#[derive(Clone, Debug)]
pub struct Verifier {
    cluster: String,
    verify: Verify,
    authorities: BTreeMap<AuthorityId, PublicKey>,
    /// Those of an authority that is no longer trusted wait for [`Verifier::take_retired`].
    revoked: BTreeMap<AuthorityId, RevokedNames>,
    /// By the id of the issuer. They stay when their authority is no longer trusted.
    issuers: BTreeMap<AuthorityId, Delegation>,
}

/// The revocations of one authority.
#[derive(Clone, Debug, Default)]
struct RevokedNames {
    latest: Map<Arc<str>, Arc<Revocation>, CHUNK_NAMES>,
    name_bytes: usize,
}

impl Verifier {
    pub fn new(cluster: &str, verify: Verify) -> Verifier {
        let (authorities, revoked, issuers) = Default::default();
        Verifier { cluster: cluster.to_owned(), verify, authorities, revoked, issuers }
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

    /// A verifier that knows only the authorities.
    pub(crate) fn without_revocations(&self) -> Verifier {
        Verifier {
            cluster: self.cluster.clone(),
            authorities: self.authorities.clone(),
            revoked: BTreeMap::new(),
            issuers: BTreeMap::new(),
            verify: self.verify,
        }
    }

    /// Adds a revocation that was checked.
    pub fn revoke(&mut self, revocation: Revocation) {
        if self.lacks(&revocation) {
            self.revoked.entry(revocation.authority).or_default().insert(revocation);
        }
    }

    /// The revocations of the trusted authorities.
    pub fn revocations(&self) -> impl Iterator<Item = &Revocation> {
        self.trusted_names().flat_map(RevokedNames::iter)
    }

    pub fn revocation_count(&self) -> usize {
        self.trusted_names().map(|names| names.latest.len()).sum()
    }

    /// The length of all names in [`Verifier::revocations`] together.
    pub fn revoked_name_bytes(&self) -> usize {
        self.trusted_names().map(|names| names.name_bytes).sum()
    }

    /// Also those of the authorities that are no longer trusted.
    pub fn all_revocations(&self) -> impl Iterator<Item = &Revocation> {
        self.revoked.values().flat_map(RevokedNames::iter)
    }

    /// The latest revocation of a name by this authority.
    pub fn revocation(&self, authority: AuthorityId, name: &str) -> Option<&Revocation> {
        self.revoked.get(&authority)?.latest.get(name).map(Arc::as_ref)
    }

    /// An authority that is no longer trusted, and whose revocations are still here.
    pub fn retired(&self) -> Option<AuthorityId> {
        self.revoked.keys().copied().find(|id| !self.authorities.contains_key(id))
    }

    /// Removes one revocation of such an authority.
    pub fn take_retired(&mut self) -> Option<Arc<Revocation>> {
        let authority = self.retired()?;
        let names = self.revoked.get_mut(&authority)?;

        let taken = names.pop();
        if names.latest.len() == 0 {
            self.revoked.remove(&authority);
        }
        taken
    }

    pub fn has_delegation(&self, delegation: &Delegation) -> bool {
        self.issuers.contains_key(&delegation.id)
    }

    /// Only an authority can delegate, so there are no chains of issuers.
    pub fn check_delegation(&self, delegation: &Delegation) -> Result<(), Flaw> {
        let authority = self.authorities.get(&delegation.authority).ok_or(Flaw::Foreign)?;
        if delegation.is_signed_by(authority, self.verify) { Ok(()) } else { Err(Flaw::Forged) }
    }

    /// Adds a delegation that was checked. The scope of a key never changes.
    pub fn delegate(&mut self, delegation: Delegation) {
        self.issuers.entry(delegation.id).or_insert(delegation);
    }

    /// The delegations of the trusted authorities, including those that are revoked.
    pub fn delegations(&self) -> impl Iterator<Item = &Delegation> {
        self.issuers.values().filter(|it| self.authorities.contains_key(&it.authority))
    }

    /// The delegation of an issuer that counts now.
    pub fn issuer(&self, id: AuthorityId) -> Result<&Delegation, Flaw> {
        let known = self.issuers.get(&id).filter(|it| self.authorities.contains_key(&it.authority));
        let delegation = known.ok_or(Flaw::Foreign)?;
        match self.revocation(delegation.authority, &delegation.revoked_as) {
            Some(_) => Err(Flaw::Revoked),
            None => Ok(delegation),
        }
    }

    /// An issuer chooses the time in its certificates, so for issuers a revocation has no end.
    pub fn is_revoked_for_issuers(&self, name: &str) -> bool {
        self.authorities().any(|id| self.revocation(id, name).is_some())
    }

    fn issuer_of(&self, certificate: &NodeCertificate) -> Result<&PublicKey, Flaw> {
        let issuer = self.issuer(certificate.authority)?;
        if self.is_revoked_for_issuers(certificate.name()) {
            return Err(Flaw::Revoked);
        }
        if issuer.scope.allows(&certificate.grant) { Ok(&issuer.key) } else { Err(Flaw::Forged) }
    }

    fn trusted_names(&self) -> impl Iterator<Item = &RevokedNames> {
        self.authorities().filter_map(|id| self.revoked.get(&id))
    }

    fn authority_of(
        &self,
        certificate: &NodeCertificate,
        wall_ms: u64,
    ) -> Result<&PublicKey, Flaw> {
        let authority = match self.authorities.get(&certificate.authority) {
            Some(key) => key,
            None => self.issuer_of(certificate)?,
        };
        let revocation = self.revocation(certificate.authority, certificate.name());
        if revocation.is_some_and(|it| certificate.grant.issued_ms <= it.until_ms) {
            return Err(Flaw::Revoked);
        }
        if wall_ms >= certificate.grant.expires_ms { Err(Flaw::Expired) } else { Ok(authority) }
    }
}

impl RevokedNames {
    fn iter(&self) -> impl Iterator<Item = &Revocation> {
        self.latest.into_iter().map(|(_, revocation)| &**revocation)
    }

    fn insert(&mut self, revocation: Revocation) {
        let name = Arc::<str>::from(revocation.name.as_str());
        let name_bytes = name.len();
        if self.latest.insert_cow(name, Arc::new(revocation)).is_none() {
            self.name_bytes += name_bytes;
        }
    }

    fn pop(&mut self) -> Option<Arc<Revocation>> {
        let name = Arc::clone(self.latest.into_iter().next()?.0);
        self.name_bytes -= name.len();
        self.latest.remove_cow(&name)
    }
}

/// A change copies a chunk of so many names, and the path to it.
const CHUNK_NAMES: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::trust::certificate::{Grant, Role};
    use crate::trust::delegation::Scope;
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
                || Delegation::decode(bytes).is_ok_and(|it| verifier.check_delegation(&it).is_ok())
        };
        for whole in [certificate.bytes(), revocation.bytes(), delegation("ca").bytes()] {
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

    fn delegation(authority: &str) -> Delegation {
        let scope = Scope {
            issuer: "i".into(),
            names: vec!["web-*".into()],
            except: vec!["web-db".into()],
            services: vec!["web".into(), "api-*".into()],
            lifetime_ms: 900,
        };
        Delegation::issue(&PretendKey::of(authority), PretendKey::of("i").public_key(), &scope)
            .unwrap()
    }

    fn enrolled(change: fn(&mut Grant)) -> NodeCertificate {
        let mut grant = Grant { roles: Vec::new(), ..grant("web-1", 100) };
        change(&mut grant);
        NodeCertificate::issue(&PretendKey::of("i"), [1; 32], grant).unwrap()
    }

    #[test]
    fn nothing_counts_that_an_issuer_signs_beyond_its_scope() {
        let mut verifier = trusting(&["ca"]);
        assert_eq!(verifier.check(&enrolled(|_| ()), 0), Err(Flaw::Foreign));
        verifier.delegate(delegation("ca"));
        assert_eq!(verifier.check(&enrolled(|it| it.services.push("api-a*".into())), 0), Ok(()));
        assert_eq!(verifier.check(&enrolled(|_| ()), 1000), Err(Flaw::Expired));
        let beyond: [fn(&mut Grant); 8] = [
            |it| it.roles.push(Role::Store),
            |it| it.name = "db-1".into(),
            |it| it.name = "web-db".into(),
            |it| it.name = "web-DB".into(),
            |it| it.name = "web-db.".into(),
            |it| it.services.push("web*".into()),
            |it| it.services.push("api*".into()),
            |it| it.expires_ms += 1,
        ];
        for certificate in beyond.map(enrolled) {
            assert_eq!(verifier.check(&certificate, 0), Err(Flaw::Forged), "{certificate:?}");
        }
        let revocation = Revocation::issue(&PretendKey::of("i"), "web-1", 5).unwrap();
        assert_eq!(verifier.check_revocation(&revocation), Err(Flaw::Foreign));
        assert_eq!(verifier.check_delegation(&delegation("i")), Err(Flaw::Foreign));
        verifier.set_authorities(&[]);
        assert_eq!(verifier.check(&enrolled(|_| ()), 0), Err(Flaw::Foreign));
    }

    #[test]
    fn a_revocation_of_a_name_or_an_issuer_also_covers_what_the_issuer_signs_later() {
        for (authority, name) in [("ca", "web-1"), ("other", "web-1"), ("ca", "issuer*i")] {
            let mut verifier = trusting(&["ca", "other"]);
            verifier.revoke(Revocation::issue(&PretendKey::of(authority), name, 5).unwrap());
            verifier.delegate(delegation("ca"));
            assert_eq!(verifier.check(&enrolled(|_| ()), 200), Err(Flaw::Revoked));
        }
    }

    #[test]
    fn an_identity_is_bound_to_one_name() {
        let id = bound_id("a", NodeId([7; 16]));
        assert!(is_bound(id, "a") && !is_bound(id, "b") && !is_bound(NodeId([7; 16]), "a"));
        assert_ne!(id.short(), bound_id("a", NodeId([8; 16])).short());
    }
}
