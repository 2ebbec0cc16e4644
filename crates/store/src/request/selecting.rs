//! Reads what a client wants of a split value, after its head.

use std::collections::BTreeSet;

use tidings_proto::wire::record::{Bytes, Wire};

use super::Request;
use crate::io::{Done, Entry, Error, Operation, Overload};
use crate::node::{LaneId, Weight};
use crate::record::{Record, Selection};
use crate::transaction::Action;

struct Wanted<'a> {
    name: &'a Bytes,
    head: Record,
    /// What the head alone shows.
    outline: Entry,
    selection: &'a Selection,
    pieces: BTreeSet<usize>,
}

/// A read of more pieces waits for its turn, and leaves their repair to the upkeep.
const FEW: usize = 16;

impl Request<'_> {
    pub(super) async fn select(
        &mut self,
        name: &Bytes,
        selection: &Selection,
    ) -> Result<Done, Error> {
        let mut done = self.in_turn(name, &Operation::Get, false).await?;
        if let Some(outline) = done.entry.take_if(|it| it.excerpt.is_some()) {
            done.entry = Box::pin(self.select_split(name, selection, outline)).await?;
        }
        Ok(done)
    }

    async fn select_split(
        &mut self,
        name: &Bytes,
        mut selection: &Selection,
        mut outline: Entry,
    ) -> Result<Option<Entry>, Error> {
        let excerpt = outline.excerpt.take().expect("the value is split");
        let head = Record::decode(&excerpt.head).map_err(|it| Error::Invalid(it.to_string()))?;
        if *selection == Selection::Whole && !head.is_modest() {
            selection = &Selection::Page { from: 0, count: usize::MAX };
        }
        let wanted = Wanted { name, pieces: head.pieces_for(selection), head, outline, selection };
        if wanted.pieces.len() <= FEW {
            return self.find(&wanted).await;
        }
        // The lane of the head stays free for reads of single elements.
        let family = wanted.head.family(name).expect("the value is split");
        let lane = LaneId::new(&family.name_of(0, self.ring().id), self.level, false);
        let turn = self.turn(&lane, &Operation::Select(Selection::Kind)).await;
        let turn = turn.map_err(|ended| ended.expect_err("a selection shares no turn"))?;
        let found = self.find(&wanted).await;
        let weight = found.is_ok().then_some(Weight { bytes: 0, parts: wanted.pieces.len() });
        self.task.node().end_lane_turn(&lane, turn, Vec::new(), weight);
        found
    }

    async fn find(&mut self, wanted: &Wanted<'_>) -> Result<Option<Entry>, Error> {
        let Wanted { name, head, outline, selection, pieces } = wanted;
        let is_whole = **selection == Selection::Whole;
        if let Some(value) = is_whole.then(|| self.task.node().known_whole(name, head)).flatten() {
            return Ok(Some(Entry { value, ..outline.clone() }));
        }
        let needs_one_moment = match selection {
            Selection::Whole | Selection::Count => !pieces.is_empty(),
            Selection::Names(_) => pieces.len() > 1,
            _ => false,
        };
        // The order needs disks that commit and a read of limited size. Others are checked below.
        if needs_one_moment && let Ok(entry) = self.find_in_order(name, selection).await {
            return Ok(entry);
        }
        let fetched = loop {
            let attempt = self.fetch(name, head, pieces).await;
            if let Some(fetched) = self.conclude(attempt)? {
                break fetched;
            }
        };
        if needs_one_moment && self.require_strict().is_ok() {
            let now = self.perform(name, &Operation::Get).await?.entry.and_then(|it| it.excerpt);
            if now.is_none_or(|now| now.revision.0 != Some(head.revision())) {
                return Err(Error::Busy(Overload::Replacements));
            }
        }
        if pieces.len() <= FEW && self.task.node().config.read_repair {
            // The answer is right without it; only a later read could then show an earlier write.
            let deadline = self.deadline.min(self.task.now() + self.patience());
            let _ = Request { deadline, ..*self }.repair(&fetched).await;
        }
        let found = Entry::selected(&head.opened(&fetched.pieces), selection, head, 0);
        Ok(found.map(|entry| Entry { left_ms: outline.left_ms, ..entry }))
    }

    async fn find_in_order(
        &self,
        name: &Bytes,
        selection: &Selection,
    ) -> Result<Option<Entry>, Error> {
        let found = self.read_in_order(name, Action::Select(selection.clone())).await?;
        if let (Selection::Whole, Some(entry), Some(revision)) =
            (selection, &found.entry, found.revision)
        {
            self.task.node().note_whole(name, revision.0, entry.value.clone());
        }
        Ok(found.entry)
    }
}
