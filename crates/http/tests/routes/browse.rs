//! Tests what a viewer reads about keys on gossip: folders, searches and stages.

use serde_json::{Value, json};

use crate::support::shared::browse::{cluster, page, write};
use crate::support::{Agent, eventually};

/// The names on all pages.
pub(crate) fn names(agent: &Agent, query: &str) -> Vec<String> {
    let (mut names, mut after) = (Vec::new(), Some(String::new()));
    while let Some(cursor) = after {
        let page = page(agent, &format!("{query}&after={cursor}"));
        let items = page["items"].as_array().unwrap();
        assert!(names.len() < 1000 && (cursor.is_empty() || !items.is_empty()), "{page}");
        names.extend(items.iter().map(|item| item["key"].as_str().unwrap().to_owned()));
        after = page["next"].as_str().map(str::to_owned);
    }
    names
}

#[test]
fn folders_and_searches_are_listed_in_pages() {
    let a = &cluster(&["a"], &[])[0];
    let empty = json!({ "items": [], "next": null, "warning": null,
                        "may_write": true, "may_write_below": true });
    assert_eq!(page(a, ""), empty);
    for key in ["a", "a.b", "a/", "a//x", "a/Web/1", "a/Web/2", "a0", "web", "z%FF"] {
        write(a, &format!("kv/kv/{key}"), "é".repeat(100).as_bytes());
    }
    for limit in [1, 2, 100] {
        let names = |query| names(a, &format!("limit={limit}&{query}"));
        assert_eq!(names(""), ["a", "a.b", "a/", "a0", "web", "z\u{fffd}"]);
        assert_eq!(names("prefix=a/"), ["a/", "a//", "a/Web/"]);
        assert_eq!(names("search=wEB"), ["a/Web/1", "a/Web/2", "web"]);
        assert_eq!(names("prefix=a/&search=web"), ["a/Web/1", "a/Web/2"]);
        assert!(names("search=nothing").is_empty());
    }

    write(a, "kv/kv/a0", b"\x00\x01");
    let added = a.request("PATCH", "/v1/tidings/kv/kv/count", br#"{"do":"add","with":42}"#);
    assert_eq!(added.status, 200, "{}", added.text());
    let items = page(a, "")["items"].take();
    let item = |key, folder, bytes: Value, preview: Value| {
        json!({ "key": key, "folder": folder, "strong": false,
                "bytes": bytes, "preview": preview, "kind": null })
    };
    assert_eq!(items[0], item("a", false, json!(200), json!("é".repeat(80))));
    assert_eq!(items[2], item("a/", true, Value::Null, Value::Null));
    assert_eq!(items[3], item("a0", false, json!(2), Value::Null));
    assert_eq!([&items[4]["kind"], &items[4]["preview"]], ["counter", "42"]);
    assert_eq!(items[6]["key_b64"], "ev8=");

    for bad in ["limit=0", "limit=1001", "after=*", &format!("prefix={}", "p".repeat(513))] {
        assert_eq!(a.get(&format!("/v1/tidings/browse/kv?{bad}")).status, 400, "{bad}");
    }
    assert_eq!(a.get("/v1/tidings/browse/unknown").status, 404);
}

#[test]
fn a_browser_can_name_every_key() {
    let a = &cluster(&["a"], &[])[0];
    let keys = [("%2Fa%2F..%2F%2Fb%2F?", "/a/..//b/"), ("?key=.", "."), ("?key=..", "..")];
    for (named, key) in keys.into_iter().chain([("x%FF%00?", "x\u{fffd}\0")]) {
        let path = format!("/v1/tidings/kv/kv/{named}");
        assert_eq!(a.put(&format!("{path}&ttl=1h"), b"v").status, 200, "{key}");
        let entry = a.get(&path).json()[0].take();
        assert_eq!([&entry["Key"], &entry["Value"], &entry["Member"]], [key, "dg==", "a"]);
        assert_eq!(entry["LifetimeMs"], 3_600_000);
        assert_eq!(a.get(&format!("/v1/kv/{named}&raw")).text(), "v");
        assert_eq!(a.get(&format!("/v1/tidings/trace/{named}")).json()["have"][0]["name"], "a");
        assert_eq!(a.request("DELETE", &path, b"").status, 200);
        assert_eq!(a.get(&path).status, 404);
    }
    write(a, "kv/kv?key=k", b"v");
    let listed = a.get("/v1/tidings/kv/kv?recurse&key=other").json()[0].take();
    assert_eq!(listed["Key"], "k");
    assert_eq!(listed.get("LifetimeMs"), None);
    assert_eq!(a.get("/v1/tidings/trace?key=k").status, 200);
    assert_eq!(a.get("/v1/tidings/trace").status, 400);
}

#[test]
fn a_stage_counts_the_members_that_have_its_value() {
    let agents = cluster(&["a", "b", "c"], &[]);
    for n in 0..8 {
        write(&agents[0], &format!("flags/f{n}"), br#"{"value":1}"#);
        let stage = json!({ "value": 2, "percent": 50, "zone": (n % 2 == 0).then_some("eu") });
        write(&agents[0], &format!("flags/f{n}/stage"), stage.to_string().as_bytes());
    }
    let staged = |agent: &Agent| {
        let flags = agent.get("/v1/tidings/flags").json();
        (0..8).all(|n| flags[n]["stage"]["members_total"] == 3).then_some(flags)
    };
    let views = Vec::from_iter(agents.iter().map(|it| eventually("all stages", || staged(it))));
    for n in 0..8 {
        let having = views.iter().filter(|flags| flags[n]["value"] == 2).count();
        assert_eq!(views[0][n]["stage"]["members"], having, "f{n}");
    }
}
