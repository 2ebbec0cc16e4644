//! Receives datagrams and dispatches their frames.

use std::borrow::Cow;
use std::net::SocketAddr;

use super::Node;
use super::env::{Handled, Phase, Source};
use super::gossip::admission::{RateLimitKey, Usefulness, is_update};
use super::signed::Route;
use crate::aggregation::message::AverageExchange;
use crate::base::id::NodeId;
use crate::config::Damping;
use crate::convergence::message::{Answer, ReceiptRequest};
use crate::detection::message::{Accusation, Ack, Ping, PingReq, Refutation, decode_answer};
use crate::dissemination::event_parts::EventPart;
use crate::dissemination::events::StoredEvent;
use crate::dissemination::forwarded::Forwarding;
use crate::dissemination::interest::Interest;
use crate::dissemination::pull::Pull;
use crate::dissemination::trail::Provenance;
use crate::io::Alarm;
use crate::limits::STREAM_BYTES_MAX;
use crate::membership::call::{self, Call};
use crate::membership::record::{self, Precedence, Record, RecordHead};
use crate::membership::table::{ME, Slot};
use crate::signed::collection::Collection;
use crate::state::delta::EntryDelta;
use crate::state::entry::{Advert, Entry};
use crate::state::garbage::{CollectRequest, CollectResponse};
use crate::wire::codec::DecodeError;
use crate::wire::compression::plain_frames;
use crate::wire::frame::{Frames, kind};
use crate::wire::packet::{self, Unreadable};

/// Why a packet was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dropped {
    /// It belongs to another cluster.
    Foreign,
    Invalid,
}

impl Node {
    pub(super) fn on_datagram(
        &mut self,
        from: SocketAddr,
        sealed_by: Option<NodeId>,
        bytes: &[u8],
    ) {
        self.env.stats.datagrams_received += 1;
        self.env.stats.datagram_bytes_received += bytes.len() as u64;
        if bytes.len() > self.env.config.datagram_bytes.max(1500) {
            self.env.stats.drop_oversized += 1;
            return;
        }
        let member = self.swim.identify_sender(from, sealed_by, bytes, true);
        // Otherwise a forged address and name would use up the allowance of that member.
        let member = member.filter(|_| sealed_by.is_some() || !self.env.requires_signatures());
        let payer = RateLimitKey::of(member, from, self.env.boot);
        let terms = self.gossip().packet_limit(payer);
        if !self.gossip().admits_packet(payer, bytes, terms) {
            self.env.stats.drop_limited += 1;
            self.env.alarm(Alarm::Flood { from });
            return;
        }
        let usefulness = self.read_datagram(from, sealed_by, bytes);
        self.gossip().refund(payer, bytes.len(), usefulness, terms);
    }

    fn read_datagram(
        &mut self,
        from: SocketAddr,
        sealed_by: Option<NodeId>,
        bytes: &[u8],
    ) -> Usefulness {
        let Ok((sender, body)) = self.open_packet(bytes, sealed_by, from) else {
            return Usefulness::Nothing;
        };
        if sender == self.env.id {
            self.env.stats.drop_own += 1;
            return Usefulness::Nothing;
        }
        if self.env.phase == Phase::Left {
            return Usefulness::Nothing;
        }
        if sealed_by.is_none() && self.env.requires_signatures() {
            let read = self.on_unproven(body, sender, from);
            self.env.stats.drop_malformed += u64::from(read.is_err());
            return Usefulness::Nothing;
        }
        self.swim().on_sign_of_life(sender);
        let read = match body.first() {
            Some(&kind::HANDOVER) => self.on_tree_packet(body, sender),
            Some(&kind::TREE_ACK) => self.on_tree_ack(body, sender),
            _ => self.on_frames(body, sender, from),
        };
        self.env.stats.drop_malformed += u64::from(read.is_err());
        read.unwrap_or(Usefulness::Nothing)
    }

    /// Handles a datagram whose sender has proven no certificate, perhaps because it does not know this
    /// node yet. It can only lead the two to a stream, on which they prove theirs.
    fn on_unproven(
        &mut self,
        body: &[u8],
        sender: NodeId,
        from: SocketAddr,
    ) -> Result<(), DecodeError> {
        // That stream would fail, and would use up the turn of a member that has been renewed.
        if self.env.has_expired() {
            self.env.stats.drop_unsigned += 1;
            return Ok(());
        }
        let mut frames = Frames::new(body).flatten().filter(|frame| frame.0 != kind::COORDINATE);
        match frames.next() {
            Some((kind::PING, body)) => self.swim().answer_stranger(&Ping::decode(body)?, from),
            Some((kind::ACK, body)) => {
                self.swim().on_unproven_ack(&Ack::decode(body)?, sender, from);
            }
            Some((kind::NOT_ME, body)) => self.swim().on_not_me(decode_answer(body)?, sender, from),
            _ => self.env.stats.drop_unsigned += 1,
        }
        Ok(())
    }

