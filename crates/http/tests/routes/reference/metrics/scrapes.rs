//! Runs agents that together export every metric.

use std::time::{Duration, Instant, SystemTime};

use tidings::signatures::{Authority, Terms};
use tidings::watch::Alarm;
use tidings_proto::state::memory::ProcessMemory;
use tidings_server::refused::{self, Command};
use tidings_server::tls::issuing;
use tidings_server::traffic::PortTraffic;

use crate::reference::sources;
use crate::sites::{Site, Sites};
use crate::store::Cluster;
use crate::support::{Agent, block_on, eventually, private_file, sleep};

/// The pages of several agents, one after the other.
pub(super) fn of_all_features() -> String {
    [in_trouble(), with_tls_and_acls(), with_signatures(), with_a_store(), at_a_gateway()].concat()
}

/// It also has a pace and a memory limit, and each of its ports has refused a request.
fn in_trouble() -> String {
    let agent = Agent::start_with("a", "spread_target = '2s'", &[]);
    let app = agent.app();
    agent.put("/v1/kv/k", b"v");
    agent.put("/v1/agent/service/register", br#"{"Name":"web","Check":{"TTL":"1h"}}"#);
    block_on(app.node.set_memory(ProcessMemory { limit: 1 << 30, used: 0, reserved: 0 })).unwrap();

    agent.get("/v1/kv/missing");
    fail_request(&app.traffic.dns, "dns/src/traffic.rs");
    fail_request(&app.traffic.redis, "redis/src/traffic.rs");
    // All tests of this process share the count, but a probe is no problem for their verdicts.
    refused::REDIS.note(Command { name: "HELLO", detail: None, is_probe: true }, Instant::now());

    sleep(Duration::from_secs(5));
    let alarm = Alarm::Uncertified {
        name: None,
        from: app.node.addr(),
        reason: "a test".into(),
        is_refused: true,
    };
    block_on(app.node.raise_alarm(alarm));
    eventually("the alarm is open", || Some(scrape(&agent)).filter(|it| it.contains("alarm_open")))
}

/// This crate lies beside those of the other ports, so it takes their labels from their source.
fn fail_request(port: &PortTraffic, file: &str) {
    let source = sources::read(file).leak();
    let list = source.split_once("vec![(\"").and_then(|(_, rest)| rest.split_once(']'));
    let labels = list.expect(file).0.split('"').step_by(2).map(|name| (name, String::new()));
    port.table(1).series(0, || labels.collect()).count_error("any");
}

fn with_tls_and_acls() -> String {
    let authority = issuing::Authority::new("ca", 90 * DAY).unwrap();
    let pair = authority.issue("a", &["localhost"], 60 * DAY).unwrap();
    let files = [&pair.certificate, &pair.key, ""].map(private_file);
    let [certificate, key, log] = files.each_ref().map(|file| file.path().display());
    let flags = format!(
        "--https 127.0.0.1:8501 --tls-cert-file {certificate} --tls-key-file {key} \
         --audit-log {log}"
    );
    scrape(&Agent::start_with_acl("a", "deny", &Vec::from_iter(flags.split(' '))))
}

fn with_signatures() -> String {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    tidings::keyring::add_key(&path("keyring"), "").unwrap();
    let authority = Authority::create(&path("authority"), &path("authorities")).unwrap();
    let network_epoch = SystemTime::UNIX_EPOCH + Duration::from_secs(1_893_456_000);
    authority.issue(&Terms::new("a").issued_at(network_epoch), &path("a")).unwrap();

    let dir = dir.path().display();
    let flags = format!(
        "--signatures require --certificate {dir}/a --authorities {dir}/authorities \
         --keyring {dir}/keyring --data-dir {dir}/data"
    );
    scrape(&Agent::start("a", &Vec::from_iter(flags.split(' '))))
}

fn with_a_store() -> String {
    let (cluster, members) = Cluster::with(["b", "c", "d"]);
    sleep(Duration::from_secs(10));
    scrape(cluster.agent()) + &scrape(&members[0])
}

fn at_a_gateway() -> String {
    let keeping = Site { settings: "wan_keep = ['west:config/']", ..Site::default() };
    let sites = Sites::start(keeping, Site::default());
    eventually("the gateway has measured the round trip", || {
        Some(scrape(&sites.east_gateway)).filter(|page| page.contains("round_trip_seconds"))
    })
}

fn scrape(agent: &Agent) -> String {
    let answer = agent.get("/metrics");
    assert_eq!(answer.status, 200, "{}", answer.text());
    answer.text()
}

const DAY: Duration = Duration::from_secs(86_400);
