//! Question 19: false positives because of one bad path, and how to avoid them.

use tidings_proto::Config;
use tidings_proto::io::MemberChange;
use tidings_sim::work::Work;
use tidings_sim::world::{World, WorldConfig};

use super::cluster::{idle_cluster, secs, total};
use super::{Question, exactly, row, shown, table};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 19, run };

const NODES: usize = 40;
const A: usize = 3;
const B: usize = 30;

fn run(work: &Work<'_>) -> Table {
    let alone = Config { indirect_probes: 0, ..Config::lan() };
    let both = |w: &mut World| w.net.cut(A, B);
    let one = |w: &mut World| w.net.cut_one_way(A, B);
    let sick = |w: &mut World| w.net.set_host_loss(B, 0.3, 0.3);
    let cases: [(Config, u64, fn(&mut World)); 4] = [
        (alone, 1800, both),
        (Config::lan(), 1800, both),
        (Config::lan(), 1800, one),
        (Config::lan(), 600, sick),
    ];
    let found = work.map("question 19", &cases, |(config, seconds, break_path)| {
        let mut world = idle_cluster(work.seed, WorldConfig::default(), NODES, config);
        break_path(&mut world);
        world.run_for(secs(*seconds));
        let failed = world.seen().counts.of(MemberChange::Failed) as f64;
        (failed, total(&world, |s| s.probes_failed))
    });
    let found: Vec<(f64, f64)> = found.into_iter().flatten().collect();
    let q: f64 = 0.9;
    let detours = (1.0 - q.powi(4)).powi(3);
    let mut rows = Vec::new();
    if let [alone, two_ways, one_way, sick] = found[..] {
        let probes = "failed probes in 1,800 s";
        let failed = "members declared failed";
        rows = vec![
            row(format!("path cut, no helpers: {probes}"), alone.1, Tolerance::AtLeast(20.0)),
            row(format!("path cut both ways, defaults: {probes}"), two_ways.1, exactly(0.0)),
            row(format!("path cut one way, defaults: {probes}"), one_way.1, exactly(0.0)),
            row(
                format!("path cut either way, defaults: {failed}"),
                two_ways.0 + one_way.0,
                exactly(0.0),
            ),
            row(
                format!("member that loses half its packets for 600 s: {failed}"),
                sick.0,
                exactly(0.0),
            ),
            shown("probability that 3 indirect paths fail at 10 % loss", detours),
            shown("the same, including the direct path", detours * (1.0 - q.powi(2))),
        ];
    }
    table(
        "One bad path",
        &["The core with 40 members on a LAN, among them A and B. 'No helpers' means \
           indirect_probes = 0. The member that loses half its packets loses 30 % of those that it \
           sends and 30 % of those that it receives."],
        rows,
    )
}
