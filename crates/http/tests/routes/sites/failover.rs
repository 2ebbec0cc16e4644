//! Prepared queries that fail over, and those that another site stores.

use std::time::Duration;

use serde_json::{Value, json};

use super::{Site, Sites, WRITABLE, register};
use crate::prepared::{create, ports};
use crate::support::{Agent, Instant, eventually, sleep};

const READS_CATALOG: &str =
    r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;

/// A template for all services.
fn any_service(failover: Value) -> Value {
    json!({ "Template": { "Type": "name_prefix_match" },
        "Service": { "Service": "${name.full}", "Failover": failover } })
}

/// The site that answers, and how many have come before it.
#[track_caller]
fn answering(agent: &Agent, target: &str) -> String {
    let answer = agent.get(&format!("/v1/query/{target}"));
    assert!(!ports(&answer).is_empty(), "{}", answer.text());
    format!("{} {}", answer.json()["Datacenter"].as_str().unwrap(), answer.json()["Failovers"])
}

#[test]
fn a_query_prefers_a_site_that_answers_then_an_old_copy_and_never_takes_an_outage_for_nothing() {
    let sites = Sites::start(Site::default(), Site::default());
    let north = Site::default().gateway("ng", "north", &sites.dirs, &["--wan-join", "eg.east"]);
    north.wait_until_ready();
    register(&north, "web", 82);
    register(&sites.east, "web", 81);
    sleep(Duration::from_secs(10));
    create(
        &sites.east,
        &any_service(json!({ "Datacenters": ["nowhere", "East", "west", "north"] })),
    );
    assert_eq!(answering(&sites.east, "web/execute"), "east 0");
    assert!(ports(&sites.east.get("/v1/query/nobody/execute")).is_empty());
    sites.east.put("/v1/agent/check/fail/service:web-81", b"");
    sleep(Duration::from_secs(1));
    let began = Instant::now();
    assert_eq!(answering(&sites.east, "web/execute"), "west 1");
    assert_eq!(began.elapsed(), Duration::ZERO, "the copy was ready");

    sites.cut();
    let never_read = sites.east.get("/v1/query/db/execute");
    assert!(never_read.text().starts_with("No path to datacenter"), "{}", never_read.text());
    sleep(Duration::from_secs(4).checked_sub(began.elapsed()).expect("within 4 s"));
    assert_eq!(answering(&sites.east, "web/execute"), "north 2");
    assert_eq!(sites.east.get("/v1/query/nobody/execute").status, 500);
    north.put("/v1/agent/service/deregister/web-82", b"");
    sleep(Duration::from_secs(1));
    assert_eq!(answering(&sites.east, "web/execute"), "west 1");
    let old = sites.east.get("/v1/query/web/execute");
    assert!(old.header("x-consul-lastcontact").unwrap().parse::<u64>().unwrap() >= 4000);
}

#[test]
fn the_nearest_sites_are_remembered_while_the_gateways_are_lost() {
    let mut sites = Sites::start(Site::default(), Site::default());
    create(&sites.east, &any_service(json!({ "NearestN": 1 })));
    assert_eq!(answering(&sites.east, "web/execute"), "west 1");
    sites.east_gateway.kill();
    for _ in 0..3 {
        sleep(Duration::from_secs(10));
        assert_eq!(answering(&sites.east, "web/execute"), "west 1");
        assert_eq!(sites.east.get("/v1/query/db/execute").status, 500);
    }
}

#[test]
fn the_query_of_another_site_is_changed_there_and_runs_here_also_while_that_is_down() {
    let sites = Sites::start(Site::default(), WRITABLE);
    register(&sites.east, "web", 81);
    let post = |query: &Value| {
        sites.east.request("POST", "/v1/query?dc=west", query.to_string().as_bytes())
    };
    let mut query = any_service(json!({ "NearestN": 1 }));
    let id = post(&query).json()["ID"].take();
    query["Token"] = "secret".into();
    assert!(post(&query).text().contains("Token: expected none"));
    assert_eq!(sites.east.get("/v1/query?dc=west").json()[0]["ID"], id);
    assert_eq!(sites.east.get("/v1/query/web/execute").status, 404);
    assert_eq!(sites.east.get("/v1/query/web/execute?dc=north").status, 500);
    assert_eq!(answering(&sites.east, "web/execute?dc=west"), "west 0");
    sites.cut();
    sleep(Duration::from_secs(4));
    assert_eq!(answering(&sites.east, "web/execute?dc=west"), "east 1");
    sites.east.network().heal();
    let path = format!("/v1/query/{}?dc=west", id.as_str().unwrap());
    eventually("it is deleted", || {
        (sites.east.request("DELETE", &path, b"").status == 200).then_some(())
    });
    sleep(Duration::from_secs(2));
    assert_eq!(sites.east.get("/v1/query/web/execute?dc=west").status, 404);
}

