//! The Redis port of real agents: sockets, quorums, tokens and bad input. Tests that only send
//! commands are in `crates/redis/tests/port/`, and `tests/redis/run` compares them with Valkey.

mod audit;
mod client;
mod databases;
mod dev;
mod limits;
mod pubsub;
mod rechecks;
mod refusals;
#[cfg(target_os = "linux")]
mod threads;
mod tls;
mod transactions;
mod users;

use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use self::client::{Client, port_of};
use crate::support::{Agent, eventually, one_line_failure, run};

const PORT: [&str; 2] = ["--redis", "127.0.0.1:0"];

fn command(agent: &Agent, words: &[&str]) -> bool {
    let address = format!("http://{}", agent.http);
    run(&[&["--http-addr", &address], words].concat()).status.success()
}

/// Returns its path.
fn private_file(folder: &Path, name: &str, text: &str) -> String {
    let file = folder.join(name);
    std::fs::write(&file, text).unwrap();
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o600)).unwrap();
    file.to_str().unwrap().to_owned()
}

fn lone_store(folder: &Path, more: &[&str]) -> Agent {
    let data = folder.join("data");
    let flags = ["--store", "--voter", "--data-dir", data.to_str().unwrap()];
    let agent = Agent::start("a", &[&flags, &PORT[..], more].concat());
    eventually("a log", || command(&agent, &["consensus", "init", "a"]).then_some(()));
    eventually("a ring", || command(&agent, &["ring", "commit"]).then_some(()));
    agent
}

/// Three members of a store, and an agent that only passes requests on.
fn cluster(folder: &Path) -> [Agent; 4] {
    let member = |name: &str, more: &[&str]| {
        let data = folder.join(name);
        let flags = ["--store", "--voter", "--data-dir", data.to_str().unwrap()];
        Agent::start(name, &[&flags, &PORT[..], more].concat())
    };
    let a = member("a", &[]);
    let join = ["--join", a.gossip.as_str()];
    let (b, c) = (member("b", &join), member("c", &join));
    let gateway = Agent::start("gateway", &[join, PORT].concat());
    eventually("a log", || command(&a, &["consensus", "init", "a", "b", "c"]).then_some(()));
    eventually("a ring of three", || {
        let is_committed = command(&a, &["ring", "commit"]);
        (is_committed && Client::of(&gateway).ask("QUORUM").starts_with("*[n :3")).then_some(())
    });
    [a, b, c, gateway]
}

#[test]
fn an_agent_without_a_store_serves_the_keys_of_the_ring() {
    let folder = tempfile::tempdir().unwrap();
    let [a, mut b, mut c, gateway] = cluster(folder.path());
    let mut client = Client::of(&gateway);
    client.wait_for("QUORUM W 3", "+OK");
    client.wait_for("SET ready 1", "+OK");
    let mut client = Client::of(&gateway);
    client.check("INCR a -> :1\nINCR b -> :1");

    let primaries = |client: &mut Client<_>| {
        let slots = client.ask("CLUSTER SLOTS");
        let has = |agent| slots.contains(&format!("*[{} ", port_of(agent).replace(':', " :")));
        [&a, &gateway].map(has)
    };
    eventually("three primaries", || (client.ask("CLUSTER INFO").contains("size:3")).then_some(()));
    assert_eq!(primaries(&mut client), [true, false]);
    assert!(!a.get("/v1/tidings/members").json().to_string().contains(".redis"));

    in_cluster_mode_an_agent_outside_the_ring_redirects(&a);

    // A write that is on its way to a dead replica has an uncertain outcome.
    let kill = |agent: &mut Agent, name: &str| {
        agent.kill();
        let has_failed = || a.sees(name, "failed") && gateway.sees(name, "failed");
        eventually("the others know of the failure", || has_failed().then_some(()));
    };
    kill(&mut b, "b");
    client.expect(&[
        ("SET k one", "+OK"),
        ("GET k", "one"),
        ("WAIT 2 1", ":1"),
        ("WAIT 2 0", "-ERR"),
    ]);
    eventually("INFO counts the keys without b", || {
        let keys = format!("db0:keys={},", &client.ask("DBSIZE")[1..]);
        client.ask("INFO").contains(&keys).then_some(())
    });
    kill(&mut c, "c");
    let refusal = client.ask("INCR n");
    assert!(refusal.starts_with("-NOREPLICAS no quorum, and nothing was changed"), "{refusal}");
    assert!(refusal.contains("b does not") && refusal.contains("c does not"), "{refusal}");
    client.expect(&[
        ("SET other 1", "-UNAVAILABLE no quorum, and nothing was changed"),
        ("DEL x y", "-UNAVAILABLE no quorum, and nothing was changed"),
        ("QUORUM R 4", "-ERR R '4': expected 1 to 3"),
        ("QUORUM R 1", "+OK"),
        ("GET k", "one"),
        ("QUORUM SLOPPY", "+OK"),
        ("QUORUM", "*[n :3 r :2 w :2 quorum sloppy]"),
        ("SET k two", "+OK"),
        ("FLUSHALL", "-UNAVAILABLE"),
    ]);
    eventually("one primary", || client.ask("CLUSTER NODES").contains(" 0-16383\n").then_some(()));
    assert_eq!(primaries(&mut client), [true, false]);
}

