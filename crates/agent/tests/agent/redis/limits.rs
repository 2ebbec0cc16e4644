//! No load ends an agent that has little memory and few files, or hides its healthy services.

use std::net::TcpListener;
use std::process::Command;
use std::thread;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::client::Client;
use super::{PORT, private_file};
use crate::network::in_a_network;
use crate::support::{Agent, Answer, eventually, tidings_under, try_request_with};

/// Another test makes sure that this file has a request for each route of the router.
const ROUTES: &str = include_str!("../../../../http/tests/routes/rights/walk.txt");
const TOKEN: &str = "the-management-token";

/// An agent that has all its parts.
struct Host {
    agent: Agent,
    dir: TempDir,
    mebibytes: usize,
}

impl Host {
    fn with(mebibytes: usize) -> Host {
        let dir = TempDir::new().unwrap();
        let host = Host { agent: Host::start(&dir, mebibytes), dir, mebibytes };
        let succeeds = |path, body| (host.put(path, &body).status == 200).then_some(());
        eventually("a log", || succeeds("tidings/consensus/init", json!({ "voters": ["a"] })));
        eventually("a ring", || super::command(&host.agent, &["ring", "commit"]).then_some(()));
        host.redis().wait_for("SET ready 1", "+OK");

        let check =
            json!({ "HTTP": format!("http://{}/healthz", host.agent.http), "Interval": "1s" });
        let service = json!({ "Name": "healthy", "Check": check });
        assert_eq!(host.put("agent/service/register", &service).status, 200);
        eventually("it passes", || host.offers("healthy").then_some(()));
        host
    }

    fn start(dir: &TempDir, mebibytes: usize) -> Agent {
        let tokens = private_file(dir.path(), "tokens", &format!("management {TOKEN}"));
        let data = dir.path().join("data");
        let parts = ["--store", "--voter", "--strong", "s/", "--data-dir", data.to_str().unwrap()];
        let acls = ["--acl-default-policy", "allow", "--http-tokens", &tokens];
        let limits = format!("ulimit -n 1024 && ulimit -d {}", mebibytes << 10);
        let agent =
            Agent::start_by(tidings_under(&limits), "a", &[&parts[..], &acls, &PORT].concat());
        agent.wait_until_ready();
        agent
    }

    fn ask(&self, method: &str, path: &str, body: &[u8]) -> Answer {
        let headers = format!("Host: localhost\r\nX-Consul-Token: {TOKEN}");
        try_request_with(&self.agent.http, method, path, &headers, body)
            .unwrap_or_else(|error| panic!("{method} {path}: {error}\n{}", self.agent.log()))
    }

    fn put(&self, path: &str, body: &Value) -> Answer {
        self.ask("PUT", &format!("/v1/{path}"), body.to_string().as_bytes())
    }

    fn redis(&self) -> Client<std::net::TcpStream> {
        let mut client = Client::of(&self.agent);
        assert_eq!(client.ask(&format!("AUTH {TOKEN}")), "+OK");
        client
    }

    fn offers(&self, service: &str) -> bool {
        let found = self.ask("GET", &format!("/v1/health/service/{service}?passing"), b"");
        found.json().get(0).is_some()
    }

    /// Returns how many were accepted.
    fn fill(&self, request: impl Fn(usize) -> (String, Value)) -> usize {
        let is_refused = |(path, body): (String, Value)| self.put(&path, &body).status != 200;
        (0..50_000).map(request).position(is_refused).expect("a refusal")
    }

    fn works_also_after_a_restart(mut self) -> Host {
        assert!(self.offers("healthy"), "{}", self.agent.log());
        self.agent.kill();
        self.agent = Host::start(&self.dir, self.mebibytes);
        self.redis().wait_for("GET ready", "1");
        self
    }
}

#[test]
#[ignore = "costly"]
fn acl_records_are_refused_in_time_and_can_be_deleted() {
    let host = Host::with(96);
    let policy = |number| {
        let rule = |rule| format!("key \"{number}/{rule}\" {{ policy = \"read\" }}\n");
        json!({ "Name": format!("p{number}"), "Rules": String::from_iter((0..500).map(rule)) })
    };
    let first = host.put("acl/policy", &policy(50_000)).json();
    let identities = Value::from_iter((0..50).map(|it| json!({ "ServiceName": format!("s{it}") })));
    let token = json!({ "ServiceIdentities": identities });
    let accepted = host.fill(|number| match number % 10 {
        0 => ("acl/policy".to_owned(), policy(number)),
        _ => ("acl/token".to_owned(), token.clone()),
    });
    assert!(accepted > 500, "{accepted}");

    let host = host.works_also_after_a_restart();
    let path = format!("/v1/acl/policy/{}", first["ID"].as_str().unwrap());
    assert_eq!(host.ask("DELETE", &path, b"").status, 200);
}

#[test]
#[ignore = "costly"]
fn targets_that_hang_hide_no_healthy_one() {
    in_a_network(probe_targets_that_hang);
}

