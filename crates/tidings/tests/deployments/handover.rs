//! The example `handover` gives no shard two owners, and a deployment fails no request.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::join_all;
use tidings::Node;
use tidings_sweep::{seeds, sized};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

use super::fleet::Fleet;
use super::rules::{self, Peer, Record, Request, Role, Standing};
use super::worker;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_rolling_deployment_has_no_second_owner_no_long_gap_and_no_failed_request() {
    let mut longest_gap = Duration::ZERO;
    for seed in seeds(sized(1, 4, 1000)) {
        let gap = LocalSet::new().run_until(deploy_under_requests(seed)).await;
        assert!(gap <= SECOND / 10, "seed {seed}: a shard had no owner for {gap:?}");
        longest_gap = longest_gap.max(gap);
    }
    println!("the longest time without an owner: {longest_gap:?}");
}

async fn deploy_under_requests(seed: u64) -> Duration {
    let shards = if seed % 4 == 3 { 64 } else { 16 };
    let mut fleet = Fleet::start(seed, shards).await;
    fleet.truth.borrow_mut().stop_time = [0, 0, 500][fleet.draw(3) as usize] * SECOND / 1000;

    let client = fleet.client.clone();
    tokio::select! {
        biased;
        () = replace_all(&mut fleet) => {}
        never = keep_asking(&client, shards, seed) => match never {},
    }
    fleet.until_all_are_served().await;

    let truth = fleet.truth.borrow();
    assert_eq!(truth.violations, [""; 0], "seed {seed}");
    truth.longest_gap
}

/// One or two at a time, either by new members or by restarts.
async fn replace_all(fleet: &mut Fleet) {
    let at_once = 1 + fleet.draw(2) as usize;
    let is_restart = fleet.draw(3) == 0;

    for batch in fleet.names().chunks(at_once) {
        if !is_restart {
            for name in batch {
                fleet.start_worker(&format!("{name}-new")).await;
            }
        }
        sleep(Duration::from_millis(fleet.draw(5000))).await;
        join_all(batch.iter().map(|name| fleet.shut_down(name))).await;

        if is_restart {
            for name in batch {
                fleet.start_worker(name).await;
                until_ready(&fleet.client, name).await;
            }
        }
    }
    sleep(6 * SECOND).await;
}

async fn until_ready(client: &Node, name: &str) {
    let end = Instant::now() + 60 * SECOND;
    while client.member_keys().snapshot().get(name, "ready").is_none() {
        assert!(Instant::now() < end, "{name} does not become ready");
        sleep(SECOND / 10).await;
    }
}

/// Each request has a deadline of one second, and is retried every 20 ms.
async fn keep_asking(client: &Node, shards: usize, seed: u64) -> Infallible {
    loop {
        for shard in 0..shards {
            let deadline = Instant::now() + SECOND;
            while !is_answered(client, shard, deadline).await {
                assert!(Instant::now() < deadline, "seed {seed}: shard {shard} does not answer");
                sleep(SECOND / 50).await;
            }
            sleep(SECOND / 50).await;
        }
    }
}

async fn is_answered(client: &Node, shard: usize, deadline: Instant) -> bool {
    let keys = client.member_keys().snapshot();
    let Some(owner) = worker::owner(&keys, shard) else { return false };
    client.ask_member(owner.id, [shard as u8], deadline - Instant::now()).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn crashes_and_partitions_give_no_shard_two_owners() {
    for seed in seeds(sized(1, 6, 1000)) {
        println!("seed {seed}");
        LocalSet::new().run_until(run_with_faults(seed)).await;
    }
}

async fn run_with_faults(seed: u64) {
    let mut fleet = Fleet::start(seed, 16).await;
    fleet.network.set_loss([0.0, 0.02][fleet.draw(2) as usize]);
    sleep(10 * SECOND).await;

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

        // Short pauses let the next fault hit a handover.
        let longest = [100, 5000, 40_000][fleet.draw(3) as usize];
        sleep(Duration::from_millis(fleet.draw(longest))).await;
    }

    // One worker stays down, so that its shards need a take-over.
    fleet.network.heal();
    for name in crashed.iter().skip(1) {
        fleet.start_worker(name).await;
    }
    sleep(30 * SECOND).await;
    fleet.until_all_are_served().await;
    assert_eq!(fleet.truth.borrow().violations, [""; 0], "seed {seed}");
}

#[tokio::test(start_paused = true)]
async fn a_worker_whose_node_stops_gives_up_its_shards() {
    let steps = async {
        let fleet = Fleet::start(1, 16).await;
        let name = fleet.truth.borrow().owners[0].clone().unwrap();
        fleet.network.crash(&name);
        sleep(SECOND).await;
        assert!(!fleet.truth.borrow().owners.contains(&Some(name)));
    };
    LocalSet::new().run_until(steps).await;
}

/// Its predecessor could still be serving behind a cut.
#[tokio::test(start_paused = true)]
async fn the_others_wait_for_a_replacement_that_has_left_before_it_could_hold() {
    let steps = async {
        let mut fleet = Fleet::start(1, 16).await;
        let name = fleet.truth.borrow().owners[0].clone().unwrap();
        fleet.crash(&name).await;
        fleet.network.erase_disk(&name);
        fleet.start_worker(&name).await;
        fleet.shut_down(&name).await;

        let left = Instant::now();
        fleet.until_all_are_served().await;
        let take_over = fleet.client.take_over().await.unwrap();
        assert!(take_over.free.iter().any(|free| free.name == name));
        assert!(left.elapsed() > 5 * SECOND, "{:?}", left.elapsed());
    };
    LocalSet::new().run_until(steps).await;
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
