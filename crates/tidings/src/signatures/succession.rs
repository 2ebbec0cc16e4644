//! What the commands need while one authority follows another, also if the old key is lost. This exists
//! for the agent, so any release may change it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use tidings_proto::trust::Signer;
use tidings_proto::trust::certificate::{AuthorityId, NodeCertificate};

use super::files::{self, Authorities, line, unwritable};
use super::issued::List;
use super::{Authority, CertificateStatus, FileError};

/// The last certificate of a name.
#[derive(Clone, Debug)]
pub struct Latest {
    /// What it states.
    pub certificate: CertificateStatus,
    /// Whether its authority has revoked it.
    pub is_revoked: bool,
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
    let latest = |certificate: &NodeCertificate| Latest {
        certificate: CertificateStatus::of(certificate),
        is_revoked: is_revoked(&listed, certificate),
    };
    Ok(found
        .iter()
        .map(|certificate| (certificate.name().to_owned(), latest(certificate)))
        .collect())
}

/// What to tell the operator about a file of authorities that has grown large.
pub fn size_warning(authorities: &Path) -> Option<String> {
    files::size_warning(authorities).map(|why| format!("{}: {why}", authorities.display()))
}

/// Removes all other authorities from the file, and their revocations, which then cover nothing
/// valid. Those of the `remembered` names stay, and show who was shut out.
pub fn trust_only(authority: &Authority, remembered: &BTreeSet<&str>) -> Result<(), FileError> {
    let path = &authority.authorities;
    let Authorities { revocations, delegations, .. } = files::read_authorities(path)?;
    let key = authority.key.public_key();

    let mut text = line(files::AUTHORITY, &key, &authority.id()).to_string();
    for issuer in delegations.iter().filter(|issuer| issuer.authority == AuthorityId::of(&key)) {
        text += &line(files::ISSUER, issuer.bytes(), &issuer.scope.issuer);
    }
    for revocation in revocations {
        if revocation.authority == AuthorityId::of(&key) || remembered.contains(&*revocation.name) {
            text += &line(files::REVOCATION, revocation.bytes(), &revocation.name);
        }
    }
    if text.len() as u64 > files::FILE_BYTES_MAX {
        return Err(files::full(path));
    }

    let file = tidings_files::Replacement::begin_public(path).map_err(unwritable(path))?;
    file.finish_with(text.as_bytes()).map_err(unwritable(path))
}

fn is_revoked(listed: &Authorities, certificate: &NodeCertificate) -> bool {
    listed.revocations.iter().any(|revocation| {
        revocation.authority == certificate.authority
            && revocation.name == certificate.name()
            && certificate.grant.issued_ms <= revocation.until_ms
    })
}