    /// Handles the frames of a datagram. Most updates are duplicates: those end after one table
    /// lookup, without decoding how they travelled.
    #[inline(never)] // inside `handle`, this loop takes more instructions
    fn on_frames(
        &mut self,
        body: &[u8],
        sender: NodeId,
        from: SocketAddr,
    ) -> Result<Usefulness, DecodeError> {
        let mut trail = None;
        let (mut known, mut known_bytes) = (0, 0);
        let (mut has_updates, mut new, mut probing) = (false, false, false);
        let mut requests = 0;
        for frame in Frames::new(body) {
            let (kind, body) = frame?;
            requests += usize::from(can_amplify(kind));
            if requests > 1 {
                return Err(DecodeError::Invalid("second request"));
            }
            if kind == kind::TRAIL {
                trail = Some(body);
                continue;
            }
            let about = self.subject_of(kind, body);
            if about.is_some_and(|(slot, claim)| self.is_duplicate(slot, claim)) {
                trail = None;
                known += 1;
                known_bytes += body.len() as u64;
                continue;
            }
            let (_, (inner, _)) = Collection::open((kind, body))?;
            has_updates |= is_update(inner);
            probing |= matches!(kind, kind::PING | kind::SHORT_PING | kind::PING_REQ | kind::ACK);
            let decode =
                |it| Provenance::decode(it, self.env.now.mono, self.swim.one_way_delay(sender));
            let via = Source::Gossip(sender, trail.take().map_or(Ok(Provenance::NONE), decode)?);
            let raise = |(slot, claim)| self.swim().apply_incarnation(slot, claim, via);
            let handled = match about.and_then(raise) {
                Some(handled) => handled,
                None => self.on_frame(kind, body, via, sender, from)?,
            };
            new |= is_update(inner) && matches!(handled, Handled::Fresh | Handled::Ignored);
            if handled == Handled::Duplicate {
                self.env.stats.bytes_duplicate += body.len() as u64;
            }
        }
        self.env.stats.updates_duplicate += known;
        self.env.stats.bytes_duplicate += known_bytes;
        has_updates |= known > 0;
        Ok(if has_updates && !new || probing && !has_updates {
            Usefulness::Nothing
        } else {
            Usefulness::Useful
        })
    }

    /// The member that an update is about, and what it says. `None` if the update carries new facts
    /// or concerns this node.
    #[inline]
    fn subject_of(&self, kind: u8, body: &[u8]) -> Option<(Slot, Precedence)> {
        let (short, claim) = match kind {
            kind::MEMBER => record::peek(body)?,
            kind::REFUTATION => Refutation::decode(body).ok()?.claim(),
            _ => return None,
        };
        let slot = self.swim.table().find_same_facts(short, claim).filter(|&slot| slot != ME)?;
        Some((slot, claim))
    }

    /// Whether this is an exact duplicate that need not be counted, as the configured damping
    /// ignores duplicates.
    #[inline]
    fn is_duplicate(&self, slot: Slot, claim: Precedence) -> bool {
        let uncounted = matches!(self.env.config.damping, Damping::Sends | Damping::Age);
        uncounted && self.swim.table().is_known(slot, claim)
    }

