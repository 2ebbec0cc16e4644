//! One measured value, the values that it is expected to match, and its verdict.

use super::origin::Origin;

/// One measured number, with what is expected of it.
#[derive(Clone, Debug)]
pub struct Row {
    /// What was measured, with parameters and unit.
    pub what: String,
    pub ours: f64,
    /// The standard error of our value; 0 if it is exact.
    pub se: f64,
    pub check: Option<RangeCheck>,
    pub comparison: Option<ComparedValue>,
    /// The number that follows from the common answer to a question. It is only shown.
    pub common_answer: Option<f64>,
}

/// The accepted range of a row. A value outside it fails the experiment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RangeCheck {
    pub range: Tolerance,
    pub origin: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Tolerance {
    /// At most `tolerance` away from `of`.
    Near {
        of: f64,
        tolerance: f64,
    },
    AtMost(f64),
    AtLeast(f64),
}

/// A value that stands beside ours, and never fails the experiment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ComparedValue {
    pub value: f64,
    pub origin: Origin,
    /// The range in which our value agrees with it. Without one, the value is only shown.
    pub agreement: Option<Tolerance>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowVerdict {
    Pass,
    /// Our value does not agree with the paper's, but is within the accepted range if it has one.
    Differs,
    Fail,
}

impl Row {
    /// A row that only shows its value.
    pub fn new(what: impl Into<String>, ours: f64, se: f64) -> Row {
        Row { what: what.into(), ours, se, check: None, comparison: None, common_answer: None }
    }

    pub fn checked(self, range: Tolerance, origin: Origin) -> Row {
        Row { check: Some(RangeCheck { range, origin }), ..self }
    }

    /// Checks the row against a result of our earlier simulations. If that result is so uncertain
    /// that the range would accept both 0 and twice its value, it is only shown.
    pub fn checked_against_earlier(self, earlier: f64, tolerance: f64) -> Row {
        if earlier > 0.0 && tolerance >= earlier {
            return self.beside(earlier, Origin::OwnSimulation);
        }

        self.checked(Tolerance::Near { of: earlier, tolerance }, Origin::OwnSimulation)
    }

    /// Shows a value without judging ours by it.
    pub fn beside(self, value: f64, origin: Origin) -> Row {
        Row { comparison: Some(ComparedValue { value, origin, agreement: None }), ..self }
    }

    /// Compares the row with an exact value of a paper.
    pub fn compared_with(self, value: f64, origin: Origin) -> Row {
        self.compared_within(value, 0.0, origin)
    }

    /// Compares the row with a value as a paper prints it. Its last digit shows how it was rounded.
    pub fn compared_with_printed(self, printed: &str, origin: Origin) -> Row {
        let value = printed.parse().expect("a printed number");
        self.compared_within(value, half_unit(printed), origin)
    }

    /// `None` if the row only shows its value.
    pub fn verdict(&self) -> Option<RowVerdict> {
        let accepted = self.check.map(|check| check.range.contains(self.ours));
        let agreement = self.comparison.and_then(|comparison| comparison.agreement);
        let agrees = agreement.map(|range| range.contains(self.ours));

        match (accepted, agrees) {
            (Some(false), _) => Some(RowVerdict::Fail),
            (_, Some(false)) => Some(RowVerdict::Differs),
            (None, None) => None,
            _ => Some(RowVerdict::Pass),
        }
    }

    pub fn failed(&self) -> bool {
        self.verdict() == Some(RowVerdict::Fail)
    }

    /// The origin under which the row counts. A paper's value that judges the row comes before the
    /// accepted range, and a value that is only shown comes last.
    pub fn origin(&self) -> Option<Origin> {
        match (self.comparison, self.check) {
            (Some(ComparedValue { agreement: Some(_), origin, .. }), _) => Some(origin),
            (_, Some(check)) => Some(check.origin),
            (shown, None) => shown.map(|comparison| comparison.origin),
        }
    }

    /// The expected value that comes from a paper.
    pub fn paper(&self) -> Option<f64> {
        self.expected().find(|(_, origin)| origin.kind().is_paper()).map(|(value, _)| value)
    }

    /// The expected value or limit that comes from this project.
    pub fn reference(&self) -> Option<f64> {
        self.expected().find(|(_, origin)| origin.kind().is_ours()).map(|(value, _)| value)
    }

