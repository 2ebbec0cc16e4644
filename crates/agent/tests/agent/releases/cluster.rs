//! The files and backups of voters with a store and signatures, as `release/recording/cluster.py`
//! has written them with each release.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{COMMITS, RELEASE_0_5, ask, expect_all, has_route, releases_tried, reopen, unpack};
use crate::support::{Agent, eventually};

/// These releases had no consensus, store or signatures.
const WITHOUT_CLUSTER: [&str; 3] = ["e6569ec", "a6b5372", "bbf1aa3"];
/// This release had no databases, and its store did not notice that its files were copied.
const FIRST_CLUSTER: &str = "b62d8c6";
const AGES: [&str; 2] = ["early", "late"];
const CENTURY_MS: u64 = 36_500 * 86_400_000;
const DAMAGE: [&str; 8] = [
    "unreadable",
    "consensus_storage",
    "consensus_foreign_log",
    "consensus_voter_replaced",
    "store_disk",
    "store_damaged",
    "store_deletes_lost",
    "rejected",
];

#[test]
fn the_cluster_of_each_release_opens_whole() {
    for (commit, dir) in fixtures() {
        let dir = dir.path();
        for name in ["a", "b", "c"] {
            fs::write(dir.join(name).join("consensus.moved"), "").unwrap();
        }
        if commit == FIRST_CLUSTER {
            open_two_at_a_time(dir);
        } else {
            // Two keys were deleted. In the files of 0.5, the expired one is a tombstone too.
            open_together(dir, if commit == RELEASE_0_5 { 3 } else { 2 });
        }

        // This start reads what this version has made of the files. Only the fences of a and b
        // say that the key `collected` in the older store of c was deleted.
        fs::remove_dir_all(dir.join("c/store")).unwrap();
        fs::rename(dir.join("outdated-store"), dir.join("c/store")).unwrap();
        let a = member(dir, "a", None);
        let (b, c) = (member(dir, "b", Some(&a)), member(dir, "c", Some(&a)));
        eventually("c notices that it is outdated", || {
            let is_gone = c.get("/v1/tidings/store/collected?r=3").status == 404;
            (is_gone && c.log().contains("alarm: store_outdated")).then_some(())
        });
        expect_data(&c, dir);
        expect_offers(&a);
        assert_eq!(read(&a, "/v1/tidings/ring/plan")["databases"], commit != FIRST_CLUSTER);
        assert_eq!(read(&a, "/v1/tidings/ring")["linearizable"], true);
        expect_no_damage(&[&a, &b, &c]);
    }
}

fn open_two_at_a_time(dir: &Path) {
    // While c is down, no tombstone can go.
    let a = member(dir, "a", None);
    let b = member(dir, "b", Some(&a));
    expect_data(&b, dir);
    // Two keys were deleted, and the migrated store makes a tombstone of the expired one.
    eventually("the tombstones are there", || (reports(&a, "tombstones") == [3, 3]).then_some(()));
    expect_no_damage(&[&a, &b]);
    drop(b);

    // c still has the deleted keys, and now counts in every quorum.
    let c = member(dir, "c", Some(&a));
    expect_data(&c, dir);
    expect_no_damage(&[&a, &c]);
}

/// Unpacked files are copies, which may be old. So the owners serve only once all have compared them.
fn open_together(dir: &Path, tombstones: u64) {
    let a = member(dir, "a", None);
    let b = member(dir, "b", Some(&a));
    eventually("the tombstones are there", || {
        let members = read(&a, "/v1/tidings/ring")["members"].take();
        (0..2).all(|at| members[at]["report"]["tombstones"] == tombstones).then_some(())
    });

    // c still has the deleted keys.
    let c = member(dir, "c", Some(&a));
    expect_data(&c, dir);
    eventually("all have caught up", || (reports(&a, "to_copy") == [0, 0, 0]).then_some(()));
    expect_no_damage(&[&a, &b, &c]);
}

#[test]
fn the_backups_of_each_release_restore_whole() {
    for (_, dir) in fixtures() {
        let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
        let flags = ["--voter", "--store", "--strong", "locks/", "--data-dir", &path("new")];
        let agent = Agent::start("new", &flags);
        agent.wait_until_ready();
        ask(&agent, &format!("consensus recover --yes --from {} new", path("consensus.backup")));
        expect_strong_keys(&agent);
        assert_eq!(agent.get("/v1/session/list").json(), json!([]));
        ask(&agent, "ring commit");
        ask(&agent, &format!("store restore {}", path("store.backup")));
        expect_store(&agent, dir.path());
        assert_eq!(read(&agent, "/v1/tidings/ring")["linearizable"], true);
        ask(&agent, "kv delete --recurse locks/");
        ask(&agent, &format!("kv restore {}", path("snapshot.backup")));
        expect_strong_keys(&agent);
        expect_gossip(&agent);
        expect_no_damage(&[&agent]);
    }
}

fn fixtures() -> impl Iterator<Item = (&'static str, TempDir)> {
    let commits = COMMITS.lines().rev().take(releases_tried()).map(|line| &line[..7]);
    commits
        .filter(|it| !WITHOUT_CLUSTER.contains(it))
        .map(|it| (it, unpack(&format!("{it}-cluster"))))
}

