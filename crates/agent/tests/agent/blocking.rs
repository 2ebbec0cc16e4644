//! Tests blocking queries over a restart, and on many connections.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use crate::support::{Agent, read_answer};

#[test]
fn an_index_never_falls_over_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", dir.path().to_str().unwrap()];
    let mut agent = Agent::start("a", &flags);
    for round in 0..5 {
        agent.put("/v1/kv/k", format!("{round}").as_bytes());
    }
    agent.request("DELETE", "/v1/kv/gone", b"");
    let paths = ["/v1/kv/k", "/v1/kv/gone", "/v1/kv/never", "/v1/kv/?recurse", "/v1/kv?keys"];
    let before = paths.map(|path| agent.get(path).index());
    agent.kill();
    let agent = Agent::start("a", &flags);
    let after = paths.map(|path| agent.get(path).index());
    assert!(before.iter().zip(&after).all(|(before, after)| after >= before));
}

#[test]
fn many_waiting_readers_of_a_long_list_leave_the_node_alone() {
    let agent = Agent::start("a", &[]);
    for number in 0..500 {
        assert_eq!(agent.put(&format!("/v1/kv/l/{number}"), &[b'x'; 300]).status, 200);
    }
    let index = agent.get("/v1/kv/l/?keys").index();
    let path = format!("/v1/kv/l/?recurse&index={index}&wait=60s");
    let waiting: Vec<TcpStream> = (0..200)
        .map(|_| {
            let mut stream = TcpStream::connect(&agent.http).unwrap();
            stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
            write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
                .unwrap();
            stream
        })
        .collect();
    for _ in 0..5 {
        assert_eq!(agent.put("/v1/kv/other", b"v").status, 200);
    }
    assert_eq!(agent.put("/v1/kv/l/7", b"new").status, 200);
    assert_eq!(agent.get("/healthz").status, 200);
    for stream in waiting {
        let answer = read_answer(stream).unwrap();
        assert_eq!(answer.status, 200);
        assert!(answer.body.ends_with(b"]"), "whole");
    }
}
