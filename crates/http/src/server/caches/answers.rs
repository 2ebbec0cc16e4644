//! Keeps the answers of lookups, so that each is rendered and compressed once for each change, and
//! gives each an index that changes only when the answer does.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use parking_lot::Mutex;
use tidings::services::PackedListing;
use tidings_server::memory;
use tokio::sync::{OnceCell, OwnedMutexGuard};
use tokio::time::Instant;

use crate::server::ApiError;
use crate::server::caches::in_use::InUse;
use crate::server::message::gzip;
use crate::server::request::budget::{FREE_BYTES, SharedBody};
use crate::server::work::{self, ClientId, Meter};

/// What an index or a body costs besides its key and its text.
const OVERHEAD_BYTES: usize = 256;

/// Longer bodies are kept apart, so that one does not displace all others.
fn small_bytes_max() -> usize {
    memory::CACHED_GENERATION.bytes() / 8
}

#[derive(Default)]
pub(crate) struct Answers {
    kept: Mutex<Kept>,
    turns: InUse<(Box<str>, Option<ClientId>), tokio::sync::Mutex<Option<(Data, Answer)>>>,
}

/// What an answer is rendered from.
#[derive(Clone)]
pub(crate) struct Data {
    pub(crate) version: u64,
    /// The service, if the lookup names one.
    pub(crate) listing: Option<Arc<PackedListing>>,
}

#[derive(Clone)]
pub(crate) struct Answer {
    /// The version of the data when this answer was first seen.
    pub(crate) index: u64,
    pub(crate) hashed_index: Option<u64>,
    hash: blake3::Hash,
    /// The version of the data when this answer was last rendered.
    pub(crate) version: u64,
    pub(crate) rendered_at: Instant,
    /// About how long that took.
    pub(crate) cost: Duration,
    /// Whether ACLs have removed something.
    pub(crate) is_filtered: bool,
    pub(crate) body: Option<Arc<Rendered>>,
    /// All answers for a key share this. While a request has one of them, the index stays.
    holders: Arc<()>,
}

pub(crate) struct Rendered {
    plain: Bytes,
    /// When its instances were last known, if they are behind a cut.
    pub(crate) last_known: Option<Instant>,
    hash: blake3::Hash,
    /// `None` inside if the answer is not worth compressing.
    compressed: OnceCell<Option<Bytes>>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Encoding {
    Plain,
    Gzip,
}

#[derive(Default)]
struct Kept {
    /// Without their bodies, which would displace them.
    answers: Generations<Answer>,
    small: Generations<Arc<Rendered>>,
    large: VecDeque<(Box<str>, Arc<Rendered>)>,
}

/// Each value with the bytes that it counts for.
struct Generations<T> {
    young: HashMap<Box<str>, (T, usize)>,
    young_bytes: usize,
    old: HashMap<Box<str>, (T, usize)>,
}

impl Answers {
    /// The last answer for `key`. It may have lost its body.
    pub(crate) fn get(&self, key: &str) -> Option<Answer> {
        self.kept.lock().get(key)
    }

    /// Only one request at a time renders for a key. It leaves its result here, for those that wait.
    /// `among` names a client whose requests have a turn of their own.
    pub(crate) async fn turn(
        &self,
        key: &str,
        among: Option<ClientId>,
    ) -> OwnedMutexGuard<Option<(Data, Answer)>> {
        self.turns.get_or((key.into(), among), Default::default).lock_owned().await
    }

