//! The task that owns the file of a voter. It starts and stops Raft as the voter joins and leaves
//! logs, and opens the file again after an error, under a new id if it is damaged.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::OptionFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use super::Shared;
use super::knowledge::Knowledge;
use super::links::Links;
use super::member::Member;
use super::messages::{Answer, Refusal, Request};
use crate::Error;
use crate::cluster::{Lane, Later, Trouble};
use crate::machine::locked;
use crate::model::{Founding, LogId, Loss, Voter, VoterId};
use crate::raft::{Location, Peers, Replica, Store, Timing};

/// The side of the task that the rest of the node sees.
pub(super) struct Seat {
    /// `None` on a node that was not started as a voter.
    orders: Option<mpsc::Sender<Order>>,
    member: Mutex<Option<Arc<Member>>>,
}

pub(super) enum Order {
    /// Asks for the open file, or why there is none.
    Lend(oneshot::Sender<Result<Store, String>>),
    Accept(VoterId, Founding, Done),
    Discard {
        log: LogId,
        voter: VoterId,
        begun: bool,
        done: Done,
    },
    Close(oneshot::Sender<()>),
}

type Done = oneshot::Sender<Result<(), Refusal>>;

struct Keeper {
    shared: Arc<Shared>,
    location: Location,
    timing: Timing,
    store: Result<Store, String>,
    /// Completes when the open files are gone or damaged.
    fault: Option<Later<'static, String>>,
    duties: Option<AbortHandle>,
    /// The position of the last configuration in its own log in which the member was a voter.
    voted_at: Option<u64>,
}

impl Seat {
    pub(super) fn new(orders: Option<mpsc::Sender<Order>>) -> Seat {
        Seat { orders, member: Mutex::default() }
    }

    pub(super) fn is_voter(&self) -> bool {
        self.orders.is_some()
    }

    pub(super) fn member(&self) -> Option<Arc<Member>> {
        locked(&self.member).clone()
    }

    pub(super) fn member_of(&self, log: LogId) -> Result<Arc<Member>, Refusal> {
        self.member().filter(|member| member.founding.log == log).ok_or(Refusal::NotVoter)
    }

    /// The member, if it has applied enough of this log to answer stale reads.
    pub(super) fn copy_of(&self, log: LogId) -> Option<Arc<Member>> {
        let member = self.member_of(log).ok()?;
        member.state(|state| state.index() > state.base()).then_some(member)
    }

    /// The member for a message to Raft. From now on, its log counts as begun.
    pub(super) fn enter(&self, log: LogId, voter: VoterId) -> Result<Arc<Member>, Refusal> {
        let member = locked(&self.member);
        let member = member.as_ref().filter(|it| it.founding.log == log && it.id == voter);
        let member = member.ok_or(Refusal::NotVoter)?;
        member.was_used.store(true, Ordering::SeqCst);
        Ok(member.clone())
    }

    /// `None` on a node that is no voter, or has stopped.
    pub(super) async fn order<T>(
        &self,
        order: impl FnOnce(oneshot::Sender<T>) -> Order,
    ) -> Option<T> {
        let (done, result) = oneshot::channel();
        self.orders.as_ref()?.send(order(done)).await.ok()?;
        result.await.ok()
    }
}

pub(super) async fn keep(
    shared: Arc<Shared>,
    location: Location,
    timing: Timing,
    mut orders: mpsc::Receiver<Order>,
) {
    let store = Err(String::new());
    let mut keeper =
        Keeper { shared, location, timing, store, fault: None, duties: None, voted_at: None };
    keeper.open().await;
    let pause = timing.heartbeat * REOPEN_BEATS;
    let mut retry = Box::pin(sleep(pause));
    loop {
        let member = keeper.shared.seat.member();
        let raft = OptionFuture::from(member.as_ref().map(|member| member.replica.next_change()));
        let directory = keeper.shared.knowledge.next_change();
        if let Some(reason) = member.as_ref().and_then(|member| member.replica.status().failure) {
            keeper.fail(reason).await;
            retry.set(sleep(pause));
        } else if keeper.must_leave(member.as_deref()) {
            keeper.reset().await;
        }
        drop(member);
        tokio::select! {
            biased;
            order = orders.recv() => match order {
                // A caller that has given up drops its end.
                Some(Order::Lend(done)) => drop(done.send(keeper.store.clone())),
                Some(Order::Accept(voter, founding, done)) => {
                    drop(done.send(keeper.accept(voter, founding).await));
                }
                Some(Order::Discard { log, voter, begun, done }) => {
                    drop(done.send(keeper.discard(log, voter, begun).await));
                }
                Some(Order::Close(done)) => {
                    keeper.hand_over().await;
                    // Raft does not end while it waits for the disk. Closing the file ends that wait.
                    let _ = timeout(timing.heartbeat * STOP_BEATS, keeper.stop_raft()).await;
                    keeper.close("it has stopped".to_owned()).await;
                    return done.send(()).unwrap_or_default();
                }
                None => return,
            },
            Some(()) = raft => {}
            () = directory => {}
            Some(reason) = OptionFuture::from(keeper.fault.as_mut()) => {
                keeper.fail(reason).await;
                retry.set(sleep(pause));
            }
            () = &mut retry, if keeper.store.is_err() || keeper.awaits_admission() => {
                match keeper.store {
                    Ok(_) => keeper.report_damage(),
                    Err(_) => keeper.open().await,
                }
                retry.set(sleep(pause));
            }
        }
    }
}

