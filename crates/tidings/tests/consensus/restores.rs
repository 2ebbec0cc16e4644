//! All voters lose their logs, or are rolled back to different moments.

use std::time::Duration;

use tidings::strong;
use tidings_consensus::model::Scope;
use tidings_consensus::raft::MemoryDisk;
use tidings_consensus::service::Consistency;
use tidings_sweep::{is_quick, soak};
use tokio::time::sleep;

use crate::consensus::cluster::{Cluster, VOTERS, blocked, bytes, conflict, names, pass, until};

async fn wipe(cluster: &mut Cluster, voters: &[&str]) {
    for name in voters {
        cluster.network.crash(name);
        cluster.network.erase_disk(name);
    }
    for name in voters {
        cluster.start(name).await;
    }
    pass(10).await;
}

async fn roll_back(cluster: &mut Cluster, name: &str, copy: &MemoryDisk) {
    cluster.disk(name).roll_back(copy);
    cluster.start(name).await;
}

fn crash_all(cluster: &Cluster) {
    VOTERS.iter().for_each(|name| cluster.network.crash(name));
}

/// Each voter's own copy has the same keys.
async fn check_agree(cluster: &Cluster) {
    cluster.check_works("x").await;
    cluster.until_healthy(&VOTERS).await;
    let mut copies = Vec::new();
    for name in VOTERS {
        let all = Scope { key: bytes("s/"), is_prefix: true };
        copies.push(cluster.on(name).read(all, Consistency::Stale, None).await.unwrap().entries);
    }
    assert!(copies.iter().all(|copy| *copy == copies[0]), "{copies:?}");
}

#[tokio::test(start_paused = true)]
async fn an_empty_log_replaces_one_that_all_voters_have_lost() {
    let mut cluster = Cluster::founded(1).await;
    let token = cluster.acquire("s/lock").await.unwrap();
    wipe(&mut cluster, &VOTERS).await;
    let remedy = cluster.status().await.remedy.unwrap();
    assert!(remedy.contains("`tidings consensus recover --empty a b c`"), "{remedy}");
    assert!(conflict(cluster.on("x").init(names(&VOTERS), false).await).contains("--empty"));
    assert!(blocked(cluster.on("x").salvage().await).contains("--empty"));

    let status = cluster.node("x").strong().recover_empty(VOTERS).await.unwrap();
    assert!(status.withholds_locks && status.remedy.is_none(), "{status:?}");
    assert_eq!(cluster.get("a", "s/kept").await, Ok(None));
    cluster.set("b", "s/kept", "1").await;
    check_agree(&cluster).await;
    pass(61).await;
    assert!(cluster.acquire("s/lock").await.unwrap() > token);
}

#[tokio::test(start_paused = true)]
async fn no_empty_log_is_founded_while_a_voter_has_a_copy_or_may_have_one() {
    let mut cluster = Cluster::founded(2).await;
    wipe(&mut cluster, &["a", "b"]).await;
    let remedy = cluster.status().await.remedy.unwrap();
    assert!(remedy.contains("`tidings consensus recover a b c`"), "{remedy}");
    let refused = conflict(cluster.on("x").recover_empty(names(&["a"]), true).await);
    assert!(refused.contains("\"c\" has a copy"), "{refused}");

    cluster.network.crash("c");
    pass(15).await;
    let refused = cluster.node("x").strong().recover_empty(["a"]).await.unwrap_err();
    assert!(matches!(&refused, strong::Error::Conflict { .. }), "{refused}");
    assert!(refused.to_string().contains("\"c\" may have a copy"), "{refused}");
    cluster.on("x").recover_empty(names(&["a"]), true).await.unwrap();
    cluster.set("x", "s/new", "v").await;
}

