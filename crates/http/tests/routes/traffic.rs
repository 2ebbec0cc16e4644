//! Tests how requests are counted and timed.

use std::time::Duration;

use crate::support::{Agent, sleep};

/// The samples of a metric without its name and quotes, but not those of the scrapes.
fn samples(agent: &Agent, metric: &str) -> Vec<String> {
    let page = agent.get("/metrics").text();
    let name = format!("tidings_http_{metric}");
    let found = page.lines().filter(|line| !line.contains("/metrics") && !line.contains("/readyz"));
    let mut samples =
        Vec::from_iter(found.filter_map(|line| Some(line.strip_prefix(&name)?.replace('"', ""))));
    samples.sort();
    samples
}

#[test]
fn requests_are_counted_by_route_and_clients_choose_no_label() {
    let agent = Agent::start("a", &[]);
    for name in ["one", "two"] {
        let key = format!("/v1/kv/{name}");
        agent.request("HEAD", &key, b"");
        agent.put(&key, b"1");
        agent.get(&key);
        agent.request(name, &key, b"");
        agent.get(&format!("/v1/health/service/{name}"));
        agent.get(&format!("/{name}"));
    }

    let requests = [
        "{method=GET,route=/v1/health/service/{name}} 2",
        "{method=GET,route=/v1/kv/{key}} 4",
        "{method=PUT,route=/v1/kv/{key}} 2",
        "{method=other,route=other} 4",
    ];
    assert_eq!(samples(&agent, "requests_total"), requests);
    assert_eq!(samples(&agent, "request_duration_seconds_count"), requests);

    let errors = [
        "{method=GET,route=/v1/kv/{key},code=404} 2",
        "{method=other,route=other,code=404} 2",
        "{method=other,route=other,code=405} 2",
    ];
    assert_eq!(samples(&agent, "errors_total"), errors);
}

#[test]
fn refused_requests_count_under_their_route() {
    let agent = Agent::start_with_acl("a", "deny", &[]);
    agent.request_as("an-unknown-token", "PUT", "/v1/kv/k", b"");
    agent.request_with("GET", "/v1/agent/self", &format!("x: {}", "y".repeat(70_000)), b"");

    let errors = [
        "{method=GET,route=/v1/agent/self,code=431} 1",
        "{method=PUT,route=/v1/kv/{key},code=403} 1",
    ];
    assert_eq!(samples(&agent, "errors_total"), errors);
}

#[test]
fn a_blocking_read_is_counted_at_once_and_never_timed() {
    let agent = Agent::start("a", &[]);
    let index = agent.get("/v1/kv/k?index=0").index();
    let waiting = agent.begin("GET", &format!("/v1/kv/k?wait=5s&index={index}"), b"");
    sleep(Duration::from_secs(1));
    assert_eq!(samples(&agent, "requests_total"), ["{method=GET,route=/v1/kv/{key}} 2"]);

    waiting.answer();
    assert_eq!(
        samples(&agent, "request_duration_seconds_count"),
        ["{method=GET,route=/v1/kv/{key}} 1"]
    );
}

#[test]
fn a_slow_answer_shows_with_its_time() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    b.pause();
    a.put("/v1/tidings/kv/kv/k?receipt=all&timeout=200ms", b"1");

    let buckets = samples(&a, "request_duration_seconds_bucket");
    for (bound, count) in [("le=0.1", " 0"), ("le=0.3", " 1")] {
        assert!(
            buckets.iter().any(|line| line.contains(bound) && line.ends_with(count)),
            "{buckets:?}"
        );
    }
}
