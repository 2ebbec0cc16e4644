//! Tests that keys can be rotated, and a plaintext cluster encrypted, without a failed write, and
//! that strangers get nothing.

use std::fs::{self, Permissions};
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use tidings_sweep::sized;

use crate::support::{Agent, eventually, one_line_failure, run, tidings, try_request};

/// A cluster that is written to all the time.
struct Cluster {
    agents: Vec<Agent>,
    /// Where the writer finds agents that are up.
    up: Arc<Mutex<Vec<String>>>,
    writing: Arc<AtomicBool>,
    writes: Arc<AtomicUsize>,
    /// Returns the writes that failed.
    writer: Option<thread::JoinHandle<Vec<String>>>,
}

const WRITE_EVERY: Duration = Duration::from_millis(10);

fn cluster_size() -> usize {
    sized(4, 20, 20)
}

impl Cluster {
    fn start(flags: &[&str]) -> Cluster {
        let mut agents = vec![member(0, None, flags)];
        for index in 1..cluster_size() {
            let seed = agents[0].gossip.clone();
            agents.push(member(index, Some(&seed), flags));
        }
        let up = Arc::new(Mutex::new(agents.iter().map(|agent| agent.http.clone()).collect()));
        let mut cluster =
            Cluster { agents, up, writing: Arc::default(), writes: Arc::default(), writer: None };
        cluster.all_meet();
        cluster.write();
        cluster
    }

    fn all_meet(&self) {
        for agent in &self.agents {
            eventually("all see all", || {
                let statuses = agent.statuses();
                let alive = statuses.iter().filter(|(_, status)| status == "alive").count();
                (alive == cluster_size() && agent.get("/readyz").status == 200).then_some(())
            });
        }
    }

    /// A hundred writes a second, each to the next agent, until `end_writes`.
    fn write(&mut self) {
        let (up, writing, writes) = (self.up.clone(), self.writing.clone(), self.writes.clone());
        writing.store(true, Ordering::Relaxed);
        self.writer = Some(thread::spawn(move || {
            let mut failed = Vec::new();
            while writing.load(Ordering::Relaxed) {
                let count = writes.fetch_add(1, Ordering::Relaxed);
                let next = Instant::now() + WRITE_EVERY;
                let up = up.lock().unwrap(); // an agent that ends is taken out before
                let addr = &up[count % up.len()];
                let path = format!("/v1/kv/load/{}", count % 1000);
                match try_request(addr, "PUT", &path, count.to_string().as_bytes()) {
                    Ok(answer) if answer.status == 200 => {}
                    other => failed.push(format!("write {count} at {addr}: {other:?}")),
                }
                drop(up);
                sleep(next.saturating_duration_since(Instant::now()));
            }
            failed
        }));
    }

    /// None of the writes may have failed.
    fn end_writes(&mut self) {
        self.writing.store(false, Ordering::Relaxed);
        let failed = self.writer.take().unwrap().join().unwrap();
        let count = self.writes.load(Ordering::Relaxed);
        assert!(failed.is_empty(), "{} of {count}: {}", failed.len(), failed[0]);
        assert!(count > sized(0, 100, 100), "only {count} writes");
    }

    fn take_out(&self, index: usize) {
        let http = &self.agents[index].http;
        self.up.lock().unwrap().retain(|addr| addr != http);
    }

    fn put_back(&self, index: usize) {
        let agent = &self.agents[index];
        agent.wait_until_ready();
        self.up.lock().unwrap().push(agent.http.clone());
    }

    /// Makes all agents except `stopped` read their keyring again, and waits for further writes.
    fn reload(&self, stopped: Option<usize>) {
        for (index, agent) in self.agents.iter().enumerate() {
            if Some(index) != stopped {
                let answer = agent.put("/v1/tidings/reload", b"");
                assert_eq!(answer.status, 200, "{}", answer.text());
            }
        }
        let writes = || self.writes.load(Ordering::Relaxed);
        let enough = writes() + 30;
        eventually("the writes continue", || (writes() >= enough).then_some(()));
    }

    /// Waits until the key that is not `before` encrypts everywhere, and returns it.
    fn changes_from(&self, before: &str, stopped: Option<usize>) -> String {
        let mut newest = String::new();
        for (index, agent) in self.agents.iter().enumerate() {
            if Some(index) != stopped {
                newest = eventually("the new key is in use", || {
                    Some(key_in_use(agent)).filter(|key| key != before)
                });
            }
        }
        newest
    }

    /// Names that any agent declared failed.
    fn failed(&self) -> Vec<String> {
        let logs: Vec<String> = self.agents.iter().map(Agent::log).collect();
        let lines = logs.iter().flat_map(|log| log.lines());
        let failed = lines.filter(|line| line.contains(" failed name="));
        let mut names: Vec<String> = failed
            .filter_map(|line| line.split("name=").nth(1)?.split_whitespace().next())
            .map(|name| name.trim_matches('"').to_owned())
            .collect();
        names.sort();
        names.dedup();
        names
    }
}

