//! Tests `tidings restore` in a cluster that has lost its voters, while another member lives on.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tempfile::TempDir;

use super::Site;
use crate::support::{eventually, tidings};

#[test]
fn one_restore_replaces_the_log_and_the_store_and_only_it_keeps_the_gossip_keys() {
    let dir = TempDir::new().unwrap();
    let (old, survivor) = changed_after_backup(dir.path());
    let new = replace(old, "a", &survivor);

    for (site, advice) in [(&new, "restore FOLDER --voter a`"), (&survivor, "restore FOLDER`")] {
        eventually(advice, || advice_of(site).contains(advice).then_some(()));
    }
    assert!(!advice_of(&new).contains("ring commit --force"), "{}", advice_of(&new));
    assert!(advice_of(&survivor).contains("only restart it"), "{}", advice_of(&survivor));

    let said = new.ok("restore monday");
    assert!(said.contains("no longer has 1 gossip key"), "{said}");
    expect_recovered(&survivor);

    new.fails("restore monday", 2, "is in use");
    new.ok("restore monday --yes");
    new.expect("saved");
    assert_eq!(new.ok("kv get deleted").trim(), "saved");
}

#[test]
fn gossip_keys_stay_wherever_the_restore_is_interrupted() {
    let requests = [
        "PUT /v1/tidings/consensus/recover",
        "PUT /v1/tidings/ring/commit",
        "PUT /v1/tidings/store-backup",
        "PUT /v1/tidings/snapshot",
    ];
    let dir = TempDir::new().unwrap();
    let (mut voter, survivor) = changed_after_backup(dir.path());

    for request in requests {
        voter = replace(voter, "a", &survivor);
        interrupt(&voter, "restore monday", request);

        // The agent goes on with its last request, and another one repeats the restore.
        eventually("the survivor knows of the recovery", || is_marked(&survivor).then_some(()));
        eventually("the repetition succeeds", || {
            survivor.run("restore monday --yes").status.success().then_some(())
        });
        expect_recovered(&survivor);
    }
}

#[test]
fn an_interrupted_recovery_concerns_only_its_own_backup() {
    let dir = TempDir::new().unwrap();
    let (old, survivor) = changed_after_backup(dir.path());
    let voter = replace(old, "a", &survivor);
    interrupt(&voter, "restore monday", "PUT /v1/tidings/store-backup");
    assert!(is_marked(&voter));

    voter.ok("backup tuesday");
    let snapshot = std::fs::read_to_string(dir.path().join("tuesday/keys.snapshot")).unwrap();
    assert!(!snapshot.contains("tidings-recovery"), "{snapshot}");

    voter.ok("kv put plain bad");
    voter.ok("restore tuesday --yes");
    assert_eq!(voter.ok("kv get plain").trim(), "later");
    assert!(!is_marked(&voter));
}

#[test]
fn a_recovery_resumes_after_the_agent_has_forgotten_the_removed_member() {
    let dir = TempDir::new().unwrap();
    let (new, _survivor) = restarted_in_recovery(dir.path(), "force-leave a --prune");

    eventually("it resumes", || new.run("restore monday --yes").status.success().then_some(()));
    expect_recovered(&new);
    assert!(!is_marked(&new));
}

#[test]
fn a_member_that_is_still_listed_is_removed_again_before_the_recovery_resumes() {
    let dir = TempDir::new().unwrap();
    let (new, _survivor) = restarted_in_recovery(dir.path(), "force-leave a");
    refuses_with(&new, "the store has no quorum", "force-leave a");

    new.ok("force-leave a");
    eventually("it resumes", || new.run("restore monday --yes").status.success().then_some(()));
    expect_recovered(&new);
    assert!(!is_marked(&new));
}

