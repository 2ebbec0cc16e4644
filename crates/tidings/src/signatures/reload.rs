//! Gives a running node new certificates, authorities and revocations.
//!
//! The node's loop also answers probes. So it gets only the revocations that it lacks, a few at a time.

use std::collections::BTreeSet;

use tidings_proto::View;
use tidings_proto::trust::delegation::REVOKED_ISSUER;
use tidings_proto::trust::revocation::Revocation;
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Signatures, Trust};
use tokio::sync::oneshot;

use super::growth::aside_if_large;
use super::{Signing, SigningError, files};
use crate::driver::signing::SigningRequest;
use crate::driver::{DriverRequest, Handle};
use crate::errors::Stopped;

/// What the node has before the reload.
struct Before {
    trust: Trust,
    verifier: Verifier,
    /// Those of the members, and of the authors of documents.
    names: BTreeSet<String>,
}

struct Reload {
    /// It has the new revocations that concern anybody whom the node knows, because these decide
    /// whether the reload loses anything.
    trust: Trust,
    /// The other new revocations.
    checked: Vec<Revocation>,
}

/// Makes the next trust from the files and the present one.
type ReadTrust = fn(&Signing, Trust) -> Result<Trust, SigningError>;

impl Signing {
    pub(crate) async fn reload(&self, node: &Handle, force: bool) -> Result<(), SigningError> {
        let before = match (node.query(|view, _| Before::of(view)).await?, self.mode) {
            (None, Signatures::Off) => return Ok(()),
            (Some(before), Signatures::Warn | Signatures::Require) => before,
            _ => return Err(SigningError::NeedsRestart),
        };

        let reload = self.prepare(before, |signing, trust| signing.read(trust.exchange)).await?;
        self.apply(node, reload, force).await
    }

    pub(crate) async fn reload_revocations(&self, node: &Handle) -> Result<(), SigningError> {
        let Some(before) = node.query(|view, _| Before::of(view)).await? else { return Ok(()) };
        let reload = self.prepare(before, Signing::read_revocations).await?;
        self.apply(node, reload, true).await
    }

    fn read_revocations(&self, trust: Trust) -> Result<Trust, SigningError> {
        let mut listed = files::read_authorities(&self.authorities)?;
        listed.keys.clone_from(&trust.authorities);
        Ok(Trust { revocations: listed.take_trusted_revocations(), ..trust })
    }

    async fn prepare(&self, before: Before, read: ReadTrust) -> Result<Reload, SigningError> {
        let signing = self.clone();
        let work = move || {
            let Before { trust, mut verifier, names } = before;
            let mut trust = read(&signing, trust)?;
            verifier.set_authorities(&trust.authorities);

            let mut checked = Vec::new();
            for revocation in std::mem::take(&mut trust.revocations) {
                if !verifier.lacks(&revocation) {
                    continue;
                }
                tidings_proto::Node::check_revocation(&verifier, &revocation)
                    .map_err(|refused| signing.refused(refused))?;
                verifier.revoke(revocation.clone());

                if names.contains(&revocation.name) || revocation.name.starts_with(REVOKED_ISSUER) {
                    trust.revocations.push(revocation);
                } else {
                    checked.push(revocation);
                }
            }
            Ok(Reload { trust, checked })
        };

        // The reading reports a file that is missing.
        let bytes = std::fs::metadata(&self.authorities).map_or(0, |file| file.len());
        aside_if_large(bytes, work).await
    }

    async fn apply(&self, node: &Handle, reload: Reload, force: bool) -> Result<(), SigningError> {
        self.replace_trust(node, reload.trust, force).await?;

        for batch in reload.checked.chunks(REVOCATIONS_PER_TURN) {
            let (reply, replied) = oneshot::channel();
            let request = SigningRequest::Revoke { checked: batch.to_vec(), reply };
            node.send_request(DriverRequest::Signing(request)).await?;
            replied.await.map_err(|_| Stopped)?.map_err(|refused| self.refused(refused))?;
        }
        Ok(())
    }

    async fn replace_trust(
        &self,
        node: &Handle,
        trust: Trust,
        force: bool,
    ) -> Result<(), SigningError> {
        let signing = self.clone();
        let check = Box::new(move |view: &View<'_>, trust: &Trust, wall_ms| match force {
            true => Ok(()),
            false => signing.check_losses(view, trust, wall_ms),
        });
        let (reply, replied) = oneshot::channel();
        let request = SigningRequest::Replace { trust: Box::new(trust), check, reply };
        node.send_request(DriverRequest::Signing(request)).await?;
        replied.await.map_err(|_| Stopped)??.map_err(|refused| self.refused(refused))
    }
}

impl Before {
    fn of(view: &View<'_>) -> Option<Before> {
        let members = view.members().map(|member| member.name);
        let authors =
            view.documents().map(|document| document.root.certificate().name().to_owned());
        Some(Before {
            trust: view.trust()?.clone(),
            verifier: Verifier::clone(view.verifier()?),
            names: members.chain(authors).collect(),
        })
    }
}

const REVOCATIONS_PER_TURN: usize = 500;