fn member(index: usize, seed: Option<&str>, flags: &[&str]) -> Agent {
    let mut flags = flags.to_vec();
    flags.extend(["--profile", "lan"]);
    if let Some(seed) = seed {
        flags.extend(["--join", seed]);
    }
    Agent::start(&format!("n{index}"), &flags)
}

fn key_in_use(agent: &Agent) -> String {
    let keys = agent.get("/v1/tidings/keys").json();
    let mut keys = keys.as_array().unwrap().iter();
    let key = keys.find(|key| key["in_use"] == true).expect("one of them");
    key["key"].as_str().unwrap().to_owned()
}

fn keygen(file: &Path) {
    let output = run(&["keyring", "add", file.to_str().unwrap()]);
    assert!(output.status.success(), "{output:?}");
}

/// Deletes the first line, which holds the oldest key.
fn drop_oldest(file: &Path) {
    let text = fs::read_to_string(file).unwrap();
    fs::write(file, text.split_once('\n').unwrap().1).unwrap();
}

#[test]
fn keys_change_under_load_while_an_agent_is_away() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tidings.key");
    keygen(&file);
    let flags = ["--keyring", file.to_str().unwrap()];
    let mut cluster = Cluster::start(&flags);
    let mut key = key_in_use(&cluster.agents[0]);
    for away in [None, Some(cluster_size() - 1)] {
        if let Some(away) = away {
            cluster.take_out(away);
            cluster.agents[away].kill();
        }
        keygen(&file);
        cluster.reload(away);
        // While the member that is away counts as live, the others wait for it.
        key = cluster.changes_from(&key, away);
        drop_oldest(&file);
        cluster.reload(away);
    }
    let back = cluster_size() - 1;
    cluster.agents[back] = member(back, Some(&cluster.agents[0].gossip), &flags);
    cluster.put_back(back);
    cluster.all_meet();
    assert_eq!(key_in_use(&cluster.agents[back]), key);
    cluster.end_writes();
    let killed = format!("n{back}");
    assert!(cluster.failed().iter().all(|name| *name == killed), "{:?}", cluster.failed());
}

#[test]
fn a_plaintext_cluster_becomes_encrypted_without_a_failed_write() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tidings.key");
    fs::write(&file, "plain\n").unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    keygen(&file);
    let mut cluster = Cluster::start(&[]);
    for index in 0..cluster_size() {
        cluster.take_out(index);
        assert_eq!(key_in_use(&cluster.agents[(index + 1) % cluster_size()]), "plain");
        cluster.agents[index].signal("TERM");
        assert_eq!(cluster.agents[index].wait(), Some(0));
        let seed = cluster.agents[(index + 1) % cluster_size()].gossip.clone();
        let flags = ["--keyring", file.to_str().unwrap()];
        cluster.agents[index] = member(index, Some(&seed), &flags);
        cluster.put_back(index);
    }
    cluster.changes_from("plain", None);
    let warned = tidings()
        .args(["keyring", "list", "--http-addr", &format!("http://{}", cluster.agents[0].http)])
        .output()
        .unwrap();
    let shown = String::from_utf8(warned.stdout).unwrap();
    assert!(shown.contains("WARNING: plaintext is still accepted"), "{shown}");

    drop_oldest(&file);
    cluster.reload(None);
    cluster.all_meet();
    cluster.end_writes();
    assert_eq!(cluster.failed(), Vec::<String>::new());
    let keys = cluster.agents[0].get("/v1/tidings/keys").json();
    assert_eq!(keys.as_array().unwrap().len(), 1, "{keys}");
}

#[test]
fn a_stranger_is_counted_and_not_answered() {
    let dir = tempfile::tempdir().unwrap();
    let (file, other) = (dir.path().join("ours"), dir.path().join("theirs"));
    keygen(&file);
    keygen(&other);
    let agent = Agent::start("a", &["--keyring", file.to_str().unwrap()]);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
    for _ in 0..100 {
        socket.send_to(&[1; 72], &agent.gossip).unwrap(); // as plaintext begins
        socket.send_to(&[2; 72], &agent.gossip).unwrap(); // as encrypted packets begin
    }
    let counted = |name: &str| {
        let metrics = agent.get("/metrics").text();
        let line = metrics.lines().find(|line| line.starts_with(name)).unwrap().to_owned();
        line.split(' ').nth(1).unwrap().parse::<f64>().unwrap()
    };
    eventually("both kinds are counted", || {
        let kinds = ["tidings_drop_plain_total", "tidings_drop_unknown_key_total"];
        kinds.iter().all(|name| counted(name) >= 100.0).then_some(())
    });
    assert!(socket.recv_from(&mut [0; 100]).is_err(), "no answer");
    for flags in [&[][..], &["--keyring", other.to_str().unwrap()]] {
        let stranger = Agent::start("b", &[flags, &["--join", &agent.gossip]].concat());
        eventually("it says what is missing", || {
            let log = stranger.log();
            (log.contains("no_seed") && log.contains("same `keyring`")).then_some(())
        });
        let refused = stranger.put(&format!("/v1/agent/join/{}", agent.gossip), b"");
        assert!(refused.text().contains("no key in common"), "{}", refused.text());
        assert_eq!(agent.statuses().len(), 1);
    }
    let lines: Vec<String> = agent.log().lines().map(str::to_owned).collect();
    let alarms: Vec<&String> = lines.iter().filter(|line| line.contains("unknown_key")).collect();
    assert_eq!(alarms.len(), 1, "once for each address: {alarms:?}");
    assert!(alarms[0].contains("127.0.0.1") && alarms[0].contains("the same `keyring`"));
}

