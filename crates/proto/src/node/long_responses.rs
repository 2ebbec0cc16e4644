//! Sends and receives responses with entries in pieces, if they are too long for one message. The
//! replica writes and reads each response whole, so no kind of sync needs to know of pieces.

use std::collections::BTreeMap;

use super::Node;
use super::env::requests::PendingRequest;
use super::replica::requests::SyncRequest;
use crate::base::id::NodeId;
use crate::base::limited;
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::flow::transfer::longest_time;
use crate::io::{Alarm, RequestError, RequestId};
use crate::limits::{LONG_RESPONSES_BYTES_MAX, PAGE_BYTES, REPEATS_MAX};
use crate::wire::codec::Decoded;
use crate::wire::packet::HEADER_BYTES;
use crate::wire::pieces::{Assembled, Assembly, LongResponses, Piece, PieceRequest, has_room};

#[derive(Debug, Default)]
pub(super) struct Transfers {
    outgoing: LongResponses,
    /// By the request for their next piece.
    incoming: BTreeMap<RequestId, EarlierPieces>,
}

#[derive(Debug)]
pub(super) struct EarlierPieces {
    pub(super) assembly: Assembly,
    pub(super) peer: NodeId,
    /// How often the request for the next piece has failed.
    pub(super) repeats: u32,
}

impl Transfers {
    /// Ends a request. Returns the earlier pieces, if it has asked for a further one.
    pub(super) fn end_request(&mut self, id: RequestId) -> Option<EarlierPieces> {
        self.incoming.remove(&id)
    }

    pub(super) fn earlier_bytes(&self, id: RequestId) -> usize {
        self.incoming.get(&id).map_or(0, |earlier| earlier.assembly.next_request().offset as usize)
    }

    /// A peer has given up if the time for one piece and for the next request has passed.
    pub(super) fn drop_abandoned(&mut self, now: Time) {
        self.outgoing.drop_idle(now - 2 * SYNC_TIMEOUT - longest_time(PAGE_BYTES));
    }
}

impl Node {
    /// Replaces the frames of a long response by their first piece. Without room for the others,
    /// the response stays empty, which means "ask again later".
    pub(super) fn split_if_long(&mut self, peer: NodeId, response: &mut Vec<u8>) {
        let limits = self.env.config.limits;
        if response.len() <= limits.message_bytes() {
            return;
        }

        let now = self.env.now.mono;
        let outgoing = &mut self.transfers.outgoing;
        // A very slow peer keeps its room only while no other needs it.
        if !outgoing.has_room_for(response.len()) {
            outgoing.drop_idle(now - 2 * SYNC_TIMEOUT);
        }

        if let Some(first) = outgoing.keep(peer, response.split_off(HEADER_BYTES), now) {
            outgoing.put_piece(peer, first, limits.piece_bytes(), now, response);
        }
    }

    pub(super) fn serve_piece(
        &mut self,
        peer: NodeId,
        request: &[u8],
        response: &mut Vec<u8>,
    ) -> Decoded<()> {
        let request = PieceRequest::decode(request)?;
        let piece_bytes = self.env.config.limits.piece_bytes();
        self.transfers.outgoing.put_piece(peer, request, piece_bytes, self.env.now.mono, response);
        Ok(())
    }

    /// Adds a piece to those before it. `None` ends the transfer.
    pub(super) fn take_piece(
        &mut self,
        piece: &Piece<'_>,
        earlier: Option<Assembly>,
    ) -> Option<Assembled> {
        let assembly = earlier.or_else(|| self.begin_assembly(piece))?;
        let assembled = assembly.add(piece, self.env.config.limits.piece_bytes());
        self.env.stats.drop_malformed += u64::from(assembled.is_err());
        assembled.ok()
    }

    /// The earlier pieces, if the one that has failed is worth another request.
    pub(super) fn resumable(
        &self,
        earlier: Option<EarlierPieces>,
        error: RequestError,
    ) -> Option<EarlierPieces> {
        let earlier = earlier?;
        let table = self.swim.table();
        let is_live = table.find(earlier.peer).is_some_and(|slot| table.is_live(slot));
        let may_pass = matches!(error, RequestError::Timeout | RequestError::Broken);

        (is_live && may_pass && earlier.repeats < REPEATS_MAX)
            .then_some(EarlierPieces { repeats: earlier.repeats + 1, ..earlier })
    }

    /// The request takes the place of the one that the long response answers.
    pub(super) fn request_piece(
        &mut self,
        earlier: EarlierPieces,
        asked: PendingRequest,
        sync: Option<SyncRequest>,
    ) {
        let start = self.env.begin();
        earlier.assembly.next_request().put(&mut self.env.out.bytes);
        let Some(id) = self.gossip().ask(start, asked, SYNC_TIMEOUT) else { return };

        if let Some(sync) = sync {
            self.replica.continue_request(id, earlier.peer, sync);
        }
        self.transfers.incoming.insert(id, earlier);
    }

    fn begin_assembly(&mut self, first: &Piece<'_>) -> Option<Assembly> {
        // Without this limit, a peer could fill all memory with one response.
        let max = self.env.config.state_bytes_max;
        if first.total_bytes > max.saturating_add(LONG_RESPONSES_BYTES_MAX) as u64 {
            self.env.alarm(Alarm::Full { what: limited::STATE_BYTES, max });
            return None;
        }

        let others = self.transfers.incoming.values();
        let used_bytes = others.map(|earlier| earlier.assembly.total_bytes()).sum();
        has_room(used_bytes, first.total_bytes).then(|| Assembly::of(first))
    }
}
