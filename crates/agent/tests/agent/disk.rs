//! Tests agents whose disk is full or whose data directory cannot be used. They report it, remain
//! members, and accept writes again as soon as they can. The tests mount small file systems in
//! their own mount namespaces. They need root, and fail in CI if they are skipped.

use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::json;

use crate::support::{Agent, Answer, eventually, one_line_failure, run, skip, tidings};

const BIN: &str = env!("CARGO_BIN_EXE_tidings");
const QUIET: [&str; 6] = ["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--log-level", "off"];

/// A file system of a few MiB that only processes started by [`SmallDisk::command`] see. It goes
/// with the process that holds its namespace, which ends when its input does.
struct SmallDisk {
    holder: Child,
    at: PathBuf,
}

impl SmallDisk {
    fn mount(at: &Path) -> Option<SmallDisk> {
        let script = "mount -t tmpfs -o size=6m tmpfs \"$0\" && echo up && read end";
        let mut holder = Command::new("unshare")
            .args(["--mount", "--", "sh", "-c", script])
            .arg(at)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .ok()?;
        let mut line = String::new();
        let _ = BufReader::new(holder.stdout.take()?).read_line(&mut line);
        let disk = SmallDisk { holder, at: at.to_owned() };
        (line == "up\n").then_some(disk)
    }

    /// The program, seeing the disk.
    fn command(&self) -> Command {
        let inside = tidings(); // for its clean environment
        let mut command = Command::new("nsenter");
        for (variable, _) in inside.get_envs() {
            command.env_remove(variable);
        }
        command.arg(format!("--mount=/proc/{}/ns/mnt", self.holder.id())).args(["--", BIN]);
        command
    }

    /// The disk as this process reaches it.
    fn path(&self, name: &str) -> PathBuf {
        let inside = self.at.strip_prefix("/").expect("absolute");
        Path::new(&format!("/proc/{}/root", self.holder.id())).join(inside).join(name)
    }

