//! A merging value that concurrent writers have made oversized, as
//! `release/recording/oversized.py` has written it with each release.

use std::fs;

use super::cluster::expect_no_damage;
use super::{RELEASE_0_5, ask, fixtures_since, reopen};
use crate::support::{Agent, eventually};

const WRITERS: [&str; 5] = ["a", "b", "c", "d", "e"];
const SIBLING_BYTES: usize = 400_000;

#[test]
fn the_oversized_value_of_each_release_opens_whole_and_reaches_a_newcomer() {
    for dir in fixtures_since(RELEASE_0_5, "oversized") {
        let name = fs::read_to_string(dir.path().join("holder")).unwrap();

        // The second start reads what this version has made of the directory.
        for newcomer in ["first", "second"] {
            let holder = reopen(dir.path(), &name, "");
            expect_siblings(&holder);

            let flags = ["--cluster", "fixture", "--join", &holder.gossip];
            let newcomer = Agent::start(newcomer, &flags);
            expect_siblings(&newcomer);
            eventually("both raise the alarm", || {
                let logs = [holder.log(), newcomer.log()];
                logs.iter().all(|log| log.contains("alarm: value_oversized")).then_some(())
            });
        }
    }
}

fn expect_siblings(agent: &Agent) {
    agent.wait_until_ready();
    assert_eq!(ask(agent, "kv get barrier"), "stored");
    expect_no_damage(&[agent]);

    let acknowledged = WRITERS.map(|writer| writer.repeat(SIBLING_BYTES));
    eventually("the agent has all five siblings", || {
        let answer = agent.get("/v1/kv/doc?raw");
        let mut siblings: Vec<String> = serde_json::from_slice(&answer.body).ok()?;
        siblings.sort();
        (siblings == acknowledged).then_some(())
    });
}
