//! An agent whose settings lack `acl_default_policy`, in a cluster with ACLs.

use crate::support::{Agent, eventually, run, tidings};

#[test]
fn an_agent_that_ignores_the_acls_of_its_cluster_says_so_unless_they_are_set_to_off() {
    let dir = tempfile::tempdir().unwrap();
    let tokens = dir.path().join("tokens").display().to_string();
    let added = run(&["token", "add", &tokens, "--access", "management"]);
    let secret = String::from_utf8(added.stdout).unwrap();
    let says_so = |agent: &Agent| {
        agent.wait_until_ready();
        agent.get("/v1/tidings/verdict").json()["problems"][0]["name"] == "acl_not_applied"
    };
    let forgotten = Agent::start("b", &[]);
    assert!(!says_so(&forgotten));

    let flags =
        ["--acl-default-policy", "deny", "--http-tokens", &tokens, "--join", &forgotten.gossip];
    let a = Agent::start("a", &flags);
    a.wait_until_ready();
    let mut create = tidings();
    create.args(["acl", "token", "create", "--policy", "global-management"]);
    create.env("TIDINGS_HTTP_ADDR", &a.http).env("TIDINGS_TOKEN", secret.trim());
    let created = create.output().unwrap();
    assert!(created.status.success(), "{created:?}");
    eventually("the problem", || says_so(&forgotten).then_some(()));
    let off = Agent::start("c", &["--join", &a.gossip, "--acl-default-policy", "off"]);
    eventually("another agent reports it", || says_so(&off).then_some(()));
    let summary = off.get("/v1/tidings/verdict").json()["summary"].take();
    assert_eq!(summary, "The cluster has ACLs, but they are not applied at b.");
}
