//! Tests large lookups and costly filters.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::Request;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::support::{Agent, MANAGEMENT, block_on, eventually, sleep};

const WEB: &str = "/v1/health/service/web";

/// Each instance has a tag of 15 kB.
fn register(agent: &Agent, number: usize) {
    let service = json!({ "Name": "web", "ID": format!("web-{number}"), "Port": number, "Tags": ["a".repeat(15_000)] });
    let answer = agent.put("/v1/agent/service/register", service.to_string().as_bytes());
    assert_eq!(answer.status, 200, "{}", answer.text());
}

fn with_instances(count: usize) -> Agent {
    let agent = Agent::start("a", &[]);
    agent.wait_until_ready();
    (0..count).for_each(|number| register(&agent, number));
    eventually("the catalog has them", || {
        (agent.app().node.catalog().packed("web").instances.len() == count).then_some(())
    });
    agent
}

/// The bodies that twenty watchers get for one change, without a copy.
fn watched(agent: &Agent, parameters: &str, encoding: &str, change: impl FnOnce()) -> Vec<Bytes> {
    let path = format!("{WEB}?index={}{parameters}", agent.get(WEB).index());
    let watch = |_| {
        let request =
            Request::get(&path).header("host", "localhost").header("accept-encoding", encoding);
        let router = agent.router();
        async move {
            let response = router
                .answer(request.body(Body::empty()).unwrap(), ([127, 0, 0, 1], 1).into())
                .await;
            assert_eq!(response.status(), 200);
            response.into_body().frame().await.unwrap().unwrap().into_data().unwrap()
        }
    };

    let watchers = block_on(async { JoinSet::from_iter((0..20).map(watch)) });
    sleep(Duration::from_secs(1));
    change();
    block_on(watchers.join_all())
}

#[test]
fn all_watchers_of_a_large_service_get_the_same_bytes_and_count_once_in_the_budget() {
    let agent = with_instances(150);
    for (number, parameters, encoding) in
        [(150, "", "identity"), (151, "", "gzip"), (152, "&near=_agent", "identity")]
    {
        let bodies = watched(&agent, parameters, encoding, || register(&agent, number));
        assert!(
            bodies.iter().all(|body| body.as_ptr() == bodies[0].as_ptr()),
            "{parameters} {encoding}"
        );
        assert_eq!(bodies[0].len() > 2 << 20, encoding == "identity");
        assert!(encoding == "gzip" || bodies[0] == agent.get(WEB).body);
    }
}

#[test]
fn a_filter_is_applied_to_all_elements_or_refused() {
    let agent = with_instances(0);
    for number in 0..300 {
        let service = json!({ "Name": "web", "ID": format!("web-{number}"), "Port": number % 2, "Meta": { "m": "a".repeat(500) } });
        agent.put("/v1/agent/service/register", service.to_string().as_bytes());
    }
    eventually("the catalog has them", || agent.get(WEB).json().get(299).map(drop));

    for (path, prefix) in [
        (WEB, "Service."),
        ("/v1/catalog/service/web", "Service"),
        ("/v1/catalog/node/a", ""),
        ("/v1/agent/services", ""),
    ] {
        // It could take 2,048 steps for each byte. Here it fails at the first one.
        let costly = format!("{prefix}Meta.m+matches+%22%5Eb(.%3F)%7B300%7D%22+or+");
        let ask = |patterns| {
            agent.get(&format!("{path}?filter={}{prefix}Port==1", costly.repeat(patterns)))
        };

        assert_eq!(ask(1).text().matches(r#"ID":"web-"#).count(), 150, "{path}");
        let refusal = ask(2);
        assert!(refusal.status == 400 && refusal.text().contains("steps"), "{path}");
    }
}

#[test]
fn a_check_does_not_expire_while_its_report_may_wait_at_a_stalled_port() {
    let agent = with_instances(0);
    let stalled = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    agent.app().registrar.expect_reports_on(stalled.handle().clone());
    let status = |id: &str| agent.get("/v1/agent/checks").json()[id]["Status"].clone();
    for id in ["reported", "silent"] {
        let check = json!({ "Name": id, "TTL": "10s", "Status": "passing" });
        agent.put("/v1/agent/check/register", check.to_string().as_bytes());
    }

    sleep(Duration::from_secs(60));
    assert_eq!([status("reported"), status("silent")], ["passing"; 2]);

    stalled.block_on(async {
        while stalled.metrics().num_alive_tasks() > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    sleep(Duration::from_millis(500));
    assert_eq!(status("reported"), "passing");

    agent.put("/v1/agent/check/pass/reported", b"");
    sleep(Duration::from_secs(1));
    assert_eq!([status("reported"), status("silent")], ["passing", "critical"]);
}

#[test]
fn a_registration_does_not_multiply_its_input() {
    let agent = with_instances(0);
    let header = json!({ "h".repeat(30_000): vec!["1"; 8000] });
    let check =
        json!({ "Name": "x", "HTTP": "http://127.0.0.1:1", "Interval": "1h", "Header": header });
    let refusal = agent.put("/v1/agent/check/register", check.to_string().as_bytes());
    assert!(refusal.status == 400 && refusal.text().contains("all headers"), "{}", refusal.text());

    let checks = ["critical", "warning", "passing"]
        .map(|status| json!({ "CheckID": "a", "TTL": "1h", "Status": status }));
    agent.put(
        "/v1/agent/service/register",
        json!({ "Name": "db", "Checks": checks }).to_string().as_bytes(),
    );
    assert_eq!(agent.get("/v1/agent/checks").json()["a"]["Status"], "passing");
}

#[test]
fn a_token_with_many_large_policies_follows_a_change_of_the_smallest() {
    let agent = Agent::start_with_acl("a", "deny", &[]);
    let manage = |path: &str, body: Value| {
        agent.request_as(MANAGEMENT, "PUT", path, body.to_string().as_bytes()).json()
    };
    let policy = |number: usize, count: usize, level: &str| {
        let rules =
            (0..count).map(|rule| format!("key \"{number}/{rule}\" {{ policy = \"{level}\" }}\n"));
        json!({ "Name": format!("p{number}"), "Rules": String::from_iter(rules) })
    };
    let links = Vec::from_iter((0..12).map(|number| json!({ "ID": manage("/v1/acl/policy", policy(number, 500 + number, "read"))["ID"] })));
    let token = manage("/v1/acl/token", json!({ "Policies": links }));
    let read = |key: &str| {
        agent.begin_as(token["SecretID"].as_str().unwrap(), "GET", &format!("/v1/kv/{key}"), b"")
    };
    assert_eq!(["0/0", "11/0", "12/0"].map(|key| read(key).answer().status), [404, 404, 403]);

    let waiting = read(&format!("0/0?index={}", read("0/0").answer().index()));
    waiting.assert_waits();
    manage(&format!("/v1/acl/policy/{}", links[0]["ID"].as_str().unwrap()), policy(0, 1, "deny"));
    assert_eq!(waiting.answer().status, 403);
}
