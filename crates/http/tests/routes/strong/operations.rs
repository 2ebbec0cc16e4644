//! Tests the routes that operate on the Raft log.

use crate::support::Agent;

#[test]
fn bad_requests_for_operations_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let agent = Agent::start("a", &["--voter", "--data-dir", dir.path().to_str().unwrap()]);
    agent.wait_until_ready();
    // More than any other route takes.
    let large = "x".repeat(20 << 20);
    for (path, body, expected) in [
        ("init", "", "expected JSON"),
        ("init", r#"{"voters":["a"],"improt":true}"#, "improt"),
        ("init", "\u{feff}{\"voters\":[\"a\",\"a\"]}", "named twice"),
        ("prefix", "", "or / for all keys"),
        ("prefix?prefix=%ff", "", "or / for all keys"),
        ("recover?voter=a&force=maybe", "", "expected true or false"),
        ("recover?voter=a", &large, "expected a file from `tidings consensus backup`"),
    ] {
        let answer = agent.put(&format!("/v1/tidings/consensus/{path}"), body.as_bytes());
        assert_eq!(answer.status, 400, "{path}: {}", answer.text());
        assert!(answer.text().contains(expected), "{path}: {}", answer.text());
    }
}
