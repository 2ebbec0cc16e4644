//! Runs the steps of a command outside a transaction or script, and gathers their results.

use tidings_store::Bytes;
use tidings_store::io::Operation;
use tidings_store::slot::slot_of;
use tidings_store::transaction::{Action, Yield};

use super::budget::Budget;
use super::errors::{Failure, Outcome, shown};
use super::locking::WriteTurn;
use super::replies::Replies;
use super::session::Session;
use super::several::{Answer, Steps, plan, string_of};
use super::table::Run;
use super::window::Window;
use super::{keys, turns};

/// What the steps of a command have yielded so far.
pub(super) struct Gathered {
    answer: Answer,
    writes: bool,
    bytes: usize,
    /// The first one, with its key.
    failure: Option<(Bytes, Failure)>,
    may_have_written: bool,
}

/// It sends one request for each slot, or for each step if the quorum is sloppy or weak.
pub(super) async fn run(
    session: &mut Session,
    run: Run,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    let (steps, mut answer) = plan(run, arguments)?;
    if session.is_strict() {
        let (sorted, places) = turns::work_on(steps.len(), move || by_slot(&steps)).await;

        let written = sorted.iter().filter(|(_, action)| action.writes());
        let mut turn = WriteTurn::of(session, written.map(|(key, _)| key));
        turn.begin().await?;

        let requests = sorted.chunk_by(|(key, _), (next, _)| slot_of(key) == slot_of(next));
        answer = gather(session, requests.collect(), answer).await?;
        turn.end().await?;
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
