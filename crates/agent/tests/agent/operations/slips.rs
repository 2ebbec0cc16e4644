//! Likely mistakes on the command line: each gets a warning, or an error that says what to do.

use std::fs::{self, File};
use std::io::Write;
use std::process::Stdio;

use super::{Shell, has};
use crate::support::{Agent, eventually, free_address, run, tidings};
use crate::voters::{Voters, with_quorum};

#[test]
fn each_read_of_an_agent_that_has_not_joined_says_so_in_one_line() {
    let (agent, dir) =
        (Agent::start("a", &["--join", &free_address()]), tempfile::tempdir().unwrap());
    let shell = Shell { agent: &agent, folder: dir.path() };
    let refused = [
        "services",
        "services --json",
        "maintenance list",
        "kv list",
        "why b",
        "flag get f",
        "rtt b",
        "trace k",
        "ring status",
        "store get k",
        "consensus status",
        "members --json",
        "flag list",
        "keyspace list",
        "event list",
        "aggregate list",
        "kv conflicts",
        "query ping",
    ];
    // The agent holds each request for some seconds, in case that it joins.
    std::thread::scope(|scope| {
        for line in &refused {
            scope.spawn(|| shell.refuses(line, 1, "this agent has not joined its cluster"));
        }
        let warnings = shell.warnings("service register web");
        assert!(warnings.contains("is not ready") && warnings.lines().count() == 1, "{warnings}");
    });
    assert_eq!(shell.warnings("tags list"), "");
}

#[test]
fn selectors_choose_alike_and_a_choice_of_nobody_is_pointed_out() {
    let agent = Agent::start("a", &["--tag", "zone=eu", "--tag", "role=web"]);
    let dir = tempfile::tempdir().unwrap();
    let shell = Shell { agent: &agent, folder: dir.path() };
    agent.wait_until_ready();
    let listed = |flags| shell.json(&format!("members {flags}")).as_array().unwrap().len() == 1;
    for (flags, is_chosen) in [
        ("--zone eu --match role=web|api", true),
        ("--zone e.", false),
        ("--match role=we", false),
        ("--match role=web --match rack=.*", false),
    ] {
        let asked = shell.run(&format!("query ping {flags}")).status.success();
        assert_eq!((listed(flags), asked), (is_chosen, is_chosen), "{flags}");
    }
    shell.refuses("members --match role=a)|(b", 2, "KEY=EXPRESSION");
    assert!(!listed("--tag role=web|api"));
    has(&shell.warnings("members --tag role=web|api"), "use --match");
    assert_eq!(shell.warnings("members --tag role=web"), "");

    shell.ok("flag set limit 5");
    has(
        &shell.warnings("flag stage limit 7 --percent 50% --zone europe"),
        "50 % of zone europe (0 of 1 members)",
    );
    shell.refuses("flag stage limit 7 --match role=web", 2, "expected --zone");
    shell.ok("flag rollback limit");
    assert_eq!(shell.warnings("flag stage limit 7 --match zone=eu"), "");
    assert_eq!(shell.ok("flag get limit"), "7\n");
    assert!(shell.run("flag delete nope").stderr.ends_with(b"not set\n"));
}

