//! Tests that a narrow token still gets all that it may see and do.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::{Estate, NARROW, put, rules};
use crate::support::{Agent, MANAGEMENT, private_file};

const FILTERED: &str = "x-consul-results-filtered-by-acls";

fn column(list: &Value, pointer: &str) -> Vec<String> {
    let items = list.as_array().unwrap().iter();
    items.map(|it| it.pointer(pointer).unwrap().as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_narrow_token_reads_and_writes_its_own() {
    let Estate { agent, .. } = &Estate::new("deny");
    let token = agent.token_with(&rules(NARROW));
    let ask = |method, path: &str, body: &str| {
        let answer = agent.request_as(&token, method, &format!("/v1/{path}"), body.as_bytes());
        assert_eq!(answer.status, 200, "{method} {path}: {}", answer.text());
        answer
    };
    let get = |path: &str| ask("GET", path, "").json();
    assert_eq!(get("kv/?keys"), json!(["app/k", "app/z/k", "s/app/k", "s/app/z/k"]));
    assert_eq!(get("kv/app/?keys&separator=/"), json!(["app/k", "app/z/"]));
    assert_eq!(get("catalog/services"), json!({ "web": [] }));
    assert_eq!(get("catalog/node/secret-node"), Value::Null);
    assert_eq!(column(&get("catalog/nodes"), "/Node"), ["a", "ext"]);
    assert_eq!(column(&get("event/list"), "/Name"), ["deploy"]);
    assert_eq!(column(&get("tidings/conflicts"), "/key"), ["app/k"]);
    let locks = get("tidings/consensus/locks");
    assert_eq!(column(&locks["locks"], "/key"), ["s/app/k", "s/app/z/k"]);
    assert_eq!((&locks["sessions"][0]["keys"], &locks["sessions_total"]), (&json!(2), &json!(1)));
    assert_eq!(get("tidings/consensus/locks?search=secret")["sessions_total"], 0);
    let write = ask("PUT", "tidings/kv/app/k", "v").json()["tokens"][0].take();
    assert_eq!(get(&format!("tidings/receipt?token={}", write.as_str().unwrap()))["applied"], 2);
    let session = ask("PUT", "session/create", "").json()["ID"].as_str().unwrap().to_owned();
    assert_eq!(ask("PUT", &format!("kv/s/app/new?acquire={session}"), "v").json(), true);
    for step in ["renew", "destroy", "destroy"] {
        ask("PUT", &format!("session/{step}/{session}"), "");
    }
    for path in ["tidings/store/app/k", "event/fire/deploy", "agent/check/fail/service:web"] {
        ask("PUT", path, "v");
    }
    ask("PUT", "txn", r#"[{"KV":{"Verb":"delete-tree","Key":"s/app/z/"}}]"#);
    ask("PUT", "agent/service/register", r#"{"Name":"web","ID":"2","Check":{"TTL":"9s"}}"#);
    ask(
        "PUT",
        "catalog/register",
        r#"{"Node":"ext","Address":"192.0.2.1","Service":{"Service":"web"}}"#,
    );
    ask("PUT", "catalog/deregister", r#"{"Node":"ext","ServiceID":"web"}"#);
    ask("DELETE", "kv/app/z/?recurse", "");
    let unknown = agent.request_as(&token, "PUT", "/v1/agent/check/pass/gone", b"");
    assert_eq!(unknown.status, 404, "clients register again after this");
    let doubled = agent.request_as(&token, "GET", "/v1/kv//app/k", b"");
    assert_eq!(doubled.header("location"), Some("/v1/kv/app/k"));
}

#[test]
fn kept_lookups_go_only_to_callers_with_the_same_view() {
    let Estate { agent, .. } = &Estate::new("deny");
    let token = |short| agent.token_with(&rules(short));
    let callers = [
        (token(NARROW), 1),
        (MANAGEMENT.to_owned(), 3),
        (token("service web read, node_prefix * read"), 2),
        (token("service WEB read, node_prefix * read"), 1),
        (token("service web read, service WEB read, node_prefix * read"), 3),
        (token("service_prefix * read, node a read"), 2),
        (token("service_prefix * read"), 0),
        (String::new(), 0),
    ];
    for (secret, count) in callers.iter().chain(&callers) {
        let answer = agent.request_as(secret, "GET", "/v1/health/service/web", b"");
        assert_eq!(answer.json().as_array().unwrap().len(), *count);
        assert_eq!(answer.header(FILTERED).is_some(), *count < 3 && !secret.is_empty());
        assert_eq!(answer.header("x-consul-default-acl-policy"), Some("deny"));
    }
}

#[test]
fn a_filter_does_not_show_whether_a_hidden_service_fits_it() {
    let agent = Agent::start_with_acl("a", "deny", &[]);
    put(&agent, "agent/service/register", r#"{"Name":"vault","Check":{"TTL":"1h"}}"#);
    let token = agent.token_with(&rules("service web read, node_prefix * read"));

    for target in ["services?filter=Service", "checks?filter=ServiceName"] {
        for guess in ["vault", "other"] {
            let path = format!("/v1/agent/{target}%3D%3D{guess}");
            let answer = agent.request_as(&token, "GET", &path, b"");
            assert_eq!(
                (answer.json(), answer.header(FILTERED)),
                (json!({}), Some("true")),
                "{path}"
            );
        }
    }
}

#[test]
fn pages_of_keys_pass_over_forbidden_ones() {
    let Estate { agent, .. } = &Estate::new("deny");
    let token = agent.token_with(&rules(NARROW));
    // Each folder has more keys than one step reads.
    for (folder, first) in (0..17).flat_map(|n| [("secret", n * 64), ("z", n * 64)]) {
        let set = |n| json!({ "KV": { "Verb": "set", "Key": format!("s/app/{folder}/{n}") } });
        put(agent, "txn", &Value::from_iter((first..first + 64).map(set)).to_string());
    }
    for (query, expected) in [
        ("prefix=", "app/ s/"),
        ("prefix=app/", "app/k app/z/"),
        ("prefix=s/app/", "s/app/k s/app/z/"),
        ("search=k", "app/k app/z/k s/app/k s/app/z/k"),
    ] {
        let (mut keys, mut next) = (Vec::new(), Some(String::new()));
        while let Some(after) = next.filter(|_| keys.len() < 9) {
            let named = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(&after).unwrap()).unwrap();
            assert!(expected.contains(&named), "a page names {named}");
            let path = format!("/v1/tidings/browse/kv?{query}&limit=1&after={after}");
            let page = agent.request_as(&token, "GET", &path, b"").json();
            keys.push(column(&page["items"], "/key").concat());
            next = page["next"].as_str().map(str::to_owned);
        }
        assert_eq!(keys.join(" "), expected);
    }
}

#[test]
fn a_forbidden_prefix_looks_the_same_with_and_without_keys() {
    let Estate { agent, .. } = &Estate::new("deny");
    let token = agent.token_with(&rules(NARROW));
    for path in
        ["kv/@?keys", "kv/s/@?recurse", "tidings/kv/kv/@?keys", "tidings/browse/kv?prefix=@"]
    {
        let [used, unused] = ["sec", "sed"].map(|prefix| {
            let path = format!("/v1/{}", path.replace('@', prefix));
            format!("{:?}", agent.request_as(&token, "GET", &path, b""))
        });
        assert_eq!(used, unused);
    }
    agent.begin_as(&token, "GET", "/v1/kv/sec?keys&index=1", b"").assert_waits();
}

#[test]
fn no_ordinary_route_reaches_the_keyspace_of_acls() {
    let agent = Agent::start_with_acl("a", "allow", &[]);
    let without = Agent::start("b", &["--join", &agent.gossip]);
    without.wait_until_ready();
    let mut watches = [&agent, &without].map(|it| it.watch(""));
    agent.token_with(&rules(NARROW));
    watches.iter_mut().for_each(|watch| assert!(!watch.rest().0.contains(".acl")));
    for at in [&agent, &without] {
        for path in [
            "kv/.acl/?recurse",
            "kv/%2Eacl?keys",
            "browse/.acl",
            "trace/k?keyspace=.acl",
            "receipt?keyspace=.acl&key=k",
        ] {
            assert_eq!(at.get(&format!("/v1/tidings/{path}")).status, 403, "{path}");
        }
        for path in ["kv/.acl/k", "keyspace/.acl", "published/.acl"] {
            assert_eq!(at.put(&format!("/v1/tidings/{path}"), b"{}").status, 403, "{path}");
        }
        assert!(!at.get("/v1/tidings/snapshot").text().contains(".acl"));
    }
    assert_eq!(without.get("/v1/tidings/snapshot?keyspace=.acl").status, 403);
}

#[test]
fn the_lines_of_the_file_keep_their_meaning() {
    let file = private_file("metrics metrics-token\nread reading-token\nwrite writing-token\n");
    let agent = Agent::start(
        "a",
        &["--acl-default-policy", "deny", "--http-tokens", file.path().to_str().unwrap()],
    );
    for (method, path, expected) in [
        ("PUT", "/v1/kv/k", [403, 403, 200]),
        ("GET", "/v1/kv/k", [403, 200, 200]),
        ("GET", "/metrics", [200, 200, 200]),
        ("GET", "/v1/catalog/nodes", [403, 200, 200]),
        ("GET", "/v1/tidings/keys", [403, 200, 200]),
        ("GET", "/v1/tidings/snapshot", [403, 200, 200]),
        ("GET", "/v1/tidings/snapshot?keyspace=.acl", [403; 3]),
        ("GET", "/v1/acl/tokens", [403; 3]),
    ] {
        let status = |token| agent.request_as(token, method, path, b"").status;
        assert_eq!(
            ["metrics-token", "reading-token", "writing-token"].map(status),
            expected,
            "{path}"
        );
    }
}

#[test]
fn the_default_allow_admits_no_foreign_page_or_proxy() {
    let agent = Agent::start("a", &["--acl-default-policy", "allow"]);
    let status = |headers| agent.request_with("GET", "/v1/catalog/nodes", headers, b"").status;
    assert_eq!(status("Host: localhost"), 200);
    assert_eq!(status("Host: evil.example"), 421);
    assert_eq!(status("Host: localhost\r\nOrigin: https://evil.example"), 403);
    assert_eq!(status("Host: localhost\r\nX-Forwarded-For: 192.0.2.1"), 403);
}

#[test]
fn the_size_of_the_keys_needs_the_right_to_all_of_them() {
    let agent = Agent::start_with_acl("a", "deny", &[]);
    assert_eq!(agent.put("/v1/kv/secret", b"value").status, 200);

    for (prefix, is_shown) in [("app/", false), ("*", true)] {
        let token = agent.token_with(&rules(&format!("key_prefix {prefix} read, agent a read")));
        let get = |path| agent.request_as(&token, "GET", path, b"").json();

        let listed = get("/v1/tidings/keyspace");
        let has_size = listed.as_array().unwrap().iter().any(|space| space["usage"].is_object());
        assert_eq!(has_size, is_shown, "{listed}");
        assert_eq!(get("/v1/tidings/status")["usage"]["kv"].is_object(), is_shown);
    }
}

#[test]
fn a_page_of_keys_and_the_overview_say_what_the_token_may_change() {
    let agent = Agent::start_with_acl("a", "deny", &[]);
    for path in ["kv/app/k", "kv/other/k", "flags/f"] {
        put(&agent, &format!("tidings/{path}"), r#"{"value":1}"#);
    }
    put(&agent, "agent/service/register", r#"{"Name":"web"}"#);
    let shop = "key_prefix shop/ write, key_prefix shop/admin/ deny, key motto read, \
        keyspace app write, keyspace other read, acl read";
    let shop = agent.token_with(&rules(shop));
    let get = |token, path: &str| {
        agent.request_as(token, "GET", &format!("/v1/tidings/{path}"), b"").json()
    };

    for (token, place, expected) in [
        (&*shop, "kv", [false, true]),
        (&shop, "kv?prefix=shop/price", [true, true]),
        (&shop, "kv?prefix=shop/admin/", [false, false]),
        (&shop, "kv?prefix=motto", [false, false]),
        (&shop, "app", [true, true]),
        (&shop, "other", [false, false]),
        (MANAGEMENT, "flags", [false, false]),
        (MANAGEMENT, ".services", [false, false]),
    ] {
        let page = get(token, &format!("browse/{place}"));
        assert_eq!(json!([page["may_write"], page["may_write_below"]]), json!(expected), "{place}");
    }
    assert_eq!(get(&shop, "overview")["manages"], false);
    assert_eq!(get(MANAGEMENT, "overview")["manages"], true);
}
