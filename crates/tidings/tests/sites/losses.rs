//! What other sites learn when a gateway misses members of its own site.

use std::time::Duration;

use tidings::Service;
use tidings::services::last_known::CutPolicy;
use tidings::sites::{Fault, Gateway, SiteError};
use tidings_sweep::sized;
use tokio::time::{Instant, sleep};

use crate::sites::world::{World, call, ports, seconds, within};

const GATEWAYS: [&str; 3] = ["w1", "w2", "w3"];

/// East is as in [`World::of_two`]. West has three gateways, and each of its members offers a service
/// with its own name.
async fn with_workers(seed: u64, workers: u32) -> (World, Vec<String>) {
    let world = World::new(seed);
    let mut names = Vec::new();
    for number in 1..=3 + workers {
        let gateway = (number <= 3).then(|| Gateway::new("127.0.0.1:7947").hosted());
        world.add("w", number, "west", gateway).await;
        let name = format!("w{number}");
        world.node(&name).services().register(Service::new(&name, 1)).await.unwrap();
        names.push(name);
    }
    world.add_site("e", "east", |gateway| gateway.join(["w1.west:7947"])).await;
    sleep(seconds(15)).await;
    (world, names.split_off(3))
}

async fn set_seeds_of_gateways(world: &World, seeds: &[&str]) {
    let addrs = Vec::from_iter(seeds.iter().map(|seed| world.node(seed).addr()));
    for gateway in GATEWAYS {
        world.node(gateway).set_seeds(addrs.clone()).await.unwrap();
    }
}

async fn healthy(world: &World, service: &str) -> Result<Vec<u16>, SiteError> {
    let lookup = world.node("e3").discover(service).healthy().in_site("west");
    Ok(ports(&lookup.instances().await?))
}

/// As DNS asks.
async fn last_healthy(world: &World, service: &str) -> Vec<u16> {
    let lookup = world.node("e3").discover(service).healthy().in_site("west").allow_stale();
    ports(&lookup.instances().await.unwrap())
}

#[tokio::test(start_paused = true)]
async fn gateways_that_lose_their_workers_keep_every_list_and_mark_it_as_old() {
    for seed in 1..=sized(1, 3, 3) {
        let (world, workers) = with_workers(seed, 6).await;
        set_seeds_of_gateways(&world, &["w4"]).await;
        for second in 0..240 {
            for worker in &workers {
                assert_eq!(last_healthy(&world, worker).await, [1], "{worker}, step {second}");
            }
            if second == 0 {
                world.network.partition(workers.iter().map(String::as_str));
            }
            sleep(Duration::from_millis(250)).await;
        }

        assert_eq!(healthy(&world, "w4").await.unwrap_err().fault, Fault::Unreachable);
        assert_eq!(healthy(&world, "w1").await, Ok(vec![1]), "it knows that at first hand");
        assert_eq!(world.node("w1").sites().health().doubts, 6);

        world.network.heal();
        within(30, "they return", async || healthy(&world, "w4").await == Ok(vec![1])).await;
    }
}

#[tokio::test(start_paused = true)]
async fn gateways_that_reach_most_seeds_take_their_lost_workers_for_dead() {
    let (world, workers) = with_workers(1, 6).await;
    set_seeds_of_gateways(&world, &GATEWAYS).await;
    workers.iter().for_each(|worker| world.network.pause(worker));
    within(25, "the dead go", async || healthy(&world, "w4").await == Ok(vec![])).await;

    sleep(seconds(20)).await;
    assert_eq!(last_healthy(&world, "w4").await, [0; 0]);
    assert_eq!(world.node("w1").sites().health().doubts, 0);
}

#[tokio::test(start_paused = true)]
async fn after_the_grace_period_an_old_list_gives_way_to_an_error_and_not_to_an_empty_one() {
    let (world, workers) = with_workers(1, 4).await;
    set_seeds_of_gateways(&world, &["w4"]).await;
    for gateway in GATEWAYS {
        let policy = CutPolicy { grace: seconds(30), ..CutPolicy::default() };
        world.node(gateway).catalog().cuts().follow(policy);
    }

    workers.iter().for_each(|worker| world.network.pause(worker));
    sleep(seconds(25)).await;
    assert_eq!(last_healthy(&world, "w4").await, [1]);

    sleep(seconds(30)).await;
    let lookup = world.node("e3").discover("w4").healthy().in_site("west").allow_stale();
    assert_eq!(lookup.instances().await.unwrap_err().fault, Fault::Unreachable);
}

