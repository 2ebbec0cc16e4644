//! Tests what clients get without a quorum, and without a log.

use serde_json::json;

use super::*;
use crate::support::eventually;
use crate::support::shared::strong::strong_requests;

/// An address at which no agent runs.
const NOWHERE: &str = "192.0.2.1:7946";

/// Sends the requests together, because each may wait for a leader first.
fn assert_all_fail(agent: &Agent, requests: &[(&str, String, &str)], words: &str) {
    let begin =
        |(method, path, body): &(&str, String, &str)| agent.begin(method, path, body.as_bytes());
    for pending in Vec::from_iter(requests.iter().map(begin)) {
        assert_refused(pending.answer(), 500, words);
    }
}

#[test]
fn without_a_quorum_requests_fail_and_name_the_silent_voters() {
    let mut voters = Voters::found(3, &["--strong", "s/"]);
    let x = voters.join("x", &[]);
    eventually("the write succeeds", || (x.put("/v1/kv/s/k", b"v").status == 200).then_some(()));
    assert!(change(&x, "PUT", "plain", "v"));
    let stale = |agent: &Agent| agent.get("/v1/kv/s/k?stale&raw").text();
    eventually("the survivor has the key", || (stale(&voters.agents[0]) == "v").then_some(()));
    let parked = park(&x, "/v1/kv/s/k");
    voters.agents[1..].iter_mut().for_each(Agent::kill);

    assert_refused(parked.answer(), 500, "no quorum");
    // The gossip keys of a consistent listing fail first, because the agent is isolated.
    let (listings, others): (Vec<_>, Vec<_>) =
        strong_requests(NOBODY).into_iter().partition(|(_, path, _)| path.ends_with("&consistent"));
    for agent in [&x, &voters.agents[0]] {
        assert_all_fail(agent, &others, r#""b", "c""#);
        assert_all_fail(agent, &listings, "isolated");
    }
    eventually("the survivor answers", || (stale(&x) == "v").then_some(()));
    assert_refused(x.get("/v1/kv/?keys"), 500, "no quorum");
    assert_eq!(get(&x, "/v1/kv/?keys&stale").json(), json!(["plain", "s/k"]));
    for path in ["/v1/kv/s/k?stale", "/v1/kv/?keys&stale", "/v1/session/list?stale"] {
        eventually("the answer admits its age", || {
            let answer = x.get(path);
            let age: u64 = answer.header("x-consul-lastcontact")?.parse().unwrap();
            (age > 1000 && answer.header("x-consul-knownleader") == Some("false")).then_some(())
        });
    }

    voters.restart(1);
    eventually("the quorum is back", || (x.put("/v1/kv/s/k", b"w").status == 200).then_some(()));
}

#[test]
fn an_agent_that_reaches_nobody_serves_no_configured_prefix_from_gossip() {
    let alone = Agent::start("x", &["--strong", "s/", "--join", NOWHERE]);
    assert_eq!(alone.get("/v1/kv/plain").status, 503);
    assert_all_fail(&alone, &strong_requests(NOBODY), "has not joined its cluster");
}
