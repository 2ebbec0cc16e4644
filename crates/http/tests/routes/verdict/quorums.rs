//! Tests the verdict on the Raft log and the store.

use std::time::Duration;

use tempfile::TempDir;

use super::{alarms, expect, expect_calm, leave};
use crate::support::{Agent, sleep};
use crate::voters::Voters;

/// A voter, and an agent that goes by gossip.
struct Cluster {
    voters: Voters,
    plain: Agent,
    dir: TempDir,
}

impl Cluster {
    fn with_store() -> (Cluster, [Agent; 3]) {
        let (voters, dir) = (Voters::found(1, &[]), tempfile::tempdir().unwrap());
        let cluster = Cluster { plain: voters.join("plain", &[]), voters, dir };
        let owners = ["x", "y", "z"].map(|name| cluster.owner(name));
        expect(&owners[0], "warning", "store_no_layout", "");
        cluster.commit();
        (cluster, owners)
    }

    fn owner(&self, name: &str) -> Agent {
        let (data, seed) = (self.dir.path().join(name), &self.plain.gossip);
        Agent::start(name, &["--store", "--data-dir", data.to_str().unwrap(), "--join", seed])
    }

    fn commit(&self) {
        sleep(Duration::from_secs(2));
        assert_eq!(self.viewers()[0].put("/v1/tidings/ring/commit", b"").status, 200);
        sleep(Duration::from_secs(2));
        self.viewers().into_iter().for_each(expect_calm);
    }

    fn viewers(&self) -> [&Agent; 2] {
        [&self.voters.agents[0], &self.plain]
    }
}

#[test]
fn owners_that_have_left_cost_copies_and_then_the_quorum() {
    let (cluster, [x, mut y, mut z]) = Cluster::with_store();
    leave(&mut z);
    expect(&cluster.plain, "warning", "store_copies_missing", "z has left");
    leave(&mut y);
    sleep(Duration::from_secs(10));
    assert!(alarms(&x).iter().any(|it| it["alarm"] == "store_no_quorum" && it["open"] == true));
    for agent in cluster.viewers() {
        expect(agent, "critical", "store_no_quorum", "1024 of 1024 partitions have no quorum");
        assert!(agent.get("/metrics").text().contains("partitions_without_quorum 1024\n"));
    }
    let _back = ["y", "z"].map(|name| cluster.owner(name));
    [&x, &cluster.plain].into_iter().for_each(expect_calm);
}

#[test]
fn the_advice_for_two_lost_owners_ends_the_outage() {
    let (cluster, [x, mut y, mut z]) = Cluster::with_store();
    [&mut y, &mut z].into_iter().for_each(leave);
    let next = expect(&x, "critical", "store_no_quorum", "y has left and z has left");
    assert!(next.contains("`tidings ring commit --remove y --remove z --force`"), "{next}");
    let commit = "/v1/tidings/ring/commit?remove=y&remove=z";
    assert_ne!(x.put(commit, b"").status, 200);
    assert_eq!(x.put(&format!("{commit}&force"), b"").status, 200);
    let next = expect(&x, "warning", "store_few_owners", "only 1 of 3 replicas");
    assert!(next.ends_with("`tidings ring commit --copies 1`."), "{next}");
    sleep(Duration::from_secs(30));
    assert_eq!(x.put("/v1/tidings/ring/commit?copies=1", b"").status, 200);
    [&x, &cluster.plain].into_iter().for_each(expect_calm);
}

#[test]
fn a_cut_link_is_found_although_gossip_lists_everybody_as_alive() {
    let (_cluster, [x, _y, _z]) = Cluster::with_store();
    x.network().cut_link("x", "z");
    let next = expect(&x, "warning", "store_copies_missing", "z does not answer");
    assert!(next.contains("TCP port") && !x.sees("z", "failed"), "{next}");
    x.network().heal();
    expect_calm(&x);
}

#[test]
fn a_wiped_owner_lacks_its_copies_until_a_commit() {
    let (cluster, [x, _y, z]) = Cluster::with_store();
    drop(z);
    x.network().erase_disk("z");
    let z = cluster.owner("z");
    for agent in [&x, &z, &cluster.plain] {
        let next = expect(agent, "warning", "store_copies_missing", "z was wiped");
        assert_eq!(next, "Run `tidings ring commit`.");
    }
    assert_eq!(x.get("/v1/tidings/ring").json()["missing_copies"], 1024);
    cluster.commit();
    expect_calm(&z);
}

#[test]
fn a_wrong_clock_is_one_alarm_that_lasts_until_it_is_set() {
    let (_cluster, [x, _y, _z]) = Cluster::with_store();
    x.network().set_clock_error("z", -86_400_000);
    expect(&x, "warning", "store_clock", "the clock of z");
    let began = alarms(&x)[0]["began_ms"].clone();
    sleep(Duration::from_secs(70));
    assert!(alarms(&x)[0]["began_ms"] == began && alarms(&x)[0]["open"] == true);
    x.network().set_clock_error("z", 0);
    expect_calm(&x);
}

