//! A take-over follows an agreed removal, whichever links work, and ordinary events end with an owner.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::{Command, Ownership};
use tidings_proto::limits::PlantedFault;
use tidings_sim::network::Latency;
use tidings_sim::owners::Owners;
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{seeds, sized};

const STEPS_IN_A_SECOND: u64 = 10;

struct Watched {
    world: World,
    config: Config,
    owners: Owners,
    /// The first time that two members would have owned the same things.
    conflict: Option<String>,
}

impl Watched {
    fn new(seed: u64, members: usize, config: Config) -> Watched {
        let mut world = joined(seed, WorldConfig::default(), members, &config);
        world.run_for(Duration::from_secs(20));
        Watched { world, config, owners: Owners::default(), conflict: None }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * STEPS_IN_A_SECOND {
            self.world.run_for(Duration::from_millis(1000 / STEPS_IN_A_SECOND));
            self.owners.observe(&self.world);
            if let Some(found) = self.owners.conflict(&self.world) {
                self.conflict.get_or_insert(format!("{:?}: {found}", self.world.now()));
            }
        }
    }

    fn add(&mut self, seeds: &[usize]) -> usize {
        let name = format!("n{}", self.world.len());
        self.world.add_node_with(&name, self.config.clone(), &[], seeds)
    }

    fn is_free_at(&self, host: usize, lost: usize) -> bool {
        let free = &self.world.view(host).take_over().free;
        free.iter().any(|member| member.name == self.world.name(lost))
    }

    fn saying(&self, owning: Ownership) -> Vec<usize> {
        self.world.members().filter(|&host| self.world.view(host).owning() == owning).collect()
    }

    #[track_caller]
    fn expect_all_to_own(&self) {
        assert_eq!(self.saying(Ownership::Yes), Vec::from_iter(self.world.members()));
    }
}

fn under(split_policy: SplitPolicy) -> Config {
    Config { split_policy, split_quorum: 3, durable: true, ..Config::lan() }
}

fn keeping_majority(planted: Option<PlantedFault>) -> Config {
    let mut config = under(SplitPolicy::KeepMajority);
    config.limits.planted = planted;
    config
}

/// One member reaches only the member with the lowest id, which is the first to call the roll.
fn conflict_behind_a_bridge(seed: u64, planted: Option<PlantedFault>) -> Option<String> {
    let members = 7 + seed as usize % 14;
    let mut cluster = Watched::new(seed, members, keeping_majority(planted));
    let mut hosts = Vec::from_iter(0..members);
    hosts.sort_by_key(|&host| cluster.world.id(host).short());

    hosts[2..].iter().for_each(|&other| cluster.world.net.cut(hosts[1], other));
    cluster.run(180);

    cluster.world.net.heal();
    cluster.run(50);
    cluster.expect_all_to_own();
    cluster.conflict
}

#[test]
fn a_member_that_reaches_only_one_other_makes_no_second_owner() {
    for seed in seeds(sized(4, 14, 300)) {
        assert_eq!(conflict_behind_a_bridge(seed, None), None, "seed {seed}");
    }
}

/// Links are cut in one or both directions, and change while members restart and freeze.
fn conflict_among_changing_links(seed: u64, planted: Option<PlantedFault>) -> Option<String> {
    let mut rng = Rng::from_u64(seed);
    let members = 3 + rng.index(7);
    let mut cluster = Watched::new(seed, members, keeping_majority(planted));
    for _ in 0..10 {
        let share = rng.unit() * 0.7;
        cluster.world.net.heal();
        for (from, to) in (0..members).flat_map(|from| (0..members).map(move |to| (from, to))) {
            if from != to && rng.chance(share) {
                cluster.world.net.cut_one_way(from, to);
            }
        }

        let troubled = rng.index(members);
        if rng.chance(0.3) {
            cluster.world.crash(troubled);
            cluster.run(rng.below(20));
            cluster.world.restart(troubled);
        } else if rng.chance(0.3) {
            cluster.world.pause(troubled);
            cluster.run(rng.below(30));
            cluster.world.resume(troubled);
        }
        cluster.run(1 + rng.below(40));
    }

    cluster.world.net.heal();
    cluster.run(60);
    assert_eq!(cluster.saying(Ownership::Yes).len(), members, "seed {seed}");
    cluster.conflict
}

