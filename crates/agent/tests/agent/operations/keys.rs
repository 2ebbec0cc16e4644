//! Strong keys in `tidings kv` and in snapshots. One voter has no elections, so `--cas` is exact.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::sync::mpsc;

use serde_json::json;

use super::{Shell, has};
use crate::support::{Agent, PATIENCE, eventually, one_line_failure, tidings};
use crate::voters::{Voters, with_quorum};

#[test]
fn kv_reads_and_writes_both_kinds_of_keys() {
    let (dir, voters) = (tempfile::tempdir().unwrap(), Voters::found(1, &["--strong", "m/"]));
    let shell = Shell { agent: &voters.agents[0], folder: dir.path() };
    for line in ["kv put a 1", "kv put z 3", "kv put --cas 0 m/k 2", "kv put m/k 9 --keyspace x"] {
        shell.ok(line);
    }
    assert_eq!(shell.agent.get("/v1/kv/m/k?raw").text(), "2");
    assert_eq!(shell.ok("kv list"), "a\nm/k\nz\n");
    assert_eq!(shell.ok("kv list --gossip-only"), "a\nz\n");
    assert_eq!(shell.ok("kv get --recurse m"), "m/k = 2\n");
    let all = shell.json("kv list");
    assert!(all[0]["Dot"].is_object() && all[1]["Dot"].is_null(), "{all}");

    let index = || shell.json("kv get m/k")[0]["ModifyIndex"].as_u64().unwrap();
    let first = index();
    shell.refuses("kv put --cas 0 m/k 4", 1, "the key exists");
    shell.ok(&format!("kv put --cas {first} m/k 5"));
    shell.refuses(&format!("kv put --cas {first} m/k 6"), 1, "nothing was changed");
    shell.refuses(&format!("kv delete --cas {first} m/k"), 1, "nothing was changed");
    assert_eq!(shell.ok("kv get m/k"), "5");
    shell.ok(&format!("kv delete --cas {} m/k", index()));
    shell.refuses("kv get m/k", 1, "not found");
    shell.refuses("kv put --cas 0 b 1", 1, "tidings consensus prefix add");
    for line in ["put m/k 1 --ttl 5s", "put m/k 1 --receipt all", "lease m/k 1", "update m/k add 1"]
    {
        shell.refuses(&format!("kv {line}"), 2, "under a strong prefix");
    }

    shell.ok("kv put m/k 7");
    shell.ok("kv put mm 8");
    shell.ok("kv delete --recurse m");
    assert_eq!(shell.ok("kv list"), "a\nz\n");
    assert_eq!(shell.ok("kv get m/k --keyspace x"), "9");
}

/// A running `tidings kv watch`, killed when dropped.
struct Watcher(Child, mpsc::Receiver<String>);

impl Watcher {
    fn start(agent: &Agent, flags: &[&str]) -> Watcher {
        Watcher::of(agent, &[&["kv", "watch", "--initial"], flags].concat())
    }

    fn of(agent: &Agent, words: &[&str]) -> Watcher {
        let mut command = tidings();
        command.args(["--http-addr", &agent.http]).args(words);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let (lines, (sender, receiver)) =
            (BufReader::new(child.stdout.take().unwrap()).lines(), mpsc::channel());
        std::thread::spawn(move || lines.map_while(Result::ok).try_for_each(|it| sender.send(it)));
        Watcher(child, receiver)
    }

