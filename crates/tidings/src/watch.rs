//! Changes as they happen: a snapshot of the members, then every event in order.
//!
//! A reader that falls behind gets a notice and a new snapshot. No reader can delay the node.
//!
//! To follow keys, use [`Keyspace::watch`](crate::Keyspace::watch) or
//! [`MemberKeys::watch`](crate::member_keys::MemberKeys::watch), which never fall behind.

mod events;
pub(crate) mod steps;

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use tidings_proto::base::policy::SERVICES;
use tidings_proto::base::shares;
pub use tidings_proto::io::{Alarm, Event, UserEvent};
use tokio::sync::mpsc;

pub use self::events::{EventGap, EventWatch};
use crate::members::Members;
use crate::mutex::locked;

/// An item that a [`Watch`] returns.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Change {
    /// The number of the event on this node. A snapshot has the number of the last event that it
    /// includes.
    pub seq: u64,
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// What has happened.
    pub what: What,
}

/// The content of a [`Change`].
#[derive(Clone, Debug, PartialEq)]
pub enum What {
    /// All members by name, this node included. The first change is always a snapshot.
    Snapshot(Members),
    /// One change since the snapshot.
    Event(Event),
    /// This many events were lost for this reader; a snapshot follows.
    Lagged {
        /// The number of lost events.
        missed: u64,
    },
}

/// Counters that rise with every change of their kind, never 0. For blocking queries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Indexes {
    /// Rises when a member changes.
    pub members: u64,
    /// Rises when a key changes.
    pub entries: u64,
    /// Rises when a user event arrives.
    pub events: u64,
}

/// Reads changes. Drop it to unsubscribe.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let network = tidings::testing::Network::seeded(1);
/// # let (a, b) = (network.node("a").start().await?, network.node("b").start().await?);
/// # b.joined().await?;
/// use tidings::Event;
/// use tidings::watch::What;
///
/// let mut watch = b.watch();
/// a.emit("deploy", "v2").await?;
/// while let Some(change) = watch.next().await {
///     if let What::Event(Event::User(event)) = change.what {
///         assert_eq!((&*event.from, &*event.payload), ("a", &b"v2"[..]));
///         break;
///     }
/// }
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Watch {
    mailbox: Arc<Mailbox>,
    wakeup: mpsc::Sender<()>,
}

impl Watch {
    /// The next change, or `None` once the node has stopped and everything was read.
    pub async fn next(&mut self) -> Option<Change> {
        std::future::poll_fn(|cx| self.poll_change(cx)).await
    }

    fn poll_change(&mut self, cx: &mut Context<'_>) -> Poll<Option<Change>> {
        let mut inbox = self.mailbox.inbox();
        if let Some(change) = inbox.queue.pop_front() {
            inbox.bytes -= weight(&change);
            if inbox.queue.is_empty() && inbox.queue.capacity() > QUEUE_KEPT {
                inbox.queue.shrink_to(0); // a burst is over: its memory goes back
            }
            return Poll::Ready(Some(change));
        }
        if inbox.closed {
            return Poll::Ready(None);
        }
        inbox.waker = Some(cx.waker().clone());
        if let Phase::Lagging { missed } = inbox.phase {
            inbox.phase = Phase::Waiting { missed: Some(missed) };
            drop(inbox);
            let _ = self.wakeup.try_send(()); // full: it rings already
        }
        Poll::Pending
    }
}

impl futures_core::Stream for Watch {
    type Item = Change;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change>> {
        self.get_mut().poll_change(cx)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut inbox = self.mailbox.inbox();
        inbox.closed = true;
        inbox.queue = VecDeque::new();
    }
}

/// The events that a watch gets.
#[derive(Debug)]
pub(crate) enum Selection {
    All,
    /// All but the changes of the keys that store services.
    WithoutServices,
    Members,
    UserEvents {
        name: String,
    },
}

impl Selection {
    fn includes(&self, what: &What) -> bool {
        match (self, what) {
            (Selection::WithoutServices, What::Event(Event::Key { keyspace, .. })) => {
                **keyspace != *SERVICES
            }
            (Selection::All | Selection::WithoutServices, _)
            | (Selection::Members, What::Event(Event::Member { .. })) => true,
            (Selection::UserEvents { name }, What::Event(Event::User(event))) => {
                event.name == *name
            }
            (Selection::UserEvents { .. }, What::Event(Event::Alarm(alarm))) => {
                matches!(alarm, Alarm::EventsMissed { .. })
            }
            _ => false,
        }
    }
}

