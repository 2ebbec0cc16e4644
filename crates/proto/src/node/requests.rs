//! Dispatches the responses to the requests that this node has sent over streams.

use std::net::SocketAddr;

use super::Node;
use super::env::Source;
use super::env::requests::{JoinPage, PendingRequest, PullLane, RequestKind};
use super::long_responses::EarlierPieces;
use super::packets::Dropped;
use super::replica::requests::SyncRequest;
use crate::anti_entropy::peer::Peer;
use crate::base::id::NodeId;
use crate::io::{JoinFailure, RequestError, RequestId};
use crate::limits::STREAM_BYTES_MAX;
use crate::signed::collection::Collection;
use crate::wire::codec::DecodeError;
use crate::wire::frame::{Frames, kind};
use crate::wire::pieces::{Assembled, Piece};

impl Node {
    pub(super) fn on_response(&mut self, id: RequestId, result: Result<&[u8], RequestError>) {
        let Some(asked) = self.env.asked.remove(&id) else {
            self.env.stats.drop_unknown_response += 1;
            return;
        };
        let sync = self.replica.end_request(id);
        let earlier_pieces = self.transfers.end_request(id);
        self.swim().note_stream(id, &asked, result.err());
        if matches!(result, Err(RequestError::Refused)) {
            self.swim.on_closed_port(asked.addr, &self.env);
        }
        let bytes = match result {
            Ok(bytes) if bytes.len() <= STREAM_BYTES_MAX => bytes,
            Ok(_) => {
                self.env.stats.drop_oversized += 1;
                return self.on_request_failed(id, asked, RequestError::Broken);
            }
            Err(error) => match self.resumable(earlier_pieces, error) {
                Some(earlier) => return self.request_piece(earlier, asked, sync),
                None => return self.on_request_failed(id, asked, error),
            },
        };
        self.count_response(&asked, bytes);
        let (sender, body) = match (self.open_packet(bytes, None, asked.addr), &asked.ask) {
            (Ok(opened), _) => opened,
            (Err(Dropped::Foreign), &RequestKind::Join { attempt, .. }) => {
                return self.lifecycle().on_join_failed(attempt, asked.addr, JoinFailure::Foreign);
            }
            (Err(_), _) => return self.on_request_failed(id, asked, RequestError::Broken),
        };
        if asked.peer.is_some_and(|peer| peer != sender && peer != NodeId::default())
            && !matches!(asked.ask, RequestKind::StreamProbe)
        {
            return self.on_request_failed(id, asked, RequestError::Broken);
        }
        let Some(body) = &self.decompress(body) else {
            return self.on_request_failed(id, asked, RequestError::Broken);
        };
        self.swim().on_sign_of_life(sender);
        self.env.guard.iter_mut().for_each(|guard| guard.on_accepted(self.env.now.mono));

        let assembled = match Piece::in_message(body) {
            Ok(None) if earlier_pieces.is_none() => {
                return self.on_whole_response(id, asked, sync, sender, body);
            }
            Ok(None) => None, // the peer has dropped the rest
            Ok(Some(piece)) if asked.ask.asks_for_entries() => {
                self.take_piece(&piece, earlier_pieces.map(|earlier| earlier.assembly))
            }
            Ok(Some(_)) | Err(_) => {
                self.env.stats.drop_malformed += 1;
                None
            }
        };
        match assembled {
            Some(Assembled::Whole(body)) => self.on_whole_response(id, asked, sync, sender, &body),
            Some(Assembled::Partial(assembly)) => {
                let earlier = EarlierPieces { assembly, peer: sender, repeats: 0 };
                self.request_piece(earlier, asked, sync);
            }
            None => self.on_request_failed(id, asked, RequestError::Broken),
        }
    }

    fn count_response(&mut self, asked: &PendingRequest, bytes: &[u8]) {
        self.env.response_bytes += bytes.len() as u64;
        self.env.stats.stream_bytes_received += bytes.len() as u64;
        if asked.ask.is_sync() {
            self.env.stats.sync_bytes += bytes.len() as u64;
            self.gossip.on_sync_received(bytes.len());
        }
    }

    fn on_whole_response(
        &mut self,
        id: RequestId,
        asked: PendingRequest,
        mut sync: Option<SyncRequest>,
        sender: NodeId,
        body: &[u8],
    ) {
        let taken = self.replica().may_accept_state(sync.as_mut(), sender, asked.addr, body);
        let Ok(Some(body)) = taken else {
            return self.on_request_failed(id, asked, RequestError::Broken);
        };
        let understood = self.dispatch_response(id, asked, sync, sender, body).is_ok();
        if !understood && body.is_empty() {
            // A node that is starting or over its byte budget answers with an empty body.
            self.env.stats.requests_failed += 1;
        } else if !understood {
            self.env.stats.drop_malformed += 1;
        }
    }

