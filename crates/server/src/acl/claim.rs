//! Decides which of all attempts at a bootstrap succeeds.
//!
//! The log has keys only under the prefixes of users, so attempts take turns by the order of their
//! sessions. In its turn, an attempt needs a majority of the voters that lacks the mark, and then a
//! majority that has stored it. Any two majorities share a voter, so no later attempt succeeds.

use std::time::Duration;

use tidings::acl::Inquiry;
use tidings_consensus::Error;
use tidings_consensus::model::{Behavior, Session, SessionSpec};
use tidings_consensus::service::{Consistency, SessionScope};
use tidings_proto::base::policy::BOOTSTRAPPED;
use tokio::time::{sleep, timeout};

use super::bootstrap::NO_LOG;
use super::{Acl, AclError};

impl Acl {
    pub(super) async fn claim(&self) -> Result<(), AclError> {
        let spec = SessionSpec {
            name: SESSION.to_owned(),
            node: self.node.name().to_owned(),
            follows_node: false,
            node_checks: Vec::new(),
            service_checks: Vec::new(),
            ttl: Some(TTL),
            ttl_text: format!("{}s", TTL.as_secs()),
            lock_delay: Duration::ZERO,
            behavior: Behavior::Release,
        };
        let session = self.node.consensus().create_session(spec).await.map_err(failed)?;
        let claimed = self.claim_with(&session).await;
        if let Err(error) = self.node.consensus().destroy_session(session.id).await {
            tracing::debug!("acl: the session of a bootstrap is left to expire: {error}");
        }
        claimed
    }

    async fn claim_with(&self, session: &Session) -> Result<(), AclError> {
        let unavailable = |text: &str| AclError::Unavailable(text.to_owned());
        let turn = timeout(TURN_TIME, self.wait_for_turn(session)).await;
        turn.map_err(|_| unavailable("another bootstrap is under way"))?.map_err(failed)?;
        let (log, members) = (self.node.consensus(), self.node.members());
        let voters = log.directory().ok_or_else(|| failed(Error::NoLog))?.voters;
        let ids = || voters.iter().filter_map(|it| Some(members.get(&it.name)?.id)).collect();
        let majority = voters.len() / 2 + 1;
        if self.count(ids(), Inquiry::IsBootstrapped, true, 1).await > 0 {
            return Err(AclError::Bootstrapped);
        }
        if self.count(ids(), Inquiry::IsBootstrapped, false, majority).await < majority {
            return Err(unavailable("a bootstrap needs most voters to be synced and upgraded"));
        }
        self.replica.mark_bootstrapped().await?;
        let stored = self.count(ids(), Inquiry::HasStored(BOOTSTRAPPED.to_vec()), true, majority);
        // If the session has ended, another attempt may have had its turn meanwhile.
        if stored.await < majority || log.renew_session(session.id).await.is_err() {
            return Err(unavailable(
                "the voters have not confirmed the bootstrap, and it cannot be repeated: run \
                 `tidings token-file add FILE --access management` for the file http_tokens",
            ));
        }
        Ok(())
    }

    async fn wait_for_turn(&self, own: &Session) -> Result<(), Error> {
        loop {
            let all =
                self.node.consensus().sessions(SessionScope::All, Consistency::Linearizable, None);
            let is_before = |it: &Session| {
                it.spec.name == SESSION && it.id != own.id && it.create_index <= own.create_index
            };
            if !all.await?.sessions.iter().any(|it| is_before(it)) {
                return Ok(());
            }
            sleep(TURN_PAUSE).await;
        }
    }
}

fn failed(error: Error) -> AclError {
    AclError::Unavailable(if error == Error::NoLog { NO_LOG.to_owned() } else { error.to_string() })
}

const SESSION: &str = "tidings: ACL bootstrap";
const TTL: Duration = Duration::from_secs(15);
const TURN_TIME: Duration = Duration::from_secs(4);
const TURN_PAUSE: Duration = Duration::from_millis(50);
