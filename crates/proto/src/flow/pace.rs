//! Chooses interval, fanout and number of sends so that updates spread in the wanted time at the
//! lowest cost, and within the byte budget.
//!
//! The choice depends on the size of the cluster, the rate of changes and the round trips. Each
//! node decides by its own measurements and does not follow the choice of other nodes.

use std::time::Duration;

use super::forecast::RoundForecast;
use super::{spread_time, suspicion_min, transmit_limit};
use crate::config::Config;

/// The rounds of gossip while there are updates to send.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct GossipPace {
    pub interval: Duration,
    pub fanout: u32,
    /// How often each node sends each update.
    pub sends: u32,
}

/// The load that a node measures.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Load {
    /// Live members that this node knows, including itself.
    pub nodes: usize,
    /// Updates per second, and the encoded bytes of one.
    pub changes: f64,
    pub change_bytes: f64,
    /// Copies sent of each update. This is less than the number of sends if a newer change of the
    /// same key replaces it.
    pub copies: f64,
    /// Bytes per second sent for other purposes: probes, syncs and answers.
    pub other_bytes: f64,
    pub round_trip: Duration,
}

/// The expected effect of a pace.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Outlook {
    /// Time after which all nodes have an update in 99 of 100 cases; `None` if there are more
    /// changes than the budget can carry.
    pub expected: Option<Duration>,
    /// All bytes sent per second.
    pub bytes: f64,
    /// Whether both the time and the budget are met.
    pub meets: bool,
}

/// Packet loss for which the pace is chosen.
const LOSS: f64 = 0.05;
/// All nodes receive an update with probability 1 - e^-6, which is 99.75 %. A given node is missed
/// with probability e^-sends (Demers et al. 1987, blind counter), and any of n nodes with n times
/// that.
const SURE: f64 = 6.0;
const FANOUTS: [u32; 8] = [1, 2, 3, 4, 6, 8, 12, 16];
const INTERVAL_MIN: Duration = Duration::from_millis(10);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The share of the wanted time and of the budget for which the pace is planned. The rest is
/// reserve, because measurements are noisy.
const PLANNED: f64 = 0.85;
/// Bytes of a packet's header.
const PACKET_BYTES: f64 = 24.0;
/// The share of the budget for packet headers when updates could use all of it.
const HEADER_SHARE_MAX: f64 = 0.1;
/// A budget that was exceeded counts as sufficient again when updates need at most this share of
/// it.
const RECOVERED_SHARE: f64 = 0.8;

/// Rounds until all nodes have an update in 99 of 100 cases, for each fanout. The table is computed
/// again when the size of the cluster has changed by a twentieth.
#[derive(Clone, Debug, Default)]
struct RoundsTable {
    nodes: usize,
    rounds: [u32; FANOUTS.len()],
}

impl RoundsTable {
    fn renew(&mut self, nodes: usize) {
        if self.nodes.abs_diff(nodes) * 20 <= self.nodes && self.nodes > 0 {
            return;
        }
        self.nodes = nodes;
        let of = |fanout| RoundForecast {
            nodes: nodes as u64,
            fanout,
            loss: LOSS,
            pushes: true,
            pulls: false,
        };
        // Nodes stop sending after a number of sends, which the forecast ignores: add a round.
        self.rounds = FANOUTS.map(|fanout| of(fanout).quantile(0.99) + 1);
    }

    /// The rounds for a fanout, or for the next smaller one in the table.
    fn rounds_by(&self, fanout: u32) -> u32 {
        let at = FANOUTS.iter().rposition(|&f| f <= fanout).unwrap_or(0);
        self.rounds[at]
    }
}

/// The goal and its limits.
#[derive(Clone, Copy, Debug)]
struct PaceTarget {
    spread: Duration,
    is_target: bool,
    budget: f64,
    /// Longest spread time allowed. A suspicion and its refutation have to cross the cluster within
    /// half of the shortest suspicion.
    slowest: Duration,
}

