//! Keeps the latest alarms, user events and changes of members.

mod alarms;
mod events;
mod filter;
mod members;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tidings::Event;
use tidings::services::Subscriptions;
use tidings::watch::{Alarm, Change, UserEvent, What};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use self::alarms::Alarms;
pub use self::alarms::{AlarmRecord, Cause};
use self::events::EventList;
pub use self::events::Listed;
pub use self::filter::EventFilter;
use self::members::MemberChanges;

/// The latest alarms, user events and changes of members.
pub struct Journal {
    /// Whether an event with this filter is meant for this node.
    admits: Box<dyn Fn(&EventFilter) -> bool + Send + Sync>,
    events: Mutex<EventList>,
    /// By the name of the event. `None` stands for all.
    arrivals: Mutex<Subscriptions<Option<String>>>,
    alarms: Mutex<Alarms>,
    raised: Notify,
    /// For each kind of misbehaviour, the number of alarms, and the time and the source of the latest.
    latest: Mutex<BTreeMap<&'static str, (u64, (u64, String))>>,
    members: Mutex<MemberChanges>,
}

impl Journal {
    pub fn new(admits: impl Fn(&EventFilter) -> bool + Send + Sync + 'static) -> Journal {
        let (events, arrivals, alarms, raised, latest, members) = Default::default();
        Journal { admits: Box::new(admits), events, arrivals, alarms, raised, latest, members }
    }

    pub fn note(&self, change: &Change) {
        match &change.what {
            What::Event(Event::Alarm(alarm)) => self.note_alarm(change.at_ms, alarm),
            What::Event(Event::User(event)) => self.list(event),
            What::Event(Event::Member { change: kind, member }) => {
                self.members().note(change.at_ms, member, *kind);
            }
            What::Snapshot(members) => self.members().catch_up(change.at_ms, members),
            _ => {}
        }
    }

    /// When the members with this name joined, failed, recovered and left, oldest first.
    pub fn changes_of(&self, name: &str) -> Vec<(u64, &'static str)> {
        self.members().of(name)
    }

    pub fn alarms(&self) -> Vec<AlarmRecord> {
        self.locked_alarms().0.clone()
    }

    pub fn open_alarms(&self) -> Vec<AlarmRecord> {
        self.locked_alarms().0.iter().filter(|it| it.is_open()).cloned().collect()
    }

    /// Only one task may wait.
    pub async fn wait_for_open_alarm(&self) {
        while self.open_alarms().is_empty() {
            self.raised.notified().await;
        }
    }

    /// Returns whether this ends the alarm.
    pub fn review(&self, alarm: &AlarmRecord, cause: Cause, now_ms: u64) -> bool {
        self.locked_alarms().review(alarm, cause, now_ms)
    }

    /// The time and the source of the latest alarm of this kind.
    pub fn latest(&self, alarm: &str) -> Option<(u64, String)> {
        self.latest.lock().ok()?.get(alarm).map(|(_, latest)| latest.clone())
    }

    /// How many alarms about this kind of misbehaviour there have been.
    pub fn count(&self, alarm: &str) -> u64 {
        self.latest.lock().ok().and_then(|all| Some(all.get(alarm)?.0)).unwrap_or(0)
    }

    /// The latest user events, the newest last.
    pub fn events(&self) -> Vec<Arc<Listed>> {
        self.events.lock().map(|mut events| events.read()).unwrap_or_default()
    }

    /// Changes when a user event with this name arrives or, without a name, any.
    pub fn arrivals(&self, name: Option<String>) -> watch::Receiver<u64> {
        self.arrivals.lock().unwrap_or_else(PoisonError::into_inner).follow(name)
    }

    fn locked_alarms(&self) -> MutexGuard<'_, Alarms> {
        self.alarms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn members(&self) -> MutexGuard<'_, MemberChanges> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn list(&self, event: &UserEvent) {
        let (filter, event) = match EventFilter::unwrap(event) {
            Some((filter, _)) if !(self.admits)(&filter) => return,
            Some(filtered) => filtered,
            None => (EventFilter::default(), event.clone()),
        };
        let name = event.name.to_string();
        if let Ok(mut events) = self.events.lock() {
            events.add(Listed { event, filter, arrived: Instant::now() });
        }

        let mut arrivals = self.arrivals.lock().unwrap_or_else(PoisonError::into_inner);
        let count = arrivals.index(&None) + 1;
        arrivals.keep(None, count);
        arrivals.wake(&Some(name), count);
    }

    fn note_alarm(&self, at_ms: u64, alarm: &Alarm) {
        let source = alarm.source();
        if let (Some(source), Ok(mut latest)) = (&source, self.latest.lock()) {
            let (count, last) = latest.entry(alarm.name()).or_default();
            (*count, *last) = (*count + 1, (at_ms, source.clone()));
        }
        self.locked_alarms().raise(at_ms, alarm);
        self.raised.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::alarms::ALARMS_OF_KIND_MAX;
    use super::*;

    #[test]
    fn a_stranger_with_many_keys_and_addresses_does_not_hide_other_alarms() {
        let journal = Journal::new(|_| true);
        journal.note_alarm(1, &Alarm::DiskFailed);
        let unknown = |host: u8, key: u8| Alarm::UnknownKey {
            from: ([10, 0, 0, host], 7946).into(),
            key: format!("{key:06x}"),
            packets: 1,
        };
        for key in 0..200 {
            journal.note_alarm(2, &unknown(1, key));
        }
        assert_eq!(journal.alarms().len(), 2);
        for host in 0..200 {
            journal.note_alarm(3, &unknown(host, 0));
        }
        let alarms = journal.alarms();
        assert_eq!((alarms.len(), alarms[0].alarm.name()), (1 + ALARMS_OF_KIND_MAX, "disk_failed"));
        assert_eq!(journal.latest("unknown_key"), Some((3, "10.0.0.199".to_owned())));
        assert_eq!(journal.latest("flood"), None);
    }
}
