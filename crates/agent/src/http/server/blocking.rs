//! Blocking queries as in Consul: a read waits until the data changes.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use tidings::Stopped;
use tidings_settings::duration;
use tokio::sync::watch;
use tokio::time::Instant;

use super::ApiError;
use super::query::Query;

/// If the client names none.
const WAIT_DEFAULT: Duration = Duration::from_secs(300);
/// The longest wait that a client gets.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// How to recognise that data has changed since a client's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexKind {
    /// By a higher index. A lower one comes from another agent, which counts differently.
    Counter,
    /// By any different index, because this one does not count up.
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
    pub(crate) fn parse(query: &Query) -> Result<Wait, ApiError> {
        let index = match query.text("index").filter(|text| !text.is_empty()) {
            Some(text) => text.parse().map_err(|_| ApiError::bad("Invalid index"))?,
            None => 0,
        };
        let wait = match query.text("wait").filter(|text| !text.is_empty()) {
            Some(text) => {
                duration::parse(&text).ok_or_else(|| ApiError::bad("Invalid wait time"))?
            }
            None => WAIT_DEFAULT,
        };
        let wait = if wait.is_zero() { WAIT_DEFAULT } else { wait.min(WAIT_MAX) };
        Ok(Wait { index, wait: wait + jitter(wait) })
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
        let deadline = Instant::now() + self.wait;
        let mut known = None;
        loop {
            let seen = position(&changes.borrow_and_update());
            let mut reading = read().await?;
            reading.index = reading.index.max(1);
            let changed = match known {
                None if kind == IndexKind::Counter => reading.index > self.index,
                None => reading.index != self.index,
                Some(signature) => reading.signature != signature,
            };
            if self.index == 0 || changed {
                return Ok(reading);
            }
            known = Some(reading.signature);
            let moved = changes.wait_for(|now| position(now) != seen);
            match tokio::time::timeout_at(deadline, moved).await {
                Ok(Ok(_)) => {}
                Ok(Err(_)) | Err(_) => return Ok(reading),
            }
        }
    }

    /// Returns what a channel holds as soon as its index is higher than the client's, or it changes,
    /// or the wait ends.
    pub(crate) async fn follow<T: Clone>(
        self,
        mut data: watch::Receiver<T>,
        index: fn(&T) -> u64,
    ) -> Result<T, ApiError> {
        let now = data.borrow_and_update().clone();
        if self.index == 0 || index(&now) > self.index {
            return Ok(now);
        }
        match tokio::time::timeout(self.wait, data.changed()).await {
            Ok(Err(_)) => Err(Stopped.into()),
            Ok(Ok(())) | Err(_) => Ok(data.borrow().clone()),
        }
    }
}

/// The headers of an answer with an index.
pub(crate) fn headers(index: u64) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let mut put = |name: &'static str, value: HeaderValue| {
        headers.insert(HeaderName::from_static(name), value);
    };
    put("x-consul-index", HeaderValue::from(index.max(1)));
    // There is no leader. Every answer is what this agent knows, like Consul's reads with `stale`.
    put("x-consul-knownleader", HeaderValue::from_static("false"));
    put("x-consul-lastcontact", HeaderValue::from_static("0"));
    put("x-consul-effective-consistency", HeaderValue::from_static("stale"));
    put("x-consul-default-acl-policy", HeaderValue::from_static("allow"));
    headers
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
    fn jitter_is_at_most_a_sixteenth() {
        assert!(jitter(Duration::from_secs(16)) <= Duration::from_secs(1));
    }
}
