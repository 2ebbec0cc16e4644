//! Divides commands into jobs of one slot each, runs these in the client's order, and makes replies
//! of their results.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings::watch::Alarm;
use tidings_store::Bytes;
use tidings_store::key::Key;
use tidings_store::slot::slot_of;
use tidings_store::transaction::Revision;
use tokio::time::Instant;

use super::arguments::only_slot;
use super::backlog::record;
use super::drafts::Reach;
use super::errors::{self, Code, Failure, Outcome};
use super::identity::{AuditedWrite, Identity};
use super::jobs::{Ended, Job, Part, Ran};
use super::pubsub;
use super::queues::{Queues, Starter};
use super::refusals::Refusal;
use super::replies::Replies;
use super::session::Session;
use super::several::{self, Answer};
use super::shape::check_values;
use super::stages::{self, SEQUENTIAL_MAX, Stage};
use super::table::{Run, Spec};

/// Clients begin to time out at about twice this time.
const SLOW: Duration = Duration::from_secs(2);

/// Scripts without keys of one slot have the slot `None`.
#[derive(Default)]
pub(super) struct Slots {
    stages: Vec<Stage>,
    /// These scripts run last, so that they divide no slot's commands.
    keyless: Stage,
    /// The results of each slot, in the order of its commands.
    ran: BTreeMap<Option<u16>, Ran>,
    watched: Option<u16>,
}

/// What the jobs that have ended amount to.
#[derive(Default)]
struct Progress {
    succeeded: usize,
    bytes: usize,
    may_have_written: bool,
    has_guard_failed: bool,
    failure: Option<Failure>,
}

/// Where the results of a command will be.
pub(super) enum Ticket {
    Steps(Vec<u16>, Box<Answer>),
    Whole(Option<u16>),
}

/// Runs a script or a move outside a transaction.
pub(super) async fn run_one(
    session: &mut Session,
    queues: &Queues,
    spec: &'static Spec,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    session.require_order(spec.name, None)?;
    let mut slots = Slots::default();
    let ticket = slots.add(session, &session.identity, spec, arguments, replies.is_resp3).await?;
    slots.run(session, queues).await?;
    slots.write(ticket, session, replies)
}

/// The slot of a command that cannot be divided.
pub(super) fn common<'a>(
    session: &Session,
    command: &'static str,
    mut keys: impl Iterator<Item = &'a Bytes>,
) -> Outcome<Option<u16>> {
    let slot = keys.next().map(|key| slot_of(key));
    match keys.all(|key| Some(slot_of(key)) == slot) {
        true => Ok(slot),
        false => Err(session.noted(Refusal::of_slots(command))),
    }
}

impl Slots {
    pub(super) fn guard(&mut self, key: Key, revision: Revision) {
        self.watched = Some(slot_of(&key.bytes));
        let mut stage = Stage::default();
        stage.job(self.watched).0.guards.push((key, revision));
        self.push(stage);
    }

    pub(super) fn are_several(&self) -> bool {
        let mut slots = self.stages.iter().flat_map(|stage| stage.jobs.keys());
        slots.next().is_some_and(|first| slots.any(|slot| slot != first))
    }

    /// `identity` has authorized the command, and has its database.
    pub(super) async fn add(
        &mut self,
        session: &Session,
        identity: &Identity,
        spec: &'static Spec,
        arguments: &[Bytes],
        is_resp3: bool,
    ) -> Outcome<Ticket> {
        let audit = |key: &Bytes| identity.begin_write(key).map(|write| *write);
        let mut stage = Stage::of(spec.name);
        if spec.run.has_steps() {
            let (steps, answer) = several::plan(spec.run, arguments)?;
            let slots = steps.into_iter().map(|(key, action)| {
                let (job, audited) = stage.job(Some(slot_of(&key)));
                audited.extend(action.writes().then(|| audit(&key)).flatten());
                job.add_step(identity.key(&key), action);
                slot_of(&key)
            });
            let ticket = Ticket::Steps(slots.collect(), Box::new(answer));
            self.push(stage);
            return Ok(ticket);
        }

        let slot = match spec.run {
            // Some libraries pass other words in `KEYS` too. `MULTI` has refused such a script.
            Run::Eval { .. } => only_slot(spec.keys(arguments)),
            _ => common(session, spec.name, spec.keys(arguments))?,
        };
        // A script without keys must not publish if a watched key has changed.
        let slot = slot.or(self.watched);
        let arguments = match spec.run {
            #[cfg(feature = "scripts")]
            Run::Eval { by_hash, .. } => {
                super::scripts::with_text(&session.server, by_hash, arguments).await?
            }
            _ => arguments.to_vec(),
        };
        let (job, audited) = stage.job(slot);
        if !matches!(spec.run, Run::Eval { may_write: false, .. }) {
            audited.extend(spec.keys(&arguments).filter_map(audit));
        }
        let identity = Box::new(identity.clone());
        job.parts.push(Part::Whole { spec, arguments, identity, is_resp3 });
        self.push(stage);
        Ok(Ticket::Whole(slot))
    }

    fn push(&mut self, stage: Stage) {
        match self.stages.last_mut() {
            _ if stage.jobs.contains_key(&None) => self.keyless.append(stage),
            Some(last) if last.jobs.len() == 1 && last.jobs.keys().eq(stage.jobs.keys()) => {
                last.append(stage);
            }
            _ => self.stages.push(stage),
        }
    }