    fn dispatch_response(
        &mut self,
        id: RequestId,
        asked: PendingRequest,
        sync: Option<SyncRequest>,
        peer: NodeId,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        match asked.ask {
            RequestKind::StreamProbe => {
                let is_ack = |(kind, _)| kind == kind::ACK;
                let is_expected = [Some(peer), Some(NodeId::default())].contains(&asked.peer);
                let is_other = self.env.requires_signatures() && !is_expected;
                if is_other && Frames::new(body).flatten().any(is_ack) {
                    return Err(DecodeError::Invalid("ack for another member"));
                }
                // The probe is found by the id of this request.
                self.on_stream_probe_response(id, Ok((peer, body)));
                self.on_stream_frame(body, Source::stream(peer), asked.addr)
            }
            RequestKind::Join { attempt, page } => {
                self.on_join_response(attempt, page, Peer { id: peer, addr: asked.addr }, body)
            }
            RequestKind::CallBack => Ok(()),
            RequestKind::Newcomers { from } => {
                let result = self.lifecycle().on_newcomers(peer, asked.addr, from, body);
                if result.is_err() {
                    self.lifecycle().end_arrival();
                }
                result
            }
            RequestKind::Members { cursor, fingerprints, sent } => {
                self.swim().on_sync_page(peer, asked.addr, cursor, fingerprints, sent, body)
            }
            RequestKind::RollCall | RequestKind::Roll => {
                self.majority().on_roll_response(body, peer)
            }
            RequestKind::Conflicts => {
                self.replica().on_writer_told();
                Ok(())
            }
            RequestKind::Occupant => self.swim().on_occupant_members(peer, asked.addr, body),
            RequestKind::Push => self.swim().on_push_response(body),
            RequestKind::Sync { .. } => {
                let request = sync.expect("the replica keeps each request of a sync");
                self.replica().on_response(request, Peer { id: peer, addr: asked.addr }, body)
            }
            RequestKind::Handover => self.lifecycle().on_handover_response(Some(body)),
            RequestKind::Copies => self.replica().on_copies_response(body, peer),
            RequestKind::LastKeys { reader } => self.on_reader_response(reader, Some(body)),
            RequestKind::EventCheck => self.replica().on_event_vectors(body, peer),
            RequestKind::Farewell => {
                self.lifecycle().on_farewell_confirmed();
                Ok(())
            }
            RequestKind::Signed { lane } => self.on_pull_response(lane, Some(body)),
            RequestKind::Ttls { writes } => self.replica().on_ttl_answers(&writes, body),
            RequestKind::Repair { slot } => self.replica().on_repair_answer(slot, body),
            RequestKind::Fetch { dot, trail, asked_at, .. } => {
                let result = self.on_stream_frame(body, Source::Gossip(peer, trail), asked.addr);
                self.replica().on_fetch_answered(dot, asked_at);
                result
            }
        }
    }

    fn on_join_response(
        &mut self,
        attempt: u64,
        page: JoinPage,
        peer: Peer,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        let has_keys = self.expect_member_keys(body);
        let result = self
            .majority()
            .on_roll_response(body, peer.id)
            .and_then(|()| self.lifecycle().on_join_response(attempt, page, peer, body));
        if result.is_err() {
            self.lifecycle().on_join_failed(attempt, peer.addr, JoinFailure::Broken);
        } else if has_keys && let Some(mut keys) = self.documents(Collection::MemberKeys) {
            keys.compare_with_seed(peer.id);
        }
        result
    }

    fn on_pull_response(&mut self, lane: PullLane, body: Option<&[u8]>) -> Result<(), DecodeError> {
        let documents = self.receiver_in(lane.collection);
        documents.map_or(Ok(()), |mut documents| documents.on_response(lane, body))
    }

    fn on_reader_response(
        &mut self,
        reader: NodeId,
        body: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        let keys = self.documents(Collection::MemberKeys);
        keys.map_or(Ok(()), |mut keys| keys.on_reader_response(reader, body))
    }

    fn on_stream_frame(
        &mut self,
        body: &[u8],
        via: Source,
        addr: SocketAddr,
    ) -> Result<(), DecodeError> {
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            if matches!(kind, kind::MEMBER | kind::ACCUSATION | kind::ENTRY) {
                self.on_update_frame(kind, body, via, addr)?;
            }
        }
        Ok(())
    }

    /// A request failed or timed out: notifies the part that waits for the response.
    pub(super) fn on_request_failed(
        &mut self,
        id: RequestId,
        asked: PendingRequest,
        error: RequestError,
    ) {
        self.env.stats.requests_failed += 1;
        match asked.ask {
            RequestKind::StreamProbe => self.on_stream_probe_response(id, Err(error)),
            RequestKind::Join { attempt, .. } => {
                self.lifecycle().on_join_error(attempt, asked.addr, error);
            }
            RequestKind::Newcomers { .. } => self.lifecycle().end_arrival(),
            RequestKind::Conflicts => self.replica().on_writer_not_told(),
            RequestKind::Sync { .. } => self.replica.on_sync_failed(),
            RequestKind::Handover => {
                self.lifecycle().on_handover_response(None).expect("nothing to read");
            }
            RequestKind::LastKeys { reader } => {
                self.on_reader_response(reader, None).expect("nothing to read");
            }
            RequestKind::Ttls { .. } => self.replica().on_ttl_request_failed(),
            RequestKind::Fetch { .. } => self.replica().run_fetches(),
            RequestKind::Farewell => self.lifecycle().say_farewell(),
            RequestKind::Signed { lane } => {
                self.on_pull_response(lane, None).expect("nothing to read");
            }
            RequestKind::Members { .. }
            | RequestKind::CallBack
            | RequestKind::RollCall
            | RequestKind::Roll
            | RequestKind::Push
            | RequestKind::Copies
            | RequestKind::EventCheck
            | RequestKind::Occupant
            | RequestKind::Repair { .. } => {}
        }
    }
}
