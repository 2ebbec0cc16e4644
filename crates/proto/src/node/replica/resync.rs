//! Resyncs a member that missed a garbage collection. The member requests the complete state of a
//! peer. The peer's version vector shows which of the member's entries were deleted; entries that
//! the peer has never seen are kept and broadcast.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::anti_entropy::digest::{DeltaRequest, InSync, Vectors};
use crate::base::clocks::Run;
use crate::base::id::NodeId;
use crate::io::Event;
use crate::node::env::Source;
use crate::node::replica::ReplicaCx;
use crate::node::replica::requests::SyncRequest;
use crate::state::entry::Entry;
use crate::state::epochs::Epochs;
use crate::state::flag;
use crate::state::garbage::PeerEntries;
use crate::state::write_set::WriteSet;
use crate::wire::codec::{DecodeError, Reader, put_u64};
use crate::wire::frame::{Frames, kind, put_frame};

/// The progress of a resync.
#[derive(Debug, Default)]
pub(crate) struct Resync {
    at: (u64, u64),
    held: PeerEntries,
    epochs: Epochs,
    /// The peer knows our epoch, so this node was only away.
    knows_us: bool,
    /// Writes that the peer has applied beyond its version vector.
    applied: WriteSet,
    /// Writes that this node could not store because of a limit. They never count as applied.
    refused: WriteSet,
    holes: bool,
}

/// Whether a request asks for entries.
pub(crate) fn asks_for_state(body: &[u8]) -> bool {
    Frames::new(body).flatten().any(|(kind, _)| is_about_state(kind))
}

/// Requests whose responses contain entries.
pub(crate) fn is_about_state(frame: u8) -> bool {
    use kind::{COMPARE, DELTA_REQUEST, EXCHANGE, FILTER, TREE, VECTOR_REQUEST};
    matches!(frame, DELTA_REQUEST | VECTOR_REQUEST | COMPARE | EXCHANGE | FILTER | TREE)
}

