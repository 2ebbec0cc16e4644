//! Writes alarms to the log: each at once, but repeated only after a while, because the core raises
//! some alarms every second until their cause is gone.

use std::collections::VecDeque;
use std::time::Duration;

use tidings_proto::io::Alarm;
use tokio::time::Instant;

/// Time until the same line is logged again.
const REPEATED_AFTER: Duration = Duration::from_secs(300);
/// Lines remembered. If there are more, the oldest is dropped, and would be logged again.
const LINES_MAX: usize = 32;

/// The alarms that were logged recently: what they are about, and when.
#[derive(Debug, Default)]
pub(crate) struct AlarmLog {
    lines: VecDeque<((&'static str, String), Instant)>,
}

impl AlarmLog {
    /// If the alarm returns, it is logged at once.
    pub(crate) fn end(&mut self, alarm: &Alarm) {
        let about = (alarm.name(), alarm.subject());
        self.lines.retain(|(known, _)| *known != about);
        tracing::info!("alarm ended: {}: {alarm}", alarm.name());
    }

    /// Returns the line to log, if any.
    pub(crate) fn line(&mut self, alarm: &Alarm, now: Instant) -> Option<String> {
        if matches!(
            alarm,
            Alarm::DiskRecovered | Alarm::BitRotMended { .. } | Alarm::StreamsRestored { .. }
        ) {
            self.lines.clear(); // the next failure is a new one
        }
        self.lines.retain(|(_, written)| now - *written < REPEATED_AFTER);
        let about = (alarm.name(), alarm.subject());
        if self.lines.iter().any(|(known, _)| *known == about) {
            return None;
        }
        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back((about, now));
        Some(format!("{}: {alarm}", alarm.name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_is_logged_at_once_and_repeats_are_rate_limited() {
        let mut log = AlarmLog::default();
        let start = Instant::now();
        let blocked = |name: &str| Alarm::DatagramsBlocked { name: name.to_owned() };
        let mut written = Vec::new();
        for second in 0..600 {
            let now = start + Duration::from_secs(second);
            let raised = [blocked("a"), blocked("b")];
            written.extend(raised.iter().filter_map(|alarm| Some((second, log.line(alarm, now)?))));
        }
        let line = |name| format!("datagrams_blocked: {}", blocked(name));
        let expected = [(0, line("a")), (0, line("b")), (300, line("a")), (300, line("b"))];
        assert_eq!(written, expected);
    }

    #[test]
    fn a_second_disk_failure_is_logged_again() {
        let mut log = AlarmLog::default();
        let now = Instant::now();
        for _ in 0..3 {
            for alarm in [Alarm::DiskFailed, Alarm::DiskRecovered] {
                assert!(log.line(&alarm, now).is_some(), "{alarm}");
            }
        }
    }
}
