//! Reads the keys of some jobs, runs the jobs on drafts, and commits them if the keys are still the same.
//!
//! A run that needs more than was read is repeated after a wider read. Each read covers everything, so a
//! script sees one moment. After a conflict, the read has the leader reserve the keys until the commit.
//!
//! The first run uses this node's own copies if it can. They may be stale, so nothing of that run
//! reaches a client until the owners have checked its guards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidings_store::Wire;
use tidings_store::access::Login;
use tidings_store::io::UNCHANGED;
use tidings_store::io::{Command, Entry, Level, Reply};
use tidings_store::key::Key;
use tidings_store::transaction::{Action, Reservation, Revision, Transacted, Transaction, Verdict};

use super::abandonment::Abandonment;
use super::drafts::{Drafts, Name, Reach, Setting};
use super::errors::{self, Cause, Failure, KEYS_BUSY, Outcome, kept_busy, over_limit, plain};
use super::excerpts::Want;
use super::group::transacted;
use super::jobs::{Job, Ran};
use super::keys;
use super::session::{Server, Session};
use super::shape::check_values;

/// A job fails, without any effect, if it has waited or lost to other writers for so long.
const PATIENCE: Duration = Duration::from_secs(10);
const RESERVED_FOR: Duration = Duration::from_secs(1);
/// Jobs that need more runs than this go on one by one, so that one cannot use up the time of all.
const SHARED_RUNS_MAX: usize = 6;

pub(super) struct Queued {
    pub(super) job: Job,
    pub(super) caller: Caller,
    pub(super) reach: Reach,
    pub(super) since: Instant,
    /// That of its connection.
    pub(super) abandonment: Abandonment,
}

/// Only jobs that agree in this share a commit.
#[derive(PartialEq)]
pub(super) struct Caller {
    pub(super) login: Option<Login>,
    pub(super) level: Level,
}

/// The result of each job, or `None` if its guard has failed.
type Results = Vec<Option<Ran>>;
type Guards = Vec<(Key, Revision)>;

/// The revision of each key, and what its selections have found.
type Snapshot = (Guards, Vec<Vec<Option<Entry>>>);

/// Where the keys of a run come from.
#[derive(Clone, Copy, PartialEq)]
enum Source {
    OwnCopies,
    Owners,
}

struct Attempts<'a> {
    server: &'a Arc<Server>,
    batch: &'a [Arc<Queued>],
    wants: BTreeMap<Name, Want>,
    setting: Setting,
    source: Source,
    /// All runs draw the same random numbers, or they might never stop asking for new keys.
    seed: u64,
    /// The id of the reservation, from a conflict until the next commit.
    reserved: Option<u64>,
    /// When the attempt has begun that no other client has spoilt so far.
    began: Instant,
}

/// Only the first job may have guards.
pub(super) async fn commit(server: &Arc<Server>, batch: &[Arc<Queued>]) -> Outcome<Results> {
    let names = batch.iter().flat_map(|queued| queued.job.names());
    // Without a slot, the declared keys are no guide to those that a script will use.
    let names = names.filter(|_| matches!(batch[0].reach, Reach::Slot(_)));
    let wants = names.map(|name| (name, Want::default())).collect();
    let setting =
        Setting { reach: batch[0].reach, clock: keys::now(), deadline: batch[0].since + PATIENCE };

    let mut attempts = Attempts {
        server,
        batch,
        wants,
        setting,
        source: Source::OwnCopies,
        seed: fastrand::u64(..),
        reserved: None,
        began: Instant::now(),
    };
    let outcome = attempts.repeat().await;
    attempts.release();
    outcome
}

