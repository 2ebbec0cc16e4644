//! Question 12: what version vectors detect, what they cost with many clients, and what causal
//! consistency also needs.

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::io::Reply;
use tidings_sim::work::Work;
use tidings_sim::world::WorldConfig;

use super::cluster::{idle_cluster, ms, secs};
use super::model::causality::{Dotted, Server, ServerVector, interleave, pairs};
use super::{Question, calculated, exactly, row, shown, table};
use crate::report::table::{Origin, Row, Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 12, run };

const FIGURE: Origin = Origin::Printed("Almeida et al. 2014, Figure 3");
const WRITES_EACH: usize = 50;
const NODES: usize = 30;
const PAIRS: usize = 10;
/// This member is cut off while the question spreads.
const AWAY: usize = 29;

fn run(work: &Work<'_>) -> Table {
    let (mut dotted, mut vector) = (Dotted::default(), ServerVector::default());
    let unseen = interleave(&mut dotted, WRITES_EACH);
    interleave(&mut vector, WRITES_EACH);
    let siblings = |server: &dyn Server| server.siblings() as f64;
    let events = pairs(5, 300, &mut Rng::from_u64(work.seed));
    let share = events.lamport_wrong as f64 / events.concurrent as f64;
    let mut rows = vec![
        shown("siblings, one vector per server", siblings(&vector)).checked(exactly(100.0), FIGURE),
        shown("siblings, dotted vectors", siblings(&dotted)).checked(exactly(2.0), FIGURE),
        calculated(
            "last-writer-wins: writes dropped that no successor saw",
            unseen as f64,
            exactly(99.0),
        ),
        row("pairs of events that vectors misjudge", events.vector_wrong as f64, exactly(0.0)),
        row("share of concurrent pairs that Lamport clocks order", share, Tolerance::AtLeast(0.5)),
    ];
    rows.extend(answers(work.seed));
    table(
        "What version vectors detect",
        &[
            "Siblings: two clients write a key in turn, 50 times each, with the context that they \
             read before the other's last write (Almeida et al. 2014). Events: 300 in 5 \
             processes; half of them follow a message.",
            "Questions and answers: the core with 30 members. Ten times, a member is cut off for \
             3 s, while a question is written and spreads. Right after its return, another member \
             writes an answer. The returned member is read every 5 ms. A waiting reader shows the \
             answer only when its own vector covers the question.",
        ],
        rows,
    )
}

/// How often a member that missed the question had its answer: with ordinary reads, and with reads
/// that wait for the dependencies.
fn answers(seed: u64) -> Vec<Row> {
    let mut world = idle_cluster(seed, WorldConfig::default(), NODES, &Config::lan());
    let (mut plain, mut waiting) = (0, 0);
    for pair in 0..PAIRS {
        let (question, answer) = (format!("q{pair}"), format!("a{pair}"));
        world.split_off([AWAY]);
        let write = world.set(pair, &question, "?");
        world.run_for(secs(3));
        world.net.heal();
        let Some(Ok(Reply::Written { dots, .. })) = world.reply_to(write).cloned() else {
            continue;
        };
        world.set(pair + PAIRS, &answer, "!");
        let (mut seen, mut shown) = (false, false);
        for _ in 0..400 {
            world.run_for(ms(5));
            let has = |key: &String| world.get(AWAY, key).is_some();
            let early = has(&answer) && !has(&question);
            seen |= early;
            shown |= early && world.view(AWAY).covers(dots[0]);
        }
        plain += u32::from(seen);
        waiting += u32::from(shown);
    }
    let what = |how| format!("answers read before their question, of 10: {how}");
    vec![
        row(what("eventual reads"), f64::from(plain), Tolerance::AtLeast(5.0)),
        row(what("reads that wait for the dot"), f64::from(waiting), exactly(0.0)),
    ]
}
