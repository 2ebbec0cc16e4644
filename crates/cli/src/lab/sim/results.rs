//! `tidings sim results`: writes a page with charts for each paper, one for the questions, and the
//! index. Equal seeds write equal pages.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use tidings_lab::paper::{PAPERS, Paper};
use tidings_lab::question::QUESTIONS;
use tidings_lab::report::table::{Table, plain};
use tidings_server::failure::Failure;
use tidings_sim::work::Work;

use super::Effort;
use super::table::{write, write_charts};
use crate::print_line;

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
        let (passed, of) = found.passes();
        print_line(&format!("{name}: {passed} of {of} in {:.1} s", begun.elapsed().as_secs_f64()))?;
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
    let Paper { name, about, source, .. } = paper;
    let title = if found.title.is_empty() { about } else { found.title.as_str() };
    format!(
        "# {}\n\n{}.\n\nSource: {}.\nCommand: `tidings sim paper {name}`. \
         This page is written by `make results`, with {RELEASE}.\n\n{}\n\n{}",
        plain(title),
        plain(&sentence(about)),
        plain(source.trim_end_matches('.')),
        verdict(found.passes()),
        found.markdown("paper"),
    )
}

/// Starts the text with a capital letter.
fn sentence(text: &str) -> String {
    let mut letters = text.trim_end_matches('.').chars();
    letters.next().map_or(String::new(), |first| first.to_uppercase().chain(letters).collect())
}

/// The page of all questions.
fn questions_page(flags: &Flags, pictures: &mut BTreeSet<PathBuf>) -> Result<String, Failure> {
    let (mut body, mut passed, mut of) = (String::new(), 0, 0);
    for question in QUESTIONS {
        let number = question.number;
        let found = flags.run_timed(&format!("question {number}"), &question.run)?;
        draw(&flags.out, &found, pictures)?;
        let (p, o) = found.passes();
        (passed, of) = (passed + p, of + o);
        let _ = write!(
            body,
            "\n## {number}. {}\n\n**Common answer:** {}\n\n**Correct answer:** {}\n\n\
             `tidings sim question {number}`\n\n{}",
            plain(question.asked),
            plain(question.article_says),
            plain(question.true_answer),
            found.markdown("common answer"),
        );
    }
    Ok(format!(
        "# Twenty questions, answered by experiments\n\nTwenty common questions about \
         gossip, each answered by an experiment. This page is written by `make results`, \
         with {RELEASE}.\n\n\
         {}\n{body}",
        verdict((passed, of)),
    ))
}

fn verdict((passed, of): (usize, usize)) -> String {
    format!("**{passed} of {of}** checked rows pass.")
}

/// The part of the index before this heading lists the benchmarks, and stays as it is.
const PUBLISHED: &str = "## Published results, repeated in the simulator";
const RELEASE: &str = concat!("Tidings ", env!("CARGO_PKG_VERSION"));

/// Reads the number of passed rows from the pages, so that a single page can be rewritten.
fn index(out: &Path) -> String {
    let old = fs::read_to_string(page(out, "README")).unwrap_or_default();
    let mut rows = String::new();
    let (mut passed, mut of) = (0, 0);
    let papers = PAPERS.iter().map(|p| (p.name, p.about, format!("paper {}", p.name)));
    let questions = "twenty common questions about gossip, answered by experiments";
    for (name, about, command) in
        papers.chain([(QUESTIONS_PAGE, questions, "question all".to_owned())])
    {
        let Some((p, o)) = read_verdict(&page(out, name)) else { continue };
        (passed, of) = (passed + p, of + o);
        let _ = writeln!(
            rows,
            "| [{name}]({name}.md) | {} | {p} of {o} | `tidings sim {command}` |",
            plain(about)
        );
    }
    let measured = old.split_once(PUBLISHED).map_or("# Results\n\n", |(before, _)| before);
    format!(
        "{measured}{PUBLISHED}\n\n\
         Written by `make results` from seed 1: the same release and seed write the same pages. \
         A row passes if our value is within the accepted range; the paper's value is \
         shown if there is one.\n\n| page | shows | passes | command |\n|---|---|--:|---|\n{rows}\
         | | all | {passed} of {of} | |\n"
    )
}

/// The numbers of passed and checked rows of a page, if it exists.
fn read_verdict(path: &Path) -> Option<(usize, usize)> {
    let text = fs::read_to_string(path).ok()?;
    let line = text.lines().find(|l| l.starts_with("**") && l.ends_with("checked rows pass."))?;
    let (passed, of) = line.trim_start_matches("**").split_once("**")?.0.split_once(" of ")?;
    Some((passed.parse().ok()?, of.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_reads_pass_counts_from_pages() {
        let dir = tempfile::tempdir().unwrap();
        let path = page(dir.path(), "x");
        assert_eq!(read_verdict(&path), None);
        fs::write(&path, format!("# X\n\n{}\n", verdict((11, 12)))).unwrap();
        assert_eq!(read_verdict(&path), Some((11, 12)));
        assert!(index(dir.path()).contains("| | all | 0 of 0 | |"));
    }

    #[test]
    fn the_index_keeps_its_list_of_benchmarks() {
        let dir = tempfile::tempdir().unwrap();
        let edited = index(dir.path()).replace(PUBLISHED, &format!("a benchmark\n\n{PUBLISHED}"));
        fs::write(page(dir.path(), "README"), format!("{edited}an outdated row\n")).unwrap();
        assert_eq!(index(dir.path()), edited);
    }
}
