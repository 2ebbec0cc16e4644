//! Tests `/v1/session`.

use serde_json::json;

use super::*;
use crate::support::eventually;

#[test]
fn a_session_is_listed_and_renewed_until_it_is_destroyed() {
    let (voters, x) = cluster();
    let a = &voters.agents[0];
    let parked = park(a, "/v1/session/list");
    let patroni =
        r#"{"name":"p","checks":[],"lockdelay":"0.001s","behavior":"delete","ttl":"900.0s"}"#;
    let id = session(&x, patroni);
    let listed = parked.answer();
    let expected = json!([{ "ID": id, "Name": "p", "Node": "x", "LockDelay": 1_000_000,
        "Behavior": "delete", "TTL": "900.0s", "NodeChecks": [], "ServiceChecks": null,
        "CreateIndex": listed.index(), "ModifyIndex": listed.index() }]);
    assert_eq!(listed.json(), expected);
    for path in [&format!("info/{id}"), "node/x", "node/X?stale"] {
        assert_eq!(get(a, &format!("/v1/session/{path}")).json(), expected, "{path}");
    }
    assert_eq!(get(a, "/v1/session/node/a").json(), json!([]));
    assert_eq!(put(a, &format!("/v1/session/renew/{id}"), "").json(), expected);

    assert!(change(&x, "PUT", &format!("s/l?acquire={id}"), "v"));
    for _ in ["the session", "a missing session"] {
        assert_eq!(put(a, &format!("/v1/session/destroy/{id}"), "").text(), "true");
    }
    assert_eq!(get(&x, "/v1/kv/s/l").status, 404);
    assert_eq!(get(&x, &format!("/v1/session/info/{id}")).json(), json!([]));
    assert_refused(put(&x, &format!("/v1/session/renew/{id}"), ""), 404, "not found");
}

#[test]
fn the_end_of_a_session_frees_its_keys_after_the_lock_delay() {
    let (_voters, x) = cluster();
    let next = session(&x, "");
    for (key, delay) in [("s/long", "60"), ("s/short", "\"50ms\"")] {
        let id = session(&x, &format!("{{\"LockDelay\":{delay}}}"));
        assert!(change(&x, "PUT", &format!("{key}?acquire={id}"), "v"));
        put(&x, &format!("/v1/session/destroy/{id}"), "");
        assert_eq!(entry(&x, key).get("Session"), None);
    }
    let acquire = |key: &str| change(&x, "PUT", &format!("{key}?acquire={next}"), "v");
    assert!(!acquire("s/long"));
    eventually("the short delay ends", || acquire("s/short").then_some(()));
}

#[test]
fn a_session_ends_with_its_check_or_its_node() {
    let (voters, mut x) = cluster();
    let a = &voters.agents[0];
    let check = br#"{"Name":"c","TTL":"1h","Status":"passing"}"#;
    assert_eq!(x.put("/v1/agent/check/register", check).status, 200);
    eventually("the leader knows the check", || {
        let answer = put(&x, "/v1/session/create", r#"{"Name":"check","Checks":["c"]}"#);
        assert!(matches!(answer.status, 200 | 500), "{answer:?}");
        (answer.status == 200).then_some(())
    });
    session(&x, r#"{"Name":"node"}"#);
    session(&x, r#"{"Name":"free","Checks":[]}"#);
    let has = |name: &str| get(a, "/v1/session/list").text().contains(&format!("\"{name}\""));
    x.put("/v1/agent/check/fail/c", b"");
    eventually("the critical check ends its session", || (!has("check")).then_some(()));
    x.kill();
    eventually("the failed node ends its session", || (!has("node")).then_some(()));
    assert!(has("free"));
}

#[test]
fn wrong_sessions_are_refused() {
    let (_voters, x) = cluster();
    let long = json!({ "Name": "n".repeat(5000) }).to_string();
    for (body, status, words) in [
        (r#"{"TTL":"9s"}"#, 500, "Invalid Session TTL"),
        (r#"{"Node":"nobody"}"#, 500, "nobody"),
        (r#"{"Checks":["unknown"]}"#, 500, "unknown"),
        (r#"{"Behavior":"keep"}"#, 400, "expected release or delete"),
        (r#"{"LockDelay":"5"}"#, 400, "LockDelay: expected a duration"),
        (&long, 400, "4096"),
    ] {
        assert_refused(put(&x, "/v1/session/create", body), status, words);
    }
    assert_refused(x.put("/v1/session/destroy/", b""), 400, "Missing session");
    assert_refused(x.put("/v1/session/renew/x", b""), 400, "expected the ID");
    assert_refused(x.get("/v1/session/other"), 404, "no such endpoint");
    let answer = x.get("/v1/session/create");
    assert_eq!((answer.status, answer.header("allow")), (405, Some("PUT")));
    assert_eq!(get(&x, "/v1/session/list").json(), json!([]));
}

#[test]
fn force_leave_ends_the_sessions_of_the_member_at_once() {
    let (voters, mut x) = cluster();
    let a = &voters.agents[0];
    session(&x, r#"{"Checks":[],"TTL":"1h"}"#);
    x.kill();
    eventually("it fails", || a.sees("x", "failed").then_some(()));
    assert_ne!(get(a, "/v1/session/list").text(), "[]");

    assert_eq!(put(a, "/v1/agent/force-leave/x", "").status, 200);
    assert_eq!(get(a, "/v1/session/list").text(), "[]");
}

#[test]
fn a_session_of_an_external_node_lasts_until_that_is_deregistered() {
    let (_voters, x) = cluster();
    put(&x, "/v1/catalog/register", r#"{"Node":"far","Address":"192.0.2.1"}"#);
    session(&x, r#"{"Node":"far","Checks":[],"TTL":"1h"}"#);
    crate::support::sleep(std::time::Duration::from_secs(180));
    assert_eq!(get(&x, "/v1/session/list").json()[0]["Node"], "far");

    put(&x, "/v1/catalog/deregister", r#"{"Node":"far"}"#);
    assert_eq!(get(&x, "/v1/session/list").text(), "[]");
}