impl Keeper {
    async fn open(&mut self) {
        let fresh = match self.fresh_id() {
            Ok(fresh) => fresh,
            Err(reason) => return self.fail(reason).await,
        };
        let opened = Store::open_or_renew(&self.location, fresh, &self.shared.tasks).await;
        self.take(opened).await;
        if self.store.as_ref().is_ok_and(|store| store.id() == fresh) {
            self.report_damage();
        }
    }

    fn report_damage(&self) {
        if let Ok(store) = &self.store
            && let Some(Loss::Damaged { reason }) = store.loss()
        {
            let reason = format!(
                "{reason}; its files are kept as *.old-{}, and it votes again when a quorum of \
                 the others admits it (see `tidings consensus status`)",
                store.id()
            );
            self.shared.cluster.alarm(Trouble::Storage { reason });
        }
    }

    /// Whether the files were damaged, and the log still has their id among its voters.
    fn awaits_admission(&self) -> bool {
        let Ok(store) = &self.store else { return false };
        let is_former = |it: &Voter| it.name == self.shared.cluster.name() && it.id != store.id();
        matches!(store.loss(), Some(Loss::Damaged { .. }))
            && self.shared.knowledge.directory().is_some_and(|it| it.voters.iter().any(is_former))
    }

    /// Whether the voter has to go on under a new id.
    fn must_leave(&mut self, member: Option<&Member>) -> bool {
        match member {
            Some(member) if self.shared.knowledge.is_replaced(member.founding.log) => {
                let log = member.founding.log;
                tracing::warn!("the Raft log {log} was recovered elsewhere: leaving it");
            }
            Some(member) if self.is_removed(member) => {
                tracing::info!("this voter has been removed from the Raft log: it is a spare now");
            }
            None if self.has_forgotten_its_log() => {
                let name = self.shared.cluster.name().to_owned();
                self.shared.cluster.alarm(Trouble::VoterRolledBack { name });
            }
            _ => return false,
        }
        true
    }

    /// An id is listed only after it has accepted the founding, so the file is from before that.
    fn has_forgotten_its_log(&self) -> bool {
        let Ok(store) = &self.store else { return false };
        let known = self.shared.knowledge.directory();
        store.founding().is_none()
            && known.is_some_and(|known| known.voters.iter().any(|voter| voter.id == store.id()))
    }

    /// Uses a file that was just opened or changed, and runs Raft if it belongs to a log.
    async fn take(&mut self, store: Result<Store, String>) {
        let store = match store {
            Ok(store) => store,
            Err(reason) => return self.fail(reason).await,
        };
        self.store = Ok(store.clone());
        self.fault = Some(store.next_fault(self.timing.heartbeat * REOPEN_BEATS));
        let (shared, id) = (self.shared.clone(), store.id());
        if let Some(founding) = store.founding() {
            let peers = Arc::new(RaftPeers {
                knowledge: Arc::clone(&shared.knowledge),
                links: shared.links.clone(),
                log: founding.log,
            });
            let replica = match Replica::start(store, self.timing, peers, &shared.tasks).await {
                Ok(replica) => replica,
                Err(reason) => return self.fail(reason).await,
            };
            let member = Arc::new(Member::new(founding, id, replica, shared.heartbeat));
            *locked(&shared.seat.member) = Some(member.clone());
            self.duties = Some(shared.tasks.spawn(shared.clone().do_duties(member)));
        }
        self.offer(Some(id)).await;
    }

    /// Raft stops writing to a voter when it removes it, so the voter may never learn of that and
    /// would campaign forever. A leader steps down first.
    fn is_removed(&mut self, member: &Member) -> bool {
        let is_in = |voters: &[Voter]| voters.iter().any(|voter| voter.id == member.id);
        let status = member.replica.status();
        if is_in(&status.voters) {
            self.voted_at = Some(status.voters_position);
        }
        let known = self.shared.knowledge.directory();
        let known = known.filter(|known| known.founding.log == member.founding.log);
        let later = known.filter(|known| self.voted_at.is_some_and(|at| at < known.position));
        !status.leads && later.is_some_and(|known| !is_in(&known.voters))
    }

    async fn accept(&mut self, voter: VoterId, founding: Founding) -> Result<(), Refusal> {
        let store = self.store.clone().ok().filter(|store| store.id() == voter);
        let store = store.ok_or(Refusal::NotVoter)?;
        let known = self.shared.knowledge.directory().map(|known| known.founding.log);
        let is_foreign = |log: &LogId| *log != founding.log && !founding.predecessors.contains(log);
        match store.founding().map(|own| own.log).or(known.filter(is_foreign)) {
            Some(log) if log == founding.log => return Ok(()),
            Some(log) => {
                let reason = format!("it belongs to another Raft log, {log}");
                return Err(Error::Conflict { reason }.into());
            }
            None => {}
        }
        let accepted = store.accept(founding).await;
        self.take(accepted.map(|()| store)).await;
        self.outcome()
    }

