//! Handlers: their settings, what their programs get, and their limits.

mod joining;
mod watches;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::bounds::children;
use crate::support::{Agent, eventually, one_line_failure, skip, tidings};

/// The working directory of an agent, with its settings and the files that its handlers write.
struct Host(TempDir);

impl Host {
    fn new(settings: &str) -> Host {
        let host = Host(tempfile::tempdir().unwrap());
        host.write("agent.toml", settings);
        host
    }

    fn start(&self, name: &str, flags: &[&str]) -> Agent {
        self.start_by(tidings(), name, flags)
    }

    fn start_by(&self, mut command: Command, name: &str, flags: &[&str]) -> Agent {
        command.current_dir(&self.0);
        let agent = Agent::start_by(command, name, &[&["--config", "agent.toml"], flags].concat());
        agent.wait_until_ready();
        agent
    }

    fn run(&self, args: &[&str]) -> Output {
        tidings().current_dir(&self.0).args(args).output().unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.0.path().join(file), text).unwrap();
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap_or_default()
    }

    /// The whole file, once it has this ending.
    fn wait_for(&self, file: &str, end: &str) -> String {
        let what = format!("{file} ends with {end:?}");
        eventually(&what, || Some(self.read(file)).filter(|text| text.ends_with(end)))
    }

    /// Waits until the process whose id is in this file has ended.
    fn wait_until_ended(&self, file: &str) {
        let stat = format!("/proc/{}/stat", self.wait_for(file, "\n").trim());
        let is_running = || fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z "));
        eventually("the process ends", || (!is_running()).then_some(()));
    }
}

fn handler(on: &str, script: &str, limits: &str) -> String {
    format!("[[handlers]]\non = {on:?}\nrun = [\"sh\", \"-c\", {script:?}]\n{limits}\n")
}

fn fire(agent: &Agent, name: &str, payload: &str) {
    assert_eq!(agent.put(&format!("/v1/event/fire/{name}"), payload.as_bytes()).status, 200);
}

/// Whether all answered, and all that the command printed.
fn ask(agent: &Agent, args: &[&str]) -> (bool, String) {
    let mut command = tidings();
    command.args(["--http-addr", &agent.http, "query", "--timeout", "30s"]).args(args);
    let Output { status, stdout, stderr } = command.output().unwrap();
    (status.success(), String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned())
}

/// Waits for these numbers of runs, failures and drops.
fn wait_for_counts(agent: &Agent, counts: [u32; 3]) {
    let lines = ["runs", "failures", "dropped"].into_iter().zip(counts);
    for line in lines.map(|(name, count)| format!("\ntidings_handler_{name}_total {count}\n")) {
        eventually(&line, || agent.get("/metrics").text().contains(&line).then_some(()));
    }
}

fn wait_for_log(agent: &Agent, text: &str) {
    eventually(text, || agent.log().contains(text).then_some(()));
}

fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

