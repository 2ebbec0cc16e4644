//! Question 5: how often a probe of a live member fails, with and without helpers.

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_sim::network::Conditions;
use tidings_sim::work::Work;
use tidings_sim::world::WorldConfig;

use super::cluster::{idle_cluster, secs, total};
use super::{Question, row, shown, table};
use crate::report::table::{Origin, Row, Table, Tolerance};

pub(super) const QUESTION: Question = Question {
    number: 5,
    asked: "A ping gets no reply on a lossy network. Is it enough to let other members try?",
    article_says: "Yes. One reply through any of the k helpers clears the member, and silence from \
                   all of them condemns it.",
    true_answer: "At 10 % loss, a direct probe of a live member fails with probability 0.19, and \
                  with 3 helpers with 0.0077. Among 1,000 members, that would still be about 8 \
                  false verdicts per period. The common answer omits what prevents them: a failed \
                  probe only raises a suspicion, which the member refutes. The core also repeats \
                  its pings, and declares 0 live members failed under this loss.",
    run,
};

const LOSS: f64 = 0.1;
const ROUNDS: u64 = 400_000;
const NODES: usize = 60;

fn run(work: &Work<'_>) -> Table {
    let mut rows: Vec<Row> = [0, 1, 3].iter().map(|&k| modelled(k, work.seed)).collect();
    let wrong = 1000.0 * formula(3);
    rows.push(shown("false verdicts per period, 1,000 members, no suspicion", wrong));
    let plain = Config { indirect_probes: 0, stream_probe: false, ..Config::lan() };
    let cases = [plain, Config { stream_probe: false, ..Config::lan() }, Config::lan()];
    let found = work.map("question 5", &cases, |config| lossy(work.seed, config));
    let found: Vec<(f64, f64)> = found.into_iter().flatten().collect();
    if let [(alone, _), (helped, _), (all, failed)] = found[..] {
        let what = |how| format!("core, {NODES} members, 120 s: probes failed of 1,000, {how}");
        rows.push(row(what("no helpers"), alone, Tolerance::AtLeast(5.0)));
        rows.push(row(what("3 helpers"), helped, Tolerance::AtMost(alone / 5.0)));
        rows.push(row(what("its defaults"), all, Tolerance::AtMost(alone / 5.0)));
        rows.push(row(
            "core, its defaults: live members declared failed",
            failed,
            Tolerance::AtMost(0.0),
        ));
    }
    table(
        "Indirect probes at 10 % loss",
        &["10 % of all messages are lost. Formula: a probe succeeds if the ping and its ack \
           arrive, or all four messages through one helper; it fails with probability \
           (1-q^2)(1-q^4)^k, q = 0.9 (Das et al. 2002). The core first repeats an unanswered \
           ping, asks its helpers in parallel, and also tries a TCP connection."],
        rows,
    )
}

fn formula(helpers: i32) -> f64 {
    let q = 1.0 - LOSS;
    (1.0 - q.powi(2)) * (1.0 - q.powi(4)).powi(helpers)
}

fn modelled(helpers: i32, seed: u64) -> Row {
    let mut rng = Rng::from_u64(seed);
    let mut arrive = |messages: i32| (0..messages).all(|_| !rng.chance(LOSS));
    let mut fails = || !arrive(2) && (0..helpers).all(|_| !arrive(4));
    let failed = (0..ROUNDS).filter(|_| fails()).count() as f64 / ROUNDS as f64;
    let se = (failed * (1.0 - failed) / ROUNDS as f64).sqrt();
    let what = format!("a live member's probe fails, {helpers} helpers");

    // The draws follow the formula's own assumptions, so a check would only test the generator.
    Row::new(what, failed, se).beside(formula(helpers), Origin::Formula("of Das et al. 2002"))
}

/// (suspicions per thousand probes, verdicts) of a cluster in which nobody dies.
fn lossy(seed: u64, config: &Config) -> (f64, f64) {
    let conditions = Conditions { loss: LOSS, ..Conditions::lan() };
    let weather = WorldConfig { conditions, ..WorldConfig::default() };
    let mut world = idle_cluster(seed, weather, NODES, config);
    world.run_for(secs(120));
    let accusations = total(&world, |s| s.probes_failed);
    let probes = total(&world, |s| s.probes_sent);
    let counts = &world.seen().counts;
    let failed = counts.of(tidings_proto::io::MemberChange::Failed);
    (1000.0 * accusations / probes, failed as f64)
}
