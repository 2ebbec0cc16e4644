//! The audit log of a real agent: its lines, its rotation, and a full disk.

use std::path::Path;

use serde_json::Value;

use super::client::Client;
use super::{lone_store, private_file};
use crate::support::{Agent, eventually};

/// The main fields of each line, once the file contains `last`.
pub(super) fn lines(path: &Path, last: &str) -> Vec<String> {
    let read = || std::fs::read_to_string(path).ok();
    let text = eventually(last, || read().filter(|it| it.contains(last) && it.ends_with('\n')));
    assert!(!text.contains("secret"), "{text}");
    let fields = ["kind", "who", "subject", "command", "key", "method", "path", "result"];
    let shown = |line: &str| {
        let line: Value = serde_json::from_str(line).unwrap();
        Vec::from_iter(fields.iter().filter_map(|name| line[name].as_str())).join(" ")
    };
    text.lines().map(shown).collect()
}

#[test]
fn the_audit_log_has_writes_and_refusals_without_secrets_and_can_be_rotated() {
    let folder = tempfile::tempdir().unwrap();
    let users = private_file(folder.path(), "users", "user ann on >secret ~a* +@all");
    let log = folder.path().join("audit.log");
    let flags =
        ["--redis-users", &users, "--audit-log", log.to_str().unwrap(), "--audit-store-writes"];
    let mut agent = lone_store(folder.path(), &flags);
    let mut client = Client::of(&agent);
    client.expect(&[("AUTH ann secret", "+OK")]);
    client.wait_for("EXISTS a", ":0");
    let mut client = Client::of(&agent);
    let commands = "SET a secret,AUTH secret ann,AUTH ann secret2,AUTH ann secret,\
        MSET a1 secret a2 secret,GET a1,SADD a1 secret,DEL a1 b,ACL LOAD";
    commands.split(',').for_each(|command| drop(client.ask(command)));
    let expected = [
        "refusal SET a NOAUTH",
        "refusal AUTH WRONGPASS",
        "refusal AUTH ann WRONGPASS",
        "store_write ann MSET a1 OK",
        "store_write ann MSET a2 OK",
        "store_write ann SADD a1 WRONGTYPE",
        "refusal ann DEL b NOPERM",
        "write ann ACL LOAD OK",
    ];
    let found = lines(&log, "ACL LOAD");
    assert!(found.ends_with(&expected.map(String::from)), "{found:#?}");

    // The second line ends the connection before the write has its reply.
    client.send("SET abandoned secret\r\nGET / HTTP/1.1\r\n");
    lines(&log, "abandoned");

    std::fs::rename(&log, folder.path().join("audit.log.1")).unwrap();
    agent.signal("HUP");
    assert_eq!(lines(&log, "reload"), ["reload OK"]);
    assert_eq!(agent.put("/v1/kv/last?token=secret", b"secret").status, 200);
    agent.signal("TERM");
    agent.wait();
    assert!(lines(&log, "/v1/kv/last")[1].ends_with("PUT /v1/kv/last"));
}

#[test]
#[cfg(target_os = "linux")]
fn a_full_disk_loses_audit_lines_but_no_request_and_the_gap_is_recorded() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("audit.log");
    std::os::unix::fs::symlink("/dev/full", &log).unwrap();
    let agent = Agent::start("a", &["--audit-log", log.to_str().unwrap()]);
    agent.wait_until_ready();
    (0..3).for_each(|_| assert_eq!(agent.put("/v1/kv/k", b"v").status, 200));
    eventually("three lost lines", || {
        agent.get("/metrics").text().contains("tidings_audit_lines_lost_total 3\n").then_some(())
    });
    let verdict = agent.get("/v1/tidings/verdict").text();
    assert!(verdict.contains("audit_failed") && verdict.contains("No space left"), "{verdict}");
    std::fs::remove_file(&log).unwrap();
    agent.signal("HUP");
    assert!(lines(&log, "\"lost\":3").contains(&"gap".to_owned()));
}

/// systemd gives a service such an output.
#[test]
fn the_audit_log_can_be_a_standard_output_that_is_a_socket() {
    use std::io::{BufRead, BufReader};

    let journal = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = journal.local_addr().unwrap().port();
    let script = format!(r#"exec "$0" "$@" > /dev/tcp/127.0.0.1/{port}"#);
    let mut redirected = std::process::Command::new("bash");
    redirected.args(["-c", &script, env!("CARGO_BIN_EXE_tidings")]);

    let agent = Agent::start_by(redirected, "a", &["--audit-log", "/dev/stdout"]);
    agent.wait_until_ready();
    assert_eq!(agent.put("/v1/kv/audited", b"value").status, 200);

    let (stream, _) = journal.accept().unwrap();
    stream.set_read_timeout(Some(crate::support::PATIENCE)).unwrap();
    assert!(BufReader::new(stream).lines().any(|line| line.unwrap().contains("audited")));
}
