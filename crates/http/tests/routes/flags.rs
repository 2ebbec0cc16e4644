//! Tests feature flags.

use serde_json::{Value, json};

use crate::support::{Agent, eventually};

fn put(agent: &Agent, path: &str, body: &Value) -> (u16, String) {
    let answer = agent.put(&format!("/v1/tidings/flags/{path}"), body.to_string().as_bytes());
    (answer.status, answer.text())
}

#[test]
fn a_wrong_request_is_refused_with_a_reason() {
    let agent = Agent::start("a", &[]);
    assert_eq!(put(&agent, "on", &json!({ "value": "true", "type": "bool" })).0, 200);
    for (path, body, status, reason) in [
        ("on", json!({ "value": "maybe" }), 400, "expected true or false"),
        ("on", json!({ "value": 1, "type": "colour" }), 400, "expected one of bool"),
        ("on", json!({ "value": "{", "type": "json" }), 400, "expected a JSON document"),
        ("on", json!({ "valu": 1 }), 400, "valu"),
        ("on/stage", json!({ "value": false, "percent": 0 }), 400, "expected 0.01 to 100"),
        ("on/stage", json!({ "value": false, "percent": 1, "tolerate": 51 }), 400, "0 to 50"),
        ("on/stage", json!({ "value": false, "percent": 1, "tolerate": -1 }), 400, "0 to 50"),
        ("on/stage", json!({ "value": false, "percent": 1, "tolerate": 1e99 }), 400, "1e99: "),
        ("on/stage", json!({ "value": false, "percent": 1e99 }), 400, "1e99: "),
        ("off/stage", json!({ "value": false, "percent": 1 }), 404, "not set"),
        ("on/alarm", json!({ "reason": "x" }), 409, "no stage is under way"),
    ] {
        let (got, text) = put(&agent, path, &body);
        assert_eq!(got, status, "{path} {body}: {text}");
        assert!(text.contains(reason), "{path} {body}: {text}");
    }
    let write = agent.put("/v1/tidings/kv/flags/on", b"x");
    assert_eq!(write.status, 403, "{}", write.text());
}

#[test]
fn a_numeric_flag_is_a_json_number_however_it_was_written() {
    let agent = Agent::start("a", &[]);
    for (kind, text, expected) in [
        ("number", ".5", json!(0.5)),
        ("number", "5.", json!(5.0)),
        ("number", "+1e5", json!(100_000.0)),
        ("number", "7", json!(7)),
        ("integer", "+5", json!(5)),
        ("integer", "-007", json!(-7)),
        ("integer", "+9007199254740993", json!(9_007_199_254_740_993_i64)),
    ] {
        assert_eq!(put(&agent, kind, &json!({ "value": text, "type": kind })).0, 200, "{text}");
        assert_eq!(agent.get(&format!("/v1/tidings/flags/{kind}")).json()["value"], expected);
    }
}

#[test]
fn a_stage_shows_the_failures_that_it_has_tolerated() {
    let agent = Agent::start("a", &[]);
    let mut others = ["b", "c"].map(|name| Agent::start(name, &["--join", &agent.gossip]));
    others.iter().for_each(Agent::wait_until_ready);
    put(&agent, "on", &json!({ "value": true }));
    put(&agent, "on/stage", &json!({ "value": false, "percent": 100, "tolerate": 50 }));
    let stage = || agent.get("/v1/tidings/flags").json()[0]["stage"].clone();
    assert_eq!(stage()["failed"], 0);

    others[0].kill();
    eventually("the failure counts", || (stage()["failed"] == 1).then_some(()));
    assert!(stage()["stopped"].is_null());
}

#[test]
fn a_stage_stops_everywhere_when_its_service_turns_critical_and_for_nothing_else() {
    use std::time::Duration;

    use crate::support::sleep;

    let start = |name| Agent::start(name, &["--profile", "lan", "--join", "a:7946"]);
    let [a, b, c, mut idle] = ["a", "b", "c", "idle"].map(start);
    let ask = |agent: &Agent, path: &str, body: &str| {
        assert_eq!(agent.put(&format!("/v1/agent/{path}"), body.as_bytes()).status, 200);
    };
    let stage = json!({ "value": 2, "percent": 100, "service": "web", "tolerate": 40 });
    assert_eq!(put(&a, "f", &json!({ "value": 1 })).0, 200);
    let (status, text) = put(&a, "f/stage", &stage);
    assert!(status == 409 && text.contains("no selected member runs"), "{text}");

    for agent in [&a, &b, &c] {
        let web = r#"{"Name":"web","Check":{"TTL":"1h","Status":"passing"}}"#;
        ask(agent, "service/register", web);
    }
    sleep(Duration::from_secs(2));
    assert_eq!(put(&a, "f/stage", &stage).0, 200);
    let without_service = json!({ "value": 2, "percent": 100, "tolerate": 40 });
    assert_eq!(put(&a, "f/stage", &without_service).0, 200);
    sleep(Duration::from_secs(2));
    let flags = || [&a, &b, &c].map(|agent| agent.get("/v1/tidings/flags/f").json());

    idle.kill();
    ask(&a, "service/maintenance/web?enable=true", "");
    ask(&b, "check/fail/service:web", "");
    sleep(Duration::from_secs(30));
    for flag in flags() {
        assert_eq!((&flag["value"], &flag["stage"]["failed"]), (&json!(2), &json!(1)), "{flag}");
    }

    ask(&c, "check/fail/service:web", "");
    sleep(Duration::from_secs(2)); // two probe periods
    for flag in flags() {
        assert_eq!(flag["value"], 1);
        assert_eq!(flag["stage"]["stopped"], json!(["web failed on 2 of 3 members, last c"]));
    }
}