#[test]
fn a_stopped_voter_is_lost_only_from_its_removal_until_it_runs_again() {
    let dir = TempDir::new().unwrap();
    let (mut old, survivor) = changed_after_backup(dir.path());
    let new = join("b", &survivor);
    let stop = |old: &mut Site| {
        old.agent.signal("TERM");
        old.agent.wait();
        eventually("a has left", || new.agent.sees("a", "left").then_some(()));
        eventually("a has left", || survivor.agent.sees("a", "left").then_some(()));
    };

    stop(&mut old);
    new.fails("restore monday --yes --voter b", 1, "failed or left, run `tidings force-leave a`");
    assert!(advice_of(&new).contains("`tidings restore FOLDER"), "{}", advice_of(&new));
    survivor.ok("force-leave a");

    old = join("a", &survivor);
    eventually("a is back", || new.agent.sees("a", "alive").then_some(()));
    stop(&mut old);
    new.fails("restore monday --yes --voter b", 1, "`tidings force-leave a`");

    survivor.ok("force-leave a");
    eventually("b knows of the removal", || {
        let said = String::from_utf8(new.run("restore monday").stderr).unwrap();
        said.contains("`--voter b`").then_some(())
    });
    eventually("b knows of the removal from the store", || {
        let ring = new.agent.get("/v1/tidings/ring").json();
        (ring["members"][0]["absence"] == "removed").then_some(())
    });
    new.ok("restore monday --voter b");
    expect_recovered(&survivor);

    let returned = join("a", &survivor);
    eventually("a follows the new log", || {
        (returned.run("kv get s/strong").stdout.trim_ascii() == b"saved").then_some(())
    });
    expect_recovered(&returned);
}

#[test]
fn a_part_that_has_survived_is_not_replaced_and_the_named_commands_work() {
    let dir = TempDir::new().unwrap();
    let (old, survivor) = changed_after_backup(dir.path());

    drop(old);
    std::fs::remove_file(dir.path().join("a/consensus.redb")).unwrap();
    let voter = join("a", &survivor);
    let recover = "consensus recover --from monday/consensus.backup a";
    refuses_with(&voter, "still has its part of the store", recover);
    voter.ok(&format!("{recover} --yes"));
    assert_eq!(voter.ok("store get large").trim(), "later");

    drop(voter);
    std::fs::remove_dir_all(dir.path().join("a/store")).unwrap();
    let voter = join("a", &survivor);
    refuses_with(&voter, "`tidings store restore monday/store.backup`", "ring commit --force");
    eventually("the status names the flag", || {
        advice_of(&voter).contains("`tidings ring commit --force`").then_some(())
    });
    voter.ok("ring commit --force");
    voter.ok("store restore monday/store.backup");
    assert_eq!(voter.ok("store get large").trim(), "saved");
}

/// The voter `a` and a member without roles. Since the backup, a gossip key has also become strong.
fn changed_after_backup(dir: &Path) -> (Site<'_>, Site<'_>) {
    let voter = Site::saved(dir);
    let survivor = Site::start("web", dir, &["--join", &voter.agent.gossip]);
    std::fs::remove_dir_all(dir.join("monday")).unwrap();
    for line in ["kv put deleted saved", "kv put t/moved saved", "backup monday"] {
        voter.ok(line);
    }

    voter.ok("consensus prefix add t/ --import");
    voter.write("later");
    survivor.ok("kv put plain later");
    survivor.ok("kv delete deleted");
    eventually("the survivor knows the ring", || {
        (survivor.agent.get("/v1/tidings/ring").status == 200).then_some(())
    });
    (voter, survivor)
}

/// The new voter `b` has removed `a` and replaced the log, but not the ring. Then it has restarted.
fn restarted_in_recovery<'a>(dir: &'a Path, removal: &str) -> (Site<'a>, Site<'a>) {
    let (old, survivor) = changed_after_backup(dir);
    let new = join("b", &survivor);
    drop(old);
    eventually("a is removed", || new.run(removal).status.success().then_some(()));
    eventually("b knows of the removal", || {
        let said = String::from_utf8(new.run("restore monday").stderr).unwrap();
        said.contains("`--voter b`").then_some(())
    });

    interrupt(&new, "restore monday --voter b", "PUT /v1/tidings/consensus/recover");
    eventually("the log works", || new.run("kv get s/strong").status.success().then_some(()));
    drop(new);
    (join("b", &survivor), survivor)
}

