//! Attacks five encrypted agents, first as a stranger and then as a thief of their key.
//!
//! `SOAK=1` sends ten million forged packets instead of twenty thousand.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use tidings::trials::Thief;
use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::base::hash::HashKey;
use tidings_proto::detection::message::{Fingerprints, Ping, put_verdict};
use tidings_proto::dissemination::pull::Pull;
use tidings_proto::membership::facts::Facts;
use tidings_proto::membership::record::{
    Accusers, Cause, Precedence, Standing, put_record, record_checksum,
};
use tidings_proto::state::entry::{Entry, Superseded};
use tidings_proto::wire::packet::{begin, seal};
use tidings_proto::{NodeId, Time};
use tidings_sweep::soak;

use crate::support::{
    Agent, Dice, eventually, free_address, run, say, try_request_with, wait_until_read,
};

const AGENTS: usize = 5;
const CLUSTER: &str = "tidings";
const SECRET: &str = "s3cret";

/// Five agents with one keyring. All others reach the first one through a tap.
struct Fixture {
    dir: tempfile::TempDir,
    keyring: PathBuf,
    agents: Vec<Agent>,
    tap: Tap,
}

impl Fixture {
    fn start() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let keyring = dir.path().join("tidings.key");
        assert!(run(&["keyring", "add", keyring.to_str().unwrap()]).status.success());
        let tap = Tap::start(free_address().parse().unwrap());
        let mut fixture = Fixture { dir, keyring, agents: Vec::new(), tap };
        let (bind, advertise) = (fixture.tap.to.to_string(), fixture.tap.addr.to_string());
        fixture.add(0, &["--bind", &bind, "--advertise", &advertise]);
        for index in 1..AGENTS {
            let seed = fixture.tap.addr.to_string();
            fixture.add(index, &["--bind", &free_address(), "--join", &seed]);
        }
        fixture.all_meet();
        fixture
    }

    fn add(&mut self, index: usize, flags: &[&str]) {
        let data = self.dir.path().join(format!("data{index}"));
        let files = ["--keyring", self.keyring.to_str().unwrap(), "--data-dir"];
        let flags = [&files[..], &[data.to_str().unwrap()], flags].concat();
        self.agents.insert(index, Agent::start(&format!("n{index}"), &flags));
    }

    /// The id of a member that has joined and left. Updates from unknown ids are dropped.
    fn former_member(&mut self) -> NodeId {
        let seed = self.agents[1].gossip.clone();
        self.add(AGENTS, &["--bind", &free_address(), "--join", &seed]);
        let (id, name) = (self.id(AGENTS), format!("n{AGENTS}"));
        let mut former = self.agents.pop().unwrap();
        let all_see = |status| self.agents.iter().all(|it| it.sees(&name, status)).then_some(());
        eventually("it joins", || all_see("alive"));
        former.signal("TERM");
        assert_eq!(former.wait(), Some(0));
        eventually("it leaves", || all_see("left"));
        id
    }

    fn all_meet(&self) {
        for agent in &self.agents {
            eventually("all members are alive and ready", || {
                let statuses = agent.statuses();
                let alive = statuses.iter().filter(|(_, status)| status == "alive").count();
                let ready = agent.get("/readyz").status == 200;
                (alive == AGENTS && ready).then_some(())
            });
        }
    }

    /// Writes a key at one agent, and waits until all have the value.
    fn write(&self, at: usize, key: &str, value: &str) {
        let path = format!("/v1/kv/{key}");
        assert_eq!(self.agents[at].put(&path, value.as_bytes()).status, 200);
        for agent in &self.agents {
            let read = || agent.get(&format!("{path}?raw")).text();
            eventually("the value arrives", || (read() == value).then_some(()));
        }
    }

    fn id(&self, index: usize) -> NodeId {
        NodeId::parse(self.status(index)["id"].as_str().unwrap()).unwrap()
    }

    fn status(&self, index: usize) -> Value {
        self.agents[index].get("/v1/tidings/status").json()
    }

    fn counter(&self, index: usize, name: &str) -> u64 {
        counter(&self.agents[index], name)
    }

    /// Names that any agent declared failed.
    fn failed(&self) -> Vec<String> {
        let logs: Vec<String> = self.agents.iter().map(Agent::log).collect();
        let lines = logs.iter().flat_map(|log| log.lines());
        lines.filter(|line| line.contains(" failed name=")).map(str::to_owned).collect()
    }
}