/// New watches that the loop has not seen yet. The lock is held only for a push or a take.
#[derive(Debug)]
pub(crate) struct Registry {
    new_subscribers: Mutex<NewSubscribers>,
    wakeup: mpsc::Sender<()>,
    /// A start can raise alarms before anybody can watch.
    pub(crate) first_alarms: Mutex<Vec<Change>>,
}

/// Later alarms are not kept.
const FIRST_ALARMS_MAX: usize = 16;

#[derive(Debug, Default)]
struct NewSubscribers {
    mailboxes: Vec<Arc<Mailbox>>,
    closed: bool,
}

impl Registry {
    /// The registry, and the channel that wakes the loop.
    pub(crate) fn new() -> (Arc<Registry>, mpsc::Receiver<()>) {
        let (wakeup, rings) = mpsc::channel(1);
        let registry =
            Registry { new_subscribers: Mutex::default(), wakeup, first_alarms: Mutex::default() };
        (Arc::new(registry), rings)
    }

    pub(crate) fn watch(&self, selection: Selection, capacity: usize) -> Watch {
        let mailbox = Arc::new(Mailbox { selection, capacity, inbox: Mutex::default() });
        let mut new_subscribers = locked(&self.new_subscribers);
        if new_subscribers.closed {
            mailbox.inbox().closed = true;
        } else {
            new_subscribers.mailboxes.push(mailbox.clone());
        }
        drop(new_subscribers);
        let _ = self.wakeup.try_send(());
        Watch { mailbox, wakeup: self.wakeup.clone() }
    }

    fn close(&self) -> Vec<Arc<Mailbox>> {
        let mut new_subscribers = locked(&self.new_subscribers);
        new_subscribers.closed = true;
        std::mem::take(&mut new_subscribers.mailboxes)
    }
}

/// The loop's side: all readers of a node, and the number of the last event.
#[derive(Debug)]
pub(crate) struct Subscribers {
    registry: Arc<Registry>,
    mailboxes: Vec<Arc<Mailbox>>,
    seq: u64,
}

impl Subscribers {
    pub(crate) fn new(registry: Arc<Registry>) -> Subscribers {
        Subscribers { registry, mailboxes: Vec::new(), seq: 0 }
    }

    /// Numbers an event and gives it to every reader that is not full.
    pub(crate) fn publish(&mut self, event: Event, at_ms: u64) {
        self.seq += 1;
        if matches!(event, Event::Alarm(_)) {
            let mut first = locked(&self.registry.first_alarms);
            if first.len() < FIRST_ALARMS_MAX {
                first.push(Change { seq: self.seq, at_ms, what: What::Event(event.clone()) });
            }
        }
        if self.mailboxes.is_empty() {
            return;
        }
        let change = Change { seq: self.seq, at_ms, what: What::Event(event) };
        self.mailboxes
            .retain(|mailbox| !mailbox.selection.includes(&change.what) || mailbox.offer(&change));
    }

    pub(crate) fn has_new(&self) -> bool {
        !locked(&self.registry.new_subscribers).mailboxes.is_empty()
    }

    /// Adds new readers. Returns whether any reader waits for a snapshot.
    pub(crate) fn attend(&mut self) -> bool {
        self.mailboxes.append(&mut locked(&self.registry.new_subscribers).mailboxes);
        self.mailboxes.retain(|m| !m.inbox().closed);
        self.mailboxes.iter().any(|m| matches!(m.inbox().phase, Phase::Waiting { .. }))
    }

    /// Gives a current snapshot to all readers that wait for one.
    pub(crate) fn synchronise(&mut self, members: &Members, at_ms: u64) {
        let change = Change { seq: self.seq, at_ms, what: What::Snapshot(members.clone()) };
        for mailbox in &self.mailboxes {
            mailbox.synchronise(&change);
        }
    }

