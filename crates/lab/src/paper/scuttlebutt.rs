//! Simulates scuttlebutt reconciliation under overload, and its flow control (van Renesse et al.,
//! LADIS 2008).

mod flow;
mod group;

use tidings_proto::base::rng::Rng;
use tidings_sim::statistics::{mean, percentile};
use tidings_sim::work::Work;

use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Origin, Row, Table, Tolerance};
use flow::{Limit, fairness, share};
use group::{Group, Order};

const PARTICIPANTS: usize = 128;
const KEYS: usize = 64;
/// Deltas per message.
const MTU: usize = 100;
/// Updates per second of the whole group.
const RATES: [f64; 4] = [64.0, 128.0, 192.0, 256.0];
/// Stale entries per node, longest staleness (s) and time to drain (s), by rate. They are from our
/// earlier simulation, because the paper has only curves.
const EARLIER: [(Order, [[f64; 3]; 4]); 4] = [
    (
        Order::PreciseOldest,
        [[177.0, 5.0, 6.0], [488.0, 6.6, 7.0], [1613.0, 19.4, 16.0], [3075.0, 34.6, 25.0]],
    ),
    (
        Order::PreciseNewest,
        [[173.0, 5.3, 6.0], [354.0, 7.7, 6.0], [662.0, 32.5, 8.0], [1756.0, 58.0, 15.0]],
    ),
    (
        Order::Breadth,
        [[172.0, 5.0, 6.0], [439.0, 7.2, 7.0], [1479.0, 30.4, 15.0], [2763.0, 49.6, 25.0]],
    ),
    (
        Order::Depth,
        [[173.0, 5.0, 6.0], [378.0, 7.3, 6.0], [888.0, 19.6, 10.0], [1889.0, 31.1, 20.0]],
    ),
];
const MEASURES: [&str; 3] = ["stale entries per node", "longest staleness, s", "drain, s"];
const STALENESS: usize = 1;
const DRAIN: usize = 2;
/// Where the staleness of scuttle-depth peaks in the paper, in seconds.
const PAPER_PEAK: &str = "24";
/// Both values are whole seconds, so each may be half a second off.
const READING_SECONDS: f64 = 1.0;
/// Updates stop after this many seconds. The second half is measured.
const UPDATES_SECONDS: u32 = 60;
const DRAIN_SECONDS_MAX: u32 = 60;
/// Every fourth participant is measured, once per second.
const SAMPLE_STRIDE: usize = 4;
/// Interval between checks of invariant C, in seconds.
const GAPS_EVERY: u32 = 5;

pub fn run(work: &Work<'_>) -> Table {
    let overloads = overloads(work);
    let controlled = controls(work);
    let mut table = Table {
        title: "Scuttlebutt under overload, and its flow control".to_owned(),
        notes: notes(),
        rows: overload_rows(&overloads, work.quick),
        charts: vec![
            overload_chart(&overloads, 0, "stale-entries"),
            overload_chart(&overloads, 1, "staleness"),
        ],
    };
    if let Some(first) = controlled.first() {
        table.rows.extend(flow_rows(&controlled));
        table.charts.push(admitted_chart(first));
    }
    table
}

fn notes() -> Vec<String> {
    [
        "The paper shows its results only as curves. The expected values for overload come from an \
         earlier simulation by this project. In the paper's Figure 2, the staleness of \
         scuttle-depth peaks near 24 s. Ours differs from that, and was measured with another load \
         schedule.",
        "128 participants with 64 keys each. Each gossips once per second (fixed period, random \
         phase) with a uniform peer, push-pull, at most 100 deltas each way. So 2 exchanges x 100 \
         deltas = 200 updates/s is the limit of the whole group; beyond it, delays grow abruptly.",
        "Updates change random keys for 60 s. Seconds 30 to 60 are measured once per second at \
         every fourth participant: mean number of entries that are not the origin's latest, and \
         the longest time that any of them has missed an update. Precise-newest has no steady \
         state above the limit: some updates wait until the end of the run, so its staleness is no \
         property of the order. Accepted for scuttle-depth: 10 % (quick: 15 %), and one second \
         more for values in whole seconds.",
        "Invariant C is checked every 5 s: a participant that claims a version of an origin has \
         every key that the origin changed up to this version.",
        "Flow control: the paper multiplies the rate by 0.75 after three overflows in a row, and \
         adds 0.2 after three exchanges with room. Our model has other constants: 0.04 updates/s \
         more after an exchange in which all own deltas fitted, and half the rate after one in \
         which they did not. Two peers divide the sum of their rates.",
        "Load under flow control: 120 s with 256 updates/s offered, the second half measured; 30 s \
         with a quarter of the message size; then 128 updates/s at the full size. The target of 10 \
         s is for the mean over time of the longest staleness. Single seconds exceed it, as the \
         next row shows.",
    ]
    .map(str::to_owned)
    .to_vec()
}

