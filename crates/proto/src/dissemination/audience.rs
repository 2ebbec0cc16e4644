//! Tracks how far the members have delivered the events of this node, and for whom it waits.
//!
//! Every member keeps a window of each sender's latest events. While the sender leads the slowest
//! member by less than that, any sync can fill any gap.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::limits::{EVENT_LEAD_BYTES_MAX, EVENTS_WAITING_MAX};

#[derive(Debug, Default)]
pub struct Audience {
    /// The events that an awaited member may lack, each with its share of the lead in bytes.
    unconfirmed: VecDeque<(u64, usize)>,
    lead: usize,
    /// The last event that all awaited members have.
    floor: u64,
    awaited: BTreeMap<NodeId, Listener>,
    passed_over: BTreeMap<NodeId, Straggler>,
}

/// What this node knows about a live member.
#[derive(Clone, Copy, Debug)]
pub struct AudienceMember {
    pub id: NodeId,
    pub last_heard: Option<Time>,
    pub round_trip: Duration,
}

#[derive(Clone, Copy, Debug)]
pub struct AudienceTerms {
    /// After this long without progress, a member should fetch what it lacks.
    pub repair_after: Duration,
    /// How long a member may be silent, or lag behind half of the others.
    pub patience: Duration,
}

/// A member that should be asked how far it has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DueCheck {
    due: Time,
    pub member: NodeId,
    pub needs_repair: bool,
}

#[derive(Debug, Default)]
pub struct AudienceReview {
    /// The most overdue one is first.
    pub checks: Vec<DueCheck>,
    pub newly_passed_over: u64,
}

#[derive(Debug)]
struct Listener {
    confirmed: u64,
    checked: Time,
    /// `None` unless it is more than half of the lead behind.
    arrears: Option<Arrears>,
}

#[derive(Clone, Copy, Debug)]
struct Arrears {
    began: Time,
    answered: Time,
    advanced: Time,
    /// When it was last told to fetch what it lacks.
    urged: Time,
    /// An event that half of the members have had since `goal_set`.
    goal: u64,
    goal_set: Time,
}

#[derive(Debug)]
struct Straggler {
    /// It is awaited again once it is heard after this time.
    until: Time,
    pause: Duration,
    cause: Straggling,
    checked: Time,
    /// What the awaited members had when it was last asked.
    goal: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Straggling {
    Silent,
    /// Most members are silent, so the fault is probably at this node.
    SilentWithMost,
    Slow,
}

impl Audience {
    /// The share of the lead that an event takes. Small ones count as larger, so one sum limits
    /// both their bytes and their number.
    pub fn share(bytes: usize, events_per_origin: usize) -> usize {
        let events = events_per_origin.clamp(LEAD_EVENTS_MIN, EVENTS_WAITING_MAX);
        bytes.max(EVENT_LEAD_BYTES_MAX / events)
    }

    pub fn has_room(&self, share: usize) -> bool {
        self.lead + share <= EVENT_LEAD_BYTES_MAX
    }

    /// Until half of the lead is used, nobody is asked anything.
    pub fn needs_review(&self) -> bool {
        self.lead > EVENT_LEAD_BYTES_MAX / 2
    }

    pub fn on_sent(&mut self, seq: u64, share: usize) {
        assert!(self.has_room(share), "an event waits for room");
        self.unconfirmed.push_back((seq, share));
        self.lead += share;
    }

    pub fn on_checked(&mut self, member: NodeId, now: Time) {
        if let Some(listener) = self.awaited.get_mut(&member) {
            listener.checked = now;
        } else if let Some(straggler) = self.passed_over.get_mut(&member) {
            straggler.checked = now;
            straggler.goal = Some(self.floor);
        }
    }

    /// Gives the member time for its repair, and the others their turn.
    pub fn on_urged(&mut self, member: NodeId, now: Time) {
        if let Some(Listener { arrears: Some(arrears), .. }) = self.awaited.get_mut(&member) {
            arrears.urged = now;
        }
    }