fn counter(agent: &Agent, name: &str) -> u64 {
    let metrics = agent.get("/metrics").text();
    let line = metrics.lines().find(|line| line.starts_with(name)).expect(name);
    line.rsplit(' ').next().unwrap().parse::<f64>().unwrap() as u64
}

fn resident(agent: &Agent) -> u64 {
    counter(agent, "process_resident_memory_bytes")
}

/// Stands on the way to an agent and records everything that is sent to it.
struct Tap {
    addr: SocketAddr,
    to: SocketAddr,
    datagrams: Arc<Mutex<Vec<Vec<u8>>>>,
    streams: Arc<Mutex<Vec<u8>>>,
}

impl Tap {
    fn start(to: SocketAddr) -> Tap {
        let (listener, socket) = free_port();
        let addr = socket.local_addr().unwrap();
        let tap = Tap { addr, to, datagrams: Arc::default(), streams: Arc::default() };
        let (datagrams, streams) = (Arc::clone(&tap.datagrams), Arc::clone(&tap.streams));
        thread::spawn(move || carry_datagrams(&socket, to, &datagrams));
        thread::spawn(move || {
            while let Ok((near, _)) = listener.accept() {
                let Ok(far) = TcpStream::connect(to) else { continue };
                for (mut from, mut to) in [
                    (near.try_clone().unwrap(), far.try_clone().unwrap()),
                    (far.try_clone().unwrap(), near.try_clone().unwrap()),
                ] {
                    let streams = Arc::clone(&streams);
                    thread::spawn(move || {
                        let mut bytes = vec![0; 65_536];
                        while let Ok(len @ 1..) = from.read(&mut bytes) {
                            streams.lock().unwrap().extend_from_slice(&bytes[..len]);
                            if to.write_all(&bytes[..len]).is_err() {
                                break;
                            }
                        }
                        let _ = to.shutdown(std::net::Shutdown::Write);
                    });
                }
            }
        });
        tap
    }

    fn recorded(&self) -> Vec<Vec<u8>> {
        self.datagrams.lock().unwrap().clone()
    }
}

/// Sockets on a port that nobody else uses.
fn free_port() -> (TcpListener, UdpSocket) {
    eventually("a port is free for both", || {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = UdpSocket::bind(listener.local_addr().unwrap()).ok()?;
        Some((listener, socket))
    })
}

/// Each peer has its own socket, so that replies can be routed back.
fn carry_datagrams(near: &UdpSocket, to: SocketAddr, recorded: &Mutex<Vec<Vec<u8>>>) {
    let (mut ways, mut packet) = (BTreeMap::new(), vec![0; 2048]);
    while let Ok((len, peer)) = near.recv_from(&mut packet) {
        recorded.lock().unwrap().push(packet[..len].to_vec());
        let far = ways.entry(peer).or_insert_with(|| {
            let far = UdpSocket::bind("127.0.0.1:0").unwrap();
            far.connect(to).unwrap();
            let (near, back) = (near.try_clone().unwrap(), far.try_clone().unwrap());
            thread::spawn(move || {
                let mut packet = vec![0; 2048];
                while let Ok(len) = back.recv(&mut packet) {
                    let _ = near.send_to(&packet[..len], peer); // it may have ended
                }
            });
            far
        });
        let _ = far.send(&packet[..len]); // as above
    }
}

/// Sends packets no faster than the agent reads them.
struct Sender {
    socket: UdpSocket,
    sent: usize,
}

impl Sender {
    fn new() -> Sender {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        Sender { socket, sent: 0 }
    }

