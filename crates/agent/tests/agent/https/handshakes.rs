//! Handshakes that are slow, endless, damaged or many.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::process::Command;

use super::expect;
use super::site::{Site, ask, socket};
use crate::support::{Agent, Dice, eventually};

fn hello(site: &Site) -> Vec<u8> {
    let mut bytes = Vec::new();
    site.connect().conn.write_tls(&mut bytes).unwrap();
    bytes
}

fn is_closed(mut socket: &TcpStream) -> bool {
    socket.set_nonblocking(true).unwrap();
    !socket.read_to_end(&mut Vec::new()).is_err_and(|it| it.kind() == ErrorKind::WouldBlock)
}

#[test]
fn unfinished_handshakes_count_as_idle_connections_and_lock_nobody_out() {
    let site = Site::new("");
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -n 128; exec \"$@\"", "-", env!("CARGO_BIN_EXE_tidings")]);
    limited.current_dir(&site.dir).env_clear();
    let agent = Agent::start_by(limited, "a", &["--config", "agent.toml"]);
    let hello = hello(&site);
    let stall = |number: usize| {
        let mut socket = socket(&site.https);
        socket.write_all(&hello[..[0, 9, hello.len()][number % 3]]).unwrap();
        socket
    };
    let stalled: Vec<TcpStream> = (0..200).map(stall).collect();
    ask(&mut site.connect()).unwrap();
    assert!(stalled[..100].iter().all(is_closed));
    assert!(!agent.log().contains("cannot accept"), "{}", agent.log());
}

#[test]
fn few_handshakes_may_be_long_and_short_ones_still_succeed() {
    let site = Site::new("");
    let agent = site.start(&[]);
    // A whole record of 16 KiB, which begins a hello of 60 KiB.
    let mut record = vec![22, 3, 1, 0x40, 0, 1, 0, 0xf0, 0];
    record.resize(5 + 0x4000, 0);
    let begin = |_| {
        let mut socket = socket(&site.https);
        socket.write_all(&record).unwrap();
        socket
    };
    let long: Vec<TcpStream> = (0..260).map(begin).collect();
    eventually("a refusal", || agent.log().contains("too many long handshakes").then_some(()));
    ask(&mut site.connect()).unwrap();
    for mut endless in long.iter().take(3) {
        assert!((0..10_000).any(|_| endless.write_all(&record).is_err()));
    }
}

#[test]
fn damaged_handshakes_are_counted_and_do_not_flood_the_log() {
    let site = Site::new("");
    let agent = site.start(&[]);
    let (hello, mut dice) = (hello(&site), Dice::new(42));
    for _ in 0..200 {
        let (mut damaged, mut socket) = (hello.clone(), socket(&site.https));
        damaged[dice.below(hello.len())] = dice.below(256) as u8;
        socket.write_all(&damaged).unwrap();
        socket.shutdown(Shutdown::Write).unwrap();
        socket.read_to_end(&mut Vec::new()).unwrap();
    }
    let counted = "\ntidings_tls_handshakes_failed_total 200\n";
    eventually("all are counted", || agent.get("/metrics").text().contains(counted).then_some(()));
    assert!(agent.log().matches("a handshake with 127.0.0.1 failed").count() < 20);
    ask(&mut site.connect()).unwrap();
    let mut plain = socket(&site.https);
    plain.write_all(b"*1\r\n$4\r\nPING\r\n").unwrap();
    expect(&std::io::read_to_string(plain).unwrap(), "-ERR this port expects TLS");
}

/// The ticks of CPU time that a thread of the agent has used.
#[cfg(target_os = "linux")]
fn ticks(agent: &Agent, thread: &str) -> u64 {
    let tasks = std::fs::read_dir(format!("/proc/{}/task", agent.process.id())).unwrap();
    let mut stats =
        tasks.filter_map(|it| std::fs::read_to_string(it.ok()?.path().join("stat")).ok());
    let stat = stats.find(|stat| stat.contains(&format!("({thread})"))).unwrap();
    stat.split(' ').skip(13).take(2).map(|ticks| ticks.parse::<u64>().unwrap()).sum()
}

#[test]
#[cfg(target_os = "linux")]
fn handshakes_are_computed_on_a_thread_of_their_own() {
    let site = Site::new("");
    let agent = site.start(&[]);
    let hello = hello(&site);
    eventually("the thread has worked", || {
        for _ in 0..50 {
            let mut socket = socket(&site.https);
            socket.write_all(&hello).unwrap();
            socket.read_exact(&mut [0]).unwrap();
        }
        (ticks(&agent, "tls") > 10).then_some(())
    });
}
