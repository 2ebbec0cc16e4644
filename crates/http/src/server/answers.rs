//! Keeps the answers of lookups, so that each is rendered and compressed once for each change, and
//! gives each an index that changes only when the answer does.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use axum::body::Bytes;

use super::gzip;

/// What one generation holds. Answers that nobody has asked for during two of them are dropped, and
/// get a new index when they are needed again.
const GENERATION_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Of a longer answer, only the index is kept.
const BODY_BYTES_MAX: usize = GENERATION_BYTES_MAX / 2;
/// What an answer costs besides its key and its body.
const OVERHEAD_BYTES: usize = 256;

#[derive(Default)]
pub(crate) struct Answers(Mutex<Generations>);

pub(crate) struct Answer {
    /// The version of the data when this answer was first seen.
    pub(crate) index: u64,
    /// Of the body.
    hash: u64,
    /// The version of the data when this answer was last rendered.
    pub(crate) version: u64,
    /// Whether ACLs have removed something.
    pub(crate) is_filtered: bool,
    pub(crate) body: Option<Arc<Rendered>>,
}

pub(crate) struct Rendered {
    pub(crate) plain: Bytes,
    compressed: OnceLock<Option<Bytes>>,
}

#[derive(Default)]
struct Generations {
    young: HashMap<Box<str>, Arc<Answer>>,
    young_bytes: usize,
    old: HashMap<Box<str>, Arc<Answer>>,
}

impl Answers {
    /// The answer for `key`, if it was rendered from this version of the data.
    pub(crate) fn get(&self, key: &str, version: u64) -> Option<Arc<Answer>> {
        self.locked().get(key).filter(|answer| answer.version == version)
    }

    /// Takes an answer that was rendered from this version or a later one. The result has the body.
    pub(crate) fn put(
        &self,
        key: &str,
        version: u64,
        body: Vec<u8>,
        is_filtered: bool,
    ) -> Arc<Answer> {
        let hash = u64::from_be_bytes(*blake3::hash(&body).as_bytes().first_chunk().expect("32"));
        let mut kept = self.locked();
        let (index, known) = match kept.get(key) {
            Some(before) if before.hash == hash => (before.index, before.body.clone()),
            Some(before) => (version.max(before.index + 1), None),
            None => (version, None),
        };
        let fits = body.len() <= BODY_BYTES_MAX;
        let body = known.or_else(|| Some(Arc::new(Rendered::new(body))));
        let answer = Arc::new(Answer { index, hash, version, is_filtered, body });
        let without_body = || Arc::new(Answer { body: None, ..*answer });
        kept.insert(key, if fits { answer.clone() } else { without_body() });
        answer
    }

    fn locked(&self) -> MutexGuard<'_, Generations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Rendered {
    pub(crate) fn new(body: Vec<u8>) -> Rendered {
        Rendered { plain: body.into_boxed_slice().into(), compressed: OnceLock::new() }
    }

    /// `None` if the answer is not worth compressing.
    pub(crate) fn compressed(&self) -> Option<Bytes> {
        self.compressed.get_or_init(|| gzip::compressed(&self.plain)).clone()
    }
}

impl Generations {
    fn get(&mut self, key: &str) -> Option<Arc<Answer>> {
        if let Some(answer) = self.young.get(key) {
            return Some(answer.clone());
        }
        let answer = self.old.remove(key)?;
        self.insert(key, answer.clone());
        Some(answer)
    }

    fn insert(&mut self, key: &str, answer: Arc<Answer>) {
        let bytes = |answer: &Answer| {
            OVERHEAD_BYTES + key.len() + answer.body.as_ref().map_or(0, |body| body.plain.len())
        };
        self.young_bytes -= self.young.remove(key).map_or(0, |replaced| bytes(&replaced));
        if self.young_bytes + bytes(&answer) > GENERATION_BYTES_MAX {
            (self.old, self.young_bytes) = (std::mem::take(&mut self.young), 0);
        }
        self.young_bytes += bytes(&answer);
        self.young.insert(key.into(), answer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_follows_the_answer_and_not_the_data() {
        let answers = Answers::default();
        let index = |version, body: &str| answers.put("k", version, body.into(), false).index;
        assert_eq!([index(5, "a"), index(7, "a"), index(9, "b"), index(9, "c")], [5, 5, 9, 10]);
        assert!(answers.get("k", 7).is_none() && answers.get("other", 9).is_none());
        assert_eq!(answers.get("k", 9).unwrap().body.as_ref().unwrap().plain, "c");
    }

    #[test]
    fn memory_is_bounded_and_what_is_in_use_stays() {
        let answers = Answers::default();
        answers.put("used", 1, vec![1], false);
        assert!(answers.put("huge", 1, vec![0; BODY_BYTES_MAX + 1], false).body.is_some());
        assert!(answers.get("huge", 1).unwrap().body.is_none());
        for key in 0..100 {
            answers.put(&key.to_string(), 1, vec![0; 100_000], false);
            assert!(answers.get("used", 1).is_some());
        }
        let kept = answers.locked();
        let bodies = kept.young.values().chain(kept.old.values()).flat_map(|it| &it.body);
        assert!(bodies.map(|body| body.plain.len()).sum::<usize>() <= 2 * GENERATION_BYTES_MAX);
    }
}