    fn send(&mut self, packet: &[u8], to: &str) {
        self.socket.send_to(packet, to).unwrap();
        self.sent += 1;
        if self.sent.is_multiple_of(200) {
            wait_until_read(to);
        }
    }

    /// Agents of other tests may still send to the last user of this port.
    fn got_no_answer(&self, agents: &[Agent]) -> bool {
        while let Ok((_, from)) = self.socket.recv_from(&mut [0; 2048]) {
            if agents.iter().any(|agent| agent.gossip == from.to_string()) {
                return false;
            }
        }
        true
    }
}

/// A packet in the name of `sender`, as the core writes it.
fn plain(sender: NodeId, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let (mut bytes, key) = (Vec::new(), HashKey::for_cluster(CLUSTER));
    let start = begin(&mut bytes, &key, sender);
    write(&mut bytes);
    seal(&mut bytes, start, &key);
    bytes
}

#[test]
fn a_stranger_changes_nothing_and_learns_nothing() {
    let mut fixture = Fixture::start();
    fixture.write(1, SECRET, SECRET);
    fixture.write(1, "deleted", "value");
    assert_eq!(fixture.agents[2].request("DELETE", "/v1/kv/deleted", b"").status, 200);
    let is_deleted = |agent: &Agent| agent.get("/v1/kv/deleted").status == 404;
    for agent in &fixture.agents {
        eventually("the delete arrives", || is_deleted(agent).then_some(()));
    }
    nobody_reads_the_network(&fixture);
    let mut stranger = Sender::new();
    recorded_packets_count_once(&mut fixture, &mut stranger);
    plaintext_gets_no_answer(&fixture, &mut stranger);
    nobody_joins_without_the_key(&fixture);
    silent_connections_hold_nothing(&fixture);
    no_web_page_gets_in(&fixture);
    only_the_owner_reads_the_files(&fixture);

    assert!(stranger.got_no_answer(&fixture.agents));
    assert!(fixture.agents.iter().all(is_deleted), "a deleted key came back");
    fixture.all_meet();
    fixture.write(3, "after", "value");
    assert_eq!(fixture.failed(), Vec::<String>::new());
}

fn nobody_reads_the_network(fixture: &Fixture) {
    let datagrams =
        eventually("some traffic", || Some(fixture.tap.recorded()).filter(|all| all.len() > 10));
    assert!(datagrams.iter().all(|datagram| datagram[0] == 2));
    let streams = fixture.tap.streams.lock().unwrap().clone();
    for bytes in datagrams.iter().chain([&streams]) {
        for word in [SECRET, "deleted"] {
            let found = bytes.windows(word.len()).any(|window| window == word.as_bytes());
            assert!(!found, "{word} is readable");
        }
    }
}

/// Sends them again to the same agent, to another one, and to one that has restarted.
fn recorded_packets_count_once(fixture: &mut Fixture, stranger: &mut Sender) {
    let recorded = fixture.tap.recorded();
    let replayed = |fixture: &Fixture| fixture.counter(0, "tidings_drop_replayed_total");
    let before = replayed(fixture);
    let real = fixture.tap.to.to_string();
    recorded.iter().for_each(|packet| stranger.send(packet, &real));
    eventually("all are dropped", || {
        (replayed(fixture) >= before + recorded.len() as u64).then_some(())
    });
    // Agents that see them for the first time may answer.
    let (other, mut second) = (fixture.agents[1].gossip.clone(), Sender::new());
    recorded.iter().for_each(|packet| second.send(packet, &other));
    let bind = fixture.agents[4].gossip.clone();
    fixture.agents[4].signal("TERM");
    assert_eq!(fixture.agents[4].wait(), Some(0));
    fixture.agents.remove(4);
    let seed = fixture.tap.addr.to_string();
    fixture.add(4, &["--bind", &bind, "--join", &seed]);
    recorded.iter().for_each(|packet| second.send(packet, &bind));
    fixture.all_meet();
    say(&format!("{} recorded packets sent again to three agents", recorded.len()));
}

