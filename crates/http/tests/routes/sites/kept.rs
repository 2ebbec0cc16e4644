//! Prefixes of `west` that the gateway of `east` keeps.

use std::time::Duration;

use serde_json::json;

use super::{Site, Sites, problem};
use crate::support::{eventually, sleep};

const KEEPING: Site = Site { settings: "wan_keep = ['west:config/']", flags: &[], acl: None };

#[test]
fn a_kept_prefix_answers_through_a_cut_and_a_restart() {
    let mut sites =
        Sites::start(KEEPING, Site { settings: "wan_access = 'read'", ..Site::default() });
    let first = sites.east.get("/v1/kv/config/?recurse&dc=west&stale");
    let index = first.header("x-consul-index").unwrap();
    assert_eq!(first.status, 404);
    let waiting =
        sites.east.begin("GET", &format!("/v1/kv/config/a?raw&dc=west&stale&index={index}"), b"");
    waiting.assert_waits();
    for key in ["config/a", "config/ab", "config/sub/%ff", "other"] {
        sites.west.put(&format!("/v1/kv/{key}?flags=3"), b"1");
    }
    assert_eq!(waiting.answer().text(), "1");
    sleep(Duration::from_secs(2));
    let paths = ["config/?recurse", "config/?keys&separator=/", "config/a?", "config/sub/%ff?raw"];
    let expected =
        paths.map(|path| sites.east.get(&format!("/v1/kv/{path}&dc=west")).text().to_owned());

    sites.cut();
    sites.east_gateway.kill();
    sites.east_gateway = KEEPING.gateway("eg", "east", &sites.dirs, &["--wan-join", "wg.west"]);
    let read = |path: &str| sites.east.get(&format!("/v1/kv/{path}&dc=west&stale"));
    eventually("the gateway is back", || (read(paths[0]).status == 200).then_some(()));
    assert_eq!(paths.map(|path| read(path).text().to_owned()), expected);
    assert_eq!(
        [read("config/none?").status, read("other?").status, read("?recurse").status],
        [404, 500, 500]
    );
    assert_eq!(sites.east.get("/v1/kv/config/a?dc=west").status, 500, "only with `stale`");
    assert_eq!(sites.east.get("/v1/kv/config/a").status, 404, "it is no key of this site");
    eventually("the verdict says so", || problem(&sites.east_gateway, "kept_prefix_behind"));

    sites.west.request("DELETE", "/v1/kv/config/a?recurse", b"");
    sites.east.network().heal();
    let is_equal = || read("config/?keys&separator=/").json() == json!(["config/sub/"]);
    eventually("the deletes arrive", || is_equal().then_some(()));
}

#[test]
fn a_prefix_that_its_site_does_not_grant_is_not_kept_and_the_verdict_says_why() {
    let sites = Sites::start(KEEPING, Site::default());
    sites.west.put("/v1/kv/config/a", b"1");
    let said = eventually("the verdict", || problem(&sites.east_gateway, "kept_prefix_behind"));
    assert!(said.contains("its wan_access is discovery"), "{said}");
    assert_eq!(sites.east.get("/v1/kv/config/a?dc=west&stale").status, 403);
}

#[test]
fn a_policy_that_withdraws_a_prefix_does_not_empty_its_copy() {
    let sites = Sites::start(
        KEEPING,
        Site { settings: "wan_access = 'read'", flags: &[], acl: Some("allow") },
    );
    sites.west.put("/v1/kv/config/a", b"1");
    let read = || sites.east.get("/v1/kv/config/a?dc=west&stale&raw");
    eventually("it is kept", || (read().status == 200).then_some(()));
    let policy = json!({ "Name": "wan-access", "Rules": r#"key_prefix "" { policy = "deny" }"# });
    assert_eq!(sites.west.put("/v1/acl/policy", policy.to_string().as_bytes()).status, 200);
    let said = eventually("the verdict", || problem(&sites.east_gateway, "kept_prefix_behind"));
    assert!(said.contains("is old") && said.contains("wan-access"), "{said}");
    sites.west.put("/v1/kv/config/a", b"2");
    sleep(Duration::from_secs(5));
    assert_eq!(read().text(), "1");
}

#[test]
fn a_value_that_has_merged_beyond_the_limit_holds_up_no_other_kept_key() {
    let sites = Sites::start(KEEPING, Site { settings: "wan_access = 'read'", ..Site::default() });
    let writes = [(&sites.west, "a"), (&sites.west_gateway, "b")].map(|(agent, letter)| {
        let change = json!({"do": "assign", "with": letter.repeat(450_000)}).to_string();
        agent.begin("PATCH", "/v1/tidings/kv/kv/config/large", change.as_bytes())
    });
    assert_eq!(writes.map(|write| write.answer().status), [200; 2]);
    let merged_bytes = || sites.west_gateway.get("/v1/kv/config/large?raw").body.len();
    eventually("the writes merge", || (merged_bytes() > 900_000).then_some(()));

    sites.west.put("/v1/kv/config/small", b"1");
    let read = |path: &str| sites.east.get(&format!("/v1/kv/config/{path}&dc=west&stale"));
    eventually("the other key arrives", || (read("small?raw").text() == "1").then_some(()));
    sites.cut();
    assert_eq!(read("?keys").json(), json!(["config/large", "config/small"]));
    let large = read("large?raw");
    assert!(large.status == 500 && large.text().contains("too large"), "{}", large.status);
}
