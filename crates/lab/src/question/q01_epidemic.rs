//! Question 1: how many rounds does an epidemic take, and why?

use tidings_sim::statistics::mean;
use tidings_sim::work::Work;

use super::{Question, calculated, near, row, shown, simulated, table, with_usual_answer};
use crate::epidemic::{Mode, Setting, Spread, chain};
use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Row, Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 1, run };

const FANOUT: u32 = 3;
/// Nodes, and the mean number of rounds in our earlier simulations.
const SIZES: [(u64, f64); 4] = [(100, 5.64), (1_000, 8.17), (10_000, 10.58), (1_000_000, 15.40)];

fn run(work: &Work<'_>) -> Table {
    let runs = if work.quick { 1000 } else { 10_000 };
    let mut rows = Vec::new();
    let mut points = Vec::new();
    let mut curve = Vec::new();
    for (nodes, known) in SIZES {
        let setting = Setting { mode: Mode::Push, nodes, fanout: FANOUT, loss: 0.0 };
        let Some(spread) = chain::sample(&setting, runs, work) else { continue };
        let what = format!("mean rounds until all {nodes} nodes know, push, k = 3");
        rows.push(with_usual_answer(article_rounds(nodes), rounds_row(what, &spread, known)));
        points.push(((nodes as f64).ln(), spread.rounds.mean));
        if nodes == 10_000 {
            curve = spread.curve;
        }
    }
    if points.len() < SIZES.len() {
        return table("How an epidemic grows", &[], rows);
    }
    let (slope, fit) = regression(&points);
    let theory = 1.0 / f64::from(1 + FANOUT).ln() + 1.0 / f64::from(FANOUT);
    rows.extend([
        with_usual_answer(
            27.0,
            simulated("nodes that know after 3 rounds, of 10,000", curve[3], near(63.5, 1.0)),
        ),
        calculated("rounds per factor e of the nodes (1/ln(1+k) + 1/k)", slope, near(theory, 0.05)),
        row("R^2 of rounds against ln N", fit, Tolerance::AtLeast(0.99)),
        shown("rounds until 10 % of 10,000 nodes know", until(&curve, 1_000.0)),
        row(
            "rounds from 10 % to 90 %",
            until(&curve, 9_000.0) - until(&curve, 1_000.0),
            Tolerance::AtMost(3.0),
        ),
        row(
            "rounds from 90 % to all, mean",
            rows[2].ours - until(&curve, 9_000.0),
            Tolerance::AtLeast(2.5),
        ),
    ]);
    let mut found = table(
        "How an epidemic grows",
        &[
            "Synchronous rounds, distinct random peers, no loss, one source, calculated by a Markov \
             chain. The common answer in each row is ceil(log_k N).",
        ],
        rows,
    );
    found.charts.push(chart(&curve));
    found
}

/// The common estimate, rounded up.
pub(super) fn article_rounds(nodes: u64) -> f64 {
    ((nodes as f64).ln() / f64::from(FANOUT).ln()).ceil()
}

pub(super) fn rounds_row(what: String, spread: &Spread, known: f64) -> Row {
    let se = spread.rounds.se;
    Row { se, ..simulated(what, spread.rounds.mean, near(known, 0.02 + 3.0 * se)) }
}

/// The slope of the least squares line, and R^2.
fn regression(points: &[(f64, f64)]) -> (f64, f64) {
    let (x, y): (Vec<f64>, Vec<f64>) = points.iter().copied().unzip();
    let (mx, my) = (mean(&x), mean(&y));
    let sum = |of: &dyn Fn(f64, f64) -> f64| points.iter().map(|&(x, y)| of(x - mx, y - my)).sum();
    let (xx, xy, yy): (f64, f64, f64) =
        (sum(&|x, _| x * x), sum(&|x, y| x * y), sum(&|_, y| y * y));
    (xy / xx, xy * xy / (xx * yy))
}

/// Rounds until this many nodes know, with linear interpolation between rounds.
fn until(curve: &[f64], many: f64) -> f64 {
    let after = curve.partition_point(|&know| know < many);
    let (from, to) = (curve[after - 1], curve[after]);
    (after - 1) as f64 + (many - from) / (to - from)
}

fn chart(curve: &[f64]) -> Chart {
    let know = curve.iter().enumerate().map(|(round, &know)| (round as f64, know)).collect();
    let power = |round: usize| (round as f64, f64::from(FANOUT).powi(round as i32));
    let article = (0..curve.len()).map(power).take_while(|p| p.1 <= 10_000.0).collect();
    Chart {
        name: "question-1-infection".to_owned(),
        title: "Nodes that know an update, push with k = 3 among 10,000".to_owned(),
        x: Axis::linear("rounds"),
        y: Axis::linear("nodes that know"),
        series: vec![
            Series::new("simulated mean", Style::Line, know),
            Series::new("the common answer, k^r", Style::Dashed, article),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_straight_line_fits_itself_and_a_level_is_found_between_rounds() {
        let (slope, fit) = regression(&[(0.0, 1.0), (1.0, 3.0), (4.0, 9.0)]);
        assert!((slope - 2.0).abs() < 1e-12 && (fit - 1.0).abs() < 1e-12);
        assert_eq!(until(&[1.0, 4.0, 16.0], 10.0), 1.5);
    }
}
