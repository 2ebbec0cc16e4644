//! Measured values: CPU time of this thread in several runs, or a count that is the same in each.

use rustix::time::{ClockId, clock_gettime};

/// CPU time of this thread, in nanoseconds.
pub fn cpu() -> u64 {
    let now = clock_gettime(ClockId::ThreadCPUTime);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// Which value of a sample is compared.
#[derive(Clone, Copy, Debug)]
pub enum Statistic {
    Median,
    /// For few runs: other processes can only add time.
    Least,
}

/// Repeated measurements of one value, in ascending order.
#[derive(Clone, Debug, Default)]
pub struct Sample(Vec<f64>);

impl Sample {
    pub fn one(value: f64) -> Sample {
        Sample(vec![value])
    }

    pub fn count(n: usize) -> Sample {
        Sample::one(n as f64)
    }

    pub fn push(&mut self, value: f64) {
        self.0.insert(self.0.partition_point(|&other| other < value), value);
    }

    /// The value per item, if `n` items were measured together.
    pub fn per(&self, n: usize) -> Sample {
        Sample(self.0.iter().map(|value| value / n as f64).collect())
    }

    pub fn least(&self) -> f64 {
        self.0[0]
    }

    pub fn most(&self) -> f64 {
        self.0[self.0.len() - 1]
    }

    pub fn value(&self, statistic: Statistic) -> f64 {
        match statistic {
            Statistic::Median => self.0[self.0.len() / 2],
            Statistic::Least => self.least(),
        }
    }
}
