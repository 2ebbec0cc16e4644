//! Requests with `?dc=` between two sites: `east` asks, and `west` answers.

mod avoiding;
mod failover;
mod hashed;
mod kept;
mod metrics;
pub(crate) mod roles;
mod trust;
mod verdict;

use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Agent, Instant, eventually, private_file, sleep};

/// Each site has a gateway and a member. The member of `west` offers `web` and `db`.
pub(crate) struct Sites {
    pub(crate) east_gateway: Agent,
    east: Agent,
    west_gateway: Agent,
    west: Agent,
    dirs: TempDir,
}

/// How a site differs from the defaults.
#[derive(Clone, Copy, Default)]
pub(crate) struct Site<'a> {
    /// Lines in the file of its gateway.
    pub(crate) settings: &'a str,
    pub(crate) flags: &'a [&'a str],
    pub(crate) acl: Option<&'a str>,
}

const WRITABLE: Site = Site { settings: "wan_access = 'write'", flags: &[], acl: None };

impl Sites {
    pub(crate) fn start(east: Site<'_>, west: Site<'_>) -> Sites {
        let dirs = tempfile::tempdir().unwrap();
        let west_gateway = west.gateway("wg", "west", &dirs, &[]);
        let west = west.agent("w", &["--datacenter", "west", "--join", &west_gateway.gossip]);
        let east_gateway = east.gateway("eg", "east", &dirs, &["--wan-join", "wg.west"]);
        let east = east.agent("e", &["--datacenter", "east", "--join", &east_gateway.gossip]);
        west.wait_until_ready();
        register(&west, "web", 80);
        register(&west, "db", 5432);
        let both = json!(["east", "west"]);
        let listed = || east.get("/v1/catalog/datacenters");
        eventually("the sites meet", || {
            Some(listed()).filter(|it| it.status == 200 && it.json() == both)
        });
        sleep(Duration::from_secs(2));
        Sites { east_gateway, east, west_gateway, west, dirs }
    }

    fn cut(&self) {
        self.east.network().partition(["wg.west"]);
    }
}

impl Site<'_> {
    fn gateway(&self, name: &str, site: &str, dirs: &TempDir, flags: &[&str]) -> Agent {
        let (file, dir) = (private_file(self.settings), dirs.path().join(name));
        std::fs::create_dir_all(&dir).unwrap();
        let paths =
            ["--config", file.path().to_str().unwrap(), "--data-dir", dir.to_str().unwrap()];
        let own = ["--datacenter", site, "--wan", "127.0.0.1", "--plaintext"];
        self.agent(name, &[&paths[..], &own, self.flags, flags].concat())
    }

    fn agent(&self, name: &str, flags: &[&str]) -> Agent {
        match self.acl {
            Some(default) => Agent::start_with_acl(name, default, flags),
            None => Agent::start(name, flags),
        }
    }
}

fn register(agent: &Agent, name: &str, port: u16) {
    let service = json!({ "Name": name, "ID": format!("{name}-{port}"), "Port": port, "Tags": ["v1"],
        "Check": { "TTL": "24h", "Status": "passing" } });
    assert_eq!(agent.put("/v1/agent/service/register", service.to_string().as_bytes()).status, 200);
}

/// Each agent has indexes of its own.
fn without_indexes(mut value: Value) -> Value {
    match &mut value {
        Value::Object(fields) => {
            fields.retain(|name, _| !name.ends_with("Index"));
            fields.values_mut().for_each(|it| *it = without_indexes(it.take()));
        }
        Value::Array(items) => items.iter_mut().for_each(|it| *it = without_indexes(it.take())),
        _ => {}
    }
    value
}

fn problem(agent: &Agent, name: &str) -> Option<String> {
    let verdict = agent.get("/v1/tidings/verdict").json();
    verdict["problems"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["name"] == name)
        .map(Value::to_string)
}

