//! Starts jobs. The owners run plain steps themselves, and anything else runs at this agent.
//!
//! Such jobs queue if they have a key in common, and commit together. So only agents compete for a key,
//! and not their clients.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use tidings_store::transaction::{Transacted, Verdict};
use tokio::sync::oneshot;

use super::committing::{Caller, Queued, commit};
use super::drafts::{Name, Reach};
use super::errors::{self, Failure};
use super::jobs::{Ended, Job, Part, Ran};
use super::session::{Server, Session};

/// Further jobs wait for the next commit.
const BATCH_MAX: usize = 64;
/// In a slot with so many queues, a job joins the latest. That keeps the competition small if all
/// scripts write one key that they do not declare.
const QUEUES_MAX: usize = 16;

/// Those of all connections of one port. A queue is here while a task serves it.
#[derive(Clone, Default)]
pub(super) struct Queues(Arc<Mutex<BTreeMap<QueueId, Queue>>>);

/// The slot, and a number.
type QueueId = (u16, u64);

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Waiting>,
    /// The keys and the connections of the jobs that run or wait.
    names: BTreeSet<Name>,
    connections: BTreeSet<i64>,
}

struct Waiting {
    queued: Arc<Queued>,
    connection: i64,
    ended: oneshot::Sender<Ended>,
}

pub(super) type RunningJob = Pin<Box<dyn Future<Output = Ended> + Send>>;

impl Queues {
    /// The job begins at once. One without a slot begins when it is awaited.
    pub(super) fn start(&self, session: &Session, slot: Option<u16>, job: Job) -> RunningJob {
        if let Some(steps) = job.parts.iter().map(Part::step).collect::<Option<Vec<_>>>() {
            let writes = steps.iter().any(|(_, action)| action.writes());
            let reply = Caller::of(session).send(&session.server, job.guards, steps, None);

            return Box::pin(async move {
                let Transacted { verdict, copies } = reply.await?;
                let Verdict::Ran(results) = verdict else { return Ok(None) };
                let mut ran = Ran { copies: writes.then_some(copies), ..Ran::default() };
                results.into_iter().for_each(|result| ran.push(result.map_err(Failure::from)));
                Ok(Some(ran))
            });
        }

        let Some(slot) = slot else {
            let (server, queued) =
                (Arc::clone(&session.server), queued(session, Reach::FirstSlot, job));
            return Box::pin(async move { commit_alone(&server, queued).await });
        };
        self.enqueue(session, slot, job)
    }

    /// The jobs that a connection enqueues in one slot run in that order, and share their commits.
    pub(super) fn enqueue(&self, session: &Session, slot: u16, job: Job) -> RunningJob {
        let (ended, result) = oneshot::channel();
        let queued = queued(session, Reach::Slot(slot), job);
        let waiting = Waiting { queued, connection: session.id, ended };
        if let Some(new) = self.push(slot, waiting) {
            tokio::spawn(serve(Arc::clone(&session.server), self.clone(), new));
        }
        Box::pin(async { result.await.map_err(|_| errors::STOPPED)? })
    }

    /// Returns the queue if it is new.
    fn push(&self, slot: u16, job: Waiting) -> Option<QueueId> {
        let names = job.queued.job.names();
        let mut all = self.0.lock();
        let of_slot = || all.range((slot, 0)..(slot + 1, 0));

        // The jobs of a connection keep their order within a slot, so they need the same queue.
        let own = of_slot().find(|(_, queue)| queue.connections.contains(&job.connection));
        let shared =
            || of_slot().find(|(_, queue)| names.iter().any(|name| queue.names.contains(name)));
        let joined =
            own.or_else(shared).or_else(|| of_slot().nth(QUEUES_MAX - 1)).map(|(id, _)| *id);
        let new = (slot, of_slot().next_back().map_or(0, |((_, number), _)| number + 1));

        let queue = all.entry(joined.unwrap_or(new)).or_default();
        queue.names.extend(names);
        queue.connections.insert(job.connection);
        queue.waiting.push_back(job);
        joined.is_none().then_some(new)
    }

    /// Guards are compared with what was read, so only the first job of a batch may have any.
    fn next_batch(&self, id: QueueId) -> Option<Vec<Waiting>> {
        let mut all = self.0.lock();
        let mut waiting = all.remove(&id)?.waiting;
        let first = &waiting.front()?.queued;

        let fits = |next: &&Waiting| {
            next.queued.caller == first.caller && next.queued.job.guards.is_empty()
        };
        let others = waiting.iter().take(BATCH_MAX).skip(1).take_while(fits).count();
        let names = waiting.iter().take(BATCH_MAX).flat_map(|job| job.queued.job.names()).collect();
        let connections = waiting.iter().map(|job| job.connection).collect();

        let batch = waiting.drain(..=others).collect();
        all.insert(id, Queue { waiting, names, connections });
        Some(batch)
    }
}

/// A send fails only if the client has left.
async fn serve(server: Arc<Server>, queues: Queues, id: QueueId) {
    while let Some(jobs) = queues.next_batch(id) {
        let batch = Vec::from_iter(jobs.iter().map(|job| Arc::clone(&job.queued)));
        match commit(&server, &batch).await {
            Ok(all) => jobs.into_iter().zip(all).for_each(|(job, ran)| _ = job.ended.send(Ok(ran))),
            // One job, or the size of all, must not fail the others.
            Err(why) if jobs.len() > 1 && why.is_due_to_content() => {
                for job in jobs {
                    _ = job.ended.send(commit_alone(&server, job.queued).await);
                }
            }
            Err(why) => jobs.into_iter().for_each(|job| _ = job.ended.send(Err(why.clone()))),
        }
    }
}

fn queued(session: &Session, reach: Reach, job: Job) -> Arc<Queued> {
    let (caller, abandonment) = (Caller::of(session), session.abandonment.clone());
    Arc::new(Queued { job, caller, reach, since: Instant::now(), abandonment })
}

async fn commit_alone(server: &Arc<Server>, queued: Arc<Queued>) -> Ended {
    Ok(commit(server, &[queued]).await?.remove(0))
}
