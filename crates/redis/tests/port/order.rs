//! The order of pipelines, of commands on several keys, and of transactions over several slots.

use std::time::Duration;

use crate::support::{Agent, Client, cluster, lone_store};

const ROUNDS: usize = 30;

/// Its delays vary, so that concurrent requests overtake each other.
fn uneven_cluster() -> [Agent; 4] {
    let agents = cluster();
    agents[0].network().set_delay(Duration::from_millis(1)..=Duration::from_millis(10));
    agents
}

/// Asks without a pause, to see the first moment at which the reply is there.
fn watch_for(client: &mut Client, command: &str, expected: &str) {
    assert!((0..1000).any(|_| client.ask(command) == expected), "{command}: never {expected}");
}

fn ordered_requests(agent: &Agent) -> u64 {
    agent.node.store().stats().unwrap().ordered
}

#[test]
fn the_writes_of_a_pipeline_to_one_slot_appear_in_their_order() {
    let [a, _b, _c, outsider] = uneven_cluster();
    let mut writer = outsider.connect();
    let mut reader = a.connect();

    for round in 0..ROUNDS {
        let write = ["HSET", "HINCRBY"][round % 2];
        writer.send(format!("{write} {{p}}data {round} 1\r\nSET {{p}}ready {round}\r\n"));
        watch_for(&mut reader, "GET {p}ready", &round.to_string());

        assert_eq!(reader.ask(&format!("HGET {{p}}data {round}")), "1");
        assert_eq!([writer.reply(), writer.reply()], [":1", "+OK"]);
    }
}

#[test]
fn a_read_in_a_pipeline_does_not_overtake_a_write_to_its_slot() {
    let [a, b, _c, _outsider] = uneven_cluster();
    let mut clients = [a.connect(), b.connect()];

    for round in 0..ROUNDS {
        clients[0].send(format!("INCR {{{round}}}a\r\nGET {{{round}}}b\r\n"));
        clients[1].send(format!("INCR {{{round}}}b\r\nGET {{{round}}}a\r\n"));

        let replies = clients.each_mut().map(|client| [client.reply(), client.reply()]);
        assert!(replies.iter().any(|[_, read]| read == "1"), "{replies:?}");
    }
}

#[test]
fn pipelined_writes_to_a_slot_share_a_request_but_fail_alone() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL k", ":0");

    let before = ordered_requests(&agent);
    let lines = (1..=64).map(|n| format!("SET {{s}}{n} v -> +OK\nINCR {{t}}n -> :{n}\n"));
    client.check(&String::from_iter(lines));
    let requests = ordered_requests(&agent) - before;
    assert!((2..=6).contains(&requests), "{requests}");

    client.expect(&[
        ("INCR {t}n", ":65"),
        ("SADD {t}n x", "-WRONGTYPE"),
        (&format!("SET {{t}}{} v", "k".repeat(5000)), "-ERR"),
        ("INCR {t}n", ":66"),
        ("GET {t}n", "66"),
        ("SMEMBERS {t}n", "-WRONGTYPE"),
    ]);
}

#[test]
fn plain_commands_stay_unordered_at_a_weak_level() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL k", ":0");
    let before = ordered_requests(&agent);
    let commands = "MSET {t}a 1 {t}b 2 -> +OK
        SET {t}a 3 -> +OK
        SET {t}c 4 -> +OK
        MGET {t}a {t}b {t}c -> *[3 2 4]";

    client.check(&format!("QUORUM SLOPPY -> +OK\n{commands}"));
    assert_eq!(ordered_requests(&agent), before);
}

#[test]
fn commands_on_several_keys_are_atomic_in_a_slot() {
    let agents = uneven_cluster();
    let [mut a, mut b, mut c, mut reader] = agents.each_ref().map(Agent::connect);

    for _ in 0..ROUNDS {
        a.send("MSET {t}a 1 other 1 {t}b 1 {t}c 1\r\n");
        b.send("MSET {t}c 2 {t}b 2 {t}a 2\r\n");
        c.send("DEL {t}a {t}b {t}c\r\n");

        for _ in 0..3 {
            let values = reader.ask("MGET {t}a {t}b {t}c");
            assert!(["*[1 1 1]", "*[2 2 2]", "*[$-1 $-1 $-1]"].contains(&&*values), "{values}");
        }
        for count in [reader.ask("EXISTS {t}a {t}b {t}c"), c.reply()] {
            assert!(count == ":0" || count == ":3", "{count}");
        }
        assert_eq!([a.reply(), b.reply()], ["+OK", "+OK"]);
    }
}

#[test]
fn a_combination_of_sets_shows_one_moment_of_a_slot() {
    let [a, _b, _c, outsider] = uneven_cluster();
    let mut mover = a.connect();
    let mut reader = outsider.connect();
    mover.check("SADD {t}0 x -> :1");

    for round in 0..ROUNDS {
        mover.send(format!("SMOVE {{t}}{} {{t}}{} x\r\n", round % 2, 1 - round % 2));
        (0..3).for_each(|_| assert_eq!(reader.ask("SUNION {t}0 {t}1"), "*[x]"));
        assert_eq!(mover.reply(), ":1");
    }

    reader.check("SADD a x y -> :2\nSADD b x z -> :2\nSDIFF a b -> *[y]\nSDIFF b a -> *[z]");
}

#[test]
fn pipelines_and_combinations_handle_sets_beyond_the_size_of_a_transaction() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL k", ":0");
    let filler = "x".repeat(10_000);

    let additions = (0..350).map(|n| format!("SADD {{t}}large {n}{filler} -> :1\n"));
    client.check(&String::from_iter(additions));
    client.check(&format!("SADD {{t}}small y 7{filler} -> :2"));
    client.check("SINTERCARD 2 {t}large {t}large -> :350\nSDIFF {t}small {t}large -> *[y]");

    client.send("SCARD {t}small\r\nSCARD {t}large\r\nSMEMBERS {t}large\r\n");
    assert_eq!([client.reply(), client.reply()], [":2", ":350"]);
    assert_eq!(client.reply().split(' ').count(), 350);
}

#[test]
fn commands_beyond_the_size_of_a_transaction_succeed_in_parts() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL k", ":0");
    let keys = Vec::from_iter((0..7).map(|n| format!("{{t}}{n}")));
    let values = Vec::from_iter((0..7).map(|n| n.to_string().repeat(500_000)));
    let pairs =
        String::from_iter(keys.iter().zip(&values).map(|(key, value)| format!(" {key} {value}")));
    let keys = keys.join(" ");

    assert_eq!(client.ask(&format!("MSET{pairs}")), "+OK");
    assert!(client.ask(&format!("MGET {keys}")) == format!("*[{}]", values.join(" ")));
    assert_eq!(client.ask(&format!("EXISTS {keys}")), ":7");
    assert_eq!(client.ask(&format!("DEL {keys}")), ":7");
}

#[test]
fn a_transaction_takes_one_request_for_each_slot() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL k", ":0");

    for (commands, replies, requests) in [
        ("SET a 1; SET b 1; SET a 2; SET b 2", "*[+OK +OK +OK +OK]", 2),
        ("INCR a; EVAL 'return 7' 0; INCR a", "*[:3 :7 :4]", 1),
    ] {
        let before = ordered_requests(&agent);
        client.exec(commands, replies);
        assert_eq!(ordered_requests(&agent) - before, requests, "{commands}");
    }
}