// ---- a run

/// A group with its clock: the times of gossip, the offered updates, and the limits.
struct Session {
    group: Group,
    order: Order,
    rng: Rng,
    /// (part of the second, participant), ascending.
    phases: Vec<(f64, usize)>,
    limits: Option<Vec<Limit>>,
    second: u32,
    next_update: f64,
    offered: u64,
    /// Accepted updates, by origin.
    admitted: Vec<u64>,
}

impl Session {
    fn new(order: Order, seed: u64, limits: Option<Vec<Limit>>) -> Session {
        let mut rng = Rng::from_u64(seed);
        let mut phases: Vec<_> = (0..PARTICIPANTS).map(|p| (rng.unit(), p)).collect();
        phases.sort_by(|a, b| a.0.total_cmp(&b.0));
        Session {
            group: Group::new(PARTICIPANTS, KEYS),
            order,
            rng,
            phases,
            limits,
            second: 0,
            next_update: 0.0,
            offered: 0,
            admitted: vec![0; PARTICIPANTS],
        }
    }

    /// Simulates one second with this many updates offered to the whole group.
    fn advance(&mut self, updates: f64, mtu: usize) {
        for i in 0..self.phases.len() {
            let (phase, caller) = self.phases[i];
            let now = f64::from(self.second) + phase;
            while updates > 0.0 && self.next_update <= now {
                self.offer(self.next_update);
                self.next_update += 1.0 / updates;
            }
            self.exchange(caller, mtu);
        }
        self.second += 1;
    }

    fn offer(&mut self, at: f64) {
        let (origin, key) = (self.rng.index(PARTICIPANTS), self.rng.index(KEYS));
        self.offered += 1;
        if self.limits.as_mut().is_none_or(|limits| limits[origin].admits(at)) {
            self.group.update(origin, key, at);
            self.admitted[origin] += 1;
        }
    }

    fn exchange(&mut self, caller: usize, mtu: usize) {
        let other = self.rng.index(PARTICIPANTS - 1);
        let called = other + usize::from(other >= caller);
        let push = self.group.message(caller, called, self.order, mtu, &mut self.rng);
        let pull = self.group.message(called, caller, self.order, mtu, &mut self.rng);
        self.group.apply(called, &push.deltas);
        self.group.apply(caller, &pull.deltas);
        if let Some(limits) = &mut self.limits {
            let [a, b] = limits.get_disjoint_mut([caller, called]).expect("two participants");
            share(a, b);
            a.adapt(push.own_fit);
            b.adapt(pull.own_fit);
        }
    }

    /// The current (mean stale entries, longest staleness).
    fn look(&self) -> (f64, f64) {
        let at = (0..PARTICIPANTS).step_by(SAMPLE_STRIDE);
        let seen: Vec<_> = at.map(|p| self.group.staleness(p, f64::from(self.second))).collect();
        let entries: Vec<f64> = seen.iter().map(|s| s.0 as f64).collect();
        (mean(&entries), seen.iter().map(|s| s.1).fold(0.0, f64::max))
    }
}

// ---- overload without flow control

/// The results of one run at one rate.
#[derive(Clone, Copy)]
struct Overload {
    order: Order,
    rate: usize,
    /// In the order of [`MEASURES`].
    measured: [f64; 3],
    gaps: usize,
    /// Size of both digests of an exchange, per origin.
    digest_bytes: f64,
}

fn overloads(work: &Work<'_>) -> Vec<Overload> {
    let mut cells = Vec::new();
    for order in Order::ALL {
        let runs = match (work.quick, order) {
            (false, _) => 6,
            (true, Order::Depth) => 2,
            (true, _) => 1,
        };
        let of_rate = |rate| (0..runs).map(move |run| (order, rate, run));
        cells.extend((0..RATES.len()).step_by(work.thinning).flat_map(of_rate));
    }
    let run = |&(order, rate, run): &(Order, usize, u64)| overload(order, rate, work.seed + run);
    work.map("scuttlebutt overload", &cells, run).into_iter().flatten().collect()
}

fn overload(order: Order, rate: usize, seed: u64) -> Overload {
    let mut session = Session::new(order, seed, None);
    let (mut entries, mut longest, mut gaps) = (Vec::new(), Vec::new(), 0);
    for second in 1..=UPDATES_SECONDS {
        session.advance(RATES[rate], MTU);
        if second % GAPS_EVERY == 0 {
            gaps += session.group.gaps();
        }
        if second > UPDATES_SECONDS / 2 {
            let looked = session.look();
            entries.push(looked.0);
            longest.push(looked.1);
        }
    }
    let digest = 2 * session.group.digest_bytes(0);
    let mut drain = 0;
    while !session.group.all_equal() && drain < DRAIN_SECONDS_MAX {
        session.advance(0.0, MTU);
        drain += 1;
    }
    Overload {
        order,
        rate,
        measured: [mean(&entries), mean(&longest), f64::from(drain)],
        gaps,
        digest_bytes: digest as f64 / PARTICIPANTS as f64,
    }
}