#[test]
fn a_reload_does_not_cut_off_a_live_member() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, theirs) = (dir.path().join("a"), dir.path().join("b"));
    keygen(&ours);
    fs::copy(&ours, &theirs).unwrap();
    let a = Agent::start("a", &["--keyring", ours.to_str().unwrap()]);
    let b = Agent::start("b", &["--keyring", theirs.to_str().unwrap(), "--join", &a.gossip]);
    eventually("they meet", || (a.sees("b", "alive") && b.sees("a", "alive")).then_some(()));
    keygen(&ours);
    drop_oldest(&ours);
    let url = format!("http://{}", a.http);
    let line = one_line_failure(&run(&["reload", "--http-addr", &url]), 2);
    assert!(line.contains("shares no key with \"b\"") && line.contains("--force"), "{line}");
    assert!(line.contains("a restart uses this file"), "{line}");
    let forced = run(&["reload", "--force", "--http-addr", &url]);
    let shown = String::from_utf8_lossy(&forced.stdout);
    assert!(shown.contains("changed: keyring"), "{forced:?}");
    assert!(shown.contains("isolated because they have none of these keys: b;"), "{forced:?}");
}

#[test]
fn a_keyring_that_cannot_be_used_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str, mode| -> PathBuf {
        let path = dir.path().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        path
    };
    let key = "5e".repeat(32);
    for (path, expected) in [
        (dir.path().join("none"), "expected a file that `tidings keyring add FILE` makes"),
        (write("open", &key, 0o644), "mode 0644: expected 0600 or 0640"),
        (write("short", "5e5e5e", 0o600), "line 1: expected 64 hexadecimal digits"),
        (write("twice", &format!("{key}\n{key}"), 0o600), "line 2: expected a key that no line"),
        (write("empty", "# nothing\n", 0o600), "it holds no key"),
        (write("plain", "plain\n", 0o600), "it holds no key"),
        (write("zeros", &"0".repeat(64), 0o600), "line 1: expected a random key"),
    ] {
        let path = path.to_str().unwrap();
        let flags = ["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
        let flags = [&flags[..], &["--log-level", "off", "--keyring", path]].concat();
        let line = one_line_failure(&run(&flags), 2);
        assert!(line.contains(path) && line.contains(expected), "{line}");
        assert!(!line.contains("5e5e"), "{line}");
    }
    for flags in [&["agent", "--bind", "0.0.0.0:0"][..], &["agent", "--join", "192.0.2.1"]] {
        let line = one_line_failure(&run(flags), 2);
        assert!(line.contains("--keyring FILE") && !line.contains("plaintext"), "{line}");
    }
}

#[test]
fn keygen_requires_a_file_path() {
    let dir = tempfile::tempdir().unwrap();
    for path in [dir.path().to_owned(), dir.path().join("missing/tidings.key")] {
        let line = one_line_failure(&run(&["keyring", "add", path.to_str().unwrap()]), 2);
        assert!(line.contains("expected a file that can be written, in a directory"), "{line}");
    }
}

#[test]
fn no_output_shows_a_secret() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tidings.key");
    keygen(&file);
    let secret = fs::read_to_string(&file).unwrap()[..64].to_owned();
    let flags = ["--log-level", "trace", "--keyring", file.to_str().unwrap()];
    let a = Agent::start("a", &flags);
    let b = Agent::start("b", &[&flags[..], &["--join", &a.gossip]].concat());
    eventually("they meet", || (a.sees("b", "alive") && b.sees("a", "alive")).then_some(()));
    let mut seen = vec![a.log(), b.log()];
    for path in ["/v1/tidings/keys", "/v1/tidings/status", "/v1/tidings/members", "/metrics"] {
        seen.push(a.get(path).text());
    }
    let url = format!("http://{}", a.http);
    let text = |Output { stdout, stderr, .. }: Output| {
        String::from_utf8([stdout, stderr].concat()).unwrap()
    };
    for command in ["keyring list", "status", "reload", "members"] {
        seen.push(text(run(&Vec::from_iter(command.split(' ').chain(["--http-addr", &url])))));
    }
    seen.push(text(run(&["config", "show", "--keyring", file.to_str().unwrap()])));
    seen.push(text(run(&["keyring", "add", file.to_str().unwrap()])));
    let key = key_in_use(&a);
    assert!(seen.iter().any(|text| text.contains(&key)), "the id is shown");
    for text in seen {
        assert!(!text.to_lowercase().contains(&secret[..12]), "{text}");
    }
}
