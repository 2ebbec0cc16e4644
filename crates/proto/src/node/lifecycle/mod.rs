//! Starts the node, and joins and leaves a cluster.
//!
//! | file | what it does |
//! |---|---|
//! | `search/` | decides whom to ask after a start, without I/O |
//! | `searching` | carries out its steps, or starts a new cluster |
//! | `awaited_seeds` | says which seeds a node without state still waits for |
//! | `joining` | sends join requests, and handles the responses |
//! | `admitting` | decides how many members a joiner is sent |
//! | `calling_back` | tells nodes that wait for a cluster that this one is synced |
//! | `arriving` | learns of nodes that have joined at the same time |
//! | `leaving` | hands data over before the node leaves |
//! | `farewell` | announces the leave over streams, where gossip is not enough |

pub(crate) mod admitting;
mod arriving;
mod awaited_seeds;
mod calling_back;
mod farewell;
mod joining;
mod leaving;
mod search;
mod searching;

use std::time::Duration;

use crate::anti_entropy::peer::Peer;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::Alarm;
use crate::membership::facts::Facts;
use crate::node::env::{Env, Phase, Usage};
use crate::node::gossip::{Gossip, GossipCx};
use crate::node::majority::Majorities;
use crate::node::receipts::Receipts;
use crate::node::replica::{Replica, ReplicaCx};
use crate::node::swim::{Joining, Swim, SwimCx};
use arriving::Arrival;
use awaited_seeds::AwaitedSeeds;
use farewell::Farewell;
use joining::{ATTEMPTS_MAX, Joins};
use leaving::Leaving;

/// The state of joining and leaving.
#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    joins: Joins,
    /// Set while this node looks for others that joined at the same time.
    arrival: Option<Arrival>,
    /// Since when another live member has held this node's name, and which one.
    name_conflict: Option<(Time, NodeId)>,
    leaving: Option<Leaving>,
    farewell: Option<Farewell>,
}

impl Lifecycle {
    #[inline]
    pub(crate) fn next_deadline(&self) -> Time {
        let arrival = self.arrival.as_ref().map_or(Time::NEVER, Arrival::next_deadline);
        let leaving = self.leaving.as_ref().map_or(Time::NEVER, Leaving::next_deadline);
        self.joins.next_deadline().min(arrival).min(leaving)
    }

    /// Whether something waits for a change of the state, which no deadline announces.
    pub(crate) fn follows_state(&self) -> bool {
        self.name_conflict.is_some()
    }

    /// Whether this node is still looking for its cluster.
    pub(crate) fn is_joining(&self) -> bool {
        self.joins.is_joining()
    }

    pub(crate) fn awaited_seeds(&self) -> Option<&AwaitedSeeds> {
        self.joins.search.as_ref()?.awaited_seeds.as_ref()
    }

    pub(crate) fn set_unresolved_seeds(&mut self, names: usize) {
        self.joins.unresolved_seeds = names;
    }

    pub(crate) fn on_pause(&mut self, lasted: Duration) {
        self.leaving.iter_mut().for_each(|leaving| leaving.paused(lasted));
        // A paused node could not ask for its name, so that time is not part of its wait.
        self.name_conflict.iter_mut().for_each(|(since, _)| *since += lasted);
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage::of("joins under way", self.joins.len(), ATTEMPTS_MAX)
    }
}

/// The lifecycle component, and what it uses of the others.
pub(crate) struct LifecycleCx<'a> {
    pub env: &'a mut Env,
    pub gossip: &'a mut Gossip,
    pub swim: &'a mut Swim,
    pub majority: &'a Majorities,
    pub replica: &'a mut Replica,
    pub receipts: &'a mut Receipts,
    pub lifecycle: &'a mut Lifecycle,
}

impl LifecycleCx<'_> {
    /// Looks for the members found on disk. If the disk was rolled back, they may know writes of
    /// ours that it lacks, so this node syncs with them before it writes again.
    pub(crate) fn rejoin(&mut self, on_disk: &[Facts]) {
        let others = || on_disk.iter().filter(|facts| facts.id != self.env.id);
        self.lifecycle.joins.remember(others().map(|facts| facts.id), self.env.now.mono);
        self.search_members(
            others().map(|facts| Peer { id: facts.id, addr: facts.addr }).collect(),
        );
    }

    /// Starts to run once the first incarnations are reserved on disk.
    pub(crate) fn on_persisted(&mut self) {
        let is_reserved = self.env.journal.durable.incarnation > self.swim.incarnation();
        if self.env.phase == Phase::Starting && is_reserved {
            self.env.phase = Phase::Running;
            self.swim().on_started();
            if let records @ 1.. = self.env.journal.unreadable {
                self.env.alarm(Alarm::Unreadable { records });
            }
            self.replica().report_oversized();
        }
    }

    pub(crate) fn run_timers(&mut self) {
        self.run_leaving();
        self.run_joins();
        self.run_arrival();
    }

    fn gossip(&mut self) -> GossipCx<'_> {
        self.swim.gossip(self.env, self.gossip, self.replica)
    }

    fn swim(&mut self) -> SwimCx<'_> {
        SwimCx {
            env: self.env,
            gossip: self.gossip,
            swim: self.swim,
            counted: self.majority,
            state: self.replica,
        }
    }

    fn replica(&mut self) -> ReplicaCx<'_> {
        ReplicaCx {
            env: self.env,
            gossip: self.gossip,
            swim: self.swim,
            majority: self.majority,
            replica: self.replica,
        }
    }
}

/// Almost every step can change how far the node has joined, so `swim` learns it after each one.
impl Drop for LifecycleCx<'_> {
    fn drop(&mut self) {
        let search = self.lifecycle.joins.search.as_ref();
        self.swim.set_joining(Joining {
            is_searching: self.lifecycle.joins.is_joining(),
            kept_out: search.and_then(|search| search.kept_out),
            lacks_list: search.is_some_and(|search| !search.plan.has_list()),
            refused: search.and_then(|search| search.plan.refused()),
            no_answer: search.and_then(|search| search.no_answer(self.swim.table().live().len())),
            admitted_by: self.lifecycle.arrival.as_ref().map(|arrival| arrival.through),
        });
    }
}
