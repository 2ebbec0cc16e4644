//! Spares take the places of voters that retire, stop or are removed.

use std::cell::RefCell;
use std::time::Duration;

use tidings::strong::Strong;
use tidings_consensus::service::Remainder;
use tidings_sweep::soak;
use tokio::time::{Instant, sleep};

use crate::consensus::cluster::{Cluster, VOTERS, names, pass, until};

/// Shorter than the default, to spare the tests a minute of heartbeats for each voter.
const LEFT_AFTER: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Retire,
    Terminate,
    KillAndRemove,
}

impl Cluster {
    async fn start_voter(&mut self, name: &str, zone: &str) {
        let builder = self.network.node(name).data_dir("data").strong("s/").voter();
        self.start_with(name, builder.tag("zone", zone).replace_left_voter_after(LEFT_AFTER)).await;
    }

    /// The voters are in zones of their own names.
    async fn zoned(seed: u64) -> Cluster {
        let mut cluster = Cluster::empty(seed);
        for name in ["x", "y"] {
            cluster.start(name).await;
        }
        for name in VOTERS {
            cluster.start_voter(name, name).await;
        }
        pass(2).await;
        cluster.on("x").init(names(&VOTERS), false).await.unwrap();
        cluster.set("x", "s/kept", "1").await;
        pass(1).await;
        cluster
    }

    async fn voter_names(&self) -> Vec<String> {
        self.status().await;
        self.voters().into_keys().collect()
    }

    /// Returns when an operator or an autoscaling group would go on to the next host.
    async fn take_down(&self, name: &str, way: Way) {
        match way {
            Way::Retire => self.node(name).retire().await.unwrap(),
            Way::Terminate => self.node(name).leave().await.unwrap(),
            Way::KillAndRemove => {
                self.network.crash(name);
                let removes = async || self.node("x").force_leave(name, false).await.is_ok();
                until("gossip has found the failure", removes).await;
            }
        }
        self.network.erase_disk(name);
    }
}

/// Writes new keys, and tries to take the lock that another node holds. Never returns.
async fn keep_working(holder: Strong, rival: Strong, acknowledged: &RefCell<Vec<String>>) {
    for n in 0_u64.. {
        let key = format!("s/key/{n}");
        if holder.set(&key, &key).await.is_ok() {
            acknowledged.borrow_mut().push(key);
        }
        let taken = rival.try_lock("s/lock").await;
        assert!(!matches!(taken, Ok(Some(_))), "the lock was granted twice");
        sleep(Duration::from_millis(700)).await;
    }
}

async fn replace_all_twice(way: Way, seed: u64) {
    let mut cluster = Cluster::zoned(seed).await;
    let (holder, rival) = (cluster.node("x").strong(), cluster.node("y").strong());
    let (lock, acknowledged) = (holder.lock("s/lock").await.unwrap(), RefCell::new(Vec::new()));
    let replacing = async {
        let all = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
        for hosts in all.windows(4) {
            cluster.start_voter(hosts[3], "new").await;
            pass(1).await;
            let before = acknowledged.borrow().len();
            cluster.take_down(hosts[0], way).await;
            if way == Way::Terminate {
                sleep(LEFT_AFTER + Duration::from_secs(2)).await;
            }
            assert_eq!(cluster.voter_names().await, &hosts[1..], "{way:?}, seed {seed}");
            until("a further write", async || acknowledged.borrow().len() > before).await;
        }
    };
    tokio::select! {
        biased;
        () = lock.lost() => panic!("the holder has lost its lock: {way:?}, seed {seed}"),
        () = keep_working(holder.clone(), rival.clone(), &acknowledged) => unreachable!(),
        () = replacing => {}
    }
    let kept = rival.list("s/key/").await.unwrap();
    for key in acknowledged.take() {
        let is_kept = kept.iter().any(|it| *it.key == *key.as_bytes() && it.value == it.key);
        assert!(is_kept, "{key} is lost: {way:?}, seed {seed}");
    }
    let token = lock.token();
    lock.release().await.unwrap();
    assert!(rival.lock("s/lock").await.unwrap().token() > token);
}

fn seeds() -> std::ops::Range<u64> {
    0..if soak() { 30 } else { 1 }
}

#[tokio::test(start_paused = true)]
async fn all_voters_retire_twice_over_under_a_held_lock() {
    for seed in seeds() {
        replace_all_twice(Way::Retire, seed).await;
    }
}

#[tokio::test(start_paused = true)]
async fn all_voters_are_terminated_twice_over_under_a_held_lock() {
    for seed in seeds() {
        replace_all_twice(Way::Terminate, seed).await;
    }
}

