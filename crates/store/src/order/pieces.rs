//! Reads the pieces that the commands of a batch need, once it has the heads.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::wire::record::Bytes;

use super::choosing::Chosen;
use super::reading::Reading;
use super::round::Halt;
use super::{Leader, Skipped};
use crate::ballot::Ballot;
use crate::io::Refusal;
use crate::key::Family;
use crate::limits::{COLLECTION_BYTES_MAX, EDIT_PIECES_MAX, PIECES_BYTES_MAX, VALUE_BYTES_MAX};
use crate::node::{Needs, Node, Ticket};
use crate::record::{EditError, Encoded, Pieces, Selection};
use crate::transaction::Action;

/// A split value in this batch.
#[derive(Clone)]
struct Head<'a> {
    record: &'a Encoded,
    family: Family,
    /// The numbers of the pieces to read, with the sizes of this node's copies.
    wanted: BTreeMap<usize, usize>,
    /// The commands so far remove at most so many elements, which a later sample must make up for.
    removed: usize,
    is_written: bool,
}

struct Wants<'a> {
    heads: BTreeMap<&'a Bytes, Head<'a>>,
    bytes: usize,
}

/// Once a batch has so many bytes of pieces, commands that need others wait for the next one.
const BATCH_BYTES: usize = 256 << 10;
/// About the most that one round reads, and that a batch reads for backlogs.
const ROUND_BYTES: usize = 256 << 10;
/// About what a piece takes besides its record.
const NAME_BYTES: usize = 32;
/// No batch has room for more pieces, so those of further commands are not fetched.
const FORESEEN_MAX: usize = BATCH_BYTES / NAME_BYTES;

impl Leader<'_> {
    pub(super) async fn read_pieces(
        &self,
        ballot: Ballot,
        chosen: &Chosen,
        reading: &mut Reading,
    ) -> Result<(), Halt> {
        let heads = chosen.keys.keys().zip(&reading.keys).filter_map(|(name, merged)| {
            let is_live = |record: &&Encoded| !record.has_expired(reading.moment.wall_ms);
            let record = merged.record.as_ref().filter(is_live)?;
            let family = record.family(name)?;
            let wanted = BTreeMap::new();
            Some((name, Head { record, family, wanted, removed: 0, is_written: false }))
        });
        let mut wants = Wants { heads: heads.collect(), bytes: 0 };
        self.warm(|needs| wants.foresee(needs, chosen, self.ring.id)).await?;

        for (place, ticket) in chosen.tickets.iter().enumerate() {
            let admitted = wants.admit(&mut self.task.node(), ticket);
            if let Some(skipped) = admitted.map_err(|why| self.refusal(why))? {
                reading.skipped.insert(place, skipped);
            }
        }
        if reading.votes.has_room {
            let added = wants.add_backlogs(&mut self.task.node());
            added.map_err(|why| self.refusal(why))?;
        }

        for (name, head) in wants.heads {
            let mut pieces = Pieces::new();
            for numbers in head.rounds() {
                let name_of = |&number: &usize| head.family.name_of(number, self.ring.id);
                let names = Vec::from_iter(numbers.iter().map(name_of));
                let read = self.read_once(ballot, None, names.iter()).await?;

                reading.moment.is_blind |= read.moment.is_blind;
                let records = read.keys.into_iter().map(|merged| merged.record);
                pieces.extend(numbers.into_iter().zip(records));
            }
            reading.pieces.insert(name.clone(), pieces);
        }
        Ok(())
    }
}

