//! Answers heartbeats while the disk is busy. The usual answer comes only after all earlier flushes.
//!
//! The answer to a heartbeat promises that the follower has voted in no later term. It says nothing
//! about entries, so it needs only the vote to be durable.

use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::message::Reply;
use crate::machine::locked;
use crate::raft::Raft;
use crate::raft::format::Vote;
use crate::raft::storage::Log;

pub(super) struct Heartbeats {
    /// How long an answer waits for the disk.
    patience: Duration,
    /// When Raft last got a heartbeat although the disk was late.
    passed: Mutex<Option<Instant>>,
}

impl Heartbeats {
    pub(super) fn new(heartbeat: Duration) -> Heartbeats {
        Heartbeats { patience: heartbeat / 2, passed: Mutex::default() }
    }

    /// `usual` gives the heartbeat to Raft when it is first polled.
    pub(super) async fn answer(
        &self,
        raft: &Raft,
        log: &Log,
        vote: Vote,
        usual: impl Future<Output = Option<Reply>>,
    ) -> Option<Reply> {
        let mut usual = pin!(usual);
        let patience = self.patience.saturating_sub(log.stalled_for());
        let passes = !patience.is_zero() || self.is_due();
        if passes && let Ok(reply) = timeout(patience, &mut usual).await {
            return reply;
        }
        if !follows_durably(raft, vote).await? {
            return usual.await;
        }
        // A refusal waits for no disk, so Raft has given it by now.
        let reply = passes.then(|| usual.now_or_never()).flatten();
        reply.unwrap_or_else(|| Some(Reply::Flushing { stalled_for: log.stalled_for() }))
    }

    /// Raft may keep each heartbeat in memory until a flush, and reads can cause thousands in a
    /// second. A few are enough to keep it from campaigning.
    fn is_due(&self) -> bool {
        let mut passed = locked(&self.passed);
        let is_due = passed.is_none_or(|at| at.elapsed() >= self.patience);
        if is_due {
            *passed = Some(Instant::now());
        }
        is_due
    }
}

/// Asks Raft itself for its present vote, because its metrics have only the one that is flushed.
async fn follows_durably(raft: &Raft, vote: Vote) -> Option<bool> {
    let (done, present) = oneshot::channel();
    raft.external_request(move |state| _ = done.send(*state.vote_ref())).await.ok()?;
    Some(present.await.ok()? == vote && raft.metrics().borrow_watched().vote == vote)
}
