//! Snapshots have policies and tokens only on request.

use super::fixture::READS;
use crate::support::{Agent, private_file};

const ROUTE: &str = "/v1/tidings/snapshot";
const OF_ACL: &str = "/v1/tidings/snapshot?keyspace=.acl";

#[test]
fn a_snapshot_moves_tokens_to_another_cluster_and_revives_none() {
    let [a, b] = ["a", "b"].map(|name| Agent::start_with_acl(name, "deny", &[]));
    [&a, &b].into_iter().for_each(Agent::wait_until_ready);
    let (kept, deleted) = (a.token_with(READS), a.token_with(READS));
    assert!(!a.get(ROUTE).text().contains(".acl"));
    let before = a.get(OF_ACL);
    assert!(before.status == 200 && !before.text().contains(&kept));
    let own = a.request_as(&deleted, "GET", "/v1/acl/token/self", b"").json();
    let path = format!("/v1/acl/token/{}", own["AccessorID"].as_str().unwrap());
    assert_eq!(a.request("DELETE", &path, b"").status, 200);
    assert_eq!(b.put(ROUTE, &a.get(OF_ACL).body).status, 200);
    for agent in [&a, &b] {
        let outcome = agent.put(ROUTE, &before.body).json();
        assert!(outcome["restored"] == 3 && outcome["deleted"] == 1, "{outcome}");
        assert!(outcome["expired"] == 0 && outcome["warning"].is_string(), "{outcome}");
        let status = |secret: &str| agent.request_as(secret, "GET", "/v1/kv/k", b"").status;
        assert_eq!((status(&kept), status(&deleted)), (404, 403));
    }
}

#[test]
fn a_write_token_of_the_file_neither_reads_nor_writes_records() {
    let a = Agent::start_with_acl("a", "deny", &[]);
    a.wait_until_ready();
    a.token_with(READS);
    let (snapshot, file) = (a.get(OF_ACL).body, private_file("write write-write-write"));
    for (policy, refused) in [("allow", 403), ("off", 409)] {
        let tokens = file.path().to_str().unwrap();
        let flags = ["--join", &a.gossip, "--http-tokens", tokens, "--acl-default-policy", policy];
        let b = Agent::start(policy, &flags);
        b.wait_until_ready();
        let status =
            |method, path, body| b.request_as("write-write-write", method, path, body).status;
        assert_eq!((status("GET", ROUTE, &[][..]), status("GET", OF_ACL, &[])), (200, 403));
        assert_eq!(status("PUT", ROUTE, &snapshot), refused);
    }
}
