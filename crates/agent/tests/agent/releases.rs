//! What any release stored still opens, and what the previous one offered still works or is listed
//! as removed.
//!
//! `release/record.py` records a release.

mod catalog;
mod cluster;
mod expiry;
mod follower;
mod group;
mod history;
mod linearizable;
mod mirror;
mod oversized;
mod roll;
mod rotation;
mod site;
mod survivor;
mod unround;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::time::UNIX_EPOCH;

use serde_json::json;
use tempfile::TempDir;

use crate::support::{Agent, eventually, one_line_failure, run, tidings};

const COMMITS: &str = include_str!("../../../../release/commits");
const OFFERED: &str = include_str!("../../../../release/offered.txt");
const CHANGELOG: &str = include_str!("../../../../CHANGELOG.md");
const WITHOUT_SERVICES: &str = "e6569ec";
const RELEASE_0_5: &str = "4ac129c";
const RELEASE_0_6: &str = "2d87bd4";
const RELEASE_0_7: &str = "9be3427";
const RELEASE_0_8: &str = "9f18ab5";
const RELEASE_0_9: &str = "3d98d89";

#[test]
fn the_data_directory_of_each_release_opens_whole() {
    for commit in COMMITS.lines().map(|line| &line[..7]) {
        let dir = unpack(commit);
        let data = dir.path().join("a");
        // The second start reads what this version has made of the directory.
        for counter in ["42", "43"] {
            let flags = ["--cluster", "fixture", "--data-dir", data.to_str().unwrap()];
            let agent = Agent::start("a", &flags);
            agent.wait_until_ready();
            expect_values(&agent);
            expect_lifetimes(&agent, dir.path());
            if commit != WITHOUT_SERVICES {
                let web = || agent.get("/v1/health/service/web?passing").json().get(0).cloned();
                let web = &eventually("the service is offered", web)["Service"];
                assert_eq!((&web["Port"], &web["Tags"]), (&json!(80), &json!(["v1"])));
            }
            assert_eq!(ask(&agent, "kv get counter"), counter);
            ask(&agent, "kv update counter add 1");
        }
    }
}

#[test]
fn a_voter_keeps_the_name_that_each_release_has_stored() {
    for dir in fixtures_since(RELEASE_0_7, "cluster") {
        let settings = format!("voter = true\ndata_dir = {:?}", dir.path().join("b"));
        let shown = printed(show(&settings));

        let mut row = shown.split_whitespace().skip_while(|word| *word != "name");
        assert_eq!(row.nth(1), Some("b"), "{shown}");
    }
}

/// The fixtures of one kind, from the first release that has it. The quick size takes the latest.
fn fixtures_since(first: &str, kind: &str) -> impl Iterator<Item = TempDir> {
    let start = COMMITS.find(first).expect("a recorded release");
    let commits = COMMITS[start..].lines().rev().take(releases_tried());
    commits.map(move |commit| unpack(&format!("{}-{kind}", &commit[..7])))
}

fn releases_tried() -> usize {
    tidings_sweep::sized(1, usize::MAX, usize::MAX)
}

/// Starts an agent in the folder of a fixture, with the data directory of its name.
fn reopen(dir: &Path, name: &str, flags: &str) -> Agent {
    let mut command = tidings();
    command.current_dir(dir);

    let flags = format!("--cluster fixture --data-dir {name} {flags}");
    Agent::start_by(command, name, &Vec::from_iter(flags.split_whitespace()))
}

