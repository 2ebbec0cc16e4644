//! The rules that every run must keep. Each file contains one rule, and a test that breaks it on
//! purpose.
//!
//! | rule | file | checked |
//! |---|---|---|
//! | 1 equal inputs lead to equal states (merge laws: see the tests of `proto`) | `equal` | in a quiet world |
//! | 2 no acknowledged write is lost | `acknowledged` | in a quiet world |
//! | 3 deleted keys and departed members do not come back | `resurrection` | at every event |
//! | 4 version vectors never cover a write that was not applied | `vector` | at any moment |
//! | 5 a failure verdict has enough accusers | `verdict` | at every event |
//! | 6 all nodes converge within the bound after the last fault | `convergence` | at the end of a run |
//! | 7 sequence numbers and incarnations never go back | `sequence` | at every event and start |
//! | 8 limits hold and probes continue (a panic ends the run) | `bounds` | at any moment; without faults |
//! | 9 the same seed gives the same trace | `repeat` | in a second run |
//! | 10 foreign and forged packets are rejected | `foreign` | at every event; with forged packets |
//! | 11 every setting changes behaviour | `tests/settings.rs` | in its own tests |
//! | 12 no node declares a member failed that it can reach | `reach` | at every event |
//! | 13 a node that reports ready has the state of the cluster | `ready` | after every join |
//! | 14 an idle cluster sends only probes | `idle` | a minute after the last fault |
//! | 15 tombstones are garbage-collected | `garbage` | an hour after the last delete |
//! | 16 a process keeps its name and becomes a member | `swarm/processes.rs` | in random scenarios |
//! | 17 nodes accept the packets of other nodes, and their own stored records | `accepted` | at any moment |
//! | 18 no node ignores a probe or a request of a live member | `silence` | at every packet |
//! | 19 writes survive with any copy, and increments count once | `ledger` | at the end of a run |
//! | 20 a delete wins against an earlier write of a failed member | `revoked` | at the end of a run |
//! | 21 deletes are accepted, and restarts exhaust no value | `refusal` | at every reply |
//!
//! [`consistency`] checks the guarantees for clients. `attempts` is the history of their writes, by
//! which the rules judge what nodes report.
//!
//! [`Checker`] sees every event and collects violations. The other checks are functions over a
//! world.

use std::collections::BTreeSet;

use tidings_proto::base::clocks::Dot;
use tidings_proto::io::Event;
use tidings_proto::state::store::Store;
use tidings_proto::{NodeId, Time, View};

use crate::observe::Observed;
use crate::world::World;

mod accepted;
mod acknowledged;
mod attempts;
mod bounds;
pub mod consistency;
mod convergence;
mod equal;
#[cfg(test)]
mod faulty_events;
mod foreign;
mod garbage;
mod idle;
mod ledger;
mod reach;
mod ready;
mod refusal;
mod repeat;
mod resurrection;
mod revoked;
mod sequence;
mod silence;
mod vector;
mod verdict;

pub use accepted::{packets_are_accepted, records_are_accepted};
pub use bounds::{ProbeLoop, within_limits};
pub use convergence::{ConvergenceTime, converges};
pub use equal::equal_states;
pub use foreign::changes_nothing;
pub use garbage::deletes_are_collected;
pub use idle::becomes_idle;
pub(crate) use ledger::Ledger;
pub(crate) use reach::Reachability;
pub(crate) use ready::Joining;
pub use repeat::same_trace;
pub(crate) use revoked::Grants;
pub(crate) use silence::IncomingPacket;
pub use vector::vectors_hold;

/// The rules that are checked at every event.
pub struct Checker {
    enabled: bool,
    violations: Vec<String>,
    pub(crate) attempts: attempts::Attempts,
    resurrection: resurrection::Resurrection,
    sequence: sequence::Sequence,
    verdicts: verdict::Verdicts,
    acknowledged: acknowledged::Holders,
    identities: foreign::Identities,
    /// Identities whose data directory was copied. A process may start from the copy with old
    /// numbers.
    copied: BTreeSet<NodeId>,
}

/// The limit on stored violations. A broken run tends to repeat itself.
const VIOLATIONS_MAX: usize = 20;

impl Checker {
    pub(crate) fn new(enabled: bool) -> Checker {
        Checker {
            enabled,
            violations: Vec::new(),
            attempts: attempts::Attempts::default(),
            resurrection: resurrection::Resurrection::default(),
            sequence: sequence::Sequence::default(),
            verdicts: verdict::Verdicts::default(),
            acknowledged: acknowledged::Holders::default(),
            identities: foreign::Identities::default(),
            copied: BTreeSet::new(),
        }
    }

