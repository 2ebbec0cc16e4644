//! How the port counts and reports the commands that it lacks, and what each mode admits.

use super::PORT;
use super::client::Client;
use crate::support::{Agent, eventually, one_line_failure, run};

const NO_LAYOUT: &str = "-UNAVAILABLE the store has no layout";

/// Each command with its count.
pub(super) fn counted(agent: &Agent, is_probe: bool) -> String {
    let metrics = agent.get("/metrics").text();
    let sample = |line: &str| {
        let rest = line.strip_prefix("tidings_redis_refused_total{command=\"")?;
        let (command, count) = rest.split_once(&format!("\",probe=\"{is_probe}\"}}"))?;
        Some(format!("{command}{count}"))
    };
    metrics.lines().filter_map(sample).collect::<Vec<_>>().join(", ")
}

#[test]
fn refused_commands_are_counted_and_the_alarm_names_those_that_programs_need() {
    let agent = Agent::start("a", &PORT);
    let mut client = Client::of(&agent);
    let mut refuse = |kind: &str, commands: &str| {
        client.expect(&commands.split(", ").map(|command| (command, kind)).collect::<Vec<_>>());
    };
    refuse("-ERR", "CONFIG GET *, COMMAND DOCS, CLIENT CAPA redirect, SENTINEL MASTERS");
    refuse("-ERR", "GET, SET k v EX soon, SELECT first");
    assert_eq!(counted(&agent, true), "CLIENT 1, COMMAND 1, CONFIG 1, SENTINEL 1");
    assert_eq!(counted(&agent, false), "");

    refuse("-ERR", "CONFIG SET a b, a-password, another");
    refuse(NO_LAYOUT, "EVAL s 0, eval s 0, SET k v EX 1 NX, MULTI");
    refuse("-ERR not run", "GET k");
    assert_eq!(counted(&agent, false), "CONFIG SET 1, EVAL 2, MULTI 1, SET NX 1, UNKNOWN 2");
    eventually("the alarm", || {
        let alarms = agent.get("/v1/tidings/status").json()["alarms"].to_string();
        alarms.contains("CONFIG SET, EVAL, MULTI, SET NX, which").then_some(())
    });
    let log = agent.log();
    assert_eq!(log.matches("refused the command EVAL from 127.0.0.1").count(), 1, "{log}");
    assert!(!log.contains("a-password"), "{log}");
}

#[test]
fn after_a_refused_select_no_command_reaches_database_0() {
    let agent = Agent::start("a", &PORT);
    let (mut client, not_run) = (Client::of(&agent), "-ERR not run, because SELECT");
    client.expect(&[("SELECT 1", NO_LAYOUT), ("PING", "+PONG")]);
    let commands = ["GET k", "SET k v", "DEL k l", "GETEX k", "SCAN 0", "DBSIZE"];
    client.expect(&commands.map(|it| (it, not_run)));
    assert_eq!(counted(&agent, false), "SELECT 7");
    Client::of(&agent).expect(&[("GET k", "-NOREPLICAS the store has no layout")]);
    client.expect(&[("SELECT 0", "+OK"), ("GET k", NO_LAYOUT)]);
    client.expect(&[("MULTI", NO_LAYOUT), ("SELECT 1", "-ERR"), ("EXEC", "-EXECABORT")]);
    client.expect(&[("GET k", not_run)]);
}

#[test]
fn the_port_says_which_mode_it_has() {
    for (flags, shown, enabled, slot) in [
        (&[][..], "standalone", 1, ":12182"),
        (&["--redis-mode", "cluster"], "cluster", 1, ":12182"),
        (&["--redis-mode", "standalone"], "standalone", 0, "-ERR This instance has cluster"),
    ] {
        let agent = Agent::start("a", &[&PORT[..], flags].concat());
        let mut client = Client::of(&agent);
        client.expect(&[("CLUSTER KEYSLOT foo", slot), ("READONLY", "+OK"), ("GET k", NO_LAYOUT)]);
        let info = client.ask("INFO");
        assert!(info.contains(&format!("redis_mode:{shown}\r\n")), "{info}");
        assert!(info.contains(&format!("cluster_enabled:{enabled}\r\n")), "{info}");
        assert!(client.ask("HELLO").contains(&format!("mode {shown}")));
        assert_eq!(counted(&agent, false), "");
    }
    let refusal = one_line_failure(&run(&["agent", "--redis-mode", "plain"]), 2);
    assert!(refusal.contains("standalone, cluster or both"), "{refusal}");
}
