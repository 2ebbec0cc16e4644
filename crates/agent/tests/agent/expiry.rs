//! Tests keys that expire and keys that a lease keeps alive, and the list of discarded writes.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use crate::support::{Agent, eventually, one_line_failure, run, tidings};

#[test]
fn a_key_expires_after_its_ttl() {
    let agent = Agent::start("a", &[]);
    let http = format!("--http-addr=http://{}", agent.http);
    assert!(run(&[&http, "kv", "put", "k", "v", "--ttl", "3s"]).status.success());
    assert_eq!(agent.get("/v1/kv/k?raw").body, b"v");
    eventually("it ends", || (agent.get("/v1/kv/k").status == 404).then_some(()));
    let text = one_line_failure(&run(&[&http, "kv", "put", "k", "v", "--ttl", "0s"]), 2);
    assert!(text.contains("\"0s\"") && text.contains("1ms"), "{text}");
}

#[test]
fn a_lease_lives_as_long_as_its_holder() {
    let agent = Agent::start("a", &[]);
    let http = format!("--http-addr=http://{}", agent.http);
    let mut holder = tidings()
        .args([&http, "kv", "lease", "k", "v", "--ttl", "2s"])
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    eventually("the key is there", || (agent.get("/v1/kv/k").status == 200).then_some(()));
    thread::sleep(Duration::from_secs(5));
    assert_eq!(agent.get("/v1/kv/k?raw").body, b"v", "renewed");
    let pid = holder.id().to_string();
    assert!(Command::new("kill").args(["-TERM", &pid]).status().unwrap().success());
    assert!(holder.wait().unwrap().success());
    assert_eq!(agent.get("/v1/kv/k").status, 404, "given back at the end");
}

#[test]
fn a_lease_neither_renews_nor_deletes_a_later_write() {
    let agent = Agent::start("a", &[]);
    let http = format!("--http-addr=http://{}", agent.http);
    let lease = [&*http, "kv", "lease", "k", "v", "--ttl", "6s"];
    let mut holder = tidings().args(lease).stderr(Stdio::piped()).spawn().unwrap();
    let mut notes = BufReader::new(holder.stderr.take().unwrap()).lines();
    assert!(notes.next().unwrap().unwrap().contains("key written"));
    agent.put("/v1/kv/k", b"later");
    thread::sleep(Duration::from_secs(3));
    assert!(Command::new("kill").arg(holder.id().to_string()).status().unwrap().success());
    assert!(holder.wait().unwrap().success());
    assert_eq!(agent.get("/v1/kv/k?raw").body, b"later");
}

#[test]
fn discarded_writes_are_listed() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &[]);
    // They meet only afterwards, so neither write can have seen the other.
    for (agent, value) in [(&a, b"from a"), (&b, b"from b")] {
        agent.wait_until_ready();
        assert_eq!(agent.put("/v1/kv/k", value).status, 200);
    }
    assert!(run(&["join", &a.gossip, "--http-addr", &b.http]).status.success());

    let (lister, listed) = eventually("a conflict", || {
        // Either agent can be the one that merges the two writes.
        [&a, &b].into_iter().find_map(|agent| {
            let conflicts = agent.get("/v1/tidings/conflicts").json();
            Some((agent, conflicts.get(0)?.clone()))
        })
    });
    assert_eq!((&listed["keyspace"], &listed["value_bytes"]), (&"kv".into(), &6.into()));
    assert_ne!(listed["kept"]["node"], listed["discarded"]["node"]);
    let http = format!("--http-addr=http://{}", lister.http);
    let shown = run(&[&http, "kv", "conflicts"]);
    assert!(shown.status.success() && shown.stdout.starts_with(b"KEYSPACE"));
    assert!(run(&[&http, "kv", "conflicts", "--json"]).stdout.starts_with(b"["));
}
