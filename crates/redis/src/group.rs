//! Sends the commands of one partition as one transaction, or in parts if the store refuses that.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tidings::store::Pending;
use tidings_store::io::{Command, Copies, Done, Error, Level, Operation, Reply};
use tidings_store::key::Key;
use tidings_store::transaction::{Action, If, Transacted, Transaction, Verdict, Yield};

use super::errors::{self, Failure, Outcome};
use super::session::Session;

pub(super) type StepResult = Outcome<(Yield, Copies)>;

pub(super) struct Group {
    level: Level,
    /// Those that have no result yet.
    steps: VecDeque<(Key, Action)>,
    /// How many of these steps each command has.
    commands: VecDeque<usize>,
    /// So many commands go into one request.
    width: usize,
    /// So many steps do, once the first command alone has proved too large.
    steps_max: usize,
    reply: Option<Pending>,
    results: VecDeque<StepResult>,
}

impl Group {
    pub(super) fn start(
        session: &Session,
        level: Level,
        steps: VecDeque<(Key, Action)>,
        commands: VecDeque<usize>,
    ) -> Group {
        let mut group = Group::new(level, steps, commands);
        group.reply = Some(group.send(session));
        group
    }

    fn new(level: Level, steps: VecDeque<(Key, Action)>, commands: VecDeque<usize>) -> Group {
        assert_eq!(commands.iter().sum::<usize>(), steps.len(), "each step has one command");
        let (width, steps_max) = (commands.len(), usize::MAX);
        Group { level, steps, commands, width, steps_max, reply: None, results: VecDeque::new() }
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

            let pending = self.reply.take().unwrap_or_else(|| self.send(session));
            let reply = ready!(Pin::new(self.reply.insert(pending)).poll(cx));
            self.reply = None;

            match reply.map(|reply| results_in(reply, self.part())) {
                Ok(Some(results)) => self.results = results,
                Ok(None) => self.fail(errors::MISFIT),
                Err(error) => self.divide_or_fail(error),
            }
            self.drop_answered();
        }
    }

    /// How many steps go into the next request.
    fn part(&self) -> usize {
        self.commands.iter().take(self.width).sum::<usize>().min(self.steps_max)
    }

    fn send(&self, session: &Session) -> Pending {
        let level = self.level;
        if self.part() == 1 {
            let (key, action) = self.steps[0].clone();
            return session.send(command(key, action, level));
        }

        let steps = self.steps.iter().take(self.part()).cloned().collect();
        session.send(Command::Transact(Arc::new(Transaction {
            steps,
            level,
            ..Transaction::default()
        })))
    }

    /// No command may fail because of another. A command itself is divided only for its size.
    fn divide_or_fail(&mut self, error: Error) {
        // After each of these errors, nothing has changed.
        let is_too_large = matches!(error, Error::Invalid(_) | Error::Edit(_) | Error::WeakLevel);
        let concerns_some = matches!(error, Error::Denied(_)) || errors::is_full(&error);
        // The order needs disks that take commits, and a lone read does not.
        let may_read_alone =
            error.is_due_to_disks() && self.steps.iter().any(|(_, action)| !action.writes());

        match self.width.min(self.commands.len()) {
            2.. if may_read_alone => self.width = 1,
            width @ 2.. if is_too_large || concerns_some => self.width = width.div_ceil(2),
            1 if is_too_large && self.part() > 1 => {
                (self.width, self.steps_max) = (1, self.part().div_ceil(2));
            }
            _ => self.fail(error.into()),
        }
    }

    fn fail(&mut self, failure: Failure) {
        self.results.resize(self.commands.iter().take(self.width).sum(), Err(failure));
    }

    fn drop_answered(&mut self) {
        let mut answered = self.results.len();
        self.steps.drain(..answered);
        while let Some(steps) = self.commands.pop_front_if(|steps| *steps <= answered) {
            answered -= steps;
            self.steps_max = usize::MAX;
        }
        self.commands.iter_mut().take(1).for_each(|steps| *steps -= answered);
    }
}

/// Whether the action also works with a sloppy or weak quorum.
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

pub(super) fn transacted(reply: Reply) -> Transacted {
    match reply {
        Reply::Transacted(transacted) => transacted,
        _ => unreachable!("a transaction gets `Reply::Transacted`"),
    }
}

#[cfg(test)]
mod tests {
    use tidings_store::Bytes;
    use tidings_store::io::{Refusal, Silent};

    use super::*;

    #[test]
    fn steps_are_sent_again_only_if_they_had_no_effect_and_may_succeed_apart() {
        let owners = |why| vec![Silent { name: "a".into(), why }];
        let refused = |why| Error::NoQuorum(owners(why));
        let delete = || Action::from(Operation::Delete);

        let too_large = || Error::Invalid("too large".into());

        for (commands, action, error, next_part) in [
            (&[1, 1, 1, 1][..], Action::Get, refused(Refusal::Disk), Some(1)),
            (&[1, 1, 1, 1], Action::Get, refused(Refusal::Silent), None),
            (&[1, 1, 1, 1], delete(), refused(Refusal::Full), Some(2)),
            (&[1, 1, 1, 1], delete(), Error::Unknown(owners(Refusal::Full)), None),
            (&[3, 1], delete(), too_large(), Some(3)),
            (&[4], delete(), too_large(), Some(2)),
            (&[4], Action::Get, refused(Refusal::Disk), None),
            (&[4], delete(), refused(Refusal::Full), None),
        ] {
            let steps = vec![(Key::from(Bytes::from(&b"k"[..])), action); 4].into();
            let mut group = Group::new(Level::default(), steps, commands.to_vec().into());

            group.divide_or_fail(error.clone());
            assert_eq!(group.results.is_empty().then_some(group.part()), next_part, "{error}");
        }
    }
}
