//! Sends the events of this node, and lets them wait while members are too far behind for a repair.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::digest::Vectors;
use crate::base::clocks::Hlc;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::convergence::receipt::{REQUEST_INTERVAL, REQUESTS_PER_INTERVAL};
use crate::dissemination::audience::{Audience, AudienceMember, AudienceTerms, DueCheck};
use crate::dissemination::events::StoredEvent;
use crate::dissemination::queue::Topic;
use crate::io::{CommandError, CommandId, Reply};
use crate::limits::{
    EMITS_WAITING_BYTES_MAX, EVENT_NAME_BYTES_MAX, EVENT_ORIGINS_MAX, EVENT_PAYLOAD_BYTES_MAX,
    REQUESTS_MAX,
};
use crate::membership::record::Standing;
use crate::membership::table::Slot;
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::env::{BytesFor, Source};
use crate::node::replica::ReplicaCx;
use crate::node::replica::answering::upto;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_varint};
use crate::wire::frame::{Frames, kind, put_frame};

#[derive(Debug, Default)]
pub(super) struct Emitter {
    pub(super) audience: Audience,
    waiting: VecDeque<WaitingEvent>,
    pub(super) waiting_bytes: usize,
    review_at: Option<Time>,
}

/// An event that is not accepted yet.
#[derive(Debug)]
struct WaitingEvent {
    command: CommandId,
    name: String,
    payload: Vec<u8>,
}

impl Emitter {
    #[inline]
    pub(super) fn next_deadline(&self) -> Time {
        self.review_at.unwrap_or(Time::NEVER)
    }

    fn is_busy(&self) -> bool {
        self.audience.needs_review() || !self.waiting.is_empty()
    }
}

impl WaitingEvent {
    fn bytes(&self) -> usize {
        self.name.len() + self.payload.len()
    }
}

