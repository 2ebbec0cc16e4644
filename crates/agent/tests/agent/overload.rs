//! Tests what agents report when they are overloaded, lose several members at once, or are
//! partitioned.

use std::fs;
use std::io::Write;
use std::net::TcpStream;

use serde_json::json;

use crate::support::{Agent, eventually, run};

/// The settings live as long as the directory.
fn with_settings(text: &str) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tidings.toml");
    fs::write(&path, text).unwrap();
    let path = path.to_str().unwrap().to_owned();
    (dir, path)
}

#[test]
fn a_minority_reports_the_cut_and_gives_up_ownership() {
    let (_dir, file) = with_settings("[gossip]\nsplit_policy = 'keep-majority'\n");
    let flags = ["--profile", "local", "--config", &file];
    let a = Agent::start("a", &flags);
    let joining = [&flags[..], &["--join", &a.gossip]].concat();
    let others = ["b", "c"].map(|name| Agent::start(name, &joining));
    eventually("all are here", || (a.statuses().len() == 3).then_some(()));
    assert_eq!(a.get("/v1/tidings/status").json()["owning"], "yes");
    // Who was accepted while somebody was missing does not vote: the three are older than that.
    std::thread::sleep(std::time::Duration::from_secs(3));
    let mut watch = a.watch("?types=cut,owning");
    for mut other in others {
        other.kill();
    }
    let owning = |a: &Agent| a.get("/v1/tidings/status").json()["owning"].clone();
    eventually("the minority gives up", || (owning(&a) == "no").then_some(()));
    let printed = run(&["--http-addr", &a.http, "status", "--all"]);
    assert!(String::from_utf8_lossy(&printed.stdout).contains("this side must NOT own"));
    let mut gone = Vec::new();
    while gone.len() < 2 {
        let told = watch.event();
        if told["type"] == "cut" {
            gone.extend(told["gone"].as_array().cloned().unwrap_or_default());
        }
    }
    gone.sort_by_key(ToString::to_string);
    assert_eq!(gone, [json!("b"), json!("c")]);
}

#[test]
fn watchers_that_do_not_read_hold_up_neither_gossip_nor_writers() {
    let a = Agent::start("a", &["--profile", "lan"]);
    let b = Agent::start("b", &["--profile", "lan", "--join", &a.gossip]);
    eventually("both are here", || (b.statuses().len() == 2).then_some(()));
    let watchers: Vec<TcpStream> = (0..200)
        .map(|_| {
            let mut stream = TcpStream::connect(&a.http).unwrap();
            write!(stream, "GET /v1/tidings/watch HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
            stream
        })
        .collect();
    for number in 0..20 {
        assert_eq!(a.put(&format!("/v1/kv/k{number}"), &[b'x'; 500_000]).status, 200);
    }
    let metrics = a.get("/metrics").text();
    assert!(metrics.contains("tidings_watchers 200\n"), "all are still there");
    assert!(metrics.contains("tidings_pauses_total 0\n"), "the node never stood still");
    drop(watchers);
}