#[test]
fn no_choice_of_links_makes_a_second_owner() {
    for seed in seeds(sized(5, 40, 5000)) {
        assert_eq!(conflict_among_changing_links(seed, None), None, "seed {seed}");
    }
}

#[test]
fn a_take_over_by_a_nodes_own_list_would_be_found() {
    let planted = Some(PlantedFault::TakesOverByOwnList);
    assert!((0..100).any(|seed| conflict_behind_a_bridge(seed, planted).is_some()));
    assert!((0..100).any(|seed| conflict_among_changing_links(seed, planted).is_some()));
}

#[test]
fn a_crash_loop_does_not_hold_up_the_take_over_from_another_member() {
    for planted in [None, Some(PlantedFault::OneWaitForAllLosses)] {
        let mut cluster = Watched::new(1, 20, keeping_majority(planted));
        cluster.world.destroy(19);
        for round in 0..6 {
            cluster.world.crash(18);
            cluster.run(5);
            let is_free = (0..18).all(|host| cluster.is_free_at(host, 19));
            assert!(round < 2 || is_free == planted.is_none(), "{planted:?}, round {round}");

            cluster.world.restart(18);
            cluster.run(5);
        }
        assert_eq!(cluster.conflict, None);
    }
}

#[test]
fn with_a_loss_every_fifteen_seconds_each_member_is_free_within_a_minute() {
    let losses = sized(2, 4, 40);
    let mut cluster = Watched::new(2, 100, keeping_majority(None));
    let mut waits = vec![0; losses];
    for second in 0..losses * 15 + 45 {
        let last = second / 15;
        if second % 15 == 0 {
            // The host vanishes, which takes longer to notice than a closed port.
            cluster.world.crash(last);
            cluster.add(&[99]);
            cluster.world.split_off(0..=last);
        }
        cluster.run(1);

        for (lost, wait) in waits.iter_mut().enumerate().take(last + 1) {
            *wait += u32::from(!(last + 1..100).all(|host| cluster.is_free_at(host, lost)));
        }
    }

    println!("seconds until all have named each lost member: {waits:?}");
    assert!(waits.iter().all(|&wait| wait < 60), "{waits:?}");
    assert_eq!(cluster.conflict, None);
}

#[test]
fn a_member_that_has_left_says_no_and_is_named_after_the_wait() {
    let mut cluster = Watched::new(3, 3, keeping_majority(None));
    cluster.world.command(2, Command::Leave);
    cluster.run(4);
    assert_eq!(cluster.world.view(2).owning(), Ownership::No);
    assert!(!cluster.is_free_at(0, 2));

    cluster.run(10);
    assert!(cluster.is_free_at(0, 2));
}

#[test]
fn a_member_that_restarts_after_its_removal_says_no_until_nobody_names_it() {
    let mut cluster = Watched::new(3, 3, keeping_majority(None));
    cluster.world.crash(2);
    cluster.run(15);
    assert!(cluster.is_free_at(0, 2));

    cluster.world.restart(2);
    cluster.run(1);
    assert_eq!(cluster.saying(Ownership::No), [2]);
    cluster.run(15);
    cluster.expect_all_to_own();
}

#[test]
fn a_long_pause_ends_the_term_of_a_member_unless_it_alone_counts() {
    for (staying, expected) in [(1, Ownership::Yes), (3, Ownership::No)] {
        let mut cluster = Watched::new(3, 3, keeping_majority(None));
        (staying..3).for_each(|host| _ = cluster.world.command(host, Command::Leave));
        cluster.run(5);

        cluster.world.pause(0);
        cluster.run(6);
        cluster.world.resume(0);
        cluster.run(1);
        assert_eq!(cluster.world.view(0).owning(), expected);
    }
}

