//! Values that are not round, as `release/recording/unround.py` has written them with each release.

use std::fs;
use std::time::UNIX_EPOCH;

use serde_json::json;

use super::cluster::expect_no_damage;
use super::{RELEASE_0_7, fixtures_since, reopen};
use crate::support::Agent;

/// The shortest and the longest of the recorded TTLs, with some room for the time of the test.
const SHORTEST_SECONDS: u64 = 364 * 86_400;
const LONGEST_SECONDS: u64 = 365 * 86_400;

#[test]
fn the_unround_values_of_each_release_open_and_reach_a_newcomer() {
    for dir in fixtures_since(RELEASE_0_7, "unround") {
        let written = fs::read_to_string(dir.path().join("written")).unwrap();
        let age = UNIX_EPOCH.elapsed().unwrap().as_secs().saturating_sub(written.parse().unwrap());

        // The second start reads what this version has made of the directory.
        for newcomer in ["first", "second"] {
            let a = reopen(dir.path(), "a", "");
            let newcomer = Agent::start(newcomer, &["--cluster", "fixture", "--join", &a.gossip]);

            expect_values(&a, age);
            expect_values(&newcomer, age);
            expect_no_damage(&[&a, &newcomer]);
        }
    }
}

fn expect_values(agent: &Agent, age_seconds: u64) {
    agent.wait_until_ready();

    for key in ["microseconds", "nanosecond", "days"] {
        let answer = agent.get(&format!("/v1/kv/{key}?raw"));
        if age_seconds < SHORTEST_SECONDS {
            assert_eq!(answer.text(), "value", "{key}");
        } else if age_seconds > LONGEST_SECONDS {
            assert_eq!(answer.status, 404, "{key}");
        }
    }

    for (flag, value) in [("rate", json!(0.5)), ("limit", json!(5))] {
        assert_eq!(agent.get(&format!("/v1/tidings/flags/{flag}")).json()["value"], value);
    }
}