impl ReplicaCx<'_> {
    /// Whether this node has completed all garbage collections up to this epoch, now that it has
    /// tried to.
    pub(crate) fn is_in_sync(&mut self, epoch: u64) -> bool {
        self.replica.gc.epochs.knows(epoch) || self.complete_passes(epoch)
    }

    /// Called before sending entries. If the requester is in a later GC epoch, our entries may
    /// include deleted ones, so it must not get them. If it is in an earlier one, the response
    /// begins with our epochs.
    pub(crate) fn may_send_state(
        &mut self,
        sender: NodeId,
        from: SocketAddr,
        body: &[u8],
        response: &mut Vec<u8>,
    ) -> Result<bool, DecodeError> {
        let (mut asks, mut is_resync, mut theirs) = (false, false, 0);
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            asks |= is_about_state(kind);
            is_resync |= kind == kind::RESYNC;
            if matches!(kind, kind::EPOCH | kind::RESYNC) {
                theirs = Reader::new(body).u64("epoch")?;
            }
        }
        if !asks || theirs == self.replica.gc.epochs.head() {
            return Ok(true);
        }
        let in_sync = self.is_in_sync(theirs);
        self.replica.gc.epochs.put(theirs, response);
        if is_resync {
            return Ok(true);
        }
        if !in_sync {
            self.resync(sender, from);
        }
        Ok(in_sync)
    }

    /// Called before accepting entries. Returns the rest of the response, or `None` if the peer has
    /// completed garbage collections that this node missed. A resync is started then.
    pub(crate) fn may_accept_state<'a>(
        &mut self,
        ask: Option<&mut SyncRequest>,
        peer: NodeId,
        addr: SocketAddr,
        body: &'a [u8],
    ) -> Result<Option<&'a [u8]>, DecodeError> {
        let is_resync = matches!(ask, Some(SyncRequest::Resync(_)));
        let mut r = Reader::new(body);
        if r.is_empty() || r.u8("frame kind")? != kind::EPOCHS {
            // Both are in the same epoch now, so no resync is needed.
            return Ok(Some(body).filter(|_| !is_resync));
        }
        let (theirs, knows_us) = Epochs::read_from_peer(r.bytes(usize::MAX, "epochs")?)?;
        let theirs = theirs.with_plausible_floor(self.replica.clock.wall_ms());
        if let Some(SyncRequest::Resync(resync)) = ask {
            // A garbage collection between two pages may affect the earlier ones, so the resync
            // starts again.
            let changed = resync.at != (0, 0) && resync.epochs != theirs;
            (resync.epochs, resync.knows_us) = (theirs, knows_us);
            return Ok(Some(r.rest()).filter(|_| !changed));
        }
        if self.is_in_sync(theirs.head()) {
            return Ok(Some(r.rest()));
        }
        let holds_nothing = self.replica.store.counts().1 == 0;
        match ask {
            // This node holds no entries that could have been deleted. It takes over the epochs
            // when the sync is complete.
            Some(SyncRequest::Delta(pages))
                if pages.epochs.as_ref().map_or(holds_nothing, |known| *known == theirs) =>
            {
                pages.epochs = Some(theirs);
                Ok(Some(r.rest()))
            }
            _ if holds_nothing => Ok(Some(r.rest())),
            _ => {
                self.resync(peer, addr);
                Ok(None)
            }
        }
    }

    /// Requests the complete state of a peer that has completed garbage collections without this
    /// node.
    pub(crate) fn resync(&mut self, peer: NodeId, addr: SocketAddr) {
        let now = self.env.now.mono;
        let running =
            self.pending_requests().any(|(_, request)| matches!(request, SyncRequest::Resync(_)));
        if running || now < self.replica.gc.next_resync {
            return;
        }
        let spread = self.state_spread();
        self.replica.gc.next_resync = now + self.replica.sync.pace.wait(spread);
        self.env.stats.resyncs += 1;
        let peer = self.source_of_resync(peer);
        // The request came over a stream, whose source port accepts no connections.
        let addr = self.swim.address_of(peer).unwrap_or(addr);
        self.request_resync_page(peer, addr, Resync::default());
    }

    fn request_resync_page(&mut self, peer: NodeId, addr: SocketAddr, resync: Resync) {
        let start = self.env.begin();
        let (boot, cursor) = resync.at;
        DeltaRequest { boot, cursor, full: true, have: self.replica.vectors() }
            .put(&mut self.env.out.bytes);
        let head = self.replica.gc.epochs.head();
        put_frame(&mut self.env.out.bytes, kind::RESYNC, |out| put_u64(out, head));
        self.send_request(start, SyncRequest::Resync(resync), peer, addr);
    }

    pub(crate) fn on_resync_page(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        mut resync: Resync,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        let page = self.take_entry_page(body, Source::Sync, |replica, entry| match entry {
            Some(entry) => replica.apply_resynced(entry, &mut resync),
            None => resync.holes = true,
        })?;
        let end = page.end;
        resync.at = (end.boot, end.cursor);
        resync.applied = page.beyond;
        match end.closed {
            None => self.request_resync_page(peer, addr, resync),
            Some((vectors, fingerprint)) if !resync.holes => {
                let refused = !resync.refused.is_empty();
                self.apply_peer_state(resync, vectors, peer, end.in_sync);
                if refused {
                    self.skip_refused(peer, (end.boot, end.cursor));
                    self.on_all_examined(fingerprint);
                }
            }
            Some(_) => self.replica.sync.pace.overrun(),
        }
        Ok(())
    }

    fn apply_resynced(&mut self, mut entry: Entry, resync: &mut Resync) {
        // The peer sends the complete group, or what superseded it.
        entry.group = (entry.dot.seq, 1);
        if !resync.knows_us {
            // The peer has missed our garbage collections too.
            entry = self.replica.store.without_collected(&entry).unwrap_or(entry);
        }
        let theirs = entry.clone();
        let applied = self.apply_entry(entry, Source::Sync, false);
        let taken = applied.is_stored();
        if !taken {
            let room = resync.refused.len() < self.env.config.limits.entries;
            resync.holes |= !room || !applied.is_refused();
            let superseded = theirs.superseded.ranges();
            let over = superseded.map(|(origin, from, to)| Run { origin, from, to });
            resync.refused.join(&over.chain([theirs.dot.into()]).collect());
        }
        if let Some(slot) = self.replica.store.slot(&theirs.keyspace, &theirs.key) {
            let stands =
                self.replica.store.kept(slot).entry.dot == theirs.dot && theirs.merged.is_none();
            resync.held.insert(slot, (taken && !stands).then_some(theirs));
        }
    }

    /// Applies the peer's complete state. Entries that the peer has applied but no longer holds
    /// were deleted, so they are removed here. Entries that it has never seen are kept and
    /// broadcast.
    fn apply_peer_state(
        &mut self,
        mut resync: Resync,
        mut theirs: Vectors,
        peer: NodeId,
        in_sync: InSync,
    ) {
        let prefix = |&(origin, to): &(NodeId, u64)| Run { origin, from: 1, to };
        let seen: WriteSet =
            theirs.entries.iter().map(prefix).chain(resync.applied.runs()).collect();
        self.replica.gc.diverted_resyncs = 0;
        self.keep_what_peer_cannot_read(peer, &mut resync.held);
        let (deleted, changed) = self.replica.store.follow(resync.held, &seen);
        for entry in deleted.iter().filter(|entry| entry.is_live()) {
            self.env.stats.entries_removed_by_resync += 1;
            if self.env.is_signed(&entry.keyspace) {
                continue; // its readers never saw this entry
            }
            self.env.out.event(Event::Key {
                keyspace: entry.keyspace.clone(),
                key: entry.key.clone(),
                value: None,
                kind: entry.kind(),
                dot: entry.dot,
                timestamp: entry.timestamp,
            });
            if *entry.keyspace == *flag::KEYSPACE {
                self.flag_removed(&entry.key);
            }
        }
        for slot in changed {
            self.env.stats.entries_removed_by_resync += 1;
            self.key_event(slot);
        }
        self.replica.gc.epochs.join(&resync.epochs, resync.knows_us);
        self.epochs_changed();
        let applied: WriteSet = seen.runs().flat_map(|run| resync.refused.beside(run)).collect();
        theirs.entries.iter_mut().for_each(|(origin, to)| *to = applied.upto(*origin).min(*to));
        let no_groups = BTreeSet::new();
        self.finish_delta_sync(peer, resync.at, &theirs, &applied, &no_groups, in_sync);
    }
}
