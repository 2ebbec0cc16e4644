//! Tests receipts and traces.

use crate::support::Agent;

#[test]
fn an_invalid_parameter_is_refused_and_nothing_is_written() {
    let a = Agent::start("a", &[]);
    for query in ["receipt=some", "receipt=0", "receipt=1.5", "receipt=all&timeout=soon"] {
        let put = a.put(&format!("/v1/tidings/kv/kv/k?{query}"), b"v");
        assert_eq!(put.status, 400, "{query}: {}", put.text());
        assert!(put.text().contains("expected"), "{}", put.text());
    }
    assert_eq!(a.get("/v1/kv/k").status, 404);
    for (path, status) in [
        ("/v1/tidings/receipt?token=7", 400),
        ("/v1/tidings/receipt", 400),
        ("/v1/tidings/trace/none", 404),
        ("/v1/tidings/receipt?token=00000000000000000000000000000007:1&timeout=50ms", 504),
    ] {
        assert_eq!(a.get(path).status, status, "{path}");
    }
}

#[test]
fn a_present_version_gets_a_second_receipt_although_nothing_has_changed() {
    let a = Agent::start("a", &[]);
    assert_eq!(a.put("/v1/kv/k", b"v").status, 200);
    for _ in 0..2 {
        assert_eq!(a.get("/v1/tidings/receipt?key=k").status, 200);
    }
}
