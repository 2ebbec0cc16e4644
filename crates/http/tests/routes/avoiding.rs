//! Lookups of passing instances leave out a silent host before it is declared failed.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::{Agent, Answer, eventually, sleep};

fn nodes(answer: &Answer) -> Vec<String> {
    let name = |entry: &Value| entry["Node"]["Node"].as_str().unwrap().to_owned();
    answer.json().as_array().unwrap().iter().map(name).collect()
}

/// Four agents that offer `web`, each with its name as a tag and in its metadata.
fn cluster(gossip: &str) -> Vec<Agent> {
    let mut agents = vec![Agent::start_with("a", gossip, &[])];
    for name in ["b", "c", "d"] {
        let seed = agents[0].gossip.to_string();
        agents.push(Agent::start_with(name, gossip, &["--join", &seed]));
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
}

#[test]
fn without_avoidance_a_blocking_query_waits_for_the_verdict() {
    let agents = cluster("avoid_suspects = \"off\"");
    assert_eq!(nodes(&silence(&agents)), ["a", "b", "c"]);
    assert!(agents[0].sees("d", "failed"));
}
