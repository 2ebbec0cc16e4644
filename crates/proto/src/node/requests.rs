//! Sends requests over streams and dispatches their responses.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Node;
use super::packets::{BytesFor, Source};
use super::replica::requests::SyncRequest;
use crate::base::clocks::Dot;
use crate::base::id::NodeId;
use crate::dissemination::trail::Provenance;
use crate::io::{Alarm, Event, JoinFailure, RequestError, RequestId};
use crate::limits::{CURSORS_MAX, STREAM_BYTES_MAX};
use crate::membership::record::Precedence;
use crate::membership::table::Slot;
use crate::state::store::EntrySlot;
use crate::wire::codec::DecodeError;
use crate::wire::frame::{Frames, kind};

/// Large entries fetched at the same time. A sync brings the others.
pub(super) const FETCHES_MAX: usize = 16;

/// Pages per sync. A longer sync is aborted, and the next one resumes where it stopped.
pub(super) const PAGES_MAX: u32 = 10_000;
/// After this many unanswered requests in a row to a live member, streams to it are considered
/// blocked.
pub(super) const BLOCKED_AFTER: u32 = 3;

/// A request of ours that waits for a response.
#[derive(Debug)]
pub(super) struct PendingRequest {
    pub ask: RequestKind,
    /// The node that should answer. `None` when joining by address.
    pub peer: Option<NodeId>,
    pub addr: SocketAddr,
}

#[derive(Debug)]
pub(super) enum RequestKind {
    StreamProbe,
    Join {
        attempt: u64,
        cursor: u64,
    },
    /// Requests members after this position of the peer's table.
    Newcomers {
        from: u64,
    },
    /// Requests members that differ. `sent` collects the records that the peer has, so that we can
    /// push those it lacks.
    Members {
        cursor: u64,
        fingerprints: Vec<u64>,
        sent: BTreeMap<NodeId, Precedence>,
    },
    Push,
    /// Requests the members of an unknown node at a member's address.
    Occupant,
    Sync(SyncRequest),
    /// This node is leaving: it sends its version vectors, so that the peer fetches what it lacks.
    Handover,
    Fetch {
        dot: Dot,
        /// How the announcement of the entry arrived.
        trail: Provenance,
    },
    /// Fetches an entry again whose copy in memory was corrupted.
    Repair {
        slot: EntrySlot,
    },
}

impl RequestKind {
    /// The counter for the bytes of the request.
    pub(super) fn byte_category(&self) -> BytesFor {
        match self {
            RequestKind::StreamProbe => BytesFor::Probe,
            RequestKind::Join { .. } | RequestKind::Newcomers { .. } | RequestKind::Occupant => {
                BytesFor::Join
            }
            RequestKind::Push => BytesFor::Delta,
            RequestKind::Sync(request) if request.is_comparison() => BytesFor::Sketch,
            RequestKind::Members { .. }
            | RequestKind::Sync(_)
            | RequestKind::Handover
            | RequestKind::Fetch { .. }
            | RequestKind::Repair { .. } => BytesFor::Digest,
        }
    }

    pub(super) fn is_sync(&self) -> bool {
        matches!(self, RequestKind::Members { .. } | RequestKind::Sync(_))
    }

    /// Whether the response contains entries. They are only accepted from a peer in the same GC
    /// epoch. `Resync` is exempt.
    pub(super) fn expects_entries(&self) -> bool {
        match self {
            RequestKind::Sync(request) => !matches!(request, SyncRequest::Resync(_)),
            other => matches!(other, RequestKind::Handover),
        }
    }
}

