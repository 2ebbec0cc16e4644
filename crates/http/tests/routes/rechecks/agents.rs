//! Unchanged clients of an agent without a role.

use serde_json::json;

use super::Cluster;
use crate::support::{Agent, Answer, MANAGEMENT, block_on};

const KINDS: [&str; 2] = ["kv", "tidings/store"];

#[track_caller]
fn expect(agent: &Agent, secret: &str, request: &str, body: &[u8], status: u16) -> Answer {
    let (method, path) = request.split_once(' ').unwrap();
    let answer = agent.request_as(secret, method, &format!("/v1/{path}"), body);
    assert_eq!(answer.status, status, "{request}: {}", answer.text());
    answer
}

#[test]
fn clients_of_an_ordinary_agent_use_keys_locks_and_backups() {
    let cluster = Cluster::start("require");
    let (web, narrow) = (cluster.agent("web", "require", ""), &cluster.narrow);
    for kind in KINDS {
        expect(&web, narrow, &format!("PUT {kind}/s/app/k"), b"v", 200);
        expect(&web, narrow, &format!("GET {kind}/s/app/k"), b"", 200);
    }
    let keys = expect(&web, narrow, "GET kv/?keys", b"", 200).json();
    assert_eq!(keys, json!(["s/app/k", "s/app/shown"]));
    let session = expect(&web, narrow, "PUT session/create", b"", 200).json();
    for action in ["kv/s/app/k?acquire=", "session/renew/", "session/destroy/"] {
        expect(&web, narrow, &format!("PUT {action}{}", session["ID"].as_str().unwrap()), b"", 200);
    }
    expect(&web, narrow, &format!("PUT session/destroy/{}", cluster.session), b"", 403);
    let gets = ["s/secret", "s/app/none"].map(|key| json!({ "KV": { "Verb": "get", "Key": key } }));
    let failed = expect(&web, narrow, "PUT txn", json!(gets).to_string().as_bytes(), 409).json();
    assert_eq!(failed["Errors"][0]["OpIndex"], 1);
    cluster.assert_unchanged();

    let manager = cluster.servers[0].token_with(r#"acl = "write""#);
    let saved = expect(&web, &manager, "GET tidings/snapshot", b"", 200).body;
    expect(&web, MANAGEMENT, "DELETE kv/s/secret", b"", 200);
    expect(&web, &manager, "PUT tidings/snapshot", &saved, 200);
    expect(&web, MANAGEMENT, "GET kv/s/secret", b"", 200);
    expect(&web, &manager, "GET tidings/store-backup", b"", 200);
}

#[test]
fn the_file_and_the_settings_of_an_ordinary_agent_give_no_rights() {
    let cluster = Cluster::start("require");
    let narrow = &cluster.narrow;
    let lines =
        format!("write only-known-here\nwrite {narrow}\ndefault {narrow}\nagent {MANAGEMENT}");
    let web = cluster.agent("web", "require", &lines);
    for kind in KINDS {
        let secret = format!("GET {kind}/s/secret");
        assert!(
            expect(&web, "only-known-here", &secret, b"", 403).text().contains("ACL not found")
        );
        expect(&web, narrow, &secret, b"", 403);
        expect(&web, "", &secret, b"", 403);
        expect(&web, "", &format!("GET {kind}/s/app/shown"), b"", 200);
    }
    // Watches have no client either, so they use the line `agent`.
    assert!(block_on(web.app().node.strong().get("s/secret")).unwrap().is_some());

    let off = cluster.agent("off", "off", "");
    let refusal = expect(&off, MANAGEMENT, "GET kv/s/?recurse", b"", 403).text();
    assert!(refusal.contains("acl_recheck"), "{refusal}");
    expect(&off, MANAGEMENT, "GET tidings/store/s/secret", b"", 503);
    let reports = |it: &Agent| it.get("/v1/tidings/status").text().contains("acl_recheck");
    assert!(cluster.servers.iter().any(reports));
}