    fn expected(&self) -> impl Iterator<Item = (f64, Origin)> {
        let compared = self.comparison.map(|comparison| (comparison.value, comparison.origin));
        let checked = self.check.map(|check| (check.range.value(), check.origin));
        compared.into_iter().chain(checked)
    }

    fn compared_within(self, value: f64, rounding: f64, origin: Origin) -> Row {
        let tolerance = AGREEMENT_SHARE * value.abs() + rounding + AGREEMENT_ERRORS * self.se;
        let agreement = Some(Tolerance::Near { of: value, tolerance });
        Row { comparison: Some(ComparedValue { value, origin, agreement }), ..self }
    }
}

impl Tolerance {
    pub fn contains(self, value: f64) -> bool {
        match self {
            Tolerance::Near { of, tolerance } => (value - of).abs() <= tolerance,
            Tolerance::AtMost(most) => value <= most,
            Tolerance::AtLeast(least) => value >= least,
        }
    }

    /// The centre of the range, or its limit.
    fn value(self) -> f64 {
        match self {
            Tolerance::Near { of, .. } => of,
            Tolerance::AtMost(limit) | Tolerance::AtLeast(limit) => limit,
        }
    }
}

impl RowVerdict {
    pub fn as_str(self) -> &'static str {
        match self {
            RowVerdict::Pass => "PASS",
            RowVerdict::Differs => "differs",
            RowVerdict::Fail => "FAIL",
        }
    }
}

/// Half a unit of the last printed digit.
pub fn half_unit(printed: &str) -> f64 {
    let (digits, exponent) = printed.split_once('e').unwrap_or((printed, "0"));
    let decimals = digits.split_once('.').map_or(0, |(_, after)| after.len() as i32);
    0.5 * 10f64.powi(exponent.parse::<i32>().expect("an exponent") - decimals)
}

/// Explains the verdict "differs", with the two constants below.
pub const DIFFERS_MEANS: &str = "A row differs if our value is further from the paper's than 2 %, \
    the paper's rounding and three of our standard errors together. That does not fail the \
    experiment; only a value outside the accepted range does.";
/// Leaves room for the sampling error of a paper's own runs.
const AGREEMENT_SHARE: f64 = 0.02;
const AGREEMENT_ERRORS: f64 = 3.0;

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: Origin = Origin::Printed("Table 1");

    #[test]
    fn a_row_far_from_the_paper_differs_although_it_is_within_our_range() {
        let row = |ours| Row::new("x", ours, 0.0).compared_with_printed("11.0", TABLE);
        let verdict = |ours| row(ours).checked_against_earlier(10.0, 1.0).verdict();

        assert_eq!(verdict(10.9), Some(RowVerdict::Pass));
        assert_eq!(verdict(9.8), Some(RowVerdict::Differs));
        assert_eq!(verdict(8.0), Some(RowVerdict::Fail));
        assert_eq!(verdict(11.1), Some(RowVerdict::Fail), "agreement excuses no regression");
        assert_eq!(row(8.0).verdict(), Some(RowVerdict::Differs));
    }

    #[test]
    fn agreement_allows_for_rounding_and_for_our_error() {
        let verdict =
            |printed, se| Row::new("x", 2.4, se).compared_with_printed(printed, TABLE).verdict();

        assert_eq!(verdict("2", 0.0), Some(RowVerdict::Pass));
        assert_eq!(verdict("2.0", 0.0), Some(RowVerdict::Differs));
        assert_eq!(verdict("2.0", 0.2), Some(RowVerdict::Pass));
    }

    #[test]
    fn our_own_values_are_never_given_as_a_papers() {
        let own = Row::new("x", 5.0, 0.0).checked_against_earlier(5.1, 0.2);
        assert_eq!((own.paper(), own.reference()), (None, Some(5.1)));
        assert_eq!(own.origin(), Some(Origin::OwnSimulation));

        let both = own.compared_with(7.0, TABLE);
        assert_eq!((both.paper(), both.reference()), (Some(7.0), Some(5.1)));
        assert_eq!(both.origin(), Some(TABLE));
    }

    #[test]
    fn an_earlier_value_whose_range_accepts_zero_is_only_shown() {
        let row = Row::new("x", 0.22, 0.04).checked_against_earlier(0.11, 0.177);
        assert_eq!((row.verdict(), row.reference()), (None, Some(0.11)));
    }
}
