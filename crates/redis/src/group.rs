//! Sends several steps of one partition as one transaction, or in parts if the store refuses that.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tidings::store::Pending;
use tidings_store::io::{Command, Copies, Done, Error, Level, Operation, Refusal, Reply};
use tidings_store::key::Key;
use tidings_store::transaction::{Action, If, Transacted, Transaction, Verdict, Yield};

use super::errors::{self, Failure, Outcome};
use super::session::Session;

pub(super) type StepResult = Outcome<(Yield, Copies)>;

pub(super) struct Group {
    origin: Origin,
    level: Level,
    /// Those that have no result yet.
    steps: VecDeque<(Key, Action)>,
    /// So many of them go into one request.
    width: usize,
    reply: Option<Pending>,
    results: VecDeque<StepResult>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The steps are divided only for their size, and none runs after a part that has failed.
    OneCommand,
    /// Each step is a command, which must not fail because of another.
    Pipeline,
}

impl Group {
    pub(super) fn start(
        session: &Session,
        origin: Origin,
        steps: VecDeque<(Key, Action)>,
    ) -> Group {
        Group::start_at(session, session.level, origin, steps)
    }

    /// The same with this level in place of the connection's.
    pub(super) fn start_at(
        session: &Session,
        level: Level,
        origin: Origin,
        steps: VecDeque<(Key, Action)>,
    ) -> Group {
        let width = steps.len();
        let mut group =
            Group { origin, level, steps, width, reply: None, results: VecDeque::new() };
        group.reply = Some(group.send(session));
        group
    }

    pub(super) fn has_ended(&self) -> bool {
        self.steps.is_empty() && self.results.is_empty()
    }

    /// Call it once for each step. A part begins only when its results are wanted, which limits the
    /// memory that they take.
    pub(super) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
        session: &Session,
    ) -> Poll<StepResult> {
        loop {
            if let Some(result) = self.results.pop_front() {
                return Poll::Ready(result);
            }

            self.width = self.width.min(self.steps.len());
            let pending = self.reply.take().unwrap_or_else(|| self.send(session));
            let reply = ready!(Pin::new(self.reply.insert(pending)).poll(cx));
            self.reply = None;

            match reply.map(|reply| results_in(reply, self.width)) {
                Ok(Some(results)) => self.results = results,
                Ok(None) => self.fail(errors::MISFIT),
                Err(error) => self.divide_or_fail(error),
            }
            self.steps.drain(..self.results.len());
        }
    }

    fn send(&self, session: &Session) -> Pending {
        let level = self.level;
        if self.width == 1 {
            let (key, action) = self.steps[0].clone();
            return session.send(command(key, action, level));
        }

        let steps = self.steps.iter().take(self.width).cloned().collect();
        session.send(Command::Transact(Arc::new(Transaction {
            steps,
            level,
            ..Transaction::default()
        })))
    }

    fn divide_or_fail(&mut self, error: Error) {
        // After each of these errors, nothing has changed.
        let may_run_apart = match &error {
            Error::Invalid(_) | Error::Edit(_) | Error::OrderingOff | Error::WeakLevel => true,
            Error::Denied(_) => self.origin == Origin::Pipeline,
            other => self.origin == Origin::Pipeline && errors::is_full(other),
        };

        // The order needs disks that take commits, and a lone read does not.
        let may_read_alone =
            has_disk_failed(&error) && self.steps.iter().all(|(_, action)| !action.writes());

        match self.origin {
            Origin::Pipeline if may_read_alone && self.width > 1 => self.width = 1,
            _ if may_run_apart && self.width > 1 => self.width = self.width.div_ceil(2),
            _ => self.fail(error.into()),
        }
    }

    fn fail(&mut self, failure: Failure) {
        match self.origin {
            Origin::Pipeline => self.results.resize(self.width, Err(failure)),
            Origin::OneCommand => self.results.resize(self.steps.len(), Err(failure)),
        }
    }
}

/// Whether the action also works without ordering.
pub(super) fn is_plain(action: &Action) -> bool {
    match action {
        Action::Get | Action::Select(_) | Action::Edit(_) => true,
        Action::Set { only, gets, .. } | Action::Delete { only, gets } => {
            *only == If::Always && !gets
        }
        Action::Expire { only, gets, .. } => only.is_empty() && !gets,
        _ => false,
    }
}

/// The request for a step that goes alone.
pub(super) fn command(key: Key, action: Action, level: Level) -> Command {
    let operation = match (is_plain(&action), action) {
        (true, Action::Get) => Operation::Get,
        (true, Action::Select(selection)) => Operation::Select(selection),
        (true, Action::Set { value, lifetime, .. }) => Operation::Set { value, lifetime },
        (true, Action::Delete { .. }) => Operation::Delete,
        (true, Action::Expire { lifetime, .. }) => Operation::Expire(lifetime),
        (true, Action::Edit(edit)) => Operation::Edit(edit),
        (_, action) => return Command::Transact(Arc::new(Transaction::of(key, action, level))),
    };
    Command::Key { key, operation, level }
}

/// The result in the reply to such a request.
pub(super) fn yielded(reply: Reply) -> StepResult {
    match reply {
        Reply::Done(Done { entry, number, copies }) => {
            Ok((Yield { entry, number, ..Yield::default() }, copies))
        }
        Reply::Transacted(Transacted { verdict: Verdict::Ran(mut all), copies })
            if all.len() == 1 =>
        {
            Ok((all.remove(0)?, copies))
        }
        _ => Err(errors::MISFIT),
    }
}

fn results_in(reply: Reply, steps: usize) -> Option<VecDeque<StepResult>> {
    match reply {
        Reply::Transacted(Transacted { verdict: Verdict::Ran(all), copies })
            if all.len() == steps =>
        {
            Some(all.into_iter().map(|result| Ok((result?, copies))).collect())
        }
        _ if steps == 1 => Some([yielded(reply)].into()),
        _ => None,
    }
}

fn has_disk_failed(error: &Error) -> bool {
    let Error::NoQuorum(owners) = error else { return false };
    owners.iter().any(|owner| owner.why == Refusal::Disk)
}

#[cfg(test)]
mod tests {
    use tidings_store::Bytes;
    use tidings_store::io::Silent;

    use super::*;

    #[test]
    fn steps_are_sent_again_only_if_they_had_no_effect_and_may_succeed_apart() {
        let owners = |why| vec![Silent { name: "a".into(), why }];
        let refused = |why| Error::NoQuorum(owners(why));
        let delete = || Action::from(Operation::Delete);

        for (origin, action, error, next_width) in [
            (Origin::Pipeline, Action::Get, refused(Refusal::Disk), Some(1)),
            (Origin::Pipeline, Action::Get, refused(Refusal::Silent), None),
            (Origin::Pipeline, delete(), refused(Refusal::Full), Some(2)),
            (Origin::Pipeline, delete(), Error::Unknown(owners(Refusal::Full)), None),
            (Origin::OneCommand, Action::Get, refused(Refusal::Disk), None),
            (Origin::OneCommand, delete(), refused(Refusal::Full), None),
        ] {
            let key = Key::from(Bytes::from(&b"k"[..]));
            let steps = vec![(key, action); 4].into();
            let level = Level::default();
            let mut group =
                Group { origin, level, steps, width: 4, reply: None, results: [].into() };

            group.divide_or_fail(error.clone());
            assert_eq!(group.results.is_empty().then_some(group.width), next_width, "{error}");
        }
    }
}
