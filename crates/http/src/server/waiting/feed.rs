//! The changes that watchers read. Each change is rendered once, into a buffer that all watchers
//! share. So a slow watcher needs no memory of its own, and the node has one reader, however many
//! clients watch.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use axum::body::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tidings::Members;
use tidings::watch::{Alarm, Change, Event, What};
use tidings_server::api::writers::Writers;
use tidings_server::memory;
use tokio::time::Instant;

use crate::server::waiting::lines::{kind, render, render_snapshot};

/// Memory that a line needs in addition to its text.
const LINE_BYTES: usize = 128;
/// Lines are kept this long after the last watcher has left, so that it can resume.
const LINGER: Duration = Duration::from_secs(60);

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
    /// Names a stretch without gaps. It differs after a restart, and after the feed has lagged.
    run: u64,
    readers: usize,
    /// When a watcher last left. Long after the last one, nothing is rendered.
    left: Option<Instant>,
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
    /// The keyspace and the key of a line about one.
    key: Option<(Arc<str>, Arc<[u8]>)>,
    text: Bytes,
    change: Option<Arc<Change>>,
}

/// The position of a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) next: u64,
    /// The value of [`Feed::run`] before the snapshot was taken.
    pub(crate) run: u64,
}

/// The lines that a watcher has asked for.
#[derive(Debug, Hash)]
pub(crate) struct Selection {
    pub(crate) types: Vec<&'static str>,
    /// The keyspace and the prefix of its keys. `None` stands for all keys.
    pub(crate) keys: Option<(String, Vec<u8>)>,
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
        let run = RandomState::new().hash_one(());
        Feed(Mutex::new(Buffer { keeps_changes, run, ..Buffer::default() }))
    }

    /// Adds a change that the node reported.
    pub(crate) fn add(&self, change: &Change, writers: &mut Writers) {
        let mut kept = self.kept();
        match &change.what {
            What::Event(event) if kept.is_read() => {
                let text = render(event, change, writers);
                let seq = change.seq;
                let change = kept.keeps_changes.then(|| Arc::new(change.clone()));
                let is_gap = matches!(event, Event::Alarm(Alarm::EventsMissed { .. }));
                let key = match event {
                    Event::Key { keyspace, key, .. } => Some((keyspace.clone(), key.clone())),
                    _ => None,
                };
                let line = Line { seq, kind: kind(event), is_gap, key, text, change };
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
            What::Lagged { .. } => kept.run = kept.run.wrapping_add(1),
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
        kept.left = Some(Instant::now());
    }

    pub(crate) fn run(&self) -> u64 {
        self.kept().run
    }

    /// Returns the next selected line, and the position after it.
    pub(crate) fn read(
        &self,
        reader: u64,
        cursor: &mut Cursor,
        selection: &Selection,
        waker: &Waker,
    ) -> Read {
        let (mut kept, types) = (self.kept(), &selection.types);
        let has_lost = |kind| kept.dropped.get(kind).is_some_and(|seq| *seq >= cursor.next);
        if cursor.run != kept.run || cursor.next < kept.first || types.iter().any(has_lost) {
            return Read::Behind;
        }

        let unread = kept.lines.partition_point(|line| line.seq < cursor.next);
        for line in kept.lines.range(unread..) {
            cursor.next = line.seq + 1;
            if selection.includes(line) {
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
        self.0.lock()
    }
}

impl Selection {
    fn includes(&self, line: &Line) -> bool {
        let is_below = match (&self.keys, &line.key) {
            (Some((wanted, prefix)), Some((keyspace, key))) => {
                **keyspace == **wanted && key.starts_with(prefix)
            }
            _ => true,
        };
        is_below && line.types().any(|kind| self.types.contains(&kind))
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
    fn is_read(&self) -> bool {
        self.readers > 0 || self.left.is_some_and(|left| left.elapsed() < LINGER)
    }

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
        feed.read(reader, cursor, &only("alarm"), Waker::noop())
    }

    fn only(kind: &'static str) -> Selection {
        Selection { types: vec![kind], keys: None }
    }

    #[tokio::test(start_paused = true)]
    async fn watchers_that_do_not_read_share_one_bounded_store() {
        let feed = Feed::default();
        add(&feed, &alarm(1));
        assert_eq!(feed.kept().bytes, 0, "nobody watches");
        let readers: Vec<u64> = (0..100).map(|_| feed.enter(100).unwrap()).collect();
        assert_eq!(feed.enter(100), None);
        let mut places = [Cursor { next: 2, run: 0 }; 100];
        (2..400).for_each(|seq| add(&feed, &alarm(seq)));
        let kept = feed.kept().lines.len() as u64;
        assert!(feed.kept().bytes <= memory::WATCH_FEED.bytes());
        assert_eq!(kept, (memory::WATCH_FEED.bytes() / REASON_BYTES) as u64);
        for (reader, cursor) in readers.iter().zip(&mut places) {
            assert_eq!(read(&feed, *reader, cursor), Read::Behind);
        }
        let mut cursor = Cursor { next: 400 - kept, run: 0 };
        assert!(matches!(read(&feed, readers[0], &mut cursor), Read::Line(..)));
        readers.into_iter().for_each(|reader| feed.leave(reader));
        tokio::time::advance(LINGER).await;
        add(&feed, &alarm(400));
        let kept = feed.kept();
        assert_eq!((kept.bytes, kept.lines.len()), (0, 0));
    }

    #[test]
    fn lines_of_other_types_neither_wake_a_watcher_nor_leave_it_behind() {
        let feed = Feed::default();
        let reader = feed.enter(1).unwrap();
        let mut cursor = Cursor { next: 1, run: 0 };
        assert_eq!(feed.read(reader, &mut cursor, &only("member"), Waker::noop()), Read::Nothing);
        (1..400).for_each(|seq| add(&feed, &alarm(seq)));
        assert!(feed.kept().waiting["member"].contains_key(&reader));
        assert_eq!(feed.read(reader, &mut cursor, &only("member"), Waker::noop()), Read::Nothing);
    }

    #[test]
    fn watchers_restart_and_stop_with_the_node() {
        let feed = Feed::default();
        let reader = feed.enter(1).unwrap();
        let mut cursor = Cursor { next: 2, run: feed.run() };
        add(&feed, &alarm(1));
        assert_eq!(read(&feed, reader, &mut cursor), Read::Nothing, "it was in the snapshot");
        add(&feed, &Change { seq: 1, at_ms: 1, what: What::Lagged { missed: 0 } });
        assert_eq!(read(&feed, reader, &mut cursor), Read::Behind);
        add(&feed, &Change { seq: 1, at_ms: 1, what: What::Snapshot(Members::default()) });
        let mut cursor = Cursor { next: 2, run: feed.run() };
        assert_eq!(read(&feed, reader, &mut cursor), Read::Nothing);
        add(&feed, &alarm(2));
        feed.end();
        assert!(matches!(read(&feed, reader, &mut cursor), Read::Line(..)));
        assert_eq!(read(&feed, reader, &mut cursor), Read::Ended);
    }
}
