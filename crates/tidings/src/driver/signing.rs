//! The loop's work for signatures: new certificates and authorities, and versions to publish.

use tidings_proto::io::{CommandError, CommandId, Reply};
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Flaw, Trust};
use tokio::sync::oneshot;

use super::{Driver, REPLIES_MAX, Waiting};
use crate::signatures::{Refused, Signing, SigningError, has_unsigned_externals};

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
        let members = self.cut_off_by(&trust);
        if !members.is_empty() && !force {
            return Err(SigningError::CutsOff { members });
        }
        if !force && trust.requires && has_unsigned_externals(&self.core.view()) {
            return Err(SigningError::HidesExternals);
        }
        if !force {
            signing.check_offers(&self.core.view(), &trust)?;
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

    /// The other live members that this trust would refuse, unless they are revoked.
    fn cut_off_by(&self, trust: &Trust) -> Vec<Refused> {
        let (view, now) = (self.core.view(), self.clock.now().wall_ms);
        let Some(verifier) = view.verifier().filter(|_| trust.requires) else { return Vec::new() };
        let mut verifier = Verifier::clone(verifier);
        verifier.set_authorities(&trust.authorities);
        trust.revocations.iter().for_each(|revocation| verifier.revoke(revocation.clone()));
        let others = view.members().filter(|it| it.id != self.identity.id && view.is_live(it.id));
        let refused = others.filter_map(|member| {
            let flaw = view.facts(member.id)?.flaw(&verifier, now)?;
            (flaw != Flaw::Revoked).then_some(Refused { name: member.name, flaw })
        });
        refused.collect()
    }
}