    /// Fills it to the last page.
    fn fill(&self) {
        let mut file =
            fs::File::options().create(true).append(true).open(self.path("ballast")).unwrap();
        for _ in 0..10_000 {
            match file.write_all(&[0; 4096]) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => return,
                Err(error) => panic!("{error}"),
            }
        }
        panic!("a small disk takes 40 MB");
    }

    fn free(&self) {
        fs::remove_file(self.path("ballast")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

#[test]
fn a_full_disk_is_reported_and_writes_are_refused_until_there_is_room() {
    let dir = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(dir.path()) else {
        return skip("no right to mount a small file system");
    };
    let data = dir.path().join("data");
    let data = data.to_str().unwrap();
    let peer = Agent::start("peer", &[]);
    let flags = ["--data-dir", data, "--join", &peer.gossip];
    let mut agent = Agent::start_by(disk.command(), "a", &flags);
    eventually("writes are taken", || {
        (agent.put("/v1/kv/before", b"kept").status == 200).then_some(())
    });
    eventually("the peer sees it", || peer.sees("a", "alive").then_some(()));
    let id = agent.get("/v1/tidings/status").json()["id"].clone();

    let value = vec![b'x'; 200_000];
    let (mut taken, mut numbers) = (Vec::new(), 0..);
    let (key, refused) = eventually("a write is the first to meet the full disk", || {
        disk.fill();
        let refusal = numbers.by_ref().take(40).find_map(|number| {
            let key = format!("/v1/kv/full/{number}");
            let answer = agent.put(&key, &value);
            if answer.status == 200 {
                taken.push(key);
                return None;
            }
            Some((key, answer))
        });
        let (key, refused) = refusal.expect("a full disk refuses a write");
        // A commit of the agent's own has failed before, so this write has not even begun.
        if refused.text() == "the data directory does not accept writes" {
            disk.free();
            agent.wait_until_ready();
            return None;
        }
        Some((key, refused))
    });
    assert_eq!(refused.status, 503, "{}", refused.text());
    let failure = refused.text();
    assert!(
        failure.starts_with("outcome unknown: the data directory does not accept"),
        "{failure}"
    );
    eventually("the log names directory and reason", || {
        agent.log().lines().any(|l| l.contains(data) && l.contains("disk full")).then_some(())
    });
    let ready = agent.get("/readyz");
    assert_eq!(
        (ready.status, ready.text().as_str()),
        (503, "the data directory does not accept writes")
    );
    assert_eq!(agent.get("/healthz").status, 200);
    assert_eq!(agent.get("/v1/tidings/status").json()["writes_refused"], true);

    // It stays a member, answers reads, and learns what others write.
    let probes = |agent: &Agent| {
        let text = agent.get("/metrics").text();
        let line = text.lines().find(|l| l.starts_with("tidings_probes_acked_total ")).unwrap();
        line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()
    };
    let acked = probes(&agent);
    assert_eq!(peer.put("/v1/kv/meanwhile", b"v").status, 200);
    std::thread::sleep(Duration::from_secs(6)); // the local profile gives up a silent one sooner
    assert!(peer.sees("a", "alive"), "{:?}", peer.statuses());
    assert!(probes(&agent) >= acked + 5, "it keeps probing");
    assert_eq!(agent.get("/v1/kv/before?raw").body, b"kept");
    assert_eq!(agent.get("/v1/kv/meanwhile?raw").body, b"v");
    assert_eq!(agent.put("/v1/kv/still", &[b'x'; 500_000]).status, 503);

    disk.free();
    eventually("writes are taken again", || {
        (agent.put("/v1/kv/after", b"kept").status == 200).then_some(())
    });
    agent.wait_until_ready();
    for missing in [&key[..], "/v1/kv/still"] {
        for agent in [&agent, &peer] {
            assert_eq!(agent.get(missing).status, 404, "{missing} was refused");
        }
    }
    eventually("the peer has the key", || {
        (peer.get("/v1/kv/after?raw").body == b"kept").then_some(())
    });

    agent.kill();
    let agent = Agent::start_by(disk.command(), "a", &flags);
    assert_eq!(agent.get("/v1/tidings/status").json()["id"], id);
    for key in ["/v1/kv/before", "/v1/kv/after"] {
        assert_eq!(agent.get(&format!("{key}?raw")).body, b"kept");
    }
    for key in &taken {
        assert_eq!(agent.get(&format!("{key}?raw")).body, value, "{key}");
    }
}

#[test]
fn only_healthy_services_stay_in_use_while_the_disk_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(dir.path()) else {
        return skip("no right to mount a small file system");
    };
    let (data, peer) = (dir.path().join("data"), Agent::start("peer", &[]));
    let files = tempfile::tempdir().unwrap(); // on another disk
    let (data, services) = (data.to_str().unwrap(), files.path().to_str().unwrap());
    let flags = ["--data-dir", data, "--services", services, "--join", &peer.gossip];
    let mut agent = Agent::start_by(disk.command(), "a", &flags);
    for id in ["failed", "gone", "kept", "maintained"] {
        assert_eq!(register_web(&agent, id).status, 200);
    }
    in_use(&peer, &["failed", "gone", "kept", "maintained"]);
    disk.fill();
    // The database frees a few pages at times, which would be enough for the file of services.
    fs::create_dir(disk.path("data/services.new")).unwrap();
    // The disk works again only when it takes this value, which is larger than its free pages.
    assert_eq!(peer.put("/v1/kv/large", &vec![0; 500_000]).status, 200);
    eventually("the disk fails", || (agent.get("/readyz").status == 503).then_some(()));

    let unfinished = |answer: Answer, text: &str| {
        assert!(answer.status == 503 && answer.text().contains(text), "{}", answer.text());
    };
    unfinished(register_web(&agent, "new"), "other nodes do not see");
    assert_eq!(agent.put("/v1/agent/check/fail/service:failed", b"").status, 200);
    assert_eq!(agent.put("/v1/agent/check/pass/service:kept", b"").status, 200);
    unfinished(
        agent.put("/v1/agent/service/deregister/gone", b""),
        "services.json: Is a directory",
    );
    let maintain = "/v1/agent/service/maintenance/maintained?enable=true";
    unfinished(agent.put(maintain, b""), "in effect, but a restart would undo it");
    fs::write(files.path().join("filed.json"), r#"{"name": "web", "id": "filed"}"#).unwrap();
    unfinished(agent.put("/v1/tidings/reload", b""), "other nodes do not see");
    in_use(&peer, &["kept"]);

    disk.free();
    fs::remove_dir(disk.path("data/services.new")).unwrap();
    in_use(&peer, &["filed", "kept", "new"]);
    eventually("the changes are saved", || {
        let saved = fs::read_to_string(disk.path("data/services.json")).unwrap();
        (!saved.contains("gone")).then_some(())
    });
    agent.kill();
    let agent = Agent::start_by(disk.command(), "a", &flags);
    // At its new port, it can join only once the old process has been declared failed.
    agent.wait_until_ready();
    in_use(&agent, &["filed", "kept", "new"]);
}

#[test]
fn a_file_of_services_that_hangs_delays_no_change_of_health() {
    let dir = tempfile::tempdir().unwrap();
    let agent = Agent::start("a", &["--data-dir", dir.path().to_str().unwrap()]);
    for id in ["failed", "gone", "kept"] {
        assert_eq!(register_web(&agent, id).status, 200);
    }
    // A write to a full pipe waits until somebody reads it.
    let draft = dir.path().join("services.new");
    assert!(Command::new("mkfifo").arg(&draft).status().unwrap().success());
    let mut pipe = fs::File::options().read(true).write(true).open(&draft).unwrap();
    pipe.write_all(&[0; 64 << 10]).unwrap();
    assert_eq!(agent.put("/v1/agent/service/deregister/gone", b"").status, 503);
    assert_eq!(agent.put("/v1/agent/check/fail/service:failed", b"").status, 200);
    in_use(&agent, &["kept"]);
    assert!(draft.exists(), "the write still hangs");
}

/// Registers a healthy instance of `web`.
fn register_web(agent: &Agent, id: &str) -> Answer {
    let service = json!({ "Name": "web", "ID": id, "Check": { "TTL": "1h", "Status": "passing" } });
    agent.put("/v1/agent/service/register", service.to_string().as_bytes())
}

/// Waits until exactly these instances of `web` are passing.
fn in_use(agent: &Agent, ids: &[&str]) {
    eventually(&format!("{ids:?} are in use"), || {
        let found = agent.get("/v1/health/service/web?passing").json();
        found.as_array()?.iter().map(|entry| &entry["Service"]["ID"]).eq(ids).then_some(())
    });
}

#[test]
fn an_agent_killed_on_a_full_disk_comes_back_as_a_member_and_writes_when_there_is_room() {
    let dir = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(dir.path()) else {
        return skip("no right to mount a small file system");
    };
    let data = dir.path().join("data");
    let peer = Agent::start("peer", &[]);
    let flags = ["--data-dir", data.to_str().unwrap(), "--join", &peer.gossip];
    let mut agent = Agent::start_by(disk.command(), "a", &flags);
    eventually("writes are taken", || {
        (agent.put("/v1/kv/before", b"kept").status == 200).then_some(())
    });
    let life = |agent: &Agent| {
        let status = agent.get("/v1/tidings/status").json();
        (status["id"].clone(), status["incarnation"].as_u64().unwrap())
    };
    let (id, mut last) = life(&agent);
    disk.fill();
    for _ in 0..3 {
        agent.kill();
        agent = Agent::start_by(disk.command(), "a", &flags);
        let (same, incarnation) = life(&agent);
        assert_eq!(same, id);
        assert!(incarnation > last, "{incarnation} after {last}: used again");
        last = incarnation;
        assert_eq!(agent.get("/v1/kv/before?raw").body, b"kept");
        eventually("the peer has it as a member", || {
            let members = peer.get("/v1/tidings/members").json();
            let back = |m: &serde_json::Value| {
                m["name"] == "a"
                    && m["status"] == "alive"
                    && m["incarnation"].as_u64() >= Some(last)
            };
            members.as_array().unwrap().iter().any(back).then_some(())
        });
        disk.fill(); // a start gives unused space back
        // The peer has the record before the agent has the peer's data.
        eventually("the disk is named as the cause", || {
            let refused = agent.put("/v1/kv/full", &[b'x'; 500_000]);
            assert_eq!(refused.status, 503);
            refused.text().contains("the data directory does not accept writes").then_some(())
        });
    }

    disk.free();
    eventually("writes are taken again", || {
        (agent.put("/v1/kv/after", b"kept").status == 200).then_some(())
    });
    agent.kill();
    let agent = Agent::start_by(disk.command(), "a", &flags);
    assert!(life(&agent).0 == id && life(&agent).1 > last);
    for key in ["/v1/kv/before", "/v1/kv/after"] {
        assert_eq!(agent.get(&format!("{key}?raw")).body, b"kept");
    }
}

#[test]
fn after_its_data_directory_was_deleted_an_agent_accepts_no_write_and_is_not_ready() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let flags = ["--data-dir", data.to_str().unwrap()];
    let writing = Agent::start("writing", &flags);
    assert_eq!(writing.put("/v1/kv/k", b"v").status, 200);
    fs::remove_dir_all(&data).unwrap();
    let refused = writing.put("/v1/kv/k", b"w");
    assert_ne!(refused.status, 200, "{}", refused.text());

    let idle = Agent::start("idle", &flags);
    assert_eq!(idle.get("/readyz").status, 200);
    fs::remove_dir_all(&data).unwrap();
    eventually("not ready without a write", || (idle.get("/readyz").status == 503).then_some(()));
    assert!(idle.get("/readyz").text().contains("data directory"));
    eventually("the log says why", || idle.log().contains("deleted or replaced").then_some(()));
}

#[test]
fn a_first_start_on_a_full_disk_gives_a_one_line_error_and_exit_1() {
    let dir = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(dir.path()) else {
        return skip("no right to mount a small file system");
    };
    disk.fill();
    let data = dir.path().join("data");
    let start = |data: &Path| {
        let mut command = disk.command();
        command.arg("agent").args(QUIET).arg("--data-dir").arg(data);
        one_line_failure(&command.stdin(Stdio::null()).output().unwrap(), 1)
    };
    let line = start(&data);
    assert!(line.contains(data.to_str().unwrap()) && line.contains("disk full"), "{line}");
    disk.free();
    let agent = Agent::start_by(disk.command(), "a", &["--data-dir", data.to_str().unwrap()]);
    assert_eq!(agent.put("/v1/kv/k", b"v").status, 200);
}

#[test]
fn an_unreadable_data_directory_gives_a_one_line_error_and_exit_1() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let text = data.to_str().unwrap();
    let mut agent = Agent::start("a", &["--data-dir", text]);
    assert_eq!(agent.put("/v1/kv/k", b"v").status, 200);
    agent.kill();
    let file = data.join("tidings.redb");
    let whole = fs::read(&file).unwrap();

    fs::write(&file, b"not a database").unwrap();
    let flags = [&["agent", "--data-dir", text], &QUIET[..]].concat();
    let line = one_line_failure(&run(&flags), 1);
    assert!(line.contains(text) && line.contains("corrupt"), "{line}");
    assert_eq!(fs::read(&file).unwrap(), b"not a database", "left as it was");
    fs::write(&file, &whole).unwrap();

    // Somebody else's: root reads everything, so another user tries.
    let nobody = 65_534;
    let mut command = tidings();
    command.args(&flags).stdin(Stdio::null());
    if rustix::process::geteuid().is_root() {
        command.uid(nobody).gid(nobody);
    } else {
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o0);
        fs::set_permissions(&data, mode).unwrap();
    }
    match command.output() {
        Ok(output) => {
            let line = one_line_failure(&output, 1);
            assert!(line.contains(text) && line.contains("unreadable"), "{line}");
        }
        Err(error) => skip(&format!("another user cannot run the program: {error}")),
    }
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    fs::set_permissions(&data, mode).unwrap();
    let agent = Agent::start("a", &["--data-dir", text]);
    assert_eq!(agent.get("/v1/kv/k?raw").body, b"v");
}
