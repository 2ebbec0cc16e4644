//! Tests what agents with the default settings say and do after their start.

use tempfile::TempDir;

use crate::support::{Agent, eventually, free_address, run};

#[test]
fn a_host_with_an_old_key_does_not_keep_the_others_from_serving_after_a_power_cut() {
    let folder = TempDir::new().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    for keyring in ["new.key", "old.key"] {
        assert!(run(&["keyring", "add", &path(keyring)]).status.success());
    }
    let addresses = [(); 3].map(|()| free_address());
    let start = |number: usize, keyring: &str| {
        let (name, seeds) = (format!("n{number}"), addresses.join(","));
        let (data, keyring) = (path(&name), path(keyring));
        let flags = ["--bind", &addresses[number], "--data-dir", &data, "--keyring", &keyring];
        Agent::start(&name, &[&flags[..], &["--join", &seeds]].concat())
    };

    let mut agents = [0, 1, 2].map(|number| start(number, "new.key"));
    agents.iter().for_each(Agent::wait_until_ready);
    assert_eq!(agents[1].put("/v1/kv/key", b"value").status, 200);
    // An agent stores the members with its next write.
    for agent in &agents {
        eventually("all are listed", || (agent.statuses().len() == 3).then_some(()));
        assert_eq!(agent.put("/v1/kv/other", b"value").status, 200);
    }
    agents.iter_mut().for_each(Agent::kill);

    let _odd = start(0, "old.key");
    let first = start(1, "new.key");
    let is_refused = || first.get("/readyz").text().contains("no key in common").then_some(());
    eventually("one member does not outnumber one host that refuses it", is_refused);

    let second = start(2, "new.key");
    for agent in [&first, &second] {
        agent.wait_until_ready();
        assert_eq!(agent.get("/v1/kv/key?raw").text(), "value");
    }
}

#[test]
fn the_first_question_about_ownership_names_the_missing_setting() {
    let mut agent = Agent::start("a", &[]);
    agent.wait_until_ready();
    assert!(!agent.log().contains("split_policy"));

    for _ in 0..2 {
        assert_eq!(agent.get("/v1/tidings/take-over").json()["may_hold"], false);
    }
    agent.signal("TERM");
    assert_eq!(agent.wait(), Some(0));
    assert_eq!(agent.log().matches("split_policy").count(), 1, "{}", agent.log());
}
