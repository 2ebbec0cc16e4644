//! Tests receipts and traces.

use std::time::Duration;

use crate::support::{Agent, eventually, sleep};

#[test]
fn an_invalid_parameter_is_refused_and_nothing_is_written() {
    let a = Agent::start("a", &[]);
    for query in ["receipt=some", "receipt=0", "receipt=1.5", "receipt=all&timeout=soon"] {
        let put = a.put(&format!("/v1/tidings/kv/kv/k?{query}"), b"v");
        assert_eq!(put.status, 400, "{query}: {}", put.text());
        assert!(put.text().contains("expected"), "{}", put.text());
    }
    assert_eq!(a.get("/v1/kv/k").status, 404);
    for (path, status) in [
        ("/v1/tidings/receipt?token=7", 400),
        ("/v1/tidings/receipt", 400),
        ("/v1/tidings/trace/none", 404),
        ("/v1/tidings/receipt?token=00000000000000000000000000000007:1&timeout=50ms", 504),
    ] {
        assert_eq!(a.get(path).status, status, "{path}");
    }
}

#[test]
fn a_present_version_gets_a_second_receipt_although_nothing_has_changed() {
    let a = Agent::start("a", &[]);
    assert_eq!(a.put("/v1/kv/k", b"v").status, 200);
    for _ in 0..2 {
        assert_eq!(a.get("/v1/tidings/receipt?key=k").status, 200);
    }
}

#[test]
fn any_agent_names_who_deleted_a_key_also_after_the_collection_and_a_new_write() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    assert_eq!(a.put("/v1/tidings/kv/kv/brief?ttl=5s", b"v").status, 200);
    assert_eq!(a.put("/v1/tidings/kv/kv/app/x?receipt=all", b"v").status, 200);
    let deleted = b.request("DELETE", "/v1/tidings/kv/kv/app/?recurse", b"").json();

    sleep(Duration::from_secs(200));
    for agent in [&a, &b] {
        let trace = agent.get("/v1/tidings/trace/app/x").json();
        assert!(trace["writes"].is_null(), "the tombstone is collected: {trace}");
        assert_eq!(trace["deletes"][0]["name"], "b");
        assert_eq!(trace["deletes"][0]["at_ms"], deleted["stamp"].as_u64().unwrap() >> 16);
        assert_eq!(agent.get("/v1/tidings/trace/brief").status, 404, "an expiry is no delete");
    }

    assert_eq!(a.put("/v1/kv/app/x", b"again").status, 200);
    eventually("the write arrives", || (b.get("/v1/kv/app/x").status == 200).then_some(()));
    let trace = a.get("/v1/tidings/trace/app/x").json();
    assert_eq!(trace["applied"], 2);
    assert_eq!(trace["deletes"][0]["name"], "b");
}

#[test]
fn a_delete_names_its_member_only_to_those_who_may_see_that() {
    let a = Agent::start_with_acl("a", "deny", &[]);
    assert_eq!(a.put("/v1/kv/k", b"v").status, 200);
    assert_eq!(a.request("DELETE", "/v1/kv/k", b"").status, 200);

    for (policy, name) in [("read", Some("a")), ("deny", None)] {
        let rules =
            format!("key \"k\" {{ policy = \"read\" }}\nnode \"a\" {{ policy = {policy:?} }}");
        let trace = a.request_as(&a.token_with(&rules), "GET", "/v1/tidings/trace/k", b"").json();
        assert!(trace["deletes"][0]["at_ms"].is_u64(), "{trace}");
        assert_eq!(trace["deletes"][0]["name"].as_str(), name);
    }
}
