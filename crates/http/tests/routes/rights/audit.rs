//! Tests which requests reach the audit log.

use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use serde_json::Value;
use tidings_server::tls::Secured;

use super::{NARROW, accessor, rules};
use crate::support::{Agent, MANAGEMENT, block_on};

#[test]
fn writes_refusals_and_backups_are_logged_without_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("audit.log");
    let agent = Agent::start_with_acl(
        "a",
        "deny",
        &["--strong", "s/", "--audit-log", file.to_str().unwrap()],
    );
    let token = agent.token_with(&rules(NARROW));
    agent.request_as("", "PUT", &format!("/v1/kv/app/k?token={token}"), b"the value");
    agent.request_as(&token, "GET", "/v1/kv/app/k", b"");
    agent.request_as(&token, "PUT", "/v1/tidings/store/app/k", b"");
    agent.request_as(&token, "PUT", "/v1/txn", br#"[{"KV":{"Verb":"set","Key":"s/k"}}]"#);
    agent.request_as("a wrong token", "GET", "/v1/kv/app/k", b"");
    agent.get("/v1/tidings/snapshot?gossip-only");
    // This client hangs up while its write waits for a member that is silent.
    let silent = Agent::start("b", &["--join", &agent.gossip]);
    silent.wait_until_ready();
    silent.pause();
    let request = Request::put("/v1/tidings/kv/app/k?receipt=all").header("x-consul-token", &token);
    let request = request.extension(Secured { subject: Some("CN=web-1".into()) });
    let router = agent.router();
    let answer = router.answer(request.body(Body::empty()).unwrap(), ([127, 0, 0, 1], 1).into());
    block_on(async { tokio::time::timeout(Duration::from_millis(50), answer).await }).unwrap_err();

    agent.app().audit.flush();
    let log = std::fs::read_to_string(file).unwrap();
    assert!([&token, MANAGEMENT, "wrong", "the value"].iter().all(|it| !log.contains(it)), "{log}");
    let log = log.replace(&accessor(&agent, &token), "narrow");
    let lines = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let shown = lines.filter(|it| it["port"] == "http").map(|it| {
        ["kind", "who", "subject", "path", "status"]
            .map(|name| it[name].to_string().replace('"', ""))
            .join(" ")
    });
    let expected = [
        "write file:management null /v1/acl/policy 200",
        "write file:management null /v1/acl/token 200",
        "write narrow null /v1/kv/app/k 200",
        "refusal narrow null /v1/txn 409",
        "refusal null null /v1/kv/app/k 403",
        "backup file:management null /v1/tidings/snapshot?gossip-only 200",
        "write narrow CN=web-1 /v1/tidings/kv/app/k 0",
    ];
    assert_eq!(Vec::from_iter(shown), expected);
}

#[test]
fn a_new_record_is_named_and_a_secret_in_a_path_is_not_repeated() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let agent = Agent::start_with_acl("a", "deny", &["--audit-log", file.path().to_str().unwrap()]);
    agent.wait_until_ready();
    let create = |path: &str, body: &[u8], field: &str| {
        let id = agent.put(&format!("/v1/acl/{path}"), body).json()[field].take();
        agent.app().audit.flush();
        let log = std::fs::read_to_string(&file).unwrap();
        assert!(log.contains(&format!(r#""created":{id}"#)), "{log}");
        id.as_str().unwrap().to_owned()
    };
    create("policy", br#"{"Name":"p"}"#, "ID");
    create("role", br#"{"Name":"r"}"#, "ID");
    let original = create("token", b"{}", "AccessorID");
    create(&format!("token/{original}/clone"), b"{}", "AccessorID");
    let routes = [("GET", "info"), ("PUT", "destroy"), ("PUT", "clone"), ("POST", "token")];
    for (method, route) in routes {
        for caller in [MANAGEMENT, ""] {
            let answer = agent.request_as(caller, method, &format!("/v1/acl/{route}/hush"), b"");
            assert!(answer.status >= 400 && !answer.text().contains("hush"), "{}", answer.text());
        }
    }
}

#[test]
fn a_line_names_what_was_granted_changed_or_deleted() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let flags = ["--strong", "s/", "--audit-log", file.path().to_str().unwrap()];
    let agent = Agent::start_with_acl("a", "deny", &flags);
    agent.wait_until_ready();
    let token = format!("acl/token/{}", accessor(&agent, &agent.token_with("")));

    for (path, body, expected) in [
        (&*token, r#"{"Policies":[{"Name":"global-management"}]}"#, "add policy global-management"),
        (&token, "{}", "remove policy global-management"),
        ("acl/policy", r#"{"Name":"p","Rules":"acl = \"read\""}"#, "add rule acl read"),
        ("catalog/register", r#"{"Node":"n","Address":"192.0.2.1"}"#, "write node n"),
        ("txn", r#"[{"KV":{"Verb":"delete-tree","Key":"s/a"}}]"#, "delete key_prefix s/a"),
    ] {
        agent.put(&format!("/v1/{path}"), body.as_bytes());
        agent.app().audit.flush();

        let log = std::fs::read_to_string(&file).unwrap();
        let line: Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();
        let words = |change: &Value| {
            ["action", "kind", "name"].map(|field| change[field].as_str().unwrap()).join(" ")
        };
        assert!(
            line["changes"].as_array().unwrap().iter().any(|change| words(change) == expected),
            "{line}"
        );
    }
}
