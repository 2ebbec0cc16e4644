//! Serves reads of client sessions. If this node lacks a write that the session has seen, it
//! fetches the write first, or refuses the read. It never returns older data silently.
//!
//! The read itself is not forwarded; this node requests the missing writes from their authors. One
//! request serves all waiting reads, and later reads need none.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::{Reason, SyncPurpose};
use crate::base::id::NodeId;
use crate::base::session::Session;
use crate::base::time::Time;
use crate::io::{CommandError, CommandId, Reply};
use crate::limits::READERS_WAITING_MAX;
use crate::membership::table::ME;
use crate::node::replica::ReplicaCx;
use crate::node::swim::Replicated;

/// How long to wait for gossip before requesting the missing writes.
const ASK_AFTER: Duration = Duration::from_millis(30);
/// The interval between requests. A request may fail, or the peer may lack the write as well.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// The number of peers that are asked at the same time.
const ASKED_AT_ONCE: usize = 4;

/// Reads that wait until this node has caught up.
#[derive(Debug)]
pub(crate) struct Readers {
    waiting: VecDeque<PendingRead>,
    /// When to request the missing writes, for the first time or again.
    ask_at: Time,
    /// The state fingerprint when the waiting reads were last checked.
    compared: u64,
}

#[derive(Debug)]
struct PendingRead {
    command: CommandId,
    session: Session,
    until: Time,
}

impl Default for Readers {
    fn default() -> Readers {
        Readers { waiting: VecDeque::new(), ask_at: Time::NEVER, compared: 0 }
    }
}

impl Readers {
    pub(crate) fn next_deadline(&self) -> Time {
        self.waiting.iter().map(|w| w.until).fold(self.ask_at, Time::min)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.ask_at == Time::NEVER
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }
}

impl ReplicaCx<'_> {
    pub(crate) fn catch_up(
        &mut self,
        command: CommandId,
        keyspace: &str,
        session: Session,
        wait: Duration,
    ) {
        let now = self.env.now;
        let missing = match self.may_serve(keyspace, &session, now.wall_ms) {
            Ok(()) if session.is_covered(self.replica.store.vector()) => {
                self.env.stats.session_served += 1;
                return self.env.reply(command, Ok(Reply::Done));
            }
            Ok(()) => session.missing(self.replica.store.vector()),
            Err(error) => return self.env.reply(command, Err(error)),
        };
        if wait.is_zero() {
            self.env.stats.session_stale += 1;
            return self.env.reply(command, Err(CommandError::Stale { missing }));
        }
        self.replica.readers.waiting.push_back(PendingRead {
            command,
            session,
            until: now.mono + wait,
        });
        self.replica.readers.ask_at = self.replica.readers.ask_at.min(now.mono + ASK_AFTER);
    }

    fn may_serve(
        &self,
        keyspace: &str,
        session: &Session,
        wall_ms: u64,
    ) -> Result<(), CommandError> {
        // The keyspace may only become known through a write that the session has seen.
        // The replica never knows a protected one.
        if session.is_covered(self.replica.store.vector()) && !self.env.is_signed(keyspace) {
            self.replica.may_read(keyspace, self.swim.is_synced())?;
        }
        if session.is_expired(wall_ms) {
            return Err(CommandError::SessionExpired);
        }
        if self.replica.readers.waiting.len() >= READERS_WAITING_MAX {
            return Err(CommandError::Busy);
        }
        Ok(())
    }

    /// Answers reads that need not wait any longer, and requests what the others are missing.
    pub(crate) fn run_readers(&mut self) {
        let now = self.env.now.mono;
        if self.replica.readers.waiting.is_empty() {
            self.replica.readers.ask_at = Time::NEVER;
            return;
        }
        let state = self.replica.fingerprint();
        let late = self.replica.readers.waiting.iter().any(|w| w.until <= now);
        if late || self.replica.readers.compared != state {
            self.replica.readers.compared = state;
            self.answer_readers();
        }
        if self.replica.readers.ask_at <= now && !self.replica.readers.waiting.is_empty() {
            self.replica.readers.ask_at = now + ASK_EVERY;
            self.ask_for_readers();
        }
    }

    fn answer_readers(&mut self) {
        let now = self.env.now.mono;
        let vector = self.replica.store.vector();
        self.replica.readers.waiting.retain(|w| {
            if w.session.is_covered(vector) {
                self.env.stats.session_waited += 1;
                self.env.reply(w.command, Ok(Reply::Done));
                return false;
            }
            if w.until <= now {
                self.env.stats.session_stale += 1;
                let missing = w.session.missing(vector);
                self.env.reply(w.command, Err(CommandError::Stale { missing }));
            }
            w.until > now
        });
    }

    /// Asks the authors of the missing writes and, if some of them are gone, a random peer.
    fn ask_for_readers(&mut self) {
        let vector = self.replica.store.vector();
        let missed = self.replica.readers.waiting.iter().flat_map(|w| w.session.missing(vector));
        let writers: BTreeSet<NodeId> = missed.map(|dot| dot.origin).collect();
        let live = self.swim.table().live();
        let mut peers: Vec<_> = writers
            .iter()
            .filter_map(|&id| self.swim.member_of(id))
            .filter(|&slot| slot != ME && self.swim.table().is_live(slot))
            .take(ASKED_AT_ONCE)
            .collect();
        if peers.len() < writers.len().min(ASKED_AT_ONCE) && !live.is_empty() {
            peers.push(self.gossip.choose(live));
        }
        for slot in peers {
            let peer = Peer { id: self.swim.table().id(slot), addr: self.swim.table().addr(slot) };
            if self.may_start_sync(Reason::Awaited(peer.id)) {
                self.env.stats.session_asked += 1;
                self.start_download(peer, SyncPurpose::Reader);
            }
        }
    }

    /// Fails all waiting reads after this node has left.
    pub(crate) fn cancel_readers(&mut self) {
        for waiting in self.replica.readers.waiting.drain(..) {
            self.env.reply(waiting.command, Err(CommandError::Left));
        }
    }
}
