//! The loop's work for signatures: new certificates and authorities, and versions to publish.

use tidings_proto::View;
use tidings_proto::io::{CommandError, CommandId, Reply};
use tidings_proto::trust::Trust;
use tidings_proto::trust::revocation::Revocation;
use tokio::sync::oneshot;

use super::Driver;
use super::requests::{REPLIES_MAX, Waiting};
use crate::errors::signing::SigningError;

/// May refuse a new trust, right before the core takes it. It also gets the wall clock.
type TrustCheck =
    Box<dyn for<'a> FnOnce(&View<'a>, &Trust, u64) -> Result<(), SigningError> + Send>;

/// The outer error is that of the check, and the inner one that of the core.
type Replaced = Result<Result<(), CommandError>, SigningError>;

/// Requests of handles about signatures.
pub(crate) enum SigningRequest {
    Replace {
        trust: Box<Trust>,
        check: TrustCheck,
        reply: oneshot::Sender<Replaced>,
    },
    Revoke {
        checked: Vec<Revocation>,
        reply: oneshot::Sender<Result<(), CommandError>>,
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
            SigningRequest::Replace { trust, check, reply } => {
                let _ = reply.send(self.replace_trust(*trust, check)); // nobody waits
            }
            SigningRequest::Revoke { checked, reply } => {
                let _ = reply.send(self.add_revocations(checked)); // nobody waits
            }
            SigningRequest::Publish { reply, .. } if self.renewal.is_storing() => {
                let _ = reply.send(Err(CommandError::NotSynced)); // nobody waits
            }
            SigningRequest::Publish { reply, .. } if self.callers.replies.len() >= REPLIES_MAX => {
                let _ = reply.send(Err(CommandError::Busy)); // nobody waits
            }
            SigningRequest::Publish { keyspace, keys, reply } => {
                let (id, now) = (CommandId(self.number()), self.clock.now());
                self.callers.replies.insert(id, Waiting { leaving: false, _place: None, reply });
                self.core.publish(now, id, &keyspace, keys, &mut self.outbox);
                self.dispatch_outbox(now);
            }
        }
    }

    fn add_revocations(&mut self, checked: Vec<Revocation>) -> Result<(), CommandError> {
        if self.renewal.is_storing() {
            return Err(CommandError::NotSynced);
        }

        let now = self.clock.now();
        self.core.add_revocations(now, checked, &mut self.outbox);
        self.dispatch_outbox(now);
        Ok(())
    }

    fn replace_trust(&mut self, trust: Trust, check: TrustCheck) -> Replaced {
        if self.renewal.is_storing() {
            return Ok(Err(CommandError::NotSynced));
        }
        let now = self.clock.now();
        check(&self.core.view(), &trust, now.wall_ms)?;
        let replaced = self.core.set_trust(now, trust, &mut self.outbox);
        self.dispatch_outbox(now);
        self.readers.mirror.copy_certificate(&self.core.view());
        self.attachments.iter_mut().for_each(|it| it.note_trust());
        self.restart_attachments();
        Ok(replaced)
    }
}
