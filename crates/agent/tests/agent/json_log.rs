//! Tests the log in JSON.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use serde_json::Value;

use crate::support::{Agent, PATIENCE, eventually, run};

fn parsed(log: &str) -> Vec<Value> {
    let parse = |line: &str| {
        let object: Value = serde_json::from_str(line).expect(line);
        object["@timestamp"].as_str().expect(line).parse::<jiff::Timestamp>().expect(line);
        assert!(object["@level"].is_string(), "{line}");
        object
    };
    log.lines().map(parse).collect()
}

#[test]
fn every_line_is_an_object_and_a_monitor_still_gets_text() {
    let agent = Agent::start("a\"b", &["--log-json", "--log-level", "trace"]);
    let mut monitor = TcpStream::connect(&agent.http).unwrap();
    monitor.set_read_timeout(Some(PATIENCE)).unwrap();
    monitor.write_all(b"GET /v1/agent/monitor HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    let mut followed = BufReader::new(monitor).lines().map(Result::unwrap);
    assert_eq!(followed.next().unwrap(), "HTTP/1.1 200 OK");

    agent.signal("HUP");
    let line = followed.find(|line| line.contains("reload")).unwrap();
    assert!(line.contains("[INFO]") && !line.contains("@level"), "{line}");

    agent.signal("TERM");
    eventually("the end", || agent.log().contains("agent ended").then_some(()));
    let lines = parsed(&agent.log());
    let started = lines.iter().find(|line| line["@message"] == "agent a\"b started").unwrap();
    assert_eq!([&started["@level"], &started["http"]], ["info", agent.http.as_str()]);
}

#[test]
fn the_error_that_ends_an_agent_is_an_object_too() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    let output = run(&["agent", "--bind", "127.0.0.1:0", "--http", &addr, "--log-json"]);
    assert_eq!(output.status.code(), Some(1));

    let last = parsed(&String::from_utf8(output.stderr).unwrap()).pop().unwrap();
    assert_eq!(last["@level"], "error");
    assert!(last["@message"].to_string().contains("the port is taken"), "{last}");
}