#[test]
fn settings_are_shown_with_their_lines_and_defaults() {
    let host = Host::new(
        "[[handlers]]\non = ['Query:Load']\nrun = 'true'\n\n\
         [[Handlers]]\nON = 'user:a, member-join'\nrun = ['echo', 'a b']\nqueue = 1_0\n",
    );
    let shown = host.run(&["config", "show", "--json", "--config", "agent.toml"]);
    let rows: Vec<Value> = serde_json::from_slice(&shown.stdout).unwrap();
    for (key, value, origin) in [
        ("handlers.1.on", "query:Load", "agent.toml:2"),
        ("handlers.1.concurrency", "4", "default"),
        ("handlers.1.timeout", "30s", "default"),
        ("handlers.2.on", "event:a,member-join", "agent.toml:6"),
        ("handlers.2.run", r#"["echo", "a b"]"#, "agent.toml:7"),
        ("handlers.2.concurrency", "1", "default"),
        ("handlers.2.queue", "10", "agent.toml:8"),
    ] {
        let row = json!({ "key": key, "value": value, "origin": origin });
        assert!(rows.contains(&row), "{row} is not in {rows:?}");
    }
    assert!(host.run(&["validate", "agent.toml"]).status.success());
}

#[test]
fn every_mistake_is_reported_with_its_line() {
    let mistakes = [
        ("[[handlers]]", "[[handlers]] without run: expected"),
        ("on = ['member-joined']", "on = \"member-joined\": expected query, query:NAME"),
        ("timeout = 5", "timeout = \"5\": expected a duration"),
        ("concurrency = 0", "concurrency = \"0\": expected a whole number from 1 to 64"),
        ("script = 'a'", "unknown key \"script\" in [[handlers]]: expected one of on, run"),
        ("[[handlers]]", "[[handlers]] without on: expected"),
        ("run = 'df -h'", "run = \"df -h\": expected the program and each argument"),
        ("queue = -1", "queue = \"-1\": expected"),
        ("[[handlers]]\non = ['query:ping']", "on = \"query:ping\": expected another name"),
        ("run = ['sleep', 5]", "run = \"5\": expected"),
        ("[[handlers]]\non = []", "on = \"\": expected"),
        ("run = []", "run = \"\": expected"),
        ("[[handlers]]\non = '*'\nrun = './none'", "run = \"./none\": expected the path of"),
    ];
    let host = Host::new(&mistakes.map(|(lines, _)| lines).join("\n"));
    let problems = String::from_utf8(host.run(&["validate", "agent.toml"]).stderr).unwrap();
    let mut line = 0;
    for (lines, expected) in mistakes {
        line += lines.lines().count();
        has(&problems, &format!("agent.toml:{line}: {expected}"));
    }
    has(&problems, "12 errors and 1 warning");
    host.write("agent.toml", "[handlers]\non = '*'\nrun = 'true'\n");
    let refused = one_line_failure(&host.run(&["config", "show", "--config", "agent.toml"]), 2);
    has(&refused, "agent.toml:1: handlers = \"table\": expected tables that each begin with [[");
}

#[test]
fn an_event_reaches_the_program_as_text_and_without_the_secrets_of_the_agent() {
    let host = Host::new(&handler("user", "env > env; cat > input; echo >> done", ""));
    let mut command = tidings();
    command.envs([("TIDINGS_TOKEN", "secret"), ("VAULT_TOKEN", "secret"), ("TZ", "UTC")]);
    command.env("NOTIFY_SOCKET", host.0.path().join("secret"));
    let agent = host.start_by(command, "a", &["--tag", "role=web", "--tag", "my-dc=eu"]);
    fire(&agent, "de%00ploy%0AX=1", "$(touch made)\0\t");
    host.wait_for("done", "\n");
    assert_eq!(host.read("input"), "$(touch made)\0\t\n");
    let variables = host.read("env");
    for expected in [
        "TIDINGS_EVENT=event",
        "TIDINGS_EVENT_NAME=de\\u{0}ploy\\nX=1",
        "TIDINGS_FROM=a",
        "TIDINGS_PAYLOAD_BYTES=15",
        "TIDINGS_SELF_NAME=a",
        "TIDINGS_SELF_TAG_MY_DC=eu",
        &format!("TIDINGS_HTTP_ADDR=http://{}", agent.http),
        "SERF_EVENT=user",
        "SERF_USER_EVENT=de\\u{0}ploy\\nX=1",
        "SERF_SELF_ROLE=web",
        "SERF_TAG_MY_DC=eu",
        "TZ=UTC",
    ] {
        assert!(variables.lines().any(|line| line == expected), "{expected} in {variables}");
    }
    assert!(!variables.contains("secret") && !host.0.path().join("made").exists());
}

#[test]
fn events_run_in_order_where_their_filter_selects_and_not_again_after_a_restart() {
    let host = Host::new(&handler("event:deploy", "cat >> seen", ""));
    let sender = Agent::start("sender", &[]);
    sender.wait_until_ready();
    let mut agent = host.start("a", &["--join", &sender.gossip]);
    for (name, payload) in
        [("deploy", "1"), ("other", "x"), ("deploy?node=^b", "y"), ("deploy?node=^a", "2")]
    {
        fire(&sender, name, payload);
    }
    assert_eq!(host.wait_for("seen", "2\n"), "1\n2\n");
    agent.signal("TERM");
    agent.wait();
    let agent = host.start("a", &["--join", &sender.gossip]);
    fire(&sender, "deploy", "3");
    assert_eq!(host.wait_for("seen", "3\n"), "1\n2\n3\n");
    wait_for_log(&agent, "events skipped because they are older than the handlers: 2");
    wait_for_counts(&agent, [1, 0, 0]);
}

#[test]
fn member_changes_arrive_in_order_as_the_lines_of_serf() {
    let host = Host::new(&handler("member", "sed \"s/^/$SERF_EVENT /\" >> seen", ""));
    let agent = host.start("a", &[]);
    let mut expected = String::new();
    let mut next = |line: &str| {
        expected += line;
        assert_eq!(host.wait_for("seen", line), expected);
    };
    next("member-join a\t127.0.0.1\t\t\n");
    let b = Agent::start("b", &["--join", &agent.gossip, "--tag", "role=db"]);
    next("member-join b\t127.0.0.1\tdb\trole=db\n");
    assert!(host.run(&["--http-addr", &b.http, "tags", "set", "x=1"]).status.success());
    next("member-update b\t127.0.0.1\tdb\trole=db,x=1\n");
    b.signal("TERM");
    next("member-leave b\t127.0.0.1\tdb\trole=db,x=1\n");
    let mut c = Agent::start("c", &["--join", &agent.gossip]);
    next("member-join c\t127.0.0.1\t\t\n");
    c.kill();
    next("member-failed c\t127.0.0.1\t\t\n");
}

#[test]
fn the_asker_gets_the_output_or_the_reason_for_a_failure() {
    let settings = [
        handler("query", "echo \"any $SERF_QUERY_NAME\"", ""),
        handler("query:echo", "echo noise >&2; echo \"$TIDINGS_FROM says $(cat)\"", ""),
        handler("query:fail", "echo first >&2; echo no disk >&2; exit 3", ""),
        handler("query:hang", "sleep 600", "timeout = '100ms'"),
        handler("query:flood", "yes", ""),
        handler("query:big", "head -c 500000 /dev/zero && echo > finished", ""),
        handler("query:chatty", "seq 9000 >&2; echo at last >&2; echo >&2; exit 1", ""),
        handler("query:wide", "seq -s ü 9000; exit 1", ""),
        handler("query:long", "printf 12345", "output_bytes = 4"),
        handler("query:fits", "printf abcd", "output_bytes = 4"),
        "[[handlers]]\non = 'query:missing'\nrun = './missing'\n".to_owned(),
    ];
    let host = Host::new(&settings.concat());
    let agent = host.start("a", &[]);
    let asker = Agent::start("asker", &["--join", &agent.gossip]);
    asker.wait_until_ready();
    for (name, answers, expected) in [
        ("echo", true, "asker says hello"),
        ("other", true, "any other"),
        ("fits", true, "abcd"),
        ("fail", false, "exit status: 3: no disk"),
        ("hang", false, "killed after its timeout of 100ms"),
        ("flood", false, "killed: it wrote more than 1048576 bytes"),
        ("big", false, "answer of 500000 bytes: expected at most 65536"),
        ("chatty", false, "exit status: 1: at last"),
        ("wide", false, "ü8999ü9000"),
        ("long", false, "killed: it wrote more than 4 bytes"),
        ("missing", false, "cannot run ./missing: No such file"),
    ] {
        let (answered, printed) = ask(&asker, &[name, "hello", "--node", "a"]);
        has(&printed, expected);
        assert!(answered == answers && !printed.contains("noise"), "{printed}");
    }
    assert_eq!(host.read("finished"), "\n");
    wait_for_counts(&agent, [11, 8, 0]);
    wait_for_log(&agent, "failed for query \"fail\" from \"asker\": exit status: 3: no disk");
}

#[test]
fn a_handler_that_hangs_delays_no_other_and_ends_with_the_agent() {
    let hangs = "sleep 600 & echo $! > child; wait";
    let settings = [
        handler("event, query:stuck", hangs, "timeout = '10m'\nqueue = 2"),
        handler("event", "cat >> seen", ""),
    ];
    let host = Host::new(&settings.concat());
    let mut agent = host.start("a", &[]);
    (1..=5).for_each(|number| fire(&agent, "deploy", &number.to_string()));
    assert_eq!(host.wait_for("seen", "5\n"), "1\n2\n3\n4\n5\n");
    has(&ask(&agent, &["stuck"]).1, "busy");
    wait_for_counts(&agent, [6, 0, 3]);
    wait_for_log(&agent, ": its queue is full");
    host.wait_for("child", "\n");
    agent.signal("TERM");
    assert_eq!(agent.wait(), Some(0));
    host.wait_until_ended("child");
    has(&agent.log(), "handler \"sh\" dropped 2: the agent stops");
}

#[test]
fn a_daemon_may_leave_the_group_after_its_handler_has_answered() {
    // The loops end by themselves, in case the test fails.
    let wait = |file| format!("for i in $(seq 1200); do [ -e {file} ] && break; sleep 0.1; done");
    let daemon = format!("echo > up; {}; echo > survived", wait("stopped"));
    let script = format!(
        "({}; exec setsid sh -c '{daemon}') </dev/null >/dev/null 2>&1 &\n\
         sleep 600 & echo $! > child; echo started",
        wait("answered")
    );
    let limits = "timeout = '10m'\nconcurrency = 1";
    let script = format!("[ $TIDINGS_QUERY_NAME = next ] && exit\n{script}");
    let host = Host::new(&handler("query", &script, limits));
    let mut agent = host.start("a", &[]);
    has(&ask(&agent, &["start"]).1, "started");
    assert!(ask(&agent, &["next"]).0, "the next run does not wait for the background");
    host.write("answered", "");
    host.wait_for("up", "\n");
    agent.signal("TERM");
    assert_eq!(agent.wait(), Some(0));
    host.wait_until_ended("child");
    host.write("stopped", "");
    host.wait_for("survived", "\n");
}

#[test]
fn a_script_that_cannot_start_is_explained_by_validate_and_in_the_failure() {
    let scripts = [
        ("crlf", "#!/bin/sh\r\necho\r\n", "the script has CRLF line ends"),
        ("env", "#!/usr/bin/env sh\r\necho\r\n", "the script has CRLF line ends"),
        ("bare", "echo\n", "the script does not begin with #!"),
    ];
    let table = |name| format!("[[handlers]]\non = 'query:{name}'\nrun = './{name}'\n");
    let host = Host::new(&scripts.map(|(name, ..)| table(name)).concat());
    for (name, text, _) in scripts {
        host.write(name, text);
        fs::set_permissions(host.0.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let problems = String::from_utf8(host.run(&["validate", "agent.toml"]).stderr).unwrap();
    let agent = host.start("a", &[]);
    for (name, _, fault) in scripts {
        has(&problems, &format!("run = \"./{name}\": {fault}"));
        has(&ask(&agent, &[name]).1, fault);
    }
}

#[test]
fn validate_finds_queries_that_are_taken_and_the_handlers_of_serf() {
    let on = ["query:a", "*", "*", "query:b, query:a", "query", "event:a", "event:a"];
    let host = Host::new(&on.map(|on| handler(on, "true", "")).concat());
    let problems = |file| String::from_utf8(host.run(&["validate", file]).stderr).unwrap();
    let taken = problems("agent.toml");
    has(&taken, "toml:14: on = \"query:a\" never runs, because the handler at agent.toml:2 ");
    has(&taken, "toml:18: on = \"query\" never runs, because the handler at agent.toml:6 ");
    has(&taken, "0 errors and 2 warnings");
    host.write("serf.json", r#"{"event_handlers": ["a.sh"], "tags": {"role": "web"}}"#);
    let of_serf = problems("serf.json");
    has(&of_serf, "[[handlers]] table for each in the settings file (docs/guides/events.md");
    has(&of_serf, "1 error and 0 warnings");
}

/// Runs handlers that leave children behind. `agent_id` finds the agent's process from the one
/// that was started.
fn leaves_no_process(command: Command, agent_id: fn(u32) -> u32) -> Host {
    let settings = [
        handler("event", "sleep 600 & echo $! > child; exit 7", "timeout = '5s'"),
        handler("event", "trap '' TERM; sleep 600 & sleep 600", "timeout = '200ms'"),
        handler("event", "yes >&2 & yes", ""),
    ];
    let host = Host::new(&settings.concat());
    let agent = host.start_by(command, "a", &[]);
    fire(&agent, "go", "never read");
    wait_for_counts(&agent, [3, 3, 0]);
    wait_for_log(&agent, "exit status: 7");
    wait_for_log(&agent, "left processes behind: killed them at its timeout");
    let id = agent_id(agent.process.id());
    eventually("no child is left", || children(id).is_empty().then_some(()));
    host
}

#[test]
fn children_of_handlers_are_killed_and_leave_no_zombies() {
    leaves_no_process(tidings(), |id| id).wait_until_ended("child");
}

#[test]
fn process_1_reaps_the_children_of_handlers() {
    let unshare = |program: &Path| {
        let mut command = Command::new("unshare");
        command.args(["--pid", "--kill-child"]).arg(program);
        command
    };
    if !unshare(Path::new("true")).output().is_ok_and(|output| output.status.success()) {
        return skip("no process namespace");
    }
    leaves_no_process(unshare(Path::new(tidings().get_program())), |id| children(id)[0]);
}

#[test]
fn a_reload_adds_changes_and_removes_handlers() {
    let host = Host::new("");
    let agent = host.start("a", &[]);
    let has_thread = || {
        let mut threads = fs::read_dir(format!("/proc/{}/task", agent.process.id())).unwrap();
        let name = |thread: fs::DirEntry| fs::read_to_string(thread.path().join("comm"));
        threads.any(|thread| name(thread.unwrap()).is_ok_and(|name| name == "handlers\n"))
    };
    let reload = |settings: &str| {
        host.write("agent.toml", settings);
        agent.put("/v1/tidings/reload", b"")
    };
    assert!(!has_thread());
    has(&ask(&agent, &["name"]).1, "no handler");
    fire(&agent, "deploy", "before");
    let slow = "cat >> seen; until [ -e open ]; do sleep 0.05; done";
    let first = handler("query:name", "echo first", "") + &handler("event", slow, "");
    assert_eq!(reload(&first).json()["changed"], json!(["handlers"]));
    assert!(has_thread());
    assert_eq!(reload(&first).json()["changed"], json!([]));
    assert_eq!(reload("[[handlers]]").status, 400);
    has(&ask(&agent, &["name"]).1, "first");

    // The second event waits in a queue, which new limits keep.
    fire(&agent, "deploy", "1");
    fire(&agent, "deploy", "2");
    host.wait_for("seen", "1\n");
    reload(&(handler("event", slow, "queue = 5") + &handler("member-join", "cut -f 1 > all", "")));
    has(&ask(&agent, &["name"]).1, "no handler");
    assert_eq!(host.wait_for("all", "\n"), "a\n");
    host.write("open", "");
    assert_eq!(host.wait_for("seen", "2\n"), "1\n2\n");
    assert_eq!(reload("").json()["changed"], json!(["handlers"]));
    wait_for_counts(&agent, [4, 0, 0]);
}
