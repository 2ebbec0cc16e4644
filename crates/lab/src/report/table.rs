//! Tables of results. Each row has our value, the published one if there is one, and the accepted
//! range. Tables are printed and written as Markdown.

use std::fmt::Write as _;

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

/// One number, with the published value.
#[derive(Clone, Debug)]
pub struct Row {
    /// What was measured, with parameters and unit.
    pub what: String,
    /// The value in the paper, if there is one.
    pub paper: Option<f64>,
    pub ours: f64,
    /// The standard error of our value; 0 if it is exact.
    pub se: f64,
    pub bar: Tolerance,
}

/// The accepted range of a row.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Tolerance {
    /// At most `tolerance` away from `of`.
    Near {
        of: f64,
        tolerance: f64,
    },
    /// The same, but `of` was not published: it comes from our own runs with the same rules.
    Reference {
        of: f64,
        tolerance: f64,
    },
    AtMost(f64),
    AtLeast(f64),
    /// No range; the value is only shown.
    None,
}

impl Row {
    pub fn pass(&self) -> Option<bool> {
        match self.bar {
            Tolerance::Near { of, tolerance } | Tolerance::Reference { of, tolerance } => {
                Some((self.ours - of).abs() <= tolerance)
            }
            Tolerance::AtMost(most) => Some(self.ours <= most),
            Tolerance::AtLeast(least) => Some(self.ours >= least),
            Tolerance::None => None,
        }
    }
}

/// The cells of a row as text; empty if there is no value.
fn cells(row: &Row) -> [String; 5] {
    [
        row.what.clone(),
        row.paper.map_or(String::new(), number::show),
        number::with_error(row.ours, row.se),
        bar(row.bar),
        verdict(row).unwrap_or("").to_owned(),
    ]
}

/// `PASS`, `FAIL`, or `None` without an accepted range.
pub fn verdict(row: &Row) -> Option<&'static str> {
    row.pass().map(|pass| if pass { "PASS" } else { "FAIL" })
}

/// The accepted range as text.
fn bar(bar: Tolerance) -> String {
    match bar {
        Tolerance::Near { of, tolerance: 0.0 } => format!("= {}", number::show(of)),
        Tolerance::Near { of, tolerance } => {
            format!("{} ± {}", number::show(of), number::brief(tolerance))
        }
        Tolerance::Reference { of, tolerance } => {
            format!("{} ± {} (reference runs)", number::show(of), number::brief(tolerance))
        }
        Tolerance::AtMost(most) => format!("≤ {}", number::show(most)),
        Tolerance::AtLeast(least) => format!("≥ {}", number::show(least)),
        Tolerance::None => String::new(),
    }
}

impl Table {
    /// The header and rows as text, without empty columns. `source` is the heading of the published
    /// values.
    pub fn grid(&self, source: &'static str) -> (Vec<&'static str>, Vec<Vec<String>>) {
        let cells: Vec<[String; 5]> = self.rows.iter().map(cells).collect();
        let filled = |column: &usize| cells.iter().any(|row| !row[*column].is_empty());
        let columns: Vec<usize> = (0..5).filter(filled).collect();
        let header = ["what", source, "ours", "accepted", "verdict"];
        let header = columns.iter().map(|c| header[*c]).collect();
        let row = |row: &[String; 5]| columns.iter().map(|c| row[*c].clone()).collect();
        (header, cells.iter().map(row).collect())
    }

    /// Whether no row is outside its accepted range.
    pub fn passed(&self) -> bool {
        self.rows.iter().all(|r| r.pass() != Some(false))
    }

    /// The number of rows that pass, and of rows with an accepted range.
    pub fn passes(&self) -> (usize, usize) {
        let with_bar = self.rows.iter().filter_map(Row::pass);
        (with_bar.clone().filter(|pass| *pass).count(), with_bar.count())
    }

    /// The rows, the charts as images, and the notes. Equal tables give equal text.
    pub fn markdown(&self, source: &'static str) -> String {
        let mut out = String::new();
        let (header, rows) = self.grid(source);
        if !rows.is_empty() {
            let sides = header.iter().map(|name| match *name {
                "what" | "verdict" => "---|",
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

#[cfg(test)]
mod tests {
    use super::*;

    fn row(what: &str, ours: f64, bar: Tolerance) -> Row {
        Row { what: what.to_owned(), paper: Some(0.037), ours, se: 0.0012, bar }
    }

    #[test]
    fn a_table_reads_as_markdown() {
        let near = Tolerance::Near { of: 0.0368, tolerance: 0.0036 };
        let rows = vec![
            row("k = 2 | residue", 0.0371, near),
            row("not as printed", 0.05, Tolerance::Reference { of: 0.05, tolerance: 0.01 }),
            row("worse", 0.5, Tolerance::AtMost(0.1)),
            row("lost", f64::NAN, Tolerance::AtLeast(0.1)),
            row("shown", 1.0, Tolerance::None),
        ];
        let chart =
            Chart { name: "a b/../c".to_owned(), title: "*T*".to_owned(), ..Chart::default() };
        let notes = vec!["1,000 sites.".to_owned()];
        let table = Table { title: String::new(), notes, rows, charts: vec![chart] };
        let expected = "\
| what | paper | ours | accepted | verdict |
|---|--:|--:|--:|---|
| k = 2 \\| residue | 0.037 | 0.0371 ± 0.0012 | 0.0368 ± 0.0036 | PASS |
| not as printed | 0.037 | 0.0500 ± 0.0012 | 0.05 ± 0.01 (reference runs) | PASS |
| worse | 0.037 | 0.5000 ± 0.0012 | ≤ 0.1 | FAIL |
| lost | 0.037 | none | ≥ 0.1 | FAIL |
| shown | 0.037 | 1.0000 ± 0.0012 |  |  |

![\\*T\\*](a-b----c.svg)

- 1,000 sites.
";
        assert_eq!(table.markdown("paper"), expected);
        assert_eq!((table.passes(), table.passed()), ((2, 4), false));
    }

    #[test]
    fn columns_that_nothing_fills_are_left_out() {
        let row = Row { paper: None, ..row("x", 1.0, Tolerance::None) };
        let table = Table { rows: vec![row], ..Table::default() };
        let (header, rows) = table.grid("article");
        assert_eq!(header, ["what", "ours"]);
        assert_eq!(rows, [["x", "1.0000 ± 0.0012"]]);
    }
}
