//! Compares rumor mongering among 1,000 nodes with tables 1 to 3 of Demers et al. 1987: residue,
//! traffic and delay. Variants that the paper only mentions have expected values of our own.

use tidings_sim::statistics::Summary;
use tidings_sim::work::Work;

use crate::epidemic::Mode;
use crate::epidemic::rumor::{Interest, Outcomes, Rumor, Stop, sample};
use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Origin, Row, Table, Tolerance, half_unit};

const NODES: u64 = 1_000;
/// Number of runs behind each value of our earlier simulation.
const REFERENCE_RUNS: f64 = 20_000.0;
/// Runs per variant without a table. All together take less than half a minute on one core.
const OTHER_RUNS: usize = 5_000;
/// Nodes that all runs together may miss if our earlier simulation missed none.
const RARE_MISSES: f64 = 3.0;

/// A value as printed, or empty if there is none. Its last digit shows how it was rounded.
type Printed = &'static str;

/// The residue, traffic, t_ave and t_last that are expected for one k.
struct ExpectedLine {
    k: u32,
    paper: [Printed; 4],
    /// From our earlier simulation with the same rules.
    reference: [Printed; 4],
}

struct Variant {
    name: &'static str,
    /// The table of the paper that has this variant.
    table: Option<&'static str>,
    rumor: Rumor,
    lines: Vec<ExpectedLine>,
}

const MEASURES: [&str; 4] =
    ["residue s", "traffic m, updates per node", "t_ave, cycles", "t_last, cycles"];

pub(super) fn run(work: &Work<'_>) -> Table {
    let runs = if work.quick { 2_000 / work.thinning } else { REFERENCE_RUNS as usize };
    let mut table = Table {
        title: "Rumor mongering among 1,000 nodes".to_owned(),
        notes: vec![
            format!(
                "{runs} runs per row, at most {OTHER_RUNS} without a table. The accepted ranges \
                 surround the results of an earlier simulation by this project, with 20,000 runs \
                 by the same rules. They allow three standard errors of both simulations, and half \
                 a unit of the last digit."
            ),
            "Our t_ave is lower than that of tables 1 and 2, by up to a fifth. These tables \
             apparently use another mean than the paper's text defines: for table 1, the defined \
             mean stays below 10.1 however large k is. Table 3 agrees with the definition. We know \
             no reason for any other difference."
                .to_owned(),
        ],
        ..Table::default()
    };
    let mut found = Vec::new();
    let untabled = others().into_iter().map(|variant| (variant, runs.min(OTHER_RUNS)));
    for (variant, runs) in tables().into_iter().map(|v| (v, runs)).chain(untabled) {
        let mut points = Vec::new();
        for line in &variant.lines {
            let rumor = Rumor { k: line.k, ..variant.rumor };
            let Some(outcomes) = sample(&rumor, runs, work) else { continue };
            if work.stopped() {
                break; // a part of the runs meets no bar
            }
            table.rows.extend(rows(&variant, line, &outcomes));
            points.push((outcomes.traffic.mean, outcomes.residue.mean));
        }
        found.push((variant.name, points));
    }
    table.charts.push(residue_against_traffic(found));
    table
}

fn rows(variant: &Variant, line: &ExpectedLine, found: &Outcomes) -> Vec<Row> {
    let measured = [found.residue, found.traffic, found.t_ave, found.t_last];
    let mut rows = Vec::new();
    for (at, ours) in measured.into_iter().enumerate() {
        let what = format!("{}, k {}: {}", variant.name, line.k, MEASURES[at]);
        let mut row = Row::new(what, ours.mean, ours.se);

        if let Some(table) = variant.table {
            row = row.compared_with_printed(line.paper[at], Origin::Printed(table));
        }
        if !line.reference[at].is_empty() {
            row = row.checked(accepted(line.reference[at], at, ours), Origin::OwnSimulation);
        }
        if row.verdict().is_some() {
            rows.push(row);
        }
    }
    if variant.rumor.mode == Mode::Push && variant.rumor.connection_limit.is_none() && line.k > 1 {
        rows.push(exponential(variant, line.k, found));
    }
    rows
}

