//! Answers requests that peers send over streams. Each answer is one page, limited in bytes and in
//! work.

use std::net::SocketAddr;

use super::packets::{BytesFor, Source};
use super::replica::resync::asks_for_state;
use super::{Node, Phase};
use crate::anti_entropy::compare::SymbolRequest;
use crate::anti_entropy::digest::{
    DeltaEnd, DeltaRequest, MemberDigest, MembersEnd, Pairs, Vectors,
};
use crate::base::id::NodeId;
use crate::detection::message::Ping;
use crate::io::{Alarm, RequestId};
use crate::limits::{PAGE_BYTES, STREAM_BYTES_MAX};
use crate::membership::record::Record;
use crate::membership::table::{Slot, bucket_of};
use crate::state::entry::{Advert, Entry};
use crate::wire::codec::DecodeError;
use crate::wire::frame::{Frames, kind};

/// Entries examined for one page, sent or not. This bounds the work per request.
const SCAN_MAX: usize = 100_000;

/// The counter for the bytes of an answer to this kind of request.
fn byte_category_of(question: u8) -> Option<BytesFor> {
    match question {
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
        let payer = self.rate_limit_key(from, sealed_by, bytes, false);
        if !self.admits_request(payer) {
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
            self.env.stats.budget_unanswered += 1;
            self.env.out.bytes.truncate(start);
            return;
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
        self.charge_request(payer, self.env.stats.entries_looked_at - looked_at);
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
        let mut questions = 0;
        let mut spent = BytesFor::Delta;
        let mut records = Vec::new();
        let mut exchange = None;
        let mut given = Vec::new();
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            questions += usize::from(requests_page(kind));
            if questions > 1 {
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
                    self.put_members_page(&MemberDigest::decode(body)?, response);
                }
                kind::VECTOR_REQUEST => self.put_vectors(body, sender, response)?,
                kind::DELTA_REQUEST => {
                    let request = DeltaRequest::decode(body)?;
                    self.put_delta_page(&request, response);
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
                kind::FETCH => self.put_fetched(&Advert::decode(body)?, response),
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

    /// Writes one page of members from the buckets that differ, starting at the digest's cursor.
    pub(super) fn put_members_page(&mut self, digest: &MemberDigest, out: &mut Vec<u8>) {
        let buckets = digest.fingerprints.len();
        let all = buckets == 1 && digest.fingerprints[0] == 0;
        let ours = self.swim.table.bucket_fingerprints(buckets);
        let mut differing = vec![0u8; buckets.div_ceil(8)];
        for bucket in (0..buckets).filter(|&b| all || ours[b] != digest.fingerprints[b]) {
            differing[bucket / 8] |= 1 << (bucket % 8);
        }
        let upto = u64::from(self.swim.table.slots_end());
        let mut end = MembersEnd { next: None, upto, differing };
        let first = digest.cursor.min(u64::from(u32::MAX)) as Slot;
        for slot in first..self.swim.table.slots_end() {
            if !self.swim.table.in_use(slot)
                || !end.differs(bucket_of(self.swim.table.id(slot), buckets))
            {
                continue;
            }
            if out.len() >= PAGE_BYTES {
                end.next = Some(u64::from(slot));
                break;
            }
            self.swim.put_member(slot, out);
            self.env.stats.sync_records_sent += 1;
        }
        end.put(out);
    }

    /// Writes one page of entries and events that the requester lacks. The page that reaches the
    /// end also carries our version vectors.
    fn put_delta_page(&mut self, request: &DeltaRequest, out: &mut Vec<u8>) {
        let now = self.env.now.mono;
        let known = request.boot == self.env.boot;
        let mut cursor = if known { request.cursor.min(self.replica.store.head()) } else { 0 };
        let mut closed = true;
        let (mut scanned, mut sent) = (0, 0);
        for kept in self.replica.store.since(cursor) {
            if out.len() >= PAGE_BYTES || scanned >= SCAN_MAX {
                closed = false;
                break;
            }
            scanned += 1;
            cursor = kept.applied;
            if request.full || lacks(&request.have.entries, &kept.entry) {
                kept.entry.put(out, &self.env.key, now);
                sent += 1;
            }
        }
        self.env.stats.sync_entries_sent += sent as u64;
        self.env.stats.entries_looked_at += (scanned - sent) as u64;
        if closed {
            for event in self.replica.events.after(|origin| upto(&request.have.events, origin)) {
                if out.len() >= PAGE_BYTES {
                    closed = false;
                    break;
                }
                event.put(out, &self.env.key, now);
            }
        }
        if closed {
            self.replica.put_applied(&request.have, out);
        }
        let closed = closed.then(|| (self.claims(), self.replica.fingerprint()));
        DeltaEnd { boot: self.env.boot, cursor, closed, in_sync: self.in_sync() }.put(out);
    }

    /// The version vectors to send. The entries are left out while an entry is held back because an
    /// entry that it depends on is missing.
    fn claims(&self) -> Vectors {
        let mut vectors = self.replica.vectors();
        if self.replica.store.is_early(None) {
            vectors.entries.clear();
        }
        vectors
    }

    fn put_fetched(&mut self, wanted: &Advert<'_>, out: &mut Vec<u8>) {
        if let Some(kept) = self.replica.store.find(wanted.keyspace, wanted.key) {
            kept.entry.put(out, &self.env.key, self.env.now.mono);
        }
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

/// Whether a node with the version vector `have` lacks this entry, or a write that was merged into
/// it.
pub(super) fn lacks(have: &Pairs, entry: &Entry) -> bool {
    match &entry.merged {
        None => upto(have, entry.dot.origin) < entry.dot.seq,
        Some(merged) => merged.context().dots().any(|dot| {
            let at = have.partition_point(|(id, _)| id.short() < dot.writer);
            let known = have.get(at).filter(|(id, _)| id.short() == dot.writer);
            known.map_or(0, |&(_, upto)| upto) < dot.seq
        }),
    }
}

/// Looks an origin up. Pairs are sorted by origin unless the peer is malicious.
fn upto(pairs: &Pairs, origin: NodeId) -> u64 {
    pairs.binary_search_by_key(&origin, |&(id, _)| id).map_or(0, |at| pairs[at].1)
}
