//! Keys whose TTLs are not round, and records that a start has to skip.

use std::path::Path;
use std::process::Output;

use redb::{Database, ReadableTable, TableDefinition};
use tempfile::TempDir;
use tidings_proto::base::rng::Rng;

use crate::support::{Agent, eventually, free_address, tidings};

const KEYS: usize = 1000;

#[test]
fn keys_with_ttls_in_nanoseconds_survive_a_restart_a_join_and_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = Rng::from_u64(1);
    let mut first = start(&dir, "a", &[]);
    for number in 0..KEYS {
        let nanos = 3_600_000_000_000 + (rng.u64() >> (10 + rng.below(54)));
        let written = first.put(&format!("/v1/kv/lease/{number}?ttl={nanos}ns"), b"held");
        assert_eq!(written.status, 200, "{}", written.text());
    }
    first.kill();

    let restarted = start(&dir, "a", &[]);
    let newcomer = start(&dir, "b", &["--join", &restarted.gossip]);
    let restored = start(&dir, "c", &[]);
    let saved = run(&dir, &restarted, "backup monday");
    run(&dir, &restored, "restore monday");

    assert!(text(&saved.stdout).contains("is complete"), "{saved:?}");
    for agent in [&restarted, &newcomer, &restored] {
        assert_eq!(agent.get("/v1/kv/lease/?keys").json().as_array().unwrap().len(), KEYS);
        assert!(!agent.log().contains("alarm: unreadable"), "{}", agent.log());
    }
}

#[test]
fn a_backup_fails_until_a_peer_has_supplied_a_skipped_record() {
    let dir = tempfile::tempdir().unwrap();
    // At a new address, a member would first have to wait for its name.
    let addresses = [free_address(), free_address(), free_address()];
    let start_a = || start(&dir, "a", &["--bind", &addresses[0]]);
    let start_b = || start(&dir, "b", &["--bind", &addresses[1], "--join", &addresses[0]]);
    // Without it, the first would be isolated while the second is down.
    let start_d = || start(&dir, "d", &["--bind", &addresses[2], "--join", &addresses[0]]);
    let (mut a, mut b, mut d) = (start_a(), start_b(), start_d());
    for key in ["lease", "other"] {
        let path = format!("/v1/tidings/kv/kv/{key}?ttl=1h&receipt=3&durable&timeout=30s");
        let written = a.put(&path, b"held");
        assert_eq!(written.status, 200, "{}", written.text());
    }
    a.kill();
    b.kill();
    d.kill();
    damage(&dir.path().join("a"), "lease");
    damage(&dir.path().join("d"), "lease");

    let (a, _d) = (start_a(), start_d());
    eventually("a is connected", || (a.get("/readyz?connected").status == 200).then_some(()));
    for (words, code) in [("backup early", 1), ("kv backup file", 1), ("kv export", 0)] {
        let output = attempt(&dir, &a, words);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(text(&output.stderr).contains("keys may be missing"), "{output:?}");
    }
    let agreement = a.get("/v1/tidings/agreement?timeout=100ms");
    assert!(agreement.status == 504 && agreement.text().contains("members that are down"));

    let restored = start(&dir, "c", &[]);
    for words in ["restore early", "kv restore file"] {
        assert!(text(&run(&dir, &restored, words).stderr).contains("is incomplete"), "{words}");
    }
    assert_eq!(restored.get("/v1/kv/other?raw").text(), "held");

    let _b = start_b();
    eventually("the key is back", || (a.get("/v1/kv/lease?raw").text() == "held").then_some(()));
    run(&dir, &a, "status --wait --timeout 30s");
    let saved = run(&dir, &a, "backup late");
    assert!(text(&saved.stdout).contains("is complete"), "{saved:?}");
    assert!(!text(&saved.stderr).contains("keys may be missing"), "{saved:?}");
}

#[test]
fn a_lone_agent_only_raises_its_alarm_for_a_skipped_record() {
    let dir = tempfile::tempdir().unwrap();
    let mut a = start(&dir, "a", &[]);
    assert_eq!(a.put("/v1/kv/lease?ttl=1h", b"held").status, 200);
    a.kill();
    damage(&dir.path().join("a"), "lease");

    let a = start(&dir, "a", &[]);
    eventually("the alarm", || a.log().contains("alarm: unreadable").then_some(()));
    run(&dir, &a, "status --wait");
    let saved = run(&dir, &a, "backup monday");
    assert!(!text(&saved.stderr).contains("keys may be missing"), "{saved:?}");
}

/// Changes a record in such a way that the database itself stays valid.
fn damage(data_dir: &Path, key: &str) {
    let database = Database::open(data_dir.join("tidings.redb")).unwrap();
    let transaction = database.begin_write().unwrap();
    let mut pairs = transaction.open_table(TableDefinition::<&[u8], &[u8]>::new("pairs")).unwrap();

    let place = format!("E\x02kv{key}").into_bytes();
    let mut record = pairs.get(&place[..]).unwrap().expect("the key is stored").value().to_vec();
    *record.last_mut().unwrap() ^= 1;
    pairs.insert(&place[..], &record[..]).unwrap();

    drop(pairs);
    transaction.commit().unwrap();
}

fn start(dir: &TempDir, name: &str, flags: &[&str]) -> Agent {
    let data_dir = dir.path().join(name);
    let agent = Agent::start(name, &[&["--data-dir", data_dir.to_str().unwrap()], flags].concat());
    agent.wait_until_ready();
    agent
}

fn attempt(dir: &TempDir, agent: &Agent, words: &str) -> Output {
    let mut command = tidings();
    command.current_dir(dir).args(["--http-addr", &agent.http]).args(words.split(' '));
    command.output().unwrap()
}

/// The command has to succeed.
fn run(dir: &TempDir, agent: &Agent, words: &str) -> Output {
    let output = attempt(dir, agent, words);
    assert!(output.status.success(), "{words}: {output:?}");
    output
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}
