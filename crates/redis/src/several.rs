//! The commands whose actions follow from their arguments alone, on any number of keys.

use tidings_store::Bytes;
use tidings_store::io::{Lifetime, Operation};
use tidings_store::limits::{KEY_BYTES_MAX, LIFETIME_MS_MAX};
use tidings_store::slot::slot_of;
use tidings_store::transaction::{Action, Yield};

use super::budget::Budget;
use super::errors::{self, Failure, Outcome, over_limit, shown};
use super::keys;
use super::replies::Replies;
use super::session::Session;
use super::sets::{self, Combined};
use super::shape::{Shape, check_values, string};
use super::table::{Each, Run};
use super::turns;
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

/// What the steps of a command outside a transaction have yielded so far.
pub(super) struct Gathered {
    answer: Answer,
    writes: bool,
    bytes: usize,
    /// The first one, with its key.
    failure: Option<(Bytes, Failure)>,
    may_have_written: bool,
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
    steps.iter().try_for_each(check_limits)?;
    Ok((steps, answer))
}

/// The store would refuse such a step only after the keys of other slots have changed.
fn check_limits((key, action): &(Bytes, Action)) -> Outcome {
    if key.len() > KEY_BYTES_MAX {
        let bytes = key.len();
        return Err(over_limit(format!(
            "a key of {bytes} bytes: expected at most {KEY_BYTES_MAX}"
        )));
    }

    let (Action::Set { lifetime, .. } | Action::Expire { lifetime, .. }) = action else {
        return Ok(());
    };
    let ms = match *lifetime {
        Lifetime::For { ms } => ms,
        Lifetime::Until { wall_ms } => wall_ms.saturating_sub(keys::now().as_millis() as u64),
        Lifetime::Unlimited | Lifetime::Unchanged => 0,
    };
    if ms > LIFETIME_MS_MAX {
        return Err(over_limit(format!("a lifetime of {ms} ms: expected at most 1,000 years")));
    }
    Ok(())
}

pub(super) fn assignments(command: &str, arguments: &[Bytes]) -> Outcome<Steps> {
    let (pairs, []) = arguments.as_chunks() else { return Err(errors::arity(command)) };
    let set = |value| keys::replacement(value, Lifetime::Unlimited);
    Ok(pairs.iter().map(|[key, value]| (key.clone(), set(value))).collect())
}

