//! Tests `tidings restore` in a new cluster, which a member of the old one joins afterwards.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use super::Site;
use crate::support::{Agent, eventually, tidings};

const SECRET: &str = "00000000-0000-4000-8000-000000000001";

const BEFORE: [&str; 20] = [
    "kv put same saved",
    "kv put --ttl 1h expiring saved",
    "kv put changed saved",
    "kv put deleted saved",
    "kv put rewritten saved",
    "kv update same-counter add 5",
    "kv update counter add 5",
    "kv update cleared add 5",
    "kv update refilled add 5",
    "kv update retyped add 5",
    "kv update set insert kept",
    "kv update set insert removed",
    "flag set same saved",
    "flag set changed saved",
    "flag set deleted saved",
    "keyspace set visits --kind counter",
    "acl policy create web --rules saved.hcl",
    "acl policy create gone --rules saved.hcl",
    "kv put --keyspace other deleted saved",
    "status --wait",
];
const DELETES: [&str; 9] = [
    "kv delete deleted",
    "kv delete rewritten",
    "kv delete cleared",
    "kv delete refilled",
    "kv delete retyped",
    "kv delete --keyspace other deleted",
    "kv update set remove removed",
    "flag delete deleted",
    "acl policy delete gone",
];
const CHANGES: [&str; 7] = [
    "kv put changed later",
    "kv update counter add 2",
    "kv update refilled add 1",
    "kv put retyped later",
    "flag set changed later",
    "keyspace set visits --kind set",
    "acl policy update web --rules later.hcl",
];

#[derive(Clone, Copy, PartialEq)]
enum Tombstones {
    Held,
    Collected,
}

#[test]
fn a_survivor_that_holds_its_tombstones_keeps_its_later_writes_and_deletes() {
    let dir = TempDir::new().unwrap();
    let survivor = survive(dir.path(), Tombstones::Held);
    let new = restored(dir.path());

    ask(&survivor, &format!("join {}", new.agent.gossip));
    expect_later(&[&survivor, &new]);
}

#[test]
fn a_survivor_that_has_collected_its_tombstones_keeps_its_deletes_until_the_next_restore() {
    let dir = TempDir::new().unwrap();
    let survivor = survive(dir.path(), Tombstones::Collected);
    let new = restored(dir.path());

    ask(&new, &format!("join {}", survivor.agent.gossip));
    let newcomer = start("c", dir.path(), &["--join", &new.agent.gossip], Tombstones::Held);
    expect_later(&[&survivor, &new, &newcomer]);

    // The cluster is in use now, so this is meant to undo the changes.
    ask(&new, "restore monday --yes");
    ask(&new, "status --wait");
    [&survivor, &new, &newcomer].into_iter().for_each(expect_saved);
}

#[test]
fn a_stopped_survivor_keeps_its_later_writes_and_deletes_across_restarts_of_both() {
    let dir = TempDir::new().unwrap();
    drop(survive(dir.path(), Tombstones::Collected));
    drop(restored(dir.path()));

    let new = start("b", dir.path(), &[], Tombstones::Held);
    let survivor = launch("web", dir.path(), &["--join", &new.agent.gossip], Tombstones::Held);

    // Without certificates or a former seed, a restored cluster looks like any other.
    let is_kept_out = || survivor.agent.get("/readyz").text().contains("another cluster");
    eventually("it asks for a join", || is_kept_out().then_some(()));
    ask(&survivor, &format!("join {}", new.agent.gossip));
    survivor.agent.wait_until_ready();
    expect_later(&[&survivor, &new]);
}

#[test]
fn what_a_survivor_brings_during_the_restore_stays() {
    let dir = TempDir::new().unwrap();
    let survivor = survive(dir.path(), Tombstones::Collected);
    let new = start("b", dir.path(), &["--join", &survivor.agent.gossip], Tombstones::Held);
    ask(&new, "kv put rewritten new");

    // These are the requests of a restore that has found the cluster empty just before.
    for file in ["keys.snapshot", "acl.snapshot"] {
        let body = fs::read(dir.path().join("monday").join(file)).unwrap();
        let answer =
            new.agent.put(&format!("/v1/tidings/snapshot?new-cluster&token={SECRET}"), &body);
        assert_eq!(answer.status, 200, "{}", answer.text());
    }
    expect_later(&[&survivor, &new]);
}

#[test]
fn a_cluster_whose_keys_were_all_deleted_is_no_new_one() {
    for tombstones in [Tombstones::Held, Tombstones::Collected] {
        let dir = TempDir::new().unwrap();
        let mut command = tidings();
        let interval = if tombstones == Tombstones::Collected { "1s" } else { "1h" };
        command.env("TIDINGS_GOSSIP_GC_INTERVAL", interval);
        let site = Site { agent: Agent::start_by(command, "a", &[]), dir: dir.path() };
        site.agent.wait_until_ready();

        for line in ["kv put app/x saved", "backup monday", "kv delete --recurse app/"] {
            ask(&site, line);
        }
        eventually("the tombstone is as planned", || {
            let count = &site.agent.get("/v1/tidings/status").json()["tombstones"]["count"];
            (*count == u64::from(tombstones == Tombstones::Held)).then_some(())
        });

        ask(&site, "restore monday");
        assert_eq!(ask(&site, "kv get app/x"), "saved");
    }
}

