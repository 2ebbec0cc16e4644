//! Tests what clients of HTTP and DNS get without voters.

use hickory_proto::rr::RecordType;
use serde_json::json;

use super::*;
use crate::dns;
use crate::support::eventually;
use crate::support::shared::strong::strong_requests;

/// Sends the requests together, because each may wait for a leader first.
fn assert_all_fail(agent: &Agent, requests: &[(&str, String, &str)], words: &str) {
    std::thread::scope(|threads| {
        for (method, path, body) in requests {
            threads.spawn(move || {
                assert_refused(agent.request(method, path, body.as_bytes()), 500, words);
            });
        }
    });
}

#[test]
fn with_all_voters_dead_discovery_and_ordinary_keys_work() {
    let mut voters = Voters::found(3, &["--strong", "s/"]);
    let (x, y) = (voters.join("x", &[]), voters.join("y", &["--dns", "127.0.0.1:0"]));
    voters.agents.iter_mut().for_each(Agent::kill);

    let web = br#"{"Name": "web", "Port": 8080, "Address": "10.1.2.3"}"#;
    assert_eq!(x.put("/v1/agent/service/register", web).status, 200);
    assert_eq!(x.put("/v1/kv/app/k", b"v").text(), "true");
    eventually("the other agent finds the service and the key", || {
        let found = y.get("/v1/health/service/web?passing").json()[0]["Node"]["Node"] == "x";
        (found && y.get("/v1/kv/app/k?raw").text() == "v").then_some(())
    });
    assert_eq!(
        dns::answers(&dns::address_of(&y), "web.service.consul.", RecordType::A),
        ["10.1.2.3"]
    );
    assert_eq!(y.get("/v1/kv/app/?keys").json(), json!(["app/k"]));
    assert_eq!(y.get("/v1/status/leader").status, 200);

    assert_refused(y.get("/v1/kv/s/k"), 500, "no quorum");
    // A listing without the strong keys would make them look deleted.
    let (consistent, mut requests): (Vec<_>, Vec<_>) =
        strong_requests(NOBODY).into_iter().partition(|(_, path, _)| path.ends_with("&consistent"));
    requests.extend(["s/k?stale", "?keys"].map(|key| ("GET", format!("/v1/kv/{key}"), "")));
    assert_all_fail(&y, &requests, r#""a", "b", "c""#);
    assert_all_fail(&y, &consistent, "isolated");
    assert_eq!(y.get("/v1/kv/app/k").status, 200, "the spanning delete has stopped");
}
