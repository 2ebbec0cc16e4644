//! How voters come and go, and what requests get meanwhile.

use std::time::Duration;

use tidings::watch::Alarm;
use tidings_consensus::Error;
use tokio::time::{Instant, timeout};

use crate::consensus::cluster::{Cluster, REPLACE_AFTER, VOTERS, blocked, names, pass, until};

fn replaced(old: &str, new: &str) -> Alarm {
    Alarm::ConsensusVoterReplaced { old: old.to_owned(), new: new.to_owned() }
}

#[tokio::test(start_paused = true)]
async fn the_voters_can_grow_shrink_and_change_completely() {
    let mut cluster = Cluster::founded(1).await;
    cluster.start("d").await;
    cluster.start("e").await;
    pass(2).await;
    for voters in [&["a", "b", "c", "d", "e"][..], &["d"], &VOTERS, &["d", "e"]] {
        cluster.on("x").set_voters(names(voters)).await.unwrap();
        cluster.until_healthy(voters).await;
        cluster.check_works("x").await;
    }
    VOTERS.iter().for_each(|name| cluster.network.crash(name));
    cluster.check_works("x").await;
    let reason = blocked(cluster.on("x").set_voters(names(&["a", "b", "d"])).await);
    assert!(reason.contains("\"a\" does not answer"), "{reason}");
    assert_eq!(cluster.alarms(), []);
}

#[tokio::test(start_paused = true)]
async fn a_removed_voter_leaves_the_log_and_can_return_at_once() {
    let mut cluster = Cluster::founded(20).await;
    cluster.start("d").await;
    pass(2).await;
    for _ in 0..3 {
        for voters in [["a", "b", "d"], ["b", "c", "d"], VOTERS] {
            cluster.on("x").set_voters(names(&voters)).await.unwrap();
        }
    }
    pass(2).await;
    assert_eq!(cluster.on("d").counters().voter, None, "it runs no Raft, so it does not campaign");
    cluster.check_works("d").await;
}

#[tokio::test(start_paused = true)]
async fn voters_that_have_only_just_lost_their_majority_are_refused() {
    let cluster = Cluster::founded(21).await;
    let (leader, [paused, _]) = cluster.roles().await;
    cluster.network.pause(paused);
    let reason = blocked(cluster.on("x").set_voters(names(&[leader, paused])).await);
    assert!(reason.contains(&format!("{paused:?}")), "{reason}");
    cluster.check_works("x").await;
}

#[tokio::test(start_paused = true)]
async fn a_spare_replaces_a_dead_voter_after_the_set_time() {
    let mut cluster = Cluster::founded(2).await;
    cluster.start("d").await;
    let (dead, [first, second]) = cluster.roles().await;
    cluster.network.crash(dead);
    let died = Instant::now();
    cluster.until_alarm(Alarm::ConsensusVoterSilent { name: dead.to_owned() }).await;
    cluster.until_alarm(replaced(dead, "d")).await;
    assert!(died.elapsed() > REPLACE_AFTER);
    cluster.until_healthy(&[first, second, "d"]).await;

    cluster.start(dead).await;
    let term = cluster.status().await.term;
    pass(5).await;
    assert_eq!(cluster.status().await.term, term, "the old voter disturbs nobody");
    cluster.check_works(dead).await;
    cluster.network.crash(first);
    cluster.check_works("x").await;
}

#[tokio::test(start_paused = true)]
async fn a_wiped_voter_is_admitted_again_at_once() {
    let mut cluster = Cluster::founded(3).await;
    for name in VOTERS {
        let before = cluster.voters()[name];
        cluster.network.erase_disk(name);
        cluster.start(name).await;
        let started = Instant::now();
        cluster.until_alarm(replaced(name, name)).await;
        assert!(started.elapsed() < REPLACE_AFTER);
        cluster.until_healthy(&VOTERS).await;
        assert_ne!(cluster.voters()[name], before);
    }
    cluster.check_works("x").await;
}

#[tokio::test(start_paused = true)]
async fn a_wiped_voter_does_not_help_to_elect_one_that_lacks_a_write() {
    let mut cluster = Cluster::founded(4).await;
    let (leader, [wiped, behind]) = cluster.roles().await;
    cluster.network.crash(behind);
    cluster.set("x", "s/late", "acknowledged").await;
    cluster.network.crash(leader);
    cluster.network.erase_disk(wiped);
    cluster.start(behind).await;
    cluster.start(wiped).await;
    pass(20).await;
    for on in [behind, wiped, "x"] {
        assert!(matches!(cluster.get(on, "s/late").await, Err(Error::NoQuorum { .. })));
    }
    cluster.start(leader).await;
    cluster.until_healthy(&VOTERS).await;
    assert_eq!(cluster.get(wiped, "s/late").await.unwrap().as_deref(), Some("acknowledged"));
}