    /// Takes an answer that was rendered from this version or a later one. The result has the body.
    pub(crate) fn put(
        &self,
        key: &str,
        version: u64,
        body: Arc<Rendered>,
        hashed_index: Option<u64>,
        is_filtered: bool,
        cost: Duration,
    ) -> Answer {
        let mut kept = self.kept.lock();
        let hash = body.hash;
        let (index, holders) = match kept.answers.get(key, Answer::is_held) {
            Some(before) if before.hash == hash => (before.index, before.holders),
            Some(before) => (version.max(before.index + 1), before.holders),
            None => (version, Arc::default()),
        };
        let answer = Answer {
            index,
            hashed_index,
            hash,
            version,
            rendered_at: Instant::now(),
            cost,
            is_filtered,
            body: None,
            holders,
        };

        kept.large.retain(|(other, _)| **other != *key);
        if body.plain.len() > small_bytes_max() {
            kept.small.remove(key);
            kept.insert_large(key, Arc::clone(&body));
        } else {
            kept.small.insert(key, Arc::clone(&body), body.plain.len(), |_| false);
        }
        kept.answers.insert(key, answer.clone(), 0, Answer::is_held);
        Answer { body: Some(body), ..answer }
    }
}

impl Answer {
    fn is_held(&self) -> bool {
        Arc::strong_count(&self.holders) > 1
    }
}

impl Rendered {
    /// Returns the `last` body if this one is the same. Compressing is part of the same job, or
    /// plain bodies would pile up while they wait for a thread.
    pub(crate) fn new(
        body: Vec<u8>,
        last_known: Option<Instant>,
        last: Option<&Arc<Rendered>>,
        encoding: Encoding,
        meter: &Meter,
    ) -> Arc<Rendered> {
        // Watchers must wake when the same instances become old, or current again.
        let hash =
            blake3::Hasher::new().update(&body).update(&[last_known.is_some().into()]).finalize();
        if let Some(last) = last.filter(|last| last.hash == hash && last.last_known == last_known) {
            return Arc::clone(last);
        }

        let compressed = OnceCell::new_with(
            (encoding == Encoding::Gzip).then(|| gzip::compressed(&body, meter)),
        );
        Arc::new(Rendered { plain: body.into_boxed_slice().into(), last_known, hash, compressed })
    }

    pub(crate) async fn response(
        &self,
        mut headers: HeaderMap,
        encoding: Encoding,
    ) -> Result<Response, ApiError> {
        let compressed = match (encoding, self.compressed.get()) {
            (Encoding::Plain, _) => &None,
            (Encoding::Gzip, Some(compressed)) => compressed,
            // Other clients would wait for this one to get a thread.
            (Encoding::Gzip, None) if work::backlogged_client().is_some() => &None,
            (Encoding::Gzip, None) => Box::pin(self.compress()).await?,
        };
        if compressed.is_some() {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }

        let bytes = compressed.as_ref().unwrap_or(&self.plain);
        let mut response = Response::new(Body::from(bytes.clone()));
        *response.headers_mut() = headers;
        if bytes.len() > FREE_BYTES {
            response.extensions_mut().insert(SharedBody(bytes.as_ptr().addr() as u64));
        }
        Ok(response)
    }

    async fn compress(&self) -> Result<&Option<Bytes>, ApiError> {
        let plain = self.plain.clone();
        let compress = || work::compute(move |meter| Ok(gzip::compressed(&plain, meter)));
        self.compressed.get_or_try_init(compress).await
    }
}

impl Kept {
    fn get(&mut self, key: &str) -> Option<Answer> {
        let answer = self.answers.get(key, Answer::is_held)?;
        let large = || self.large.iter().find(|(other, _)| **other == *key);
        let body = self.small.get(key, |_| false).or_else(|| Some(Arc::clone(&large()?.1)));
        Some(Answer { body, ..answer })
    }

    fn insert_large(&mut self, key: &str, body: Arc<Rendered>) {
        let room = memory::CACHED_LARGE_ANSWERS.bytes().saturating_sub(body.plain.len());
        while self.large_bytes() > room {
            self.large.pop_front();
        }
        self.large.push_back((key.into(), body));
    }

