//! The problems of prepared queries.

use super::facts::Queries;
use super::rows::{self, Row};
use super::words::listed;
use crate::api::verdict::Problem;

pub(super) fn problems(queries: &Queries) -> [Option<Problem>; 3] {
    let of = |names: &[String], row: &Row, what: &str| {
        let names = Vec::from_iter(names.iter().map(|name| format!("{name:?}")));
        let what = format!("{what}: {}", listed(&names));
        (!names.is_empty()).then(|| row.problem(&what))
    };
    [
        of(
            &queries.duplicates,
            rows::QUERY_DUPLICATE,
            "several prepared queries have the same name",
        ),
        of(
            &queries.unreadable,
            rows::QUERY_UNREADABLE,
            "this agent cannot read some prepared queries",
        ),
        of(
            &queries.without_token,
            rows::QUERY_TOKEN_LOST,
            "the token of some prepared queries is deleted, expired or unknown",
        ),
    ]
}
