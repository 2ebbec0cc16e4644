//! Asks each chosen member on a stream of its own, within the budget of the node.
//!
//! Opening a stream has no effect on the member, so it may be given up and repeated. The query
//! itself is sent once. A reply counts only on the stream that carried the query, and only once.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::Instrument;

use super::answering::{Answering, Delivery};
use super::message::{Asked, Reply};
use super::{OPEN_MAX, PROTOCOL, Query, QueryError, Reason, Response, Responses, State};
use crate::driver::Ended;
use crate::driver::Shared;
use crate::driver::mirror::Mirror;
use crate::host::Host;
use crate::host::runtime::Hold;
use crate::members::{Member, Status};
use crate::transport::lasting::{Receiver, Sender, Streams};

/// What all queries of a node share.
pub(super) struct Budget {
    queries: Arc<Semaphore>,
    streams: Semaphore,
    /// Streams that have just begun to open. This paces a query, so that it delays no probe.
    openings: Semaphore,
}

impl Budget {
    pub(super) fn new(streams: usize) -> Budget {
        Budget {
            queries: Arc::new(Semaphore::new(OPEN_MAX)),
            streams: Semaphore::new(streams),
            openings: Semaphore::new(OPENINGS_MAX),
        }
    }

    /// Completes when all streams are in use. It looks once in each `period`.
    async fn exhausted(&self, period: Duration) {
        loop {
            sleep(period).await;
            if self.streams.available_permits() == 0 {
                return;
            }
        }
    }
}

/// One running query. It holds no handle of the node, so it does not keep the node alive.
pub(super) struct Asking {
    asked: Asked,
    began: Instant,
    deadline: Instant,
    budget: Arc<Budget>,
    streams: Arc<Streams>,
    answering: Arc<Answering>,
    mirror: Arc<Mirror>,
    ended: watch::Receiver<Option<Ended>>,
    /// Without it, a stop would cancel the tasks, and their members would get no response.
    _hold: Arc<Hold>,
}

type Outcome = Result<Vec<u8>, Reason>;

impl Asking {
    pub(super) fn start(
        node: &Shared,
        Query { name, payload, timeout, .. }: Query,
        chosen: Vec<&Member>,
    ) -> Result<Responses, QueryError> {
        let state: &State = node.state();
        let budget = state.budget.get_or_init(|| Budget::new(streams_max(&node.host)).into());
        let place = budget.queries.clone().try_acquire_owned();
        let place = place.map_err(|_| QueryError::TooManyOpen)?;

        let hold = node.runtime.hold().ok_or(QueryError::Stopped)?;
        let _runtime = node.runtime.handle().enter();
        let (began, me, mut tasks) = (Instant::now(), *node.id.borrow(), JoinSet::new());
        let asking = Arc::new(Asking {
            asked: Asked { name, from: node.name.clone(), time_left: timeout, payload },
            began,
            deadline: began + timeout,
            budget: budget.clone(),
            streams: node.streams.clone(),
            answering: state.answering.clone(),
            mirror: node.mirror.clone(),
            ended: node.ended.clone(),
            _hold: hold,
        });
        for member in &chosen {
            let route = match member.status {
                _ if member.id == me => Route::Here,
                Status::Failed => Route::None(Reason::MemberFailed),
                _ => Route::To(member.addr),
            };
            let response = asking.clone().response_of(member.name.clone(), route);
            tasks.spawn(response.instrument(node.runtime.span().clone()));
        }
        Ok(Responses::new(tasks, chosen.iter().map(|it| it.name.clone()).collect(), place))
    }

    async fn response_of(self: Arc<Self>, member: String, route: Route) -> Response {
        // The reason that holds if the time is up now.
        let mut so_far = Reason::NotAsked;
        let asked = async {
            match route {
                Route::Here => self.ask_here(&mut so_far).await,
                Route::To(addr) => self.ask((&member, addr), &mut so_far).await,
                Route::None(reason) => Err(reason),
            }
        };
        let settled = tokio::select! {
            biased;
            outcome = asked => Some(outcome),
            () = sleep_until(self.deadline) => None,
            reason = self.hopeless(&member) => Some(Err(reason)),
        };
        Response { member, result: settled.unwrap_or(Err(so_far)), elapsed: self.began.elapsed() }
    }

    async fn ask_here(&self, so_far: &mut Reason) -> Outcome {
        *so_far = Reason::TooSlow;
        outcome(match self.answering.deliver(self.message()) {
            Delivery::Settled(reply) => reply,
            Delivery::Pending(pending) => pending.reply().await,
        })
    }

