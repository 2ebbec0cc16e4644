//! Lets writes over several slots take turns if they have a key in common. Each slot orders its own
//! writes, so two such commands could otherwise win in different slots.

use tidings_server::key_locks::KeyLock;
use tidings_store::Bytes;
use tidings_store::slot::slot_of;

use super::errors::{Code, KEYS_BUSY, Outcome, kept_busy};
use super::session::Session;

/// It is empty if the command needs no lock.
#[derive(Default)]
pub(super) struct WriteTurn(Option<Box<KeyLock>>);

impl WriteTurn {
    /// For a command that writes these keys. A sloppy or weak quorum orders nothing anyway.
    pub(super) fn of<'a>(
        session: &Session,
        keys: impl Iterator<Item = &'a Bytes> + Clone,
    ) -> WriteTurn {
        let mut slots = keys.clone().map(|key| slot_of(key));
        let first = slots.next();
        let is_needed = session.is_strict() && slots.any(|slot| Some(slot) != first);
        WriteTurn(is_needed.then(|| Box::new(session.server.key_locks.request(keys))))
    }

    /// Returns false if another write has the turn.
    pub(super) async fn try_begin(&mut self) -> bool {
        let Some(lock) = &mut self.0 else { return true };
        Box::pin(lock.try_take()).await
    }

    /// The connection must have no other turn, or two could wait for each other.
    pub(super) async fn begin(&mut self) -> Outcome {
        let Some(lock) = &mut self.0 else { return Ok(()) };
        Box::pin(lock.take()).await.then_some(()).ok_or_else(|| kept_busy(KEYS_BUSY))
    }

    /// For a command that has succeeded. After a failure it is enough to drop the turn.
    pub(super) async fn end(self) -> Outcome {
        let Some(lock) = self.0 else { return Ok(()) };
        let overtaken = "it took so long that another write of its keys has run meanwhile";
        Box::pin(lock.release()).await.then_some(()).ok_or(Code::Uncertain.says(overtaken))
    }
}
