//! Decides what a relay of the broadcast tree does with an accusation that it has applied.

use super::SwimCx;
use crate::base::hash::domain;
use crate::detection::message::Accusation;
use crate::detection::suspicion::Suspicion;
use crate::dissemination::forwarded::Forwarding;
use crate::dissemination::tree::MemberRange;
use crate::membership::record::Standing;
use crate::membership::table::Slot;

impl SwimCx<'_> {
    /// A node forwards only a suspicion that it shares, so it has checked each accuser.
    pub(crate) fn forward_accusation(
        &mut self,
        accusation: &Accusation,
        range: Option<MemberRange>,
    ) -> Forwarding {
        let Some(slot) = self.swim.table.find_short(accusation.subject) else {
            return Forwarding::Declined;
        };

        // If all relays declined what is over, the accuser would have to serve the whole cluster.
        let known = self.swim.table.precedence(slot);
        if (known.incarnation, known.standing) > (accusation.incarnation, Standing::Alive) {
            return Forwarding::Done;
        }

        match self.swim.judge.suspicion(slot) {
            Some(suspicion) if suspicion.case.incarnation == accusation.incarnation => {
                let progress = self.progress_of(slot, suspicion);
                self.gossip().forward_accusers(slot, progress, range)
            }
            _ => Forwarding::Declined,
        }
    }

    /// A number that changes with each accuser, until enough of them have found the port closed.
    fn progress_of(&self, slot: Slot, suspicion: &Suspicion) -> u64 {
        let accusers = &suspicion.case.accusers;
        let counts = match accusers.refusals() >= self.env.config.accusers_required {
            true => [u8::MAX; 2],
            false => [accusers.len() as u8, accusers.refusals() as u8],
        };

        let suspect = self.swim.table.id(slot);
        let incarnation = suspicion.case.incarnation.to_le_bytes();
        self.env.key.checksum(domain::FORWARDED, &[&suspect.0, &incarnation, &counts])
    }
}
