//! Which transactions are refused, and how they are counted.

use super::client::Client;
use super::refusals::counted;
use super::{lone_store, private_file};

#[test]
fn the_former_setting_gives_a_warning_and_splits_no_transaction() {
    let folder = tempfile::tempdir().unwrap();
    let file = private_file(folder.path(), "agent.toml", "redis_split_transactions = 'parallel'");
    let agent = lone_store(folder.path(), &["--config", &file]);
    assert!(agent.log().contains("redis_split_transactions has no effect: remove it"));

    let client = &mut Client::of(&agent);
    client.wait_for("DEL k", ":0");
    client.exec("INCR a; INCR b", "-CROSSSLOT");
    client.exec("INCR a; INCR {a}b", "*[:1 :1]");
    client.check(
        "QUORUM SLOPPY -> +OK
        MULTI -> -ERR MULTI is not supported: conditions and transactions need
        INCR a -> -ERR not run
        EXEC -> -EXECABORT
        EVAL s 0 -> -ERR EVAL is not supported
        INCR a -> :2
        GETEX a EX 1000 -> 2
        PERSIST a -> :1",
    );
    assert!(counted(&agent, false).starts_with("EVAL 1, EXEC CROSSSLOT 1, MULTI 1"));
}