    pub fn on_confirmed(&mut self, member: NodeId, head: u64, now: Time) {
        let head = head.min(self.last_sent());
        if let Some(straggler) = self.passed_over.get_mut(&member) {
            straggler.on_confirmed(head);
        }
        let Some(listener) = self.awaited.get_mut(&member) else { return };

        if let Some(arrears) = &mut listener.arrears {
            arrears.answered = now;
            if head > listener.confirmed {
                arrears.advanced = now;
            }
        }
        listener.confirmed = listener.confirmed.max(head);
    }

    /// Blames no member for a time in which this node has not run. If the waits began again
    /// instead, a node that pauses often would wait for a straggler for good.
    pub fn on_pause(&mut self, lasted: Duration, now: Time) {
        for arrears in self.awaited.values_mut().filter_map(|listener| listener.arrears.as_mut()) {
            let Arrears { began, answered, advanced, urged, goal_set, goal: _ } = arrears;
            for time in [began, answered, advanced, urged, goal_set] {
                *time = now.min(*time + lasted);
            }
        }
    }

    pub fn forget_idle(&mut self, now: Time) {
        self.passed_over.retain(|_, straggler| now.since(straggler.until) < PAUSE_MAX);
        if !self.needs_review() {
            self.awaited.clear();
        }
    }

    /// Frees the lead as far as the awaited members have confirmed it, and says whom to ask.
    pub fn review(
        &mut self,
        members: impl Iterator<Item = AudienceMember>,
        terms: AudienceTerms,
        now: Time,
    ) -> AudienceReview {
        let members = Vec::from_iter(members);
        let silent = members.iter().filter(|member| self.is_silent(member.id, terms, now));
        let are_most_silent = 2 * silent.count() > members.len();

        let halfway = self.halfway();
        let median = self.median();
        let mut before = std::mem::take(&mut self.awaited);
        let mut review = AudienceReview::default();

        for member in members {
            let straggler = self.passed_over.get(&member.id);
            if let Some(out) = straggler.filter(|out| member.last_heard <= Some(out.until)) {
                // In a large cluster, it could otherwise stay unheard for minutes.
                let due = out.next_check(terms);
                review.checks.push(DueCheck { due, member: member.id, needs_repair: false });
                continue;
            }

            let new = Listener { confirmed: self.floor, checked: Time::ZERO, arrears: None };
            let mut listener = before.remove(&member.id).unwrap_or(new);
            listener.follow(halfway, median, now);

            let patience = terms.patience + REPAIR_ROUND_TRIPS * member.round_trip;
            if let Some(cause) = listener.straggles(patience, now) {
                let cause = match cause {
                    Straggling::Silent if are_most_silent => Straggling::SilentWithMost,
                    _ => cause,
                };
                self.pass_over(member.id, cause, now);
                review.newly_passed_over += 1;
            } else {
                review.checks.extend(listener.next_check(member, terms, now));
                self.awaited.insert(member.id, listener);
            }
        }

        self.raise_floor();
        review.checks.retain(|check| check.due <= now);
        review.checks.sort_unstable();
        review
    }

    /// Half of the patience is enough, because members that fall silent together do not reach its
    /// end in the same review.
    fn is_silent(&self, member: NodeId, terms: AudienceTerms, now: Time) -> bool {
        let Some(listener) = self.awaited.get(&member) else {
            return self.passed_over.get(&member).is_some_and(|out| out.cause != Straggling::Slow);
        };
        listener.arrears.is_some_and(|arrears| now.since(arrears.answered) > terms.patience / 2)
    }

    fn raise_floor(&mut self) {
        let confirmed = self.awaited.values().map(|listener| listener.confirmed);
        self.floor = confirmed.min().unwrap_or(self.last_sent());

        while let Some((_, share)) = self.unconfirmed.pop_front_if(|(seq, _)| *seq <= self.floor) {
            self.lead -= share;
        }
    }

