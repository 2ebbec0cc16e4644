//! Counts and times requests by their route.
//!
//! The router cannot name that, because it sees neither refused requests nor the quickest reads.

use std::collections::BTreeMap;

use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use tidings_server::traffic::{OTHER, PortTraffic, RequestSeries, SeriesTable};
use tokio::time::Instant;

/// A path has one number for each of its methods.
type RouteNumbers = matchit::Router<Vec<usize>>;

pub(crate) struct RouteTraffic {
    /// The place of a route here is its number. The next number stands for all other requests.
    routes: Vec<(Method, String)>,
    by_path: RouteNumbers,
    frequent: [usize; FREQUENT_READS.len()],
    table: SeriesTable,
}

/// Times a request until it is dropped. Otherwise the slowest reads, whose clients give up, would
/// be missing.
pub(crate) struct CountedRequest<'a> {
    /// Its place among the declared routes.
    pub(crate) route: Option<usize>,
    series: &'a RequestSeries,
    /// `None` for a blocking read.
    began: Option<Instant>,
}

impl RouteTraffic {
    pub(crate) fn new(port: &PortTraffic, routes: Vec<(Method, String)>) -> RouteTraffic {
        let mut numbers = BTreeMap::<&str, Vec<usize>>::new();
        for (number, (_, path)) in routes.iter().enumerate() {
            numbers.entry(path).or_default().push(number);
        }

        let mut by_path = RouteNumbers::new();
        for (path, numbers) in numbers {
            by_path.insert(path, numbers).expect("the router has accepted the same paths");
        }

        let frequent = FREQUENT_READS.map(|prefix| {
            let mut below = routes
                .iter()
                .enumerate()
                .filter(|(_, (method, path))| method == Method::GET && is_below(path, prefix));
            let (number, _) = below.next().expect("a frequent read has a route");
            assert!(below.next().is_none(), "one route takes all reads below {prefix}");
            number
        });
        RouteTraffic { table: port.table(routes.len() + 1), routes, by_path, frequent }
    }

    pub(crate) fn begin(&self, head: &Parts) -> CountedRequest<'_> {
        let route = self.route_of(head);
        let series = self.series(route);
        series.count();

        let is_blocking = head.uri.query().is_some_and(asks_to_wait) && head.method.is_safe();
        CountedRequest { route, series, began: (!is_blocking).then(Instant::now) }
    }

    /// Counts a request that the parser has refused.
    pub(crate) fn count_unreadable(&self) {
        let series = self.series(None);
        series.count();
        series.count_error("malformed");
    }

    fn route_of(&self, head: &Parts) -> Option<usize> {
        let path = head.uri.path();
        let method = if head.method == Method::HEAD { &Method::GET } else { &head.method };
        if method == Method::GET
            && let Some(place) = FREQUENT_READS.iter().position(|prefix| is_below(path, prefix))
        {
            return Some(self.frequent[place]);
        }

        let numbers = self.by_path.at(path).ok()?.value;
        numbers.iter().copied().find(|&number| self.routes[number].0 == method)
    }

    fn series(&self, route: Option<usize>) -> &RequestSeries {
        self.table.series(route.unwrap_or(self.routes.len()), || {
            let (method, path) = match route.map(|number| &self.routes[number]) {
                Some((method, path)) => (method.as_str(), path.as_str()),
                None => (OTHER, OTHER),
            };
            vec![("method", method.to_owned()), ("route", path.replace('*', ""))]
        })
    }
}

impl CountedRequest<'_> {
    pub(crate) fn answered(&self, status: StatusCode) {
        if status >= StatusCode::BAD_REQUEST {
            self.series.count_error(status.as_str());
        }
    }
}

impl Drop for CountedRequest<'_> {
    fn drop(&mut self) {
        if let Some(began) = self.began {
            self.series.time(began.elapsed());
        }
    }
}

fn is_below(path: &str, prefix: &str) -> bool {
    path.len() > prefix.len() && path.starts_with(prefix)
}

/// Whether a query has an index or a hash other than zero. `Query` would allocate.
fn asks_to_wait(query: &str) -> bool {
    query.as_bytes().split(|&byte| byte == b'&').any(|pair| {
        let known = pair.strip_prefix(b"index=").or_else(|| pair.strip_prefix(b"hash="));
        known.is_some_and(|digits| digits.iter().any(|&digit| digit != b'0'))
    })
}

/// These are most requests, and so cheap that a search among all routes would show in their cost.
const FREQUENT_READS: [&str; 3] = ["/v1/kv/", "/v1/health/service/", "/v1/catalog/service/"];
