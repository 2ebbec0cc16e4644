//! Runs a scenario on a timeline of actions, their ends, and observations of the cluster. Between
//! these, the simulated world runs by itself.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::base::rng::Rng;
use tidings_proto::io::CommandId;
use tidings_sim::firewall::FirewallRuleId;
use tidings_sim::trace::Text;
use tidings_sim::work::Work;
use tidings_sim::world::{Record, World, WorldConfig};

use super::Scenario;
use super::catalog::Catalog;
use super::history::{History, PendingWrite};
use super::liar::Liar;
use super::lookups::Lookups;
use super::nodes::Member;
use super::outcome::{Done, Line, Outcome, Summary};
use super::sampler::Sampler;
use super::timeline::TimelineRecorder;
use super::tracker::{Tracker, seconds};
use super::{Start, WHAT_RUNS, expect};

/// An entry of the timeline.
pub(super) enum Step {
    /// A node starts and joins while the first cluster forms.
    Start(usize),
    DeclareKeyspaces,
    /// The n-th occurrence of this action.
    Act(usize, u64),
    Undo(Undo),
    /// One crash of a churn.
    Churn(usize),
    /// The packets of a malicious member for one tick.
    Lie(usize),
    /// A new machine takes the place of a node that has left.
    StartSuccessor(usize),
    TendServices,
    Look,
}

/// How to undo an action.
pub(super) enum Undo {
    Restart(Vec<usize>),
    Resume(Vec<usize>),
    Service(Vec<usize>),
    StepBack(Vec<usize>, i64),
    Drift(Vec<usize>),
    Disk(Vec<usize>),
    RemoveFirewallRules(Vec<FirewallRuleId>),
    Lossy(Vec<usize>),
    Withhold(Vec<usize>),
    Network,
    Churn(usize),
    Lie(usize),
}

/// Nodes that crash and return.
pub(super) struct Churning {
    pub(super) who: Vec<usize>,
    pub(super) rate: f64,
    pub(super) down: Duration,
    pub(super) line: usize,
    pub(super) on: bool,
}

/// A command whose answer names the update to follow.
pub(super) struct PendingCommand {
    pub(super) command: CommandId,
    pub(super) host: usize,
    pub(super) at: Time,
    pub(super) about: CommandSubject,
}

pub(super) enum CommandSubject {
    Write(PendingWrite),
    Declare {
        keyspace: String,
    },
    Event {
        name: String,
    },
    Tag {
        what: String,
    },
    /// The process ends when the node has left.
    Leave,
    /// The same, and then a new machine starts.
    Replacement,
    Offer,
}

pub(super) struct Runner<'a> {
    pub(super) scenario: &'a Scenario,
    pub(super) world: World,
    pub(super) rng: Rng,
    pub(super) tracker: Tracker,
    pub(super) history: History,
    pub(super) timeline_recorder: TimelineRecorder,
    pub(super) catalog: Catalog,
    pub(super) replacements: u64,
    pub(super) asked: Vec<PendingCommand>,
    pub(super) churns: Vec<Churning>,
    pub(super) liars: Vec<Liar>,
    pub(super) refused: u64,
    pub(super) skipped: u64,
    pub(super) forged: u64,
    timeline: BTreeMap<(Time, u64), Step>,
    steps: u64,
    sampler: Sampler,
    /// Only if the scenario has an expectation about them, because this reads every node.
    lookups: Option<Lookups>,
    violations: usize,
    done: Vec<Done>,
    emit: &'a mut dyn FnMut(Line),
}

/// The maximum number of events that wait to be read.
const UNREAD_EVENTS_MAX: usize = 10_000;
/// In larger clusters, comparing all members of all nodes takes too long, so only fingerprints are
/// compared.
const COMPARED_IN_FULL_MAX: usize = 500;
/// The maximum number of actions kept for the report.
const DONE_MAX: usize = 1000;

/// Runs a scenario, and calls `emit` for each event. `work` receives the simulated milliseconds and
/// may stop the run; then the result covers the time until then.
pub fn run(scenario: &Scenario, seed: u64, work: &Work<'_>, emit: &mut dyn FnMut(Line)) -> Outcome {
    let mut play = Runner::new(scenario, seed, emit);
    play.set_up();
    let end = Time::ZERO + scenario.duration;
    let whole = scenario.duration.as_millis() as usize;
    let mut stopped = false;
    while let Some(((at, _), step)) = play.timeline.pop_first() {
        if at > end || work.stopped() {
            stopped = at <= end;
            break;
        }
        play.run_until(at);
        play.step(step);
        play.timeline_recorder.observe(&play.world);
        (work.progress)(at.as_millis() as usize, whole, "simulated ms");
    }
    if !stopped {
        play.run_until(end);
    }
    play.finish(seed, stopped)
}

