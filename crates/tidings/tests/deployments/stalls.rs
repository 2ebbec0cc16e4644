//! Workers of the example `handover` that run but take no part do not hold up shards unnoticed.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use tidings_sweep::{seeds, sized};
use tokio::task::LocalSet;
use tokio::time::{Instant, advance, sleep};

use super::fleet::{Fleet, PATIENCE, Truth, names_of};
use super::warnings::Warnings;
use super::watchdog::WorkerError;
use super::worker;

const SECOND: Duration = Duration::from_secs(1);
/// What `examples/handover/README.md` asks of a supervisor.
const RESTART_DELAY: Duration = Duration::from_secs(20);
/// The same if two workers can be in a crash loop at once.
const RESTART_DELAY_OF_TWO: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn a_crash_loop_with_the_documented_delay_holds_up_no_shard_for_a_minute() {
    // A worker crashes before it may hold, while it loads, or after it has begun to serve.
    for (size, uptime) in
        sized(&[(3, 3)][..], &[(5, 3), (3, 14)], &[(3, 3), (5, 14), (10, 3), (5, 25)])
    {
        for seed in seeds(sized(1, 1, 20)) {
            let steps = longest_outage_in_crash_loop(seed, *size, *uptime * SECOND);
            let outage = LocalSet::new().run_until(steps).await;

            println!("{size} workers, up for {uptime} s, seed {seed}: {outage:?}");
            assert!(outage < RESTART_DELAY);
        }
    }
}

async fn longest_outage_in_crash_loop(seed: u64, size: usize, uptime: Duration) -> Duration {
    let mut fleet = Fleet::start(seed, size, 16).await;
    let name = fleet.owner_of(0);
    let truth = Rc::clone(&fleet.truth);

    let looping = async {
        let end = Instant::now() + 70 * SECOND;
        while Instant::now() < end {
            fleet.crash(&name).await;
            sleep(RESTART_DELAY).await;
            fleet.start_worker(&name).await;
            sleep(uptime).await;
        }
    };
    let longest = longest_outage(&truth, looping).await;

    fleet.assert_no_second_owner();
    longest
}

#[tokio::test(start_paused = true)]
async fn two_crash_loops_with_the_longer_delay_hold_up_no_shard_for_a_minute() {
    for seed in seeds(sized(1, 4, 80)) {
        let outage = LocalSet::new().run_until(longest_outage_in_two_loops(seed)).await;
        println!("seed {seed}: {outage:?}");
        assert!(outage < RESTART_DELAY_OF_TWO);
    }
}

async fn longest_outage_in_two_loops(seed: u64) -> Duration {
    let mut fleet = Fleet::start(seed, 5, 16).await;
    let truth = Rc::clone(&fleet.truth);
    let uptime = 1 + fleet.draw(25);
    let delay = RESTART_DELAY_OF_TWO.as_secs();
    let loops = [("w3", 0), ("w4", fleet.draw(delay + uptime))];

    let looping = async {
        for second in 0..3 * (delay + uptime) {
            for (name, first_crash) in loops {
                match second.checked_sub(first_crash).map(|since| since % (delay + uptime)) {
                    Some(0) => fleet.crash(name).await,
                    Some(down) if down == delay => fleet.start_worker(name).await,
                    _ => {}
                }
            }
            sleep(SECOND).await;
        }
    };
    let longest = longest_outage(&truth, looping).await;

    fleet.assert_no_second_owner();
    longest
}

/// The longest time for which some shard has no owner while the faults go on.
async fn longest_outage(truth: &RefCell<Truth>, faults: impl Future<Output = ()>) -> Duration {
    let mut longest = Duration::ZERO;
    let watching = async {
        let mut served_at = Instant::now();
        loop {
            sleep(SECOND / 10).await;
            longest = longest.max(served_at.elapsed());
            if truth.borrow().owners.iter().all(|owners| !owners.is_empty()) {
                served_at = Instant::now();
            }
        }
    };
    tokio::select! {
        biased;
        () = faults => {}
        () = watching => {}
    }
    longest
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_a_full_disk_keeps_from_holding_ends_and_its_shards_move() {
    let steps = async {
        let mut fleet = Fleet::start(1, 5, 16).await;
        let full = fleet.owner_of(0);
        let other = fleet.names().into_iter().rfind(|name| *name != full).unwrap();
        fleet.network.fill_disk(&full);
        fleet.shut_down(&other).await;
        fleet.start_worker(&other).await;

        sleep(50 * SECOND).await;
        assert!(!fleet.has_one_owner_each());
        sleep(25 * SECOND).await;
        assert_eq!(fleet.truth.borrow().errors, [format!("{full}: {}", WorkerError::Excluded)]);

        fleet.network.crash(&full); // its process ends with the error
        sleep(RESTART_DELAY).await;
        assert!(fleet.has_one_owner_each());
        assert_eq!(fleet.truth.borrow().second_owners, [""; 0]);
    };
    LocalSet::new().run_until(steps).await;
}

#[tokio::test(start_paused = true)]
async fn a_long_pause_ends_no_worker() {
    let steps = async {
        let fleet = Fleet::start(1, 3, 16).await;

        // One jump of the clock is what all processes see after their host was suspended.
        advance(70 * SECOND).await;
        fleet.until_settled(PATIENCE).await;
        assert_eq!(fleet.truth.borrow().errors, [""; 0]);
    };
    LocalSet::new().run_until(steps).await;
}

#[tokio::test(start_paused = true)]
async fn a_warning_names_the_worker_that_holds_up_a_failover() {
    let log = Warnings::record();
    let steps = async {
        let mut fleet = Fleet::start(1, 3, 16).await;
        let idle = worker::configure(fleet.network.node("idle"), fleet.config.clone());
        let _idle = idle.join(&fleet.seeds).start().await.unwrap();
        sleep(70 * SECOND).await;
        assert_eq!(log.containing("no owner"), [""; 0]);

        fleet.crash(&fleet.owner_of(0)).await;
        sleep(70 * SECOND).await;
        let warnings = log.containing("no owner");
        assert_eq!(warnings.len(), 2);
        assert!(warnings.iter().all(|line| line.contains(r#"["idle"]"#)), "{warnings:#?}");
    };
    LocalSet::new().run_until(steps).await;
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_cannot_publish_all_its_shards_ends_with_the_error() {
    let steps = async {
        let mut fleet = Fleet::new(1, &names_of(1), 64);
        fleet.start_worker("w0").await;
        let own_keys = (0..16_330).map(|number| (number.to_string(), Some("")));
        fleet.node("w0").member_keys().write(own_keys).await.unwrap();

        sleep(30 * SECOND).await;
        let errors = &fleet.truth.borrow().errors;
        assert!(errors.len() == 1 && errors[0].contains("16384"), "{errors:?}");
    };
    LocalSet::new().run_until(steps).await;
}
