//! An agent whose settings lack `acl_default_policy`, in a cluster with ACLs.

use std::fs;
use std::path::Path;

use crate::support::{Agent, eventually, free_address, run, tidings};

fn status(agent: &Agent) -> String {
    let mut status = tidings();
    status.arg("status").env("TIDINGS_HTTP_ADDR", &agent.http);
    String::from_utf8(status.output().unwrap().stdout).unwrap()
}

fn management(file: &Path) -> String {
    let added = run(&["token-file", "add", file.to_str().unwrap(), "--access", "management"]);
    String::from_utf8(added.stdout).unwrap().trim().to_owned()
}

#[test]
fn the_policy_is_remembered_when_the_agent_restarts_alone() {
    let dir = tempfile::tempdir().unwrap();
    let (tokens, data) = (dir.path().join("tokens"), dir.path().join("data"));
    let secret = management(&tokens);
    let a = Agent::start(
        "a",
        &["--acl-default-policy", "allow", "--http-tokens", tokens.to_str().unwrap()],
    );
    a.wait_until_ready();
    let put =
        |path: &str, body: &str| a.put(&format!("/v1/{path}?token={secret}"), body.as_bytes());
    assert_eq!(put("kv/secret", "1").status, 200);
    assert_eq!(put("kv/open", "1").status, 200);
    put("acl/policy", r#"{"Name":"p","Rules":"key \"secret\" { policy = \"deny\" }"}"#);
    let anonymous = "acl/token/00000000-0000-0000-0000-000000000002";
    assert_eq!(put(anonymous, r#"{"Policies":[{"Name":"p"}]}"#).status, 200);

    let start =
        |seed: &str| Agent::start("b", &["--data-dir", data.to_str().unwrap(), "--join", seed]);
    let reads =
        |agent: &Agent| ["secret", "open"].map(|key| agent.get(&format!("/v1/kv/{key}")).status);
    let b = start(&a.gossip);
    b.wait_until_ready();
    assert_eq!(reads(&b), [403, 200]);
    assert!(status(&b).contains("allow, as announced by a"), "{}", status(&b));
    // Its own write is acknowledged only after what it has received is on the disk.
    assert_eq!(b.put("/v1/kv/mine", b"1").status, 200);
    let file = data.join("acl.json");
    eventually("it is saved", || file.exists().then_some(()));
    drop((a, b));

    assert_eq!(reads(&start(&free_address())), [403, 200]);
    fs::write(&file, "damaged").unwrap();
    assert_eq!(reads(&start(&free_address())), [403, 403]);
    fs::remove_file(&file).unwrap();
    assert_eq!(reads(&start(&free_address())), [403, 403], "as after an upgrade");
}