fn unpack(name: &str) -> TempDir {
    println!("the files of {name}");
    let dir = tempfile::tempdir().unwrap();
    let archive = format!("{}/../../release/data/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    printed(Command::new("tar").args(["-xzmf", &archive]).current_dir(&dir).output().unwrap());
    dir
}

fn expect_values(agent: &Agent) {
    for (command, expected) in [
        ("kv get from/a", "a"),
        ("kv get from/b", "b"),
        ("kv get set", r#"["a","b"]"#),
        ("kv get --keyspace other key", "value"),
        ("flag get limit", "250"),
    ] {
        assert_eq!(ask(agent, command), expected, "{command}");
    }
    let large: Vec<u8> = (0..=255).cycle().take(256 * 400).collect();
    assert!(agent.get("/v1/kv/large?raw").body == large, "the large value differs");
    assert_eq!(agent.get("/v1/kv/deleted").status, 404);
}

/// No lifetime is longer than a year, so what is right depends on the age of the directory.
fn expect_lifetimes(agent: &Agent, dir: &Path) {
    let written: u64 = fs::read_to_string(dir.join("written")).unwrap().parse().unwrap();
    for (key, seconds) in [("expired", 10), ("year", 365 * 86_400)] {
        eventually(&format!("{key} is there for its lifetime and no longer"), || {
            let lives = UNIX_EPOCH.elapsed().unwrap().as_secs() < written + seconds;
            let status = agent.get(&format!("/v1/kv/{key}")).status;
            (status == if lives { 200 } else { 404 }).then_some(())
        });
    }
}

#[test]
fn every_released_metric_route_and_status_field_is_served() {
    let agent = Agent::start("a", &[]);
    agent.wait_until_ready();
    assert_eq!(agent.put("/v1/kv/key?flags=x", b"").status, 400); // the first error adds its metric
    let (metrics, status) = (agent.get("/metrics").text(), agent.get("/v1/tidings/status").json());
    expect_all("metric", |metric| metrics.contains(&format!("# TYPE {metric}\n")));
    expect_all("status", |field| status.pointer(field).is_some());
    assert!(!has_route(&agent, "/v1/tidings/unknown"));
    expect_all("route", |route| has_route(&agent, route));
}

/// No route takes this method, so nothing happens. An unknown path has another status.
fn has_route(agent: &Agent, route: &str) -> bool {
    agent.request("TRACE", &route.replace(['{', '*', '}'], ""), b"").status == 405
}

#[test]
fn every_released_command_and_flag_is_understood() {
    let mut helps = BTreeMap::new();
    expect_all("flag", |line| {
        let words: Vec<&str> = line.split(' ').collect();
        let (flag, command) = words.split_last().unwrap();
        let help = |words: &[&str]| run(&[words, &["-h"]].concat());
        let text = helps.entry(command.to_vec()).or_insert_with(|| printed(help(command)));
        // A hidden flag is not listed, but it is no error either, with or without a value.
        let accepted = |value: &[&str]| help(&[&words, value].concat()).status.success();
        let is_listed = text.split([' ', ',', '\n']).any(|word| word == *flag);
        is_listed || accepted(&[]) || accepted(&["1"]) || accepted(&["1s"])
    });
}

#[test]
fn every_released_setting_is_known() {
    let is_known =
        |key: &str| !one_line_failure(&show(&format!("{key} = [[]]")), 2).contains("unknown key");
    assert!(!is_known("gossip.unknown"));
    expect_all("setting", is_known);
}

fn expect_all(kind: &str, mut works: impl FnMut(&'static str) -> bool) {
    let mut names: Vec<&str> =
        OFFERED.lines().filter_map(|line| line.strip_prefix(kind)).map(str::trim).collect();
    assert!(!names.is_empty(), "no {kind} is recorded");
    names.retain(|name| !is_listed_as_removed(CHANGELOG, name) && !works(name));
    assert!(names.is_empty(), "these are gone, but not in the changelog ({kind}): {names:?}");
}

/// A name in the first column of "Removed" stands for each line that begins with its words.
fn is_listed_as_removed(changelog: &str, line: &str) -> bool {
    let (_, rest) = changelog.split_once("### Removed").expect("the changelog has that section");
    let rows = rest.lines().take_while(|row| !row.starts_with('#'));
    let cells = rows.filter_map(|row| row.split('|').nth(1));
    let mut names = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    names.any(|name| format!("{line} ").starts_with(&format!("{name} ")))
}

#[test]
fn only_a_listed_name_may_be_gone() {
    let table = "| `ring commit --ordering`, `keys` | `ring plan` |\n";
    let changelog = |removed: &str| format!("### Removed\n\n{removed}\n### Fixed\n\n{table}");

    for line in ["ring commit --ordering", "keys --json"] {
        assert!(is_listed_as_removed(&changelog(table), line), "{line}");
        assert!(!is_listed_as_removed(&changelog(""), line), "{line}");
    }
    for line in ["ring commit --copies", "keyspace --json", "ring plan --json"] {
        assert!(!is_listed_as_removed(&changelog(table), line), "{line}");
    }
}

fn show(settings: &str) -> Output {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, settings).unwrap();
    tidings().args(["config", "show", "--config"]).arg(file.path()).output().unwrap()
}

fn ask(agent: &Agent, words: &str) -> String {
    printed(tidings().args(["--http-addr", &agent.http]).args(words.split(' ')).output().unwrap())
}

fn printed(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}