    /// Makes every reader start again with a snapshot, because the core was replaced.
    pub(crate) fn restart(&mut self) {
        for mailbox in &self.mailboxes {
            let mut inbox = mailbox.inbox();
            inbox.phase = match inbox.phase {
                Phase::Live => Phase::Waiting { missed: Some(0) },
                Phase::Lagging { missed } => Phase::Waiting { missed: Some(missed) },
                Phase::Waiting { missed } => Phase::Waiting { missed },
            };
        }
    }

    /// Ends the stream: readers end when they have read the remaining changes.
    pub(crate) fn close(&mut self) {
        let new_subscribers = self.registry.close();
        for mailbox in self.mailboxes.drain(..).chain(new_subscribers) {
            let waker = {
                let mut inbox = mailbox.inbox();
                inbox.closed = true;
                inbox.waker.take()
            };
            waker.into_iter().for_each(Waker::wake);
        }
    }
}

impl Drop for Subscribers {
    /// Readers end even if the task of the node was cancelled or panicked.
    fn drop(&mut self) {
        self.close();
    }
}

/// The unread changes of one reader. The lock is held only for one push or pop.
#[derive(Debug)]
struct Mailbox {
    selection: Selection,
    capacity: usize,
    inbox: Mutex<Inbox>,
}

#[derive(Debug, Default)]
struct Inbox {
    queue: VecDeque<Change>,
    /// Bytes of keys, values and payloads in the queue.
    bytes: usize,
    phase: Phase,
    waker: Option<Waker>,
    closed: bool,
}

#[derive(Debug)]
enum Phase {
    /// Receives every change.
    Live,
    /// The queue was full, so changes are only counted. The reader requests a snapshot when it has
    /// read the rest.
    Lagging { missed: u64 },
    /// Waits for a snapshot; `missed` is `None` for the first one.
    Waiting { missed: Option<u64> },
}

impl Default for Phase {
    fn default() -> Phase {
        Phase::Waiting { missed: None }
    }
}

impl Mailbox {
    fn inbox(&self) -> MutexGuard<'_, Inbox> {
        locked(&self.inbox)
    }

    /// Returns false if the reader is gone.
    fn offer(&self, change: &Change) -> bool {
        let mut inbox = self.inbox();
        if inbox.closed {
            return false;
        }
        let full =
            inbox.queue.len() >= self.capacity || inbox.bytes >= shares::UNREAD_CHANGES.bytes();
        match &mut inbox.phase {
            Phase::Live if full => inbox.phase = Phase::Lagging { missed: 1 },
            Phase::Live => {
                inbox.queue.push_back(change.clone());
                inbox.bytes += weight(change);
                let waker = inbox.waker.take();
                drop(inbox);
                waker.into_iter().for_each(Waker::wake);
            }
            Phase::Lagging { missed } | Phase::Waiting { missed: Some(missed) } => *missed += 1,
            Phase::Waiting { missed: None } => {} // its first snapshot will include this
        }
        true
    }

    fn synchronise(&self, snapshot: &Change) {
        let mut inbox = self.inbox();
        let Phase::Waiting { missed } = inbox.phase else { return };
        if let Some(missed) = missed {
            let what = What::Lagged { missed };
            inbox.queue.push_back(Change { seq: snapshot.seq, at_ms: snapshot.at_ms, what });
        }
        if !matches!(self.selection, Selection::UserEvents { .. }) {
            inbox.queue.push_back(snapshot.clone());
        }
        inbox.phase = Phase::Live;
        let waker = inbox.waker.take();
        drop(inbox);
        waker.into_iter().for_each(Waker::wake);
    }
}

/// Memory that a change keeps alive, although the node may have freed the data already.
fn weight(change: &Change) -> usize {
    match &change.what {
        What::Event(Event::Key { key, value, .. }) => {
            key.len() + value.as_ref().map_or(0, |value| value.len())
        }
        What::Event(Event::User(event)) => event.payload.len(),
        What::Event(Event::Flag { name, value, .. }) => {
            name.len() + value.as_ref().map_or(0, |value| value.len())
        }
        What::Event(Event::Conflict(lost)) => lost.value.as_ref().map_or(0, |value| value.len()),
        _ => 0,
    }
}

