//! Tests Consul's sessions, locks and transactions, and keys under strong prefixes.

mod browse;
mod keys;
mod outage;
mod sessions;
mod spanning;
mod txn;

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;

use crate::support::{Agent, Answer, PATIENCE, read_answer};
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

fn entry(agent: &Agent, key: &str) -> Value {
    get(agent, &format!("/v1/kv/{key}")).json()[0].take()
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

/// A blocking query for the index that a path has now.
struct Parked(TcpStream);

impl Parked {
    fn at(agent: &Agent, path: &str) -> Parked {
        Parked::with_index(agent, path, get(agent, path).index())
    }

    fn with_index(agent: &Agent, path: &str, index: u64) -> Parked {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        let target = format!("{path}{}index={index}", if path.contains('?') { '&' } else { '?' });
        write!(stream, "GET {target} HTTP/1.1\r\nConnection: close\r\n\r\n").unwrap();
        let parked = Parked(stream);
        parked.assert_waits();
        parked
    }

    /// A slow machine can only hide a wrong answer.
    #[track_caller]
    fn assert_waits(&self) {
        self.0.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        let mut early = [0; 500];
        assert!(self.0.peek(&mut early).is_err(), "{}", String::from_utf8_lossy(&early));
    }

    fn answer(self) -> Answer {
        self.0.set_read_timeout(Some(PATIENCE)).unwrap();
        read_answer(self.0).expect("the query wakes")
    }
}