#[test]
fn both_sites_apply_their_rules_and_neither_lends_a_token_to_the_other() {
    let denying = Site { acl: Some("deny"), ..WRITABLE };
    let sites = Sites::start(denying, denying);
    let put = |agent: &Agent, kind: &str, body: Value| {
        agent.put(&format!("/v1/acl/{kind}"), body.to_string().as_bytes()).json()
    };
    let rules = format!(r#"{READS_CATALOG} query_prefix "shared" {{ policy = "read" }}"#);
    put(&sites.west, "policy", json!({ "Name": "wan-access", "Rules": rules }));
    // Both sites have a token with this accessor.
    let [_, lent] = [&sites.east, &sites.west].map(|agent| {
        let policy = put(agent, "policy", json!({ "Name": "all", "Rules": READS_CATALOG }));
        let accessor = "8c1d5a52-6c0e-4f6b-9d55-0b8e5f7a1c34";
        put(agent, "token", json!({ "AccessorID": accessor, "Policies": [{ "ID": policy["ID"] }] }))
    });
    for name in ["shared", "shared-too", "private"] {
        let service = json!({ "Service": "web" });
        create(
            &sites.west,
            &json!({ "Name": name, "Token": lent["SecretID"], "Service": service }),
        );
    }
    create(&sites.east, &any_service(json!({ "Datacenters": ["west"] })));
    let policy = json!({ "Name": "here", "Rules": READS_CATALOG, "Datacenters": ["east"] });
    let policy = put(&sites.east, "policy", policy);
    let only_here = put(&sites.east, "token", json!({ "Policies": [{ "ID": policy["ID"] }] }));
    let [reader, lister] = [READS_CATALOG, r#"query "shared" { policy = "write" }"#]
        .map(|it| sites.east.token_with(it));
    sleep(Duration::from_secs(2));
    let get = |token: &str, path: &str| {
        sites.east.request_as(token, "GET", &format!("/v1/query{path}"), b"")
    };
    assert_eq!(ports(&get(&reader, "/web/execute")), [80]);
    assert!(ports(&get(only_here["SecretID"].as_str().unwrap(), "/web/execute")).is_empty());
    assert_eq!(ports(&get(&reader, "/shared/execute?dc=west")), [80]);
    assert!(ports(&get(&lister, "/shared/execute?dc=west")).is_empty());
    assert_eq!(get(&reader, "/private/execute?dc=west").status, 404);
    assert_eq!(get(&reader, "/shared/explain?dc=west").status, 403);
    assert_eq!(get("", "/shared/execute?dc=west").status, 403);
    let listed = get(&lister, "?dc=west").json();
    assert_eq!((&listed[0]["Name"], &listed[1]), (&json!("shared"), &Value::Null));
    let path = format!("/v1/query/{}?dc=west", listed[0]["ID"].as_str().unwrap());
    assert!(sites.east.request_as(&lister, "DELETE", &path, b"").text().contains("every query"));
    assert_eq!(sites.east.request("DELETE", &path, b"").status, 403, "west grants only read");
}

#[test]
fn a_query_at_an_agent_that_is_cut_off_fails_over_before_it_takes_the_last_known_instances() {
    let sites = Sites::start(Site::default(), Site::default());
    let gateway = &sites.east_gateway;
    let third = Site::default().agent("e2", &["--datacenter", "east", "--join", &gateway.gossip]);
    third.wait_until_ready();
    register(&sites.east, "web", 81);
    register(&sites.east, "cache", 82);
    let failover = json!({ "Datacenters": ["west"] });
    for service in ["web", "cache"] {
        let wanted = json!({ "Service": service, "Tags": ["!old"], "Failover": failover });
        create(gateway, &json!({ "Name": format!("new-{service}"), "Service": wanted }));
    }
    create(gateway, &any_service(failover));
    sleep(Duration::from_secs(5));

    gateway.network().partition(["e", "e2"]);
    sleep(Duration::from_secs(40));
    assert_eq!(answering(gateway, "web/execute"), "west 1");
    assert_eq!(answering(gateway, "new-web/execute"), "west 1");
    assert_eq!(answering(gateway, "cache/execute"), "east 0");
    assert_eq!(gateway.get("/v1/query/new-cache/execute").status, 500);
}
