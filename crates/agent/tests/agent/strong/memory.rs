//! Voters whose memory holds less than the state machine allows.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use serde_json::json;

use crate::support::{Agent, Answer, PATIENCE, eventually, tidings};
use crate::voters::Voters;

const FLAGS: [&str; 4] = ["--strong", "s/", "--profile", "lan"];
const SMALL: &str = "-d 131072";
const VALUE_BYTES: usize = 400_000;

#[test]
#[ignore = "costly"]
fn full_voters_stay_up_keep_their_locks_restart_and_accept_deletes() {
    let mut voters = Voters::start_by(|_| limited(SMALL), 3, &FLAGS);
    voters.init();
    let holder = lock(&voters.agents[0], "held");

    let written = std::thread::scope(|scope| {
        let writers = voters.agents.iter().map(|agent| scope.spawn(|| fill(agent).0));
        Vec::from_iter(writers)
            .into_iter()
            .flat_map(|writer| writer.join().unwrap())
            .collect::<Vec<_>>()
    });
    assert!(written.len() * VALUE_BYTES > 12 << 20, "only {} keys fit", written.len());
    eventually("the health status warns", || {
        voters.agents[0]
            .get("/v1/tidings/verdict")
            .text()
            .contains("consensus_nearly_full")
            .then_some(())
    });
    lock(&voters.agents[0], "later");
    assert_eq!(ask(&voters.agents[0], "PUT", "kv/gossip", b"small").status, 200);

    // Overwrites add nothing, but after 64 MiB of them each voter takes a snapshot.
    for _ in 0..170 - written.len() {
        assert_eq!(ask(&voters.agents[0], "PUT", &written[0], &[2; VALUE_BYTES]).status, 200);
    }
    std::thread::scope(|scope| {
        for agent in voters.agents.iter().cycle().take(6) {
            scope.spawn(|| {
                assert_eq!(ask(agent, "GET", "tidings/consensus/backup", b"").status, 200);
            });
        }
    });
    for at in 0..3 {
        eventually("a snapshot", || voters.data_dir(at).join("consensus.snapshot").metadata().ok());
    }

    (0..3).for_each(|at| voters.restart(at));
    for agent in &voters.agents {
        assert_eq!(ask(agent, "GET", "kv/s/held", b"").json()[0]["Session"], holder);
    }
    let agent = &voters.agents[0];
    let keys = ask(agent, "GET", "kv/s/fill/?keys", b"").text();
    assert!(written.iter().all(|path| keys.contains(&format!("{:?}", &path["kv/".len()..]))));

    assert_eq!(ask(agent, "PUT", &format!("session/renew/{holder}"), b"").status, 200);
    assert_eq!(ask(agent, "PUT", &format!("kv/s/held?release={holder}"), b"done").status, 200);
    assert_eq!(ask(agent, "DELETE", "kv/s/fill/?recurse", b"").status, 200);
    assert_eq!(ask(agent, "PUT", "kv/s/new", &[3; VALUE_BYTES]).status, 200);
}

/// The capacity of a voter leaves room for three copies of its state, and a snapshot takes one.
#[test]
#[ignore = "costly"]
fn backups_take_two_copies_of_the_state_while_their_clients_are_slow() {
    // Just above a power of two, a buffer that doubles wastes the most.
    const VALUES: usize = (16 << 20) / VALUE_BYTES + 1;

    let voters = Voters::found(3, &FLAGS);
    for number in 0..VALUES {
        let path = format!("kv/s/{number}");
        assert_eq!(ask(&voters.agents[0], "PUT", &path, &[1; VALUE_BYTES]).status, 200);
    }

    for agent in &voters.agents {
        eventually("the voter has all values", || {
            let last = agent.get(&format!("/v1/kv/s/{}?stale&keys", VALUES - 1));
            (last.status == 200).then_some(())
        });
        leave_memory(agent, VALUES * VALUE_BYTES * 27 / 10);
    }

    let _unread = Vec::from_iter(voters.agents.iter().map(begin_backup));

    for agent in &voters.agents {
        assert_eq!(agent.get("/healthz").status, 200);
    }
}