    fn line(&self) -> String {
        self.1.recv_timeout(PATIENCE).expect("a line in time")
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_watch_follows_both_kinds_of_keys_and_new_prefixes() {
    let (dir, voters) = (tempfile::tempdir().unwrap(), Voters::found(1, &["--strong", "m/"]));
    let shell = Shell { agent: &voters.agents[0], folder: dir.path() };
    shell.ok("kv put m/old 0");
    let (text, json) =
        (Watcher::start(shell.agent, &[]), Watcher::start(shell.agent, &["m/", "--json"]));
    assert_eq!(text.line(), "m/old = 0");
    has(&json.line(), r#""Key":"m/old""#);
    shell.ok("kv put m/k 1");
    has(&json.line(), r#"{"type":"key","keyspace":"kv","key":"m/k","value":"MQ==","index":"#);
    assert_eq!(text.line(), "m/k = 1");
    for (line, printed) in [("kv put a 2", "a = 2"), ("kv delete m/k", "m/k deleted")] {
        shell.ok(line);
        assert_eq!(text.line(), printed);
    }
    shell.ok("consensus prefix add n/");
    shell.ok("kv put n/k 3");
    assert_eq!(text.line(), "n/k = 3");
}

#[test]
fn watching_commands_print_what_has_changed_while_their_agent_was_away() {
    let (dir, a) = (tempfile::tempdir().unwrap(), Agent::start("a", &[]));
    let shell = Shell { agent: &a, folder: dir.path() };
    let flags = ["--join", &a.gossip, "--http", &crate::support::free_address()];
    for line in ["kv put gone 1", "kv put same 1", "flag set same 1", "event send old"] {
        shell.ok(line);
    }
    let mut b = Agent::start("b", &flags);
    b.wait_until_ready();
    let commands = [&["kv", "watch"][..], &["flag", "watch"], &["monitor", "--types", "event"]];
    let watchers = commands.map(|words| Watcher::of(&b, words));
    eventually("they read", || b.get("/metrics").text().contains("watchers 3").then_some(()));
    let [keys, flag, monitor] = &watchers;
    has(&monitor.line(), "members");
    for line in ["kv put seen 1", "flag set seen 1", "event send seen"] {
        shell.ok(line);
    }
    assert_eq!([keys.line(), flag.line()], ["seen = 1", "seen = 1"]);
    has(&monitor.line(), "event    seen");

    b.signal("TERM");
    b.wait();
    for line in ["kv put new 2", "kv delete gone", "flag set new 2", "event send new"] {
        shell.ok(line);
    }
    let _b = Agent::start("b", &flags);
    assert_eq!([keys.line(), keys.line(), flag.line()], ["new = 2", "gone deleted", "new = 2"]);
    for part in ["lagged", "members", "event    new"] {
        has(&monitor.line(), part);
    }
}

#[test]
fn snapshots_carry_strong_keys_but_neither_locks_nor_hidden_entries() {
    let (dir, mut voters) = (tempfile::tempdir().unwrap(), Voters::found(1, &["--strong", "m/"]));
    let (agent, folder) = (&voters.agents[0], dir.path());
    let shell = Shell { agent, folder };
    // An agent that knows no prefix writes under one before it joins.
    let stranger = Agent::start("stranger", &[]);
    stranger.wait_until_ready();
    for line in ["kv put m/k shadow", "kv put m/ghost boo", &format!("join {}", agent.gossip)] {
        Shell { agent: &stranger, folder }.ok(line);
    }
    let hidden = || shell.ok("kv list m/ --gossip-only");
    eventually("gossip has both keys", || (hidden() == "m/ghost\nm/k\n").then_some(()));
    let session = with_quorum(agent, "PUT", "/v1/session/create", b"").json();
    let path = format!("/v1/kv/m/k?flags=7&acquire={}", session["ID"].as_str().unwrap());
    assert_eq!(with_quorum(agent, "PUT", &path, b"real").text(), "true");
    shell.ok("kv put a 1");
    shell.ok("kv put z 3");
    let everything = "a = 1\nm/k = real\nz = 3\n";
    assert_eq!(shell.ok("kv get --recurse "), everything);

    shell.ok("kv backup all");
    let export = shell.ok("kv export");
    let entry = |key, flags, value| json!({ "key": key, "flags": flags, "value": value });
    let entries =
        json!([entry("a", 0, "MQ=="), entry("m/k", 7, "cmVhbA=="), entry("z", 0, "Mw==")]);
    assert_eq!(serde_json::from_str::<serde_json::Value>(&export).unwrap(), entries);
    std::fs::write(folder.join("export"), export).unwrap();
    for back in ["kv restore all", "kv import export"] {
        shell.ok("kv delete --recurse ");
        shell.ok(back);
        assert_eq!(shell.ok("kv get --recurse "), everything, "{back}");
        let restored = &shell.json("kv get m/k")[0];
        assert_eq!((&restored["Flags"], restored.get("Session")), (&json!(7), None), "{back}");
        assert_eq!(hidden(), "", "{back}");
    }

    // A cluster without the prefix takes the same file, and can make what a strong one refuses.
    let plain = Agent::start("plain", &[]);
    plain.wait_until_ready();
    let other = Shell { agent: &plain, folder };
    other.ok("kv restore all");
    assert_eq!(other.ok("kv get --recurse "), everything);
    for line in ["kv update m/n add 1", "kv put m/t 1 --ttl 1h", "kv put m/u 1", "kv backup odd"] {
        other.ok(line);
    }
    let refused = shell.settled("kv restore odd");
    has(&String::from_utf8_lossy(&refused.stderr), "restored 4 keys, and the agent refused 2");
    assert_eq!((shell.ok("kv list m/"), hidden()), ("m/k\nm/u\n".to_owned(), String::new()));

    let data = shell.json("status")["data_dir"].as_str().unwrap().to_owned();
    voters.agents[0].kill();
    other.refuses(&format!("kv backup cold --data-dir {data}"), 1, "--gossip-only");
    other.ok(&format!("kv backup cold --data-dir {data} --gossip-only"));
    has(&other.ok(&format!("kv export a --data-dir {data} --gossip-only")), "MQ==");
    let alone = Shell { agent: &stranger, folder };
    has(&one_line_failure(&alone.run("kv import export"), 1), "\"a\" does not answer");
    // While it is isolated, it would save an incomplete snapshot.
    eventually("the voter has failed", || stranger.sees("a", "failed").then_some(()));
    alone.ok("force-leave a");
    for line in ["kv backup none", "kv export m", "kv list"] {
        has(&one_line_failure(&alone.run(line), 1), "--gossip-only");
    }
    assert!(!folder.join("none").exists());
    alone.ok("kv backup some --gossip-only");
}
