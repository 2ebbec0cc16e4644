//! `tidings query` and its route, against real agents with a keyring.

use std::fs;
use std::process::Output;

use serde_json::{Value, json};

use crate::support::{Agent, eventually, one_line_failure, run, tidings};

fn query(agent: &Agent, words: &str) -> Output {
    let words: Vec<&str> = words.split(' ').collect();
    run(&[&["--http-addr", &agent.http, "query"], &words[..]].concat())
}

fn results(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

#[test]
fn a_query_reaches_the_chosen_members_and_names_those_that_do_not_answer() {
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("key").to_str().unwrap().to_owned();
    assert!(run(&["keyring", "add", &key]).status.success());
    let a = Agent::start("a", &["--keyring", &key, "--tag", "role=web"]);
    let join =
        |name, tag| Agent::start(name, &["--keyring", &key, "--tag", tag, "--join", &a.gossip]);
    let (b, c) = (join("b", "role=api"), join("c", "role=webcache"));
    b.wait_until_ready();
    assert_eq!(b.put("/v1/agent/service/register", br#"{"Name":"db"}"#).status, 200);
    eventually("a knows all", || {
        let listed = a.get("/v1/catalog/service/db").json().get(0).is_some();
        (listed && a.sees("b", "alive") && a.sees("c", "alive")).then_some(())
    });

    let all = query(&a, "ping");
    let text = String::from_utf8_lossy(&all.stdout);
    let expected = "3 members: a, b, c\n    pong\n\n3 of 3 members answered in ";
    assert!(all.status.success() && text.starts_with(expected), "{all:?}");
    for (filters, members) in [
        ("--tag role=web --json", json!(["a"])),
        ("-tag role=web.*|x -format=json", json!(["a", "c"])),
        ("-node=c -node=b -timeout=30s -o json", json!(["b", "c"])),
        ("--service db --json", json!(["b"])),
    ] {
        let answers = &results(&query(&a, &format!("{filters} ping")))["answers"];
        assert_eq!(answers, &json!([{"members": members, "text": "pong"}]), "{filters}");
    }
    let unhandled = query(&a, "load --node b --json");
    assert_eq!(unhandled.status.code(), Some(1));
    assert_eq!(results(&unhandled)["missing"][0]["reason"], "no_handler");

    c.signal("STOP");
    for timeout in ["0s", "11m"] {
        let refused = a.put(&format!("/v1/tidings/query/ping?timeout={timeout}"), b"");
        assert!(refused.status == 400 && refused.text().contains("up to 10m"), "{timeout}");
    }
    let lines = a.put("/v1/tidings/query/ping?progress&timeout=3s", b"").text();
    let lines = lines.lines().filter_map(|line| line.strip_prefix("data: "));
    let lines: Vec<Value> = lines.map(|line| serde_json::from_str(line).unwrap()).collect();
    let (last, progress) = lines.split_last().unwrap();
    assert_eq!((&last["answered"], &last["missing"][0]["member"]), (&json!(2), &json!("c")));
    assert!(progress.iter().all(|line| line["asked"] == 3 && line["waiting"] != 0), "{lines:?}");
    assert!(!progress.is_empty() || last["missing"][0]["reason"] == "member_failed", "{last}");
}

#[test]
fn a_query_that_makes_no_sense_is_refused() {
    let agent = Agent::start("a", &[]);
    for (words, expected) in [
        ("ping --tag role=web --service db", r#"no member matches tag "role=web", service "db""#),
        ("ping --node a --node z", r#"node "z": expected the name of a member"#),
        ("ping --tag role", "expected KEY=VALUE"),
        ("ping --tag role=a)|(b", "expected KEY=VALUE or KEY=EXPRESSION ("),
        ("ping --timeout 0s", "expected more than zero and up to 10m"),
        ("ping --timeout 11m", "expected more than zero and up to 10m"),
        ("a\tb", "without spaces"),
        (&format!("ping {}", "x".repeat(16_385)), "at most 16384 bytes"),
    ] {
        let refusal = one_line_failure(&query(&agent, words), 2);
        assert!(refusal.contains(expected), "{refusal}");
    }
    let mut endless = tidings();
    endless.args(["--http-addr", &agent.http, "query", "ping", "-"]);
    one_line_failure(&endless.stdin(fs::File::open("/dev/zero").unwrap()).output().unwrap(), 2);
}
