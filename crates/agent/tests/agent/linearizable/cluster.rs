//! The five agents, through all their lives.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde_json::{Value, json};

use crate::history::clock;
use crate::support::{Agent, eventually, try_request};

/// All but the last are started with `--voter`.
pub(super) const NAMES: [&str; 5] = ["a", "b", "c", "d", "plain"];
/// It never votes, and has no data directory.
pub(super) const PLAIN: usize = 4;
pub(super) const PREFIX: &str = "strong/";

pub(super) struct Cluster {
    agents: [Option<Agent>; NAMES.len()],
    /// It stays if the test fails.
    home: PathBuf,
    pub(super) snapshots_installed: usize,
}

pub(super) fn ip(at: usize) -> String {
    format!("127.{}.0.1", 11 + at)
}

pub(super) fn http(at: usize) -> String {
    format!("127.0.0.1:{}", 8500 + at)
}

/// The status of the log, as one agent gets it.
pub(super) fn status(at: usize) -> Option<Value> {
    let answer = try_request(&http(at), "GET", "/v1/tidings/consensus", b"").ok()?;
    (answer.status == 200).then(|| answer.json())
}

pub(super) fn leader(status: &Value) -> Option<usize> {
    NAMES.iter().position(|name| status["leader"] == *name)
}

/// Those in a status that vote, with their ids.
pub(super) fn voters(status: &Value) -> Vec<(usize, &Value)> {
    let all = status["voters"].as_array().unwrap().iter();
    let voting = all.filter(|it| it["role"] == "leader" || it["role"] == "follower");
    voting.map(|it| (NAMES.iter().position(|n| it["name"] == *n).unwrap(), &it["id"])).collect()
}

/// Sends `init` or `voters`, and returns the status code.
pub(super) fn name_voters(operation: &str, voters: &[usize]) -> u16 {
    let body = json!({ "voters": Vec::from_iter(voters.iter().map(|&at| NAMES[at])) });
    let path = format!("/v1/tidings/consensus/{operation}");
    let answer = try_request(&http(PLAIN), "PUT", &path, body.to_string().as_bytes()).unwrap();
    assert!(matches!(answer.status, 200 | 409 | 500), "{operation}: {}", answer.text());
    answer.status
}

impl Cluster {
    pub(super) fn found() -> Cluster {
        let home = tempfile::Builder::new().prefix("tidings-linearizable-").tempdir().unwrap();
        let mut cluster =
            Cluster { agents: Default::default(), home: home.keep(), snapshots_installed: 0 };
        (0..NAMES.len()).for_each(|at| cluster.start(at));
        for agent in cluster.agents.iter().flatten() {
            let knows_all = || NAMES.iter().all(|name| agent.sees(name, "alive"));
            eventually("all agents know each other", || knows_all().then_some(()));
        }
        eventually("the log is founded", || (name_voters("init", &[0, 1, 2]) != 500).then_some(()));
        cluster
    }

    pub(super) fn home(&self) -> &Path {
        &self.home
    }

    pub(super) fn data(&self, at: usize) -> PathBuf {
        self.home.join(NAMES[at])
    }

    pub(super) fn start(&mut self, at: usize) {
        let gossip = |at| format!("{}:7946", ip(at));
        let (bind, http, data) = (gossip(at), http(at), self.data(at));
        let parent = std::process::id().to_string();
        let mut flags = vec!["--bind", &bind, "--http", &http, "--strong", PREFIX];
        flags.extend(["--die-with-parent", &parent]);
        if at != PLAIN {
            flags.extend(["--voter", "--data-dir", data.to_str().unwrap()]);
        }
        let running = (0..NAMES.len()).filter(|&other| self.agents[other].is_some());
        let seeds: Vec<String> = running.map(gossip).collect();
        flags.extend(seeds.iter().flat_map(|seed| ["--join", seed]));
        self.agents[at] = Some(Agent::start(NAMES[at], &flags));
    }

    pub(super) fn signal(&self, at: usize, name: &str) {
        self.agents[at].as_ref().expect("it runs").signal(name);
    }

    pub(super) fn kill(&mut self, at: usize) {
        let Some(mut agent) = self.agents[at].take() else { return };
        let ended = agent.process.try_wait().unwrap();
        agent.kill();
        self.append(NAMES[at], &agent.log());
        let is_sound = ended.is_none() && !agent.log().contains("panicked");
        assert!(is_sound || std::thread::panicking(), "{}: {ended:?}: {}", NAMES[at], agent.log());
    }

    pub(super) fn note(&self, line: &str) {
        self.append("faults", &format!("{} {line}", clock(SystemTime::now())));
    }

    /// Waits until there are a leader, two followers and a spare, and nothing else.
    pub(super) fn settle(&self) -> Value {
        eventually("three voters and a spare are in order", || {
            let status = status(PLAIN)?;
            let all = status["voters"].as_array().unwrap();
            let works = |it: &Value| it["trouble"].is_null() && it["role"] != "learner";
            let is_settled = all.len() == 4 && all.iter().all(works) && voters(&status).len() == 3;
            if is_settled && leader(&status).is_some() {
                return Some(status);
            }
            self.note(&format!("not in order: {status}"));
            None
        })
    }

    pub(super) fn stop(&mut self) {
        (0..NAMES.len()).for_each(|at| self.kill(at));
    }

    pub(super) fn remove(self) {
        fs::remove_dir_all(&self.home).unwrap();
    }

    fn append(&self, name: &str, text: &str) {
        let path = self.home.join(format!("{name}.log"));
        writeln!(File::options().create(true).append(true).open(path).unwrap(), "{text}").unwrap();
    }
}

/// Saves the logs of a test that has failed.
impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop();
    }
}
