//! Tests the output and the exit status of the commands.

use std::io::{BufRead, BufReader, Write};
use std::process::{Output, Stdio};

use serde_json::{Value, json};

use crate::support::{Agent, one_line_failure, run, tidings};

fn at(agent: &Agent, args: &[&str]) -> Output {
    run(&[args, &["--http-addr", &agent.http]].concat())
}

fn good(output: Output) -> Vec<u8> {
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

#[test]
fn values_pass_through_pipes_byte_by_byte() {
    let agent = Agent::start("a", &[]);
    let value: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    let mut put = tidings()
        .args(["kv", "put", "bin", "-", "--http-addr", &agent.http])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    put.stdin.take().unwrap().write_all(&value).unwrap();
    assert!(put.wait().unwrap().success());
    assert_eq!(good(at(&agent, &["kv", "get", "bin"])), value);

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("v");
    std::fs::write(&path, b"from a file").unwrap();
    good(at(&agent, &["kv", "put", "f", "--file", path.to_str().unwrap(), "--keyspace", "c"]));
    assert_eq!(good(at(&agent, &["kv", "get", "f", "--keyspace", "c"])), b"from a file");
    assert_eq!(good(at(&agent, &["kv", "list"])), b"bin\n");
    good(at(&agent, &["kv", "delete", "bin"]));
    let line = one_line_failure(&at(&agent, &["kv", "get", "bin"]), 1);
    assert!(line.contains("bin: not found"), "{line}");
    assert_eq!(good(at(&agent, &["kv", "list", "--json"])), b"[]\n");
}

#[test]
fn read_commands_can_print_json() {
    let agent = Agent::start("a", &[]);
    let json = |args: &[&str]| -> Value {
        serde_json::from_slice(&good(at(&agent, &[args, &["--json"]].concat()))).unwrap()
    };
    assert_eq!(json(&["members"])[0]["name"], "a");
    assert_eq!(json(&["status"])["name"], "a");
    assert_eq!(json(&["why", "a"])["status"], "alive");
    good(at(&agent, &["tags", "set", "role=web", "v=1"]));
    good(at(&agent, &["tags", "unset", "v"]));
    assert_eq!(json(&["tags", "list"]), json!({"role": "web"}));
    good(at(&agent, &["kv", "put", "k", "v"]));
    assert_eq!(json(&["kv", "get", "k"])[0]["Value"], "dg==");
    let human = String::from_utf8(good(at(&agent, &["members"]))).unwrap();
    assert!(human.starts_with("NAME") && human.contains("role=web"), "{human}");
    let row = Vec::from_iter(human.lines().nth(1).unwrap().split_whitespace());
    assert_eq!(row[4..], ["role=web", env!("CARGO_PKG_VERSION")]);
    let human = String::from_utf8(good(at(&agent, &["status"]))).unwrap();
    assert!(human.contains("members       1 alive"), "{human}");
    let human = String::from_utf8(good(at(&agent, &["why", "a"]))).unwrap();
    assert!(human.starts_with("a is alive"), "{human}");
}

#[test]
fn monitor_follows_events_and_exits_cleanly_when_its_pipe_closes() {
    let agent = Agent::start("a", &[]);
    let mut monitor = tidings()
        .args(["monitor", "--json", "--http-addr", &agent.http])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(monitor.stdout.take().unwrap()).lines();
    let first = lines.next().unwrap().unwrap();
    assert!(first.starts_with(r#"{"type":"snapshot""#), "{first}");
    good(at(&agent, &["event", "send", "deploy", "now"]));
    let event: Value = serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap();
    assert_eq!((&event["name"], &event["payload"]), (&json!("deploy"), &json!("bm93")));
    drop(lines); // and nothing more happens
    let status = crate::support::eventually("monitor ends", || monitor.try_wait().unwrap());
    assert_eq!(status.code(), Some(0));
}

#[test]
fn monitor_names_the_same_kinds_in_its_help_and_its_error() {
    let agent = Agent::start("a", &[]);
    let refused = one_line_failure(&at(&agent, &["monitor", "--types", "nonsense"]), 2);
    let kinds = refused.rsplit(' ').next().expect("a list").to_owned();
    assert!(kinds.split(',').count() > 5, "{refused}");
    let help = String::from_utf8(good(run(&["monitor", "--help"]))).unwrap();
    let help: Vec<&str> = help.split_whitespace().collect();
    assert!(help.join(" ").contains(&kinds.replace(',', ", ")), "{help:?}");
}

#[test]
fn alarms_have_one_name_in_the_log_and_in_status() {
    let holder = Agent::start("same", &[]);
    let _second = Agent::start("same", &["--join", &holder.gossip]);
    let line = crate::support::eventually("the log tells of two nodes with one name", || {
        holder.log().lines().find(|l| l.contains("alarm: name_conflict: ")).map(str::to_owned)
    });
    let alarm = crate::support::eventually("the status lists the alarm", || {
        let status = holder.get("/v1/tidings/status").json();
        status["alarms"].as_array()?.iter().find(|it| it["alarm"] == "name_conflict").cloned()
    });
    assert!(line.ends_with(alarm["text"].as_str().unwrap()), "{line}: {alarm}");
}

#[test]
fn monitor_reports_a_flag_change_once_as_a_flag_event() {
    let agent = Agent::start("a", &[]);
    let mut monitor = tidings()
        .args(["monitor", "--http-addr", &agent.http])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(monitor.stdout.take().unwrap()).lines();
    lines.next().expect("the members").unwrap();
    good(at(&agent, &["flag", "set", "dark", "true"]));
    good(at(&agent, &["kv", "put", "after", "it"]));
    let told: Vec<String> = lines
        .by_ref()
        .map(|line| line.unwrap().split_once(' ').expect("time and text").1.to_owned())
        .take(2)
        .collect();
    assert_eq!(told, ["flag     dark = true", "key      kv/after = it"]);
    drop(lines);
    crate::support::eventually("monitor ends", || monitor.try_wait().unwrap());
}

#[test]
fn events_are_sent_and_listed_and_a_list_sends_none() {
    let agent = Agent::start("a", &[]);
    good(at(&agent, &["event", "send", "deploy", "now"]));
    good(at(&agent, &["event", "send", "list"]));
    let listed = String::from_utf8(good(at(&agent, &["event", "list"]))).unwrap();
    let lines: Vec<Vec<&str>> = listed.lines().map(|l| l.split_whitespace().collect()).collect();
    assert_eq!(lines[0], ["TIME", "FROM", "NAME", "PAYLOAD"]);
    assert_eq!((&lines[1][1..], &lines[2][1..]), (&["a", "deploy", "now"][..], &["a", "list"][..]));
    let json = good(at(&agent, &["event", "list", "--json"]));
    let events: Value = serde_json::from_slice(&json).unwrap();
    assert_eq!(events.as_array().map(Vec::len), Some(2), "{events}");
}

#[test]
fn an_unreachable_agent_gives_a_one_line_error_and_exit_1() {
    let line = one_line_failure(&run(&["members", "--http-addr", "127.0.0.1:1"]), 1);
    assert!(line.contains("http://127.0.0.1:1"), "{line}");
}

#[test]
fn join_leave_and_force_leave_work_from_the_command_line() {
    let first = Agent::start("first", &[]);
    let mut second = Agent::start("second", &[]);
    good(at(&second, &["join", &first.gossip]));
    crate::support::eventually("both know both", || {
        (first.sees("second", "alive") && second.sees("first", "alive")).then_some(())
    });
    let line = one_line_failure(&at(&first, &["force-leave", "second"]), 1);
    assert!(line.contains("second"), "{line}");
    good(at(&second, &["leave"]));
    assert_eq!(second.wait(), Some(0));
    crate::support::eventually("the leave is known", || first.sees("second", "left").then_some(()));

    let mut third = Agent::start("third", &["--join", &first.gossip]);
    crate::support::eventually("it has joined", || first.sees("third", "alive").then_some(()));
    third.kill();
    crate::support::eventually("it has failed", || first.sees("third", "failed").then_some(()));
    assert_eq!(at(&first, &["force-leave", "--failed", "third"]).status.code(), Some(2));
    let removed = good(at(&first, &["force-leave", "--failed"]));
    assert_eq!(removed, b"third is marked as having left\n");
    crate::support::eventually("it is removed", || first.sees("third", "left").then_some(()));
}

#[test]
fn members_says_so_if_its_agent_cannot_join() {
    let holder = Agent::start("a", &[]);
    let loser = Agent::start("a", &["--join", &holder.gossip]);
    let note = String::from_utf8(at(&loser, &["members"]).stderr).unwrap();
    assert!(note.contains("this agent has not joined"), "{note}");
    assert_eq!(at(&holder, &["members"]).stderr, b"");
}

#[test]
fn status_says_that_an_agent_which_has_not_joined_may_not_know_the_token() {
    let seed = crate::support::free_address();
    let agent =
        Agent::start("a", &["--join", &seed, "--acl-default-policy", "deny", "--plaintext"]);
    let mut status = tidings();
    status.args(["status", "--http-addr", &agent.http]);
    let output = status.env("TIDINGS_TOKEN", "a-token-of-the-cluster").output().unwrap();

    let line = one_line_failure(&output, 1);
    assert!(line.contains("not ready") && line.contains("ACL not found"), "{line}");
}

#[test]
fn a_watch_can_begin_with_the_present_keys() {
    let agent = Agent::start("a", &[]);
    good(at(&agent, &["kv", "put", "k", "1"]));
    let args = ["kv", "watch", "--initial", "k", "--http-addr", &agent.http];
    let mut watch = tidings().args(args).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "k = 1");
    good(at(&agent, &["kv", "put", "k", "2"]));
    assert!(lines.any(|line| line == "k = 2"));
    drop(lines);
    assert!(watch.wait().unwrap().success());
}

#[test]
fn only_commands_that_ask_an_agent_show_the_flag_for_its_address() {
    for (command, shown) in [("members", true), ("demo", false), ("sim", false)] {
        let help = String::from_utf8(good(run(&[command, "--help"]))).unwrap();
        assert_eq!(help.contains("--http-addr"), shown, "{help}");
    }
}

#[test]
fn the_full_help_and_the_completions_have_only_shown_names() {
    for line in [["help", "--all"], ["completions", "bash"], ["completions", "zsh"]] {
        let text = String::from_utf8(good(run(&line))).unwrap();

        for shown in ["token-file", "allow-locks", "kubernetes-reporter"] {
            assert!(text.contains(shown), "{line:?} lacks {shown}");
        }
        assert!(!text.contains("lock-tether"), "{line:?} has a hidden command");
    }
}

#[test]
fn setup_takes_a_lifetime_of_whole_days() {
    let dir = tempfile::tempdir().unwrap();
    let init = |folder: &str, flag: &str| {
        let words = ["setup", "init", folder, "a=127.0.0.1", flag];
        tidings().current_dir(&dir).args(words).output().unwrap()
    };

    assert!(init("x", "--ttl=90d").status.success());
    let inventory = std::fs::read_to_string(dir.path().join("x/setup.toml")).unwrap();
    assert!(inventory.contains("days = 90\n"), "{inventory}");
    for flag in ["--ttl=90", "--ttl=36h", "--ttl=0d", "--ttl=3651d"] {
        assert!(one_line_failure(&init("refused", flag), 2).contains("whole days"), "{flag}");
    }
}

#[test]
fn the_samples_of_each_metric_follow_its_header() {
    let dir = tempfile::tempdir().unwrap();
    let keyring = dir.path().join("keyring").display().to_string();
    (0..2).for_each(|_| assert!(run(&["keyring", "add", &keyring]).status.success()));
    let metrics = Agent::start("a", &["--keyring", &keyring]).get("/metrics").text();
    assert_eq!(metrics.matches("tidings_key_missing{").count(), 2);
    for family in metrics.split("# HELP ").skip(1) {
        let name = family.split(' ').next().unwrap();
        assert!(family.lines().skip(2).all(|sample| sample.starts_with(name)), "{family}");
    }
}