fn probe_targets_that_hang() {
    // No agent probes a loopback address.
    let added = Command::new("ip").args(["address", "add", "10.9.0.5", "dev", "lo"]).status();
    assert!(added.unwrap().success());
    let host = Host::with(96);
    let (silent, open) = ["10.9.0.5:0"; 2].map(|it| TcpListener::bind(it).unwrap()).into();
    let register = |name: &str, check: Value| {
        let check = json!({ "Name": name, "ServiceID": name, "Definition": check });
        let meta = json!({ "external-node": "true" });
        let (node, service) = (format!("{name}-host"), json!({ "Service": name }));
        let body = json!({ "Node": node, "Address": "10.9.0.5", "NodeMeta": meta, "Service": service, "Check": check });
        assert_eq!(host.put("catalog/register", &body).status, 200);
    };
    register("db", json!({ "TCP": open.local_addr().unwrap().to_string(), "Interval": "1s" }));
    eventually("it passes", || host.offers("db").then_some(()));

    let url = format!("http://{}/", silent.local_addr().unwrap());
    for number in 0..2500 {
        register(&format!("s{number}"), json!({ "HTTP": url, "Interval": "1s", "Timeout": "10s" }));
        assert!(number % 50 > 0 || host.offers("db") && host.offers("healthy"), "{number}");
    }
    host.works_also_after_a_restart();
}

#[test]
#[ignore = "costly"]
fn redis_clients_that_do_not_read_lock_nobody_out() {
    for mebibytes in [96, 256] {
        let (host, value) = (Host::with(mebibytes), "x".repeat(1_000_000));
        let mut writer = host.redis();
        assert_eq!(writer.ask(&format!("SET long {value}")), "+OK");
        for field in 0..56 {
            assert_eq!(writer.ask(&format!("HSET wide {field} {}", &value[500_000..])), ":1");
        }

        let loads = [(50, "GET long\r\n".repeat(30)), (4, "HGETALL wide\r\n".to_owned())];
        for (clients, commands) in loads {
            let mut idle = Vec::from_iter((0..clients).map(|_| host.redis()));
            idle.iter_mut().for_each(|client| client.send(&commands));
            idle.iter().for_each(|client| drop(client.0.get_ref().peek(&mut [0])));
            assert_eq!(writer.ask("GET ready"), "1");
        }

        let mut subscribers = [(); 8].map(|()| host.redis());
        subscribers.iter_mut().for_each(|client| drop(client.ask("SUBSCRIBE news")));
        for _ in 0..480 {
            let reply = writer.ask(&format!("PUBLISH news {}", &value[500_000..]));
            assert!(reply.starts_with(':') || reply.starts_with("-OOM"), "{reply}");
        }
        host.works_also_after_a_restart();
    }
}

#[test]
#[ignore = "costly"]
fn many_clients_can_ask_for_different_large_values_at_once() {
    let (host, value) = (Host::with(128), "x".repeat(1_000_000));
    let mut writer = host.redis();
    // With its 1,024 files, the agent keeps 78 connections.
    let clients = 75;
    for key in 0..clients {
        assert_eq!(writer.ask(&format!("SET long{key} {value}")), "+OK");
    }

    let mut readers = Vec::from_iter((0..clients).map(|_| host.redis()));
    for (key, reader) in readers.iter_mut().enumerate() {
        reader.send(format!("GET long{key}\r\n"));
    }
    readers.iter().for_each(|reader| drop(reader.0.get_ref().peek(&mut [0])));
    assert_eq!(writer.ask("GET ready"), "1");

    drop(readers);
    writer.wait_for("STRLEN long0", ":1000000");
    host.works_also_after_a_restart();
}

#[test]
#[ignore = "costly"]
fn a_full_agent_answers_each_reading_route_for_many_clients_at_once() {
    let host = Host::with(96);
    let value = json!("x".repeat(100_000));
    for number in 0..50 {
        assert_eq!(host.put(&format!("kv/s/app/{number}"), &value).status, 200);
        assert_eq!(host.put("event/fire/deploy", &json!("x".repeat(8000))).status, 200);
    }
    let meta = Value::from_iter((0..60).map(|key| (format!("k{key}"), "x".repeat(500))));
    for number in 0..100 {
        let service = json!({ "Name": "web", "ID": format!("web{number}"), "Meta": meta });
        assert_eq!(host.put("agent/service/register", &service).status, 200);
    }
    assert!(host.fill(|number| (format!("kv/app/{number}"), value.clone())) > 100);

    let reads = ROUTES.lines().filter_map(|line| line.split_once(" GET ")).map(|it| it.1);
    let is_stream = |path: &&str| path.ends_with("/watch") || path.contains("/monitor");
    for path in reads.filter(|path| !is_stream(path)) {
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| host.ask("GET", path, b""));
            }
        });
    }
    host.works_also_after_a_restart();
}
