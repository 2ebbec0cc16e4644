//! Calculates how long an update takes to reach all nodes, as rounds and seconds "with probability
//! p" from simulated runs. Also gives a lower bound, the mean-field formula, and the common
//! estimate ceil(log_k N).
//!
//! A round depends on the timers: synchronous rounds use the chain model, jittered periods the
//! node-by-node model, and the ticks of an agent the model of the tree or the eager one.

use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_proto::flow::forecast::RoundForecast;
use tidings_sim::statistics::{mean, quantile};
use tidings_sim::work::Work;

use crate::epidemic::eager::Cluster;
use crate::epidemic::{Mode, Setting, chain, jittered, stream};
use crate::tree::{TreeLoad, TreeModel};

/// When nodes send.
#[derive(Clone, Copy, Debug)]
pub enum Timers<'a> {
    /// All at once, at the end of each interval, as in most papers. This is the slowest.
    Synchronous(Gossip),
    /// Each node at its own time, once per interval.
    Jittered(Gossip),
    /// Like an agent with its settings: along the tree, or by gossip.
    Agent(Cluster<'a>),
}

/// Rounds of gossip on a network.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Gossip {
    pub setting: Setting,
    /// The length of a round.
    pub interval: Duration,
    /// The round-trip time.
    pub rtt: Duration,
}

/// The node-by-node models take longer with more nodes; synchronous rounds do not.
pub const NODE_BY_NODE_MAX: u64 = 10_000;
/// Runs of the chain model, and of small clusters.
pub const RUNS: usize = 10_000;
/// The minimum number of runs for a 99th percentile.
const RUNS_MIN: usize = 1000;
/// Nodes of all runs together, for node-by-node models.
const EFFORT: u64 = 2_000_000;
/// The largest fanout that is recommended.
pub const FANOUT_PROPOSED_MAX: u32 = 64;

/// The results of simulated runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The rounds of each run, ascending.
    rounds: Vec<f64>,
    pub messages_per_node: f64,
    /// What the nodes send, if the update goes along the tree.
    pub tree: Option<TreeLoad>,
    round_seconds: f64,
    /// The time that the network adds to the rounds.
    extra_seconds: f64,
}

/// The minimum number of rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// No run is shorter, because each informed node informs at most k others per round.
    Hard(u32),
    /// Typical growth; by chance, many nodes can contact the same informed one.
    Typical(u32),
    /// An update can travel several hops in a round.
    None,
}

/// Runs the model. Returns `None` if the work was stopped.
pub fn plan(timers: &Timers<'_>, work: &Work<'_>) -> Option<Plan> {
    match *timers {
        Timers::Synchronous(gossip) => sample(RUNS, work, |rng| {
            let run = chain::run(&gossip.setting, rng, &mut |_| {});
            (run.rounds, run.messages_per_node)
        })
        .map(|sample| gossip.plan(sample, 1.0)),
        Timers::Jittered(gossip) => sample(runs(gossip.setting.nodes), work, |rng| {
            let run = jittered::run(&gossip.setting, rng, &mut |_| {});
            (run.rounds, run.messages_per_node)
        })
        .map(|sample| gossip.plan(sample, gossip.hops())),
        Timers::Agent(cluster) => {
            let tick = cluster.config.tick.as_secs_f64();
            if let Some(tree) = TreeModel::of(cluster) {
                let (rounds, loads) = sample(runs(cluster.nodes.into()), work, |rng| {
                    let run = tree.run(rng);
                    (run.seconds() / tick, run.load)
                })?;
                let load = TreeLoad::mean(&loads);
                let plan = Plan::new(rounds, &[load.per_node.messages], tick, 0.0);
                return Some(Plan { tree: Some(load), ..plan });
            }
            let (rounds, messages) = sample(runs(cluster.nodes.into()), work, |rng| {
                let run = cluster.run(rng);
                (run.seconds / tick, run.messages_per_node)
            })?;
            Some(Plan::new(rounds, &messages, tick, 0.0))
        }
    }
}

