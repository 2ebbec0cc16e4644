//! `tidings sim results`: writes a page with charts for each paper, one for the questions, and the
//! index. Equal seeds write equal pages.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use tidings_lab::paper::{PAPERS, Paper};
use tidings_lab::question::{QUESTIONS, QuestionText};
use tidings_lab::report::table::{DIFFERS_MEANS, OriginKind, OriginTotals, Table, plain};
use tidings_server::failure::Failure;
use tidings_sim::work::Work;

use super::Effort;
use super::table::{write, write_charts};
use crate::output::print_line;

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Directory for the pages.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Write only this paper, or "questions", and the index.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Use fewer runs, for a preview.
    #[arg(long)]
    quick: bool,
    #[command(flatten)]
    effort: Effort,
}

const QUESTIONS_PAGE: &str = "questions";

pub(crate) fn run(flags: &Flags) -> Result<(), Failure> {
    let known = PAPERS.iter().map(|p| p.name).chain([QUESTIONS_PAGE]).collect::<Vec<_>>();
    if let Some(only) = flags.only.as_deref().filter(|only| !known.contains(only)) {
        let expected = known.join(", ");
        return Err(Failure::Misuse(format!("--only {only:?}: expected one of {expected}")));
    }
    let mut pictures = BTreeSet::new();
    let wanted = |name: &str| flags.only.as_deref().is_none_or(|only| only == name);
    for paper in PAPERS.iter().filter(|p| wanted(p.name)) {
        let found = flags.run_timed(paper.name, &paper.run)?;
        draw(&flags.out, &found, &mut pictures)?;
        write(&page(&flags.out, paper.name), &paper_page(paper, &found))?;
    }
    if wanted(QUESTIONS_PAGE) && !QUESTIONS.is_empty() {
        let text = questions_page(flags, &mut pictures)?;
        write(&page(&flags.out, QUESTIONS_PAGE), &text)?;
    }
    write(&page(&flags.out, "README"), &index(&flags.out))
}

