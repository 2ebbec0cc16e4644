//! What the agent needs to check and to reload its settings. Any release may change it.

use tidings_proto::trust::Signatures;
use tidings_proto::trust::certificate::NodeCertificate;
use tidings_proto::trust::delegation::REVOKED_ISSUER;
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::{Config, View};

use super::{Signing, SigningError, files};

#[doc(hidden)]
impl Signing {
    /// Whether a node of this name could start now, as far as that shows without its data directory.
    pub fn check_for(&self, name: &str, config: &Config, wall_ms: u64) -> Result<(), SigningError> {
        self.check_restart(name, config, wall_ms, None)
    }

    /// The same, without checking the signatures of the revocations that a running node knows.
    pub fn check_restart(
        &self,
        name: &str,
        config: &Config,
        wall_ms: u64,
        known: Option<&Verifier>,
    ) -> Result<(), SigningError> {
        if self.mode == Signatures::Off {
            return Ok(());
        }

        let mut trust = self.read([0; 32])?;
        trust.revocations.retain(|listed| {
            let known = known.and_then(|known| known.revocation(listed.authority, &listed.name));
            known != Some(listed) || listed.name == name || listed.name.starts_with(REVOKED_ISSUER)
        });
        tidings_proto::Node::check_trust(&trust, name, config, wall_ms)
            .map_err(|refused| self.refused(refused))
    }

    /// What is doubtful in the file of authorities. A start or a reload reports one that is unusable.
    pub fn warnings(&self) -> Vec<String> {
        let listed = files::read_authorities(&self.authorities).unwrap_or_default();
        listed.warnings.iter().map(|it| format!("{}: {it}", self.authorities.display())).collect()
    }
}

pub(crate) fn missed_by_revocations(view: &View<'_>) -> Vec<String> {
    let live = view.members().filter(|member| view.is_live(member.id));
    let missed = live.filter_map(|member| {
        let facts = view.facts(member.id)?;
        let NodeCertificate { authority, grant, .. } = &*facts.proof.as_ref()?.certificate;
        let revocation = view.verifier()?.revocation(*authority, &member.name)?;

        // The first one after a revocation can have the next millisecond.
        let is_later = grant.issued_ms > revocation.until_ms + 1;
        (is_later && grant.begins_ms() > view.now().wall_ms).then_some(member.name)
    });
    missed.collect()
}
