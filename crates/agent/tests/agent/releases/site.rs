//! The folder, the files and the backups of a site from `tidings setup`, as
//! `release/recording/site.py` has written them with each release.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;
use tidings_server::backup::manifest::Manifest;

use super::cluster::expect_no_damage;
use super::{RELEASE_0_9, expect_all, fixtures_since, printed};
use crate::support::{Agent, Answer, eventually, free_address, tidings, try_request_with};

/// Earlier releases had no `setup`, ACLs, ordering or sites.
const RELEASE_0_4: &str = "5653cff";
const SHOP_SECRET: &str = "00000000-0000-4000-8000-000000000001";
const DELETED_SECRET: &str = "00000000-0000-4000-8000-000000000002";
const ELEMENTS: usize = 3000;

/// An agent, and the token with which the test asks it.
pub(super) struct Caller<'a> {
    pub(super) agent: &'a Agent,
    pub(super) secret: &'a str,
}

/// The metrics of requests appear with the first one.
fn log_in_to_redis(dir: &Path, address: &str) {
    let password = fs::read_to_string(dir.join("east/redis.password")).unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "AUTH app {}\r\nQUIT\r\n", password.trim()).unwrap();

    let answers = BufReader::new(stream).lines().map(Result::unwrap);
    assert_eq!(Vec::from_iter(answers), ["+OK", "+OK"]);
}

#[test]
fn the_site_of_each_release_opens_whole() {
    for dir in fixtures() {
        let dir = dir.path();
        let operator = secret(dir, "operator");
        // The second start reads what this version has made of the files, with new certificates.
        for count in [42, 43] {
            let wan = free_address();
            let redis = free_address();
            let a = member(dir, "a", &["--wan", &wan, "--redis", &redis]);
            let b = member(dir, "b", &["--join", &a.gossip]);
            let c = member(dir, "c", &["--join", &a.gossip]);
            let caller = Caller { agent: &b, secret: &operator };

            caller.expect_keys();
            caller.expect_store(count);
            caller.expect_acls();
            caller.expect_queries();
            caller.expect_kept_prefix();

            let west = member(dir, "w", &["--wan", "127.0.0.1:0", "--wan-join", &wan]);
            assert_eq!(caller.read("/v1/kv/config/limit?dc=west&raw").text(), "100");
            log_in_to_redis(dir, &redis);
            // The status names the history, which an older folder only gets with the renewal.
            if count == 43 {
                Caller { agent: &a, ..caller }.expect_offers();
            }

            let added =
                caller.send("PATCH", "/v1/tidings/store/ordered", r#"{"do":"add","with":1}"#);
            assert_eq!(added.text(), (count + 1).to_string());
            expect_no_damage(&[&a, &b, &c, &west]);
            setup(dir, "renew east");
        }
    }
}

#[test]
fn the_folder_of_each_release_admits_a_further_host() {
    for dir in fixtures() {
        let dir = dir.path();
        setup(dir, "add east d=127.77.1.4 --gateway d");
        let settings = fs::read_to_string(dir.join("east/hosts/d/agent.toml")).unwrap();
        let settings = settings.replace("/etc/tidings", "east/hosts/d");
        let settings = settings.replace("/var/lib/tidings", "d").replace("/var/log/tidings", "d");
        fs::write(dir.join("d.toml"), settings).unwrap();
        fs::create_dir(dir.join("d")).unwrap();

        let a = member(dir, "a", &["--wan", "127.0.0.1:0"]);
        let _b = member(dir, "b", &["--join", &a.gossip]);
        let d = start(dir, "d", &["--join", &a.gossip, "--wan", "127.0.0.1:0"]);

        let caller = Caller { agent: &d, secret: &secret(dir, "operator") };
        caller.expect_keys();
        caller.expect_acls();
    }
}

#[test]
fn the_backup_folder_and_the_export_of_each_release_restore_whole() {
    for dir in fixtures() {
        let dir = dir.path();
        let flags = "--voter --store --data-dir new --acl-default-policy deny --plaintext \
                     --http-tokens east/hosts/a/tokens";
        let mut command = tidings();
        command.current_dir(dir);
        let agent = Agent::start_by(command, "new", &Vec::from_iter(flags.split(' ')));
        agent.wait_until_ready();

        // The restore would wait 45 s for the hosts that the backup names.
        let _hosts = Vec::from_iter(saved_members(dir).iter().map(|name| {
            let host = Agent::start(name, &["--join", &agent.gossip]);
            host.wait_until_ready();
            host
        }));

        let recovery = Caller { agent: &agent, secret: &secret(dir, "recovery") };
        eventually("the store is offered", || {
            (recovery.send("GET", "/v1/tidings/ring/plan", "").status == 200).then_some(())
        });
        recovery.run(dir, "restore backup --yes --voter new");

        let caller = Caller { agent: &agent, secret: &secret(dir, "operator") };
        caller.expect_keys();
        caller.expect_store(42);
        caller.expect_acls();
        caller.expect_query_names();

        caller.run(dir, "kv import @export.json --prefix imported");
        for key in ["imported/plain", "imported/locks/key"] {
            assert_eq!(caller.read(&format!("/v1/kv/{key}?raw")).text(), "value");
        }
        expect_no_damage(&[&agent]);
    }
}

#[test]
fn the_backup_of_each_release_names_its_hosts() {
    for dir in fixtures_since(RELEASE_0_9, "site") {
        assert_eq!(saved_members(dir.path()), ["a", "b", "c"]);
    }
}

fn saved_members(dir: &Path) -> Vec<String> {
    Manifest::read(fs::File::open(dir.join("backup/manifest")).unwrap()).unwrap().members
}

/// Does what an operator has to do after a move: corrects the path of the pool in `setup.toml`, and
/// tells the voters that their files are no copies.
fn fixtures() -> impl Iterator<Item = TempDir> {
    fixtures_since(RELEASE_0_4, "site").inspect(|dir| {
        let former = fs::read_to_string(dir.path().join("recorded-in")).unwrap();
        let inventory = dir.path().join("east/setup.toml");
        let text = fs::read_to_string(&inventory).unwrap();
        fs::write(inventory, text.replace(&former, dir.path().to_str().unwrap())).unwrap();
        for name in ["a", "b", "c", "w"] {
            fs::write(dir.path().join(name).join("cluster-production/consensus.moved"), "")
                .unwrap();
        }
    })
}

pub(super) fn secret(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join(format!("east/{name}.token"))).unwrap().trim().to_owned()
}

