//! Tests the verdict in `tidings status`, and the lines that changes of health write to the log.

use crate::support::{Agent, WITHOUT_NAME, eventually, one_line_failure, run, tidings};
use crate::voters::{Voters, with_quorum};

fn status(agent: &Agent, flags: &[&str]) -> (Option<i32>, String) {
    let output = run(&[&["status", "--http-addr", &agent.http], flags].concat());
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

fn wait_for_line(agent: &Agent, part: &str) {
    eventually(part, || agent.log().contains(part).then_some(()));
}

#[test]
fn the_check_exits_with_the_verdict_and_the_log_has_each_change() {
    // With the short probes of `local`, a busy machine would raise the alarm `paused`.
    let mut a = Agent::start("a", &["--profile", "wan"]);
    a.wait_until_ready();
    assert_eq!(a.put("/v1/tidings/tags", br#"{"zone":"eu"}"#).status, 200);
    let service = br#"{"Name":"web","Check":{"TTL":"1h"}}"#;
    assert_eq!(a.put("/v1/agent/service/register", service).status, 200);
    for (report, health, code, first) in [
        ("pass", "passing", 0, "OK            One member is alive, and the service is healthy."),
        ("warn", "warning", 1, "WARNING       1 of 1 service has a check that does not pass: web."),
        ("fail", "critical", 2, "CRITICAL      1 of 1 service has no healthy instance: web."),
    ] {
        for _ in 0..2 {
            let path = format!("/v1/agent/check/{report}/service:web?note=one%0Atwo");
            assert_eq!(a.put(&path, b"").status, 200);
        }
        eventually(first, || (status(&a, &["--check"]).0 == Some(code)).then_some(()));
        let (code, screen) = status(&a, &[]);
        assert!(code == Some(0) && screen.starts_with(first), "{screen}");
        assert!(!screen.contains("fingerprints"), "{screen}");
        wait_for_line(&a, &format!("check is {health} check=\"service:web\" service=\"web\""));
    }
    assert_eq!(a.log().matches(r#"output="one\ntwo""#).count(), 3, "{}", a.log());
    assert!(!a.log().contains("update: tag") && !a.log().contains("node{"), "{}", a.log());
    assert!(!a.log().contains("update name="), "{}", a.log());
    a.kill();
    one_line_failure(&run(&["status", "--check", "--http-addr", &a.http]), 3);
}

#[test]
fn an_alarm_ends_in_the_log_and_leaves_the_status() {
    let (a, b) = (Agent::start("a", &["--join", "127.0.0.1:1"]), Agent::start("b", &[]));
    let is_open = || status(&a, &[]).1.contains("\nalarm         no_seed since ");
    eventually("the alarm is open", || is_open().then_some(()));
    assert_eq!(status(&a, &["--check"]).0, Some(2));
    assert_eq!(a.put(&format!("/v1/agent/join/{}", b.gossip), b"").status, 200);
    wait_for_line(&a, "alarm ended: no_seed: ");
    assert!(!status(&a, &[]).1.contains("no_seed"));
    assert!(status(&a, &["--all"]).1.contains("\nended alarm   no_seed from "));
}

#[test]
fn a_refused_reload_is_remembered_and_keeps_the_agent_from_stopping() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let a = Agent::start("a", &["--profile", "wan"]);
    let b = Agent::start(
        "b",
        &["--profile", "wan", "--join", &a.gossip, "--config", file.path().to_str().unwrap()],
    );
    b.wait_until_ready();

    for (settings, shown, code, warning) in [
        ("join = [,]", "(reload_refused)", 1, "start"),
        ("acl_default_policy = 'allow'", "(restart_pending)", 0, "changes acl_default_policy"),
        ("", "All 2 members are alive", 0, ""),
    ] {
        std::fs::write(&file, settings).unwrap();
        b.signal("HUP");
        eventually(shown, || status(&a, &[]).1.contains(shown).then_some(()));
        assert_eq!(status(&a, &["--check"]).0, Some(0));
        assert_eq!(status(&a, &["--check", "--cluster"]).0, Some((!settings.is_empty()).into()));

        let answer = run(&["can-stop", "b", "--http-addr", &a.http]);
        assert_eq!(answer.status.code(), Some(code), "{answer:?}");
        assert!(String::from_utf8_lossy(&answer.stderr).contains(warning), "{answer:?}");
    }
}

#[test]
fn a_missing_token_does_not_look_like_an_empty_cluster() {
    let a = Agent::start("a", &["--acl-default-policy", "deny"]);
    a.wait_until_ready();
    assert_eq!(a.get("/v1/acl/token/self?token=anonymous").status, 200);

    for line in
        ["members", "services", "services web", "kv list", "event list", "flag list", "can-stop"]
    {
        let output =
            tidings().args(line.split(' ')).args(["--http-addr", &a.http]).output().unwrap();
        assert!(one_line_failure(&output, 1).contains("TIDINGS_TOKEN"), "{line}: {output:?}");
    }
}

#[test]
fn only_a_command_for_the_whole_cluster_tries_the_next_agent() {
    let [mut first, second] = ["first", "second"].map(|name| Agent::start(name, &[]));
    let agents = format!("{},{}", first.http, second.http);
    first.kill();

    let variables = [("TIDINGS_HTTP_ADDR", &first.http), ("TIDINGS_AGENTS", &agents)];
    let attempt = |command| tidings().arg(command).envs(variables).output().unwrap();
    one_line_failure(&attempt("leave"), 1);
    assert!(String::from_utf8_lossy(&attempt("members").stdout).contains("second"));
}

#[test]
fn a_renamed_voter_takes_its_new_name() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--voter", "--data-dir", dir.path().to_str().unwrap()];
    let mut old = Agent::start("old", &flags);
    old.wait_until_ready();
    assert!(run(&["consensus", "init", "old", "--http-addr", &old.http]).status.success());
    old.kill();

    let new = Agent::start("new", &flags);
    let voter = || new.get("/v1/tidings/status").json()["consensus"]["voters"][0].clone();
    eventually("it is renamed", || (voter() == "new").then_some(()));
}

/// As in containers that are recreated: the host name differs from each name in the log.
#[test]
fn voters_that_return_without_a_name_keep_theirs_and_their_quorum() {
    let mut voters = Voters::found(3, &["--strong", "s/"]);
    assert_eq!(with_quorum(&voters.agents[0], "PUT", "/v1/kv/s/k", b"v").status, 200);
    for at in 0..3 {
        eventually("it keeps its name", || {
            voters.data_dir(at).join("name.json").exists().then_some(())
        });
    }
    voters.agents.iter_mut().for_each(Agent::kill);

    let returned = [0, 1, 2].map(|at| {
        let data = voters.data_dir(at).display().to_string();
        let flags =
            ["--voter", "--strong", "s/", "--data-dir", &data, "--bind", &voters.agents[at].gossip];
        Agent::start(WITHOUT_NAME, &flags)
    });
    returned[2].wait_until_ready();
    assert_eq!(with_quorum(&returned[2], "GET", "/v1/kv/s/k?raw", b"").text(), "v");
}

#[test]
fn an_agent_may_not_restart_into_an_empty_directory_or_with_refused_files() {
    let dir = tempfile::tempdir().unwrap();
    let settings = dir.path().join("agent.toml");
    let write = |text: &str| std::fs::write(&settings, text).unwrap();
    let with_dir = |name: &str| format!("data_dir = {:?}\n", dir.path().join(name));
    write(&with_dir("old"));
    std::fs::create_dir_all(dir.path().join("new/lost+found")).unwrap();

    let agent = Agent::start("a", &["--config", settings.to_str().unwrap()]);
    agent.wait_until_ready();
    let _peer = Agent::start("b", &["--join", &agent.gossip]);
    eventually("it has a peer", || agent.sees("b", "alive").then_some(()));

    let shuts_out_peer = with_dir("old") + "gossip_allow = ['127.9.0.0/16']";
    for (text, reason) in [(with_dir("new"), "lacks its data"), (shuts_out_peer, "last reload")] {
        write(&text);
        agent.put("/v1/tidings/reload", b"");
        let answer = agent.get("/v1/tidings/can-stop").json();
        assert!(
            answer["can_stop"] == false && answer["reasons"].to_string().contains(reason),
            "{answer}"
        );
    }
}
