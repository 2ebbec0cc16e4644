//! Counts and times commands by their name.

use tidings_server::traffic::{OTHER, PortTraffic, RequestSeries, SeriesTable};
use tokio::time::Instant;

use super::errors::Code;
use super::table::{self, Spec};
use super::turns;

pub(super) struct CommandTraffic(SeriesTable);

/// A command that has no reply yet.
#[derive(Clone, Copy)]
pub(super) struct Begun {
    pub(super) spec: &'static Spec,
    at: Instant,
}

impl Begun {
    pub(super) fn now(spec: &'static Spec) -> Begun {
        Begun { spec, at: turns::step_began() }
    }
}

impl CommandTraffic {
    pub(super) fn new(port: &PortTraffic) -> CommandTraffic {
        CommandTraffic(port.table(table::count() + 1))
    }

    /// `None` stands for a command that the port lacks, or cannot read.
    pub(super) fn count(&self, spec: Option<&Spec>) {
        self.series(spec).count();
    }

    pub(super) fn time(&self, begun: Begun, ended: Instant) {
        self.series(Some(begun.spec)).time(ended - begun.at);
    }

    pub(super) fn count_error(&self, spec: Option<&Spec>, code: Code) {
        self.series(spec).count_error(code.word());
    }

    #[inline]
    fn series(&self, spec: Option<&Spec>) -> &RequestSeries {
        self.0.series(spec.map_or(table::count(), Spec::number), || {
            let name = spec.map_or_else(|| OTHER.to_owned(), |spec| spec.name.to_ascii_uppercase());
            vec![("command", name)]
        })
    }
}