#[test]
fn a_change_that_slow_disks_keep_open_ends_no_term() {
    let mut cluster = Watched::new(3, 3, keeping_majority(None));
    (0..3).for_each(|host| cluster.world.disk_mut(host).latency = Duration::from_millis(500));
    cluster.world.crash(2);
    let is_listed = |world: &World| (0..2).any(|host| world.view(host).alive() == 3);
    cluster.world.run_while(Duration::from_secs(5), Duration::from_millis(10), is_listed);

    // The promises are on their way to the disks by now, and the votes will be too late.
    cluster.world.run_for(Duration::from_millis(300));
    (0..2).for_each(|host| cluster.world.disk_mut(host).latency = Duration::from_secs(60));
    cluster.run(20);
    assert_eq!(cluster.world.view(0).majority().counted, 3);
    assert_eq!(cluster.saying(Ownership::Undecided), [0, 1]);
}

#[test]
fn a_new_member_holds_at_once() {
    let mut cluster = Watched::new(3, 3, keeping_majority(None));
    cluster.add(&[0]);
    cluster.run(1);
    cluster.expect_all_to_own();
}

#[test]
fn long_links_and_lost_packets_end_no_term() {
    for (one_way_ms, loss) in [(150, 0.0), (35, 0.2)] {
        let mut cluster = Watched::new(8, 9, keeping_majority(None));
        cluster.world.net.conditions.latency = Latency::Constant(Duration::from_millis(one_way_ms));
        cluster.world.net.conditions.loss = loss;
        for _ in 0..sized(100, 300, 20_000) {
            cluster.run(1);
            assert_eq!(cluster.saying(Ownership::No), [0; 0], "{one_way_ms} ms, loss {loss}");
        }
    }
}

#[test]
fn a_calm_cluster_pays_little_for_its_confirmations() {
    for members in [5, sized(30, 100, 1000)] {
        let [without, with] = [SplitPolicy::None, SplitPolicy::KeepMajority].map(|policy| {
            let unchecked = WorldConfig { checks: false, ..WorldConfig::default() };
            let mut world = World::converged(9, unchecked, members, &under(policy));
            world.run_for(Duration::from_secs(100));
            Vec::from_iter((0..members).map(|host| world.traffic(host).bytes_sent / 100))
        });

        let mean = |rates: &[u64]| rates.iter().sum::<u64>() / members as u64;
        let most = with.iter().max().unwrap();
        println!(
            "{members}: {} B/s, and {} with the policy, at most {most}",
            mean(&without),
            mean(&with)
        );
        assert!(mean(&with) < mean(&without) * 3);
    }
}

#[test]
fn members_whose_disks_are_unique_keep_their_votes_at_new_addresses() {
    for (unique_data_dir, away) in [(true, 0), (true, 30), (false, 30)] {
        let mut cluster = Watched::new(4, 3, Config { unique_data_dir, ..keeping_majority(None) });
        (1..3).for_each(|host| cluster.world.crash(host));
        cluster.run(away);

        for host in 1..3 {
            let spare = cluster.world.place(&format!("spare{host}"), Config::lan());
            cluster.world.swap_addresses(host, spare);
            cluster.world.restart(host);
        }
        cluster.run(30);

        let expected = if unique_data_dir { Ownership::Yes } else { Ownership::No };
        assert_eq!(cluster.saying(expected), [0, 1, 2], "{unique_data_dir}, {away} s");
        assert_eq!(cluster.conflict, None);
    }
}