/// The smallest fanout whose simulated 99th percentile meets the target, with its result. `Err`
/// contains the time with the largest recommended fanout.
pub fn smallest_fanout<'a>(
    timers: &Timers<'a>,
    target: Duration,
    work: &Work<'_>,
) -> Option<Result<(u32, Plan), f64>> {
    let meets = |plan: &Plan| plan.seconds(plan.within(0.99)) <= target.as_secs_f64();
    let of = |fanout| plan(&timers.with_fanout(fanout), work);
    let mut fanout = timers.forecast_fanout(target).unwrap_or(FANOUT_PROPOSED_MAX);
    let mut best = of(fanout)?;
    while !meets(&best) {
        if fanout == FANOUT_PROPOSED_MAX {
            return Some(Err(best.seconds(best.within(0.99))));
        }
        fanout += 1;
        best = of(fanout)?;
    }
    while fanout > 1 {
        let smaller = of(fanout - 1)?;
        if !meets(&smaller) {
            break;
        }
        (fanout, best) = (fanout - 1, smaller);
    }
    Some(Ok((fanout, best)))
}

/// The number of runs for node-by-node models.
fn runs(nodes: u64) -> usize {
    ((EFFORT / nodes.max(1)) as usize).clamp(RUNS_MIN, RUNS)
}

/// Independent runs in batches: the rounds and the cost of each.
fn sample<Cost: Send>(
    runs: usize,
    work: &Work<'_>,
    run: impl Fn(&mut Rng) -> (f64, Cost) + Sync,
) -> Option<(Vec<f64>, Vec<Cost>)> {
    let batches: Vec<_> = (0..runs).step_by(64).map(|at| at..runs.min(at + 64)).collect();
    let done = work.map("planning", &batches, |batch| {
        batch.clone().map(|number| run(&mut stream(work.seed, number))).collect::<Vec<_>>()
    });
    let all: Option<Vec<_>> = done.into_iter().collect();
    Some(all?.into_iter().flatten().unzip())
}

impl Timers<'_> {
    /// Returns an error that names the invalid value and what was expected.
    pub fn check(&self) -> Result<(), String> {
        let nodes = match self {
            Timers::Synchronous(gossip) => return gossip.setting.check(),
            Timers::Jittered(gossip) => {
                gossip.setting.check()?;
                gossip.setting.nodes
            }
            Timers::Agent(cluster) => {
                cluster.check()?;
                cluster.nodes.into()
            }
        };
        if nodes > NODE_BY_NODE_MAX {
            return Err(format!(
                "nodes {nodes}: expected 1 to {NODE_BY_NODE_MAX} with these timers; --timers \
                 synchronous allows any number and is never faster"
            ));
        }
        Ok(())
    }

    /// The minimum number of rounds. Per round, the number of informed nodes grows by at most a
    /// factor of 1 + k with push or pull, and 1 + 2k with both.
    pub fn bound(&self) -> Bound {
        let Timers::Synchronous(Gossip { setting, .. }) = self else { return Bound::None };
        match setting.mode {
            Mode::Push => Bound::Hard(rounds_at(1 + u64::from(setting.fanout), setting.nodes)),
            Mode::Pull => Bound::Typical(rounds_at(1 + u64::from(setting.fanout), setting.nodes)),
            Mode::PushPull => {
                Bound::Typical(rounds_at(1 + 2 * u64::from(setting.fanout), setting.nodes))
            }
        }
    }

    /// The tree, if updates go along it.
    pub fn tree(&self) -> Option<TreeModel<'_>> {
        let Timers::Agent(cluster) = self else { return None };
        TreeModel::of(*cluster)
    }

    /// The formula that the core uses too, for synchronous rounds.
    pub fn mean_field(&self) -> Option<RoundForecast> {
        match self {
            Timers::Synchronous(gossip) => Some(gossip.mean_field()),
            Timers::Jittered(_) | Timers::Agent(_) => None,
        }
    }

    fn with_fanout(self, fanout: u32) -> Self {
        let of =
            |gossip: Gossip| Gossip { setting: Setting { fanout, ..gossip.setting }, ..gossip };
        match self {
            Timers::Synchronous(gossip) => Timers::Synchronous(of(gossip)),
            Timers::Jittered(gossip) => Timers::Jittered(of(gossip)),
            agent @ Timers::Agent(_) => agent,
        }
    }

    fn forecast_fanout(&self, target: Duration) -> Option<u32> {
        let (Timers::Synchronous(gossip) | Timers::Jittered(gossip)) = self else { return None };
        let rounds = (target.as_secs_f64() - gossip.trip()) / gossip.round_seconds();
        gossip.mean_field().smallest_fanout(rounds.max(0.0) as u32, 0.99, FANOUT_PROPOSED_MAX)
    }
}

impl Gossip {
    fn mean_field(&self) -> RoundForecast {
        let Setting { mode, nodes, fanout, loss } = self.setting;
        RoundForecast { nodes, fanout, loss, pushes: mode.pushes(), pulls: mode.pulls() }
    }

