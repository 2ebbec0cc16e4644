//! Watchers with different tokens share a list only if they may see the same keys.

use serde_json::json;

use super::{Cluster, RULES};
use crate::support::{MANAGEMENT, block_on};

const VALUE_BYTES: usize = 100_000;

#[test]
fn a_list_travels_once_for_each_kind_of_rights_and_shows_no_foreign_key() {
    let cluster = Cluster::start("require");
    let server = &cluster.servers[0];
    let second = server.token_with(RULES);
    let web = cluster.agent("web", "require", "");
    let received = || block_on(web.app().node.stats()).unwrap().stream_bytes_received as usize;

    let narrow = json!(["s/app/long", "s/app/shown"]);
    let all = json!(["s/app/long", "s/app/shown", "s/secret"]);
    let readers = [(MANAGEMENT, &all), (&cluster.narrow, &narrow), (&second, &narrow)].repeat(2);
    let path = format!("/v1/kv/s/?keys&index={}", server.get("/v1/kv/s/?keys").index());
    let mut watchers = Vec::new();
    for agent in cluster.servers.iter().chain([&web]) {
        for (token, expected) in &readers {
            watchers.push((agent.begin_as(token, "GET", &path, b""), *expected));
        }
    }
    watchers[0].0.assert_waits();

    let before = received();
    assert_eq!(server.put("/v1/kv/s/app/long", &vec![0; VALUE_BYTES]).status, 200);
    for (watcher, expected) in watchers {
        assert_eq!(watcher.answer().json(), *expected);
    }
    assert_eq!((received() - before) / VALUE_BYTES, 2);
}
