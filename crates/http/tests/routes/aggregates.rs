//! Tests aggregates over all members.

use crate::support::Agent;

#[test]
fn invalid_contributions_are_refused_with_a_reason() {
    let agent = Agent::start("a", &[]);
    let put = |body: &str| {
        let answer = agent.put("/v1/tidings/aggregate/load", body.as_bytes());
        (answer.status, answer.text())
    };
    for (body, reason) in [
        (r#"{"value":"much"}"#, "expected"),
        (r#"{"value":1e999}"#, "expected"),
        (r#"{"value":1.7976931348623157e308}"#, "-1e150 to 1e150"),
        (r#"{"value":-1e200}"#, "-1e150 to 1e150"),
        (r#"{"valu":1}"#, "valu"),
    ] {
        let (status, text) = put(body);
        assert_eq!(status, 400, "{body}: {text}");
        assert!(text.contains(reason), "{body}: {text}");
    }
    assert_eq!(put(r#"{"value":1}"#).0, 200);
    let (status, text) = put(r#"{"value":1,"quantiles":true}"#);
    assert!(status == 400 && text.contains("withdraw it first"), "{status} {text}");
    assert_eq!(agent.get("/v1/tidings/aggregate/none").status, 404);
}

#[test]
fn a_sum_does_not_jump_when_members_join_and_loses_a_number_after_its_ttl() {
    use std::time::Duration;

    use crate::support::sleep;

    let start = |name: &str| Agent::start(name, &["--profile", "lan", "--join", "n0:7946"]);
    let mut agents = Vec::from_iter((0..5).map(|n| start(&format!("n{n}"))));
    for (agent, query) in agents.iter().zip(["", "", "", "", "?ttl=2m"]) {
        let path = format!("/v1/tidings/aggregate/rps{query}");
        assert_eq!(agent.put(&path, br#"{"value":100}"#).status, 200);
    }
    let sum = |at: &Agent| at.get("/v1/tidings/aggregate/rps").json()["sum"].as_f64().unwrap();
    sleep(Duration::from_secs(10));

    // Each wave comes at another point of an epoch.
    for wave in 0..6 {
        agents.extend((0..2).map(|n| start(&format!("w{wave}-{n}"))));
        for _ in 0..41 {
            sleep(Duration::from_millis(200));
            let sums = Vec::from_iter(agents[..5].iter().map(sum));
            assert!(sums.iter().all(|sum| (sum - 500.0).abs() < 25.0), "wave {wave}: {sums:?}");
        }
    }

    sleep(Duration::from_secs(80));
    assert!((sum(&agents[0]) - 400.0).abs() < 10.0);
    assert_eq!(agents[0].put("/v1/tidings/aggregate/rps?ttl=0s", br#"{"value":1}"#).status, 400);
}
