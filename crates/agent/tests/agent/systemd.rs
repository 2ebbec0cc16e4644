//! Tests what an agent reports to systemd, with a socket in its place.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

use crate::support::{Agent, one_line_failure, random_seed, tidings};

/// Reads messages until one contains `wanted`.
fn expect(socket: &UnixDatagram, wanted: &str) {
    let deadline = Instant::now() + Duration::from_secs(20);
    let mut message = [0; 1024];
    while Instant::now() < deadline {
        if let Ok(size) = socket.recv(&mut message)
            && String::from_utf8_lossy(&message[..size]).contains(wanted)
        {
            return;
        }
    }
    panic!("the agent never sent {wanted}");
}

#[test]
fn an_agent_reports_that_it_is_ready_alive_and_stopping() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    supervise(&UnixDatagram::bind(&path).unwrap(), path.to_str().unwrap());
}

#[test]
fn an_agent_reports_to_an_abstract_socket() {
    let name = format!("tidings-test-{}", random_seed());
    let addr = SocketAddr::from_abstract_name(&name).unwrap();
    supervise(&UnixDatagram::bind_addr(&addr).unwrap(), &format!("@{name}"));
}

fn supervise(socket: &UnixDatagram, name: &str) {
    socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let mut program = tidings();
    program.env("NOTIFY_SOCKET", name).env("WATCHDOG_USEC", "600000");
    let agent = Agent::start_by(program, "supervised", &[]);
    expect(socket, "READY=1");
    (0..3).for_each(|_| expect(socket, "WATCHDOG=1"));
    agent.signal("TERM");
    expect(socket, "STOPPING=1");
}

#[test]
fn a_reload_by_the_unit_waits_for_its_result() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("agent.toml");
    let in_unit = || {
        let mut program = tidings();
        program.env("TIDINGS_RELOAD_SOCKET", dir.path().join("reload"));
        program
    };
    let reload = |settings: &str| {
        std::fs::write(&file, settings).unwrap();
        in_unit().arg("reload").output().unwrap()
    };
    // The second agent finds the socket of the first one, which was killed.
    for _ in 0..2 {
        assert!(one_line_failure(&reload(""), 1).contains("TIDINGS_RELOAD_SOCKET"));
        let agent = Agent::start_by(in_unit(), "a", &["--config", file.to_str().unwrap()]);
        assert!(one_line_failure(&reload("fanuot = 3"), 1).contains("nothing changed"));
        assert!(reload("tags.role = 'web'").status.success());
        assert_eq!(agent.get("/v1/tidings/status").json()["tags"]["role"], "web");
    }
}
