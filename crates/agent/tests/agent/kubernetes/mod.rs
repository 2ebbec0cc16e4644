//! The reporter with real agents and a mock of the API. tests/kubernetes has a real API server.

mod mock;

use std::fs::{self, File};
use std::process::{Child, Command};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use self::mock::Mock;
use crate::support::{Agent, eventually, one_line_failure, tidings};
use crate::tls::CERTIFICATE;

struct Reporter {
    process: Child,
    dir: TempDir,
}

impl Reporter {
    fn start(api: &Mock, agent: &Agent) -> Reporter {
        Reporter::expecting("web.test", api, agent)
    }

    fn expecting(server_name: &str, api: &Mock, agent: &Agent) -> Reporter {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("token"), "first\n").unwrap();
        let mut command = command(api, &dir, CERTIFICATE);
        command.args(["--http-addr", &agent.http, "--tls-server-name", server_name]);
        command.stderr(File::create(dir.path().join("log")).unwrap());
        Reporter { process: command.spawn().unwrap(), dir }
    }

    /// Waits for a line with this text, and returns all such lines.
    fn logs(&self, text: &str) -> Vec<String> {
        eventually(&format!("the reporter logs {text:?}"), || {
            let log = fs::read_to_string(self.dir.path().join("log")).unwrap();
            let lines = log.lines().filter(|line| line.contains(text)).map(str::to_owned);
            Some(lines.collect::<Vec<_>>()).filter(|lines| !lines.is_empty())
        })
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("{}", fs::read_to_string(self.dir.path().join("log")).unwrap_or_default());
        }
    }
}

fn command(api: &Mock, dir: &TempDir, ca_file: &str) -> Command {
    let mut command = tidings();
    command.args(["kubernetes-reporter", "--server", &format!("https://{}", api.addr)]);
    command.args(["--ca-file", ca_file, "--token-file"]).arg(dir.path().join("token"));
    command
}

/// Agents on the Nodes n0, n1 and so on. The API says that the agents of `stale` have failed.
fn cluster(size: usize, stale: &[&str]) -> (Mock, Vec<Agent>) {
    let (api, mut agents) = (Mock::start(), Vec::new());
    for name in (0..size).map(|n| format!("n{n}")) {
        api.state().put(&name, Value::Null);
        agents.push(agent(&name, agents.first()));
    }
    for name in stale {
        api.state().put(name, failed());
    }
    for agent in &agents {
        eventually("the agents know each other", || (agent.statuses().len() == size).then_some(()));
    }
    (api, agents)
}

fn agent(node: &str, seed: Option<&Agent>) -> Agent {
    let tag = format!("kubernetes.node={node}");
    let mut flags = vec!["--tag", &tag];
    flags.extend(seed.iter().flat_map(|seed| ["--join", &seed.gossip]));
    Agent::start(node, &flags)
}

fn failed() -> Value {
    json!([{ "type": "TidingsAgentFailed", "status": "True" }])
}

fn expect(api: &Mock, node: &str, reason: &str) {
    eventually(&format!("{node} has the reason {reason}"), || {
        (api.state().nodes[node]["status"]["conditions"][0]["reason"] == reason).then_some(())
    });
}

#[test]
fn three_reporters_write_each_change_once() {
    let (api, mut agents) = cluster(4, &["gone"]);
    let before = api.state().events.len();
    let _reporters = [0, 1, 2].map(|n| Reporter::start(&api, &agents[n]));
    expect(&api, "gone", "AgentForgotten");
    agents[3].kill();
    expect(&api, "n3", "AgentFailed");
    eventually("n0 has the verdict", || agents[0].sees("n3", "failed").then_some(()));
    assert_eq!(agents[0].put("/v1/agent/force-leave/n3", b"").status, 200);
    expect(&api, "n3", "AgentLeft");
    let _returned = agent("n3", agents.first());
    expect(&api, "n3", "AgentAlive");
    assert_eq!(api.state().events.len() - before, 4);
    assert_eq!(api.state().times("&limit=").len(), 3, "each reporter lists the Nodes once");
}

#[test]
fn a_replaced_token_is_read_and_a_refused_one_is_explained_once() {
    let (api, agents) = cluster(1, &["n0"]);
    api.state().token = "second".to_owned();
    let reporter = Reporter::start(&api, &agents[0]);
    eventually("it tries again", || (api.state().requests.len() >= 3).then_some(()));
    fs::write(reporter.dir.path().join("token"), "\u{feff}second\r\n").unwrap();
    expect(&api, "n0", "AgentAlive");
    let lines = reporter.logs("401 Unauthorized");
    assert!(lines.len() == 1 && lines[0].contains("ServiceAccount"), "{lines:?}");
}

