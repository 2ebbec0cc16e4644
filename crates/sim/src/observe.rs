//! Records what happened in a run: counts of events, acknowledged writes, when an update reached
//! each host, and who declared a member failed first. On request it stores all events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::base::operation::Kind;
use tidings_proto::io::{
    Alarm, Command, CommandError, CommandId, Event, Member, MemberChange, Reply,
};
use tidings_proto::{NodeId, Time, View};

/// An update whose spread is measured.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// A new value of this key, or its deletion.
    Key {
        keyspace: String,
        key: Vec<u8>,
    },
    User {
        name: String,
    },
    /// A membership event about this identity.
    Member {
        id: NodeId,
        change: MemberChange,
    },
}

impl Topic {
    pub fn key(keyspace: &str, key: &[u8]) -> Topic {
        Topic::Key { keyspace: keyspace.to_owned(), key: key.to_vec() }
    }
}

/// When an update first reached each host since the tracking began.
#[derive(Clone, Debug)]
pub struct Spread {
    pub since: Time,
    pub reached: BTreeMap<usize, Time>,
}

/// An event of one node.
#[derive(Clone, Debug)]
pub struct RecordedEvent {
    pub at: Time,
    pub host: usize,
    /// The host whose packet caused the event, if any.
    pub from: Option<usize>,
    pub event: Event,
    /// Set for a `Failed` event about a process that had not ended.
    pub survivor: Option<Survivor>,
}

/// The true state of a live process that a node has declared failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survivor {
    /// It was running and connected to the observer, so this is a false positive.
    Reachable,
    Paused,
    /// It was running, but could not exchange packets with the observer.
    Partitioned,
}

/// The number of events of each kind in the whole world.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub members: BTreeMap<MemberChange, u64>,
    /// The number of `Failed` events about processes that were running and connected to the
    /// observer.
    pub false_failed: u64,
    pub user: u64,
    pub keys: u64,
    pub conflicts: u64,
    pub alarms: u64,
    /// Those of the alarms that report the end of a trouble.
    pub all_clears: u64,
}

impl Counts {
    pub fn of(&self, change: MemberChange) -> u64 {
        self.members.get(&change).copied().unwrap_or(0)
    }
}

/// An acknowledged write.
#[derive(Clone, Debug)]
pub struct Written {
    pub host: usize,
    pub keyspace: String,
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
    pub timestamp: Hlc,
    pub at: Time,
}

/// Everything that was recorded.
#[derive(Debug, Default)]
pub struct Observed {
    pub counts: Counts,
    pub replies: BTreeMap<CommandId, (Time, Result<Reply, CommandError>)>,
    /// The time of the first `Failed` event for each (observer, subject).
    pub first_failed: BTreeMap<(usize, NodeId), Time>,
    /// The number of `Failed` events for each (observer, subject).
    pub times_failed: BTreeMap<(usize, NodeId), u32>,
    /// The acknowledged writes, against which rules 2 and 4 are checked.
    pub written: BTreeMap<Dot, Written>,
    /// The acknowledged changes of values that merge, by keyspace and key.
    pub(crate) updated: BTreeMap<(String, Vec<u8>), Vec<(Dot, Kind)>>,
    /// The keys at which any node has shown such a value as empty.
    pub(crate) cleared: BTreeSet<(String, Vec<u8>)>,
    /// The newest delete of each key that any node has shown. It may be garbage-collected since.
    deletes: BTreeMap<(String, Vec<u8>), (Hlc, NodeId)>,
    /// Writes that a node reported as discarded.
    pub discarded: BTreeSet<Dot>,
    spreads: BTreeMap<Topic, Spread>,
    pub(crate) pending: BTreeMap<CommandId, (usize, Command)>,
    events: BTreeMap<usize, Vec<(Time, Event)>>,
    dropped: BTreeSet<usize>,
}

/// The limit on stored events per host. Further ones are dropped, and [`Observed::events`] panics
/// then.
const EVENTS_MAX: usize = 200_000;

impl Observed {
    pub(crate) fn track(&mut self, topic: Topic, since: Time) {
        self.spreads.insert(topic, Spread { since, reached: BTreeMap::new() });
    }

    pub(crate) fn untrack(&mut self, topic: &Topic) -> Option<Spread> {
        self.spreads.remove(topic)
    }

    pub fn spread(&self, topic: &Topic) -> Option<&Spread> {
        self.spreads.get(topic)
    }

