//! Question 19: false positives because of one bad path, and how to avoid them.

use tidings_proto::Config;
use tidings_proto::io::MemberChange;
use tidings_sim::work::Work;
use tidings_sim::world::{World, WorldConfig};

use super::cluster::{idle_cluster, secs, total};
use super::{Question, exactly, row, shown, table};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question {
    number: 19,
    asked: "Only the link between two healthy members is broken. Does one of them get declared \
            dead?",
    article_says: "With plain heartbeats it does. SWIM tries detours through three other members, \
                   and those will hardly ever fail together.",
    true_answer: "If one path is cut, a member without helpers finds its live peer dead in every \
                  probe, over 20 times in half an hour. With helpers this happens 0 times, whether \
                  the path is cut in one or both directions. At 10 % loss, all 3 indirect paths of \
                  a probe fail with probability 0.041 (0.0077 with the direct path), which is not \
                  rare. Then the suspicion, its refutation, and a second accuser protect the \
                  member: one that loses half of its packets for 600 s is declared failed 0 times.",
    run,
};

const NODES: usize = 40;
const A: usize = 3;
const B: usize = 30;

fn run(work: &Work<'_>) -> Table {
    let alone = Config { indirect_probes: 0, stream_probe: false, witnesses: 0, ..Config::lan() };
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
        let dead = "live peers found dead by probes in 1,800 s";
        let failed = "members declared failed";
        rows = vec![
            row(format!("path cut, no helpers: {dead}"), alone.1, Tolerance::AtLeast(20.0)),
            row(format!("path cut both ways, defaults: {dead}"), two_ways.1, exactly(0.0)),
            row(format!("path cut one way, defaults: {dead}"), one_way.1, exactly(0.0)),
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
        &["The core with 40 members on a LAN, among them A and B. 'No helpers' also means no TCP \
           probes and no witnesses, so it shows what simple heartbeats would report as deaths. \
           The member that loses half its packets loses 30 % of those that it sends and 30 % of \
           those that it receives."],
        rows,
    )
}
