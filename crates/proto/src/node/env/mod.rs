//! What all components share: settings, identity, counters, the disk journal, pending requests. It
//! names no component.

pub(crate) mod guard;
pub(crate) mod journal;
pub(crate) mod requests;
mod slow_responses;
mod source;
pub(crate) mod status_tags;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::base::hash::HashKey;
use crate::base::id::NodeId;
use crate::base::rng::Rng;
use crate::base::time::{Now, Time};
use crate::base::writer;
use crate::config::Config;
use crate::io::{Alarm, CommandError, CommandId, Event, Outbox, Output, Reply, RequestId, Stats};
use crate::signed::fingerprint::SignedFingerprint;
use crate::state::disk;
use crate::wire::packet;
use guard::Guard;
use journal::Journal;
use requests::PendingRequest;
use slow_responses::SlowResponses;

pub(crate) use source::{Handled, Source};

/// The identity of this process.
#[derive(Clone, Debug)]
pub struct Identity {
    pub id: NodeId,
    pub name: String,
    /// The address that other nodes use to reach this one.
    pub addr: SocketAddr,
    pub tags: Vec<(String, String)>,
    /// A random number drawn at every start.
    pub boot: u64,
    /// An older identity that this one replaces, because it was copied or retired.
    pub replaces: Option<NodeId>,
    /// The identity was created by this process, so it can serve as the writer id. Otherwise the
    /// writer id depends on `boot`.
    pub fresh: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The node sends nothing until its incarnations and event numbers are reserved on disk.
    Starting,
    Running,
    Leaving,
    Left,
}

/// What bytes are used for. Each purpose has its own counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BytesFor {
    Probe,
    Repeat,
    Heartbeats,
    Gossip,
    Tree,
    Join,
    Receipts,
    Aggregates,
    Digest,
    Sketch,
    Delta,
    Pull,
}

/// The current size and the limit of a data structure that can grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    pub what: &'static str,
    pub count: usize,
    pub max: usize,
}

impl Usage {
    pub(crate) fn of(what: &'static str, count: usize, max: usize) -> Usage {
        Usage { what, count, max }
    }
}

/// The id of commands that the node gives itself. Nobody waits for a reply to them.
pub(crate) const INTERNAL: CommandId = CommandId(u64::MAX);

/// State that all components share.
pub(crate) struct Env {
    /// The settings in use. They differ from `requested` where gossip adapts to a target.
    pub config: Config,
    pub requested: Box<Config>,
    pub key: HashKey,
    pub id: NodeId,
    /// The id under which this process numbers its writes. No other process has it.
    pub writer: NodeId,
    pub boot: u64,
    /// Only for operators: no decision of the protocol reads them.
    pub stats: Stats,
    pub phase: Phase,
    /// When an alarm of each kind may be raised again. The limit is one per probe period.
    alarms: [Time; Alarm::KINDS],
    pub asked: BTreeMap<RequestId, PendingRequest>,
    pub slow_responses: SlowResponses,
    /// The bytes of the responses that have ended, as the progress of a join.
    pub response_bytes: u64,
    pub next_request: u64,
    /// Whether some clients may not read all keys.
    pub has_acls: bool,
    /// When the input that is being handled arrived.
    pub now: Now,
    /// What handling it produces. This is the caller's outbox, lent for the duration of one call.
    pub out: Outbox,
    pub journal: Journal,
    /// Spreads the timers that new settings change.
    pub timer_rng: Rng,
    /// `None` if signatures are off.
    pub guard: Option<Box<Guard>>,
    /// The fingerprint of the members' keys, for pings.
    pub keys_fingerprint: SignedFingerprint,
}

impl Env {
    pub(crate) fn new(
        config: Config,
        key: HashKey,
        identity: &Identity,
        seed: &[u8; 32],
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
            slow_responses: SlowResponses::default(),
            response_bytes: 0,
            next_request: 0,
            has_acls: false,
            now,
            out: Outbox::default(),
            timer_rng: Rng::fork(seed, "pace"),
            guard: None,
            keys_fingerprint: SignedFingerprint::default(),
            journal: Journal::new(recovered),
            requested: Box::new(config.clone()),
            config,
        }
    }

    /// Starts a packet in the outbox and returns its offset.
    pub(crate) fn begin(&mut self) -> usize {
        packet::begin(&mut self.out.bytes, &self.key, self.id)
    }

    pub(crate) fn alarm(&mut self, alarm: Alarm) {
        let now = self.now.mono;
        let after = &mut self.alarms[alarm.kind()];
        if *after <= now {
            *after = now + self.config.probe_period;
            self.out.items.push(Output::Event(Event::Alarm(alarm)));
        }
    }

    /// Moves a timer forward to a random time within its new interval, because all nodes may
    /// receive new settings at once.
    pub(crate) fn shorten(&mut self, timer: &mut Time, interval: Duration) {
        if *timer != Time::NEVER {
            *timer = (*timer).min(self.now.mono + interval.mul_f64(self.timer_rng.unit()));
        }
    }

    pub(crate) fn reply(&mut self, command: CommandId, result: Result<Reply, CommandError>) {
        if command != INTERNAL {
            self.out.items.push(Output::Reply { command, result });
        }
    }
}