impl<'a> Runner<'a> {
    fn new(scenario: &'a Scenario, seed: u64, emit: &'a mut dyn FnMut(Line)) -> Runner<'a> {
        let config = WorldConfig {
            conditions: scenario.conditions,
            unreachable: scenario.unreachable,
            disk_latency: scenario.disk_latency,
            record: Record::InOrder,
            checks: scenario.checks,
            text: Text::Off,
            ..WorldConfig::default()
        };
        let watches_lookups = scenario.expectations.iter().any(|it| it.key == expect::LOOKUPS);
        Runner {
            scenario,
            world: World::new(seed, config),
            rng: Rng::fork(&Rng::from_u64(seed).bytes32(), "scenario"),
            tracker: Tracker::new(scenario.record_events),
            history: History::default(),
            timeline_recorder: TimelineRecorder::default(),
            lookups: watches_lookups.then(Lookups::default),
            catalog: Catalog::new(seed),
            replacements: 0,
            asked: Vec::new(),
            churns: Vec::new(),
            liars: Vec::new(),
            refused: 0,
            skipped: 0,
            forged: 0,
            timeline: BTreeMap::new(),
            steps: 0,
            sampler: Sampler::new(scenario.sample, Time::ZERO + scenario.actions_end_at()),
            violations: 0,
            done: Vec::new(),
            emit,
        }
    }

    fn set_up(&mut self) {
        let scenario = self.scenario;
        for Member { name, config, tags, .. } in &scenario.node_specs.members {
            let host = self.world.place(name, config.clone());
            self.world.set_tags_at_start(host, tags);
            if scenario.signs {
                self.world.certify(host, &[]);
            }
        }
        self.world.set_wire_versions(
            scenario.node_specs.members.iter().map(|m| m.wire_version).collect(),
        );
        self.world.net.regions = scenario.regions();
        self.set_seeds();
        self.timeline_recorder.begin(&self.world);
        let now: Vec<usize> =
            (0..self.world.len()).filter(|&h| !scenario.node_specs.members[h].later).collect();
        match scenario.start {
            Start::Converged => {
                self.world.start_converged(&now);
                self.world.store_members();
            }
            Start::Join { every } => {
                for (n, host) in now.into_iter().enumerate() {
                    self.at(Time::ZERO + every * n as u32, Step::Start(host));
                }
            }
        }
        self.at(Time::ZERO, Step::DeclareKeyspaces);
        for (index, action) in scenario.actions.iter().enumerate() {
            self.at(Time::ZERO + action.at, Step::Act(index, 0));
        }
        self.at(Time::ZERO, Step::Look);
        if scenario.has_services() {
            self.at(Time::ZERO, Step::TendServices);
        }
    }

    /// Tells all hosts the present addresses of the nodes to join through.
    pub(super) fn set_seeds(&mut self) {
        for host in 0..self.world.len() {
            let others = self.scenario.join_through.iter().copied().filter(|&to| to != host);
            let others: Vec<usize> = others.collect();
            self.world.set_join(host, &others);
        }
    }

    /// Adds a step to the timeline.
    pub(super) fn at(&mut self, at: Time, step: Step) {
        self.steps += 1;
        self.timeline.insert((at, self.steps), step);
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Start(host) => self.world.start(host),
            Step::DeclareKeyspaces => self.declare_keyspaces(),
            Step::Act(index, n) => self.act(index, n),
            Step::Undo(undo) => self.undo(undo),
            Step::Churn(index) => self.churn(index),
            Step::Lie(index) => self.lie(index),
            Step::StartSuccessor(host) => self.start_successor(host),
            Step::TendServices => self.tend_services(),
            Step::Look => self.poll(),
        }
    }

    /// Runs the world, and reads events before too many are waiting.
    fn run_until(&mut self, until: Time) {
        while self.world.next_time().is_some_and(|at| at <= until) {
            self.world.step();
            if let Some(lookups) = &mut self.lookups {
                lookups.look(&self.world);
            }
            if self.world.events_waiting() >= UNREAD_EVENTS_MAX {
                self.collect_outputs();
            }
        }
        self.world.run_until(until);
        self.collect_outputs();
    }

    /// Reads answers first, because they name the updates that the events belong to.
    fn collect_outputs(&mut self) {
        self.take_answers();
        for heard in self.world.take_events() {
            self.tracker.read(&heard, &self.world, self.emit);
            self.timeline_recorder.read(&heard);
        }
        let violations = self.world.violations();
        for rule in &violations[self.violations.min(violations.len())..] {
            let at = seconds(self.world.now());
            (self.emit)(Line::Violation { at, rule: rule.clone() });
        }
        self.violations = violations.len();
    }

    /// Reports an action.
    pub(super) fn log_action(&mut self, line: usize, what: String) {
        let done = Done { at: seconds(self.world.now()), line, what };
        (self.emit)(Line::Action(done.clone()));
        if self.done.len() < DONE_MAX {
            self.done.push(done);
        }
    }

    /// Ends the process on this host, with the function `end`.
    pub(super) fn ends(&mut self, host: usize, how: &'static str, end: fn(&mut World, usize)) {
        self.collect_outputs();
        self.tracker.departs(&self.world, host, how);
        self.catalog.on_end(&self.world, host);
        if let Some(lookups) = &mut self.lookups {
            lookups.on_end(&self.world, host);
        }
        end(&mut self.world, host);
        self.tracker.silent(host, self.emit, &self.world);
    }

    /// Ends a process that has left. Updates that were made meanwhile stop waiting for it.
    pub(super) fn end_after_leave(&mut self, host: usize) {
        self.world.crash(host);
        self.tracker.silent(host, self.emit, &self.world);
    }

    fn poll(&mut self) {
        let sample = self.sampler.poll(&self.world, &self.tracker);
        if let Some(sample) = sample {
            (self.emit)(Line::Sample(sample));
        }
        let next = self.world.now() + self.sampler.every();
        self.at(next, Step::Look);
    }

    fn finish(mut self, seed: u64, stopped: bool) -> Outcome {
        self.sampler.poll(&self.world, &self.tracker);
        self.tracker.end(&self.world, self.emit);
        let lost_writes = self.history.lost_writes(&self.world);
        lost_writes.iter().for_each(|lost| (self.emit)(Line::LostWrite(lost.clone())));

        let summary = self.summarize(seed, stopped, lost_writes.len());
        Outcome {
            file: self.scenario.file.clone(),
            actions: self.done,
            samples: self.sampler.take_samples(),
            spreads: std::mem::take(&mut self.tracker.spreads),
            departures: std::mem::take(&mut self.tracker.departures),
            contested_keys: self.history.contested_keys(&self.world),
            timeline: self.timeline_recorder.finish(self.world.now(), &lost_writes),
            lost_writes,
            summary,
        }
    }

    fn summarize(&mut self, seed: u64, stopped: bool, lost_writes: usize) -> Summary {
        let mut violations = self.world.violations().to_vec();
        let actions_end = Time::ZERO + self.scenario.actions_end_at();
        let equal_since = self.sampler.equal_since();
        let equal =
            equal_since.filter(|_| !stopped).map(|at| at.max(actions_end).since(actions_end));
        // A node that is still paused has had no chance to catch up.
        let paused_at_end = self.world.up().filter(|&host| self.world.is_paused(host)).count();
        let check = if paused_at_end == 0 { World::check_quiet } else { World::check_running };
        if equal.is_some()
            && self.scenario.checks
            && self.world.len() <= COMPARED_IN_FULL_MAX
            && let Err(broken) = check(&self.world)
            && !violations.contains(&broken)
        {
            violations.push(broken);
        }
        let (first, all) = self.tracker.detection();
        let (hops_mean, hops_max) = self.tracker.hops();
        let mut summary = Summary {
            what_runs: WHAT_RUNS,
            nodes: self.world.len(),
            seed,
            virtual_seconds: seconds(self.world.now()),
            stopped,
            inputs: self.world.inputs(),
            updates: self.tracker.updates.clone(),
            convergence: self.tracker.convergence(),
            delivery: self.tracker.delivery(),
            hops_mean,
            hops_max,
            joins: self.tracker.joins.clone(),
            join_seconds: self.tracker.join_seconds(),
            false_deaths: self.tracker.false_deaths,
            false_deaths_confirmed: self.tracker.false_deaths_confirmed,
            paused_declared_failed: self.tracker.paused.total(),
            partitioned_declared_failed: self.tracker.partitioned.total(),
            lost_writes,
            flood_alarms: self.tracker.flood_alarms,
            reads: self.history.reads(),
            equal_seconds: equal.map(|d| d.as_secs_f64()),
            groups_at_end: self.sampler.groups(),
            alive_at_end: self.sampler.alive(),
            commands_refused: self.refused,
            commands_skipped: self.skipped,
            paused_at_end,
            violations,
            trace_hash: format!("{:032x}", self.world.trace_hash()),
            ..Summary::default()
        };
        summary.detection.departures = self.tracker.departures.len();
        summary.detection.undetected = self.tracker.undetected;
        (summary.detection.first_p50, summary.detection.first_max) = (first.p50, first.max);
        (summary.detection.all_p50, summary.detection.all_max) = (all.p50, all.max);
        summary.detection.out_of_lookups_max = self.lookups.as_ref().and_then(Lookups::longest);
        summary.traffic = self.sampler.traffic(&self.world);
        summary.traffic.forged = self.forged;
        summary.services = self.scenario.has_services().then(|| self.catalog.finish(&self.world));
        summary.expectations = expect::judge(&self.scenario.expectations, &summary);
        summary
    }
}
