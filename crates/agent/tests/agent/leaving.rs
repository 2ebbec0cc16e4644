//! Tests `tidings leave` on voters, and a stop that does not leave the cluster.

use std::fs::{self, File};
use std::io::Write;
use std::process::{Output, Stdio};

use crate::support::{Agent, eventually, one_line_failure, run, tidings};
use crate::voters::{Voters, with_quorum};

fn leave(agent: &Agent) -> Output {
    run(&["--http-addr", &agent.http, "leave"])
}

fn leave_on_terminal(agent: &Agent, typed: &str) -> Output {
    let terminal = nix::pty::openpty(None, None).unwrap();
    let mut keyboard = File::from(terminal.master);
    writeln!(keyboard, "{typed}").unwrap();
    let mut command = tidings();
    command.args(["--http-addr", &agent.http, "leave"]).stdin(Stdio::from(terminal.slave));
    command.output().unwrap()
}

#[track_caller]
fn assert_says(output: &Output, code: i32, words: &str) {
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(code) && text.contains(words), "{output:?}");
}

#[test]
fn a_voter_gives_its_place_to_a_spare_and_the_last_one_asks_first() {
    let (mut voters, dir) = (Voters::found(1, &["--strong", "s/"]), tempfile::tempdir().unwrap());
    assert_eq!(with_quorum(&voters.agents[0], "PUT", "/v1/kv/s/k", b"v").status, 200);
    let mut spare = voters.join("d", &["--voter", "--data-dir", dir.path().to_str().unwrap()]);
    eventually("the voter knows the spare", || {
        let status = voters.agents[0].get("/v1/tidings/consensus").json();
        (status["voters"][1]["role"] == "spare").then_some(())
    });
    assert_says(&leave(&voters.agents[0]), 0, "");
    assert_eq!(voters.agents[0].wait(), Some(0));
    assert_eq!(with_quorum(&spare, "GET", "/v1/kv/s/k?raw", b"").text(), "v");
    eventually("it is ready", || (spare.get("/readyz?caught_up").status == 200).then_some(()));

    assert_says(&leave_on_terminal(&spare, "no"), 1, "the Raft log has no quorum without");
    assert_eq!(spare.get("/v1/status/leader").json(), spare.gossip);
    assert_says(&leave_on_terminal(&spare, "yes"), 0, "Type yes");
    assert_eq!(spare.wait(), Some(0));
}

#[test]
fn a_script_is_warned_of_a_lost_quorum_and_voters_then_name_no_leader() {
    let voters = Voters::found(2, &["--strong", "s/"]);
    let client = voters.join("x", &[]);
    let line =
        one_line_failure(&run(&["--http-addr", &client.http, "consensus", "allow-locks"]), 2);
    assert!(line.contains("--yes"), "{line}");
    assert_eq!(with_quorum(&client, "PUT", "/v1/tidings/consensus/allow-locks", b"").status, 200);

    assert_says(&leave(&voters.agents[1]), 0, "warning: the Raft log has no quorum");
    let leader = |agent: &Agent| agent.get("/v1/status/leader").json();
    eventually("the voter names no leader", || (leader(&voters.agents[0]) == "").then_some(()));
    assert_eq!(leader(&client), client.gossip, "discovery needs no quorum");
    assert_eq!(voters.agents[0].get("/readyz?caught_up").status, 200, "an outage blocks no update");
}

#[test]
fn without_leave_on_terminate_sigterm_stops_the_agent_as_a_member() {
    let (stays, dir) = (Agent::start("stays", &[]), tempfile::tempdir().unwrap());
    let path = dir.path().join("t.toml");
    fs::write(&path, "leave_on_terminate = false\n").unwrap();
    let flags = ["--join", &stays.gossip, "--config", path.to_str().unwrap()];
    let mut goes = Agent::start("goes", &flags);
    eventually("it has joined", || stays.sees("goes", "alive").then_some(()));
    goes.signal("TERM");
    assert_eq!(goes.wait(), Some(0), "{}", goes.log());
    eventually("it has failed, and not left", || stays.sees("goes", "failed").then_some(()));
}

#[test]
fn consuls_settings_for_leaving_and_autopilot_are_not_called_needless() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("consul.json");
    let settings = r#"{"leave_on_terminate": false, "autopilot": {"cleanup_dead_servers": true}}"#;
    fs::write(&path, settings).unwrap();
    let output = run(&["validate", path.to_str().unwrap()]);
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(text.contains("leave_on_terminate = false") && text.contains("only a spare"), "{text}");
    assert!(text.contains("refused_wait = \"5s\"") && !text.contains("not needed"), "{text}");
}