pub(super) fn setup(dir: &Path, words: &str) -> String {
    printed(tidings().arg("setup").args(words.split(' ')).current_dir(dir).output().unwrap())
}

/// A voter and owner.
fn member(dir: &Path, name: &str, flags: &[&str]) -> Agent {
    start(dir, name, &[flags, &["--redis-tls", "127.0.0.1:0"]].concat())
}

/// Starts a host with its recorded settings, on ports that the system picks.
fn start(dir: &Path, name: &str, flags: &[&str]) -> Agent {
    let mut command = tidings();
    command.current_dir(dir);
    let settings = ["--config", &format!("{name}.toml"), "--https", "127.0.0.1:0"];
    Agent::start_by(command, name, &[&settings, flags].concat())
}

impl Caller<'_> {
    pub(super) fn expect_keys(&self) {
        for key in ["plain", "locks/key"] {
            assert_eq!(self.read(&format!("/v1/kv/{key}?raw")).text(), "value");
        }
    }

    fn expect_store(&self, count: u64) {
        let read = |key: &str| self.read(&format!("/v1/tidings/store/{key}"));
        assert_eq!(read("ordered?etag").text(), count.to_string());
        assert_eq!(read("%7Bordered%7D:a").text(), "b");
        assert_eq!([read("k").text(), read("k?db=15").text()], ["zero", "last"]);

        let elements = BTreeSet::from_iter((1..ELEMENTS).map(|number| format!("e{number}")));
        assert!(read("set").json() == json!(elements), "the split set differs");
        let fields = (1..ELEMENTS).map(|number| (format!("f{number}"), number.to_string()));
        assert!(read("hash").json() == json!(BTreeMap::from_iter(fields)), "the hash differs");
    }

    /// The shop's token has its policy through a role.
    fn expect_acls(&self) {
        let status = |secret: &str, key: &str| {
            Caller { secret, ..*self }.send("GET", &format!("/v1/kv/{key}"), "").status
        };
        assert_eq!(status(SHOP_SECRET, "shop/absent"), 404);
        assert_eq!(status(SHOP_SECRET, "plain"), 403);
        assert_eq!(status(DELETED_SECRET, "plain"), 403);
    }

    fn expect_query_names(&self) {
        let queries: Vec<Value> = serde_json::from_value(self.read("/v1/query").json()).unwrap();
        let names = BTreeSet::from_iter(queries.iter().filter_map(|query| query["Name"].as_str()));
        assert_eq!(names, ["any-", "front"].into());
    }

    fn expect_queries(&self) {
        self.expect_query_names();
        for name in ["front", "any-web"] {
            eventually("the query finds the service of a", || {
                let found = self.read(&format!("/v1/query/{name}/execute")).json();
                (found["Nodes"][0]["Service"]["Port"] == 80).then_some(())
            });
        }
    }

    /// The other site does not run yet, so this can only come from the gateway's disk.
    fn expect_kept_prefix(&self) {
        assert_eq!(self.read("/v1/kv/config/limit?dc=west&stale&raw").text(), "100");
        assert_eq!(self.read("/v1/kv/config/?dc=west&stale&keys").json(), json!(["config/limit"]));
    }

    fn expect_offers(&self) {
        let metrics = self.read("/metrics").text();
        let has_field = |route: &str, field: &str| {
            self.read(&format!("/v1/tidings/{route}")).json().pointer(field).is_some()
        };
        expect_all("site", |line| match line.split_once(' ').unwrap() {
            ("metric", metric) => metrics.contains(&format!("# TYPE {metric}\n")),
            ("status", field) => has_field("status", field),
            ("field", rest) => {
                rest.split_once(' ').is_some_and(|(route, field)| has_field(route, field))
            }
            (kind, _) => panic!("the recording has an unknown kind of line: {kind}"),
        });
    }

    /// Waits for a quorum, and for the token to arrive.
    pub(super) fn read(&self, path: &str) -> Answer {
        eventually(path, || Some(self.send("GET", path, "")).filter(|answer| answer.status == 200))
    }

    pub(super) fn send(&self, method: &str, path: &str, body: &str) -> Answer {
        let headers = format!("Host: localhost\r\nX-Consul-Token: {}", self.secret);
        try_request_with(&self.agent.http, method, path, &headers, body.as_bytes()).unwrap()
    }

    pub(super) fn run(&self, dir: &Path, words: &str) {
        let mut command = tidings();
        command.args(words.split(' ')).current_dir(dir);
        command.env("TIDINGS_HTTP_ADDR", &self.agent.http).env("TIDINGS_TOKEN", self.secret);
        printed(command.output().unwrap());
    }
}
