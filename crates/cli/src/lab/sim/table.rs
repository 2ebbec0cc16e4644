//! Prints tables of results as text or JSON, and writes their charts.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tidings_lab::report::table::{DIFFERS_MEANS, Origin, Row, RowVerdict, Table, Tolerance};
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
    let (header, rows) = found.grid();
    let mut text = format!("{}\n\n{}\n\n", one.lead, table(&header, rows));
    for note in &found.notes {
        text.push_str(&format!("{note}\n"));
    }
    for chart in charts {
        text.push_str(&format!("chart: {}\n", chart.display()));
    }
    text + &totals_text(found)
}

/// One line for each origin, and then the verdict of the experiment.
fn totals_text(found: &Table) -> String {
    let totals = found.totals();
    let all = totals.all();

    let mut text = String::new();
    if all.differing > 0 {
        text.push_str(&format!("{DIFFERS_MEANS}\n"));
    }

    text.push_str("Checked rows, by the origin of the expected value:\n");
    for (kind, counts) in totals.by_origin() {
        text.push_str(&format!("  {}: {counts}\n", kind.label()));
    }

    let verdict = if found.passed() { "PASS" } else { "FAIL" };
    text.push_str(&format!("{verdict}: {} of {} checked rows pass", all.passed, all.checked()));
    match all.differing {
        0 => text + "\n",
        1 => text + ", and 1 differs from the paper\n",
        differing => format!("{text}, and {differing} differ from the paper\n"),
    }
}

fn json_lines(name: &str, found: &Table, charts: &[PathBuf]) -> String {
    let mut lines: Vec<String> = found.rows.iter().map(|r| json_row(name, r).to_string()).collect();

    let totals = found.totals();
    let mut origins = serde_json::Map::new();
    for (kind, counts) in totals.by_origin() {
        let counts =
            json!({"passed": counts.passed, "differs": counts.differing, "failed": counts.failed});
        origins.insert(kind.key().to_owned(), counts);
    }

    let all = totals.all();
    let verdict = if found.passed() { "PASS" } else { "FAIL" };
    let charts: Vec<String> = charts.iter().map(|c| c.display().to_string()).collect();
    let summary = json!({"name": name, "title": found.title, "rows": found.rows.len(),
        "bars": all.checked(), "passed": all.passed, "differs": all.differing, "failed": all.failed,
        "origins": origins, "verdict": verdict, "charts": charts, "notes": found.notes});
    lines.push(json!({ "summary": summary }).to_string());
    lines.join("\n") + "\n"
}

/// `low` and `high` are the limits of a row; `null` means no limit. `paper` is a paper's value, and
/// `reference` is this project's own.
fn json_row(name: &str, row: &Row) -> Value {
    let (low, high, tolerance) = match row.check.map(|check| check.range) {
        Some(Tolerance::Near { of, tolerance }) => {
            (Some(of - tolerance), Some(of + tolerance), Some(tolerance))
        }
        Some(Tolerance::AtMost(most)) => (None, Some(most), None),
        Some(Tolerance::AtLeast(least)) => (Some(least), None, None),
        None => (None, None, None),
    };
    let origin = row.origin().map(|origin| origin.kind().key());
    let range_origin = row.check.map(|check| check.origin.kind().key());

    json!({"name": name, "what": row.what, "paper": row.paper(), "reference": row.reference(),
        "common_answer": row.common_answer, "ours": row.ours, "se": row.se,
        "low": low, "high": high, "tolerance": tolerance,
        "origin": origin, "source": row.origin().map(Origin::label), "range_origin": range_origin,
        "verdict": row.verdict().map(RowVerdict::as_str)})
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One row passes, one differs from the paper, and one fails.
    fn found() -> Table {
        let row = |ours| Row::new("x", ours, 0.1);
        let missed = row(9.0).checked(Tolerance::AtMost(8.0), Origin::OwnTarget);
        let rows = vec![
            row(2.25).checked_against_earlier(2.0, 0.5),
            row(2.25)
                .checked_against_earlier(2.0, 0.5)
                .compared_with(4.0, Origin::Printed("Table 1")),
            Row { common_answer: Some(7.0), ..missed },
        ];
        Table { title: "T".to_owned(), notes: vec!["A note.".to_owned()], rows, charts: vec![] }
    }

    #[test]
    fn text_shows_the_origins_and_counts_by_them() {
        let one = Experiment {
            name: "n".to_owned(),
            lead: "Lead.".to_owned(),
            run: &|_| Table::default(),
        };
        let text = text(&one, &found(), &[PathBuf::from("c/a.svg")]);

        let rows = "what paper common answer ours accepted origin verdict\n\
                    x     2.25 ± 0.10  2 ± 0.5  our simulation                     PASS\n\
                    x  4  2.25 ± 0.10  2 ± 0.5  Table 1; accepted: our simulation  differs\n\
                    x  7  9.00 ± 0.10  ≤ 8      our target                         FAIL";
        let squeezed = |t: &str| t.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(squeezed(&text).contains(&squeezed(rows)), "{text}");
        assert!(text.contains(&format!("A note.\nchart: c/a.svg\n{DIFFERS_MEANS}\n")), "{text}");

        let totals = "  printed in a paper: 1 differs\n  our simulation: 1 passes\n  \
                      our target: 1 fails\n\
                      FAIL: 1 of 3 checked rows pass, and 1 differs from the paper\n";
        assert!(text.ends_with(totals), "{text}");
    }

    #[test]
    fn json_keeps_its_fields_and_gives_only_a_papers_value_as_paper() {
        let lines: Vec<Value> = json_lines("n", &found(), &[])
            .lines()
            .map(|line| serde_json::from_str(line).expect("JSON on one line"))
            .collect();
        let [own, differing, failed, last] = &lines[..] else { panic!("{lines:?}") };

        let expected = json!({"name": "n", "what": "x", "paper": 4.0, "reference": 2.0,
            "common_answer": null, "ours": 2.25, "se": 0.1, "low": 1.5, "high": 2.5,
            "tolerance": 0.5, "origin": "paper_printed", "source": "Table 1",
            "range_origin": "own_simulation", "verdict": "differs"});
        assert_eq!(differing, &expected);
        assert_eq!((&own["paper"], &own["reference"]), (&Value::Null, &json!(2.0)));
        assert_eq!((&failed["paper"], &failed["common_answer"]), (&Value::Null, &json!(7.0)));
        assert_eq!((&own["verdict"], &failed["verdict"]), (&json!("PASS"), &json!("FAIL")));
        assert_eq!((&failed["low"], &failed["high"]), (&Value::Null, &json!(8.0)));

        let expected = json!({"name": "n", "title": "T", "rows": 3, "bars": 3, "passed": 1,
            "differs": 1, "failed": 1, "verdict": "FAIL", "charts": [], "notes": ["A note."],
            "origins": {
                "paper_printed": {"passed": 0, "differs": 1, "failed": 0},
                "own_simulation": {"passed": 1, "differs": 0, "failed": 0},
                "own_target": {"passed": 0, "differs": 0, "failed": 1}}});
        assert_eq!(last["summary"], expected);
    }
}
