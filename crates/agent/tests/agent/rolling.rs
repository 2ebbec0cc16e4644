//! Restarts five agents under load, with `tidings can-stop` as the only wait.

use std::process::Output;
use std::sync::{Arc, RwLock, Weak};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use crate::support::{Agent, eventually, free_address, one_line_failure, request, run};
use crate::voters::Voters;

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

#[test]
fn only_a_stop_that_loses_keys_fails() {
    let dir = TempDir::new().unwrap();
    let durable = ["--data-dir", dir.path().to_str().unwrap()];
    for (flags, code) in [(&[][..], 1), (&durable[..], 0)] {
        let peer = Agent::start("peer", &[]);
        let mut agent = Agent::start("a", &[flags, &["--join", &peer.gossip]].concat());
        agent.wait_until_ready();

        peer.signal("STOP");
        assert_eq!(agent.put("/v1/kv/only", b"copy").status, 200);
        assert_eq!(command(&agent, "can-stop").status.code(), Some(code));

        agent.signal("TERM");
        assert_eq!(agent.wait(), Some(code), "{}", agent.log());
        eventually("it logs why", || agent.log().contains("cannot hand over").then_some(()));
    }
}

#[test]
#[ignore = "costly"]
fn a_rolling_restart_fails_no_request_at_the_other_agents() {
    let hosts = Hosts { gossip: NAMES.map(|_| free_address()), dir: TempDir::new().unwrap() };
    let mut agents = Vec::from_iter((0..5).map(|at| hosts.start(at)));
    found(&agents);
    let entrances = Vec::from_iter(agents.iter().map(|it| Arc::new(RwLock::new(it.http.clone()))));
    let clients = Vec::from_iter((0..5).map(|at| {
        let entrance = Arc::downgrade(&entrances[at]);
        thread::spawn(move || work(&entrance, at))
    }));
    let mut leaders = 0;
    for (at, agent) in agents.iter_mut().enumerate() {
        let answer = command(agent, "can-stop --wait --timeout 1m");
        assert!(answer.status.success(), "{answer:?}");
        let mut entrance = entrances[at].write().unwrap();
        agent.signal("TERM");
        assert_eq!(agent.wait(), Some(0), "{}", agent.log());
        leaders += usize::from(agent.log().contains("taken over the leadership"));
        *agent = hosts.start(at);
        entrance.clone_from(&agent.http);
    }
    drop(entrances);
    for (at, client) in clients.into_iter().enumerate() {
        let rounds = client.join().expect("no request has failed");
        let read = |n| agents[0].get(&format!("/v1/tidings/store/count/{at}/{n}")).text();
        let counts = (0..rounds.min(COUNTERS)).map(|n| read(n).parse::<usize>().unwrap());
        assert!(rounds > 0 && counts.sum::<usize>() == rounds, "{rounds} rounds");
    }
    assert!(leaders > 0, "no leader has stopped");
}

#[test]
fn the_exit_code_is_zero_only_for_yes() {
    let voters = Voters::found(1, &[]);
    let mut x = voters.join("x", &[]);
    assert_eq!(command(&x, "can-stop --wait").stdout, b"x can stop now\n");
    let no = command(&x, "can-stop a --wait --json");
    assert_eq!(no.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&no.stdout).contains("three voters"), "{no:?}");
    assert!(one_line_failure(&command(&x, "can-stop typo --wait"), 2).contains("no member"));
    x.kill();
    assert_eq!(command(&x, "can-stop --wait --timeout 300ms").status.code(), Some(1));
}

/// All keep a store, and the first three vote.
struct Hosts {
    gossip: [String; 5],
    dir: TempDir,
}

impl Hosts {
    fn start(&self, at: usize) -> Agent {
        let data = self.dir.path().join(NAMES[at]);
        let mut flags = vec!["--profile", "lan", "--store", "--strong", "locks/"];
        flags.extend(["--bind", &self.gossip[at], "--data-dir", data.to_str().unwrap()]);
        flags.extend((at < 3).then_some("--voter"));
        flags.extend((at > 0).then_some(["--join", &self.gossip[0]]).into_iter().flatten());
        Agent::start(NAMES[at], &flags)
    }
}

fn found(agents: &[Agent]) {
    let all_answer = |path| agents.iter().all(|it| it.get(path).status == 200).then_some(());
    eventually("all stores are offered", || {
        let plan = agents[0].get("/v1/tidings/ring/plan");
        (plan.status == 200 && plan.json()["members"].as_array()?.len() == 5).then_some(())
    });
    eventually("the log is founded", || {
        let answer = agents[0].put("/v1/tidings/consensus/init", br#"{"voters":["a","b","c"]}"#);
        matches!(answer.status, 200 | 409).then_some(())
    });
    eventually("the ring is made", || {
        command(&agents[0], "ring commit").status.success().then_some(())
    });
    eventually("all know the ring", || all_answer("/v1/tidings/ring"));
    eventually("all know the log", || all_answer("/v1/session/list"));
}

/// Uses one agent whenever it is ready, and repeats no request. Returns the number of rounds.
fn work(entrance: &Weak<RwLock<String>>, at: usize) -> usize {
    let mut rounds = 0;
    while let Some(entrance) = entrance.upgrade() {
        let http = entrance.read().unwrap();
        if request(&http, "GET", "/readyz", b"").status == 200 {
            round(&http, at, rounds);
            rounds += 1;
        }
        drop(http);
        thread::sleep(Duration::from_millis(5));
    }
    rounds
}

fn round(http: &str, at: usize, number: usize) {
    let send = |method, path: &str, body: &str| {
        let answer = request(http, method, path, body.as_bytes());
        assert_eq!(answer.status, 200, "{method} {path} at {}: {}", NAMES[at], answer.text());
        answer
    };
    let session = send("PUT", "/v1/session/create", r#"{"Checks":[],"NodeChecks":[]}"#).json();
    let session = session["ID"].as_str().unwrap();
    assert_eq!(send("PUT", &format!("/v1/kv/locks/{at}?acquire={session}"), "").json(), true);
    let (key, value) = (format!("{at}/{}", number % COUNTERS), number.to_string());
    send("PUT", &format!("/v1/tidings/store/{key}"), &value);
    send("PATCH", &format!("/v1/tidings/store/count/{key}"), r#"{"do":"add","with":1}"#);
    assert_eq!(send("GET", &format!("/v1/tidings/store/{key}"), "").text(), value);
    assert_eq!(send("PUT", &format!("/v1/kv/locks/{at}?release={session}"), "").json(), true);
    send("PUT", &format!("/v1/session/destroy/{session}"), "");
}

fn command(agent: &Agent, line: &str) -> Output {
    run(&Vec::from_iter(["--http-addr", &agent.http].into_iter().chain(line.split(' '))))
}

/// Enough for each client to have keys at every owner.
const COUNTERS: usize = 16;
