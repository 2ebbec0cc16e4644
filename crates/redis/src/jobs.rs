//! Runs what has to be atomic in one slot.
//!
//! The owners run plain steps themselves. Anything else runs here on drafts, and is committed if
//! its keys are still the same. Such jobs queue by slot and commit together, so that only agents
//! compete for a key, and not their clients.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tidings::relay::Request;
use tidings_store::access::Login;
use tidings_store::io::{Command, Copies, Error, Level};
use tidings_store::key::Key;
use tidings_store::transaction::{Action, Revision, Transacted, Transaction, Verdict, Yield};
use tidings_store::{Bytes, Wire};
use tokio::sync::{Notify, oneshot};

use super::claims::RENEWAL;
use super::drafts::{Drafts, Notes, Scope};
use super::errors::{self, Outcome};
use super::identity::Identity;
use super::moves;
use super::replies::Replies;
use super::session::{Server, Session};
use super::shape::check_values;
use super::table::{Run, Spec};
use super::window::{WHOLE, transacted};

/// Further jobs wait for the next commit.
const BATCH_MAX: usize = 64;
/// A job fails, without any effect, if it has waited or lost to other writers for so long.
const PATIENCE: Duration = Duration::from_secs(10);
const OUTRUN: &str = "TRYAGAIN other clients keep these keys busy, and nothing was changed";
const TOO_LONG: &str = "ERR the commands exceed 10 s, and nothing was changed";
const NO_THREAD: &str = "TRYAGAIN other scripts keep all threads busy, and nothing was changed";

#[derive(Default)]
pub(super) struct Job {
    pub(super) guards: Vec<(Key, Revision)>,
    pub(super) parts: Vec<Part>,
}

pub(super) enum Part {
    Step(Key, Action),
    /// A move, or a script with its text.
    Whole {
        spec: &'static Spec,
        arguments: Vec<Bytes>,
        identity: Box<Identity>,
        is_resp3: bool,
    },
}

#[derive(Default)]
pub(super) struct Ran {
    /// One for each [`Part::Step`].
    pub(super) results: VecDeque<Result<Yield, Error>>,
    /// One for each [`Part::Whole`].
    pub(super) replies: VecDeque<Outcome<Replies>>,
    /// About what both take in memory.
    pub(super) bytes: usize,
    /// `None` if nothing was written.
    pub(super) copies: Option<Copies>,
    pub(super) notes: Notes,
}

/// `None` if a guard has failed.
pub(super) type Ended = Outcome<Option<Ran>>;

/// The waiting jobs of all connections of one port. A slot is here while a task serves it. A
/// connection has at most one job in each.
#[derive(Clone, Default)]
pub(super) struct Queues(Arc<Mutex<BySlot>>);

type BySlot = BTreeMap<u16, VecDeque<(Arc<Queued>, oneshot::Sender<Ended>)>>;

struct Queued {
    job: Job,
    caller: Caller,
    since: Instant,
}

/// Only jobs that agree in this share a commit.
#[derive(PartialEq)]
struct Caller {
    login: Option<Login>,
    level: Level,
}

/// The job begins at once. One without keys has no slot, and begins when it is awaited.
pub(super) fn start(
    session: &Session,
    queues: &Queues,
    slot: Option<u16>,
    job: Job,
) -> Pin<Box<dyn Future<Output = Ended> + Send>> {
    let server = Arc::clone(&session.server);
    let caller = Caller { login: session.login.clone(), level: session.level };
    if let Some(steps) = job.parts.iter().map(Part::step).collect::<Option<Vec<_>>>() {
        let writes = steps.iter().any(|(_, action)| action.writes());
        let reply = caller.send(&server, job.guards, steps);
        return Box::pin(async move {
            let Transacted { verdict, copies } = reply.await?;
            let Verdict::Ran(results) = verdict else { return Ok(None) };
            let mut ran = Ran { copies: writes.then_some(copies), ..Ran::default() };
            results.into_iter().for_each(|result| ran.push(result.map_err(Error::Edit)));
            Ok(Some(ran))
        });
    }
    let queued = Arc::new(Queued { job, caller, since: Instant::now() });
    let Some(slot) = slot else {
        return Box::pin(
            async move { Ok(commit(&server, &[queued], &Notify::new()).await?.remove(0)) },
        );
    };
    let (sender, ended) = oneshot::channel();
    let begin = || {
        tokio::spawn(serve(server, queues.clone(), slot));
        VecDeque::new()
    };
    queues.locked().entry(slot).or_insert_with(begin).push_back((queued, sender));
    Box::pin(async { ended.await.map_err(|_| errors::STOPPED)? })
}

