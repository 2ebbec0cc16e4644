//! Reproduces the tables of Lifeguard (Dadgar, Phillips, Currey 2017) with a model of memberlist,
//! and compares our core under the same conditions.

pub mod grid;
pub mod model;
pub mod ours;
pub mod rules;
pub mod updates;

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::io::MemberChange;
use tidings_sim::network::Conditions;
use tidings_sim::statistics::{deviation, percentile};
use tidings_sim::work::Work;
use tidings_sim::world::{World, WorldConfig};

use self::grid::{ANOMALOUS, Combination, Tally, cells};
use self::rules::CONFIGURATIONS;
use crate::paper::lan_with_random_probes;
use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Row, Table, Tolerance};

/// The values of Table IV for a configuration, in percent of plain SWIM (messages and false
/// positives), and those of an independent simulation, which the model must reproduce.
struct Published {
    false_dead: Option<f64>,
    false_dead_healthy: Option<f64>,
    messages: Option<f64>,
    /// False positives with their tolerance, messages, and seconds to the first detection.
    reproduced: (f64, f64, f64, f64),
}

/// In the order of [`CONFIGURATIONS`], without plain SWIM.
const PUBLISHED: [Published; 6] = [
    published(Some((67.72, 32.88, 98.46)), (79.8, 10.0, 94.4, 12.38)),
    published(Some((3.00, 6.71, 111.31)), (1.15, 0.5, 119.3, 12.24)),
    published(Some((94.08, 44.57, 100.07)), (100.1, 6.0, 100.0, 12.26)),
    published(Some((1.53, 1.89, 110.59)), (0.89, 0.5, 113.7, 12.32)),
    published(None, (1.74, 0.8, 112.7, 10.22)),
    published(None, (21.9, 6.0, 109.3, 6.35)),
];

const fn published(table: Option<(f64, f64, f64)>, reproduced: (f64, f64, f64, f64)) -> Published {
    match table {
        Some((all, healthy, messages)) => Published {
            false_dead: Some(all),
            false_dead_healthy: Some(healthy),
            messages: Some(messages),
            reproduced,
        },
        None => {
            Published { false_dead: None, false_dead_healthy: None, messages: None, reproduced }
        }
    }
}

/// The results of one configuration for each combination.
struct GridResults {
    label: String,
    cells: Vec<(Combination, Tally)>,
    all: Tally,
}

pub(super) fn run(work: &Work<'_>) -> Table {
    let cells = cells(work.quick, work.seed);
    let mut table = Table {
        title: "Lifeguard: false positives while members are blocked".to_owned(),
        notes: notes(cells.len()),
        ..Table::default()
    };
    let simulate = |label: &str, run: &(dyn Fn(&Combination) -> Tally + Sync)| {
        let tallies = work.map(label, &cells, run);
        let cells = cells.iter().copied().zip(tallies).filter_map(|(c, t)| Some((c, t?)));
        GridResults::of(label, cells.collect())
    };
    // The bars hold only for the whole mixture of cells, so thinning leaves out configurations.
    let modelled = &CONFIGURATIONS[..CONFIGURATIONS.len().div_ceil(work.thinning)];
    let models: Vec<GridResults> =
        modelled.iter().map(|s| simulate(s.label, &|c| model::simulate(s, c))).collect();
    let ours: Vec<(GridResults, Bars)> = configurations_of_ours(work.quick)
        .into_iter()
        .step_by(work.thinning)
        .map(|(label, config, bars)| (simulate(label, &|c| ours::simulate(&config, c)), bars))
        .collect();
    let swim = &models[0];
    if swim.all.detections.is_empty() || work.stopped() {
        return table; // stopped before there is anything to compare with
    }
    model_rows(work.quick, swim, &models[1..], &mut table);
    for (outcome, bars) in &ours {
        our_rows(swim, outcome, *bars, &mut table);
    }
    table.rows.push(an_hour_of_loss(work));
    // The parts of Lifeguard alone are only in the table, so that each line has its own colour.
    let drawn =
        models.iter().filter(|o| !["LHA-Probe", "LHA-Suspicion", "Buddy"].contains(&&*o.label));
    let all: Vec<&GridResults> = drawn.chain(ours.iter().map(|(o, _)| o)).collect();
    table.charts = vec![by_anomalous(&all), by_latency(&all)];
    table
}