fn plaintext_gets_no_answer(fixture: &Fixture, stranger: &mut Sender) {
    let plaintext = |fixture: &Fixture| fixture.counter(1, "tidings_drop_plain_total");
    let (before, to, sender) = (plaintext(fixture), &fixture.agents[1].gossip, fixture.id(2));
    let ping =
        Ping { seq: 1, target: fixture.id(1).short(), fingerprints: Fingerprints::default() };
    for _ in 0..100 {
        stranger.send(&plain(sender, |out| (0..20).for_each(|_| ping.put(out))), to);
        stranger.send(&plain(sender, |out| Pull::put(out, false, 1, std::iter::empty())), to);
    }
    eventually("they are counted", || (plaintext(fixture) >= before + 200).then_some(()));
    assert!(stranger.got_no_answer(&fixture.agents), "an answer to plaintext");
}

/// Not without a keyring, nor with one of its own, nor from another cluster with the same file.
fn nobody_joins_without_the_key(fixture: &Fixture) {
    let other = fixture.dir.path().join("other.key");
    assert!(run(&["keyring", "add", other.to_str().unwrap()]).status.success());
    let (ours, other) = (fixture.keyring.to_str().unwrap(), other.to_str().unwrap());
    for flags in [&[][..], &["--keyring", other], &["--keyring", ours, "--cluster", "another"]] {
        let outsider = Agent::start("outsider", flags);
        let seed = &fixture.agents[1].gossip;
        let refused = outsider.put(&format!("/v1/agent/join/{seed}"), b"").text();
        assert!(refused.contains("no key in common"), "{refused}");
        assert_eq!(outsider.get(&format!("/v1/kv/{SECRET}")).status, 404);
    }
    let anomalies = fixture.agents[1].get("/v1/tidings/anomalies").json();
    assert_eq!(anomalies[0]["kind"], "unknown_key");
    assert_eq!(anomalies[0]["source"], "127.0.0.1", "{anomalies}");
}

fn silent_connections_hold_nothing(fixture: &Fixture) {
    let (target, before) = (&fixture.agents[1], resident(&fixture.agents[1]));
    let mut open = Vec::new();
    for index in 0..400 {
        let mut stream = TcpStream::connect(&target.gossip).unwrap();
        let begun: &[u8] = match index % 3 {
            0 => &[],
            1 => &[0; 4],
            _ => &[0, 0, 32, 0, 1, 2, 3], // the length of 2 MiB of plaintext
        };
        let _ = stream.write_all(begun); // it may be cut off already
        open.push(stream);
    }
    let start = Instant::now();
    let newcomer = Agent::start("n5", &["--keyring", fixture.keyring.to_str().unwrap()]);
    let joined = newcomer.put(&format!("/v1/agent/join/{}", target.gossip), b"");
    assert_eq!(joined.status, 200, "{}", joined.text());
    let (took, grown) = (start.elapsed(), resident(target).saturating_sub(before) >> 20);
    say(&format!("400 silent connections: a join takes {took:?}, {grown} MiB more"));
    assert!(took < Duration::from_secs(5) && grown < 8);
    assert_eq!(newcomer.put("/v1/agent/leave", b"").status, 200);
    for agent in &fixture.agents {
        eventually("it has left", || agent.sees("n5", "left").then_some(()));
    }
}

fn no_web_page_gets_in(fixture: &Fixture) {
    let ask = |headers: &str| {
        let path = format!("/v1/kv/{SECRET}?raw");
        try_request_with(&fixture.agents[1].http, "GET", &path, headers, b"").unwrap()
    };
    for (headers, expected) in [
        ("Host: evil.example", 421),
        ("Host: [::1].evil.example", 421),
        ("Host: localhost\r\nHost: localhost", 400),
        ("Host: localhost\r\nOrigin: http://evil.example", 403),
        ("Host: localhost\r\nSec-Fetch-Site: cross-site", 403),
        ("Host: localhost\r\nX-Forwarded-For: 10.0.0.9", 403),
    ] {
        let answer = ask(headers);
        assert_eq!(answer.status, expected, "{headers}");
        assert!(!answer.text().contains(SECRET));
    }
}

