//! Tests receipts and traces.

use std::time::Duration;

use serde_json::{Value, json};
use tidings_server::backup::file::Reader;

use crate::support::{Agent, block_on, eventually, sleep};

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

const FLAG: &str = "/v1/tidings/flags/stop?receipt=all&timeout=5m";
const SET: &[u8] = br#"{"value":true}"#;

#[test]
fn an_isolated_agent_confirms_nothing_and_the_others_name_it() {
    let [a, b, _c] = ["a", "b", "c"].map(|name| Agent::start(name, &["--join", "a:7946"]));
    sleep(Duration::from_secs(30));
    a.network().partition(["a"]);
    let waiting = a.begin("PUT", "/v1/tidings/kv/kv/k?receipt=quorum&timeout=5m", b"v");
    sleep(Duration::from_secs(60));

    let answer = waiting.answer();
    let text = answer.text();
    assert!(text.contains("isolated") && text.contains("this agent has applied it"), "{text}");
    assert_eq!((answer.status, a.get("/v1/kv/k?raw").text()), (500, "v".to_owned()));
    for answer in
        [a.put(FLAG, SET), a.get("/v1/tidings/agreement"), a.get("/v1/tidings/receipt?key=k")]
    {
        assert!(answer.status == 500 && answer.text().contains("force-leave"), "{}", answer.text());
    }
    let status = a.get("/v1/tidings/status").json();
    assert_eq!(
        json!([status["connection"], status["quiet"]["likely_converged"]]),
        json!(["isolated", false])
    );

    assert_eq!(b.get("/v1/tidings/status").json()["connection"], "connected");
    for receipt in [&b.put(FLAG, SET).json()["receipt"], &b.get("/v1/tidings/agreement").json()] {
        assert_eq!(json!([receipt["applied"], receipt["failed"]]), json!([2, ["a"]]), "{receipt}");
    }
}

#[test]
fn of_two_halves_only_that_with_the_seeds_gives_receipts_and_a_complete_snapshot() {
    let seeds = ["--join", "a:7946", "--join", "b:7946", "--join", "c:7946"];
    let agents = ["a", "b", "c", "d", "e", "f"].map(|name| Agent::start(name, &seeds));
    sleep(Duration::from_secs(30));
    agents[0].network().partition(["d", "e", "f"]);
    sleep(Duration::from_secs(90));

    for (agent, has_seeds) in agents.iter().zip([true, true, true, false, false, false]) {
        let put = agent.put("/v1/tidings/kv/kv/k?receipt=all", b"v");
        assert_eq!(put.status, if has_seeds { 200 } else { 500 }, "{}", put.text());
        if has_seeds {
            assert_eq!(put.json()["receipt"]["failed"], json!(["d", "e", "f"]));
        }

        let snapshot = agent.get("/v1/tidings/snapshot");
        assert_eq!(snapshot.header("x-tidings-incomplete").is_none(), has_seeds);
        assert_eq!(Reader::new(snapshot.text().as_bytes()).unwrap().is_incomplete(), !has_seeds);
    }
}

#[test]
fn a_receipt_counts_the_failed_members_that_its_caller_may_not_see() {
    let a = Agent::start_with_acl("a", "deny", &[]);
    let [_b, mut c] = ["b", "c"].map(|name| Agent::start(name, &["--join", "a:7946"]));
    sleep(Duration::from_secs(30));
    c.kill();
    sleep(Duration::from_secs(30));

    let secret = a.token_with(r#"key "k" { policy = "write" }"#);
    let put = a.request_as(&secret, "PUT", "/v1/tidings/kv/kv/k?receipt=all", b"v").json();
    assert_eq!(json!([put["receipt"]["failed"], put["receipt"]["failed_total"]]), json!([[], 1]));
}

fn four_agents() -> [Agent; 4] {
    let agents = ["a", "b", "c", "d"].map(|name| Agent::start(name, &["--join", "a:7946"]));
    agents.iter().for_each(Agent::wait_until_ready);
    sleep(Duration::from_secs(30));
    agents
}

fn names(members: &Value) -> Vec<&str> {
    members.as_array().unwrap().iter().map(|member| member["name"].as_str().unwrap()).collect()
}

#[test]
fn the_delay_of_a_write_that_has_waited_for_a_paused_member_is_unknown() {
    let [a, _b, _c, d] = four_agents();
    d.pause();
    assert_eq!(a.put("/v1/kv/k", b"v").status, 200);
    sleep(Duration::from_millis(400));
    a.network().resume("d");
    sleep(Duration::from_secs(1));

    let have = &a.get("/v1/tidings/trace/k").json()["have"];
    assert_eq!(names(have), ["a", "b", "c", "d"]);
    assert!(have[1]["delay_ms"].is_number(), "{have}");
    assert!(have[3]["hops"].is_number() && have[3]["delay_ms"].is_null(), "{have}");
}

#[test]
fn a_trace_of_some_members_asks_no_other() {
    let [a, _b, c, d] = four_agents();
    assert_eq!(a.put("/v1/tidings/kv/kv/k?receipt=all", b"v").status, 200);
    c.pause();
    d.pause();
    let asked = || block_on(a.app().node.query(|_, stats| stats.receipt_requests_sent)).unwrap();
    let before = asked();

    let trace = a.get("/v1/tidings/trace/k?member=d&member=b&member=nobody&timeout=50ms").json();
    assert_eq!((names(&trace["have"]), names(&trace["missing"])), (vec!["a", "b"], vec!["d"]));
    assert_eq!((asked() - before, &trace["members"]), (2, &json!(4)));
}

#[test]
fn an_agent_that_starts_in_isolation_counts_the_members_on_its_disk() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--join", "a:7946", "--data-dir", dir.path().to_str().unwrap()];
    let _others = ["a", "b", "c"].map(|name| Agent::start(name, &flags[..2]));
    let mut d = Agent::start("d", &flags);
    sleep(Duration::from_secs(30));

    d.kill();
    d.network().partition(["d"]);
    let d = Agent::start("d", &flags);
    eventually("d takes writes", || (d.put("/v1/kv/k", b"v").status == 200).then_some(()));

    let trace = d.get("/v1/tidings/trace/k").json();
    assert_eq!(json!([trace["applied"], trace["members"]]), json!([1, 4]), "{trace}");
    assert_eq!(trace["failed"], json!(["a", "b", "c"]));
    let members = &d.get("/v1/tidings/overview").json()["members"];
    assert_eq!(json!([members["alive"], members["failed"]]), json!([1, 3]));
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

#[test]
fn a_delete_gets_its_receipt_and_a_restore_takes_a_prefix() {
    let agent = Agent::start("a", &[]);
    let receipt = agent.put("/v1/tidings/kv/kv/k?receipt=all", b"v").json();
    let snapshot = agent.get("/v1/tidings/snapshot").text();
    let fields = |it: &Value| Vec::from_iter(it.as_object().unwrap().keys().cloned());
    let delete = |query| agent.request("DELETE", &format!("/v1/tidings/kv/kv/k?{query}"), b"");
    assert_eq!(delete("receipt=all&recurse").status, 400);
    assert_eq!(fields(&delete("receipt=all").json()), fields(&receipt));

    let restored = agent.put("/v1/tidings/snapshot?keyspace=kv&prefix=k", snapshot.as_bytes());
    assert_eq!(restored.json()["restored"], 1);
}
