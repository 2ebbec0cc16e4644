//! Counts the verdicts of rows by the origin of their expected values.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use super::origin::OriginKind;
use super::row::{Row, RowVerdict};

/// Each row with a verdict counts once, under [`Row::origin`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OriginTotals(BTreeMap<OriginKind, VerdictCounts>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerdictCounts {
    pub passed: usize,
    pub differing: usize,
    pub failed: usize,
}

impl OriginTotals {
    pub fn of(rows: &[Row]) -> OriginTotals {
        let mut totals = OriginTotals::default();
        for row in rows {
            let (Some(origin), Some(verdict)) = (row.origin(), row.verdict()) else { continue };

            let counts = totals.0.entry(origin.kind()).or_default();
            match verdict {
                RowVerdict::Pass => counts.passed += 1,
                RowVerdict::Differs => counts.differing += 1,
                RowVerdict::Fail => counts.failed += 1,
            }
        }
        totals
    }

    /// Reads the totals of a page that contains [`OriginTotals::markdown`].
    pub fn from_markdown(page: &str) -> Option<OriginTotals> {
        let (_, after_header) = page.split_once(HEADER)?;
        let lines = after_header.lines().take_while(|line| !line.is_empty());
        lines.map(read_line).collect::<Option<_>>().map(OriginTotals)
    }

    pub fn add(&mut self, other: &OriginTotals) {
        for (kind, counts) in other.by_origin() {
            self.0.entry(kind).or_default().add(counts);
        }
    }

    /// The origins that have rows, those of papers first.
    pub fn by_origin(&self) -> impl Iterator<Item = (OriginKind, VerdictCounts)> + '_ {
        self.0.iter().map(|(kind, counts)| (*kind, *counts))
    }

    pub fn all(&self) -> VerdictCounts {
        self.sum(|_| true)
    }

    /// The sum over the origins that `wanted` selects.
    pub fn sum(&self, wanted: impl Fn(OriginKind) -> bool) -> VerdictCounts {
        let mut sum = VerdictCounts::default();
        for (_, counts) in self.by_origin().filter(|(kind, _)| wanted(*kind)) {
            sum.add(counts);
        }
        sum
    }

    pub fn markdown(&self) -> String {
        let mut out = HEADER.to_owned();
        for (kind, VerdictCounts { passed, differing, failed }) in self.by_origin() {
            let _ = writeln!(out, "| {} | {passed} | {differing} | {failed} |", kind.label());
        }
        out
    }
}

impl VerdictCounts {
    pub fn checked(self) -> usize {
        self.passed + self.differing + self.failed
    }

    fn add(&mut self, other: VerdictCounts) {
        self.passed += other.passed;
        self.differing += other.differing;
        self.failed += other.failed;
    }
}

/// For example, `28 pass, 9 differ`. Verdicts without rows are left out.
impl fmt::Display for VerdictCounts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdicts = [
            (self.passed, "passes", "pass"),
            (self.differing, "differs", "differ"),
            (self.failed, "fails", "fail"),
        ];

        let mut parts = Vec::new();
        for (count, singular, plural) in verdicts {
            match count {
                0 => {}
                1 => parts.push(format!("1 {singular}")),
                _ => parts.push(format!("{count} {plural}")),
            }
        }
        out.write_str(&parts.join(", "))
    }
}

fn read_line(line: &str) -> Option<(OriginKind, VerdictCounts)> {
    let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
    let [label, passed, differing, failed] = cells[..] else { return None };

    let kind = OriginKind::ALL.into_iter().find(|kind| kind.label() == label)?;
    let counts = VerdictCounts {
        passed: passed.parse().ok()?,
        differing: differing.parse().ok()?,
        failed: failed.parse().ok()?,
    };
    Some((kind, counts))
}

const HEADER: &str = "| origin of the expected value | pass | differ | fail |\n|---|--:|--:|--:|\n";

#[cfg(test)]
mod tests {
    use super::super::{Origin, Tolerance};
    use super::*;

    fn totals() -> OriginTotals {
        let row = |ours| Row::new("x", ours, 0.0);
        let table = Origin::Printed("Table 1");
        OriginTotals::of(&[
            row(1.0).compared_with(1.0, table).checked_against_earlier(1.0, 0.1),
            row(2.0).compared_with(1.0, table).checked_against_earlier(2.0, 0.1),
            row(1.0).beside(1.0, table).checked(Tolerance::AtMost(1.0), Origin::OwnTarget),
            row(2.0).checked(Tolerance::AtMost(1.0), Origin::OwnTarget),
            row(1.0).beside(1.0, Origin::OwnSimulation),
            row(1.0),
        ])
    }

    #[test]
    fn each_row_with_a_verdict_counts_once_under_its_origin() {
        let counted: Vec<_> = totals().by_origin().collect();
        let expected = [
            (OriginKind::Printed, VerdictCounts { passed: 1, differing: 1, failed: 0 }),
            (OriginKind::OwnTarget, VerdictCounts { passed: 1, differing: 0, failed: 1 }),
        ];

        assert_eq!(counted, expected);
        assert_eq!(totals().all().to_string(), "2 pass, 1 differs, 1 fails");
        assert_eq!(totals().sum(OriginKind::is_ours).checked(), 2);
    }

    #[test]
    fn totals_are_read_back_from_a_page() {
        let page = format!("# Title\n\n{}\n| what | ours |\n", totals().markdown());

        assert_eq!(OriginTotals::from_markdown(&page), Some(totals()));
        assert_eq!(OriginTotals::from_markdown("# Title\n"), None);
        assert_eq!(OriginTotals::from_markdown(&page.replace("our target", "a guess")), None);
    }
}
