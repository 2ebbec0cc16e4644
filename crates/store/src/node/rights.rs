//! What a node that may not replicate can ask: only what the requests of its clients need.

use super::Node;
use crate::io::{Overstep, Refusal, Rights, Trouble};
use crate::message::{Answer, Outcome, Question};
use crate::record::Encoded;
use crate::slot::Partition;

/// How far the clock of such a node may be ahead, in the unit of timestamps.
const AHEAD_MAX: u64 = 3_600_000 << 16;
/// How far it may stamp above a timestamp that is further ahead.
const STEP_MAX: u64 = 1 << 16;

impl Node {
    /// The outcome of a question that is not served for a node with these rights.
    pub(super) fn screen(
        &mut self,
        peer: &str,
        rights: Rights,
        question: &Question,
    ) -> Option<Outcome> {
        let overstep = match question {
            _ if rights.replicates => return None,
            Question::Delegated(_) | Question::Report | Question::Count | Question::Ping => {
                return None;
            }
            Question::Order(order) if order.is_barrier => Overstep::Upkeep,
            Question::Order(order) if order.login.is_some() || self.config.resolvers.is_none() => {
                return None;
            }
            Question::Order(_) => Overstep::NoLogin,
            Question::Read { .. }
            | Question::Confirm(_)
            | Question::Pieces { .. }
            | Question::Edit { .. }
            | Question::Scan { .. }
            | Question::Write { .. }
                if self.config.resolvers.is_some() =>
            {
                Overstep::NoLogin
            }
            Question::Read { .. }
            | Question::Confirm(_)
            | Question::Pieces { .. }
            | Question::Edit { .. }
            | Question::Scan { only: None, .. } => {
                return None;
            }
            Question::Write { key, record, .. } if self.is_timely(key, record) => return None,
            Question::Write { .. } => Overstep::Timestamp,
            // An honest node asks this after many lost writes. The next regular comparison finds
            // them.
            Question::Compare => return Some(Ok(Answer::Done)),
            Question::Scan { .. }
            | Question::Hand { .. }
            | Question::Shadow { .. }
            | Question::Total { .. }
            | Question::Partitions(_)
            | Question::Slots
            | Question::Digests(_)
            | Question::Vote { .. }
            | Question::Pending
            | Question::Walk { .. }
            | Question::Check { .. }
            | Question::Promise { .. }
            | Question::Settle { .. }
            | Question::Remove { .. } => Overstep::Upkeep,
        };
        self.reject(peer, overstep);
        Some(Err(Refusal::Invalid))
    }

    pub(super) fn reject(&mut self, peer: &str, overstep: Overstep) {
        self.report(Trouble::Rejected { peer: peer.to_owned(), overstep });
    }

    /// The time of a tombstone becomes the fence of its partition, so it must not be arbitrary.
    fn is_timely(&mut self, key: &[u8], record: &Encoded) -> bool {
        let (time, wall) = (record.newest().time, self.now.wall_ms << 16);
        time <= wall.saturating_add(AHEAD_MAX) || {
            let own = self.with_shelf(|shelf| shelf.get(key)).ok().flatten();
            let own = own.map_or(0, |own| own.newest().time);
            time <= own.max(self.fence(Partition::of(key)).promised.time).saturating_add(STEP_MAX)
        }
    }
}