#[tokio::test(start_paused = true)]
async fn a_site_whose_workers_have_died_answers_also_after_restarts_of_its_gateways() {
    for is_silent in [false, true] {
        let (world, workers) = with_workers(4, 2).await;
        assert_eq!(healthy(&world, "w4").await, Ok(vec![1]));
        for worker in &workers {
            if is_silent { world.network.pause(worker) } else { world.network.crash(worker) }
        }
        within(15, "the dead go", async || healthy(&world, "w4").await == Ok(vec![])).await;
        sleep(seconds(15)).await;

        for gateway in GATEWAYS {
            world.restart(gateway).await;
            sleep(seconds(15)).await;
            assert_eq!(healthy(&world, "w4").await, Ok(vec![]), "{gateway}");
            assert_eq!(healthy(&world, "w2").await, Ok(vec![1]), "{gateway}");
            assert_eq!(world.node("e3").sites().call(call(false, "key")).await.unwrap(), b"key");
        }
    }
}

/// With `SOAK=1` the larger site has 80 members.
#[tokio::test(start_paused = true)]
async fn a_gateway_that_is_cut_off_from_its_site_is_out_of_use_within_five_seconds() {
    for members in sized(vec![11], vec![11, 20], vec![11, 80]) {
        let (world, workers) = with_workers(5, members - 3).await;
        let mut slowest = Duration::ZERO;
        for (port, gateway) in (2..).zip(GATEWAYS) {
            assert!(healthy(&world, "w4").await.is_ok());
            for other in workers.iter().map(String::as_str).chain(GATEWAYS) {
                if other != gateway {
                    world.network.cut_link(gateway, other);
                    world.network.cut_link(other, gateway);
                }
            }

            let began = Instant::now();
            world.node("w4").services().register(Service::new("w4", port)).await.unwrap();
            within(5, gateway, async || healthy(&world, "w4").await == Ok(vec![port])).await;
            slowest = slowest.max(began.elapsed());

            world.network.heal();
            sleep(seconds(15)).await;
        }
        println!("{members} members: out of use after {slowest:?}");
        assert!(slowest > seconds(1), "the gateway in use was among those that were cut off");
    }
}

#[tokio::test(start_paused = true)]
async fn a_site_that_replaces_most_of_its_hosts_answers_once_it_outnumbers_the_silent_ones() {
    let (world, workers) = with_workers(6, 5).await;
    set_seeds_of_gateways(&world, &["w5"]).await; // so that no seed shows that the hosts are dead
    world.offer("w5", 1).await;
    sleep(seconds(2)).await;
    for silent in workers[1..].iter().map(String::as_str).chain(["w3"]) {
        world.network.pause(silent);
    }
    sleep(seconds(40)).await;
    assert_eq!(healthy(&world, "web").await.unwrap_err().fault, Fault::Unreachable);
    assert_eq!(last_healthy(&world, "web").await, [1]);

    for number in 9..12 {
        world.add("w", number, "west", None).await;
    }
    world.offer("w9", 2).await;
    within(10, "it answers", async || healthy(&world, "web").await == Ok(vec![2])).await;
    assert_eq!(last_healthy(&world, "web").await, [2]);
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_restarts_without_its_only_worker_answers_for_its_own_services() {
    for is_silent in [false, true] {
        let world = World::new(7);
        world.add("w", 1, "west", Some(Gateway::new("127.0.0.1:7947").hosted())).await;
        world.add("w", 2, "west", None).await;
        world.offer("w2", 1).await;
        world.add_site("e", "east", |gateway| gateway.join(["w1.west:7947"])).await;
        sleep(seconds(15)).await;
        if is_silent {
            world.network.pause("w2");
        } else {
            world.network.crash("w2");
        }
        sleep(seconds(15)).await;

        world.restart("w1").await;
        world.node("w1").joined().await.unwrap();
        world.node("w1").services().register(Service::new("db", 3)).await.unwrap();
        world.offer("w1", 2).await;
        within(10, "db is found", async || healthy(&world, "db").await == Ok(vec![3])).await;

        sleep(seconds(45)).await;
        assert_eq!(healthy(&world, "web").await, Ok(vec![2]));
        let doubts = world.node("w1").sites().health().doubts;
        assert_eq!(doubts, usize::from(is_silent), "silence may be a cut");
    }
}
