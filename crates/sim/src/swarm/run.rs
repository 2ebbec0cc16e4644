//! Runs a scenario: the nodes start, then anything may fail but no rule may be violated, then the
//! faults end and all nodes must converge within a time limit.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::repeat;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_proto::config::{Detector, PeerChoice, PhiForm};
use tidings_proto::flow;
use tidings_proto::io::{Command, CommandError};
use tidings_proto::{Config, Time};

use super::action::{FIRST_ADDED_NODE, FIRST_FOREIGN_NODE};
use super::clients::{self, Clients};
use super::options::{Options, PermanentFault, Scenario, Step};
use super::processes::Processes;
use super::{Rule, ScenarioExcuse, Violation, Workload, features, network, restarts, unround};
use crate::check::{
    ConvergenceTime, converges, packets_are_accepted, records_are_accepted, within_limits,
};
use crate::network::Conditions;
use crate::trace::Text;
use crate::world::{World, WorldConfig};

/// The result of a scenario without violations.
#[derive(Clone, Debug, PartialEq)]
pub struct Passed {
    /// The hash of the trace.
    pub trace: u128,
    /// How the nodes converged. `None` if this scenario cannot require it.
    pub healed: Option<ConvergenceTime>,
    /// The number of inputs that all nodes handled.
    pub inputs: u64,
    /// Client operations that succeeded, and those that were refused as stale.
    pub served: u64,
    pub stale: u64,
    pub excuses: BTreeSet<ScenarioExcuse>,
}

/// Runs one scenario. A panic is returned as a violation of rule 8.
pub(super) fn run_scenario(
    scenario: &Scenario,
    text: Text,
    rule: Rule<'_>,
) -> Result<Passed, Box<Violation>> {
    let mut steps = Vec::new();
    let mut lines = Vec::new();
    let attempt = AssertUnwindSafe(|| {
        let mut run = Run::begin(&scenario.options, text, rule);
        let result = run.all(scenario.steps.as_deref(), &mut steps);
        if result.is_err() {
            lines = run.world.trace_lines();
            lines.extend(run.world.up().map(|h| describe_node(&run.world, h)));
        }
        result
    });
    let result = catch_unwind(attempt).unwrap_or_else(|panic| Err(super::panics::rule(&*panic)));
    result.map_err(|rule| {
        let options = scenario.options.clone();
        Box::new(Violation { scenario: Scenario { options, steps: Some(steps) }, rule, lines })
    })
}

/// A running scenario.
pub(super) struct Run<'a> {
    pub(super) options: &'a Options,
    pub(super) world: World,
    rule: Rule<'a>,
    /// The host of each node, including those of the second cluster and those added later.
    pub(super) hosts: BTreeMap<usize, usize>,
    /// By host. `left`: the node has announced that it leaves. `gone`: the host never starts again.
    pub(super) left: Vec<bool>,
    pub(super) gone: Vec<bool>,
    /// New nodes that are going to die, and when.
    pub(super) dying: Vec<(usize, Time)>,
    /// A counter that makes every written value unique.
    pub(super) values: u64,
    pub(super) clients: Clients,
    pub(super) processes: Processes,
    pub(super) excuses: BTreeSet<ScenarioExcuse>,
}

/// How often a command is retried, every 100 ms.
const COMMAND_TRIES: usize = 100;
/// The limit on nodes that are added during a run.
const ADDED_NODES_MAX: usize = 20;

