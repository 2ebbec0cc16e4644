//! Tests keys and values over HTTP: which ones are accepted, and how they are returned.

use std::time::Duration;

use serde_json::json;

use crate::support::{Agent, Answer, eventually, sleep};

/// Every byte percent-encoded.
fn encoded(key: &[u8]) -> String {
    key.iter().map(|byte| format!("%{byte:02X}")).collect()
}

#[test]
fn keys_and_values_of_any_bytes_work() {
    let agent = Agent::start("a", &[]);
    let all: Vec<u8> = (0..=255).collect();
    let keys: [&[u8]; 6] = [b"plain", b"a/b//c", b"\xff\xfe\x00", &all, b"..", &[b'k'; 512]];
    for (number, key) in keys.into_iter().enumerate() {
        let value: Vec<u8> = all.iter().map(|byte| byte.wrapping_add(number as u8)).collect();
        let path = format!("/v1/kv/{}", encoded(key));
        let answer = agent.put(&path, &value);
        assert_eq!((answer.status, answer.text().as_str()), (200, "true"), "{key:?}");
        assert_eq!(agent.get(&format!("{path}?raw")).body, value);
    }
    let entry = agent.get(&format!("/v1/kv/{}", encoded(b"\xff\xfe\x00"))).json();
    assert_eq!(entry[0]["KeyB64"], "//4A");
    assert_eq!(agent.get("/v1/kv/?recurse").json().as_array().unwrap().len(), keys.len());
    let plain = agent.get("/v1/kv/plain").json();
    assert_eq!(plain[0]["Key"], "plain");
    assert_eq!((&plain[0]["Flags"], &plain[0]["LockIndex"]), (&json!(0), &json!(0)));
    assert!(plain[0].get("KeyB64").is_none());
}

/// Its only seed takes connections and never answers.
#[test]
fn a_node_that_has_not_found_its_cluster_does_not_say_that_a_key_is_missing() {
    let silent = Agent::start("silent", &[]);
    silent.pause();
    let agent = Agent::start("a", &["--join", &silent.gossip]);
    assert_eq!(agent.get("/readyz").status, 503);
    for path in ["/v1/kv/k", "/v1/kv/?recurse", "/v1/tidings/kv/kv/k"] {
        let answer = agent.get(path);
        assert_eq!(answer.status, 503, "{path}: {}", answer.text());
    }
}

#[test]
fn writes_over_a_limit_are_refused_with_the_limit() {
    let agent = Agent::start("a", &[]);
    let most = vec![b'v'; 512 * 1024];
    assert_eq!(agent.put("/v1/kv/large", &most).status, 200);
    assert_eq!(agent.get("/v1/kv/large?raw").body.len(), most.len());
    let more = vec![b'v'; 512 * 1024 + 1];
    let answer = agent.put("/v1/kv/larger", &more);
    assert_eq!(answer.status, 413);
    assert!(answer.text().contains("524289") && answer.text().contains("524288"));
    assert_eq!(agent.get("/v1/kv/larger").status, 404);
    let long = agent.put(&format!("/v1/kv/{}", "k".repeat(513)), b"v");
    assert_eq!(long.status, 400);
    assert!(long.text().contains("513") && long.text().contains("512"), "{}", long.text());
    assert_eq!(agent.put("/v1/kv/", b"v").status, 400);
}

#[test]
fn what_needs_consensus_is_refused_with_a_reason() {
    let agent = Agent::start("a", &[]);
    for (method, query) in
        [("PUT", "cas=0"), ("PUT", "acquire=s"), ("PUT", "release=s"), ("DELETE", "cas=1")]
    {
        let answer = agent.request(method, &format!("/v1/kv/k?{query}"), b"v");
        assert_eq!(answer.status, 501, "{method} {query}");
        assert!(answer.text().contains("consensus"), "{}", answer.text());
    }
    assert_eq!(agent.get("/v1/kv/k").status, 404);
    let answer = agent.get("/v1/session/create");
    assert_eq!(answer.status, 501);
    assert!(answer.text().contains("consensus"), "{}", answer.text());
}

