//! External services and prepared queries, which only administrators sign.

use std::time::SystemTime;

use serde_json::json;
use tidings::signatures::{Signatures, Signing};

use super::{Cluster, SECOND};
use crate::support::{Agent, MANAGEMENT, block_on, sleep};

const QUERY: &[u8] = br#"{"Name":"db","Service":{"Service":"db"}}"#;

fn register(agent: &Agent, secret: &str, node: &str) -> u16 {
    let body = json!({"Node": node, "Address": "192.0.2.1", "Service": {"Service": "db"}});
    agent.request_as(secret, "PUT", "/v1/catalog/register", body.to_string().as_bytes()).status
}

fn nodes(agent: &Agent) -> Vec<String> {
    let found = agent.request_as(MANAGEMENT, "GET", "/v1/catalog/service/db", b"").json();
    found.as_array().unwrap().iter().map(|entry| entry["Node"].as_str().unwrap().into()).collect()
}

fn revoke_first(cluster: &mut Cluster, web: &Agent) {
    cluster.servers.remove(0);
    cluster.authority.revoke_until("a", SystemTime::UNIX_EPOCH + SECOND * 1_893_456_001).unwrap();

    let signing =
        Signing::new(Signatures::Require, cluster.issue("web"), cluster.path("authorities"));
    block_on(web.app().node.reload_signatures(&signing, false)).unwrap();
    sleep(5 * SECOND);
}

#[test]
fn an_ordinary_agent_passes_writes_on_and_an_administrator_checks_the_token() {
    let cluster = Cluster::start("off");
    let web = cluster.agent("web", "off", "management only-known-here");

    assert_eq!(register(&web, MANAGEMENT, "one"), 200);
    assert_eq!(nodes(&web), ["one"], "the client reads its own write");
    assert_eq!(register(&web, "only-known-here", "two"), 503);
    for secret in ["", &cluster.narrow] {
        assert_eq!(register(&web, secret, "two"), 403);
        assert_eq!(web.request_as(secret, "POST", "/v1/query", QUERY).status, 403);
    }

    let cleaner = cluster.servers[0].token_with(r#"node "one" { policy = "write" }"#);
    sleep(SECOND);
    let service = br#"{"Node":"one","ServiceID":"db"}"#;
    assert_eq!(web.request_as(&cleaner, "PUT", "/v1/catalog/deregister", service).status, 200);
    assert_eq!(nodes(&web), [""; 0]);
}

#[test]
fn revoking_an_administrator_neither_removes_nor_revives_an_entry() {
    let mut cluster = Cluster::start("off");
    let web = cluster.agent("web", "off", "");
    register(&cluster.servers[1], MANAGEMENT, "old");
    sleep(SECOND);

    let first = &cluster.servers[0];
    register(first, MANAGEMENT, "new");
    first.put("/v1/catalog/deregister", br#"{"Node":"old"}"#);
    first.request("POST", "/v1/query", QUERY);
    sleep(SECOND);
    revoke_first(&mut cluster, &web);

    for agent in [&web, &cluster.servers[0], &cluster.agent("later", "off", "")] {
        assert_eq!(nodes(agent), ["new"]);
        assert_eq!(agent.request_as(MANAGEMENT, "GET", "/v1/query/db/execute", b"").status, 200);
    }
}

#[test]
#[ignore = "costly"]
fn a_delete_outlasts_its_only_signer() {
    let mut cluster = Cluster::start("off");
    let web = cluster.agent("web", "off", "");
    assert_eq!(register(&cluster.servers[1], MANAGEMENT, "old"), 200);
    sleep(SECOND);

    web.network().partition(["b", "c"]);
    cluster.servers[0].put("/v1/catalog/deregister", br#"{"Node":"old"}"#);
    sleep(SECOND);
    revoke_first(&mut cluster, &web);
    assert_eq!(nodes(&web), [""; 0]);

    sleep(120 * SECOND);
    web.network().heal();
    sleep(120 * SECOND);
    for agent in [&web, &cluster.servers[0], &cluster.agent("later", "off", "")] {
        assert_eq!(nodes(agent), [""; 0]);
    }
}
