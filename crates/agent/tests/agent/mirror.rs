//! The mirror of a stand-in for Consul. `tests/consul/` has its tests with the real one.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::shared::catalog::{get, put};
use crate::support::{Agent, eventually, free_address, one_line_failure, run};

const TOKEN: &str = "only-reads";

#[derive(Default)]
struct Lists {
    services: Value,
    checks: Value,
    /// The address to which new connections go instead, as after the migration's redirect.
    redirect: Option<String>,
    /// The services and the checks of the catalog, unless there is no quorum.
    catalog: Option<(Value, Value)>,
    /// The next list of services is empty.
    is_reloading: bool,
    /// Lists say that ACLs have filtered them.
    is_filtered: bool,
    /// Requests with the token get no answer.
    is_holding: bool,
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
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let lists = Arc::clone(&lists);
                std::thread::spawn(move || serve(stream, &lists));
            }
        });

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
        self.consul.lock().unwrap().checks[id] = json!({ "Node": "n 1", "CheckID": id, "ServiceID": owner, "Status": status,
                "Output": output, "Notes": output, "Type": "http" });
    }

    /// Consul tells its servers what it has now.
    fn sync_catalog(&self) {
        let mut lists = self.consul.lock().unwrap();
        let checks = lists.checks.as_object().unwrap().values().cloned().collect();
        lists.catalog = Some((json!({ "Services": lists.services }), checks));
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

        let has_token = head.contains(&format!("X-Consul-Token: {TOKEN}"));
        if has_token && lists.is_holding {
            continue;
        }
        let of_catalog = |part: fn(&(Value, Value)) -> &Value| match &lists.catalog {
            Some(catalog) => (200, part(catalog).to_string()),
            None => (500, "No known Consul servers".to_owned()),
        };
        let (status, body) = match first.trim_end_matches(" HTTP/1.1") {
            "GET /healthz" if !has_token => (404, String::new()),
            _ if !has_token => (403, "ACL not found".to_owned()),
            "GET /v1/agent/checks" => (200, lists.checks.to_string()),
            "GET /v1/agent/services" => {
                lists.polls += 1;
                let is_empty = std::mem::take(&mut lists.is_reloading);
                (200, if is_empty { "{}".to_owned() } else { lists.services.to_string() })
            }
            "GET /v1/catalog/node/n%201?stale" => of_catalog(|catalog| &catalog.0),
            "GET /v1/health/node/n%201?stale" => of_catalog(|catalog| &catalog.1),
            "GET /v1/agent/service/db" => (404, String::new()),
            _ => (403, "Permission denied".to_owned()),
        };
        let filtered = format!("X-Consul-Results-Filtered-By-ACLs: {}", lists.is_filtered);
        let headers = format!("{filtered}\r\nContent-Length: {}", body.len());
        let answer = format!("HTTP/1.1 {status} \r\n{headers}\r\n\r\n{body}");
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
fn a_request_replaces_a_mirrored_instance_until_it_is_deregistered() {
    let site = Site::new();
    site.set_check("disk", "", "warning", "nearly full");
    site.consul.lock().unwrap().services["bad"] = json!({ "Service": "bad", "Port": 70_000 });
    let agent = site.start();
    expect(&agent, "web", "consul disk=warning service:web=passing");
    expect_warning(&agent, r#"\"bad\" of Consul is not mirrored"#);
    assert_eq!(get(&agent, "agent/services")["web"]["Port"], 80);
    assert_eq!(get(&agent, "agent/checks")["disk"]["Output"], "nearly full");
    for (path, words) in [
        ("service/deregister/web", "only mirrors it"),
        ("check/pass/service:web", "only mirrors it"),
        ("check/deregister/disk", "only mirrors it"),
        ("check/pass/other", "has none"),
    ] {
        let answer = agent.put(&format!("/v1/agent/{path}"), b"");
        assert_eq!(answer.status, 404);
        assert!(String::from_utf8_lossy(&answer.body).contains(words), "{path}");
    }

    let own = json!({ "Name": "web", "Tags": ["own"], "Check": { "TTL": "1h" } });
    put(&agent, "agent/service/register", &own);
    site.set_check("disk", "", "critical", "full");
    expect(&agent, "db", "consul disk=critical service:db=passing");
    assert_eq!(instance(&agent, "web"), "own service:web=passing");

    put(&agent, "agent/service/deregister/web", &Value::Null);
    expect(&agent, "web", "consul disk=critical service:web=passing");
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
    assert_eq!(instance(&agent, "db"), "file service:db=passing");

    fs::write(site.path("agent.toml"), "").unwrap();
    agent.signal("HUP");
    expect(&agent, "web", "");
    assert_eq!(instance(&agent, "db"), "file service:db=passing");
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
    assert_eq!(
        get(&agent, "tidings/departures")[0]["cause"],
        "it is no longer mirrored from Consul"
    );
}

#[test]
fn a_slow_reload_of_consul_changes_nothing_until_its_catalog_does() {
    let site = Site::new();
    site.set_check("service:web", "web", "critical", "500");
    site.sync_catalog();
    let agent = site.start();
    expect(&agent, "web", "consul service:web=critical");

    {
        let mut consul = site.consul.lock().unwrap();
        consul.services.as_object_mut().unwrap().remove("db");
        consul.checks = json!({});
    }
    for _ in 0..4 {
        site.await_poll();
        assert_eq!(instance(&agent, "web"), "consul service:web=critical");
        assert_eq!(instance(&agent, "db"), "consul service:db=passing");
    }

    site.sync_catalog();
    expect(&agent, "web", "consul");
    expect(&agent, "db", "");
}

#[test]
fn an_instance_that_moves_keeps_its_statuses_and_its_maintenance() {
    for route in ["request", "reload", "restart"] {
        let site = Site::new();
        site.set_check("disk", "", "passing", "ok");
        site.set_check("slow", "db", "warning", "429");
        site.set_check("_node_maintenance", "", "critical", "new kernel");
        let mut agent = site.start();
        let drained = |id: &str| format!("_service_maintenance:{id}=critical");
        expect(&agent, "web", &format!("consul {} service:web=passing", drained("web")));
        let saved = || fs::read_to_string(site.path("data/services.json")).unwrap_or_default();
        eventually("the ids are saved", || saved().contains("web").then_some(()));

        // Without reports, these checks have only what they inherit.
        let ttl = |id: &str| json!({ "ID": id, "Name": id, "TTL": "1h" });
        let web = json!({ "Name": "web", "Check": ttl("service:web") });
        let db = json!({ "Name": "db", "Checks": [ttl("service:db"), ttl("renamed")] });
        if route == "request" {
            put(&agent, "agent/service/register", &web);
            put(&agent, "agent/service/register", &db);
            put(&agent, "agent/check/register", &ttl("disk"));
        } else {
            let file = json!({ "services": [web, db], "check": ttl("disk") });
            fs::write(site.path("services/all.json"), file.to_string()).unwrap();
        }
        if route == "restart" {
            agent.signal("TERM");
            assert_eq!(agent.wait(), Some(0));
            agent = site.start();
        }
        put(&agent, "agent/reload", &Value::Null);

        let has_inherited = |agent: &Agent| {
            expect(agent, "web", &format!("{} disk=passing service:web=passing", drained("web")));
            let checks = "disk=passing renamed=warning service:db=passing";
            expect(agent, "db", &format!("{} {checks}", drained("db")));
            let maintenance = &get(agent, "agent/checks")["_service_maintenance:web"];
            assert_eq!(maintenance["Notes"], "new kernel", "{route}");
        };
        has_inherited(&agent);

        agent.signal("TERM");
        assert_eq!(agent.wait(), Some(0));
        assert!(saved().contains("new kernel"), "{route}: {}", saved());
        fs::write(site.path("agent.toml"), "").unwrap();
        let agent = site.start();
        has_inherited(&agent);
        put(&agent, "agent/service/maintenance/web?enable=false", &Value::Null);
        expect(&agent, "web", "disk=passing service:web=passing");
    }
}

#[test]
fn an_instance_that_moves_under_a_failing_node_check_stays_out() {
    let site = Site::new();
    site.set_check("disk", "", "critical", "full");
    let agent = site.start();
    expect(&agent, "web", "consul disk=critical service:web=passing");

    put(&agent, "agent/service/register", &json!({ "Name": "web" }));
    expect(&agent, "web", "_service_maintenance:web=critical");
    let notes = get(&agent, "agent/checks")["_service_maintenance:web"]["Notes"].to_string();
    assert!(notes.contains("disk"), "{notes}");
}

#[test]
fn the_status_tells_of_filtered_lists_and_of_held_requests() {
    let site = Site::new();
    let agent = site.start();
    expect(&agent, "web", "consul service:web=passing");
    assert!(!get(&agent, "tidings/status")["warnings"].to_string().contains("ACLs hide"));

    site.consul.lock().unwrap().is_filtered = true;
    expect_warning(&agent, "ACLs hide some services or checks");
    site.consul.lock().unwrap().is_holding = true;
    expect_warning(&agent, "holds the mirror's requests");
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
