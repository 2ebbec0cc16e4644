//! Tests what reaches the audit log, also when its file fails.

use std::path::Path;

use serde_json::{Value, json};

use super::writer::{STRANGERS_MAX, WAITING_BYTES_MAX};
use super::*;

fn audit_at(path: &Path) -> Audit {
    Audit { queue: Some(Arc::new(Queue::start(path).unwrap())), has_store_writes: false }
}

fn client(who: Option<&str>) -> Client<'_> {
    Client { from: "[::ffff:192.0.2.1]:7".parse().unwrap(), who, subject: None }
}

/// The whole lines of the file, once they meet a condition.
fn lines(audit: &Audit, path: &Path, until: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    let read = |_| {
        audit.flush();
        let text = std::fs::read_to_string(path).unwrap_or_default();
        Vec::from_iter(text.lines().filter_map(|line| serde_json::from_str(line).ok()))
    };
    (0..30).map(read).find(|lines| until(lines)).expect("the expected lines")
}

#[test]
fn a_url_loses_its_secrets_and_values_and_keeps_what_it_does() {
    for (target, has_failed, shown) in [
        ("/v1/kv/a?token=S&%72ecurse&%74oken=S&S&reason=S", false, "/v1/kv/a?%72ecurse"),
        ("/v1/kv/?key=token=a&cas=7", false, "/v1/kv/?key=token=a&cas=7"),
        ("/v1/kv/a&token=S", true, "/v1/kv/a&token=<hidden>"),
        ("/v1/kv/a?cas=1?token=S", true, "/v1/kv/a?cas=1?token=<hidden>"),
        ("/v1/acl/destroy/S", false, "/v1/acl/destroy/<hidden>"),
        ("/v1/acl/token/S", true, "/v1/acl/token/<hidden>"),
        ("/v1/acl/token/accessor", false, "/v1/acl/token/accessor"),
    ] {
        assert_eq!(without_secrets(target, has_failed), shown);
    }
}

#[test]
fn neither_a_key_nor_half_a_line_spoils_a_line() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "{\"version\":1,\"ti").unwrap();
    let (audit, ann) = (audit_at(file.path()), client(Some("ann")));
    audit.redis(&ann, "set", 0, Some(b"left out"), "OK", Kind::StoreWrite);
    audit.redis(&ann, "get", 0, Some(b"\"\n%\xff"), "NOPERM a value", Kind::Refusal);
    let mut found = lines(&audit, file.path(), |lines| !lines.is_empty());
    found[0]["time"].take().as_str().unwrap().parse::<Timestamp>().unwrap();
    let expected = json!({
        "version": 1, "time": null, "kind": "refusal", "from": "192.0.2.1:7", "who": "ann",
        "port": "redis", "command": "GET", "key": "\"%0A%25%FF", "result": "NOPERM",
    });
    assert_eq!(found, [expected]);
}

#[test]
fn each_refusal_of_a_stranger_is_written_or_counted() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let (audit, sent) = (audit_at(file.path()), 200 * u64::from(STRANGERS_MAX));
    (0..sent).for_each(|_| {
        audit.http(&client(None), "GET", "/", 403, Kind::Refusal, &Effects::default());
    });
    let stands_for = |line: &Value| line["omitted"].as_u64().unwrap_or(1);
    lines(&audit, file.path(), |lines| lines.iter().map(stands_for).sum::<u64>() == sent);
    let health = audit.health().unwrap();
    assert!(health.omitted > 0 && health.lost == 0 && health.fault.is_none(), "{health:?}");
}

#[test]
fn a_deleted_file_is_made_again() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let audit = audit_at(file.path());
    std::fs::remove_file(&file).unwrap();
    audit.http(&client(None), "PUT", "/v1/kv/a", 200, Kind::Write, &Effects::default());
    assert_eq!(lines(&audit, file.path(), |lines| !lines.is_empty())[0]["path"], "/v1/kv/a");
}

#[test]
fn a_hanging_file_delays_nobody_and_refusals_leave_room_for_writes() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("unread pipe");
    assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
    let (queue, line) = (Queue::start(&path).unwrap(), || vec![b'x'; WAITING_BYTES_MAX / 4]);
    (0..8).for_each(|_| queue.push(Rank::Frequent, line));
    let before = queue.health();
    assert!(before.lost >= 4 && before.fault.is_some(), "{before:?}");
    queue.push(Rank::Change, line);
    assert_eq!(queue.health().lost, before.lost);
}
