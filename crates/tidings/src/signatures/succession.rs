//! What the commands need while one authority follows another, also if the old key is lost. This exists
//! for the agent, so any release may change it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use tidings_proto::trust::Signer;
use tidings_proto::trust::certificate::{AuthorityId, NodeCertificate};
use tidings_proto::trust::delegation::REVOKED_ISSUER;
use tidings_proto::trust::revocation::Revocation;

use super::editing::{Editor, Reserve};
use super::files::{self, Authorities, line, unwritable};
use super::issued::List;
pub use super::links::{Link, extended, leads_on};
use super::{Authority, CertificateStatus, FileError, IssuerStatus, IssuerTerms};

/// The last certificate of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Latest {
    /// What it states.
    pub certificate: CertificateStatus,
    /// Whether its authority has revoked it.
    pub is_revoked: bool,
    /// Whether the file lacks its authority, and so may lack its revocation too.
    pub is_retired: bool,
}

/// What a new issuer does about the names that earlier authorities have revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevokedNames {
    /// They stay out.
    CarryOver,
    /// They end with those authorities. This is safe once no revoked host has an enrolment token.
    Forget,
}

/// As [`Authority::delegate_unlisted`], which always carries the names over.
pub fn delegate(
    authority: &Authority,
    terms: &IssuerTerms,
    key_file: &Path,
    revoked: RevokedNames,
) -> Result<IssuerStatus, FileError> {
    authority.make_issuer(terms, key_file, revoked)
}

/// Repeats the revocations of other authorities for the names that an issuer `covers`.
pub fn carry_over(authority: &Authority, covers: &dyn Fn(&str) -> bool) -> Result<(), FileError> {
    let path = &authority.authorities;
    let listed = authority.listed()?;
    let id = AuthorityId::of(&authority.key.public_key());

    let mut own = BTreeSet::new();
    let mut inherited = BTreeSet::new();
    for revocation in of_hosts(&listed).filter(|revocation| covers(&revocation.name)) {
        let names = if revocation.authority == id { &mut own } else { &mut inherited };
        names.extend(listed.has_signed(revocation).then_some(&revocation.name));
    }

    let mut lines = String::new();
    for name in inherited.difference(&own) {
        // Issuers ignore the time. With 0, a certificate that the operator has reissued stays valid.
        let revocation = Revocation::issue(&authority.key, name, 0).expect("the name was decoded");
        lines += &line(files::REVOCATION, revocation.bytes(), name);
    }

    if lines.is_empty() { Ok(()) } else { Editor::open(path)?.add(&lines, Reserve::Keep) }
}

/// How many of the revoked names an issuer covers or has covered.
pub fn count_revoked_enrolled(authorities: &Path) -> Result<usize, FileError> {
    let listed = files::read_authorities(authorities)?;
    let is_covered = |name: &&String| listed.delegations.iter().any(|of| of.scope.covers(name));

    let names = of_hosts(&listed).map(|revocation| &revocation.name);
    Ok(BTreeSet::from_iter(names.filter(is_covered)).len())
}

/// Searches the lists in a folder of keys, and these files of nodes, which need not exist.
pub fn latest_certificates(
    folder: &Path,
    authorities: &Path,
    nodes: &[PathBuf],
) -> Result<BTreeMap<String, Latest>, FileError> {
    let listed = files::read_authorities(authorities)?;
    let holders = nodes.iter().filter_map(|file| files::read_holder(file).ok());
    let mut found = Vec::from_iter(holders.map(|holder| holder.certificate));

    for entry in std::fs::read_dir(folder).map_err(unwritable(folder))? {
        let path = entry.map_err(unwritable(folder))?.path();
        for key in listed.keys.iter().filter(|_| path.extension() == Some("issued".as_ref())) {
            let list = List::beside(&path.with_extension(""), AuthorityId::of(key));
            found.extend(list.read()?.certificates);
        }
    }

    found.sort_by_key(|certificate| certificate.grant.issued_ms);
    let is_revoked = listed.is_revoked();
    let trusted = Vec::from_iter(listed.keys.iter().map(AuthorityId::of));
    let latest = |certificate: &NodeCertificate| Latest {
        certificate: CertificateStatus::of(certificate),
        is_revoked: is_revoked(certificate),
        is_retired: !trusted.contains(&certificate.authority),
    };
    Ok(found
        .iter()
        .map(|certificate| (certificate.name().to_owned(), latest(certificate)))
        .collect())
}

/// Says what is expected, if no authority would issue a certificate with these terms.
pub fn check_terms(terms: &super::Terms) -> Result<(), String> {
    terms.check()
}

/// Removes all other authorities from the file, with their issuers and revocations.
pub fn trust_only(authority: &Authority) -> Result<(), FileError> {
    let path = &authority.authorities;
    let editor = Editor::open(path)?;
    let Authorities { revocations, delegations, .. } =
        files::parse_authorities(path, &editor.text)?;

    let mut text = line(files::AUTHORITY, &authority.key.public_key(), &authority.id()).to_string();

    let id = AuthorityId::of(&authority.key.public_key());
    for issuer in delegations.iter().filter(|issuer| issuer.authority == id) {
        text += &line(files::ISSUER, issuer.bytes(), &issuer.scope.issuer);
    }
    for revocation in revocations.iter().filter(|revocation| revocation.authority == id) {
        text += &line(files::REVOCATION, revocation.bytes(), &revocation.name);
    }
    editor.replace(&text)
}

fn of_hosts(listed: &Authorities) -> impl Iterator<Item = &Revocation> {
    listed.revocations.iter().filter(|revocation| !revocation.name.starts_with(REVOKED_ISSUER))
}
