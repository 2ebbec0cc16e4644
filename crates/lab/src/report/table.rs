//! Tables of results. Each row has our value, the expected values with their origins, and a
//! verdict. Tables are printed and written as Markdown.

mod origin;
mod row;
mod totals;

use std::fmt::Write as _;

pub use self::origin::{Origin, OriginKind};
pub use self::row::{
    ComparedValue, DIFFERS_MEANS, RangeCheck, Row, RowVerdict, Tolerance, half_unit,
};
pub use self::totals::{OriginTotals, VerdictCounts};
use super::chart::Chart;
use super::number;

/// The result of an experiment.
#[derive(Clone, Debug, Default)]
pub struct Table {
    pub title: String,
    /// How the rows were measured and what they mean, in one or two sentences of plain text each.
    pub notes: Vec<String>,
    pub rows: Vec<Row>,
    pub charts: Vec<Chart>,
}

impl Table {
    /// The header and rows as text, without empty columns.
    pub fn grid(&self) -> (Vec<&'static str>, Vec<Vec<String>>) {
        let cells: Vec<_> = self.rows.iter().map(cells).collect();
        let filled = |column: &usize| cells.iter().any(|row| !row[*column].is_empty());
        let columns: Vec<usize> = (0..COLUMNS.len()).filter(filled).collect();

        let header = columns.iter().map(|column| COLUMNS[*column]).collect();
        let rows = cells.iter().map(|row| columns.iter().map(|at| row[*at].clone()).collect());
        (header, rows.collect())
    }

    /// Whether no row is outside its accepted range. Rows may differ from a paper.
    pub fn passed(&self) -> bool {
        !self.rows.iter().any(Row::failed)
    }

    pub fn totals(&self) -> OriginTotals {
        OriginTotals::of(&self.rows)
    }

    /// The rows, the charts as images, and the notes. Equal tables give equal text.
    pub fn markdown(&self) -> String {
        let mut out = String::new();
        let (header, rows) = self.grid();
        if !rows.is_empty() {
            let sides = header.iter().map(|name| match *name {
                "what" | "origin" | "verdict" => "---|",
                _ => "--:|",
            });
            let _ = writeln!(out, "| {} |\n|{}", header.join(" | "), sides.collect::<String>());
        }
        for row in rows {
            let cells: Vec<String> = row.iter().map(|cell| plain(cell)).collect();
            let _ = writeln!(out, "| {} |", cells.join(" | "));
        }
        for chart in &self.charts {
            let _ = writeln!(out, "\n![{}]({})", plain(&chart.title), chart.file());
        }
        if !self.notes.is_empty() {
            out.push('\n');
        }
        for note in &self.notes {
            let _ = writeln!(out, "- {}", plain(note));
        }
        out
    }
}

/// Escapes text for Markdown.
pub fn plain(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars() {
        match c {
            '|' | '*' | '`' | '[' | ']' | '\\' => out.extend(['\\', c]),
            '<' => out.push_str("&lt;"),
            '\n' => out.push(' '),
            c => out.push(c),
        }
    }
    out
}

const COLUMNS: [&str; 8] =
    ["what", "paper", "common answer", "reference", "ours", "accepted", "origin", "verdict"];

/// The cells of a row as text; empty if there is no value.
fn cells(row: &Row) -> [String; COLUMNS.len()] {
    let shown = |value: Option<f64>| value.map_or(String::new(), number::show);
    // The column of the accepted range shows all other values of ours.
    let own = row.comparison.filter(|comparison| comparison.origin.kind().is_ours());

    [
        row.what.clone(),
        shown(row.paper()),
        shown(row.common_answer),
        shown(own.map(|comparison| comparison.value)),
        number::with_error(row.ours, row.se),
        row.check.map_or(String::new(), |check| accepted(check.range)),
        origins(row),
        row.verdict().map_or("", RowVerdict::as_str).to_owned(),
    ]
}

fn accepted(range: Tolerance) -> String {
    match range {
        Tolerance::Near { of, tolerance: 0.0 } => format!("= {}", number::show(of)),
        Tolerance::Near { of, tolerance } => {
            format!("{} ± {}", number::show(of), number::brief(tolerance))
        }
        Tolerance::AtMost(most) => format!("≤ {}", number::show(most)),
        Tolerance::AtLeast(least) => format!("≥ {}", number::show(least)),
    }
}

fn origins(row: &Row) -> String {
    let compared = row.comparison.map(|comparison| comparison.origin.label());
    let checked = row.check.map(|check| check.origin.label());

    match (compared, checked) {
        (Some(compared), Some(checked)) => format!("{compared}; accepted: {checked}"),
        (compared, checked) => compared.or(checked).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(what: &str, ours: f64) -> Row {
        Row::new(what, ours, 0.0012)
    }

    #[test]
    fn a_table_reads_as_markdown() {
        let near = Tolerance::Near { of: 0.0368, tolerance: 0.0036 };
        let rows = vec![
            row("k = 2 | residue", 0.0371).checked(near, Origin::Formula("s = e^-m")),
            row("not as printed", 0.05)
                .compared_with_printed("0.037", Origin::Printed("Table 1"))
                .checked_against_earlier(0.05, 0.01),
            row("worse", 0.5).checked(Tolerance::AtMost(0.1), Origin::OwnTarget),
            row("lost", f64::NAN).checked(Tolerance::AtLeast(0.1), Origin::OwnFormula),
            row("shown", 1.0).beside(2.0, Origin::OwnSimulation),
        ];
        let chart =
            Chart { name: "a b/../c".to_owned(), title: "*T*".to_owned(), ..Chart::default() };
        let notes = vec!["1,000 sites.".to_owned()];
        let table = Table { title: String::new(), notes, rows, charts: vec![chart] };
        let expected = "\
| what | paper | reference | ours | accepted | origin | verdict |
|---|--:|--:|--:|--:|---|---|
| k = 2 \\| residue | 0.0368 |  | 0.0371 ± 0.0012 | 0.0368 ± 0.0036 | paper's formula s = e^-m | PASS |
| not as printed | 0.037 |  | 0.0500 ± 0.0012 | 0.05 ± 0.01 | Table 1; accepted: our simulation | differs |
| worse |  |  | 0.5000 ± 0.0012 | ≤ 0.1 | our target | FAIL |
| lost |  |  | none | ≥ 0.1 | our formula | FAIL |
| shown |  | 2 | 1.0000 ± 0.0012 |  | our simulation |  |

![\\*T\\*](a-b----c.svg)

- 1,000 sites.
";
        assert_eq!(table.markdown(), expected);
        assert_eq!(table.totals().all(), VerdictCounts { passed: 1, differing: 1, failed: 2 });
        assert!(!table.passed());
    }

    #[test]
    fn a_row_that_differs_does_not_fail_its_table() {
        let differing = row("x", 1.0).compared_with(2.0, Origin::SecondHand("Table IV"));
        let table = Table { rows: vec![differing], ..Table::default() };

        assert!(table.passed());
        assert_eq!(table.totals().all(), VerdictCounts { passed: 0, differing: 1, failed: 0 });
    }

    #[test]
    fn columns_that_nothing_fills_are_left_out() {
        let table = Table { rows: vec![row("x", 1.0)], ..Table::default() };
        let (header, rows) = table.grid();
        assert_eq!(header, ["what", "ours"]);
        assert_eq!(rows, [["x", "1.0000 ± 0.0012"]]);
    }
}