#[test]
fn habits_from_other_tools_are_pointed_out() {
    let (voters, dir) = (Voters::start(1, &["--strong", "locks/"]), tempfile::tempdir().unwrap());
    let shell = Shell { agent: &voters.agents[0], folder: dir.path() };
    has(&shell.warnings("consensus init a"), "with 1 voter, the quorum survives no failure");
    fs::write(dir.path().join("file"), "").unwrap();
    has(&shell.warnings("kv put k @file"), "--file");
    assert_eq!(shell.ok("kv get k"), "@file");
    has(&shell.warnings("event send deploy @file"), "- < FILE");
    assert_eq!(shell.warnings("kv put locks/x @ada"), "");
    has(&shell.warnings("kv put /locks/x v"), "a gossip key, and not the strong key locks/x");
    has(&shell.warnings("kv update /n add 1"), "not the same key as n");

    shell.refuses("trace locks/x", 1, "strong keys have no trace");
    shell.refuses("trace other", 1, "no such key");
    shell.refuses("trace other", 1, "ask another agent");
    shell.refuses("lock locks/x true", 2, "expected -- before the command");
    shell.refuses("lock locks/x --nope -- true", 2, "unexpected argument '--nope'");
    shell.refuses("services register web", 2, "`tidings service`");
    shell.refuses("kv put --cas 0 app/x v", 1, "--cas needs a strong key: use a key under locks/");
    shell.refuses("kv delete --cas 1 locks/x --keyspace k", 1, "only the keyspace \"kv\"");
    shell.refuses("config show --json", 2, "cannot ask a running agent");
    has(&shell.warnings("config show --config file"), "read \"file\"");
    has(&shell.warnings("config show --name b"), "read no file");
}

#[test]
fn deleting_a_held_lock_names_its_holder_and_asks_on_a_terminal() {
    let (voters, dir) = (Voters::found(1, &["--strong", "locks/"]), tempfile::tempdir().unwrap());
    let (agent, folder) = (&voters.agents[0], dir.path());
    let shell = Shell { agent, folder };
    let session = with_quorum(agent, "PUT", "/v1/session/create", br#"{"Name":"report"}"#).json();
    for key in ["a", "b", "c", "d", "e"] {
        let path = format!("/v1/kv/locks/{key}?acquire={}", session["ID"].as_str().unwrap());
        assert_eq!(with_quorum(agent, "PUT", &path, b"").json(), true);
    }
    for (line, typed, left) in [
        ("locks/a", "n", 5),
        ("--recurse lo", "", 5),
        ("locks/a", "y", 4),
        ("locks/b --yes", "n", 3),
    ] {
        let terminal = nix::pty::openpty(None, None).unwrap();
        let mut keyboard = File::from(terminal.master);
        writeln!(keyboard, "{typed}").unwrap();
        let mut command = tidings();
        command.args(["--http-addr", &agent.http, "kv", "delete"]).args(line.split(' '));
        command.stdin(terminal.slave.try_clone().unwrap()).stderr(terminal.slave);
        let mut child = command.stdout(Stdio::null()).spawn().unwrap();
        assert_eq!(eventually(line, || child.try_wait().unwrap()).success(), left < 5, "{line}");
        assert_eq!(shell.ok("kv list locks/").lines().count(), left, "{line}");
    }
    has(&shell.warnings("kv delete locks/c"), "1 lock: \"locks/c\", held by a (report)");
    shell.ok("kv put locks/free 1");
    assert_eq!(shell.warnings("kv delete locks/free"), "");
    has(&shell.warnings("kv delete --recurse lo"), "2 locks: \"locks/d\"");
}

#[test]
fn models_say_what_they_do_not_model() {
    let is_textbook = |more: &[&str]| {
        let output = run(&[&["plan", "--nodes", "5"], more].concat());
        assert!(output.status.success(), "{output:?}");
        output.stdout.starts_with(b"This is textbook gossip")
    };
    assert!(is_textbook(&[]) && !is_textbook(&["--profile", "lan"]));

    let dir = tempfile::tempdir().unwrap();
    let scenario = dir.path().join("scenario.toml");
    let text = "duration = '2s'\n[[nodes]]\nname = 'n'\ncount = 2\nconfig = 'a.toml'\n";
    fs::write(&scenario, text).unwrap();
    let warnings = |is_on: bool| {
        let settings = format!("data_dir = 'data'\nvoter = {is_on}\nstore = {is_on}\n");
        fs::write(dir.path().join("a.toml"), settings).unwrap();
        let output = run(&["sim", "run", scenario.to_str().unwrap()]);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    has(&warnings(true), "ignores voter, store");
    assert_eq!(warnings(false), "");
}
