//! What the agent needs to check and to reload its settings. Any release may change it.

use tidings_proto::trust::Signatures;
use tidings_proto::trust::certificate::NodeCertificate;
use tidings_proto::trust::revocation::Revocation;
use tidings_proto::{Config, View};

use super::{Signing, SigningError, files};

#[doc(hidden)]
impl Signing {
    /// Whether a node of this name could start now, as far as that shows without its data directory.
    pub fn check_for(&self, name: &str, config: &Config, wall_ms: u64) -> Result<(), SigningError> {
        if self.mode == Signatures::Off {
            return Ok(());
        }
        tidings_proto::Node::check_trust(&self.read([0; 32])?, name, config, wall_ms)
            .map_err(|refused| self.refused(refused))
    }

    /// What is doubtful in the file of authorities. A start or a reload reports one that is unusable.
    pub fn warnings(&self) -> Vec<String> {
        let listed = files::read_authorities(&self.authorities).unwrap_or_default();
        listed.warnings.iter().map(|it| format!("{}: {it}", self.authorities.display())).collect()
    }
}

pub(crate) fn missed_by_revocations(view: &View<'_>) -> Vec<String> {
    let is_missed = |revocation: &&Revocation| {
        let member = view.member(&revocation.name).filter(|it| view.is_live(it.id));
        let proof = member.and_then(|it| view.facts(it.id)?.proof.clone());
        proof.is_some_and(|proof| {
            let NodeCertificate { authority, grant, .. } = &*proof.certificate;
            // The first one after a revocation can have the next millisecond.
            *authority == revocation.authority
                && grant.issued_ms > revocation.until_ms + 1
                && grant.begins_ms() > view.now().wall_ms
        })
    };
    let revocations = view.verifier().into_iter().flat_map(|it| it.revocations());
    revocations.filter(is_missed).map(|it| it.name.clone()).collect()
}