/// The first write still waits for the disk when the second arrives, so no read would show it.
#[test]
fn of_two_writes_of_one_version_the_second_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let agent = Agent::start("a", &["--data-dir", dir.path().to_str().unwrap()]);
    let at = |version: &str| format!("/v1/tidings/kv/kv/k?version={version}");
    let token = |written: Answer| written.json()["tokens"][0].as_str().unwrap().to_owned();
    let first = token(agent.put(&at("none"), b"first"));
    assert_eq!(agent.put(&at("none"), b"again").status, 409);

    agent.network().stall_disk("a");
    let mine = agent.begin("PUT", &format!("{}&flags=7&ttl=1h", at(&first)), b"mine");
    mine.assert_waits();
    assert_eq!(agent.get("/v1/kv/k?raw").body, b"first");
    for method in ["PUT", "DELETE"] {
        assert_eq!(agent.request(method, &at(&first), b"theirs").status, 409, "{method}");
    }

    agent.network().repair_disk("a");
    let second = token(mine.answer());
    let entry = &agent.get("/v1/tidings/kv/kv/k").json()[0];
    let found = json!([entry["Value"], entry["Flags"], entry["LifetimeMs"]]);
    assert_eq!(found, json!(["bWluZQ==", 7, 3_600_000]));

    assert_eq!(agent.request("DELETE", &at(&second), b"").status, 200);
    assert_eq!(agent.put(&at(&second), b"late").status, 409);
    assert_eq!(agent.put(&at("none"), b"new").status, 200);
}

#[test]
fn writes_of_one_version_at_two_agents_become_a_conflict() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    let written = a.put("/v1/tidings/kv/kv/k?receipt=all", b"old").json();
    let path = format!("/v1/tidings/kv/kv/k?version={}", written["tokens"][0].as_str().unwrap());

    a.network().partition(["a"]);
    assert_eq!(a.put(&path, b"lost").status, 200);
    sleep(Duration::from_millis(10));
    assert_eq!(b.put(&path, b"kept").status, 200);
    a.network().heal();

    let lost = || a.get("/v1/tidings/conflicts").json()[0]["value"].as_str().map(str::to_owned);
    assert_eq!(eventually("a lists the conflict", lost), "bG9zdA==");
    eventually("a has the winner", || (kept_is_delete(&a) == false).then_some(()));
    assert_eq!(a.put("/v1/kv/k", b"later").status, 200);
    assert!(kept_is_delete(&a).is_null());
}

fn kept_is_delete(agent: &Agent) -> serde_json::Value {
    agent.get("/v1/tidings/conflicts").json()[0]["kept_is_delete"].clone()
}

#[test]
fn a_conflict_says_that_a_delete_has_won_also_after_a_later_write() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    assert_eq!(a.put("/v1/tidings/kv/kv/k?receipt=all", b"old").status, 200);

    a.network().partition(["a"]);
    assert_eq!(a.put("/v1/kv/k", b"lost").status, 200);
    sleep(Duration::from_millis(10));
    assert_eq!(b.request("DELETE", "/v1/kv/k", b"").status, 200);
    a.network().heal();

    eventually("a knows the delete", || (kept_is_delete(&a) == true).then_some(()));
    assert_eq!(a.put("/v1/kv/k", b"later").status, 200);
    assert_eq!(kept_is_delete(&a), true);
}

#[test]
fn a_version_that_cannot_be_compared_is_refused() {
    let agent = Agent::start("a", &[]);
    agent.put("/v1/kv/k", b"v");
    for (method, query) in [
        ("PUT", "version="),
        ("PUT", "version=7"),
        ("DELETE", "version=none&recurse"),
        ("PATCH", "version=none"),
    ] {
        let answer = agent.request(method, &format!("/v1/tidings/kv/kv/k?{query}"), b"w");
        assert!(answer.status == 400 && answer.text().starts_with("version"), "{method} {query}");
    }
    assert_eq!(agent.get("/v1/kv/k?raw").body, b"v");
}