/// The two older voters can elect a leader before the newest one runs. They then use its positions,
/// and even its terms, for other entries.
#[tokio::test(start_paused = true)]
async fn voters_that_were_rolled_back_to_different_moments_agree_again() {
    let is_soak = soak();
    for seed in if is_soak { Vec::from_iter(0..64) } else { vec![1, 7, 10] } {
        println!("seed {seed}");
        let [has_elected, is_late, has_two_terms, loses_client] =
            [1, 2, 4, 8].map(|bit| seed & bit != 0);
        let mut cluster = Cluster::founded(seed).await;
        let a = cluster.disk("a").copy();
        cluster.set("x", "s/second", "v").await;
        pass(2).await;
        let b = cluster.disk("b").copy();
        if has_elected {
            restart(&mut cluster, &VOTERS).await;
        }
        for value in ["1", "2", "3"] {
            cluster.set("x", &format!("s/lost/{value}"), value).await;
        }
        pass(2).await;
        let c = cluster.disk("c").copy();
        cluster.set("x", "s/after", "v").await;
        crash_all(&cluster);
        if loses_client {
            wipe(&mut cluster, &["x"]).await;
        }
        roll_back(&mut cluster, "a", &a).await;
        roll_back(&mut cluster, "b", &b).await;
        if is_late {
            pass(5).await;
            for value in 0..6 {
                cluster.set("a", &format!("s/new/{value}"), "v").await;
            }
            if has_two_terms {
                restart(&mut cluster, &["a", "b"]).await;
            }
        }
        roll_back(&mut cluster, "c", &c).await;
        pass(15).await;
        check_agree(&cluster).await;
        assert_eq!(cluster.status().await.remedy, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_ahead_in_the_leaders_own_term_is_replaced_without_a_write() {
    let mut was_ahead = false;
    for seed in 0..4 {
        let mut cluster = Cluster::founded(seed).await;
        let copies = VOTERS.map(|name| cluster.disk(name).copy());
        restart(&mut cluster, &VOTERS).await;
        cluster.set("x", "s/lost", "v").await;
        pass(2).await;
        let (leader, [ahead, other]) = cluster.roles().await;
        let term = cluster.status().await.term;
        crash_all(&cluster);
        for (name, copy) in VOTERS.iter().zip(&copies).filter(|(name, _)| **name != ahead) {
            roll_back(&mut cluster, name, copy).await;
        }
        was_ahead |= cluster.roles().await.0 == leader && cluster.status().await.term == term;
        cluster.start(ahead).await;
        cluster.until_healthy(&VOTERS).await;
        let all = || Scope { key: bytes("s/"), is_prefix: true };
        let read = async |name| cluster.on(name).read(all(), Consistency::Stale, None).await;
        assert_eq!(read(ahead).await.unwrap().entries, read(other).await.unwrap().entries);
    }
    assert!(was_ahead, "no seed elects the same leader in the same term");
}

#[tokio::test(start_paused = true)]
async fn voters_with_the_same_entry_ids_and_other_keys_are_found_and_keep_those_of_the_leader() {
    let mut was_found = false;
    for seed in 0..4 {
        let mut cluster = Cluster::founded(seed).await;
        let copies = VOTERS.map(|name| cluster.disk(name).copy());
        // More equal entries follow the difference than a leader repeats.
        let write = async |cluster: &Cluster, value| {
            cluster.set("x", "s/differs", value).await;
            for _ in 0..40 {
                cluster.set("x", "s/same", "v").await;
            }
        };
        restart(&mut cluster, &VOTERS).await;
        write(&cluster, "lost").await;
        pass(2).await;
        let (_, [odd, _]) = cluster.roles().await;
        crash_all(&cluster);
        for (name, copy) in VOTERS.iter().zip(&copies).filter(|(name, _)| **name != odd) {
            roll_back(&mut cluster, name, copy).await;
        }
        cluster.roles().await;
        write(&cluster, "kept").await;
        // A new leader begins at the end of the log.
        restart(&mut cluster, &Vec::from_iter(VOTERS.into_iter().filter(|it| *it != odd))).await;
        let leader = cluster.roles().await.0;
        cluster.start(odd).await;
        pass(15).await;
        if let Some(remedy) = cluster.status().await.remedy {
            assert!(
                remedy.contains("different keys: run `tidings consensus recover --force a b c`")
            );
            assert!(cluster.has_raised(leader, "consensus_voter_rolled_back"));
            let (source, backup) = cluster.on("x").salvage().await.unwrap();
            assert_ne!(source, odd);
            cluster.on("x").recover(names(&VOTERS), backup, true).await.unwrap();
            was_found = true;
        }
        check_agree(&cluster).await;

        if was_found && is_quick() {
            break;
        }
    }
    assert!(was_found, "no seed elects the same leader in the same term");
}

#[tokio::test(start_paused = true)]
async fn a_learner_with_entries_that_the_restored_voters_lack_is_admitted() {
    let mut cluster = Cluster::founded(8).await;
    let copies = ["a", "b"].map(|name| (name, cluster.disk(name).copy()));
    cluster.set("x", "s/lost", "v").await;
    pass(1).await;
    cluster.network.erase_disk("c");
    cluster.start("c").await;
    let has_copied = || cluster.on("c").counters().voter.is_some_and(|it| it.keys == 2);
    for _ in (0..30_000).take_while(|_| !has_copied()) {
        sleep(Duration::from_millis(1)).await;
    }
    cluster.network.pause("c");
    ["a", "b", "x"].iter().for_each(|name| cluster.network.crash(name));
    for (name, copy) in &copies {
        roll_back(&mut cluster, name, copy).await;
    }
    wipe(&mut cluster, &["x"]).await;
    for value in 0..10 {
        cluster.set("a", &format!("s/new/{value}"), "v").await;
    }
    cluster.network.resume("c");
    pass(15).await;
    check_agree(&cluster).await;
}

async fn restart(cluster: &mut Cluster, voters: &[&str]) {
    voters.iter().for_each(|name| cluster.network.crash(name));
    for name in voters {
        cluster.start(name).await;
    }
    pass(5).await;
}

#[tokio::test(start_paused = true)]
async fn the_status_names_the_command_if_a_node_knows_more_than_the_restored_voters() {
    let mut cluster = Cluster::founded(3).await;
    let copies = VOTERS.map(|name| cluster.disk(name).copy());
    cluster.on("x").add_prefix(bytes("later/"), false).await.unwrap();
    crash_all(&cluster);
    for (name, copy) in VOTERS.iter().zip(&copies) {
        roll_back(&mut cluster, name, copy).await;
    }
    cluster.roles().await;
    let remedy = cluster.status().await.remedy.unwrap();
    assert!(remedy.contains("`tidings consensus recover --force a b c`"), "{remedy}");
    until("the alarm", async || cluster.has_raised("a", "consensus_voter_rolled_back")).await;

    let (_, backup) = cluster.on("x").salvage().await.unwrap();
    let recovered = cluster.on("x").recover(names(&VOTERS), backup, true).await.unwrap();
    assert_eq!(recovered.status.remedy, None);
    cluster.set("x", "later/k", "v").await;
    check_agree(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn the_status_names_the_command_if_voters_are_restored_under_ids_that_were_replaced() {
    let mut cluster = Cluster::founded(4).await;
    let copies = VOTERS.map(|name| cluster.disk(name).copy());
    for name in ["a", "b"] {
        wipe(&mut cluster, &[name]).await;
        cluster.until_healthy(&VOTERS).await;
    }
    crash_all(&cluster);
    for (name, copy) in VOTERS.iter().zip(&copies) {
        roll_back(&mut cluster, name, copy).await;
    }
    pass(15).await;
    let remedy = cluster.status().await.remedy.unwrap();
    assert!(remedy.contains("`tidings consensus recover a b c`"), "{remedy}");
    let (_, backup) = cluster.on("x").salvage().await.unwrap();
    cluster.on("x").recover(names(&VOTERS), backup, false).await.unwrap();
    check_agree(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_was_rolled_back_to_before_the_founding_returns_under_a_new_id() {
    let mut cluster = Cluster::unfounded(5).await;
    let blank = cluster.disk("c").copy();
    cluster.on("x").init(names(&VOTERS), false).await.unwrap();
    cluster.set("x", "s/kept", "1").await;
    let before = cluster.voters()["c"];
    cluster.network.crash("c");
    roll_back(&mut cluster, "c", &blank).await;
    until("it is admitted", async || cluster.voters()["c"] != before).await;
    check_agree(&cluster).await;
}

/// The procedure of the manual.
#[tokio::test(start_paused = true)]
async fn a_recovery_on_the_newest_voter_keeps_its_writes_and_lets_tokens_rise() {
    let mut cluster = Cluster::founded(6).await;
    let [a, b] = ["a", "b"].map(|name| cluster.disk(name).copy());
    cluster.set("x", "s/newest", "v").await;
    pass(1).await;
    let c = cluster.disk("c").copy();
    let token = cluster.acquire("s/lock").await.unwrap();
    crash_all(&cluster);
    roll_back(&mut cluster, "c", &c).await;
    pass(15).await;
    let (_, backup) = cluster.on("c").salvage().await.unwrap();
    cluster.on("c").recover(names(&["c"]), backup, false).await.unwrap();
    roll_back(&mut cluster, "a", &a).await;
    roll_back(&mut cluster, "b", &b).await;
    pass(15).await;
    cluster.on("c").set_voters(names(&VOTERS)).await.unwrap();
    check_agree(&cluster).await;
    assert_eq!(cluster.get("a", "s/newest").await.unwrap().as_deref(), Some("v"));
    pass(61).await;
    assert!(cluster.acquire("s/lock").await.unwrap() > token);
}
