//! Tests who may use the HTTP interface of an agent, and that its tokens stay secret.

use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::support::{Agent, PATIENCE, one_line_failure, run, tidings};

const READ: &str = "r-3f9c0b7a51e2";
const WRITE: &str = "w-84d1c6e0a97b";

/// A private file of tokens, as long as the directory lives.
fn tokens(text: &str) -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tokens");
    fs::write(&path, text).unwrap();
    allow(&path, 0o600);
    (dir, path)
}

fn allow(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn command(agent: &Agent, token: &str, args: &[&str]) -> Output {
    let mut command = tidings();
    command.env("TIDINGS_TOKEN", token).args(["--http-addr", &agent.http]).args(args);
    command.output().unwrap()
}

#[test]
fn a_read_token_reads_and_a_write_token_does_all() {
    let (_dir, file) = tokens(&format!("# dashboard\nread {READ}\nwrite {WRITE}\n"));
    let file = file.to_str().unwrap();
    let agent = Agent::start("a", &["--http", "0.0.0.0:0", "--http-tokens", file]);

    assert_eq!(command(&agent, WRITE, &["kv", "put", "k", "new"]).status.code(), Some(0));
    assert_eq!(command(&agent, READ, &["kv", "get", "k"]).stdout, b"new");
    let large = "x".repeat(120_000);
    let refused = one_line_failure(&command(&agent, READ, &["kv", "put", "k", &large]), 1);
    assert!(refused.contains("expected a write token"), "{refused}");
    let refused = one_line_failure(&command(&agent, "", &["kv", "get", "k"]), 1);
    assert!(refused.contains("expected a read token") && refused.contains("TIDINGS_TOKEN"));
}

#[test]
fn a_reload_reads_the_tokens_again_and_a_bad_file_changes_nothing() {
    let (_dir, file) = tokens(&format!("write {READ}\n"));
    let agent = Agent::start("a", &["--http-tokens", file.to_str().unwrap()]);
    fs::write(&file, format!("write {WRITE}\n")).unwrap();
    let reloaded = command(&agent, READ, &["reload"]);
    assert!(String::from_utf8_lossy(&reloaded.stdout).contains("http_tokens"), "{reloaded:?}");
    one_line_failure(&command(&agent, READ, &["members"]), 1);
    assert_eq!(command(&agent, WRITE, &["members"]).status.code(), Some(0));

    fs::write(&file, format!("write {READ}\n{WRITE}\n")).unwrap();
    let refused = one_line_failure(&command(&agent, WRITE, &["reload"]), 2);
    assert!(refused.contains("line 2") && !refused.contains(WRITE), "{refused}");
    assert_eq!(command(&agent, WRITE, &["members"]).status.code(), Some(0));
}

#[test]
fn invalid_token_settings_are_refused_at_startup() {
    let (_dir, file) = tokens(&format!("write {WRITE}\n"));
    let path = file.to_str().unwrap();
    let refused = |flags: &[&str]| one_line_failure(&run(&[&["agent"], flags].concat()), 2);
    let exposed = refused(&["--http", "0.0.0.0:0"]);
    assert!(exposed.contains("--http \"0.0.0.0:0\": expected --http-tokens FILE"), "{exposed}");
    let token_itself = refused(&["--http-tokens", "s3cret-s3cret"]);
    assert!(token_itself.contains("expected a readable file"), "{token_itself}");
    assert!(!token_itself.contains("s3cret"), "{token_itself}");
    for mode in [0o644, 0o604, 0o666] {
        allow(&file, mode);
        let readable = refused(&["--http-tokens", path]);
        assert!(readable.contains("mode 0600 or 0640"), "{readable}");
    }
    for mode in [0o600, 0o640, 0o400, 0o440] {
        allow(&file, mode);
        Agent::start("a", &["--http-tokens", path]);
    }
    allow(&file, 0o600);
    fs::write(&file, WRITE).unwrap();
    let line = refused(&["--http-tokens", path]);
    assert!(line.contains("expected \"read TOKEN\" or \"write TOKEN\" in line 1"), "{line}");
    assert!(!line.contains(WRITE), "{line}");
    let output = tidings().arg("members").env("TIDINGS_TOKEN", "two words").output().unwrap();
    let line = one_line_failure(&output, 2);
    assert!(line.contains("TIDINGS_TOKEN: expected") && !line.contains("words"), "{line}");
}

#[test]
fn tokens_appear_nowhere() {
    let (_dir, file) = tokens(&format!("read {READ}\nwrite {WRITE}\n"));
    let file = file.to_str().unwrap();
    let agent = Agent::start("a", &["--http-tokens", file, "--log-level", "trace"]);
    let mut seen = String::new();
    for args in [
        &["status"][..],
        &["status", "--json"],
        &["reload"],
        &["kv", "put", "k", "v"],
        &["kv", "get", "k", "--json"],
        &["kv", "get", "missing"],
        &["event", "send", "e"],
        &["config", "show", "--http-tokens", file],
        &["why", "nobody"],
        &["members", "--http-addr", "127.0.0.1:1"],
    ] {
        for token in [READ, WRITE] {
            let output = command(&agent, token, args);
            seen += &String::from_utf8_lossy(&[output.stdout, output.stderr].concat());
        }
    }
    for path in ["/metrics", "/v1/agent/self", "/v1/kv/k", "/nowhere", "/v1/kv/k?index=x&"] {
        for token in [READ, "unknown-1d2c"] {
            let between = if path.contains('?') { "" } else { "?" };
            let answer = agent.get(&format!("{path}{between}token={token}"));
            seen += &format!("{answer:?}{}", answer.text());
        }
    }
    seen += &agent.log();
    for token in [READ, WRITE, "unknown-1d2c"] {
        assert!(!seen.contains(token), "{token} is in the output");
    }
}

/// Anyone can send a long body, so an agent does not wait for it before it refuses a request.
#[test]
fn a_refused_request_with_a_long_body_is_answered_at_once() {
    let (_dir, path) = tokens(&format!("write {WRITE}\n"));
    let agent = Agent::start("a", &["--http-tokens", path.to_str().unwrap()]);
    let mut stream = TcpStream::connect(&agent.http).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = "PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 500000\r\n\r\n";
    stream.write_all(head.as_bytes()).unwrap();
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"HTTP/1.1 403");
}
