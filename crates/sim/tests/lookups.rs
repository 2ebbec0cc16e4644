//! What lookups make of hosts that vanish together, and of agents that restart on purpose.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::io::{Command, MemberChange};
use tidings_proto::lookup::{
    Company, CutMark, CutMarks, Grace, GracePeriods, GraceTerms, Witness, seed_to_probe,
};
use tidings_sim::observe::is_in_lookups;
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{seeds, sized};

const STEP: Duration = Duration::from_millis(100);

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// The agent beside the first member.
struct Observer {
    world: World,
    grace: GracePeriods,
    terms: GraceTerms,
}

impl Observer {
    /// All but the first `stable` members vanish.
    fn after_loss(stable: usize, members: usize) -> Observer {
        let mut world = World::converged(1, WorldConfig::default(), members, &Config::lan());
        world.run_for(secs(5));
        world.split_off(stable..members);
        (stable..members).for_each(|host| world.crash(host));

        let terms = GraceTerms { length: secs(100), leader: Witness::default() };
        Observer { world, grace: GracePeriods::default(), terms }
    }

    fn after(&mut self, seconds: u64) -> CutMarks {
        for _ in 0..seconds {
            self.grace.mark(&self.world.view(0), self.terms);
            self.world.run_for(secs(1));
        }
        self.grace.mark(&self.world.view(0), self.terms)
    }

    fn hear_leader(&mut self) {
        self.terms.leader.answered_at = Some(self.world.view(0).now().mono);
    }

    fn set_seeds(&mut self, hosts: &[usize]) {
        let addrs = hosts.iter().map(|&host| self.world.addr(host)).collect();
        self.world.command(0, Command::SetSeeds { addrs });
    }

    fn marks_after(&mut self, seconds: u64) -> Vec<CutMark> {
        self.after(seconds).hosts.into_values().collect()
    }
}

#[test]
fn the_grace_period_ends_in_company_and_a_leader_then_ends_the_cut() {
    let mut observer = Observer::after_loss(3, 8);
    assert_eq!(observer.marks_after(90), [CutMark::LastKnown; 5]);
    assert_eq!(observer.marks_after(50), [CutMark::Unknown; 5]);

    observer.hear_leader();
    assert_eq!(observer.marks_after(0), []);
    assert_eq!(observer.marks_after(10), []);

    observer.world.split_off(1..8);
    assert_eq!(observer.marks_after(200), [CutMark::LastKnown; 2]);
}

#[test]
fn a_host_that_only_later_looks_cut_off_gets_no_new_grace_period() {
    let mut observer = Observer::after_loss(7, 8);
    assert_eq!(observer.marks_after(120), []);

    let Observer { world, mut grace, terms } = observer;
    let dead = world.id(7);
    grace.review(&[dead].into(), Company::Accompanied, &world.view(0), terms);
    assert_eq!(grace.of(dead), Some(Grace::Expired));
    assert!(grace.is_settled(dead, &world.view(0)));
}

#[test]
fn only_a_leader_that_answers_after_the_verdicts_ends_the_grace_period() {
    let mut observer = Observer::after_loss(3, 8);
    observer.hear_leader();
    assert_eq!(observer.marks_after(40), [CutMark::LastKnown; 5]);
    assert!(observer.grace.awaits_witness());

    observer.hear_leader();
    assert_eq!(observer.marks_after(0), []);
    assert!(!observer.grace.awaits_witness());
}

#[test]
fn a_leader_that_was_out_of_reach_gives_the_other_hosts_time_to_return() {
    let mut observer = Observer::after_loss(3, 8);
    observer.after(40);
    observer.terms.leader.missed_at = Some(observer.world.view(0).now().mono);
    for (seconds, in_doubt) in [(10, 5), (10, 0)] {
        observer.after(seconds);
        observer.hear_leader();
        assert_eq!(observer.marks_after(0).len(), in_doubt);
    }
}

