//! Tests `/v1/kv` under a strong prefix.

use serde_json::json;

use super::*;

#[test]
fn a_write_is_read_at_once_through_every_agent_with_the_same_index() {
    let voters = Voters::found(3, &["--strong", "s/"]);
    let other = voters.join("x", &[]);
    let agents: Vec<&Agent> = voters.agents.iter().chain([&other]).collect();
    for (round, writer) in agents.iter().enumerate() {
        // A repeated write changes nothing, so it may follow an unknown outcome.
        let write = || writer.put("/v1/kv/s/k", round.to_string().as_bytes());
        crate::support::eventually("the write succeeds", || (write().status == 200).then_some(()));
        let index = entry(writer, "s/k")["ModifyIndex"].as_u64().unwrap();
        for reader in &agents {
            let answer = get(reader, "/v1/kv/s/k?raw");
            assert_eq!((answer.text(), answer.index()), (round.to_string(), index));
            assert_eq!(answer.header("x-consul-effective-consistency"), Some("consistent"));
        }
    }
}

#[test]
fn cas_needs_the_current_index() {
    let (_voters, x) = cluster();
    assert!(change(&x, "PUT", &format!("s/k?cas=0&flags={}", u64::MAX), "one"));
    assert!(!change(&x, "PUT", "s/k?cas=0", "two"));
    let first = entry(&x, "s/k");
    let index = first["ModifyIndex"].as_u64().unwrap();
    let expected = json!({ "Key": "s/k", "Value": "b25l", "Flags": u64::MAX, "LockIndex": 0,
        "CreateIndex": index, "ModifyIndex": index });
    assert_eq!(first, expected);
    assert!(index < 1 << 53);
    assert!(change(&x, "PUT", &format!("s/k?cas={index}"), "two"));
    assert!(!change(&x, "PUT", &format!("s/k?cas={index}"), "three"));
    assert!(!change(&x, "DELETE", &format!("s/k?cas={index}"), ""));
    let second = get(&x, "/v1/kv/s/k").index();
    assert!(change(&x, "PUT", "s/k", "two"));
    assert_eq!(get(&x, "/v1/kv/s/k").index(), second, "an identical write keeps the index");
    for _ in ["the key", "a missing key"] {
        assert!(change(&x, "DELETE", &format!("s/k?cas={second}"), ""));
    }
    let missing = get(&x, "/v1/kv/s/k");
    assert!(missing.status == 404 && missing.index() > second, "{missing:?}");
}

#[test]
fn one_session_holds_a_key_and_tokens_rise() {
    let (voters, x) = cluster();
    let (one, other) = (session(&x, ""), session(&voters.agents[0], ""));
    let token =
        |answer: Answer| answer.header("x-tidings-token").map(|t| t.parse::<u64>().unwrap());
    let acquire = |id: &str| put(&x, &format!("/v1/kv/s/l?acquire={id}"), id);
    let first = token(acquire(&one)).unwrap();
    assert_eq!((acquire(&other).text(), token(acquire(&other))), ("false".to_owned(), None));
    assert!(!change(&x, "PUT", &format!("s/l?release={other}"), ""));
    assert!(change(&x, "PUT", "s/l", "locks are advisory"));
    let held = entry(&x, "s/l");
    assert_eq!((&held["Session"], &held["LockIndex"]), (&json!(one), &json!(1)));
    assert_eq!((token(get(&x, "/v1/kv/s/l")), token(acquire(&one))), (Some(first), Some(first)));
    assert_eq!(token(get(&x, "/v1/kv/s/?recurse")), None);
    assert!(change(&x, "PUT", &format!("s/l?release={one}"), "free"));
    assert_eq!(get(&x, "/v1/kv/s/l?raw").text(), "free");
    assert_eq!(token(get(&x, "/v1/kv/s/l")), None);
    assert!(change(&x, "DELETE", "s/l", ""));
    assert!(token(acquire(&other)).unwrap() > first);
    for unknown in [NOBODY, "x"] {
        let answer = acquire(unknown);
        assert!(answer.status == 500 && answer.text().starts_with("invalid session"), "{answer:?}");
    }
}

#[test]
fn a_blocking_query_wakes_only_for_its_keys() {
    let (voters, x) = cluster();
    let a = &voters.agents[0];
    assert!(change(a, "PUT", "s/d/k", "one"));
    let [key, missing, folder] = ["s/d/k?consistent", "s/d/new?stale", "s/d?recurse"]
        .map(|it| park(&x, &format!("/v1/kv/{it}")));
    assert!(change(a, "PUT", "s/other", "v"));
    folder.assert_waits();
    assert!(change(a, "PUT", "s/d/new", "v"));
    assert_eq!(missing.answer().json()[0]["Key"], "s/d/new");
    assert_eq!(folder.answer().json().as_array().unwrap().len(), 2);
    key.assert_waits();
    assert!(change(a, "DELETE", "s/d/?recurse", ""));
    assert_eq!(key.answer().status, 404);
    let index = get(&x, "/v1/kv/s/other").index();
    for query in [format!("index={index}&wait=0.05s"), format!("index={}", index + 1_000_000)] {
        assert_eq!(get(&x, &format!("/v1/kv/s/other?{query}")).index(), index);
    }
}

#[test]
fn wrong_requests_are_refused_and_write_nothing() {
    let (_voters, x) = cluster();
    let long = format!("s/{}", "k".repeat(511));
    for (method, key, status, words) in [
        ("PUT", &*format!("s/k?cas=0&acquire={NOBODY}"), 400, "Conflicting flags"),
        ("PUT", &format!("s/k?release={NOBODY}&acquire={NOBODY}"), 400, "Conflicting flags"),
        ("DELETE", "s/k?cas=1&recurse", 400, "Conflicting flags"),
        ("PUT", "s/k?cas=", 400, "cas \"\": expected a number"),
        ("PUT", "s/k?flags=18446744073709551616", 400, "64 bits"),
        ("PUT", "s/k?ttl=30s", 400, "a strong key cannot expire"),
        ("PUT", "s/k?lock", 400, "expected acquire"),
        ("PUT", "s/k?dc=other", 500, "No path to datacenter"),
        ("PUT", &long, 400, "key of 513 bytes"),
        ("PUT", "k?cas=0", 501, "tidings consensus prefix add"),
        ("PUT", "s?cas=0&recurse", 501, "tidings consensus prefix add"),
        ("PUT", &format!("k?acquire={NOBODY}"), 501, "tidings consensus prefix add"),
        ("DELETE", "k?cas=1", 501, "tidings consensus prefix add"),
    ] {
        assert_refused(x.request(method, &format!("/v1/kv/{key}"), b""), status, words);
    }
    assert_refused(x.put("/v1/kv/s/k", &vec![0; 512 * 1024 + 1]), 413, "value");
    assert_refused(x.put("/v1/tidings/kv/kv/s/k", b"v"), 409, "strong");
    assert_eq!(get(&x, "/v1/kv/?keys").json(), json!([]));
}

#[test]
fn odd_paths_are_redirected_unless_they_name_a_key() {
    let (_voters, x) = cluster();
    for path in ["/v1/kv//s/k", "/v1/kv/s//k"] {
        assert_eq!(put(&x, path, "v").header("location"), Some("/v1/kv/s/k"));
    }
    assert!(change(&x, "PUT", "s/%2Fk", "stored"));
    assert_eq!(get(&x, "/v1/kv/s//k?raw").text(), "stored");
}
