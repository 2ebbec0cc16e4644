//! Divides commands into a job for each slot, runs these, and makes replies of their results.

use std::collections::BTreeMap;

use tidings_store::Bytes;
use tidings_store::key::Key;
use tidings_store::slot::slot_of;
use tidings_store::transaction::Revision;

use super::errors::{self, Outcome};
use super::identity::{AuditedWrite, Identity};
use super::jobs::{self, Job, Part, Queues, Ran};
use super::pubsub;
use super::refusals::Refusal;
use super::replies::Replies;
use super::session::Session;
use super::several::{self, Answer};
use super::shape::check_values;
use super::table::{Run, Spec};

/// Further slots of a transaction wait for these.
const AT_ONCE: usize = 16;

/// Scripts without keys have the slot `None`.
#[derive(Default)]
pub(super) struct Slots {
    jobs: BTreeMap<Option<u16>, (Job, Vec<AuditedWrite>)>,
    ran: BTreeMap<Option<u16>, Ran>,
    watched: Option<u16>,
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
        self.jobs.entry(self.watched).or_default().0.guards.push((key, revision));
    }

    pub(super) fn are_several(&self) -> bool {
        self.jobs.keys().flatten().nth(1).is_some()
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
                job.parts.push(Part::Step(identity.key(&key), action));
                slot_of(&key)
            });
            return Ok(Ticket::Steps(slots.collect(), Box::new(answer)));
        }
        // A script without keys must not publish if a watched key has changed.
        let slot = common(session, spec.name, spec.keys(arguments))?.or(self.watched);
        let arguments = match spec.run {
            #[cfg(feature = "scripts")]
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

    /// Returns false if a guard has failed. After a failure, no further slot begins.
    pub(super) async fn run(&mut self, session: &mut Session, queues: &Queues) -> Outcome<bool> {
        let (count, budget) = (self.jobs.len(), session.server.budget.clone());
        let (mut failure, mut bytes, mut share) = (None, 0, budget.share());
        let (mut has_written, mut guards_hold) = (false, true);
        while failure.is_none() && !self.jobs.is_empty() {
            let width = if budget.is_spent() { 1 } else { AT_ONCE };
            let mut started = Vec::new();
            for (slot, (job, audited)) in (0..width).map_while(|_| self.jobs.pop_first()) {
                started.push((slot, audited, jobs::start(session, queues, slot, job)));
            }
            for (slot, audited, ended) in started {
                match ended.await {
                    Ok(Some(ran)) => {
                        record(audited, "OK");
                        ran.notes.lacking.iter().for_each(|command| session.note_refusal(*command));
                        ran.copies.iter().for_each(|copies| session.note_owners(copies.owners));
                        has_written |= ran.copies.is_some();
                        has_written |= !ran.notes.messages.is_empty();
                        for (kind, channel, payload) in &ran.notes.messages {
                            if let Err(why) =
                                pubsub::publish(session, *kind, channel, payload).await
                            {
                                failure = Some(format!(
                                    "UNCERTAIN a script has run, but not published: {why}"
                                ));
                                break;
                            }
                        }
                        bytes += ran.bytes;
                        self.ran.insert(slot, ran);
                    }
                    Ok(None) => {
                        record(audited, "EXECABORT");
                        guards_hold = false;
                    }
                    Err(why) => {
                        record(audited, &why);
                        if why.starts_with("UNCERTAIN") {
                            session.note_owners(0);
                            has_written = true;
                        }
                        failure.get_or_insert(why);
                    }
                }
            }
            share.hold(bytes);
            failure =
                failure.or(check_values(bytes, &budget).err().filter(|_| !self.jobs.is_empty()));
        }
        match failure {
            None => Ok(guards_hold),
            Some(why) if count == 1 || !has_written => Err(why),
            Some(why) => Err(format!(
                "UNCERTAIN the commands of only {} of {count} slots are known to have run: {why}",
                self.ran.len()
            )),
        }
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
    fn drop(&mut self) {
        std::mem::take(&mut self.jobs).into_values().for_each(|(_, it)| record(it, "EXECABORT"));
    }
}

fn record(writes: Vec<AuditedWrite>, reply: &str) {
    writes.into_iter().for_each(|mut write| write.reply = Some(reply.to_owned()));
}