#[test]
fn an_isolated_node_has_no_limit_even_if_it_leads() {
    let mut observer = Observer::after_loss(1, 6);
    observer.after(500);
    observer.hear_leader();
    assert_eq!(observer.marks_after(0), [CutMark::LastKnown; 5]);
}

#[test]
fn most_seeds_end_the_grace_period_if_another_host_answers() {
    let convincing: [&[usize]; 5] = [&[0], &[1], &[0, 1], &[0, 1, 7], &[1, 2, 7]];
    let too_few: [&[usize]; 4] = [&[], &[0, 7], &[1, 7], &[0, 1, 6, 7]];
    for seeds in convincing.into_iter().chain(too_few) {
        let mut observer = Observer::after_loss(3, 8);
        observer.set_seeds(seeds);
        let ends = convincing.contains(&seeds);
        assert_eq!(observer.marks_after(40).len(), if ends { 0 } else { 5 }, "{seeds:?}");
        assert_eq!(seed_to_probe(&observer.world.view(0)).is_some(), ends, "{seeds:?}");
    }
}

#[test]
fn the_grace_period_ends_when_another_member_has_the_address() {
    let mut observer = Observer::after_loss(2, 8);
    assert_eq!(observer.marks_after(40).len(), 6);

    let replaced = observer.world.id(2);
    observer.world.rename(2, "db");
    observer.world.split_off(3..8);
    observer.world.set_join(2, &[0]);
    observer.world.restart(2);

    let marks = observer.after(2).hosts;
    assert_eq!((marks.len(), marks.get(&replaced)), (5, None));
}

#[test]
fn the_survivor_of_three_hosts_is_as_fast_as_those_of_five() {
    for seed in seeds(sized(5, 30, 300)) {
        let mut world = World::converged(seed, WorldConfig::default(), 3, &Config::lan());
        world.run_for(secs(5));
        world.split_off([0]);

        let took = world.run_while(secs(60), STEP, |world| world.view(0).alive() > 1);
        assert!(took.is_some_and(|took| took <= secs(12)), "seed {seed}: {took:?}");

        world.run_for(secs(10));
        world.net.heal();
        world.run_for(secs(10));
        assert!(world.all_see_alive(3), "seed {seed}");
        let is_false = |&&(by, id): &&_| by != 0 && id != world.id(0);
        assert_eq!(world.seen().first_failed.keys().find(is_false), None, "seed {seed}");
    }
}

#[test]
fn a_cluster_of_three_tolerates_loss_and_short_pauses() {
    for seed in seeds(sized(3, 10, 300)) {
        let mut world = World::converged(seed, WorldConfig::default(), 3, &Config::lan());
        world.net.conditions.loss = 0.1;
        for _ in 0..20 {
            world.run_for(secs(20));
            (1..3).for_each(|host| world.pause(host));
            world.run_for(secs(4));
            (1..3).for_each(|host| world.resume(host));
        }
        assert_eq!(world.seen().counts.of(MemberChange::Failed), 0, "seed {seed}");
    }
}

#[test]
fn rolling_restarts_with_a_long_refused_wait_hide_no_host_at_any_moment() {
    let config = Config { durable: true, refused_wait: secs(5), ..Config::lan() };
    let mut world = joined(1, WorldConfig::default(), 6, &config);
    let ids = Vec::from_iter((0..6).map(|host| world.id(host)));

    for restarting in (1..6).cycle().take(5 * 5) {
        let offers_all = |world: &World| {
            let view = world.view(0);
            ids.iter().all(|&id| is_in_lookups(&view, id)) && view.held_back().count() == 0
        };
        world.stop_on_purpose(restarting);
        assert_eq!(world.run_while(secs(4), STEP, offers_all), None);
        world.restart(restarting);
        assert_eq!(world.run_while(secs(3), STEP, offers_all), None);
    }
    assert!(world.view(0).members().all(|member| !member.suppressed));
}
