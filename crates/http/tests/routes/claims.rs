//! What an agent claims about its cluster while it is joining, connected or isolated.

mod early;
mod partitions;
mod walk;

use std::time::Duration;

use crate::support::{Agent, sleep};

const SECOND: Duration = Duration::from_secs(1);
const NOT_JOINED: &str = "this agent has not joined its cluster";

/// An agent with the default settings.
fn start(name: &str, flags: &[&str]) -> Agent {
    Agent::start(name, &[&["--profile", "lan"], flags].concat())
}

#[track_caller]
fn put(agent: &Agent, path: &str, body: &str) {
    let answer = agent.put(path, body.as_bytes());
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
}

#[test]
fn a_joining_agent_does_not_say_that_a_flag_is_unset_and_its_stream_waits() {
    let a = start("a", &[]);
    put(&a, "/v1/tidings/flags/stop", r#"{"value":true,"type":"bool"}"#);
    put(&a, "/v1/event/fire/old", "");
    a.network().partition(["a"]);
    let b = start("b", &["--join", &a.gossip]);

    let mut watch = b.watch("?types=member,event");
    let refusal = b.get("/v1/tidings/flags/stop");
    assert!(refusal.status == 503 && refusal.text().contains(NOT_JOINED), "{refusal:?}");
    assert_eq!(watch.rest(), (String::new(), true));

    a.network().heal();
    assert_eq!(watch.event()["members"].as_array().unwrap().len(), 2);
    assert_eq!(b.get("/v1/tidings/flags/stop").status, 200);
    sleep(5 * SECOND);
    put(&a, "/v1/event/fire/new", "");
    let (lines, _) = watch.rest();
    assert!(lines.contains(r#""new""#) && !lines.contains(r#""old""#), "{lines}");
}

#[test]
fn a_request_right_after_the_start_waits_for_the_join() {
    let a = Agent::start_with_acl("a", "deny", &["--profile", "lan"]);
    put(&a, "/v1/kv/old", "1");
    let token = a.token_with(r#"key_prefix "" { policy = "write" }"#);
    a.pause();

    let b = start("b", &["--join", &a.gossip]);
    let read = b.begin_as(&token, "GET", "/v1/kv/old", b"");
    let write = b.begin_as(&token, "PUT", "/v1/kv/new", b"2");
    let forbidden = b.begin("PUT", "/v1/kv/other", b"3");
    sleep(SECOND);
    a.network().resume("a");
    assert_eq!([read, write, forbidden].map(|it| it.answer().status), [200, 200, 403]);
}

#[test]
fn a_joining_agent_refuses_strong_requests_with_500_so_that_clients_keep_their_locks() {
    let agent = start("a", &["--join", "absent:7946", "--strong", "s/"]);
    for (path, status) in [("kv/s/k", 500), ("session/list", 500), ("kv/k", 503)] {
        let answer = agent.get(&format!("/v1/{path}"));
        assert!(answer.status == status && answer.text().contains(NOT_JOINED), "{answer:?}");
    }
}
