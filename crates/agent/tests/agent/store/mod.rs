//! The partitioned store with real agents: its ring, its keys over HTTP, and its backups.

mod backup;
mod conflicts;
mod files;
mod keys;
mod listing;
mod members;
#[cfg(target_os = "linux")]
mod open_files;

use std::process::Output;

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Agent, Answer, eventually, one_line_failure, run};
use crate::voters::{Voters, with_quorum};

/// The only voter, `a`, which keeps no keys, and the directories of the agents that do.
struct Cluster {
    voters: Voters,
    dir: TempDir,
}

impl Cluster {
    /// Starts the members, and commits the first layout.
    fn with<const N: usize>(names: [&str; N]) -> (Cluster, [Agent; N]) {
        let cluster = Cluster { voters: Voters::found(1, &[]), dir: tempfile::tempdir().unwrap() };
        let members = names.map(|name| cluster.offer(name, name));
        assert!(cluster.succeed(&["ring", "commit"]).contains("This is the first layout."));
        for member in &members {
            eventually("the ring spreads", || (member.get(RING).status == 200).then_some(()));
        }
        (cluster, members)
    }

    fn agent(&self) -> &Agent {
        &self.voters.agents[0]
    }

    /// Starts an agent with a store, and waits until a plan would include that store.
    fn offer(&self, name: &str, folder: &str) -> Agent {
        let agent = self.start(name, folder);
        eventually("the store is offered", || {
            let plan = self.agent().get("/v1/tidings/ring/plan?force");
            let plan = (plan.status == 200).then(|| plan.json())?;
            let is_new = |it: &Value| it["name"] == name && it["fate"] != "stays";
            plan["members"].as_array()?.iter().any(is_new).then_some(())
        });
        agent
    }

    fn start(&self, name: &str, folder: &str) -> Agent {
        let (data, seed) = (self.path(folder), &self.agent().gossip);
        Agent::start(name, &["--store", "--data-dir", &data, "--join", seed])
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    fn run(&self, args: &[&str]) -> Output {
        run(&[args, &["--http-addr", &self.agent().http]].concat())
    }

    /// Retries an idempotent command that has found no quorum in time.
    fn succeed(&self, args: &[&str]) -> String {
        let output = eventually(&args.join(" "), || {
            let output = self.run(args);
            let error = String::from_utf8_lossy(&output.stderr);
            let is_transient = ["no quorum", "try again"].iter().any(|text| error.contains(text));
            (output.status.success() || !is_transient).then_some(output)
        });
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Retries an idempotent request until a quorum answers. `key` may have parameters.
    fn key(&self, method: &str, key: &str, body: &[u8]) -> Answer {
        with_quorum(self.agent(), method, &format!("/v1/tidings/store/{key}"), body)
    }

    fn key_once(&self, method: &str, key: &str, body: &[u8]) -> Answer {
        self.agent().request(method, &format!("/v1/tidings/store/{key}"), body)
    }

    /// An edit may count twice, so it is retried only if nothing was changed.
    fn patch(&self, key: &str, body: &str) -> String {
        let answer = eventually(body, || {
            let answer = self.key_once("PATCH", key, body.as_bytes());
            (!matches!(answer.status, 429 | 503)).then_some(answer)
        });
        assert_eq!(answer.status, 200, "{body}: {}", answer.text());
        answer.text()
    }
}

const RING: &str = "/v1/tidings/ring";

#[test]
fn bad_settings_are_refused() {
    let line = one_line_failure(&run(&["agent", "--store"]), 2);
    assert!(line.contains("--store") && line.contains("--data-dir"), "{line}");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("agent.toml");
    std::fs::write(&file, "store_weight = 0\n").unwrap();
    let line = one_line_failure(&run(&["agent", "--config", file.to_str().unwrap()]), 2);
    assert!(line.contains("agent.toml:1") && line.contains("1 to 1000000"), "{line}");
}

#[test]
fn without_a_ring_requests_say_what_is_missing_and_start_nothing() {
    let agent = Agent::start("plain", &[]);
    agent.wait_until_ready();
    let fails = |args: &[&str], code| {
        one_line_failure(&run(&[args, &["--http-addr", &agent.http]].concat()), code)
    };
    assert_eq!(agent.get(RING).status, 404);
    assert_eq!(agent.get("/v1/tidings/store/k").status, 503);
    assert_eq!(agent.get("/v1/tidings/store-backup").status, 503);
    for args in [&["ring", "status"][..], &["ring", "owners", "k"], &["store", "get", "k"]] {
        assert!(fails(args, 1).contains("tidings ring commit"), "{args:?}");
    }
    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/store_backup/format-1");
    let line = fails(&["store", "restore", backup], 1);
    assert!(line.contains("tidings ring commit") && !line.contains("repeat"), "{line}");
    assert!(fails(&["ring", "commit"], 2).contains("--store"));
    assert_eq!(agent.get("/v1/tidings/overview").json()["ring"], false);
    assert!(agent.get("/v1/tidings/status").json().get("store").is_none());
    assert!(!agent.get("/metrics").text().contains("tidings_store_"));

    let dir = tempfile::tempdir().unwrap();
    let lone = Agent::start("lone", &["--store", "--data-dir", dir.path().to_str().unwrap()]);
    let refusal = eventually("the store is offered", || {
        Some(lone.put("/v1/tidings/ring/commit", b"")).filter(|answer| answer.status == 409)
    });
    assert!(refusal.text().contains("tidings consensus init"), "{refusal:?}");
}

#[test]
fn the_demonstration_passes() {
    let output = run(&["demo", "--store"]);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(
        text.contains("node-4 does not answer") && text.contains("All steps passed."),
        "{text}"
    );
}
