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
