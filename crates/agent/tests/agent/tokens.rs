//! Tokens that are removed, wrong, or only for metrics.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::support::{Agent, PATIENCE, eventually, one_line_failure, read_answer, run};

const TOKENS: &str = "metrics the-metrics-token\nwrite the-write-token\n";

fn start(file: &Path, text: &str, flags: &[&str]) -> Agent {
    fs::write(file, text).unwrap();
    fs::set_permissions(file, PermissionsExt::from_mode(0o600)).unwrap();
    Agent::start("a", &[&["--http-tokens", file.to_str().unwrap()], flags].concat())
}

fn send(addr: &str, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

fn get(agent: &Agent, path: &str, token: &str) -> TcpStream {
    let headers = format!("Host: localhost\r\nConnection: close\r\nX-Consul-Token: {token}");
    send(&agent.http, &format!("GET {path} HTTP/1.1\r\n{headers}\r\n\r\n"))
}

#[test]
fn a_reload_ends_the_streams_and_blocking_reads_of_a_token_that_is_gone() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("tokens");
    let agent = start(&file, &format!("{TOKENS}read the-read-token\n"), &[]);
    let open = |path, token| {
        let (mut stream, mut status) = (BufReader::new(get(&agent, path, token)), String::new());
        stream.read_line(&mut status).unwrap();
        assert!(status.contains("200"), "{status}");
        stream
    };
    let index = agent.get("/v1/kv/secret?token=the-read-token").index();
    let blocked = get(&agent, &format!("/v1/kv/secret?index={index}&wait=10m"), "the-read-token");
    let ended = ["/v1/tidings/watch", "/v1/agent/monitor"].map(|it| open(it, "the-read-token"));
    let kept = open("/v1/tidings/watch", "the-write-token");

    fs::write(&file, TOKENS).unwrap();
    assert_eq!(agent.put("/v1/tidings/reload?token=the-write-token", b"").status, 200);
    assert_eq!(read_answer(blocked).unwrap().status, 403);
    agent.wait_until_ready();
    assert_eq!(agent.put("/v1/kv/secret?token=the-write-token", b"v").status, 200);
    for mut stream in ended {
        let mut rest = String::new();
        stream.read_to_string(&mut rest).unwrap();
        assert!(!rest.contains("secret"), "{rest}");
    }
    assert!(kept.lines().take(1000).any(|line| line.unwrap().contains("secret")));
}

#[test]
fn a_token_for_metrics_opens_nothing_else_and_wrong_tokens_are_counted_and_logged() {
    let folder = tempfile::tempdir().unwrap();
    let agent = start(&folder.path().join("tokens"), TOKENS, &["--redis", "127.0.0.1:0"]);
    for path in ["/v1/kv/k", "/v1/tidings/status", "/v1/session/list", "/metrics/../v1/kv/k"] {
        let refused = agent.get(&format!("{path}?token=the-metrics-token"));
        assert!(refused.status == 403 && refused.text().contains("only read /metrics"), "{path}");
    }
    for _ in 0..3 {
        assert_eq!(agent.get("/v1/kv/k?token=a-wrong-guess").status, 403);
    }

    let log = agent.log();
    let port = log.split_once("redis=").unwrap().1.split_whitespace().next().unwrap();
    let replies = BufReader::new(send(port, "AUTH a-wrong-guess\r\nAUTH the-metrics-token\r\n"));
    assert!(replies.lines().take(2).all(|line| line.unwrap().starts_with("-WRONGPASS")));

    let page = agent.get("/metrics?token=the-metrics-token").text();
    for (port, count) in [("http", 3), ("redis", 2)] {
        let sample = format!("tidings_tokens_refused_total{{port=\"{port}\"}} {count}\n");
        assert!(page.contains(&sample), "{sample}");
        let line = format!("{port}: refused an unknown token from 127.0.0.1 (1 since");
        eventually(&line, || agent.log().contains(&line).then_some(()));
    }
    assert!(!agent.log().contains("a-wrong-guess"));
}

#[test]
fn under_deny_an_agent_without_a_keyring_takes_no_members() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let flags = ["--acl-default-policy", "deny", "--data-dir", data.to_str().unwrap()];
    let start = || start(&dir.path().join("tokens"), TOKENS, &flags);
    let mut guarded = start();
    guarded.wait_until_ready();
    assert!(guarded.log().contains("needs a keyring") && !guarded.log().contains("plaintext"));
    let status = guarded.get("/v1/tidings/status?token=the-write-token").json();
    assert!(status["warnings"].to_string().contains("needs a keyring"), "{status}");
    assert_eq!(guarded.put("/v1/kv/secret?token=the-write-token", b"1").status, 200);

    let other = Agent::start("b", &["--acl-default-policy", "off"]);
    assert_ne!(other.put(&format!("/v1/agent/join/{}", guarded.gossip), b"").status, 200);
    assert_eq!(other.get("/v1/kv/secret").status, 404);

    let joining = run(&["agent", "--acl-default-policy", "deny", "--join", &other.gossip]);
    assert!(one_line_failure(&joining, 2).contains("--keyring FILE"));

    guarded.kill();
    let guarded = start();
    guarded.wait_until_ready();
    assert_eq!(guarded.get("/v1/kv/secret?token=the-write-token").status, 200);
}