/// A larger queue is freed when it is empty.
const QUEUE_KEPT: usize = 256;

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tidings_proto::NodeId;
    use tidings_proto::base::clocks::{Dot, Hlc};

    use super::*;

    fn event() -> Event {
        Event::Alarm(Alarm::ForeignCluster { from: SocketAddr::from(([127, 0, 0, 1], 1)) })
    }

    /// The available changes as text: letters for snapshot, event, lagged, end and nothing.
    fn drain(watch: &mut Watch) -> String {
        let mut read = String::new();
        let mut cx = Context::from_waker(Waker::noop());
        loop {
            match watch.poll_change(&mut cx) {
                Poll::Pending => return read,
                Poll::Ready(None) => return read + "end",
                Poll::Ready(Some(change)) => match change.what {
                    What::Snapshot(_) => read += &format!("S{} ", change.seq),
                    What::Event(_) => read += &format!("{} ", change.seq),
                    What::Lagged { missed } => read += &format!("L{missed} "),
                },
            }
        }
    }

    fn synchronise(subscribers: &mut Subscribers) -> bool {
        let wanted = subscribers.attend();
        if wanted {
            subscribers.synchronise(&Members::default(), 0);
        }
        wanted
    }

    #[test]
    fn a_lagging_reader_is_notified_of_missed_events() {
        let (registry, _bell) = Registry::new();
        let mut subscribers = Subscribers::new(registry.clone());
        let mut watch = registry.watch(Selection::All, 4);
        subscribers.publish(event(), 0);
        assert_eq!(drain(&mut watch), "");
        assert!(synchronise(&mut subscribers));
        assert_eq!(drain(&mut watch), "S1 ");
        (0..3).for_each(|_| subscribers.publish(event(), 0));
        assert_eq!(drain(&mut watch), "2 3 4 ");
        (0..9).for_each(|_| subscribers.publish(event(), 0));
        assert!(!synchronise(&mut subscribers), "it has not asked yet");
        assert_eq!(drain(&mut watch), "5 6 7 8 ");
        subscribers.publish(event(), 0);
        assert!(synchronise(&mut subscribers));
        subscribers.publish(event(), 0);
        assert_eq!(drain(&mut watch), "L6 S14 15 ");
    }

    #[test]
    fn large_values_do_not_accumulate_for_a_stalled_reader() {
        let (registry, _bell) = Registry::new();
        let mut subscribers = Subscribers::new(registry.clone());
        let mut watch = registry.watch(Selection::All, 1000);
        synchronise(&mut subscribers);
        let value: Arc<[u8]> = vec![0; shares::UNREAD_CHANGES.bytes() / 4].into();
        let event = || Event::Key {
            kind: None,
            keyspace: "kv".into(),
            key: b"k"[..].into(),
            value: Some(value.clone()),
            dot: Dot { origin: NodeId([0; 16]), seq: 1 },
            timestamp: Hlc(0),
        };
        (0..9).for_each(|_| subscribers.publish(event(), 0));
        assert_eq!(drain(&mut watch), "S0 1 2 3 4 ");
        assert!(synchronise(&mut subscribers));
        (0..2).for_each(|_| subscribers.publish(event(), 0));
        assert_eq!(drain(&mut watch), "L5 S9 10 11 ");
    }

    #[test]
    fn filters_restarts_and_ends() {
        let (registry, _bell) = Registry::new();
        let mut subscribers = Subscribers::new(registry.clone());
        let (mut all, mut members) =
            (registry.watch(Selection::All, 4), registry.watch(Selection::Members, 4));
        synchronise(&mut subscribers);
        subscribers.publish(event(), 0);
        assert_eq!((drain(&mut all), drain(&mut members)), ("S0 1 ".into(), "S0 ".into()));
        subscribers.restart();
        let mut new = registry.watch(Selection::All, 4);
        assert!(synchronise(&mut subscribers));
        assert_eq!((drain(&mut all), drain(&mut new)), ("L0 S1 ".into(), "S1 ".into()));
        drop(new);
        subscribers.publish(event(), 0);
        assert_eq!(subscribers.mailboxes.len(), 2);
        let mut late = registry.watch(Selection::All, 4);
        subscribers.close();
        let mut later = registry.watch(Selection::All, 4);
        assert_eq!((drain(&mut all), drain(&mut late)), ("2 end".into(), "end".into()));
        assert_eq!(drain(&mut later), "end");
    }
}
