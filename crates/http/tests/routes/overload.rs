//! Tests what agents answer when they are overloaded.

use crate::support::{Agent, eventually};

#[test]
fn writes_beyond_gossip_capacity_are_refused_with_a_retry_time() {
    let gossip = "queue_max = 16\nbatch = '1s'";
    let a = Agent::start_with("a", gossip, &[]);
    let b = Agent::start_with("b", gossip, &["--join", &a.gossip]);
    eventually("both are here", || (b.statuses().len() == 2).then_some(()));
    let refused = eventually("a write is refused", || {
        let answers = (0..20).map(|i| a.put(&format!("/v1/kv/k{i}"), b"v"));
        answers.into_iter().find(|answer| answer.status != 200)
    });
    assert_eq!(refused.status, 429, "{}", refused.text());
    assert_eq!(refused.header("retry-after"), Some("1"));
    assert!(refused.text().starts_with("overloaded: "), "{}", refused.text());
    eventually("it is taken later", || (a.put("/v1/kv/later", b"v").status == 200).then_some(()));
    let metrics = a.get("/metrics").text();
    assert!(metrics.contains("tidings_overloaded_total"), "counted");
    assert!(metrics.contains("tidings_shed_state_total"), "by class");
}
