//! Databases and flushes: their setting, their backups, and who may use them.

use super::client::Client;
use super::{PORT, audit, command, lone_store, private_file};
use crate::support::{Agent, eventually, one_line_failure, run};

#[test]
fn databases_stay_off_until_a_commit_and_survive_a_backup() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let start = |data: &str| {
        let flags = ["--store", "--voter", "--data-dir", &path(data)];
        let agent = Agent::start("a", &[&flags[..], &PORT].concat());
        eventually("an offer", || command(&agent, &["ring", "plan"]).then_some(()));
        agent
    };
    let old = start("old");
    eventually("a log", || command(&old, &["consensus", "init", "a"]).then_some(()));
    let as_released = ["ring", "commit", "--databases=false"];
    eventually("a ring", || command(&old, &as_released).then_some(()));
    assert!(command(&old, &["ring", "commit"]));
    let mut client = Client::of(&old);
    client.expect(&[("SET k zero", "+OK"), ("FLUSHALL", "-ERR FLUSHALL is not supported")]);
    client.expect(&[("FLUSHDB", "-ERR"), ("KEYS *", "*[k]"), ("SELECT 1", "-ERR DB index")]);
    assert_eq!(old.put("/v1/tidings/store/k?db=1", b"").status, 409);
    assert!(command(&old, &["backup", &path("off")]));

    assert!(command(&old, &["ring", "commit", "--databases"]));
    assert!(!command(&old, &["ring", "commit", "--databases=false"]));
    client.expect(&[("SELECT 15", "+OK"), ("GET k", "$-1"), ("SADD s a", ":1")]);
    assert!(command(&old, &["store", "put", "k", "one", "--db", "1"]));
    assert_eq!(old.get("/v1/tidings/store/k?db=16").status, 400);
    let list = |db| run(&["store", "list", "--db", db, "--http-addr", &old.http]).stdout;
    assert_eq!([list("0"), list("15")], [b"k\n", b"s\n"]);
    assert!(command(&old, &["store", "backup", &path("on")]));

    // A restore makes a new ring, which has the setting of the saved one.
    let new = start("new");
    assert!(command(&new, &["restore", &path("off"), "--yes"]));
    assert_eq!(new.get("/v1/tidings/ring").json()["databases"], false);
    let restore = || run(&["store", "restore", &path("on"), "--http-addr", &new.http]);
    assert!(one_line_failure(&restore(), 1).contains("ring commit --databases"));
    assert!(command(&new, &["ring", "commit", "--databases"]) && restore().status.success());
    let mut client = Client::of(&new);
    client.expect(&[("GET k", "zero"), ("SELECT 1", "+OK"), ("GET k", "one"), ("FLUSHDB", "+OK")]);
    client.expect(&[("DBSIZE", ":0"), ("SELECT 15", "+OK"), ("SMEMBERS s", "*[a]")]);
    let counts = "db0:keys=1,expires=nan,avg_ttl=nan\r\ndb15:keys=1,";
    assert!(client.ask("INFO keyspace").contains(counts));
    client.expect(&[("SELECT 16", "-ERR DB index"), ("FLUSHDB", "-ERR not run")]);
}

#[test]
fn a_user_flushes_only_what_it_could_delete_and_the_audit_log_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let users = "user some on >secret ~a* +@all\nuser cache on >secret ~* +@all db=1";
    let (users, log) = (private_file(folder.path(), "users", users), folder.path().join("log"));
    let flags = ["--redis-users", &users, "--audit-log", log.to_str().unwrap()];
    let agent = lone_store(folder.path(), &flags);
    Client::of(&agent).expect(&[
        ("AUTH cache secret", "+OK"),
        ("FLUSHDB", "-NOPERM"),
        ("SELECT 1", "+OK"),
        ("MSET a 1 b 2", "+OK"),
        ("FLUSHALL", "-NOPERM"),
        ("AUTH some secret", "+OK"),
        ("FLUSHDB", "-NOPERM only a user with"),
        ("KEYS *", "*[a]"),
        ("AUTH cache secret", "+OK"),
        ("FLUSHDB", "+OK"),
        ("EXISTS a b", ":0"),
    ]);
    let lines = audit::lines(&log, r#""db":1,"key":null,"result":"OK""#);
    assert_eq!(lines[lines.len() - 2..], ["refusal some FLUSHDB NOPERM", "write cache FLUSHDB OK"]);
}
