//! The protocol state machine of one node. It routes each input to the component that owns it and
//! collects output and timers.
//!
//! | component | owns |
//! |---|---|
//! | `gossip` | the queue of updates, gossip rounds, the choice of peers, rate limits |
//! | `swim` | the member table, probes, suspicions, failure verdicts |
//! | `replica` | replicated keys and user events: writes, the disk, sync, garbage collection |
//!
//! A component runs through a context (`GossipCx`, `SwimCx`, `ReplicaCx`) that borrows the parts of
//! the other components that it needs. It reports everything that another component must do as a
//! notice, and `components` delivers the notices.
//!
//! | file | what the router itself does |
//! |---|---|
//! | `env` | shared state: settings, identity, counters, the disk journal, pending requests |
//! | `commands` | dispatches user commands |
//! | `packets` | dispatches the frames of datagrams |
//! | `probes` | passes pings and acks to `swim`, and their fingerprints to `replica` |
//! | `requests`, `serving` | sends requests over streams; answers those of peers |
//! | `lifecycle` | joins and leaves a cluster |
//! | `settings` | applies new settings at run time |
//! | `aggregates`, `receipts` | computes values over all members; proves which members applied a write |
//! | `view` | read-only access for the library, HTTP and tests |

mod aggregates;
#[cfg(test)]
mod alone;
mod commands;
mod components;
mod env;
mod gossip;
mod lifecycle;
mod packets;
mod probes;
mod receipts;
pub mod renewal;
mod replica;
mod requests;
mod serving;
mod settings;
mod swim;
mod view;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::base::clocks::Hlc;
use crate::base::hash::HashKey;
use crate::base::id::NodeId;
use crate::base::time::{Now, Time};
use crate::config::{Config, Zones};
use crate::dissemination::trail::Provenance;
use crate::io::{Alarm, CommandError, CommandId, Event, Input, Outbox, Output, Reply, Stats};
use crate::limits::LIVE_CHANGES_MAX;
use crate::membership::facts::{FactStore, Facts};
use crate::membership::known::Known;
use crate::membership::record::{Precedence, Standing, record_checksum};
use crate::state::disk::{self, Reserved};
use crate::state::store::Store;
use aggregates::Aggregates;
use env::Env;
use gossip::Gossip;
use lifecycle::leaving::Leaving;
use receipts::Receipts;
use replica::Replica;
use swim::Swim;

pub use gossip::pace::PaceStatus;
pub use view::{Contact, EntryView, Evidence, FlagView, SuspicionLevel, Usage, View};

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

/// State recovered at the start: the pairs of all [`Persist`](crate::io::Output::Persist)
/// transactions and, in simulations, members that are known from the beginning.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    pub pairs: Vec<(Vec<u8>, Vec<u8>)>,
    /// Live members at incarnation 1. All nodes of a simulation share this table.
    pub members: Option<Arc<Known>>,
}

/// Numbers are reserved on disk in blocks of this size, so that a refutation or an event need not
/// wait for the disk.
const RESERVED_BLOCK: u64 = 1024;
/// Incarnations reserved at a start. The block is small because a process in a restart loop uses up
/// one block per start, and peers reject an incarnation that jumps too far.
const RESERVED_AT_START: u64 = 16;

/// One node of the cluster. The table in the module documentation lists the file for each task.
pub struct Node {
    env: Env,
    gossip: Gossip,
    swim: Swim,
    replica: Replica,
    aggregates: Aggregates,
    receipts: Receipts,
    housekeeping: Time,
    deadline: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The node sends nothing until its incarnations and event numbers are reserved on disk.
    Starting,
    Running,
    Leaving(Leaving),
    Left,
}

#[derive(Clone, Debug)]
struct Seed {
    addr: SocketAddr,
    /// The node that last answered at this address.
    id: Option<NodeId>,
}

#[derive(Debug, Default)]
struct RetiredIds {
    incarnations: BTreeMap<NodeId, u64>,
    order: VecDeque<NodeId>,
}

/// The next seed to contact, and the number of probe periods until then.
#[derive(Debug)]
struct SeedTurn {
    next: usize,
    countdown: u32,
}

impl Node {
    /// Creates a node. `config` must have passed [`Config::check`]. Fails if the name or the tags
    /// exceed their limits.
    pub fn new(
        config: Config,
        identity: Identity,
        seed: [u8; 32],
        recovered: Snapshot,
        facts: FactStore,
        now: Now,
    ) -> Result<Node, CommandError> {
        let key = HashKey::for_cluster(&config.cluster);
        let mut store = Store::with_limits(key, config.durable, config.limits);
        let disk = disk::recover(&recovered.pairs, &mut store, &key, now);
        let (own, precedence) = own_record(&key, &config.zones, &identity, disk.reserved, now)?;
        let env = Env::new(config, key, &identity, &disk, now);
        let config = &env.config;
        let mut swim = Swim::new(config, identity.id, &seed, (facts, own, precedence), now.mono);
        swim.unmet = swim::roster::Unmet::new(&disk.members, now.mono);
        let node = Node {
            gossip: Gossip::new(config, &seed, now.mono),
            swim,
            replica: Replica::new(config, env.writer, &seed, store, &disk, now),
            aggregates: Aggregates::new(&seed),
            receipts: Receipts::new(&seed),
            housekeeping: now.mono + housekeeping_interval(config),
            deadline: Time::NEVER,
            env,
        };
        Ok(node.restore_members(disk.members, recovered.members.as_deref(), now.mono))
    }

