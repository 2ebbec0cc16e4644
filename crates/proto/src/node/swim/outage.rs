//! What changes while many members are suspected at once, as when a rack or a switch fails.
//!
//! A node with a *clear view* has had no trouble of its own lately, so silence most likely means
//! death, and it hurries. Any other node may be overloaded or on the small side of a partition, where
//! the effort that suits one suspect would multiply.

use crate::detection::probe::Purpose;
use crate::detection::reach::Reach;
use crate::membership::table::Slot;
use crate::node::swim::{Swim, SwimCx};
use crate::peers;

/// With a clear view, one ping was enough for this many of the last eight successful probes. If a
/// lack of misses sufficed, all nodes would hurry when they start together and are short of CPU.
const HITS_MIN: u32 = 6;

impl Swim {
    pub(super) fn has_clear_view(&self) -> bool {
        self.health.score() == 0 && self.loss.recent_hits() >= HITS_MIN
    }

    /// Whether accusations get fewer copies, and wait for the next round.
    pub(super) fn saves_accusations(&self) -> bool {
        self.cut_signs().in_outage() && !self.has_clear_view()
    }
}

impl SwimCx<'_> {
    /// Probes as many unsuspected members as a suspect has witnesses, at most once in a period. Dead
    /// members were to probe each other, so regular probes would find them only one by one.
    pub(super) fn survey(&mut self) {
        let (now, period) = (self.env.now.mono, self.env.config.probe_period);
        let has_room = Reach::has_room_to_ask(self.swim.probes.len());
        if now < self.swim.next_survey || !self.swim.has_clear_view() || !has_room {
            return;
        }
        self.swim.next_survey = now + period;

        let (table, mut chosen) = (&self.swim.table, Vec::new());
        let is_suspect = |slot| table.is_suspect(slot);
        let wanted = self.env.config.witnesses;
        peers::uniform(table, wanted, self.gossip.peer_rng(), is_suspect, &mut chosen);

        // Invented members would otherwise aim all these probes at one host.
        chosen.sort_by_key(|&slot| table.addr(slot));
        chosen.dedup_by_key(|slot| table.addr(*slot));
        chosen.into_iter().for_each(|slot| self.probe(slot, Purpose::Survey, period));
    }

    /// Whom to probe in the turn of this member. Suspects have their witnesses, so in an outage the
    /// probe looks for a silent member that nobody has found yet.
    pub(super) fn unsuspected(&mut self, turn: Slot) -> Slot {
        let table = &self.swim.table;
        if !self.swim.cut_signs().in_outage() || !table.is_suspect(turn) {
            return turn;
        }
        let others: Vec<_> =
            table.live().iter().copied().filter(|&slot| !table.is_suspect(slot)).collect();
        if others.is_empty() { turn } else { self.gossip.choose(&others) }
    }
}
