//! Keeps the latest alarms, user events and changes of members.

mod alarms;
mod events;
mod filter;
mod members;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tidings::Event;
use tidings::services::Subscriptions;
use tidings::watch::{Alarm, Change, UserEvent, What};
use tidings_proto::state::flag;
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
    flags: watch::Sender<()>,
}

impl Journal {
    pub fn new(admits: impl Fn(&EventFilter) -> bool + Send + Sync + 'static) -> Journal {
        let (events, arrivals, alarms, raised, latest, members, flags) = Default::default();
        let admits = Box::new(admits);
        Journal { admits, events, arrivals, alarms, raised, latest, members, flags }
    }

    /// Returns the change as watchers see it, or `None` for an event that is meant for other nodes.
    pub fn note(&self, mut change: Change) -> Option<Change> {
        match &mut change.what {
            What::Event(Event::Alarm(alarm)) => self.note_alarm(change.at_ms, alarm),
            What::Event(Event::User(event)) => *event = self.list(event)?,
            What::Event(Event::Member { change: kind, member }) => {
                self.members().note(change.at_ms, member, *kind);
            }
            What::Event(Event::Key { keyspace, .. }) if **keyspace == *flag::KEYSPACE => {
                self.flags.send_replace(());
            }
            What::Snapshot(members) => {
                self.members().catch_up(change.at_ms, members);
                self.flags.send_replace(());
            }
            _ => {}
        }
        Some(change)
    }

    /// When the members with this name joined, failed, recovered and left, oldest first.
    pub fn changes_of(&self, name: &str) -> Vec<(u64, &'static str)> {
        self.members().of(name)
    }

    pub fn alarms(&self) -> Vec<AlarmRecord> {
        self.alarms.lock().0.clone()
    }

    pub fn open_alarms(&self) -> Vec<AlarmRecord> {
        self.alarms.lock().0.iter().filter(|it| it.is_open()).cloned().collect()
    }

    /// Only one task may wait.
    pub async fn wait_for_open_alarm(&self) {
        while self.open_alarms().is_empty() {
            self.raised.notified().await;
        }
    }

    /// Returns whether this ends the alarm.
    pub fn review(&self, alarm: &AlarmRecord, cause: Cause, now_ms: u64) -> bool {
        self.alarms.lock().review(alarm, cause, now_ms)
    }

    /// The time and the source of the latest alarm of this kind.
    pub fn latest(&self, alarm: &str) -> Option<(u64, String)> {
        self.latest.lock().get(alarm).map(|(_, latest)| latest.clone())
    }

    /// How many alarms about this kind of misbehaviour there have been.
    pub fn count(&self, alarm: &str) -> u64 {
        self.latest.lock().get(alarm).map_or(0, |(count, _)| *count)
    }

    /// The latest user events, the newest last.
    pub fn events(&self) -> Vec<Arc<Listed>> {
        self.events.lock().read()
    }

    /// Changes when a user event with this name arrives or, without a name, any.
    pub fn arrivals(&self, name: Option<String>) -> watch::Receiver<u64> {
        self.arrivals.lock().follow(name)
    }

    /// Changes with any part of any flag.
    pub(crate) fn flag_changes(&self) -> watch::Receiver<()> {
        self.flags.subscribe()
    }

    fn members(&self) -> MutexGuard<'_, MemberChanges> {
        self.members.lock()
    }

    /// The filter of an event and the event as it was fired, unless it is meant for other nodes.
    /// Its patterns are tried on all services of this agent, which can take seconds.
    pub fn admit(&self, event: &Arc<UserEvent>) -> Option<(EventFilter, Arc<UserEvent>)> {
        match EventFilter::unwrap(event) {
            Some((filter, event)) => (self.admits)(&filter).then(|| (filter, Arc::new(event))),
            None => Some((EventFilter::default(), Arc::clone(event))),
        }
    }

    fn list(&self, event: &Arc<UserEvent>) -> Option<Arc<UserEvent>> {
        let (filter, fired) = self.admit(event)?;
        let (name, event) = (fired.name.clone(), UserEvent::clone(&fired));
        self.events.lock().add(Listed { event, filter, arrived: Instant::now() });

        let mut arrivals = self.arrivals.lock();
        let count = arrivals.index(&None) + 1;
        arrivals.keep(None, count);
        arrivals.wake(&Some(name), count);
        Some(fired)
    }

    fn note_alarm(&self, at_ms: u64, alarm: &Alarm) {
        if let Some(source) = alarm.source() {
            let mut latest = self.latest.lock();
            let (count, last) = latest.entry(alarm.name()).or_default();
            (*count, *last) = (*count + 1, (at_ms, source));
        }
        self.alarms.lock().raise(at_ms, alarm);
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