impl<'a> Run<'a> {
    fn begin(options: &'a Options, text: Text, rule: Rule<'a>) -> Run<'a> {
        let fair = Conditions { loss: 0.0, corruption: 0.0, ..options.network.conditions() };
        let config = WorldConfig { conditions: fair, text, ..options.world() };
        let world = World::new(options.seed, config);
        Run {
            options,
            world,
            rule,
            hosts: BTreeMap::new(),
            left: Vec::new(),
            gone: Vec::new(),
            dying: Vec::new(),
            values: 0,
            clients: Clients::default(),
            processes: Processes::default(),
            excuses: BTreeSet::new(),
        }
    }

    fn all(&mut self, list: Option<&[Step]>, done: &mut Vec<Step>) -> Result<Passed, String> {
        self.start()?;
        self.world.net.conditions = self.options.network.conditions();
        match list {
            Some(list) => {
                for step in list {
                    self.step(step.clone(), done)?;
                }
            }
            None => self.safety(done)?,
        }
        self.check()?;
        let healed = match self.options.workload.is_supervised() {
            true => self.final_checks()?,
            false => self.recovery_phase()?,
        };
        let (trace, inputs) = (self.world.trace_hash(), self.world.inputs());
        let Clients { served, stale, .. } = self.clients;

        let mut excuses = std::mem::take(&mut self.excuses);
        excuses.extend(self.world.has_excused_write().then_some(ScenarioExcuse::LastCopyLost));
        excuses.extend(self.world.has_excused_delete().then_some(ScenarioExcuse::UnseenValue));
        Ok(Passed { trace, healed, inputs, served, stale, excuses })
    }

    // The start.

    fn start(&mut self) -> Result<(), String> {
        let nodes = self.options.nodes;
        self.assign_versions_and_regions();
        for i in 0..nodes {
            let config = self.config(i);
            let tags = tags_of(&config, i);
            let host = self.world.add_node_with(&format!("n{i}"), config, tags, &[]);
            self.register_host(i, host);
            if host > 0 {
                self.world.join(host, &[0]);
            } else if self.options.lasting.contains(&PermanentFault::OwnSeed) {
                self.join_itself(host)?;
            }
            // Each node has two other seeds, because one of them may be down.
            let seeds: Vec<usize> = (0..nodes.min(3)).filter(|&s| s < host).collect();
            self.world.set_join(host, &seeds);
        }
        for i in 0..self.options.strangers {
            let config = self.config(FIRST_FOREIGN_NODE + i);
            let tags = tags_of(&config, i);
            let host = self.world.add_node_with(&format!("s{i}"), config, tags, &[]);
            self.register_host(FIRST_FOREIGN_NODE + i, host);
            if i > 0 {
                self.world.join(host, &[nodes]);
            }
            self.world.set_join(host, &[nodes]);
        }
        if self.options.calm_start {
            self.await_cluster()?;
        }
        let dead = self
            .options
            .lasting
            .contains(&PermanentFault::DeadSeed)
            .then(|| self.add_dead_address());
        let first: Vec<usize> = (0..nodes.min(3)).collect();
        for host in 0..nodes {
            let others = first.iter().copied().filter(|&s| s != host);
            let seeds: Vec<usize> = dead.into_iter().chain(others).collect();
            self.world.set_join(host, &seeds);
            let addrs = seeds.iter().map(|&s| self.world.addr(s)).collect();
            self.world.command(host, Command::SetSeeds { addrs });
        }
        Ok(())
    }

    /// The node is alone, and its only seed leads back to itself. It must start the cluster.
    fn join_itself(&mut self, host: usize) -> Result<(), String> {
        let addrs = vec![self.world.second_addr(host)];
        self.world.command(host, Command::Join { addrs, retry: true });
        let (within, every) = (self.period() * 20, self.period() / 5);
        let ready = self.world.run_while(within, every, |w| !w.view(host).synced());
        let name = self.world.name(host);
        ready
            .map(drop)
            .ok_or(format!("rule 16: {name}, its own seed, is not ready after {within:?}"))
    }

    /// Adds an address that never answers.
    fn add_dead_address(&mut self) -> usize {
        let host = self.world.place("nowhere", self.config(0));
        self.left.push(true);
        self.gone.push(true);
        host
    }

    fn assign_versions_and_regions(&mut self) {
        let hosts = self.options.nodes + self.options.strangers + ADDED_NODES_MAX;
        let version = |host| self.options.wire_version(host);
        self.world.set_wire_versions((0..hosts).map(version).collect());
        if self.options.network.places > 1 {
            self.world.net.regions = Some(self.options.network.regions(hosts));
        }
        if let Some((host, bytes_per_second)) = self.options.network.narrow_link {
            self.world.net.narrow.limit_streams(host, bytes_per_second);
        }
    }

    fn await_cluster(&mut self) -> Result<(), String> {
        let bound = self.bound();
        let within = bound.unwrap_or(self.period() * 20);
        let met = self.world.run_while(within, self.period() / 5, |w| !w.all_see_own_cluster());
        if met.is_none() && bound.is_some() {
            let nodes = self.world.len();
            return Err(format!("rule 6: {nodes} nodes did not form a cluster within {within:?}"));
        }
        Ok(())
    }

    /// The settings of a node.
    pub(super) fn config(&self, node: usize) -> Config {
        let config = self
            .options
            .config(node % FIRST_FOREIGN_NODE)
            .expect("a scenario's settings are valid");
        match node {
            FIRST_FOREIGN_NODE..FIRST_ADDED_NODE => {
                Config { cluster: "strangers".to_owned(), ..config }
            }
            _ => config,
        }
    }

    pub(super) fn register_host(&mut self, node: usize, host: usize) {
        assert_eq!(host, self.left.len(), "hosts are registered in order");
        self.hosts.insert(node, host);
        self.left.push(false);
        self.gone.push(false);
    }

    // The first phase: anything may fail, but no rule may be violated.

    fn safety(&mut self, done: &mut Vec<Step>) -> Result<(), String> {
        let seed = Rng::from_u64(self.options.seed).bytes32();
        let mut rng = Rng::fork(&seed, "swarm actions");
        let mut own = Rng::fork(&seed, "swarm clients");
        let mut rare = Rng::fork(&seed, "swarm features");
        let mut odd = Rng::fork(&seed, "swarm unround values");
        let end = self.world.now() + self.options.safety();
        while self.world.now() < end {
            if own.below(100) < self.options.clients {
                let step = clients::draw_step(self, &mut own);
                self.step(step, done)?;
            }
            if self.options.workload.is_supervised() && rare.below(100) < features::SHARE {
                let step = features::draw_step(self, &mut rare);
                self.step(step, done)?;
            }
            if odd.below(100) < unround::SHARE {
                let step = unround::draw_step(self, &mut odd);
                self.step(step, done)?;
            }
            let steps = match self.options.workload {
                Workload::Network => network::draw_steps(self, &mut rng),
                Workload::Restarts | Workload::Overload => restarts::draw_steps(self, &mut rng),
            };
            steps.into_iter().try_for_each(|step| self.step(step, done))?;
        }
        Ok(())
    }

    fn step(&mut self, step: Step, done: &mut Vec<Step>) -> Result<(), String> {
        let (action, then) = (step.action.clone(), Duration::from_millis(step.then_ms));
        done.push(step);
        self.world.annotate(&format!("{action:?}"));
        self.act(action)?;
        self.world.run_for(then);
        self.stop_dying_hosts();
        // Comparing all nodes is expensive in large clusters.
        if self.options.nodes < 20 || done.len().is_multiple_of(8) {
            self.check()?;
        }
        Ok(())
    }

    fn stop_dying_hosts(&mut self) {
        let now = self.world.now();
        for at in (0..self.dying.len()).rev() {
            if self.dying[at].1 <= now {
                let (host, _) = self.dying.swap_remove(at);
                self.destroy_host(host);
            }
        }
        // A process ends when it has left the cluster, either on request or because another one won
        // its name.
        for host in 0..self.left.len() {
            let ends = self.left[host] || self.options.workload.is_supervised();
            let ended = ends && self.world.is_up(host);
            if ended && !self.world.is_paused(host) && self.world.view(host).left() {
                self.world.crash(host);
            }
        }
    }

    /// Destroys a host. It never starts again.
    pub(super) fn destroy_host(&mut self, host: usize) {
        if self.world.is_up(host) {
            self.world.crash(host);
        }
        self.world.lose_disk(host);
        self.gone[host] = true;
    }

    /// Checks the rules that hold at any moment. With a malicious member only the limits can be
    /// checked, because nodes accept what it sends.
    pub(super) fn check(&self) -> Result<(), String> {
        let honest = self.options.liar.is_none();
        if honest {
            self.world.check_running()?;
            self.world.no_key_is_stuck()?;
        }
        within_limits(&self.world, honest)?;
        packets_are_accepted(&self.world)?;
        records_are_accepted(&self.world)?;
        self.world.no_member_was_ignored()?;
        // Random settings may leave a suspect no time to answer.
        if self.options.workload.is_supervised() || honest && self.options.settings.is_empty() {
            self.world.no_reachable_member_failed()?;
        }
        if self.options.workload.is_supervised() {
            self.world.ready_nodes_are_synced()?;
            self.check_names()?;
        }
        (self.rule)(&self.world)
    }

    // The second phase: all faults end and all nodes run.

    fn recovery_phase(&mut self) -> Result<Option<ConvergenceTime>, String> {
        self.end_faults();
        let every = self.period() / 5;
        let bound = self.bound().filter(|_| self.options.liar.is_none());
        let Some(bound) = bound else {
            self.excuses.insert(match self.options.liar {
                Some(_) => ScenarioExcuse::Liar,
                None => ScenarioExcuse::NoBound,
            });
            for _ in 0..50 {
                self.world.run_for(every);
                self.check()?;
            }
            return Ok(None);
        };
        let healed = self.becomes_equal(bound)?;
        self.check()?;
        Ok(healed)
    }

    /// Runs until all nodes are equal. Returns how long it took, if the bound applies.
    pub(super) fn becomes_equal(
        &mut self,
        bound: Duration,
    ) -> Result<Option<ConvergenceTime>, String> {
        let (every, calm) = (self.period() / 5, self.period() * 6);
        let suspended = self.world.up().map(|host| self.world.clock(host).suspended()).max();
        let late = suspended.unwrap_or_default().min(self.config(0).event_window);
        match converges(&mut self.world, bound, every, calm) {
            // Members and entries are equal. A node whose clock stood keeps the events of a departed
            // sender that much longer than the others.
            Err(found) if found.ends_with("unequal state fingerprints") && !late.is_zero() => {
                self.excuses.insert(ScenarioExcuse::StoppedClock);
                self.world.run_for(late);
                converges(&mut self.world, bound, every, calm).map(|_| None)
            }
            Err(found) if found.starts_with("rule 6") && self.join_strangers() => {
                converges(&mut self.world, bound, every, calm).map(|_| None)
            }
            // Each false alarm raises an incarnation, so the nodes are equal only between two of them.
            Err(found) if found.starts_with("rule 6") && self.expects_false_alarms() => {
                self.excuses.insert(ScenarioExcuse::FalseAlarms);
                converges(&mut self.world, calm, every, Duration::ZERO).map(|_| None).or(Err(found))
            }
            healed => healed.map(Some),
        }
    }

    /// These formulas underrate the delays of gossiped heartbeats, even in a network without faults.
    fn expects_false_alarms(&self) -> bool {
        matches!(self.config(0).detector, Detector::Phi(PhiForm::Normal | PhiForm::Akka))
    }

    /// The time limit for convergence, for the largest possible cluster.
    pub(super) fn bound(&self) -> Option<Duration> {
        flow::converged_within(&self.config(0), self.world.up().count())
    }

    pub(super) fn end_faults(&mut self) {
        self.world.net.clear_faults();
        let latency = Duration::from_millis(self.options.world.disk_latency_ms);
        let now = self.world.now();
        for host in 0..self.world.len() {
            let disk = self.world.disk_mut(host);
            (disk.failing, disk.latency) = (false, latency);
            self.world.clock_mut(host).set_drift(now, 0);
            self.world.set_service_time(host, Duration::ZERO);
            if self.world.is_up(host) && self.world.is_paused(host) {
                self.world.resume(host);
            }
            // Data that only leaving nodes held is lost with them.
            if self.left[host] && !self.gone[host] {
                self.destroy_host(host);
            }
        }
        let dying: Vec<usize> = self.dying.drain(..).map(|d| d.0).collect();
        dying.into_iter().for_each(|host| self.destroy_host(host));
        self.repair_seeds();
        for host in 0..self.world.len() {
            if !self.world.is_up(host) && self.may_start(host) {
                self.world.restart(host);
            }
        }
    }

    /// Gives the nodes new seeds if the known ones no longer connect all of them, because seeds are
    /// gone or have moved. In reality an operator would do that.
    pub(super) fn repair_seeds(&mut self) {
        for cluster in ["tidings", "strangers"] {
            let ours = |h: &usize| self.world.cluster(*h) == cluster && self.will_run(*h);
            let stay: Vec<usize> = (0..self.world.len()).filter(ours).collect();
            // The last node would wait for lost seeds forever.
            let waits_alone = matches!(stay[..], [host] if !self.seeds_of(host).is_empty());
            if !waits_alone && self.are_connected_by_seeds(&stay) {
                continue;
            }
            let seeds: Vec<usize> = stay.iter().copied().take(3).collect();
            for &host in &stay {
                let others: Vec<usize> = seeds.iter().copied().filter(|&s| s != host).collect();
                self.world.set_join(host, &others);
                self.set_seeds(host, &others);
            }
        }
    }

    /// Follows the remedy of `stranger`, once in a run, where a node with stored data has no member in
    /// common with a new seed. Returns whether there was such a node.
    pub(super) fn join_strangers(&mut self) -> bool {
        let world = &self.world;
        let members = |host| BTreeSet::from_iter(world.view(host).members().map(|it| it.id));
        let is_stranger = |host, addr| {
            let seed = world.host_at(addr).filter(|&seed| world.is_up(seed));
            seed.is_some_and(|seed| {
                world.cluster(seed) == world.cluster(host)
                    && !world.view(host).trusts_seed(addr)
                    && members(host).is_disjoint(&members(seed))
            })
        };
        let seeds = world.up().flat_map(|host| self.seeds_of(host).into_iter().zip(repeat(host)));
        let joins = Vec::from_iter(seeds.filter(|&(addr, host)| is_stranger(host, addr)));
        if joins.is_empty() || !self.excuses.insert(ScenarioExcuse::Strangers) {
            return false;
        }

        for (addr, host) in joins {
            self.world.command(host, Command::Join { addrs: vec![addr], retry: false });
        }
        true
    }

    /// Follows the remedy of `too_few_seeds`, where half the seeds of a node without data are gone.
    pub(super) fn remove_lost_seeds(&mut self) {
        let waiting =
            self.world.up().filter(|&host| self.world.view(host).awaited_seeds().is_some());
        for host in Vec::from_iter(waiting) {
            let listed = self.seeds_of(host);
            let stays = |&seed: &usize| {
                self.world.cluster(seed) == self.world.cluster(host) && self.will_run(seed)
            };
            let seeds = listed.iter().filter_map(|&addr| self.world.host_at(addr)).filter(stays);
            let seeds = Vec::from_iter(seeds);

            if 2 * seeds.len() <= listed.len() && seeds.len() < listed.len() {
                self.world.set_join(host, &seeds);
                self.set_seeds(host, &seeds);
            }
        }
    }

    /// Without supervision, nobody restarts a process that has ended because it lost its name.
    fn will_run(&self, host: usize) -> bool {
        let ended = self.world.is_up(host) && self.world.view(host).left();
        self.may_start(host) && (!ended || self.options.workload.is_supervised())
    }

    /// Sends the command again while the process still waits for its disk.
    fn set_seeds(&mut self, host: usize, seeds: &[usize]) {
        for _ in 0..COMMAND_TRIES {
            if !self.world.is_up(host) {
                return;
            }
            let addrs = seeds.iter().map(|&s| self.world.addr(s)).collect();
            let command = self.world.command(host, Command::SetSeeds { addrs });
            if self.world.reply_to(command) != Some(&Err(CommandError::NotSynced)) {
                return;
            }
            self.world.run_for(Duration::from_millis(100));
        }
    }

    fn seeds_of(&self, host: usize) -> Vec<SocketAddr> {
        match self.world.is_up(host) {
            true => self.world.view(host).seeds(),
            false => self.world.joins(host).to_vec(),
        }
    }

    /// Whether seeds connect all of these hosts.
    fn are_connected_by_seeds(&self, hosts: &[usize]) -> bool {
        let known: Vec<Vec<SocketAddr>> = hosts.iter().map(|&host| self.seeds_of(host)).collect();
        let knows = |a: usize, b: usize| known[a].contains(&self.world.addr(hosts[b]));
        let mut reached = vec![false; hosts.len()];
        let mut next: Vec<usize> = (0..hosts.len().min(1)).collect();
        while let Some(at) = next.pop() {
            if !std::mem::replace(&mut reached[at], true) {
                next.extend((0..hosts.len()).filter(|&b| knows(at, b) || knows(b, at)));
            }
        }
        reached.into_iter().all(|r| r)
    }

    pub(super) fn may_start(&self, host: usize) -> bool {
        !self.left[host] && !self.gone[host]
    }

    // What the random choice of actions may use.

    pub(super) fn period(&self) -> Duration {
        self.config(0).probe_period
    }

    /// The numbers of all nodes, including those of the second cluster and those added later.
    pub(super) fn known(&self) -> Vec<usize> {
        self.hosts.keys().copied().collect()
    }

    pub(super) fn can_add_node(&self) -> bool {
        self.next_added_node() < FIRST_ADDED_NODE + ADDED_NODES_MAX
    }

    pub(super) fn next_added_node(&self) -> usize {
        self.hosts
            .keys()
            .next_back()
            .map_or(FIRST_ADDED_NODE, |&last| (last + 1).max(FIRST_ADDED_NODE))
    }

    pub(super) fn runs(&self, node: usize) -> bool {
        self.world.is_up(self.hosts[&node])
    }

    pub(super) fn is_stopped(&self, node: usize) -> bool {
        self.world.is_paused(self.hosts[&node])
    }

    pub(super) fn is_slow(&self, node: usize) -> bool {
        !self.world.service_time(self.hosts[&node]).is_zero()
    }

    pub(super) fn disk_is_bad(&self, node: usize) -> bool {
        let disk = self.world.disk(self.hosts[&node]);
        disk.failing || disk.latency > Duration::from_millis(self.options.world.disk_latency_ms)
    }

    pub(super) fn has_left(&self, node: usize) -> bool {
        self.left[self.hosts[&node]]
    }
}

