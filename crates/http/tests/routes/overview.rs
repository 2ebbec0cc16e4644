//! Tests what operators see of a cluster: the overview, searches, and the past of checks.

use std::time::Duration;

use serde_json::json;

use crate::support::shared::overview::{column, get, register};
use crate::support::{Agent, eventually, sleep};

/// A suspicion lasts longer than a test waits.
const SLOW_VERDICTS: &str = "suspicion_alpha = 100.0";

#[test]
fn the_overview_and_the_members_show_trouble_first() {
    let a = Agent::start("a", &[]);
    let _b = Agent::start("b", &["--join", &a.gossip, "--tag", "zone=east", "--tag", "role=Web"]);
    let mut c = Agent::start("c", &["--join", &a.gossip, "--tag", "zone=west"]);
    eventually("all have joined", || (a.sees("b", "alive") && a.sees("c", "alive")).then_some(()));
    for key in ["kv/one", "kv/two", "kv/gone", "other/one"] {
        assert_eq!(a.put(&format!("/v1/tidings/kv/{key}"), b"v").status, 200);
    }
    assert_eq!(a.request("DELETE", "/v1/kv/gone", b"").status, 200);
    register(&a, "api", "api", "v1", "passing");
    register(&a, "web", "web", "v1", "warning");
    c.kill();
    let overview = eventually("c has failed", || {
        let overview = get(&a, "overview");
        let members = json!({ "alive": 2, "suspect": 0, "failed": 1, "left": 0 });
        let services = json!({ "total": 2, "unhealthy": 1 });
        (overview["members"] == members && overview["services"] == services).then_some(overview)
    });
    assert_eq!(column(&overview["zones"], "zone"), json!(["west", "", "east"]));
    assert_eq!(column(&overview["zones"], "failed"), json!([1, 0, 0]));
    assert_eq!((&overview["keys"], &overview["keyspaces"]), (&json!(3), &json!(["kv", "other"])));

    let first = a.get("/v1/tidings/members?limit=1");
    assert_eq!(column(&first.json(), "name"), json!(["c"]));
    assert_eq!(first.header("x-tidings-total"), Some("3"));
    eventually("b is measured", || get(&a, "members?limit=9&search=role")[0]["rtt_ms"].as_f64());
    assert_eq!(column(&get(&a, "members?offset=1"), "name"), json!(["b", "c"]));
    for (filter, value, names) in [
        ("search", "ROLE=w", json!(["b"])),
        ("search", c.gossip.as_str(), json!(["c"])),
        ("search", "nothing", json!([])),
        ("status", "failed", json!(["c"])),
        ("zone", "east", json!(["b"])),
        ("zone", "", json!(["a"])),
    ] {
        assert_eq!(column(&get(&a, &format!("members?{filter}={value}")), "name"), names);
    }
    for query in ["members?status=dead", "members?limit=x", "services?offset=-1"] {
        assert_eq!(a.get(&format!("/v1/tidings/{query}")).status, 400, "{query}");
    }
}

