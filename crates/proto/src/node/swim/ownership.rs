//! Decides whether this node's side of a partition may own resources that need a single owner.
//!
//! Under `keep-majority`, anything that could be the start of a cut raises a *doubt*. Only a roll call
//! that a majority has answered ends it. A node gives up when a doubt has lasted for half of the
//! time that another side waits before it takes over, so it needs no verdict.

use std::time::Duration;

use crate::base::time::Time;
use crate::config::SplitPolicy;
use crate::flow;
use crate::io::{Event, MemberChange, Ownership};
use crate::membership::split::{Voter, may_continue};
use crate::membership::table::{ME, Slot};
use crate::node::swim::{Swim, SwimCx};

/// The tag, and its value, by which a member shows that it holds the lease of
/// [`SplitPolicy::Lease`].
const LEASE_TAG: (&str, &str) = ("split-lease", "held");

/// A smaller cluster waits as long as one of this size, because its calls are no quicker.
const MEMBERS_ASSUMED: usize = 5;
/// A doubt begins if no probe has succeeded for this many periods.
const UNANSWERED_PERIODS: u32 = 2;

#[derive(Debug)]
pub(super) struct Owner {
    owning: Ownership,
    next: Time,
    doubt: Option<Doubt>,
    /// A majority was seen since this node started or last gave up.
    has_seen_majority: bool,
    /// When the last count began that a majority has answered.
    majority_seen_at: Time,
    /// When a regular probe last succeeded.
    answered_at: Time,
    /// Its list may not show who still owns: it has given up, has restarted, or has forgotten a
    /// lost member.
    must_wait: bool,
    /// It has lacked a majority, and its wait for the stable time has not begun yet.
    was_outnumbered: bool,
    /// Until then, a lost member may still own.
    take_over_at: Time,
    /// Until then, the result of a call may be one that has waited for a paused process.
    distrusts_until: Time,
    /// The last time that any member came, changed or went.
    changed: Time,
    /// When the first of the members that are lost now was lost, and the earliest wall-clock time
    /// at which the partition can have begun. Without a roll, members that joined later do not vote.
    began: Option<(Time, u64)>,
}

#[derive(Clone, Copy, Debug)]
struct Doubt {
    /// No majority was seen after this time.
    since: Time,
    /// When the last reason for it appeared.
    renewed: Time,
}

/// What a node may do, and when to decide again.
type Decision = (Ownership, Time);

impl Owner {
    pub(super) fn new() -> Owner {
        Owner {
            owning: Ownership::Yes,
            next: Time::ZERO,
            doubt: None,
            has_seen_majority: false,
            majority_seen_at: Time::ZERO,
            answered_at: Time::ZERO,
            must_wait: false,
            was_outnumbered: false,
            take_over_at: Time::ZERO,
            distrusts_until: Time::ZERO,
            changed: Time::ZERO,
            began: None,
        }
    }

    pub(super) fn owning(&self) -> Ownership {
        self.owning
    }

    /// A node that starts with a roll on its disk owns nothing until a majority has answered.
    /// Others may have taken over from it, and one that is cut off does not hear of its return.
    pub(super) fn on_return(&mut self, counts_alone: bool) {
        self.owning = Ownership::Undecided;
        self.must_wait = !counts_alone;
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.next
    }

    pub(super) fn decide_soon(&mut self, now: Time) {
        self.next = self.next.min(now);
    }

    pub(super) fn on_probe_answered(&mut self, now: Time) {
        self.answered_at = now;
    }

    pub(super) fn doubt_since(&self) -> Option<Time> {
        self.doubt.map(|doubt| doubt.since)
    }
}

/// How long membership must be stable before a side takes over: about ten probe periods for each
/// factor of ten in members. With periods of one second this matches Akka's split brain resolver: 7
/// s for 5 members, 30 s for 1,000.
fn stable_time(period: Duration, members: usize) -> Duration {
    period.mul_f64(9.9 * libm::log10(members.max(3) as f64))
}

