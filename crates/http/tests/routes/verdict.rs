//! Tests that the verdict names each trouble in time and without traffic, and that it ends.

mod acls;
mod cluster;
mod names;
mod quorums;
mod room;
mod rows;
mod signed;

use std::time::Duration;

use serde_json::Value;

use crate::support::{Agent, sleep};

fn verdict(agent: &Agent) -> Value {
    agent.get("/v1/tidings/verdict").json()
}

fn alarms(agent: &Agent) -> Vec<Value> {
    agent.get("/v1/tidings/overview").json()["alarms"].as_array().unwrap().clone()
}

#[track_caller]
fn within<T>(seconds: u64, agent: &Agent, look: impl Fn(Value) -> Option<T>) -> T {
    for _ in 0..seconds {
        if let Some(found) = look(verdict(agent)) {
            return found;
        }
        sleep(Duration::from_secs(1));
    }
    panic!("after {seconds} s: {:#} {:?}", verdict(agent), alarms(agent));
}

/// Waits for a problem with this text, and for its gauge. Returns its advice.
#[track_caller]
pub(crate) fn expect(agent: &Agent, level: &str, name: &str, text: &str) -> String {
    let is_it = |it: &&Value| it["name"] == name && it["what"].as_str().unwrap().contains(text);
    let problem = within(15, agent, |it| it["problems"].as_array()?.iter().find(is_it).cloned());
    let gauge = format!("tidings_problem{{name=\"{name}\",level=\"{level}\"}} 1\n");
    assert!(agent.get("/metrics").text().contains(&gauge), "{problem}");
    problem["next"].as_str().unwrap().to_owned()
}

#[track_caller]
pub(crate) fn expect_calm(agent: &Agent) {
    let have_ended = || alarms(agent).iter().all(|it| it["open"] == false);
    within(60, agent, |it| (it["level"] == "ok" && have_ended()).then_some(()));
    let page = agent.get("/metrics").text();
    assert!(page.contains("\ntidings_verdict 0\n") && !page.contains("tidings_alarm_open"));
}

/// Waits at most ten seconds for a problem in the verdict of the cluster.
#[track_caller]
pub(crate) fn expect_in_cluster(agent: &Agent, name: &str, text: &str) -> Value {
    let matches = |problem: &&Value| problem["name"] == name && problem.to_string().contains(text);
    within(10, agent, |all| all["cluster"]["problems"].as_array()?.iter().find(matches).cloned())
}

#[track_caller]
pub(crate) fn expect_calm_cluster(agent: &Agent, seconds: u64) {
    within(seconds, agent, |all| (all["cluster"]["level"] == "ok").then_some(()));
}

fn leave(agent: &mut Agent) {
    assert_eq!(agent.put("/v1/tidings/leave?force", b"").status, 200);
    agent.kill();
}

#[test]
fn a_silent_host_is_named_and_suspects_that_it_is_cut_off() {
    let a = Agent::start("a", &["--profile", "lan"]);
    let [_b, c] = ["b", "c"].map(|it| Agent::start(it, &["--profile", "lan", "--join", &a.gossip]));
    within(15, &c, |it| (it["summary"] == "All 3 members are alive.").then_some(()));
    a.network().partition(["c"]);
    let next = expect(&a, "warning", "members_failed", "1 of 3 members has failed: c.");
    assert!(next.ends_with("`tidings force-leave c`."), "{next}");
    expect(&c, "critical", "cut_off", "2 of 3");
    sleep(Duration::from_secs(120));
    for route in ["status", "overview"] {
        assert_eq!(a.get(&format!("/v1/tidings/{route}")).json()["verdict"], verdict(&a));
    }
    a.network().heal();
    [&a, &c].into_iter().for_each(expect_calm);
}

#[test]
fn an_agent_that_gets_no_answers_suspects_a_cut_before_its_first_verdict() {
    let a = Agent::start("a", &["--profile", "lan"]);
    let flags = ["--profile", "lan", "--join", &a.gossip];
    let _others = ["b", "c", "d"].map(|name| Agent::start(name, &flags));
    within(15, &a, |it| (it["summary"] == "All 4 members are alive.").then_some(()));

    for other in ["b", "c", "d"] {
        a.network().cut_link("a", other);
    }
    sleep(Duration::from_secs(15));
    expect(&a, "critical", "cut_off", "hears no other member");
}

#[test]
fn the_alarms_of_a_new_cluster_last_until_it_has_formed() {
    let seeds = ["--join", "a:7946", "--join", "b:7946", "--join", "c:7946"];
    let start = |name| Agent::start(name, &seeds);
    let a = start("a");
    sleep(Duration::from_secs(90));
    expect(&a, "critical", "not_ready", "reaches 1 of 3 seeds: it waits for more than half");
    assert!(alarms(&a).iter().all(|it| it["open"] == true && it["ended_ms"].is_null()));
    let _others = ["b", "c"].map(start);
    a.wait_until_ready();
    assert_eq!(verdict(&a)["level"], "ok");
    let ended = &alarms(&a)[0];
    assert!(ended["ended_ms"].as_u64().unwrap() > ended["began_ms"].as_u64().unwrap(), "{ended}");
}