    async fn discard(&mut self, log: LogId, voter: VoterId, begun: bool) -> Result<(), Refusal> {
        let member = {
            // Under this lock, no message to Raft can begin the log.
            let mut seated = locked(&self.shared.seat.member);
            let member = seated.as_ref().filter(|it| it.founding.log == log && it.id == voter);
            if member.ok_or(Refusal::NotVoter)?.has_begun() && !begun {
                return Err(
                    Error::Conflict { reason: format!("it keeps the Raft log {log}") }.into()
                );
            }
            seated.take()
        };
        self.stop(member).await;
        self.reset().await;
        self.outcome()
    }

    async fn reset(&mut self) {
        self.stop_raft().await;
        let reset = match (std::mem::replace(&mut self.store, Err(String::new())), self.fresh_id())
        {
            (Ok(store), Ok(fresh)) => store.reset(fresh).await,
            (Err(reason), _) | (_, Err(reason)) => Err(reason),
        };
        self.take(reset).await;
    }

    async fn fail(&mut self, reason: String) {
        self.shared.cluster.alarm(Trouble::Storage { reason: reason.clone() });
        self.close(reason).await;
        self.offer(None).await;
    }

    async fn close(&mut self, reason: String) {
        self.fault = None;
        self.stop_raft().await;
        if let Ok(store) = std::mem::replace(&mut self.store, Err(reason)) {
            store.close().await;
        }
    }

    async fn stop_raft(&mut self) {
        let member = locked(&self.shared.seat.member).take();
        self.stop(member).await;
    }

    async fn stop(&mut self, member: Option<Arc<Member>>) {
        self.duties.take().iter().for_each(AbortHandle::abort);
        self.voted_at = None;
        if let Some(member) = member {
            member.replica.stop().await;
        }
    }

    /// Spares the cluster an election timeout. If nobody takes over, the voter stops all the same.
    async fn hand_over(&mut self) {
        let Some(member) = self.shared.seat.member() else { return };
        if member.replica.leading().is_none() || member.replica.status().voters.len() < 2 {
            return;
        }
        let handed = async {
            member.replica.retire().await;
            loop {
                let change = member.replica.next_change();
                if member.replica.status().leader.is_some_and(|leader| leader != member.id) {
                    return;
                }
                change.await;
            }
        };
        match timeout(self.shared.beats(HAND_OVER_BEATS), handed).await {
            Ok(()) => {
                tracing::info!("another voter has taken over the leadership");
                sleep(LINGER).await;
            }
            Err(_) => tracing::warn!("no voter has taken over the leadership in time"),
        }
    }

    async fn offer(&mut self, voter: Option<VoterId>) {
        if let Err(reason) = self.shared.cluster.offer(voter).await {
            tracing::warn!("this voter cannot announce itself, so it is no spare: {reason}");
        }
    }

    fn outcome(&self) -> Result<(), Refusal> {
        let failed = |reason: &String| Error::Blocked { reason: reason.clone() }.into();
        self.store.as_ref().map(drop).map_err(failed)
    }

    fn fresh_id(&self) -> Result<VoterId, String> {
        self.shared.random_id().map(VoterId).map_err(|error| error.to_string())
    }
}

/// After a crash of the node, handles that remain must not keep the file open.
impl Drop for Keeper {
    fn drop(&mut self) {
        locked(&self.shared.seat.member).take();
    }
}

struct RaftPeers {
    knowledge: Arc<Knowledge>,
    links: Links,
    log: LogId,
}

impl Peers for RaftPeers {
    fn call<'a>(
        &'a self,
        to: &'a Voter,
        lane: Lane,
        message: Vec<u8>,
        limit: Duration,
    ) -> Later<'a, Option<Vec<u8>>> {
        let request = Request::Raft { log: self.log, voter: to.id, message: message.into() };

        // A stream of Raft keeps the name with which it began, even if its voter is renamed.
        let directory = self.knowledge.directory();
        let mut voters = directory.iter().flat_map(|directory| &directory.voters);
        let to = voters.find(|voter| voter.id == to.id).unwrap_or(to);
        let call = self.links.call(&to.name, lane, &request);
        Box::pin(async move {
            match call.unless_stalled(limit).await {
                Ok(Ok(Answer::Bytes(answer))) => Some(answer.0),
                _ => None,
            }
        })
    }
}

/// A file that has failed is opened again after this time, because a full disk may have room again.
/// An open one is looked at as often.
const REOPEN_BEATS: u32 = 50;
const HAND_OVER_BEATS: u32 = 10;
/// A former leader runs for this long before it stops. The writes that it has taken commit meanwhile,
/// and nodes that still send it some are refused. Otherwise their outcomes would be unknown.
const LINGER: Duration = Duration::from_secs(1);
const STOP_BEATS: u32 = 10;
