//! A roll with an open vote, as `release/recording/roll.py` has written it with each release.

use super::cluster::expect_no_damage;
use super::{RELEASE_0_5, fixtures_since, reopen};
use crate::support::{Agent, eventually};

/// The roll has a, b and c, and a and b have voted to add d and e. That may have been chosen, so
/// they have to finish it. Had they forgotten their votes, they would be two of three, and own.
#[test]
fn the_roll_and_the_open_vote_of_each_release_still_count() {
    for dir in fixtures_since(RELEASE_0_5, "roll") {
        let a = reopen(dir.path(), "a", "--config agent.toml");
        expect_verdict(&a, "has lost 2 of 3 members");

        let b = reopen(dir.path(), "b", &format!("--config agent.toml --join {}", a.gossip));
        for agent in [&a, &b] {
            expect_verdict(agent, "has lost 3 of 5 members");
            assert_ne!(agent.get("/v1/tidings/status").json()["owning"], "yes");
        }
        expect_no_damage(&[&a, &b]);
    }
}

fn expect_verdict(agent: &Agent, words: &str) {
    eventually(words, || agent.get("/v1/tidings/verdict").text().contains(words).then_some(()));
}
