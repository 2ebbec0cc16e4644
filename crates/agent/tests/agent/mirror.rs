//! The mirror of a stand-in for Consul. `tests/consul/` has its tests with the real one.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::catalog::{get, put};
use crate::support::{Agent, eventually, free_address, one_line_failure, run};

const TOKEN: &str = "only-reads";

#[derive(Default)]
struct Lists {
    services: Value,
    checks: Value,
    /// The address to which new connections go instead, as after the migration's redirect.
    redirect: Option<String>,
    /// The next list of services is empty.
    is_reloading: bool,
    polls: usize,
}

struct Site {
    dir: TempDir,
    bind: String,
    consul: Arc<Mutex<Lists>>,
}

impl Site {
    /// Consul has `web` and `db`, each with a check that passes.
    fn new() -> Site {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let site = Site {
            dir: tempfile::tempdir().unwrap(),
            bind: free_address(),
            consul: Arc::default(),
        };
        for id in ["web", "db"] {
            site.consul.lock().unwrap().services[id] =
                json!({ "ID": id, "Service": id, "Port": 80, "Tags": ["consul"] });
            site.set_check(&format!("service:{id}"), id, "passing", "ok");
        }

        let lists = Arc::clone(&site.consul);
        std::thread::spawn(move || listener.incoming().flatten().for_each(|s| serve(s, &lists)));

        let token = site.path("token");
        fs::write(&token, format!("{TOKEN}\n")).unwrap();
        fs::set_permissions(&token, fs::Permissions::from_mode(0o600)).unwrap();
        fs::create_dir(site.path("services")).unwrap();
        let settings = format!("mirror_consul = '{url}'\nmirror_consul_token_file = '{token}'");
        fs::write(site.path("agent.toml"), settings).unwrap();
        site
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    fn set_check(&self, id: &str, owner: &str, status: &str, output: &str) {
        self.consul.lock().unwrap().checks[id] =
            json!({ "ServiceID": owner, "Status": status, "Output": output, "Type": "http" });
    }

    fn start(&self) -> Agent {
        let [config, data, services] = ["agent.toml", "data", "services"].map(|n| self.path(n));
        let paths = ["--config", &config, "--data-dir", &data, "--services", &services];
        let agent = Agent::start("a", &[&paths[..], &["--bind", &self.bind]].concat());
        agent.wait_until_ready();
        agent
    }

    /// Waits until the agent has handled one whole poll.
    fn await_poll(&self) {
        let enough = self.consul.lock().unwrap().polls + 2;
        eventually("it polls", || (self.consul.lock().unwrap().polls >= enough).then_some(()));
    }
}

fn serve(mut stream: TcpStream, lists: &Mutex<Lists>) {
    let redirect = lists.lock().unwrap().redirect.clone();
    if let Some(target) = redirect {
        return forward(stream, &target);
    }

    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines().map_while(Result::ok);
    loop {
        let head = Vec::from_iter(lines.by_ref().take_while(|line| !line.is_empty()));
        let mut lists = lists.lock().unwrap();
        let Some(first) = head.first().filter(|_| lists.redirect.is_none()) else { return };

        let has_token = head.contains(&format!("x-consul-token: {TOKEN}"));
        let (status, body) = match first.trim_end_matches(" HTTP/1.1") {
            "GET /healthz" if !has_token => (404, String::new()),
            _ if !has_token => (403, "ACL not found".to_owned()),
            "GET /v1/agent/checks" => (200, lists.checks.to_string()),
            "GET /v1/agent/services" => {
                lists.polls += 1;
                let is_empty = std::mem::take(&mut lists.is_reloading);
                (200, if is_empty { "{}".to_owned() } else { lists.services.to_string() })
            }
            "GET /v1/agent/service/db" => (404, String::new()),
            _ => (403, "Permission denied".to_owned()),
        };
        let answer = format!("HTTP/1.1 {status} \r\nContent-Length: {}\r\n\r\n{body}", body.len());
        if stream.write_all(answer.as_bytes()).is_err() {
            return;
        }
    }
}

fn forward(client: TcpStream, target: &str) {
    let Ok(server) = TcpStream::connect(target) else { return };
    let back = (server.try_clone().unwrap(), client.try_clone().unwrap());
    for (mut from, mut to) in [(client, server), back] {
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
    }
}

/// The tags and the checks of the only instance of a service, as `tag check=status`.
fn instance(agent: &Agent, name: &str) -> String {
    let found = &get(agent, &format!("health/service/{name}"))[0];
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let tags = found["Service"]["Tags"].as_array().into_iter().flatten().map(text);
    let checks = found["Checks"].as_array().into_iter().flatten();
    let checks = checks.filter(|check| check["CheckID"] != "serfHealth");
    let checks = checks.map(|check| text(&check["CheckID"]) + "=" + &text(&check["Status"]));
    Vec::from_iter(tags.chain(BTreeSet::from_iter(checks))).join(" ")
}

fn expect(agent: &Agent, name: &str, expected: &str) {
    let what = format!("{name} is {expected:?}");
    eventually(&what, || (instance(agent, name) == expected).then_some(()));
}

fn expect_warning(agent: &Agent, words: &str) {
    let warnings = || get(agent, "tidings/status")["warnings"].to_string();
    eventually(words, || warnings().contains(words).then_some(()));
}

#[test]
fn a_request_replaces_a_mirrored_instance_and_keeps_nothing_of_it() {
    let site = Site::new();
    site.set_check("disk", "", "warning", "nearly full");
    site.consul.lock().unwrap().services["bad"] = json!({ "Service": "bad", "Port": 70_000 });
    let agent = site.start();
    expect(&agent, "web", "consul disk:web=warning service:web=passing");
    expect_warning(&agent, r#"\"bad\" of Consul is not mirrored"#);
    assert_eq!(get(&agent, "agent/services")["web"]["Port"], 80);
    assert_eq!(get(&agent, "agent/checks")["disk:web"]["Output"], "nearly full");
    for (path, words) in [
        ("service/deregister/web", "only mirrors it"),
        ("check/pass/service:web", "only mirrors it"),
        ("check/deregister/disk:web", "only mirrors it"),
        ("check/pass/other", "has none"),
    ] {
        let answer = agent.put(&format!("/v1/agent/{path}"), b"");
        assert_eq!(answer.status, 404);
        assert!(String::from_utf8_lossy(&answer.body).contains(words), "{path}");
    }

    let own = json!({ "Name": "web", "Tags": ["own"], "Check": { "TTL": "1h" } });
    put(&agent, "agent/service/register", &own);
    site.set_check("disk", "", "critical", "full");
    expect(&agent, "db", "consul disk:db=critical service:db=passing");
    assert_eq!(instance(&agent, "web"), "own service:web=critical");

    put(&agent, "agent/service/deregister/web", &Value::Null);
    expect(&agent, "web", "consul disk:web=critical service:web=passing");
}

#[test]
fn mirrored_instances_outlast_a_restart_and_an_empty_list_but_not_the_setting() {
    let site = Site::new();
    let mut agent = site.start();
    expect(&agent, "web", "consul service:web=passing");
    expect(&agent, "db", "consul service:db=passing");
    let saved = || fs::read_to_string(site.path("data/services.json")).unwrap_or_default();
    eventually("the ids are saved", || saved().contains("web").then_some(()));
    agent.kill();

    site.consul.lock().unwrap().services = json!({});
    let file = r#"{"name": "db", "tags": ["file"], "check": {"ttl": "1h"}}"#;
    fs::write(site.path("services/db.json"), file).unwrap();
    let agent = site.start();
    site.await_poll();
    assert_eq!(instance(&agent, "web"), "consul service:web=passing");
    assert_eq!(instance(&agent, "db"), "file service:db=critical");

    fs::write(site.path("agent.toml"), "").unwrap();
    agent.signal("HUP");
    expect(&agent, "web", "");
    assert_eq!(instance(&agent, "db"), "file service:db=critical");
}

#[test]
fn a_reload_of_consul_removes_nothing_but_a_deregistration_does() {
    let site = Site::new();
    let agent = site.start();
    expect(&agent, "db", "consul service:db=passing");
    let before = get(&agent, "health/service/db");

    site.consul.lock().unwrap().is_reloading = true;
    site.await_poll();
    site.await_poll();
    assert_eq!(get(&agent, "health/service/db"), before);

    site.consul.lock().unwrap().services.as_object_mut().unwrap().remove("db");
    expect(&agent, "db", "");
}

#[test]
fn a_source_that_turns_into_tidings_is_refused() {
    let site = Site::new();
    let agent = site.start();
    expect(&agent, "web", "consul service:web=passing");

    site.consul.lock().unwrap().redirect = Some(agent.http.clone());
    expect_warning(&agent, "this is Tidings");
}

#[test]
fn a_token_file_that_others_can_read_is_refused() {
    let site = Site::new();
    fs::set_permissions(site.path("token"), fs::Permissions::from_mode(0o644)).unwrap();

    let output = run(&["agent", "--data-dir", "off", "--config", &site.path("agent.toml")]);
    let error = one_line_failure(&output, 2);
    assert!(error.contains("mirror_consul_token_file") && !error.contains(TOKEN), "{error}");
}