fn notes(cells: usize) -> Vec<String> {
    vec![
        format!(
            "128 members, {cells} cells: C of {{1, 4, 8, 16, 24, 32}} members are blocked together \
             for D of {{0.5, 2, 4, 8, 16, 33 s}}, and run for I of {{4 ms to 16 s, times four}} in \
             between, 120 s each. After 60 s, a healthy member crashes. Links of 0.5 to 1 ms."
        ),
        "Models: memberlist, message by message. A blocked process reads nothing, its sending \
         loops stop at their first send, a running probe times out, and suspicion timers run. \
         Afterwards the queue is handled in order, 50 us per message. FP: a member that was never \
         blocked is declared dead at any member. FP-: at one that was never blocked either."
            .to_owned(),
        "The published values of the models are those of Table IV. The accepted ones come from an \
         independent simulation. FP come in bursts of about a hundred (one outdated verdict that \
         reaches all members), so seeds differ by a tenth of SWIM's value."
            .to_owned(),
        "If a running probe waits for the sends to its helpers instead, as memberlist's code \
         does, SWIM's FP fall to a third and FP- to 1 % of them (the paper: 0.4 %); the ratios of \
         LHA-Suspicion, Buddy and Lifeguard stay."
            .to_owned(),
        "Ours: the unmodified core under the same conditions. Its driver is one loop, so a blocked \
         process stops completely, with its timers, and notices it afterwards. The crash is \
         silent: no port refuses connections. Messages are datagrams, stream requests and received \
         responses."
            .to_owned(),
    ]
}

impl GridResults {
    fn of(label: &str, cells: Vec<(Combination, Tally)>) -> GridResults {
        let mut all = Tally::default();
        cells.iter().for_each(|(_, tally)| all.add(tally));
        GridResults { label: label.to_owned(), cells, all }
    }

    fn median(&self) -> f64 {
        percentile(&self.all.detections, 0.5)
    }

    /// The standard error of the median, for a normal distribution.
    fn median_error(&self) -> f64 {
        let found = &self.all.detections;
        1.253 * deviation(found) / (found.len() as f64).sqrt()
    }
}

fn percent(part: u64, whole: u64) -> f64 {
    100.0 * part as f64 / whole.max(1) as f64
}

// The models.

fn model_rows(quick: bool, swim: &GridResults, others: &[GridResults], table: &mut Table) {
    let plain = |what: &str, ours, bar| Row {
        what: format!("model, SWIM: {what}"),
        paper: None,
        ours,
        se: 0.0,
        bar,
    };
    let fp =
        plain("FP events (49,325 in the simulation)", swim.all.false_dead as f64, Tolerance::None);
    table.rows.push(fp);
    let healthy = swim.all.false_dead_healthy as f64;
    table.rows.push(plain("FP- events", healthy, Tolerance::None));
    let near = Tolerance::Near { of: 12.26, tolerance: 3.0 * swim.median_error() };
    table.rows.push(Row {
        paper: Some(12.4),
        se: swim.median_error(),
        ..plain("median first detection, s", swim.median(), near)
    });
    for (outcome, published) in others.iter().zip(PUBLISHED) {
        // The quick form has few combinations, chosen for their false positives, so the shares
        // differ.
        let near = |of, tolerance| match quick {
            true => Tolerance::None,
            false => Tolerance::Near { of, tolerance },
        };
        let (fp, fp_tolerance, messages, latency) = published.reproduced;
        let share = |part: fn(&Tally) -> u64| percent(part(&outcome.all), part(&swim.all));
        let mut put = |what: &str, paper, ours, se, bar| {
            let what = format!("model, {}: {what}", outcome.label);
            table.rows.push(Row { what, paper, ours, se, bar });
        };
        let bar = near(fp, fp_tolerance);
        put("FP, % of SWIM", published.false_dead, share(|t| t.false_dead), 0.0, bar);
        let healthy = share(|t| t.false_dead_healthy);
        put("FP-, % of SWIM", published.false_dead_healthy, healthy, 0.0, Tolerance::None);
        let bar = near(messages, 3.0);
        put("messages, % of SWIM", published.messages, share(|t| t.messages), 0.0, bar);
        let se = outcome.median_error();
        let bar = Tolerance::Near { of: latency, tolerance: 3.0 * se };
        put("median first detection, s", None, outcome.median(), se, bar);
    }
}

// Ours.

/// What the core has to achieve, in percent of plain SWIM under the same conditions.
#[derive(Clone, Copy)]
struct Bars {
    messages: f64,
    latency: f64,
}

/// The quick form omits alpha 4, because it takes longest and the LAN profile has the same limits.
fn configurations_of_ours(quick: bool) -> Vec<(&'static str, Config, Bars)> {
    let with = |latency| Bars { messages: 111.0, latency };
    let mut all = vec![
        ("ours at alpha=5", ours::matched(5.0), with(100.0)),
        ("ours at alpha=4", ours::matched(4.0), with(84.0)),
        ("ours, LAN profile", lan_with_random_probes(), with(84.0)),
    ];
    if quick {
        all.remove(1);
    }
    all
}

