//! Lists the writes that lost against concurrent ones.
//!
//! Only the node where two writes first meet sees the loss. It tells the member that had accepted
//! the losing write, because that is where its author will look.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::flow::SYNC_TIMEOUT;
use crate::io::Conflict;
use crate::limits::{CONFLICTS_MAX, SIGNED_PAGE_BYTES};
use crate::membership::table::{ME, Slot};
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::replica::ReplicaCx;
use crate::state::conflict::{decode_conflict, put_conflict};
use crate::wire::codec::Decoded;
use crate::wire::frame::{Frames, kind};

#[derive(Debug, Default)]
pub(crate) struct Conflicts {
    /// The latest ones, oldest first.
    listed: VecDeque<Arc<Conflict>>,
    /// Those of which the writer has not been told, and those of which it is being told.
    untold: VecDeque<Arc<Conflict>>,
    underway: Vec<Arc<Conflict>>,
}

impl Conflicts {
    pub(super) fn listed(&self) -> impl ExactSizeIterator<Item = &Arc<Conflict>> {
        self.listed.iter()
    }

    /// Several nodes may see the same loss, but it is listed once.
    fn list(&mut self, conflict: &Arc<Conflict>) {
        let is_same = |known: &Arc<Conflict>| {
            known.discarded == conflict.discarded && known.key == conflict.key
        };
        if !self.listed.iter().any(is_same) {
            push_bounded(&mut self.listed, Arc::clone(conflict));
        }
    }
}

impl ReplicaCx<'_> {
    pub(super) fn list_conflict(&mut self, conflict: &Arc<Conflict>) {
        self.replica.conflicts.list(conflict);
        // After a restart, a member's writes can arrive before its record does.
        if self.swim.member_of(conflict.discarded.0.origin) != Some(ME) {
            push_bounded(&mut self.replica.conflicts.untold, Arc::clone(conflict));
        }
    }

    /// Sends some losses to one of their writers, unless such a request is under way.
    pub(super) fn tell_writers(&mut self) {
        let Conflicts { untold, underway, .. } = &self.replica.conflicts;
        if !underway.is_empty() {
            return;
        }

        let writers = || untold.iter().filter_map(|conflict| self.writer_to_tell(conflict));
        let reachable = writers().find(|&writer| self.swim.table().is_live(writer));
        if let Some(writer) = reachable {
            self.tell_writer(writer);
        }
    }

    pub(crate) fn on_writer_told(&mut self) {
        self.replica.conflicts.underway.clear();
        self.tell_writers();
    }

    /// The next housekeeping tries again, and begins with other writers.
    pub(crate) fn on_writer_not_told(&mut self) {
        let Conflicts { untold, underway, .. } = &mut self.replica.conflicts;
        underway.drain(..).for_each(|conflict| push_bounded(untold, conflict));
    }

    /// Lists the losses that a peer reports. The peer has counted them and told its watchers.
    pub(crate) fn take_conflicts(&mut self, body: &[u8]) -> Decoded<()> {
        for frame in Frames::new(body).take(CONFLICTS_MAX) {
            let (kind::CONFLICT, body) = frame? else { continue };
            let conflict = decode_conflict(body)?;
            if self.swim.member_of(conflict.discarded.0.origin) == Some(ME) {
                self.replica.conflicts.list(&Arc::new(conflict));
            }
        }
        Ok(())
    }

    fn tell_writer(&mut self, writer: Slot) {
        let start = self.env.begin();
        for conflict in std::mem::take(&mut self.replica.conflicts.untold) {
            let has_room = self.env.out.bytes.len() - start < SIGNED_PAGE_BYTES;
            if has_room && self.writer_to_tell(&conflict) == Some(writer) {
                put_conflict(&mut self.env.out.bytes, &conflict);
                self.replica.conflicts.underway.push(conflict);
            } else {
                self.replica.conflicts.untold.push_back(conflict);
            }
        }

        let peer = self.swim.table().id(writer);
        let addr = self.swim.table().addr(writer);
        let asked = PendingRequest { ask: RequestKind::Conflicts, peer: Some(peer), addr };
        if self.gossip().ask(start, asked, SYNC_TIMEOUT).is_none() {
            self.on_writer_not_told();
        }
    }

    /// The other member that has accepted the losing write.
    fn writer_to_tell(&self, conflict: &Conflict) -> Option<Slot> {
        self.swim.member_of(conflict.discarded.0.origin).filter(|&writer| writer != ME)
    }
}

fn push_bounded(conflicts: &mut VecDeque<Arc<Conflict>>, conflict: Arc<Conflict>) {
    if conflicts.len() == CONFLICTS_MAX {
        conflicts.pop_front();
    }
    conflicts.push_back(conflict);
}
