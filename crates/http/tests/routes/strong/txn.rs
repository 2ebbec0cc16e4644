//! Tests `/v1/txn`.

use serde_json::json;

use super::*;
use crate::support::{eventually, private_file};

fn body(steps: &[Value]) -> String {
    Value::from_iter(steps.iter().map(|step| json!({ "KV": step }))).to_string()
}

fn step(verb: &str, key: &str) -> Value {
    json!({ "Verb": verb, "Key": key, "Value": "dg==" })
}

#[test]
fn a_transaction_takes_effect_whole_or_not_at_all() {
    let (_voters, x) = cluster();
    let id = session(&x, "");
    let with_session = |verb| json!({ "Verb": verb, "Key": "s/lock", "Session": id });
    let steps = [with_session("lock"), step("set", "s/a"), step("get", "s/a")];
    let done = put(&x, "/v1/txn", &body(&steps)).json();
    let index = &entry(&x, "s/a")["ModifyIndex"];
    assert_eq!((&done["Errors"], &done["Results"][0]["KV"]["Session"]), (&json!(null), &json!(id)));
    assert_eq!(done["Results"][1]["KV"]["Value"], json!(null));
    assert_eq!(done["Results"][2]["KV"], entry(&x, "s/a"));
    assert_eq!(&done["Results"][0]["KV"]["ModifyIndex"], index);

    // Vault's write, after it has lost its lock.
    assert_eq!(put(&x, "/v1/txn", &body(&[with_session("unlock")])).status, 200);
    let steps = [with_session("check-session"), step("delete", "s/a"), step("get", "s/none")];
    let failed = put(&x, "/v1/txn", &body(&steps));
    let errors = &failed.json()["Errors"];
    assert_eq!((failed.status, &errors[0]["OpIndex"]), (409, &json!(0)));
    assert_eq!(errors[1], json!({ "OpIndex": 2, "What": "key \"s/none\" doesn't exist" }));
    assert_eq!(&entry(&x, "s/a")["ModifyIndex"], index);
}

#[test]
fn a_transaction_beyond_a_limit_or_a_strong_prefix_is_refused() {
    let (_voters, x) = cluster();
    let large = json!({ "Verb": "set", "Key": "s/a", "Value": "A".repeat(600_000) });
    for (steps, status, words) in [
        (vec![step("set", "s/a"); 129], 413, "at most 128"),
        (vec![large.clone(); 3], 413, "at most 1048576"),
        (vec![step("set", "s/a"), step("set", "k")], 501, "tidings consensus prefix add"),
        (vec![step("set", "s/a"), step("delete-tree", "s")], 501, "tidings consensus prefix add"),
        (vec![step("get-tree", "")], 501, "tidings consensus prefix add"),
        (vec![step("set", "s/a"), step("put", "s/a")], 400, "operation 1: Verb \"put\""),
    ] {
        assert_refused(x.put("/v1/txn", body(&steps).as_bytes()), status, words);
    }
    assert_refused(x.put("/v1/txn", br#"[{"Node":{"Verb":"get"}}]"#), 501, "expected KV");
    assert_eq!(get(&x, "/v1/kv/s/a").status, 404);
    for steps in [vec![step("set", "s/a"); 128], vec![large; 2], vec![]] {
        assert_eq!(put(&x, "/v1/txn", &body(&steps)).status, 200);
    }
}

#[test]
fn a_read_token_only_reads() {
    let voters = Voters::found(1, &["--strong", "s/"]);
    let file = private_file("read reader-of-tests\nwrite writer-of-tests\n");
    let (tokens, voter) = (file.path().to_str().unwrap(), &voters.agents[0].gossip);
    let x = Agent::start("x", &["--strong", "s/", "--join", voter, "--http-tokens", tokens]);
    let assert_status = |token: &str, method: &str, path: &str, body: &str, expected: u16| {
        let header = format!("Host: localhost\r\nX-Consul-Token: {token}");
        let answer = eventually("the log answers", || {
            let answer = x.request_with(method, path, &header, body.as_bytes());
            (answer.status != 500).then_some(answer)
        });
        assert_eq!(answer.status, expected, "{token} {path} {body}: {}", answer.text());
    };
    let (reader, writer) = ("reader-of-tests", "writer-of-tests");
    let reads = [step("check-not-exists", "s/a"), step("get-tree", "s/")];
    assert_status(reader, "PUT", "/v1/txn", &body(&reads), 200);
    assert_status("", "PUT", "/v1/txn", &body(&reads), 403);
    for verb in ["set", "cas", "lock", "unlock", "delete", "delete-cas", "delete-tree"] {
        let write = json!({ "Verb": verb, "Key": "s/a", "Session": NOBODY });
        assert_status(reader, "PUT", "/v1/txn", &body(&[reads[1].clone(), write]), 403);
    }
    for path in ["create", &format!("renew/{NOBODY}"), &format!("destroy/{NOBODY}")] {
        assert_status(reader, "PUT", &format!("/v1/session/{path}"), "", 403);
    }
    assert_status(reader, "GET", "/v1/session/list", "", 200);
    assert_status(reader, "GET", "/v1/kv/s/a", "", 404);
    assert_status(writer, "PUT", "/v1/txn", &body(&[step("set", "s/a")]), 200);
    assert_status(writer, "PUT", "/v1/session/create", "", 200);
}
