//! Blocking queries as in Consul: a read waits until the data changes.
//!
//! Only the index that the data has here proves that the client knows it. Any other one is outdated
//! or comes from another agent, so the client gets the data without waiting for a further change.

use std::cmp::Ordering;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use tidings::Stopped;
use tidings_settings::duration;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::server::message::query::Query;
use crate::server::waiting::loops;
use crate::server::{ApiError, SHARED_ADDRESS_GUIDE};

/// If the client names none.
const WAIT_DEFAULT: Duration = Duration::from_secs(300);
/// The longest wait that a client gets.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// The wait for an index that is higher than ours. A client that alternates between agents brings
/// such an index at least once per round, so it cannot ask in a tight loop.
const WAIT_AHEAD: Duration = Duration::from_millis(500);

/// How to recognise that data has changed since a client's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexKind {
    /// By a different index. If the client's is higher, it comes from another agent.
    Counter,
    /// By a different index. None is higher, because this one does not count up.
    Hash,
}

/// What a client asked for: the index that it knows, and how long to wait for a later one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wait {
    index: u64,
    wait: Duration,
}

/// The result of one read.
pub(crate) struct ReadResult<T> {
    /// The index of the data. Clients see 1 instead of 0.
    pub(crate) index: u64,
    /// Changes only if the data itself changes. A change elsewhere only raises `index`.
    pub(crate) signature: u64,
    pub(crate) value: T,
}

impl Wait {
    pub(crate) const NONE: Wait = Wait { index: 0, wait: Duration::ZERO };

    pub(crate) fn parse(query: &Query) -> Result<Wait, ApiError> {
        let index = match query.text("index").filter(|text| !text.is_empty()) {
            Some(text) => text.parse().map_err(|_| invalid_index(&text))?,
            None => 0,
        };
        let wait = match query.text("wait").filter(|text| !text.is_empty()) {
            Some(text) => {
                duration::parse(&text).ok_or_else(|| ApiError::bad("Invalid wait time"))?
            }
            None => WAIT_DEFAULT,
        };
        let wait = if wait.is_zero() { WAIT_DEFAULT } else { wait.min(WAIT_MAX) };
        Ok(Wait { index, wait })
    }

    /// For data that has a hash instead of an index.
    pub(crate) fn parse_hash(query: &Query) -> Result<Wait, ApiError> {
        let hash = query.text("hash").filter(|text| !text.is_empty());
        let index = hash.map_or(Ok(0), |hash| u64::from_str_radix(&hash, 16));
        let expected = "hash: expected the header X-Consul-ContentHash of the last answer";
        Ok(Wait { index: index.map_err(|_| ApiError::bad(expected))?, ..Wait::parse(query)? })
    }

    /// Reads, and repeats it whenever `position` of `changes` moves, until the data changes or the
    /// wait ends.
    pub(crate) async fn read<T, C, F, R>(
        self,
        mut changes: watch::Receiver<C>,
        position: fn(&C) -> u64,
        kind: IndexKind,
        mut read: F,
    ) -> Result<ReadResult<T>, ApiError>
    where
        F: FnMut() -> R,
        R: Future<Output = Result<ReadResult<T>, ApiError>>,
    {
        let mut first = None;
        loop {
            let seen = position(&changes.borrow_and_update());
            let mut reading = read().await?;
            reading.index = reading.index.max(1);
            let (signature, deadline) = match first {
                Some(first) => first,
                None => match self.patience(reading.index, kind) {
                    Some(wait) => *first.insert((reading.signature, Instant::now() + wait)),
                    None => return Ok(reading),
                },
            };
            if reading.signature != signature {
                return Ok(reading);
            }
            let moved = changes.wait_for(|now| position(now) != seen);
            match tokio::time::timeout_at(deadline, moved).await {
                Ok(Ok(_)) => {}
                Ok(Err(_)) | Err(_) => return Ok(reading),
            }
        }
    }

    /// Returns what a channel holds as soon as the client may not know it, or the wait ends.
    pub(crate) async fn follow<T: Clone>(
        self,
        mut data: watch::Receiver<T>,
        index: fn(&T) -> u64,
    ) -> Result<T, ApiError> {
        let first = index(&data.borrow());
        if let Some(wait) = self.patience(first, IndexKind::Counter) {
            let changed = data.wait_for(|now| index(now) != first);
            if let Ok(Err(_)) = tokio::time::timeout(wait, changed).await {
                return Err(Stopped.into());
            }
        }
        Ok(data.borrow().clone())
    }

