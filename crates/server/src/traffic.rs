//! Counts and times the requests of clients at the three ports.
//!
//! A port numbers its kinds of request, so that counting one needs no lookup by labels. Labels are
//! always the agent's own words: clients can neither add series without limit nor leak data.

use std::fmt;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

/// The value of a label for all that a port does not know.
pub const OTHER: &str = "other";

pub type Labels = Vec<(&'static str, String)>;

/// The metrics of all ports of one agent.
pub struct ClientTraffic {
    pub http: PortTraffic,
    pub dns: PortTraffic,
    pub redis: PortTraffic,
    registry: Registry,
}

/// The metrics of one port. Clones share them.
#[derive(Clone)]
pub struct PortTraffic {
    requests: Family<Labels, Counter>,
    errors: Family<Labels, Counter>,
    durations: Family<Labels, Histogram>,
}

/// The series of a port by their numbers. Each begins with its first request.
pub struct SeriesTable {
    port: PortTraffic,
    kinds: Box<[OnceLock<Box<RequestSeries>>]>,
}

/// The metrics of one kind of request.
pub struct RequestSeries {
    requests: Counter,
    durations: Histogram,
    /// By code. Errors such as that for a missing key can be as frequent as successes.
    errors: Mutex<Vec<(String, Counter)>>,
    errors_of_port: Family<Labels, Counter>,
    labels: Labels,
}

impl Default for ClientTraffic {
    fn default() -> ClientTraffic {
        let mut registry = Registry::default();
        ClientTraffic {
            http: PortTraffic::new("http", &mut registry),
            dns: PortTraffic::new("dns", &mut registry),
            redis: PortTraffic::new("redis", &mut registry),
            registry,
        }
    }
}

impl ClientTraffic {
    /// Appends the metrics to a page in the text format of Prometheus.
    pub fn write(&self, page: &mut String) -> fmt::Result {
        prometheus_text::encode(page, &self.registry)
    }
}

impl PortTraffic {
    fn new(name: &str, registry: &mut Registry) -> PortTraffic {
        let port = PortTraffic {
            requests: Family::default(),
            errors: Family::default(),
            durations: Family::new_with_constructor(|| Histogram::new(BOUNDS_SECONDS)),
        };

        let registry = registry.sub_registry_with_prefix(format!("tidings_{name}"));
        registry.register("requests", "Requests, also refused ones", port.requests.clone());
        registry.register("errors", "Requests that failed or were refused", port.errors.clone());
        registry.register(
            "request_duration_seconds",
            "Time until the answer was ready, for requests that wait for no change",
            port.durations.clone(),
        );
        port
    }

    pub fn table(&self, kinds: usize) -> SeriesTable {
        SeriesTable { port: self.clone(), kinds: (0..kinds).map(|_| OnceLock::new()).collect() }
    }

    fn series(&self, labels: Labels) -> Box<RequestSeries> {
        Box::new(RequestSeries {
            requests: self.requests.get_or_create_owned(&labels),
            durations: self.durations.get_or_create_owned(&labels),
            errors: Mutex::default(),
            errors_of_port: self.errors.clone(),
            labels,
        })
    }
}

impl SeriesTable {
    /// Only the first request of a kind needs its labels.
    #[inline]
    pub fn series(&self, kind: usize, labels: impl FnOnce() -> Labels) -> &RequestSeries {
        self.kinds[kind].get_or_init(|| self.port.series(labels()))
    }
}

impl RequestSeries {
    #[inline]
    pub fn count(&self) {
        self.requests.inc();
    }

    #[inline]
    pub fn time(&self, taken: Duration) {
        self.durations.observe(taken.as_secs_f64());
    }

    /// The code must come from a fixed set.
    pub fn count_error(&self, code: &str) {
        let mut errors = self.errors.lock();
        let place = errors.iter().position(|(known, _)| known == code).unwrap_or_else(|| {
            let mut labels = self.labels.clone();
            labels.push(("code", code.to_owned()));
            errors.push((code.to_owned(), self.errors_of_port.get_or_create_owned(&labels)));
            errors.len() - 1
        });
        errors[place].1.inc();
    }
}

/// Each bound is a series for every kind of request at every agent, so they are few.
const BOUNDS_SECONDS: [f64; 11] =
    [0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0];