impl Attempts<'_> {
    async fn repeat(&mut self) -> Outcome<Results> {
        loop {
            let (mut all, guards, steps) = self.prepare().await?;
            let source = std::mem::replace(&mut self.source, Source::Owners);
            let writes = !steps.is_empty();
            if !writes && source == Source::Owners {
                return Ok(all);
            }

            let end = self.reserved.take().map(|id| Reservation::End { id });
            let outcome = match self.batch[0].caller.send(self.server, guards, steps, end).await {
                Ok(Transacted { verdict: Verdict::Changed(_), .. }) => {
                    self.reserved = writes.then(|| fastrand::u64(..));
                    self.began = Instant::now();
                    continue;
                }
                Ok(Transacted { verdict: Verdict::Ran(results), copies }) => {
                    all.iter_mut().flatten().for_each(|ran| ran.copies = writes.then_some(copies));
                    let written = results.into_iter().try_for_each(|result| result.map(drop));
                    written.map_err(|error| {
                        Failure::from(error).after_part("the owners have left out a write")
                    })
                }
                // With the present values, the jobs might have written something else.
                Err(why) if source == Source::OwnCopies && why.is_due_to_content() => continue,
                Err(why) => Err(why),
            };

            audit_undeclared(&all, &outcome);
            return outcome.map(|()| all);
        }
    }

    /// Reads and runs until a run has had all that it needed.
    async fn prepare(&mut self) -> Outcome<(Results, Guards, Vec<(Key, Action)>)> {
        let mut runs = 0;
        let mut revisions = BTreeMap::new();
        let mut first_missed = None;

        while Instant::now() < self.setting.deadline {
            let (guards, found) = self.snapshot().await?;
            let is_stale = !self.batch[0].job.guards.iter().all(|guard| guards.contains(guard));
            let read = BTreeMap::from_iter(
                self.wants.keys().cloned().zip(guards.iter().map(|(_, revision)| *revision)),
            );
            let has_changed = revisions.iter().any(|(name, earlier)| read[name] != *earlier);
            revisions = read;

            // A script that makes a key of the time would ask for another one in each run.
            if runs < 2 {
                self.setting.clock = keys::now();
            }
            runs += 1;

            let guess = first_missed.take().filter(|_| runs % 2 == 1);
            let (outcome, drafts) = self.run(found, is_stale, guess).await?;
            if drafts.are_late() {
                break;
            } else if outcome.is_err() && self.source == Source::OwnCopies {
                self.source = Source::Owners;
                continue;
            } else if drafts.missing.is_empty() {
                return Ok((outcome?, guards, drafts.steps));
            } else if runs == SHARED_RUNS_MAX && self.batch.len() > 1 {
                return Err(plain("these jobs have to run apart"));
            }

            // So would one that makes a key of a busy counter. Owners let no mere reader reserve keys.
            if has_changed && (!drafts.steps.is_empty() || self.batch[0].caller.login.is_none()) {
                self.reserved.get_or_insert_with(|| fastrand::u64(..));
            }
            first_missed = drafts.missing.first().map(|(name, _)| name.clone());
            self.want_missing(drafts);
            self.source = Source::Owners;
        }
        Err(self.cause_of_delay())
    }

    fn want_missing(&mut self, drafts: Drafts) {
        self.setting.reach = drafts.setting.reach;

        let mut counted = BTreeSet::new();
        for (name, selection) in drafts.missing {
            let want = self.wants.entry(name.clone()).or_default();
            want.misses += usize::from(counted.insert(name));
            want.add(selection);
        }
    }

    async fn snapshot(&mut self) -> Outcome<Snapshot> {
        if self.source == Source::OwnCopies && !self.wants.is_empty() {
            let keys = || self.wants.keys().map(key_of);
            let reply = self.server.store.send_as(|| None, Command::Glance(keys().collect()));
            if let Reply::Glanced(Some(copies)) = reply.await? {
                let each = keys().zip(copies).map(|(key, copy)| {
                    ((key, copy.revision.expect("a glance has revisions")), vec![copy.entry])
                });
                return Ok(each.collect());
            }
        }

        self.source = Source::Owners;
        self.read_within_limits().await
    }

    async fn read_within_limits(&mut self) -> Outcome<Snapshot> {
        match self.read().await {
            Err(why) if why.cause == Cause::Limit && self.wants.values().any(Want::tries_whole) => {
                self.wants.values_mut().for_each(|want| want.is_too_large = true);
                self.read().await
            }
            outcome => outcome,
        }
    }

    async fn read(&self) -> Outcome<Snapshot> {
        if self.wants.is_empty() {
            return Ok(Default::default());
        }

        let wanted =
            Vec::from_iter(self.wants.iter().map(|(name, want)| (key_of(name), want.selections())));
        let steps = wanted.iter().flat_map(|(key, all)| {
            all.iter().map(|one| (key.clone(), Action::Select(one.clone())))
        });
        let begin = self.reserved.map(|id| Reservation::Begin { id, time: RESERVED_FOR });
        let reply = self.batch[0].caller.send(self.server, Vec::new(), steps.collect(), begin);
        let Verdict::Ran(results) = reply.await?.verdict else {
            return Err(errors::MISFIT);
        };

        let mut results = results.into_iter();
        let each = wanted.into_iter().map(|(key, selections)| {
            let found = results.by_ref().take(selections.len()).collect::<Result<Vec<_>, _>>()?;
            let revision = found.first().and_then(|first| first.revision).ok_or(errors::MISFIT)?;
            Ok(((key, revision), Vec::from_iter(found.into_iter().map(|done| done.entry))))
        });
        each.collect()
    }

    async fn run(
        &mut self,
        found: Vec<Vec<Option<Entry>>>,
        skips_first: bool,
        guess: Option<Name>,
    ) -> Outcome<(Outcome<Results>, Drafts)> {
        let Attempts { setting, seed, .. } = *self;
        let server = Arc::clone(self.server);
        let batch = self.batch.to_vec();
        let wants = self.wants.clone();
        let asked = Instant::now();

        let work = move || {
            let waited = asked.elapsed();
            let mut drafts = Drafts::new(setting);
            for ((name, want), found) in wants.into_iter().zip(found) {
                drafts.insert(name, want.join(found));
            }
            guess.inspect(|name| drafts.guess_from(name));

            let own_seed = fastrand::get_seed();
            fastrand::seed(seed);
            let outcome = rehearse(&batch, skips_first, &mut drafts, &server);
            fastrand::seed(own_seed);
            (outcome, drafts, waited)
        };

        let _working = Vec::from_iter(self.batch.iter().map(|it| it.abandonment.working()));
        let (outcome, drafts, waited) = self.server.workers.run(work).await?;
        self.began += waited;
        Ok((outcome, drafts))
    }

    /// For a reservation that no commit has ended. If this fails, the reservation ends by itself.
    fn release(&self) {
        let Some(id) = self.reserved else { return };
        let steps = self.wants.keys().map(|name| (key_of(name), Action::Watch)).collect();
        drop(self.batch[0].caller.send(
            self.server,
            Vec::new(),
            steps,
            Some(Reservation::End { id }),
        ));
    }

    /// A client should repeat only what has lost its time to others.
    fn cause_of_delay(&self) -> Failure {
        if self.began.elapsed() > PATIENCE / 2 {
            return over_limit(format!("the commands exceed 10 s{UNCHANGED}"));
        }
        kept_busy(if self.wants.is_empty() {
            "other scripts keep all threads busy"
        } else {
            KEYS_BUSY
        })
    }
}

