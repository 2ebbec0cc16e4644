//! Tests the route of queries.

use crate::support::{Agent, private_file};

#[test]
fn a_wrong_request_for_a_query_is_refused() {
    let agent = Agent::start("a", &[]);
    assert_eq!(agent.put("/v1/tidings/query/ping", &[0; 16_384]).json()["answered"], 1);
    assert_eq!(agent.put("/v1/tidings/query/ping", &[0; 16_385]).status, 413);
    assert_eq!(agent.put("/v1/tidings/query/ping?nodes=a", b"").status, 400);
    assert_eq!(agent.get("/v1/tidings/query/ping").status, 405);
}

#[test]
fn a_query_needs_a_write_token() {
    let file = private_file("read only-for-reading\nwrite also-for-writing\n");
    let agent = Agent::start("a", &["--http-tokens", file.path().to_str().unwrap()]);
    for (token, status) in [("only-for-reading", 403), ("also-for-writing", 200)] {
        let headers = format!("Host: localhost\r\nAuthorization: Bearer {token}");
        let answer = agent.request_with("PUT", "/v1/tidings/query/ping", &headers, b"");
        assert_eq!(answer.status, status);
    }
}
