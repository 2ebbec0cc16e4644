//! Reads the pieces that the commands of a batch need, once it has the heads.

use std::collections::BTreeMap;

use tidings_proto::wire::record::Bytes;

use super::round::Halt;
use super::{Chosen, Leader, Reading};
use crate::ballot::{Ballot, Ordered};
use crate::io::Refusal;
use crate::key::Family;
use crate::limits::{COLLECTION_BYTES_MAX, EDIT_PIECES_MAX, PIECES_BYTES_MAX, VALUE_BYTES_MAX};
use crate::node::{Node, Ticket};
use crate::record::{EditError, Encoded, Pieces, Selection};
use crate::transaction::Action;

/// A split value in this batch.
struct Head<'a> {
    record: &'a Encoded,
    family: Family,
    /// The pieces to read, with the sizes of this node's copies.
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

impl Leader<'_> {
    pub(super) async fn read_pieces(
        &self,
        ballot: Ballot,
        chosen: &Chosen,
        reading: &mut Reading,
    ) -> Result<(), Halt> {
        let heads = chosen.keys.keys().zip(&reading.records).filter_map(|(name, (record, _))| {
            let record = record.as_ref().filter(|it| !it.has_expired(reading.moment.wall_ms))?;
            let (family, wanted) = (record.family(name)?, BTreeMap::new());
            Some((name, Head { record, family, wanted, removed: 0, is_written: false }))
        });
        let mut wants = Wants { heads: heads.collect(), bytes: 0 };
        for (place, ticket) in chosen.tickets.iter().enumerate() {
            let refusal = wants.admit(&mut self.task.node(), ticket, ballot);
            reading.refused.extend(refusal.map_err(|why| self.refusal(why))?.map(|it| (place, it)));
        }
        if reading.votes.has_room {
            let added = wants.add_backlogs(&mut self.task.node());
            added.map_err(|why| self.refusal(why))?;
        }
        for (name, Head { family, wanted, .. }) in wants.heads {
            let (wanted, mut pieces, mut bytes) = (Vec::from_iter(wanted), Pieces::new(), 0);
            let ends_round = |(_, size): &(usize, usize)| {
                bytes = bytes % ROUND_BYTES + size;
                bytes >= ROUND_BYTES
            };
            for some in wanted.split_inclusive(ends_round) {
                let names =
                    Vec::from_iter(some.iter().map(|it| family.name_of(it.0, self.ring.id)));
                let read = self.read_once(ballot, names.iter()).await?;
                reading.moment.is_blind |= read.moment.is_blind;
                pieces.extend(some.iter().zip(read.records).map(|(it, (piece, _))| (it.0, piece)));
            }
            reading.pieces.insert(name.clone(), pieces);
        }
        Ok(())
    }
}

impl Wants<'_> {
    /// Returns the answer to a command whose pieces will not be read. One that is declined without
    /// blame keeps its place in the queue.
    fn admit(
        &mut self,
        node: &mut Node,
        Ticket { order, names, .. }: &Ticket,
        known: Ballot,
    ) -> Result<Option<Ordered>, Refusal> {
        let guards = order.transaction.guards.iter().map(|_| &Action::Watch);
        let actions = guards.chain(order.transaction.steps.iter().map(|(_, action)| action));
        let (mut new, mut bytes) = (BTreeMap::new(), 0);
        for (name, action) in names.iter().zip(actions) {
            let Some(head) = self.heads.get_mut(name) else { continue };
            let pieces = head.record.pieces_for(&head.note(action));
            if order.is_divisible
                && pieces.len() > EDIT_PIECES_MAX
                && head.record.size_of_pieces().1 > VALUE_BYTES_MAX
                && head.excess(action) == EditError::TooWide
            {
                return Ok(Some(Ordered::Failed(EditError::TooWide.into())));
            }
            for piece in pieces {
                if head.wanted.contains_key(&piece) || new.contains_key(&(name, piece)) {
                    continue;
                } else if self.bytes >= BATCH_BYTES {
                    let silent = Vec::new();
                    return Ok(Some(Ordered::Declined { known, silent, may_have_run: false }));
                }
                bytes += *new.entry((name, piece)).or_insert(head.size_of(node, piece)?);
                if bytes > PIECES_BYTES_MAX && new.len() > 1 {
                    return Ok(Some(Ordered::Failed(head.excess(action).into())));
                }
            }
        }
        for ((name, piece), size) in new {
            self.heads.get_mut(name).expect("it was found above").wanted.insert(piece, size);
        }
        self.bytes += bytes;
        Ok(None)
    }

    fn add_backlogs(&mut self, node: &mut Node) -> Result<(), Refusal> {
        let mut bytes = 0;
        for head in self.heads.values_mut().filter(|it| it.is_written) {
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