    /// Checks the header and the checksum, and counts why a packet is dropped.
    pub(super) fn open_packet<'a>(
        &mut self,
        bytes: &'a [u8],
        sealed_by: Option<NodeId>,
        from: SocketAddr,
    ) -> Result<(NodeId, &'a [u8]), Dropped> {
        match packet::open(bytes, &self.env.key) {
            Ok((sender, _)) if sealed_by.is_some_and(|id| id != sender) => {
                self.env.stats.drop_impersonated += 1;
                Err(Dropped::Invalid)
            }
            Ok(opened) => {
                if let Some(guard) = &mut self.env.guard {
                    let member = self.swim.slot_of(opened.0).map(|it| self.swim.table().facts(it));
                    guard.set_sender(member.cloned(), from);
                    let is_unsigned = member.is_some_and(|it| it.proof.is_none());
                    if sealed_by.is_some() || is_unsigned && !guard.trust.requires {
                        guard.on_accepted(self.env.now.mono);
                    }
                }
                Ok(opened)
            }
            Err(reason) => {
                match reason {
                    Unreadable::Truncated => self.env.stats.drop_truncated += 1,
                    Unreadable::Version => self.env.stats.drop_version += 1,
                    Unreadable::Checksum => self.env.stats.drop_checksum += 1,
                    Unreadable::ForeignCluster => {
                        self.env.stats.drop_foreign_cluster += 1;
                        self.env.alarm(Alarm::ForeignCluster { from });
                        return Err(Dropped::Foreign);
                    }
                }
                Err(Dropped::Invalid)
            }
        }
    }

    /// The frames of a stream's message. Returns `None`, and counts why, if they cannot be read.
    pub(super) fn decompress<'a>(&mut self, body: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        match plain_frames(body, STREAM_BYTES_MAX - packet::HEADER_BYTES) {
            Ok(frames) => return Some(frames),
            Err(DecodeError::TooLong(_)) => self.env.stats.drop_oversized += 1,
            Err(_) => self.env.stats.drop_malformed += 1,
        }
        None
    }

    #[inline(never)] // most frames are duplicates and never get here: keep their loop small
    fn on_frame(
        &mut self,
        kind: u8,
        body: &[u8],
        via: Source,
        sender: NodeId,
        from: SocketAddr,
    ) -> Result<Handled, DecodeError> {
        let from = match self.swim.address_of(sender) {
            None if adds_state(kind) && !self.swim.knows(sender) => {
                self.env.stats.drop_unproven += 1;
                return Ok(Handled::Fresh);
            }
            _ if !needs_member(kind) => from,
            Some(address) => address,
            None => {
                self.env.stats.drop_unproven += 1;
                return Ok(Handled::Fresh);
            }
        };
        let mut handled = Handled::Fresh;
        match kind {
            kind::PING => self.on_ping(Ping::decode(body)?, sender, from),
            kind::SHORT_PING => self.on_ping(Ping::decode_short(body, self.env.id)?, sender, from),
            kind::ACK => self.on_ack(Ack::decode(body)?, sender, from),
            kind::PING_REQ => self.swim().on_ping_req(&PingReq::decode(body)?, from),
            kind::INDIRECT_ACK => self.swim().on_indirect_ack(decode_answer(body)?, sender),
            kind::NACK => self.swim().on_nack(decode_answer(body)?),
            kind::NOT_ME => self.swim().on_not_me(decode_answer(body)?, sender, from),
            kind::ROLL_CALL => self.majority().on_roll_call(&Call::decode(body)?, sender, from),
            kind::ROLL_ANSWER => {
                self.majority().on_roll_answer(&call::RollAnswer::decode(body)?, sender);
            }
            kind::ASK => {
                self.receipts().on_receipt_request(ReceiptRequest::decode(body)?, sender, from);
            }
            kind::ANSWER => self.receipts().on_receipt_answer(Answer::decode(body)?, sender),
            kind::EVENT_CHECK => self.replica().on_event_check(body, sender, from)?,
            kind::EVENT_HEAD => self.replica().on_event_head(body, sender)?,
            kind::AGGREGATE => {
                self.aggregates().on_exchange_request(AverageExchange::decode(body)?, sender, from);
            }
            kind::AGGREGATE_ANSWER => {
                self.aggregates().on_exchange_answer(&AverageExchange::decode(body)?, sender);
            }
            kind::COORDINATE => self.swim().on_coordinate(body, sender)?,
            kind::HEARTBEATS => self.swim().on_heartbeats(body, sender)?,
            kind::GC_REQUEST => {
                self.replica().on_collect_request(CollectRequest::decode(body)?, sender, from);
            }
            kind::GC_RESPONSE => {
                self.replica().on_collect_response(CollectResponse::decode(body)?, sender, from);
            }
            kind::INTEREST => self.replica().on_interest(&Interest::decode(body)?, sender),
            kind::PULL => self.replica().on_pull(Pull::decode(body)?, from),
            kind::SIGNED_ROOT
            | kind::SIGNED_CHANGE
            | kind::REVOCATION
            | kind::DELEGATION
            | kind::SIGNED_SUM => {
                handled = self.on_signed_frame(kind, body, sender)?;
            }
            kind::MEMBER_KEYS => handled = self.on_keys_frame(body, sender)?,
            kind::NAME_CLAIM => self.swim().on_name_claim(Record::decode(body)?),
            _ => handled = self.on_update_frame(kind, body, via, from)?,
        }
        self.deliver_notices();
        Ok(handled)
    }

    fn on_signed_frame(
        &mut self,
        kind: u8,
        body: &[u8],
        sender: NodeId,
    ) -> Result<Handled, DecodeError> {
        let Some(mut signed) = self.signed() else { return Ok(Handled::Fresh) };
        Ok(match kind {
            kind::SIGNED_ROOT | kind::SIGNED_CHANGE => {
                handled_as(signed.on_pushed((kind, body), sender, Route::Random)?)
            }
            kind::REVOCATION if signed.on_revocation(body)? => Handled::Fresh,
            kind::DELEGATION if signed.on_delegation(body)? => Handled::Fresh,
            kind::REVOCATION | kind::DELEGATION => Handled::Duplicate,
            _ => self.on_signed_sum(body, sender).map(|()| Handled::Fresh)?,
        })
    }

    pub(super) fn on_keys_frame(
        &mut self,
        body: &[u8],
        sender: NodeId,
    ) -> Result<Handled, DecodeError> {
        let (collection, (kind, body)) = Collection::open((kind::MEMBER_KEYS, body))?;
        if !self.swim.knows(sender) {
            self.env.stats.drop_unproven += 1;
            return Ok(Handled::Fresh);
        }

        match (kind, self.receiver_in(collection)) {
            (kind::SIGNED_ROOT | kind::SIGNED_CHANGE, Some(mut keys)) => {
                keys.on_pushed((kind, body), sender, Route::Random).map(handled_as)
            }
            (kind::SIGNED_SUM, Some(mut keys)) => keys.on_sum(body, sender).map(|_| Handled::Fresh),
            _ => {
                self.env.stats.frame_unknown += 1;
                Ok(Handled::Fresh)
            }
        }
    }

    /// Handles a frame that carries an update. Unknown kinds are skipped.
    pub(super) fn on_update_frame(
        &mut self,
        kind: u8,
        body: &[u8],
        via: Source,
        from: SocketAddr,
    ) -> Result<Handled, DecodeError> {
        let (key, now) = (self.env.key, self.env.now);
        let handled = match kind {
            kind::MEMBER => Some(self.swim().apply_head(RecordHead::decode(body)?, via)?),
            kind::ACCUSATION => {
                Some(self.swim().on_accusation(&Accusation::decode(body)?, via, from))
            }
            kind::VERDICT => Some(self.swim().on_verdict(&Accusation::decode(body)?, via, from)),
            kind::REFUTATION => Some(self.swim().on_refutation(Refutation::decode(body)?, via)),
            kind::ENTRY => Entry::decode(body, &key, now)?
                .map(|entry| self.replica().apply_entry(entry, via, false).into()),
            kind::ENTRY_DELTA => EntryDelta::decode(body, &key)?
                .map(|delta| self.replica().apply_delta(delta, via, from).into()),
            kind::EVENT => StoredEvent::decode(body, &key, now.mono)?
                .map(|event| self.replica().apply_event(event, via).into()),
            kind::EVENT_PART => {
                self.replica().apply_event_part(&EventPart::decode(body)?, via)?.map(Handled::from)
            }
            kind::ADVERT => {
                let (advert, bytes) = Advert::decode_with_size(body)?;
                self.replica().advertised(&advert, bytes, via, from);
                Some(Handled::Fresh)
            }
            _ => {
                self.env.stats.frame_unknown += 1;
                Some(Handled::Fresh)
            }
        };
        self.env.stats.entry_checksum += u64::from(handled.is_none());
        self.deliver_notices();
        Ok(handled.unwrap_or(Handled::Ignored))
    }
}