#[test]
fn a_wiped_seed_behind_a_partition_accepts_no_write_and_gives_no_empty_answer() {
    let seeds = ["--join", "a:7946", "--join", "b:7946", "--join", "c:7946"];
    let [mut a, b, _c] = ["a", "b", "c"].map(|name| Agent::start(name, &seeds));
    b.wait_until_ready();
    assert_eq!(b.put("/v1/kv/limit", b"100").status, 200);
    assert_eq!(b.put("/v1/agent/service/register", br#"{"Name": "web"}"#).status, 200);

    a.kill();
    b.network().erase_disk("a");
    b.network().partition(["a"]);
    let a = Agent::start("a", &seeds);
    sleep(Duration::from_secs(90));
    assert_eq!(a.put("/v1/kv/limit", b"1").status, 503);
    for path in ["kv/limit", "kv/?recurse&stale", "health/service/web", "catalog/services?stale"] {
        assert_eq!(a.get(&format!("/v1/{path}")).status, 503, "{path}");
    }

    b.network().heal();
    a.wait_until_ready();
    assert_eq!([&a, &b].map(|agent| agent.get("/v1/kv/limit?raw").text()), ["100", "100"]);
}

#[test]
fn an_agent_that_has_run_alone_is_not_ready_if_its_new_seed_does_not_answer() {
    let folder = tempfile::tempdir().unwrap();
    let data = ["--data-dir", folder.path().to_str().unwrap()];
    let mut a = Agent::start("a", &data);
    assert_eq!(a.put("/v1/kv/key", b"value").status, 200);
    a.kill();

    let a = Agent::start("a", &[&data[..], &["--join", "10.9.9.9:7946"]].concat());
    sleep(Duration::from_secs(10));
    expect(&a, "critical", "not_ready", "");
    let reason = a.get("/readyz").text();
    assert!(reason.contains(data[1]) && reason.contains("tidings join 10.9.9.9:7946"), "{reason}");
}

#[test]
fn an_alarm_about_a_stranger_stays_open_until_that_is_quiet() {
    let a = Agent::start("a", &[]);
    let stranger = Agent::start("x", &["--cluster", "other", "--join", &a.gossip]);
    expect(&a, "warning", "foreign_cluster", "");
    let began = alarms(&a)[0]["began_ms"].clone();
    sleep(Duration::from_secs(200));
    let open = Vec::from_iter(
        alarms(&a).into_iter().map(|it| (it["began_ms"].clone(), it["open"] == true)),
    );
    assert_eq!(open, [(began, true)]);
    drop(stranger);
    expect_calm(&a);
}

#[test]
fn maintenance_is_a_problem_only_if_it_leaves_no_instance() {
    let a = Agent::start("a", &[]);
    for id in ["1", "2"] {
        let service = format!(r#"{{"Name":"web","ID":"{id}"}}"#);
        assert_eq!(a.put("/v1/agent/service/register", service.as_bytes()).status, 200);
    }
    for (id, level) in [("1", "ok"), ("2", "critical")] {
        let path = format!("/v1/agent/service/maintenance/{id}?enable=true");
        assert_eq!(a.put(&path, b"").status, 200);
        sleep(Duration::from_secs(2));
        assert_eq!(verdict(&a)["level"], level);
    }
}

#[test]
fn one_failing_check_among_many_instances_is_no_problem() {
    let a = Agent::start("a", &[]);
    let register = |id: usize, check: &str| {
        let service = format!(r#"{{"Name":"web","ID":"{id}"{check}}}"#);
        assert_eq!(a.put("/v1/agent/service/register", service.as_bytes()).status, 200);
    };
    (0..30).for_each(|id| register(id, ""));

    for (id, level) in [(30, "ok"), (31, "warning")] {
        register(id, r#","Check":{"TTL":"1h"}"#);
        sleep(Duration::from_secs(2));
        assert_eq!(verdict(&a)["level"], level);
    }
}

#[test]
fn crashes_are_flapping_and_clean_restarts_are_not() {
    let (a, dir) = (Agent::start("a", &[]), tempfile::tempdir().unwrap());
    let restart = |name, flags: &[&str], stop: fn(&mut Agent)| {
        for _ in 0..5 {
            let mut agent = Agent::start(name, &[&["--join", &a.gossip], flags].concat());
            sleep(Duration::from_secs(2));
            stop(&mut agent);
        }
    };
    restart("b", &[], leave);
    restart("c", &["--data-dir", dir.path().to_str().unwrap()], leave);
    let status = a.get("/v1/tidings/status").json();
    assert!(alarms(&a).is_empty() && status["members"]["suppressed"] == 0, "{status}");
    restart("d", &[], Agent::kill);
    expect(&a, "warning", "flapping", "");
}
