//! External services: `/v1/catalog/register` and `/v1/catalog/deregister`.

use serde_json::{Value, json};

use crate::catalog::{each, get, put};
use crate::support::Agent;

fn database() -> Value {
    json!({
        "Node": "Db-Host", "ID": "11111111-2222-3333-4444-555555555555", "Address": "db.test",
        "NodeMeta": { "external-node": "true" }, "TaggedAddresses": { "wan": "192.0.2.1" },
        "Service": { "ID": "db-1", "Service": "db", "Port": 5432, "Tags": ["main"] },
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