#[test]
fn an_alarm_ages_and_ends_in_the_present_after_the_clock_is_set_back() {
    let (_cluster, [x, _y, _z]) = Cluster::with_store();
    x.network().set_clock_error("x", 86_400_000);
    expect(&x, "warning", "store_clock", "the clock of x");
    let time = |field: &str| {
        let alarm = alarms(&x).into_iter().find(|it| it["alarm"] == "store_clock");
        alarm.unwrap()[field].as_u64().unwrap()
    };
    let tomorrow = time("began_ms");
    x.network().set_clock_error("x", 0);
    expect_calm(&x);
    assert!(time("began_ms") <= time("ended_ms") && time("ended_ms") < tomorrow);
    let (page, name) =
        (x.get("/metrics").text(), "tidings_alarm_age_seconds{alarm=\"store_clock\"} ");
    let age: f64 = page.lines().find_map(|it| it.strip_prefix(name)).unwrap().parse().unwrap();
    assert!((45.0..70.0).contains(&age), "{age}");
}

#[test]
fn lost_voters_cost_the_reserve_and_then_the_quorum() {
    let mut voters = Voters::found(3, &[]);
    let plain = voters.join("plain", &[]);
    voters.agents[2].kill();
    expect(&plain, "warning", "consensus_voter_silent", "c has failed");
    voters.agents[1].pause();
    for agent in [&plain, &voters.agents[0]] {
        let next = expect(agent, "critical", "consensus_no_quorum", "b has failed and c has");
        assert!(next.ends_with("`tidings consensus recover a`."), "{next}");
    }
    (1..3).for_each(|at| voters.restart(at));
    voters.agents.iter().chain([&plain]).for_each(expect_calm);
}

#[test]
fn the_traffic_of_a_voter_includes_its_heartbeats() {
    let voters = Voters::found(3, &[]);
    let plain = voters.join("plain", &[]);
    sleep(Duration::from_secs(5));
    let bytes = |agent: &Agent| -> u64 {
        let (page, name) = (agent.get("/metrics").text(), "tidings_stream_bytes_sent_total ");
        page.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap()
    };
    let before = (bytes(&voters.agents[1]), bytes(&plain));
    sleep(Duration::from_secs(10));
    assert!(bytes(&voters.agents[1]) > before.0 + 1000);
    assert_eq!(bytes(&plain), before.1, "the verdict of other agents sends nothing");
}

#[test]
fn a_single_agent_needs_neither_more_voters_nor_more_owners() {
    let voters = Voters::found(1, &["--store", "--strong", "s/"]);
    sleep(Duration::from_secs(2));
    assert_eq!(voters.agents[0].put("/v1/tidings/ring/commit", b"").status, 200);
    expect_calm(&voters.agents[0]);
}

#[test]
fn spares_that_would_make_three_voters_are_named() {
    let (voters, dir) = (Voters::found(1, &[]), tempfile::tempdir().unwrap());
    let spare = |name| {
        voters.join(name, &["--voter", "--data-dir", dir.path().join(name).to_str().unwrap()])
    };
    let (a, _b) = (&voters.agents[0], spare("b"));
    sleep(Duration::from_secs(10));
    expect_calm(a);
    let _c = spare("c");
    let next = expect(a, "warning", "consensus_few_voters", "");
    assert_eq!(next, "Run `tidings consensus voters set a b c`.");
    assert_eq!(a.put("/v1/tidings/consensus/voters", br#"{"voters":["a","b","c"]}"#).status, 200);
    expect_calm(a);
}

#[test]
fn a_strong_prefix_of_the_settings_must_be_open_in_the_log() {
    let voters = Voters::found(1, &["--strong", "s/"]);
    expect_calm(&voters.join("x", &["--strong", "s/inner/"]));
    let y = voters.join("y", &["--strong", "locks/"]);
    let next = expect(&y, "warning", "consensus_prefix_not_open", ": locks/.");
    assert!(next.contains("`tidings consensus prefix add 'locks/'`"), "{next}");
}

#[test]
fn a_voter_that_is_only_down_is_started_before_anything_is_recovered() {
    let mut voters = Voters::found(3, &[]);
    voters.agents[1..].iter_mut().for_each(|it| {
        it.kill();
    });
    voters.agents[0].network().erase_disk("b");
    voters.restart(1);
    sleep(Duration::from_secs(20));
    let next = expect(&voters.agents[0], "critical", "consensus_no_quorum", "b has lost");
    assert!(next.starts_with("Start c ") && !next.contains("recover"), "{next}");
}
