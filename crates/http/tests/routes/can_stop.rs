//! Tests whether a member may stop, and that a clean stop fails no request of the others.

use std::time::Duration;

use serde_json::Value;

use crate::support::{Agent, eventually, sleep};
use crate::voters::{Voters, with_quorum};

fn ask(agent: &Agent, name: &str) -> Value {
    agent.get(&format!("/v1/tidings/can-stop?name={name}")).json()
}

#[track_caller]
fn refuses(agent: &Agent, name: &str, why: &str) {
    let answer = ask(agent, name);
    let reasons = answer["reasons"].to_string().replace("\\\"", "");
    assert!(answer["can_stop"] == false && reasons.contains(why), "{answer}");
}

#[track_caller]
pub(crate) fn wait_for_yes(agent: &Agent, name: &str) {
    eventually("it can stop", || (ask(agent, name)["can_stop"] == true).then_some(()));
}

fn with_role(agent: &Agent, role: &str) -> Vec<String> {
    let status = agent.get("/v1/tidings/consensus").json();
    let found = status["voters"].as_array().unwrap().iter().filter(|it| it["role"] == role);
    found.map(|it| it["name"].as_str().unwrap().to_owned()).collect()
}

fn commit(agent: &Agent, members: usize) {
    eventually("all stores are offered", || {
        let plan = agent.get("/v1/tidings/ring/plan");
        (plan.status == 200 && plan.json()["members"].as_array()?.len() == members).then_some(())
    });
    assert_eq!(agent.put("/v1/tidings/ring/commit", b"").status, 200);
}

/// Voters with a store, and an agent that has neither role.
pub(crate) fn storing(count: usize) -> (Voters, Agent) {
    let voters = Voters::found(count, &["--store", "--strong", "s/"]);
    let client = voters.join("x", &[]);
    commit(&client, count);
    (voters, client)
}

#[test]
fn a_member_that_has_just_died_counts_in_no_quorum_until_it_is_back() {
    let (mut voters, x) = storing(3);
    wait_for_yes(&x, "a");
    voters.agents[1].kill();
    assert!(x.sees("b", "alive"));
    refuses(
        &x,
        "a",
        "1024 of the store's partitions would have no quorum without a: b does not answer",
    );
    wait_for_yes(&x, "b");
    refuses(&x, "a", "no quorum with 1 of 3 voters: b does not answer");
    assert_eq!(x.get("/v1/tidings/can-stop").json()["can_stop"], true);
    let stays = voters.agents[0].put("/v1/tidings/leave", b"");
    assert!(stays.status == 409 && stays.text().contains("1024 of"), "{}", stays.text());
    voters.restart(1);
    wait_for_yes(&x, "a");
    let ring = x.get("/v1/tidings/ring").json();
    assert_eq!(ring["members"][1]["report"]["ready"], true);
}

#[test]
fn a_voter_without_its_replicas_is_not_ready_while_the_others_have_a_quorum() {
    let (mut voters, x) = storing(3);
    let probe = |agent: &Agent| agent.get("/readyz?caught_up");
    wait_for_yes(&x, "a");
    eventually("it is ready", || (probe(&voters.agents[1]).status == 200).then_some(()));

    voters.agents[1].kill();
    let empty = tempfile::tempdir().unwrap();
    let flags = ["--voter", "--store", "--strong", "s/", "--join", &x.gossip, "--data-dir"];
    let wiped = Agent::start("b", &[&flags[..], &[empty.path().to_str().unwrap()]].concat());

    // This outlasts the time for which a voter waits for the Raft log.
    for pause in [[0.1; 100].as_slice(), &[310.0]].concat() {
        sleep(Duration::from_secs_f64(pause));
        assert_eq!(probe(&wiped).status, 503);
    }
    assert!(probe(&wiped).text().contains("ring commit"), "{}", probe(&wiped).text());

    voters.agents[2].kill();
    assert_eq!(probe(&wiped).status, 200, "an outage blocks no update");
    voters.restart(2);
    eventually("the others have a quorum", || (probe(&wiped).status == 503).then_some(()));

    eventually("it commits", || {
        (x.put("/v1/tidings/ring/commit", b"").status == 200).then_some(())
    });
    eventually("it is ready", || (probe(&wiped).status == 200).then_some(()));
}

