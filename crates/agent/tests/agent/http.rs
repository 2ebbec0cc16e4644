//! Tests the answers of the HTTP interface that depend on sockets and on the process.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::support::{Agent, eventually, free_address};

#[test]
fn a_join_that_cannot_work_is_an_error_within_four_seconds() {
    let agent = Agent::start("a", &[]);
    let closed = free_address();
    // A port that accepts and never answers.
    let mute = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mute_addr = mute.local_addr().unwrap().to_string();
    for addr in [closed, mute_addr] {
        let began = Instant::now();
        let answer = agent.put(&format!("/v1/agent/join/{addr}"), b"");
        assert_eq!(answer.status, 500, "{}", answer.text());
        assert!(answer.text().contains(&addr), "{}", answer.text());
        assert!(began.elapsed() < Duration::from_millis(4500), "{:?}", began.elapsed());
    }
    assert_eq!(agent.put("/v1/agent/join/a%20b", b"").status, 400);
}

#[test]
fn why_status_metrics_and_health_answer() {
    let agent = Agent::start("a", &[]);
    let why = agent.get("/v1/tidings/why/a").json();
    assert_eq!((&why["name"], &why["status"]), (&json!("a"), &json!("alive")));
    let status = agent.get("/v1/tidings/status").json();
    assert_eq!(status["members"]["alive"], 1);
    assert_eq!(status["profile"], "local");
    assert_eq!(status["addr"], agent.gossip);
    assert_eq!(status["http"], agent.http);
    let metrics = agent.get("/metrics").text();
    for name in [
        "tidings_probes_sent_total ",
        "tidings_drop_malformed_total ",
        "tidings_members{status=\"alive\"} 1\n",
        "process_resident_memory_bytes ",
    ] {
        assert!(metrics.contains(name), "{name}");
    }
    for line in metrics.lines().filter(|line| !line.starts_with('#')) {
        let value = line.rsplit_once(' ').unwrap().1;
        assert!(value.parse::<f64>().is_ok(), "{line}");
    }
    assert_eq!(agent.get("/healthz").status, 200);
    let ready = agent.get("/readyz");
    assert_eq!(ready.status, 200, "alone by choice: {}", ready.text());
}

#[test]
fn a_request_that_cannot_be_parsed_is_counted() {
    let agent = Agent::start("a", &[]);
    assert_eq!(agent.get("/a path with spaces").status, 400);

    let sample = r#"tidings_http_errors_total{method="other",route="other",code="malformed"} 1"#;
    eventually("it is counted", || agent.get("/metrics").text().contains(sample).then_some(()));
}
