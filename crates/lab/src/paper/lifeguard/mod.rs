//! Compares a model of memberlist with the tables of Lifeguard (Dadgar, Phillips, Currey 2017), and
//! runs our core with the same blocked members.

mod expected;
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

use self::expected::{ModelExpectation, PaperShares, TABLE_IV, TABLE_VI};
use self::grid::{ANOMALOUS, Combination, Tally, cells};
use self::rules::CONFIGURATIONS;
use crate::paper::lan_with_random_probes;
use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Origin, Row, Table, Tolerance};

/// The results of one configuration for each combination.
struct GridResults {
    label: String,
    cells: Vec<(Combination, Tally)>,
    all: Tally,
}

/// Only the whole grid is compared with the paper.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GridSize {
    Quick,
    Whole,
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
    let grid = if work.quick { GridSize::Quick } else { GridSize::Whole };
    table.rows.extend(swim_rows(grid, swim));
    for (outcome, expected) in models[1..].iter().zip(&expected::MODELS) {
        table.rows.extend(model_rows(grid, swim, outcome, expected));
    }
    for (outcome, bars) in &ours {
        table.rows.extend(our_rows(grid, swim, outcome, *bars));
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
        "The paper's values are second-hand copies of Tables IV and VI, and hold for alpha 5 only. \
         The accepted ranges of the models are ours: they surround an earlier simulation by this \
         project, or, for FP- and for --quick, earlier runs of this model. FP come in bursts of \
         about a hundred (one outdated verdict that reaches all members), so seeds differ by a \
         tenth of SWIM's value."
            .to_owned(),
        "The model differs from the paper in most shares, and far more of its FP are at healthy \
         members. One reason is that a running probe times out while its process is blocked. In \
         our runs where it waited for the sends to its helpers instead, as memberlist's code does, \
         SWIM's FP fell to a third and FP- to 1 % of them. The ratios of LHA-Suspicion, Buddy and \
         Lifeguard stayed, so we cannot explain their differences."
            .to_owned(),
        "Ours: the unmodified core with the same blocked members. Its driver is one loop, so a \
         blocked process stops completely, with its timers, and notices it afterwards. The model's \
         timers keep running, so the core's FP are not comparable with the model's or the paper's. \
         The core is also another protocol, so its messages and bytes differ."
            .to_owned(),
        "The crash is silent: no port refuses connections. Messages are datagrams, stream requests \
         and received responses."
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

fn swim_rows(grid: GridSize, swim: &GridResults) -> [Row; 4] {
    let row = |what: &str, ours, se| Row::new(format!("model, SWIM: {what}"), ours, se);
    let Tally { false_dead, false_dead_healthy, .. } = swim.all;

    let mut events = row("FP events", false_dead as f64, 0.0);
    let mut healthy = row("FP-, % of its FP", percent(false_dead_healthy, false_dead), 0.0);
    if grid == GridSize::Whole {
        events = events.beside(expected::SWIM_FALSE_DEAD, Origin::OwnSimulation);
        healthy = healthy.compared_with_printed(expected::SWIM_HEALTHY_SHARE, TABLE_IV);
    }

    let detection = detection_row(swim, expected::SWIM_DETECTION);
    [events, row("FP- events", false_dead_healthy as f64, 0.0), healthy, detection]
}

fn model_rows(
    grid: GridSize,
    swim: &GridResults,
    outcome: &GridResults,
    expected: &ModelExpectation,
) -> [Row; 4] {
    let (paper, ranges) = match grid {
        GridSize::Quick => (None, expected.quick_grid),
        GridSize::Whole => (expected.paper, expected.whole_grid),
    };
    let name = format!("model, {}", outcome.label);
    let [false_dead, healthy, messages] = share_rows(&name, swim, outcome, paper);

    [
        false_dead.checked(ranges.false_dead, Origin::OwnSimulation),
        healthy.checked(ranges.false_dead_healthy, Origin::OwnSimulation),
        messages.checked(ranges.messages, Origin::OwnSimulation),
        detection_row(outcome, expected.detection),
    ]
}

fn detection_row(model: &GridResults, earlier: f64) -> Row {
    let what = format!("model, {}: median first detection, s", model.label);
    let se = model.median_error();
    Row::new(what, model.median(), se).checked_against_earlier(earlier, 3.0 * se)
}

/// FP, FP- and messages, in percent of plain SWIM.
fn share_rows(
    name: &str,
    swim: &GridResults,
    outcome: &GridResults,
    paper: Option<PaperShares>,
) -> [Row; 3] {
    let share = |what: &str, part: fn(&Tally) -> u64| {
        let ours = percent(part(&outcome.all), part(&swim.all));
        Row::new(format!("{name}: {what}, % of SWIM"), ours, 0.0)
    };
    let false_dead = share("FP", |tally| tally.false_dead);
    let healthy = share("FP-", |tally| tally.false_dead_healthy);
    let messages = share("messages", |tally| tally.messages);

    let Some(paper) = paper else { return [false_dead, healthy, messages] };
    [
        false_dead.compared_with_printed(paper.false_dead, TABLE_IV),
        healthy.compared_with_printed(paper.false_dead_healthy, TABLE_IV),
        messages.compared_with_printed(paper.messages, TABLE_VI),
    ]
}

// Ours.

/// Our targets for the core, in percent of plain SWIM, and the paper's shares at the same alpha.
#[derive(Clone, Copy)]
struct Bars {
    messages: f64,
    latency: f64,
    paper: Option<PaperShares>,
}

/// The quick form omits alpha 4, because it takes longest and the LAN profile has the same limits.
fn configurations_of_ours(quick: bool) -> Vec<(&'static str, Config, Bars)> {
    let with = |latency, paper| Bars { messages: 111.0, latency, paper };
    let mut all = vec![
        ("ours at alpha=5", ours::matched(5.0), with(100.0, Some(expected::LIFEGUARD))),
        ("ours at alpha=4", ours::matched(4.0), with(84.0, None)),
        ("ours, LAN profile", lan_with_random_probes(), with(84.0, None)),
    ];
    if quick {
        all.remove(1);
    }
    all
}

fn our_rows(grid: GridSize, swim: &GridResults, outcome: &GridResults, bars: Bars) -> [Row; 7] {
    let row = |what: &str, ours, se| Row::new(format!("{}: {what}", outcome.label), ours, se);
    let target = |row: Row, most| row.checked(Tolerance::AtMost(most), Origin::OwnTarget);

    let paper = bars.paper.filter(|_| grid == GridSize::Whole);
    let [false_dead, healthy, messages] = share_rows(&outcome.label, swim, outcome, paper);
    let mut bytes = row("bytes, % of SWIM", percent(outcome.all.bytes, swim.all.bytes), 0.0);
    if paper.is_some() {
        bytes = bytes.compared_with_printed(expected::LIFEGUARD_BYTES, TABLE_VI);
    }

    // Two medians of this many crashes can differ this much by chance.
    let ratio = 100.0 * outcome.median() / swim.median();
    let relative = |results: &GridResults| results.median_error() / results.median();
    let se = ratio * relative(outcome).hypot(relative(swim));

    [
        target(row("FP events", outcome.all.false_dead as f64, 0.0), 0.0),
        false_dead,
        healthy,
        target(messages, bars.messages),
        bytes,
        target(row("median first detection, % of SWIM", ratio, se), bars.latency + 2.0 * se),
        row("p99 of the first detection, s", percentile(&outcome.all.detections, 0.99), 0.0),
    ]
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

    let what = format!("ours, LAN profile: false deaths in {seconds} s at 10 % loss, n={n}");
    let ours = dead.into_iter().flatten().next().map_or(f64::NAN, |dead| dead as f64);
    Row::new(what, ours, 0.0).checked(Tolerance::AtMost(0.0), Origin::OwnTarget)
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
        title: "False positives by number of blocked members (0 is shown as 0.5)".to_owned(),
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