    /// Rejoins the members found on disk. Members given by a simulation are live at once.
    fn restore_members(mut self, rejoin: Vec<Facts>, live: Option<&Known>, now: Time) -> Node {
        self.replica().recover_flags();
        self.replica().read_modes();
        let others: Vec<(NodeId, SocketAddr)> =
            rejoin.iter().filter(|f| f.id != self.env.id).map(|f| (f.id, f.addr)).collect();
        if !others.is_empty() {
            // If the disk was rolled back, these members may know writes of ours that it lacks.
            // Sync with them before this node writes again.
            let addrs: Vec<SocketAddr> = others.iter().map(|&(_, addr)| addr).collect();
            self.swim.joins.remember(others.into_iter().map(|(id, _)| id), now);
            self.search(&addrs, true);
        }
        if let Some(known) = live {
            self.swim.table.insert_known(known.members(), now, &mut self.swim.rng_probe);
        }
        self
    }

    /// Handles one input and appends all output to `out`. Call it with [`Input::Tick`] once after
    /// `new`.
    pub fn handle(&mut self, now: Now, input: Input<'_>, out: &mut Outbox) {
        self.env.now = now;
        std::mem::swap(&mut self.env.out, out);
        self.detect_pause();
        self.replica.clock.read(now.wall_ms);
        self.gossip.pace.budget.refill(now.mono);
        self.gossip.provenance = Provenance::NONE;
        if matches!(input, Input::Command { .. } | Input::Persisted { .. }) {
            self.gossip.provenance = Provenance::here(now.mono);
        }
        match input {
            Input::Persisted { upto } => {
                self.replica().persisted(upto);
                self.receipts_persisted(upto);
            }
            Input::PersistFailed { seq } => self.replica().persist_failed(seq),
            Input::Tick => {}
            _ if self.env.phase == Phase::Starting => self.handle_while_starting(input),
            Input::Datagram { from, sender, bytes } => self.on_datagram(from, sender, bytes),
            Input::Request { from, sender, id, bytes } => {
                self.on_request(from, sender, id, bytes);
            }
            Input::Response { id, result } => self.on_response(id, result),
            Input::Unreachable { to } => self.on_unreachable(to),
            Input::Command { id, command } => self.on_command(id, command),
        }
        self.deliver_notices();
        self.gossip.provenance = Provenance::here(now.mono);
        if self.has_work() {
            self.run_timers();
            self.deadline = self.compute_deadline();
        }
        self.replica().flush_disk();
        if self.replica.store.live_changes().len() >= LIVE_CHANGES_MAX {
            self.replica().update_live_set();
        }
        self.swim.members_mismatch.update(self.swim.table.fingerprint().low(), now.mono);
        self.replica.state_mismatch.update(self.replica.fingerprint(), now.mono);
        std::mem::swap(&mut self.env.out, out);
    }

    /// Whether a timer is due or a component may have to react to a change of the state. Updates
    /// the deadline on the way. Most packets leave nothing to do.
    fn has_work(&mut self) -> bool {
        let now = self.env.now.mono;
        if self.deadline <= now || self.env.phase != Phase::Running {
            return true;
        }
        self.deadline = self.compute_deadline();
        self.deadline <= now
            || self.swim.joins.name_conflict.is_some()
            || !self.receipts.is_idle()
            || self.replica.follows_state(&self.env.config, now)
    }

    /// The time of the next timer. Call `handle` with [`Input::Tick`] then.
    pub fn next_deadline(&self) -> Time {
        self.deadline
    }

    pub fn stats(&self) -> &Stats {
        &self.env.stats
    }

