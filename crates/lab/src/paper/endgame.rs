//! Follows section 1.3 of Demers et al. 1987: how many nodes anti-entropy leaves without an
//! update after each cycle, from 10 % that miss it, and after rumor mongering.

use tidings_sim::statistics::{deviation, mean};
use tidings_sim::work::Work;

use crate::epidemic::rumor::{self, Interest, Rumor, Stop};
use crate::epidemic::{Mode, Setting, chain, each_run, rounds};
use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Origin, Row, Table, Tolerance};

const NODES: u64 = 1_000_000;
/// Nodes without the update before and after each cycle, from our earlier simulation: one run each
/// with 10^6 nodes.
const EARLIER: [(Mode, &[f64]); 3] = [
    (Mode::Push, &[1e5, 40_589.0, 15_623.0, 5_772.0, 2_096.0, 769.0, 272.0, 118.0, 35.0, 14.0]),
    (Mode::Pull, &[1e5, 9_979.0, 95.0, 0.0]),
    (Mode::PushPull, &[1e5, 4_039.0, 7.0, 0.0]),
];

pub(super) fn run(work: &Work<'_>) -> Table {
    let mut table = Table {
        title: "The last nodes: anti-entropy with one contact per node and cycle".to_owned(),
        notes: vec![
            "The expected counts of each cycle are single runs of an earlier simulation by this \
             project, so three standard deviations are accepted. Counts so small that this would \
             accept 0 are not checked."
                .to_owned(),
            "The paper's formulas are p' = p^2 for pull, and p' = p (1 - 1/n)^(n (1 - p)) for \
             push. For push-pull, we apply both."
                .to_owned(),
            "Nodes missed by rumor mongering: push-pull, feedback, counter k = 2, minimised; then \
             one cycle of push-pull anti-entropy."
                .to_owned(),
        ],
        ..Table::default()
    };
    for add in [from_ten_percent, ten_thousand, after_a_broadcast] {
        if !work.stopped() {
            add(work, &mut table);
        }
    }
    table
}

fn setting(mode: Mode, nodes: u64) -> Setting {
    Setting { mode, nodes, fanout: 1, loss: 0.0 }
}

/// From 10 % of a million nodes, cycle by cycle.
fn from_ten_percent(work: &Work<'_>, table: &mut Table) {
    let runs = if work.quick { 1_000 } else { 10_000 };
    let mut series = Vec::new();
    for (mode, earlier_counts) in EARLIER {
        let curves = each_run("endgames", runs, work, |rng| {
            let mut left = Vec::new();
            let tenth = NODES / 10;
            chain::run_from(&setting(mode, NODES), tenth, rng, &mut |n| left.push(n as f64));
            left
        });
        if work.stopped() {
            return;
        }
        let at = |cycle: usize| -> Vec<f64> {
            curves.iter().map(|left| left.get(cycle).copied().unwrap_or(0.0)).collect()
        };
        let mut points = vec![(0.0, 1e5)];
        for (cycle, &earlier) in earlier_counts.iter().enumerate().skip(1) {
            let left = at(cycle);
            let (ours, sd, runs) = (mean(&left), deviation(&left), runs as f64);
            let tolerance = 3.0 * sd * (1.0 + 1.0 / runs).sqrt() + 0.5;

            let what = format!("{}, 10 % of 10^6: nodes left after cycle {cycle}", mode.as_str());
            let row = Row::new(what, ours, sd / runs.sqrt());
            table.rows.push(if earlier > 0.0 {
                row.checked_against_earlier(earlier, tolerance)
            } else {
                row.beside(earlier, Origin::OwnSimulation)
            });
            points.push((cycle as f64, ours));
        }
        table.rows.push(law(mode, &at(1)));
        let theory = std::iter::successors(Some(0.1), |&p| Some(after_cycle(mode, p)));
        let theory = theory.take(points.len()).map(|p| p * NODES as f64).enumerate();
        let label = format!("{}, {}", mode.as_str(), law_origin(mode).kind().label());
        series.push(Series::new(mode.as_str(), Style::Line, points));
        let theory = theory.map(|(cycle, left)| (cycle as f64, left));
        series.push(Series::new(label, Style::Dashed, theory.collect()));
    }
    table.charts.push(Chart {
        name: "endgame".to_owned(),
        title: "Nodes without the update, from 10 % of 10^6".to_owned(),
        x: Axis::linear("cycles"),
        y: Axis::logarithmic("nodes without the update"),
        series,
    });
}

