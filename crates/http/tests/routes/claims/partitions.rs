//! At most one side of a partition claims to be current.

use tempfile::TempDir;

use super::{SECOND, put, start};
use crate::support::{Agent, eventually, sleep};

const SEEDS: [&str; 6] = ["--join", "n0:7946", "--join", "n1:7946", "--join", "n2:7946"];

/// Starts members from `n0` on, which all have the key `k`. The first `voters` run Raft.
fn cluster(members: usize, voters: usize, seeds: &[&str]) -> (Vec<Agent>, Vec<TempDir>) {
    let dirs = Vec::from_iter((0..members).map(|_| tempfile::tempdir().unwrap()));
    let agents = Vec::from_iter(dirs.iter().enumerate().map(|(number, dir)| {
        let role: &[&str] = if number < voters { &["--voter", "--strong", "locks/"] } else { &[] };
        let flags = [seeds, role, &["--data-dir", dir.path().to_str().unwrap()]].concat();
        start(&format!("n{number}"), &flags)
    }));
    agents.iter().for_each(Agent::wait_until_ready);
    sleep(5 * SECOND);
    if voters > 0 {
        put(&agents[0], "/v1/tidings/consensus/init", r#"{"voters":["n0","n1","n2"]}"#);
    }
    put(&agents[0], "/v1/kv/k", "old");
    sleep(10 * SECOND);
    (agents, dirs)
}

/// Fails unless all its claims agree.
#[track_caller]
fn claims_to_be_current(agent: &Agent) -> bool {
    let stale = agent.get("/v1/kv/k?stale");
    assert_eq!(stale.status, 200);
    let claims = [
        agent.get("/v1/kv/k?consistent").status == 200,
        agent.get("/v1/catalog/nodes?consistent").status == 200,
        agent.get("/v1/kv/k?stale&max_stale=5s").status == 200,
        agent.get("/v1/tidings/members?max_stale=5s").status == 200,
        agent.put("/v1/tidings/kv/kv/other?receipt=quorum", b"v").status == 200,
        agent.get("/readyz?connected").status == 200,
        stale.header("x-consul-lastcontact") == Some("0"),
        stale.header("x-consul-knownleader") == Some("true"),
    ];
    assert!(claims.iter().all(|claim| *claim == claims[0]), "{claims:?}");
    claims[0]
}

#[track_caller]
fn expect_after_cut(agents: &[Agent], side: &[&str], expected: &[bool]) {
    agents[0].network().partition(side.iter().copied());
    sleep(50 * SECOND);
    assert_eq!(Vec::from_iter(agents.iter().map(claims_to_be_current)), expected);

    agents[0].network().heal();
    sleep(30 * SECOND);
    assert!(agents.iter().all(claims_to_be_current));
}

#[test]
fn of_two_halves_only_that_with_the_leader_is_current() {
    // The seeds are on the other side, and count for nothing in a cluster with Raft.
    let (agents, _dirs) = cluster(6, 3, &["--join", "n3:7946", "--join", "n4:7946"]);
    expect_after_cut(&agents, &["n3", "n4", "n5"], &[true, true, true, false, false, false]);
}

#[test]
fn of_two_halves_without_raft_only_that_with_most_seeds_is_current() {
    let (agents, _dirs) = cluster(6, 0, &SEEDS);
    expect_after_cut(&agents, &["n3", "n4", "n5"], &[true, true, true, false, false, false]);
    expect_after_cut(&agents, &["n0", "n4", "n5"], &[false, true, true, true, false, false]);
}

#[test]
fn one_of_three_is_not_current_even_if_it_is_the_only_seed() {
    for seeds in [&SEEDS[..], &SEEDS[..2]] {
        let (agents, _dirs) = cluster(3, 0, seeds);
        expect_after_cut(&agents, &["n0"], &[false, true, true]);
    }
}

#[test]
fn an_agent_that_restarts_behind_a_cut_admits_any_age() {
    let (mut agents, dirs) = cluster(3, 0, &SEEDS);
    agents[2].kill();
    put(&agents[0], "/v1/kv/k", "new");
    sleep(30 * SECOND);

    agents[0].network().partition(["n2"]);
    let flags = [&SEEDS[..], &["--data-dir", dirs[2].path().to_str().unwrap()]].concat();
    let restarted = start("n2", &flags);
    restarted.wait_until_ready();
    assert!(!claims_to_be_current(&restarted));
    assert_eq!(restarted.get("/v1/kv/k?raw").text(), "old");
    let refusal = restarted.get("/v1/kv/k?stale&max_stale=8760h");
    assert!(refusal.status == 500 && refusal.text().contains("unknown age"), "{refusal:?}");

    agents[0].network().heal();
    eventually("it is current", || {
        (restarted.get("/v1/kv/k?raw&max_stale=1s").text() == "new").then_some(())
    });
}

#[test]
fn an_isolated_voter_lists_old_strong_keys_only_on_request() {
    let (agents, _dirs) = cluster(3, 3, &SEEDS);
    put(&agents[0], "/v1/kv/locks/a", "old");
    sleep(SECOND);
    agents[0].network().partition(["n2"]);
    sleep(40 * SECOND);
    put(&agents[0], "/v1/kv/locks/a", "new");

    for listing in ["/v1/kv/locks?recurse", "/v1/kv/?keys"] {
        assert_eq!(agents[2].get(listing).status, 500, "{listing}");
        assert!(agents[2].get(&format!("{listing}&stale")).text().contains("locks/a"));
        assert_eq!(agents[1].get(listing).status, 200, "{listing}");
    }
}

#[test]
fn an_isolated_agent_changes_no_acls_but_stops_accepting_a_deleted_token() {
    let flags = ["--profile", "lan", "--join", "a:7946"];
    let [a, _b, c] = ["a", "b", "c"].map(|name| Agent::start_with_acl(name, "deny", &flags));
    let token = a.token_with(r#"key "k" { policy = "read" }"#);
    sleep(5 * SECOND);
    let own = |agent: &Agent| agent.request_as(&token, "GET", "/v1/acl/token/self", b"");
    let path = format!("/v1/acl/token/{}", own(&c).json()["AccessorID"].as_str().unwrap());

    a.network().partition(["c"]);
    sleep(40 * SECOND);
    assert_eq!(c.put("/v1/acl/policy", br#"{"Name":"new"}"#).status, 500);
    assert_eq!(c.get("/v1/acl/policy/name/new").status, 404);
    assert_eq!(c.put("/v1/kv/k?receipt=all", b"v").status, 500);
    assert_eq!(c.get("/v1/kv/k").status, 404);

    let deleted = c.request("DELETE", &path, b"");
    assert!(deleted.status == 500 && deleted.text().contains("deleted here"), "{deleted:?}");
    assert_eq!([own(&c).status, own(&a).status], [403, 200]);

    a.network().heal();
    eventually("the delete spreads", || (own(&a).status == 403).then_some(()));
}
