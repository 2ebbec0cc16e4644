//! An agent names the members whose things are free, in a route and in its stream of events.

use std::time::Duration;

use serde_json::json;

use crate::support::{Agent, sleep};

const ROUTE: &str = "/v1/tidings/take-over";

#[test]
fn a_member_is_named_only_while_it_says_no_and_its_return_is_no_problem() {
    let flags = ["--profile", "lan", "--join", "a:7946"];
    let [a, _b, c] = ["a", "b", "c"]
        .map(|name| Agent::start_with(name, r#"split_policy = "keep-majority""#, &flags));
    let whole = json!({ "owning": "yes", "may_hold": true, "free": [] });
    let outside = json!({ "owning": "no", "may_hold": false, "free": [] });
    sleep(Duration::from_secs(20));
    assert_eq!(a.get(ROUTE).json(), whole);

    let mut events = a.watch("?types=take_over");
    a.network().partition(["c"]);
    sleep(Duration::from_secs(30));
    assert_eq!(a.get(ROUTE).json()["free"][0]["name"], "c");
    assert_eq!(c.get(ROUTE).json(), outside);
    assert!((0..3).any(|_| events.event()["free"][0]["name"] == "c"));

    a.network().heal();
    sleep(Duration::from_secs(8));
    assert_eq!([&a, &c].map(|agent| agent.get(ROUTE).json()), [whole.clone(), outside]);
    assert!(!c.get("/v1/tidings/verdict").text().contains("cut_off"));

    sleep(Duration::from_secs(12));
    assert_eq!(c.get(ROUTE).json(), whole);
}

#[test]
fn without_a_split_policy_no_side_may_own() {
    let [a, b] = ["a", "b"].map(|name| Agent::start(name, &["--join", "a:7946"]));
    let nothing = json!({ "owning": "undecided", "may_hold": false, "free": [] });
    sleep(Duration::from_secs(20));
    assert_eq!(a.get(ROUTE).json(), nothing);

    a.network().partition(["b"]);
    sleep(Duration::from_secs(30));
    assert_eq!([a, b].map(|agent| agent.get(ROUTE).json()), [nothing.clone(), nothing]);
}
