//! What the settings allow of transactions, and how they are counted.

use super::client::Client;
use super::refusals::counted;
use super::{command, lone_store, private_file};
use crate::support::eventually;

#[test]
fn what_the_settings_forbid_is_refused_and_counted() {
    let folder = tempfile::tempdir().unwrap();
    let file = private_file(folder.path(), "agent.toml", "redis_split_transactions = false");
    let agent = lone_store(folder.path(), &["--config", &file]);
    let client = &mut Client::of(&agent);
    client.wait_for("DEL k", ":0");
    client.exec("INCR a; INCR b", "-CROSSSLOT");
    client.exec("INCR a; INCR {a}b", "*[:1 :1]");

    assert!(command(&agent, &["ring", "commit", "--ordering=false"]));
    eventually("no ordering", || client.ask("SET a 1 NX").contains("--ordering").then_some(()));
    client.check(
        "MULTI -> -ERR MULTI is not supported: this store has
        INCR a -> -ERR not run
        EXEC -> -EXECABORT
        EVAL s 0 -> -ERR EVAL is not supported
        INCR a -> :2
        GETEX a EX 1000 -> 2
        PERSIST a -> :1",
    );
    assert!(counted(&agent, false).starts_with("EVAL 1, EXEC CROSSSLOT 1, MULTI 1"));
    assert!(command(&agent, &["ring", "commit", "--ordering"]));
    client.wait_for("GETDEL a", "2");
}