    pub(crate) fn index(self) -> u64 {
        self.index
    }

    /// Just long enough that a client cannot ask in a tight loop.
    pub(crate) fn briefly(self) -> Duration {
        self.wait.min(WAIT_AHEAD)
    }

    /// Whether the client has named an index. If not, it never waits.
    pub(crate) fn may_block(self) -> bool {
        self.index != 0
    }

    /// The same query for the Raft log, whose indexes are equal on all agents.
    pub(crate) fn in_log(self) -> Option<tidings_consensus::service::Wait> {
        let limit = || self.wait + jitter(self.wait);
        self.may_block()
            .then(|| tidings_consensus::service::Wait { index: self.index, limit: limit() })
    }

    /// How long the client waits for a change of data that has this index now.
    pub(crate) fn patience(self, index: u64, kind: IndexKind) -> Option<Duration> {
        match (self.index.cmp(&index.max(1)), kind) {
            (Ordering::Equal, _) => Some(self.wait + jitter(self.wait)),
            (Ordering::Greater, IndexKind::Counter) => Some(self.briefly()),
            _ => None,
        }
    }
}

/// The headers of an answer with an index.
pub(crate) fn headers(index: u64) -> HeaderMap {
    const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
    const fn header(name: &'static str, value: &'static str) -> (HeaderName, HeaderValue) {
        (HeaderName::from_static(name), HeaderValue::from_static(value))
    }
    // Some programs wait for a leader, and `status/leader` names this agent. Every answer is what
    // it knows, like Consul's reads with `stale`.
    let fixed = const {
        [
            header("x-consul-knownleader", "true"),
            header("x-consul-lastcontact", "0"),
            header("x-consul-effective-consistency", "stale"),
            header("x-consul-default-acl-policy", "allow"),
        ]
    };
    // There is room for those that the handler and the router add.
    let mut headers = HeaderMap::with_capacity(12);
    headers.insert(INDEX, HeaderValue::from(index.max(1)));
    for (name, value) in fixed {
        headers.insert(name, value);
    }
    headers
}

/// Marks an answer from behind a cut as Consul marks that of a server without a leader.
pub(crate) fn mark_as_last_known(headers: &mut HeaderMap, age: Duration) {
    headers.insert("x-consul-knownleader", HeaderValue::from_static("false"));
    headers.insert("x-consul-lastcontact", HeaderValue::from(age.as_millis() as u64));
}

/// A rounded index is refused too. It would never be the current one, so no query would wait.
fn invalid_index(text: &str) -> ApiError {
    // The plus of an exponent arrives as a space unless the client has escaped it.
    let number = text.replace(' ', "+").parse::<f64>();
    if !number.is_ok_and(|number| (1e14..1e16).contains(&number)) {
        return ApiError::bad("Invalid index");
    }

    loops::ROUNDS.log();
    ApiError::bad(format!(
        "Invalid index: expected all its digits; for a client that rounds, see `hashed_indexes` \
         in {SHARED_ADDRESS_GUIDE}"
    ))
}

/// Adds up to a sixteenth, so that clients do not all return at once.
fn jitter(wait: Duration) -> Duration {
    let nanos = std::time::SystemTime::UNIX_EPOCH.elapsed().map_or(0, |d| d.subsec_nanos());
    wait / 16 * (nanos % 1000) / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_current_index_waits_for_long() {
        let patience =
            |query: &str, kind| Wait::parse(&Query::parse(query)).unwrap().patience(7, kind);
        assert!(patience("index=7", IndexKind::Counter) >= Some(WAIT_DEFAULT));
        assert_eq!(patience("index=8", IndexKind::Counter), Some(WAIT_AHEAD));
        assert_eq!(patience("index=8", IndexKind::Hash), None);
        for query in ["", "index=0", "index=6"] {
            assert_eq!(patience(query, IndexKind::Counter), None, "{query}");
        }
    }

    #[test]
    fn jitter_is_at_most_a_sixteenth() {
        assert!(jitter(Duration::from_secs(16)) <= Duration::from_secs(1));
    }
}
