//! `tidings sim question`: answers questions about gossip with experiments.

use tidings_lab::question::{self, QUESTIONS, Question};
use tidings_server::failure::Failure;

use super::table::{Experiment, OutputFlags};
use crate::{print_line, table};

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Number of the question, 1 to 20, or "all". Without it, the command lists them.
    #[arg(value_parser = crate::flags::word)]
    number: Option<String>,
    #[command(flatten)]
    output: OutputFlags,
}

pub(crate) fn run(flags: &Flags) -> Result<(), Failure> {
    match flags.number.as_deref() {
        None => print_line(&list()),
        Some("all") => flags.output.run(&QUESTIONS.iter().map(experiment).collect::<Vec<_>>()),
        Some(number) => {
            let found = number.parse().ok().and_then(question::find);
            flags.output.run(&[experiment(found.ok_or_else(|| unknown(number))?)])
        }
    }
}

fn list() -> String {
    let row = |q: &Question| vec![q.number.to_string(), q.asked.to_owned()];
    let known = table(&["N", "question"], QUESTIONS.iter().map(row).collect());
    format!(
        "{known}\n\nRun one with `tidings sim question N`, or all with `tidings sim question all`."
    )
}

fn unknown(number: &str) -> Failure {
    Failure::Misuse(format!("question {number:?}: expected all or a number from 1 to 20"))
}

fn experiment(question: &'static Question) -> Experiment<'static> {
    let Question { number, asked, article_says, true_answer, run } = question;
    let lead = format!(
        "{number}. {asked}\n\nCommon answer, as one article gives it: {article_says}\n\
         Correct answer: {true_answer}"
    );
    Experiment { name: format!("question-{number}"), lead, run }
}
