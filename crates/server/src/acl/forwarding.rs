//! Passes a change to an administrator if signatures are required. The administrator checks the
//! caller's secret itself, and does not trust the agent that has sent it.

use std::net::SocketAddr;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidings::Stopped;
use tidings::acl::Peer;
use tidings::questions::Question;
use tidings::signatures::Role;
use tidings_proto::trust::Trust;
use tokio::time::{sleep, timeout};

use super::changing::{Change, Changed};
use super::records::{Stored, decode, encode, encode_with};
use super::requests::Request;
use super::{Acl, AclError, Caller, KEYSPACE};
use crate::config::tokens::Token;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Forwarded {
    /// Asks whether the administrator could make a change now.
    Ready,
    /// It has the secret itself, because every member knows the hashes.
    Change { by: Option<Vec<u8>>, change: Change },
    /// A write to the catalog or to prepared queries.
    Request { by: Option<Vec<u8>>, request: Request },
}

impl Forwarded {
    fn encode(&self) -> Vec<u8> {
        let records = match self {
            Forwarded::Change { change: Change::Put(_, record), .. } => {
                std::slice::from_ref(&**record)
            }
            Forwarded::Change { change: Change::Restore(records), .. } => records,
            _ => &[],
        };
        encode_with(self, records)
    }
}

impl Acl {
    pub(super) async fn make_or_forward(
        &self,
        by: Option<&[u8]>,
        change: Change,
    ) -> Result<Changed, AclError> {
        if !self.needs_administrator().await? {
            return self.make(change).await;
        }

        let request = Forwarded::Change { by: by.map(<[u8]>::to_vec), change };
        let (to, changed): (_, Changed) = self.forward(&request).await?;
        self.fetch(&to, || std::future::ready(Ok(self.has_records(&changed.records)))).await?;
        Ok(changed)
    }

    /// Whether signatures are required, and this agent lacks the role for changes.
    pub async fn needs_administrator(&self) -> Result<bool, Stopped> {
        let lacks_role = |trust: &Trust| !trust.certificate.has(Role::Administrator);
        self.node
            .query(move |view, _| view.is_signed(KEYSPACE) && view.trust().is_none_or(lacks_role))
            .await
    }

    /// The change is sent only once, because a second administrator would make it again.
    pub(super) async fn forward<T: DeserializeOwned>(
        &self,
        request: &Forwarded,
    ) -> Result<(Peer, T), AclError> {
        let to = self.find_administrator().await?;
        match self.ask(&to, request, CHANGE_TIME).await {
            None => Err(failed(&to, "has not answered, so the change may or may not take effect")),
            Some(Err(AclError::UnknownToken)) => Err(failed(
                &to,
                "does not know this token: expected one of `tidings acl`, or one in its http_tokens",
            )),
            Some(answer) => Ok((to, answer?)),
        }
    }

    pub(super) async fn serve(&self, question: Question) {
        let answer = match decode(&question.text) {
            _ if !self.is_on() => Err(AclError::Unavailable("its ACLs are off".to_owned())),
            Some(Forwarded::Ready) => self.check_ready().await.map(|()| Changed::default()),
            Some(Forwarded::Change { by, change }) => {
                self.make_for(question.from, by.as_deref().map(Token::of), change).await
            }
            Some(Forwarded::Request { by, request }) => {
                let by = by.as_deref().map(Token::of);
                let reply = self.answer_for(question.from, by, request).await;
                return question.answer(encode(&reply));
            }
            None => Err(AclError::Unavailable("it cannot read the request: upgrade it".to_owned())),
        };
        question.answer(encode(&answer));
    }

    pub(super) async fn forwarded_caller(&self, by: Option<Token>) -> Result<Caller, AclError> {
        let caller = match by {
            Some(_) => self.resolve_or_sync(by).await,
            // The line `default` is only for the clients of this agent.
            None => self.unexpired(self.state().caller(None)),
        };
        caller.ok_or(AclError::UnknownToken)
    }

    async fn make_for(
        &self,
        from: SocketAddr,
        by: Option<Token>,
        change: Change,
    ) -> Result<Changed, AclError> {
        let caller = self.forwarded_caller(by).await?;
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
            match self.ask::<Changed>(&peer, &Forwarded::Ready, READY_TIME).await {
                Some(Ok(_)) => return Ok(peer),
                Some(Err(error)) => why = format!("{:?} says: {error}", peer.name),
                None => {}
            }
        }
        Err(AclError::Unavailable(format!("no administrator can sign this change: {why}")))
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        to: &Peer,
        request: &Forwarded,
        limit: Duration,
    ) -> Option<Result<T, AclError>> {
        decode(&self.replica.forward(to.id, &request.encode(), limit).await.ok()?)
    }

    /// Syncs with an administrator until its change has arrived.
    pub(super) async fn fetch<F: Future<Output = Result<bool, Stopped>>>(
        &self,
        from: &Peer,
        has_arrived: impl Fn() -> F,
    ) -> Result<(), AclError> {
        let fetching = async {
            loop {
                self.replica.sync(from.id).await?;
                self.refresh();
                if has_arrived().await? {
                    return Ok(());
                }
                sleep(FETCH_PAUSE).await;
            }
        };

        let late = |_| failed(from, "has made the change, but it has not reached this agent yet");
        timeout(FETCH_TIME, fetching).await.map_err(late)?
    }

    /// Whether this agent has these records, or later ones.
    fn has_records(&self, records: &[Stored]) -> bool {
        let state = self.state();
        records.iter().all(|record| {
            let (kind, id) = record.subject();
            let stamps = state.stamp(kind, id).zip(record.stamp());
            state.is_deleted(kind, id)
                || stamps.is_some_and(|(own, new)| own.modified_ms >= new.modified_ms)
        })
    }
}

fn failed(administrator: &Peer, what: &str) -> AclError {
    AclError::Unavailable(format!("the administrator {:?} {what}", administrator.name))
}

const READY_TIME: Duration = Duration::from_secs(2);
const CHANGE_TIME: Duration = Duration::from_secs(10);
const FETCH_TIME: Duration = Duration::from_secs(5);
const FETCH_PAUSE: Duration = Duration::from_millis(50);
