//! The loop's work for those who follow the node: it publishes events, snapshots and indexes.

mod majority_log;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};

use tidings_proto::io::{Alarm, Event};
use tidings_proto::{NodeId, Now};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use self::majority_log::MajorityLog;
use super::Driver;
use super::alarms::AlarmLog;
use super::mirror::MirrorWriter;
use crate::members::hide_reserved_tags;
use crate::watch::{Indexes, Registry, Subscribers};

/// The loop's side of all that handles read without asking it.
pub(super) struct Readers {
    pub(super) alarms: AlarmLog,
    pub(super) majority_log: MajorityLog,
    pub(super) subscribers: Subscribers,
    wakeup: mpsc::Receiver<()>,
    pub(super) mirror: MirrorWriter,
    events_seen: u64,
    /// The last user event of each sender that watchers got before the node took a new identity.
    pub(super) delivered_before: BTreeMap<NodeId, u64>,
    pub(super) indexes: watch::Sender<Indexes>,
    pub(super) synced: watch::Sender<bool>,
    pub(super) id: watch::Sender<NodeId>,
}

impl Readers {
    pub(super) fn new(id: NodeId) -> (Readers, Arc<Registry>) {
        let (registry, wakeup) = Registry::new();
        let readers = Readers {
            alarms: AlarmLog::default(),
            majority_log: MajorityLog::default(),
            subscribers: Subscribers::new(registry.clone()),
            wakeup,
            mirror: MirrorWriter::default(),
            events_seen: 0,
            delivered_before: BTreeMap::new(),
            indexes: watch::Sender::new(Indexes { members: 1, entries: 1, events: 1 }),
            synced: watch::Sender::new(false),
            id: watch::Sender::new(id),
        };
        (readers, registry)
    }
}

impl Driver {
    pub(super) fn publish(&mut self, mut event: Event, now: Now) {
        self.attachments.iter_mut().for_each(|it| it.note(&event, self.identity.id));
        match &mut event {
            Event::Member { change, member } => {
                super::member_log::log_event(*change, member, &self.core.view());
                self.key_watch.member_changed();
                hide_reserved_tags(Arc::make_mut(member));
            }
            Event::User(event) => {
                self.readers.events_seen += 1;
                if self
                    .readers
                    .delivered_before
                    .get(&event.origin)
                    .is_some_and(|&last| event.seq <= last)
                {
                    return;
                }

                // No snapshot has this event, so a watch that has just begun would lose it.
                if self.readers.subscribers.has_new() {
                    self.send_member_snapshots();
                }
            }
            Event::Conflict(lost) if self.core.view().is_signed(&lost.keyspace) => {
                let (keyspace, version) = (&lost.keyspace, lost.discarded.0.seq);
                let key = String::from_utf8_lossy(&lost.key);
                tracing::warn!(%keyspace, version, ?key, "a publication has lost against another");
            }
            Event::Cut(cut) => {
                let gone = Arc::make_mut(cut).gone.iter_mut();
                gone.for_each(|member| hide_reserved_tags(Arc::make_mut(member)));
            }
            Event::Alarm(alarm) => {
                if let Some(line) = self.readers.alarms.line(alarm, Instant::now()) {
                    let line = crate::alarms::with_names(line, alarm, self.core.view().members());
                    tracing::warn!("alarm: {line}");
                }
                self.react_to(alarm);
            }
            Event::Ownership(owning) => tracing::info!("owning: {}", owning.as_str()),
            _ => {}
        }
        self.readers.subscribers.publish(event, now.wall_ms);
    }

    /// Handles alarms that need an action outside the core.
    fn react_to(&mut self, alarm: &Alarm) {
        let me = self.identity.id;
        self.renewal.on_alarm(alarm, &self.core, self.clock.mono());
        match alarm {
            Alarm::Paused { .. } => self.key_watch.resumed = Some(Instant::now()),
            Alarm::NameConflict { name, holder, loser } if *loser == me => {
                let view = self.core.view();
                if view.left() {
                    let other = view.member_by_id(*holder).filter(|_| *holder != me);
                    let other = match other {
                        Some(member) => {
                            format!("another live member at {} ({holder})", member.addr)
                        }
                        None if *holder == me => "a live member with the same identity".to_owned(),
                        None => format!("another live member ({holder})"),
                    };
                    self.end(Some(format!(
                        "the name {name:?} belongs to {other}: start this node under another \
                         name, or stop that one first"
                    )));
                    self.ending.iter_mut().for_each(|ended| ended.name_taken = true);
                }
            }
            _ => {}
        }
    }

    pub(super) fn poll_wakeup(&mut self, cx: &mut Context<'_>) -> bool {
        if !matches!(self.readers.wakeup.poll_recv(cx), Poll::Ready(Some(()))) {
            return false;
        }
        self.send_member_snapshots();
        true
    }

    /// Gives a snapshot to the readers that wait for one.
    pub(super) fn send_member_snapshots(&mut self) {
        if self.readers.subscribers.attend() {
            self.readers
                .subscribers
                .synchronise(&self.readers.mirror.shared.members(), self.host.wall_ms());
        }
    }

    pub(super) fn publish_indexes(&self) {
        let view = self.core.view();
        let indexes = Indexes {
            members: view.member_index(),
            entries: view.apply_index(),
            events: self.readers.events_seen + 1,
        };
        self.readers.indexes.send_if_modified(|shown| std::mem::replace(shown, indexes) != indexes);
        let synced = view.synced();
        let set = |shown: &mut bool| std::mem::replace(shown, synced) != synced;
        if self.readers.synced.send_if_modified(set) && synced {
            super::member_log::log_joined(&view);
        }
    }
}