/// The member `web` of a cluster that was saved, has changed since, and has then lost its voter.
fn survive(dir: &Path, tombstones: Tombstones) -> Site<'_> {
    fs::write(dir.join("saved.hcl"), r#"key "saved" { policy = "read" }"#).unwrap();
    fs::write(dir.join("later.hcl"), r#"key "later" { policy = "read" }"#).unwrap();
    fs::write(dir.join("tokens"), format!("management {SECRET}\n")).unwrap();
    fs::set_permissions(dir.join("tokens"), fs::Permissions::from_mode(0o600)).unwrap();

    let voter = start("a", dir, &["--voter"], tombstones);
    let survivor = start("web", dir, &["--join", &voter.agent.gossip], tombstones);
    for line in ["consensus init a"].iter().chain(&BEFORE).chain(&["backup monday"]) {
        ask(&voter, line);
    }

    for line in DELETES.iter().chain(&["status --wait"]) {
        ask(&survivor, line);
    }
    let count = || survivor.agent.get("/v1/tidings/status").json()["tombstones"]["count"].clone();
    match tombstones {
        Tombstones::Held => assert_ne!(count(), 0),
        Tombstones::Collected => eventually("they are collected", || (count() == 0).then_some(())),
    }

    for line in CHANGES.iter().chain(&["status --wait"]) {
        ask(&survivor, line);
    }
    drop(voter);
    eventually("a has failed", || survivor.agent.sees("a", "failed").then_some(()));
    survivor
}

/// The new voter `b`, after a restore, its repetition, and one write.
fn restored(dir: &Path) -> Site<'_> {
    let new = start("b", dir, &["--voter"], Tombstones::Held);
    for line in ["restore monday --voter b", "restore monday --yes"] {
        ask(&new, line);
        expect_saved(&new);
    }

    ask(&new, "kv put rewritten new");
    new
}

fn expect_saved(site: &Site) {
    for key in ["same", "expiring", "changed", "deleted", "rewritten", "--keyspace other deleted"] {
        assert_eq!(ask(site, &format!("kv get {key}")), "saved", "{key}");
    }
    for key in ["same-counter", "counter", "cleared", "refilled", "retyped"] {
        assert_eq!(ask(site, &format!("kv get {key}")), "5", "{key}");
    }
    assert_eq!(ask(site, "kv get set"), r#"["kept","removed"]"#);

    for flag in ["same", "changed", "deleted"] {
        assert_eq!(ask(site, &format!("flag get {flag}")), "saved", "{flag}");
    }
    assert!(policy_of_visits(site).contains("counter"));
}

fn expect_later(sites: &[&Site]) {
    let expected = [
        ("kv get same", Some("saved")),
        ("kv get expiring", Some("saved")),
        ("kv get changed", Some("later")),
        ("kv get deleted", None),
        ("kv get --keyspace other deleted", None),
        ("kv get rewritten", Some("new")),
        ("kv get same-counter", Some("5")),
        ("kv get counter", Some("7")),
        ("kv get cleared", None),
        ("kv get refilled", Some("1")),
        ("kv get retyped", Some("later")),
        ("kv get set", Some(r#"["kept"]"#)),
        ("flag get same", Some("saved")),
        ("flag get changed", Some("later")),
        ("flag get deleted", None),
        ("acl policy read gone", None),
    ];
    // Once all agree, nothing is on its way that could still change a value.
    for site in sites {
        ask(site, "status --wait");
    }

    for site in sites {
        for (line, value) in expected {
            assert_eq!(attempt(site, line).ok().as_deref(), value, "{line}");
        }
        assert!(ask(site, "acl policy read web").contains(r#"key "later""#));
        assert!(!policy_of_visits(site).contains("counter"));

        // Only these keys can have had a write that has lost. Copies are meant to lose.
        let conflicts = site.agent.get("/v1/tidings/conflicts").json();
        let is_expected = |it: &Value| it["key"] == "rewritten" || it["key"] == "retyped";
        assert!(conflicts.as_array().unwrap().iter().all(is_expected), "{conflicts}");
    }
}

fn policy_of_visits(site: &Site) -> String {
    let list = ask(site, "keyspace list");
    list.lines().find(|line| line.starts_with("visits")).unwrap().to_owned()
}

fn start<'a>(name: &str, dir: &'a Path, flags: &[&str], tombstones: Tombstones) -> Site<'a> {
    let site = launch(name, dir, flags, tombstones);
    site.agent.wait_until_ready();
    site
}

fn launch<'a>(name: &str, dir: &'a Path, flags: &[&str], tombstones: Tombstones) -> Site<'a> {
    let mut command = tidings();
    let interval = if tombstones == Tombstones::Collected { "1s" } else { "1h" };
    command.current_dir(dir).env("TIDINGS_GOSSIP_GC_INTERVAL", interval);

    let own = ["--data-dir", name, "--acl-default-policy", "allow", "--http-tokens", "tokens"];
    Site { agent: Agent::start_by(command, name, &[&own, flags].concat()), dir }
}

#[track_caller]
fn ask(site: &Site, line: &str) -> String {
    attempt(site, line).unwrap_or_else(|error| panic!("{line}: {error}"))
}

fn attempt(site: &Site, line: &str) -> Result<String, String> {
    let output = site.command(line).env("TIDINGS_TOKEN", SECRET).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}