/// The range around our earlier value of the measure at this position of [`MEASURES`].
fn accepted(printed: Printed, measure: usize, ours: Summary) -> Tolerance {
    let reference: f64 = printed.parse().expect("a printed number");
    let runs = ours.runs as f64;
    if reference == 0.0 {
        return Tolerance::AtMost(RARE_MISSES / (runs * NODES as f64));
    }

    // If no run missed a node, uses the variation that rare misses would have.
    let sd = if measure == 0 { ours.sd.max((reference / NODES as f64).sqrt()) } else { ours.sd };
    let both = (1.0 / runs + 1.0 / REFERENCE_RUNS).sqrt();
    Tolerance::Near { of: reference, tolerance: 3.0 * sd * both + half_unit(printed) }
}

/// For all push variants without a connection limit, s = e^-m.
fn exponential(variant: &Variant, k: u32, found: &Outcomes) -> Row {
    let traffic = found.traffic.mean;
    let residue = found.residue.mean;
    let se = found.residue.se / residue / traffic;

    let what = format!("{}, k {k}: -ln s / m", variant.name);
    let range = Tolerance::Near { of: 1.0, tolerance: 0.02 + 3.0 * se };
    Row::new(what, -residue.ln() / traffic, se).checked(range, Origin::Formula("s = e^-m"))
}

const PUSH: Rumor = Rumor {
    mode: Mode::Push,
    interest: Interest::Feedback,
    stop: Stop::Counter,
    k: 1,
    nodes: NODES,
    minimize: false,
    announce: false,
    connection_limit: None,
    hunt: 0,
};

fn printed(k: u32, paper: [Printed; 4], reference: [Printed; 4]) -> ExpectedLine {
    ExpectedLine { k, paper, reference }
}

fn tables() -> Vec<Variant> {
    vec![
        Variant {
            name: "table 1: push, feedback, counter",
            table: Some("Table 1"),
            rumor: PUSH,
            lines: vec![
                printed(1, ["0.18", "1.7", "11.0", "16.8"], ["0.174", "1.745", "9.78", "16.82"]),
                printed(2, ["0.037", "3.3", "12.1", "16.9"], ["0.0368", "3.300", "9.95", "16.96"]),
                printed(3, ["0.011", "4.5", "12.5", "17.4"], ["0.0107", "4.533", "10.02", "17.31"]),
                printed(4, ["0.0036", "5.6", "12.7", "17.5"], ["", "5.637", "", ""]),
                printed(5, ["0.0012", "6.7", "12.8", "17.7"], ["", "6.682", "10.05", ""]),
            ],
        },
        Variant {
            name: "table 2: push, blind, coin",
            table: Some("Table 2"),
            rumor: Rumor { interest: Interest::Blind, stop: Stop::Coin, ..PUSH },
            lines: vec![
                printed(1, ["0.96", "0.04", "19", "38"], ["0.960", "0.040", "19.6", "39.2"]),
                printed(2, ["0.20", "1.6", "17", "33"], ["0.204", "1.592", "15.69", "32.7"]),
                printed(3, ["0.060", "2.8", "15", "32"], ["0.0599", "2.820", "13.32", "31.5"]),
                printed(4, ["0.021", "3.9", "14.1", "32"], [""; 4]),
                printed(5, ["0.008", "4.9", "13.8", "32"], [""; 4]),
            ],
        },
        Variant {
            name: "table 3: pull, feedback, counter",
            table: Some("Table 3"),
            rumor: Rumor { mode: Mode::Pull, ..PUSH },
            lines: vec![
                printed(
                    1,
                    ["3.1e-2", "2.7", "9.97", "17.6"],
                    ["3.16e-2", "2.699", "10.15", "17.55"],
                ),
                printed(
                    2,
                    ["5.8e-4", "4.5", "10.07", "15.4"],
                    ["5.84e-4", "4.487", "10.09", "15.25"],
                ),
                printed(
                    3,
                    ["4.0e-6", "6.1", "10.08", "14.0"],
                    ["3.1e-6", "6.088", "10.05", "13.95"],
                ),
            ],
        },
    ]
}

