//! Grants the locks on keys to the agents that ask this one.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tidings::questions::Question;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::table::LockTable;

/// A waiting write gets an answer after so long, so that it can tell waiting from silence.
pub(super) const HOLD: Duration = Duration::from_millis(100);
/// Other questions are JSON. The digit is the version.
const MARK: &[u8] = b"L1";

#[derive(Default)]
pub struct Coordinator {
    table: Mutex<LockTable>,
    released: Notify,
}

/// The answer is one byte: 1 if the write has its locks, or has had them until its release.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Verb {
    Try,
    Wait,
    Release,
}

impl Coordinator {
    /// Gives a question back that is about something else.
    pub fn answer(self: &Arc<Coordinator>, question: Question) -> Option<Question> {
        let Some((verb, id, keys)) = decode(&question.text) else { return Some(question) };
        let holds = match verb {
            Verb::Try | Verb::Wait => self.table().ask(id, &keys, Instant::now()),
            Verb::Release => self.table().release(id),
        };

        if verb == Verb::Wait && !holds {
            tokio::spawn(Arc::clone(self).hold(question, id, keys));
            return None;
        } else if verb == Verb::Release {
            self.released.notify_waiters();
        }
        question.answer(vec![holds.into()]);
        None
    }

    async fn hold(self: Arc<Coordinator>, question: Question, id: u64, keys: Vec<u32>) {
        let granted = async {
            loop {
                let released = pin!(self.released.notified());
                if self.table().ask(id, &keys, Instant::now()) {
                    return;
                }
                released.await;
            }
        };
        question.answer(vec![timeout(HOLD, granted).await.is_ok().into()]);
    }

    fn table(&self) -> MutexGuard<'_, LockTable> {
        self.table.lock()
    }
}

pub(super) fn encode(verb: Verb, id: u64, keys: &[u32]) -> Vec<u8> {
    let mut text = [MARK, &[verb as u8], &id.to_le_bytes()].concat();
    text.extend(keys.iter().flat_map(|key| key.to_le_bytes()));
    text
}

fn decode(text: &[u8]) -> Option<(Verb, u64, Vec<u32>)> {
    let (verb, rest) = text.strip_prefix(MARK)?.split_first()?;
    let verb = *[Verb::Try, Verb::Wait, Verb::Release].get(usize::from(*verb))?;
    let (id, keys) = rest.split_first_chunk()?;
    let (keys, []) = keys.as_chunks() else { return None };

    // Without a key, a write would take no place, and so evade the limit of the table.
    let keys = Vec::from_iter(keys.iter().copied().map(u32::from_le_bytes));
    (keys.is_empty() == (verb == Verb::Release)).then(|| (verb, u64::from_le_bytes(*id), keys))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_is_read_only_if_it_is_written_that_way() {
        let (mut random, mut read) = (fastrand::Rng::with_seed(1), 0);
        for _ in 0..5000 {
            let rest = Vec::from_iter((0..random.usize(..24)).map(|_| random.u8(..4)));
            let text = [MARK, &rest].concat();
            let Some((verb, id, keys)) = decode(&text) else { continue };
            assert_eq!(encode(verb, id, &keys), text);
            read += 1;
        }
        assert!(read > 200, "{read}");
    }
}
