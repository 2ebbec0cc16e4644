//! Tests the verdict in `tidings status`, and the lines that changes of health write to the log.

use crate::support::{Agent, eventually, one_line_failure, run};

fn status(agent: &Agent, flags: &[&str]) -> (Option<i32>, String) {
    let output = run(&[&["status", "--http-addr", &agent.http], flags].concat());
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

fn wait_for_line(agent: &Agent, part: &str) {
    eventually(part, || agent.log().contains(part).then_some(()));
}

#[test]
fn the_check_exits_with_the_verdict_and_the_log_has_each_change() {
    // With the short probes of `local`, a busy machine would raise the alarm `paused`.
    let mut a = Agent::start("a", &["--profile", "wan"]);
    a.wait_until_ready();
    let service = br#"{"Name":"web","Check":{"TTL":"1h"}}"#;
    assert_eq!(a.put("/v1/agent/service/register", service).status, 200);
    for (report, health, code, first) in [
        ("pass", "passing", 0, "OK            One member is alive, and the service is healthy."),
        ("warn", "warning", 1, "WARNING       1 of 1 service has a check that does not pass: web."),
        ("fail", "critical", 2, "CRITICAL      1 of 1 service has no healthy instance: web."),
    ] {
        for _ in 0..2 {
            let path = format!("/v1/agent/check/{report}/service:web?note=one%0Atwo");
            assert_eq!(a.put(&path, b"").status, 200);
        }
        eventually(first, || (status(&a, &["--check"]).0 == Some(code)).then_some(()));
        let (code, screen) = status(&a, &[]);
        assert!(code == Some(0) && screen.starts_with(first), "{screen}");
        assert!(!screen.contains("fingerprints"), "{screen}");
        wait_for_line(&a, &format!("check is {health} check=\"service:web\" service=\"web\""));
    }
    assert_eq!(a.log().matches(r#"output="one\ntwo""#).count(), 3, "{}", a.log());
    assert_eq!(a.put("/v1/tidings/tags", br#"{"zone":"eu"}"#).status, 200);
    wait_for_line(&a, r#"update: tag "zone" is "eu""#);
    assert!(!a.log().contains("update name="), "{}", a.log());
    a.kill();
    one_line_failure(&run(&["status", "--check", "--http-addr", &a.http]), 3);
}

#[test]
fn an_alarm_ends_in_the_log_and_leaves_the_status() {
    let (a, b) = (Agent::start("a", &["--join", "127.0.0.1:1"]), Agent::start("b", &[]));
    let is_open = || status(&a, &[]).1.contains("\nalarm         no_seed since ");
    eventually("the alarm is open", || is_open().then_some(()));
    assert_eq!(status(&a, &["--check"]).0, Some(2));
    assert_eq!(a.put(&format!("/v1/agent/join/{}", b.gossip), b"").status, 200);
    wait_for_line(&a, "alarm ended: no_seed: ");
    assert!(!status(&a, &[]).1.contains("no_seed"));
    assert!(status(&a, &["--all"]).1.contains("\nended alarm   no_seed from "));
}
