//! Answers requests that peers send over streams. Each answer is one page, limited in bytes and in
//! work.

use std::net::SocketAddr;

use super::Node;
use super::env::Phase;
use super::env::{BytesFor, Source};
use super::gossip::admission::RateLimitKey;
use super::lifecycle::admitting::{JoinTerms, Recognition};
use super::packets::Dropped;
use super::replica::epoch_checks::{asks_for_state, is_about_state, offers_state};
use super::signed::is_for_signed;
use super::swim::joiners::{JoinAnswer, JoinerDisk, Refusal};
use crate::anti_entropy::digest::MemberDigest;
use crate::base::id::NodeId;
use crate::detection::message::Ping;
use crate::io::{Alarm, RequestId};
use crate::limits::STREAM_BYTES_MAX;
use crate::membership::call::{Call, read_age};
use crate::membership::record::Record;
use crate::signed::collection::Collection;
use crate::wire::codec::{DecodeError, Reader};
use crate::wire::frame::{Frames, kind};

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
        if sealed_by.is_none() && self.env.requires_signatures() {
            self.env.stats.drop_unsigned += 1;
            return;
        }
        let member = self.swim.identify_sender(from, sealed_by, bytes, false);
        let payer = RateLimitKey::of(member, from, self.env.boot);
        // Members need many requests for a bulk load, and a dropped one would stall its writers.
        let is_invited = member.is_some() && self.replica.is_in_bulk_load(self.env.now.mono);
        if !is_invited && !self.gossip().admits_request(payer, bytes) {
            self.env.stats.drop_limited += 1;
            self.env.alarm(Alarm::Flood { from });
            return;
        }
        let opened = self.open_packet(bytes, sealed_by, from);
        let start = self.env.begin();
        let Ok((sender, body)) = opened else {
            // An empty answer, sealed with our cluster's key, shows the joiner that it contacted
            // the wrong cluster.
            if opened == Err(Dropped::Foreign) {
                self.gossip().send_response(BytesFor::Join, id, start);
            }
            return;
        };
        if sender == self.env.id && self.env.phase != Phase::Left {
            self.env.stats.drop_own += 1;
            return self.swim().answer_own_request(id, body, start);
        }
        if self.env.phase == Phase::Left {
            self.env.out.bytes.truncate(start);
            return;
        }
        let Some(body) = &self.decompress(body) else {
            self.env.out.bytes.truncate(start);
            return;
        };
        // A join request is no sign that the member is alive: it may come from a process that runs
        // on a copy of the member's data directory.
        let joins = Frames::new(body).flatten().next().is_some_and(|(kind, _)| kind == kind::JOIN);
        if !joins {
            self.swim().on_sign_of_life(sender);
        }
        if member.is_none() && self.swim().is_wary_of(sender) && !is_introductory(body) {
            return self.gossip().send_response(BytesFor::Join, id, start);
        }
        if !self.gossip.budget_allows_answers() && asks_for_state(body) && !offers_state(body) {
            // An empty response means "ask again later". Silence would look like a firewall.
            self.env.stats.budget_unanswered += 1;
            return self.gossip().send_response(BytesFor::Digest, id, start);
        }
        self.respond(id, (sender, from, payer), body, start);
    }

    /// Answers a request that was admitted. Its response begins at `start` of the outbox.
    fn respond(
        &mut self,
        id: RequestId,
        (sender, from, payer): (NodeId, SocketAddr, RateLimitKey),
        body: &[u8],
        start: usize,
    ) {
        let mut examined = 0;
        // Build the response in a buffer of its own, because serving a request can append other
        // packets to the outbox.
        let mut response = self.env.out.bytes.split_off(start);
        let served = match self.replica().may_send_state(sender, from, body, &mut response) {
            Ok(true) => self.serve(sender, from, body, &mut response, &mut examined),
            Ok(false) => Ok(BytesFor::Digest),
            Err(error) => Err(error),
        };
        self.env.stats.entries_looked_at += examined as u64;
        self.gossip().charge_request(payer, examined as u64);
        match served {
            Ok(spent) => {
                let start = self.env.out.bytes.len();
                self.env.out.bytes.extend_from_slice(&response);
                self.gossip().compress_for(sender, start);
                self.gossip().send_response(spent, id, start);
            }
            Err(_) => self.env.stats.drop_malformed += 1,
        }
    }

    /// Has the responsible component write the response, and returns the counter for its bytes.
    fn serve(
        &mut self,
        sender: NodeId,
        from: SocketAddr,
        body: &[u8],
        response: &mut Vec<u8>,
        examined: &mut usize,
    ) -> Result<BytesFor, DecodeError> {
        let question = question_of(body)?;
        if question.is_some_and(is_for_replica) {
            let in_sync = self.lifecycle().in_sync();
            self.replica().serve(sender, body, in_sync, response, examined)?;
            self.split_if_long(sender, response);
        } else if question.is_some_and(is_for_signed) {
            *examined +=
                self.signed().map_or(Ok(0), |mut signed| signed.serve(sender, body, response))?;
        } else if let Some(Ok((kind::MEMBER_KEYS, request))) = Frames::new(body).next() {
            let keys = self.receiver_in(Collection::MemberKeys);
            *examined += keys.map_or(Ok(0), |mut keys| keys.serve(sender, request, response))?;
        } else if matches!(Frames::new(body).next(), Some(Ok((kind::CONFLICT, _)))) {
            self.replica().take_conflicts(body)?;
        } else if let Some(Ok((kind::PIECE_REQUEST, request))) = Frames::new(body).next() {
            self.serve_piece(sender, request, response)?;
        } else {
            self.serve_membership(sender, from, body, response)?;
        }
        Ok(match question {
            Some(kind::PING | kind::ROLL_CALL) => BytesFor::Probe,
            Some(kind::JOIN) => BytesFor::Join,
            Some(kind::VECTOR_REQUEST) => BytesFor::Digest,
            Some(kind::COMPARE | kind::TREE) => BytesFor::Sketch,
            _ => BytesFor::Delta,
        })
    }

    fn serve_membership(
        &mut self,
        sender: NodeId,
        from: SocketAddr,
        body: &[u8],
        response: &mut Vec<u8>,
    ) -> Result<(), DecodeError> {
        let (mut joining, mut records) = (false, Vec::new());
        let mut request =
            JoinRequest { meant_for: None, data_dir: JoinerDisk::MayBeCopied, terms: None };
        let mut joiner = None;
        let mut gone_for = None;
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            match kind {
                kind::PING => {
                    self.swim().answer_ping(&Ping::decode(body)?, None, sender, response);
                    self.swim.put_accusations_for_stream(response);
                }
                kind::SIGNED_SUM => self.on_signed_sum(body, sender)?,
                kind::MEMBER_KEYS => {
                    self.on_keys_frame(body, sender)?;
                }
                kind::ROLL_CALL => {
                    self.majority().serve_roll_call(&Call::decode(body)?, sender, response);
                }
                kind::ROLL_REQUEST => self.majority().put_roll(response),
                kind::ACCUSATION | kind::VERDICT => {
                    self.on_update_frame(kind, body, Source::stream(sender), from)?;
                }
                kind::JOIN if body.is_empty() => joining = true,
                kind::JOIN => {
                    (joining, request.meant_for) = (true, Some(Reader::new(body).id("meant for")?));
                }
                kind::UNIQUE_DATA_DIR => request.data_dir = JoinerDisk::Unique,
                kind::JOIN_TERMS => request.terms = Some(JoinTerms::decode(body)?),
                kind::MEMBER if joining => {
                    joining = false;
                    joiner = Some(Record::decode(body)?);
                }
                kind::GONE_FOR => gone_for = Some(read_age(&mut Reader::new(body))?),
                kind::MEMBER => records.push((Record::decode(body)?, gone_for.take())),
                kind::MEMBER_PUSH => {} // the records follow
                kind::MEMBER_DIGEST => {
                    let digest = MemberDigest::decode(body)?;
                    self.swim().put_members_page(&digest, response);
                    if asks_for_first_page(&digest) {
                        self.swim().introduce(response);
                    }
                }
                _ => self.env.stats.frame_unknown += 1,
            }
        }
        if let Some(record) = joiner {
            self.serve_join(sender, &record, request, response)?;
        }

        self.env.stats.sync_records_received += records.len() as u64;
        for (record, gone_for) in &records {
            self.swim().take_pushed(record, *gone_for);
            self.swim().put_removed(record, response);
        }
        Ok(())
    }

    fn serve_join(
        &mut self,
        joiner: NodeId,
        record: &Record<'_>,
        JoinRequest { meant_for, data_dir, terms }: JoinRequest,
        response: &mut Vec<u8>,
    ) -> Result<(), DecodeError> {
        let answer = self.lifecycle().choose_answer(joiner, terms);
        let before = response.len();
        // A join command has no terms, and merges on purpose.
        let is_guess = terms.is_some_and(|terms| terms.recognition == Recognition::Lacking);
        let is_refused = is_guess && self.swim().is_wary_of(joiner);
        let meant_for = meant_for.or(is_refused.then(NodeId::default));
        let refusal =
            self.swim().serve_join(record, joiner, meant_for, data_dir, answer, response)?;

        if refusal == Some(Refusal::NameTaken) {
            self.replica().take_over_writes(record);
        }
        if refusal.is_some() || response.len() == before || answer == JoinAnswer::Status {
            return Ok(());
        }

        if answer == JoinAnswer::List {
            self.majority().put_roll(response);
            self.announce_member_keys(response);
        }
        self.lifecycle().on_admission(joiner, terms, response);
        Ok(())
    }
}