impl Answer {
    /// Takes the result of the next step, and returns how many bytes it keeps in all.
    pub(super) fn add(&mut self, result: Outcome<Yield>, budget: &Budget) -> Outcome<usize> {
        let done = result.map_err(|error| match self {
            Answer::One(shape, _) => shape.error(error),
            _ => error,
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

    /// The same, on another thread if that takes long.
    async fn with(mut self, result: Outcome<Yield>, budget: &Budget) -> (Answer, Outcome<usize>) {
        let parts = match self {
            Answer::Members(_) | Answer::Cardinality(..) => {
                self.parts() + result.as_ref().map_or(0, turns::parts_of)
            }
            _ => 0,
        };
        let budget = budget.clone();
        let add = move || {
            let added = self.add(result, &budget);
            (self, added)
        };
        turns::work_on(parts, add).await
    }

    /// As [`Answer::write`], on another thread if that takes long.
    pub(super) async fn reply(self, budget: &Budget, replies: &mut Replies) -> Outcome {
        let parts = self.parts();
        let budget = budget.clone();
        let mut moved = std::mem::take(replies);

        let (outcome, written) =
            turns::work_on(parts, move || (self.write(&budget, &mut moved), moved)).await;
        *replies = written;
        outcome
    }

    fn parts(&self) -> usize {
        match self {
            Answer::One(_, done) => turns::parts_of(done),
            Answer::Count(_) => 0,
            Answer::Values(values, _) => values.len(),
            Answer::Members(all) | Answer::Cardinality(all, _) => all.members.len(),
        }
    }

    /// `places` says where in the reply each result belongs that was added.
    fn move_values_to(&mut self, places: &[usize]) {
        if let Answer::Values(values, _) = self {
            let added = std::mem::replace(values, vec![None; places.len()]);
            places.iter().zip(added).for_each(|(&place, value)| values[place] = value);
        }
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

/// Outside a transaction or script. It sends one request for each slot, or for each step if the
/// quorum is sloppy or weak.
pub(super) async fn run(
    session: &mut Session,
    run: Run,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    let (steps, mut answer) = plan(run, arguments)?;
    if session.is_strict() {
        let (sorted, places) = turns::work_on(steps.len(), move || by_slot(&steps)).await;

        let requests = sorted.chunk_by(|(key, _), (next, _)| slot_of(key) == slot_of(next));
        answer = gather(session, requests.collect(), answer).await?;
        answer.move_values_to(&places);
    } else {
        answer = gather(session, steps.chunks(1).collect(), answer).await?;
    }
    answer.reply(&session.server.budget, replies).await
}

/// Also returns the place that each step had. The sort is stable, so the last value for a key
/// still wins. `SDIFF` keeps its first key.
fn by_slot(steps: &Steps) -> (Steps, Vec<usize>) {
    let first_slot = slot_of(&steps[0].0);
    let mut places = Vec::from_iter(0..steps.len());
    places.sort_by_cached_key(|&place| slot_of(&steps[place].0).wrapping_sub(first_slot));
    (places.iter().map(|&place| steps[place].clone()).collect(), places)
}

/// After a failure, no further request begins.
async fn gather(
    session: &mut Session,
    requests: Vec<&[(Bytes, Action)]>,
    answer: Answer,
) -> Outcome<Answer> {
    let mut gathered = Gathered::new(answer, requests[0]);
    let mut waiting = requests.into_iter().peekable();
    let mut window = Window::new();
    let mut share = session.server.budget.share();

    loop {
        while gathered.failure.is_none()
            && let Some(&steps) = waiting.peek()
            && match steps {
                [(key, action)] => window.start(session, key, (action.clone(), key)).is_none(),
                _ => window.start_together(session, steps, |key| key),
            }
        {
            waiting.next();
        }
        let Some((key, result)) = window.next(session).await else { break };

        gathered = gathered.with(key, result, &session.server.budget).await;
        share.hold(gathered.bytes);
        // No write may outlast the reply, so after a failure only those are awaited.
        if gathered.failure.is_some() && !gathered.writes {
            break;
        }
    }
    gathered.end()
}

impl Gathered {
    pub(super) fn new(answer: Answer, steps: &[(Bytes, Action)]) -> Gathered {
        let writes = steps[0].1.writes();
        Gathered { answer, writes, bytes: 0, failure: None, may_have_written: false }
    }

    pub(super) async fn with(
        mut self,
        key: &Bytes,
        result: Outcome<Yield>,
        budget: &Budget,
    ) -> Gathered {
        self.may_have_written |=
            self.writes && result.as_ref().err().is_none_or(Failure::may_have_written);
        if self.failure.is_none() {
            let added;
            (self.answer, added) = self.answer.with(result, budget).await;
            match added {
                Ok(bytes) => self.bytes = bytes,
                Err(why) => self.failure = Some((key.clone(), why)),
            }
        }
        self
    }

    pub(super) fn end(self) -> Outcome<Answer> {
        match self.failure {
            None => Ok(self.answer),
            Some((key, why)) if self.may_have_written => {
                Err(why.after_part(&format!("other keys may have changed; for '{}'", shown(&key))))
            }
            Some((_, why)) => Err(why),
        }
    }
}

/// With a sloppy or weak quorum it reads first, because a set or a hash has to keep its deadline.
pub(super) async fn getex(
    session: &mut Session,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    let (key, (action, shape)) = (&arguments[0], keys::getex(&arguments[1..])?);
    let mut result = one(session, key, Action::Get).await;
    if let Action::Expire { lifetime, .. } = action
        && result.as_ref().is_ok_and(|done| string_of(done).is_some())
    {
        result = one(session, key, Operation::Expire(lifetime).into()).await.and(result);
    }
    shape.write(&result?, &session.server.budget, replies)
}

pub(super) async fn one(session: &mut Session, key: &Bytes, action: Action) -> Outcome<Yield> {
    let mut window = Window::new();
    window.start(session, key, (action, ()));
    window.next(session).await.expect("an empty window takes any").1
}

fn string_of(done: &Yield) -> Option<&Bytes> {
    string(done.entry.as_ref().map(|entry| &entry.value)).unwrap_or_default()
}
