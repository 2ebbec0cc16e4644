//! Tests what clients of the HTTP interface rely on.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::shared::browse::cluster;
use crate::support::{Agent, Instant, PATIENCE, eventually};

#[test]
fn the_watch_begins_with_a_snapshot_of_this_node() {
    let agent = Agent::start("a", &["--tag", "role=web"]);
    let mut watch = agent.watch("");
    let line = watch.line();
    assert!(line.starts_with(r#"{"type":"snapshot","members":[{"name":"a","status":"alive""#));
    let snapshot: Value = serde_json::from_str(&line).unwrap();
    assert_eq!(snapshot["members"].as_array().unwrap().len(), 1);
    assert_eq!(snapshot["members"][0]["tags"]["role"], "web");
    assert!(snapshot["at_ms"].as_u64().unwrap() > 0 && snapshot["seq"].is_u64());
}

#[test]
fn the_watch_reports_events_keys_and_tags_in_the_expected_format() {
    let agent = Agent::start("a", &[]);
    let mut all = agent.watch("?types=member,event,key");
    let mut keys = agent.watch("?types=key");
    assert_eq!(all.event()["type"], "snapshot");
    assert_eq!(keys.event()["type"], "snapshot");
    assert_eq!(agent.put("/v1/event/fire/deploy", b"\x00\xff").status, 200);
    let line = all.line();
    assert!(line.starts_with(r#"{"type":"event","name":"deploy","payload":"AP8=","from":"a""#));
    assert_eq!(agent.put("/v1/tidings/tags", br#"{"v":"2"}"#).status, 200);
    let line = all.line();
    let start = r#"{"type":"member","change":"update","name":"a","status":"alive""#;
    assert!(line.starts_with(start), "{line}");
    assert_eq!(agent.put("/v1/kv/k", b"v").status, 200);
    for watch in [&mut all, &mut keys] {
        let event = watch.event();
        let got = (&event["type"], &event["keyspace"], &event["key"], &event["value"]);
        assert_eq!(got, (&json!("key"), &json!("kv"), &json!("k"), &json!("dg==")));
    }
    assert_eq!(agent.get("/v1/tidings/watch?types=nonsense").status, 400);
}

#[test]
fn the_consul_shapes_have_their_fields() {
    let agent = Agent::start("a", &["--tag", "role=web", "--cluster", "dc7"]);
    let this = agent.get("/v1/agent/self").json();
    for name in ["Config", "DebugConfig", "Coord", "Member", "Stats", "Meta"] {
        assert!(this[name].is_object(), "{name}");
    }
    assert!(this.as_object().unwrap().values().all(Value::is_object));
    assert_eq!(this["Config"]["Datacenter"], "dc1");
    assert_eq!(this["Config"]["NodeName"], "a");
    let members = agent.get("/v1/agent/members").json();
    let member = &members[0];
    assert_eq!(member["Name"], "a");
    assert_eq!(member["Addr"], "10.0.0.1");
    assert_eq!(format!("10.0.0.1:{}", member["Port"]), agent.gossip);
    assert_eq!((&member["Status"], &member["Tags"]["role"]), (&json!(1), &json!("web")));
    for name in ["ProtocolMin", "ProtocolMax", "ProtocolCur", "DelegateCur"] {
        assert!(member[name].is_u64(), "{name}");
    }
    let pretty = agent.get("/v1/agent/members?pretty").text();
    assert!(pretty.lines().count() > 5);
}

#[test]
fn events_are_fired_and_listed_with_an_index() {
    let agent = Agent::start("a", &[]);
    let empty = agent.get("/v1/event/list");
    assert_eq!((empty.status, empty.json()), (200, json!([])));
    assert!(empty.index() > 0);
    let fired = agent.put("/v1/event/fire/deploy", b"now").json();
    assert_eq!(fired["Name"], "deploy");
    assert_eq!(fired["Payload"], "bm93");
    assert_eq!(fired["Version"], 1);
    assert_eq!(fired["ID"].as_str().unwrap().len(), 36);
    agent.put("/v1/event/fire/other", b"");
    let listed = agent.get("/v1/event/list?name=deploy");
    assert_eq!(listed.json(), json!([fired]));
    assert!(listed.index() > empty.index());
    let large = agent.put("/v1/event/fire/deploy", &[b'x'; 8193]);
    assert_eq!(large.status, 413, "{}", large.text());
}

#[test]
fn tags_are_merged_and_unset() {
    let agent = Agent::start("a", &["--tag", "role=web"]);
    let put = |body: &str| agent.put("/v1/tidings/tags", body.as_bytes()).status;
    assert_eq!(put(r#"{"v":"1","w":"2"}"#), 200);
    assert_eq!(put(r#"{"v":null}"#), 200);
    assert_eq!(agent.get("/v1/tidings/tags").json(), json!({"role": "web", "w": "2"}));
    assert_eq!(agent.request("DELETE", "/v1/tidings/tags/w", b"").status, 200);
    assert_eq!(agent.get("/v1/tidings/tags").json(), json!({"role": "web"}));
    for bad in ["", "[]", r#"{"a":1}"#] {
        assert_eq!(put(bad), 400, "{bad}");
    }
    let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(2000));
    assert_eq!(put(&long), 400);
    assert_eq!(agent.get("/v1/tidings/tags").json(), json!({"role": "web"}));
}

#[test]
fn wrong_methods_and_paths_get_an_error_message() {
    let agent = Agent::start("a", &[]);
    let wrong = agent.get("/v1/agent/leave");
    assert_eq!((wrong.status, wrong.header("allow")), (405, Some("PUT")));
    assert!(wrong.header("content-type").unwrap().starts_with("text/plain"));
    let options = agent.request("OPTIONS", "/v1/kv/a", b"");
    assert_eq!(options.status, 200);
    assert!(options.header("allow").unwrap().contains("DELETE"));
    for nowhere in ["/nowhere", "/v1/tidings/nowhere"] {
        let answer = agent.get(nowhere);
        assert_eq!(answer.status, 404);
        assert!(answer.text().contains(nowhere), "{}", answer.text());
    }
    let unknown = agent.put("/v1/agent/force-leave/nobody", b"");
    assert_eq!(unknown.status, 404);
    assert!(unknown.text().contains("nobody"));
    assert_eq!(agent.get("/v1/tidings/why/nobody").status, 404);
}

/// Clients take 404 for "there is none", and a registration that was refused for done.
#[test]
fn what_only_consul_has_is_refused_with_the_reason() {
    let agent = Agent::start("a", &[]);
    for (method, path) in [
        ("GET", "/v1/agent/host"),
        ("GET", "/v1/connect/ca/roots"),
        ("PUT", "/v1/acl/token"),
        ("PUT", "/v1/session/create"),
        ("PUT", "/v1/txn"),
    ] {
        let answer = agent.request(method, path, b"{}");
        assert_eq!(answer.status, 501, "{method} {path}");
        assert!(answer.text().starts_with(path), "{}", answer.text());
    }
}

#[test]
fn no_series_is_repeated_whatever_the_keyspaces_are_called() {
    let agents = cluster(&["a", "b"], &[]);
    let numbered = (0..80).map(|number| format!("space{number}"));
    for keyspace in ["others".to_owned()].into_iter().chain(numbered) {
        let path = format!("/v1/tidings/kv/{keyspace}/k");
        assert_eq!(agents[0].put(&path, b"v").status, 200);
        eventually("it arrives", || (agents[1].get(&path).status == 200).then_some(()));
    }

    let (page, mut seen) = (agents[1].get("/metrics").text(), BTreeSet::new());
    for line in page.lines().filter(|line| !line.starts_with('#')) {
        assert!(seen.insert(line.rsplit_once(' ').unwrap().0), "{line}");
    }
    assert!(page.contains(r#"topic="kv/others""#) && page.contains(r#"topic="kv""#));
}

/// As `promtool check metrics` does.
#[test]
fn every_metric_has_a_description() {
    let agent = Agent::start("a", &[]);
    let page = agent.get("/metrics").text();
    let mut explained: Option<&str> = None;
    let mut families = BTreeSet::new();
    for line in page.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            let (family, text) = help.split_once(' ').expect("a name and a text");
            assert!(text.len() > 5 && !text.contains('\\'), "{line}");
            assert!(families.insert(family), "{family} comes twice");
            explained = Some(family);
        } else if let Some(kind) = line.strip_prefix("# TYPE ") {
            assert_eq!(kind.split(' ').next(), explained, "{line}");
        } else {
            let name = line.split(['{', ' ']).next().unwrap();
            let family = explained.expect("a family");
            let rest = name.strip_prefix(family).unwrap_or_else(|| panic!("{line} in {family}"));
            assert!(["", "_bucket", "_sum", "_count"].contains(&rest), "{line} in {family}");
        }
    }
    assert!(families.len() > 150, "{}", families.len());
}

#[test]
fn a_blocking_read_wakes_on_its_change_and_ends_in_time() {
    let agent = Agent::start("a", &[]);
    agent.put("/v1/kv/k", b"1");
    let index = agent.get("/v1/kv/k").index();
    let began = Instant::now();
    let same = agent.get(&format!("/v1/kv/k?index={index}&wait=300ms"));
    assert_eq!((same.status, same.index()), (200, index));
    assert!(began.elapsed() >= Duration::from_millis(300));

    let waiter = agent.begin("GET", &format!("/v1/kv/k?index={index}&wait=30s&raw"), b"");
    waiter.assert_waits();
    agent.put("/v1/kv/other", b"x");
    waiter.assert_waits(); // another key does not wake it
    agent.put("/v1/kv/k", b"2");
    let waiter = waiter.answer();
    assert_eq!(waiter.body, b"2");
    assert!(waiter.index() > index);
    assert!(began.elapsed() < PATIENCE);

    assert_eq!(agent.get("/v1/kv/k?index=x").text(), "Invalid index");
    assert_eq!(agent.get("/v1/kv/k?index=1&wait=x").text(), "Invalid wait time");
    assert_eq!(agent.get("/v1/kv/k?stale&consistent").status, 400);
    assert_eq!(agent.get("/v1/kv/k?dc=elsewhere").status, 500);
}