/// With zone-aware peers there are two zones, and some members without one.
pub(super) fn tags_of(config: &Config, node: usize) -> &'static [(&'static str, &'static str)] {
    match (config.peer_choice, node % 3) {
        (PeerChoice::Zoned, 0) => &[("zone", "a")],
        (PeerChoice::Zoned, 1) => &[("zone", "b")],
        _ => &[],
    }
}

/// Describes the final state of a node in one line.
fn describe_node(world: &World, host: usize) -> String {
    let (view, stats) = (world.view(host), world.node(host).stats());
    let mut members: Vec<String> = view
        .members()
        .map(|m| format!("{}/{:?}/{}@{}", m.name, m.id, m.status.as_str(), m.incarnation))
        .collect();
    members.sort();
    format!(
        "{} {:?} counts {:?} entries {:?} synced {} left {} health {} seeds {:?} seed contacts {} sessions {}+{} \
         requests {} failed {} prints {:x?} members {}",
        world.name(host),
        world.id(host),
        view.counts(),
        view.entry_counts(),
        view.synced(),
        view.left(),
        view.local_health(),
        view.seeds(),
        stats.seed_contacts,
        stats.member_syncs,
        stats.state_syncs,
        stats.requests_sent,
        stats.requests_failed,
        view.fingerprints(),
        members.join(" "),
    )
}
