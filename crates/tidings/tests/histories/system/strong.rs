//! Checks the strong keys of each round, and that tokens rise from round to round.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::rules::Excuse;
use crate::history::History;
use crate::model::{self, Answer, Call, Event, Violation};

/// What has happened to the log in one round. Each round has its own group of keys.
#[derive(Default)]
pub(super) struct Round {
    /// When a voter first came back with an earlier log.
    pub(super) voter_rolled_back: Option<i64>,
    /// How many logs of voters were destroyed.
    pub(super) logs_lost: usize,
    /// The machines that have left for good, and when they began to. That ends their sessions.
    pub(super) departures: Vec<(usize, i64)>,
    pub(super) wants_recovery: bool,
    pub(super) recoveries: Vec<Range<i64>>,
    /// An earlier round has recovered the log a short time ago.
    pub(super) withholds_locks: bool,
    pub(super) has_waited_for_locks: bool,
}

impl Round {
    pub(super) fn may_need_recovery(&self) -> bool {
        self.voter_rolled_back.is_some() || self.has_lost_quorum()
    }

    pub(super) fn ends_withholding_locks(&self) -> bool {
        !self.recoveries.is_empty() && !self.has_waited_for_locks
    }

    /// Two are a quorum of three voters, which is the least that a log has.
    fn has_lost_quorum(&self) -> bool {
        self.logs_lost >= 2
    }

    /// From when on the faults excuse the history. A lost quorum excuses nothing before its recovery.
    fn excuse(&self) -> Option<(i64, Excuse)> {
        let recovery = self.recoveries.first().filter(|_| self.has_lost_quorum());
        let rollback = self.voter_rolled_back.map(|at| (at, Excuse::VoterRolledBack));
        rollback.or(recovery.map(|it| (it.start, Excuse::VotersDestroyed)))
    }

    /// Adds what a recovery does on purpose: it ends all sessions, and withholds locks.
    fn events(&self, group: u32, history: &History) -> Vec<Event> {
        let is_withheld = |event: &Event| {
            self.withholds_locks
                && matches!((event.call, event.answer), (Call::Acquire(_), Answer::Refused))
        };
        let events = history.events.iter().filter(|it| it.group == group && !is_withheld(it));
        let mut events: Vec<Event> = events.cloned().collect();
        events.extend(self.ends_by_departure(&events));
        let Some(recovery) = self.recoveries.first() else { return events };
        let mut ends: Vec<Event> = Vec::new();
        for event in &events {
            if let Call::Acquire(session) = event.call
                && ends.iter().all(|end| end.call != Call::Destroy(session))
            {
                let (call, answer) = (Call::Destroy(session), Answer::Done);
                ends.push(Event {
                    began: recovery.start,
                    ended: recovery.end,
                    call,
                    answer,
                    ..*event
                });
            }
        }
        events.extend(ends);
        events
    }

    fn ends_by_departure(&self, events: &[Event]) -> Vec<Event> {
        let mut ends: Vec<Event> = Vec::new();
        for event in events {
            if let Call::Acquire(session) | Call::Renew(session) = event.call
                && let Some(&(_, began)) =
                    self.departures.iter().find(|it| it.0 == event.client as usize)
                && !session.expires
                && ends.iter().all(|end| end.call != Call::Destroy(session))
            {
                let (call, answer) = (Call::Destroy(session), Answer::Unknown);
                ends.push(Event { began, ended: began, call, answer, ..*event });
            }
        }
        ends
    }
}

pub(super) fn check(
    rounds: &[Round],
    history: &mut History,
    excuses: &mut BTreeSet<Excuse>,
) -> Result<(), Violation> {
    let mut highest: Option<Event> = None;
    for (round, group) in rounds.iter().zip(0..) {
        let events = round.events(group, history);
        if let Err(violation) = model::check(&events, LIMIT) {
            let (at, excuse) = round.excuse().ok_or(violation)?;
            model::check(&until(&events, at), LIMIT)?;
            excuses.insert(excuse);
        }
        let acquired = || events.iter().filter(|event| token(event).is_some());
        if let Some((earlier, later)) = highest.as_ref().zip(acquired().min_by_key(|it| token(it)))
        {
            let is_recovered = rounds[..group as usize].iter().any(|it| !it.recoveries.is_empty());
            history.tally.extend(is_recovered.then_some(("tokens after a recovery", 1)));
            if token(later) <= token(earlier) {
                let rolled_back = rounds.iter().filter_map(|round| round.voter_rolled_back).min();
                if rolled_back.is_none_or(|at| at > later.ended) {
                    return Err(Violation::Token(vec![earlier.clone(), later.clone()]));
                }
                excuses.insert(Excuse::VoterRolledBack);
            }
        }
        highest = acquired().cloned().chain(highest).max_by_key(token);
    }
    Ok(())
}

/// The history as it was at this time.
fn until(events: &[Event], at: i64) -> Vec<Event> {
    let cut = |event: &Event| match event.call {
        _ if event.ended < at => Some(event.clone()),
        Call::Get { .. } | Call::List | Call::Renew(_) => None,
        _ => Some(Event { answer: Answer::Unknown, ..event.clone() }),
    };
    events.iter().filter(|event| event.began < at).filter_map(cut).collect()
}

fn token(event: &Event) -> Option<u64> {
    match event.answer {
        Answer::Acquired { token } => Some(token),
        _ => None,
    }
}

const LIMIT: Duration = Duration::from_secs(120);
