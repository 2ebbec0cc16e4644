//! Lookups leave out a silent host, or show it as critical, before it is declared failed.

use std::time::Duration;

use serde_json::{Value, json};

use crate::hashed::SETTING;
use crate::support::{Agent, Answer, eventually, private_file, sleep};

fn nodes(answer: &Answer) -> Vec<String> {
    let name = |entry: &Value| entry["Node"]["Node"].as_str().unwrap().to_owned();
    answer.json().as_array().unwrap().iter().map(name).collect()
}

/// The nodes whose `serfHealth` is critical in a list of instances.
pub(crate) fn critical_nodes(answer: &Answer) -> Vec<String> {
    let entries = answer.json();
    let of_entries = entries.as_array().unwrap().iter();
    let checks = of_entries.flat_map(|entry| entry["Checks"].as_array().unwrap());

    let is_wanted =
        |check: &&Value| check["CheckID"] == "serfHealth" && check["Status"] == "critical";
    checks.filter(is_wanted).map(|check| check["Node"].as_str().unwrap().to_owned()).collect()
}

/// Four agents that offer `web`, each with its name as a tag and in its metadata.
fn cluster(settings: &str) -> Vec<Agent> {
    let file = private_file(settings);
    let config = file.path().to_str().unwrap();
    let mut agents = vec![Agent::start("a", &["--config", config])];
    for name in ["b", "c", "d"] {
        let seed = agents[0].gossip.to_string();
        agents.push(Agent::start(name, &["--config", config, "--join", &seed]));
    }
    for (agent, name) in agents.iter().zip(["a", "b", "c", "d"]) {
        agent.wait_until_ready();
        let service = json!({ "Name": "web", "Tags": [name], "Meta": { "host": name } });
        let answer = agent.put("/v1/agent/service/register", service.to_string().as_bytes());
        assert_eq!(answer.status, 200);
    }
    eventually("all offer it", || (nodes(&agents[0].get(PASSING)).len() == 4).then_some(()));
    agents
}

/// Stops `d`, and returns the answer of a blocking query at `a`.
fn silence(agents: &[Agent]) -> Answer {
    let index = agents[0].get(PASSING).index();
    let waiting = agents[0].begin("GET", &format!("{PASSING}&index={index}&wait=30s"), b"");
    agents[3].pause();
    waiting.answer()
}

const ALL: &str = "/v1/health/service/web?";
const PASSING: &str = "/v1/health/service/web?passing";

#[test]
fn a_blocking_query_wakes_without_a_silent_host_before_the_verdict() {
    let agents = cluster("");
    assert_eq!(nodes(&silence(&agents)), ["a", "b", "c"]);
    let a = &agents[0];
    assert!(a.sees("d", "suspect"));
    assert_eq!(a.get("/v1/tidings/services").json()[0]["avoided"], 1);
    assert_eq!(a.get("/v1/tidings/why/d").json()["avoided"], true);
    assert_eq!(a.get("/v1/tidings/why/c").json()["avoided"], Value::Null);
    assert_eq!(nodes(&a.get("/v1/health/service/web")), ["a", "b", "c", "d"]);
    assert_eq!(a.get("/v1/health/state/critical").json(), json!([]));

    let only_d = ["tag=d", "filter=Service.Meta.host==d"].map(|it| format!("{PASSING}&{it}"));
    for path in &only_d {
        assert_eq!(nodes(&a.get(path)), ["d"], "the last instance of {path} stays");
    }
    eventually("the verdict", || a.sees("d", "failed").then_some(()));
    assert_eq!(a.get(&only_d[0]).json(), json!([]));
    assert_eq!(a.get("/v1/tidings/services").json()[0].get("avoided"), None);
}

