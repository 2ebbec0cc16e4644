//! Prepared queries within one site.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::{Agent, Answer, MANAGEMENT, eventually, sleep};

/// Returns the ID.
#[track_caller]
pub(crate) fn create(agent: &Agent, query: &Value) -> String {
    let answer = post(agent, query);
    assert_eq!(answer.status, 200, "{}", answer.text());
    answer.json()["ID"].as_str().unwrap().to_owned()
}

/// The ports of the instances that a query has found, in ascending order.
#[track_caller]
pub(crate) fn ports(answer: &Answer) -> Vec<u64> {
    assert_eq!(answer.status, 200, "{}", answer.text());
    let port = |it: &Value| it["Service"]["Port"].as_u64().unwrap();
    let mut ports = Vec::from_iter(answer.json()["Nodes"].as_array().unwrap().iter().map(port));
    ports.sort_unstable();
    ports
}

fn post(agent: &Agent, query: &Value) -> Answer {
    agent.request("POST", "/v1/query", query.to_string().as_bytes())
}

fn named(name: &str) -> Value {
    json!({ "Name": name, "Service": { "Service": "web" } })
}

/// `web` passes on port 1, warns on port 2 and is critical on port 3.
fn offering(agent: Agent) -> Agent {
    agent.wait_until_ready();
    for (port, status) in [(1, "passing"), (2, "warning"), (3, "critical")] {
        let (node, tag) = (format!("x{port}"), format!("v{port}"));
        let body = json!({ "Node": node, "Address": "192.0.2.1", "NodeMeta": { "rack": node },
            "Service": { "Service": "web", "Port": port, "Tags": [tag], "Meta": { "is": status } },
            "Check": { "CheckID": status, "ServiceID": "web", "Status": status } });
        assert_eq!(agent.put("/v1/catalog/register", body.to_string().as_bytes()).status, 200);
    }
    agent
}

fn reports(agent: &Agent, problem: &str) -> bool {
    agent.get("/v1/tidings/verdict").text().contains(problem)
}

#[test]
fn each_condition_selects_its_instances() {
    let agent = offering(Agent::start("a", &[]));
    let path = format!("/v1/query/{}", create(&agent, &named("Web")));
    for (mut service, expected) in [
        (json!({ "OnlyPassing": true }), &[1][..]),
        (json!({ "Tags": ["V2"] }), &[2]),
        (json!({ "Tags": ["!v2"] }), &[1]),
        (json!({ "Tags": ["v1", "v2"] }), &[]),
        (json!({ "NodeMeta": { "rack": "x2" } }), &[2]),
        (json!({ "ServiceMeta": { "is": "passing" } }), &[1]),
        (json!({ "IgnoreCheckIDs": ["critical"], "OnlyPassing": true }), &[1, 3]),
        (json!({ "Tags": ["v3"], "Failover": { "NearestN": 2, "Datacenters": ["west"] } }), &[]),
        (json!({ "Near": "x2" }), &[1, 2]),
    ] {
        service["Service"] = "WEB".into();
        let query = json!({ "Name": "Web", "Service": service }).to_string();
        assert_eq!(agent.put(&path, query.as_bytes()).status, 200, "{query}");
        assert_eq!(ports(&agent.get("/v1/query/wEB/execute")), expected, "{query}");
    }
    for _ in 0..20 {
        assert_eq!(ports(&agent.get(&format!("{path}/execute?limit=1"))), [2]);
        assert_eq!(ports(&agent.get(&format!("{path}/execute?limit=1&near=X1"))), [1]);
    }
}

#[test]
fn a_name_comes_before_the_longest_template_and_stays_text() {
    let agent = offering(Agent::start("a", &[]));
    for (name, regexp, service, tag) in [
        ("", "", "${name.full}", ""),
        ("geo-", "^geo-(.*?)(?:-(.*))?$", "${match(1)}", "${match(2)}"),
        ("geo-all-", "", "${name.suffix}", "!$${name.prefix}"),
    ] {
        let template =
            json!({ "Type": "name_prefix_match", "Regexp": regexp, "RemoveEmptyTags": true });
        let service = json!({ "Service": service, "Tags": [tag] });
        create(&agent, &json!({ "Name": name, "Template": template, "Service": service }));
    }
    create(&agent, &named("geo-db"));
    for (name, service, tags) in [
        ("db", "db", json!([])),
        ("geo-db", "web", json!([])),
        ("geo-db-v2", "db", json!(["v2"])),
        ("GEO-all-db", "db", json!(["!${name.prefix}"])),
        ("%24%7Bname.full%7D", "${name.full}", json!([])),
    ] {
        let found =
            agent.get(&format!("/v1/query/{name}/explain")).json()["Query"]["Service"].take();
        assert_eq!((&found["Service"], &found["Tags"]), (&json!(service), &tags), "{name}");
    }
    assert_eq!(ports(&agent.get("/v1/query/geo-web-v2/execute")), [2]);
}