#[test]
fn refused_writes_are_repeated_after_growing_pauses_and_retry_after() {
    let (api, agents) = cluster(1, &["n0"]);
    let refusals = ["429 Too Many\r\nRetry-After: 1", "403 Forbidden", "403 Forbidden"];
    api.state().refusals.insert("n0".to_owned(), refusals.into());
    let reporter = Reporter::start(&api, &agents[0]);
    expect(&api, "n0", "AgentAlive");
    let times = api.state().times("PATCH");
    assert_eq!(times.len(), 4);
    // A busy machine only lengthens the pauses.
    for (pair, least) in times.windows(2).zip([1000, 500, 1000]) {
        assert!(pair[1] - pair[0] >= Duration::from_millis(least), "{times:?}");
    }
    let lines = reporter.logs("403 Forbidden");
    assert!(lines.len() == 1 && lines[0].contains("no\\nway; the account needs"), "{lines:?}");
}

#[test]
fn nodes_that_refuse_writes_do_not_hold_up_the_others() {
    let (api, agents) = cluster(3, &["n0", "n1"]);
    api.state().refusals.insert("n0".to_owned(), ["404 Not Found"; 100].into());
    api.state().refusals.insert("n1".to_owned(), ["500 Webhook"; 100].into());
    let reporter = Reporter::start(&api, &agents[0]);
    assert!(reporter.logs("404 Not Found")[0].contains("node=n0"));
    reporter.logs("500 Internal Server Error");
    api.state().put("n2", failed());
    expect(&api, "n2", "AgentAlive");
}

#[test]
fn five_thousand_nodes_are_listed_in_pages_and_again_only_when_the_watch_has_expired() {
    let (api, agents) = cluster(1, &["n0"]);
    (1..5000).for_each(|n| api.state().put(&format!("n{n}"), Value::Null));
    let reporter = Reporter::start(&api, &agents[0]);
    reporter.logs("nodes=5000");
    reporter.logs("at most half of the Nodes are alive");
    eventually("the watch is resumed", || (api.state().times("&watch=").len() > 1).then_some(()));
    assert_eq!(api.state().times("&limit=").len(), 20);
    assert!(api.state().times("PATCH").is_empty(), "one agent is no majority");
    api.state().nodes.retain(|name, _| name == "n0");
    api.state()
        .events
        .push(json!({ "type": "ERROR", "object": { "status": "Failure", "code": 410 } }));
    expect(&api, "n0", "AgentAlive");
}

#[test]
fn members_that_are_listed_as_alive_but_do_not_answer_are_no_majority() {
    let (api, agents) = cluster(3, &["n0"]);
    agents[1..].iter().for_each(|agent| agent.signal("STOP"));
    let reporter = Reporter::start(&api, &agents[0]);
    reporter.logs("reports nothing: the agents of at most half");
    assert!(api.state().times("PATCH").is_empty());
    agents[1..].iter().for_each(|agent| agent.signal("CONT"));
    expect(&api, "n0", "AgentAlive");
}

#[test]
fn without_its_agent_the_reporter_writes_nothing_and_still_ends_on_sigterm() {
    let (api, mut agents) = cluster(1, &[]);
    let mut reporter = Reporter::start(&api, &agents[0]);
    reporter.logs("listed the Nodes");
    agents[0].kill();
    reporter.logs("reports nothing: agent at");
    api.state().put("n0", failed());
    let watches = api.state().times("&watch=").len();
    eventually("time passes", || (api.state().times("&watch=").len() > watches + 1).then_some(()));
    assert!(api.state().times("PATCH").is_empty());
    assert!(
        Command::new("kill").arg(reporter.process.id().to_string()).status().unwrap().success()
    );
    assert!(eventually("it ends", || reporter.process.try_wait().unwrap()).success());
}

#[test]
fn a_server_with_the_wrong_certificate_gets_no_token() {
    let (api, agents) = cluster(1, &["n0"]);
    Reporter::expecting("other.test", &api, &agents[0]).logs("invalid peer certificate");
    assert!(api.state().requests.is_empty());
}

#[test]
fn unusable_files_are_refused_at_the_start() {
    let (api, dir) = (Mock::start(), tempfile::tempdir().unwrap());
    let refusal = |ca_file| one_line_failure(&command(&api, &dir, ca_file).output().unwrap(), 2);
    assert!(refusal(CERTIFICATE).contains("--token-file"));
    fs::write(dir.path().join("token"), "two secrets").unwrap();
    assert!(refusal(CERTIFICATE).ends_with("expected one token without spaces"));
    assert!(refusal("/dev/null").ends_with("/dev/null: expected certificates in PEM format"));
}
