//! Decides whether this node may hold things under `keep-majority`.
//!
//! A *confirmation* is a time before which the node has missed no edition of the roll. A member on
//! the roll holds for one *term* from its last confirmation. So whichever links work, it has let go
//! one term after its removal, and it names no member as free one term after that member's return.

use std::time::Duration;

use crate::base::time::Time;

/// The times that follow from the size of the cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct TenureTimes {
    pub term: Duration,
    /// A member with another edition may have a larger roll, and so a longer term.
    longest_term: Duration,
    /// Such a term, and the time that a program has to let go.
    wait: Duration,
}

/// A wait for the terms of other members to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TermWait {
    /// Without a confirmation of this time, an unknown edition may have renewed those terms.
    terms_end: Time,
    pub ends: Time,
}

#[derive(Debug)]
pub(super) struct Tenure {
    stage: TenureStage,
    /// The last confirmation that this node has had while it was on the roll.
    confirmed: Option<Time>,
    expires: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TenureStage {
    /// Before this time, nobody can have known of this member for long enough to name it as free.
    Newcomer {
        until: Time,
    },
    /// Others may name it as free.
    Outside,
    /// It is on the roll, but some may not know that yet.
    Returning(TermWait),
    Holding,
}

/// A smaller cluster waits as long as one of this size, because its calls are no quicker.
pub(super) const MEMBERS_ASSUMED: usize = 5;

impl TenureTimes {
    /// `known` also has the departed members, which an earlier edition may still count. Twice the
    /// number allows for members of which this node has not heard.
    pub(super) fn new(period: Duration, counted: usize, known: usize) -> TenureTimes {
        let longest_term = term(period, counted.max(known) * 2);
        let wait = stable_time(period, counted.max(MEMBERS_ASSUMED)).max(longest_term);
        TenureTimes { term: term(period, counted), longest_term, wait }
    }

    pub(super) fn wait_from(&self, start: Time) -> TermWait {
        TermWait { terms_end: start + self.longest_term, ends: start + self.wait }
    }
}

impl TermWait {
    pub(super) fn is_over(&self, confirmed: Option<Time>, now: Time) -> bool {
        now >= self.ends && confirmed >= Some(self.terms_end)
    }
}

impl Tenure {
    /// The node has one term to get its first confirmation.
    pub(super) fn new(stage: TenureStage, times: &TenureTimes, now: Time) -> Tenure {
        Tenure { stage, confirmed: None, expires: now + times.term }
    }

    pub(super) fn stage(&self) -> TenureStage {
        self.stage
    }

    pub(super) fn confirmed(&self) -> Option<Time> {
        self.confirmed
    }

    pub(super) fn has_expired(&self, now: Time) -> bool {
        now >= self.expires
    }

    /// The times at which the stage can change without a message.
    pub(super) fn deadlines(&self) -> [Time; 2] {
        match self.stage {
            TenureStage::Returning(wait) => [self.expires, wait.ends],
            _ => [self.expires, Time::NEVER],
        }
    }

    /// The node has had to let go.
    pub(super) fn forfeit(&mut self) {
        self.stage = TenureStage::Outside;
    }

    /// An edition lacks this node. A holder goes on until its term ends, and loses nothing if it is
    /// added again by then.
    pub(super) fn on_removed(&mut self) {
        if matches!(self.stage, TenureStage::Returning(_)) {
            self.forfeit();
        }
    }

    /// Takes the latest confirmation of a node on the roll. After a return, those who have taken
    /// over get the `margin` in addition, as the time to a verdict gives it to a removed member.
    pub(super) fn renew(&mut self, at: Time, times: &TenureTimes, margin: Duration, now: Time) {
        assert!(at <= now, "nobody can confirm the future");
        if Some(at) > self.confirmed {
            self.confirmed = Some(at);
            self.expires = self.expires.max(at + times.term);
        }
        if at + times.term <= now || self.has_expired(now) {
            return;
        }

        self.stage = match self.stage {
            TenureStage::Newcomer { until } if now < until => TenureStage::Holding,
            TenureStage::Newcomer { .. } | TenureStage::Outside => {
                let wait = times.wait_from(now);
                TenureStage::Returning(TermWait { ends: wait.ends + margin, ..wait })
            }
            TenureStage::Returning(wait) if wait.is_over(self.confirmed, now) => {
                TenureStage::Holding
            }
            unchanged => unchanged,
        };
    }
}

/// How long a side waits before it takes over: about ten probe periods for each factor of ten in
/// members. With periods of one second this matches Akka's split brain resolver: 7 s for 5 members,
/// 30 s for 1,000.
pub(super) fn stable_time(period: Duration, members: usize) -> Duration {
    period.mul_f64(9.9 * libm::log10(members.max(3) as f64))
}

/// How long a confirmation lasts.
pub(super) fn term(period: Duration, members: usize) -> Duration {
    stable_time(period, members.max(MEMBERS_ASSUMED)) / 2 + period * 2
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(1);

    pub(in super::super) fn at(second: u32) -> Time {
        Time::ZERO + PERIOD * second
    }

    /// A term of 5.5 s, and a wait of just under 7 s.
    pub(in super::super) fn times() -> TenureTimes {
        TenureTimes::new(PERIOD, 5, 5)
    }

    fn holds_after(tenure: &mut Tenure, confirmed: u32, now: u32) -> bool {
        tenure.renew(at(confirmed), &times(), Duration::ZERO, at(now));
        tenure.stage() == TenureStage::Holding
    }

    #[test]
    fn a_side_acts_no_later_than_akka() {
        let akka = [(5, 7), (10, 10), (20, 13), (50, 17), (100, 20), (1000, 30)];
        for (members, seconds) in akka {
            let ours = TenureTimes::new(PERIOD, members, members).wait;
            assert!(ours >= PERIOD * 6 && ours <= PERIOD * seconds);
        }
    }

    #[test]
    fn a_cluster_that_has_shrunk_waits_for_the_terms_of_its_former_size() {
        assert!(TenureTimes::new(PERIOD, 3, 1000).wait >= term(PERIOD, 1000));
    }

    #[test]
    fn a_term_begins_at_its_confirmation_however_late_that_arrives() {
        let mut tenure = Tenure::new(TenureStage::Holding, &times(), at(0));
        assert!(holds_after(&mut tenure, 1, 5));
        assert!(!tenure.has_expired(at(6)) && tenure.has_expired(at(7)));
    }

    #[test]
    fn only_a_newcomer_that_is_added_soon_holds_at_once() {
        for (added, holds) in [(4, true), (5, false)] {
            let mut tenure = Tenure::new(TenureStage::Newcomer { until: at(5) }, &times(), at(0));
            assert_eq!(holds_after(&mut tenure, added, added), holds);
        }
    }

    #[test]
    fn a_return_needs_a_confirmation_from_the_end_of_the_wait() {
        let mut tenure = Tenure::new(TenureStage::Outside, &times(), at(0));
        assert!(!holds_after(&mut tenure, 0, 0));
        assert!(!holds_after(&mut tenure, 5, 8));
        assert!(holds_after(&mut tenure, 7, 8));
    }

    #[test]
    fn a_second_removal_begins_the_wait_again() {
        let mut tenure = Tenure::new(TenureStage::Outside, &times(), at(0));
        assert!(!holds_after(&mut tenure, 0, 0));
        tenure.on_removed();
        assert!(!holds_after(&mut tenure, 4, 4));
        assert!(!holds_after(&mut tenure, 8, 8));
        assert!(holds_after(&mut tenure, 11, 11));
    }
}
