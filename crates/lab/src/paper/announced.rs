//! Compares updates that are announced first with the best variant of Demers et al. 1987: equally
//! fast and reliable, but with one copy of the update per node.

use tidings_sim::statistics::Summary;
use tidings_sim::work::Work;

use crate::epidemic::Mode;
use crate::epidemic::rumor::{Interest, Outcomes, Rumor, Stop, sample};
use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Origin, Row, Table, Tolerance};

/// The best variant of the paper: two nodes that meet compare counters, and only the smaller one
/// counts.
const BEST: Rumor = Rumor {
    mode: Mode::PushPull,
    interest: Interest::Feedback,
    stop: Stop::Counter,
    k: 3,
    nodes: 1_000,
    minimize: true,
    announce: false,
    connection_limit: None,
    hunt: 0,
};

/// Our earlier simulation of that variant among 1,000 nodes gave these copies per node, and these
/// cycles until the last node has the update.
const EARLIER_COPIES: f64 = 5.29;
const EARLIER_CYCLES: f64 = 9.15;
/// The limit for the sends of one update per node: 1.3 log2 n.
const SENDS_FACTOR: f64 = 1.3;

pub(super) fn run(work: &Work<'_>) -> Table {
    let mut table = Table {
        title: "Announced updates: each node requests an update only once".to_owned(),
        notes: vec![
            "Push-pull, feedback, counter k = 3, minimised: two nodes that meet exchange the names \
             of their updates and their counters. Sent at once: the best variant of the paper, in \
             our own runs. Announced: the update itself is sent only to nodes that request it. No \
             message is lost."
                .to_owned(),
            "The model assumes that a node requests an update only once, and counts only that \
             request. So it always gives (n - 1)/n copies per node, and those rows are not \
             checked."
                .to_owned(),
            format!("Limit for updates sent or announced: {SENDS_FACTOR} log2 n per node.",),
        ],
        ..Table::default()
    };
    let mut series = [("sent at once", Vec::new()), ("announced", Vec::new())];
    for nodes in [100, 1_000, 10_000] {
        let runs = match nodes {
            1_000 if !work.quick => 20_000,
            10_000 if work.quick => 20,
            _ if work.quick => 400,
            _ => 1_000,
        };
        for announce in [false, true] {
            let rumor = Rumor { nodes, announce, ..BEST };
            let Some(found) = sample(&rumor, runs, work) else { return table };
            series[usize::from(announce)].1.push((nodes as f64, found.copies.mean));
            table.rows.extend(rows(&rumor, &found));
        }
    }
    table.charts.push(Chart {
        name: "announced".to_owned(),
        title: "Copies of an update per node".to_owned(),
        x: Axis::logarithmic("nodes"),
        y: Axis::linear("copies per node"),
        series: series.map(|(how, points)| Series::new(how, Style::Line, points)).to_vec(),
    });
    table
}

fn rows(rumor: &Rumor, found: &Outcomes) -> [Row; 4] {
    let nodes = rumor.nodes;
    let how = if rumor.announce { "announced" } else { "sent at once" };
    let row = |what: &str, ours: Summary| {
        Row::new(format!("{nodes} nodes, {how}: {what}"), ours.mean, ours.se)
    };

    let mut copies = row("copies of the update per node", found.copies);
    let mut missed = row("share of nodes that never receive it", found.residue);
    let mut cycles = row("cycles until the last node has it", found.t_last);
    let mut sends = row("sent or announced per node", found.traffic);

    if rumor.announce {
        let missed_most = if nodes <= 1_000 { 0.0 } else { 1e-6 };
        let sends_most = SENDS_FACTOR * (nodes as f64).log2();
        missed = missed.checked(Tolerance::AtMost(missed_most), Origin::OwnTarget);
        sends = sends.checked(Tolerance::AtMost(sends_most), Origin::OwnTarget);
    }

    if nodes == BEST.nodes && rumor.announce {
        cycles = cycles.checked(Tolerance::AtMost(9.3), Origin::OwnTarget);
    } else if nodes == BEST.nodes {
        copies = copies.beside(EARLIER_COPIES, Origin::OwnSimulation);
        cycles = cycles.beside(EARLIER_CYCLES, Origin::OwnSimulation);
    }
    [copies, missed, cycles, sends]
}
