//! Gathers commands into one job for each slot, runs these, and makes replies of their results.

use std::collections::BTreeMap;

use tidings_store::Bytes;
use tidings_store::key::Key;
use tidings_store::limits::TRANSACTION_BYTES_MAX;
use tidings_store::slot::slot_of;
use tidings_store::transaction::Revision;

use super::arguments::only_slot;
use super::errors::{self, Code, Failure, Outcome, over_limit};
use super::identity::{AuditedWrite, Identity};
use super::jobs::{Ended, Job, Part, Ran};
use super::locking::WriteTurn;
use super::queues::Queues;
use super::refusals::Refusal;
use super::replies::Replies;
use super::session::Session;
use super::several::{self, Answer};
use super::shape::check_values;
use super::table::{Run, Spec};
use super::window::WIDTH;
use super::{batches, pubsub};

/// So many slots of a batch are read at once, because their results can be large.
const READS_AT_ONCE: usize = 16;

/// A script without keys of one slot has the slot `None`, unless other commands give it one.
#[derive(Default)]
pub(super) struct Slots {
    jobs: BTreeMap<Option<u16>, (Job, Vec<AuditedWrite>)>,
    /// The results of each slot, in the order of its commands.
    ran: BTreeMap<Option<u16>, Ran>,
    /// The slot of the first key of the transaction.
    pub(super) first: Option<u16>,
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
        self.jobs.entry(Some(slot_of(&key.bytes))).or_default().0.guards.push((key, revision));
    }

    pub(super) fn are_several(&self) -> bool {
        self.jobs.len() > 1
    }

    pub(super) fn are_batch(&self) -> bool {
        batches::is_batch(self.parts())
    }

    fn parts(&self) -> impl Iterator<Item = &Part> {
        self.jobs.values().flat_map(|(job, _)| &job.parts)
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
        if spec.run.has_steps() {
            let (steps, answer) = several::plan(spec.run, arguments)?;
            let slots = steps.into_iter().map(|(key, action)| {
                let (job, audited) = self.jobs.entry(Some(slot_of(&key))).or_default();
                audited.extend(action.writes().then(|| audit(&key)).flatten());
                job.add_step(identity.key(&key), action);
                slot_of(&key)
            });
            return Ok(Ticket::Steps(slots.collect(), Box::new(answer)));
        }

        let slot = match spec.run {
            // Some libraries pass other words in `KEYS` too. `MULTI` has refused such a script.
            Run::Eval { .. } => only_slot(spec.keys(arguments)),
            _ => common(session, spec.name, spec.keys(arguments))?,
        };
        let slot = slot.or(self.first);
        let arguments = match spec.run {
            Run::Eval { by_hash, .. } => {
                super::scripts::with_text(&session.server, by_hash, arguments).await?
            }
            _ => arguments.to_vec(),
        };
        let (job, audited) = self.jobs.entry(slot).or_default();
        if !matches!(spec.run, Run::Eval { may_write: false, .. }) {
            audited.extend(spec.keys(&arguments).filter_map(audit));
        }
        let identity = Box::new(identity.clone());
        job.parts.push(Part::Whole { spec, arguments, identity, is_resp3 });
        Ok(Ticket::Whole(slot))
    }

    /// Returns false if a guard has failed. After a failure, no further job begins.
    pub(super) async fn run(&mut self, session: &mut Session, queues: &Queues) -> Outcome<bool> {
        // The store would refuse such a job only after others have written.
        let bytes = self.jobs.values().map(|(job, _)| job.step_bytes).max().unwrap_or(0);
        if bytes > TRANSACTION_BYTES_MAX {
            let most = TRANSACTION_BYTES_MAX;
            return Err(over_limit(format!(
                "a transaction of {bytes} bytes: expected at most {most}"
            )));
        }

        let written = self.parts().filter_map(|part| match part {
            Part::Step(key, action) if action.writes() => Some(&key.bytes),
            _ => None,
        });
        let mut turn = WriteTurn::of(session, Vec::from_iter(written).into_iter());
        turn.begin().await?;

        let reads = self.parts().any(|part| matches!(part, Part::Step(_, it) if !it.writes()));
        let (count, full_width) = (self.jobs.len(), if reads { READS_AT_ONCE } else { WIDTH });
        let budget = session.server.budget.clone();
        let (mut share, mut progress) = (budget.share(), Progress::default());

        while progress.failure.is_none() && !self.jobs.is_empty() {
            if let Err(why) = session.abandonment.check().and(check_values(progress.bytes, &budget))
            {
                progress.failure = Some(why);
                break;
            }

            let width = if budget.is_spent() { 1 } else { full_width };
            let start = |(slot, (job, audited))| (slot, queues.start(session, slot, job), audited);
            let started =
                Vec::from_iter((0..width).map_while(|_| self.jobs.pop_first()).map(start));
            for (slot, ended, audited) in started {
                let ran = progress.note(session, ended.await, audited).await;
                self.ran.extend(ran.map(|ran| (slot, ran)));
                session.abandonment.note_progress();
            }
            share.hold(progress.bytes);
        }

        match progress.failure {
            None => turn.end().await.map(|()| !progress.has_guard_failed),
            Some(why) if count == 1 || !progress.may_have_written => Err(why),
            Some(why) => {
                let known = progress.succeeded;
                let what = format!("only {known} of {count} slots are known to have run");
                Err(why.after_part(&what))
            }
        }
    }

    /// Takes the job out if there is only one, for a caller that runs it beside others.
    pub(super) fn take_single(&mut self) -> Option<(u16, Job, Vec<AuditedWrite>)> {
        let slot = (*self.jobs.first_key_value().filter(|_| !self.are_several())?.0)?;
        let (job, audited) = self.jobs.remove(&Some(slot))?;
        Some((slot, job, audited))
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
        let ran = progress.note(session, ended, audited).await;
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

impl Drop for Slots {
    /// These jobs never run.
    fn drop(&mut self) {
        for (_, audited) in std::mem::take(&mut self.jobs).into_values() {
            record(audited, Code::ExecAbort.word());
        }
    }
}

impl Progress {
    /// Counts a job, publishes its messages, and returns its results.
    async fn note(
        &mut self,
        session: &mut Session,
        ended: Ended,
        audited: Vec<AuditedWrite>,
    ) -> Option<Ran> {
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
        self.succeeded += 1;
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

fn record(writes: Vec<AuditedWrite>, reply: &'static str) {
    writes.into_iter().for_each(|mut write| write.reply = Some(reply));
}
