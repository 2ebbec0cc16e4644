//! The operations that are measured, and how one is timed.

use tidings_bench_report::{Sample, cpu};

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
    let mut sample = Sample::default();
    (0..repeats).for_each(|_| sample.push(once()));
    work.check();
    sample
}
