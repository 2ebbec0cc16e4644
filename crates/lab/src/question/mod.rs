//! The experiments for twenty common questions about gossip. The questions and their answers are
//! those of the manual.

mod cluster;
mod manual;
mod model;
mod q01_epidemic;
mod q02_modes;
mod q03_repair;
mod q04_merkle;
mod q05_indirect;
mod q06_hot_key;
mod q07_thousand;
mod q08_strong;
mod q09_partition;
mod q10_liars;
mod q11_consensus;
mod q12_vectors;
mod q13_interval;
mod q14_layers;
mod q15_bounds;
mod q16_vnodes;
mod q17_sessions;
mod q18_fanout;
mod q19_one_path;
mod q20_quorum;

use tidings_sim::work::Work;

pub use self::manual::QuestionText;
use crate::report::table::{Origin, Row, Table, Tolerance};

/// A question with an experiment that anybody can run.
pub struct Question {
    /// 1 to 20.
    pub number: u8,
    pub run: fn(&Work<'_>) -> Table,
}

impl Question {
    pub fn text(&self) -> QuestionText {
        QuestionText::of(self.number)
    }
}

/// All questions in order.
pub const QUESTIONS: &[Question] = &[
    q01_epidemic::QUESTION,
    q02_modes::QUESTION,
    q03_repair::QUESTION,
    q04_merkle::QUESTION,
    q05_indirect::QUESTION,
    q06_hot_key::QUESTION,
    q07_thousand::QUESTION,
    q08_strong::QUESTION,
    q09_partition::QUESTION,
    q10_liars::QUESTION,
    q11_consensus::QUESTION,
    q12_vectors::QUESTION,
    q13_interval::QUESTION,
    q14_layers::QUESTION,
    q15_bounds::QUESTION,
    q16_vnodes::QUESTION,
    q17_sessions::QUESTION,
    q18_fanout::QUESTION,
    q19_one_path::QUESTION,
    q20_quorum::QUESTION,
];

pub fn find(number: u8) -> Option<&'static Question> {
    QUESTIONS.iter().find(|q| q.number == number)
}

fn table(title: &str, notes: &[&str], rows: Vec<Row>) -> Table {
    let notes = notes.iter().map(|&n| n.to_owned()).collect();
    Table { title: title.to_owned(), notes, rows, charts: Vec::new() }
}

/// A row that is checked against a target of ours.
fn row(what: impl Into<String>, ours: f64, bar: Tolerance) -> Row {
    shown(what, ours).checked(bar, Origin::OwnTarget)
}

/// A row that is checked against a value that we have calculated.
fn calculated(what: impl Into<String>, ours: f64, bar: Tolerance) -> Row {
    shown(what, ours).checked(bar, Origin::OwnFormula)
}

/// A row that is checked against a result of our earlier simulations.
fn simulated(what: impl Into<String>, ours: f64, bar: Tolerance) -> Row {
    shown(what, ours).checked(bar, Origin::OwnSimulation)
}

/// A row without a check, such as the value of a formula or a multiple of another row.
fn shown(what: impl Into<String>, ours: f64) -> Row {
    Row::new(what, ours, 0.0)
}

/// Adds the number of the common answer, which is not checked.
fn with_usual_answer(article: f64, row: Row) -> Row {
    Row { common_answer: Some(article), ..row }
}

fn near(of: f64, tolerance: f64) -> Tolerance {
    Tolerance::Near { of, tolerance }
}

fn exactly(of: f64) -> Tolerance {
    near(of, 0.0)
}
