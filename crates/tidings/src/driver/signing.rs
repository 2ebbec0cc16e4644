//! The loop's work for signatures: new certificates and authorities, and versions to publish.

use tidings_proto::io::{CommandError, CommandId, Reply};
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Flaw, Trust};
use tokio::sync::oneshot;

use super::{Driver, REPLIES_MAX, Waiting};
use crate::signatures::{Refused, Signing, SigningError, dropped_by, has_unsigned_externals};

/// Requests of handles about signatures.
pub(crate) enum SigningRequest {
    Replace {
        trust: Box<Trust>,
        signing: Signing,
        force: bool,
        reply: oneshot::Sender<Result<(), SigningError>>,
    },
    Publish {
        keyspace: String,
        keys: Vec<(Vec<u8>, Vec<u8>)>,
        reply: oneshot::Sender<Result<Reply, CommandError>>,
    },
}

impl Driver {
    pub(super) fn answer_signing(&mut self, request: SigningRequest) {
        match request {
            SigningRequest::Replace { trust, signing, force, reply } => {
                let _ = reply.send(self.replace_trust(*trust, &signing, force)); // nobody waits
            }
            SigningRequest::Publish { reply, .. } if self.renewal.is_storing() => {
                let _ = reply.send(Err(CommandError::NotSynced)); // nobody waits
            }
            SigningRequest::Publish { reply, .. } if self.replies.len() >= REPLIES_MAX => {
                let _ = reply.send(Err(CommandError::Busy)); // nobody waits
            }
            SigningRequest::Publish { keyspace, keys, reply } => {
                let (id, now) = (CommandId(self.number()), self.clock.now());
                self.replies.insert(id, Waiting { leaving: false, reply });
                self.core.publish(now, id, &keyspace, keys, &mut self.outbox);
                self.dispatch_outbox(now);
            }
        }
    }

    fn replace_trust(
        &mut self,
        trust: Trust,
        signing: &Signing,
        force: bool,
    ) -> Result<(), SigningError> {
        if self.renewal.is_storing() {
            return Err(signing.refused(CommandError::NotSynced));
        }
        if !force {
            self.check_losses(&trust, signing)?;
        }
        let now = self.clock.now();
        let replaced = self.core.set_trust(now, trust, &mut self.outbox);
        self.dispatch_outbox(now);
        self.mirror.copy_certificate(&self.core.view());
        #[cfg(feature = "store")]
        self.store.note_trust();
        // The mode decides which services count.
        self.services.restart(&self.core.view());
        replaced.map_err(|refused| signing.refused(refused))
    }

    /// Fails if this node would lose anything by `trust`, other than what that revokes.
    fn check_losses(&self, trust: &Trust, signing: &Signing) -> Result<(), SigningError> {
        let view = self.core.view();
        let Some(mut verifier) = view.verifier().map(|it| Verifier::clone(it)) else {
            return Ok(());
        };
        verifier.set_authorities(&trust.authorities);
        trust.revocations.iter().for_each(|revocation| verifier.revoke(revocation.clone()));
        let members = if trust.requires { self.cut_off_by(&verifier) } else { Vec::new() };
        if !members.is_empty() {
            return Err(SigningError::CutsOff { members });
        }
        if trust.requires && has_unsigned_externals(&view) {
            return Err(SigningError::HidesExternals);
        }
        let documents = dropped_by(&view, &verifier, self.clock.now().wall_ms);
        if !documents.is_empty() {
            return Err(SigningError::DropsDocuments { documents });
        }
        signing.check_offers(&view, trust)
    }

    /// The other live members that this verifier would refuse, unless they are revoked. Those that are
    /// refused already do not count, or members that expire together would hold up each renewal.
    fn cut_off_by(&self, verifier: &Verifier) -> Vec<Refused> {
        let (view, now) = (self.core.view(), self.clock.now().wall_ms);
        let requires = view.trust().is_some_and(|trust| trust.requires);
        let others = view.members().filter(|it| it.id != self.identity.id && view.is_live(it.id));
        let refused = others.filter_map(|member| {
            let facts = view.facts(member.id)?;
            let flaw = facts.flaw(verifier, now)?;
            let is_refused = requires && view.flaw_of(&facts, now).is_some();
            (flaw != Flaw::Revoked && !is_refused).then_some(Refused { name: member.name, flaw })
        });
        refused.collect()
    }
}