#[test]
fn services_are_searched_and_show_the_last_results_of_their_checks() {
    let a = Agent::start_with("a", SLOW_VERDICTS, &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    register(&a, "api", "api", "Blue", "passing");
    for n in 0..24 {
        register(&b, "web", &format!("web-{n:02}"), "green", "passing");
    }
    for report in ["pass/service:web-07?note=fine", "pass/service:web-07?note=same"]
        .into_iter()
        .chain(["fail/service:web-07?note=disk%1Bfull", "pass/service:web-00?note=well"])
    {
        assert_eq!(b.put(&format!("/v1/agent/check/{report}"), b"").status, 200);
    }
    eventually("a knows the services", || {
        let services = get(&a, "services?limit=9");
        (column(&services, "passing") == json!([23, 1])).then_some(())
    });
    assert_eq!(column(&get(&a, "services?search=bLUE"), "name"), json!(["api"]));
    let found = a.get("/v1/tidings/services/web?search=WEB-1&limit=3&offset=9");
    assert_eq!(column(&found.json(), "id"), json!(["web-19"]));
    assert_eq!(found.header("x-tidings-total"), Some("10"));

    for agent in [&a, &b] {
        let page = eventually("all instances have a report", || {
            let page = get(agent, "services/web?limit=20&history");
            page.as_array()?.iter().all(|it| it["error"].is_null()).then_some(page)
        });
        assert_eq!((&page[0]["id"], &page[0]["tags"]), (&json!("web-07"), &json!(["green"])));
        let history = &page[0]["checks"][0]["history"];
        assert_eq!(column(history, "status"), json!(["passing", "critical"]));
        assert_eq!(column(history, "output"), json!(["fine", "disk\x1bfull"]));
        assert_eq!(page[1]["checks"][0]["output"], "well");
    }

    b.pause();
    let silent = get(&a, "services/web?search=web-23&history");
    assert_eq!(silent[0]["error"], "b has not answered within 500ms");
}

#[test]
fn maintenance_is_no_failing_check_and_hides_none_of_another_service() {
    let a = Agent::start("a", &[]);
    let member = || get(&a, "members?limit=1")[0].clone();
    let becomes = |condition: &str| {
        eventually(condition, || (member()["condition"] == condition).then_some(()));
        assert_eq!(member()["health"], "critical", "`health` counts maintenance as a check");
    };

    register(&a, "web", "web", "v1", "critical");
    becomes("critical");

    assert_eq!(a.put("/v1/agent/service/maintenance/web?enable=true", b"").status, 200);
    becomes("maintenance");

    register(&a, "api", "api", "v1", "warning");
    becomes("warning");

    assert_eq!(a.put("/v1/agent/maintenance?enable=true", b"").status, 200);
    becomes("maintenance");
}

#[test]
fn a_failure_from_before_the_start_of_an_agent_keeps_its_time() {
    let [a, mut b, mut c] = ["a", "b", "c"].map(|name| Agent::start(name, &["--join", "a:7946"]));
    eventually("b sees c", || b.sees("c", "alive").then_some(()));
    c.kill();
    eventually("c fails", || a.sees("c", "failed").then_some(()));
    sleep(Duration::from_secs(100));

    b.kill();
    let b = Agent::start("b", &["--join", "a:7946"]);
    eventually("b learns of it", || b.sees("c", "failed").then_some(()));

    let [seen, heard] = [&a, &b].map(|agent| agent.get("/v1/tidings/why/c").json());
    let failed_ms = seen["changes"][1]["at_ms"].as_u64().unwrap();
    assert_eq!(heard["changes"][0]["change"], "failed", "{heard}");
    for event in [&heard["changes"][0], &heard["suspicions"][0]] {
        assert!(event["at_ms"].as_u64().unwrap().abs_diff(failed_ms) < 5000, "{seen} {heard}");
    }
}

#[test]
fn checks_that_are_too_few_for_a_problem_are_admitted_and_can_be_found() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    let says = |end: &str| {
        let summary = format!("All 2 members are alive, {end}.");
        eventually(end, || {
            let verdict = get(&a, "verdict");
            (verdict["level"] == "ok" && verdict["cluster"]["summary"] == summary).then_some(())
        });
    };

    assert_eq!(b.put("/v1/agent/check/register", br#"{"Name":"disk","TTL":"1h"}"#).status, 200);
    assert_eq!(b.put("/v1/agent/check/fail/disk?note=full", b"").status, 200);
    says("but 1 node has a check that does not pass");
    for agent in [&a, &b] {
        let check = json!({ "id": "disk", "name": "disk", "status": "critical", "output": "full" });
        assert_eq!(get(agent, "why/b")["checks"], json!([check]));
    }

    for n in 0..25 {
        register(&a, "web", &format!("web-{n}"), "v1", if n == 7 { "critical" } else { "passing" });
    }
    says("but 1 node and 1 of 25 service instances have a check that does not pass");
    assert_eq!(get(&a, "overview")["failing_checks"], json!({ "instances": 1, "nodes": 1 }));

    assert_eq!(b.put("/v1/agent/maintenance?enable=true", b"").status, 200);
    says("but 1 of 25 service instances has a check that does not pass");
    assert_eq!(a.put("/v1/agent/check/pass/service:web-7", b"").status, 200);
    says("and the service is healthy");

    b.pause();
    assert!(get(&a, "why/b")["checks_error"].is_string());
}

#[test]
fn external_nodes_are_listed_and_explained_only_on_request() {
    let a = Agent::start("a", &[]);
    for (node, status) in [("cache-host", "passing"), ("db-host", "critical")] {
        let check = json!({ "Name": "power", "Status": status, "Output": "measured" });
        let body = json!({ "Node": node, "Address": format!("{node}.test"), "Check": check });
        assert_eq!(a.put("/v1/catalog/register", body.to_string().as_bytes()).status, 200);
    }

    let names = |query: &str| column(&get(&a, &format!("members?{query}")), "name");
    assert_eq!(names(""), json!(["a"]));
    assert_eq!(names("external"), json!(["db-host", "cache-host"]));
    assert_eq!(names("external&search=CACHE-host.t"), json!(["cache-host"]));
    assert_eq!(get(&a, "overview")["failing_checks"]["nodes"], 1);
    for of_members in ["status=failed", "zone="] {
        assert_eq!(a.get(&format!("/v1/tidings/members?external&{of_members}")).status, 400);
    }

    assert_eq!(a.get("/v1/tidings/why/db-host").status, 404);
    let node = get(&a, "why/db-host?external");
    assert_eq!((&node["status"], &node["condition"]), (&json!("external"), &json!("critical")));
    assert_eq!(column(&node["checks"], "output"), json!(["measured"]));
    assert_eq!(get(&a, "why/a?external")["status"], "alive");
}