impl Caller {
    pub(super) fn of(session: &Session) -> Caller {
        Caller { login: session.login.clone(), level: session.level }
    }

    /// The transaction is under way when this returns.
    pub(super) fn send(
        &self,
        server: &Server,
        guards: Guards,
        steps: Vec<(Key, Action)>,
        reservation: Option<Reservation>,
    ) -> impl Future<Output = Outcome<Transacted>> + use<> {
        let reservation = reservation.map(Into::into).unwrap_or_default();
        let transaction = Transaction { guards, steps, level: self.level, reservation };

        let reply =
            server.store.send_as(|| self.login.clone(), Command::Transact(transaction.into()));
        async { reply.await.map(transacted).map_err(Failure::from) }
    }
}

/// It stops early if the drafts are late.
fn rehearse(
    batch: &[Arc<Queued>],
    skips_first: bool,
    drafts: &mut Drafts,
    server: &Server,
) -> Outcome<Results> {
    let mut all = Vec::from_iter(skips_first.then_some(None));
    let mut bytes = 0;

    for queued in &batch[all.len()..] {
        let mut ran = Ran::default();
        for part in &queued.job.parts {
            let earlier = drafts.steps.len();
            part.run(drafts, server, &mut ran);

            bytes += drafts.steps[earlier..]
                .iter()
                .map(|(_, action)| action.encode().len())
                .sum::<usize>();
            check_values(bytes + ran.bytes, &server.budget)?;
            if drafts.are_late() {
                return Ok(all);
            }
        }

        // The other commands of a transaction must not run without a script that was refused.
        let mut failures = ran.replies.iter().filter_map(|reply| reply.as_ref().err());
        let refusal = ran.notes.refusal.as_ref().or_else(|| failures.find(|it| it.is_refusal()));
        if let Some(why) = refusal.filter(|_| queued.job.parts.len() > 1) {
            return Err(errors::discarded(why.clone()));
        }

        let mut share = server.budget.share();
        share.hold(ran.bytes);
        bytes += ran.bytes;
        all.push(Some(Ran { _share: Some(share), ..ran }));
    }
    Ok(all)
}

fn audit_undeclared(all: &Results, outcome: &Outcome) {
    for (identity, keys) in all.iter().flatten().flat_map(|ran| &ran.notes.undeclared) {
        for mut write in keys.iter().filter_map(|key| identity.begin_write(key)) {
            write.reply = Some(errors::word_of(outcome));
        }
    }
}

fn key_of((database, bytes): &Name) -> Key {
    Key { database: *database, bytes: bytes.clone() }
}