    pub fn view(&self) -> View<'_> {
        View { node: self }
    }

    /// Detects that the process itself was paused (stopped, swapped out, starved of CPU). Probes
    /// and suspicions that ran out meanwhile prove nothing about the other members, so they are
    /// voided or extended.
    fn detect_pause(&mut self) {
        let now = self.env.now.mono;
        let late = now.since(self.deadline);
        if self.deadline == Time::NEVER || late < self.env.config.probe_timeout {
            return;
        }
        self.env.stats.pauses += 1;
        self.env.stats.probes_voided += self.swim.probes.void() as u64;
        self.swim.health.on_suspected();
        self.swim.suspicions.hold_until(now + self.env.config.probe_period * 2);
        if let Phase::Leaving(leaving) = &mut self.env.phase {
            leaving.paused(late);
        }
        self.swim.heartbeats.counters.listen_from(now);
        if late > self.env.config.probe_period {
            self.env.out.items.push(Output::Event(Event::Alarm(Alarm::Paused { lasted: late })));
        }
    }

    fn run_timers(&mut self) {
        let now = self.env.now.mono;
        match self.env.phase {
            Phase::Starting => return self.replica().retry_disk(),
            Phase::Left => return self.replica().cancel_readers(),
            Phase::Leaving(leaving) if leaving.next_deadline() <= now => {
                self.run_leaving(leaving);
            }
            _ => {}
        }
        if self.swim.next_deadline() <= now {
            self.swim().run_timers();
            self.deliver_notices();
        }
        self.run_joins();
        self.run_arrival();
        // These timers are rarely due. The other calls also follow changes of the state.
        let due = self.replica.next_deadline().min(self.swim.next_comparison) <= now;
        if due {
            self.replica().run_sync_timers();
        }
        self.run_receipts();
        let mut replica = self.replica();
        if due {
            replica.run_flags();
            replica.expire_entries();
        }
        replica.run_policies();
        replica.run_readers();
        if due {
            replica.run_pulls();
            replica.run_branches();
        }
        self.run_aggregates();
        let mut replica = self.replica();
        replica.run_scrub();
        replica.run_garbage_collection();
        if due {
            replica.retry_disk();
        }
        if self.housekeeping <= now {
            self.housekeeping = now + housekeeping_interval(&self.env.config);
            self.replica.events.expire(now);
            self.swim().remove_departed();
            self.replica().find_departed_writers();
            if self.swim.synced {
                self.swim().list_unmet();
            }
            self.remove_unmet();
            self.swim().run_flaps();
            self.deliver_notices();
        }
        if self.gossip.rounds.is_due(now) {
            self.run_gossip_round();
        }
    }

    fn compute_deadline(&self) -> Time {
        match self.env.phase {
            Phase::Starting => self.replica.writes.retry_at,
            Phase::Left => Time::NEVER,
            Phase::Running | Phase::Leaving(_) => {
                let leaving = match self.env.phase {
                    Phase::Leaving(leaving) => leaving.next_deadline(),
                    _ => Time::NEVER,
                };
                (self.swim.next_deadline())
                    .min(self.swim.next_comparison)
                    .min(self.swim.joins.next_deadline())
                    .min(self.replica.next_deadline())
                    .min(self.replica.readers.next_deadline())
                    .min(self.replica.gc.next_deadline())
                    .min(self.gossip.rounds.next_deadline())
                    .min(self.receipts.next_deadline())
                    .min(self.aggregates.next_deadline())
                    .min(leaving)
                    .min(self.housekeeping)
            }
        }
    }

    /// The state in memory, encoded as a data directory would hold it, but without the reserved
    /// numbers. A node without a directory continues from it under a new identity.
    pub fn encoded_state(&self, now: Now) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut changes = Vec::new();
        let entries = self.replica.store.since(0).map(|kept| &kept.entry);
        changes.extend(entries.map(|entry| disk::entry_change(entry, &self.env.key, now)));
        replica::durability::put_vectors(&self.replica, &self.swim, &mut changes);
        changes.into_iter().filter_map(|(at, value)| Some((at, value?))).collect()
    }

    /// Flips a bit of a value in memory, to test that scrubbing finds it. Returns false if the key
    /// does not exist.
    #[doc(hidden)]
    pub fn flip_bit(&mut self, keyspace: &str, key: &[u8]) -> bool {
        self.replica.store.slot(keyspace, key).is_some_and(|slot| self.replica.store.flip_bit(slot))
    }
}

fn own_record(
    key: &HashKey,
    zones: &Zones,
    identity: &Identity,
    reserved: Option<Reserved>,
    now: Now,
) -> Result<(Facts, Precedence), CommandError> {
    let incarnation = reserved.unwrap_or_default().incarnation + 1;
    swim::members::check_tags(&identity.tags, zones)?;
    let tags = identity.tags.iter().map(|(k, v)| (k.as_str().into(), v.as_str().into())).collect();
    let accepted = Hlc::new(now.wall_ms, 0);
    let Identity { id, ref name, addr, boot, replaces, .. } = *identity;
    let facts = swim::members::own_facts(id, name, addr, boot, accepted, replaces, &tags)?;
    let sum = record_checksum(key, incarnation, &facts.bytes);
    Ok((facts, Precedence::new(incarnation, Standing::Alive, sum)))
}

fn housekeeping_interval(config: &Config) -> Duration {
    let fastest = config.member_retention.min(config.event_window) / 10;
    fastest.clamp(Duration::from_millis(100), Duration::from_secs(30))
}

/// The id of commands that the node gives itself. Nobody waits for a reply to them.
const INTERNAL: CommandId = CommandId(u64::MAX);

fn reply(out: &mut Outbox, command: CommandId, result: Result<Reply, CommandError>) {
    if command == INTERNAL {
        return;
    }
    out.items.push(Output::Reply { command, result });
}
