//! Records for each node what state it was really in, and what the other nodes believed about it.

use std::collections::BTreeMap;

use tidings_proto::io::{Event, Status};
use tidings_proto::{NodeId, Time};
use tidings_sim::firewall::FirewallRuleId;
use tidings_sim::observe::RecordedEvent;
use tidings_sim::world::World;

use super::outcome::LostWrite;
use super::tracker::seconds;

/// The course of a run, node by node. Times are seconds since its start.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    pub rows: Vec<NodeRow>,
    /// The end of the run, or the earlier time at which the record was full.
    pub end: f64,
}

#[derive(Clone, Debug, Default)]
pub struct NodeRow {
    pub name: String,
    /// Each state and each opinion lasts until the next one.
    pub states: Vec<(f64, NodeState)>,
    pub opinions: Vec<(f64, Opinion)>,
    pub writes: Vec<f64>,
    pub lost_writes: Vec<f64>,
}

/// The true state of a node. If several apply, it is the last of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    Running,
    Slow,
    /// It is outside the largest side of a `split`, or is the sender of a `cut`.
    Partitioned,
    Paused,
    Down,
}

/// What the other nodes believe about a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opinion {
    Alive,
    /// At least one suspects it, and none has declared it failed.
    Suspected,
    FailedBySome,
    /// More than half of the other running nodes have declared it failed.
    FailedByMost,
}

#[derive(Default)]
pub(super) struct TimelineRecorder {
    rows: Vec<NodeRow>,
    /// The present identity on each host, and the reverse.
    ids: Vec<NodeId>,
    hosts: BTreeMap<NodeId, usize>,
    running: usize,
    /// Only for the hosts that some node has doubted.
    beliefs: BTreeMap<usize, Beliefs>,
    partitions: BTreeMap<FirewallRuleId, Vec<usize>>,
    /// For each host, the number of these partitions that name it.
    partitioned: Vec<usize>,
    entries: usize,
    full_since: Option<f64>,
}

/// The status that each host lists for one member.
struct Beliefs {
    by_host: Vec<Status>,
    suspect: usize,
    failed: usize,
}

/// The most changes and writes that are recorded, which bounds the size of a report.
const ENTRIES_MAX: usize = 50_000;

impl TimelineRecorder {
    /// Begins with the hosts of this world, none of which has started.
    pub(super) fn begin(&mut self, world: &World) {
        for host in 0..world.len() {
            self.rows.push(NodeRow { name: world.name(host).to_owned(), ..NodeRow::default() });
            self.ids.push(world.id(host));
            self.hosts.insert(world.id(host), host);
            self.partitioned.push(0);
        }
    }

    pub(super) fn partition(&mut self, rule: FirewallRuleId, hosts: Vec<usize>) {
        hosts.iter().for_each(|&host| self.partitioned[host] += 1);
        self.partitions.insert(rule, hosts);
    }

    pub(super) fn heal(&mut self, rule: FirewallRuleId) {
        for host in self.partitions.remove(&rule).unwrap_or_default() {
            self.partitioned[host] -= 1;
        }
    }

    pub(super) fn heal_all(&mut self) {
        self.partitions.clear();
        self.partitioned.fill(0);
    }

    pub(super) fn written(&mut self, host: usize, at: Time) {
        if self.has_room(at) {
            self.rows[host].writes.push(seconds(at));
        }
    }

    /// Notes the states that have changed since the last call.
    pub(super) fn observe(&mut self, world: &World) {
        let now = world.now();
        self.running = world.up().count();

        for host in 0..world.len() {
            if self.ids[host] != world.id(host) {
                self.change_identity(host, world.id(host), now);
            }

            let state = self.state_of(world, host);
            let previous = self.rows[host].states.last().map(|(_, state)| *state);
            if previous == Some(state) {
                continue;
            }
            if previous.is_none() || self.has_room(now) {
                self.rows[host].states.push((seconds(now), state));
            }
            if state == NodeState::Down && self.full_since.is_none() {
                self.forget_beliefs_of(host, now);
            }
        }
    }