fn only_the_owner_reads_the_files(fixture: &Fixture) {
    let data = fixture.dir.path().join("data1");
    let files = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path());
    for path in files.chain([data.clone(), fixture.keyring.clone()]) {
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{}: {mode:o}", path.display());
    }
}

/// The agent is alone, so every packet that its core sees is one that should not pass.
#[test]
fn no_forged_packet_passes() {
    let dir = tempfile::tempdir().unwrap();
    let keyring = dir.path().join("tidings.key");
    assert!(run(&["keyring", "add", keyring.to_str().unwrap()]).status.success());
    let agent = Agent::start("a", &["--keyring", keyring.to_str().unwrap()]);
    let count = if soak() { 10_000_000 } else { 20_000 };
    let (mut thief, mut stranger) = (Thief::new(&keyring, CLUSTER).unwrap(), Sender::new());
    let mut other = Thief::new(&keyring, "another cluster").unwrap();
    let id = NodeId::from_u128(7);
    let ping = plain(id, |out| {
        Ping { seq: 1, target: 1, fingerprints: Fingerprints::default() }.put(out);
    });
    let (valid, foreign) = (thief.encrypt(&ping), other.encrypt(&ping));
    let (mut dice, mut before) = (Dice::new(1), 0);
    for index in 0..count {
        let mut packet = valid.clone();
        match index % 4 {
            0 => packet[dice.below(valid.len())] ^= 1 << dice.below(8),
            1 => packet.truncate(dice.below(valid.len())),
            2 => packet.clone_from(&foreign),
            _ => packet.iter_mut().skip(4).for_each(|byte| *byte = dice.roll() as u8),
        }
        stranger.send(&packet, &agent.gossip);
        if index == count / 10 {
            before = resident(&agent);
        }
    }
    let kinds = ["plain", "unknown_key", "broken"];
    let dropped = || -> u64 {
        kinds.iter().map(|kind| counter(&agent, &format!("tidings_drop_{kind}_total"))).sum()
    };
    eventually("all are dropped and counted", || (dropped() == count as u64).then_some(()));
    assert_eq!(counter(&agent, "tidings_datagrams_received_total"), 0);
    let grown = resident(&agent).saturating_sub(before) >> 10;
    say(&format!("{count} forged packets: none passed, {grown} KiB more memory"));
    assert!(grown < 1024);
    assert!(stranger.got_no_answer(std::slice::from_ref(&agent)));
    let alarms = agent.get("/v1/tidings/status").json()["alarms"].clone();
    let mut names: Vec<&str> =
        alarms.as_array().unwrap().iter().map(|alarm| alarm["alarm"].as_str().unwrap()).collect();
    names.retain(|name| *name != "paused"); // a busy machine causes this one
    names.sort();
    assert_eq!(names, ["broken_packet", "unknown_key"], "{alarms}");
}

/// A member that lies, or somebody who stole its key.
struct Liar {
    thief: Thief,
    sender: Sender,
    id: NodeId,
}

impl Liar {
    fn send(&mut self, to: &str, write: impl FnOnce(&mut Vec<u8>)) {
        let packet = self.thief.encrypt(&plain(self.id, write));
        self.sender.send(&packet, to);
    }
}

