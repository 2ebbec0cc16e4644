//! Seeds from the program of `join_command`.

use super::{Host, has, wait_for_log};
use crate::support::{Agent, eventually, free_address, tidings};

fn join_command(script: &str) -> String {
    format!("join_command = [\"sh\", \"-c\", {script:?}]\n")
}

fn launch(host: &Host, name: &str) -> Agent {
    let mut command = tidings();
    command.current_dir(&host.0);
    Agent::start_by(command, name, &["--config", "agent.toml"])
}

#[test]
fn an_agent_begins_no_cluster_while_the_program_fails_and_joins_once_it_works() {
    let seed = free_address();
    let first = Host::new(&join_command(&format!("echo {seed}")));
    let a = first.start("a", &["--bind", &seed]);
    let host = Host::new(&join_command("echo >> runs; cat seeds"));
    let b = launch(&host, "b");
    let status = || Some(b.get("/v1/tidings/status").text());
    has(
        &eventually("the alarm", || status().filter(|it| it.contains("join_command_failed"))),
        "cat: seeds",
    );
    assert_eq!(b.put("/v1/agent/reload", b"").status, 200);
    host.wait_for("runs", &(host.read("runs") + "\n"));
    assert_eq!(b.get("/readyz").status, 503);
    let verdict = || b.get("/v1/tidings/verdict").text();
    assert!(!verdict().contains("does not resolve"), "{}", verdict());
    host.write("seeds", &format!("None\t{seed}\r\n"));
    b.wait_until_ready();
    eventually("a sees b", || a.sees("b", "alive").then_some(()));
    eventually("the alarm ends", || (!verdict().contains("join_command_failed")).then_some(()));
}

#[test]
fn every_failure_of_the_program_is_named() {
    for (script, timeout, reason) in [
        ("sleep 600", "50ms", "killed after join_command_timeout, 50ms"),
        ("yes 127.0.0.1:1", "1m", "more than 262144 bytes"),
        ("echo 127.0.0.1:1; echo denied >&2; exit 3", "1m", "exit status: 3: denied"),
        ("echo; echo key=SECRET", "1m", "line 2 of its output: expected only HOST"),
        ("true", "1m", "it printed no address"),
    ] {
        let host =
            Host::new(&format!("{}join_command_timeout = {timeout:?}", join_command(script)));
        let agent = launch(&host, "a");
        wait_for_log(&agent, reason);
        assert_eq!(agent.get("/readyz").status, 503, "{script}");
        assert!(!agent.log().contains("SECRET"));
    }
}

#[test]
fn a_reload_adds_the_program_and_a_stop_kills_it() {
    let host = Host::new("");
    let mut agent = host.start("a", &[]);
    host.write("agent.toml", &join_command("sleep 600 & echo $! > pid; wait"));
    agent.signal("HUP");
    wait_for_log(&agent, "changed join_command");
    host.wait_for("pid", "\n");
    agent.signal("TERM");
    assert_eq!(agent.wait(), Some(0));
    host.wait_until_ended("pid");
}
