//! A linearizable store with sorted sets and a pending batch, as
//! `release/recording/linearizable.py` has written it with each release.

use std::fs;

use serde_json::json;

use super::cluster::{expect_no_damage, read};
use super::{RELEASE_0_5, ask, fixtures_since, reopen};
use crate::support::{Agent, Answer, eventually};

const FLAGS: &str = "--voter --store";
const MEMBERS: usize = 2000;
const LONG_BYTES: usize = 1 << 20;

#[test]
fn the_linearizable_store_of_each_release_finishes_its_pending_batch() {
    for dir in fixtures_since(RELEASE_0_5, "linearizable") {
        let dir = dir.path();
        for name in ["a", "b", "c"] {
            fs::write(dir.join(name).join("consensus.moved"), "").unwrap();
        }

        // The second start reads what this version has made of the files.
        for _ in 0..2 {
            let a = reopen(dir, "a", FLAGS);
            let joining = format!("{FLAGS} --join {}", a.gossip);
            let b = reopen(dir, "b", &joining);
            let c = reopen(dir, "c", &joining);

            for owner in [&a, &b, &c] {
                assert_eq!(get(owner, "%7Bk%7Dtext").text(), "only-in-a-pending-batch");
                assert_eq!(get(owner, "%7Bk%7Drank").json(), json!([["a", "42"]]));
                assert_eq!(get(owner, "%7Bk%7Dgone").status, 404);
            }
            expect_written_keys(&b);
            expect_no_damage(&[&a, &b, &c]);
        }
    }
}

#[test]
fn the_backup_of_each_release_restores_its_sorted_sets() {
    for dir in fixtures_since(RELEASE_0_5, "linearizable") {
        let agent = reopen(dir.path(), "new", FLAGS);
        agent.wait_until_ready();
        ask(&agent, "consensus init new");
        ask(&agent, "ring commit");

        ask(&agent, &format!("store restore {}", dir.path().join("store.backup").display()));

        expect_written_keys(&agent);
        assert_eq!(get(&agent, "%7Bk%7Drank").json(), json!([["a", "41"]]));
    }
}

fn expect_written_keys(agent: &Agent) {
    let scores = [["lowest", "-inf"], ["half", "0.5"], ["a", "2"], ["b", "2"], ["highest", "inf"]];
    assert_eq!(get(agent, "scores").json(), json!(scores));

    let many = (0..MEMBERS).map(|number| (format!("m{number}"), number.to_string()));
    assert!(get(agent, "many").json() == json!(Vec::from_iter(many)), "the large set differs");

    assert!(get(agent, "long").text() == "x".repeat(LONG_BYTES), "the long string differs");
    assert_eq!(read(agent, "/v1/tidings/ring")["linearizable"], true);
}

/// Repeats a read only while it is refused, so an outdated value fails the test.
pub(super) fn get(agent: &Agent, key: &str) -> Answer {
    let path = format!("/v1/tidings/store/{key}");
    eventually(&path, || Some(agent.get(&path)).filter(|answer| answer.status < 500))
}