#[test]
fn agents_that_keep_crashing_hide_at_most_a_third_of_a_service() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let observer = Agent::start("a", &[]);
    let start = |number: usize| {
        let flags =
            ["--join", &observer.gossip, "--data-dir", dirs[number].path().to_str().unwrap()];
        let agent = Agent::start(&format!("n{number}"), &flags);
        agent.wait_until_ready();
        assert_eq!(agent.put("/v1/agent/service/register", br#"{"Name":"web"}"#).status, 200);
        sleep(Duration::from_secs(1));
        agent
    };

    let mut agents = [0, 1, 2].map(start);
    for number in (0..3).cycle().take(9) {
        agents[number].kill();
        agents[number] = start(number);
    }
    assert_eq!(observer.get("/v1/tidings/services").json()[0]["avoided"], 3);
    assert_eq!(nodes(&observer.get(PASSING)), ["n1", "n2"]);
    assert!(critical_nodes(&observer.get(ALL)).is_empty(), "only suspects are critical");
}

#[test]
fn without_avoidance_a_blocking_query_waits_for_the_verdict() {
    let agents = cluster("gossip.avoid_suspects = \"off\"");
    assert_eq!(nodes(&silence(&agents)), ["a", "b", "c"]);
    assert!(agents[0].sees("d", "failed"));
}

#[test]
fn a_client_that_reads_the_checks_drops_a_suspect_exactly_when_passing_does() {
    let agents = cluster("");
    let observer = &agents[0];
    silence(&agents);
    assert!(observer.sees("d", "suspect"));

    for (condition, dropped) in [
        ("", &["d"][..]),
        ("filter=Service.Meta.host!=a", &["d"]),
        ("filter=Service.Meta.host==d", &[]),
        ("tag=d", &[]),
    ] {
        let all = observer.get(&format!("{ALL}{condition}"));
        assert_eq!(critical_nodes(&all), dropped, "{condition}");

        let mut usable = nodes(&all);
        usable.retain(|node| !dropped.contains(&node.as_str()));
        assert_eq!(nodes(&observer.get(&format!("{PASSING}&{condition}"))), usable, "{condition}");
    }
}

#[test]
fn a_suspect_is_passing_again_once_it_has_the_last_passing_instance() {
    for settings in ["", SETTING] {
        let agents = cluster(settings);
        let observer = &agents[0];
        silence(&agents);
        assert_eq!(critical_nodes(&observer.get(ALL)), ["d"]);

        for agent in &agents[..3] {
            assert_eq!(agent.put("/v1/agent/service/maintenance/web?enable=true", b"").status, 200);
        }
        eventually("it is the last", || (nodes(&observer.get(PASSING)) == ["d"]).then_some(()));
        assert!(critical_nodes(&observer.get(ALL)).is_empty(), "{settings}");
    }
}

#[test]
fn a_suspicion_and_its_end_wake_the_watchers_of_checks_which_stay_passing() {
    let paths = ["/v1/health/node/d?", "/v1/health/state/any?", "/v1/health/state/passing?"];
    for (settings, has_service) in [("", true), ("", false), (SETTING, true), (SETTING, false)] {
        let agents = cluster(settings);
        let observer = &agents[0];
        if !has_service {
            assert_eq!(agents[3].put("/v1/agent/service/deregister/web", b"").status, 200);
        }
        sleep(Duration::from_secs(1));

        let wakes_with = |output: &str, change: &dyn Fn()| {
            let park = |path: &str| {
                let index = observer.get(path).index();
                (index, observer.begin("GET", &format!("{path}&index={index}&wait=20s"), b""))
            };
            let of_checks = paths.map(park);
            let of_service = has_service.then(|| park(ALL));
            change();

            for (index, parked) in of_checks {
                let answer = parked.answer();
                assert_ne!(answer.index(), index, "{settings}");

                let checks = answer.json();
                let check = checks.as_array().unwrap().iter().find(|check| check["Node"] == "d");
                assert_eq!(check.unwrap()["Status"], "passing", "{settings}");
                assert_eq!(check.unwrap()["Output"], output, "{settings}");
            }
            if let Some((index, parked)) = of_service {
                assert_ne!(parked.answer().index(), index, "{settings}");
            }
        };

        wakes_with("Agent suspected to be unreachable", &|| agents[3].pause());
        wakes_with("Agent alive and reachable", &|| observer.network().resume("d"));
        assert!(critical_nodes(&observer.get(ALL)).is_empty());
    }
}
