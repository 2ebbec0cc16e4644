//! Checks the "constant load" of SWIM (SWIM 2002, section 5.1): two datagrams sent and two
//! received per member and period for any group size, and few members ever send more.

use tidings_sim::statistics::{deviation, mean};
use tidings_sim::work::Work;
use tidings_sim::world::{World, WorldConfig};

use crate::paper::lan_with_random_probes;
use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Origin, Row, Table, Tolerance};

const SECTION: Origin = Origin::Printed("section 5.1");
/// The largest group that the paper has measured.
const PAPER_MEMBERS_MAX: usize = 55;
/// The paper's example: with 28 members, 99 % send fewer than 5 datagrams per period.
const EXAMPLE_MEMBERS: usize = 28;
const EXAMPLE_BELOW: usize = 5;
/// That share if the pings that a member receives have a Poisson distribution with mean 1.
const POISSON_BELOW: f64 = 0.981;

pub(super) fn run(work: &Work<'_>) -> Table {
    let sizes: &[usize] =
        if work.quick { &[10, 28, 100, 1000] } else { &[10, 28, 55, 100, 1000, 10_000] };
    let measured = work.map("groups at rest", sizes, |&n| measure(work.seed, n, periods(n)));
    let mut table = Table {
        title: "SWIM: load per member and period in an idle group".to_owned(),
        notes: vec![
            "The unmodified core in the packet simulator, LAN profile, without updates; counted \
             over whole probe periods of each member."
                .to_owned(),
            "The paper has measured groups of up to 55 members. For larger groups, the expected 4 \
             is our own calculation: a member sends and receives one ping and one ack."
                .to_owned(),
            "The paper's 0.99 is one measured group. If the pings per period had a Poisson \
             distribution with mean 1, fewer than 5 datagrams would be sent with probability \
             0.981."
                .to_owned(),
        ],
        ..Table::default()
    };
    let done: Vec<(usize, Load)> =
        sizes.iter().zip(measured).filter_map(|(&n, load)| Some((n, load?))).collect();
    for (n, load) in &done {
        let what = format!("n={n}: datagrams sent + received per member and period");
        let origin = if *n <= PAPER_MEMBERS_MAX { SECTION } else { Origin::OwnFormula };
        let row = Row::new(what, load.sent + load.received, load.se);
        table.rows.push(row.checked(Tolerance::Near { of: 4.0, tolerance: 0.2 }, origin));

        if *n == EXAMPLE_MEMBERS {
            let what = format!("n={n}: P(sent < {EXAMPLE_BELOW}) in a period");
            let poisson = Tolerance::Near { of: POISSON_BELOW, tolerance: 0.005 };
            let row = Row::new(what, load.below(EXAMPLE_BELOW), 0.0)
                .compared_with_printed("0.99", SECTION)
                .checked(poisson, Origin::OwnFormula);
            table.rows.push(row);
        }
    }
    table.charts = charts(&done);
    table
}

/// Periods to count: fewer with many members.
fn periods(n: usize) -> usize {
    (60_000 / n).clamp(10, 2000)
}

struct Load {
    /// Mean per member and period.
    sent: f64,
    received: f64,
    /// The standard error of their sum over periods.
    se: f64,
    /// Number of member-periods by datagrams sent.
    histogram: Vec<u64>,
}

impl Load {
    fn below(&self, limit: usize) -> f64 {
        let below: u64 = self.histogram.iter().take(limit).sum();
        below as f64 / self.histogram.iter().sum::<u64>() as f64
    }
}

fn measure(seed: u64, n: usize, periods: usize) -> Load {
    let config = lan_with_random_probes();
    let unwatched = WorldConfig { checks: false, ..WorldConfig::default() };
    let mut world = World::converged(seed, unwatched, n, &config);
    world.run_for(config.probe_period * 3);
    let (mut sent, mut received) = (Vec::new(), Vec::new());
    let mut histogram = vec![0; 32];
    for _ in 0..periods {
        let before: Vec<_> = (0..n).map(|h| world.traffic(h)).collect();
        world.run_for(config.probe_period);
        let (mut all_sent, mut all_received) = (0, 0);
        for (host, earlier) in before.into_iter().enumerate() {
            let traffic = world.traffic(host) - earlier;
            all_sent += traffic.datagrams_sent;
            all_received += traffic.datagrams_received;
            histogram[(traffic.datagrams_sent as usize).min(31)] += 1;
        }
        sent.push(all_sent as f64 / n as f64);
        received.push(all_received as f64 / n as f64);
    }
    let both: Vec<f64> = sent.iter().zip(&received).map(|(s, r)| s + r).collect();
    let se = deviation(&both) / (both.len() as f64).sqrt();
    Load { sent: mean(&sent), received: mean(&received), se, histogram }
}

fn charts(done: &[(usize, Load)]) -> Vec<Chart> {
    let line = |label: &str, style, value: &dyn Fn(&Load) -> f64| {
        let points = done.iter().map(|(n, load)| (*n as f64, value(load))).collect();
        Series::new(label, style, points)
    };
    let mut paper = line("SWIM, section 5.1", Style::Dashed, &|_| 2.0);
    paper.points.retain(|(members, _)| *members <= PAPER_MEMBERS_MAX as f64);

    let by_size = Chart {
        name: "swim-load".to_owned(),
        title: "The load per member does not grow with the group".to_owned(),
        x: Axis::logarithmic("members"),
        y: Axis::linear("datagrams per member and period"),
        series: vec![
            line("sent", Style::Line, &|load| load.sent),
            line("received", Style::Points, &|load| load.received),
            paper,
        ],
    };
    let share = |(n, load): &(usize, Load)| {
        let points = (1..9).map(|limit| (limit as f64, load.below(limit))).collect();
        Series::new(format!("n = {n}"), Style::Line, points)
    };
    let spread = Chart {
        name: "swim-load-spread".to_owned(),
        title: "Share of members that send fewer than x datagrams per period".to_owned(),
        x: Axis::linear("x, datagrams"),
        y: Axis::linear("share of member-periods"),
        series: done.iter().map(share).collect(),
    };
    vec![by_size, spread]
}
