//! Members that leave cleanly never take the majority with them, however many go and whenever.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::{Command, Ownership};
use tidings_sim::firewall::{FirewallRule, Hosts};
use tidings_sim::work::Work;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{sized, soak};

#[test]
fn those_that_stay_are_the_only_ones_that_count() {
    let seeds = Vec::from_iter(0..sized(20, 200, 6_000));
    let outcomes = Work::quiet(0).map("clusters", &seeds, |&seed| ScaleIn::random(seed).run());

    let outcomes = outcomes.into_iter().map(|outcome| outcome.expect("nothing stops the work"));
    let faults = Vec::from_iter(outcomes.filter_map(Result::err));
    assert!(faults.is_empty(), "{} runs have failed:\n{}", faults.len(), faults.join("\n"));
}

/// The announcements of the leavers are lost on their way to one member, which then calls the roll.
#[test]
fn a_caller_that_has_missed_the_leaves_does_not_add_those_members_again() {
    for seed in 0..20 {
        let config = Config { split_policy: SplitPolicy::KeepMajority, ..Config::lan() };
        let mut world = World::converged(seed, WorldConfig::default(), 12, &config);
        world.run_for(Duration::from_secs(5));

        world.net.set_host_loss(0, 0.0, 1.0);
        (2..12).for_each(|host| _ = world.command(host, Command::Leave));
        world.run_for(Duration::from_millis(450));
        world.net.set_host_loss(0, 0.0, 0.0);

        let mut counted = 12;
        for _ in 0..5000 {
            world.run_for(Duration::from_millis(1));
            let before = std::mem::replace(&mut counted, world.view(1).majority().counted);
            assert!(counted <= before, "seed {seed}: {before} have counted, and now {counted}");
        }
        assert_eq!(counted, 2, "seed {seed}");
    }
}

#[test]
fn more_members_can_leave_at_once_than_one_edition_removes() {
    let leaving = if soak() { 1000 } else { 120 };
    let together = ScaleIn {
        seed: 1,
        policy: SplitPolicy::KeepMajority,
        disk_ms: Some(2),
        network: Network::Calm,
        notice_ms: 0,
        staying: 3,
        leaving,
        jobs: 0,
        span_ms: 300,
    };
    assert_eq!(together.run(), Ok(()));
}

#[derive(Debug)]
struct ScaleIn {
    seed: u64,
    policy: SplitPolicy,
    /// How long a write takes, if the members have data directories.
    disk_ms: Option<u64>,
    network: Network,
    /// For how long the network has been like that when the span begins.
    notice_ms: u64,
    staying: usize,
    leaving: usize,
    /// Further members, which join during the span and leave again within a second.
    jobs: usize,
    /// The leaves begin at random times within this many milliseconds.
    span_ms: u64,
}

#[derive(Clone, Copy, Debug)]
enum Network {
    Calm,
    Lossy,
    WithoutDatagrams,
}

impl ScaleIn {
    fn random(seed: u64) -> ScaleIn {
        let mut rng = Rng::from_u64(seed);
        ScaleIn {
            seed,
            policy: if rng.chance(0.75) { SplitPolicy::KeepMajority } else { SplitPolicy::None },
            disk_ms: [None, None, Some(2), Some(100)][rng.index(4)],
            network: [Network::Calm, Network::Lossy, Network::WithoutDatagrams][rng.index(3)],
            staying: 1 + rng.index(4),
            leaving: [1, 4, 15, 40][rng.index(4)],
            jobs: [0, 0, 2, 10][rng.index(4)],
            span_ms: [1, 300, 1000, 3000][rng.index(4)],
            notice_ms: [0, 20_000][rng.index(2)],
        }
    }

    fn run(&self) -> Result<(), String> {
        let mut world = self.cluster();
        self.let_members_leave(&mut world);
        world.run_for(Duration::from_secs(60));

        let has_policy = self.policy != SplitPolicy::None;
        let expected = if has_policy { Ownership::Yes } else { Ownership::Undecided };
        for host in 0..self.staying {
            let majority = world.view(host).majority();
            let owning = world.view(host).owning();
            if (majority.counted, owning) != (self.staying, expected) {
                return Err(format!("{self:?}: n{host} has {majority:?} and says {owning:?}"));
            }
        }
        Ok(())
    }

    fn config(&self) -> Config {
        Config { split_policy: self.policy, durable: self.disk_ms.is_some(), ..Config::lan() }
    }

    fn cluster(&self) -> World {
        let members = self.staying + self.leaving;
        let mut world =
            World::converged(self.seed, WorldConfig::default(), members, &self.config());
        if let Some(latency) = self.disk_ms.map(Duration::from_millis) {
            (0..members).for_each(|host| world.disk_mut(host).latency = latency);
        }

        world.run_for(Duration::from_secs(3));

        match self.network {
            Network::Calm => {}
            Network::Lossy => world.net.conditions.loss = 0.1,
            Network::WithoutDatagrams => {
                let all = Hosts::from_iter(0..members + self.jobs);
                world.net.add_firewall_rule(FirewallRule::no_datagrams(all));
            }
        }
        world.run_for(Duration::from_millis(self.notice_ms));
        world
    }

    /// Each process ends as soon as it has left, as that of an agent does.
    fn let_members_leave(&self, world: &mut World) {
        let mut rng = Rng::from_u64(!self.seed);
        let hosts = self.staying..world.len();
        let mut leaves = Vec::from_iter(hosts.map(|host| (rng.below(self.span_ms), host)));
        let starts = Vec::from_iter((0..self.jobs).map(|_| rng.below(self.span_ms)));

        for now_ms in 0..self.span_ms + 6000 {
            for _ in starts.iter().filter(|&&start_ms| start_ms == now_ms) {
                let name = format!("n{}", world.len());
                let job = world.add_node_with(&name, self.config(), &[], &[0]);
                leaves.push((now_ms + 10 + rng.below(990), job));
            }
            for &(_, host) in leaves.iter().filter(|(leave_ms, _)| *leave_ms == now_ms) {
                world.command(host, Command::Leave);
            }

            world.run_for(Duration::from_millis(1));
            leaves.retain(|&(_, host)| {
                let has_left = world.view(host).left();
                if has_left {
                    world.crash(host);
                }
                !has_left
            });
        }
        assert_eq!(leaves, [], "{self:?}: a leave takes at most four seconds");
    }
}
