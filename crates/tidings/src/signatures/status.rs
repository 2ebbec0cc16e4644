//! What a node reports about certificates and protected keyspaces.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use tidings_proto::View;
use tidings_proto::base::policy::EXTERNALS;
use tidings_proto::node::EntryView;
use tidings_proto::trust::Signatures;
use tidings_proto::trust::certificate::{NodeCertificate, Role, lists_service};
use tidings_proto::trust::delegation::REVOKED_ISSUER;
use tidings_proto::trust::verifier::Verifier;

use super::{Document, IssuerStatus, Refused, documents};
use crate::members::{Member, STORE_TAG, Status, TagGroup, TagGroups, VOTER_TAG};

/// The result of [`Node::signatures`](crate::Node::signatures).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SignatureStatus {
    /// The mode of this node. With `Off`, all else is empty.
    pub mode: Signatures,
    /// The certificate of this node.
    pub certificate: Option<CertificateStatus>,
    /// The ids of the trusted authorities.
    pub authorities: Vec<String>,
    /// The names that these have revoked. A name can have a later certificate that is valid.
    pub revoked: Vec<String>,
    /// The members that `Require` refuses, by name. In `Warn` they are still live.
    pub refused: Vec<Refused>,
    /// The live members that offer to vote or to store although their certificates lack that role,
    /// this node included, by name. `Require` ignores these offers.
    pub lacking_roles: Vec<(String, Role)>,
    /// The mode and the certificate of each live member that signs, this node included, by name.
    pub members: Vec<(Signatures, CertificateStatus)>,
    /// The protected keyspaces, each with the version that it shows.
    pub protected: Vec<(String, Option<Published>)>,
    /// The keyspaces that a publisher has signed, but that this node does not protect.
    pub unprotected: Vec<String>,
    /// In `Warn`, whether there are external services that no administrator has signed. `Require` hides
    /// them.
    pub has_unsigned_externals: bool,
    /// What the cluster would lose with the authority that has signed it. This leaves out the services
    /// of live members, which they sign again by themselves.
    pub documents: Vec<Document>,
    /// The issuers of the trusted authorities.
    pub issuers: Vec<IssuerStatus>,
    /// For how long this node has lacked a signed change that it knows of, or has been unable to
    /// compare with members that differ. It is normally zero, or a few round trips.
    pub lag: Duration,
}

/// What a certificate states.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateStatus {
    /// The name of its node.
    pub name: String,
    /// The id of its authority, or of its issuer.
    pub authority: String,
    /// When it was issued.
    pub issued: SystemTime,
    /// When it expires.
    pub expires: SystemTime,
    /// The roles of the node.
    pub roles: Vec<Role>,
    /// The services that the node may offer.
    pub services: Vec<String>,
}

/// A version of a protected keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    /// Its number, which is about the time of its signature in milliseconds since 1970.
    pub version: u64,
    /// The name of the node that has signed it.
    pub publisher: String,
    /// Its Merkle root.
    pub root: [u8; 32],
    /// The publisher is revoked, its authority is no longer trusted, or the version is more than an hour
    /// ahead. This node still shows it, but gives it to no other node, so a publisher should sign a new
    /// one.
    pub is_withdrawn: bool,
}

impl SignatureStatus {
    /// It leaves `revoked` empty, because that can take too long for the node's loop.
    pub(crate) fn of(view: &View<'_>, wall_ms: u64) -> SignatureStatus {
        let all = Vec::from_iter(view.members());
        let live = all.iter().filter(|member| view.is_live(member.id));
        let proofs = live.filter_map(|member| view.facts(member.id)?.proof.clone());
        let signers = proofs.map(|it| (mode(it.requires), CertificateStatus::of(&it.certificate)));

        let mut members = Vec::from_iter(signers.filter(|_| view.trust().is_some()));
        members.sort_by(|a, b| a.1.name.cmp(&b.1.name));
        let documents = documents::all(view);
        SignatureStatus { members, documents, ..SignatureStatus::among(all, view, wall_ms) }
    }

    /// The same without `members` and `documents`. `Require` lists the members that it refuses as
    /// failed or left, so it reads only those, and the ones that offer to vote or to store.
    pub(crate) fn summary(view: &View<'_>, groups: &TagGroups, wall_ms: u64) -> SignatureStatus {
        let warns = view.trust().is_some_and(|trust| !trust.requires);
        let notable = groups.iter().filter(|group| {
            let has_offer = group.tag(VOTER_TAG).or(group.tag(STORE_TAG)).is_some();
            warns || has_offer || group.status() != Status::Alive
        });

        let ids = BTreeSet::from_iter(notable.flat_map(TagGroup::ids).chain([view.me().id]));
        let members = ids.into_iter().filter_map(|id| view.member_by_id(id));
        SignatureStatus::among(members.collect(), view, wall_ms)
    }

    fn among(members: Vec<Member>, view: &View<'_>, wall_ms: u64) -> SignatureStatus {
        let (Some(trust), Some(verifier)) = (view.trust(), view.verifier()) else {
            return SignatureStatus::default();
        };
        let counted = members.iter().filter(|member| trust.requires || view.is_live(member.id));
        let mut refused = Vec::from_iter(counted.filter_map(|member| {
            let flaw = view.flaw_of(&*view.facts(member.id)?, wall_ms)?;
            Some(Refused { name: member.name.clone(), flaw })
        }));
        refused.sort_by(|a, b| a.name.cmp(&b.name));

        let published = |name: &String| {
            let version = view.published(name).map(|(root, is_withdrawn)| {
                let publisher = root.certificate().name().to_owned();
                Published { version: root.version, publisher, root: root.hash, is_withdrawn }
            });
            (name.clone(), version)
        };
        let issuers =
            verifier.delegations().map(|it| IssuerStatus::of(it, verifier.issuer(it.id).is_err()));
        SignatureStatus {
            mode: mode(trust.requires),
            certificate: Some(CertificateStatus::of(&trust.certificate)),
            authorities: verifier.authorities().map(|id| id.to_string()).collect(),
            issuers: issuers.collect(),
            refused,
            lag: view.signed_lag().unwrap_or_default(),
            lacking_roles: super::offers::lacking_roles(view, members.into_iter()),
            protected: trust.protected.iter().map(published).collect(),
            unprotected: view.unprotected(),
            has_unsigned_externals: has_unsigned_externals(view),
            ..SignatureStatus::default()
        }
    }
}

impl CertificateStatus {
    /// Whether it lists the service with this name.
    pub fn may_offer(&self, service: &str) -> bool {
        lists_service(&self.services, service)
    }

    pub(super) fn of(certificate: &NodeCertificate) -> CertificateStatus {
        let (grant, time) =
            (&certificate.grant, |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms));
        CertificateStatus {
            name: grant.name.clone(),
            authority: certificate.authority.to_string(),
            issued: time(grant.begins_ms()),
            expires: time(grant.expires_ms),
            roles: grant.roles.clone(),
            services: grant.services.clone(),
        }
    }
}

fn mode(requires: bool) -> Signatures {
    if requires { Signatures::Require } else { Signatures::Warn }
}

pub(crate) fn revoked_names(verifier: &Verifier) -> Vec<String> {
    let names = verifier.revocations().map(|revocation| &revocation.name);
    names.filter(|name| !name.starts_with(REVOKED_ISSUER)).cloned().collect()
}

pub(super) fn has_unsigned_externals(view: &View<'_>) -> bool {
    let is_unsigned = |it: EntryView| view.signed_entry(EXTERNALS, &it.key).is_none();
    !view.is_signed(EXTERNALS) && view.entries(EXTERNALS, b"").any(is_unsigned)
}