fn overload_rows(overloads: &[Overload], quick: bool) -> Vec<Row> {
    let mut rows = Vec::new();
    for (order, by_rate) in EARLIER {
        for (rate, of_rate) in by_rate.iter().enumerate() {
            for (measure, &earlier) in of_rate.iter().enumerate() {
                let Some((ours, se)) = average(overloads, order, rate, measure) else { continue };
                let what =
                    format!("{}, {} updates/s: {}", order.as_str(), RATES[rate], MEASURES[measure]);
                let mut row = Row::new(what, ours, se);

                // Only the order without gaps is checked; few runs have a wider limit.
                let share = if quick { 0.15 } else { 0.10 };
                let tolerance =
                    earlier * share + if measure == DRAIN { READING_SECONDS } else { 0.0 };
                row = match order {
                    Order::Depth => row.checked_against_earlier(earlier, tolerance),
                    _ => row.beside(earlier, Origin::OwnSimulation),
                };

                if (order, rate, measure) == (Order::Depth, RATES.len() - 1, STALENESS) {
                    let figure = Origin::Printed("peak of Figure 2");
                    row = row.compared_with_printed(PAPER_PEAK, figure);
                }
                rows.push(row);
            }
        }
    }
    let gaps = |free: bool| -> f64 {
        let of = overloads.iter().filter(|o| o.order.is_gap_free() == free);
        of.map(|o| o.gaps as f64).sum()
    };
    let digest = overloads.iter().map(|o| o.digest_bytes).fold(0.0, f64::max);
    rows.extend([
        target(
            "invariant C broken in the gap-free orders, times",
            gaps(true),
            Tolerance::AtMost(0.0),
        ),
        target(
            "invariant C broken in the precise orders, times",
            gaps(false),
            Tolerance::AtLeast(1.0),
        ),
        target("digest bytes per exchange and origin", digest, Tolerance::AtMost(12.0)),
    ]);
    rows
}

fn average(
    overloads: &[Overload],
    order: Order,
    rate: usize,
    measure: usize,
) -> Option<(f64, f64)> {
    let of = overloads.iter().filter(|o| o.order == order && o.rate == rate);
    let values: Vec<f64> = of.map(|o| o.measured[measure]).collect();
    let se = tidings_sim::statistics::deviation(&values) / (values.len().max(1) as f64).sqrt();
    (!values.is_empty()).then(|| (mean(&values), se))
}

fn target(what: &str, ours: f64, bar: Tolerance) -> Row {
    Row::new(what, ours, 0.0).checked(bar, Origin::OwnTarget)
}

fn overload_chart(overloads: &[Overload], measure: usize, name: &str) -> Chart {
    let mut series = Vec::new();
    for (order, earlier) in EARLIER {
        let ours = |rate: usize| average(overloads, order, rate, measure).map(|(y, _)| y);
        let points = (0..RATES.len()).filter_map(|r| Some((RATES[r], ours(r)?))).collect();
        series.push(Series::new(order.as_str(), Style::Line, points));
        if order == Order::Depth {
            let points = RATES.iter().zip(earlier).map(|(&x, y)| (x, y[measure])).collect();
            let label = format!("{}, our earlier simulation", order.as_str());
            series.push(Series::new(label, Style::Dashed, points));
        }
    }
    Chart {
        name: format!("scuttlebutt-{name}"),
        title: format!("Scuttlebutt under overload: {}", MEASURES[measure]),
        x: Axis::linear("updates offered per second"),
        y: Axis::linear(MEASURES[measure]),
        series,
    }
}

// ---- flow control

/// (until second, updates offered per second, deltas per message).
const LOAD_SCHEDULE: [(u32, f64, usize); 3] =
    [(120, 256.0, MTU), (150, 256.0, MTU / 4), (210, 128.0, MTU)];
const SETTLED: u32 = 60;

/// The results of one run with flow control.
struct Controlled {
    /// Accepted updates of the whole group, per second.
    admitted: Vec<f64>,
    settled_rate: f64,
    /// The longest staleness of each second, averaged, and the longest of all.
    staleness: f64,
    staleness_max: f64,
    fairness: f64,
    /// The lowest accepted rate while messages were small.
    squeezed_rate: f64,
    /// Seconds until all offered updates are accepted again.
    recovery: f64,
}

fn controls(work: &Work<'_>) -> Vec<Controlled> {
    let runs: Vec<u64> = (0..if work.quick { 1 } else { 6 }).collect();
    let run = |&run: &u64| controlled(work.seed + run);
    work.map("scuttlebutt flow control", &runs, run).into_iter().flatten().collect()
}

