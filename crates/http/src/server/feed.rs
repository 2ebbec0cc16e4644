//! The changes that watchers read. Each change is rendered once, into a buffer that all watchers
//! share. So a slow watcher needs no memory of its own, and the node has one reader, however many
//! clients watch.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use axum::body::Bytes;
use tidings::Members;
use tidings::watch::{Change, What};
use tidings_server::api::writers::Writers;
use tidings_server::memory;

use super::lines::{kind, render, render_snapshot};
use tidings::watch::{Alarm, Event};

/// Memory that a line needs in addition to its text.
const LINE_BYTES: usize = 96;

#[derive(Debug, Default)]
pub(crate) struct Feed(Mutex<Buffer>);

#[derive(Debug, Default)]
struct Buffer {
    lines: VecDeque<Line>,
    bytes: usize,
    /// Every line has been added from the event with this number on.
    first: u64,
    /// The number of the last line of each type that had to make room.
    dropped: BTreeMap<&'static str, u64>,
    /// How often the node made its readers start again with a snapshot.
    restarts: u64,
    /// Without watchers, nothing is rendered.
    readers: usize,
    last_reader: u64,
    /// Watchers that have read everything and wait, under each of their types.
    waiting: BTreeMap<&'static str, BTreeMap<u64, Waker>>,
    /// The latest snapshot with the number of its last event. Many watchers can start from the same
    /// one.
    snapshot: Option<(u64, Bytes)>,
    ended: bool,
    /// Under ACLs, each watcher decides by the change whether it may see the line.
    keeps_changes: bool,
}

#[derive(Debug)]
struct Line {
    /// The number of its event. The numbers have gaps, because the feed does not get all events.
    seq: u64,
    kind: &'static str,
    /// It tells of missed user events, so those who watch only these get it too.
    is_gap: bool,
    text: Bytes,
    change: Option<Arc<Change>>,
}

/// The position of a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) next: u64,
    /// The value of [`Feed::restarts`] before the snapshot was taken.
    pub(crate) restarts: u64,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Read {
    Line(Bytes, Option<Arc<Change>>),
    /// The watcher has read everything. It will be woken.
    Nothing,
    /// The next line is not in the buffer any more, so the watcher needs a snapshot.
    Behind,
    Ended,
}

impl Feed {
    pub(crate) fn new(keeps_changes: bool) -> Feed {
        Feed(Mutex::new(Buffer { keeps_changes, ..Buffer::default() }))
    }

    /// Adds a change that the node reported.
    pub(crate) fn add(&self, change: &Change, writers: &mut Writers) {
        let mut kept = self.kept();
        match &change.what {
            What::Event(event) if kept.readers > 0 => {
                let text = render(event, change, writers);
                let seq = change.seq;
                let change = kept.keeps_changes.then(|| Arc::new(change.clone()));
                let is_gap = matches!(event, Event::Alarm(Alarm::EventsMissed { .. }));
                let line = Line { seq, kind: kind(event), is_gap, text, change };
                line.types().for_each(|kind| kept.wake(kind));
                kept.bytes += line.bytes();
                kept.lines.push_back(line);
                while kept.bytes > memory::WATCH_FEED.bytes() {
                    let Some(line) = kept.lines.pop_front() else { break };
                    kept.bytes -= line.bytes();
                    kept.dropped.extend(line.types().map(|kind| (kind, line.seq)));
                }
                return;
            }
            What::Lagged { .. } => kept.restarts += 1,
            What::Event(_) | What::Snapshot(_) => {
                kept.forget();
                kept.first = change.seq + 1;
            }
        }
        kept.wake_all();
    }

    /// Ends the feed: no more changes follow.
    pub(crate) fn end(&self) {
        let mut kept = self.kept();
        kept.ended = true;
        kept.wake_all();
    }

    pub(crate) fn readers(&self) -> usize {
        self.kept().readers
    }

    /// Registers a watcher, unless there are `max` already. Later changes are kept for it.
    pub(crate) fn enter(&self, max: usize) -> Option<u64> {
        let mut kept = self.kept();
        if kept.readers >= max {
            return None;
        }
        kept.readers += 1;
        kept.last_reader += 1;
        Some(kept.last_reader)
    }

    pub(crate) fn leave(&self, reader: u64) {
        let mut kept = self.kept();
        kept.waiting.values_mut().for_each(|waiting| drop(waiting.remove(&reader)));
        kept.readers -= 1;
        if kept.readers == 0 {
            kept.forget();
        }
    }

    pub(crate) fn restarts(&self) -> u64 {
        self.kept().restarts
    }

