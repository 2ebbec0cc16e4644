//! The settings `voter` and `strong`, and what an agent shows before it has a log.

use std::fs;

use serde_json::{Value, json};

use super::{Shell, has};
use crate::support::{Agent, eventually, one_line_failure, run, tidings};

#[test]
fn both_settings_come_from_flags_variables_and_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = "voter = true\ndata_dir = \"d\"\nstrong = [\"vault/\", \" Locks/ \"]\n";
    fs::write(dir.path().join("a.toml"), file).unwrap();
    let shown = |flags: &str, variables: &[(&str, &str)]| {
        let mut command = tidings();
        command.current_dir(&dir).envs(variables.iter().copied());
        let output = command.args(["config", "show", "--json"]).args(flags.split(' ')).output();
        let rows: Vec<Value> = serde_json::from_slice(&output.unwrap().stdout).unwrap();
        let row = |key| rows.iter().find(|row| row["key"] == key).unwrap();
        json!(["voter", "strong"].map(|key| [&row(key)["value"], &row(key)["origin"]]))
    };
    let from_file = json!([["true", "a.toml:1"], ["Locks/,vault/", "a.toml:3"]]);
    assert_eq!(shown("--config a.toml", &[]), from_file);
    let variables = [("TIDINGS_VOTER", "False"), ("TIDINGS_STRONG", "b/, a/")];
    let from_variables = json!([["false", "TIDINGS_VOTER"], ["a/,b/", "TIDINGS_STRONG"]]);
    assert_eq!(shown("--config a.toml", &variables), from_variables);
    let from_flags = json!([["true", "--voter"], ["/,x/", "--strong"]]);
    assert_eq!(shown("--config a.toml --voter --strong x/ --strong /", &variables), from_flags);
}

#[test]
fn wrong_settings_are_refused_with_what_was_expected() {
    let many = Vec::from_iter((0..65).map(|n| format!("{n}/"))).join(",");
    for (flags, expected) in [
        (&["--voter"][..], "expected --data-dir DIR as well"),
        (&["--strong", "/locks/"], "without a leading slash"),
        (&["--strong", "locks/*"], "comma or *"),
        (&["--strong", "locks/ service/"], "space"),
        (&["--strong", ""], "--strong"),
        (&["--strong", &many], "at most 64 prefixes"),
    ] {
        has(&one_line_failure(&run(&[&["config", "show"], flags].concat()), 2), expected);
    }
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.toml");
    fs::write(&file, "voter = true\nstrong = [\"a,b/\"]\n").unwrap();
    let problems = String::from_utf8(run(&["validate", file.to_str().unwrap()]).stderr).unwrap();
    has(&problems, "a.toml:1: voter");
    has(&problems, "a.toml:2: strong");
}

#[test]
fn an_agent_shows_consensus_only_after_a_restart_that_opts_in() {
    let dir = tempfile::tempdir().unwrap();
    let (file, data) = (dir.path().join("a.toml"), dir.path().join("data"));
    let flags = ["--config", file.to_str().unwrap(), "--data-dir", data.to_str().unwrap()];
    fs::write(&file, "").unwrap();
    let agent = Agent::start("a", &flags);
    agent.wait_until_ready();
    let shell = Shell { agent: &agent, folder: dir.path() };
    shell.ok("kv put locks/old 1");
    fs::write(&file, "voter = true\nstrong = \"locks/\"\n").unwrap();
    for _ in 0..2 {
        let reloaded = agent.put("/v1/tidings/reload", b"").json();
        assert_eq!(reloaded["needs_restart"], json!(["voter", "strong"]));
    }
    assert_eq!(shell.json("status").get("consensus"), None);
    assert!(!agent.get("/metrics").text().contains("tidings_consensus_"));
    shell.refuses("kv put --cas 0 locks/a 1", 1, "tidings consensus");

    drop(agent);
    let agent = Agent::start("a", &flags);
    agent.wait_until_ready();
    let shell = Shell { agent: &agent, folder: dir.path() };
    has(&shell.ok("status"), "consensus     no Raft log yet");
    has(&agent.get("/metrics").text(), "tidings_consensus_requests_total");
    shell.refuses("consensus status", 1, "tidings consensus init");
    // Until the import, gossip has the only copy.
    has(&shell.ok("kv export"), "locks/old");
    shell.refuses("consensus init a", 1, "--import");
    shell.refuses("consensus init a nobody --import", 2, "\"nobody\" is no member");
    assert_eq!(shell.json("consensus init a --import")["keys"], 1);
    assert_eq!(shell.ok("kv get locks/old"), "1");
}

#[test]
fn a_voter_that_cannot_open_its_file_says_so_and_stays_ready() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("consensus.redb")).unwrap();
    let agent = Agent::start("a", &["--voter", "--data-dir", dir.path().to_str().unwrap()]);
    agent.wait_until_ready();
    let alarms = || agent.get("/v1/tidings/status").json()["alarms"].to_string();
    eventually("the alarm shows", || alarms().contains("consensus_storage").then_some(()));
}

#[test]
fn a_change_of_compression_waits_for_a_restart_and_holds_up_no_other_setting() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.toml");
    fs::write(&file, "").unwrap();
    let agent = Agent::start("a", &["--config", file.to_str().unwrap()]);
    agent.wait_until_ready();

    for fanout in [4, 5] {
        fs::write(&file, format!("[gossip]\ncompression = false\nfanout = {fanout}\n")).unwrap();
        let reloaded = agent.put("/v1/tidings/reload", b"").json();
        assert_eq!(reloaded["changed"], json!(["gossip.fanout"]));
        assert_eq!(reloaded["needs_restart"], json!(["gossip.compression"]));
    }
}