    /// Seconds until a requested update arrives: one way for a push, a round trip for a pull.
    fn trip(&self) -> f64 {
        let rtt = self.rtt.as_secs_f64();
        if self.setting.mode.pulls() { rtt } else { rtt / 2.0 }
    }

    /// A round lasts at least until its messages have arrived.
    fn round_seconds(&self) -> f64 {
        self.interval.as_secs_f64().max(self.trip())
    }

    /// The number of hops on a typical path from the source to the last node.
    fn hops(&self) -> f64 {
        let Setting { mode, nodes, fanout, .. } = self.setting;
        let sends = if mode == Mode::PushPull { 2 * fanout } else { fanout };
        f64::from(rounds_at(1 + u64::from(sends), nodes))
    }

    fn plan(&self, (rounds, messages): (Vec<f64>, Vec<f64>), trips: f64) -> Plan {
        Plan::new(rounds, &messages, self.round_seconds(), trips * self.trip())
    }
}

impl Plan {
    fn new(mut rounds: Vec<f64>, messages: &[f64], round_seconds: f64, extra_seconds: f64) -> Plan {
        rounds.sort_by(f64::total_cmp);
        Plan { rounds, messages_per_node: mean(messages), tree: None, round_seconds, extra_seconds }
    }

    /// The same plan if every run takes this much longer.
    pub fn delayed(self, by: Duration) -> Plan {
        Plan { extra_seconds: self.extra_seconds + by.as_secs_f64(), ..self }
    }

    pub fn runs(&self) -> usize {
        self.rounds.len()
    }

    /// The mean number of rounds until all nodes know the update.
    pub fn expected(&self) -> f64 {
        mean(&self.rounds)
    }

    pub fn median(&self) -> f64 {
        quantile(&self.rounds, 0.5)
    }

    /// The number of rounds after which all nodes know the update with probability `p`. Chosen so
    /// that chance in the runs is an unlikely explanation (1 in 20) for the few longer ones.
    pub fn within(&self, p: f64) -> f64 {
        let runs = self.rounds.len() as f64;
        let may_miss = (1.0 - p) * runs;
        let misses = (may_miss - 1.645 * (may_miss * p).sqrt()).max(0.0);
        quantile(&self.rounds, 1.0 - misses.floor() / runs)
    }

    /// The share of runs that take longer than this many rounds.
    pub fn misses(&self, rounds: f64) -> f64 {
        let within = self.rounds.partition_point(|&took| took <= rounds);
        1.0 - within as f64 / self.rounds.len() as f64
    }

    pub fn seconds(&self, rounds: f64) -> f64 {
        if rounds == 0.0 { 0.0 } else { rounds * self.round_seconds + self.extra_seconds }
    }
}

/// The smallest r with growth^r >= nodes.
fn rounds_at(growth: u64, nodes: u64) -> u32 {
    let powers = std::iter::successors(Some(1u64), |power| power.checked_mul(growth));
    powers.take_while(|&power| power < nodes).count() as u32
}

/// The common estimate: ceil(log_k N), and N - 1 for k <= 1. It assumes that the informed nodes
/// grow by k instead of 1 + k per round, and ignores the last few nodes. So it is too low for push,
/// and often too high for push-pull.
pub fn article_rounds(nodes: u64, fanout: u32) -> u64 {
    match (nodes, fanout) {
        (0..=1, _) => 0,
        (_, 0..=1) => nodes - 1,
        _ => ((nodes as f64).ln() / f64::from(fanout).ln()).ceil() as u64,
    }
}

