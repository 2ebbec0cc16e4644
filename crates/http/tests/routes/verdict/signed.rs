//! "In sync" includes signed state, and a cluster that is merely busy is in sync.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use serde_json::Value;
use tidings::Service;
use tidings::services::EXTERNAL_KEYSPACE;
use tidings::signatures::{Authority, Role, Terms};
use tidings::transport::{Listening, Stream, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, duplex, split};
use tokio::sync::watch;

use super::{expect, expect_calm, verdict, within};
use crate::support::{Agent, Dice, block_on, eventually, private_file, sleep};

const SECOND: Duration = Duration::from_secs(1);
const LARGE: &str = "/v1/tidings/kv/external-services/large";
const OPEN: u64 = u64::MAX;
/// This is enough to join and to compare, but not for the large value.
const NARROW: u64 = 8000;

#[test]
fn a_member_that_cannot_fetch_a_change_is_reported_until_it_has_it() {
    for limit in [0, NARROW] {
        let hosts = Hosts::new();
        let [a, b, slow] = hosts.cluster();
        flap(&b, SECOND / 2);
        hosts.limit.send_replace(limit);
        write_large(&a);

        assert_eq!(differing(&a), ["slow"]);
        assert_eq!(differing(&slow), ["a", "b"]);

        sleep(10 * SECOND);
        let next = expect(&slow, "warning", "signed_state_behind", "a signed change of a");
        assert!(next.contains("TCP from slow"), "{next}");
        assert!(block_on(slow.app().node.signatures()).unwrap().lag >= 20 * SECOND);
        assert!(slow.get("/metrics").text().contains("\ntidings_signed_lag_seconds 2"));
        within(15, &a, |verdict| {
            verdict["cluster"].to_string().contains("signed_state_behind").then_some(())
        });
        assert!(!verdict(&a)["problems"].to_string().contains("signed_state_behind"));
        assert_eq!(groups(&a), [2, 1]);
        assert_eq!(status(&slow)["quiet"]["likely_converged"], false);

        hosts.limit.send_replace(OPEN);
        expect_calm(&slow);
        assert_eq!(slow.get(LARGE).status, 200);
        assert_eq!(differing(&a), [""; 0]);
        eventually("one group", || (groups(&a) == [3]).then_some(()));
    }
}

#[test]
fn a_signed_record_has_the_release_of_its_member() {
    let hosts = Hosts::new();
    let [a, _b, _slow] = hosts.cluster();
    assert_eq!(a.get("/v1/tidings/why/b").json()["release"], env!("CARGO_PKG_VERSION"));
}

#[test]
fn a_wait_of_any_length_names_only_the_member_that_lags() {
    let hosts = Hosts::new();
    let [a, b, _slow] = hosts.cluster();
    flap(&b, SECOND / 4);
    hosts.limit.send_replace(0);
    write_large(&a);

    for millis in (3800..4800).step_by(100) {
        let answer = a.get(&format!("/v1/tidings/agreement?timeout={millis}ms")).json();
        assert_eq!(answer["missing"].as_array().unwrap().len(), 1, "{answer}");
    }
}

#[test]
fn no_clock_hides_a_change_from_an_agreement() {
    for (name, ahead_ms) in [("a", 0), ("a", 60_000), ("slow", 60_000)] {
        let hosts = Hosts::new();
        let [a, _b, slow] = hosts.cluster();
        a.network().set_clock_error(name, ahead_ms);
        hosts.limit.send_replace(0);
        write_large(&a);

        // Only the author has the change at this moment.
        assert!(differing(&slow).contains(&"a".to_owned()), "{name} is {ahead_ms} ms ahead");
    }
}

#[test]
fn members_whose_services_keep_changing_are_in_sync() {
    let hosts = Hosts::new();
    let agents = hosts.cluster();
    agents[0].network().set_delay(SECOND / 25..=SECOND / 10);
    agents[1].network().set_clock_error("b", 200);
    agents[..2].iter().for_each(|agent| flap(agent, SECOND / 10));

    for agent in agents.iter().cycle().take(9) {
        sleep(2 * SECOND);
        assert_eq!(differing(agent), [""; 0]);
        assert_eq!(groups(agent), [3]);
        assert_eq!(verdict(agent)["cluster"]["level"], "ok");
        assert!(block_on(agent.app().node.signatures()).unwrap().lag < 2 * SECOND);
    }
}

#[test]
fn a_newcomer_is_ready_only_with_the_signed_state() {
    let hosts = Hosts::new();
    let a = hosts.start("a", "");
    a.wait_until_ready();
    write_large(&a);
    flap(&a, SECOND / 2);

    hosts.limit.send_replace(NARROW);
    let slow = hosts.start("slow", "");
    for _ in 0..40 {
        sleep(SECOND);
        assert_eq!(slow.get("/readyz").status, 503);
    }
    assert_eq!(slow.get("/v1/agent/members").json().as_array().unwrap().len(), 2);
    expect(&slow, "critical", "not_ready", "fetching signed state");

    hosts.limit.send_replace(OPEN);
    slow.wait_until_ready();
    assert_eq!(slow.get(LARGE).status, 200);
}