fn controlled(seed: u64) -> Controlled {
    let (overload_ends, offered, _) = LOAD_SCHEDULE[0];
    let each = offered / PARTICIPANTS as f64;
    let limits = vec![Limit::new(each, each); PARTICIPANTS];
    let mut session = Session::new(Order::Depth, seed, Some(limits));
    let (mut admitted, mut longest) = (Vec::new(), Vec::new());
    let (mut at_settled, mut at_end) = (Vec::new(), Vec::new());
    for (until, updates, mtu) in LOAD_SCHEDULE {
        let wanted = updates / PARTICIPANTS as f64;
        session.limits.iter_mut().flatten().for_each(|l| l.wanted = wanted);
        while session.second < until {
            let before: u64 = session.admitted.iter().sum();
            session.advance(updates, mtu);
            admitted.push((session.admitted.iter().sum::<u64>() - before) as f64);
            if (SETTLED..overload_ends).contains(&session.second) {
                longest.push(session.look().1);
            }
            match session.second {
                s if s == SETTLED => at_settled = session.admitted.clone(),
                s if s == overload_ends => at_end = session.admitted.clone(),
                _ => {}
            }
        }
    }
    let shares: Vec<f64> = at_end.iter().zip(&at_settled).map(|(b, a)| (b - a) as f64).collect();
    let seconds = |from: u32, to: u32| &admitted[from as usize..to as usize];
    let (slack_begins, slack) = (LOAD_SCHEDULE[1].0, LOAD_SCHEDULE[2].1);
    Controlled {
        settled_rate: mean(seconds(SETTLED, overload_ends)),
        staleness: mean(&longest),
        staleness_max: percentile(&longest, 1.0),
        fairness: fairness(&shares),
        squeezed_rate: percentile(seconds(overload_ends, slack_begins), 0.0),
        recovery: recovery(seconds(slack_begins, LOAD_SCHEDULE[2].0), slack),
        admitted,
    }
}

/// Seconds until the accepted rate, averaged over five seconds, reaches 98 % of the offered one.
fn recovery(admitted: &[f64], offered: f64) -> f64 {
    let full = |window: &[f64]| mean(window) >= 0.98 * offered;
    admitted.windows(5).position(full).map_or(f64::INFINITY, |at| at as f64)
}

fn flow_rows(controlled: &[Controlled]) -> Vec<Row> {
    let worst = |of: fn(&Controlled) -> f64, pick: fn(f64, f64) -> f64| {
        controlled.iter().map(of).reduce(pick).expect("one run at least")
    };
    let rates: Vec<f64> = controlled.iter().map(|c| c.settled_rate).collect();
    let se = tidings_sim::statistics::deviation(&rates) / (rates.len() as f64).sqrt();
    let settled =
        Row::new("AIMD, 256 updates/s offered: admitted rate, updates/s", mean(&rates), se)
            .checked(Tolerance::Near { of: 172.5, tolerance: 22.5 }, Origin::OwnTarget);
    vec![
        settled,
        target(
            "AIMD: mean over time of the longest staleness, s, worst run",
            worst(|c| c.staleness, f64::max),
            Tolerance::AtMost(10.0),
        ),
        Row::new(
            "AIMD: longest staleness at any second of any run, s",
            worst(|c| c.staleness_max, f64::max),
            0.0,
        ),
        target(
            "AIMD: Jain fairness across origins, worst run",
            worst(|c| c.fairness, f64::min),
            Tolerance::AtLeast(0.95),
        ),
        target(
            "AIMD, messages a quarter as large: lowest admitted rate, updates/s",
            worst(|c| c.squeezed_rate, f64::max),
            Tolerance::AtMost(50.0),
        ),
        target(
            "AIMD: until all of 128 updates/s is admitted again, worst run, s",
            worst(|c| c.recovery, f64::max),
            Tolerance::AtMost(30.0),
        ),
    ]
}

fn admitted_chart(run: &Controlled) -> Chart {
    let seconds = |s: usize| s as f64 + 1.0;
    let points = run.admitted.iter().enumerate().map(|(s, &y)| (seconds(s), y)).collect();
    let mut offered = Vec::new();
    let mut from = 0.0;
    for (until, updates, _) in LOAD_SCHEDULE {
        offered.extend([(from, updates), (f64::from(until), updates)]);
        from = f64::from(until);
    }
    Chart {
        name: "scuttlebutt-admitted".to_owned(),
        title: "Scuttlebutt with flow control: updates admitted per second".to_owned(),
        x: Axis::linear("seconds"),
        y: Axis::linear("updates per second, whole group"),
        series: vec![
            Series::new("offered", Style::Dashed, offered),
            Series::new("admitted", Style::Line, points),
        ],
    }
}
