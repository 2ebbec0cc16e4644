//! Tests what agents answer when they are overloaded.

use tidings_proto::base::rng::Rng;

use crate::support::{Agent, eventually};

fn pair(gossip: &str) -> (Agent, Agent) {
    let a = Agent::start_with("a", gossip, &[]);
    let b = Agent::start_with("b", gossip, &["--join", &a.gossip]);
    b.wait_until_ready();
    eventually("both are here", || a.sees("b", "alive").then_some(()));
    (a, b)
}

fn put_large(agent: &Agent, number: u64) -> crate::support::Answer {
    let mut rng = Rng::from_u64(number);
    let value = Vec::from_iter((0..12_500).flat_map(|_| rng.u64().to_le_bytes()));
    agent.put(&format!("/v1/kv/k{number}"), &value)
}

#[test]
fn a_write_that_waits_too_long_is_refused_and_the_status_says_why() {
    let (a, b) = pair("pause_tolerated = '60s'");
    b.pause();

    let answers = (0..100).map(|number| (number, put_large(&a, number)));
    let (number, refused) = { answers }.find(|(_, it)| it.status != 200).expect("it is bounded");
    assert_eq!(refused.status, 429, "{}", refused.text());
    assert_eq!(refused.header("retry-after"), Some("1"));
    assert!(refused.text().starts_with("overloaded: "), "{}", refused.text());
    assert_eq!(a.get(&format!("/v1/kv/k{number}")).status, 404);

    let verdict = a.get("/v1/tidings/verdict").text();
    assert!(verdict.contains("writes_waiting") && verdict.contains("Write less"), "{verdict}");
}

#[test]
fn without_a_data_directory_an_agent_can_stop_once_its_keys_have_a_copy() {
    let (a, b) = pair("");
    let ask = |agent: &Agent| agent.get("/v1/tidings/can-stop?name=a").json();
    assert!((0..30).all(|number| put_large(&a, number).status == 200));
    eventually("it can stop", || (ask(&b)["can_stop"] == true).then_some(()));
    assert_eq!(b.get("/v1/kv/k29").status, 200);

    b.pause();
    assert_eq!(a.put("/v1/kv/last", b"v").status, 200);
    let answer = ask(&a);
    assert!(answer["reasons"].to_string().contains("no data directory"), "{answer}");
    assert!(answer["can_stop"] == false && answer["lasting"] != true, "{answer}");
}

#[test]
fn writes_beyond_gossip_capacity_wait() {
    let (a, _b) = pair("queue_max = 16\nbatch = '1s'");
    assert!((0..40).all(|number| a.put(&format!("/v1/kv/k{number}"), b"v").status == 200));

    let metrics = a.get("/metrics").text();
    assert!(metrics.contains("\ntidings_overloaded_total "), "counted");
    assert!(!metrics.contains("\ntidings_overloaded_total 0\n"), "some have waited");
    assert!(metrics.contains("tidings_shed_state_total"), "by class");
}
