//! Answers requests that peers send over streams. Each answer is one page, limited in bytes and in
//! work.

use std::net::SocketAddr;

use super::gossip::admission::RateLimitKey;
use super::packets::{BytesFor, Source};
use super::replica::resync::asks_for_state;
use super::{Node, Phase};
use crate::anti_entropy::compare::SymbolRequest;
use crate::anti_entropy::digest::{DeltaRequest, MemberDigest};
use crate::base::id::NodeId;
use crate::detection::message::Ping;
use crate::io::{Alarm, RequestId};
use crate::limits::STREAM_BYTES_MAX;
use crate::membership::record::Record;
use crate::state::entry::{Advert, Entry};
use crate::wire::codec::DecodeError;
use crate::wire::frame::{Frames, kind};

/// The counter for the bytes of an answer to this kind of request.
fn byte_category_of(request: u8) -> Option<BytesFor> {
    match request {
        kind::PING => Some(BytesFor::Probe),
        kind::JOIN => Some(BytesFor::Join),
        kind::VECTOR_REQUEST => Some(BytesFor::Digest),
        kind::COMPARE | kind::TREE => Some(BytesFor::Sketch),
        _ => None,
    }
}

impl Node {
    pub(super) fn on_request(
        &mut self,
        from: SocketAddr,
        sealed_by: Option<NodeId>,
        id: RequestId,
        bytes: &[u8],
    ) {
        self.env.stats.requests_received += 1;
        self.env.stats.stream_bytes_received += bytes.len() as u64;
        if bytes.len() > STREAM_BYTES_MAX {
            self.env.stats.drop_oversized += 1;
            return;
        }
        let member = self.swim.identify_sender(from, sealed_by, bytes, false);
        let payer = RateLimitKey::of(member, from, self.env.boot);
        if !self.gossip().admits_request(payer) {
            self.env.stats.drop_limited += 1;
            self.env.alarm(Alarm::Flood { from });
            return;
        }
        let foreign = self.env.stats.drop_foreign_cluster;
        let opened = self.open_packet(bytes, sealed_by, from);
        let start = self.env.begin();
        let Some((sender, body)) = opened else {
            // An empty answer, sealed with our cluster's key, shows the joiner that it contacted
            // the wrong cluster.
            if self.env.stats.drop_foreign_cluster > foreign {
                self.gossip().send_response(BytesFor::Join, id, start);
            }
            return;
        };
        if sender == self.env.id && self.env.phase != Phase::Left {
            self.env.stats.drop_own += 1;
            return self.answer_own_request(id, body, start);
        }
        if self.env.phase == Phase::Left {
            self.env.out.bytes.truncate(start);
            return;
        }
        // A join request is no sign that the member is alive: it may come from a process that runs
        // on a copy of the member's data directory.
        let joins = Frames::new(body).flatten().next().is_some_and(|(kind, _)| kind == kind::JOIN);
        if !joins {
            self.swim().on_sign_of_life(sender);
        }
        if !self.gossip.pace.budget.allows_answers() && asks_for_state(body) {
            // An empty response means "ask again later". Silence would look like a firewall.
            self.env.stats.budget_unanswered += 1;
            return self.gossip().send_response(BytesFor::Digest, id, start);
        }
        let looked_at = self.env.stats.entries_looked_at;
        // Build the response in a buffer of its own, because serving a request can append other
        // packets to the outbox.
        let mut response = self.env.out.bytes.split_off(start);
        let served = match self.replica().may_send_state(sender, from, body, &mut response) {
            Ok(true) => self.serve(sender, from, body, &mut response),
            Ok(false) => Ok(BytesFor::Digest),
            Err(error) => Err(error),
        };
        let examined = self.env.stats.entries_looked_at - looked_at;
        self.gossip().charge_request(payer, examined);
        match served {
            Ok(spent) => {
                let start = self.env.out.bytes.len();
                self.env.out.bytes.extend_from_slice(&response);
                self.gossip().send_response(spent, id, start);
            }
            Err(_) => self.env.stats.drop_malformed += 1,
        }
    }

    /// Writes the answer and returns the counter for its bytes.
    fn serve(
        &mut self,
        sender: NodeId,
        from: SocketAddr,
        body: &[u8],
        response: &mut Vec<u8>,
    ) -> Result<BytesFor, DecodeError> {
        let mut joining = false;
        let mut requests = 0;
        let mut spent = BytesFor::Delta;
        let mut records = Vec::new();
        let mut exchange = None;
        let mut given = Vec::new();
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            requests += usize::from(requests_page(kind));
            if requests > 1 {
                return Err(DecodeError::Invalid("second question"));
            }
            spent = byte_category_of(kind).unwrap_or(spent);
            match kind {
                kind::PING => self.swim().answer_ping(&Ping::decode(body)?, None, sender, response),
                kind::ACCUSATION | kind::VERDICT => {
                    self.on_update_frame(kind, body, Source::Gossip(sender), from)?;
                }
                kind::JOIN => joining = true,
                kind::MEMBER if joining => {
                    joining = false;
                    self.serve_join(&Record::decode(body)?, sender, response)?;
                }
                kind::MEMBER => records.push(Record::decode(body)?),
                kind::MEMBER_PUSH => {} // the records follow
                kind::MEMBER_DIGEST => {
                    self.swim().put_members_page(&MemberDigest::decode(body)?, response);
                }
                kind::VECTOR_REQUEST => self.put_vectors(body, sender, response)?,
                kind::DELTA_REQUEST => {
                    let request = DeltaRequest::decode(body)?;
                    let in_sync = self.in_sync();
                    self.replica().put_delta_page(&request, in_sync, response);
                    self.replica().note_gap(sender, request.have);
                }
                kind::COMPARE | kind::TREE | kind::FILTER => {
                    self.replica().serve_comparison(kind, body, sender, response)?;
                }
                kind::EXCHANGE => exchange = Some(SymbolRequest::decode(body)?),
                kind::ENTRY if exchange.is_some() => {
                    match Entry::decode(body, &self.env.key, self.env.now)? {
                        Some(entry) => given.push(entry),
                        None => self.env.stats.entry_checksum += 1,
                    }
                }
                kind::EPOCH | kind::RESYNC => {} // handled before
                kind::FETCH => self.replica().put_fetched(&Advert::decode(body)?, response),
                _ => self.env.stats.frame_unknown += 1,
            }
        }
        if let Some(exchange) = exchange {
            self.replica().put_exchanged(&exchange, given, sender, response);
        }
        self.env.stats.sync_records_received += records.len() as u64;
        for record in &records {
            self.swim().apply_record(record, Source::Sync);
            self.swim().put_removed(record, response);
        }
        Ok(spent)
    }
}

/// Whether the frame requests a page. A request may contain only one such frame, which bounds the
/// work for it.
fn requests_page(frame: u8) -> bool {
    use kind::{
        COMPARE, DELTA_REQUEST, EXCHANGE, FETCH, FILTER, JOIN, MEMBER_DIGEST, PING, TREE,
        VECTOR_REQUEST,
    };
    let asks = [PING, JOIN, MEMBER_DIGEST, VECTOR_REQUEST, DELTA_REQUEST, FETCH];
    asks.contains(&frame) || [COMPARE, EXCHANGE, TREE, FILTER].contains(&frame)
}