    fn large_bytes(&self) -> usize {
        self.large.iter().map(|(_, body)| body.plain.len()).sum()
    }
}

impl<T> Default for Generations<T> {
    fn default() -> Self {
        Generations { young: HashMap::new(), young_bytes: 0, old: HashMap::new() }
    }
}

impl<T: Clone> Generations<T> {
    fn get(&mut self, key: &str, stays: fn(&T) -> bool) -> Option<T> {
        if let Some((value, bytes)) = self.old.remove(key) {
            self.make_young(key, value, bytes, stays);
        }
        self.young.get(key).map(|(value, _)| value.clone())
    }

    /// `stays` picks the values that outlast their two generations.
    fn insert(&mut self, key: &str, value: T, text_bytes: usize, stays: fn(&T) -> bool) {
        self.remove(key);
        self.make_young(key, value, OVERHEAD_BYTES + key.len() + text_bytes, stays);
    }

    fn remove(&mut self, key: &str) {
        self.old.remove(key);
        self.young_bytes -= self.young.remove(key).map_or(0, |(_, bytes)| bytes);
    }

    fn make_young(&mut self, key: &str, value: T, bytes: usize, stays: fn(&T) -> bool) {
        if self.young_bytes + bytes > memory::CACHED_GENERATION.bytes() {
            self.old.retain(|_, (value, _)| stays(value));
            self.old.extend(self.young.drain());
            self.young_bytes = 0;
        }
        self.young_bytes += bytes;
        self.young.insert(key.into(), (value, bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(answers: &Answers, key: &str, version: u64, body: Vec<u8>) -> Answer {
        answers.put(
            key,
            version,
            Rendered::new(body, None, None, Encoding::Plain, &Meter::generous()),
            None,
            false,
            Duration::ZERO,
        )
    }

    #[test]
    fn the_index_follows_the_answer_and_not_the_data() {
        let answers = Answers::default();
        let index = |version, body: &str| put(&answers, "k", version, body.into()).index;
        assert_eq!([index(5, "a"), index(7, "a"), index(9, "b"), index(9, "c")], [5, 5, 9, 10]);
        assert!(answers.get("other").is_none());
        assert_eq!(answers.get("k").unwrap().body.unwrap().plain, "c");
    }

    #[test]
    fn memory_is_bounded_and_what_is_in_use_stays() {
        let answers = Answers::default();
        put(&answers, "used", 1, vec![1]);
        for key in 0..100 {
            put(&answers, &key.to_string(), 1, vec![0; 100_000]);
            assert!(answers.get("used").is_some());
        }
        let kept = answers.kept.lock();
        let bodies = kept.small.young.values().chain(kept.small.old.values()).map(|it| &it.0);
        assert!(
            bodies.map(|body| body.plain.len()).sum::<usize>()
                <= 2 * memory::CACHED_GENERATION.bytes()
        );
    }

    #[test]
    fn bodies_displace_no_index_and_nothing_displaces_that_of_a_request_that_waits() {
        let answers = Answers::default();
        let _waiting = Answer { body: None, ..put(&answers, "held", 1, vec![1]) };
        put(&answers, "polled", 1, vec![1]);
        for key in 0..100 {
            put(&answers, &key.to_string(), 1, vec![0; 100_000]);
        }
        assert_eq!(put(&answers, "polled", 2, vec![1]).index, 1);

        for key in 0..100 {
            put(&answers, &format!("{key}{}", "k".repeat(100_000)), 1, Vec::new());
        }
        assert!(answers.get("polled").is_none());
        assert_eq!(put(&answers, "held", 3, vec![1]).index, 1);
    }

    #[test]
    fn the_newest_body_stays_at_any_size_and_displaced_ones_leave_their_index() {
        let answers = Answers::default();
        put(&answers, "large", 1, vec![0; small_bytes_max() + 1]);
        put(&answers, "huge", 2, vec![0; memory::CACHED_LARGE_ANSWERS.bytes() + 1]);

        let state = |key| answers.get(key).map(|answer| (answer.index, answer.body.is_some()));
        assert_eq!([state("large"), state("huge")], [Some((1, false)), Some((2, true))]);
    }
}