#[test]
fn a_voter_that_answers_but_does_not_follow_the_leader_does_not_count() {
    let voters = Voters::found(3, &["--strong", "s/"]);
    let x = voters.join("x", &[]);
    let (leader, followers) = (with_role(&x, "leader").remove(0), with_role(&x, "follower"));
    x.network().cut_link(&leader, &followers[0]);
    assert_eq!(with_quorum(&x, "PUT", "/v1/kv/s/k", b"v").status, 200);
    refuses(&x, &followers[1], "is still catching up");
    sleep(Duration::from_secs(1));
    refuses(&x, &followers[1], "does not answer the leader");
    x.network().heal();
    wait_for_yes(&x, &followers[1]);
}

#[test]
fn nobody_that_a_change_involves_may_stop_before_it_ends() {
    let ((voters, x), dir) = (storing(3), tempfile::tempdir().unwrap());
    let _d = voters.join("d", &["--voter", "--store", "--data-dir", dir.path().to_str().unwrap()]);
    wait_for_yes(&x, "d");
    x.network().stall_disk("d");
    commit(&x, 4);
    refuses(&x, "d", "the ring of the store is changing");
    refuses(&x, "a", "store");
    x.network().repair_disk("d");
    wait_for_yes(&x, "d");
    assert_eq!(x.get("/v1/tidings/ring").json()["step"], Value::Null);

    let change = x.begin("PUT", "/v1/tidings/consensus/voters", br#"{"voters":["a","b","d"]}"#);
    refuses(&x, "d", "Raft log are changing");
    assert_eq!(change.answer().status, 200);
    wait_for_yes(&x, "d");
}

#[test]
fn an_agent_that_cannot_know_says_no() {
    let (_voters, x) = storing(3);
    wait_for_yes(&x, "a");
    assert_eq!(x.get("/v1/tidings/can-stop?name=typo").status, 400);
    x.network().partition(["x"]);
    refuses(&x, "a", "no leader");
    refuses(&x, "a", "do not confirm the ring");
    refuses(&Agent::start("lost", &["--join", &x.gossip]), "lost", "not ready");
}

#[test]
fn with_two_voters_or_copies_waiting_does_not_help() {
    let (_voters, x) = storing(2);
    refuses(&x, "a", "three voters");
    refuses(&x, "a", "three copies");
    assert_eq!(ask(&x, "a")["lasting"], true);
}

#[test]
fn writes_that_are_under_way_survive_the_stop_of_the_leader_and_of_an_owner() {
    let (voters, x) = storing(3);
    let leader = with_role(&x, "leader").remove(0);
    wait_for_yes(&x, &leader);
    let leader = &voters.agents["abc".find(&leader).unwrap()];
    x.network().set_delay(Duration::from_millis(2)..=Duration::from_millis(20));
    let (mut requests, add) = (Vec::new(), br#"{"do":"add","with":1}"#);
    for n in 0..250 {
        requests.extend((n == 20).then(|| leader.begin("PUT", "/v1/tidings/leave?force", b"")));
        requests.push(x.begin("PUT", "/v1/kv/s/k", b"v"));
        requests.push(x.begin("PATCH", &format!("/v1/tidings/store/{n}"), add));
        sleep(Duration::from_millis(12));
    }
    assert!(leader.get("/readyz").text().contains("has left"));
    let failed = requests.into_iter().map(|it| it.answer()).filter(|it| it.status != 200);
    assert_eq!(Vec::from_iter(failed.map(|it| it.text())), [""; 0]);
}

#[test]
fn an_agent_that_still_writes_to_the_former_leader_gets_an_answer() {
    let voters = Voters::found(3, &["--strong", "s/"]);
    let clients = Vec::from_iter((0..8).map(|n| voters.join(&format!("x{n}"), &[])));
    let leader = &voters.agents["abc".find(&with_role(&clients[0], "leader")[0]).unwrap()];
    for client in &clients {
        assert_eq!(client.put("/v1/kv/s/k", b"v").status, 200);
    }
    leader.network().set_delay(Duration::from_millis(20)..=Duration::from_millis(20));
    let _leaving = leader.begin("PUT", "/v1/tidings/leave?force", b"");
    // The leader first asks the voters. Then each client writes at another moment of the hand-over.
    sleep(Duration::from_millis(400));
    let writes = Vec::from_iter(clients.iter().map(|client| {
        sleep(Duration::from_millis(35));
        client.begin("PUT", "/v1/kv/s/k", b"v")
    }));
    assert_eq!(Vec::from_iter(writes.into_iter().map(|it| it.answer().text())), ["true"; 8]);
}