impl PaceTarget {
    /// Without a target, the goal is the spread time of the configured values.
    fn of(config: &Config, nodes: usize) -> PaceTarget {
        let is_target = !config.spread_target.is_zero();
        let spread = if is_target { config.spread_target } else { spread_time(config, nodes) };
        let budget = match config.bytes_per_second {
            0 => f64::INFINITY,
            bytes => bytes as f64,
        };
        let slowest = suspicion_min(config, nodes) / 2;
        PaceTarget { spread: spread.mul_f64(PLANNED), is_target, budget, slowest }
    }

    /// The share of the budget that is left for updates.
    fn left(&self, load: &Load) -> f64 {
        self.budget * PLANNED - load.other_bytes.min(self.budget * 0.6)
    }
}

/// The number of sends with which gossip misses practically no node.
fn sends(nodes: usize) -> u32 {
    let enough = (libm::log(nodes as f64) + SURE) / (1.0 - LOSS);
    (enough.ceil() as u32).min(2 * nodes as u32 - 1)
}

/// Bytes per second that updates cost at this pace: the copies of each change, and the headers of
/// the packets. Changes share packets if they are more frequent than rounds.
fn update_bytes(pace: GossipPace, load: &Load) -> f64 {
    // A round always sends to all of its peers, so the last round can exceed the number of sends.
    let all = f64::from(pace.sends.next_multiple_of(pace.fanout));
    let copies = load.changes * if load.copies > 0.0 { all.min(load.copies) } else { all };
    let most = f64::from(pace.fanout) / pace.interval.as_secs_f64();
    copies * load.change_bytes + copies.min(most) * PACKET_BYTES
}

/// The time of this many rounds. Each takes an interval and one way through the network.
fn time_of(rounds: u32, interval: Duration, load: &Load) -> Duration {
    (interval + load.round_trip / 2) * rounds
}

/// The longest interval with which this many rounds finish in time.
fn interval_for(rounds: u32, within: Duration, load: &Load) -> Option<Duration> {
    let interval = (within / rounds).checked_sub(load.round_trip / 2)?;
    (interval >= INTERVAL_MIN).then(|| interval.min(INTERVAL_MAX))
}

/// The cheapest pace that is fast enough. `held` is the present fanout; another one has to be a
/// tenth cheaper.
fn cheapest(target: PaceTarget, table: &RoundsTable, load: &Load, held: u32) -> Option<GossipPace> {
    let sends = sends(load.nodes);
    let paces = FANOUTS.into_iter().zip(table.rounds).filter_map(|(fanout, rounds)| {
        let interval = interval_for(rounds, target.spread.min(target.slowest), load)?;
        Some(GossipPace { interval, fanout, sends })
    });
    least(paces, held, |pace| update_bytes(pace, load) + load.other_bytes + 1.0)
}

/// The pace if the cheapest one exceeds the budget: the fastest one whose packet headers take at
/// most a tenth of the budget. A longer interval would gain nothing more. The rate of changes is
/// ignored, so its noise does not affect the pace.
fn within_budget(target: PaceTarget, table: &RoundsTable, load: &Load, held: u32) -> GossipPace {
    let sends = sends(load.nodes);
    let headers = target.budget * HEADER_SHARE_MAX;
    let rounds_of = |pace: &GossipPace| table.rounds_by(pace.fanout);
    let paces = FANOUTS.into_iter().zip(table.rounds).map(|(fanout, rounds)| {
        let needed =
            Duration::from_secs_f64((f64::from(fanout) * PACKET_BYTES / headers).min(60.0));
        let wanted = interval_for(rounds, target.spread, load).unwrap_or(INTERVAL_MIN);
        let longest = interval_for(rounds, target.slowest, load).unwrap_or(INTERVAL_MIN);
        GossipPace { interval: needed.max(wanted).clamp(INTERVAL_MIN, longest), fanout, sends }
    });
    let time = |pace: GossipPace| time_of(rounds_of(&pace), pace.interval, load).as_secs_f64();
    least(paces, held, time).expect("there are fanouts")
}

fn least(
    paces: impl Iterator<Item = GossipPace>,
    held: u32,
    cost: impl Fn(GossipPace) -> f64,
) -> Option<GossipPace> {
    let weighed =
        paces.map(|pace| (cost(pace) * if pace.fanout == held { 0.9 } else { 1.0 }, pace));
    weighed.min_by(|(a, _), (b, _)| a.total_cmp(b)).map(|(_, pace)| pace)
}

