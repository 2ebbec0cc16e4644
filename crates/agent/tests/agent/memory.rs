//! Agents and commands with little memory refuse what they cannot hold, and go on with the rest.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::thread;

use serde_json::{Value, json};

use crate::support::{Agent, Answer, eventually, read_answer, tidings_under};

/// The program, with 96 MiB, of which 72 are left beside the stacks.
fn limited() -> Command {
    tidings_under("ulimit -d 98304")
}

fn register(agent: &Agent, service: &Value) -> Answer {
    agent.put("/v1/agent/service/register", service.to_string().as_bytes())
}

fn with_meta(number: usize) -> Value {
    let meta = Value::from_iter((0..60).map(|key| (format!("k{key}"), "x".repeat(500))));
    json!({"Name": format!("s{number}"), "Meta": meta, "Check": {"TTL": "10m"}})
}

fn with_tags(number: usize) -> Value {
    let tags = Value::from_iter((0..5000).map(|tag| format!("{number}-{tag}")));
    json!({"Name": format!("s{number}"), "Tags": tags})
}

fn reports(agent: &Agent, problem: &str) {
    let is_reported = || agent.get("/v1/tidings/verdict").text().contains(problem);
    eventually(problem, || is_reported().then_some(()));
}

#[test]
fn a_full_agent_refuses_only_growth_and_starts_again_with_all_that_it_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", dir.path().to_str().unwrap()];
    let mut agent = Agent::start_by(limited(), "a", &flags);
    agent.wait_until_ready();

    let mut answers = (0..2000).map(|number| (number, register(&agent, &with_meta(number))));
    let (accepted, refusal) = answers.find(|(_, answer)| answer.status != 200).unwrap();
    assert!(accepted > 150 && refusal.text().contains("bytes of memory"), "{}", refusal.text());
    assert_eq!(agent.get(&format!("/v1/agent/service/s{accepted}")).status, 404);
    reports(&agent, "memory for entries is full");

    assert_eq!(register(&agent, &with_meta(0)).status, 200);
    assert_eq!(agent.put("/v1/agent/check/pass/service:s0", b"").status, 200);
    assert_eq!(agent.put("/v1/agent/service/maintenance/s1?enable=true", b"").status, 200);

    agent.kill();
    let agent = Agent::start_by(limited(), "a", &flags);
    agent.wait_until_ready();
    for number in 0..accepted {
        assert_eq!(agent.get(&format!("/v1/agent/service/s{number}")).status, 200);
    }
    assert_eq!(register(&agent, &with_meta(accepted)).status, 503);
    for id in ["s0", "s1"] {
        assert_eq!(agent.put(&format!("/v1/agent/service/deregister/{id}"), b"").status, 200);
    }
    assert_eq!(register(&agent, &with_meta(accepted)).status, 200);
}

#[test]
fn the_tags_of_another_member_count_also_when_it_adds_them_to_known_instances() {
    const SERVICES: usize = 200;
    let small = Agent::start_by(limited(), "small", &[]);
    let large = Agent::start("large", &["--join", &small.gossip]);
    large.wait_until_ready();
    let probe = json!({"Name": "probe", "Check": {"TTL": "10m"}});
    let plain = (0..SERVICES).map(|number| json!({"Name": format!("s{number}")}));
    for service in plain.chain([probe]) {
        assert_eq!(register(&large, &service).status, 200);
    }
    eventually("all services arrive", || {
        let names = small.get("/v1/catalog/services").json();
        (names.as_object().unwrap().len() > SERVICES).then_some(())
    });

    for number in 0..SERVICES {
        assert_eq!(register(&large, &with_tags(number)).status, 200);
    }
    reports(&small, "memory for entries is full");

    assert_eq!(small.get("/v1/catalog/services").status, 200);

    assert_eq!(large.put("/v1/agent/check/pass/service:probe", b"").status, 200);
    eventually("the change of status arrives", || {
        small.get("/v1/health/service/probe?passing").json().get(0).cloned()
    });
}

