//! The problems of the checks of external nodes.

use super::facts::{ExternalChecks, OwnChecks};
use super::rows::{self, Row};
use super::words::listed;
use crate::api::verdict::Problem;

pub(super) fn problems(checks: &ExternalChecks, own: &OwnChecks) -> [Option<Problem>; 4] {
    let OwnChecks { unpublished, shortages } = own;
    let of = |names: &[String], row: &Row| {
        (!names.is_empty()).then(|| row.problem(&format!("{}: {}", row.title, listed(names))))
    };
    let what = format!("this agent has no room to publish {unpublished} of its external checks");
    [
        of(&checks.unattended, rows::EXTERNAL_CHECKS_UNATTENDED),
        of(&checks.refused, rows::EXTERNAL_CHECK_REFUSED),
        (*unpublished > 0).then(|| rows::EXTERNAL_CHECKS_FULL.problem(&what)),
        shortages.first().map(|why| {
            let count = shortages.len();
            let what = format!("this agent cannot run {count} of its external checks: {why}");
            rows::EXTERNAL_CHECKER_ABSTAINS.problem(&what)
        }),
    ]
}
