//! Tests fields of Consul's API that need a service file, or a check with a socket.

use serde_json::{Value, json};

use crate::support::{Agent, Answer};

fn put(agent: &Agent, path: &str, body: &Value) -> Answer {
    agent.put(&format!("/v1/{path}"), body.to_string().as_bytes())
}

#[test]
fn a_file_with_a_namespace_still_loads_with_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let service = json!({ "name": "web", "namespace": "team", "socket_path": "/run/web" });
    std::fs::write(dir.path().join("web.json"), service.to_string()).unwrap();
    let agent = Agent::start("a", &["--services", dir.path().to_str().unwrap()]);
    assert_eq!(agent.get("/v1/agent/service/web").status, 200);
    let warnings = agent.get("/v1/tidings/status").json()["warnings"].to_string();
    assert!(warnings.contains("namespace") && warnings.contains("socket_path"), "{warnings}");
}

#[test]
fn only_a_ttl_check_takes_reports() {
    let agent = Agent::start("a", &[]);
    let status = |id: &str| agent.get("/v1/agent/checks").json()[id]["Status"].take();
    for check in [
        json!({ "Name": "tcp", "TCP": agent.http, "Interval": "1h", "Status": "passing" }),
        json!({ "Name": "alias", "AliasService": "none" }),
    ] {
        assert_eq!(put(&agent, "agent/check/register", &check).status, 200);
    }
    for (id, health) in [("tcp", "passing"), ("alias", "critical")] {
        for verb in ["pass", "warn", "fail", "update"] {
            let answer =
                put(&agent, &format!("agent/check/{verb}/{id}"), &json!({ "Status": "warning" }));
            assert_eq!(answer.status, 500, "{verb} {id}");
            assert!(answer.text().contains("does not have associated TTL"), "{}", answer.text());
            assert_eq!(status(id), health, "{verb} {id}");
        }
    }
}
