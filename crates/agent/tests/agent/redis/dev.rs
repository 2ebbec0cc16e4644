//! `tidings agent --dev`: locks, the store and DNS without any further step, and without tokens.

use hickory_proto::rr::RecordType;

use super::client::Client;
use crate::dns::answers;
use crate::support::{Agent, one_line_failure, run, tidings, try_request_with};

#[test]
fn everything_works_at_once_and_nothing_stays() {
    let temporary = tempfile::tempdir().unwrap();
    let mut program = tidings();
    program.env("TMPDIR", temporary.path());
    let ports = ["--http", "0.0.0.0:0", "--dns", "0.0.0.0:0", "--redis", "0.0.0.0:0"];
    let mut agent = Agent::start_by(program, "laptop", &[&["--dev"], &ports[..]].concat());
    let http = agent.http.replace("0.0.0.0", "127.0.0.1");

    assert_eq!(Client::of(&agent).ask("INCR visits"), ":1");
    let locked = run(&["--http-addr", &http, "lock", "locks/job", "--", "echo", "held"]);
    assert_eq!(String::from_utf8_lossy(&locked.stdout), "held\n", "{locked:?}");
    let dns = super::client::address_of(&agent, "dns=").replace("0.0.0.0", "127.0.0.1");
    assert_eq!(answers(&dns, "laptop.node.consul.", RecordType::A), ["127.0.0.1"]);

    for (host, status) in [("Host: tidings:8500", 200), ("Host: evil.example", 421)] {
        let answer = try_request_with(&http, "GET", "/v1/agent/self", host, b"").unwrap();
        assert_eq!(answer.status, status, "{host}");
    }

    agent.signal("INT");
    assert_eq!(agent.wait(), Some(0));
    assert!(agent.log().contains("anyone who can reach 0.0.0.0"), "{}", agent.log());
    assert_eq!(temporary.path().read_dir().unwrap().count(), 0);
}

#[test]
fn it_stays_on_loopback_and_becomes_no_real_member() {
    let shown = String::from_utf8(run(&["config", "show", "--dev"]).stdout).unwrap();
    for port in [7946, 8500, 8600, 6379] {
        assert!(shown.contains(&format!("127.0.0.1:{port}")), "{shown}");
    }

    for (flags, named) in [
        ("--dev --data-dir d", "no --data-dir"),
        ("--dev --join 10.0.0.1", "no --join"),
        ("-dev --config /dev/null", "no settings file"),
        ("--client 0.0.0.0", "--dev"),
        ("-dev -client 0.0.0.0:1", "without a port"),
    ] {
        let output = tidings().arg("agent").args(flags.split(' ')).output().unwrap();
        let line = one_line_failure(&output, 2);
        assert!(line.contains(named), "{flags}: {line}");
    }
}