/// The share of nodes without the update after a cycle, from the share before it.
fn after_cycle(mode: Mode, p: f64) -> f64 {
    let n = NODES as f64;
    let by_push = (n * (1.0 - p) * (-1.0 / n).ln_1p()).exp();
    let push = if mode.pushes() { by_push } else { 1.0 };
    let pull = if mode.pulls() { p } else { 1.0 };
    p * push * pull
}

fn law(mode: Mode, left: &[f64]) -> Row {
    let says = after_cycle(mode, 0.1) * NODES as f64;
    let se = deviation(left) / (left.len() as f64).sqrt();

    let what = format!(
        "{}, 10 % of 10^6: nodes left after cycle 1, compared with the formula",
        mode.as_str()
    );
    let range = Tolerance::Near { of: says, tolerance: 4.0 * se };
    Row::new(what, mean(left), se).checked(range, law_origin(mode))
}

fn law_origin(mode: Mode) -> Origin {
    match mode {
        Mode::Push => Origin::Formula("for push"),
        Mode::Pull => Origin::Formula("for pull"),
        Mode::PushPull => Origin::OwnFormula,
    }
}

/// From 10 % of ten thousand nodes, node by node: cycles until all have the update.
fn ten_thousand(work: &Work<'_>, table: &mut Table) {
    let (runs, nodes) = (if work.quick { 500 } else { 10_000 }, 10_000);
    for mode in Mode::ALL {
        let cycles = each_run("endgames node by node", runs, work, |rng| {
            rounds::run_from(&setting(mode, nodes), nodes as u32 / 10, rng, &mut |_| {}).rounds
        });
        if work.stopped() {
            return;
        }
        let share =
            mean(&cycles.iter().map(|&c| f64::from(u8::from(c <= 3.0))).collect::<Vec<_>>());

        let what = format!("{}, 10 % of 10^4: share of runs done in 3 cycles", mode.as_str());
        let row = Row::new(what, share, (share * (1.0 - share) / runs as f64).sqrt());
        table.rows.push(match mode {
            Mode::PushPull => row.checked(Tolerance::AtLeast(0.99), Origin::OwnTarget),
            Mode::Push | Mode::Pull => row,
        });
    }
}

/// Rumor mongering misses few nodes, and one cycle of anti-entropy reaches them.
fn after_a_broadcast(work: &Work<'_>, table: &mut Table) {
    let nodes = 1_000;
    let rumor = Rumor {
        mode: Mode::PushPull,
        interest: Interest::Feedback,
        stop: Stop::Counter,
        k: 2,
        nodes,
        minimize: true,
        announce: false,
        connection_limit: None,
        hunt: 0,
    };
    let runs = if work.quick { 1_000 } else { 20_000 };
    let found = each_run("rumours, then repair", runs, work, |rng| {
        let outcome = rumor::run(&rumor, rng);
        let left = (outcome.residue * nodes as f64).round() as u64;
        let mut after = Vec::new(); // 0, 1, 2 ... cycles
        chain::run_from(&setting(Mode::PushPull, nodes), left, rng, &mut |n| after.push(n));
        let closed = after.get(1).is_none_or(|&left| left == 0);
        (outcome.traffic, f64::from(u8::from(closed)))
    });
    if work.stopped() {
        return;
    }
    let (traffic, closed): (Vec<f64>, Vec<f64>) = found.into_iter().unzip();
    let row = |what: &str, values: &[f64], range| {
        let what = format!("rumor mongering among 1,000, then one cycle: {what}");
        let se = deviation(values) / (values.len() as f64).sqrt();
        Row::new(what, mean(values), se).checked(range, Origin::OwnTarget)
    };
    let most = 1.3 * (nodes as f64).log2();
    table.rows.push(row("updates sent per node", &traffic, Tolerance::AtMost(most)));
    table.rows.push(row("share of runs that reach all", &closed, Tolerance::AtLeast(0.999)));
}