/// A word about the error of the common estimate.
pub fn article_verdict(fanout: u32, error: f64) -> &'static str {
    match error {
        _ if fanout <= 1 => "wrong",
        e if e < -0.5 => "optimistic",
        e if e > 0.5 => "too high",
        _ => "near, by chance",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidings_proto::Config;
    use tidings_proto::config::Broadcast;

    fn push(nodes: u64, fanout: u32) -> Gossip {
        let setting = Setting { mode: Mode::Push, nodes, fanout, loss: 0.0 };
        Gossip { setting, interval: Duration::from_millis(500), rtt: Duration::ZERO }
    }

    fn planned(timers: &Timers<'_>, seed: u64) -> Plan {
        plan(timers, &Work::quiet(seed)).expect("nobody stops it")
    }

    /// The usual example, with the estimate and the simulated values.
    #[test]
    fn a_thousand_nodes_at_fanout_three() {
        let timers = Timers::Synchronous(push(1000, 3));
        let plan = planned(&timers, 1);
        assert!((plan.expected() - 8.17).abs() < 0.1, "{}", plan.expected());
        assert_eq!((plan.within(0.99), plan.seconds(10.0)), (10.0, 5.0));
        assert_eq!((timers.bound(), article_rounds(1000, 3)), (Bound::Hard(5), 7));
        assert!((plan.messages_per_node - 9.0).abs() < 0.1);
    }

    #[test]
    fn the_articles_formula_is_quoted_as_it_computes() {
        let of = |nodes, fanout| article_rounds(nodes, fanout);
        assert_eq!([of(100, 3), of(100, 4), of(10_000, 3), of(10_000, 10)], [5, 4, 9, 4]);
        assert_eq!([of(1, 3), of(2, 1), of(1000, 1)], [0, 1, 999]);
        assert_eq!(article_verdict(1, 981.0), "wrong");
        assert_eq!(article_verdict(3, -1.2), "optimistic");
    }

    /// Runs with another seed exceed a stated time in at most 1 - p of the cases.
    #[test]
    fn stated_probabilities_match_observed_miss_rates() {
        let (tree, config) =
            (Config::lan(), Config { broadcast: Broadcast::Gossip, ..Config::lan() });
        let latency = tidings_sim::Conditions::lan().latency;
        let cluster = Cluster { nodes: 50, config: &config, latency, loss: 0.05 };
        for timers in [
            Timers::Synchronous(push(1000, 3)),
            Timers::Synchronous(Gossip { rtt: Duration::from_millis(40), ..push(50, 1) }),
            Timers::Jittered(push(100, 3)),
            Timers::Agent(cluster),
            Timers::Agent(Cluster { config: &tree, ..cluster }),
        ] {
            let (stated, again) = (planned(&timers, 1), planned(&timers, 2));
            for p in [0.5, 0.9, 0.99, 0.999] {
                let missed = again.misses(stated.within(p));
                let ci = 1.96 * ((1.0 - p) * p / again.runs() as f64).sqrt();
                assert!(missed <= 1.0 - p + ci, "{timers:?}: {missed} exceed the stated p = {p}");
            }
        }
    }

    /// The chosen fanout is the best of all.
    #[test]
    fn the_fanout_chosen_is_that_of_a_sweep() {
        for seconds in [3, 4, 6] {
            let target = Duration::from_secs(seconds);
            let timers = Timers::Synchronous(push(300, 7));
            let chosen = smallest_fanout(&timers, target, &Work::quiet(1)).unwrap();
            let swept = (1..=FANOUT_PROPOSED_MAX).find(|&fanout| {
                let plan = planned(&timers.with_fanout(fanout), 1);
                plan.seconds(plan.within(0.99)) <= target.as_secs_f64()
            });
            assert_eq!(chosen.ok().map(|(fanout, _)| fanout), swept);
        }
        let hopeless = smallest_fanout(
            &Timers::Synchronous(push(100_000, 1)),
            Duration::from_secs(1),
            &Work::quiet(1),
        );
        assert!(hopeless.unwrap().unwrap_err() > 1.0);
    }

    #[test]
    #[ignore = "costly"]
    fn unsynchronised_timers_are_faster_and_eager_ones_faster_still() {
        let p99 = |timers: &Timers<'_>| {
            let plan = planned(timers, 1);
            plan.seconds(plan.within(0.99))
        };
        let gossip = Gossip { interval: Duration::from_millis(200), ..push(1000, 3) };
        let config = Config { broadcast: Broadcast::Gossip, ..Config::lan() };
        let latency = tidings_sim::Conditions::lan().latency;
        let cluster = Cluster { nodes: 1000, config: &config, latency, loss: 0.0 };
        let synchronous = p99(&Timers::Synchronous(gossip));
        let jittered = p99(&Timers::Jittered(gossip));
        let agent = p99(&Timers::Agent(cluster));
        assert!(agent < jittered && jittered < synchronous, "{agent} {jittered} {synchronous}");
    }

    #[test]
    fn per_node_timers_are_refused_for_too_many_nodes() {
        let error = Timers::Jittered(push(1_000_000, 3)).check().unwrap_err();
        assert!(error.starts_with("nodes 1000000: expected 1 to 10000"), "{error}");
        assert_eq!(Timers::Synchronous(push(1_000_000, 3)).check(), Ok(()));
    }
}
