//! Idle clients do not take the files that the store and the Raft log need.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use crate::support::{Agent, PATIENCE, eventually, run};
use crate::voters::with_quorum;

const LIMIT: usize = 256;
/// The store may open this many tables.
const TABLES_MAX: usize = 128;

#[test]
fn idle_clients_stop_neither_the_store_nor_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let mut limited = Command::new("sh");
    let script = format!("ulimit -n {LIMIT} && exec \"$0\" \"$@\"");
    limited.args(["-c", &script, env!("CARGO_BIN_EXE_tidings")]);
    let roles = ["--voter", "--store", "--data-dir", dir.path().to_str().unwrap()];
    let ports = ["--redis", "127.0.0.1:0", "--dns", "127.0.0.1:0"];
    let agent = Agent::start_by(limited, "a", &[roles, ports].concat());
    let succeeds = |words: &[&str]| {
        run(&[words, &["--http-addr", &agent.http]].concat()).status.success().then_some(())
    };
    eventually("a log", || succeeds(&["consensus", "init", "a"]));
    eventually("a ring", || succeeds(&["ring", "commit"]));
    eventually("a write", || succeeds(&["store", "put", "first", "v"]));

    let http = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let dns = b"\0\x18\0\x01\0\0\0\x01\0\0\0\0\0\0\x06consul\0\0\x06\0\x01";
    let idle = [
        leak(&agent.http, 200, http),
        leak(&port(&agent, "redis="), 40, b"PING\r\n"),
        leak(&port(&agent, "dns="), 60, dns),
    ];
    eventually("the agent keeps files for the tables", || {
        let open = std::fs::read_dir(format!("/proc/{}/fd", agent.process.id())).unwrap();
        (open.count() + TABLES_MAX <= LIMIT).then_some(())
    });
    // So much that the store has to create a table.
    let value = vec![b'v'; 256 * 1024];
    for key in 0..40 {
        let answer = with_quorum(&agent, "PUT", &format!("/v1/tidings/store/k{key}"), &value);
        assert_eq!(answer.status, 200, "{}", answer.text());
    }
    assert!(with_quorum(&agent, "GET", "/v1/tidings/store/k0", b"").body == value);
    let session = with_quorum(&agent, "PUT", "/v1/session/create", b"");
    assert_eq!(session.status, 200, "{}", session.text());
    assert!(!agent.log().contains("open files"), "{}", agent.log());
    drop(idle);
}

/// Opens connections, and leaves them idle. The last one must get an answer to the request.
fn leak(addr: &str, count: usize, request: &[u8]) -> Vec<TcpStream> {
    let streams: Vec<_> = (0..count).map(|_| TcpStream::connect(addr).unwrap()).collect();
    let mut last = &streams[count - 1];
    last.set_read_timeout(Some(PATIENCE)).unwrap();
    last.write_all(request).unwrap();
    last.read_exact(&mut [0]).unwrap_or_else(|error| panic!("no answer from {addr}: {error}"));
    streams
}

/// The address that the log gives after this label.
fn port(agent: &Agent, label: &str) -> String {
    let log = agent.log();
    log.split_whitespace().find_map(|word| word.strip_prefix(label)).expect(label).to_owned()
}
