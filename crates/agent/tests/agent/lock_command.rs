//! `tidings lock` with real agents, and its demonstration.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, Mutex};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use crate::support::{Agent, eventually, free_address, one_line_failure, run, tidings};
use crate::voters::{Voters, with_quorum};

const STRONG: [&str; 2] = ["--strong", "locks/"];
const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");
/// Has a child, and prints the ids of both. They end when the test closes their input.
const FAMILY: &str = "exec 3<&0; cat <&3 & echo $$ $!; wait";
/// The same with two orphans: one in another process group, and one in another session.
const ESCAPING: &str = r#"exec 3<&0; child='echo $$; exec cat >/dev/null'
    grouped=$(bash -c 'set -m; sh -c "$0" <&3 &' "$child")
    daemon=$(setsid sh -c "$child" <&3 &)
    echo $grouped $daemon; read end"#;

#[test]
fn the_command_gets_its_arguments_and_a_rising_token_and_gives_its_exit_code() {
    let cluster = Voters::found(1, &STRONG);
    let (agent, name) = (&cluster.agents[0], "locks/a b?é");
    let key = "/v1/kv/locks/a%20b%3F%C3%A9";
    assert_eq!(with_quorum(agent, "PUT", &format!("{key}?flags=7"), b"kept").status, 200);
    let script = r#"echo "$TIDINGS_LOCK_TOKEN|$TIDINGS_LOCK_NAME|$0"; exit 7"#;
    let mut last = 0;
    for _ in 0..2 {
        // Without a wait, the second run shows that the first has left no lock delay.
        let output = lock(&agent.http, &[name, "--timeout", "0", "--", "sh", "-c", script, "$x *"]);
        assert_eq!(output.status.code(), Some(7), "{output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        let (token, rest) = text.split_once('|').unwrap();
        assert_eq!(rest, "locks/a b?é|$x *\n");
        assert!(token.parse::<u64>().unwrap() > last);
        last = token.parse().unwrap();
    }
    assert_eq!(agent.get(&format!("{key}?raw")).text(), "kept");
    assert_eq!(agent.get(key).json()[0]["Flags"], 7);
    assert_eq!(agent.get("/v1/session/list").json(), json!([]));

    // The variables of the lock are not taken for misspelt settings.
    let output = lock(&agent.http, &["locks/a", "--", TIDINGS, "config", "show"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn each_failure_has_its_exit_code() {
    let cluster = Voters::found(1, &STRONG);
    let (http, without_log) = (&cluster.agents[0].http, Agent::start("x", &STRONG));
    for (http, line, code, expected) in [
        (http, "locks/a -- /no/such/program", 127, "cannot run \"/no/such/program\""),
        (http, "locks/a --timeout 0 -- /dev/null", 126, "cannot run \"/dev/null\""),
        (http, "other/a -- true", 125, "tidings consensus prefix add"),
        (&without_log.http, "locks/a -- true", 125, "tidings consensus init"),
        (&free_address(), "locks/a -- true", 125, "no agent listens there"),
        (http, "locks/a", 2, "COMMAND"),
        (http, " -- true", 2, "expected a key of 1 to"),
        (http, "locks/a --grace 31s -- true", 2, "expected a duration up to 30s"),
        (http, "locks/a --timeout soon -- true", 2, "expected a duration"),
    ] {
        let said = one_line_failure(&lock(http, &line.split(' ').collect::<Vec<_>>()), code);
        assert!(said.contains(expected), "{line}: {said}");
    }
    assert_eq!(cluster.agents[0].get("/v1/session/list").json(), json!([]));
}

#[test]
fn waiters_name_the_holder_and_follow_it_when_its_whole_group_has_ended() {
    let cluster = Voters::found(1, &STRONG);
    let agent = &cluster.agents[0];
    // Only SIGKILL ends the child.
    let script = "trap '' TERM USR1; exec 3<&0; cat <&3 & trap 'exit 9' USR1; echo $$ $!; wait";
    let mut first = Run::start(agent, &["--grace", "200ms"], script);
    let pids = first.pids();

    let refused = lock(&agent.http, &["locks/a", "--timeout", "0", "--", "true"]);
    let holder = format!("held by a (tidings lock: sh, pid {})", first.process.id());
    assert!(one_line_failure(&refused, 124).ends_with(&holder), "{refused:?}");
    let late = lock(&agent.http, &["locks/a", "--timeout", "300ms", "--", "echo", "ran"]);
    assert_eq!((late.status.code(), &late.stdout[..]), (Some(124), &b""[..]));

    let mut impatient = Run::start(agent, &[], "true");
    let mut second = Run::start(agent, &[], &none_of(&pids));
    impatient.says(&holder);
    second.says(&holder);
    impatient.signal(Signal::SIGTERM);
    assert_eq!(impatient.code(), 143);
    first.signal(Signal::SIGUSR1);
    assert_eq!((first.code(), second.code()), (9, 0));
}

#[test]
fn a_command_that_ignores_sigterm_is_dead_before_the_next_one_starts() {
    let cluster = Voters::found(1, &STRONG);
    let agent = &cluster.agents[0];
    let mut first = Run::start(agent, &["--grace", "1s"], &format!("trap '' TERM; {FAMILY}"));
    let mut second = Run::start(agent, &[], &none_of(&first.pids()));
    second.says("is held by");
    let entry = agent.get("/v1/kv/locks/a").json();
    let session = entry[0]["Session"].as_str().unwrap();
    assert_eq!(
        agent.get(&format!("/v1/session/info/{session}")).json()[0]["LockDelay"],
        6e9 as u64
    );
    let path = format!("/v1/session/destroy/{session}");
    assert_eq!(with_quorum(agent, "PUT", &path, b"").status, 200);
    assert_eq!((first.code(), second.code()), (123, 0));
    first.says("lost the lock \"locks/a\"");
}

#[test]
fn descendants_outside_the_group_end_before_the_next_holder_starts() {
    let cluster = Voters::found(1, &STRONG);
    let agent = &cluster.agents[0];
    for is_lost in [false, true] {
        let mut first = Run::start(agent, &["--grace", "0"], ESCAPING);
        let mut second = Run::start(agent, &[], &none_of(&first.pids()));
        second.says("is held by");
        if is_lost {
            let session = agent.get("/v1/kv/locks/a").json()[0]["Session"].clone();
            let path = format!("/v1/session/destroy/{}", session.as_str().unwrap());
            assert_eq!(with_quorum(agent, "PUT", &path, b"").status, 200);
        } else {
            first.signal(Signal::SIGTERM);
        }
        assert_eq!((first.code(), second.code()), (if is_lost { 123 } else { 143 }, 0));
    }
}

#[test]
fn a_command_that_ends_by_itself_leaves_only_its_daemons() {
    let cluster = Voters::found(1, &STRONG);
    let mut holder = Run::start(&cluster.agents[0], &[], &ESCAPING.replace("; read end", ""));
    let pids = holder.pids();
    assert_eq!(holder.code(), 0);
    assert_eq!(pids.iter().map(runs).collect::<Vec<_>>(), [false, true]);
    holder.says(&format!("the daemon {} goes on without the lock", pids[1]));
}

#[test]
fn the_command_is_stopped_when_its_agent_dies_or_hangs() {
    for signal in ["KILL", "STOP"] {
        let cluster = Voters::found(1, &STRONG);
        let script = format!("trap 'echo asked to end; exit' TERM; {FAMILY}");
        let mut holder = Run::start(&cluster.agents[0], &[], &script);
        let pids = holder.pids();
        cluster.agents[0].signal(signal);
        assert_eq!(holder.code(), 123);
        holder.says("asked to end");
        assert!(!pids.iter().any(runs));
    }
}

#[test]
fn the_group_does_not_outlive_a_holder_that_is_killed_or_paused() {
    let script = ESCAPING.replace("echo $grouped", "cat <&3 & echo $$ $! $grouped");
    for (signal, code) in [(Signal::SIGKILL, None), (Signal::SIGSTOP, Some(123))] {
        let cluster = Voters::found(1, &STRONG);
        let mut holder = Run::start(&cluster.agents[0], &["--grace", "0"], &script);
        let pids = holder.pids();
        holder.signal(signal);
        eventually("the group ends", || (!pids.iter().any(runs)).then_some(()));
        if let Some(code) = code {
            holder.signal(Signal::SIGCONT);
            assert_eq!(holder.code(), code);
        }
    }
}

#[test]
fn a_waiter_outlasts_the_leader_and_a_holder_stops_without_a_quorum() {
    let mut cluster = Voters::found(3, &STRONG);
    let agent = cluster.join("other", &STRONG);
    let leader = eventually("a leader", || {
        let answer = agent.get("/v1/tidings/consensus");
        let status = (answer.status == 200).then(|| answer.json())?;
        ["a", "b", "c"].iter().position(|name| status["leader"] == *name)
    });
    cluster.agents[leader].kill();
    let mut holder = Run::start(&agent, &["--grace", "0"], FAMILY);
    let pids = holder.pids();
    cluster.agents.clear();
    assert_eq!(holder.code(), 123);
    assert!(!pids.iter().any(runs));
    let refused = lock(&agent.http, &["locks/a", "--timeout", "0", "--", "true"]);
    assert!(one_line_failure(&refused, 124).contains("no lock within 0s"));
}

#[test]
fn an_acquisition_whose_answer_is_lost_still_counts() {
    let cluster = Voters::found(1, &STRONG);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (proxy, agent) = (listener.local_addr().unwrap(), cluster.agents[0].http.clone());
    std::thread::spawn(move || {
        let mut lost = false;
        for mut client in listener.incoming().map_while(Result::ok) {
            let mut start = [0; 11];
            if client.read_exact(&mut start).is_err() {
                continue;
            }
            let mut server = TcpStream::connect(&agent).unwrap();
            server.write_all(&start).unwrap();
            let (mut from, mut to) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            if &start == b"PUT /v1/txn" && !std::mem::replace(&mut lost, true) {
                server.read_exact(&mut start).unwrap();
                let answer = "HTTP/1.1 500 \r\nContent-Length: 15\r\n\r\noutcome unknown";
                client.write_all(answer.as_bytes()).unwrap();
            } else {
                std::thread::spawn(move || std::io::copy(&mut server, &mut client));
            }
        }
    });
    let output = lock(&proxy.to_string(), &["locks/a", "--timeout", "20s", "--", "echo", "ran"]);
    assert!(one_line_failure(&output, 0).ends_with("waiting: outcome unknown"));
    assert_eq!(output.stdout, b"ran\n");
    let entry = &cluster.agents[0].get("/v1/kv/locks/a").json()[0];
    assert!(entry["LockIndex"] == 1 && entry["Session"].is_null(), "{entry}");
}

#[test]
fn a_command_reads_the_terminal_and_gives_it_back() {
    let cluster = Voters::found(1, &STRONG);
    let terminal = nix::pty::openpty(None, None).unwrap();
    let script = r#""$0" lock locks/a -- sh -c 'read a; echo got $a; read a; echo got $a'
        read b; echo then $b"#;
    let mut command = Command::new("setsid");
    command.args(["--ctty", "--wait", "sh", "-c", script, TIDINGS]);
    command.env("TIDINGS_HTTP_ADDR", &cluster.agents[0].http).stdin(terminal.slave);
    let (mut shell, mut keyboard) = (Run::of(command), File::from(terminal.master));
    keyboard.write_all(b"one\n").unwrap();
    shell.says("got one");
    keyboard.write_all(b"\x1a").unwrap(); // Ctrl-Z
    shell.says("cannot be suspended");
    keyboard.write_all(b"two\nthree\n").unwrap();
    shell.says("got two");
    shell.says("then three");
    assert_eq!(shell.code(), 0);
}

#[test]
fn ctrl_c_ends_the_script_too_even_if_a_grandchild_has_read_the_terminal() {
    let cluster = Voters::found(1, &STRONG);
    let reader = "timeout --foreground 1h sh -c 'read a; echo $a; read a'";
    let trapping = r#"sh -c 'trap "exit 1" INT; echo typed; while sleep 0.1; do :; done'"#;
    for locked in ["sh -c 'echo typed; exec sleep 1h'", trapping, reader] {
        let terminal = nix::pty::openpty(None, None).unwrap();
        let script = format!(r#""$0" lock locks/a --timeout 0 -- {locked}; exit 7"#);
        let mut command = Command::new("setsid");
        command.args([
            "--ctty",
            "--wait",
            "env",
            "--default-signal",
            "bash",
            "-c",
            &script,
            TIDINGS,
        ]);
        command.env("TIDINGS_HTTP_ADDR", &cluster.agents[0].http).stdin(terminal.slave);
        let (mut shell, mut keyboard) = (Run::of(command), File::from(terminal.master));
        keyboard.write_all(b"typed\n").unwrap();
        shell.says("typed");
        keyboard.write_all(b"\x03").unwrap();
        let status = eventually("the script ends", || shell.process.try_wait().unwrap());
        assert_eq!(status.signal(), Some(Signal::SIGINT as i32), "{locked}: {status}");
        let is_free = || cluster.agents[0].get("/v1/session/list").json() == json!([]);
        eventually("the lock is released", || is_free().then_some(()));
    }
}

#[test]
fn under_nohup_the_command_ignores_a_hangup() {
    let cluster = Voters::found(1, &STRONG);
    let mut command = Command::new("nohup");
    command.args([TIDINGS, "lock", "locks/a", "--", "sh", "-c", "kill -HUP $PPID $$; exit 5"]);
    command.env("TIDINGS_HTTP_ADDR", &cluster.agents[0].http).stdin(Stdio::null());
    assert_eq!(Run::of(command).code(), 5);
}

#[test]
fn the_demonstration_passes_and_leaves_nothing_behind() {
    let scratch = tempfile::tempdir().unwrap();
    let output =
        tidings().args(["demo", "--locks"]).env("TMPDIR", scratch.path()).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{stdout}{}", String::from_utf8_lossy(&output.stderr));
    for step in ["with the higher token", "refused: no quorum", "discovery goes on", "All steps"] {
        assert!(stdout.contains(step), "{step}: {stdout}");
    }
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
}

fn lock(http: &str, args: &[&str]) -> Output {
    run(&[&["lock", "--http-addr", http], args].concat())
}

/// A script that fails if one of these processes exists.
fn none_of(pids: &[u32]) -> String {
    pids.iter().map(|pid| format!("test ! -e /proc/{pid}")).collect::<Vec<_>>().join(" && ")
}

fn runs(pid: &u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

/// A running program with the lines of both its outputs. It is killed when this is dropped.
struct Run {
    process: Child,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Run {
    /// Runs a script under the lock `locks/a`.
    fn start(agent: &Agent, flags: &[&str], script: &str) -> Run {
        let mut command = tidings();
        command.args(["lock", "locks/a", "--http-addr", &agent.http]).args(flags);
        command.args(["--", "sh", "-c", script]).stdin(Stdio::piped());
        Run::of(command)
    }

    fn of(mut command: Command) -> Run {
        let (output, input) = std::io::pipe().unwrap();
        let process = command.stdout(input.try_clone().unwrap()).stderr(input).spawn().unwrap();
        let lines = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&lines);
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                shared.lock().unwrap().push(line);
            }
        });
        Run { process, lines }
    }

    fn says(&self, text: &str) {
        eventually(text, || self.lines.lock().unwrap().join("\n").contains(text).then_some(()));
    }

    /// Waits for the line with the ids of the command and its child.
    fn pids(&self) -> Vec<u32> {
        let numbers = |line: &String| line.split(' ').map(|word| word.parse().ok()).collect();
        eventually("the command starts", || self.lines.lock().unwrap().iter().find_map(numbers))
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.process.id() as i32), signal).unwrap();
    }

    fn code(&mut self) -> i32 {
        eventually("the program ends", || self.process.try_wait().unwrap()).code().unwrap()
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("{:?}", self.lines.lock());
        }
    }
}
