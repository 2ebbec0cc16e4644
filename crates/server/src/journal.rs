//! Keeps the latest alarms, user events and changes of members in the order of their arrival.

mod filter;
mod members;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tidings::Event;
use tidings::watch::{Alarm, Change, UserEvent, What};
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::filter::EventFilter;
use self::members::MemberChanges;

/// User events kept, as many as in Consul.
const EVENTS_MAX: usize = 256;
/// Alarms kept. If there are more, the oldest is dropped.
const ALARMS_MAX: usize = 32;
/// Alarms of one kind. If there are more, the oldest of this kind is dropped, so that a flood of one
/// kind does not hide the others.
const ALARMS_OF_KIND_MAX: usize = 8;

#[derive(Clone, Debug)]
pub struct AlarmRecord {
    pub at_ms: u64,
    pub alarm: &'static str,
    pub text: String,
    /// The node or address that caused it, if it is about misbehaviour.
    source: Option<String>,
}

/// A user event that was meant for this node.
#[derive(Debug)]
pub struct Listed {
    pub event: UserEvent,
    pub filter: EventFilter,
    pub arrived: Instant,
}

/// The latest alarms, user events and changes of members.
pub struct Journal {
    /// Whether an event with this filter is meant for this node.
    admits: Box<dyn Fn(&EventFilter) -> bool + Send + Sync>,
    events: Mutex<VecDeque<Arc<Listed>>>,
    arrivals: watch::Sender<u64>,
    alarms: Mutex<VecDeque<AlarmRecord>>,
    /// For each kind of misbehaviour, the number of alarms, and the time and the source of the latest.
    latest: Mutex<BTreeMap<&'static str, (u64, (u64, String))>>,
    members: Mutex<MemberChanges>,
}

impl Journal {
    pub fn new(admits: impl Fn(&EventFilter) -> bool + Send + Sync + 'static) -> Journal {
        let (events, arrivals, alarms, latest, members) = Default::default();
        Journal { admits: Box::new(admits), events, arrivals, alarms, latest, members }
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
        self.alarms.lock().map(|alarms| alarms.iter().cloned().collect()).unwrap_or_default()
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
        self.events.lock().map(|events| events.iter().cloned().collect()).unwrap_or_default()
    }

    /// The number of user events that have arrived.
    pub fn arrivals(&self) -> watch::Receiver<u64> {
        self.arrivals.subscribe()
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
        if let Ok(mut events) = self.events.lock() {
            if events.len() == EVENTS_MAX {
                events.pop_front();
            }
            events.push_back(Arc::new(Listed { event, filter, arrived: Instant::now() }));
        }
        self.arrivals.send_modify(|count| *count += 1);
    }

    fn note_alarm(&self, at_ms: u64, alarm: &Alarm) {
        let source = alarm.source();
        if let (Some(source), Ok(mut latest)) = (&source, self.latest.lock()) {
            let (count, last) = latest.entry(alarm.name()).or_default();
            (*count, *last) = (*count + 1, (at_ms, source.clone()));
        }
        let record = AlarmRecord { at_ms, alarm: alarm.name(), text: alarm.to_string(), source };
        if let Ok(mut alarms) = self.alarms.lock() {
            list_alarm(&mut alarms, record);
        }
    }
}

/// Adds an alarm, or replaces an earlier one about the same matter.
fn list_alarm(alarms: &mut VecDeque<AlarmRecord>, new: AlarmRecord) {
    let is_same = |old: &AlarmRecord| {
        let same_source = new.source.is_some() && new.source == old.source;
        old.alarm == new.alarm && (same_source || old.text == new.text)
    };
    let of_kind = alarms.iter().filter(|old| old.alarm == new.alarm).count();
    let oldest_of_kind = alarms.iter().position(|old| old.alarm == new.alarm);
    let surplus = oldest_of_kind.filter(|_| of_kind >= ALARMS_OF_KIND_MAX);
    if let Some(at) = alarms.iter().position(is_same).or(surplus) {
        alarms.remove(at);
    }
    if alarms.len() == ALARMS_MAX {
        alarms.pop_front();
    }
    alarms.push_back(new);
}

#[cfg(test)]
mod tests {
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
        assert_eq!((alarms.len(), alarms[0].alarm), (1 + ALARMS_OF_KIND_MAX, "disk_failed"));
        assert_eq!(journal.latest("unknown_key"), Some((3, "10.0.0.199".to_owned())));
        assert_eq!(journal.latest("flood"), None);
    }
}
