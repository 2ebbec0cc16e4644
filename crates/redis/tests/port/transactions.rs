//! Conditions, `MULTI` and `WATCH`.

use crate::support::{cluster, lone_store};

const COMMANDS: &str = "SET {k}a 1 XX -> $-1
    SET {k}a 1 NX EX 1000 -> +OK
    SETNX {k}a 2 -> :0
    SET {k}a 3 IFEQ 1 GET KEEPTTL -> 1
    EXPIRE {k}a 100 GT -> :0
    APPEND {k}a 0 -> :2
    SETRANGE {k}a 0 4 -> :2
    INCRBYFLOAT {k}a 0.5 -> 40.5
    RENAME {k}a {k}b -> +OK
    PERSIST {k}b -> :1
    MSETNX {k}a 1 {k}b 2 -> :0
    COPY {k}b {k}a -> :1
    RENAMENX {k}a {k}b -> :0
    GETSET {k}a x -> 40.5
    GETEX {k}a EX 1000 -> x
    DELIFEQ {k}a y -> :0
    GETDEL {k}a -> x
    HSETNX {k}a f 1 -> :1
    HINCRBY {k}a f 2 -> :3
    HINCRBYFLOAT {k}a f 0.5 -> 3.5
    DEL {k}a {k}b -> :2
    SADD {k}a x y -> :2
    SMOVE {k}a {k}b x -> :1
    SUNIONSTORE {k}a {k}a {k}b -> :2
    SDIFF {k}a {k}b -> *[y]
    SPOP {k}b -> x
    SINTERSTORE {k}a {k}a {k}b -> :0
    EXISTS {k}a {k}b -> :0";

#[test]
fn a_command_does_the_same_alone_in_a_transaction_and_in_a_script() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL k", ":0");
    client.check(COMMANDS);
    let steps = COMMANDS.lines().map(|line| line.trim().split_once(" -> ").unwrap());
    let (commands, replies): (Vec<_>, Vec<_>) = steps.clone().unzip();
    client.exec(&commands.join("; "), &format!("*[{}]", replies.join(" ")));
    for (command, reply) in steps {
        let script = "EVAL 'return redis.call(unpack(ARGV))' 2 {k}a {k}b";
        client.expect(&[(&format!("{script} {command}"), reply)]);
    }
}

#[test]
fn a_transaction_runs_unless_a_command_is_refused_or_a_watched_key_changes() {
    let agent = lone_store(&[]);
    let (client, other) = (&mut agent.connect(), &mut agent.connect());
    client.wait_for("DEL k", ":0");
    let commands =
        "MSET {b}a 1 b 2; SET a 5 NX XX; MGET b {b}a; SELECT 1; INCR b; PING; PUBLISH c m";
    client.exec(commands, "*[+OK -ERR syntax error *[2 1] +OK :1 +PONG :0]");
    client.check("GET b -> 1\nSELECT 0 -> +OK");
    for write in ["INCR a", "EVAL \"return redis.call('incr', KEYS[1])\" 1 a"] {
        client.check("WATCH a -> +OK");
        other.check("SET a 1 -> +OK");
        client.exec(write, "*-1");
        client.check("WATCH a -> +OK");
        client.exec(write, "*[:2]");
    }
    client.check("WATCH a b -> -CROSSSLOT");
    client.exec("DEL a", "-EXECABORT");
    client.check("WATCH b -> +OK");
    client.exec("DEL a", "-CROSSSLOT");
    for refused in ["LPUSH a 1", "GET", "FLUSHDB", "RENAME a b", "SUBSCRIBE c"] {
        client
            .check(&format!("MULTI -> +OK\nDEL a -> +QUEUED\n{refused} -> -\nEXEC -> -EXECABORT"));
    }
    client.check("MULTI -> +OK\nDEL a -> +QUEUED\nDISCARD -> +OK\nMULTI -> +OK");
    let large = format!("SET a {}", "x".repeat(512 << 10));
    assert_eq!((0..40).take_while(|_| client.ask(&large) == "+QUEUED").count(), 31);
    client.check("EXEC -> -EXECABORT\nMULTI -> +OK\nSET b 9 -> +QUEUED");
    (0..5).for_each(|_| assert_eq!(client.ask(&large), "+QUEUED"));
    client.check("EXEC -> -ERR a transaction of\nMGET a b -> *[2 2]");
}

#[test]
fn a_refused_transaction_runs_nothing() {
    let [_a, _b, _c, outsider] = cluster();
    let client = &mut outsider.connect();
    client.expect(&[
        ("SET n 1", "+OK"),
        ("QUORUM SLOPPY", "+OK"),
        ("MULTI", "-ERR MULTI is not supported: conditions and transactions need strict"),
        ("SET t 1", "-ERR not run"),
        ("EXEC", "-EXECABORT"),
        ("MULTI", "-ERR"),
        ("INCR t", "-ERR not run"),
        ("DISCARD", "+OK"),
        ("SET t 1 EX 10 NX", "-ERR SET NX is not supported"),
        ("EXPIRE n 10 GT", "-ERR EXPIRE GT is not supported"),
        ("LPUSH t 1", "-ERR LPUSH is not supported"),
        ("QUORUM STRICT", "+OK"),
        ("EXISTS t", ":0"),
        ("TTL n", ":-1"),
    ]);
}

/// The owners have virtual clocks, far from that of this process.
#[test]
fn a_lifetime_that_is_set_and_moved_at_once_counts_from_the_clocks_of_the_owners() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL k", ":0");

    client.exec("SET {k}a 1 EX 100; RENAME {k}a {k}b; COPY {k}b {k}c", "*[+OK +OK :1]");
    client.exec("SET {k}d 1; GETEX {k}d EX 50; RENAME {k}d {k}e", "*[+OK 1 +OK]");
    client.check("TTL {k}b -> :100\nTTL {k}c -> :100\nTTL {k}e -> :50");
}
