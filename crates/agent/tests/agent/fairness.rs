//! Tests that the work of one client holds up no other, and what becomes of it if the client leaves.

use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::process::Command;

use serde_json::json;

use crate::support::{Agent, eventually};

fn begin(agent: &Agent, method: &str, path: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(&agent.http).unwrap();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

fn is_unanswered(stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    stream.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

#[test]
fn reports_probes_and_lookups_pass_costly_filters() {
    let agent = Agent::start("a", &[]);
    agent.wait_until_ready();
    for number in 0..10 {
        let service = json!({ "Name": "web", "ID": format!("web-{number}"), "Meta": { "m": "a".repeat(500) }, "Check": { "TTL": "1h" } });
        agent.put("/v1/agent/service/register", service.to_string().as_bytes());
    }
    eventually("the catalog has them", || {
        agent.get("/v1/health/service/web").json().get(9).map(drop)
    });

    let patterns = "Service.Meta.m+matches+%22(.%3F)%7B300%7Db%22+or+".repeat(60);
    let costly = [1, 2, 3].map(|port| {
        begin(
            &agent,
            "GET",
            &format!("/v1/health/service/web?filter={patterns}Service.Port=={port}"),
            "",
        )
    });

    assert_eq!(agent.put("/v1/agent/check/pass/service:web-0", b"").status, 200);
    for path in ["/healthz", "/v1/catalog/service/web", "/v1/tidings/status"] {
        assert_eq!(agent.get(path).status, 200, "{path}");
    }
    assert!(costly.iter().all(is_unanswered));
}

#[test]
fn a_write_finishes_after_its_client_has_left() {
    let agent = Agent::start("a", &[]);
    agent.wait_until_ready();

    // The agent finds each request together with the end of its connection.
    agent.signal("STOP");
    let sizes = [1, 20_000];
    sizes
        .iter()
        .for_each(|&size| drop(begin(&agent, "PUT", &format!("/v1/kv/{size}"), &"v".repeat(size))));
    agent.signal("CONT");

    for size in sizes {
        eventually("the key is written", || {
            (agent.get(&format!("/v1/kv/{size}?raw")).body.len() == size).then_some(())
        });
    }
}

#[test]
fn a_reload_whose_file_hangs_stops_neither_gossip_nor_the_end() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("agent.toml");
    std::fs::write(&file, "profile = 'lan'").unwrap();
    let mut agent = Agent::start("a", &["--config", file.to_str().unwrap()]);
    agent.wait_until_ready();

    std::fs::remove_file(&file).unwrap();
    assert!(Command::new("mkfifo").arg(&file).status().unwrap().success());
    agent.signal("HUP");
    // This returns once the agent has opened the pipe too.
    let _silent = std::fs::File::create(&file).unwrap();

    assert_eq!(agent.put("/v1/kv/through-gossip", b"1").status, 200);
    agent.signal("TERM");
    assert_eq!(agent.wait(), Some(0));
    assert!(agent.log().contains("still reading its files"), "{}", agent.log());
}

#[test]
fn a_reload_is_a_problem_for_as_long_as_its_file_hangs() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("agent.toml");
    std::fs::write(&file, "").unwrap();
    let agent = Agent::start("a", &["--config", file.to_str().unwrap()]);
    agent.wait_until_ready();
    let is_stuck = || agent.get("/v1/tidings/verdict").text().contains("reload_stuck");

    std::fs::remove_file(&file).unwrap();
    assert!(Command::new("mkfifo").arg(&file).status().unwrap().success());
    agent.signal("HUP");
    let silent = std::fs::File::create(&file).unwrap();
    eventually("the log names it", || agent.log().contains("reload_stuck").then_some(()));
    assert!(is_stuck());

    std::fs::remove_file(&file).unwrap();
    std::fs::write(&file, "").unwrap();
    drop(silent);
    eventually("the problem ends", || (!is_stuck()).then_some(()));
}
