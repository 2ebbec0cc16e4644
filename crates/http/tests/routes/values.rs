//! Tests counters, sets and other mergeable values.

use serde_json::{Value, json};

use crate::support::{Agent, eventually};
use crate::verdict::{expect, expect_calm};

fn change(agent: &Agent, key: &str, asked: &Value) -> u16 {
    let path = format!("/v1/tidings/kv/kv/{key}");
    agent.request("PATCH", &path, asked.to_string().as_bytes()).status
}

#[test]
fn each_kind_is_changed_and_read() {
    let agent = Agent::start("a", &[]);
    let steps = [
        ("hits", json!({"do": "add", "with": 5}), "5"),
        ("hits", json!({"do": "add", "with": -7}), "-2"),
        ("tags", json!({"do": "insert", "with": "x"}), r#"["x"]"#),
        ("tags", json!({"do": "insert", "with": "a"}), r#"["a","x"]"#),
        ("tags", json!({"do": "remove", "with": "x"}), r#"["a"]"#),
        ("on", json!({"do": "enable"}), "true"),
        ("top", json!({"do": "raise", "with": 9}), "9"),
        ("top", json!({"do": "raise", "with": 3}), "9"),
        ("low", json!({"do": "lower", "with": -1}), "-1"),
        ("reg", json!({"do": "assign", "with": "v"}), r#"["v"]"#),
        ("map", json!({"do": "add", "with": 2, "field": "n"}), r#"{"n:counter":2}"#),
    ];
    for (key, asked, expected) in steps {
        assert_eq!(change(&agent, key, &asked), 200, "{asked}");
        assert_eq!(agent.get(&format!("/v1/kv/{key}?raw")).text(), expected, "{asked}");
    }
    let entry = agent.get("/v1/tidings/kv/kv/hits").json();
    assert_eq!(entry[0]["Kind"], "counter");
    assert_eq!(entry[0]["Context"].as_array().map(Vec::len), Some(1));
    assert_eq!(change(&agent, "hits", &json!({"do": "clear"})), 200);
    assert_eq!(agent.get("/v1/kv/hits?raw").status, 404);
}

#[test]
fn invalid_changes_are_refused_with_a_reason() {
    let agent = Agent::start("a", &[]);
    assert_eq!(change(&agent, "hits", &json!({"do": "add", "with": 1})), 200);
    let asked = |asked: Value| {
        let answer = agent.request("PATCH", "/v1/tidings/kv/kv/hits", asked.to_string().as_bytes());
        (answer.status, answer.text())
    };
    for (question, status, reason) in [
        (json!({"do": "enable"}), 409, "counter"),
        (json!({"do": "add", "with": "x"}), 400, "expected a 64-bit integer"),
        (json!({"do": "fly"}), 400, "expected assign, add"),
        (json!({"do": "add", "with": 1, "by": 2}), 400, "by"),
        (json!({"do": "clear", "kind": "heap"}), 400, "expected one of register"),
    ] {
        let (got, text) = asked(question.clone());
        assert_eq!(got, status, "{question}: {text}");
        assert!(text.contains(reason), "{question}: {text}");
    }
    let answer = agent.put("/v1/kv/hits", b"plain");
    assert_eq!(answer.status, 409, "{}", answer.text());
    assert_eq!(agent.get("/v1/kv/hits?raw").text(), "1");
}

#[test]
fn a_change_with_a_lifetime_is_refused() {
    let agent = Agent::start("a", &[]);
    assert_eq!(change(&agent, "hits?ttl=2s", &json!({"do": "add", "with": 1})), 400);
}

#[test]
fn an_oversized_value_is_a_problem_until_it_shrinks_and_returns_whole_from_a_backup() {
    let agents = ["a", "b"].map(|name| Agent::start(name, &[]));
    let [a, b] = &agents;
    let assignment = |letter: &str| json!({"do": "assign", "with": letter.repeat(300_000)});
    let siblings = |agent: &Agent| {
        let mut siblings = agent.get("/v1/kv/doc?raw").json().as_array().unwrap().clone();
        siblings.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
        siblings
    };

    assert_eq!(change(a, "doc", &assignment("a")), 200);
    assert_eq!(change(b, "doc", &assignment("b")), 200);
    assert_eq!(b.put(&format!("/v1/agent/join/{}", a.gossip), b"").status, 200);
    let both = eventually("the merge", || Some(siblings(a)).filter(|all| all.len() == 2));
    expect(a, "warning", "value_oversized", "doc");
    let backup = a.get("/v1/tidings/snapshot").body;

    assert_eq!(change(a, "doc", &assignment("c")), 200);
    agents.iter().for_each(expect_calm);

    assert_eq!(a.put("/v1/tidings/snapshot", &backup).status, 200);
    eventually("the restore", || (siblings(b) == both).then_some(()));
}
