//! Tests blocking queries: their indexes, and when they wait.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::support::{Agent, eventually, read_answer};

#[test]
fn a_key_read_as_missing_gets_a_later_index_when_it_is_written() {
    let agent = Agent::start("a", &[]);
    for round in 0..3 {
        let key = format!("/v1/kv/k{round}");
        let missing = agent.get(&key).index();
        let listed = agent.get("/v1/kv/?recurse").index();
        agent.put(&key, b"v");
        // The client comes back only now: it must not wait for yet another change.
        let began = Instant::now();
        let found = agent.get(&format!("{key}?index={missing}&wait=20s"));
        assert_eq!(found.status, 200);
        assert!(found.index() > missing && began.elapsed() < Duration::from_secs(10));
        assert!(agent.get(&format!("/v1/kv/?recurse&index={listed}&wait=20s")).index() > listed);
        assert!(began.elapsed() < Duration::from_secs(10));
    }
}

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
fn an_index_of_another_agent_waits_instead_of_looping() {
    let agent = Agent::start("a", &[]);
    agent.put("/v1/kv/k", b"v");
    let later = agent.get("/v1/kv/k").index() + 1000;
    let began = Instant::now();
    agent.get(&format!("/v1/kv/k?index={later}&wait=300ms"));
    assert!(began.elapsed() >= Duration::from_millis(300));
}

#[test]
fn the_index_of_events_is_the_one_that_clients_work_out_from_the_last_id() {
    let agent = Agent::start("a", &[]);
    for payload in ["1", "2"] {
        let fired = agent.put("/v1/event/fire/deploy", payload.as_bytes()).json();
        let id = fired["ID"].as_str().unwrap().replace('-', "");
        let half = |hex: &str| u64::from_str_radix(hex, 16).unwrap();
        let expected = half(&id[..16]) ^ half(&id[16..]);
        eventually("the event is listed last", || {
            let listed = agent.get("/v1/event/list");
            let last = listed.json().as_array()?.last()?.clone();
            (last["ID"] == fired["ID"]).then(|| assert_eq!(listed.index(), expected))
        });
        let began = Instant::now();
        agent.get(&format!("/v1/event/list?index={expected}&wait=200ms"));
        assert!(began.elapsed() >= Duration::from_millis(200));
        agent.get(&format!("/v1/event/list?index={}&wait=60s", expected + 1));
        assert!(began.elapsed() < Duration::from_secs(30));
    }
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