fn unpublished(k: u32, reference: [Printed; 4]) -> ExpectedLine {
    ExpectedLine { k, paper: [""; 4], reference }
}

/// Variants that the text of the paper mentions without a table.
fn others() -> Vec<Variant> {
    let both = Rumor { mode: Mode::PushPull, ..PUSH };
    vec![
        Variant {
            name: "push, feedback, coin",
            table: None,
            rumor: Rumor { stop: Stop::Coin, ..PUSH },
            lines: vec![
                unpublished(2, [".050", "3.00", "", "21.2"]),
                unpublished(3, [".0164", "4.11", "", "24.2"]),
                unpublished(4, [".0058", "5.16", "", "25.7"]),
                unpublished(5, [".0021", "6.19", "", "26.3"]),
            ],
        },
        Variant {
            name: "push, blind, counter",
            table: None,
            rumor: Rumor { interest: Interest::Blind, ..PUSH },
            lines: vec![
                unpublished(2, [".203", "1.595", "", "24.5"]),
                unpublished(3, [".0595", "2.82", "", "20.5"]),
                unpublished(4, [".0198", "3.92", "", "19.4"]),
                unpublished(5, [".0070", "4.97", "", "18.8"]),
            ],
        },
        Variant {
            name: "push, feedback, counter, connection limit 1",
            table: None,
            rumor: Rumor { connection_limit: Some(1), ..PUSH },
            lines: vec![
                unpublished(1, [".144", "1.71", "", ""]),
                unpublished(2, [".0201", "3.11", "", ""]),
                unpublished(3, [".0037", "4.22", "", ""]),
                unpublished(4, ["7.6e-4", "5.25", "", ""]),
                unpublished(5, ["1.5e-4", "6.26", "", ""]),
            ],
        },
        Variant {
            name: "push-pull, feedback, counter",
            table: None,
            rumor: both,
            lines: vec![
                unpublished(1, ["1.25e-2", "3.68", "", "9.7"]),
                unpublished(2, ["2.0e-4", "5.94", "", "9.4"]),
                unpublished(3, ["8e-7", "7.96", "", "9.2"]),
            ],
        },
        Variant {
            name: "push-pull, feedback, counter, minimised",
            table: None,
            rumor: Rumor { minimize: true, ..both },
            lines: vec![
                unpublished(1, ["1.25e-2", "2.84", "", "9.70"]),
                unpublished(2, ["4.9e-5", "4.15", "", "9.21"]),
                unpublished(3, ["0", "5.29", "", "9.15"]),
            ],
        },
    ]
}

fn residue_against_traffic(found: Vec<(&'static str, Vec<(f64, f64)>)>) -> Chart {
    let mut series: Vec<Series> =
        found.into_iter().map(|(name, points)| Series::new(name, Style::Line, points)).collect();
    let law =
        |rate: f64| (0..=70).map(|m| f64::from(m) / 10.0).map(move |m| (m, (-rate * m).exp()));
    series.push(Series::new("the paper's formula s = e^-m", Style::Dashed, law(1.0).collect()));
    series.push(Series::new("s = e^-1.58m", Style::Dashed, law(1.582).collect()));
    Chart {
        name: "demers-residue".to_owned(),
        title: "Nodes that an update misses, by its cost".to_owned(),
        x: Axis::linear("traffic m, updates per node"),
        y: Axis::logarithmic("residue s, share of nodes missed"),
        series,
    }
}
