//! Tests when the alarm about two members with one name ends.

use std::time::Duration;

use super::alarms;
use crate::support::{Agent, eventually, sleep};

/// `None` if the agent has never raised it.
fn is_open(agent: &Agent) -> Option<bool> {
    let conflicts = alarms(agent).into_iter().filter(|alarm| alarm["alarm"] == "name_conflict");
    conflicts.map(|alarm| alarm["open"] == true).max()
}

/// The seed, the two other members, and a second agent with the name of the last of them.
fn conflict(prepare: impl FnOnce(&Agent)) -> [Agent; 4] {
    let seed = Agent::start("a", &["--profile", "lan"]);
    let flags = ["--profile", "lan", "--join", &seed.gossip];
    let [other, holder] = ["b", "c"].map(|name| Agent::start(name, &flags));
    sleep(Duration::from_secs(3));

    prepare(&holder);
    let second = Agent::start("c", &flags);
    for agent in [&seed, &second] {
        eventually("the alarm", || (is_open(agent) == Some(true)).then_some(()));
    }
    [seed, other, holder, second]
}

#[test]
fn a_name_conflict_ends_when_a_replacement_has_taken_over() {
    let [seed, _other, _holder, second] = conflict(Agent::pause);
    second.wait_until_ready();

    sleep(Duration::from_secs(5));
    assert_eq!([&seed, &second].map(is_open), [Some(false); 2]);
}

#[test]
fn a_name_conflict_lasts_while_the_holder_lives() {
    let [seed, _other, _holder, second] = conflict(|_| {});
    for _ in 0..10 {
        sleep(Duration::from_secs(1));
        assert_eq!([&seed, &second].map(is_open), [Some(true); 2]);
    }
}
