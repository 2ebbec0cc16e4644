//! Question 18: the benefit and the cost of more peers per round.

use tidings_sim::work::Work;

use super::q01_epidemic::rounds_row;
use super::{Question, near, row, shown, simulated, table, with_usual_answer};
use crate::epidemic::{Mode, Setting, Spread, chain};
use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Row, Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 18, run };

const FANOUTS: [u32; 7] = [1, 2, 3, 4, 6, 10, 16];
/// The position of 6 among them.
const SIX: usize = 4;

const NOTES: &[&str] = &[
    "Synchronous rounds, calculated by a Markov chain. Messages are counted until all nodes know; a \
     protocol that does not know when to stop sends more. A peer that is down costs as much as a \
     lost message.",
];

fn run(work: &Work<'_>) -> Table {
    let runs = if work.quick { 1000 } else { 20_000 };
    let sample = |mode: Mode, nodes: u64, fanout: u32, loss: f64| {
        chain::sample(&Setting { mode, nodes, fanout, loss }, runs, work)
    };
    let of = |mode: Mode| -> Vec<Spread> {
        FANOUTS.iter().filter_map(|&k| sample(mode, 1000, k, 0.0)).collect()
    };
    let (push, both) = (of(Mode::Push), of(Mode::PushPull));
    let (Some(million), Some(lossy)) =
        (sample(Mode::Push, 1_000_000, 1, 0.0), sample(Mode::Push, 1000, 1, 0.3))
    else {
        return table("Fanout", &[], Vec::new());
    };
    if push.len() + both.len() < 2 * FANOUTS.len() {
        return table("Fanout", &[], Vec::new());
    }
    let mut rows = push_rounds(&push);
    let messages = |found: &[Spread], at: usize| found[at].messages.mean;
    let dearest = (0..=SIX).map(|at| messages(&push, at)).fold(0.0, f64::max);
    let saved = |from: usize, to: usize| push[from].rounds.mean - push[to].rounds.mean;
    rows.extend([
        simulated(
            "push, k = 1: messages per node until all know",
            messages(&push, 0),
            near(8.0, 0.15),
        ),
        row(
            "push, k up to 6: max messages per node until all know",
            dearest,
            Tolerance::AtMost(10.5),
        ),
        simulated(
            "push, k = 16: messages per node until all know",
            messages(&push, 6),
            near(20.0, 1.0),
        ),
        simulated(
            "push-pull, k = 1: messages per node until all know",
            messages(&both, 0),
            near(9.8, 0.2),
        ),
        simulated(
            "push-pull, k = 6: messages per node until all know",
            messages(&both, SIX),
            near(25.5, 0.3),
        ),
        shown("rounds that k = 6 saves over 3", saved(2, SIX)),
        row("rounds that k = 16 saves over 10", saved(5, 6), Tolerance::AtMost(1.0)),
        rounds_row(
            "push, k = 1: mean rounds until all of a million know".to_owned(),
            &million,
            34.91,
        ),
        rounds_row(
            "push, k = 1, 30 % loss: mean rounds until all 1,000 know".to_owned(),
            &lossy,
            24.48,
        ),
    ]);
    let mut found = table("Fanout", NOTES, rows);
    found.charts.push(chart(&push, &both));
    found
}

/// The mean rounds of push for each fanout.
fn push_rounds(push: &[Spread]) -> Vec<Row> {
    let mut rows = Vec::new();
    let known = [Some(18.04), None, Some(8.17), Some(6.95), Some(5.49), None, None];
    for ((k, spread), known) in FANOUTS.iter().zip(push).zip(known) {
        let what = format!("push, k = {k}: mean rounds until all 1,000 know");
        let measured = rounds_row(what, spread, known.unwrap_or_default());
        rows.push(match (known, k) {
            (None, _) => Row { check: None, ..measured },
            (_, 1) => with_usual_answer(999.0, measured),
            (_, 3) => with_usual_answer(6.0, measured),
            (_, 6) => with_usual_answer(4.0, measured),
            _ => measured,
        });
    }
    rows
}

fn chart(push: &[Spread], both: &[Spread]) -> Chart {
    let points = |found: &[Spread]| -> Vec<(f64, f64)> {
        FANOUTS.iter().zip(found).map(|(&k, s)| (f64::from(k), s.rounds.mean)).collect()
    };
    Chart {
        name: "question-18-fanout".to_owned(),
        title: "Mean rounds until all 1,000 nodes know an update".to_owned(),
        x: Axis::linear("peers per round, k"),
        y: Axis::linear("rounds"),
        series: vec![
            Series::new("push", Style::Line, points(push)),
            Series::new("push-pull", Style::Line, points(both)),
        ],
    }
}