impl Node {
    pub(super) fn on_response(&mut self, id: RequestId, result: Result<&[u8], RequestError>) {
        let Some(asked) = self.env.asked.remove(&id) else {
            self.env.stats.drop_unknown_response += 1;
            return;
        };
        self.note_stream(&asked, result.err());
        let bytes = match result {
            Ok(bytes) if bytes.len() <= STREAM_BYTES_MAX => bytes,
            Ok(_) => {
                self.env.stats.drop_oversized += 1;
                return self.on_request_failed(id, asked, RequestError::Broken);
            }
            Err(error) => return self.on_request_failed(id, asked, error),
        };
        self.env.stats.stream_bytes_received += bytes.len() as u64;
        if asked.ask.is_sync() {
            self.env.stats.sync_bytes += bytes.len() as u64;
            self.gossip.pace.budget.received(bytes.len() as f64);
        }
        let foreign = self.env.stats.drop_foreign_cluster;
        let Some((sender, body)) = self.open_packet(bytes, None, asked.addr) else {
            if let (RequestKind::Join { attempt, .. }, true) =
                (&asked.ask, self.env.stats.drop_foreign_cluster > foreign)
            {
                return self.on_join_failed(*attempt, asked.addr, JoinFailure::Foreign);
            }
            return self.on_request_failed(id, asked, RequestError::Broken);
        };
        if asked.peer.is_some_and(|peer| peer != sender && peer != NodeId::default())
            && !matches!(asked.ask, RequestKind::StreamProbe)
        {
            return self.on_request_failed(id, asked, RequestError::Broken);
        }
        self.swim().on_sign_of_life(sender);
        let mut asked = asked;
        let taken = self.replica().may_accept_state(&mut asked.ask, sender, asked.addr, body);
        let Ok(Some(body)) = taken else {
            return self.on_request_failed(id, asked, RequestError::Broken);
        };
        let understood = self.dispatch_response(id, asked, sender, body).is_ok();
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
        peer: NodeId,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        match asked.ask {
            RequestKind::StreamProbe => {
                // The probe is found by the id of this request.
                self.on_stream_probe_response(id, Ok(body));
                self.on_stream_frame(body, peer, asked.addr)
            }
            RequestKind::Join { attempt, cursor } => {
                let result = self.on_join_response(attempt, cursor, peer, asked.addr, body);
                if result.is_err() {
                    self.on_join_failed(attempt, asked.addr, JoinFailure::Broken);
                }
                result
            }
            RequestKind::Newcomers { from } => {
                let result = self.on_newcomers(peer, asked.addr, from, body);
                if result.is_err() {
                    self.swim.joins.arrival = None;
                }
                result
            }
            RequestKind::Members { cursor, fingerprints, sent } => {
                self.swim().on_sync_page(peer, asked.addr, cursor, fingerprints, sent, body)
            }
            RequestKind::Occupant => self.swim().on_occupant_members(peer, asked.addr, body),
            RequestKind::Push => self.swim().on_push_response(body),
            RequestKind::Sync(request) => {
                self.replica().on_response(request, peer, asked.addr, body)
            }
            RequestKind::Handover => self.on_handover_response(Some(body)),
            RequestKind::Repair { slot } => self.replica().on_repair_answer(slot, body),
            RequestKind::Fetch { trail, .. } => {
                self.gossip.provenance = trail;
                self.on_stream_frame(body, peer, asked.addr)
            }
        }
    }

    fn on_stream_frame(
        &mut self,
        body: &[u8],
        peer: NodeId,
        addr: SocketAddr,
    ) -> Result<(), DecodeError> {
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            if matches!(kind, kind::MEMBER | kind::ACCUSATION | kind::ENTRY) {
                self.on_update_frame(kind, body, Source::Gossip(peer), addr)?;
            }
        }
        Ok(())
    }

    /// Counts consecutive stream requests that a live member does not answer. Only datagrams decide
    /// whether it is alive.
    pub(super) fn note_stream(&mut self, asked: &PendingRequest, error: Option<RequestError>) {
        // Stream probes do not count, because they go to members that may be dead.
        let silent = matches!(error, Some(RequestError::Timeout | RequestError::Refused));
        if error.is_some() && (!silent || matches!(asked.ask, RequestKind::StreamProbe)) {
            return;
        }
        let before = self.env.unanswered.remove(&asked.addr).unwrap_or(0);
        if error.is_none() && before < BLOCKED_AFTER {
            return;
        }
        let is_there = |&&slot: &&Slot| self.swim.table.addr(slot) == asked.addr;
        let Some(&slot) = self.swim.table.live().iter().find(is_there) else { return };
        let name = self.swim.table.facts(slot).name.to_string();
        if error.is_none() {
            return self.env.out.event(Event::Alarm(Alarm::StreamsRestored { name }));
        }
        if self.swim.table.is_suspect(slot) {
            return;
        }
        if self.env.unanswered.len() >= CURSORS_MAX {
            self.env.unanswered.pop_first();
        }
        self.env.unanswered.insert(asked.addr, before + 1);
        if before + 1 >= BLOCKED_AFTER {
            self.env.stats.streams_blocked += 1;
            self.env.alarm(Alarm::StreamsBlocked { name });
        }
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
                self.on_join_failed(attempt, asked.addr, Node::join_error(error));
            }
            RequestKind::Newcomers { .. } => self.swim.joins.arrival = None,
            RequestKind::Handover => {
                self.on_handover_response(None).expect("nothing to read");
            }
            RequestKind::Members { .. }
            | RequestKind::Push
            | RequestKind::Occupant
            | RequestKind::Sync(_)
            | RequestKind::Fetch { .. }
            | RequestKind::Repair { .. } => {}
        }
    }
}