    /// Returns the next line of these types, and the position after it.
    pub(crate) fn read(
        &self,
        reader: u64,
        cursor: &mut Cursor,
        types: &[&'static str],
        waker: &Waker,
    ) -> Read {
        let mut kept = self.kept();
        let has_lost = |kind| kept.dropped.get(kind).is_some_and(|seq| *seq >= cursor.next);
        if cursor.restarts != kept.restarts
            || cursor.next < kept.first
            || types.iter().any(has_lost)
        {
            return Read::Behind;
        }

        let unread = kept.lines.partition_point(|line| line.seq < cursor.next);
        for line in kept.lines.range(unread..) {
            cursor.next = line.seq + 1;
            if line.types().any(|kind| types.contains(&kind)) {
                return Read::Line(line.text.clone(), line.change.clone());
            }
        }
        if kept.ended {
            return Read::Ended;
        }
        for kind in types {
            kept.waiting.entry(kind).or_default().insert(reader, waker.clone());
        }
        Read::Nothing
    }

    /// Renders a snapshot for watchers.
    pub(crate) fn snapshot(&self, members: &Members, change: &Change) -> Bytes {
        let mut kept = self.kept();
        match &kept.snapshot {
            Some((seq, text)) if *seq == change.seq => text.clone(),
            _ => {
                let text = render_snapshot(members.iter(), change);
                kept.snapshot = Some((change.seq, text.clone()));
                text
            }
        }
    }

    fn kept(&self) -> MutexGuard<'_, Buffer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Line {
    /// Those whose watchers get it.
    fn types(&self) -> impl Iterator<Item = &'static str> {
        [self.kind].into_iter().chain(self.is_gap.then_some("event"))
    }

    /// A change takes about as much memory as its text.
    fn bytes(&self) -> usize {
        (self.text.len() + LINE_BYTES) * (1 + usize::from(self.change.is_some()))
    }
}

impl Buffer {
    fn forget(&mut self) {
        self.lines = VecDeque::new();
        self.bytes = 0;
        self.snapshot = None;
    }

    fn wake(&mut self, kind: &str) {
        self.waiting.remove(kind).into_iter().flat_map(BTreeMap::into_values).for_each(Waker::wake);
    }

    fn wake_all(&mut self) {
        let all = std::mem::take(&mut self.waiting).into_values();
        all.flat_map(BTreeMap::into_values).for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use tidings::Event;
    use tidings::watch::Alarm;

    use super::*;

    fn alarm(seq: u64) -> Change {
        let (keyspace, key) = ("kv".into(), b"k"[..].into());
        let alarm = Alarm::MergeHook { keyspace, key, reason: "x".repeat(REASON_BYTES).into() };
        Change { seq, at_ms: 1, what: What::Event(Event::Alarm(alarm)) }
    }

    const REASON_BYTES: usize = 100_000;

    fn add(feed: &Feed, change: &Change) {
        feed.add(change, &mut Writers::new(Members::default()));
    }

    fn read(feed: &Feed, reader: u64, cursor: &mut Cursor) -> Read {
        feed.read(reader, cursor, &["alarm"], Waker::noop())
    }

    #[test]
    fn watchers_that_do_not_read_share_one_bounded_store() {
        let feed = Feed::default();
        add(&feed, &alarm(1));
        assert_eq!(feed.kept().bytes, 0, "nobody watches");
        let readers: Vec<u64> = (0..100).map(|_| feed.enter(100).unwrap()).collect();
        assert_eq!(feed.enter(100), None);
        let mut places = [Cursor { next: 2, restarts: 0 }; 100];
        (2..400).for_each(|seq| add(&feed, &alarm(seq)));
        let kept = feed.kept().lines.len() as u64;
        assert!(feed.kept().bytes <= memory::WATCH_FEED.bytes());
        assert_eq!(kept, (memory::WATCH_FEED.bytes() / REASON_BYTES) as u64);
        for (reader, cursor) in readers.iter().zip(&mut places) {
            assert_eq!(read(&feed, *reader, cursor), Read::Behind);
        }
        let mut cursor = Cursor { next: 400 - kept, restarts: 0 };
        assert!(matches!(read(&feed, readers[0], &mut cursor), Read::Line(..)));
        readers.into_iter().for_each(|reader| feed.leave(reader));
        let kept = feed.kept();
        assert_eq!((kept.bytes, kept.lines.len()), (0, 0));
    }

    #[test]
    fn lines_of_other_types_neither_wake_a_watcher_nor_leave_it_behind() {
        let feed = Feed::default();
        let reader = feed.enter(1).unwrap();
        let mut cursor = Cursor { next: 1, restarts: 0 };
        assert_eq!(feed.read(reader, &mut cursor, &["member"], Waker::noop()), Read::Nothing);
        (1..400).for_each(|seq| add(&feed, &alarm(seq)));
        assert!(feed.kept().waiting["member"].contains_key(&reader));
        assert_eq!(feed.read(reader, &mut cursor, &["member"], Waker::noop()), Read::Nothing);
    }

    #[test]
    fn watchers_restart_and_stop_with_the_node() {
        let feed = Feed::default();
        let reader = feed.enter(1).unwrap();
        let mut cursor = Cursor { next: 2, restarts: feed.restarts() };
        add(&feed, &alarm(1));
        assert_eq!(read(&feed, reader, &mut cursor), Read::Nothing, "it was in the snapshot");
        add(&feed, &Change { seq: 1, at_ms: 1, what: What::Lagged { missed: 0 } });
        assert_eq!(read(&feed, reader, &mut cursor), Read::Behind);
        add(&feed, &Change { seq: 1, at_ms: 1, what: What::Snapshot(Members::default()) });
        let mut cursor = Cursor { next: 2, restarts: feed.restarts() };
        assert_eq!(read(&feed, reader, &mut cursor), Read::Nothing);
        add(&feed, &alarm(2));
        feed.end();
        assert!(matches!(read(&feed, reader, &mut cursor), Read::Line(..)));
        assert_eq!(read(&feed, reader, &mut cursor), Read::Ended);
    }
}
