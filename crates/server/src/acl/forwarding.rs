//! Passes a change to an administrator if signatures are required. The administrator checks the
//! caller's secret itself, and does not trust the agent that has sent it.

use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidings::acl::Peer;
use tidings::questions::Question;
use tidings::signatures::Role;
use tokio::time::{sleep, timeout};

use super::changing::{Change, Changed};
use super::records::{Stored, decode, encode};
use super::{Acl, AclError, KEYSPACE};
use crate::config::tokens::Token;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Forwarded {
    /// Asks whether the administrator could make a change now.
    Ready,
    /// It has the secret itself, because every member knows the hashes.
    Change { by: Option<Vec<u8>>, change: Change },
}

impl Acl {
    pub(super) async fn make_or_forward(
        &self,
        by: Option<&[u8]>,
        change: Change,
    ) -> Result<Changed, AclError> {
        let may_write = self.node.query(|view, _| {
            !view.is_signed(KEYSPACE)
                || view.trust().is_some_and(|it| it.certificate.has(Role::Administrator))
        });
        if may_write.await? {
            return self.make(change).await;
        }
        // The change is sent only once, because a second administrator would make it again.
        let to = self.find_administrator().await?;
        let request = Forwarded::Change { by: by.map(<[u8]>::to_vec), change };
        let failed =
            |what| AclError::Unavailable(format!("the administrator {:?} {what}", to.name));
        let changed = match self.ask(&to, &request, CHANGE_TIME).await {
            None => Err(failed("has not answered, so the change may or may not take effect")),
            Some(Err(AclError::UnknownToken)) => Err(failed(
                "does not know this token: expected one of `tidings acl`, or one in its http_tokens",
            )),
            Some(answer) => answer,
        }?;
        let fetched = timeout(FETCH_TIME, self.fetch(&to, &changed.records)).await;
        fetched
            .map_err(|_| failed("has made the change, but it has not reached this agent yet"))??;
        Ok(changed)
    }

    pub(super) async fn serve(&self, question: Question) {
        let answer = match decode(&question.text) {
            Some(Forwarded::Ready) => self.check_ready().await.map(|()| Changed::default()),
            Some(Forwarded::Change { by, change }) => {
                self.make_for(question.from, by.as_deref().map(Token::of), change).await
            }
            None => Err(AclError::Unavailable("it cannot read the request: upgrade it".to_owned())),
        };
        question.answer(encode(&answer));
    }

    async fn make_for(
        &self,
        from: SocketAddr,
        by: Option<Token>,
        change: Change,
    ) -> Result<Changed, AclError> {
        let caller = match by {
            Some(_) => self.resolve_or_sync(by).await,
            // The line `default` is only for the clients of this agent.
            None => self.unexpired(self.state().caller(None)),
        };
        let caller = caller.ok_or(AclError::UnknownToken)?;
        if !caller.rights.manages() && !matches!(change, Change::Bootstrap(_)) {
            return Err(AclError::Denied);
        }
        let changed = self.make(change).await?;
        for record in &changed.records {
            tracing::info!(
                "acl: wrote {:?} for {:?} through {}",
                record.key(),
                caller.accessor,
                from.ip()
            );
        }
        Ok(changed)
    }

    /// All agents try the administrators in the same order, so that one of them sees all names.
    async fn find_administrator(&self) -> Result<Peer, AclError> {
        let mut why = "start an agent that has this role and acl_default_policy".to_owned();
        for peer in self.replica.peers().await?.into_iter().filter(|peer| peer.is_administrator) {
            match self.ask(&peer, &Forwarded::Ready, READY_TIME).await {
                Some(Ok(_)) => return Ok(peer),
                Some(Err(error)) => why = format!("{:?} says: {error}", peer.name),
                None => {}
            }
        }
        Err(AclError::Unavailable(format!("no administrator can sign this change: {why}")))
    }

    async fn ask(
        &self,
        to: &Peer,
        request: &Forwarded,
        limit: Duration,
    ) -> Option<Result<Changed, AclError>> {
        decode(&self.replica.forward(to.id, &encode(request), limit).await.ok()?)
    }

    /// Waits until this agent has these records, or later ones.
    async fn fetch(&self, from: &Peer, records: &[Stored]) -> Result<(), AclError> {
        let has = |record: &Stored| {
            let (state, (kind, id)) = (self.state(), record.subject());
            let stamps = state.stamp(kind, id).zip(record.stamp());
            state.is_deleted(kind, id)
                || stamps.is_some_and(|(own, new)| own.modified_ms >= new.modified_ms)
        };
        loop {
            self.replica.sync(from.id).await?;
            self.refresh();
            if records.iter().all(has) {
                return Ok(());
            }
            sleep(FETCH_PAUSE).await;
        }
    }
}

const READY_TIME: Duration = Duration::from_secs(2);
const CHANGE_TIME: Duration = Duration::from_secs(10);
const FETCH_TIME: Duration = Duration::from_secs(5);
const FETCH_PAUSE: Duration = Duration::from_millis(50);
