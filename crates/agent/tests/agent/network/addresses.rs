//! Tests agents on hosts whose addresses change. Each host is a network namespace on a bridge.

use std::path::Path;
use std::process::Command;

use super::{Network, in_a_network};
use crate::support::{Agent, eventually, run};

/// A host with the interface `lan`. The test's thread is on the host that it used last.
struct Host {
    network: Network,
    agent: Option<Agent>,
}

fn ip(command: &str) {
    assert!(Command::new("ip").args(command.split(' ')).status().unwrap().success(), "{command}");
}

/// Hosts at 10.9.0.1, 10.9.0.2 and so on.
fn hosts<const N: usize>() -> [Host; N] {
    ip("link add name switch up type bridge");
    let hosts = std::array::from_fn(|n| {
        let network = Network::create().unwrap();
        ip(&format!("link add port{n} type veth peer name lan netns {}", network.holder.id()));
        ip(&format!("link set port{n} master switch up"));
        Host { network, agent: None }
    });
    for (n, host) in hosts.iter().enumerate() {
        host.ip(&["link set lan up", &format!("addr add 10.9.0.{}/24 dev lan", n + 1)]);
    }
    hosts
}

impl Host {
    fn ip(&self, commands: &[&str]) {
        self.network.enter();
        commands.iter().copied().for_each(ip);
    }

    /// A second interface that has the default route and leads nowhere.
    fn add_uplink(&self) {
        self.ip(&["link add name uplink up type bridge", "addr add 10.0.2.15/24 dev uplink"]);
        self.ip(&["route add default via 10.0.2.2"]);
    }

    fn start(&mut self, name: &str, flags: &[&str]) {
        self.start_with_names(name, Path::new("/etc/hosts"), flags);
    }

    /// The agent alone sees the file `names` as /etc/hosts.
    fn start_with_names(&mut self, name: &str, names: &Path, flags: &[&str]) {
        self.network.enter();
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", "mount --bind \"$0\" /etc/hosts && exec \"$@\""]);
        command.arg(names).arg(env!("CARGO_BIN_EXE_tidings"));
        let flags = [&["--bind", "0.0.0.0:7946", "--plaintext"], flags].concat();
        self.agent = Some(Agent::start_by(command, name, &flags));
    }

    fn kill(&mut self) {
        self.agent.take().unwrap().kill();
    }

    fn agent(&self) -> &Agent {
        self.network.enter();
        self.agent.as_ref().unwrap()
    }

    fn wait_for(&self, path: &str, text: &str) {
        let has_it = || self.agent().get(path).text().contains(text).then_some(());
        eventually(&format!("{text} in {path}"), has_it);
    }

    fn write(&self, key: &str) {
        self.agent().wait_until_ready();
        assert_eq!(self.agent().put(&format!("/v1/kv/{key}"), b"written").status, 200);
    }
}

#[test]
fn a_seed_is_followed_by_its_name_through_the_interface_towards_it() {
    in_a_network(|| {
        let [mut first, mut b, mut second] = hosts();
        let names = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&names, "10.9.0.1 seed\n").unwrap();
        b.add_uplink();
        first.start_with_names("first", names.path(), &["--join", "seed"]);
        b.start_with_names("b", names.path(), &["--join", "seed"]);
        assert_eq!(b.agent().gossip, "10.9.0.2:7946");
        b.write("k");
        first.kill();
        b.wait_for("/v1/tidings/members", "\"failed\"");
        std::fs::write(&names, "10.9.0.3 seed\n").unwrap();
        second.start_with_names("second", names.path(), &["--join", "seed"]);
        second.wait_for("/v1/kv/k?raw", "written");
    });
}