#[test]
#[ignore = "costly"]
fn an_attacker_with_a_stolen_key_is_contained_and_reported() {
    let mut fixture = Fixture::start();
    fixture.write(1, "before", "value");
    let thief = Thief::new(&fixture.keyring, CLUSTER).unwrap();
    let mut liar = Liar { thief, sender: Sender::new(), id: fixture.former_member() };
    false_verdicts_exclude_nobody(&fixture, &mut liar);
    timestamps_from_the_future_lose_no_write(&fixture, &mut liar);
    two_values_of_a_write_are_reported(&fixture, &mut liar);
    invented_members_direct_little_traffic(&fixture, &mut liar);
    packets_in_the_name_of_a_member_silence_it_briefly(&fixture, &mut liar);
    a_flood_is_dropped(&fixture, &mut liar);
    fixture.write(2, "after", "value");
    a_retired_member_comes_back(&mut fixture, &mut liar);

    let counts: BTreeMap<String, u64> = (0..AGENTS)
        .flat_map(|index| {
            let anomalies = fixture.agents[index].get("/v1/tidings/anomalies").json();
            anomalies.as_array().unwrap().clone()
        })
        .map(|anomaly| (anomaly["kind"].as_str().unwrap().to_owned(), anomaly["count"].as_u64()))
        .fold(BTreeMap::new(), |mut all, (kind, count)| {
            *all.entry(kind).or_default() += count.unwrap();
            all
        });
    say(&format!("reported: {counts:?}"));
    for kind in ["forged_accusation", "two_values", "clock_ahead", "flood"] {
        assert!(counts[kind] > 0, "{kind}: {counts:?}");
    }
}

/// Two members are said to have accused a third one, again and again.
fn false_verdicts_exclude_nobody(fixture: &Fixture, liar: &mut Liar) {
    let (victim, mut accusers) = (fixture.id(3), Accusers::default());
    for accuser in [1, 2] {
        accusers.add(fixture.id(accuser), Cause::Silence);
    }
    // An agent reports this once it is sure that no earlier process accused in its name.
    eventually("the accusers report it", || {
        for _ in 0..10 {
            let incarnation = fixture.status(3)["incarnation"].as_u64().unwrap();
            for agent in &fixture.agents[1..3] {
                liar.send(&agent.gossip, |out| put_verdict(out, victim, incarnation, &accusers, 2));
            }
            sleep(Duration::from_millis(50));
        }
        (fixture.counter(1, "tidings_accusations_forged_total") > 0).then_some(())
    });
    assert_eq!(fixture.failed(), Vec::<String>::new());
}

fn entry(writer: NodeId, seq: u64, (key, value): (&str, &str), wall_ms: u64) -> Entry {
    Entry {
        keyspace: "kv".into(),
        key: key.as_bytes().into(),
        value: Some(value.as_bytes().into()),
        merged: None,
        timestamp: Hlc::new(wall_ms, 0),
        dot: Dot { origin: writer, seq },
        group: (seq, 1),
        superseded: Superseded::default(),
        fields: Default::default(),
    }
}