fn member(dir: &Path, name: &str, seed: Option<&Agent>) -> Agent {
    let join = seed.map(|seed| format!("--join {}", seed.gossip)).unwrap_or_default();
    let flags = format!(
        "--voter --strong locks/ --store --keyring keyring --signatures require \
         --certificate {name}.cert --authorities authorities.txt --protect config {join}"
    );
    reopen(dir, name, &flags)
}

fn reports(agent: &Agent, field: &str) -> Vec<Value> {
    let ring = read(agent, "/v1/tidings/ring");
    let reports = ring["members"].as_array().unwrap().iter().map(|member| &member["report"]);
    reports.filter(|report| report["ready"] == true).map(|report| report[field].clone()).collect()
}

fn expect_data(agent: &Agent, dir: &Path) {
    agent.wait_until_ready();
    expect_strong_keys(agent);
    for age in AGES {
        let session = &read(agent, &format!("/v1/kv/locks/{age}/held"))[0]["Session"];
        let info = read(agent, &format!("/v1/session/info/{}", session.as_str().unwrap()));
        assert_eq!(info[0]["Name"], age);
    }
    expect_store(agent, dir);
    expect_gossip(agent);
    eventually("a offers its service", || read(agent, "/v1/catalog/service/web").get(0).cloned());
    let signatures = read(agent, "/v1/tidings/signatures");
    assert_eq!(signatures["protected"][0]["publisher"], "a");
    assert_eq!(signatures["revoked"].as_array().unwrap().len(), 1);
}

fn expect_strong_keys(agent: &Agent) {
    let keys = "early/held early/key filler late/held late/key".split(' ');
    let keys: Vec<String> = keys.map(|key| format!("locks/{key}")).collect();
    assert_eq!(read(agent, "/v1/kv/locks/?keys"), json!(keys));
    for age in AGES {
        let entry = &read(agent, &format!("/v1/kv/locks/{age}/key"))[0];
        assert_eq!((&entry["Value"], &entry["Flags"]), (&json!("dmFsdWU="), &json!(7)));
    }
}

fn expect_gossip(agent: &Agent) {
    assert_eq!(ask(agent, "kv get plain"), "value");
    assert_eq!(ask(agent, "kv get --keyspace config limit"), "250");
    assert_eq!(read(agent, "/v1/catalog/service/db")[0]["ServicePort"], 54);
}

fn expect_store(agent: &Agent, dir: &Path) {
    let get = |key: &str| {
        let answer = || agent.get(&format!("/v1/tidings/store/{key}"));
        eventually("the store has a quorum", || Some(answer()).filter(|it| it.status != 503))
    };
    let written: u64 = fs::read_to_string(dir.join("written")).unwrap().parse().unwrap();
    for age in AGES {
        let get = |key: &str| get(&format!("{age}/{key}"));
        assert_eq!(get("bytes").body, Vec::from_iter(0..=255));
        assert_eq!(get("counter").text(), "42");
        assert_eq!(get("set").json(), json!(["a", "b"]));
        assert_eq!(get("hash").json(), json!({"a": "a", "b": "b"}));
        assert_eq!(get("deleted").status, 404);
        for answer in [get("century"), get("prolonged")] {
            let left: u64 = answer.header("x-tidings-ttl-ms").unwrap().parse().unwrap();
            let deadline = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap() + left;
            // The recording takes some minutes.
            assert!(deadline.abs_diff(written * 1000 + CENTURY_MS) < 3_600_000, "{answer:?}");
            assert_eq!(answer.text(), "value");
        }
    }
    assert_eq!(get("filler").text(), "x");
    assert_eq!([get("expired").status, get("collected").status], [404, 404]);
}

fn expect_offers(agent: &Agent) {
    eventually("all members report", || (reports(agent, "keys").len() == 3).then_some(()));
    eventually("the agent has measured its traffic", || {
        read(agent, "/v1/tidings/status")["bytes_per_s"].is_object().then_some(())
    });
    let (metrics, status) = (agent.get("/metrics").text(), read(agent, "/v1/tidings/status"));
    expect_all("cluster metric", |metric| metrics.contains(&format!("# TYPE {metric}\n")));
    expect_all("cluster status", |field| status.pointer(field).is_some());
    expect_all("cluster route", |route| has_route(agent, route));
    expect_all("cluster field", |line| {
        let (route, field) = line.split_once(' ').unwrap();
        read(agent, &format!("/v1/tidings/{route}")).pointer(field).is_some()
    });
}

pub(super) fn expect_no_damage(agents: &[&Agent]) {
    for log in agents.iter().map(|agent| agent.log()) {
        let is_raised = |alarm: &&str| log.contains(&format!("alarm: {alarm}:"));
        assert_eq!(DAMAGE.into_iter().find(is_raised), None, "{log}");
    }
}

/// Waits for a quorum.
pub(super) fn read(agent: &Agent, path: &str) -> Value {
    eventually(path, || Some(agent.get(path)).filter(|answer| answer.status == 200)).json()
}
