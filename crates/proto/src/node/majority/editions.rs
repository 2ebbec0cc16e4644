//! Catches up with later editions of the roll, and chooses between rolls of different origins.

use super::MajorityCx;
use super::attendance::support_of;
use super::confirming::Confirming;
use super::ownership::Succession;
use crate::flow::SYNC_TIMEOUT;
use crate::membership::roll::{Edition, Roll, RollOrigin};
use crate::membership::table::Slot;
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::wire::frame::{kind, put_frame};

impl MajorityCx<'_> {
    /// Writes the whole roll, if there is one.
    pub(crate) fn put_roll(&self, out: &mut Vec<u8>) {
        let roll = self.majority.keeper.roll();
        if roll.exists() {
            put_frame(out, kind::ROLL, |out| roll.put(out));
        }
    }

    /// Goes on to the roll of this member, or fetches it, unless it is known to be an earlier one.
    pub(super) fn catch_up_with(
        &mut self,
        edition: Edition,
        origin: Option<RollOrigin>,
        member: Slot,
    ) {
        let keeper = &mut self.majority.keeper;
        let ours = keeper.roll();
        if edition == ours.edition() || edition.number == 0 {
            // Release 0.5 has stored the roll without its origin.
            if edition.number > 0 && origin > ours.origin() {
                keeper.register.roll = ours.clone().with_origin(origin);
                keeper.store(self.env);
            }
            return;
        }
        if let Some(roll) = keeper.register.successor(edition) {
            return self.adopt_roll(roll, Succession::Next);
        }

        let is_later = edition > ours.edition();
        let (may_replace, may_follow) = match origin.zip(ours.origin()) {
            Some((theirs, ours)) if theirs == ours => (is_later, is_later),
            Some(_) => (true, false),
            None => (is_later || !keeper.attendance.has_majority(), is_later),
        };
        let declined = keeper.declined.filter(|&(declined, _)| declined == edition);
        if may_follow && declined.is_none() {
            self.drop_call_for_later_roll();
        }
        if may_replace && declined.is_none_or(|(_, fetch_at)| fetch_at <= self.env.now.mono) {
            self.fetch_roll(member);
        }
    }

    pub(super) fn on_roll(&mut self, theirs: Roll) {
        let ours = self.majority.keeper.roll();
        match succession(ours, &theirs, |roll| support_of(roll, self.swim.table())) {
            Some(Succession::OtherOrigin) => {
                self.majority.confirming = Confirming::default();
                self.adopt_roll(theirs, Succession::OtherOrigin);
            }
            Some(succession) => {
                let origin = theirs.origin().or(ours.origin());
                self.adopt_roll(theirs.with_origin(origin), succession);
            }
            None => {
                let fetch_at = self.env.now.mono + self.env.config.probe_period;
                self.majority.keeper.declined = Some((theirs.edition(), fetch_at));
            }
        }
    }

    pub(super) fn adopt_roll(&mut self, roll: Roll, succession: Succession) {
        let is_later = roll.edition() > self.majority.keeper.roll().edition();
        assert!(is_later || succession == Succession::OtherOrigin, "a roll never goes back");

        self.majority.keeper.adopt(roll, self.env);
        self.majority.calling.on_new_edition();
        self.review_roll();
        self.on_new_roll(succession);
    }

    fn fetch_roll(&mut self, member: Slot) {
        if self.env.asked.values().any(|asked| matches!(asked.ask, RequestKind::Roll)) {
            return;
        }

        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::ROLL_REQUEST, |_| {});
        let peer = Some(self.swim.table().id(member));
        let addr = self.swim.table().addr(member);
        self.gossip().ask(
            start,
            PendingRequest { ask: RequestKind::Roll, peer, addr },
            SYNC_TIMEOUT,
        );
    }
}

/// How their roll would replace ours, if it should. `support` gives the live members of a roll,
/// if they are a majority of it.
fn succession(
    ours: &Roll,
    theirs: &Roll,
    support: impl Fn(&Roll) -> Option<usize>,
) -> Option<Succession> {
    let is_next = theirs.edition().number == ours.edition().number + 1;
    let step = if is_next { Succession::Next } else { Succession::Later };
    let by_edition = (theirs.edition() > ours.edition()).then_some(step);
    if !ours.exists() || !theirs.exists() {
        return by_edition;
    }

    match theirs.origin().zip(ours.origin()) {
        Some((their_origin, our_origin)) if their_origin == our_origin => by_edition,
        Some((their_origin, our_origin)) => {
            let their_claim = (Some(support(theirs)?), their_origin);
            (their_claim > (support(ours), our_origin)).then_some(Succession::OtherOrigin)
        }
        // A roll that release 0.5 has begun has no origin, so only its members can show that.
        None if theirs.members().iter().any(|&member| ours.contains(member)) => by_edition,
        None => {
            let claim = |roll: &Roll| (support(roll).is_some(), roll.edition());
            (claim(theirs) > claim(ours)).then_some(Succession::OtherOrigin)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::roll::Change;

    /// The members below 10 are alive.
    fn replaces(ours: &Roll, theirs: &Roll) -> Option<Succession> {
        succession(ours, theirs, |roll| {
            let live = roll.members().iter().filter(|&&member| member < 10).count();
            (live * 2 > roll.members().len()).then_some(live)
        })
    }

    fn with(roll: &Roll, member: u64) -> Roll {
        roll.changed(&Change { removed: Vec::new(), added: vec![member] })
    }

    #[test]
    fn a_later_edition_of_the_same_origin_wins_even_if_its_members_are_lost() {
        let first = Roll::first([1]);
        let third = with(&with(&first, 11), 12);
        assert_eq!(replaces(&first, &with(&first, 11)), Some(Succession::Next));
        assert_eq!(replaces(&first, &third), Some(Succession::Later));
        assert_eq!(replaces(&third, &first), None);
        assert_eq!(replaces(&first, &third.with_origin(None)), Some(Succession::Later));
    }

    #[test]
    fn the_roll_of_a_former_cluster_gives_way_with_or_without_its_origin() {
        let rebuilt = Roll::first([1, 2, 3]);
        let former = with(&Roll::first([9, 11]), 12);
        for former in [former.clone(), former.with_origin(None)] {
            assert_eq!(replaces(&rebuilt, &former), None);
            assert_eq!(replaces(&former, &rebuilt), Some(Succession::OtherOrigin));
        }
    }

    #[test]
    fn of_two_healthy_clusters_the_smaller_one_gives_way() {
        let large = Roll::first([1, 2, 3]);
        let small = with(&Roll::first([8]), 9);
        assert_eq!(replaces(&large, &small), None);
        assert_eq!(replaces(&small, &large), Some(Succession::OtherOrigin));

        let equal = Roll::first([4, 5, 6]);
        assert_ne!(replaces(&large, &equal), replaces(&equal, &large));
    }
}