#[test]
fn another_site_cleans_up_after_a_failed_member_but_cannot_remove_it() {
    let mut sites = Sites::start(Site::default(), WRITABLE);
    // One of two members would be isolated, and refuse the cleanup.
    let third = Agent::start("w2", &["--datacenter", "west", "--join", &sites.west_gateway.gossip]);
    third.wait_until_ready();
    sleep(Duration::from_secs(2));
    sites.west.kill();
    eventually("it has failed", || sites.west_gateway.sees("w", "failed").then_some(()));

    let deregister = |body: &str| sites.east.put("/v1/catalog/deregister?dc=west", body.as_bytes());
    assert_eq!(deregister(r#"{"Node": "w", "ServiceID": "web-80"}"#).status, 200);
    assert_eq!(deregister(r#"{"Node": "w"}"#).status, 403);
    assert_eq!(sites.west_gateway.get("/v1/catalog/services").json(), json!({ "db": ["v1"] }));
}

#[test]
fn another_site_gives_the_answers_of_its_own_gateway() {
    let sites = Sites::start(Site::default(), WRITABLE);
    let external = json!({ "Datacenter": "West", "Node": "Db-Host", "Address": "db.example.com",
        "NodeMeta": { "rack": "7" }, "Service": { "Service": "Web", "Port": 81 } });
    assert_eq!(
        sites.east.put("/v1/catalog/register", external.to_string().as_bytes()).text(),
        "true"
    );
    assert_eq!(sites.east.put("/v1/kv/config/a?dc=WEST&flags=7", b"1").text(), "true");
    assert_eq!(sites.east.get("/v1/kv/config/a").status, 404, "it is not written here");
    for path in [
        "health/service/web?passing",
        "health/service/web?node-meta=rack:7",
        "health/service/nobody?",
        "health/checks/db?",
        "catalog/service/web?tag=v1",
        "catalog/service/WEB?filter=ServicePort==81",
        "catalog/services?",
        "catalog/nodes?",
        "catalog/node/w?",
        "health/state/any?",
        "status/leader?",
        "kv/config/?recurse",
        "kv/config/?keys",
    ] {
        let expected = without_indexes(sites.west_gateway.get(&format!("/v1/{path}")).json());
        for asker in [&sites.east, &sites.east_gateway] {
            let answer = asker.get(&format!("/v1/{path}&dc=west"));
            assert_eq!(answer.status, 200, "{path}: {}", answer.text());
            assert_eq!(without_indexes(answer.json()), expected, "{path}");
        }
    }
    assert_eq!(
        sites.east.get("/v1/health/service/web?dc=west").json().as_array().unwrap().len(),
        2
    );
    assert_eq!(sites.east.get("/v1/health/service/web").json(), json!([]));
    assert_eq!(sites.east.get("/v1/kv/config/a?raw&dc=west").text(), "1");
    let moved = sites.east.get("/v1/kv/config//a?dc=west");
    assert_eq!(moved.header("location"), Some("/v1/kv/config/a?dc=west"));
    assert_eq!(sites.east.request("DELETE", "/v1/kv/config/a?dc=west", b"").text(), "true");
    assert_eq!(sites.east.get("/v1/kv/config/a?dc=west").status, 404);
    assert_eq!(sites.east.put("/v1/event/fire/deploy?dc=west", b"7").json()["Name"], "deploy");
    assert_eq!(sites.west_gateway.get("/v1/event/list").json()[0]["Name"], "deploy");
    for path in
        ["health/service/web?dc=north", "kv/a?dc=north", "kv/a?dc=a.b", "acl/tokens?dc=west"]
    {
        assert_ne!(sites.east.get(&format!("/v1/{path}")).status, 200, "{path}");
    }
    assert!(sites.east.get("/v1/kv/a?dc=north").text().starts_with("No path to datacenter"));
}

#[test]
fn blocking_reads_wake_at_a_change_there_and_end_with_an_outage() {
    let sites = Sites::start(Site::default(), WRITABLE);
    let block = |path: &str| {
        let index = sites.east.get(path).header("x-consul-index").unwrap().to_owned();
        let pending = sites.east.begin("GET", &format!("{path}&index={index}"), b"");
        pending.assert_waits();
        pending
    };
    let [web, db, key] =
        ["/v1/health/service/web?dc=west", "/v1/health/service/db?dc=west", "/v1/kv/a?dc=west"]
            .map(block);
    register(&sites.west, "web", 81);
    sites.west.put("/v1/kv/a", b"1");
    assert_eq!(web.answer().json().as_array().unwrap().len(), 2);
    assert_eq!(key.answer().json()[0]["Value"], "MQ==");
    db.assert_waits();

    let (key, began) = (block("/v1/kv/a?dc=west"), Instant::now());
    sites.cut();
    let write = sites.east.begin("PUT", "/v1/kv/a?dc=west", b"2");
    for answer in [db.answer(), key.answer()] {
        assert_eq!(answer.status, 500);
        assert!(answer.text().starts_with("No path to datacenter"), "{}", answer.text());
    }
    assert!(write.answer().text().contains("outcome unknown"));
    assert!(began.elapsed() < Duration::from_secs(4));
    for stale in ["stale", "cached"] {
        let old = sites.east.get(&format!("/v1/health/service/web?dc=west&{stale}"));
        assert_eq!(old.json().as_array().unwrap().len(), 2);
        assert!(old.header("x-consul-lastcontact").unwrap().parse::<u64>().unwrap() >= 2000);
    }
    assert_eq!(sites.east.get("/v1/health/service/never-read?dc=west&stale").status, 500);
    assert_eq!(sites.east.get("/v1/catalog/datacenters").json(), json!(["east", "west"]));
    for agent in [&sites.east, &sites.east_gateway] {
        assert!(problem(agent, "site_unreachable").unwrap().contains("wg.west"));
    }
    sites.east.network().heal();
    eventually("it answers again", || {
        problem(&sites.east, "site_unreachable").is_none().then_some(())
    });
    assert_eq!(sites.east.get("/v1/health/service/db?dc=west").status, 200);
}

#[test]
fn a_gateway_that_may_be_cut_off_from_its_members_marks_their_health_as_old() {
    let sites = Sites::start(Site::default(), Site::default());
    let second = Site::default()
        .agent("w2", &["--datacenter", "west", "--join", &sites.west_gateway.gossip]);
    second.wait_until_ready();
    sleep(Duration::from_secs(5));
    let age = |path: &str| -> u64 {
        let answer = sites.east.get(&format!("/v1/{path}?dc=west"));
        answer.header("x-consul-lastcontact").unwrap().parse().unwrap()
    };
    assert_eq!(age("health/state/any"), 0);

    sites.east.network().partition(["w", "w2"]);
    eventually("it is in doubt", || problem(&sites.west_gateway, "gateway_in_doubt"));
    sleep(Duration::from_secs(2));
    assert!(age("health/state/any") >= 2000 && age("health/node/w") >= 2000);
    assert!(age("catalog/services") >= 2000, "the gateway has lost most members");

    sites.east.network().heal();
    eventually("the doubt ends", || (age("health/state/any") == 0).then_some(()));
}

#[test]
fn a_gateway_in_doubt_exports_its_survivors_and_for_a_while_the_last_known_instances() {
    let sites = Sites::start(Site::default(), Site::default());
    let flags = ["--datacenter", "west", "--join", &sites.west_gateway.gossip];
    let others = ["w2", "w3", "w4"].map(|name| Site::default().agent(name, &flags));
    others.iter().for_each(Agent::wait_until_ready);
    register(&sites.west_gateway, "web", 81);
    sleep(Duration::from_secs(5));

    let look_up = |query: &str| sites.east.get(&format!("/v1/health/service/{query}&dc=west"));
    let ports = |query: &str| {
        let entries = look_up(query).json();
        Vec::from_iter(entries.as_array().unwrap().iter().map(|it| it["Service"]["Port"].clone()))
    };
    assert_eq!(ports("db?passing"), [5432]);

    sites.east.network().partition(["w", "w2", "w3"]);
    sleep(Duration::from_secs(30));
    for query in ["web?passing", "web?passing&stale"] {
        assert_eq!(ports(query), [81], "{query}");
    }
    assert_eq!(ports("db?passing&stale"), [5432]);
    assert_eq!(look_up("db?passing&stale").json()[0]["LastKnown"], true);
    for query in ["db?passing", "db?stale&filter=Service.Port==5432", "web?filter=Service.Port==80"]
    {
        assert_eq!(look_up(query).status, 500, "{query}");
    }

    sleep(Duration::from_secs(600));
    assert_eq!(look_up("db?passing&stale").status, 500);
    assert_eq!(ports("web?passing"), [81]);
}

#[test]
fn the_pool_is_listed_joined_and_left_apart_from_the_clusters() {
    let mut sites = Sites::start(Site::default(), Site::default());
    let mut north = Site::default().gateway("ng", "north", &sites.dirs, &[]);
    let pool = sites.east.get("/v1/agent/members?wan=1").json();
    let names =
        pool.as_array().unwrap().iter().map(|it| format!("{} {}", it["Name"], it["Tags"]["dc"]));
    assert_eq!(Vec::from_iter(names), [r#""eg.east" "east""#, r#""wg.west" "west""#]);
    let placed = sites.east.get("/v1/coordinate/datacenters").json();
    assert_eq!(placed[1]["Coordinates"][0]["Node"], "wg");
    assert_eq!(sites.east.get("/v1/event/list?dc=west").status, 200);
    let join = |addr: &str| format!("/v1/agent/join/{addr}?wan=1");
    assert_eq!(north.put(&join(&sites.east.gossip), b"").status, 500);
    let addr = pool[0]["Addr"].as_str().unwrap();
    assert_eq!(sites.west.put(&join(addr), b"").status, 501);
    assert_eq!(north.put(&join(addr), b"").status, 200);
    let listed = || sites.west.get("/v1/tidings/sites").json();
    let all = eventually("three sites", || Some(listed()).filter(|it| it[2]["alive"].is_u64()));
    assert_eq!((&all[0]["name"], &all[0]["alive"]), (&json!("west"), &json!(2)));
    assert_eq!((north.statuses().len(), sites.east.statuses().len()), (1, 2));
    assert_eq!(sites.east_gateway.get("/v1/tidings/verdict").json()["level"], "ok");

    let remove = |agent: &Agent| agent.request("DELETE", "/v1/tidings/sites/north", b"").status;
    assert_eq!(remove(&sites.east_gateway), 409);
    north.kill();
    sleep(Duration::from_secs(120));
    assert_eq!(
        [&sites.east, &sites.east_gateway, &sites.east_gateway].map(remove),
        [409, 200, 404]
    );
    assert_eq!(sites.east.get("/v1/catalog/datacenters").json(), json!(["east", "west"]));

    sites.east_gateway.kill();
    eventually("the member notices", || problem(&sites.east, "gateways_lost"));
    assert_eq!(sites.east.get("/v1/catalog/datacenters").json(), json!(["east", "west"]));
}

#[test]
fn a_site_that_was_restored_from_a_snapshot_answers_once_the_old_one_is_removed() {
    let keeping = Site { settings: "wan_keep = ['west:config/']", ..Site::default() };
    let mut sites = Sites::start(keeping, WRITABLE);
    sites.west_gateway.put("/v1/kv/config/a", b"1");
    let snapshot = sites.west_gateway.get("/v1/tidings/snapshot").body;
    sleep(Duration::from_secs(2));
    sites.west_gateway.kill();
    sites.west.kill();
    let new = WRITABLE.gateway("new", "west", &sites.dirs, &["--wan-join", "eg.east"]);
    sleep(Duration::from_secs(120));
    let read = |query: &str| sites.east.get(&format!("/v1/kv/config/a?dc=west&raw&{query}"));
    assert_eq!(read("stale").text(), "1", "the empty cluster wipes nothing");
    assert_eq!(new.put("/v1/tidings/snapshot", &snapshot).status, 200);
    sleep(Duration::from_secs(5));
    assert!(problem(&new, "site_conflict").is_some() && read("").status == 500);
    assert_eq!(sites.east_gateway.request("DELETE", "/v1/tidings/sites/west", b"").status, 200);
    eventually("it answers", || (read("").text() == "1").then_some(()));
    let is_well = |it: &Agent| it.get("/v1/tidings/verdict").json()["level"] == "ok";
    eventually("all is well", || (is_well(&new) && is_well(&sites.east_gateway)).then_some(()));
}

#[test]
fn a_namesake_and_an_agent_with_another_datacenter_are_reported() {
    let sites = Sites::start(Site::default(), Site::default());
    let namesake = Site::default().gateway("xg", "west", &sites.dirs, &["--wan-join", "eg.east"]);
    assert!(eventually("it knows", || problem(&namesake, "site_conflict")).contains("critical"));
    assert!(
        eventually("east knows", || problem(&sites.east_gateway, "site_conflict"))
            .contains("xg.west")
    );
    let stray = Agent::start("stray", &["--join", &sites.east.gossip]);
    assert!(eventually("the stray knows", || problem(&stray, "site_conflict")).contains("dc1"));
    assert_eq!(stray.get("/v1/catalog/nodes?dc=west").status, 500);
}