fn handled_as(forwarding: Forwarding) -> Handled {
    match forwarding {
        Forwarding::Due => Handled::Fresh,
        Forwarding::Done => Handled::Duplicate,
        Forwarding::Declined => Handled::Ignored,
    }
}

/// Whether the answer to a frame can be larger than the frame. A datagram has one such frame at
/// most, so that no packet causes many times its own size.
fn can_amplify(frame: u8) -> bool {
    use kind::{ASK, EVENT_CHECK, GC_REQUEST, PING, PING_REQ, PULL, ROLL_CALL, SHORT_PING};
    matches!(
        frame,
        PING | SHORT_PING | PING_REQ | PULL | ASK | GC_REQUEST | ROLL_CALL | EVENT_CHECK
    )
}

/// Whether this node would send something in return that can be larger than the frame or goes to a
/// third address. Only members get that, and only at the address in their record, because a sender
/// can forge the source address of a datagram.
fn needs_member(frame: u8) -> bool {
    !matches!(frame, kind::PING | kind::SHORT_PING) && can_amplify(frame)
        || matches!(frame, kind::AGGREGATE | kind::ADVERT)
}

/// Whether a frame can bring in members or data. From an unknown sender it is dropped: it may be
/// meant for a member of another cluster that had this address before.
fn adds_state(frame: u8) -> bool {
    use kind::{ENTRY, ENTRY_DELTA, EVENT, EVENT_PART, MEMBER, SIGNED_CHANGE, SIGNED_ROOT};
    matches!(frame, MEMBER | ENTRY | ENTRY_DELTA | EVENT | EVENT_PART | SIGNED_ROOT | SIGNED_CHANGE)
}