#[tokio::test(start_paused = true)]
async fn all_voters_are_killed_and_removed_twice_over_under_a_held_lock() {
    for seed in seeds() {
        replace_all_twice(Way::KillAndRemove, seed).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_spare_that_starts_after_a_removal_takes_over_at_once() {
    let mut cluster = Cluster::founded(2).await;
    cluster.take_down("b", Way::KillAndRemove).await;
    pass(3).await;
    cluster.start("d").await;
    pass(3).await;
    assert_eq!(cluster.voter_names().await, ["a", "c", "d"]);
}

#[tokio::test(start_paused = true)]
async fn a_restart_swaps_nothing_and_a_longer_absence_does() {
    let mut cluster = Cluster::zoned(1).await;
    cluster.start_voter("d", "d").await;
    let ((leader, others), before) = (cluster.roles().await, cluster.voters());
    cluster.node(leader).leave().await.unwrap();
    cluster.node(leader).stop().await;
    pass(1).await;
    cluster.start_voter(leader, leader).await;
    cluster.until_healthy(&VOTERS).await;
    assert_eq!(cluster.voters(), before);

    let stopped = Instant::now();
    cluster.node(leader).leave().await.unwrap();
    cluster.until_healthy(&[others[0], others[1], "d"]).await;
    assert!((LEFT_AFTER..2 * LEFT_AFTER).contains(&stopped.elapsed()), "{:?}", stopped.elapsed());
}

#[tokio::test(start_paused = true)]
async fn voters_that_are_terminated_faster_than_they_are_replaced_keep_the_log() {
    let mut cluster = Cluster::founded(2).await;
    for (old, new) in [("a", "d"), ("b", "e"), ("c", "f")] {
        cluster.start(new).await;
        pass(2).await;
        cluster.take_down(old, Way::Terminate).await;
        cluster.check_works("x").await;
    }
    assert_eq!(cluster.voter_names().await, ["a", "d", "e"]);
}

#[tokio::test(start_paused = true)]
async fn a_spare_of_the_same_zone_is_preferred_and_then_one_of_a_zone_without_voters() {
    let mut cluster = Cluster::zoned(3).await;
    for (name, zone) in [("d", "c"), ("e", "unused"), ("f", "a")] {
        cluster.start_voter(name, zone).await;
    }
    pass(2).await;
    cluster.take_down("a", Way::Retire).await;
    assert_eq!(cluster.voter_names().await, ["b", "c", "f"]);
    cluster.take_down("b", Way::Retire).await;
    assert_eq!(cluster.voter_names().await, ["c", "e", "f"]);
}

#[tokio::test(start_paused = true)]
async fn all_voters_can_retire_at_once_although_a_spare_has_just_died() {
    let mut cluster = Cluster::founded(4).await;
    for name in ["d", "e", "f", "g"] {
        cluster.start(name).await;
    }
    pass(2).await;
    cluster.network.crash("d");
    let retire = |name| cluster.take_down(name, Way::Retire);
    tokio::join!(biased; retire("a"), retire("b"), retire("c"));
    cluster.until_healthy(&["e", "f", "g"]).await;
    cluster.check_works("x").await;
}

#[tokio::test(start_paused = true)]
async fn a_spare_that_comes_after_a_retirement_does_not_wait_and_a_retired_node_can_return() {
    let mut cluster = Cluster::founded(5).await;
    cluster.node("a").retire().await.unwrap();
    cluster.node("a").stop().await;
    let started = Instant::now();
    cluster.start("d").await;
    cluster.until_healthy(&["b", "c", "d"]).await;
    assert!(started.elapsed() < Duration::from_secs(5));

    cluster.start("a").await;
    pass(3).await;
    cluster.take_down("b", Way::Retire).await;
    assert_eq!(cluster.voter_names().await, ["a", "c", "d"]);
}

#[tokio::test(start_paused = true)]
async fn a_voter_knows_whether_the_quorum_would_end_with_it() {
    let mut cluster = Cluster::storing(6).await;
    let without = async |cluster: &Cluster, name| cluster.on(name).remainder().await.unwrap();
    let left = |working, has_spare| Some(Remainder { voters: 3, working, has_spare });
    assert_eq!(without(&cluster, "a").await, left(2, false));
    cluster.network.crash("b");
    pass(3).await;
    assert_eq!(without(&cluster, "a").await, left(1, false));
    cluster.start("d").await;
    pass(2).await;
    assert_eq!(without(&cluster, "a").await, left(1, true));
    for name in ["d", "x"] {
        assert_eq!(without(&cluster, name).await, None);
    }
    assert!(!cluster.on("d").lacks_quorum().await);
    cluster.network.crash("c");
    pass(3).await;
    assert_eq!(without(&cluster, "a").await, left(0, false));
    assert!(cluster.on("d").lacks_quorum().await);
}
