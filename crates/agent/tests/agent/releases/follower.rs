//! The files `tags.json` and `acl.json`, and an external service with a check, as
//! `release/recording/follower.py` has written them with each release.

use std::fs;

use serde_json::json;

use super::cluster::{expect_no_damage, read};
use super::{RELEASE_0_9, fixtures_since, reopen};
use crate::support::{Agent, eventually};

#[test]
fn the_tags_the_policy_and_the_external_check_of_each_release_open() {
    for dir in fixtures_since(RELEASE_0_9, "follower") {
        let settings = dir.path().join("b.toml");

        // The second start reads what this version has made of the directory.
        for role in ["db", "cache"] {
            let b = reopen(dir.path(), "b", "--config b.toml");
            b.wait_until_ready();

            let tags = json!({ "role": role, "rack": "7", "added": "yes" });
            assert_eq!(read(&b, "/v1/tidings/tags"), tags);
            // No administrator runs, so without its file the agent would deny both.
            let statuses = ["secret", "open"].map(|key| b.get(&format!("/v1/kv/{key}")).status);
            assert_eq!(statuses, [403, 200]);
            expect_external_check(&b);
            expect_no_damage(&[&b]);

            // The file says over which value the command has written, so another one wins.
            let changed = fs::read_to_string(&settings).unwrap().replace("web", "cache");
            fs::write(&settings, changed).unwrap();
        }
    }
}

/// The target is on loopback, so a refusal shows that the checker has read the definition.
fn expect_external_check(agent: &Agent) {
    eventually("the check is refused", || {
        agent.get("/v1/tidings/verdict").text().contains("external_check_refused").then_some(())
    });

    let check = &read(agent, "/v1/health/checks/db")[0];
    assert_eq!(check["Definition"]["TCP"], "127.77.0.2:5432", "{check}");
    assert_eq!(check["Status"], "warning", "{check}");
}
