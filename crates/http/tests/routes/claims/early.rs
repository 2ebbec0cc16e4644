//! Changes of an agent's own services before it has joined, and so before it knows the policy.

use serde_json::{Value, json};

use super::{SECOND, put, start};
use crate::support::{Agent, private_file, sleep};

const REGISTER: &str = "/v1/agent/service/register";
const WEB: &str = r#"service "web" { policy = "write" }"#;

/// An agent with `deny`, which `b` cannot reach yet.
fn guarded() -> Agent {
    let a = Agent::start_with_acl("a", "deny", &["--profile", "lan"]);
    a.wait_until_ready();
    a.network().partition(["a"]);
    a
}

fn service(name: &str, port: u16) -> String {
    let check = json!({ "TTL": "1h", "Status": "passing" });
    json!({ "Name": name, "Port": port, "Check": check }).to_string()
}

#[track_caller]
fn put_as(agent: &Agent, secret: &str, path: &str, body: &str) {
    let answer = agent.request_as(secret, "PUT", path, body.as_bytes());
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
}

/// Heals the network. Returns the ports of the passing services of `b`, and fails if `a` shows any
/// other state of them on the way.
fn offered_after_join(a: &Agent, b: &Agent) -> Value {
    let offered = || {
        let node = a.get("/v1/catalog/node/b").json();
        let services = node["Services"].as_object().into_iter().flatten();
        let passes = |id: &str| a.get(&format!("/v1/health/service/{id}?passing")).text() != "[]";
        let ports = services.map(|(id, it)| (id.clone(), json!([it["Port"], passes(id)])));
        serde_json::Map::from_iter(ports)
    };
    a.network().heal();
    let mut seen = Vec::new();
    for _ in 0..1500 {
        seen.extend(offered());
        sleep(SECOND / 50);
    }
    assert_eq!(b.get("/readyz").status, 200);

    let last = offered();
    assert!(seen.iter().all(|(id, shown)| last.get(id) == Some(shown)), "{last:?}");
    last.into()
}

#[test]
fn only_what_the_policy_allows_is_published_even_after_a_restart() {
    for restarts in [false, true] {
        let (a, dir) = (guarded(), tempfile::tempdir().unwrap());
        let token = a.token_with(WEB);
        let flags = ["--join", &a.gossip, "--data-dir", dir.path().to_str().unwrap()];
        let mut b = start("b", &flags);

        put_as(&b, &token, REGISTER, &service("web", 80));
        put_as(&b, &token, REGISTER, &service("db", 5432));
        put(&b, REGISTER, &service("payments", 443));
        put(&b, REGISTER, &service("web", 666));
        put(&b, "/v1/agent/maintenance?enable=true", "");
        if restarts {
            b.kill();
            let saved = std::fs::read_to_string(dir.path().join("services.json")).unwrap();
            assert!(saved.contains("payments") && !saved.contains(&token));
            b = start("b", &flags);
        }
        assert_eq!(b.get("/v1/agent/services").json()["payments"]["Port"], 443);

        assert_eq!(offered_after_join(&a, &b), json!({ "web": [80, true] }), "{restarts}");
        let own = b.request_as(&token, "GET", "/v1/agent/services", b"").json();
        assert_eq!(own["web"]["Port"], 80);
        assert_eq!(b.app().registrar.service_ids(), ["web"]);
    }
}

#[test]
fn a_client_without_a_token_cannot_take_the_services_of_files_out_of_use() {
    let a = guarded();
    let defined = ["kept", "failed", "drained"].map(|name| service(name, 80)).join(",");
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("all.json"), format!(r#"{{"services":[{defined}]}}"#)).unwrap();
    let b = start("b", &["--join", &a.gossip, "--services", dir.path().to_str().unwrap()]);

    put(&b, "/v1/agent/service/deregister/kept", "");
    put(&b, "/v1/agent/check/fail/service:failed", "");
    put(&b, "/v1/agent/service/maintenance/drained?enable=true", "");
    let expected = json!({ "kept": [80, true], "failed": [80, true], "drained": [80, true] });
    assert_eq!(offered_after_join(&a, &b), expected);
}

#[test]
fn a_request_without_a_token_has_the_rights_of_the_default_token() {
    let a = guarded();
    let file = private_file(&format!("default {}\n", a.token_with(WEB)));
    let b = start("b", &["--join", &a.gossip, "--http-tokens", file.path().to_str().unwrap()]);
    put(&b, REGISTER, &service("web", 80));
    put(&b, REGISTER, &service("db", 5432));
    assert_eq!(offered_after_join(&a, &b), json!({ "web": [80, true] }));
}

#[test]
fn a_cluster_without_acls_gets_every_change_but_no_tag() {
    let a = start("a", &[]);
    a.network().partition(["a"]);
    let b = start("b", &["--join", &a.gossip]);
    for name in ["web", "db", "gone"] {
        put(&b, REGISTER, &service(name, 80));
    }
    put(&b, "/v1/agent/check/fail/service:db", "");
    put(&b, "/v1/agent/service/deregister/gone", "");

    // A tag travels with the join itself, before any policy can arrive.
    assert_eq!(b.put("/v1/tidings/tags", br#"{"role":"primary"}"#).status, 503);
    assert_eq!(offered_after_join(&a, &b), json!({ "web": [80, true], "db": [80, false] }));
}
