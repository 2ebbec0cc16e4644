//! Decides when to fetch the entries that gossip only announces, and from whom.
//!
//! 1. An announcement waits in a queue until a fetch has room. Services have their own queue and room.
//! 2. Further announcements of the same write name more *holders*. The latest is asked first, which
//!    takes load off the writer.
//! 3. If the fetch of a small entry is overdue, another holder is asked too. TCP would repeat a lost
//!    SYN only after a second.
//!
//! Syncs bring whatever the queue drops.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::link::WAIT_MAX;
use super::queue::Topic;
use super::round_trip::RoundTripEstimate;
use super::trail::Provenance;
use crate::base::clocks::Dot;
use crate::base::time::Time;
use crate::limits::ANNOUNCEMENTS_MAX;

#[derive(Debug)]
pub(crate) struct FetchQueue {
    services: VecDeque<Announcement>,
    keys: VecDeque<Announcement>,
    /// The running fetches of small entries.
    watched: Vec<WatchedFetch>,
    /// How long those take.
    duration: RoundTripEstimate,
}

#[derive(Clone, Debug)]
pub(crate) struct Announcement {
    pub keyspace: Arc<str>,
    pub key: Arc<[u8]>,
    pub dot: Dot,
    /// `None` if the holder has not stated it.
    pub bytes: Option<u64>,
    pub trail: Provenance,
    pub arrived: Time,
    /// The last is asked next. There is at least one.
    pub holders: Vec<SocketAddr>,
}

/// Ask `holder` for this entry.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub announcement: Announcement,
    pub holder: SocketAddr,
    pub attempt: FetchAttempt,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchAttempt {
    First,
    Repeated,
}

#[derive(Debug)]
struct WatchedFetch {
    announcement: Announcement,
    repeats: u32,
    overdue_at: Time,
}

impl FetchQueue {
    pub(crate) fn new(tick: Duration) -> FetchQueue {
        FetchQueue {
            services: VecDeque::new(),
            keys: VecDeque::new(),
            watched: Vec::new(),
            duration: RoundTripEstimate::new(tick / 2),
        }
    }

    /// Step 1.
    pub(crate) fn push(&mut self, announcement: Announcement) {
        assert!(!announcement.holders.is_empty(), "somebody has announced it");

        let is_service = Topic::of_keyspace(&announcement.keyspace).is_urgent();
        let queue = if is_service { &mut self.services } else { &mut self.keys };
        if queue.len() < ANNOUNCEMENTS_MAX {
            queue.push_back(announcement);
        }
    }

    /// Step 2. Returns false if the write neither waits nor is watched.
    pub(crate) fn add_holder(&mut self, dot: Dot, holder: SocketAddr) -> bool {
        let watched = self.watched.iter_mut().map(|watched| &mut watched.announcement);
        let mut all = watched.chain(&mut self.services).chain(&mut self.keys);
        let Some(Announcement { holders, .. }) = all.find(|known| known.dot == dot) else {
            return false;
        };

        if holders.len() < HOLDERS_MAX && !holders.contains(&holder) {
            holders.push(holder);
        }
        true
    }

    /// The next fetch to start while so many are `running`. `is_applied` says which writes have
    /// arrived meanwhile.
    pub(crate) fn pop(
        &mut self,
        running: usize,
        is_applied: impl Fn(Dot) -> bool,
        tick: Duration,
        now: Time,
    ) -> Option<Fetch> {
        let mut announcement = loop {
            let next = match running {
                FETCHES_MAX.. => None,
                KEY_FETCHES_MAX.. => self.services.pop_front(),
                _ => self.services.pop_front().or_else(|| self.keys.pop_front()),
            }?;

            // After a long wait a sync is bringing it, and a slow link would carry it twice.
            if !is_applied(next.dot) && now.since(next.arrived) <= WAIT_MAX {
                break next;
            }
        };

        let holder = announcement.take_holder();
        if announcement.bytes.is_some_and(|bytes| bytes <= SMALL_BYTES_MAX) {
            let overdue_at = now + self.patience(tick);
            self.watched.push(WatchedFetch {
                announcement: announcement.clone(),
                repeats: 0,
                overdue_at,
            });
        }
        Some(Fetch { announcement, holder, attempt: FetchAttempt::First })
    }

    /// Step 3. The caller leaves the fetch out if the entry has arrived, or if it cannot afford it.
    pub(crate) fn pop_overdue(&mut self, tick: Duration, now: Time) -> Option<Fetch> {
        let patience = self.patience(tick);
        let position = self.watched.iter().position(|watched| watched.overdue_at <= now)?;

        let watched = &mut self.watched[position];
        let holder = watched.announcement.take_holder();
        let announcement = watched.announcement.clone();

        watched.repeats += 1;
        watched.overdue_at = now + patience * 2;
        if watched.repeats == REPEATS_MAX {
            self.watched.remove(position);
        }
        Some(Fetch { announcement, holder, attempt: FetchAttempt::Repeated })
    }

    /// A holder has answered after this time.
    pub(crate) fn on_answer(&mut self, dot: Dot, took: Duration) {
        let position = self.watched.iter().position(|watched| watched.announcement.dot == dot);

        // Late answers lengthen the wait, so that overloaded holders get no further requests.
        if let Some(position) = position {
            self.watched.remove(position);
            self.duration.measure(took);
        }
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Time {
        self.watched.iter().map(|watched| watched.overdue_at).min().unwrap_or(Time::NEVER)
    }

    pub(crate) fn waiting(&self) -> usize {
        self.services.len() + self.keys.len()
    }

    fn patience(&self, tick: Duration) -> Duration {
        self.duration.timeout().max(tick / 2)
    }
}

impl Announcement {
    /// The first holder stays, because a new connection to it helps too.
    fn take_holder(&mut self) -> SocketAddr {
        let holder = *self.holders.last().expect("somebody has announced it");
        self.holders.truncate((self.holders.len() - 1).max(1));
        holder
    }
}

/// Fetches that run at the same time.
pub(crate) const FETCHES_MAX: usize = 24;
/// With so many running, only those of services start.
const KEY_FETCHES_MAX: usize = 16;
/// Such an entry fits into the first window of a TCP connection, so its size delays nothing.
const SMALL_BYTES_MAX: u64 = 14_000;
const HOLDERS_MAX: usize = 4;
const REPEATS_MAX: u32 = 2;

#[cfg(test)]
mod tests;
