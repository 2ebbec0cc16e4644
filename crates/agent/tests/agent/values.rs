//! Tests counters, sets and other mergeable values on the command line.

use serde_json::{Value, json};

use crate::support::{Agent, run};

fn run_with(agent: &Agent, args: &[&str]) -> std::process::Output {
    run(&[&["--http-addr", &agent.http], args].concat())
}

fn change(agent: &Agent, key: &str, asked: &Value) -> u16 {
    let path = format!("/v1/tidings/kv/kv/{key}");
    agent.request("PATCH", &path, asked.to_string().as_bytes()).status
}

#[test]
fn a_delete_removes_values_of_all_kinds() {
    let agent = Agent::start("a", &[]);
    let fill = || {
        assert_eq!(change(&agent, "some/hits", &json!({"do": "add", "with": 5})), 200);
        assert_eq!(change(&agent, "some/tags", &json!({"do": "insert", "with": "x"})), 200);
        assert_eq!(agent.put("/v1/kv/some/plain", b"v").status, 200);
    };
    fill();
    assert!(run_with(&agent, &["kv", "delete", "some/hits"]).status.success());
    assert_eq!(agent.get("/v1/kv/some/hits").status, 404);
    fill();
    assert_eq!(agent.get("/v1/kv/some/hits?raw").text(), "5", "it counts from zero again");
    assert!(run_with(&agent, &["kv", "delete", "--recurse", "some/"]).status.success());
    assert_eq!(agent.get("/v1/kv/some/?recurse").status, 404);
    assert_eq!(agent.put("/v1/kv/some/hits", b"v").status, 200, "it takes another kind at once");
    assert_eq!(agent.get("/v1/kv/some/hits?raw").text(), "v");
}

#[test]
fn counters_work_from_the_command_line() {
    let agent = Agent::start("a", &[]);
    for with in ["40", "-2"] {
        let done = run_with(&agent, &["kv", "update", "hits", "add", with]);
        assert!(done.status.success(), "{done:?}");
    }
    let got = run_with(&agent, &["kv", "get", "hits"]);
    assert_eq!(String::from_utf8_lossy(&got.stdout).trim(), "38");
    let wrong = run_with(&agent, &["kv", "update", "hits", "add", "many"]);
    assert_eq!(wrong.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&wrong.stderr).contains("expected a 64-bit integer"));
}

#[test]
fn a_lifetime_for_values_that_merge_is_refused() {
    let agent = Agent::start("a", &[]);
    let set = run_with(&agent, &["keyspace", "set", "hits", "--kind", "counter", "--ttl", "2s"]);
    assert!(String::from_utf8_lossy(&set.stderr).contains("cannot expire"), "{set:?}");
}
