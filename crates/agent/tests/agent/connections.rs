//! Tests the limits of HTTP connections and of the heads of requests.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use crate::support::{Agent, PATIENCE};

#[test]
fn an_incomplete_request_is_closed_and_does_not_block_others() {
    let agent = Agent::start("a", &[]);
    let mut half = TcpStream::connect(&agent.http).unwrap();
    half.write_all(b"GET /v1/agent/self HTTP/1.1\r\nHos").unwrap();
    let mut half_body = TcpStream::connect(&agent.http).unwrap();
    half_body
        .write_all(b"PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nab")
        .unwrap();
    let mut idle = TcpStream::connect(&agent.http).unwrap();
    assert_eq!(agent.get("/healthz").status, 200);
    let mut answer = Vec::new();
    for stream in [&half, &half_body, &idle] {
        stream.set_read_timeout(Some(Duration::from_secs(40))).unwrap();
    }
    let _ = half.read_to_end(&mut answer); // an end or a reset, not a timeout
    assert!(answer.is_empty() || answer.starts_with(b"HTTP/1.1 4"));
    half_body.read_to_end(&mut answer).unwrap();
    assert!(answer.starts_with(b"HTTP/1.1 408"), "{}", String::from_utf8_lossy(&answer));
    idle.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .unwrap();
    answer.clear();
    idle.read_to_end(&mut answer).unwrap();
    assert!(answer.starts_with(b"HTTP/1.1 200"), "a connection may idle before it asks");
    assert_eq!(agent.get("/v1/kv/k").status, 404);
}

#[test]
fn leaked_connections_shut_nobody_out() {
    // Room for 18 connections.
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -n 80 && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_tidings")]);
    let agent = Agent::start_by(limited, "a", &[]);
    assert_eq!(agent.put("/v1/kv/k", b"v").status, 200);
    let index = agent.get("/v1/kv/k").index();
    let ask = |path: &str| {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .unwrap();
        stream
    };
    let waiting = format!("/v1/kv/k?raw&index={index}&wait=60s");
    let mut reader = ask(&waiting);
    let idle: Vec<_> = (0..60).map(|_| TcpStream::connect(&agent.http).unwrap()).collect();
    assert_eq!(agent.get("/healthz").status, 200);
    assert_eq!(agent.put("/v1/kv/k", b"new").status, 200);
    let mut answer = String::new();
    reader.read_to_string(&mut answer).unwrap();
    assert!(answer.ends_with("new"), "who waits for an answer is not idle: {answer:?}");
    let index = agent.get("/v1/kv/k").index();
    let waiting = format!("/v1/kv/k?index={index}&wait=60s");
    let readers: Vec<_> = (0..60).map(|_| ask(&waiting)).collect();
    assert_eq!(agent.get("/healthz").status, 200);
    drop((idle, readers));
}

#[test]
fn request_headers_are_limited_to_64_kib() {
    let agent = Agent::start("a", &[]);
    let ask = |bytes: usize| agent.get(&format!("/healthz?{}", "x".repeat(bytes))).status;
    assert_eq!((ask(60_000), ask(64_000)), (200, 200));
    let mut stream = TcpStream::connect(&agent.http).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!("GET /healthz HTTP/1.1\r\nHost: localhost\r\nLong: {}", "x".repeat(66_000));
    stream.write_all(head.as_bytes()).unwrap();
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"HTTP/1.1 431");
}
