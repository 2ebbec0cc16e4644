//! Tests how Consul's tools follow the log of the agent, and join it to itself.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::support::{Agent, PATIENCE};

#[test]
fn joining_the_own_address_succeeds() {
    let agent = Agent::start("a", &[]);
    // The second one is another way to write it.
    for addr in [agent.gossip.clone(), agent.gossip.replace("127.0.0.1", "%5B::ffff:127.0.0.1%5D")]
    {
        let answer = agent.put(&format!("/v1/agent/join/{addr}"), b"");
        assert_eq!(answer.status, 200, "{addr}: {}", answer.text());
    }
    assert_eq!(agent.statuses().len(), 1);
}

#[test]
fn a_monitor_gets_the_lines_of_its_own_level() {
    let agent = Agent::start("a", &[]);
    let monitor = |query: &str| {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        write!(stream, "GET /v1/agent/monitor{query} HTTP/1.0\r\n\r\n").unwrap();
        let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
        assert!(lines.next().unwrap().ends_with("200 OK"));
        lines.skip_while(|line| !line.is_empty()).skip(1)
    };
    let (mut text, mut json) = (monitor(""), monitor("?loglevel=DEBUG&logjson=true"));
    assert_eq!(agent.put("/v1/agent/reload", b"").status, 200);
    let is_reload = |line: &String| line.contains("reload done");
    assert!(
        text.find(is_reload).unwrap().ends_with("Z [INFO]  agent: reload done: changed nothing")
    );
    let line: Value = serde_json::from_str(&json.find(is_reload).unwrap()).unwrap();
    assert_eq!(
        (&line["@level"], &line["@message"]),
        (&json!("info"), &json!("reload done: changed nothing"))
    );
    assert_eq!(agent.get("/v1/agent/monitor?loglevel=loud").status, 400);
}
