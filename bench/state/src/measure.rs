//! Times repeated runs.

use tidings_bench_report::{Sample, cpu};

/// Measures the CPU nanoseconds of `run`, without those of `set_up` before it. Also returns the
/// result of the last run.
pub fn repeat<S, T>(
    times: usize,
    mut set_up: impl FnMut() -> S,
    mut run: impl FnMut(S) -> T,
) -> (Sample, T) {
    let mut sample = Sample::default();
    let mut once = || {
        let start = set_up();
        let before = cpu();
        let result = run(start);
        sample.push((cpu() - before) as f64);
        result
    };
    let mut last = once();
    for _ in 1..times {
        last = once();
    }
    (sample, last)
}