    async fn ask(&self, member: (&str, SocketAddr), so_far: &mut Reason) -> Outcome {
        let (_place, (mut sender, mut receiver)) = self.open(member, so_far).await?;
        if Instant::now() >= self.deadline {
            return Err(so_far.clone());
        }
        *so_far = Reason::Interrupted;
        sender.send(&[self.message().encode()]).await.map_err(|_| Reason::Interrupted)?;
        loop {
            let message = receiver.receive().await.map_err(|_| {
                // The member closes the stream too when the time is up.
                if Instant::now() >= self.deadline { so_far.clone() } else { Reason::Interrupted }
            })?;
            match Reply::decode(&message).map_err(|_| Reason::Interrupted)? {
                Some(Reply::Received) => *so_far = Reason::TooSlow,
                Some(reply) => return outcome(reply),
                None => {}
            }
        }
    }

    /// Opens a stream. If the budget is used up, a silent member goes to the back of the queue.
    async fn open(
        &self,
        member: (&str, SocketAddr),
        so_far: &mut Reason,
    ) -> Result<(SemaphorePermit<'_>, (Sender, Receiver)), Reason> {
        let (mut patience, mut retries) = (PATIENCE, 0..RETRIES);
        loop {
            let place = self.budget.streams.acquire().await.expect("it is never closed");
            let turn = self.budget.openings.acquire().await.expect("it is never closed");
            *so_far = Reason::Unreachable("no connection in time".to_owned());
            // Boxed, so that members that wait in the queue cost little memory.
            let mut connect = Box::pin(self.streams.connect(member, PROTOCOL, 0));
            let opened = pin!(async {
                let quick = timeout(TURN, &mut connect).await;
                drop(turn);
                match quick {
                    Ok(opened) => opened,
                    Err(_) => connect.await,
                }
            });
            tokio::select! {
                biased;
                opened = opened => match opened {
                    Ok(stream) => return Ok((place, stream)),
                    Err(e) if e.kind() == ErrorKind::TimedOut => {}
                    Err(e) if e.kind() == ErrorKind::ConnectionReset && retries.next().is_some() => {}
                    Err(e) => return Err(refusal(&e)),
                },
                () = self.budget.exhausted(patience) => patience *= 2,
            }
        }
    }

    /// Completes when gossip finds the member failed, or this node has stopped.
    async fn hopeless(&self, member: &str) -> Reason {
        loop {
            sleep(LOOK_PERIOD).await;
            if self.ended.has_changed().is_err() {
                return Reason::Interrupted;
            }
            if self.mirror.members().get(member).is_some_and(|it| it.status == Status::Failed) {
                return Reason::MemberFailed;
            }
        }
    }

    fn message(&self) -> Asked {
        let time_left = self.deadline.saturating_duration_since(Instant::now());
        Asked { time_left, ..self.asked.clone() }
    }
}

enum Route {
    Here,
    To(SocketAddr),
    None(Reason),
}

fn outcome(reply: Reply) -> Outcome {
    match reply {
        Reply::Answer(answer) => Ok(answer),
        Reply::Failed(message) => Err(Reason::HandlerFailed(message)),
        Reply::NoHandler => Err(Reason::NoHandler),
        Reply::Busy => Err(Reason::Busy),
        Reply::Received => Err(Reason::TooSlow),
    }
}

fn refusal(error: &io::Error) -> Reason {
    match error.kind() {
        ErrorKind::ResourceBusy => Reason::Busy,
        _ => Reason::Unreachable(error.to_string()),
    }
}

/// Each stream needs a file, and queries take at most a quarter of those of the process.
fn streams_max(host: &Host) -> usize {
    #[cfg(target_os = "linux")]
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    #[cfg(not(target_os = "linux"))]
    let files = Some(512_u64);
    let files = files.filter(|_| host.is_real()).unwrap_or(u64::MAX);
    (files / 4).clamp(1, STREAMS_MAX) as usize
}

/// Streams of all queries of a node. Further members wait until one ends.
const STREAMS_MAX: u64 = 4096;
const OPENINGS_MAX: usize = 128;
/// How long an opening counts among [`OPENINGS_MAX`], so that silent members delay nobody for long.
const TURN: Duration = Duration::from_millis(10);
/// How long the first opening may keep its stream while others wait. It doubles with each attempt.
const PATIENCE: Duration = Duration::from_millis(250);
/// How often an opening that broke is repeated.
const RETRIES: u32 = 2;
const LOOK_PERIOD: Duration = Duration::from_millis(250);
