//! Registrations and checks over HTTP, where clients of Consul rely on details.

use std::fs;
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::support::shared::registration::{health, ids, put, register};
use crate::support::{Agent, eventually};

#[test]
fn an_empty_host_is_this_host_and_no_report_hides_a_failure() {
    let agent = Agent::start("a", &[]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let target = format!(":{}", listener.local_addr().unwrap().port());
    register(
        &agent,
        "",
        &json!({ "Name": "web", "Check": { "TCP": target, "Interval": "200ms" } }),
    );
    eventually("it passes", || (health(&agent, "id/web") == "200 passing").then_some(()));
    assert_eq!(put(&agent, "check/pass/service:web"), 500);
    drop(listener);
    eventually("it fails", || (health(&agent, "id/web") == "503 critical").then_some(()));
    let refused = agent.put("/v1/agent/check/pass/service:web", b"");
    assert_eq!(refused.status, 500);
    assert!(refused.text().contains("does not have associated TTL"), "{}", refused.text());
    assert_eq!(health(&agent, "id/web"), "503 critical");
}

#[test]
fn what_consul_refuses_and_earlier_releases_accepted_gets_one_warning() {
    let agent = Agent::start("a", &[]);
    let check = json!({ "TTL": "1h", "HTTP": "http://127.0.0.1:1", "Interval": "1s" });
    let sidecar = json!({ "SidecarService": {} });
    let service = json!({
        "Name": "web", "Address": "0.0.0.0", "Token": "t", "Checks": [check], "Connect": sidecar,
    });
    // The Go client sends the fields that it does not use.
    let unused = json!({ "TTL": "1h", "Method": "", "Header": null, "TLSSkipVerify": false });
    let clean = json!({ "Name": "db", "Namespace": "", "Check": unused });
    for service in [&service, &service, &clean, &json!({ "Name": "last", "Token": "t" })] {
        register(&agent, "", service);
    }
    let log = eventually("the log is complete", || {
        Some(agent.log()).filter(|it| it.contains("\"last\""))
    });
    for expected in [
        "\"web\", registered over HTTP: Token is ignored",
        "Checks[0].HTTP is ignored: a check of the type ttl does not use it",
        "Address = \"0.0.0.0\": expected an address that clients can reach",
        "Connect.SidecarService is ignored",
    ] {
        assert_eq!(log.matches(expected).count(), 1, "{expected} in {log}");
    }
    assert!(!log.contains("\"db\""), "{log}");
    assert_eq!(agent.get("/v1/agent/service/web").json()["Address"], "");
    let is_in_status = || agent.get("/v1/tidings/status").text().contains("HTTP is ignored");
    assert!(is_in_status());
    register(&agent, "", &json!({ "Name": "web" }));
    assert!(!is_in_status(), "the warning ends with its cause");
}

#[test]
fn a_registration_with_a_field_that_is_not_understood_changes_nothing() {
    let agent = Agent::start("a", &[]);
    let check = json!({ "TCP": "127.0.0.1:1", "Interval": "1s" });
    for (route, mut body, expected) in [
        ("service", json!({ "HealthCheck": check }), "unknown field HealthCheck"),
        ("service", json!({ "Chek": check }), "unknown field Chek; did you mean Check?"),
        ("service", json!({ "Check": { "TTL": "1s", "Statu": "passing" } }), "Check.Statu"),
        ("service", json!({ "Weights": { "Pasing": 2 } }), "Weights.Pasing"),
        ("service", json!({ "Ports": [{ "Port": 1, "Default": true, "Nam": "a" }] }), "[0].Nam"),
        ("service", json!({ "Connect": { "Native": "true" } }), "Connect.Native"),
        ("service", json!({ "Proxy": { "Upstreams": [{ "Port": 1 }] } }), "Upstreams[0].Port"),
        ("check", json!({ "TTL": "1s", "Service": "web" }), "unknown field Service"),
    ] {
        body["Name"] = "web".into();
        let answer = agent.put(&format!("/v1/agent/{route}/register"), body.to_string().as_bytes());
        assert!(answer.status == 400 && answer.text().contains(expected), "{}", answer.text());
    }
    for what in ["services", "checks"] {
        assert_eq!(agent.get(&format!("/v1/agent/{what}")).json(), json!({}));
    }
}

#[test]
fn the_fields_of_a_mesh_and_the_output_of_a_check_are_shown() {
    let dir = tempfile::tempdir().unwrap();
    for is_first in [true, false] {
        let agent = Agent::start("a", &["--data-dir", dir.path().to_str().unwrap()]);
        if is_first {
            let proxy = json!({ "destination_service_id": "db", "config": { "a_b": 1 } });
            let service = json!({
                "Name": "p", "Kind": "connect-proxy", "Proxy": proxy, "enable_tag_override": true,
                "Check": { "TTL": "1h" },
            });
            register(&agent, "", &service);
        }
        let shown = agent.get("/v1/agent/service/p").json();
        assert_eq!(
            (&shown["Kind"], &shown["EnableTagOverride"]),
            (&json!("connect-proxy"), &json!(true))
        );
        assert_eq!(shown["Proxy"]["DestinationServiceID"], "db");
        assert_eq!(shown["Proxy"]["Config"], json!({ "a_b": 1 }));
        assert_eq!(put(&agent, "check/fail/service:p?note=full"), 200);
        eventually("the output is shown", || {
            let answer = Some(agent.get("/v1/health/checks/p")).filter(|it| it.status == 200)?;
            (answer.json()[0]["Output"] == "full").then_some(())
        });
    }
}

#[test]
fn many_registrations_survive_a_crash_and_a_stop_leaves_them_in_one_file() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", dir.path().to_str().unwrap()];
    let (file, journal) = (dir.path().join("services.json"), dir.path().join("services.journal"));
    let mut agent = Agent::start("a", &flags);
    let service = |id: &str| json!({ "Name": id, "Meta": { "m": "m".repeat(if id == "b" { 1 } else { 9000 }) }, "Check": { "TTL": "1h" } });
    ["a", "b", "c"].iter().for_each(|id| register(&agent, "", &service(id)));
    let before = fs::read(&file).unwrap();
    for change in ["service/deregister/a", "service/maintenance/b?enable=1", "check/pass/service:c"]
    {
        assert_eq!(put(&agent, change), 200);
    }
    let check = br#"{"Name": "disk", "TTL": "1h"}"#;
    assert_eq!(agent.put("/v1/agent/check/register", check).status, 200);
    assert!(fs::read(&file).unwrap() == before && journal.exists(), "changes are appended");
    agent.kill();
    for _ in 0..2 {
        let mut agent = Agent::start("a", &flags);
        assert_eq!(ids(&agent, "services"), ["b", "c"]);
        let checks = ["_service_maintenance:b", "disk", "service:b", "service:c"];
        assert_eq!(ids(&agent, "checks"), checks);
        agent.signal("TERM");
        assert_eq!(agent.wait(), Some(0));
        let saved: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
        assert_eq!((saved["services"].as_array().unwrap().len(), journal.exists()), (2, false));
    }
}

#[test]
fn a_request_that_replaces_a_service_with_a_script_does_not_prevent_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let (file, config) = (dir.path().join("web.json"), dir.path().join("agent.toml"));
    fs::write(&file, r#"{"name": "web", "check": {"args": ["true"], "interval": "1h"}}"#).unwrap();
    let data = dir.path().join("data");
    fs::write(&config, format!("services = {file:?}\nscripts = true\ndata_dir = {data:?}"))
        .unwrap();
    for _ in 0..2 {
        let agent = Agent::start("a", &["--config", config.to_str().unwrap()]);
        register(&agent, "", &json!({ "Name": "web", "Port": 1 }));
        assert_eq!(ids(&agent, "checks"), ["service:web"]);
    }
}
