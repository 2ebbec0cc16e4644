//! Reads what a client wants of a value: from its record, or from the pieces behind its head.

use std::collections::BTreeSet;

use tidings_proto::wire::record::Bytes;

use super::Request;
use crate::io::{Done, Entry, Error, Operation, Overload};
use crate::node::{LaneId, Served, Weight};
use crate::record::{Encoded, Record, Selection};
use crate::transaction::Action;

struct Wanted<'a> {
    name: &'a Bytes,
    head: &'a Record,
    /// The time of the read of the head.
    wall_ms: u64,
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
        let Served { done, read } = self.in_turn(name, &Operation::Get, false).await?;
        let entry = match read {
            None => None,
            Some((head, wall_ms)) if head.shows_split() && !head.has_expired(wall_ms) => {
                Box::pin(self.select_split(name, selection, &head, wall_ms)).await?
            }
            Some((record, wall_ms)) => Entry::selected(&record, selection, &record, wall_ms),
        };
        Ok(Done { entry, ..done })
    }

    async fn select_split(
        &mut self,
        name: &Bytes,
        mut selection: &Selection,
        head: &Record,
        wall_ms: u64,
    ) -> Result<Option<Entry>, Error> {
        if *selection == Selection::Whole && !head.is_modest() {
            selection = &Selection::Page { from: 0, count: usize::MAX };
        }
        let wanted = Wanted { name, pieces: head.pieces_for(selection), head, wall_ms, selection };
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
        let Wanted { name, head, wall_ms, selection, pieces } = wanted;
        let is_whole = **selection == Selection::Whole;
        if let Some(value) = is_whole.then(|| self.task.node().known_whole(name, head)).flatten() {
            return Ok(Entry::showing(value, head, *wall_ms));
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
            let now = self.perform(name, &Operation::Get).await?.read;
            let is_unchanged = |(now, at_ms): (Encoded, u64)| {
                now.shows_split() && !now.has_expired(at_ms) && now.revision() == head.revision()
            };
            if !now.is_some_and(is_unchanged) {
                return Err(Error::Busy(Overload::Replacements));
            }
        }
        if pieces.len() <= FEW && self.task.node().config.read_repair {
            // The answer is right without it; only a later read could then show an earlier write.
            let deadline = self.deadline.min(self.task.now() + self.patience());
            let _ = Request { deadline, ..*self }.repair(&fetched).await;
        }
        Ok(Entry::selected(&head.opened(&fetched.pieces), selection, head, *wall_ms))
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
