//! An agent with all its ports, to which the system refuses further threads.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Resource, geteuid, getrlimit};

use super::client::Client;
use super::{PORT, command};
use crate::support::{Agent, eventually, request, skip};

#[test]
fn work_waits_for_a_refused_thread_and_the_verdict_says_so() {
    let program = env!("CARGO_BIN_EXE_tidings");
    for needed in [program, "prlimit"] {
        if let Err(error) = unprivileged(needed).arg("--version").output() {
            return skip(&format!("an ordinary user cannot run {needed}: {error}"));
        }
    }
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(&folder, PermissionsExt::from_mode(0o777)).unwrap();
    let data = folder.path().join("data");
    let flags = ["--store", "--voter", "--data-dir", data.to_str().unwrap()];
    let voter = Agent::start_by(unprivileged(program), "a", &flags);
    eventually("a log", || command(&voter, &["consensus", "init", "a"]).then_some(()));
    eventually("a ring", || command(&voter, &["ring", "commit"]).then_some(()));

    // Without a data directory to measure, this agent keeps no thread for such work.
    let flags = [["--join", &voter.gossip], PORT].concat();
    let agent = Agent::start_by(unprivileged(program), "b", &flags);
    let mut client = Client::of(&agent);
    client.wait_for("SET key value", "+OK");

    limit_threads(&voter, Some(1));
    limit_threads(&agent, Some(1));
    eventually("the idle threads end", || (!has_workers(&agent)).then_some(()));
    let backup = voter.get("/v1/tidings/consensus/backup");
    assert!(backup.text().contains("cannot start a thread"), "{}", backup.status);

    let checked = TcpListener::bind("127.0.0.1:0").unwrap();
    let target = format!("localhost:{}", checked.local_addr().unwrap().port());
    let service = format!(r#"{{"Name":"web","Check":{{"TCP":"{target}","Interval":"1s"}}}}"#);
    let put = |path, body: &str| request(&agent.http, "PUT", path, body.as_bytes()).status;
    std::thread::scope(|scope| {
        let registration = scope.spawn(|| put("/v1/agent/service/register", &service));
        let reload = scope.spawn(|| put("/v1/agent/reload", ""));
        let script = scope.spawn(|| client.ask("EVAL return(1) 0"));

        let is_told = || agent.get("/v1/tidings/verdict").text().contains("threads_refused");
        eventually("the verdict names the limit", || is_told().then_some(()));
        assert_eq!(agent.get("/v1/tidings/store/key").text(), "value");

        limit_threads(&agent, getrlimit(Resource::Nproc).current);
        assert_eq!([registration, reload].map(|request| request.join().unwrap()), [200; 2]);
        assert_eq!(script.join().unwrap(), ":1");
    });
    let passes = || agent.get("/v1/health/service/web?passing").text().contains("web");
    eventually("the name of the check is found", || passes().then_some(()));
}

/// The limit does not bind root.
fn unprivileged(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

fn limit_threads(agent: &Agent, most: Option<u64>) {
    let most = most.map_or("unlimited".to_owned(), |most| most.to_string());
    let flags = [format!("--pid={}", agent.process.id()), format!("--nproc={most}:")];
    assert!(unprivileged("prlimit").args(flags).status().unwrap().success());
}

fn has_workers(agent: &Agent) -> bool {
    let threads = fs::read_dir(format!("/proc/{}/task", agent.process.id())).unwrap().flatten();
    let mut names = threads.flat_map(|thread| fs::read_to_string(thread.path().join("comm")));
    names.any(|name| name.trim() == "tidings-work")
}

const NOBODY: u32 = 65_534;