#[test]
fn every_read_has_an_index_and_says_that_it_is_stale() {
    let agent = Agent::start("a", &[]);
    let missing = agent.get("/v1/kv/none");
    assert_eq!(missing.status, 404);
    assert!(missing.index() > 0 && missing.body.is_empty());
    agent.put("/v1/kv/k", b"v");
    let found = agent.get("/v1/kv/k");
    assert_eq!(found.header("x-consul-knownleader"), Some("true"));
    assert_eq!(found.header("x-consul-effective-consistency"), Some("stale"));
    assert_eq!(found.header("vary"), None, "it is never compressed");
    assert_eq!(found.header("x-consul-lastcontact"), Some("0"));
    assert_eq!(found.header("content-type"), Some("application/json"));
    let entry = &found.json()[0];
    assert_eq!(entry["ModifyIndex"].as_u64(), Some(found.index()));
    assert_eq!(entry["Value"], "dg==");
    agent.request("DELETE", "/v1/kv/k", b"");
    let gone = agent.get("/v1/kv/k");
    assert_eq!(gone.status, 404);
    assert!(gone.index() > found.index());
}

#[test]
fn keys_are_listed_cut_and_deleted_by_prefix() {
    let agent = Agent::start("a", &[]);
    for key in ["web/a/1", "web/a/2", "web/b", "other"] {
        agent.put(&format!("/v1/kv/{key}"), b"");
    }
    let keys = |query: &str| agent.get(&format!("/v1/kv/{query}")).json();
    assert_eq!(keys("?keys"), json!(["other", "web/a/1", "web/a/2", "web/b"]));
    assert_eq!(keys("web/?keys&separator=/"), json!(["web/a/", "web/b"]));
    assert_eq!(keys("web/a?recurse")[1]["Key"], "web/a/2");
    assert_eq!(keys("web/b")[0]["Value"], json!(null));
    assert_eq!(agent.get("/v1/kv/nothing?keys").status, 404);
    assert_eq!(agent.request("DELETE", "/v1/kv/web/a/?recurse", b"").text(), "true");
    assert_eq!(keys("?keys"), json!(["other", "web/b"]));
}

#[test]
fn keyspaces_are_isolated_and_native_writes_return_their_dots() {
    let agent = Agent::start("a", &[]);
    let token = agent.put("/v1/tidings/kv/config/k", b"v").json();
    assert_eq!(token["dots"].as_array().unwrap().len(), 1);
    assert!(token["dots"][0]["seq"].as_u64().unwrap() > 0);
    assert_eq!(agent.get("/v1/kv/k").status, 404);
    assert_eq!(agent.get("/v1/tidings/kv/config/k?raw").body, b"v");
    let entry = agent.get("/v1/tidings/kv/config/k").json();
    assert_eq!(entry[0]["Dot"], token["dots"][0]);
    agent.put("/v1/kv/k", b"w");
    assert_eq!(agent.get("/v1/tidings/kv/kv/k?raw").body, b"w");
    assert_eq!(agent.get("/v1/tidings/kv").json(), json!(["config", "kv"]));
    let long = "x".repeat(65);
    assert_eq!(agent.put(&format!("/v1/tidings/kv/{long}/k"), b"v").status, 400);
}

#[test]
fn keys_have_one_root_with_and_without_a_slash() {
    let agent = Agent::start("a", &[]);
    agent.put("/v1/kv/k", b"v");
    assert_eq!(agent.get("/v1/kv?keys").json(), json!(["k"]));
    assert_eq!(agent.put("/v1/kv", b"v").status, 400);
}

#[test]
fn an_agent_that_cannot_know_the_keys_refuses_to_delete_a_prefix() {
    let agent = Agent::start("a", &["--join", "absent:7946"]);
    for path in ["/v1/kv/app/?recurse", "/v1/tidings/kv/kv/app/?recurse"] {
        assert_eq!(agent.request("DELETE", path, b"").status, 503, "{path}");
    }
}
