//! Takes a request to the voter that can answer it, on this node or on another one.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::contact::Leader;
use super::links::Lost;
use super::messages::{Answer, Found, Read, Refusal, Reply, Request, Subject, Task};
use super::times::{COPY_BEATS, DOUBT_BEATS, LEASE_BEATS, MEMBER_BEATS};
use super::{Consistency, Shared, Wait};
use crate::Error;
use crate::cluster::{Lane, Later, Right};
use crate::model::{Command, Directory, LogId, Outcome};

impl Shared {
    pub(super) fn directory(&self) -> Result<Arc<Directory>, Error> {
        self.knowledge.directory().ok_or(Error::NoLog)
    }

    /// Asks a member, which may be this node. The future is boxed, because answers can ask again.
    pub(super) fn ask<'a>(
        &'a self,
        name: &'a str,
        request: Request,
        limit: Duration,
    ) -> Later<'a, Result<Reply, Lost>> {
        if name == self.cluster.name() {
            return Box::pin(async move {
                let answering = async {
                    let _turn = self.turns.for_backup(&request).await;
                    self.answer(request, &*self.own).await
                };
                timeout(limit, answering).await.map_err(|_| Lost::Sent)
            });
        }
        let request = self.with_token(request);
        Box::pin(self.links.call(name, Lane::Forwarding, &request).within(limit))
    }

    /// Commits a command. It is sent again only if it has surely reached no log.
    pub(super) async fn propose(self: &Arc<Self>, command: Command) -> Result<Outcome, Error> {
        crate::state::check(&command)?;
        self.directory()?;
        let (task, began) = (Task::Propose(Arc::new(command)), Instant::now());
        let end = began + self.beats(LEASE_BEATS);
        let mut interest = None;
        loop {
            let leader = match self.own_leadership().or_else(|| self.recent_leader()) {
                Some(leader) => leader,
                None => {
                    interest.get_or_insert_with(|| self.keep_contact(began));
                    tokio::select! {
                        biased;
                        () = sleep_until(end) => return Err(self.no_quorum()),
                        leader = self.next_leader() => leader,
                        () = self.gives_up(began) => return Err(self.no_quorum()),
                    }
                }
            };
            match self.propose_to(&leader, task.clone(), began).await {
                Ok(Ok(Answer::Outcome(outcome))) => {
                    self.contact.heard_from(&leader);
                    return Ok(outcome);
                }
                Ok(Err(Refusal::Error(error))) => return Err(error),
                Ok(Err(Refusal::NotLeader | Refusal::NotVoter))
                | Err(Lost::NotSent | Lost::Unsupported) => self.try_another(&leader).await,
                Ok(Ok(_) | Err(Refusal::Unknown)) => {
                    self.contact.forget(&leader);
                    return Err(Error::OutcomeUnknown { silent: Vec::new() });
                }
                Err(Lost::Sent) => {
                    self.contact.forget(&leader);
                    return Err(self.outcome_unknown(&leader, began));
                }
            }
            if Instant::now() >= end {
                return Err(self.no_quorum());
            }
        }
    }

    async fn propose_to(
        self: &Arc<Self>,
        leader: &Leader,
        task: Task,
        began: Instant,
    ) -> Result<Reply, Lost> {
        let request = self.with_token(leader.request(task));
        let hopeless = async {
            sleep(self.beats(DOUBT_BEATS)).await;
            let _interest = self.keep_contact(began);
            tokio::select! {
                biased;
                () = sleep_until(began + self.beats(LEASE_BEATS)) => {}
                // The old leader may still learn that the command has committed.
                () = self.contact.replaced(leader) => sleep(self.heartbeat).await,
            }
        };
        if *leader.name == *self.cluster.name() {
            return tokio::select! {
                biased;
                reply = self.answer(request, &*self.own) => Ok(reply),
                () = hopeless => Err(Lost::Sent),
            };
        }
        let mut call = self.links.call(&leader.name, Lane::Forwarding, &request);
        tokio::select! {
            biased;
            reply = call.reply() => reply,
            () = hopeless => Err(call.cancel()),
        }
    }

    /// Gives the leader a task that may be repeated, for as long as the lease holds.
    pub(super) async fn ask_leader(
        self: &Arc<Self>,
        task: impl Fn() -> Task,
    ) -> Result<Answer, Error> {
        self.directory()?;
        let began = Instant::now();
        let asking = async {
            let mut interest = None;
            loop {
                let leader = match self.own_leadership().or_else(|| self.recent_leader()) {
                    Some(leader) => leader,
                    None => {
                        interest.get_or_insert_with(|| self.keep_contact(began));
                        self.next_leader().await
                    }
                };
                if let Some(answer) = self.ask_once(&leader, task()).await {
                    return answer;
                }
                self.try_another(&leader).await;
            }
        };
        let failing = async {
            sleep(self.beats(DOUBT_BEATS)).await;
            let _interest = self.keep_contact(began);
            self.lease_lost().await;
        };
        tokio::select! {
            biased;
            answer = asking => answer,
            () = failing => Err(self.no_quorum()),
        }
    }

    async fn ask_once(&self, leader: &Leader, task: Task) -> Option<Result<Answer, Error>> {
        let wait = match &task {
            Task::Read(Read { wait: Some(wait), .. }) => wait.limit,
            _ => Duration::ZERO,
        };
        let request = leader.request(task);
        let reply = tokio::select! {
            biased;
            reply = self.ask(&leader.name, request, wait + self.beats(COPY_BEATS)) => reply,
            () = self.contact.moved(leader) => return None,
        };
        match reply {
            Ok(Ok(answer)) => {
                self.contact.heard_from(leader);
                Some(Ok(answer))
            }
            Ok(Err(Refusal::Error(error))) => Some(Err(error)),
            _ => None,
        }
    }

    pub(super) async fn read(
        self: &Arc<Self>,
        of: Subject,
        consistency: Consistency,
        wait: Option<Wait>,
    ) -> Result<Found, Error> {
        #[cfg(feature = "_trials")]
        let consistency = if self.stale_reads { Consistency::Stale } else { consistency };
        let began = Instant::now();
        let read = || {
            let rest = |wait: Wait| wait.limit.min(WAIT_MAX).saturating_sub(began.elapsed());
            Read { of: of.clone(), wait: wait.map(|wait| Wait { limit: rest(wait), ..wait }) }
        };
        let mut patience = self.beats(LEASE_BEATS);
        if consistency != Consistency::Stale {
            match self.ask_leader(|| Task::Read(read())).await {
                Ok(Answer::Found { found, .. }) => return Ok(found),
                Ok(other) => return Err(other.unexpected()),
                Err(Error::NoQuorum { .. }) if consistency == Consistency::Preferred => {}
                Err(error) => return Err(error),
            }
            patience = self.beats(DOUBT_BEATS);
        }
        // A wait is split into parts, so that it does not stay with a voter that has died.
        let (part, mut failures) = (self.beats(MEMBER_BEATS), 0);
        loop {
            let (name, log) = self.any_voter(patience).await?;
            let mut read = read();
            let is_last = read.wait.is_none_or(|wait| wait.limit <= part);
            read.wait.iter_mut().for_each(|wait| wait.limit = wait.limit.min(part));
            match self
                .ask(
                    &name,
                    Request::Stale { log, read: Some(read), secret: Default::default() },
                    2 * part,
                )
                .await
            {
                Ok(Ok(Answer::Found { found, changed })) if changed || is_last => return Ok(found),
                Ok(Ok(_)) => failures = 0,
                Ok(Err(Refusal::Error(error))) => return Err(error),
                _ if failures == STALE_RETRIES => {
                    return Err(Error::NoQuorum { silent: vec![name] });
                }
                _ => failures += 1,
            }
        }
    }

    /// The first voter that says that it has a copy, which is this node if it has one.
    async fn any_voter(&self, patience: Duration) -> Result<(String, LogId), Error> {
        let directory = self.directory()?;
        let (log, mut asking) = (directory.founding.log, FuturesUnordered::new());
        let names = || directory.voters.iter().map(|voter| voter.name.as_str());
        let me = self.cluster.name();
        let is_voter = names().any(|name| name == me) && self.own.may(Right::Vote);
        if is_voter && self.seat.copy_of(log).is_some() {
            return Ok((me.to_owned(), log));
        }
        for name in names() {
            let reply = self.ask(
                name,
                Request::Stale { log, read: None, secret: Default::default() },
                patience,
            );
            asking.push(async move { (name, reply.await) });
        }
        while let Some((name, reply)) = asking.next().await {
            if let Ok(Ok(_)) = reply {
                return Ok((name.to_owned(), log));
            }
        }
        Err(Error::NoQuorum { silent: names().map(str::to_owned).collect() })
    }

    fn own_leadership(&self) -> Option<Leader> {
        let member = self.seat.member()?;
        let (term, log) = (member.replica.leading()?, member.founding.log);
        let is_known = self.knowledge.directory()?.founding.log == log;
        (is_known && self.own.may(Right::Vote)).then(|| Leader {
            name: self.cluster.name().into(),
            is_relay: false,
            log,
            term,
        })
    }

    /// The pause keeps a request from spinning while a leader is confirmed but refuses it.
    async fn try_another(&self, leader: &Leader) {
        self.contact.forget(leader);
        sleep(self.heartbeat / 20).await;
    }

    /// A node whose lease has run out gives a new request only a moment.
    async fn gives_up(&self, began: Instant) {
        sleep_until(began + self.beats(DOUBT_BEATS)).await;
        self.lease_lost().await;
    }

    fn no_quorum(&self) -> Error {
        Error::NoQuorum { silent: self.silent_voters() }
    }

    /// If the request failed soon, only the leader has been asked.
    fn outcome_unknown(&self, leader: &Leader, began: Instant) -> Error {
        let silent = match began.elapsed() < self.beats(LEASE_BEATS) {
            true if *leader.name == *self.cluster.name() => Vec::new(),
            true => vec![leader.name.to_string()],
            false => self.silent_voters(),
        };
        Error::OutcomeUnknown { silent }
    }
}

/// A longer blocking read returns after this time, as if it had run out.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(24 * 3600);
const STALE_RETRIES: u32 = 2;