impl ReplicaCx<'_> {
    pub(crate) fn emit(&mut self, command: CommandId, name: String, payload: Vec<u8>) {
        let event = WaitingEvent { command, name, payload };
        if let Err(error) = self.check_event(&event).and_then(|()| self.check_event_queue(&event)) {
            return self.env.reply(command, Err(error));
        }

        if self.replica.emitter.waiting.is_empty() && self.is_turn_of(&event) {
            self.send_event(event);
        } else {
            self.env.stats.events_delayed += 1;
            self.replica.emitter.waiting_bytes += event.bytes();
            self.replica.emitter.waiting.push_back(event);
        }

        if self.replica.emitter.is_busy() {
            self.replica.emitter.review_at.get_or_insert(self.env.now.mono);
        }
    }

    /// Refuses the waiting events, because this node leaves.
    pub(crate) fn cancel_emits(&mut self) {
        self.replica.emitter.waiting_bytes = 0;
        for event in std::mem::take(&mut self.replica.emitter.waiting) {
            self.env.reply(event.command, Err(CommandError::Left));
        }
    }

    /// Tells a member which of its events this node has delivered last.
    pub(crate) fn on_event_check(
        &mut self,
        body: &[u8],
        sender: NodeId,
        from: SocketAddr,
    ) -> Decoded<()> {
        let last_sent = Reader::new(body).seq("event seq")?;

        // A join can take minutes, and the events before its end are not promised to this node.
        let head = if self.swim.is_synced() { self.replica.events.head(sender) } else { last_sent };
        self.send_event_number(kind::EVENT_HEAD, head, from);
        Ok(())
    }

    pub(crate) fn on_event_head(&mut self, body: &[u8], sender: NodeId) -> Decoded<()> {
        let head = Reader::new(body).seq("event seq")?;
        self.replica.emitter.audience.on_confirmed(sender, head, self.env.now.mono);
        Ok(())
    }

    /// Handles the answer to a check over a stream.
    pub(crate) fn on_event_vectors(&mut self, body: &[u8], peer: NodeId) -> Decoded<()> {
        let Some((kind::VECTOR, body)) = Frames::new(body).next().transpose()? else {
            return Err(DecodeError::Truncated("vector"));
        };

        let head = upto(&Vectors::decode(body)?.events, self.env.id);
        self.replica.emitter.audience.on_confirmed(peer, head, self.env.now.mono);
        Ok(())
    }

    pub(super) fn run_emitter(&mut self) {
        let now = self.env.now.mono;
        let Some(due) = self.replica.emitter.review_at.take_if(|due| *due <= now) else { return };
        if now.since(due) > PATIENCE_MIN / 4 {
            self.replica.emitter.audience.on_pause(now.since(due), now);
        }

        self.review_audience();
        while self.replica.emitter.waiting.front().is_some_and(|event| self.is_turn_of(event)) {
            let event = self.replica.emitter.waiting.pop_front().expect("it has a first one");
            self.replica.emitter.waiting_bytes -= event.bytes();

            // The disk may have failed meanwhile.
            match self.check_event(&event) {
                Ok(()) => self.send_event(event),
                Err(error) => self.env.reply(event.command, Err(error)),
            }
        }

        let emitter = &mut self.replica.emitter;
        if emitter.is_busy() {
            emitter.review_at = Some(now + REQUEST_INTERVAL);
        } else {
            emitter.waiting.shrink_to_fit();
        }
    }

    fn check_event(&self, event: &WaitingEvent) -> Result<(), CommandError> {
        let limit = |what, bytes, max| {
            if bytes > max { Err(CommandError::EventLength { what, bytes, max }) } else { Ok(()) }
        };
        limit("name", event.name.len(), EVENT_NAME_BYTES_MAX)?;
        limit("payload", event.payload.len(), EVENT_PAYLOAD_BYTES_MAX)?;

        if self.replica.events.is_full_for(self.env.id) {
            return Err(CommandError::Full { what: "senders of events", max: EVENT_ORIGINS_MAX });
        }
        if !self.has_event_number() && self.replica.has_disk_failed() {
            return Err(CommandError::DiskFailed);
        }
        Ok(())
    }

    fn check_event_queue(&mut self, event: &WaitingEvent) -> Result<(), CommandError> {
        let waiting = self.replica.emitter.waiting.len();
        let bytes = self.replica.emitter.waiting_bytes + event.bytes();

        let room = if waiting > self.env.config.queue_max / 2 || bytes > EMITS_WAITING_BYTES_MAX {
            Err(CommandError::Overloaded { waiting, retry_after: PATIENCE_MIN })
        } else {
            self.check_backlog(Topic::Event)
        };
        room.inspect_err(|_| self.env.stats.overloaded += 1)
    }

    fn has_event_number(&self) -> bool {
        !self.env.config.durable || self.replica.writes.next_event <= self.env.journal.durable.event
    }

    fn share_of(&self, event: &WaitingEvent) -> usize {
        Audience::share(event.bytes(), self.env.config.events_per_origin)
    }

    /// Whether the event has to wait neither for members nor for a working disk.
    fn is_turn_of(&self, event: &WaitingEvent) -> bool {
        self.replica.emitter.audience.has_room(self.share_of(event))
            && (self.has_event_number() || self.replica.has_disk_failed())
    }

    fn send_event(&mut self, event: WaitingEvent) {
        assert!(self.has_event_number(), "a restart must not use the number again");
        let now = self.env.now;
        let seq = self.replica.writes.next_event;
        let share = self.share_of(&event);
        let stored = StoredEvent {
            origin: self.env.id,
            seq,
            // After a restart this is the last event of the earlier process, as far as other
            // members know it.
            previous: self.replica.writes.last_event.max(self.replica.events.head(self.env.id)),
            timestamp: self.replica.clock.timestamp(now.wall_ms, Hlc(0)),
            from: self.swim.me().name.clone(),
            name: event.name.into(),
            payload: event.payload.into(),
            born: now.mono,
        };

        self.replica.writes.next_event += 1;
        self.replica.writes.last_event = seq;
        self.replica.emitter.audience.on_sent(seq, share);
        self.env.stats.events_sent += 1;

        self.apply_event(stored, Source::Own);
        self.env.reserve_events(self.replica.writes.next_event);
        self.env.reply(event.command, Ok(Reply::Sent { seq }));
    }

    fn review_audience(&mut self) {
        let now = self.env.now.mono;
        let swim = self.swim;
        let table = swim.table();
        let terms = self.audience_terms();

        let stays = |&slot: &Slot| table.standing(slot) != Standing::Leaving;
        let members = table.live().iter().copied().filter(stays).map(|slot| AudienceMember {
            id: table.id(slot),
            last_heard: table.last_heard(slot),
            round_trip: 2 * swim.one_way_delay(table.id(slot)),
        });
        let review = self.replica.emitter.audience.review(members, terms, now);
        self.env.stats.event_stragglers += review.newly_passed_over;

        for check in review.checks.into_iter().take(REQUESTS_PER_INTERVAL) {
            self.check_member(check, terms.patience);
            self.replica.emitter.audience.on_checked(check.member, now);
        }
    }

    fn audience_terms(&self) -> AudienceTerms {
        let config = &self.env.config;
        let live = self.swim.table().live();

        // No member is to blame for the time that it takes to ask all the others.
        let round = REQUEST_INTERVAL * (live.len() / REQUESTS_PER_INTERVAL) as u32;
        AudienceTerms {
            repair_after: self.swim.spread_time(config) + round,
            patience: PATIENCE_MIN.max(config.tick * PATIENCE_TICKS) + 3 * round,
        }
    }

    fn check_member(&mut self, check: DueCheck, timeout: Duration) {
        let slot = self.swim.table().find(check.member).expect("only live members are due");
        let addr = self.swim.table().addr(slot);

        self.send_event_number(kind::EVENT_CHECK, self.replica.writes.last_event, addr);
        if check.needs_repair {
            self.urge_sync(check.member, addr, timeout);
        }
    }

    /// Requests the member's version vectors. The request names an event that it lacks, so it syncs
    /// with this node at once, as with one that leaves.
    fn urge_sync(&mut self, member: NodeId, addr: SocketAddr, timeout: Duration) {
        let peer = Some(member);
        let is_check = |asked: &&PendingRequest| matches!(asked.ask, RequestKind::EventCheck);
        let mut open = self.env.asked.values().filter(is_check);
        if open.clone().count() >= STREAM_CHECKS_MAX || open.any(|asked| asked.peer == peer) {
            return;
        }

        let mut offered = Vectors::default();
        offered.events.push((self.env.id, self.replica.writes.last_event));
        self.replica.emitter.audience.on_urged(member, self.env.now.mono);

        let start = self.env.begin();
        offered.put_as(kind::VECTOR_REQUEST, &mut self.env.out.bytes);
        self.replica.put_epoch(&mut self.env.out.bytes);

        let asked = PendingRequest { ask: RequestKind::EventCheck, peer, addr };
        self.gossip().ask(start, asked, timeout);
    }

    fn send_event_number(&mut self, frame: u8, seq: u64, to: SocketAddr) {
        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, frame, |out| put_varint(out, seq));
        self.gossip().count_since(BytesFor::Receipts, start);
        self.gossip().send_bare(start, to);
    }
}

/// How long events wait for a single member. A repair fits this time twice.
const PATIENCE_MIN: Duration = Duration::from_secs(2);
const PATIENCE_TICKS: u32 = 10;
/// The other requests are left to probes and syncs.
const STREAM_CHECKS_MAX: usize = REQUESTS_MAX / 4;
