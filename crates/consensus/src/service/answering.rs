//! Gives each request of another node, or of this one, to the part that answers it.

use std::sync::Arc;

use tidings_proto::wire::record::Appended;
use tokio::time::{Instant, timeout_at};

use super::buffer::Buffer;
use super::knowledge::Heard;
use super::messages::{Answer, Hello, Refusal, Reply, Request, VERSION};
use super::rights::{OTHER_NAME, RAFT};
use super::seat::Order;
use super::times::MEMBER_BEATS;
use super::{Shared, backup};
use crate::Error;
use crate::cluster::{Later, Party, Right};
use crate::model::{Directory, LogId, VoterId};

impl Shared {
    /// The future is boxed, or every crate that awaits a request would compile all answers again.
    pub(super) fn answer<'a>(&'a self, request: Request, from: &'a dyn Party) -> Later<'a, Reply> {
        if request.is_backup() && !from.may(Right::Operate) {
            return Box::pin(self.route_backup(request, from));
        }
        if self.access.requires && !from.may(Right::Operate) {
            return Box::pin(self.route_checked(request, from));
        }
        Box::pin(self.route(request, from))
    }

    pub(super) async fn route(&self, request: Request, from: &dyn Party) -> Reply {
        self.admit(&request, from)?;
        match request {
            Request::Raft { log, voter, message } => {
                let is_sender = |name: &str| {
                    let is = from.is(name);
                    if !is {
                        from.reject(RAFT, OTHER_NAME);
                    }
                    is
                };
                let answer = self.seat.enter(log, voter)?.replica.answer(&message, is_sender).await;
                answer.map(|bytes| Answer::Bytes(Buffer(bytes))).ok_or(Refusal::NotVoter)
            }
            Request::Leader { log, task, .. } => {
                self.seat.member_of(log)?.lead(self, task, from).await
            }
            Request::Stale { log, read, .. } => {
                let member = self.seat.copy_of(log).ok_or(Refusal::NotVoter)?;
                match read {
                    Some(read) => member.read(self, read, false).await,
                    None => Ok(Answer::Done),
                }
            }
            // These are rare, so their futures should not enlarge those of all others.
            Request::Relay { log, task, .. } => Box::pin(self.relay(log, task, from)).await,
            Request::Relayed { log, task, origin } => {
                Box::pin(self.take_relayed((log, task), origin, from)).await
            }
            Request::RelayHello { log, name } => Box::pin(self.relay_hello(log, &name)).await,
            Request::Hello => Box::pin(self.hello()).await,
            Request::Learn(directory) => Box::pin(self.confirm(directory, from)).await,
            Request::Salvage { log, voter } => Box::pin(self.salvage_own(log, voter)).await,
            Request::Accept { voter, founding } => {
                done(self.seat.order(|done| Order::Accept(voter, founding, done)).await)
            }
            Request::Discard { log, voter, begun } => {
                done(self.seat.order(|done| Order::Discard { log, voter, begun, done }).await)
            }
            Request::Initialize { log, voter } => {
                let member = self.seat.enter(log, voter)?;
                let initialized =
                    Box::pin(member.replica.initialize(&member.founding.voters)).await;
                initialized.map_err(blocked)?;
                Ok(Answer::Done)
            }
        }
    }

    async fn hello(&self) -> Reply {
        let store = self.seat.order(Order::Lend).await;
        let loss = Appended(store.iter().flatten().find_map(|store| store.loss().cloned()));
        let voter = store.map(|store| store.map(|store| store.id()));
        let voter =
            voter.map(|id| if self.own.may(Right::Vote) { id } else { Err(Right::Vote.lacked()) });
        let mut copy = None;
        if let Some(member) = self.seat.member() {
            copy = Some(member.describe().await);
            self.hear_all(&member.directory());
        }
        Ok(Answer::Hello(Arc::new(Hello {
            version: VERSION,
            directory: self.knowledge.directory().as_deref().cloned(),
            configured: self.knowledge.configured.clone(),
            voter,
            copy,
            loss,
        })))
    }

    /// From the answer on, this node writes nothing to gossip under the prefixes of the directory.
    async fn confirm(&self, directory: Directory, from: &dyn Party) -> Reply {
        let heard = match from.may(Right::Vote) {
            true => self.hear(&directory),
            false => self.hear_from_voters(&directory).await?,
        };
        if heard == Heard::Foreign {
            let reason =
                format!("it belongs to another Raft log, {}", self.directory()?.founding.log);
            return Err(Error::Conflict { reason }.into());
        }
        self.remember().await.map_err(blocked)?;
        let mark = self.cluster.written().await.map_err(blocked)?;
        Ok(Answer::Bytes(Buffer(mark.to_vec())))
    }

    /// Waits for gossip to bring a directory that an administrator has sent, because only voters
    /// say what the log has.
    async fn hear_from_voters(&self, directory: &Directory) -> Result<Heard, Error> {
        let end = Instant::now() + self.beats(MEMBER_BEATS * 3 / 4);
        loop {
            let (change, heard) = (self.knowledge.next_change(), self.knowledge.compare(directory));
            if heard != Heard::Newer {
                return Ok(heard);
            }
            let late = |_| blocked("no voter has announced these prefixes to it".to_owned());
            timeout_at(end, change).await.map_err(late)?;
        }
    }

    async fn salvage_own(&self, log: LogId, voter: VoterId) -> Reply {
        let store = self.seat.order(Order::Lend).await.ok_or(Refusal::NotVoter)?;
        let store = store.map_err(blocked)?;
        let founding = store.founding().filter(|it| it.log == log && store.id() == voter);
        let founding = founding.ok_or(Refusal::NotVoter)?;
        let (last, state) = store.salvage().await.map_err(blocked)?.ok_or(Refusal::NotVoter)?;
        let backup = self.tasks.compute(backup::encode(founding, state)).await?;
        Ok(Answer::Salvaged { last, backup: Buffer(backup) })
    }
}

pub(super) fn blocked(reason: String) -> Error {
    Error::Blocked { reason }
}

fn done(outcome: Option<Result<(), Refusal>>) -> Reply {
    outcome.ok_or(Refusal::NotVoter)?.map(|()| Answer::Done)
}
