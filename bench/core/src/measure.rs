//! Measured values: CPU time of this thread as the median, minimum and maximum of several runs, or
//! a count that is the same in each run.

use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};

/// CPU time of this thread, in nanoseconds.
pub fn cpu() -> u64 {
    let now = clock_gettime(ClockId::ThreadCPUTime);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// The frequent operations of a core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum What {
    /// Handling updates that are already known.
    Known,
    /// Handling updates that change a member and are queued for gossip.
    Fresh,
    /// Filling packets from a queue with one update for each member.
    Fill,
    /// Answering pings when nothing has changed.
    Ping,
}

impl What {
    pub const ALL: [What; 4] = [What::Known, What::Fresh, What::Fill, What::Ping];

    pub fn about(self) -> &'static str {
        match self {
            What::Known => "known update",
            What::Fresh => "fresh update, applied and queued",
            What::Fill => "one packet of 1200 bytes from a backlog of all",
            What::Ping => "ping without updates, answered",
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            What::Known => "known",
            What::Fresh => "fresh",
            What::Fill => "fill",
            What::Ping => "ping",
        }
    }
}

/// An operation that one instance repeats.
pub trait Measured {
    /// Preparation, which is not measured.
    fn prepare(&mut self);
    /// Runs the operation and returns how many units it processed.
    fn run(&mut self) -> usize;
    /// Panics if the instance did something other than the intended operation.
    fn check(&self);
}

/// Nanoseconds of CPU time per unit.
pub fn time(repeats: usize, work: &mut dyn Measured) -> Sample {
    let mut once = || {
        work.prepare();
        let before = cpu();
        let units = work.run();
        (cpu() - before) as f64 / units as f64
    };
    once(); // lets buffers grow to their final size
    let sample = Sample::of((0..repeats).map(|_| once()).collect());
    work.check();
    sample
}

/// Repeated measurements of one value, in ascending order.
#[derive(Clone, Debug)]
pub struct Sample(Vec<f64>);

impl Sample {
    pub fn of(mut values: Vec<f64>) -> Sample {
        assert!(!values.is_empty(), "a sample has values");
        values.sort_by(f64::total_cmp);
        Sample(values)
    }

    /// A value that was counted.
    pub fn count(value: f64) -> Sample {
        Sample(vec![value])
    }

    pub fn median(&self) -> f64 {
        self.0[self.0.len() / 2]
    }

    pub fn least(&self) -> f64 {
        self.0[0]
    }

    pub fn most(&self) -> f64 {
        self.0[self.0.len() - 1]
    }
}

/// One row: the values of Tidings and foca, and the limit for Tidings.
#[derive(Clone, Debug)]
pub struct Row {
    pub name: String,
    pub unit: &'static str,
    pub ours: Sample,
    pub peer: Option<Sample>,
    /// The limit for the value of Tidings. `None` if there is none.
    pub most: Option<f64>,
}

impl Row {
    pub fn ratio(&self) -> Option<f64> {
        self.peer.as_ref().map(|peer| self.ours.median() / peer.median())
    }

    pub fn passes(&self) -> Option<bool> {
        self.most.map(|most| self.ours.median() <= most)
    }

    pub fn json(&self) -> Value {
        let number = |n: f64| json!((n * 1000.0).round() / 1000.0);
        let spread = |sample: &Sample| json!([number(sample.least()), number(sample.most())]);
        json!({
            "row": self.name,
            "unit": self.unit,
            "ours": number(self.ours.median()),
            "ours_spread": spread(&self.ours),
            "peer": self.peer.as_ref().map(|peer| number(peer.median())),
            "peer_spread": self.peer.as_ref().map(spread),
            "ratio": self.ratio().map(|ratio| json!((ratio * 1e6).round() / 1e6)),
            "bar": self.most.map_or("shown".to_owned(), |most| format!("<= {most} {}", self.unit)),
            "pass": self.passes(),
        })
    }
}