/// The interval changes only if the difference is larger than this factor, and only step by step.
const DEAD_BAND: f64 = 1.25;
const STEP_FACTOR_MAX: f64 = 1.5;
/// Weight of the last second in the measured load.
const NEWEST: f64 = 0.15;

/// Measures the load every second and adapts the pace.
#[derive(Clone, Debug)]
pub struct Governor {
    pace: GossipPace,
    load: Load,
    table: RoundsTable,
    outlook: Outlook,
    measured: bool,
    /// Whether the budget is too small for the goal.
    tight: bool,
}

/// The traffic of a node in some span of time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counted {
    pub changes: u64,
    pub copies: u64,
    pub copy_bytes: u64,
    pub other_bytes: u64,
    /// Rounds that waited for the budget. If there were any, the number of copies sent says nothing
    /// about the load.
    pub waits: u64,
}

impl Counted {
    /// The traffic between an earlier reading of the counters and this one.
    pub fn since(&self, earlier: &Counted) -> Counted {
        Counted {
            changes: self.changes - earlier.changes,
            copies: self.copies - earlier.copies,
            copy_bytes: self.copy_bytes - earlier.copy_bytes,
            other_bytes: self.other_bytes - earlier.other_bytes,
            waits: self.waits - earlier.waits,
        }
    }
}

impl Governor {
    /// Interval at which the pace is checked.
    pub const STEP: Duration = Duration::from_secs(1);
    /// The pace is stable this long after the load has become stable.
    pub const SETTLES: Duration = Duration::from_secs(30);

    pub fn new(config: &Config) -> Governor {
        let pace = GossipPace { interval: config.tick, fanout: config.fanout as u32, sends: 1 };
        Governor {
            pace,
            load: Load::default(),
            table: RoundsTable::default(),
            outlook: Outlook { expected: None, bytes: 0.0, meets: true },
            measured: false,
            tight: false,
        }
    }

    pub fn pace(&self) -> GossipPace {
        self.pace
    }

    pub fn load(&self) -> &Load {
        &self.load
    }

    pub fn outlook(&self) -> Outlook {
        self.outlook
    }

    /// Adapts the pace once. `config` has the user's settings.
    pub fn step(
        &mut self,
        config: &Config,
        nodes: usize,
        rtt: Duration,
        counted: Counted,
        span: Duration,
    ) {
        self.measure(nodes, rtt, counted, span.max(Duration::from_millis(1)));
        self.table.renew(self.load.nodes);
        let target = PaceTarget::of(config, self.load.nodes);

        self.pace = match target.is_target {
            true => self.next_pace(target),
            // The node obeys its budget at any pace, and a slower one saves no copy.
            false => GossipPace {
                interval: config.tick,
                fanout: config.fanout as u32,
                sends: transmit_limit(config.transmit_factor, nodes),
            },
        };
        self.outlook = self.look_ahead(target);
    }

    fn next_pace(&mut self, target: PaceTarget) -> GossipPace {
        let (load, held) = (&self.load, self.pace.fanout);
        let cheapest = cheapest(target, &self.table, load, held);
        let updates = cheapest.map_or(f64::INFINITY, |pace| update_bytes(pace, load));
        self.tight = updates > target.left(load) * if self.tight { RECOVERED_SHARE } else { 1.0 };
        let fits = cheapest.filter(|_| !self.tight);
        let wanted = fits.unwrap_or_else(|| within_budget(target, &self.table, load, held));
        approach(self.pace, wanted)
    }

    fn measure(&mut self, nodes: usize, rtt: Duration, counted: Counted, span: Duration) {
        let per_second = |count: u64| count as f64 / span.as_secs_f64();
        let weight = if self.measured { NEWEST } else { 1.0 };
        let blend = |old: f64, new: f64| old + (new - old) * weight;
        let load = &mut self.load;
        load.nodes = nodes.max(2);
        load.round_trip = rtt;
        load.changes = blend(load.changes, per_second(counted.changes));
        load.other_bytes = blend(load.other_bytes, per_second(counted.other_bytes));
        let copies = match counted.waits {
            0 if counted.changes > 0 => counted.copies as f64 / counted.changes as f64,
            0 => load.copies,
            _ => f64::from(sends(load.nodes)),
        };
        load.copies = if load.copies > 0.0 { blend(load.copies, copies) } else { copies };
        if counted.copies > 0 {
            let bytes = counted.copy_bytes as f64 / counted.copies as f64;
            let known = load.change_bytes > 0.0;
            load.change_bytes = if known { blend(load.change_bytes, bytes) } else { bytes };
        }
        self.measured = true;
    }