fn in_cluster_mode_an_agent_outside_the_ring_redirects(member: &Agent) {
    let flags = [PORT, ["--redis-mode", "cluster"], ["--join", &member.gossip]];
    let outsider = Agent::start("outsider", &flags.concat());
    let mut client = Client::of(&outsider);
    // This key is in slot 0, whose primary comes first in the map.
    eventually("MOVED names the primary", || {
        let primary = client.ask("GET 3560").strip_prefix("-MOVED 0 ")?.replace(':', " :");
        client.ask("CLUSTER SLOTS").split("*[").nth(3)?.starts_with(&primary).then_some(())
    });
    client.expect(&[("MSET foo 1 bar 2", "-MOVED 12182 "), ("PING", "+PONG")]);
    Client::of(member).expect(&[("EXISTS foo bar", ":0")]);
}

#[test]
fn bad_requests_get_an_error_and_run_nothing() {
    let agent = Agent::start("a", &PORT);
    let mut client = Client::of(&agent);
    client.expect(&[("GET k", "-UNAVAILABLE the store has no layout yet"), ("ECHO 'a b'", "a b")]);
    client.send("*2\r\n$4\r\nECHO\r\n$1800000\r\n");
    assert!(
        client.reply().starts_with("-ERR an argument of 1800000 bytes: expected at most 1572864 ")
    );
    client.send("QUIT\r\n".repeat(300_000) + "\r\n");
    client.expect(&[("PING", "+PONG"), ("QUIT", "+OK")]);
    assert!(client.has_ended());

    let mut client = Client::of(&agent);
    client.send("*1\r\n".repeat(10_000));
    assert_eq!(client.reply(), "-ERR Protocol error: expected '$', got '*'");
    assert!(client.has_ended());

    for method in ["POST", "GET", "SET"] {
        let mut client = Client::of(&agent);
        client.send(format!("{method} / HTTP/1.1\r\nHost: localhost\r\n\r\nPING\r\n"));
        assert!(client.has_ended(), "{method}");
    }
}

#[test]
fn a_client_may_send_before_it_reads_but_not_without_limit() {
    let agent = Agent::start("a", &PORT);
    let mut client = Client::of(&agent);
    let text = "x".repeat(1 << 18);
    let echo = format!("*2\r\n$4\r\nECHO\r\n${}\r\n{text}\r\n", text.len());
    (0..48).for_each(|_| client.send(&echo));
    assert!((0..48).all(|_| client.reply() == text));

    let stream = client.0.get_mut();
    stream.set_write_timeout(Some(Duration::from_millis(300))).unwrap();
    let sent = (0..400).take_while(|_| stream.write_all(echo.as_bytes()).is_ok()).count();
    assert!(sent < 400, "the agent has taken 100 MiB that it cannot answer");
    assert_eq!(Client::of(&agent).ask("PING"), "+PONG");
}

