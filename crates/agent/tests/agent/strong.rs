//! Tests locks, transactions and strong keys where they need a socket or a command.

mod browse;
mod keys;
#[cfg(target_os = "linux")]
mod memory;
mod outage;
mod txn;

use std::io::Write;
use std::net::TcpStream;

use crate::support::{Agent, Answer, PATIENCE};
use crate::voters::{Voters, with_quorum};

const NOBODY: &str = "00000000-0000-0000-0000-000000000000";

/// One voter, which cannot lose an election, and an agent `x` that learns of `s/` only by gossip.
fn cluster() -> (Voters, Agent) {
    let voters = Voters::found(1, &["--strong", "s/"]);
    let agent = voters.join("x", &[]);
    (voters, agent)
}

fn get(agent: &Agent, path: &str) -> Answer {
    with_quorum(agent, "GET", path, b"")
}

fn put(agent: &Agent, path: &str, body: &str) -> Answer {
    with_quorum(agent, "PUT", path, body.as_bytes())
}

/// Whether a write to a key has taken effect.
#[track_caller]
fn change(agent: &Agent, method: &str, key: &str, value: &str) -> bool {
    let answer = with_quorum(agent, method, &format!("/v1/kv/{key}"), value.as_bytes());
    assert_eq!(answer.status, 200, "{method} {key}: {}", answer.text());
    answer.json().as_bool().unwrap()
}

fn session(agent: &Agent, body: &str) -> String {
    put(agent, "/v1/session/create", body).json()["ID"].as_str().unwrap().to_owned()
}

#[track_caller]
fn assert_refused(answer: Answer, status: u16, words: &str) {
    let text = answer.text();
    assert!(answer.status == status && text.contains(words), "{}: {text}", answer.status);
    assert_eq!(answer.header("content-type"), Some("text/plain; charset=utf-8"));
}