#[tokio::test(start_paused = true)]
async fn a_voter_whose_disk_was_rolled_back_is_reported_and_replaced() {
    let mut cluster = Cluster::founded(5).await;
    let (_, [name, _]) = cluster.roles().await;
    let (before, copy) = (cluster.voters()[name], cluster.disk(name).copy());
    cluster.set("x", "s/late", "v").await;
    cluster.until_healthy(&VOTERS).await;
    cluster.network.crash(name);
    cluster.disk(name).roll_back(&copy);
    cluster.start(name).await;
    cluster.until_alarm(Alarm::ConsensusVoterRolledBack { name: name.to_owned() }).await;
    cluster.until_alarm(replaced(name, name)).await;
    cluster.until_healthy(&VOTERS).await;
    assert_ne!(cluster.voters()[name], before);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stops_or_leaves_hands_over_first() {
    for leaves in [false, true] {
        let cluster = Cluster::founded(6).await;
        let (leader, followers) = cluster.roles().await;
        let began = Instant::now();
        let stopping = async {
            match leaves {
                true => cluster.node(leader).leave().await.unwrap(),
                false => cluster.node(leader).stop().await,
            }
        };
        let taking_over = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            assert_eq!(cluster.try_set("x", "s/k", "v").await, Ok(()));
            assert!(followers.iter().any(|it| cluster.on(it).counters().voter.unwrap().leads));
            assert!(began.elapsed() < Duration::from_millis(300), "sooner than any election");
        };
        tokio::join!(stopping, taking_over);
        let stopped = Instant::now();
        assert_eq!(cluster.try_set("x", "s/k", "v").await, Ok(()));
        assert!(stopped.elapsed() < Duration::from_millis(200), "sooner than any election");
        // For one more second, the former leader answers those that still write to it.
        assert!(leaves || began.elapsed() < Duration::from_millis(1300));
        assert!(followers.contains(&cluster.roles().await.0));
        assert_eq!(cluster.try_set(leader, "s/k", "v").await, Err(Error::Stopped));
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_requests_fail_soon_and_name_the_silent_voters() {
    for (fault, leader_survives) in [("crash", true), ("pause", false), ("partition", true)] {
        let cluster = Cluster::founded(7).await;
        let (leader, [first, second]) = cluster.roles().await;
        let (survivor, mut silent) =
            if leader_survives { (leader, [first, second]) } else { (first, [leader, second]) };
        silent.sort_unstable();
        silent.iter().for_each(|name| match fault {
            "crash" => cluster.network.crash(name),
            "pause" => cluster.network.pause(name),
            _ => cluster.network.partition([*name]),
        });
        pass(1).await;
        let (limit, expected) =
            (Duration::from_secs(3), Error::NoQuorum { silent: names(&silent) });
        for on in ["x", survivor] {
            let written = timeout(limit, cluster.try_set(on, "s/kept", "lost")).await;
            assert_eq!(written, Ok(Err(expected.clone())), "{fault}, on {on}");
            let read = timeout(limit, cluster.get(on, "s/kept")).await;
            assert_eq!(read, Ok(Err(expected.clone())), "{fault}, on {on}");
        }
        cluster.until_alarm(Alarm::ConsensusNoQuorum { silent: names(&silent) }).await;
        cluster.node("x").keyspace("kv").set("ordinary", "works").await.unwrap();
        if fault != "crash" {
            cluster.network.heal();
            silent.iter().for_each(|name| cluster.network.resume(name));
            cluster.check_works("x").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_stops_only_its_voter_until_there_is_room() {
    let cluster = Cluster::founded(8).await;
    let ((leader, _), before) = (cluster.roles().await, cluster.voters());
    cluster.network.fill_disk(leader);
    cluster.check_works("x").await;
    let reason = "consensus.redb: the disk is full";
    let is_reported =
        |alarm: &Alarm| alarm.name() == "consensus_storage" && alarm.to_string().contains(reason);
    until("the alarm", async || cluster.alarms().iter().any(is_reported)).await;
    cluster.check_works(leader).await;
    cluster.network.repair_disk(leader);
    cluster.until_healthy(&VOTERS).await;
    assert_eq!(cluster.voters(), before);
}

#[tokio::test(start_paused = true)]
async fn no_write_is_acknowledged_while_a_majority_of_disks_hangs() {
    let cluster = Cluster::founded(9).await;
    let (_, followers) = cluster.roles().await;
    followers.iter().for_each(|name| cluster.network.stall_disk(name));
    assert!(cluster.try_set("x", "s/k", "v").await.is_err());
    cluster.network.repair_disk(followers[0]);
    cluster.check_works("x").await;
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_everything_keeps_the_voters_and_the_keys() {
    let mut cluster = Cluster::founded(10).await;
    let before = cluster.voters();
    for crashes in [true, false] {
        for name in ["a", "b", "c", "x"] {
            match crashes {
                true => cluster.network.crash(name),
                false => cluster.node(name).stop().await,
            }
        }
        // The first node comes back at another address, and reaches nobody for a while.
        cluster.network.change_address("c");
        cluster.start("c").await;
        pass(15).await;
        for name in ["x", "b", "a"] {
            cluster.start(name).await;
        }
        cluster.check_works("x").await;
        cluster.until_healthy(&VOTERS).await;
        assert_eq!(cluster.voters(), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_spare_stays_one_under_a_new_identity() {
    let mut cluster = Cluster::founded(11).await;
    cluster.start("d").await;
    pass(2).await;
    let identity = cluster.node("d").id();
    cluster.network.partition(["d"]);
    until("it is retired", async || cluster.node("a").force_leave("d", true).await.is_ok()).await;
    cluster.network.heal();
    until("a new identity", async || cluster.node("d").id() != identity).await;
    let is_listed = async || cluster.status().await.voters.iter().any(|row| row.voter.name == "d");
    until("it is a spare again", is_listed).await;
    assert!(cluster.node("a").members().iter().all(|member| member.tags.is_empty()));
}