    fn pass_over(&mut self, member: NodeId, cause: Straggling, now: Time) {
        let pause = match (self.passed_over.get(&member), cause) {
            (None, Straggling::Silent) | (_, Straggling::SilentWithMost) => Duration::ZERO,
            (None, Straggling::Slow) => PAUSE_MIN,
            (Some(earlier), _) => (2 * earlier.pause).clamp(PAUSE_MIN, PAUSE_MAX),
        };
        let straggler = Straggler { until: now + pause, pause, cause, checked: now, goal: None };
        self.passed_over.insert(member, straggler);
    }

    fn last_sent(&self) -> u64 {
        self.unconfirmed.back().map_or(self.floor, |&(seq, _)| seq)
    }

    /// A member that lacks this event is more than half of the lead behind.
    fn halfway(&self) -> u64 {
        let mut behind = 0;
        for &(seq, share) in self.unconfirmed.iter().rev() {
            behind += share;
            if behind > EVENT_LEAD_BYTES_MAX / 2 {
                return seq;
            }
        }
        self.floor
    }

    /// The last event that at least half of the awaited members have.
    fn median(&self) -> u64 {
        let mut heads = Vec::from_iter(self.awaited.values().map(|listener| listener.confirmed));
        heads.sort_unstable();
        heads.get(heads.len() / 2).copied().unwrap_or(self.floor)
    }
}

impl Straggler {
    /// A slow member keeps its pause, because it catches up between any two bursts.
    fn on_confirmed(&mut self, head: u64) {
        if self.cause != Straggling::Slow && self.goal.is_some_and(|goal| head >= goal) {
            // This answer must count as hearing the member, although that time is rounded down.
            self.until = self.until.min(self.checked - HEARD_ROUNDING);
        }
    }

    fn next_check(&self, terms: AudienceTerms) -> Time {
        let due = self.checked + terms.patience / 2;
        if self.cause == Straggling::Slow { due.max(self.until) } else { due }
    }
}

impl Listener {
    fn follow(&mut self, halfway: u64, median: u64, now: Time) {
        if self.confirmed >= halfway {
            self.arrears = None;
            return;
        }

        let new = Arrears {
            began: now,
            answered: now,
            advanced: now,
            urged: now,
            goal: median,
            goal_set: now,
        };
        let arrears = self.arrears.get_or_insert(new);
        if self.confirmed >= arrears.goal {
            arrears.goal = median;
            arrears.goal_set = now;
        }
    }

    /// If most members are slow, none of them straggles, and the sender takes their pace.
    fn straggles(&self, patience: Duration, now: Time) -> Option<Straggling> {
        let arrears = self.arrears?;
        let lags = now.since(arrears.goal_set) > patience;
        let is_stuck = now.since(arrears.advanced) > STUCK_PATIENCES * patience;
        let silence = now.since(arrears.answered);

        if silence > patience || lags && silence > patience / 2 {
            return Some(Straggling::Silent);
        }
        (lags || is_stuck).then_some(Straggling::Slow)
    }

    fn next_check(
        &self,
        member: AudienceMember,
        terms: AudienceTerms,
        now: Time,
    ) -> Option<DueCheck> {
        let arrears = self.arrears?;
        let stalled = now.since(arrears.advanced.min(arrears.goal_set).max(arrears.urged));

        // On a narrow link, frequent checks would take the place of the events.
        let backoff = (now.since(arrears.began) / 4).min(terms.patience / 10);
        let interval = backoff.max(member.round_trip / 2).max(CHECK_INTERVAL_MIN);
        Some(DueCheck {
            due: self.checked + interval,
            member: member.id,
            needs_repair: stalled > terms.repair_after + 2 * member.round_trip,
        })
    }
}

/// A shorter window does not shorten the lead, which would leave only a few events per round trip.
const LEAD_EVENTS_MIN: usize = 64;
/// Checks and answers at this rate stay within a member's allowance of packets.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(20);
const HEARD_ROUNDING: Duration = Duration::from_millis(100);
/// A repair takes three connections, each with a handshake.
const REPAIR_ROUND_TRIPS: u32 = 12;
/// Members that answer but take nothing may refuse these events, as from a wrong clock.
const STUCK_PATIENCES: u32 = 5;
/// How long a straggler is not awaited. The time doubles whenever it straggles again.
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(16 * 60);