impl Flags {
    /// Runs an experiment and prints its duration, which is not part of the page.
    fn run_timed(&self, name: &str, run: &dyn Fn(&Work<'_>) -> Table) -> Result<Table, Failure> {
        let begun = Instant::now();
        let (found, stopped) = self.effort.work(self.quick, |work| (run(work), work.stopped()));
        if stopped {
            return Err(Failure::Failed(format!("{name}: stopped before the end")));
        }
        let counts = found.totals().all();
        print_line(&format!("{name}: {counts} in {:.1} s", begun.elapsed().as_secs_f64()))?;
        Ok(found)
    }
}

/// Writes the charts. Refuses two charts with the same name, because one would replace the other.
fn draw(out: &Path, found: &Table, pictures: &mut BTreeSet<PathBuf>) -> Result<(), Failure> {
    let again = write_charts(out, found)?.into_iter().find(|path| !pictures.insert(path.clone()));
    match again {
        None => Ok(()),
        Some(path) => {
            Err(Failure::Failed(format!("{}: two charts have this name", path.display())))
        }
    }
}

fn page(out: &Path, name: &str) -> PathBuf {
    out.join(format!("{name}.md"))
}

fn paper_page(paper: &Paper, found: &Table) -> String {
    let Paper { name, about, source, what_runs, .. } = paper;
    let title = if found.title.is_empty() { about } else { found.title.as_str() };
    format!(
        "# {}\n\n{}.\n\nBased on: {}.\nWhat runs: {what_runs}\n\
         Command: `tidings sim paper {name} --details`. \
         This page is written by `make results`, with {RELEASE}.\n\n{}\n{}",
        plain(title),
        plain(&sentence(about)),
        plain(source.trim_end_matches('.')),
        summary(&found.totals()),
        found.markdown(),
    )
}

/// Starts the text with a capital letter.
fn sentence(text: &str) -> String {
    let mut letters = text.trim_end_matches('.').chars();
    letters.next().map_or(String::new(), |first| first.to_uppercase().chain(letters).collect())
}

/// The page of all questions.
fn questions_page(flags: &Flags, pictures: &mut BTreeSet<PathBuf>) -> Result<String, Failure> {
    let mut body = String::new();
    let mut totals = OriginTotals::default();
    for question in QUESTIONS {
        let number = question.number;
        let found = flags.run_timed(&format!("question {number}"), &question.run)?;
        draw(&flags.out, &found, pictures)?;
        totals.add(&found.totals());

        let QuestionText { asked, what_runs, .. } = question.text();
        let _ = write!(
            body,
            "\n## {number}. {}\n\nWhat runs: {what_runs}\n\
             Command: `tidings sim question {number} --details`.\n\n{}",
            plain(asked),
            found.markdown(),
        );
    }
    Ok(format!(
        "# Twenty questions, answered by experiments\n\nThese are the measurements behind \
         [the answers](twenty-questions.md). This page is written by \
         `make results`, with {RELEASE}.\n\n\
         The column \"common answer\" has the number that the common answer gives or implies, and \
         is never checked. *The core* is the protocol's code.\n\n{}{body}",
        summary(&totals),
    ))
}

/// The verdicts of a page, in all and by origin.
fn summary(totals: &OriginTotals) -> String {
    let all = totals.all();
    let differs = if all.differing > 0 { format!(" {DIFFERS_MEANS}") } else { String::new() };

    format!("Of {} checked rows, **{all}**.{differs}\n\n{}", all.checked(), totals.markdown())
}

/// The part of the index before this heading lists the benchmarks, and stays as it is.
const EXPERIMENTS: &str = "## Experiments in the simulator";
const RELEASE: &str = concat!("Tidings ", env!("CARGO_PKG_VERSION"));
/// The cells of a page that has no totals by origin.
const NOT_COUNTED: &str = "not counted | not counted";
const ABOUT_ORIGINS: &str = "Each row names the origin of its expected value. Most expected values \
    are this project's own: results of its earlier simulators, its formulas, or targets that it \
    has chosen. Such rows detect regressions, and confirm no paper. A second-hand value is \
    attributed to a paper, but was not checked against the paper itself. A row that is compared \
    with a paper and also has a range of ours counts once, under the paper.";

/// Reads the totals from the pages, so that a single page can be rewritten.
fn index(out: &Path) -> String {
    let papers = PAPERS.iter().map(|p| (p.name, p.about, format!("paper {}", p.name)));
    let questions = "twenty common questions about gossip, answered by experiments";
    let pages = papers.chain([(QUESTIONS_PAGE, questions, "question all".to_owned())]);

    let mut rows = String::new();
    let mut all = OriginTotals::default();
    for (name, about, command) in pages {
        let Ok(text) = fs::read_to_string(page(out, name)) else { continue };
        let cells = match OriginTotals::from_markdown(&text) {
            Some(totals) => {
                all.add(&totals);
                index_cells(&totals)
            }
            None => NOT_COUNTED.to_owned(),
        };

        let about = plain(about);
        let _ =
            writeln!(rows, "| [{name}]({name}.md) | {about} | {cells} | `tidings sim {command}` |");
    }

    let old = fs::read_to_string(page(out, "README")).unwrap_or_default();
    let measured = old.split_once(EXPERIMENTS).map_or("# Results\n\n", |(before, _)| before);
    format!(
        "{measured}{EXPERIMENTS}\n\n\
         Written by `make results` from seed 1: the same release and seed write the same pages.\n\n\
         {ABOUT_ORIGINS}\n\n{}\n\
         | page | shows | against values of others | against our own values | command |\n\
         |---|---|---|---|---|\n{rows}| | all | {} | |\n",
        summary(&all),
        index_cells(&all),
    )
}

fn index_cells(totals: &OriginTotals) -> String {
    let others = totals.sum(|kind| !kind.is_ours());
    let own = totals.sum(OriginKind::is_ours);
    format!("{others} | {own}")
}

#[cfg(test)]
mod tests {
    use tidings_lab::report::table::{Origin, Row};

    use super::*;

    #[test]
    fn the_index_adds_up_the_pages_by_origin() {
        let dir = tempfile::tempdir().unwrap();
        assert!(index(dir.path()).contains("| | all |  |  | |"));

        let rows = vec![
            Row::new("x", 1.0, 0.0).compared_with(2.0, Origin::Printed("Table 1")),
            Row::new("y", 1.0, 0.0).checked_against_earlier(1.0, 0.1),
        ];
        let found = Table { rows, ..Table::default() };
        for paper in &PAPERS[..2] {
            fs::write(page(dir.path(), paper.name), paper_page(paper, &found)).unwrap();
        }

        let index = index(dir.path());
        for expected in [
            "Of 4 checked rows, **2 pass, 2 differ**.",
            "| printed in a paper | 0 | 2 | 0 |\n| our simulation | 2 | 0 | 0 |",
            "| 1 differs | 1 passes | `tidings sim paper demers` |",
            "| | all | 2 differ | 2 pass | |",
        ] {
            assert!(index.contains(expected), "{expected} is not in {index}");
        }
    }

    #[test]
    fn the_index_lists_a_page_without_totals_as_not_counted() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(page(dir.path(), "phi"), "# Phi\n").unwrap();

        let index = index(dir.path());
        assert!(
            index.contains("| not counted | not counted | `tidings sim paper phi` |"),
            "{index}"
        );
    }

    #[test]
    fn the_index_keeps_its_list_of_benchmarks() {
        let dir = tempfile::tempdir().unwrap();
        let edited =
            index(dir.path()).replace(EXPERIMENTS, &format!("a benchmark\n\n{EXPERIMENTS}"));
        fs::write(page(dir.path(), "README"), format!("{edited}an outdated row\n")).unwrap();
        assert_eq!(index(dir.path()), edited);
    }
}