    fn look_ahead(&self, target: PaceTarget) -> Outlook {
        let updates = update_bytes(self.pace, &self.load);
        let rounds = self.table.rounds_by(self.pace.fanout);
        let fits = updates + self.load.other_bytes <= target.budget;
        let expected = fits.then(|| time_of(rounds, self.pace.interval, &self.load));
        let wanted = target.spread.div_f64(PLANNED);
        let in_time = expected.is_some_and(|it| it <= wanted || !target.is_target);
        Outlook { expected, bytes: updates + self.load.other_bytes, meets: fits && in_time }
    }
}

/// One step towards the wanted pace. The interval stays if it is close enough.
fn approach(held: GossipPace, wanted: GossipPace) -> GossipPace {
    let ratio = wanted.interval.as_secs_f64() / held.interval.as_secs_f64();
    if wanted.fanout == held.fanout && (1.0 / DEAD_BAND..=DEAD_BAND).contains(&ratio) {
        return GossipPace { sends: wanted.sends, ..held };
    }
    let step = ratio.clamp(1.0 / STEP_FACTOR_MAX, STEP_FACTOR_MAX);
    let interval = if step == ratio { wanted.interval } else { held.interval.mul_f64(step) };
    GossipPace { interval, ..wanted }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RTT: Duration = Duration::from_millis(1);

    fn config(target_ms: u64, budget: usize) -> Config {
        let spread_target = Duration::from_millis(target_ms);
        Config { spread_target, bytes_per_second: budget, ..Config::lan() }
    }

    /// A second with this many changes, each sent as often as planned.
    fn second(governor: &Governor, changes: u64) -> Counted {
        let copies = changes * u64::from(governor.pace().sends);
        Counted { changes, copies, copy_bytes: copies * 100, other_bytes: 90, waits: 0 }
    }

    /// Runs under a load that varies at random. Returns the pace of each second.
    fn run(
        governor: &mut Governor,
        config: &Config,
        nodes: usize,
        mean: f64,
        seconds: u64,
    ) -> Vec<GossipPace> {
        let mut rng = crate::base::rng::Rng::from_u64(mean.to_bits() ^ nodes as u64);
        (0..seconds)
            .map(|_| {
                let changes = (mean * (0.7 + 0.6 * rng.unit())).round() as u64;
                let counted = second(governor, changes);
                governor.step(config, nodes, RTT, counted, Governor::STEP);
                governor.pace()
            })
            .collect()
    }

    fn ratio(a: GossipPace, b: GossipPace) -> f64 {
        a.interval.as_secs_f64() / b.interval.as_secs_f64()
    }

    #[test]
    fn a_possible_goal_is_met_at_every_size() {
        for nodes in [2, 3, 10, 100, 1000, 10_000, 100_000] {
            for changes in [0.0, 1.0, 10.0] {
                let config = config(2000, 60_000);
                let mut governor = Governor::new(&config);
                run(&mut governor, &config, nodes, changes, 60);
                let outlook = governor.outlook();
                assert!(outlook.meets, "{nodes} nodes, {changes}/s: {governor:?}");
                assert!(outlook.expected.is_some_and(|it| it <= Duration::from_secs(2)));
                assert!(outlook.bytes <= 60_000.0);
            }
        }
    }

    /// After a change of the load the pace moves to its new value, does not overshoot, and stays
    /// there.
    #[test]
    fn a_change_of_the_load_moves_the_pace_once_without_overshoot() {
        for budget in [0, 3000, 10_000, 60_000] {
            let config = config(1000, budget);
            let mut governor = Governor::new(&config);
            for changes in [1.0, 40.0, 400.0, 4.0, 0.0, 30.0] {
                let paces = run(&mut governor, &config, 300, changes, 90);
                let (moving, still) = paces.split_at(Governor::SETTLES.as_secs() as usize);
                let settled = still[0];
                assert!(still.iter().all(|&pace| pace == settled), "{budget} {changes}: {still:?}");
                let (from, to) = (moving[0].interval, settled.interval);
                let (low, high) = (from.min(to), from.max(to));
                let beyond =
                    |pace: &&GossipPace| pace.interval < low / 2 || pace.interval > high * 2;
                assert_eq!(moving.iter().find(beyond), None, "{budget} {changes}: {moving:?}");
                let turns = moving.windows(3).filter(|w| {
                    let (a, b) = (ratio(w[1], w[0]) - 1.0, ratio(w[2], w[1]) - 1.0);
                    a * b < 0.0
                });
                assert!(turns.count() <= 1, "{budget} {changes}: {moving:?}");
            }
        }
    }

    /// Two nodes whose measurements differ by a fifth choose similar paces, and both are stable.
    #[test]
    fn nodes_with_different_measurements_do_not_chase_each_other() {
        let config = config(1000, 20_000);
        let [mut one, mut other] = [0; 2].map(|_| Governor::new(&config));
        for changes in [5.0, 60.0] {
            let a = run(&mut one, &config, 270, changes * 0.9, 80);
            let b = run(&mut other, &config, 330, changes * 1.1, 80);
            for (a, b) in a.iter().zip(&b).skip(40) {
                assert!((0.6..1.7).contains(&ratio(*a, *b)), "{a:?} {b:?}");
            }
            assert_eq!((a[40], b[40]), (a[79], b[79]));
        }
    }

    #[test]
    fn if_time_and_budget_conflict_the_budget_wins_and_the_outlook_reports_it() {
        let patient = Duration::from_secs(60);
        let config = Config { pause_tolerated: patient, ..config(1000, 2000) };
        let mut governor = Governor::new(&config);
        run(&mut governor, &config, 300, 100.0, 60);
        assert_eq!((governor.outlook().expected, governor.outlook().meets), (None, false));
        let headers =
            24.0 * f64::from(governor.pace().fanout) / governor.pace().interval.as_secs_f64();
        assert!(headers <= 2000.0 * HEADER_SHARE_MAX * DEAD_BAND, "{:?}", governor.pace());
        // The time is too short, but the budget is sufficient.
        let hasty = Config { spread_target: Duration::from_millis(50), ..config };
        let mut governor = Governor::new(&hasty);
        for _ in 0..60 {
            let counted = second(&governor, 1);
            governor.step(&hasty, 300, Duration::from_millis(80), counted, Governor::STEP);
        }
        let outlook = governor.outlook();
        assert!(!outlook.meets && outlook.expected.is_some(), "{outlook:?}");
    }

    #[test]
    fn whatever_is_measured_the_pace_stays_within_its_bounds() {
        let mut rng = crate::base::rng::Rng::from_u64(9);
        for _ in 0..3000 {
            let config = Config {
                probe_period: Duration::from_millis(20 + rng.below(600_000)),
                ..config(
                    rng.below(3) * 50 + rng.below(2) * rng.below(600_000),
                    rng.below(3) as usize * 30_000,
                )
            };
            let mut governor = Governor::new(&config);
            for _ in 0..20 {
                let counted = Counted {
                    changes: rng.u64() >> rng.below(64),
                    copies: rng.u64() >> rng.below(64),
                    copy_bytes: rng.u64() >> rng.below(64),
                    other_bytes: rng.u64() >> rng.below(64),
                    waits: rng.below(2),
                };
                let most = 1 << rng.below(20);
                let nodes = 1 + rng.below(most) as usize;
                let rtt = Duration::from_micros(rng.below(10_000_000));
                governor.step(&config, nodes, rtt, counted, Duration::from_millis(rng.below(3000)));
                let GossipPace { interval, fanout, sends } = governor.pace();
                assert!((INTERVAL_MIN..=INTERVAL_MAX).contains(&interval), "{governor:?}");
                assert!(FANOUTS.contains(&fanout) && (1..100).contains(&sends), "{governor:?}");
                assert!(governor.outlook().bytes.is_finite());
            }
        }
    }
}
