//! Rule 5: a confirmed failure verdict has enough different accusers.

use std::collections::BTreeMap;

use tidings_proto::io::{Event, MemberChange};
use tidings_proto::{Time, View};

/// The number of live members that each process saw. One call can change it several times, and a
/// verdict counts as of its own moment.
#[derive(Debug, Default)]
pub(super) struct Verdicts {
    alive: BTreeMap<(usize, u64), Alive>,
}

/// The number before and after the call at this time.
#[derive(Debug)]
struct Alive {
    at: Time,
    before: usize,
    after: usize,
}

impl Verdicts {
    pub(super) fn event(
        &mut self,
        host: usize,
        life: u64,
        at: Time,
        mono: Time,
        event: &Event,
        view: &View<'_>,
    ) -> Option<String> {
        self.check_event((host, life), at, mono, event, view, view.alive())
    }

    fn check_event(
        &mut self,
        process: (usize, u64),
        at: Time,
        mono: Time,
        event: &Event,
        view: &View<'_>,
        after: usize,
    ) -> Option<String> {
        let alive = self.alive.entry(process).or_insert(Alive { at, before: 1, after });
        if alive.at != at {
            (alive.at, alive.before) = (at, alive.after);
        }
        alive.after = after;
        let before = alive.before;
        let Event::Member { change: MemberChange::Failed, member } = event else { return None };
        if !member.confirmed {
            return None;
        }
        let evidence = view.evidence(member.id)?;
        if !matches!(evidence.outcome, "verdict" | "reported") || evidence.decided != Some(mono) {
            return None; // a newer identity replaced the member, or the verdict is older
        }
        // The core counts accusers by identity. Two identities can have the same name here.
        let accusers = evidence.accusers.len();
        let found = check_accusers(accusers, view.config().accusers_required, before, after)?;
        let (name, id, how) = (&member.name, member.id, evidence.outcome);
        Some(format!("rule 5: {name} {id:?} was declared failed {found} ({how})"))
    }
}

/// Checks the number of accusers, given the live members before and after the call.
fn check_accusers(accusers: usize, asked: usize, before: usize, after: usize) -> Option<String> {
    // The number before the verdict includes the subject.
    let others = before.saturating_sub(2).min(after.saturating_sub(1));
    let required = asked.min(others).max(1);
    (accusers < required).then(|| {
        format!("by {accusers} of {required} accusers, {before} alive before and {after} after")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::joined;
    use crate::world::{Record, WorldConfig};
    use std::time::Duration;
    use tidings_proto::Config;

    /// Breaks the rule: the same verdict in a larger cluster, where more members could have
    /// confirmed it.
    #[test]
    fn a_verdict_with_too_few_accusers_is_found() {
        let config = Config { accusers_required: 7, ..Config::local() };
        let record = WorldConfig { record: Record::Events, ..WorldConfig::default() };
        let mut world = joined(1, record, 3, &config);
        let dead = world.id(2);
        world.crash(2);
        world.run_for(Duration::from_secs(20));
        assert_eq!(world.violations(), &[] as &[String], "one accuser is all there can be");
        let failed = |(_, e): &&(Time, Event)| {
            matches!(e, Event::Member { change: MemberChange::Failed, member }
                if member.id == dead && member.confirmed)
        };
        let (_, event) = world.seen().events(0).iter().find(failed).expect("n2 is found dead");
        let (at, view) = (world.now(), world.view(0));
        let decided = view.evidence(dead).and_then(|e| e.decided).expect("a verdict");
        let mut rule = Verdicts::default();
        for (after, expected) in [(2, None), (8, Some(" of 7 accusers"))] {
            rule.alive.insert((0, 1), Alive { at: Time::ZERO, before: 9, after: 9 });
            let found = rule.check_event((0, 1), at, decided, event, &view, after);
            let named = found.as_deref().zip(expected).is_some_and(|(f, e)| f.contains(e));
            assert!(named || found.is_none() && expected.is_none(), "{found:?}");
        }
    }
}