#[test]
fn members_that_differ_only_in_the_services_of_the_departed_are_in_sync() {
    let hosts = Hosts::new();
    let a = hosts.start("a", "");
    let forgetful = hosts.start("forgetful", "member_retention = '5s'");
    let mut gone = hosts.start("gone", "");
    gone.wait_until_ready();
    block_on(gone.app().node.services().register(Service::new("web", 80))).unwrap();
    sleep(SECOND);
    gone.kill();
    sleep(150 * SECOND);

    let sum = |agent: &Agent| block_on(agent.app().node.query(|view, _| view.signed_fingerprint()));
    assert_ne!(sum(&a).unwrap(), sum(&forgetful).unwrap());
    for agent in [&a, &forgetful] {
        assert_eq!(differing(agent), [""; 0]);
        assert_eq!(groups(agent), [2]);
        assert!(!verdict(agent).to_string().contains("signed_state_behind"));
    }
}

/// The members that `tidings status --wait` names.
fn differing(agent: &Agent) -> Vec<String> {
    let answer = agent.get("/v1/tidings/agreement?timeout=3s");
    let missing = answer.json()["missing"].as_array().unwrap().clone();
    assert_eq!(answer.status == 200, missing.is_empty());
    missing.iter().map(|member| member["name"].as_str().unwrap().to_owned()).collect()
}

fn status(agent: &Agent) -> Value {
    agent.get("/v1/tidings/status").json()
}

/// How many members have each state.
fn groups(agent: &Agent) -> Vec<Value> {
    let groups = &status(agent)["state_groups"]["groups"];
    groups.as_array().unwrap().iter().map(|group| group["members"].clone()).collect()
}

/// A change that is too large for datagrams.
fn write_large(agent: &Agent) {
    let mut dice = Dice::new(1);
    let value = Vec::from_iter((0..5000).flat_map(|_| dice.roll().to_le_bytes()));
    let writes = vec![(b"large".to_vec(), Some(value))];
    block_on(agent.app().node.keyspace(EXTERNAL_KEYSPACE).write(writes)).unwrap();
}

/// Changes a service until the agent ends.
fn flap(agent: &Agent, interval: Duration) {
    let services = agent.app().node.services();
    let flapping = async move {
        for port in 1..u16::MAX {
            services.register(Service::new("web", port)).await.unwrap();
            tokio::time::sleep(interval).await;
        }
    };
    block_on(async { drop(tokio::spawn(flapping)) });
}

/// Starts agents that require signatures. `a` is the administrator.
struct Hosts {
    authority: Authority,
    dir: tempfile::TempDir,
    /// The bytes after which each stream that `slow` opens stalls.
    limit: watch::Sender<u64>,
}

impl Hosts {
    fn new() -> Hosts {
        let dir = tempfile::tempdir().unwrap();
        let path = |name| dir.path().join(name);
        tidings::keyring::add_key(&path("keyring"), "").unwrap();
        let authority = Authority::create(&path("authority"), &path("authorities")).unwrap();
        Hosts { authority, dir, limit: watch::Sender::new(OPEN) }
    }

    fn cluster(&self) -> [Agent; 3] {
        let agents = ["a", "b", "slow"].map(|name| self.start(name, ""));
        agents.iter().for_each(Agent::wait_until_ready);
        sleep(5 * SECOND);
        agents
    }

    fn start(&self, name: &str, gossip: &str) -> Agent {
        let network_epoch = SystemTime::UNIX_EPOCH + 1_893_456_000 * SECOND;
        let mut terms = Terms::new(name).issued_at(network_epoch).service("web");
        if name == "a" {
            terms = terms.role(Role::Administrator);
        }
        self.authority.issue(&terms, &self.dir.path().join(name)).unwrap();

        let dir = self.dir.path().display();
        let settings = private_file(&format!("[gossip]\n{gossip}\n"));
        let flags = format!(
            "--signatures require --certificate {dir}/{name} --authorities {dir}/authorities \
             --keyring {dir}/keyring --data-dir {dir}/{name}.data --profile lan --join a:7946 \
             --config {}",
            settings.path().display()
        );
        Agent::start_on(name, &Vec::from_iter(flags.split(' ')), |network| {
            let node = network.node(name);
            let limit = self.limit.subscribe();
            match name {
                "slow" => node.transport(Stalling { inner: network.transport(name), limit }),
                _ => node,
            }
        })
    }
}

struct Stalling<T> {
    inner: T,
    limit: watch::Receiver<u64>,
}

impl<T: Transport> Transport for Stalling<T> {
    async fn listen(&self) -> io::Result<Listening> {
        self.inner.listen().await
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        let (from_peer, mut to_peer) = split(self.inner.connect(to).await?);
        let (near, far) = duplex(64 * 1024);
        let (mut from_node, mut to_node) = split(far);
        let limit = *self.limit.borrow();

        tokio::spawn(async move {
            copy(&mut from_node, &mut to_peer).await?;
            to_peer.shutdown().await
        });
        tokio::spawn(async move {
            if copy(&mut from_peer.take(limit), &mut to_node).await? < limit {
                to_node.shutdown().await?;
            }
            io::Result::Ok(())
        });
        Ok(Stream::new(near))
    }
}
