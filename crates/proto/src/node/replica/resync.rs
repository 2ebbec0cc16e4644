//! Resyncs a member that has missed a garbage collection. The member learns exactly what a peer
//! holds at one moment. The peer's version vector then shows which of the member's other entries
//! were deleted; those that the peer has never seen are kept.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use crate::anti_entropy::digest::{DeltaRequest, InSync, SyncPosition, Vectors};
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::ranges::RangeWalk;
use crate::anti_entropy::ranges::message::{KeyBound, RangesResponse};
use crate::anti_entropy::scheduler::Reason;
use crate::base::clocks::Run;
use crate::base::id::NodeId;
use crate::io::Event;
use crate::limits::PAGE_BYTES;
use crate::node::env::Source;
use crate::node::replica::ReplicaCx;
use crate::node::replica::applying::Applied;
use crate::node::replica::requests::SyncRequest;
use crate::node::replica::sync::PAGES_MAX;
use crate::state::entry::Entry;
use crate::state::epochs::Epochs;
use crate::state::flag;
use crate::state::garbage::PeerEntries;
use crate::state::store::{Kept, Store};
use crate::state::write_set::WriteSet;
use crate::wire::codec::{DecodeError, put_u64};
use crate::wire::frame::{Frames, kind, put_frame};

/// The progress of a resync.
#[derive(Debug, Default)]
pub(crate) struct Resync {
    step: ResyncStep,
    at: SyncPosition,
    requests: u32,
    walk: RangeWalk,
    held: PeerEntries,
    /// Entries of the peer that have no slot here yet, because they wait for their causes.
    early: BTreeMap<KeyBound, Entry>,
    /// The peer has collected again, so `held` may name entries that it has dropped.
    is_outdated: bool,
    epochs: Epochs,
    /// The peer knows our epoch, so this node was only away.
    knows_us: bool,
    /// Writes that the peer has applied beyond its version vector.
    applied: WriteSet,
    /// Writes that this node could not store because of a limit. They never count as applied.
    refused: WriteSet,
    holes: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ResyncStep {
    /// Reads the entries that this node's version vector lacks, as an ordinary sync does.
    #[default]
    CatchingUp,
    /// Asks only for the end of the peer's apply order, because reading it repeats many entries.
    Skipping,
    /// Compares ranges of keys, and gets the entries in which the peer differs.
    Comparing,
    /// Reads all that the peer has applied since the comparison began.
    Closing,
    /// Reads all entries in place of the other steps, because the peer is not listed yet.
    ReadingAll,
}

impl Resync {
    pub(super) fn on_epochs(&mut self, epochs: Epochs, knows_us: bool) {
        self.is_outdated |= self.at != SyncPosition::START && self.epochs != epochs;
        self.epochs = epochs;
        self.knows_us = knows_us;
    }

    fn begin_comparison(&mut self) {
        self.step = ResyncStep::Comparing;
        self.walk.begin();
        self.held.clear();
        self.early.clear();
        self.is_outdated = false;
    }

    /// A peer that has restarted may hold less than it has said.
    fn has_lost_peer(&self, boot: u64) -> bool {
        self.step != ResyncStep::CatchingUp
            && self.at != SyncPosition::START
            && self.at.boot != boot
    }

    /// Without this, an entry that its causes have released since would count as deleted.
    fn place_early_entries(&mut self, store: &Store) {
        for entry in std::mem::take(&mut self.early).into_values() {
            if let Some(slot) = store.slot(&entry.keyspace, &entry.key) {
                self.held.entry(slot).or_insert_with(|| unless_it_stands(entry, store.kept(slot)));
            }
        }
    }
}

impl ReplicaCx<'_> {
    /// Starts a resync with a peer that has completed garbage collections without this node.
    pub(crate) fn resync(&mut self, peer: NodeId, addr: SocketAddr) {
        // A download becomes a resync by itself, if it needs to.
        if !self.may_start_sync(Reason::Resync) || self.env.now.mono < self.replica.gc.next_resync {
            return;
        }

        let peer = self.retry_interrupted_peer().map_or(peer, |interrupted| interrupted.id);
        // The request came over a stream, whose source port accepts no connections.
        let addr = self.swim.address_of(peer).unwrap_or(addr);

        let resync = self.begin_resync(peer);
        self.continue_resync(Peer { id: peer, addr }, resync);
    }