#[test]
fn what_would_not_work_is_refused_by_its_name() {
    let agent = offering(Agent::start("a", &[]));
    let id = create(&agent, &named("taken"));
    for (field, value, expected) in [
        ("Name", json!("TAKEN"), "aliases"),
        ("Name", json!(id), "aliases"),
        ("Name", json!("a\nb"), "Name"),
        ("ID", json!(id), "ID"),
        ("Session", json!(id), "Session"),
        ("DNS", json!({ "TTL": "soon" }), "TTL"),
        ("Service", json!({}), "Service.Service"),
        ("Service", json!({ "Service": "a", "Connect": true }), "Connect"),
        ("Service", json!({ "Service": "a", "Failover": { "Targets": [{}] } }), "Targets"),
        (
            "Service",
            json!({ "Service": "a", "Failover": { "Targets": [{ "Peer": "p" }] } }),
            "Peer",
        ),
        (
            "Service",
            json!({ "Service": "a", "Failover": { "Targets": [{}], "NearestN": 1 } }),
            "beside",
        ),
        ("Service", json!({ "Service": "a", "OnlyPasing": true }), "did you mean OnlyPassing"),
        ("Service", json!({ "Service": "${name}" }), "${name.full}"),
        ("Service", json!({ "Service": "a".repeat(5000) }), "at most 4096"),
        ("Template", json!({ "Type": "name_prefix_match", "Regexp": "(a{999}){999}" }), "Regexp"),
    ] {
        let mut query = named("new");
        query["Template"] = json!({ "Type": "name_prefix_match" });
        query[field] = value;
        let answer = post(&agent, &query);
        assert!(answer.status == 400 && answer.text().contains(expected), "{}", answer.text());
    }
    assert_eq!(agent.get("/v1/query").json().as_array().unwrap().len(), 1);
}

#[test]
fn a_query_reaches_all_agents_and_snapshots_and_a_name_taken_twice_is_reported() {
    let a = offering(Agent::start("a", &[]));
    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    let waiting = b.begin("GET", &format!("/v1/query?index={}", b.get("/v1/query").index()), b"");
    waiting.assert_waits();
    let id = create(&a, &named("first"));
    assert_eq!(waiting.answer().json()[0]["ID"], id);

    a.network().partition(["b"]);
    let mut ids = [&a, &b].map(|agent| create(agent, &named("twice")));
    ids.sort();
    a.network().heal();
    for agent in [&a, &b] {
        eventually("it is reported", || reports(agent, "query_duplicate").then_some(()));
        assert_eq!(agent.get("/v1/query/twice/explain").json()["Query"]["ID"], ids[0]);
    }
    let delete = || b.request("DELETE", &format!("/v1/query/{}", ids[0]), b"").status;
    assert_eq!([delete(), delete()], [200, 404]);
    sleep(Duration::from_secs(2));
    assert!(!reports(&a, "query_duplicate"));

    let restored = Agent::start("c", &[]);
    restored.wait_until_ready();
    assert_eq!(
        restored.put("/v1/tidings/snapshot", &a.get("/v1/tidings/snapshot").body).status,
        200
    );
    assert_eq!(restored.get("/v1/query").json(), a.get("/v1/query").json());
}

#[test]
fn the_first_stored_version_is_read_and_a_later_one_is_reported() {
    let agent = offering(Agent::start("a", &[]));
    let mut stored = include_bytes!("../../../../fuzz/corpus/prepared_query/stored").to_vec();
    agent.put("/v1/tidings/kv/external-services/query/1", &stored);
    assert_eq!(ports(&agent.get("/v1/query/aweb/execute")), [1, 2]);
    stored[0] = 2;
    agent.put("/v1/tidings/kv/external-services/query/1", &stored);
    assert!(reports(&agent, "query_unreadable"));
    assert_eq!(agent.request("DELETE", "/v1/query/1", b"").status, 200);
    assert!(!reports(&agent, "query_unreadable"));
}

#[test]
fn a_query_lends_its_token_without_storing_it_until_that_is_deleted() {
    let agent = offering(Agent::start_with_acl("a", "deny", &[]));
    let lent =
        agent.token_with(r#"service "web" { policy = "read" } node "x2" { policy = "read" }"#);
    let writer =
        agent.token_with(r#"query_prefix "" { policy = "write" } query "db" { policy = "read" }"#);
    let send = |method, path: &str, name, token: &str| {
        let mut query = named(name);
        query["Token"] = token.into();
        agent.request_as(&writer, method, path, query.to_string().as_bytes()).status
    };
    assert_eq!(send("POST", "/v1/query", "DB", ""), 403);
    assert_eq!(send("PUT", &format!("/v1/query/{}", create(&agent, &named("db"))), "x", ""), 403);
    for refused in ["unknown", "<hidden>", MANAGEMENT] {
        assert_eq!(send("POST", "/v1/query", "open", refused), 400, "{refused}");
    }
    assert_eq!(send("POST", "/v1/query", "open", &lent), 200);
    let run = |name: &str| agent.request_as("", "GET", &format!("/v1/query/{name}/execute"), b"");
    assert_eq!((ports(&run("open")), ports(&run("db"))), (vec![2], vec![]));
    let shown = agent.get("/v1/query/open/explain").json()["Query"].take();
    let key =
        format!("/v1/tidings/kv/external-services/query/{}?raw", shown["ID"].as_str().unwrap());
    let stored = agent.get(&key).text();
    assert!(shown["Token"] == "<hidden>" && stored.contains("open") && !stored.contains(&lent));

    let own = agent.request_as(&lent, "GET", "/v1/acl/token/self", b"").json();
    agent.request("DELETE", &format!("/v1/acl/token/{}", own["AccessorID"].as_str().unwrap()), b"");
    assert!(run("open").status == 500 && reports(&agent, "query_token_lost"));
}
