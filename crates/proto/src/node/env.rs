//! State that all components share: settings, identity, counters, the disk journal, pending
//! requests.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use super::requests::{PendingRequest, RequestKind};
use super::{Identity, Phase, RESERVED_BLOCK};
use crate::base::clocks::Dot;
use crate::base::hash::HashKey;
use crate::base::id::NodeId;
use crate::base::time::{Now, Time};
use crate::base::writer;
use crate::config::Config;
use crate::io::{Alarm, Event, Outbox, Output, Persist, RequestId, Stats};
use crate::state::disk;
use crate::state::disk::Reserved;
use crate::state::unsaved::Unsaved;
use crate::wire::packet;

/// State that all components share.
pub(super) struct Env {
    pub config: Config,
    pub key: HashKey,
    pub id: NodeId,
    /// The id under which this process numbers its writes. No other process has it.
    pub writer: NodeId,
    pub boot: u64,
    pub stats: Stats,
    pub phase: Phase,
    /// When an alarm of each kind may be raised again. The limit is one per probe period.
    pub alarms: [Time; Alarm::KINDS],
    pub asked: BTreeMap<RequestId, PendingRequest>,
    pub next_request: u64,
    /// Live members that did not answer the last stream requests, and how many in a row.
    pub unanswered: BTreeMap<SocketAddr, u32>,
    /// When the input that is being handled arrived.
    pub now: Now,
    /// What handling it produces. This is the caller's outbox, lent for the duration of one call.
    pub out: Outbox,
    pub journal: Journal,
}

impl Env {
    pub(super) fn new(
        config: Config,
        key: HashKey,
        identity: &Identity,
        recovered: &disk::Recovered,
        now: Now,
    ) -> Env {
        Env {
            key,
            id: identity.id,
            writer: match identity.fresh {
                true => identity.id,
                false => writer::of_process(identity.id, identity.boot),
            },
            boot: identity.boot,
            stats: Stats::default(),
            phase: if config.durable { Phase::Starting } else { Phase::Running },
            alarms: [Time::ZERO; Alarm::KINDS],
            asked: BTreeMap::new(),
            next_request: 0,
            unanswered: BTreeMap::new(),
            now,
            out: Outbox::default(),
            journal: Journal::new(recovered),
            config,
        }
    }

    /// Starts a packet in the outbox and returns its offset.
    pub(super) fn begin(&mut self) -> usize {
        packet::begin(&mut self.out.bytes, &self.key, self.id)
    }

    pub(super) fn alarm(&mut self, alarm: Alarm) {
        let now = self.now.mono;
        let after = &mut self.alarms[alarm.kind()];
        if *after <= now {
            *after = now + self.config.probe_period;
            self.out.items.push(Output::Event(Event::Alarm(alarm)));
        }
    }

    pub(super) fn persist(&mut self, changes: Vec<disk::DiskChange>) -> u64 {
        self.journal.persist_seq += 1;
        let seq = self.journal.persist_seq;
        self.journal.unsaved.sent(seq, &changes);
        self.out.items.push(Output::Persist(Persist { seq, changes }));
        seq
    }

    /// Reserves more incarnations on disk before the current block is used up.
    pub(super) fn reserve(&mut self, incarnation: u64) {
        let asked = self.journal.asked;
        let incarnation = reserved_ahead(incarnation, asked.incarnation);
        self.reserve_numbers(Reserved { incarnation, ..asked });
    }

    /// How many incarnations after this one can be used without waiting for the disk.
    pub(super) fn incarnations_after(&self, incarnation: u64) -> u64 {
        match self.config.durable {
            true => self.journal.durable.incarnation.saturating_sub(incarnation),
            false => u64::MAX,
        }
    }

    pub(super) fn reserve_events(&mut self, next_event: u64) {
        let asked = self.journal.asked;
        let event = reserved_ahead(next_event, asked.event);
        self.reserve_numbers(Reserved { event, ..asked });
    }

    pub(super) fn reserve_numbers(&mut self, wanted: Reserved) {
        if !self.config.durable || wanted == self.journal.asked {
            return;
        }
        self.journal.asked = wanted;
        let seq = self.persist(vec![disk::reserved_change(wanted)]);
        self.journal.reservations.push_back((seq, wanted));
    }

    /// The large entries that are being fetched.
    pub(super) fn fetches(&self) -> impl Iterator<Item = Dot> {
        let dot = |asked: &PendingRequest| match asked.ask {
            RequestKind::Fetch { dot, .. } => Some(dot),
            _ => None,
        };
        self.asked.values().filter_map(dot)
    }

    /// Syncs with peers that this node started and that are still running.
    pub(super) fn syncs(&self) -> usize {
        self.asked.values().filter(|asked| asked.ask.is_sync()).count()
    }
}

/// What was sent to the disk, and how much of it is durable.
#[derive(Debug)]
pub(super) struct Journal {
    pub persist_seq: u64,
    /// All transactions up to this one are on disk.
    pub durable_upto: u64,
    /// Numbers below `durable` are reserved on disk. `asked` includes reservations that are still
    /// being written.
    pub durable: Reserved,
    pub asked: Reserved,
    pub reservations: VecDeque<(u64, Reserved)>,
    /// Changes of member records for the next transaction.
    pub member_changes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    pub unsaved: Unsaved,
    /// Whether the disk is marked as one that older releases must not open.
    pub is_extended: bool,
    /// The pairs that could not be read at the start.
    pub unreadable: usize,
}

impl Journal {
    fn new(recovered: &disk::Recovered) -> Journal {
        let reserved = recovered.reserved.unwrap_or_default();
        Journal {
            persist_seq: 0,
            durable_upto: 0,
            durable: reserved,
            asked: reserved,
            reservations: VecDeque::new(),
            member_changes: BTreeMap::new(),
            unsaved: Unsaved::default(),
            is_extended: recovered.is_extended,
            unreadable: recovered.unreadable,
        }
    }
}

/// Returns the new end of the reserved block: extended once less than a quarter of a block is left.
fn reserved_ahead(used: u64, reserved: u64) -> u64 {
    if used + RESERVED_BLOCK / 4 > reserved { used + RESERVED_BLOCK } else { reserved }
}
