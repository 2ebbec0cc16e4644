//! Finds the watchers that never get to wait, slows them down, and logs what would help them.
//!
//! Such a watcher keeps sending one wrong index for the same data. That pair of numbers identifies
//! it, whereas its address may be that of a load balancer.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::server::caches::indexes::{HASH_MIN, Position};
use crate::server::waiting::blocking::{IndexKind, Wait};
use crate::server::{SHARED_ADDRESS_GUIDE, work};

/// By the index of the client and that of the data.
#[derive(Default)]
pub(crate) struct Loops(Mutex<HashMap<(u64, u64), Streak>>);

/// A line of the log, which appears at most once in [`HINT_PERIOD`].
pub(crate) struct Hint {
    text: &'static str,
    logged_at: Mutex<Option<std::time::Instant>>,
}

struct Streak {
    /// At most one counts in each second, so a crowd that has missed one change is no loop.
    repeats: u32,
    counted_at: Instant,
}

pub(crate) static ROUNDS: Hint = Hint::new(
    "rounds its index, so it cannot follow changes: `hashed_indexes = true` shortens the indexes \
     of the catalog and of gossip keys",
);
static WANDERS: Hint = Hint::new(
    "keeps sending the index of another agent, so it sees changes where there are none: keep it \
     at one agent, or set `hashed_indexes = true` on all that it asks",
);
static INSISTS: Hint = Hint::new(
    "keeps sending an outdated index: it may need rising indexes, or the agents that it asks \
     differ in their data or in `hashed_indexes`",
);

impl Loops {
    /// How long a client waits for a change of the data at this position.
    pub(crate) fn patience(&self, wait: Wait, position: Position) -> Option<Duration> {
        let Some(hash) = position.hash else {
            self.note_rising(wait.index(), position.rising);
            return wait.patience(position.rising, IndexKind::Counter);
        };

        // Some clients wait with the `ModifyIndex` of a key, which also proves that they know it.
        let for_index = |index| wait.patience(index, IndexKind::Hash);
        if wait.index() < HASH_MIN {
            return None;
        }
        for_index(hash).or_else(|| for_index(position.rising)).or_else(|| {
            let repeats = self.repeats((wait.index(), hash), TIGHT_GAP_MAX);
            if repeats >= INSISTS_FROM {
                INSISTS.log();
            }
            // Between two agents that disagree, a watcher would otherwise ask as fast as it can.
            (repeats > 0).then(|| wait.briefly())
        })
    }

    fn note_rising(&self, sent: u64, current: u64) {
        let hint = match sent.abs_diff(current) {
            1..=ROUNDING_MAX if sent.is_multiple_of(10) && sent > ROUNDING_MAX => &ROUNDS,
            _ if sent > current => &WANDERS,
            _ => return,
        };
        if self.repeats((sent, current), POLLING_GAP_MAX) >= HINTED_FROM {
            hint.log();
        }
    }

    /// Counts a request. A streak begins anew after a longer gap.
    fn repeats(&self, indexes: (u64, u64), gap_max: Duration) -> u32 {
        let mut streaks = self.0.lock();
        if streaks.len() >= STREAKS_MAX {
            streaks.clear();
        }

        let now = Instant::now();
        let streak = streaks.entry(indexes).or_insert(Streak { repeats: 0, counted_at: now });
        let gap = now - streak.counted_at;
        if gap >= Duration::from_secs(1) {
            let repeats = if gap > gap_max { 0 } else { streak.repeats + 1 };
            *streak = Streak { repeats, counted_at: now };
        }
        streak.repeats
    }
}

impl Hint {
    const fn new(text: &'static str) -> Hint {
        Hint { text, logged_at: Mutex::new(None) }
    }

    pub(crate) fn log(&self) {
        // The remedy for a client of another site lies with that site.
        let Some(address) = work::client_address() else { return };

        let mut logged_at = self.logged_at.lock();
        if logged_at.is_none_or(|at| at.elapsed() >= HINT_PERIOD) {
            *logged_at = Some(std::time::Instant::now());
            tracing::warn!("a watcher at {address} {}; see {SHARED_ADDRESS_GUIDE}", self.text);
        }
    }
}

/// Beyond this, all streaks begin anew.
const STREAKS_MAX: usize = 4096;
const HINT_PERIOD: Duration = Duration::from_secs(600);
const HINTED_FROM: u32 = 5;
/// Agents disagree for some seconds whenever a member fails.
const INSISTS_FROM: u32 = 60;
const TIGHT_GAP_MAX: Duration = Duration::from_secs(3);
/// Prometheus asks only twice a minute, and then not always this agent.
const POLLING_GAP_MAX: Duration = Duration::from_secs(300);
/// The error of an index of 16 digits that is cut to 14.
const ROUNDING_MAX: u64 = 99;
