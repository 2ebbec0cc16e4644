//! What an agent answers while it has lost most members to silence, and when that ends.

use std::time::Duration;

use serde_json::{Value, json};

use crate::prepared::{create, ports};
use crate::support::{Agent, eventually, private_file, sleep};
use crate::verdict::{expect, expect_calm};

const WEB: &str = "/v1/health/service/web";
const PROBE: &str = "/readyz?connected";
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_proxy_keeps_its_backends_from_the_first_suspicion_to_the_last_return() {
    for side in [&["n0"][..], &["n0", "n4"]] {
        let agents = cluster_around(3);
        let proxy = &agents[0];
        let keeps_backends = |seconds: u32| {
            for _ in 0..seconds * 5 {
                sleep(SECOND / 5);
                assert!(!backends(proxy, "").is_empty() && !backends(proxy, "passing").is_empty());
            }
        };

        proxy.network().partition(side.iter().copied());
        keeps_backends(40);
        assert_eq!(backends(proxy, "passing&stale"), ["n1", "n2"]);
        assert!((40_000..45_000).contains(&age_ms(proxy)), "{}", age_ms(proxy));
        assert_eq!(proxy.get(WEB).header("x-consul-knownleader"), Some("false"));
        assert_eq!([PROBE, "/readyz"].map(|path| proxy.get(path).status), [503, 200]);
        assert_eq!(proxy.get(&format!("{WEB}?max_stale=30s")).status, 500);
        assert_eq!(agents[1].get(PROBE).status, 200);

        proxy.network().heal();
        keeps_backends(20);
        assert_eq!((age_ms(proxy), proxy.get(PROBE).status), (0, 200));
    }
}

#[test]
fn a_lookup_that_may_ask_for_a_role_fails_as_soon_as_the_probe_does() {
    let agents = cluster(4, &[]);
    let proxy = &agents[0];
    create(proxy, &json!({ "Name": "any", "Service": { "Service": "web" } }));
    create(proxy, &json!({ "Name": "role", "Service": { "Service": "web", "Tags": ["primary"] } }));

    // Such an agent still hears the others, so it knows of the cut long before its verdicts.
    for other in ["n1", "n2", "n3"] {
        proxy.network().cut_link("n0", other);
    }
    sleep(15 * SECOND);
    eventually("the probe fails", || (proxy.get(PROBE).status == 503).then_some(()));
    assert!(!proxy.sees("n1", "failed"));

    for _ in 0..3 {
        for query in ["tag=primary", "passing&tag=primary", "filter=Service.Port==80", "consistent"]
        {
            let answer = proxy.get(&format!("{WEB}?{query}"));
            assert!(answer.status == 500 && answer.text().contains("isolated"), "{query}");
        }
        assert_eq!(backends(proxy, "tag=unknown"), [""; 0]);
        assert_eq!(ports(&proxy.get("/v1/query/any/execute")), [80, 80]);
        assert_eq!(proxy.get("/v1/query/any/execute?consistent").status, 500);
        assert_eq!(proxy.get("/v1/query/role/execute").status, 500);
        sleep(60 * SECOND);
    }

    offer(proxy, "primary");
    assert_eq!(backends(proxy, "passing&tag=primary"), ["n0"]);
}

#[test]
fn an_agent_that_is_cut_off_refuses_consistent_reads_and_states_the_age_of_the_others() {
    const REFUSING: [&str; 7] = [
        "/v1/kv/key?",
        "/v1/kv/missing?",
        "/v1/kv/?recurse&",
        "/v1/catalog/services?",
        "/v1/catalog/nodes?",
        "/v1/health/service/web?passing&",
        "/v1/query/any/execute?",
    ];
    let agents = cluster(4, &[]);
    let proxy = &agents[0];
    offer(proxy, "replica"); // so that no lookup needs last known instances
    create(proxy, &json!({ "Name": "any", "Service": { "Service": "web" } }));
    assert_eq!(proxy.put("/v1/kv/key", b"old").status, 200);
    let expect_current = || {
        for path in REFUSING {
            let answer = proxy.get(&format!("{path}consistent"));
            assert_eq!(answer.header("x-consul-lastcontact"), Some("0"), "{path}");
        }
        assert_eq!(proxy.get("/v1/tidings/snapshot").header("x-tidings-incomplete"), None);
    };
    sleep(SECOND);
    expect_current();

    let index = proxy.get("/v1/kv/key").index();
    let waiting = proxy.begin("GET", &format!("/v1/kv/key?consistent&index={index}&wait=30s"), b"");
    proxy.network().partition(["n0"]);
    sleep(40 * SECOND);
    assert_eq!(waiting.answer().status, 500);
    for path in REFUSING {
        let answer = proxy.get(&format!("{path}consistent"));
        assert!(answer.status == 500 && answer.text().contains("isolated"), "{path}");
    }
    for path in REFUSING.into_iter().chain(["/v1/coordinate/nodes?", "/v1/event/list?"]) {
        let answer = proxy.get(&format!("{path}stale"));
        let age_ms: u64 = answer.header("x-consul-lastcontact").unwrap().parse().unwrap();
        assert!((40_000..45_000).contains(&age_ms), "{path}: {age_ms}");
        assert_eq!(answer.header("x-consul-knownleader"), Some("false"), "{path}");
    }
    assert_eq!(proxy.get("/v1/kv/key?max_stale=30s").status, 500);
    assert_eq!(proxy.get("/v1/tidings/snapshot").header("x-tidings-incomplete"), Some("cut-off"));
    assert_eq!(agents[1].get("/v1/kv/key?consistent").status, 200);

    proxy.network().heal();
    sleep(10 * SECOND);
    expect_current();
}