#[test]
fn watchers_beyond_the_memory_are_told_why_they_end_and_lock_nobody_out() {
    let agent = Agent::start_by(limited(), "a", &[]);
    agent.wait_until_ready();
    assert_eq!(agent.put("/v1/kv/key", b"value").status, 200);
    let index = &agent.get("/v1/kv/key").json()[0]["ModifyIndex"];
    let request = format!("GET /v1/kv/key?index={index} HTTP/1.1\r\nHost: localhost\r\n\r\n");

    let watch = |_| {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream
    };
    let watchers = Vec::from_iter((0..700).map(watch));

    reports(&agent, "460 HTTP connections have an open request");
    let is_told = |mut watcher: &TcpStream| {
        let mut answer = [0; 1024];
        watcher.set_nonblocking(true).unwrap();
        let length = watcher.read(&mut answer).unwrap_or(0);
        String::from_utf8_lossy(&answer[..length]).contains("this one has waited longest")
    };
    assert!(watchers.iter().any(is_told));

    let clients = Vec::from_iter((0..5).map(|_| TcpStream::connect(&agent.http).unwrap()));
    assert_eq!(agent.get("/healthz").status, 200);
    for mut client in clients {
        let request = "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        client.write_all(request.as_bytes()).unwrap();
        assert_eq!(read_answer(client).unwrap().status, 200);
    }
}

#[test]
#[ignore = "costly"]
fn large_requests_take_turns() {
    const CLIENTS: usize = 300;
    let agent = Agent::start_by(limited(), "a", &[]);
    agent.wait_until_ready();
    let head = "PUT /v1/kv/key HTTP/1.1\r\nHost: localhost\r\nContent-Length: 500000\r\n\r\n";
    let begin = |_| {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        stream.write_all(head.as_bytes()).unwrap();
        stream
    };
    let clients = Vec::from_iter((0..CLIENTS).map(begin));
    assert_eq!(agent.put("/v1/kv/small", b"value").status, 200);

    let body = &vec![b'x'; 500_000];
    thread::scope(|scope| {
        for mut client in clients {
            scope.spawn(move || {
                let mut status = [0; 12];
                client.write_all(body).unwrap();
                client.read_exact(&mut status).unwrap();
                assert_eq!(&status, b"HTTP/1.1 200");
            });
        }
    });
}

#[test]
fn only_some_connections_stay_open_after_a_large_request() {
    let agent = Agent::start_by(limited(), "a", &[]);
    agent.wait_until_ready();
    let head = "PUT /v1/kv/key HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10000\r\n\r\n";
    let request = [head.as_bytes(), &[b'x'; 10_000]].concat();

    let mut open = Vec::new();
    let is_closed = |_| {
        let (mut stream, mut answer) = (TcpStream::connect(&agent.http).unwrap(), [0; 1024]);
        stream.write_all(&request).unwrap();
        let length = stream.read(&mut answer).unwrap();
        open.push(stream);
        String::from_utf8_lossy(&answer[..length]).contains("Connection: close")
    };
    assert_eq!((0..100).position(is_closed), Some(36));
}

#[test]
fn an_agent_accepts_only_as_many_checks_as_can_run_at_once() {
    let agent = Agent::start_by(limited(), "a", &[]);
    agent.wait_until_ready();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let check = json!({"HTTP": url, "Interval": "10m", "Timeout": "10m"});

    let service = |number| json!({"Name": format!("s{number}"), "Check": check});
    let accepted = (0..1500).position(|number| register(&agent, &service(number)).status != 200);
    assert!(accepted.is_some_and(|accepted| accepted > 400), "{accepted:?}");
    reports(&agent, "memory for entries is full");
}

#[test]
#[ignore = "costly"]
fn a_full_agent_lists_all_its_services_for_many_clients_at_once() {
    let agent = Agent::start_by(limited(), "a", &[]);
    agent.wait_until_ready();
    assert!((0..2000).any(|number| register(&agent, &with_meta(number)).status == 503));

    for path in ["/v1/catalog/node/a", "/v1/agent/services", "/v1/agent/checks"] {
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| assert_eq!(agent.get(path).status, 200, "{path}"));
            }
        });
    }
}

#[test]
fn validate_and_sim_run_refuse_what_they_cannot_hold() {
    let dir = tempfile::tempdir().unwrap();
    let service = |number| json!({"name": format!("s{number}"), "check": {"ttl": "1m"}});
    let services = json!({"services": Value::from_iter((0..50_000).map(service))}).to_string();
    let scenario = "nodes = 5000\nduration = \"1s\"\n".to_owned();

    let cases = [
        (&["validate"][..], "services.json", services, "reading this file needs"),
        (&["sim", "run"], "large.toml", scenario, "a run of 5000 nodes needs"),
    ];
    for (command, name, text, refusal) in cases {
        let file = dir.path().join(name);
        std::fs::write(&file, text).unwrap();
        let output = limited().args(command).arg(file).output().unwrap();

        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code().is_some_and(|code| code > 0), "{}: {said}", output.status);
        assert!(said.contains(refusal), "{said}");
    }
}
