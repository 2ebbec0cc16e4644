//! Tests what the providers of OpenFeature rely on.

use serde_json::{Value, json};

use crate::support::{Agent, private_file};

const ALL: &str = "/ofrep/v1/evaluate/flags";
const CONTEXT: &[u8] = br#"{"context":{"targetingKey":"user-1"}}"#;

fn change(agent: &Agent, path: &str, body: Value) {
    let answer = agent.put(&format!("/v1/tidings/flags/{path}"), body.to_string().as_bytes());
    assert_eq!(answer.status, 200, "{}", answer.text());
}

fn evaluate(agent: &Agent, key: &str, body: &[u8]) -> (u16, Value) {
    let answer = agent.request("POST", &format!("{ALL}/{key}"), body);
    (answer.status, answer.json())
}

#[test]
fn each_type_of_flag_has_its_json_type_and_names_may_have_slashes() {
    let agent = Agent::start("a", &[]);
    for (kind, text, value) in [
        ("bool", "false", json!(false)),
        ("integer", "2", json!(2)),
        ("number", "2", json!(2.0)),
        ("text", "2", json!("2")),
        ("json", r#"{"a":[1]}"#, json!({"a": [1]})),
    ] {
        change(&agent, &format!("app%2F{kind}"), json!({"type": kind, "value": text}));
        let key = format!("app/{kind}");
        let expected = json!({"key": key, "value": value, "reason": "STATIC", "variant": "base"});
        for spelling in [key.clone(), key.replace('/', "%2F")] {
            assert_eq!(evaluate(&agent, &spelling, CONTEXT), (200, expected.clone()));
        }
    }
}

#[test]
fn the_reason_and_the_tag_follow_a_stage() {
    let agent = Agent::start("a", &[]);
    let all =
        |tag: &str| agent.request_with("POST", ALL, &format!("If-None-Match: {tag}"), CONTEXT);
    let mut tag = "\"\"".to_owned();
    for (path, body, value, reason, variant) in [
        ("f", json!({"value": 1}), 1, "STATIC", "base"),
        ("f/stage", json!({"value": 2, "percent": 100, "zone": "other"}), 1, "SPLIT", "base"),
        ("f/stage", json!({"value": 2, "percent": 100}), 2, "SPLIT", "staged"),
        ("f/alarm", json!({"reason": "errors"}), 1, "STATIC", "base"),
    ] {
        change(&agent, path, body);
        let answer = all(&tag);
        let flag = json!({"key": "f", "value": value, "reason": reason, "variant": variant});
        assert_eq!(answer.json(), json!({"flags": [flag]}));
        tag = answer.header("etag").unwrap().to_owned();
        assert_eq!(all(&format!("\"other\", W/{tag}")).status, 304);
    }
}

#[test]
fn errors_have_the_codes_of_the_protocol() {
    let agent = Agent::start("a", &[]);
    for (body, status, code) in [
        (CONTEXT, 404, "FLAG_NOT_FOUND"),
        (b"{", 400, "PARSE_ERROR"),
        (br#"{"context":1}"#, 400, "INVALID_CONTEXT"),
    ] {
        let (got, error) = evaluate(&agent, "f", body);
        assert_eq!((got, &error["key"], &error["errorCode"]), (status, &json!("f"), &json!(code)));
    }
    assert_eq!(agent.request("POST", ALL, b"{").json()["errorCode"], "PARSE_ERROR");
    assert_eq!(agent.request_with("POST", ALL, "Origin: https://other", CONTEXT).status, 403);
}

#[test]
fn a_read_token_evaluates() {
    let file = private_file("read the-token-that-reads");
    let agent = Agent::start("a", &["--http-tokens", file.path().to_str().unwrap()]);
    let status = |token, method, path| agent.sample_as(token, method, path, "{}").0;
    assert_eq!(status("the-token-that-reads", "POST", ALL), 200);
    assert_eq!(status("the-token-that-reads", "PUT", ALL), 403);
    assert_eq!(status("", "POST", ALL), 403);
}
