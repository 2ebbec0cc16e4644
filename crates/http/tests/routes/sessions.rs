//! Tests client sessions, and requests for more than they guarantee.

use serde_json::json;

use crate::support::Agent;

#[test]
fn a_read_names_the_writes_of_its_session_that_are_missing() {
    let a = Agent::start("a", &[]);
    let headers = "Host: localhost\r\nX-Tidings-Session: 000000000000000000000000000000a7:9@0";
    let answer = a.request_with("GET", "/v1/tidings/kv/kv/name?session-wait=10ms", headers, b"");
    assert_eq!(answer.status, 409, "{answer:?}");
    assert_eq!(answer.json()["missing"], json!(["000000000000000000000000000000a7:9"]));
}

#[test]
fn a_request_that_needs_consensus_is_refused_with_the_reason() {
    let a = Agent::start("a", &[]);
    let reason = "docs/concepts/consistency.md";
    for (method, path) in [
        ("GET", "/v1/tidings/kv/kv/k?consistency=linearizable"),
        ("PUT", "/v1/tidings/kv/kv/k?cas=0"),
        ("PUT", "/v1/tidings/kv/kv/k?lock"),
        ("PUT", "/v1/kv/k?acquire=s"),
    ] {
        let answer = a.request(method, path, b"v");
        assert_eq!(answer.status, 501, "{path}: {}", answer.text());
        assert!(answer.text().contains(reason), "{path}: {}", answer.text());
    }
    assert_eq!(a.get("/v1/kv/k").status, 404, "nothing was stored");
}
