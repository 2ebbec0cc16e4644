//! External services: `/v1/catalog/register` and `/v1/catalog/deregister`.

use std::time::Duration;

use serde_json::{Value, json};
use tidings::services::EXTERNAL_KEYSPACE;

use crate::support::shared::catalog::{each, get, put};
use crate::support::{Agent, block_on, eventually, sleep};

fn database() -> Value {
    json!({
        "Node": "Db-Host", "ID": "11111111-2222-3333-4444-555555555555", "Address": "db.test",
        "NodeMeta": { "external-node": "true" }, "TaggedAddresses": { "wan": "192.0.2.1" },
        "Service": { "ID": "db-1", "Service": "db", "Port": 5432, "Tags": ["main"],
                     "Locality": { "Region": "eu", "Zone": "eu-1" } },
        "Check": { "Name": "up", "Status": "passing", "ServiceID": "db-1", "Output": "fine",
                   "Definition": { "TCP": "db.test:5432", "Interval": "10s" } },
        "Checks": [{ "Name": "power", "Status": "warning" }],
    })
}

#[test]
fn an_external_node_is_shown_as_registered_and_removed_in_parts() {
    let agent = Agent::start("a", &[]);
    assert_eq!(agent.put("/v1/catalog/register", database().to_string().as_bytes()).text(), "true");
    let entry = &get(&agent, "health/service/db")[0];
    let node = json!({
        "ID": database()["ID"], "Node": "Db-Host", "Address": "db.test", "Datacenter": "dc1",
        "TaggedAddresses": { "wan": "192.0.2.1" }, "Meta": { "external-node": "true" },
        "CreateIndex": 1, "ModifyIndex": 1,
    });
    assert_eq!(entry["Node"], node);
    let up = &entry["Checks"][1];
    assert_eq!([&up["Output"], &up["Type"], &up["ServiceName"]], ["fine", "tcp", "db"]);
    assert_eq!(up["Definition"], database()["Check"]["Definition"]);
    assert_eq!(get(&agent, "health/service/db?passing"), json!([]));
    assert_eq!(each(&agent, "catalog/nodes", "/Node"), json!(["a", "Db-Host"]));
    assert_eq!(get(&agent, "catalog/node/11111111-2222")["Node"], node);
    assert_eq!(get(&agent, "catalog/services"), json!({ "db": ["main"] }));
    assert_eq!(get(&agent, "agent/services"), json!({}));
    assert_eq!(each(&agent, "tidings/services/db", "/checks/1/output"), json!(["fine"]));

    // Clients send back what they have read, and Go's client sends all fields.
    let again = json!({ "Node": "db-host", "Address": "other.test", "SkipNodeUpdate": true,
        "Service": entry["Service"], "Checks": entry["Checks"], "Check": null, "Partition": "" });
    put(&agent, "catalog/register", &again);
    assert_eq!(get(&agent, "catalog/node/db-host")["Node"], node);

    for (part, checks) in [("CheckID", json!(["up"])), ("ServiceID", json!([]))] {
        let id = if part == "CheckID" { "power" } else { "db-1" };
        put(&agent, "catalog/deregister", &json!({ "Node": "db-host", part: id }));
        assert_eq!(each(&agent, "health/node/db-host", "/CheckID"), checks);
    }
    assert_eq!(get(&agent, "catalog/node/db-host")["Services"], json!({}));
    put(&agent, "catalog/deregister", &json!({ "Node": "db-host" }));
    put(&agent, "catalog/deregister", &json!({ "Node": "never-there" }));
    assert_eq!(each(&agent, "catalog/nodes", "/Node"), json!(["a"]));
}

#[test]
fn a_bad_request_names_its_fault_and_changes_nothing() {
    let agent = Agent::start("a", &[]);
    put(&agent, "catalog/register", &database());
    let before = get(&agent, "health/state/any");
    for (field, value, expected) in [
        ("Node", json!(""), "the name of the node"),
        ("Node", json!("A"), "no member"),
        ("Address", json!(null), "an address"),
        ("ID", json!("short"), "a UUID"),
        ("Service", json!({ "ID": "x" }), "Service.Service is missing"),
        ("Service", json!({ "Service": "x", "Address": "0.0.0.0" }), "clients can reach"),
        ("Service", json!({ "Service": "x", "Prot": 1 }), "did you mean Port?"),
        ("Service", json!({ "Service": "x", "Tags": ["t".repeat(20_000)] }), "16 KiB"),
        ("Check", json!({ "Name": "c", "ServiceID": "none" }), "the service \"none\""),
        ("Check", json!({ "Name": "c", "Status": "fine" }), "passing, warning or critical"),
        ("Check", json!({ "Name": "c", "Node": "other" }), "the node of the registration"),
    ] {
        let mut body = json!({ "Node": "new", "Address": "192.0.2.1" });
        body[field] = value;
        let answer = agent.put("/v1/catalog/register", body.to_string().as_bytes());
        assert!(answer.status == 400 && answer.text().contains(expected), "{}", answer.text());
    }
    for (body, status) in [
        (json!({ "Node": "db-host", "ServceID": "db-1" }), 400),
        (json!({ "Node": "a" }), 400),
        (json!({ "Node": "db-host", "Datacenter": "other" }), 500),
    ] {
        assert_eq!(agent.put("/v1/catalog/deregister", body.to_string().as_bytes()).status, status);
    }
    assert_eq!(get(&agent, "health/state/any"), before);
    assert_eq!(get(&agent, "catalog/node/new"), Value::Null);
}