    pub(crate) fn violations(&self) -> &[String] {
        &self.violations
    }

    pub(crate) fn event(
        &mut self,
        host: usize,
        life: u64,
        at: Time,
        mono: Time,
        event: &Event,
        view: &View<'_>,
    ) {
        if let Event::Key { keyspace, key, dot, .. } = event {
            let claimed = view.generation(keyspace, key, *dot).unwrap_or(0);
            self.resurrection.follow_generation(host, life, event, claimed, &self.attempts);
        }
        let found = self.resurrection.event(host, life, event);
        self.note(at, host, found);
        let found = self.sequence.event(host, life, event);
        self.note(at, host, found);
        let found = self.verdicts.event(host, life, at, mono, event, view);
        self.note(at, host, found);
        let found = self.identities.event(event, &view.config().cluster);
        self.note(at, host, found);
        self.acknowledged.event(host, event);
    }

    pub(crate) fn identity_started(&mut self, id: NodeId, cluster: &str) {
        self.identities.identity_started(id, cluster);
        self.identities.writer_started(id);
    }

    pub(crate) fn writer_started(&mut self, writer: NodeId) {
        self.identities.writer_started(writer);
    }

    /// The most writer ids that can have been in use, while this many processes run.
    pub(crate) fn writers_max(&self, running: usize) -> usize {
        self.identities.writers_max(running)
    }

    /// The number of identities that were ever started.
    pub(crate) fn identities_started(&self) -> usize {
        self.identities.count()
    }

    pub(crate) fn acknowledged(
        &mut self,
        host: usize,
        at: Time,
        durable: bool,
        dots: &[Dot],
        seen: &Observed,
    ) {
        if self.enabled {
            self.acknowledged.acknowledged(host, durable, dots, seen);
            let mut plain = dots.iter().filter(|dot| seen.written.contains_key(dot));
            self.note(at, host, plain.find_map(|&dot| self.identities.acknowledged(dot)));
        }
    }

    pub(crate) fn started(&mut self, host: usize, at: Time, view: &View<'_>) {
        if self.enabled && !self.copied.contains(&view.me().id) {
            let found = self.sequence.started(view);
            self.note(at, host, found);
        }
    }

    /// `disk` is the state that survived the crash, if the host has a disk.
    pub(crate) fn crashed(&mut self, host: usize, at: Time, disk: Option<&Store>, seen: &Observed) {
        let checked = disk.filter(|_| self.enabled);
        self.note(at, host, checked.and_then(|disk| vector::missing_on_disk(disk, seen)));
        self.acknowledged.crashed(host, disk);
    }

    /// `disk` is the state after the rollback.
    pub(crate) fn rolled_back(&mut self, host: usize, id: NodeId, disk: &Store) {
        self.acknowledged.rolled_back(host, disk);
        self.copied.insert(id);
    }

    pub(crate) fn destroyed(&mut self, host: usize) {
        self.acknowledged.destroyed(host);
    }

    fn note(&mut self, at: Time, host: usize, found: Option<String>) {
        if let Some(found) = found
            && self.violations.len() < VIOLATIONS_MAX
        {
            let time = crate::trace::seconds(at);
            self.violations.push(format!("{time} host {host}: {found}"));
        }
    }
}

impl World {
    /// Checks rule 2 in a quiet world: every running node has each acknowledged write that any host
    /// still holds, or a newer one.
    pub fn acknowledged_writes_hold(&self) -> Result<(), String> {
        self.checker.acknowledged.hold(self)
    }

    /// Whether some host still holds an acknowledged write.
    pub(crate) fn is_held(&self, dot: &Dot) -> bool {
        self.checker.acknowledged.is_held(dot)
    }

    /// Checks rule 2 when a member has left. `since` is when it began to leave.
    pub(crate) fn has_handed_over(&self, host: usize, since: Time) -> Result<(), String> {
        self.checker.acknowledged.handed_over(self, host, since)
    }

    /// Checks all rules that hold in a quiet world without faults.
    pub fn check_quiet(&self) -> Result<(), String> {
        self.check_running()?;
        equal_states(self)?;
        self.acknowledged_writes_hold()
    }

    /// Checks the rules that hold at any moment, during faults too.
    pub fn check_running(&self) -> Result<(), String> {
        if let Some(first) = self.violations().first() {
            return Err(first.clone());
        }
        vectors_hold(self)
    }
}