    /// Returns false if a guard has failed. After a failure, no further job begins.
    pub(super) async fn run(&mut self, session: &mut Session, queues: &Queues) -> Outcome<bool> {
        let stages = std::mem::take(&mut self.stages);
        let mut stages = stages::join(stages, session.server.split_transactions);
        stages.iter().try_for_each(Stage::check_size)?;
        let parts = stages.len();
        stages.push(std::mem::take(&mut self.keyless));

        // A short transaction is slow only in an outage, for which the setting is no remedy.
        let mut alarm_due = (parts > SEQUENTIAL_MAX).then(|| Instant::now() + SLOW);
        let count: usize = stages.iter().map(|stage| stage.all_jobs().count()).sum();
        let keyless = if count == 1 { Reach::FirstSlot } else { Reach::Nothing };
        let budget = session.server.budget.clone();
        let mut share = budget.share();
        let mut progress = Progress::default();

        for mut stage in stages {
            if alarm_due.take_if(|due| *due <= Instant::now()).is_some() {
                session.server.node.raise_alarm(Alarm::SlowTransaction { parts }).await;
            }

            let full_width = stage.width();
            while progress.failure.is_none() && !stage.jobs.is_empty() {
                if let Err(why) = check_values(progress.bytes, &budget) {
                    progress.failure = Some(why);
                    break;
                }

                let width = if budget.is_spent() { 1 } else { full_width };
                let mut started = Vec::new();
                for (slot, mut backlog) in (0..width).map_while(|_| stage.jobs.pop_first()) {
                    let reach = slot.map_or(keyless, Reach::Slot);
                    let ended = Starter::new(session, queues).start(reach, backlog.begin());
                    started.push((slot, backlog, ended));
                }

                for (slot, mut backlog, ended) in started {
                    let ended = ended.await;
                    let audited = backlog.end(&ended);
                    if !backlog.is_empty() {
                        stage.jobs.insert(slot, backlog);
                    }

                    if let Some(audited) = audited
                        && let Some(mut ran) = progress.note(session, ended, audited).await
                    {
                        let all = self.ran.entry(slot).or_default();
                        all.results.append(&mut ran.results);
                        all.replies.append(&mut ran.replies);
                    }
                }
                share.hold(progress.bytes);
            }
        }

        match progress.failure {
            None => Ok(!progress.has_guard_failed),
            Some(why) if count == 1 || !progress.may_have_written => Err(why),
            Some(why) => {
                let known = progress.succeeded;
                let what = format!("only {known} of {count} parts are known to have run");
                Err(why.after_part(&what))
            }
        }
    }

    /// Takes the job out if there is only one, for a caller that runs it beside others.
    pub(super) fn take_single(&mut self) -> Option<(u16, Job, Vec<AuditedWrite>)> {
        if self.are_several() || !self.keyless.jobs.is_empty() {
            return None;
        }

        let (slot, mut backlog) = self.stages.pop()?.jobs.pop_first()?;
        let (job, audited) = backlog.pop()?;
        assert!(self.stages.is_empty(), "the commands of one slot are one stage");
        Some((slot?, job, audited))
    }

    /// What [`Slots::run`] does with the result of that job.
    pub(super) async fn end_single(
        &mut self,
        session: &mut Session,
        slot: u16,
        ended: Ended,
        audited: Vec<AuditedWrite>,
    ) -> Outcome {
        let mut progress = Progress::default();
        let ran = progress.note(session, ended, vec![audited]).await;
        self.ran.extend(ran.map(|ran| (Some(slot), ran)));
        progress.failure.map_or(Ok(()), Err)
    }

    /// Takes the tickets in the order in which they were given.
    pub(super) fn write(
        &mut self,
        ticket: Ticket,
        session: &Session,
        replies: &mut Replies,
    ) -> Outcome {
        let budget = &session.server.budget;
        match ticket {
            Ticket::Whole(slot) => {
                let reply = self.ran.get_mut(&slot).and_then(|ran| ran.replies.pop_front());
                reply.ok_or(errors::MISFIT)?.map(|reply| replies.extend(&reply))
            }
            Ticket::Steps(slots, mut answer) => {
                let take = |slot| self.ran.get_mut(&Some(slot))?.results.pop_front();
                // All are taken first, so that an error leaves none for the next command.
                for result in Vec::from_iter(slots.into_iter().map(take)) {
                    answer.add(result.ok_or(errors::MISFIT)?, budget)?;
                }
                answer.write(budget, replies)
            }
        }
    }
}

impl Progress {
    /// Counts the jobs of one commit, publishes their messages, and returns their results.
    async fn note(
        &mut self,
        session: &mut Session,
        ended: Ended,
        writes_by_job: Vec<Vec<AuditedWrite>>,
    ) -> Option<Ran> {
        let jobs = writes_by_job.len();
        let audited = Vec::from_iter(writes_by_job.into_iter().flatten());

        let ran = match ended {
            Ok(Some(ran)) => ran,
            Ok(None) => {
                record(audited, Code::ExecAbort.word());
                self.has_guard_failed = true;
                return None;
            }
            Err(why) => {
                record(audited, why.code.word());
                if why.may_have_written() {
                    session.note_owners(0);
                    self.may_have_written = true;
                }
                self.failure.get_or_insert(why);
                return None;
            }
        };

        record(audited, "OK");
        ran.notes.lacking.iter().for_each(|command| session.note_refusal(*command));
        if let Some(key) = &ran.notes.full_sorted_set {
            session.server.report_full_sorted_set(key).await;
        }
        ran.copies.iter().for_each(|copies| session.note_owners(copies.owners));
        self.may_have_written |= ran.copies.is_some() || !ran.notes.messages.is_empty();
        self.succeeded += jobs;
        self.bytes += ran.bytes;

        for (kind, channel, payload) in &ran.notes.messages {
            if let Err(why) = pubsub::publish(session, *kind, channel, payload).await {
                self.failure = Some(why.after_part("a script has run, but not published"));
                break;
            }
        }
        Some(ran)
    }
}