/// The frames beside the record of a joiner.
#[derive(Clone, Copy)]
struct JoinRequest {
    meant_for: Option<NodeId>,
    data_dir: JoinerDisk,
    terms: Option<JoinTerms>,
}

/// The kind of the frame that asks for a page. A request may contain only one such frame, which
/// bounds the work for it.
fn question_of(body: &[u8]) -> Result<Option<u8>, DecodeError> {
    use kind::{JOIN, MEMBER_DIGEST, PING, ROLL_CALL, ROLL_REQUEST};
    let is_for_swim = |kind| matches!(kind, PING | JOIN | MEMBER_DIGEST | ROLL_CALL | ROLL_REQUEST);
    let kinds = Frames::new(body).flatten().map(|(kind, _)| kind);
    let mut questions =
        kinds.filter(|&kind| is_for_swim(kind) || is_for_replica(kind) || is_for_signed(kind));
    match (questions.next(), questions.next()) {
        (question, None) => Ok(question),
        _ => Err(DecodeError::Invalid("second question")),
    }
}

/// Whether a request only shows which cluster runs here, or asks for admission.
fn is_introductory(body: &[u8]) -> bool {
    match Frames::new(body).next() {
        Some(Ok((kind::MEMBER_DIGEST, body))) => {
            MemberDigest::decode(body).is_ok_and(|digest| asks_for_first_page(&digest))
        }
        first => matches!(first, Some(Ok((kind::JOIN | kind::PING, _)))),
    }
}

fn asks_for_first_page(digest: &MemberDigest) -> bool {
    digest.cursor == 0 && digest.fingerprints == [0]
}

fn is_for_replica(question: u8) -> bool {
    is_about_state(question) || matches!(question, kind::FETCH | kind::TTL_REQUEST)
}