fn send_entry(fixture: &Fixture, liar: &mut Liar, entry: &Entry) {
    let key = HashKey::for_cluster(CLUSTER);
    liar.send(&fixture.agents[1].gossip, |out| entry.put(out, &key, Time::from_secs(1)));
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

fn timestamps_from_the_future_lose_no_write(fixture: &Fixture, liar: &mut Liar) {
    for (seq, wall_ms) in [(1, (1 << 47) - 1), (2, now_ms() + 3_600_000)] {
        send_entry(fixture, liar, &entry(liar.id, seq, ("future", "lie"), wall_ms));
    }
    eventually("the clock is reported", || {
        (fixture.counter(1, "tidings_clock_alarms_total") > 0).then_some(())
    });
    fixture.write(1, "future", "truth");
    fixture.write(4, "future", "truth again");
}

fn two_values_of_a_write_are_reported(fixture: &Fixture, liar: &mut Liar) {
    let wall_ms = now_ms();
    eventually("two values are reported", || {
        for value in ["a", "b"] {
            send_entry(fixture, liar, &entry(liar.id, 3, ("twice", value), wall_ms));
        }
        (fixture.counter(1, "tidings_entries_contradicted_total") > 0).then_some(())
    });
}

/// All at the address of a third party, while there are updates to send.
fn invented_members_direct_little_traffic(fixture: &Fixture, liar: &mut Liar) {
    let third_party = UdpSocket::bind("127.0.0.1:0").unwrap();
    third_party.set_read_timeout(Some(Duration::from_millis(10))).unwrap();
    let (addr, key) = (third_party.local_addr().unwrap(), HashKey::for_cluster(CLUSTER));
    let mut sent = 0;
    for n in 0..100u128 {
        let id = NodeId::from_u128(n << 64 | 1 << 100 | n);
        let accepted = Hlc::new(now_ms(), 0);
        let tags = BTreeMap::new();
        let facts = Facts::new(id, &format!("x{n}"), addr, 1, accepted, None, &tags).unwrap();
        let alive = Precedence::new(1, Standing::Alive, record_checksum(&key, 1, &facts.bytes));
        liar.send(&fixture.agents[1].gossip, |out| {
            put_record(out, alive, &facts.bytes, &Accusers::default());
            sent += out.len();
        });
    }
    let (mut received, end) = (0, Instant::now() + Duration::from_secs(3));
    let mut packet = [0; 2048];
    for n in 0.. {
        let path = format!("/v1/kv/load{}", n % 20);
        assert_eq!(fixture.agents[n % AGENTS].put(&path, &[b'v'; 100]).status, 200);
        while let Ok((len, _)) = third_party.recv_from(&mut packet) {
            received += len;
            if Instant::now() > end {
                break;
            }
        }
        if Instant::now() > end {
            break;
        }
    }
    say(&format!("100 invented members, {sent} bytes: {received} bytes to a third party in 3 s"));

    // Each agent may send an unheard address 16 packets of the tree and 8 rounds of gossip. If these
    // are full, as on a busy machine, that makes 34 kB. Rounds of several packets and pings add to it.
    assert!(received < AGENTS * 50_000, "{received} bytes");
}

/// Its own packets seem old to the others until it next sends a request.
fn packets_in_the_name_of_a_member_silence_it_briefly(fixture: &Fixture, liar: &mut Liar) {
    let (own, member) = (liar.id, fixture.id(2));
    liar.id = member;
    for agent in &fixture.agents {
        liar.send(&agent.gossip, |_| {});
    }
    liar.id = own;
    sleep(Duration::from_secs(2));
    fixture.write(2, "heard", "value");
    assert!(!fixture.failed().iter().any(|line| line.contains("n2")), "{:?}", fixture.failed());
}

fn a_flood_is_dropped(fixture: &Fixture, liar: &mut Liar) {
    eventually("the flood is limited", || {
        for _ in 0..2000 {
            liar.send(&fixture.agents[1].gossip, |out| out.extend([7; 1000]));
        }
        (fixture.counter(1, "tidings_drop_limited_total") > 0).then_some(())
    });
}

/// The others believe that an operator has removed it. It gets a new identity and keeps its data.
fn a_retired_member_comes_back(fixture: &mut Fixture, liar: &mut Liar) {
    let (old, key) = (fixture.id(3), HashKey::for_cluster(CLUSTER));
    let addr: SocketAddr = fixture.agents[3].gossip.parse().unwrap();
    let accepted = Hlc::new(now_ms(), 0);
    let facts = Facts::new(old, "n3", addr, 1, accepted, None, &BTreeMap::new()).unwrap();
    let incarnation = fixture.status(3)["incarnation"].as_u64().unwrap() + 1;
    let sum = record_checksum(&key, incarnation, &facts.bytes);
    let retired = Precedence::new(incarnation, Standing::Retired, sum);
    for agent in &fixture.agents {
        liar.send(&agent.gossip, |out| {
            put_record(out, retired, &facts.bytes, &Accusers::default());
        });
    }
    eventually("n3 has a new identity", || (fixture.id(3) != old).then_some(()));
    for agent in &fixture.agents {
        eventually("n3 is a member again", || agent.sees("n3", "alive").then_some(()));
        let value = || agent.get("/v1/kv/before?raw").text();
        eventually("the data is there", || (value() == "value").then_some(()));
    }
}
