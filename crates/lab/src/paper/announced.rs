//! Compares updates that are announced first with the best variant of Demers et al. 1987: equally
//! fast and reliable, but with one copy of the update per site.

use tidings_sim::statistics::Summary;
use tidings_sim::work::Work;

use crate::epidemic::Mode;
use crate::epidemic::rumor::{Interest, Rumor, Stop, sample};
use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Row, Table, Tolerance};

/// The best variant of the paper: two sites that meet compare counters, and only the smaller one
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

/// Copies per site with the best variant of the paper, and the cycles until the last site has the
/// update.
const REFERENCE: (f64, f64) = (5.29, 9.15);
/// The limit for the sends of one update per site: 1.3 log2 n.
const SENDS_FACTOR: f64 = 1.3;

pub(super) fn run(work: &Work<'_>) -> Table {
    let mut table = Table {
        title: "Announced updates: each site receives an update only once".to_owned(),
        notes: vec![
            "Push-pull, feedback, counter k = 3, minimised: two sites that meet exchange the names \
             of their updates and their counters. Announced: the update itself is sent only \
             to sites that request it, and a site requests it only once. Copies per site: \
             (n - 1)/n. No loss; the best variant of the paper beside it, from our own runs of it."
                .to_owned(),
            format!("Limit for updates sent or announced: {SENDS_FACTOR} log2 n per site.",),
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
            let how = if announce { "announced" } else { "sent at once" };
            let mut row = |what: &str, paper, ours: Summary, bar| {
                let what = format!("{nodes} sites, {how}: {what}");
                table.rows.push(Row { what, paper, ours: ours.mean, se: ours.se, bar });
            };
            let best = (nodes == 1_000 && !announce).then_some(REFERENCE);
            series[usize::from(announce)].1.push((nodes as f64, found.copies.mean));
            let once = (nodes - 1) as f64 / nodes as f64;
            let of = |announced: Tolerance| if announce { announced } else { Tolerance::None };
            let copies = of(Tolerance::Near { of: once, tolerance: 0.001 });
            row("copies of the update per site", best.map(|b| b.0), found.copies, copies);
            let none = of(Tolerance::AtMost(if nodes <= 1_000 { 0.0 } else { 1e-6 }));
            row("share of sites that never receive it", None, found.residue, none);
            let last =
                if announce && nodes == 1_000 { Tolerance::AtMost(9.3) } else { Tolerance::None };
            row("cycles until the last site has it", best.map(|b| b.1), found.t_last, last);
            let most = SENDS_FACTOR * (nodes as f64).log2();
            row("sent or announced per site", None, found.traffic, of(Tolerance::AtMost(most)));
        }
    }
    table.charts.push(Chart {
        name: "announced".to_owned(),
        title: "Copies of an update per site".to_owned(),
        x: Axis::logarithmic("sites"),
        y: Axis::linear("copies per site"),
        series: series.map(|(how, points)| Series::new(how, Style::Line, points)).to_vec(),
    });
    table
}
