//! Tests an agent whose name belongs to another member: it reports that in one line and exits.

use std::fs;
use std::path::Path;

use crate::support::{Agent, eventually};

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