fn our_rows(swim: &GridResults, outcome: &GridResults, bars: Bars, table: &mut Table) {
    let share = |part: fn(&Tally) -> u64| percent(part(&outcome.all), part(&swim.all));
    let mut put = |what: &str, paper, ours, se, bar| {
        table.rows.push(Row { what: format!("{}: {what}", outcome.label), paper, ours, se, bar });
    };
    put("FP events", None, outcome.all.false_dead as f64, 0.0, Tolerance::None);
    put("FP, % of SWIM", Some(1.53), share(|t| t.false_dead), 0.0, Tolerance::AtMost(1.5));
    let healthy = share(|t| t.false_dead_healthy);
    put("FP-, % of SWIM", Some(1.89), healthy, 0.0, Tolerance::AtMost(1.9));
    let bar = Tolerance::AtMost(bars.messages);
    put("messages, % of SWIM", Some(110.59), share(|t| t.messages), 0.0, bar);
    put("bytes, % of SWIM", Some(97.97), share(|t| t.bytes), 0.0, Tolerance::None);
    // Two medians of this many crashes can differ this much by chance.
    let ratio = 100.0 * outcome.median() / swim.median();
    let relative = |o: &GridResults| o.median_error() / o.median();
    let se = ratio * relative(outcome).hypot(relative(swim));
    let bar = Tolerance::AtMost(bars.latency + 2.0 * se);
    put("median first detection, % of SWIM", Some(bars.latency), ratio, se, bar);
    let p99 = percentile(&outcome.all.detections, 0.99);
    put("p99 of the first detection, s", None, p99, 0.0, Tolerance::None);
}

/// No blocked members, but 10 % packet loss.
fn an_hour_of_loss(work: &Work<'_>) -> Row {
    let (n, seconds) = (200, if work.quick { 120 } else { 3600 });
    let dead = work.map("ten percent loss", &[work.seed], |&seed| {
        let conditions = Conditions { loss: 0.1, ..Conditions::lan() };
        let config = WorldConfig { conditions, checks: false, ..WorldConfig::default() };
        let mut world = World::converged(seed, config, n, &lan_with_random_probes());
        world.run_for(Duration::from_secs(seconds));
        world.seen().counts.of(MemberChange::Failed)
    });
    Row {
        what: format!("ours, LAN profile: false deaths in {seconds} s at 10 % loss, n={n}"),
        paper: None,
        ours: dead.into_iter().flatten().next().map_or(f64::NAN, |dead| dead as f64),
        se: 0.0,
        bar: Tolerance::AtMost(0.0),
    }
}

// Charts.

/// Stands for zero on a logarithmic axis.
const NOTHING: f64 = 0.5;

fn by_anomalous(all: &[&GridResults]) -> Chart {
    let series = all.iter().map(|outcome| {
        let dead = |anomalous: usize| {
            let cells = outcome.cells.iter().filter(|(c, _)| c.anomalous == anomalous);
            cells.map(|(_, t)| t.false_dead).sum::<u64>()
        };
        let shown = |c: &usize| outcome.cells.iter().any(|(cell, _)| cell.anomalous == *c);
        let points = ANOMALOUS.into_iter().filter(shown);
        let points = points.map(|c| (c as f64, (dead(c) as f64).max(NOTHING))).collect();
        Series::new(outcome.label.clone(), Style::Line, points)
    });
    Chart {
        name: "lifeguard-false-positives".to_owned(),
        title: "False positives by number of blocked members (Lifeguard Fig 2; 0 is shown as 0.5)"
            .to_owned(),
        x: Axis::linear("members blocked at the same time"),
        y: Axis::logarithmic("false positives"),
        series: series.collect(),
    }
}

fn by_latency(all: &[&GridResults]) -> Chart {
    let series = all.iter().map(|outcome| {
        let quantile = |i: usize| i as f64 / 50.0;
        let points =
            (1..50).map(|i| (percentile(&outcome.all.detections, quantile(i)), quantile(i)));
        Series::new(outcome.label.clone(), Style::Line, points.collect())
    });
    Chart {
        name: "lifeguard-detection".to_owned(),
        title: "First detection of a silent crash while members are blocked".to_owned(),
        x: Axis::linear("seconds after the crash"),
        y: Axis::linear("share of crashes detected"),
        series: series.collect(),
    }
}
