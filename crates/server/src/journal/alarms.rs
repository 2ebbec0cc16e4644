//! The latest alarms, each open or ended.

use std::time::Duration;

use tidings::watch::Alarm;
use tokio::time::Instant;

/// Alarms kept. If there are more, the oldest is dropped, and an ended one before an open one.
const ALARMS_MAX: usize = 32;
/// The same for one kind, so that a flood of one kind does not hide the others.
pub(super) const ALARMS_OF_KIND_MAX: usize = 8;

#[derive(Clone, Debug)]
pub struct AlarmRecord {
    pub alarm: Alarm,
    pub began_ms: u64,
    /// When it was last raised, by the wall clock and by one that cannot be set.
    pub at_ms: u64,
    pub raised: Instant,
    pub ended_ms: Option<u64>,
    subject: String,
}

/// What the agent knows about the cause of an alarm.
#[derive(Clone, Copy, Debug)]
pub enum Cause {
    Lasts,
    Gone,
    /// While it lasts, the alarm is raised again within this time.
    Repeats(Duration),
}

/// In the order in which they were last raised.
#[derive(Default)]
pub(super) struct Alarms(pub(super) Vec<AlarmRecord>);

impl Alarms {
    /// Adds an alarm, or replaces an earlier one about the same matter.
    pub(super) fn raise(&mut self, at_ms: u64, alarm: &Alarm) {
        let (name, subject, cured) = (alarm.name(), alarm.subject(), cured_by(alarm));
        let is_cured = |it: &&mut AlarmRecord| cured.as_ref() == Some(&it.alarm);
        self.0.iter_mut().filter(is_cured).for_each(|it| it.end(at_ms));
        let same = self.0.iter().position(|it| it.alarm.name() == name && it.subject == subject);
        let old = same.map(|at| self.0.remove(at));
        let began_ms = old.filter(AlarmRecord::is_open).map_or(at_ms, |old| old.began_ms);
        self.make_room(ALARMS_OF_KIND_MAX, |it| it.alarm.name() == name);
        self.make_room(ALARMS_MAX, |_| true);
        let (alarm, raised, ended_ms) = (alarm.clone(), Instant::now(), cured.map(|_| at_ms));
        self.0.push(AlarmRecord { alarm, began_ms, at_ms, raised, ended_ms, subject });
    }

    /// Returns whether this ends the alarm. It stays open if it was raised again after `seen`.
    pub(super) fn review(&mut self, seen: &AlarmRecord, cause: Cause, now_ms: u64) -> bool {
        let is_over = match cause {
            Cause::Lasts => false,
            Cause::Gone => true,
            Cause::Repeats(within) => seen.raised.elapsed() >= within,
        };
        let is_same = |it: &&mut AlarmRecord| {
            it.is_open() && it.raised == seen.raised && it.alarm == seen.alarm
        };
        let Some(record) = self.0.iter_mut().find(is_same).filter(|_| is_over) else {
            return false;
        };
        record.end(now_ms);
        true
    }

    fn make_room(&mut self, max: usize, counts: impl Fn(&AlarmRecord) -> bool) {
        let counted = || self.0.iter().enumerate().filter(|(_, it)| counts(it));
        if counted().count() >= max
            && let Some((at, _)) = counted().min_by_key(|(_, it)| it.is_open())
        {
            self.0.remove(at);
        }
    }
}

impl AlarmRecord {
    pub fn is_open(&self) -> bool {
        self.ended_ms.is_none()
    }

    fn end(&mut self, now_ms: u64) {
        let ended_ms = *self.ended_ms.get_or_insert(now_ms);
        // The clock may have been set back since.
        self.at_ms = self.at_ms.min(ended_ms);
        self.began_ms = self.began_ms.min(self.at_ms);
    }
}

impl Cause {
    pub fn lasts_if(lasts: bool) -> Cause {
        if lasts { Cause::Lasts } else { Cause::Gone }
    }
}

/// The alarm whose end this one announces.
fn cured_by(alarm: &Alarm) -> Option<Alarm> {
    match alarm.clone() {
        Alarm::DiskRecovered => Some(Alarm::DiskFailed),
        Alarm::StreamsRestored { name } => Some(Alarm::StreamsBlocked { name }),
        Alarm::BitRotMended { keyspace, key } => Some(Alarm::BitRot { keyspace, key }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_keeps_its_beginning_until_it_ends() {
        let mut alarms = Alarms::default();
        let times =
            |all: &Alarms| Vec::from_iter(all.0.iter().map(|it| (it.began_ms, it.ended_ms)));
        alarms.raise(1, &Alarm::DiskFailed);
        alarms.raise(2, &Alarm::DiskFailed);
        assert_eq!(times(&alarms), [(1, None)]);
        alarms.raise(3, &Alarm::DiskRecovered);
        assert_eq!(times(&alarms), [(1, Some(3)), (3, Some(3))]);
        alarms.raise(4, &Alarm::DiskFailed);
        assert_eq!(times(&alarms), [(3, Some(3)), (4, None)]);
    }

    #[test]
    fn ended_alarms_never_displace_an_open_one() {
        let mut alarms = Alarms::default();
        for n in 0..100 {
            alarms.raise(n, &Alarm::Flapping { name: n.to_string() });
            let newest = alarms.0.last().unwrap().clone();
            assert_eq!(alarms.review(&newest, Cause::lasts_if(n == 0), n), n != 0);
        }
        assert_eq!((alarms.0.len(), alarms.0[0].began_ms), (ALARMS_OF_KIND_MAX, 0));
    }
}
