//! Bounds the bytes that this node has written and that no other member has confirmed, so that it
//! can hand them over when it leaves.
//!
//! 1. Each write is counted, until the version vector of a member covers it.
//! 2. A write has to wait if it would take the count beyond the *window*.
//! 3. The window grows by what was written and confirmed within the last second. So a fast link is
//!    kept busy, and a slow one never has a long queue.

use std::collections::VecDeque;
use std::time::Duration;

use crate::base::time::Time;
use crate::limits::{GOSSIP_BYTES_MAX, UNCONFIRMED_BYTES_MAX, UNCONFIRMED_BYTES_MIN};

#[derive(Debug, Default)]
pub(crate) struct Unconfirmed {
    open: Batches,
    confirmed: Batches,
    wait: Option<WriterWait>,
}

/// The oldest first, and their sum.
#[derive(Debug, Default)]
struct Batches {
    queue: VecDeque<WriteBatch>,
    bytes: usize,
}

/// Consecutive writes.
#[derive(Clone, Copy, Debug)]
struct WriteBatch {
    began: Time,
    last_seq: u64,
    writes: usize,
    bytes: usize,
}

/// A time in which writers wait again and again.
#[derive(Clone, Copy, Debug)]
struct WriterWait {
    since: Time,
    /// `NEVER` until a member confirms something.
    ends: Time,
}

impl Unconfirmed {
    /// Step 1.
    pub(crate) fn on_write(&mut self, seq: u64, bytes: usize, now: Time) {
        let bytes = bytes + WRITE_HEAD_BYTES;
        let is_full = self.open.queue.len() >= BATCHES_MAX;

        self.forget_old(now);
        self.open.bytes += bytes;
        match self.open.queue.back_mut() {
            Some(last) if last.bytes < BATCH_BYTES || is_full => {
                assert!(last.last_seq < seq, "writes are numbered in order");
                (last.last_seq, last.writes) = (seq, last.writes + 1);
                last.bytes += bytes;
            }
            _ => self.open.queue.push_back(WriteBatch {
                began: now,
                last_seq: seq,
                writes: 1,
                bytes,
            }),
        }
    }

    /// A member has all writes up to this number. Returns whether that is news.
    pub(crate) fn on_confirmed(&mut self, upto: u64, now: Time) -> bool {
        let before = self.open.bytes;
        while let Some(batch) = self.open.pop_if(|batch| batch.last_seq <= upto) {
            self.confirmed.bytes += batch.bytes;
            self.confirmed.queue.push_back(batch);
        }
        self.forget_old(now);

        let is_news = self.open.bytes < before;
        if let Some(wait) = self.wait.as_mut().filter(|_| is_news) {
            wait.ends = wait.ends.min(now + RECENT);
        }
        is_news
    }

    /// Whether so much is counted that a member should be asked.
    pub(crate) fn needs_confirmation(&self) -> bool {
        self.open.bytes > UNCONFIRMED_BYTES_MIN / 4
    }

    /// Steps 2 and 3.
    pub(crate) fn has_room(&self, bytes: usize, now: Time) -> bool {
        let window = (UNCONFIRMED_BYTES_MIN + self.recent(now)).min(UNCONFIRMED_BYTES_MAX);

        // Otherwise a bulk load could keep a lease from being renewed.
        let reserve = if bytes <= GOSSIP_BYTES_MAX { SMALL_WRITES_RESERVE } else { 0 };

        // A group of values can be larger than the window.
        self.open.bytes + bytes <= window + reserve || !self.needs_confirmation()
    }

    /// The bytes that were written and confirmed within the last second.
    pub(crate) fn recent(&self, now: Time) -> usize {
        let old = self.confirmed.queue.iter().take_while(|batch| batch.is_old(now));
        self.confirmed.bytes - old.map(|batch| batch.bytes).sum::<usize>()
    }

    pub(crate) fn on_refused(&mut self, now: Time) {
        let since = self.wait.filter(|wait| now < wait.ends).map_or(now, |wait| wait.since);
        self.wait = Some(WriterWait { since, ends: Time::NEVER });
        self.forget_old(now);
    }

    /// For how long writers have had to wait, with only short breaks.
    pub(crate) fn waited(&self, now: Time) -> Option<Duration> {
        self.wait.filter(|wait| now < wait.ends).map(|wait| now.since(wait.since))
    }

    pub(crate) fn writes(&self) -> usize {
        self.open.queue.iter().map(|batch| batch.writes).sum()
    }

    fn forget_old(&mut self, now: Time) {
        while self.confirmed.pop_if(|batch| batch.is_old(now)).is_some() {}
    }
}

impl Batches {
    fn pop_if(&mut self, is_due: impl Fn(&WriteBatch) -> bool) -> Option<WriteBatch> {
        let batch = self.queue.front().copied().filter(is_due)?;
        self.queue.pop_front();
        self.bytes -= batch.bytes;
        Some(batch)
    }
}

impl WriteBatch {
    fn is_old(&self, now: Time) -> bool {
        now.since(self.began) > RECENT
    }
}

const RECENT: Duration = Duration::from_secs(1);
/// About what a write takes on the wire beside its key and its value.
const WRITE_HEAD_BYTES: usize = 32;
const SMALL_WRITES_RESERVE: usize = UNCONFIRMED_BYTES_MIN / 2;
const BATCH_BYTES: usize = 32 * 1024;
/// Only a node without peers gets so far. Its last batch then keeps growing.
const BATCHES_MAX: usize = 2 * UNCONFIRMED_BYTES_MAX / BATCH_BYTES;
