//! Tests who may use the HTTP interface of an agent.

use crate::support::{Agent, Answer, private_file};

const READ: &str = "r-3f9c0b7a51e2";
const WRITE: &str = "w-84d1c6e0a97b";

fn ask(agent: &Agent, method: &str, path: &str, headers: &str) -> Answer {
    let body = if method == "GET" { "" } else { "v" };
    agent.request_with(method, path, headers, body.as_bytes())
}

#[test]
fn the_router_answers_and_refuses_without_a_socket() {
    let agent = Agent::start("a", &[]);
    let ask = |method, host: &str, body: &[u8]| {
        agent.request_with(method, "/v1/kv/greeting", &format!("Host: {host}"), body)
    };
    assert_eq!(ask("PUT", "localhost", b"hello").status, 200);
    assert_eq!(ask("GET", "localhost", b"").json()[0]["Value"], "aGVsbG8=");
    assert_eq!(ask("GET", "example.org", b"").status, 421);
    assert_eq!(ask("GET", &"x".repeat(70_000), b"").status, 431);
}

#[test]
fn a_web_page_of_another_site_reads_and_writes_nothing() {
    let agent = Agent::start("a", &[]);
    assert_eq!(agent.put("/v1/kv/k", b"v").status, 200);
    // The page's own name leads to this address.
    let rebound = ask(&agent, "GET", "/v1/kv/k?raw", "Host: evil.example");
    assert_eq!(rebound.status, 421);
    assert!(rebound.text().contains("http_hosts"), "{}", rebound.text());
    let foreign = "Host: localhost\r\nOrigin: http://evil.example";
    for (method, path) in [
        ("PUT", "/v1/kv/k"),
        ("POST", "/v1/tidings/reload"),
        ("PUT", "/v1/agent/leave"),
        ("GET", "/nowhere"),
    ] {
        assert_eq!(ask(&agent, method, path, foreign).status, 403, "{method} {path}");
    }
    let cross = "Host: localhost\r\nSec-Fetch-Site: cross-site";
    assert_eq!(ask(&agent, "GET", "/v1/kv/k?raw", cross).status, 403);
    assert_eq!(ask(&agent, "GET", "/metrics", cross).status, 200);
    assert_eq!(ask(&agent, "GET", "/v1/kv/k", "Host: localhost\r\nHost: localhost").status, 400);
    let proxied = ask(&agent, "GET", "/v1/kv/k", "Host: localhost\r\nX-Forwarded-For: 10.0.0.9");
    assert_eq!(proxied.status, 403);
    assert!(proxied.text().contains("--http-tokens"), "{}", proxied.text());
    assert_eq!(agent.get("/v1/kv/k?raw").text(), "v");
}

#[test]
fn each_token_opens_its_routes_and_some_need_none() {
    let file = private_file(&format!("# dashboard\nread {READ}\nwrite {WRITE}\n"));
    let file = file.path().to_str().unwrap();
    let agent = Agent::start("a", &["--http", "0.0.0.0:0", "--http-tokens", file]);
    let with = |method: &str, token: &str| {
        let headers = format!("Host: tidings.example\r\nAuthorization: Bearer {token}");
        ask(&agent, method, "/v1/kv/k?raw", &headers).status
    };
    assert_eq!((with("PUT", WRITE), with("PUT", READ), with("GET", READ)), (200, 403, 200));
    assert_eq!((agent.get("/v1/kv/k").status, agent.get("/metrics").status), (403, 403));
    assert_eq!((agent.get("/healthz").status, agent.get("/readyz").status), (200, 200));
    let page = agent.get("/"); // it contains no data
    let policy = page.header("content-security-policy").unwrap();
    assert!(page.status == 200 && policy.contains("frame-ancestors 'none'"), "{page:?}");
    let path = format!("/v1/kv/k?raw&token={READ}");
    assert_eq!(agent.get(&path).text(), "v");
}
