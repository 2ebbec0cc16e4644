//! The example `handover` gives no shard two owners, and a deployment fails no request.

use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use tidings::Node;
use tidings_sweep::{seeds, sized};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

use super::fleet::{Fleet, PATIENCE, SIZES, Truth, seeds_of};
use super::rules::{self, Peer, Record, Request, Role, Standing};
use super::worker;
use crate::meter::allocations;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_rolling_deployment_has_no_second_owner_no_long_gap_and_no_failed_request() {
    let mut longest_gap = Duration::ZERO;
    for seed in seeds(sized(3, 12, 1000)) {
        println!("seed {seed}");
        let gap = LocalSet::new().run_until(deploy_under_requests(seed)).await;
        assert!(gap <= SECOND / 10, "a shard had no owner for {gap:?}");
        longest_gap = longest_gap.max(gap);
    }
    println!("the longest time without an owner: {longest_gap:?}");
}

async fn deploy_under_requests(seed: u64) -> Duration {
    let shards = if seed % 4 == 3 { 64 } else { 16 };
    let mut fleet = Fleet::start(seed, SIZES[seed as usize % SIZES.len()], shards).await;
    fleet.truth.borrow_mut().stop_time = [0, 0, 500][fleet.draw(3) as usize] * SECOND / 1000;

    let truth = Rc::clone(&fleet.truth);
    tokio::select! {
        biased;
        () = replace_all(&mut fleet) => {}
        never = keep_asking(&truth, shards) => match never {},
    }

    fleet.assert_no_second_owner();
    truth.borrow().longest_gap
}

/// A minority at a time, or one of two, either by new members or by restarts.
async fn replace_all(fleet: &mut Fleet) {
    let names = fleet.names();
    let at_once = if names.len() < 5 { 1 } else { 1 + fleet.draw(2) as usize };
    let is_restart = fleet.draw(3) == 0;

    for batch in names.chunks(at_once) {
        if !is_restart {
            fleet.seeds = seeds_of(&fleet.names());
            for name in batch {
                fleet.start_worker(&format!("{name}-new")).await;
            }
        }
        until_one_stays_ready(fleet, batch).await;
        sleep(Duration::from_millis(fleet.draw(5000))).await;
        join_all(batch.iter().map(|name| fleet.shut_down(name))).await;

        if is_restart {
            for name in batch {
                fleet.start_worker(name).await;
                until(|| is_ready(fleet.node(name), name)).await;
            }
        }
    }
    fleet.until_settled(PATIENCE).await;
}

async fn until_one_stays_ready(fleet: &Fleet, leaving: &[String]) {
    let staying = Vec::from_iter(fleet.names().into_iter().filter(|name| !leaving.contains(name)));
    until(|| staying.iter().any(|name| is_ready(fleet.node(&leaving[0]), name))).await;
}

fn is_ready(reader: &Node, name: &str) -> bool {
    reader.member_keys().snapshot().get(name, "ready").is_some()
}

async fn until(condition: impl Fn() -> bool) {
    let end = Instant::now() + 60 * SECOND;
    while !condition() {
        assert!(Instant::now() < end, "a worker does not become ready");
        sleep(SECOND / 10).await;
    }
}

/// Each request has a deadline of one second, and is retried every 20 ms.
async fn keep_asking(truth: &RefCell<Truth>, shards: usize) -> Infallible {
    loop {
        for shard in 0..shards {
            let deadline = Instant::now() + SECOND;
            while !is_answered(truth, shard, deadline).await {
                assert!(Instant::now() < deadline, "shard {shard} does not answer");
                sleep(SECOND / 50).await;
            }
            sleep(SECOND / 50).await;
        }
    }
}

/// The request arrives at any worker, as behind a load balancer, and goes on to the owner.
async fn is_answered(truth: &RefCell<Truth>, shard: usize, deadline: Instant) -> bool {
    let entry = {
        let truth = &mut *truth.borrow_mut();
        let place = truth.rng.below(truth.nodes.len() as u64) as usize;
        truth.nodes.values().nth(place).unwrap().clone()
    };

    let keys = entry.member_keys().snapshot();
    let Some(owner) = worker::owner(&keys, shard) else { return false };
    entry.ask_member(owner.id, [shard as u8], deadline - Instant::now()).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn unrelated_writes_cost_a_worker_nothing_for_each_shard() {
    let few = LocalSet::new().run_until(allocations_of_unrelated_writes(1)).await;
    let many = LocalSet::new().run_until(allocations_of_unrelated_writes(128)).await;

    println!("allocations for each write: {few:?} with one shard, and {many:?} with 128");
    for (few, many) in few.into_iter().zip(many) {
        assert!(many < few + 128, "{many} against {few}");
    }
}

/// Of all workers together, for a member key, a tag, a gossip key and an event.
async fn allocations_of_unrelated_writes(shards: usize) -> [u64; 4] {
    let fleet = Fleet::start(1, 3, shards).await;
    let node = fleet.node("w0");
    let keyspace = node.keyspace("kv");

    [
        allocations_of(async |load| node.member_keys().set("load", load).await.unwrap()).await,
        allocations_of(async |load| node.set_tag("load", load).await.unwrap()).await,
        allocations_of(async |load| drop(keyspace.set("load", load).await.unwrap())).await,
        allocations_of(async |load| _ = node.emit("load", load).await.unwrap()).await,
    ]
}

async fn allocations_of(write: impl AsyncFn(String)) -> u64 {
    let before = allocations();
    for load in 0..10 {
        write(load.to_string()).await;
        sleep(SECOND / 5).await;
    }
    (allocations() - before) / 10
}

#[test]
fn only_a_release_or_the_agreement_of_all_lets_an_heir_serve() {
    let request = Request { generation: 7, heir: 1 };
    let asking = Record { role: Role::Asking, request };
    let serves = |role, request, is_in_step, standing| {
        let peers = [Peer { record: Record { role, request }, is_in_step }];
        rules::next(asking, 1, standing, &peers).role == Role::Serving
    };

    assert!(serves(Role::Released, request, false, Standing::MayHold));
    assert!(serves(Role::Idle, request, true, Standing::Preferred));

    assert!(!serves(Role::Released, request, true, Standing::MayNotHold));
    assert!(!serves(Role::Idle, request, false, Standing::Preferred));
    for other in
        [Request::default(), Request { heir: 2, ..request }, Request { generation: 6, ..request }]
    {
        assert!(!serves(Role::Released, other, true, Standing::Preferred));
        assert!(!serves(Role::Idle, other, true, Standing::Preferred));
    }
}