fn expect_recovered(site: &Site) {
    let reads = ["kv get plain", "kv get s/strong", "kv get t/moved", "store get large"];
    let found = reads.map(|line| site.ok(line).trim().to_owned());
    assert_eq!(found, ["later", "saved", "saved", "saved"]);
    assert_eq!(site.agent.get("/v1/kv/deleted").status, 404);
}

/// Starts a voter with a store, on whatever its data directory has.
fn join<'a>(name: &str, survivor: &Site<'a>) -> Site<'a> {
    Site::start(name, survivor.dir, &["--voter", "--store", "--join", &survivor.agent.gossip])
}

fn replace<'a>(old: Site<'a>, name: &str, survivor: &Site<'a>) -> Site<'a> {
    drop(old);
    eventually("it has failed", || survivor.agent.sees(name, "failed").then_some(()));
    std::fs::remove_dir_all(survivor.dir.join(name)).unwrap();

    let new = join(name, survivor);
    eventually("the store is wiped", || {
        let ring = new.agent.get("/v1/tidings/ring");
        (ring.status == 200 && ring.json()["members"][0]["absence"] == "wiped").then_some(())
    });
    new
}

fn interrupt(site: &Site, line: &str, last_request: &'static str) {
    let mut command = tidings();
    command.args(["--http-addr", &relay_until(last_request, &site.agent.http)]);
    let output = command.args(line.split(' ')).current_dir(site.dir).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("has stopped in"), "{output:?}");
}

fn is_marked(site: &Site) -> bool {
    !site.agent.get("/v1/tidings/consensus").json()["restoring"].is_null()
}

fn refuses_with(site: &Site, words: &str, command: &str) {
    eventually(words, || {
        let output = site.run("restore monday --yes");
        assert_eq!(output.status.code(), Some(1), "{output:?}");

        let said = String::from_utf8(output.stderr).unwrap();
        (said.contains(words) && said.contains(&format!("`tidings {command}`"))).then_some(())
    });
}

fn advice_of(site: &Site) -> String {
    let verdict = site.agent.get("/v1/tidings/verdict").json();
    let problems = verdict["problems"].as_array().unwrap();
    problems.iter().map(|problem| problem["next"].as_str().unwrap()).collect()
}

/// Passes requests on to an agent, up to the first that begins with `last`. The client gets no answer
/// to that one. Returns the address.
fn relay_until(last: &'static str, agent: &str) -> String {
    const CONNECTIONS_MAX: usize = 10_000;

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let agent = agent.to_owned();
    let is_cut = Arc::new(AtomicBool::new(false));

    std::thread::spawn(move || {
        for client in listener.incoming().take(CONNECTIONS_MAX).map_while(Result::ok) {
            if is_cut.load(Ordering::SeqCst) {
                return;
            }
            let server = TcpStream::connect(&agent).unwrap();
            let is_cut = Arc::clone(&is_cut);
            std::thread::spawn(move || relay(&client, &server, last, &is_cut));
        }
    });
    address
}

fn relay(mut client: &TcpStream, mut server: &TcpStream, last: &str, is_cut: &AtomicBool) {
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut requests = BufReader::new(client);
            while let Ok(bytes @ [_, ..]) = requests.fill_buf() {
                is_cut.fetch_or(bytes.starts_with(last.as_bytes()), Ordering::SeqCst);
                server.write_all(bytes).unwrap();
                let length = bytes.len();
                requests.consume(length);
            }
            let _ = server.shutdown(Shutdown::Both); // the agent may have closed it
        });

        let mut answer = [0; 4096];
        while let Ok(length @ 1..) = server.read(&mut answer) {
            if is_cut.load(Ordering::SeqCst) || client.write_all(&answer[..length]).is_err() {
                break;
            }
        }
        let _ = client.shutdown(Shutdown::Both); // the client may have closed it
    });
}
