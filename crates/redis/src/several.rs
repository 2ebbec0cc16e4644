//! The commands whose actions follow from their arguments alone, on any number of keys.

use tidings_store::Bytes;
use tidings_store::io::{Error, Lifetime, Operation};
use tidings_store::limits::KEY_BYTES_MAX;
use tidings_store::transaction::{Action, Yield};

use super::budget::Budget;
use super::errors::{self, Outcome, shown};
use super::keys;
use super::replies::Replies;
use super::session::Session;
use super::sets::{self, Combined};
use super::shape::{Shape, check_values, string};
use super::table::{Each, Run};
use super::window::{WHOLE, Window};

pub(super) type Steps = Vec<(Bytes, Action)>;

/// Makes one reply of the results of the steps.
pub(super) enum Answer {
    One(Shape, Yield),
    Count(i64),
    Values(Vec<Option<Bytes>>, usize),
    Members(Combined),
    Cardinality(Combined, usize),
}

/// For a command that [`Run::has_steps`].
pub(super) fn plan(run: Run, arguments: &[Bytes]) -> Outcome<(Steps, Answer)> {
    let each = |keys: &[Bytes], action: Action| -> Steps {
        keys.iter().map(|key| (key.clone(), action.clone())).collect()
    };
    let one =
        |(action, shape)| (each(&arguments[..1], action), Answer::One(shape, Yield::default()));
    let (steps, answer) = match run {
        Run::Key(call) => one(call(&arguments[1..])?),
        Run::Getex => one(keys::getex(&arguments[1..])?),
        Run::Keys(Each::Get) => (each(arguments, Action::Get), Answer::Values(Vec::new(), 0)),
        Run::Keys(Each::Exists) => (each(arguments, Action::Get), Answer::Count(0)),
        Run::Keys(Each::Delete) => (each(arguments, Operation::Delete.into()), Answer::Count(0)),
        Run::Keys(Each::Set) => {
            (assignments("mset", arguments)?, Answer::One(Shape::Ok, Yield::default()))
        }
        Run::Sets(how) => (each(arguments, WHOLE), Answer::Members(Combined::new(how))),
        Run::Sintercard => {
            let (keys, combined, limit) = sets::sintercard(arguments)?;
            (each(keys, WHOLE), Answer::Cardinality(combined, limit))
        }
        _ => unreachable!("this command has no steps"),
    };
    // The store would refuse it only after the keys before it have changed.
    if let Some((key, _)) = steps.iter().find(|(key, _)| key.len() > KEY_BYTES_MAX) {
        return Err(format!("ERR a key of {} bytes: expected at most {KEY_BYTES_MAX}", key.len()));
    }
    Ok((steps, answer))
}

pub(super) fn assignments(command: &str, arguments: &[Bytes]) -> Outcome<Steps> {
    let (pairs, []) = arguments.as_chunks() else { return Err(errors::arity(command)) };
    let set = |value| keys::replacement(value, Lifetime::Unlimited);
    Ok(pairs.iter().map(|[key, value]| (key.clone(), set(value))).collect())
}

impl Answer {
    /// Takes the result of the next step, and returns how many bytes it keeps in all.
    pub(super) fn add(&mut self, result: Result<Yield, Error>, budget: &Budget) -> Outcome<usize> {
        let done = result.map_err(|error| match self {
            Answer::One(shape, _) => shape.error(error),
            _ => errors::of_store(error),
        })?;
        let mut kept = 0;
        match self {
            Answer::One(_, last) => *last = done,
            Answer::Count(count) => *count += i64::from(done.entry.is_some() || done.number > 0),
            Answer::Values(values, bytes) => {
                *bytes += string_of(&done).map_or(0, |value| value.len());
                values.push(string_of(&done).cloned());
                kept = *bytes;
            }
            Answer::Members(all) | Answer::Cardinality(all, _) => kept = all.add(done.entry)?,
        }
        check_values(kept, budget).map(|()| kept)
    }

    pub(super) fn write(self, budget: &Budget, replies: &mut Replies) -> Outcome {
        match self {
            Answer::One(shape, done) => shape.write(&done, budget, replies)?,
            Answer::Count(count) => replies.integer(count),
            Answer::Values(values, _) => {
                replies.array(values.len());
                values.into_iter().for_each(|value| replies.optional(value));
            }
            Answer::Members(all) => replies.members(all.members.iter()),
            Answer::Cardinality(all, limit) => replies.integer(all.members.len().min(limit) as i64),
        }
        Ok(())
    }
}

/// Outside a transaction or script, each step is a request of its own.
pub(super) async fn run(
    session: &mut Session,
    run: Run,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    let (steps, mut answer) = plan(run, arguments)?;
    let writes_several = steps.len() > 1 && steps[0].1.writes();
    let (mut waiting, mut window) = (steps.iter().peekable(), Window::new());
    let (mut share, mut outcome) = (session.server.budget.share(), Ok(()));
    loop {
        while outcome.is_ok()
            && let Some((key, action)) = waiting.peek().copied()
            && window.start(session, key, (action.clone(), key)).is_none()
        {
            waiting.next();
        }
        let Some((key, result)) = window.next(session).await else { break };
        outcome = outcome.and_then(|()| match result {
            Err(error) if writes_several => Err(partial_failure(key, error)),
            result => answer.add(result, &session.server.budget).map(|bytes| share.hold(bytes)),
        });
    }
    outcome.and_then(|()| answer.write(&session.server.budget, replies))
}

/// Without an order it reads first, because a set or a hash has to keep its deadline.
pub(super) async fn getex(
    session: &mut Session,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    let (key, (action, shape)) = (&arguments[0], keys::getex(&arguments[1..])?);
    let mut result = one(session, key, action.clone()).await;
    if let Err(Error::OrderingOff | Error::WeakLevel) = result
        && let Action::Expire { lifetime, .. } = action
    {
        result = one(session, key, Action::Get).await;
        if result.as_ref().is_ok_and(|done| string_of(done).is_some()) {
            result = one(session, key, Operation::Expire(lifetime).into()).await.and(result);
        }
    }
    shape.write(&result.map_err(errors::of_store)?, &session.server.budget, replies)
}

pub(super) async fn one(
    session: &mut Session,
    key: &Bytes,
    action: Action,
) -> Result<Yield, Error> {
    let mut window = Window::new();
    window.start(session, key, (action, ()));
    window.next(session).await.expect("an empty window takes any").1
}

fn string_of(done: &Yield) -> Option<&Bytes> {
    string(done.entry.as_ref().map(|entry| &entry.value)).unwrap_or_default()
}

fn partial_failure(key: &[u8], error: Error) -> String {
    match error {
        Error::NoRing | Error::Invalid(_) => errors::of_store(error), // the same for every key
        _ => format!("UNCERTAIN other keys may have changed; for '{}': {error}", shown(key)),
    }
}