impl Wants<'_> {
    /// Names the first pieces that `admit` and `add_backlogs` will measure.
    fn foresee(&self, needs: &mut Needs<'_>, chosen: &Chosen, ring_id: u64) {
        if !needs.takes_keys() {
            return;
        }

        let mut heads = self.heads.clone();
        let mut pieces = BTreeSet::new();
        for Ticket { order, names, .. } in &chosen.tickets {
            let names = names.iter().skip(order.transaction.guards.len());
            for (name, (_, action)) in names.zip(&order.transaction.steps) {
                if let Some(head) = heads.get_mut(name).filter(|_| pieces.len() < FORESEEN_MAX) {
                    let numbers = head.record.pieces_for(&head.note(action));
                    pieces.extend(numbers.into_iter().map(|number| (head.family, number)));
                }
            }
        }

        for head in heads.values().filter(|head| head.is_written) {
            pieces.extend(head.record.pieces_behind().map(|number| (head.family, number)));
        }
        pieces
            .into_iter()
            .for_each(|(family, number)| needs.write(&family.name_of(number, ring_id)));
    }

    /// Adds the pieces that a command needs, or returns why they will not be read.
    fn admit(
        &mut self,
        node: &mut Node,
        Ticket { order, names, .. }: &Ticket,
    ) -> Result<Option<Skipped>, Refusal> {
        let guards = order.transaction.guards.iter().map(|_| &Action::Watch);
        let actions = guards.chain(order.transaction.steps.iter().map(|(_, action)| action));
        let mut added = BTreeMap::new();
        let mut bytes = 0;

        for (name, action) in names.iter().zip(actions) {
            let Some(head) = self.heads.get_mut(name) else { continue };
            let pieces = head.record.pieces_for(&head.note(action));
            if order.is_divisible
                && pieces.len() > EDIT_PIECES_MAX
                && head.record.size_of_pieces().1 > VALUE_BYTES_MAX
                && head.excess(action) == EditError::TooWide
            {
                return Ok(Some(Skipped::Failed(EditError::TooWide.into())));
            }

            for piece in pieces {
                if head.wanted.contains_key(&piece) || added.contains_key(&(name, piece)) {
                    continue;
                }
                if self.bytes >= BATCH_BYTES {
                    return Ok(Some(Skipped::Deferred));
                }
                bytes += *added.entry((name, piece)).or_insert(head.size_of(node, piece)?);
                if bytes > PIECES_BYTES_MAX && added.len() > 1 {
                    return Ok(Some(Skipped::Failed(head.excess(action).into())));
                }
            }
        }

        for ((name, piece), size) in added {
            self.heads.get_mut(name).expect("it was found above").wanted.insert(piece, size);
        }
        self.bytes += bytes;
        Ok(None)
    }

    fn add_backlogs(&mut self, node: &mut Node) -> Result<(), Refusal> {
        let mut bytes = 0;
        for head in self.heads.values_mut().filter(|head| head.is_written) {
            for piece in head.record.pieces_behind() {
                if bytes >= ROUND_BYTES {
                    return Ok(());
                }
                let size = head.size_of(node, piece)?;
                bytes += head.wanted.insert(piece, size).map_or(size, |_| 0);
            }
        }
        Ok(())
    }
}

impl Head<'_> {
    /// The numbers of the wanted pieces, divided into rounds.
    fn rounds(&self) -> Vec<Vec<usize>> {
        let mut rounds = Vec::new();
        let mut round = Vec::new();
        let mut bytes = 0;
        for (&number, size) in &self.wanted {
            round.push(number);
            bytes = bytes % ROUND_BYTES + size;
            if bytes >= ROUND_BYTES {
                rounds.push(std::mem::take(&mut round));
            }
        }

        rounds.extend(Some(round).filter(|last| !last.is_empty()));
        rounds
    }

    /// Returns what the action needs after the earlier ones.
    fn note(&mut self, action: &Action) -> Selection {
        let mut selection = action.selection();
        if let Selection::Sample { count, .. } = &mut selection {
            *count = count.saturating_add(self.removed);
        }
        self.removed = self.removed.saturating_add(match action {
            Action::Pop { count, .. } => *count,
            Action::Edit(edit) if edit.is_removal() => edit.count(),
            _ => 0,
        });
        self.is_written |= action.writes();
        selection
    }

    fn size_of(&self, node: &mut Node, piece: usize) -> Result<usize, Refusal> {
        let name = self.family.name_of(piece, node.shelf.sums.ring_id);
        Ok(NAME_BYTES + node.with_shelf(|shelf| shelf.size(&name))?)
    }

    /// An edit is not divided if a later part of it might find the value full.
    fn excess(&self, action: &Action) -> EditError {
        let room = COLLECTION_BYTES_MAX.saturating_sub(self.record.size_of_pieces().1);
        match action {
            Action::Edit(edit) if !edit.is_removal() && edit.bytes() > room => EditError::TooLarge,
            _ => EditError::TooWide,
        }
    }
}
