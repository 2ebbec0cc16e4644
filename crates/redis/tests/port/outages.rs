//! The first word of the errors while the store cannot serve a request.

use std::time::Duration;

use tidings::store::Change;

use crate::support::{Agent, cluster, eventually, sleep};

const COMMANDS: [&str; 15] = [
    "GET k",
    "SET k v",
    "MSET a 1 b 2",
    "EXISTS k",
    "SISMEMBER s eve",
    "MGET a b {a}c",
    "DEL a b {a}c",
    "INCR n",
    "SET k v NX",
    "GETEX k EX 1",
    "RENAME {k}a {k}b",
    "EVAL 'return 1' 1 k",
    "SCAN 0",
    "FLUSHDB",
    "WATCH k",
];

#[test]
fn without_a_layout_each_command_gets_an_error_that_clients_raise() {
    let agent = Agent::start("a", &[]);
    for command in COMMANDS.into_iter().chain(["MULTI", "SELECT 1"]) {
        agent.connect().expect(&[(command, "-NOREPLICAS the store has no layout")]);
    }
}

#[test]
fn without_a_quorum_each_command_gets_an_error_that_clients_raise() {
    let [a, _b, _c, _outsider] = cluster();
    a.network().crash("b");
    a.network().crash("c");
    sleep(Duration::from_secs(20));

    let refusal = "-NOREPLICAS no quorum, and nothing was changed";
    for command in COMMANDS {
        a.connect().expect(&[(command, refusal)]);
    }
    a.connect().exec("SET a 1; SET b 1", refusal);
}

#[test]
fn a_set_that_fails_during_a_cut_erases_no_later_write() {
    let [a, _b, c, _outsider] = cluster();
    a.connect().check("SET stock 100 -> +OK");

    a.network().partition(["c"]);
    sleep(Duration::from_secs(60));
    c.connect().check("SET stock 7 -> -NOREPLICAS");
    a.connect().check("DECR stock -> :99");

    a.network().heal();
    sleep(Duration::from_secs(60));
    c.connect().check("QUORUM R 3 -> +OK\nGET stock -> 99");
}

#[test]
fn a_command_that_has_had_a_part_of_its_effect_is_uncertain() {
    let [a, _b, _c, _outsider] = cluster();
    a.commit(Change::new().copies(1));
    eventually("one copy", || a.node.ring().current()?.step().is_none().then_some(()));
    let [here, lost] = ["a", "c"].map(|owner| {
        let mut keys = (0..100).map(|n| format!("k{n}"));
        keys.find(|key| a.node.ring().owners(key).unwrap() == [owner]).unwrap()
    });
    a.network().crash("c");
    sleep(Duration::from_secs(20));

    let client = &mut a.connect();
    let reply = client.ask(&format!("MSET {lost} 1 {here} 1"));
    assert!(reply.starts_with("-UNCERTAIN") && !reply.contains("NOREPLICAS"), "{reply}");

    client.exec(&format!("SET {here} 2; SET {lost} 2"), "-UNCERTAIN only 1 of 2 slots");
    assert_eq!(client.ask(&format!("GET {here}")), "2");
}

/// go-redis repeats a whole pipeline if its first reply begins with one of these words.
#[test]
fn no_error_in_a_pipeline_makes_a_client_repeat_the_commands_that_have_run() {
    let [a, _b, _c, _outsider] = cluster();
    a.commit(Change::new().copies(1));
    eventually("one copy", || a.node.ring().current()?.step().is_none().then_some(()));
    let [here, lost] = ["a", "c"].map(|owner| {
        let mut keys = (0..100).map(|n| format!("k{n}"));
        keys.find(|key| a.node.ring().owners(key).unwrap() == [owner]).unwrap()
    });
    a.network().crash("c");
    sleep(Duration::from_secs(20));

    let client = &mut a.connect();
    client.send(format!("INCR {lost}\r\nINCR {here}\r\n"));
    let refusal = client.reply();
    assert!(refusal.starts_with("-UNAVAILABLE no quorum"), "{refusal}");
    assert_eq!(client.reply(), ":1");

    // The rest of a long pipeline may still be on its way.
    client.send(format!("INCR {lost}\r\nINC"));
    assert!(client.reply().starts_with("-UNAVAILABLE"));
    client.send(format!("R {here}\r\n"));
    assert_eq!(client.reply(), ":2");

    client.send(format!("MULTI\r\nINCR {lost}\r\nEXEC\r\n"));
    let [_, _, alone] = [(); 3].map(|()| client.reply());
    assert!(alone.starts_with("-NOREPLICAS"), "{alone}");
}
