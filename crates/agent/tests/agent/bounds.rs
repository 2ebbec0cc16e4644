//! The memory, time and processes that clients and checks can cost an agent are limited.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use serde_json::json;

use crate::support::{
    Agent, PATIENCE, eventually, read_answer, say, skip, tidings, try_request_with,
};

#[test]
fn twelve_stalled_readers_of_a_listing_of_50_mib_add_less_than_64_mib() {
    let agent = with_large_values(100);
    let before = memory_mib(&agent, "VmRSS:");
    let mut readers: Vec<_> = (0..12).map(|_| stalled(&agent, "/v1/kv/?recurse")).collect();
    assert_eq!(agent.request("DELETE", "/v1/kv/k99", b"").status, 200);
    let listing = read_answer(readers.pop().unwrap()).unwrap().json();
    assert_eq!(listing[99]["Key"], "k99", "a listing shows one moment");
    let added = memory_mib(&agent, "VmHWM:") - before;
    say(&format!("twelve stalled readers added {added} MiB"));
    assert!(added < 64);
}

#[test]
#[ignore = "costly"]
fn stalled_readers_of_any_large_answer_make_room_for_others() {
    let agent = with_large_values(1);
    let before = memory_mib(&agent, "VmRSS:");
    let readers: Vec<_> = (0..150).map(|_| stalled(&agent, "/v1/kv/k0")).collect();
    assert_eq!(agent.get("/v1/kv/k0?raw").body.len(), 512 * 1024);
    let added = memory_mib(&agent, "VmHWM:") - before;
    assert!(added < 64, "{added} MiB");
    // The budget has room for 47 of them. Which ones lose their connection is a matter of timing.
    let cut_off = readers.into_iter().map(read_answer).filter(Result::is_err).count();
    assert!(cut_off > 100, "{cut_off} were cut off");
}

#[test]
fn an_excessive_length_is_refused_without_waiting_for_the_body() {
    let agent = Agent::start("a", &[]);
    for path in ["/v1/kv/k", "/v1/event/fire/e", "/v1/agent/service/register"] {
        for bytes in [5_000_000_u64, 1 << 40] {
            let mut stream =
                send(&agent, &format!("PUT {path} HTTP/1.1\r\nContent-Length: {bytes}"));
            let mut status = [0; 12];
            stream.read_exact(&mut status).unwrap();
            assert_eq!(&status, b"HTTP/1.1 413", "{path}");
        }
        assert_eq!(agent.put(path, &vec![b'x'; 10_000_000]).status, 413, "with the body: {path}");
    }
}

#[test]
fn a_long_head_is_refused_even_if_it_arrives_at_once() {
    let agent = Agent::start("a", &[]);
    let headers = format!("Long: {}", "x".repeat(70_000));
    let ask = || try_request_with(&agent.http, "GET", "/healthz", &headers, b"").ok();
    // A head that is refused before its end can lead to a reset instead of the answer.
    assert_eq!(eventually("an answer", ask).status, 431);
}

#[test]
fn process_1_reaps_orphans_and_still_learns_the_result_of_checks() {
    let unshare = |program: &str| {
        let mut command = Command::new("unshare");
        command.args(["--pid", "--kill-child", program]);
        command
    };
    if !unshare("true").output().is_ok_and(|output| output.status.success()) {
        return skip("no process namespace");
    }
    let dir = tempfile::tempdir().unwrap();
    let (file, runs) = (dir.path().join("web.json"), dir.path().join("runs"));
    let args = json!(["sh", "-c", "sleep 5 & echo >> \"$0\"; exit 1", runs]);
    let check = json!({ "args": args, "interval": "1s", "timeout": "30s" });
    fs::write(&file, json!({ "service": { "name": "web", "check": check } }).to_string()).unwrap();
    let mut command = unshare(tidings().get_program().to_str().unwrap());
    command.env("TIDINGS_SCRIPTS", "true");
    let agent = Agent::start_by(command, "a", &["--services", file.to_str().unwrap()]);
    for run in 2..=4 {
        eventually("the check runs", || (fs::read(&runs).ok()?.len() >= run).then_some(()));
        assert_eq!(agent.get("/v1/agent/checks").json()["service:web"]["Status"], "warning");
    }
    let first = children(agent.process.id())[0];
    eventually("no child is left", || children(first).is_empty().then_some(()));
}

pub(crate) fn children(parent: u32) -> Vec<u32> {
    let ids =
        fs::read_dir("/proc").unwrap().filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
    let status = |id: &u32| fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
    ids.filter(|id| status(id).contains(&format!("PPid:\t{parent}\n"))).collect()
}

fn with_large_values(count: usize) -> Agent {
    let agent = Agent::start("a", &[]);
    agent.wait_until_ready();
    for n in 0..count {
        assert_eq!(agent.put(&format!("/v1/kv/k{n}"), &vec![n as u8; 512 * 1024]).status, 200);
    }
    agent
}

fn send(agent: &Agent, head: &str) -> TcpStream {
    let mut stream = TcpStream::connect(&agent.http).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(stream, "{head}\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    stream
}

/// A client whose answer has begun, and that reads nothing of it.
fn stalled(agent: &Agent, path: &str) -> TcpStream {
    let stream = send(agent, &format!("GET {path} HTTP/1.1"));
    assert_eq!(stream.peek(&mut [0]).unwrap(), 1);
    stream
}

pub(crate) fn memory_mib(agent: &Agent, field: &str) -> i64 {
    let status = fs::read_to_string(format!("/proc/{}/status", agent.process.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    line.split_whitespace().next().unwrap().parse::<i64>().unwrap() / 1024
}
