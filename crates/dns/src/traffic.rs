//! Counts and times queries by their type. It reads bytes, because refused ones are not parsed.

use std::sync::Arc;
use std::time::Instant;

use tidings_server::traffic::{OTHER, PortTraffic, RequestSeries, SeriesTable};

use super::responder::Outcome;

pub(super) struct QueryTraffic(SeriesTable);

/// Keeps the round trips to recursors and other sites apart from the agent's own times.
#[derive(Clone, Copy)]
enum AnswerSource {
    Local,
    Remote,
}

impl QueryTraffic {
    pub(super) fn new(port: &PortTraffic) -> Arc<QueryTraffic> {
        Arc::new(QueryTraffic(port.table(2 * (TYPES.len() + 1))))
    }

    /// Counts a query that is not looked up.
    pub(super) fn count_refusal(&self, query: &[u8], code: &'static str) {
        let series = self.series(type_of(query), AnswerSource::Local);
        series.count();
        series.count_error(code);
    }

    /// Counts a query as soon as its reply is ready.
    #[inline]
    pub(super) fn counted(
        self: &Arc<Self>,
        query: &[u8],
        began: Instant,
        outcome: Outcome,
    ) -> Outcome {
        let kind = type_of(query);
        match outcome {
            Outcome::Silence => self.count_refusal(query, "malformed"),
            Outcome::Ready(ref reply) => self.count(kind, AnswerSource::Local, began, reply),
            Outcome::Later { bytes_max, reply } => {
                let traffic = Arc::clone(self);
                let reply = Box::pin(async move {
                    let reply = reply.await;
                    traffic.count(kind, AnswerSource::Remote, began, &reply);
                    reply
                });
                return Outcome::Later { bytes_max, reply };
            }
        }
        outcome
    }

    #[inline]
    fn count(&self, kind: usize, source: AnswerSource, began: Instant, reply: &[u8]) {
        let series = self.series(kind, source);
        series.count();
        series.time(began.elapsed());
        if let Some(code) = error_of(reply) {
            series.count_error(code);
        }
    }

    fn series(&self, kind: usize, source: AnswerSource) -> &RequestSeries {
        self.0.series(2 * kind + source as usize, || {
            let kind = TYPES.get(kind).map_or(OTHER, |(_, name)| name);
            let source = match source {
                AnswerSource::Local => "local",
                AnswerSource::Remote => "remote",
            };
            vec![("type", kind.to_owned()), ("source", source.to_owned())]
        })
    }
}

/// The place of the first question's type in [`TYPES`], or the place after them.
fn type_of(query: &[u8]) -> usize {
    let mut name_end = HEADER_BYTES;
    while let Some(&length @ 1..) = query.get(name_end) {
        name_end += 1 + usize::from(length);
    }

    let Some(&[0, 0, asked, ..]) = query.get(name_end..) else { return TYPES.len() };
    TYPES.iter().position(|&(number, _)| number == asked).unwrap_or(TYPES.len())
}

fn error_of(reply: &[u8]) -> Option<&'static str> {
    Some(match reply.get(3)? & 0xf {
        // The upper bits of this code are in the record OPT, which ends a reply without answers.
        0 if matches!(reply, [_, _, _, _, _, _, 0, 0, .., 0, 0, 41, _, _, 1, 0, _, _, 0, 0]) => {
            "BADVERS"
        }
        0 => return None,
        1 => "FORMERR",
        2 => "SERVFAIL",
        3 => "NXDOMAIN",
        4 => "NOTIMP",
        5 => "REFUSED",
        _ => OTHER,
    })
}

const HEADER_BYTES: usize = 12;
/// The most frequent ones come first.
const TYPES: [(u8, &str); 9] = [
    (1, "A"),
    (28, "AAAA"),
    (33, "SRV"),
    (12, "PTR"),
    (16, "TXT"),
    (5, "CNAME"),
    (6, "SOA"),
    (2, "NS"),
    (255, "ANY"),
];
