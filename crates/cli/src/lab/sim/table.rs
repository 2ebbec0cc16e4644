//! Prints tables of results as text or JSON, and writes their charts.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tidings_lab::report::table::{Row, Table, Tolerance, verdict};
use tidings_server::failure::Failure;
use tidings_sim::work::Work;

use super::Effort;
use crate::{print, print_line, table};

/// Options of commands that run one experiment or all.
#[derive(clap::Args, Debug)]
pub(super) struct OutputFlags {
    #[command(flatten)]
    pub(super) effort: Effort,
    /// Use fewer runs and wider limits: seconds instead of minutes.
    #[arg(long)]
    pub(super) quick: bool,
    /// Write the charts to this directory, which is created if necessary.
    #[arg(long, value_name = "DIR")]
    charts: Option<PathBuf>,
    /// Deprecated: this is the default.
    #[arg(long = "no-charts", hide = true, conflicts_with = "charts")]
    _no_charts: bool,
    /// Print one JSON object per row, and a summary at the end.
    #[arg(long)]
    json: bool,
}

/// An experiment with the name that appears in its rows.
pub(super) struct Experiment<'a> {
    pub(super) name: String,
    /// Text above the table.
    pub(super) lead: String,
    /// Heading for the published values.
    pub(super) source: &'static str,
    pub(super) run: &'a dyn Fn(&Work<'_>) -> Table,
}

impl OutputFlags {
    /// Runs the experiments one after another and prints each result. Fails if a row failed.
    pub(super) fn run(&self, experiments: &[Experiment<'_>]) -> Result<(), Failure> {
        let mut failed = Vec::new();
        for one in experiments {
            let (found, stopped) = self.effort.work(self.quick, |work| {
                let found = (one.run)(work);
                (found, work.stopped())
            });
            self.show(one, &found)?;
            if stopped {
                return Err(Failure::Failed(format!("{}: stopped before the end", one.name)));
            }
            if !found.passed() {
                failed.push(one.name.clone());
            }
        }
        match failed.is_empty() {
            true => Ok(()),
            false => Err(Failure::Failed(format!("failed: {}", failed.join(", ")))),
        }
    }

    fn show(&self, one: &Experiment<'_>, found: &Table) -> Result<(), Failure> {
        let charts = match &self.charts {
            Some(dir) => write_charts(dir, found)?,
            None => Vec::new(),
        };
        match self.json {
            true => print(json_lines(&one.name, found, &charts).as_bytes()),
            false => print_line(&text(one, found, &charts)),
        }
    }
}

/// Writes each chart to a file and returns the paths.
pub(super) fn write_charts(dir: &Path, found: &Table) -> Result<Vec<PathBuf>, Failure> {
    let mut written = Vec::new();
    for chart in &found.charts {
        let path = dir.join(chart.file());
        write(&path, &chart.svg())?;
        written.push(path);
    }
    Ok(written)
}

/// Writes a file, and creates its directory.
pub(super) fn write(path: &Path, text: &str) -> Result<(), Failure> {
    let made = path.parent().map_or(Ok(()), fs::create_dir_all);
    made.and_then(|()| fs::write(path, text))
        .map_err(|error| Failure::Failed(format!("{}: {error}", path.display())))
}

fn text(one: &Experiment<'_>, found: &Table, charts: &[PathBuf]) -> String {
    let (header, rows) = found.grid(one.source);
    let (passed, of) = found.passes();
    let mut text = format!("{}\n\n{}\n\n", one.lead, table(&header, rows));
    for note in &found.notes {
        text.push_str(&format!("{note}\n"));
    }
    for chart in charts {
        text.push_str(&format!("chart: {}\n", chart.display()));
    }
    let verdict = if found.passed() { "PASS" } else { "FAIL" };
    format!("{text}{verdict}: {passed} of {of} checked rows pass\n")
}

fn json_lines(name: &str, found: &Table, charts: &[PathBuf]) -> String {
    let mut lines: Vec<String> = found.rows.iter().map(|r| json_row(name, r).to_string()).collect();
    let (passed, of) = found.passes();
    let verdict = if found.passed() { "PASS" } else { "FAIL" };
    let charts: Vec<String> = charts.iter().map(|c| c.display().to_string()).collect();
    let summary = json!({"name": name, "title": found.title, "rows": found.rows.len(), "bars": of,
        "passed": passed, "verdict": verdict, "charts": charts, "notes": found.notes});
    lines.push(json!({ "summary": summary }).to_string());
    lines.join("\n") + "\n"
}

/// `low` and `high` are the limits of a row; `null` means no limit.
fn json_row(name: &str, row: &Row) -> Value {
    let (low, high, tolerance) = match row.bar {
        Tolerance::Near { of, tolerance } | Tolerance::Reference { of, tolerance } => {
            (Some(of - tolerance), Some(of + tolerance), Some(tolerance))
        }
        Tolerance::AtMost(most) => (None, Some(most), None),
        Tolerance::AtLeast(least) => (Some(least), None, None),
        Tolerance::None => (None, None, None),
    };
    json!({"name": name, "what": row.what, "paper": row.paper, "ours": row.ours, "se": row.se,
        "low": low, "high": high, "tolerance": tolerance, "verdict": verdict(row)})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_printed_as_text_and_as_json() {
        let near = Tolerance::Near { of: 2.0, tolerance: 0.5 };
        let row = |ours, bar| Row { what: "x".to_owned(), paper: Some(2.0), ours, se: 0.1, bar };
        let rows = vec![row(2.25, near), row(9.0, Tolerance::AtMost(8.0))];
        let notes = vec!["A note.".to_owned()];
        let found = Table { title: "T".to_owned(), notes, rows, charts: vec![] };
        let one = Experiment {
            name: "n".to_owned(),
            lead: "Lead.".to_owned(),
            source: "paper",
            run: &|_| Table::default(),
        };
        let text = text(&one, &found, &[PathBuf::from("c/a.svg")]);
        let expected = "what  paper  ours         accepted verdict\n\
                        x     2      2.25 ± 0.10  2 ± 0.5  PASS\n\
                        x     2      9.00 ± 0.10  ≤ 8      FAIL";
        let squeezed = |t: &str| t.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(squeezed(&text).contains(&squeezed(expected)), "{text}");
        assert!(text.ends_with("A note.\nchart: c/a.svg\nFAIL: 1 of 2 checked rows pass\n"));
        let lines: Vec<Value> = json_lines("n", &found, &[])
            .lines()
            .map(|l| serde_json::from_str(l).expect("JSON on one line"))
            .collect();
        assert_eq!(
            (lines.len(), &lines[0]["verdict"], &lines[1]["verdict"]),
            (3, &json!("PASS"), &json!("FAIL"))
        );
        assert_eq!((&lines[0]["low"], &lines[1]["low"]), (&json!(1.5), &Value::Null));
        assert_eq!(lines[2]["summary"]["verdict"], "FAIL");
    }
}