    pub(super) fn can_become_resync(&self, request: &SyncRequest, peer: NodeId) -> bool {
        matches!(request, SyncRequest::Download(download) if download.has_stored_all())
            && self.swim.table().find(peer).is_some()
            && !self.replica.has_long_download()
            && self.replica.gc.next_resync <= self.env.now.mono
    }

    pub(super) fn begin_resync(&mut self, peer: NodeId) -> Box<Resync> {
        let terms = self.sync_terms();
        self.replica.gc.next_resync = self.replica.scheduler.on_resync(terms);
        self.env.stats.resyncs += 1;

        let mut resync = Box::<Resync>::default();
        if self.swim.table().find(peer).is_some() {
            resync.at = self.replica.cursors.bookmark_of(peer).unwrap_or(SyncPosition::START);
        } else {
            resync.step = ResyncStep::ReadingAll;
        }
        resync
    }

    pub(crate) fn on_resync_response(
        &mut self,
        peer: Peer,
        resync: Box<Resync>,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        let unfinished = match resync.step {
            _ if resync.requests > PAGES_MAX => return Err(DecodeError::TooLong("resync")),
            ResyncStep::Comparing => self.take_ranges(resync, body)?,
            ResyncStep::ReadingAll if resync.is_outdated => None,
            _ => self.take_resync_page(peer.id, resync, body)?,
        };

        if let Some(resync) = unfinished {
            self.replica.scheduler.on_progress();
            self.continue_resync(peer, resync);
        }
        Ok(())
    }

    fn continue_resync(&mut self, peer: Peer, mut resync: Box<Resync>) {
        let start = self.env.begin();
        let out = &mut self.env.out.bytes;
        let SyncPosition { boot, cursor } = resync.at;

        if resync.step == ResyncStep::Comparing {
            resync.walk.next_request(&self.replica.store, cursor).put(out);
        } else {
            let full = matches!(resync.step, ResyncStep::Closing | ResyncStep::ReadingAll);
            let cursor = if resync.step == ResyncStep::Skipping { u64::MAX } else { cursor };
            DeltaRequest { boot, cursor, full, have: self.replica.vectors() }.put(out);
        }
        put_frame(out, kind::RESYNC, |out| put_u64(out, self.replica.gc.epochs.head()));

        resync.requests += 1;
        self.send_request(start, SyncRequest::Resync(resync), peer);
    }

    /// Returns the resync if it goes on.
    fn take_ranges(
        &mut self,
        mut resync: Box<Resync>,
        body: &[u8],
    ) -> Result<Option<Box<Resync>>, DecodeError> {
        let answers = Frames::new(body).flatten().find(|&(kind, _)| kind == kind::RANGES_RESPONSE);
        let (_, answers) = answers.ok_or(DecodeError::Truncated("answers for ranges"))?;
        let response = RangesResponse::decode(answers)?;
        if resync.has_lost_peer(response.boot) {
            return Ok(None);
        }

        resync.walk.on_answers(response.answers, &mut resync.held)?;
        if resync.walk.is_complete() {
            resync.step = ResyncStep::Closing;
        }

        for frame in Frames::new(body) {
            match frame? {
                (kind::ENTRY, encoded) => {
                    let entry = Entry::decode(encoded, &self.env.key, self.env.now)?;
                    self.apply_resynced(entry, &mut resync);
                }
                (kind::RANGES_RESPONSE, _) => {}
                _ => self.env.stats.frame_unknown += 1,
            }
        }
        Ok(Some(resync))
    }

