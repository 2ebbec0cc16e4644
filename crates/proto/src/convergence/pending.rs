//! Answers to other nodes that wait for a write.
//!
//! This node answers when it has applied the write and, if it has a disk, stored it. Answers of
//! different members are spread over time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::base::clocks::Run;
use crate::base::id::NodeId;
use crate::base::time::Time;

/// Average interval between the answers that one asking node receives: at most fifty thousand per
/// second.
const ANSWER_INTERVAL: Duration = Duration::from_micros(20);

const PRUNE_EVERY: Duration = Duration::from_secs(1);

/// The address for an answer, and how long it is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingAnswer {
    pub addr: SocketAddr,
    pub until: Time,
    /// The disk transaction that makes the write durable, once it has been applied.
    pub persist: Option<u64>,
}

/// Pending answers by asking node and write.
#[derive(Debug)]
pub struct PendingAnswers {
    pending: BTreeMap<(NodeId, Run), PendingAnswer>,
    /// When to check next which of them can be sent.
    pub look_at: Time,
    /// Earliest time of the next search for expired ones, so that a flood of requests does not
    /// cost a search each.
    prune_at: Time,
}

impl Default for PendingAnswers {
    fn default() -> PendingAnswers {
        PendingAnswers { pending: BTreeMap::new(), look_at: Time::NEVER, prune_at: Time::ZERO }
    }
}

impl PendingAnswers {
    /// Remembers a request if there are fewer than `most`. Otherwise returns false, and the other
    /// node will ask again.
    pub fn add(
        &mut self,
        asker: NodeId,
        run: Run,
        answer: PendingAnswer,
        most: usize,
        now: Time,
    ) -> bool {
        if self.pending.len() >= most && self.prune_at <= now {
            self.prune_at = now + PRUNE_EVERY;
            self.pending.retain(|_, answer| answer.until > now);
        }
        if self.pending.len() >= most && !self.pending.contains_key(&(asker, run)) {
            return false;
        }
        self.pending.insert((asker, run), answer);
        true
    }

    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub fn len(&self) -> usize {
        self.pending.len()
    }

    /// Removes and returns every answer for which `is_ready` is true, ordered by asking node. Also
    /// removes expired ones.
    pub fn take(
        &mut self,
        now: Time,
        mut is_ready: impl FnMut(Run, &mut PendingAnswer) -> bool,
    ) -> Vec<(NodeId, SocketAddr, Run)> {
        self.look_at = Time::NEVER;
        let mut taken = Vec::new();
        self.pending.retain(|&(asker, run), answer| {
            if answer.until <= now {
                return false;
            }
            let ready = is_ready(run, answer);
            if ready {
                taken.push((asker, answer.addr, run));
            }
            !ready
        });
        taken
    }
}

/// The delay of an answer, so that the answers of all `members` do not arrive at once. `share` (0
/// to 1) is this member's position among them.
pub fn spread_delay(members: usize, share: f64) -> Duration {
    (ANSWER_INTERVAL * members.min(u32::MAX as usize) as u32).mul_f64(share)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::PENDING_ANSWERS_MAX;

    fn answer(until: u64) -> PendingAnswer {
        let addr = SocketAddr::from(([10, 0, 0, 1], 1));
        PendingAnswer { addr, until: Time::from_secs(until), persist: None }
    }

    #[test]
    fn answers_are_sent_once_expire_and_are_bounded() {
        let mut pending = PendingAnswers::default();
        let (asker, at) = (NodeId::from_u128(1), Time::from_secs);
        let run = |seq| Run { origin: asker, from: seq, to: seq };
        for seq in 1..=PENDING_ANSWERS_MAX as u64 {
            assert!(pending.add(
                asker,
                run(seq),
                answer(if seq % 2 == 0 { 5 } else { 9 }),
                PENDING_ANSWERS_MAX,
                at(1)
            ));
        }
        assert!(!pending.add(asker, run(9_999_999), answer(9), PENDING_ANSWERS_MAX, at(1)), "full");
        assert!(pending.add(asker, run(1), answer(9), PENDING_ANSWERS_MAX, at(1)), "asked again");
        assert!(
            pending.add(asker, run(9_999_999), answer(9), PENDING_ANSWERS_MAX, at(6)),
            "the old ones have expired"
        );
        let taken = pending.take(at(6), |run, _| run.to < 6);
        assert_eq!(taken.iter().map(|p| p.2.to).collect::<Vec<_>>(), [1, 3, 5]);
        assert!(pending.take(at(6), |run, _| run.to < 6).is_empty());
        pending.take(at(10), |_, _| true);
        assert!(pending.is_empty());
    }
}