/// All values that these clients ask for would take 3 GiB.
#[test]
#[cfg(target_os = "linux")]
fn clients_that_never_read_large_values_hold_bounded_memory() {
    let folder = tempfile::tempdir().unwrap();
    let agent = lone_store(folder.path(), &[]);
    let (mut client, value) = (Client::of(&agent), "v".repeat(512 * 1024));
    client.wait_for("SET ready 1", "+OK");
    (0..64).for_each(|key| client.wait_for(&format!("SET {key} {value}"), "+OK"));
    let gets: String = (0..64).map(|key| format!("GET {key}\r\n")).collect();
    let mget = (0..32).fold("MGET".to_owned(), |text, key| format!("{text} {key}")) + "\r\n";
    let mut idle: Vec<_> = (0..128).map(|_| Client::of(&agent)).collect();
    idle.iter_mut().zip([&gets, &mget].iter().cycle()).for_each(|(it, text)| it.send(text));
    // Each has the start of a reply, or has lost its connection.
    idle.iter().for_each(|it| _ = it.0.get_ref().peek(&mut [0]));
    assert_eq!(client.ask("GET ready"), "1");
    let peak = crate::bounds::memory_mib(&agent, "VmHWM:");
    assert!(peak < 1200, "{peak} MiB");
}

#[test]
fn tokens_guard_the_port_and_a_reload_revokes_them() {
    let folder = tempfile::tempdir().unwrap();
    let file =
        private_file(folder.path(), "tokens", "read the-read-token\nwrite the-write-token\n");
    let agent = Agent::start("a", &[PORT, ["--http-tokens", &file]].concat());
    let (mut reader, mut writer) = (Client::of(&agent), Client::of(&agent));
    reader.send("*2\r\n$4\r\nAUTH\r\n$5000\r\n");
    assert!(reader.reply().starts_with("-NOAUTH"));
    reader.send("x".repeat(5000) + "\r\n");
    reader.expect(&[
        ("PING", "-NOAUTH"),
        ("LPOP k", "-ERR"),
        ("GET k", "-NOAUTH"),
        ("CLUSTER NODES", "-NOAUTH"),
        ("HELLO 3", "-NOAUTH"),
        ("HELLO 3 AUTH default wrong", "-WRONGPASS"),
        ("AUTH the-read-token", "+OK"),
        ("AUTH wrong", "-WRONGPASS"),
        ("GET k", "-UNAVAILABLE the store has no layout"),
        ("SET k v", "-NOPERM"),
        ("GETEX k PERSIST", "-NOPERM"),
        ("DEL k l", "-NOPERM"),
    ]);
    assert_eq!(refusals::counted(&agent, false), "");
    assert!(writer.ask("HELLO 3 AUTH anyone the-write-token").starts_with("%[server tidings"));
    writer.expect(&[("SET k v", "-UNAVAILABLE the store has no layout"), ("CLIENT GETNAME", "_")]);

    std::fs::write(&file, "read the-write-token\n").unwrap();
    agent.signal("HUP");
    reader.wait_for("PING", "-NOAUTH Authentication required.");
    writer.expect(&[("PING", "+PONG"), ("SET k v", "-NOPERM")]);
}

#[test]
fn the_port_is_off_by_default_and_needs_tokens_beyond_loopback() {
    assert!(!Agent::start("a", &[]).log().contains("redis"));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("agent.toml");
    std::fs::write(&file, "redis = \"0.0.0.0:6379\"\n").unwrap();
    let output = run(&["validate", file.to_str().unwrap()]);
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(!output.status.success() && text.contains("--http-tokens FILE as well"), "{text}");
    let refusal = one_line_failure(&run(&["agent", "--redis", "6379"]), 2);
    assert!(refusal.contains("IP:PORT such as 127.0.0.1:6379"), "{refusal}");
}