    pub(crate) fn record(&mut self, host: usize, at: Time, event: &Event) {
        let events = self.events.entry(host).or_default();
        if events.len() < EVENTS_MAX {
            events.push((at, event.clone()));
        } else {
            self.dropped.insert(host);
        }
    }

    /// Whether a delete that wins against a write with this timestamp may have existed. That
    /// includes deletes that were never acknowledged: they may have reached a disk and been
    /// garbage-collected unseen.
    pub fn deleted_after(&self, place: (&str, &[u8]), clock: (Hlc, NodeId)) -> bool {
        let unseen = self.pending.values().any(|(_, command)| match command {
            Command::Write { keyspace, writes } => {
                *keyspace == place.0 && writes.iter().any(|(k, v)| k == place.1 && v.is_none())
            }
            _ => false,
        });
        let place = (place.0.to_owned(), place.1.to_vec());
        unseen || self.deletes.get(&place).is_some_and(|newest| *newest > clock)
    }

    pub fn events(&self, host: usize) -> &[(Time, Event)] {
        assert!(!self.dropped.contains(&host), "events of host {host} overflowed the record");
        self.events.get(&host).map_or(&[], Vec::as_slice)
    }

    /// Counts an event. `false_alarm` tells whether its subject was running and connected.
    pub(crate) fn see(&mut self, host: usize, at: Time, event: &Event, false_alarm: bool) {
        match event {
            Event::Member { change, member } => {
                *self.counts.members.entry(*change).or_default() += 1;
                if *change == MemberChange::Failed {
                    self.first_failed.entry((host, member.id)).or_insert(at);
                    *self.times_failed.entry((host, member.id)).or_default() += 1;
                    self.counts.false_failed += u64::from(false_alarm);
                }
                if !self.spreads.is_empty() {
                    self.reach(&Topic::Member { id: member.id, change: *change }, host, at);
                }
            }
            Event::User(event) => {
                self.counts.user += 1;
                if !self.spreads.is_empty() {
                    self.reach(&Topic::User { name: event.name.clone() }, host, at);
                }
            }
            Event::Key { keyspace, key, value, dot, timestamp, kind } => {
                self.counts.keys += 1;
                if value.is_none() {
                    let place = (keyspace.to_string(), key.to_vec());
                    self.cleared.extend(kind.map(|_| place.clone()));
                    let newest = self.deletes.entry(place).or_default();
                    *newest = (*timestamp, dot.origin).max(*newest);
                }
                if !self.spreads.is_empty() {
                    self.reach(&Topic::key(keyspace, key), host, at);
                }
            }
            Event::Cut(_) | Event::Ownership(_) | Event::TakeOver(_) => {}
            // The event of its key was counted already.
            Event::Flag { .. } => {}
            Event::Conflict(lost) => {
                self.counts.conflicts += 1;
                self.discarded.insert(lost.discarded.0);
            }
            Event::Alarm(alarm) => {
                self.counts.alarms += 1;
                self.counts.all_clears += u64::from(matches!(alarm, Alarm::StreamsRestored { .. }));
            }
        }
    }

    pub(crate) fn reply(
        &mut self,
        command: CommandId,
        at: Time,
        result: Result<Reply, CommandError>,
    ) {
        if let Some((host, command)) = self.pending.remove(&command)
            && let Ok(Reply::Written { dots, timestamp }) = &result
        {
            let timestamp = *timestamp;
            if let Command::Write { keyspace, writes } = command {
                for (dot, (key, value)) in dots.iter().zip(writes) {
                    let keyspace = keyspace.clone();
                    self.written
                        .insert(*dot, Written { host, keyspace, key, value, timestamp, at });
                }
            } else if let Command::Update { keyspace, key, kind, .. } = command {
                self.updated.entry((keyspace, key)).or_default().push((dots[0], kind));
            }
        }
        let twice = self.replies.insert(command, (at, result));
        assert!(twice.is_none(), "command {command:?} was answered twice");
    }

    fn reach(&mut self, topic: &Topic, host: usize, at: Time) {
        if let Some(spread) = self.spreads.get_mut(topic) {
            spread.reached.entry(host).or_insert(at);
        }
    }
}

/// A value that several checks can share.
pub(crate) type SharedValue = Option<Arc<[u8]>>;

/// Whether this node would send clients to a member, as the catalog of the library decides it.
pub fn is_in_lookups(view: &View<'_>, member: NodeId) -> bool {
    let is_offered = |known: Member| known.status.is_live();
    view.is_live(member)
        && view.member_by_id(member).is_some_and(is_offered)
        && !view.avoided().contains(&member)
}