    pub(super) fn read(&mut self, recorded: &RecordedEvent) {
        let Event::Member { member, .. } = &recorded.event else { return };
        let Some(&subject) = self.hosts.get(&member.id) else { return };
        if subject != recorded.host {
            self.believe(recorded.host, subject, member.status, recorded.at);
        }
    }

    pub(super) fn finish(mut self, end: Time, lost_writes: &[LostWrite]) -> Timeline {
        let end = self.full_since.unwrap_or(seconds(end));
        for lost in lost_writes.iter().filter(|lost| lost.write.at <= end) {
            self.rows[lost.write.host].lost_writes.push(lost.write.at);
        }
        Timeline { rows: self.rows, end }
    }

    fn state_of(&self, world: &World, host: usize) -> NodeState {
        if !world.is_up(host) {
            NodeState::Down
        } else if world.is_paused(host) {
            NodeState::Paused
        } else if self.partitioned[host] > 0 {
            NodeState::Partitioned
        } else if !world.service_time(host).is_zero() {
            NodeState::Slow
        } else {
            NodeState::Running
        }
    }

    /// What was believed about the old identity says nothing about the new one.
    fn change_identity(&mut self, host: usize, id: NodeId, now: Time) {
        let old = std::mem::replace(&mut self.ids[host], id);
        self.hosts.remove(&old);
        self.hosts.insert(id, host);

        self.beliefs.remove(&host);
        self.note_opinion(host, Opinion::Alive, now);
    }

    /// Without this, a member would stay suspected for good if its accuser has crashed.
    fn forget_beliefs_of(&mut self, observer: usize, now: Time) {
        let subjects: Vec<usize> = self.beliefs.keys().copied().collect();
        for subject in subjects {
            self.believe(observer, subject, Status::Alive, now);
        }
    }

    fn believe(&mut self, observer: usize, subject: usize, status: Status, at: Time) {
        let is_doubt = matches!(status, Status::Suspect | Status::Failed);
        if !is_doubt && !self.beliefs.contains_key(&subject) {
            return;
        }

        let by_host = || vec![Status::Alive; self.rows.len()];
        let beliefs = self.beliefs.entry(subject);
        let beliefs =
            beliefs.or_insert_with(|| Beliefs { by_host: by_host(), suspect: 0, failed: 0 });
        beliefs.set(observer, status);

        let is_running = self.rows[subject].states.last().is_some_and(is_up);
        let others = self.running.saturating_sub(usize::from(is_running));
        let opinion = beliefs.opinion(others);
        self.note_opinion(subject, opinion, at);
    }

    fn note_opinion(&mut self, host: usize, opinion: Opinion, at: Time) {
        let previous = self.rows[host].opinions.last().map_or(Opinion::Alive, |(_, last)| *last);
        if opinion != previous && self.has_room(at) {
            self.rows[host].opinions.push((seconds(at), opinion));
        }
    }

    /// Counts one more entry, unless the record is full.
    fn has_room(&mut self, at: Time) -> bool {
        if self.entries == ENTRIES_MAX {
            self.full_since.get_or_insert(seconds(at));
            return false;
        }
        self.entries += 1;
        true
    }
}

impl Beliefs {
    fn set(&mut self, observer: usize, status: Status) {
        let previous = std::mem::replace(&mut self.by_host[observer], status);
        self.suspect -= usize::from(previous == Status::Suspect);
        self.failed -= usize::from(previous == Status::Failed);
        self.suspect += usize::from(status == Status::Suspect);
        self.failed += usize::from(status == Status::Failed);
    }

    fn opinion(&self, others: usize) -> Opinion {
        if self.failed * 2 > others {
            Opinion::FailedByMost
        } else if self.failed > 0 {
            Opinion::FailedBySome
        } else if self.suspect > 0 {
            Opinion::Suspected
        } else {
            Opinion::Alive
        }
    }
}

fn is_up((_, state): &(f64, NodeState)) -> bool {
    *state != NodeState::Down
}
