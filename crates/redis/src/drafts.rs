//! Runs commands on copies of their keys, and keeps the actions that the owners have to repeat.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use tidings_server::refused;
use tidings_store::Bytes;
use tidings_store::io::{Entry, Error, Lifetime};
use tidings_store::key::{Database, Key};
use tidings_store::record::Edit;
use tidings_store::transaction::{Action, Draft, Yield};

use super::errors::{self, Outcome};
use super::identity::Identity;
use super::pubsub::Kind;
use super::refusals::Refusal;
use super::replies::Replies;
use super::session::Server;
use super::table::Run;
use super::{keys, several};

#[derive(Clone)]
pub(super) struct Drafts {
    keys: BTreeMap<(Database, Bytes), Drafted>,
    pub(super) steps: Vec<(Key, Action)>,
    deadline: Instant,
}

#[derive(Clone)]
struct Drafted {
    draft: Draft,
    /// The time at which it was read.
    wall_ms: u64,
    /// The last lifetime that a step has given it.
    given: Option<Lifetime>,
}

/// The drafts, as one command of one client uses them.
pub(super) struct Scope<'a> {
    pub(super) drafts: &'a mut Drafts,
    pub(super) identity: Identity,
    pub(super) server: &'a Server,
    pub(super) notes: &'a mut Notes,
}

/// What the connection has to count and to publish after the commit.
#[derive(Default)]
pub(super) struct Notes {
    pub(super) lacking: BTreeSet<refused::Command>,
    pub(super) messages: Vec<(Kind, Bytes, Bytes)>,
    pub(super) bytes: usize,
}

impl Drafts {
    pub(super) fn new(keys: &[Key], read: &[Yield], deadline: Instant) -> Drafts {
        let now_ms = keys::now().as_millis() as u64;
        let drafts = keys.iter().zip(read).map(|(key, Yield { entry, .. })| {
            let seen_ms = entry.as_ref().and_then(|it| it.deadline_ms?.checked_sub(it.left_ms?));
            let wall_ms = seen_ms.unwrap_or(now_ms);
            let draft = Draft::of(entry.as_ref(), wall_ms);
            ((key.database, key.bytes.clone()), Drafted { draft, wall_ms, given: None })
        });
        Drafts { keys: drafts.collect(), steps: Vec::new(), deadline }
    }

    /// From then on all actions fail, and the steps must not be committed.
    pub(super) fn are_late(&self) -> bool {
        Instant::now() > self.deadline
    }

    pub(super) fn apply(&mut self, key: Key, action: Action) -> Result<Yield, Error> {
        if self.are_late() {
            return Err(Error::Busy);
        }
        let found = self.keys.get_mut(&(key.database, key.bytes.clone()));
        let Drafted { draft, wall_ms, given } =
            found.expect("the keys of a command are read before it runs");
        let done = draft.apply(&action, *wall_ms)?;
        if let Action::Set { lifetime, .. } | Action::Expire { lifetime, .. } = action
            && lifetime != Lifetime::Unchanged
            && done.number > 0
        {
            *given = Some(lifetime);
        }

        let is_unmet = done.number == 0 && matches!(action, Action::Set { .. });
        if let Action::Pop { .. } = action {
            // From a split set, the owners would draw other elements.
            self.steps.push((key, Action::Edit(Edit::Remove(done.items.clone()))));
        } else if action.writes() && !is_unmet {
            self.steps.push((key, action));
        }
        Ok(done)
    }
}

impl Scope<'_> {
    /// For a command that [`Run::has_steps`].
    pub(super) fn run(&mut self, run: Run, arguments: &[Bytes], replies: &mut Replies) -> Outcome {
        let ((steps, mut answer), budget) = (several::plan(run, arguments)?, &self.server.budget);
        for (key, action) in steps {
            answer.add(self.drafts.apply(self.identity.key(&key), action), budget)?;
        }
        answer.write(budget, replies)
    }

    pub(super) fn get(&mut self, key: &Bytes) -> Outcome<Option<Entry>> {
        Ok(self.drafts.apply(self.identity.key(key), Action::Get).map_err(errors::of_store)?.entry)
    }

    /// The lifetime for a copy of this entry of the key. One that these drafts have begun stays
    /// relative, because the owners count it from their own clocks.
    pub(super) fn lifetime_of(&self, key: &Bytes, entry: &Entry) -> Lifetime {
        let Some(wall_ms) = entry.deadline_ms else { return Lifetime::Unlimited };
        let drafted = &self.drafts.keys[&(self.identity.database(), key.clone())];
        drafted.given.unwrap_or(Lifetime::Until { wall_ms })
    }

    pub(super) fn change(&mut self, key: &Bytes, action: impl Into<Action>) -> Outcome<i64> {
        let done = self.drafts.apply(self.identity.key(key), action.into());
        Ok(done.map_err(errors::of_store)?.number)
    }

    pub(super) fn noted(&mut self, refusal: Refusal) -> String {
        self.notes.lacking.insert(refusal.lacking);
        refusal.text
    }
}
