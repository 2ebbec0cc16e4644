//! The task of one lock: it acquires the key, keeps the session alive, and cleans up.
//!
//! Each attempt has a session of its own, and ends by destroying it. That releases the key whether
//! or not the acquisition was confirmed, and an acquisition that is still on its way then fails.

use std::time::Duration;

use tidings_consensus::model::{
    Behavior, Bytes, Command, Failure, Holder, Listing, Operation, Scope, SessionId, SessionSpec,
    Transacted,
};
use tidings_consensus::{Consensus, Error as Inner, state};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::error::text;
use super::watch::Follower;
use super::{Error, RETRY_AFTER, Strong};
use crate::driver::departure::DepartureWatch;

/// Asks for the release, and takes its result.
pub(super) type Release = oneshot::Sender<Result<(), Error>>;
/// `None`: the key is taken, and the caller does not wait.
type Answer = Result<Option<Holder>, Error>;

/// The keeper closes the first channel when the lock is lost, and so does a crash of the node.
pub(super) fn start(
    strong: &Strong,
    key: Bytes,
    value: Bytes,
    waits: bool,
) -> Result<(mpsc::Sender<Release>, oneshot::Receiver<Answer>), Error> {
    let wish = Wish { strong: strong.clone(), key, value, waits };
    let write = Command::Transact(vec![wish.operation(SessionId([0; 16]))]);
    state::check(&write).map_err(Error::of)?;
    let ((release, releases), (answer, answered)) = (mpsc::channel(1), oneshot::channel());
    let caller = Caller { releases, leaving: strong.node.leaving() };
    strong.consensus().spawn(Keeper { wish, caller, answer: Some(answer) }.run());
    Ok((release, answered))
}

struct Keeper {
    wish: Wish,
    caller: Caller,
    answer: Option<oneshot::Sender<Answer>>,
}

struct Wish {
    strong: Strong,
    key: Bytes,
    value: Bytes,
    waits: bool,
}

struct Caller {
    releases: mpsc::Receiver<Release>,
    /// A node that leaves waits until this is dropped.
    leaving: DepartureWatch,
}

/// Why an attempt has ended.
enum End {
    Unwanted(Option<Release>),
    Taken,
    Failed(Error),
}

impl Keeper {
    async fn run(mut self) {
        let mut has_warned = false;
        while let Some(error) = self.attempt().await {
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!("still waiting for the lock {:?}: {error}", text(&self.wish.key));
            }
            tokio::select! {
                biased; // a random order would make runs on a test network differ
                _ = self.caller.gives_up() => return,
                () = sleep(RETRY_AFTER) => {}
            }
        }
    }

    /// Returns an error if there should be another attempt.
    async fn attempt(&mut self) -> Option<Error> {
        let began = Instant::now();
        // This is not cancelled, because only its answer names the session to destroy.
        let session = match self.wish.create_session().await {
            Ok(session) => session,
            Err(error) => return self.fail(error),
        };
        let end = tokio::select! {
            biased;
            release = self.caller.gives_up() => End::Unwanted(release),
            error = self.wish.renew(session, began) => End::Failed(error),
            held = self.wish.hold(session, &mut self.answer) => held.unwrap_or_else(End::Failed),
        };
        let (again, mut release) = match end {
            End::Unwanted(release) => (None, release),
            End::Taken => {
                self.reply(Ok(None));
                (None, None)
            }
            End::Failed(error) => (self.fail(error), None),
        };
        if again.is_none() {
            // The holder learns of the end before the key becomes free.
            self.answer = None;
            self.caller.releases.close();
            release = release.or_else(|| self.caller.releases.try_recv().ok());
        }
        self.wish.destroy(session, release).await;
        again
    }

    fn fail(&mut self, error: Error) -> Option<Error> {
        if self.answer.is_none() {
            tracing::warn!("the lock {:?} is lost: {error}", text(&self.wish.key));
        } else if self.wish.waits && error.passes() {
            return Some(error);
        }
        self.reply(Err(error));
        None
    }

    fn reply(&mut self, answer: Answer) {
        if let Some(caller) = self.answer.take() {
            let _ = caller.send(answer); // the caller gave up
        }
    }
}

impl Caller {
    async fn gives_up(&mut self) -> Option<Release> {
        tokio::select! {
            biased;
            release = self.releases.recv() => release,
            () = self.leaving.begun() => None,
        }
    }
}