#[test]
fn vanished_hosts_are_dead_at_once_beside_most_seeds() {
    let agents = cluster(7, &[]);
    [1, 2, 3, 4].into_iter().for_each(|number| agents[number].pause());
    expect_dead_with_the_verdicts(&agents[5], 5 * SECOND); // many failed probes slow the next one

    // The sole seed has the same evidence as the members that it hears.
    expect_dead_with_the_verdicts(&agents[0], 5 * SECOND);
}

#[test]
fn a_proxy_that_watches_all_checks_is_woken_when_the_doubt_ends() {
    let agents = cluster(7, &[]);
    let proxy = &agents[5];
    [1, 2, 3, 4].into_iter().for_each(|number| agents[number].pause());
    let have_failed = || (1..5).all(|number| proxy.sees(&format!("n{number}"), "failed"));
    eventually("the verdicts are in", || have_failed().then_some(()));

    let index = proxy.get("/v1/health/state/any").index();
    assert_ne!(backends(proxy, "passing"), [""; 0]);
    let watch = proxy.begin("GET", &format!("/v1/health/state/any?index={index}"), b"");
    sleep(10 * SECOND);
    assert_eq!(backends(proxy, "passing"), [""; 0]);
    assert!(watch.is_answered());
}

#[test]
fn most_seeds_do_not_make_an_agent_current_that_misses_its_leader() {
    let dir = tempfile::tempdir().unwrap();
    let mut agents = cluster(4, &["--data-dir", dir.path().to_str().unwrap(), "--voter"]);
    assert_eq!(agents[0].put("/v1/tidings/consensus/init", br#"{"voters":["n0"]}"#).status, 200);
    agents.push(Agent::start("n4", &["--profile", "lan", "--join", "n3:7946"]));
    sleep(10 * SECOND);

    agents[0].network().partition(["n3", "n4"]);
    sleep(60 * SECOND);
    assert_eq!(backends(&agents[4], "passing"), [""; 0]);
    assert_eq!(agents[4].get("/v1/kv/key?consistent").status, 500);

    agents[0].network().heal();
    sleep(10 * SECOND);
    assert_eq!(agents[4].get("/v1/kv/key?consistent").status, 404);
}

#[test]
fn a_proxy_keeps_its_backends_while_its_seed_returns_before_them() {
    for side in [&["n5"][..], &["n5", "n6"]] {
        let agents = cluster(7, &[]);
        let (proxy, network) = (&agents[5], agents[5].network());
        network.partition(side.iter().copied());
        sleep(40 * SECOND);

        network.heal();
        network.partition(["n1", "n2", "n3", "n4"]);
        eventually("the seed is back", || proxy.sees("n0", "alive").then_some(()));
        for _ in 0..50 {
            assert_eq!(backends(proxy, "passing"), ["n1", "n2"], "{side:?}");
            sleep(SECOND / 5);
        }

        sleep(10 * SECOND);
        assert_eq!(backends(proxy, "passing"), [""; 0], "{side:?}");
    }
}

#[test]
fn watchers_wake_when_their_instances_become_old_and_current_again() {
    let agents = cluster(4, &[]);
    let proxy = &agents[0];
    let watch = |query: &str| {
        let index = proxy.get(&format!("{WEB}?{query}")).index();
        (index, proxy.begin("GET", &format!("{WEB}?{query}&index={index}"), b""))
    };

    let (index, any) = watch("passing");
    let (_, primary) = watch("passing&tag=primary");
    proxy.network().partition(["n0"]);
    assert!(any.answer().index() > index);
    assert_eq!(primary.answer().status, 500);

    sleep(60 * SECOND);
    let (_, any) = watch("passing");
    sleep(10 * SECOND);
    any.assert_waits();
    proxy.network().heal();
    assert_eq!(any.answer().header("x-consul-lastcontact"), Some("0"));
}

#[test]
fn only_instances_that_passed_when_the_cut_began_return_and_only_if_there_is_no_other() {
    let agents = cluster(5, &[]);
    let proxy = &agents[0];
    offer(&agents[3], "replica");
    assert_eq!(agents[2].put("/v1/agent/service/maintenance/web?enable=true", b"").status, 200);
    agents[3].pause();
    sleep(15 * SECOND);

    proxy.network().partition(["n0"]);
    sleep(40 * SECOND);
    assert_eq!(backends(proxy, "passing"), ["n1"]);

    // Sessions and alias checks read this health.
    assert_eq!(proxy.get("/v1/health/node/n1").json()[0]["Status"], "critical");

    offer(proxy, "replica");
    assert_eq!(backends(proxy, ""), ["n0"]);
}

#[test]
fn last_known_instances_say_so_and_end_after_ten_minutes_unless_the_agent_is_isolated() {
    for (stable, status_later) in [(&["n0"][..], 200), (&["n0", "n4"], 500)] {
        let agents = cluster_around(3);
        let proxy = &agents[0];
        proxy.network().partition(stable.iter().copied());
        sleep(590 * SECOND);

        let entry = &proxy.get(WEB).json()[0];
        assert_eq!(entry["LastKnown"], true);
        assert!(entry["Checks"][0]["Output"].as_str().unwrap().starts_with("Last known"));
        assert_eq!(proxy.get("/v1/tidings/services/web").json()[0]["last_known"], true);
        assert_eq!(agents[1].get(WEB).json()[0].get("LastKnown"), None);

        sleep(40 * SECOND);
        assert_eq!([WEB, PROBE].map(|path| proxy.get(path).status), [status_later, 503]);
    }
}

#[test]
fn vanished_hosts_are_dead_at_once_beside_a_leader() {
    let dir = tempfile::tempdir().unwrap();
    let mut agents = cluster(6, &["--data-dir", dir.path().to_str().unwrap(), "--voter"]);
    assert_eq!(agents[0].put("/v1/tidings/consensus/init", br#"{"voters":["n0"]}"#).status, 200);

    // Its only seed vanishes too, and it is no voter.
    agents.push(Agent::start("n6", &["--profile", "lan", "--join", "n1:7946"]));
    sleep(10 * SECOND);
    agents[1..5].iter().for_each(Agent::pause);
    expect_dead_with_the_verdicts(&agents[6], SECOND);
    expect_dead_with_the_verdicts(&agents[0], SECOND);
}

#[test]
fn the_dead_do_not_return_after_a_survivor_has_served_alone() {
    for ending in ["deregister/web", "maintenance/web?enable=true"] {
        for (served, expected) in [(20, &["n1", "n2"][..]), (70, &[])] {
            let agents = cluster_around(3);
            let (proxy, survivor) = (&agents[0], &agents[4]);
            offer(survivor, "replica");
            agents[1..4].iter().for_each(Agent::pause);
            sleep(served * SECOND);

            assert_eq!(survivor.put(&format!("/v1/agent/service/{ending}"), b"").status, 200);
            sleep(10 * SECOND);
            assert_eq!(backends(proxy, "passing"), expected, "{ending} after {served} s");
            assert_eq!(proxy.get(&format!("{WEB}?tag=primary")).status, 500);
        }
    }
}

#[test]
fn the_setting_empties_the_lookup_and_leaves_the_probe() {
    let file = private_file("last_known_instances = false");
    let agents = cluster(4, &["--config", file.path().to_str().unwrap()]);
    agents[0].network().partition(["n0"]);
    sleep(40 * SECOND);
    assert_eq!(backends(&agents[0], "passing"), [""; 0]);
    assert_eq!(backends(&agents[0], "tag=primary"), [""; 0]);
    assert_eq!(agents[0].get(PROBE).status, 503);
}

#[test]
fn an_agent_that_restarts_during_a_cut_gives_errors_and_no_empty_list() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", dir.path().to_str().unwrap()];
    let mut agents = cluster(4, &flags);
    agents[0].network().partition(["n1", "n2", "n3"]);
    sleep(40 * SECOND);
    agents[0].kill();

    let proxy = start(0, &flags);
    for second in 0..60 {
        assert_eq!([WEB, PROBE].map(|path| proxy.get(path).status), [500, 503], "{second} s");
        assert!(proxy.get("/v1/catalog/services").json()["web"].is_array());
        sleep(SECOND);
    }
}

#[test]
fn a_cluster_that_replaces_most_hosts_needs_an_operator_only_near_a_limit() {
    let file = private_file("[gossip]\nmember_retention = '2m'\ntombstone_bytes_max = 40000");
    let agents = cluster(5, &["--config", file.path().to_str().unwrap()]);
    let stable = &agents[0];
    agents[1..4].iter().for_each(Agent::pause);
    sleep(30 * SECOND);
    let next = expect(stable, "critical", "cut_off", "has lost 3 of 5 members");
    assert!(next.contains("force-leave --failed"), "{next}");

    let new = [5, 6].map(|number| start(number, &[]));
    sleep(20 * SECOND);
    for agent in [stable, &new[1]] {
        assert!(!agent.get("/v1/tidings/verdict").text().contains("cut_off"));
        assert_eq!(backends(agent, "passing"), [""; 0]);
    }
    sleep(90 * SECOND);
    expect_calm(stable);
    assert_eq!(stable.statuses().len(), 4);

    for key in 0..60 {
        for method in ["PUT", "DELETE"] {
            assert_eq!(stable.request(method, &format!("/v1/kv/{key}"), b"").status, 200);
        }
    }
    expect(stable, "warning", "no_majority", "3 of the 5");
    assert_eq!(stable.put("/v1/tidings/force-leave-failed", b"").status, 200);
    expect_calm(stable);
}

/// `n1` to `n4` have vanished.
#[track_caller]
fn expect_dead_with_the_verdicts(agent: &Agent, within: Duration) {
    let have_failed = || (1..5).all(|number| agent.sees(&format!("n{number}"), "failed"));
    eventually("the verdicts are in", || have_failed().then_some(()));
    sleep(within);

    for query in ["", "passing", "passing&tag=primary", "passing&consistent"] {
        assert_eq!(backends(agent, query), [""; 0], "{query}");
    }
    assert_eq!((age_ms(agent), agent.get(PROBE).status), (0, 200));
}

/// `n0` has these flags. `n1` offers `web` as the primary, and `n2` as a replica.
fn cluster(members: usize, flags: &[&str]) -> Vec<Agent> {
    let mut agents = vec![start(0, flags)];
    agents.extend((1..members).map(|number| start(number, &[])));
    offer(&agents[1], "primary");
    offer(&agents[2], "replica");
    sleep(10 * SECOND);
    agents
}

/// The same with five members, whose seed has this number.
fn cluster_around(seed: usize) -> Vec<Agent> {
    let first = start_at(seed, seed, &[]);
    let others = (0..5).filter(|number| *number != seed);
    let mut agents = Vec::from_iter(others.map(|number| start_at(seed, number, &[])));
    agents.insert(seed, first);
    offer(&agents[1], "primary");
    offer(&agents[2], "replica");
    sleep(10 * SECOND);
    agents
}

fn start(number: usize, flags: &[&str]) -> Agent {
    start_at(0, number, flags)
}

fn start_at(seed: usize, number: usize, flags: &[&str]) -> Agent {
    let seed = format!("n{seed}:7946");
    let flags = [&["--profile", "lan", "--join", &seed], flags].concat();
    let agent = Agent::start(&format!("n{number}"), &flags);
    agent.wait_until_ready();
    agent
}

fn offer(agent: &Agent, tag: &str) {
    let service = json!({ "Name": "web", "Port": 80, "Tags": [tag] }).to_string();
    assert_eq!(agent.put("/v1/agent/service/register", service.as_bytes()).status, 200);
    sleep(SECOND);
}

/// The hosts in a lookup whose checks all pass.
#[track_caller]
fn backends(agent: &Agent, query: &str) -> Vec<Value> {
    let answer = agent.get(&format!("{WEB}?{query}"));
    assert_eq!(answer.status, 200, "{}", answer.text());
    let passes = |entry: &&Value| {
        entry["Checks"].as_array().unwrap().iter().all(|check| check["Status"] == "passing")
    };
    let entries = answer.json();
    entries
        .as_array()
        .unwrap()
        .iter()
        .filter(passes)
        .map(|entry| entry["Node"]["Node"].clone())
        .collect()
}

fn age_ms(agent: &Agent) -> u64 {
    agent.get(WEB).header("x-consul-lastcontact").unwrap().parse().unwrap()
}