    /// Returns the resync if it goes on.
    fn take_resync_page(
        &mut self,
        peer: NodeId,
        mut resync: Box<Resync>,
        body: &[u8],
    ) -> Result<Option<Box<Resync>>, DecodeError> {
        let head_before = self.replica.store.head();
        let mut received = 0;
        let page = self.take_entry_page(body, Source::Sync, |replica, entry| {
            received += 1;
            replica.apply_resynced(entry, &mut resync);
        })?;
        if resync.has_lost_peer(page.end.boot) {
            return Ok(None);
        }

        let at = page.end.position();
        let is_catching_up = resync.step == ResyncStep::CatchingUp;
        let has_refused = !resync.refused.is_empty();
        resync.at = at;
        if is_catching_up && !resync.holes && !has_refused {
            let room = self.replica.room();
            self.replica.cursors.on_page_stored(peer, at, room);
        }

        // The version vector does not show the entries of a download that has broken off. Only a
        // joiner may take the rest in the order of keys, which tears atomic groups apart.
        let fresh = self.replica.store.head() - head_before;
        let is_wasteful = body.len() > PAGE_BYTES / 2 && fresh < received - received / 8;
        if is_catching_up && is_wasteful && !self.swim.is_synced() {
            resync.step = ResyncStep::Skipping;
        }

        let Some((vectors, fingerprint)) = page.end.closed else { return Ok(Some(resync)) };
        if resync.holes {
            self.replica.scheduler.on_overrun();
            return Ok(None);
        }
        if is_catching_up || resync.step == ResyncStep::Skipping || resync.is_outdated {
            resync.begin_comparison();
            return Ok(Some(resync));
        }

        self.drop_writers_with_peer(&page.beyond);
        resync.applied = page.beyond;
        self.apply_peer_state(*resync, vectors, peer, page.end.in_sync);
        if has_refused {
            self.replica.cursors.on_skipped(peer, at);
            self.review_refusals();
            self.replica.cursors.on_examined(fingerprint);
        }
        Ok(None)
    }

    /// `None` is an entry with a wrong checksum.
    fn apply_resynced(&mut self, entry: Option<Entry>, resync: &mut Resync) {
        let Some(mut entry) = entry else {
            resync.holes = true;
            return;
        };

        // The peer sends the complete group, or what superseded it.
        entry.group = (entry.dot.seq, 1);
        if !resync.knows_us {
            // The peer has missed our garbage collections too.
            entry = self.replica.store.without_collected(&entry).unwrap_or(entry);
        }
        let theirs = entry.clone();
        // A joiner would otherwise broadcast all that it downloads.
        let via = if self.swim.is_synced() { Source::Sync } else { Source::Joining };
        let applied = self.apply_entry(entry, via, false);
        let taken = applied.is_stored();
        if !taken {
            let room = resync.refused.len() < self.env.config.limits.entries;
            resync.holes |= !room || !applied.is_refused();
            let superseded = theirs.superseded.ranges();
            let over = superseded.map(|(origin, from, to)| Run { origin, from, to });
            resync.refused.join(&over.chain([theirs.dot.into()]).collect());
        }
        if let Some(slot) = self.replica.store.slot(&theirs.keyspace, &theirs.key) {
            let differing = unless_it_stands(theirs, self.replica.store.kept(slot));
            resync.held.insert(slot, differing.filter(|_| taken));
        } else if applied == Applied::Held {
            resync.early.insert(KeyBound::of(&theirs), theirs);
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
        assert!(resync.walk.is_complete() && !resync.is_outdated, "`held` matches the vector");
        resync.place_early_entries(&self.replica.store);

        let prefix = |&(origin, to): &(NodeId, u64)| Run { origin, from: 1, to };
        let seen: WriteSet =
            theirs.entries.iter().map(prefix).chain(resync.applied.runs()).collect();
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
        self.take_over_vectors(peer, resync.at, &theirs, &applied, &no_groups, in_sync);
    }
}

fn unless_it_stands(theirs: Entry, ours: &Kept) -> Option<Box<Entry>> {
    let stands = ours.entry.dot == theirs.dot && theirs.merged.is_none();
    (!stands).then(|| Box::new(theirs))
}
