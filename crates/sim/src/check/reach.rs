//! Rule 12: no node declares a member failed that it could reach during the whole last second.
//!
//! Reachable means that both processes ran without a pause, that the observer knew the right
//! address, and that datagrams and streams passed between them in both directions.

use std::collections::VecDeque;
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::io::{Event, Member, MemberChange};

use crate::check::VIOLATIONS_MAX;
use crate::network::{Conditions, Network};
use crate::world::World;

/// The recent states of the network, and the violations.
#[derive(Debug)]
pub(crate) struct Reachability {
    now: Network,
    /// Earlier states, each with the time at which it ended, oldest first.
    before: VecDeque<(Time, Network)>,
    found: Vec<String>,
}

impl Reachability {
    pub(crate) fn new(conditions: Conditions) -> Reachability {
        Reachability { now: Network::new(conditions), before: VecDeque::new(), found: Vec::new() }
    }

    /// Records a changed network. Called before time advances, because tests change the network
    /// directly.
    pub(crate) fn follow(&mut self, net: &Network, now: Time) {
        if self.now.changes() == net.changes() {
            return;
        }
        self.before.push_back((now, std::mem::replace(&mut self.now, net.clone())));
        while self.before.front().is_some_and(|(until, _)| now.since(*until) > KEPT) {
            self.before.pop_front();
        }
    }

    fn lasted(&self, a: usize, b: usize, since: Time) -> bool {
        let past = self.before.iter().filter(|(until, _)| *until > since).map(|(_, net)| net);
        past.chain([&self.now]).all(|net| net.is_reliable(a, b))
    }
}

/// How long earlier states are kept. This limits the time span that can be checked.
const KEPT: Duration = Duration::from_secs(10);

impl World {
    /// Checks the rule at an event of a running node.
    pub(crate) fn check_reachability(&mut self, observer: usize, event: &Event) {
        let Event::Member { change: MemberChange::Failed, member } = event else { return };
        self.reach.follow(&self.net, self.now);
        if let Some(span) = self.reachable_for(observer, member)
            && self.reach.found.len() < VIOLATIONS_MAX
        {
            let (at, by) = (crate::trace::seconds(self.now), self.name(observer));
            let evidence = self.view(observer).evidence(member.id);
            let how = evidence.map_or("without a case", |e| e.outcome);
            let name = &member.name;
            self.reach.found.push(format!(
                "rule 12: {at} {by} declared {name} failed ({how}), which it could reach for {span:?}"
            ));
        }
    }

    /// Returns the time span if the observer could reach the member throughout it: the last second,
    /// or the last probe period if that is longer.
    fn reachable_for(&self, observer: usize, member: &Member) -> Option<Duration> {
        let subject = *self.by_id.get(&member.id)?;
        let (seen, sees) = (&self.hosts[subject], &self.hosts[observer]);
        let span = sees.config.probe_period.clamp(Duration::from_secs(1), KEPT);
        let since = Time(self.now.0.checked_sub(span.as_nanos() as u64)?);
        let steady = [seen, sees].iter().all(|h| {
            let prompt = h.running() && !h.queues_input() && h.steady_since <= since;
            prompt && h.started <= since && h.node.as_ref().is_some_and(|node| !node.view().left())
        });
        let same = seen.id == member.id && seen.addr == member.addr;
        (steady && same && self.reach.lasted(observer, subject, since)).then_some(span)
    }

    /// Whether two processes could reach each other since then. False if that is longer ago than
    /// the record goes back.
    pub(crate) fn were_reachable(&self, a: usize, b: usize, since: Time) -> bool {
        let prompt = |host: usize| {
            let h = &self.hosts[host];
            h.running() && !h.queues_input() && h.steady_since <= since
        };
        self.now.since(since) < KEPT && prompt(a) && prompt(b) && self.reach.lasted(a, b, since)
    }

    /// Returns the first violation of rule 12. Partitions, crashes and pauses are no excuse.
    pub fn no_reachable_member_failed(&self) -> Result<(), String> {
        self.reach.found.first().map_or(Ok(()), |found| Err(found.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use std::sync::Arc;
    use tidings_proto::Config;

    /// Breaks the rule: a `Failed` event about a member that is reachable.
    #[test]
    fn a_member_that_fails_in_reach_is_found() {
        let secs = Duration::from_secs;
        let mut world = joined(1, WorldConfig::default(), 5, &Config::local());
        let failed = |world: &World| {
            let member = world.view(0).member("n4").expect("n4 is listed");
            Event::Member { change: MemberChange::Failed, member: Arc::new(member) }
        };
        world.split_off([4]);
        world.run_for(secs(30));
        assert_eq!(world.view(0).failed(), 1);
        world.net.heal();
        world.run_for(Duration::from_millis(900));
        let event = failed(&world);
        world.check_reachability(0, &event);
        assert_eq!(world.no_reachable_member_failed(), Ok(()), "apart until 0.9 s ago");
        world.run_for(Duration::from_millis(100));
        world.check_reachability(0, &event);
        let found = world.no_reachable_member_failed().expect_err("it was in reach for a second");
        assert!(
            found.starts_with("rule 12: ") && found.contains("n0 declared n4 failed"),
            "{found}"
        );
    }

    #[test]
    fn a_partition_within_the_last_second_counts() {
        let mut world = joined(1, WorldConfig::default(), 3, &Config::lan());
        world.run_for(Duration::from_secs(2));
        let lasted = |world: &mut World, ms| {
            world.reach.follow(&world.net, world.now());
            let since = world.now().0 - Duration::from_millis(ms).as_nanos() as u64;
            world.reach.lasted(0, 2, Time(since))
        };
        assert!(lasted(&mut world, 1000));
        world.split_off([2]);
        assert!(!lasted(&mut world, 0));
        world.run_for(Duration::from_millis(1));
        world.net.heal();
        world.run_for(Duration::from_millis(999));
        assert!(!lasted(&mut world, 1000) && lasted(&mut world, 998));
        assert!(world.reach.lasted(0, 1, Time::ZERO), "they were on one side");
    }
}
