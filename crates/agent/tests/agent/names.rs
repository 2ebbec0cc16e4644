//! Tests agents that cannot keep their name or their identity.

use std::fs;
use std::path::Path;

use crate::support::{Agent, eventually, run};

/// A name is given up after 60 probe periods.
const QUICK: &str = "[gossip]\nprobe_period = \"100ms\"\nprobe_timeout = \"50ms\"\n";

fn last_line(agent: &Agent) -> String {
    agent.log().lines().last().expect("it says why").to_owned()
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

/// The directory of a stopped agent is copied, the agent starts again, then one on the copy.
#[test]
fn an_agent_on_a_copied_directory_ends_and_the_original_stays() {
    let home = tempfile::tempdir().unwrap();
    let [settings, data, copied] = ["t.toml", "data", "copy"].map(|name| home.path().join(name));
    fs::write(&settings, QUICK).unwrap();
    let settings = settings.to_str().unwrap();
    let other = Agent::start("other", &["--config", settings]);
    let start = |data: &Path| {
        let data = data.to_str().unwrap();
        Agent::start("x", &["--config", settings, "--join", &other.gossip, "--data-dir", data])
    };
    let alive = |x: &Agent| {
        let members = other.get("/v1/tidings/members").json();
        let x = |m: &&serde_json::Value| m["status"] == "alive" && m["addr"] == x.gossip.as_str();
        members.as_array().unwrap().iter().any(|m| x(&m))
    };
    let mut x = start(&data);
    let ready = |x: &Agent| alive(x) && x.get("/readyz").status == 200;
    eventually("x is a member", || ready(&x).then_some(()));
    assert_eq!(x.put("/v1/kv/before", b"v").status, 200);
    x.signal("TERM");
    assert_eq!(x.wait(), Some(0));
    copy(&data, &copied);
    let x = start(&data);
    eventually("x is a member again", || ready(&x).then_some(()));

    let mut second = start(&copied);
    assert_eq!(second.wait(), Some(1), "{}", second.log());
    let said = last_line(&second);
    assert!(said.contains("the name \"x\" belongs to another live member"), "{said}");
    assert!(said.contains("under another name"), "{said}");
    assert!(alive(&x), "{}", x.log());
    assert_eq!(x.get("/readyz").status, 200);
    assert_eq!(x.put("/v1/kv/after", b"v").status, 200);
    eventually("its writes arrive", || (other.get("/v1/kv/after").status == 200).then_some(()));
}

#[test]
fn a_copy_under_another_name_and_its_stopped_original_both_become_members() {
    let home = tempfile::tempdir().unwrap();
    let seed = Agent::start("seed", &[]);
    let start = |name: &str| {
        let data = home.path().join(name);
        let agent =
            Agent::start(name, &["--join", &seed.gossip, "--data-dir", data.to_str().unwrap()]);
        agent.wait_until_ready();
        agent
    };
    let mut original = start("original");
    original.signal("TERM");
    assert_eq!(original.wait(), Some(0));
    copy(&home.path().join("original"), &home.path().join("copy"));
    let both = [("copy", start("copy")), ("original", start("original"))];
    for (name, agent) in &both {
        let key = format!("/v1/kv/{name}");
        eventually("it takes writes", || (agent.put(&key, b"v").status == 200).then_some(()));
        eventually("its write arrives", || (seed.get(&key).status == 200).then_some(()));
    }
    let are_members = || both.iter().all(|(name, _)| seed.sees(name, "alive"));
    eventually("both are members", || are_members().then_some(()));
}

#[test]
fn an_agent_on_a_restored_directory_corrects_its_services_when_it_meets_the_others() {
    let home = tempfile::tempdir().unwrap();
    let [data, backup] = ["data", "backup"].map(|name| home.path().join(name));
    let mut a = Agent::start("a", &["--data-dir", data.to_str().unwrap()]);
    a.wait_until_ready();
    assert_eq!(a.put("/v1/kv/k", b"v").status, 200);
    a.kill();
    copy(&data, &backup);
    let mut a = Agent::start("a", &["--data-dir", data.to_str().unwrap()]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    a.wait_until_ready();
    assert_eq!(a.put("/v1/agent/service/register", br#"{"Name":"later"}"#).status, 200);
    let is_listed = || b.get("/v1/catalog/services").text().contains("later");
    eventually("the service is listed", || is_listed().then_some(()));
    a.signal("TERM");
    assert_eq!(a.wait(), Some(0));
    let a = Agent::start("a", &["--data-dir", backup.to_str().unwrap()]);
    a.wait_until_ready();
    let join = format!("/v1/agent/join/{}", b.gossip);
    eventually("a joins", || (a.put(&join, b"").status == 200).then_some(()));
    eventually("a is back", || b.sees("a", "alive").then_some(()));
    let entries = || b.get("/v1/health/service/later").json();
    eventually("the service is withdrawn", || (entries() == serde_json::json!([])).then_some(()));
}

/// The only member that knows of the writes after the backup is away when the agent returns.
#[test]
fn an_agent_on_a_restored_directory_loses_no_write() {
    let home = tempfile::tempdir().unwrap();
    let start = |name: &str, seed: Option<&Agent>| {
        let data = home.path().join(name);
        let mut flags = vec!["--data-dir", data.to_str().unwrap()];
        flags.extend(seed.iter().flat_map(|seed| ["--join", &seed.gossip]));
        let agent = Agent::start(name, &flags);
        agent.wait_until_ready();
        agent
    };
    let stop = |mut agent: Agent| {
        agent.signal("TERM");
        assert_eq!(agent.wait(), Some(0));
    };
    let add = |agent: &Agent, amount: u32| {
        let change = format!(r#"{{"do": "add", "with": {amount}}}"#);
        assert_eq!(agent.request("PATCH", "/v1/tidings/kv/kv/n", change.as_bytes()).status, 200);
    };
    let [data, backup] = ["a", "backup"].map(|name| home.path().join(name));
    let b = start("b", None);
    let (c, a) = (start("c", Some(&b)), start("a", Some(&b)));
    add(&a, 1);
    stop(a);
    stop(c);
    copy(&data, &backup);
    let a = start("a", Some(&b));
    add(&a, 10);
    stop(a);
    stop(b);
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    let c = start("c", None);
    let a = start("a", Some(&c));
    add(&a, 100);
    let b = start("b", Some(&c));
    for agent in [&a, &b, &c] {
        let count = || run(&["--http-addr", &agent.http, "kv", "get", "n"]).stdout;
        eventually("all additions count", || (count().trim_ascii() == b"111").then_some(()));
    }
}

#[test]
fn a_watcher_gets_no_event_twice_when_its_agent_takes_a_new_identity() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    let mut watch = b.watch("?types=member,event");
    assert_eq!(watch.event()["type"], "snapshot");
    let mut next = || std::iter::repeat_with(|| watch.event()).find(|it| it["type"] == "event");
    let id = || b.get("/v1/tidings/status").json()["id"].clone();
    let old = id();
    assert_eq!(a.put("/v1/event/fire/first", b"").status, 200);
    assert_eq!(next().unwrap()["name"], "first");
    b.signal("STOP");
    eventually("b has failed", || a.sees("b", "failed").then_some(()));
    assert!(run(&["--http-addr", &a.http, "force-leave", "b", "--prune"]).status.success());
    b.signal("CONT");
    eventually("b has a new identity", || (id() != old).then_some(()));
    assert_eq!(a.put("/v1/event/fire/second", b"").status, 200);
    assert_eq!(next().unwrap()["name"], "second");
}