impl Wish {
    async fn create_session(&self) -> Result<SessionId, Error> {
        let spec = SessionSpec {
            name: text(&self.key),
            node: self.strong.node.name().to_owned(),
            follows_node: true,
            node_checks: Vec::new(),
            service_checks: Vec::new(),
            ttl: Some(TTL),
            ttl_text: format!("{}s", TTL.as_secs()),
            lock_delay: Duration::ZERO,
            behavior: Behavior::Delete,
        };
        let has_joined = *self.strong.node.shared().synced.borrow();
        match self.consensus().create_session(spec).await {
            Ok(session) => Ok(session.id),
            Err(Inner::NoLog) if !has_joined => {
                Err(Error::Blocked { reason: "this node has not joined its cluster".to_owned() })
            }
            // If the session exists, it holds nothing and expires.
            Err(Inner::OutcomeUnknown { silent }) => Err(Error::NoQuorum { silent }),
            // The request is valid, so the leader does not yet see this node as alive.
            Err(Inner::Invalid { reason }) => Err(Error::Blocked { reason }),
            Err(error) => Err(Error::of(error)),
        }
    }

    /// Returns when the session may have expired. Times count from the sending of a request.
    async fn renew(&self, session: SessionId, mut renewed: Instant) -> Error {
        let mut due = renewed + TTL / RENEWALS;
        let mut cause = Error::NoQuorum { silent: Vec::new() };
        loop {
            let renewal = async {
                sleep_until(due).await;
                (Instant::now(), self.consensus().renew_session(session).await)
            };
            match timeout_at(renewed + TTL, renewal).await {
                Ok((sent, Ok(_))) => (renewed, due) = (sent, sent + TTL / RENEWALS),
                Ok((_, Err(error @ Inner::UnknownSession { .. }))) => return Error::of(error),
                Ok((_, Err(error))) => {
                    (cause, due) = (Error::of(error), Instant::now() + RETRY_AFTER);
                }
                Err(_) => return cause,
            }
        }
    }

    /// Acquires the key, answers the caller, and reads the key until it is lost. It is this blocking
    /// read that fails in time when the node is cut off.
    async fn hold(
        &self,
        session: SessionId,
        answer: &mut Option<oneshot::Sender<Answer>>,
    ) -> Result<End, Error> {
        let Some((holder, listing)) = self.acquire(session).await? else { return Ok(End::Taken) };
        if let Some(caller) = answer.take() {
            let _ = caller.send(Ok(Some(holder))); // if it gave up, `Caller::gives_up` says so
        }
        let mut key = Follower::after(&self.strong, self.scope(), listing);
        while key.next().await?.iter().any(|entry| entry.holder == Some(holder)) {}
        Err(Error::Conflict { reason: "its key was deleted, or its session has ended".to_owned() })
    }

    async fn acquire(&self, session: SessionId) -> Result<Option<(Holder, Listing)>, Error> {
        loop {
            let transacted = self.consensus().transact(vec![self.operation(session)]).await;
            let why = match transacted.map_err(Error::of)? {
                Transacted::Done { index, results } => {
                    let holder = Holder { session, token: index };
                    return Ok(Some((
                        holder,
                        Listing { index, entries: results.into(), age: Default::default() },
                    )));
                }
                Transacted::Failed(mut failed) => failed.pop().map(|failed| failed.why),
            };
            match why {
                Some(Failure::UnknownSession) => {
                    return Err(Error::of(Inner::UnknownSession { id: session }));
                }
                _ if !self.waits => return Ok(None),
                Some(Failure::Held) => {
                    let mut key = Follower::new(&self.strong, self.scope());
                    while key.next().await?.iter().any(|entry| entry.holder.is_some()) {}
                }
                // The end of a lock delay changes no key, so no read can wait for it.
                _ => sleep(DELAY_POLL).await,
            }
        }
    }

    /// Gives up after one TTL: nothing renews the session any more, so it expires.
    async fn destroy(&self, session: SessionId, mut release: Option<Release>) {
        let deadline = Instant::now() + TTL;
        loop {
            let destroyed = self.consensus().destroy_session(session).await.map_err(Error::of);
            let repeats = destroyed.as_ref().is_err_and(Error::passes) && Instant::now() < deadline;
            if let Some(release) = release.take() {
                let _ = release.send(destroyed); // the caller gave up
            }
            if !repeats {
                return;
            }
            sleep(RETRY_AFTER).await;
        }
    }

    fn operation(&self, session: SessionId) -> Operation {
        Operation::Lock { key: self.key.clone(), value: self.value.clone(), flags: 0, session }
    }

    fn scope(&self) -> Scope {
        Scope { key: self.key.clone(), is_prefix: false }
    }

    fn consensus(&self) -> &Consensus {
        self.strong.consensus()
    }
}

/// The leader ends a session after twice this time, so the holder gives up long before.
const TTL: Duration = Duration::from_secs(10);
/// Renewals in one TTL.
const RENEWALS: u32 = 3;
/// Each attempt during a lock delay costs an entry in the log.
const DELAY_POLL: Duration = Duration::from_millis(500);
