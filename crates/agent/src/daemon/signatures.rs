//! What the start and a reload do for signatures.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidings::Node;
use tidings::errors::OR_FORCE;
use tidings::signatures::{SigningError, read_certificate};
use tidings_proto::trust::PublicKey;
use tidings_proto::trust::verifier::Verifier;
use tidings_server::agent::AgentState;
use tidings_server::checks::check_services;
use tidings_server::config::signatures::SignatureSettings;
use tidings_server::failure::Failure;

/// Reads both files again, and takes over `newer` unless that needs a restart. If that is refused, or
/// if there are no usable settings, it still takes the revocations. It adds what it changed to `changed`.
pub(super) async fn reload(
    running: &mut SignatureSettings,
    newer: Option<&SignatureSettings>,
    agent: &AgentState,
    force: bool,
    changed: &mut Vec<String>,
) -> Result<(), Failure> {
    let usable = newer.filter(|newer| newer.is_on() == running.is_on());
    let enrolment = running.enrolment.clone();
    let wanted = SignatureSettings { enrolment, ..usable.unwrap_or(running).clone() };
    let before = InUse::of(&agent.node, running).await?;
    let applied = match newer {
        Some(_) => apply(&wanted, agent, force).await,
        None => Ok(()),
    };
    let revoked = match wanted.signing().filter(|_| newer.is_none() || applied.is_err()) {
        Some(signing) => agent.node.reload_revocations(&signing).await.map_err(failure),
        None => Ok(()),
    };
    if applied.is_ok() {
        *running = wanted;
    }
    let differences = before.differences(&InUse::of(&agent.node, running).await?);
    if differences.iter().any(|key| key == "signatures" || key == "certificate") {
        agent.registrar.publish_again();
    }
    changed.extend(differences);
    match (applied, revoked) {
        (Err(first), Err(second)) if first.to_string() != second.to_string() => {
            Err(second.after(&format!("{first}; the revocations are not read either")))
        }
        (applied, revoked) => applied.and(revoked),
    }
}

/// What a reload has accepted, but an operator should correct.
pub(super) async fn warnings(settings: &SignatureSettings, node: &Node) -> Vec<String> {
    let mut warnings = settings.warnings();
    // A node that has stopped ends the agent, which reports that.
    let missed = node.missed_by_revocations().await.unwrap_or_default();
    warnings.extend(missed.iter().map(|name| {
        format!(
            "{name:?} is revoked, but stays a member with a certificate from the future: run \
             `tidings authority revoke --force` for it, copy the file, and reload"
        )
    }));
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    warnings
}

async fn apply(wanted: &SignatureSettings, agent: &AgentState, force: bool) -> Result<(), Failure> {
    let Some(signing) = wanted.signing() else { return Ok(()) };
    if !force {
        let mut offered = agent.registrar.services();
        offered.retain(|service| agent.node.services().may_offer(service).is_ok());
        if let Some(file) = &wanted.certificate {
            read_certificate(file).map_err(|error| failure(error.into()))?;
        }
        check_services(wanted, &offered)
            .map_err(|hidden| Failure::Misuse(format!("{hidden}{OR_FORCE}")))?;
    }
    agent.node.reload_signatures(&signing, force).await.map_err(failure)
}

fn failure(error: SigningError) -> Failure {
    match error {
        SigningError::Stopped(_) => Failure::Failed(error.to_string()),
        _ => Failure::Misuse(error.to_string()),
    }
}

/// The settings, and what the node has from their files.
#[derive(Default)]
struct InUse {
    settings: SignatureSettings,
    certificate: Vec<u8>,
    authorities: Vec<PublicKey>,
    verifier: Option<Arc<Verifier>>,
    issuers: BTreeSet<PublicKey>,
}

impl InUse {
    async fn of(node: &Node, settings: &SignatureSettings) -> Result<InUse, Failure> {
        let trust = node.query(|view, _| view.trust().cloned().zip(view.verifier().cloned())).await;
        let settings = settings.clone();
        let Some((trust, verifier)) = trust.map_err(|stopped| failure(stopped.into()))? else {
            return Ok(InUse { settings, ..InUse::default() });
        };
        let verifier = Some(verifier);
        let certificate = trust.certificate.bytes().to_vec();
        let issuers = trust.delegations.iter().map(|it| it.key).collect();
        Ok(InUse { settings, certificate, authorities: trust.authorities, verifier, issuers })
    }

    fn lacks_revocations_of(&self, after: &InUse) -> bool {
        let both = self.verifier.as_ref().zip(after.verifier.as_ref());
        both.is_some_and(|(old, new)| new.revocations().any(|revocation| old.lacks(revocation)))
    }

    fn differences(&self, after: &InUse) -> Vec<String> {
        let (old, new) = (&self.settings, &after.settings);
        let differ = [
            ("signatures", old.mode != new.mode),
            (
                "certificate",
                old.certificate != new.certificate || self.certificate != after.certificate,
            ),
            (
                "authorities",
                old.authorities != new.authorities || self.authorities != after.authorities,
            ),
            ("revocations", self.lacks_revocations_of(after)),
            ("issuers", !after.issuers.is_subset(&self.issuers)),
            ("protected_keyspaces", old.protected != new.protected),
        ];
        differ.into_iter().filter(|(_, differs)| *differs).map(|(key, _)| key.to_owned()).collect()
    }
}