impl Swim {
    fn voter(&self, slot: Slot) -> Option<Voter> {
        let facts = self.table.facts(slot);
        let late = self.owner.began.is_some_and(|(_, began)| facts.accepted.wall_ms() > began);
        let holds_lease = facts.tags.get(LEASE_TAG.0).is_some_and(|v| **v == *LEASE_TAG.1);
        (!late).then_some(Voter { accepted: facts.accepted, id: facts.id, holds_lease })
    }
}

impl SwimCx<'_> {
    pub(super) fn note_for_ownership(&mut self, change: MemberChange) {
        let now = self.env.now.mono;
        match change {
            MemberChange::Refute => return,
            MemberChange::Suspect => return self.doubt_majority(),
            // A change of facts only matters to the lease policy.
            MemberChange::Update if self.env.config.split_policy != SplitPolicy::Lease => return,
            MemberChange::Failed => self.on_loss(),
            // The newcomer owns nothing until it hears the result of a count.
            MemberChange::Join => self.doubt_majority(),
            // A short retention must not end the wait for a lost member.
            MemberChange::Reap if self.swim.owner.take_over_at > now => {
                self.swim.owner.must_wait |= self.swim.owner.owning != Ownership::Yes;
            }
            MemberChange::Leave | MemberChange::Update | MemberChange::Reap => {}
        }
        self.swim.owner.changed = now;
        self.swim.owner.decide_soon(now);
    }

    /// A member has failed, or this node has only now heard of that.
    pub(super) fn on_loss(&mut self) {
        self.postpone_take_over();
        self.doubt_majority();
        self.swim.owner.decide_soon(self.env.now.mono);
    }

    /// A member that this process has never met is listed as failed. The wait for it began with
    /// the first majority, so a second wait would only interrupt the owner.
    pub(super) fn on_old_loss(&mut self) {
        self.swim.owner.decide_soon(self.env.now.mono);
    }

    /// The others have gone on without this process if its pause was long enough.
    pub(super) fn doubt_after_pause(&mut self, lasted: Duration) {
        let now = self.env.now.mono;
        self.doubt_majority();
        self.swim.owner.distrusts_until = now + self.env.config.probe_timeout;

        let is_long = lasted >= self.patience();
        if let Some(doubt) = self.swim.owner.doubt.as_mut().filter(|_| is_long) {
            doubt.since = doubt.since.min(now - lasted);
        }
    }

    /// A majority has answered a count that began at this time.
    pub(super) fn on_majority_seen(&mut self, at: Time) {
        let Some(doubt) = self.swim.owner.doubt else { return };
        if at + self.patience() <= self.env.now.mono {
            return;
        }

        // The side that has had the majority until now may only just be finding out.
        if !self.swim.owner.has_seen_majority && self.swim.owner.owning != Ownership::Yes {
            self.wait_for_earlier_majority();
        }

        // An open suspicion raises no second doubt, although its cut may have grown since.
        let is_settled = at >= doubt.renewed && self.swim.suspicions.is_empty();
        let owner = &mut self.swim.owner;
        owner.has_seen_majority = true;
        owner.was_outnumbered = false;
        owner.majority_seen_at = owner.majority_seen_at.max(at);
        owner.doubt = (!is_settled).then(|| Doubt { since: doubt.since.max(at), ..doubt });
        owner.decide_soon(self.env.now.mono);
    }

    /// The same on the word of the member that has counted.
    pub(super) fn on_majority_reported(&mut self, at: Time) {
        if self.env.now.mono >= self.swim.owner.distrusts_until {
            self.on_majority_seen(at);
        }
    }

    /// How long a doubt may last.
    pub(super) fn patience(&self) -> Duration {
        let members = self.swim.keeper.roll().members().len().max(MEMBERS_ASSUMED);
        stable_time(self.env.config.probe_period, members) / 2
    }

    pub(super) fn run_ownership(&mut self) {
        let now = self.env.now.mono;
        if self.swim.owner.next > now {
            return;
        }

        let (owning, next) = self.decide_ownership();
        self.swim.owner.next = if next <= now { Time::NEVER } else { next };
        if owning != self.swim.owner.owning {
            self.swim.owner.owning = owning;
            self.env.out.event(Event::Ownership(owning));

            // The program has to know whom it takes over from, and the operator who is missing.
            if owning != Ownership::Undecided && self.swim.synced && self.decides_by_roll() {
                self.list_unmet();
            }
        }
    }

    fn doubt_majority(&mut self) {
        if !self.decides_by_roll() {
            return;
        }

        let now = self.env.now.mono;
        let since = self.swim.owner.doubt_since().unwrap_or(now);
        let is_new = self.swim.owner.doubt.replace(Doubt { since, renewed: now }).is_none();
        if is_new {
            self.swim.owner.decide_soon(now);
            self.plan_calls();
        }
    }

    fn note_outnumbered(&mut self) {
        if self.env.config.split_policy == SplitPolicy::KeepMajority {
            self.swim.owner.must_wait = true;
            self.swim.owner.was_outnumbered = true;
        }
    }

    /// The other side needs time to notice a cut. It usually has that while this side reaches its
    /// verdicts, but a node that was away may have reached them long ago.
    fn wait_for_earlier_majority(&mut self) {
        let notice = if self.swim.owner.must_wait { self.timeouts().min } else { Duration::ZERO };
        self.begin_stable_time(self.env.now.mono + notice);
    }

    fn postpone_take_over(&mut self) {
        self.begin_stable_time(self.env.now.mono);
    }

    fn begin_stable_time(&mut self, start: Time) {
        let at = start + self.patience() * 2;
        self.swim.owner.take_over_at = self.swim.owner.take_over_at.max(at);
    }

    fn end_wait(&mut self) {
        self.swim.owner.must_wait = false;
        self.swim.owner.was_outnumbered = false;
    }

    fn decides_by_roll(&self) -> bool {
        self.env.config.split_policy == SplitPolicy::KeepMajority && self.swim.has_roll()
    }

    fn decide_ownership(&mut self) -> Decision {
        if !self.decides_by_roll() {
            self.swim.owner.doubt = None;
            self.swim.owner.has_seen_majority = false;
        }
        if self.env.config.split_policy == SplitPolicy::None {
            return (Ownership::Yes, Time::NEVER);
        }

        let next_period = self.env.now.mono + self.env.config.probe_period;
        if self.env.has_expired() || self.env.refusal().is_some() {
            // The others go on without this node, whatever its side would be.
            return (Ownership::No, next_period);
        }
        if !self.swim.synced || self.swim.joining.is_searching && !self.decides_by_roll() {
            // A node that has not found its cluster does not know which members it is missing.
            return (Ownership::Undecided, next_period);
        }
        if !self.decides_by_roll() {
            return self.decide_by_verdicts();
        }

        let check_at = self.check_probes();
        let (owning, next) = self.decide_by_roll();
        (owning, next.min(check_at))
    }

    /// A node in bad local health probes so slowly that its first suspicion would come too late. So
    /// the lack of answers raises a doubt too. Returns when to check again.
    fn check_probes(&mut self) -> Time {
        let Owner { answered_at, majority_seen_at, doubt, .. } = self.swim.owner;
        if doubt.is_some() || self.swim.table.live().is_empty() {
            return Time::NEVER;
        }

        let due =
            answered_at.max(majority_seen_at) + self.env.config.probe_period * UNANSWERED_PERIODS;
        if due > self.env.now.mono {
            return due;
        }
        self.doubt_majority();
        Time::NEVER
    }

    fn decide_by_roll(&mut self) -> Decision {
        // Members that have left raise no suspicion, but may return as a majority elsewhere.
        let is_sure = self.swim.owner.has_seen_majority && self.swim.lists_majority();
        if !is_sure && self.swim.owner.doubt.is_none() {
            self.doubt_majority();
        }

        let now = self.env.now.mono;
        let patience = self.patience();
        let owner = &mut self.swim.owner;
        let give_up_at = owner.doubt_since().map_or(Time::NEVER, |since| since + patience);
        if give_up_at <= now {
            owner.has_seen_majority = false;
            self.note_outnumbered();
            return (Ownership::No, Time::NEVER);
        }
        if !owner.has_seen_majority && owner.owning != Ownership::Yes {
            return (owner.owning, give_up_at);
        }

        let owner = &self.swim.owner;
        let is_whole = self.swim.absent().next().is_none() && !owner.must_wait;
        let has_taken_over = owner.owning == Ownership::Yes && owner.take_over_at <= now;
        if is_whole || has_taken_over {
            (Ownership::Yes, give_up_at)
        } else {
            self.await_take_over()
        }
    }

    /// If the cut has moved, a lost member may have found a majority before it had to give up. So
    /// this side counts once more near the end of its wait.
    fn await_take_over(&mut self) -> Decision {
        let now = self.env.now.mono;
        let take_over_at = self.swim.owner.take_over_at;
        let count_at = take_over_at - self.patience() / 2;
        let has_counted = self.swim.owner.majority_seen_at >= count_at;
        if !has_counted && count_at <= now && self.swim.owner.doubt.is_none() {
            self.doubt_majority();
        }

        let doubt_since = self.swim.owner.doubt_since();
        let give_up_at = doubt_since.map_or(Time::NEVER, |since| since + self.patience());
        if has_counted && take_over_at <= now {
            self.end_wait();
            return (Ownership::Yes, give_up_at);
        }
        let steps = [count_at, take_over_at].into_iter().filter(|&at| at > now);
        (Ownership::Undecided, steps.fold(give_up_at, Time::min))
    }

    /// A side takes over only after nothing has changed for the stable time. A side that must give
    /// up does so after half of that time, counted from its first verdict.
    fn decide_by_verdicts(&mut self) -> Decision {
        let now = self.env.now;
        let lost = self.swim.table.lost().len();
        let first = match (lost, self.swim.owner.began) {
            (0, _) => {
                self.swim.owner.began = None;
                now.mono
            }
            (_, Some((first, _))) => first,
            (_, None) => {
                let found = flow::suspicion_min(&self.env.config, self.swim.table.size());
                let began_ms = now.wall_ms.saturating_sub(found.as_millis() as u64);
                self.swim.owner.began = Some((now.mono, began_ms));
                now.mono
            }
        };
        let stable = stable_time(self.env.config.probe_period, self.swim.table.size() + lost);
        let (give_up, take_over) = (first + stable / 2, self.swim.owner.changed + stable);
        if self.swim.absent().count() > lost && !self.swim.is_majority() {
            // After a restart, members that only the disk knows may be running on another side.
            self.note_outnumbered();
            (Ownership::Undecided, now.mono + self.env.config.probe_period)
        } else if lost == 0 {
            self.decide_without_losses()
        } else if now.mono < give_up {
            (Ownership::Undecided, give_up)
        } else if !self.side_keeps_ownership() {
            self.note_outnumbered();
            (Ownership::No, Time::NEVER)
        } else if now.mono < take_over {
            (Ownership::Undecided, take_over)
        } else {
            self.end_wait();
            (Ownership::Yes, Time::NEVER)
        }
    }

    /// Nobody is listed as failed. That does not end a wait, because the lost members may only
    /// have been removed or forgotten.
    fn decide_without_losses(&mut self) -> Decision {
        if std::mem::take(&mut self.swim.owner.was_outnumbered) {
            self.postpone_take_over();
        }

        let take_over_at = self.swim.owner.take_over_at;
        if self.swim.owner.must_wait && self.env.now.mono < take_over_at {
            return (Ownership::Undecided, take_over_at);
        }

        self.end_wait();
        (Ownership::Yes, Time::NEVER)
    }

    fn side_keeps_ownership(&self) -> bool {
        let voters = |slots: &mut dyn Iterator<Item = Slot>| -> Vec<Voter> {
            slots.filter_map(|slot| self.swim.voter(slot)).collect()
        };
        let here = voters(&mut self.swim.table.live().iter().copied().chain([ME]));
        let lost = voters(&mut self.swim.table.lost().iter().copied());
        may_continue(self.env.config.split_policy, self.env.config.split_quorum, &here, &lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_side_acts_no_later_than_akka() {
        let akka = [(5, 7), (10, 10), (20, 13), (50, 17), (100, 20), (1000, 30)];
        for (members, seconds) in akka {
            let ours = stable_time(Duration::from_secs(1), members);
            assert!(ours >= Duration::from_secs(6) && ours <= Duration::from_secs(seconds));
        }
    }
}
