//! Mirrored services and named ports, as `release/recording/mirror.py` has written them with each
//! release.

use std::fs;
use std::net::TcpListener;

use serde_json::{Value, json};

use super::cluster::expect_no_damage;
use super::{RELEASE_0_8, fixtures_since, reopen};
use crate::support::{Agent, eventually};

#[test]
fn the_mirrored_services_and_named_ports_of_each_release_open_and_reach_a_newcomer() {
    // It never answers, so the instances can only come from the disk.
    let consul = TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = format!("mirror_consul = 'http://{}'", consul.local_addr().unwrap());

    for dir in fixtures_since(RELEASE_0_8, "mirror") {
        fs::write(dir.path().join("a.toml"), &settings).unwrap();

        // The second start reads what this version has made of the directory.
        for newcomer in ["first", "second"] {
            let a = reopen(dir.path(), "a", "--config a.toml");
            let newcomer = Agent::start(newcomer, &["--cluster", "fixture", "--join", &a.gossip]);

            expect_services(&a);
            expect_services(&newcomer);
            let refusal = a.put("/v1/agent/service/deregister/web-1", b"").text();
            assert!(refusal.contains("only mirrors it"), "{refusal}");
            expect_no_damage(&[&a, &newcomer]);
        }
    }
}

fn expect_services(agent: &Agent) {
    agent.wait_until_ready();
    let instance = |name: &str| {
        eventually(&format!("{name} is offered"), || {
            agent.get(&format!("/v1/health/service/{name}")).json().get(0).cloned()
        })
    };

    for name in ["web", "api", "billing"] {
        expect_named_ports(&instance(name)["Service"]);
    }
    assert_eq!(instance("web")["Service"]["Tags"], json!(["consul"]));

    let db = instance("db");
    assert_eq!(db["Service"]["Port"], 5432);
    assert_eq!(db["Service"]["Meta"], json!({ "role": "primary" }));
    let checks = db["Checks"].as_array().unwrap();
    let check = checks.iter().find(|check| check["CheckID"] == "service:db-1").unwrap();
    assert_eq!(check["Status"], "critical");
}

pub(super) fn expect_named_ports(service: &Value) {
    let ports = json!([
        { "Name": "http", "Port": 8080, "Default": true },
        { "Name": "grpc", "Port": 9090, "Default": false },
    ]);
    assert_eq!((&service["Port"], &service["Ports"]), (&json!(8080), &ports), "{service}");
}