#[test]
fn a_rebuilt_cluster_goes_on_when_a_former_host_returns() {
    for seed in seeds(sized(3, 10, 300)) {
        let mut cluster = Watched::new(seed, 5, keeping_majority(None));
        for _ in 0..5 {
            let job = cluster.add(&[0]);
            cluster.run(2);
            cluster.world.command(job, Command::Leave);
            cluster.run(4);
        }
        (0..cluster.world.len()).for_each(|host| cluster.world.crash(host));

        let founder = cluster.add(&[]);
        let rebuilt = Vec::from_iter((0..5).map(|_| cluster.add(&[founder])));
        cluster.run(10);
        cluster.expect_all_to_own();

        cluster.world.set_join(4, &rebuilt);
        cluster.world.restart(4);
        for _ in 0..60 {
            cluster.run(1);
            assert!(cluster.saying(Ownership::No).iter().all(|&host| host == 4), "seed {seed}");
        }
        cluster.expect_all_to_own();
    }
}

#[test]
fn a_lease_passes_from_a_dead_member_to_its_replacement() {
    let mut cluster = Watched::new(5, 5, under(SplitPolicy::Lease));
    let set = vec![("split-lease".to_owned(), "held".to_owned())];
    let take_lease = Command::SetTags { set, unset: Vec::new() };
    cluster.world.command(0, take_lease.clone());
    cluster.run(5);

    cluster.world.crash(0);
    cluster.run(20);
    assert_eq!(cluster.saying(Ownership::No), [1, 2, 3, 4]);

    let replacement = cluster.add(&[1]);
    cluster.run(1);
    cluster.world.command(replacement, take_lease);
    cluster.run(20);
    cluster.expect_all_to_own();
}

#[test]
fn a_quorum_and_the_oldest_survive_the_replacement_of_all_and_still_decide_a_cut() {
    for policy in [SplitPolicy::StaticQuorum, SplitPolicy::KeepOldest] {
        let mut cluster = Watched::new(6, 1, under(policy));
        for newest in 0..9 {
            if newest >= 4 {
                cluster.world.crash(newest - 4);
            }
            cluster.add(&[newest]);
            cluster.run(30);
            cluster.expect_all_to_own();
        }

        // The two oldest are cut off. A newcomer must not take their loss for an old one.
        cluster.world.split_off([5, 6]);
        cluster.run(60);
        cluster.add(&[9]);
        cluster.world.split_off([5, 6]);
        cluster.run(60);
        let owners = if policy == SplitPolicy::KeepOldest { &[5, 6][..] } else { &[7, 8, 9, 10] };
        assert_eq!(cluster.saying(Ownership::Yes), owners, "{policy}");
    }
}

#[test]
fn a_small_side_does_not_take_over_between_its_verdicts() {
    for seed in seeds(sized(20, 60, 2000)) {
        for policy in [SplitPolicy::StaticQuorum, SplitPolicy::KeepOldest] {
            let mut cluster = Watched::new(seed, 3, under(policy));
            let small = [cluster.add(&[0]), cluster.add(&[0])];
            cluster.run(20);

            cluster.world.split_off(small);
            for _ in 0..60 {
                cluster.run(1);
                let views = small.map(|host| cluster.world.view(host));
                let takes_over =
                    views.iter().any(|view| view.failed() > 0 && view.owning() == Ownership::Yes);
                assert!(!takes_over, "seed {seed}, {policy}");
            }
            assert_eq!(cluster.saying(Ownership::No), small, "seed {seed}, {policy}");
        }
    }
}

#[test]
fn without_a_policy_the_roll_follows_a_flapping_member_only_once_it_rests() {
    let mut cluster = Watched::new(7, 8, under(SplitPolicy::None));
    let mut counted = Vec::new();
    for _ in 0..7 {
        cluster.world.crash(7);
        cluster.run(5);
        counted.push(cluster.world.view(0).majority().counted);
        cluster.world.restart(7);
        cluster.run(5);
        counted.push(cluster.world.view(0).majority().counted);
    }
    assert_eq!(counted[..2], [7, 8]);
    assert_eq!(counted[8..], [8; 6]);

    cluster.world.crash(7);
    cluster.run(35);
    assert_eq!(cluster.world.view(0).majority().counted, 7);
}
