//! After crashes, partitions and merges, each shard of the example `handover` has one owner again.

use std::time::Duration;

use futures_util::future::try_join_all;
use tidings::testing::Network;
use tidings_sweep::{seeds, sized};
use tokio::task::LocalSet;
use tokio::time::sleep;

use super::fleet::{Fleet, PATIENCE, SIZES, names_of, seeds_of};
use super::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    OneCluster,
    SeparateClusters,
}

#[derive(PartialEq, Eq)]
enum Ending {
    ByItself,
    ForcedLeave,
}

#[tokio::test(start_paused = true)]
async fn crashes_and_partitions_give_no_shard_two_owners() {
    sweep(Origin::OneCluster).await;
}

#[tokio::test(start_paused = true)]
async fn clusters_that_merge_under_faults_end_with_one_owner_for_each_shard() {
    sweep(Origin::SeparateClusters).await;
}

async fn sweep(origin: Origin) {
    for size in SIZES {
        let mut slowest = Duration::ZERO;
        for seed in seeds(sized(2, 20, 1000)) {
            println!("{size} workers, seed {seed}");
            let recovery = LocalSet::new().run_until(run_with_faults(seed, size, origin)).await;
            slowest = slowest.max(recovery);
        }
        println!("the slowest recovery of {size} workers from {origin:?}: {slowest:?}");
    }
}

/// Returns the time from the end of all faults until the workers have settled.
async fn run_with_faults(seed: u64, size: usize, origin: Origin) -> Duration {
    let names = names_of(size);
    let mut fleet = match origin {
        Origin::OneCluster => Fleet::start(seed, size, 16).await,
        Origin::SeparateClusters => start_apart(seed, &names).await,
    };
    fleet.network.set_loss([0.0, 0.02][fleet.draw(2) as usize]);

    let merge_step = fleet.draw(8);
    for step in 0..8 {
        if origin == Origin::SeparateClusters && step == merge_step {
            list_all_seeds(&fleet).await;
        }
        cause_fault(&mut fleet, &names).await;
        pause(&fleet).await;
    }

    fleet.network.heal();
    let running = fleet.names();
    for name in names.iter().filter(|name| !running.contains(name)) {
        fleet.start_worker(name).await;
    }

    let recovery = fleet.until_settled(PATIENCE).await;
    match origin {
        Origin::OneCluster => fleet.assert_no_second_owner(),
        Origin::SeparateClusters => assert_eq!(fleet.truth.borrow().errors, [""; 0]),
    }
    recovery
}

/// Any worker may crash, even the last one. It returns with its directory and its address.
async fn cause_fault(fleet: &mut Fleet, names: &[String]) {
    let victim = &names[fleet.draw(names.len() as u64) as usize];
    let other = &names[fleet.draw(names.len() as u64) as usize];

    match fleet.draw(7) {
        0 => fleet.network.partition([&**victim, other]),
        1 => fleet.network.cut_link(victim, other),
        2 => fleet.network.heal(),
        _ if fleet.names().contains(victim) => fleet.crash(victim).await,
        _ => fleet.start_worker(victim).await,
    }
}

/// Short pauses let the next fault hit a handover.
async fn pause(fleet: &Fleet) {
    let longest = [100, 5000, 40_000][fleet.draw(3) as usize];
    sleep(Duration::from_millis(fleet.draw(longest))).await;
}

/// Each group finds only itself among the seeds, as behind a DNS name that is still incomplete.
async fn start_apart(seed: u64, names: &[String]) -> Fleet {
    let mut fleet = Fleet::new(seed, names, 16);
    let group_size = 1 + fleet.draw(names.len() as u64 - 1) as usize;
    for group in names.chunks(group_size) {
        fleet.seeds = seeds_of(group);
        fleet.start_in_turn(group).await;
    }
    fleet.seeds = seeds_of(names);

    sleep(15 * SECOND).await;
    let clusters = names.len().div_ceil(group_size);
    assert!(fleet.truth.borrow().owners.iter().any(|owners| owners.len() == clusters));
    fleet
}