#[test]
fn a_service_moves_with_the_address_of_its_host() {
    in_a_network(|| {
        let [mut a, mut b] = hosts();
        a.start("a", &[]);
        b.start("b", &["--join", "10.9.0.1"]);
        b.agent().wait_until_ready();
        assert_eq!(b.agent().put("/v1/agent/service/register", br#"{"Name":"web"}"#).status, 200);
        let passing = "/v1/health/service/web?passing";
        a.wait_for(passing, "10.9.0.2");
        b.ip(&["addr flush dev lan", "addr add 10.9.0.77/24 dev lan"]);
        for host in [&a, &b] {
            host.wait_for(passing, "10.9.0.77");
            assert!(!host.agent().get(passing).text().contains("10.9.0.2"));
        }
        // The first agent has neither seeds nor a default route.
        a.ip(&["addr flush dev lan", "addr add 10.9.0.88/24 dev lan"]);
        b.wait_for("/v1/tidings/members", "10.9.0.88");
    });
}

#[test]
fn an_alarm_names_an_advertised_address_that_nobody_reaches() {
    in_a_network(|| {
        let [mut a, mut b, mut c] = hosts();
        a.add_uplink();
        a.start("a", &["--advertise", "10.0.2.15"]);
        b.start("b", &["--join", "10.9.0.1"]);
        c.start("c", &["--join", "10.9.0.1"]);
        b.wait_for("/v1/tidings/status", "never answers at 10.0.2.15:7946");
    });
}

#[test]
fn a_first_agent_with_two_interfaces_announces_the_one_towards_its_first_joiner() {
    in_a_network(|| {
        let [mut a, mut b] = hosts();
        a.add_uplink();
        a.start("a", &[]);
        assert_eq!(a.agent().gossip, "10.0.2.15:7946");
        b.start("b", &["--join", "10.9.0.1"]);
        b.wait_for("/v1/tidings/members", "10.9.0.1:7946");
        assert!(!b.agent().log().contains("10.0.2.15"), "{}", b.agent().log());
    });
}

#[test]
fn the_default_bind_suits_a_host_with_only_ipv6_and_a_given_one_needs_no_port() {
    in_a_network(|| {
        let [host] = hosts();
        let shown = |flags: &[&str]| {
            let output = run(&[&["config", "show", "--plaintext"], flags].concat());
            let text = String::from_utf8(output.stdout).unwrap();
            text.lines().find(|line| line.starts_with("bind")).expect(&text).to_owned()
        };
        host.ip(&["addr add fd00::1/64 dev lan nodad"]);
        assert!(shown(&[]).contains("0.0.0.0:7946"));
        assert!(shown(&["--join", "[fd00::2]:7946"]).contains("[::]:7946"));
        assert!(shown(&["--bind", "10.9.0.1"]).contains("10.9.0.1:7946"));
        host.ip(&["addr del 10.9.0.1/24 dev lan"]);
        assert!(shown(&[]).contains("[::]:7946"));
    });
}

#[test]
fn hosts_with_only_ipv6_join_through_the_wildcard() {
    in_a_network(|| {
        let [mut a, mut b] = hosts();
        for (host, number) in [(&mut a, 1), (&mut b, 2)] {
            host.ip(&[
                "-4 addr flush dev lan",
                &format!("addr add fd00::{number}/64 dev lan nodad"),
            ]);
            let flags = ["--bind", "::", "--plaintext", "--join", "fd00::1"];
            host.agent = Some(Agent::start(&format!("host{number}"), &flags));
        }
        a.wait_for("/v1/tidings/members", "[fd00::2]:7946");
    });
}

#[test]
fn agents_that_start_before_their_network_give_loopback_to_nobody() {
    in_a_network(|| {
        let [mut a, mut b] = hosts();
        b.ip(&["addr flush dev lan"]);
        a.start("a", &[]);
        b.start("b", &["--join", "10.9.0.1"]);
        b.wait_for("/v1/tidings/status", "no_seed");
        b.ip(&["addr add 10.9.0.2/24 dev lan"]);
        for (host, other) in [(&a, "addr=10.9.0.2"), (&b, "addr=10.9.0.1")] {
            eventually(other, || host.agent().log().contains(other).then_some(()));
            assert!(!host.agent().log().contains("addr=127."), "{}", host.agent().log());
        }
    });
}

#[test]
fn two_clusters_stay_apart_when_an_address_goes_from_one_to_the_other() {
    in_a_network(|| {
        let [mut a, mut b, mut reused] = hosts();
        a.start("a", &[]);
        b.start("b", &[]);
        reused.start("a2", &["--join", "10.9.0.1"]);
        reused.agent().wait_until_ready();
        reused.kill();
        reused.start("b2", &["--join", "10.9.0.2"]);
        a.write("k");
        a.wait_for("/v1/tidings/status", "stranger");
        reused.agent().wait_until_ready();
        assert!([&a, &b, &reused].iter().all(|host| host.agent().statuses().len() == 2));
        assert_eq!(reused.agent().get("/v1/kv/k").status, 404);
    });
}

#[test]
fn an_empty_agent_waits_for_a_majority_of_its_seeds() {
    in_a_network(|| {
        let [mut a, mut b, _without_agent] = hosts();
        let flags = ["--join", "10.9.0.1,10.9.0.2,10.9.0.3"];
        a.start("a", &flags);
        a.wait_for("/v1/tidings/status", "too_few_seeds");
        a.wait_for("/readyz", "10.9.0.2:7946: connection refused");
        assert_eq!(a.agent().get("/readyz").status, 503);
        b.start("b", &flags);
        a.write("k");
    });
}

#[test]
fn a_seed_with_two_addresses_counts_once() {
    in_a_network(|| {
        let [mut a, mut b, without_agent] = hosts();
        let names = tempfile::NamedTempFile::new().unwrap();
        // Nothing listens at the second addresses, nor at those of the third seed.
        (11..15).for_each(|n| without_agent.ip(&[&format!("addr add 10.9.0.{n}/24 dev lan")]));
        let lines = "10.9.0.1 a\n10.9.0.11 a\n10.9.0.2 b\n10.9.0.12 b\n10.9.0.13 c\n10.9.0.14 c\n";
        std::fs::write(&names, lines).unwrap();

        a.start_with_names("a", names.path(), &["--join", "a,b,c"]);
        a.wait_for("/readyz", "1 of 3 seeds");
        b.start_with_names("b", names.path(), &["--join", "a,b,c"]);
        a.write("k");
    });
}