/// Guards are compared with what was read, so only the first job of a batch may have any.
fn next_batch(
    queues: &Queues,
    slot: u16,
) -> Option<(Vec<Arc<Queued>>, Vec<oneshot::Sender<Ended>>)> {
    let mut slots = queues.locked();
    let mut queue = slots.remove(&slot)?;
    let (first, _) = queue.front()?;
    let fits = |it: &Queued| it.caller == first.caller && it.job.guards.is_empty();
    let others = queue.iter().take(BATCH_MAX).skip(1).take_while(|(it, _)| fits(it)).count();
    let batch = queue.drain(..=others).unzip();
    slots.insert(slot, queue);
    Some(batch)
}

impl Queues {
    fn locked(&self) -> MutexGuard<'_, BySlot> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A send fails only if the client has left.
async fn serve(server: Arc<Server>, queues: Queues, slot: u16) {
    loop {
        server.hub.claims.wait_for(slot.into()).await;
        let Some((batch, senders)) = next_batch(&queues, slot) else { return };
        match compete(&server, slot, &batch).await {
            Ok(all) => senders.into_iter().zip(all).for_each(|(it, ran)| _ = it.send(Ok(ran))),
            // One job, or the size of all, must not fail the others.
            Err(why)
                if batch.len() > 1
                    && ["ERR", "NOPERM", "OOM"].iter().any(|kind| why.starts_with(kind)) =>
            {
                for (queued, sender) in batch.into_iter().zip(senders) {
                    let ended = compete(&server, slot, &[queued]).await;
                    _ = sender.send(ended.map(|mut all| all.remove(0)));
                }
            }
            Err(why) => senders.into_iter().for_each(|it| _ = it.send(Err(why.clone()))),
        }
    }
}

/// Commits, and claims the slot from the first lost attempt on.
async fn compete(
    server: &Arc<Server>,
    slot: u16,
    batch: &[Arc<Queued>],
) -> Outcome<Vec<Option<Ran>>> {
    let (lost, id, mut has_claimed) = (Notify::new(), fastrand::u64(..), false);
    let claim = |is_held| server.hub.tell_others(Request::Claim { slot: slot.into(), id, is_held });
    let claiming = async {
        lost.notified().await;
        has_claimed = true;
        loop {
            claim(true);
            tokio::time::sleep(RENEWAL).await;
        }
    };
    let outcome = tokio::select! {
        outcome = commit(server, batch, &lost) => outcome,
        never = claiming => never,
    };
    if has_claimed {
        claim(false);
    }
    outcome
}

async fn commit(
    server: &Arc<Server>,
    batch: &[Arc<Queued>],
    lost: &Notify,
) -> Outcome<Vec<Option<Ran>>> {
    let Queued { caller, since, job: first } = &*batch[0];
    let keys = keys_of(batch);
    let (mut known, deadline) = (None, *since + PATIENCE);
    while Instant::now() < deadline {
        let read = match known.take() {
            Some(read) => read,
            None => caller.read(server, &keys).await?,
        };
        let revisions = read.iter().map(|it| it.revision).collect::<Option<Vec<_>>>();
        let revisions = revisions.filter(|it| it.len() == keys.len()).ok_or(errors::MISFIT)?;
        let guards: Vec<_> = keys.iter().cloned().zip(revisions).collect();
        let is_stale = !first.guards.iter().all(|guard| guards.contains(guard));
        let (batch, keys) = (batch.to_vec(), keys.clone());
        let shared = Arc::clone(server);
        let work = move || rehearse(&batch, is_stale, Drafts::new(&keys, &read, deadline), &shared);
        let (mut all, Drafts { steps, .. }) = server.aside(work).await?;
        if steps.is_empty() {
            return Ok(all);
        }
        let Transacted { verdict, copies } = caller.send(server, guards, steps).await?;
        match verdict {
            Verdict::Changed(read) => {
                let is_whole = read.iter().flat_map(|it| &it.entry).all(|it| it.excerpt.is_none());
                known = is_whole.then_some(read);
            }
            Verdict::Ran(results) => {
                if let Some(error) = results.into_iter().find_map(Result::err) {
                    return Err(format!("UNCERTAIN the owners have left out a write: {error}"));
                }
                all.iter_mut().flatten().for_each(|ran| ran.copies = Some(copies));
                return Ok(all);
            }
        }
        lost.notify_one();
    }
    Err(OUTRUN.to_owned())
}

fn keys_of(batch: &[Arc<Queued>]) -> Vec<Key> {
    let mut keys: Vec<_> = batch[0].job.guards.iter().map(|(key, _)| key.clone()).collect();
    for part in batch.iter().flat_map(|it| &it.job.parts) {
        match part {
            Part::Step(key, _) => keys.push(key.clone()),
            Part::Whole { spec, arguments, identity, .. } => {
                keys.extend(spec.keys(arguments).map(|key| identity.key(key)));
            }
        }
    }
    keys.sort_by_key(|key| (key.database, key.bytes.clone()));
    keys.dedup();
    keys
}

fn rehearse(
    batch: &[Arc<Queued>],
    skips_first: bool,
    mut drafts: Drafts,
    server: &Server,
) -> Outcome<(Vec<Option<Ran>>, Drafts)> {
    let (mut all, mut bytes) = (Vec::from_iter(skips_first.then_some(None)), 0);
    let began = Instant::now();
    for queued in &batch[all.len()..] {
        let mut ran = Ran::default();
        for part in &queued.job.parts {
            let earlier = drafts.steps.len();
            part.run(&mut drafts, server, &mut ran);
            bytes += drafts.steps[earlier..].iter().map(|(_, it)| it.encode().len()).sum::<usize>();
            check_values(bytes + ran.bytes, &server.budget)?;
            if drafts.are_late() {
                return Err(cause_of_delay(batch, began.elapsed()).to_owned());
            }
        }
        bytes += ran.bytes;
        all.push(Some(ran));
    }
    Ok((all, drafts))
}

/// A client should repeat only what has lost its time to others.
fn cause_of_delay(batch: &[Arc<Queued>], own_time: Duration) -> &'static str {
    if own_time > PATIENCE / 2 {
        TOO_LONG
    } else if keys_of(batch).is_empty() {
        NO_THREAD
    } else {
        OUTRUN
    }
}

