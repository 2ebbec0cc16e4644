//! The rule by which a transfer on a stream times out: when it stalls, or is slower than
//! [`BYTES_PER_SECOND_MIN`]. The library and the simulator both apply it.

use std::time::Duration;

/// The slowest transfer that goes on. It is low, because many can share one slow link.
pub const BYTES_PER_SECOND_MIN: u64 = 1024;
/// So many bytes are no progress yet, so a probe or a handshake keeps its exact timeout.
pub const SHORT_BYTES: usize = 4096;
/// How long a transfer that has shown progress may pause. TCP needs that after losses.
pub const STALL_MAX: Duration = Duration::from_secs(10);
/// A message that takes longer than this reports its progress, at this interval.
pub const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// When one transfer times out. All times count from its start.
#[derive(Clone, Copy, Debug)]
pub struct TransferDeadline {
    at: Duration,
    stall_max: Duration,
    bytes: usize,
}

impl TransferDeadline {
    /// `timeout` is the deadline without any progress.
    pub fn new(timeout: Duration) -> TransferDeadline {
        TransferDeadline { at: timeout, stall_max: timeout.max(STALL_MAX), bytes: 0 }
    }

    pub fn at(&self) -> Duration {
        self.at
    }

    /// Further bytes earn time. It cannot be saved up, or a fast start would hide a long stall.
    pub fn on_bytes(&mut self, bytes: usize, elapsed: Duration) {
        self.bytes += bytes;
        let earned = longest_time(bytes.min(self.bytes.saturating_sub(SHORT_BYTES)));
        self.at = (self.at + earned).min(elapsed + self.stall_max);
    }
}

/// What these bytes take at the slowest rate.
pub fn longest_time(bytes: usize) -> Duration {
    Duration::from_micros(bytes as u64 * 1_000_000 / BYTES_PER_SECOND_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second in which a transfer times out, if it does within an hour.
    fn end(bytes_in_second: impl Fn(u64) -> usize) -> Option<u64> {
        let mut deadline = TransferDeadline::new(Duration::from_secs(10));
        (0..3600).find(|&second| {
            let elapsed = Duration::from_secs(second);
            let has_ended = deadline.at() <= elapsed;
            deadline.on_bytes(bytes_in_second(second), elapsed);
            has_ended
        })
    }

    #[test]
    fn a_transfer_ends_only_by_a_stall_or_below_the_slowest_rate() {
        assert_eq!(end(|_| 1024), None);
        assert_eq!(end(|second| if second % 9 == 0 { 20_000 } else { 0 }), None);
        assert_eq!(end(|_| 768), Some(24));
        assert_eq!(end(|_| 100), Some(10));
        assert_eq!(end(|second| if second <= 50 { 1 << 20 } else { 0 }), Some(60));
    }
}
