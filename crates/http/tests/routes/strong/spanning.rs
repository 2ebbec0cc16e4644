//! Tests requests that concern both kinds of keys, and keys that become strong.

use serde_json::json;

use super::*;
use crate::support::eventually;

fn add_prefix(agent: &Agent, prefix: &str) {
    let add = format!("/v1/tidings/consensus/prefix?prefix={prefix}&import");
    eventually("the prefix opens", || (agent.put(&add, b"").status == 200).then_some(()));
}

#[test]
fn a_listing_merges_both_kinds_and_a_delete_removes_both() {
    let (_voters, x) = cluster();
    for key in ["t", "s/b/c", "s", "s/a", "r", "s0"] {
        assert!(change(&x, "PUT", key, key));
    }
    assert_eq!(get(&x, "/v1/kv/?keys").json(), json!(["r", "s", "s/a", "s/b/c", "s0", "t"]));
    assert_eq!(get(&x, "/v1/kv/s?keys&separator=/").json(), json!(["s", "s/", "s0"]));
    assert_eq!(get(&x, "/v1/kv/s/?keys&separator=/").json(), json!(["s/a", "s/b/"]));
    let listing = get(&x, "/v1/kv/s?recurse");
    assert_eq!(listing.json(), json!(["s", "s/a", "s/b/c", "s0"].map(|key| entry(&x, key))));
    assert!(listing.index() < 1 << 53);
    assert!(change(&x, "DELETE", "s?recurse", ""));
    assert_eq!(get(&x, "/v1/kv/?keys").json(), json!(["r", "t"]));
}

#[test]
fn a_watcher_of_both_kinds_wakes_for_either_and_for_nothing_else() {
    let voters = Voters::found(1, &["--strong", "app/s/", "--strong", "busy/"]);
    let (a, path) = (&voters.agents[0], "/v1/kv/app/?keys");
    for key in ["app/s/k", "app/k"] {
        let index = get(a, path).index();
        assert!(change(a, "PUT", "busy/k", key));
        let parked = park_with_index(a, path, index);
        assert!(change(a, "PUT", key, "v"));
        let woken = parked.answer();
        assert!(woken.index() > index && woken.text().contains(key), "{woken:?}");
        // A client that comes back late must not wait for another change.
        assert_eq!(get(a, &format!("{path}&index={index}")).json(), woken.json());
    }
}

#[test]
fn a_query_that_waits_on_gossip_leaves_it_when_its_key_becomes_strong() {
    let (_voters, x) = cluster();
    assert!(change(&x, "PUT", "new/k", "old"));
    // Nothing happens to this key on gossip, so only the prefix can wake the query.
    let parked = park(&x, "/v1/kv/new/none");
    let elsewhere = park(&x, "/v1/kv/other");
    add_prefix(&x, "new/");
    let woken = parked.answer();
    let is_strong = woken.header("x-consul-effective-consistency") == Some("consistent");
    assert!(is_strong || woken.status == 500, "{woken:?}");
    elsewhere.assert_waits();
    assert_eq!(get(&x, "/v1/kv/new/k?raw").text(), "old");
    assert!(!change(&x, "PUT", "new/k?cas=0", "v"));
}

#[test]
fn entries_on_gossip_under_a_strong_prefix_are_hidden() {
    let (_voters, x) = cluster();
    let uninformed = Agent::start("y", &[]);
    for key in ["s/only", "s/both", "plain"] {
        assert!(change(&uninformed, "PUT", key, "gossip"));
    }
    assert!(change(&x, "PUT", "s/both", "strong"));
    assert_eq!(uninformed.put(&format!("/v1/agent/join/{}", x.gossip), b"").status, 200);
    eventually("the entries arrive", || {
        (x.get("/v1/tidings/kv/kv/?keys").text() == r#"["plain","s/both","s/only"]"#).then_some(())
    });
    assert_eq!(get(&x, "/v1/kv/s/only").status, 404);
    assert_eq!(get(&x, "/v1/kv/s/both?raw").text(), "strong");
    assert_eq!(get(&x, "/v1/kv/?keys").json(), json!(["plain", "s/both"]));
}