impl Part {
    fn step(&self) -> Option<(Key, Action)> {
        let Part::Step(key, action) = self else { return None };
        Some((key.clone(), action.clone()))
    }

    fn run(&self, drafts: &mut Drafts, server: &Server, ran: &mut Ran) {
        match self {
            Part::Step(key, action) => ran.push(drafts.apply(key.clone(), action.clone())),
            Part::Whole { spec, arguments, identity, is_resp3 } => {
                let (identity, mut reply) = (Identity::clone(identity), Replies::default());
                reply.is_resp3 = *is_resp3;
                let mut scope = Scope { drafts, identity, server, notes: &mut ran.notes };
                let outcome = match spec.run {
                    #[cfg(feature = "scripts")]
                    Run::Eval { may_write, .. } => {
                        super::scripts::run(&mut scope, may_write, arguments, &mut reply)
                    }
                    Run::Move(how) => moves::run(&mut scope, how, arguments, &mut reply),
                    run => scope.run(run, arguments, &mut reply),
                };
                ran.bytes += outcome.as_ref().map_or_else(String::len, |()| reply.unsent().len());
                ran.bytes += std::mem::take(&mut ran.notes.bytes);
                ran.replies.push_back(outcome.map(|()| reply));
            }
        }
    }
}

impl Ran {
    fn push(&mut self, result: Result<Yield, Error>) {
        self.bytes += result.as_ref().map_or(0, |done| done.encode().len());
        self.results.push_back(result);
    }
}

impl Caller {
    fn send(
        &self,
        server: &Server,
        guards: Vec<(Key, Revision)>,
        steps: Vec<(Key, Action)>,
    ) -> impl Future<Output = Outcome<Transacted>> + use<> {
        let command = Command::Transact(Arc::new(Transaction { guards, steps, level: self.level }));
        let reply = server.store.send_as(|| self.login.clone(), command);
        async { reply.await.map(transacted).map_err(errors::of_store) }
    }

    async fn read(&self, server: &Server, keys: &[Key]) -> Outcome<Vec<Yield>> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let steps = keys.iter().map(|key| (key.clone(), WHOLE)).collect();
        let Verdict::Ran(results) = self.send(server, Vec::new(), steps).await?.verdict else {
            return Err(errors::MISFIT.to_owned());
        };
        results.into_iter().map(|it| it.map_err(|error| errors::of_store(error.into()))).collect()
    }
}