async fn list_all_seeds(fleet: &Fleet) {
    for name in fleet.names() {
        fleet.node(&name).set_seed_names(fleet.seeds.clone()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_has_begun_alone_and_joins_the_others_leaves_one_owner_for_each_shard() {
    let steps = async {
        let mut fleet = Fleet::start(1, 3, 16).await;
        fleet.seeds = seeds_of(&["alone".to_owned()]);
        fleet.start_worker("alone").await;
        sleep(10 * SECOND).await;
        assert!(fleet.truth.borrow().owners.iter().all(|owners| owners.len() == 2));

        fleet.node("alone").join([fleet.node("w0").addr()]).await.unwrap();
        fleet.until_settled(15 * SECOND).await;
    };
    LocalSet::new().run_until(steps).await;
}

#[tokio::test(start_paused = true)]
async fn new_workers_and_a_lost_disk_give_no_shard_two_owners() {
    let mut forced = 0;
    for seed in seeds(sized(1, 10, 1000)) {
        println!("seed {seed}");
        let ending = LocalSet::new().run_until(run_with_newcomers(seed)).await;
        forced += usize::from(ending == Ending::ForcedLeave);
    }

    println!("{forced} runs have needed a forced leave");
    assert!(forced <= sized(0, 1, 5));
}

async fn run_with_newcomers(seed: u64) -> Ending {
    let mut fleet = Fleet::start(seed, 5, 16).await;
    fleet.network.set_loss([0.0, 0.02][fleet.draw(2) as usize]);

    let mut crashed = Vec::new();
    for step in 0..8 {
        let names = fleet.names();
        let victim = &names[fleet.draw(names.len() as u64) as usize];
        let other = &names[fleet.draw(names.len() as u64) as usize];
        match fleet.draw(6) {
            0 if names.len() > 3 => {
                fleet.crash(victim).await;
                if crashed.is_empty() && fleet.draw(2) == 0 {
                    fleet.network.erase_disk(victim);
                }
                crashed.push(victim.clone());
            }
            1 => fleet.network.partition([&**victim, other]),
            2 => fleet.network.cut_link(victim, other),
            3 => fleet.network.heal(),
            _ => fleet.start_worker(&crashed.pop().unwrap_or(format!("x{step}"))).await,
        }
        pause(&fleet).await;
    }

    // One worker stays down, so that its shards need a take-over.
    fleet.network.heal();
    for name in crashed.iter().skip(1) {
        fleet.start_worker(name).await;
    }

    let ending = recover_if_no_majority(&fleet).await;
    fleet.until_settled(PATIENCE).await;
    fleet.assert_no_second_owner();
    ending
}

/// Partitions in a row can leave two members that count, and one of them may be the one that stays down.
async fn recover_if_no_majority(fleet: &Fleet) -> Ending {
    let names = fleet.names();
    for _ in 0..60 {
        sleep(SECOND).await;
        let answers = try_join_all(names.iter().map(|name| fleet.node(name).take_over())).await;
        if answers.unwrap().iter().all(|take_over| take_over.may_hold) {
            return Ending::ByItself;
        }
    }

    fleet.node(&names[0]).force_leave_failed(false).await.unwrap();
    Ending::ForcedLeave
}

#[tokio::test(start_paused = true)]
async fn most_workers_return_at_new_addresses_with_unique_data_dirs() {
    let steps = async {
        let names = names_of(3);
        let mut fleet = Fleet::new(1, &names, 16);
        fleet.config.unique_data_dir = true;
        fleet.start_in_turn(&names).await;
        fleet.until_settled(PATIENCE).await;

        restart_two(&mut fleet, Network::change_address).await;
        fleet.until_settled(30 * SECOND).await;
        fleet.assert_no_second_owner();
    };
    LocalSet::new().run_until(steps).await;
}

/// Crashes two of three workers, and does something to their machines before they start again.
async fn restart_two(fleet: &mut Fleet, meanwhile: fn(&Network, &str)) {
    for name in ["w1", "w2"] {
        fleet.crash(name).await;
        meanwhile(&fleet.network, name);
    }

    sleep(10 * SECOND).await;
    for name in ["w1", "w2"] {
        fleet.start_worker(name).await;
    }
}

#[tokio::test(start_paused = true)]
async fn workers_without_a_majority_log_the_call_that_recovers() {
    let log = Warnings::record();
    let warnings = || log.containing("`Node::force_leave_failed`");

    // The survivor can make the call, and so can a worker that has lost its disk.
    for (earlier, caller) in [(0, "w0"), (3, "w1")] {
        let steps = async {
            let mut fleet = Fleet::start(1, 3, 16).await;
            restart_two(&mut fleet, Network::erase_disk).await;
            sleep(50 * SECOND).await;
            assert_eq!(warnings().len(), earlier);

            sleep(40 * SECOND).await;
            assert!(fleet.truth.borrow().owners.iter().all(|owners| owners.is_empty()));
            assert_eq!(warnings().len(), earlier + 3, "{:#?}", warnings());
            assert!(
                warnings().iter().all(|line| line.contains("1 of the 3 members")),
                "{:#?}",
                warnings()
            );

            fleet.node(caller).force_leave_failed(false).await.unwrap();
            fleet.until_settled(30 * SECOND).await;
            sleep(70 * SECOND).await;
            assert_eq!(warnings().len(), earlier + 3);
            fleet.assert_no_second_owner();
        };
        LocalSet::new().run_until(steps).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_whose_node_stops_gives_up_its_shards() {
    let steps = async {
        let fleet = Fleet::start(1, 3, 16).await;
        let name = fleet.owner_of(0);
        fleet.network.crash(&name);

        sleep(SECOND).await;
        assert!(fleet.truth.borrow().owners.iter().all(|owners| !owners.contains(&name)));
    };
    LocalSet::new().run_until(steps).await;
}

/// Its predecessor could still be serving behind a cut.
#[tokio::test(start_paused = true)]
async fn the_others_wait_for_a_replacement_that_has_left_before_it_could_hold() {
    let steps = async {
        let mut fleet = Fleet::start(1, 5, 16).await;
        let name = fleet.owner_of(0);
        fleet.crash(&name).await;
        fleet.network.erase_disk(&name);
        fleet.start_worker(&name).await;
        fleet.shut_down(&name).await;

        let outage = fleet.until_settled(PATIENCE).await;
        let take_over = fleet.node(&fleet.owner_of(0)).take_over().await.unwrap();
        assert!(take_over.free.iter().any(|free| free.name == name));
        assert!(outage > 5 * SECOND, "{outage:?}");
    };
    LocalSet::new().run_until(steps).await;
}