#[test]
fn the_statuses_unknown_and_maintenance_are_critical() {
    let agent = Agent::start("a", &[]);
    let checks = ["unknown", "maintenance"].map(|it| json!({ "Name": it, "Status": it }));
    put(&agent, "catalog/register", &json!({ "Node": "x", "Address": "x.test", "Checks": checks }));
    assert_eq!(each(&agent, "health/node/x", "/Status"), json!(["critical", "critical"]));
}

#[test]
fn a_new_node_that_is_not_to_be_updated_needs_no_address() {
    let agent = Agent::start("a", &[]);
    let body = json!({ "Node": "x", "SkipNodeUpdate": true, "Service": { "Service": "db" } });
    put(&agent, "catalog/register", &body);
    assert_eq!(each(&agent, "catalog/service/db", "/Address"), json!([""]));
}

#[test]
fn a_service_of_a_failed_member_is_deregistered_until_that_member_returns() {
    let [first, second, _lost] = with_a_lost_member();
    let checks = |agent| each(agent, "health/node/c", "/CheckID");
    let all = json!(["serfHealth", "service:db", "service:web"]);
    assert_eq!(checks(&first), all);

    put(&first, "catalog/deregister", &json!({ "Node": "c", "ServiceID": "web" }));
    put(&first, "catalog/deregister", &json!({ "Node": "c", "CheckID": "service:db" }));
    assert_eq!(get(&first, "catalog/services"), json!({ "db": [] }));
    eventually("the other agrees", || (checks(&second) == json!(["serfHealth"])).then_some(()));

    first.network().heal();
    eventually("everything is back", || (checks(&first) == all).then_some(()));
    let of_live_member = br#"{"Node": "c", "ServiceID": "web"}"#;
    assert_eq!(first.put("/v1/catalog/deregister", of_live_member).status, 400);

    // The marks of the first failure have no effect on the second, and go with the next request.
    first.network().partition(["c"]);
    eventually("it has failed again", || first.sees("c", "failed").then_some(()));
    put(&first, "catalog/deregister", &json!({ "Node": "c", "ServiceID": "db" }));
    assert_eq!(get(&first, "catalog/services"), json!({ "web": [] }));

    let app = first.app();
    let marks = app.node.query(|view, _| view.entries(EXTERNAL_KEYSPACE, b"").count());
    assert_eq!(block_on(marks).unwrap(), 1);
}

#[test]
fn only_the_larger_side_of_a_cut_cleans_up_or_removes_a_member() {
    let [first, _second, lost] = with_a_lost_member();
    eventually("the lost one has given up", || lost.sees("a", "failed").then_some(()));
    for body in [r#"{"Node": "a"}"#, r#"{"Node": "a", "ServiceID": "web"}"#] {
        let refused = lost.put("/v1/catalog/deregister", body.as_bytes());
        assert!(refused.status == 500 && refused.text().contains("isolated"), "{}", refused.text());
    }
    let external = lost.app().node.services().external();
    assert!(block_on(external.deregister_service("a", "web")).is_err());

    let refused = first.put("/v1/catalog/deregister", br#"{"Node":"c","CheckID":"serfHealth"}"#);
    assert!(refused.status == 400 && refused.text().contains("force-leave"), "{}", refused.text());

    for _ in 0..2 {
        put(&first, "catalog/deregister", &json!({ "Node": "c" }));
        assert_eq!(each(&first, "catalog/nodes", "/Node"), json!(["a", "b"]));
        assert_eq!(get(&first, "catalog/services"), json!({}));
    }
}

#[test]
fn the_cleanup_after_a_failed_member_needs_rights_and_reveals_no_name() {
    let first = Agent::start_with_acl("a", "deny", &[]);
    // One of two members would be isolated, and refuse the cleanup.
    let _second = Agent::start_with_acl("b", "deny", &["--join", &first.gossip]);
    let mut lost = Agent::start_with_acl("c", "allow", &["--join", &first.gossip]);
    for name in ["web", "db"] {
        put(&lost, "agent/service/register", &json!({ "Name": name, "Check": { "TTL": "1h" } }));
    }
    let of_service = first.token_with(r#"service "web" { policy = "write" }"#);
    let of_node = first.token_with(r#"node "c" { policy = "write" }"#);
    let of_operator = first.token_with(r#"operator = "write""#);
    sleep(Duration::from_secs(10));
    lost.kill();
    sleep(Duration::from_secs(30));

    for (token, body, status) in [
        (&of_service, r#"{"Node": "c", "ServiceID": "db"}"#, 403),
        (&of_service, r#"{"Node": "c", "CheckID": "service:db"}"#, 403),
        (&of_service, r#"{"Node": "c", "CheckID": "service:web"}"#, 200),
        (&of_service, r#"{"Node": "C", "ServiceID": "web"}"#, 200),
        (&of_node, r#"{"Node": "c", "ServiceID": "db"}"#, 200),
        (&of_node, r#"{"Node": "c"}"#, 403),
    ] {
        let answer = first.request_as(token, "PUT", "/v1/catalog/deregister", body.as_bytes());
        assert_eq!(answer.status, status, "{body}: {}", answer.text());
    }

    let answer = first.request_as(&of_operator, "PUT", "/v1/tidings/force-leave-failed", b"");
    assert_eq!(answer.json(), json!({ "removed": [], "hidden": 1 }));
}

/// `c` offers `web` and `db`, and has failed behind a cut.
fn with_a_lost_member() -> [Agent; 3] {
    let first = Agent::start("a", &[]);
    let [second, lost] = ["b", "c"].map(|name| Agent::start(name, &["--join", &first.gossip]));
    for name in ["web", "db"] {
        put(&lost, "agent/service/register", &json!({ "Name": name, "Check": { "TTL": "1h" } }));
    }
    sleep(Duration::from_secs(10));

    first.network().partition(["c"]);
    eventually("it has failed", || first.sees("c", "failed").then_some(()));
    [first, second, lost]
}