#[test]
fn the_leader_refuses_what_a_smaller_follower_cannot_hold() {
    let program = |name: &str| if name == "c" { limited("-d 81920") } else { tidings() };
    let voters = Voters::start_by(program, 3, &FLAGS);
    voters.init();

    let (_, refusal) = fill(&voters.agents[0]);

    assert!(refusal.contains("the voter \"c\" has memory for only"), "{refusal}");
    assert_eq!(voters.agents[2].get("/healthz").status, 200);
}

#[test]
fn threads_reserve_no_heaps_of_their_own_in_a_limited_address_space() {
    let voters = Voters::start_by(|_| limited("-v 1048576"), 1, &["--store"]);
    voters.init();
    assert_eq!(voters.agents[0].put("/v1/kv/key", b"value").status, 200);

    // Such a heap is a mapping of nearly 64 MiB without any access.
    let maps = std::fs::read_to_string(format!("/proc/{}/maps", voters.agents[0].process.id()));
    for line in maps.unwrap().lines().filter(|line| line.contains("---p")) {
        let ends = line.split(['-', ' ']).map_while(|end| u64::from_str_radix(end, 16).ok());
        let ends = Vec::from_iter(ends);
        assert!(ends[1] - ends[0] < 32 << 20, "{line}");
    }
}

fn limited(limit: &str) -> Command {
    crate::support::tidings_under(&format!("ulimit {limit}"))
}

/// Limits a running agent to so many bytes beyond those that it uses now.
fn leave_memory(agent: &Agent, bytes: usize) {
    let pid = agent.process.id();
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let used = status.split_whitespace().skip_while(|word| *word != "VmData:").nth(1);
    let used_kib: usize = used.unwrap().parse().unwrap();

    let flags = [format!("--pid={pid}"), format!("--data={}", used_kib * 1024 + bytes)];
    assert!(Command::new("prlimit").args(flags).status().unwrap().success());
}

/// The agent has to keep the backup for as long as this connection is open.
fn begin_backup(agent: &Agent) -> TcpStream {
    const REQUEST: &[u8] = b"GET /v1/tidings/consensus/backup HTTP/1.1\r\nHost: localhost\r\n\r\n";

    eventually("a backup begins", || {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(REQUEST).unwrap();

        let mut start = [0; 12];
        stream.read_exact(&mut start).unwrap_or_else(|error| panic!("{error}: {}", agent.log()));
        (&start == b"HTTP/1.1 200").then_some(stream)
    })
}

/// Returns the paths of the acknowledged keys, and the refusal.
fn fill(agent: &Agent) -> (Vec<String>, String) {
    let mut written = Vec::new();
    for number in 0..200 {
        let path = format!("kv/s/fill/{}-{number}", agent.process.id());
        let answer = ask(agent, "PUT", &path, &[1; VALUE_BYTES]);
        if answer.status == 507 {
            return (written, answer.text());
        }

        assert_eq!(answer.status, 200, "{}", answer.text());
        written.push(path);
    }
    panic!("nothing was refused");
}

/// Returns the session.
fn lock(agent: &Agent, name: &str) -> String {
    let spec = json!({ "TTL": "1h", "NodeChecks": [], "Checks": [] }).to_string();
    let created = ask(agent, "PUT", "session/create", spec.as_bytes()).json();
    let session = created["ID"].as_str().unwrap().to_owned();

    let acquired = ask(agent, "PUT", &format!("kv/s/{name}?acquire={session}"), b"");
    assert_eq!(acquired.text().trim(), "true");
    session
}

/// All of these requests can be repeated after an election.
fn ask(agent: &Agent, method: &str, path: &str, body: &[u8]) -> Answer {
    eventually(path, || {
        let answer = agent.request(method, &format!("/v1/{path}"), body);
        (![500, 503].contains(&answer.status)).then_some(answer)
    })
}
