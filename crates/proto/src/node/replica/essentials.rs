//! Lets a full node repair its *essentials*: services, and the other keyspaces with room of their own.
//!
//! Its ordinary syncs crawl through the keys that it has to refuse, and may never get to a service
//! that it has missed.

use std::time::Duration;

use super::ReplicaCx;
use super::answering::lacks;
use super::requests::SyncRequest;
use crate::anti_entropy::digest::{DeltaEnd, DeltaRequest, InSync, SyncPosition};
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::Reason;
use crate::base::policy::WITH_OWN_ROOM;
use crate::limits::PAGE_BYTES;
use crate::node::env::Source;
use crate::wire::codec::DecodeError;
use crate::wire::frame::{kind, put_frame};

const INTERVAL: Duration = Duration::from_secs(10);
/// A full node's vector has gaps, so known entries come again. This limits them to 10 kB a second.
const WAIT_PER_BYTE: Duration = Duration::from_micros(100);
/// The cursor of the last page. No entry has this position.
const DONE: u64 = 0;
/// A peer that never ends its answer gets no further request after so many pages.
const PAGES_MAX: u32 = 4096;

impl ReplicaCx<'_> {
    /// Called when the state of a peer differs.
    pub(super) fn repair_essentials(&mut self, peer: Peer, fingerprint: u64) {
        let now = self.env.now.mono;
        if !self.replica.cursors.are_essentials_due(now)
            || self.swim.table().find(peer.id).is_none()
        {
            return;
        }

        self.review_refusals();
        if self.replica.cursors.was_examined(fingerprint)
            || !self.may_start_sync(Reason::Essentials)
        {
            return;
        }

        self.replica.cursors.delay_essentials(INTERVAL, now);
        self.request_essentials(peer, SyncPosition::START, 0);
    }

    /// The version vector of the peer is not taken over, because most entries were left out.
    pub(super) fn on_essentials(
        &mut self,
        peer: Peer,
        pages: u32,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        let page = self.take_entry_page(body, Source::Sync, |replica, entry| match entry {
            Some(entry) => _ = replica.apply_entry(entry, Source::Sync, false),
            None => replica.env.stats.entry_checksum += 1,
        })?;

        let delay = WAIT_PER_BYTE * body.len() as u32;
        self.replica.cursors.delay_essentials(delay, self.env.now.mono);
        if page.end.cursor != DONE && pages < PAGES_MAX {
            self.request_essentials(peer, page.end.position(), pages + 1);
        }
        Ok(())
    }

    /// Answers with one page, and returns the number of entries that it has examined.
    pub(super) fn put_essentials(&mut self, request: &DeltaRequest, out: &mut Vec<u8>) -> usize {
        let after = if request.boot == self.env.boot { request.cursor } else { 0 };
        let store = &self.replica.store;
        let mut wanted =
            Vec::from_iter(WITH_OWN_ROOM.iter().flat_map(|name| store.with_prefix(name, b"")));
        let examined = wanted.len();
        wanted.retain(|kept| kept.applied > after && lacks(&request.have.entries, &kept.entry));
        wanted.sort_unstable_by_key(|kept| kept.applied);

        let mut cursor = DONE;
        for kept in wanted {
            self.put_entry(&kept.entry, out);
            self.env.stats.sync_entries_sent += 1;
            if out.len() >= PAGE_BYTES {
                cursor = kept.applied;
                break;
            }
        }
        DeltaEnd { boot: self.env.boot, cursor, closed: None, in_sync: InSync::Yes }.put(out);
        examined
    }

    fn request_essentials(&mut self, peer: Peer, from: SyncPosition, pages: u32) {
        let SyncPosition { boot, cursor } = from;
        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::ESSENTIALS, |_| {});
        DeltaRequest { boot, cursor, full: false, have: self.replica.vectors() }
            .put(&mut self.env.out.bytes);
        self.send_request(start, SyncRequest::Essentials { pages }, peer);
    }
}
