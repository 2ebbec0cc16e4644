//! Tests aggregates over all members, over HTTP and on the command line.

use serde_json::json;

use crate::support::{Agent, eventually, run, tidings};

fn aggregate(agent: &Agent, args: &[&str]) -> std::process::Output {
    run(&[&["--http-addr", &agent.http, "aggregate"], args].concat())
}

fn printed(agent: &Agent, args: &[&str]) -> Option<f64> {
    let output = aggregate(agent, args);
    String::from_utf8_lossy(&output.stdout).trim().parse().ok().filter(|_| output.status.success())
}

#[test]
fn three_agents_add_up() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    let c = Agent::start("c", &["--join", &a.gossip]);
    for (agent, value) in [(&a, "10"), (&b, "-4"), (&c, "30")] {
        let put = aggregate(agent, &["put", "load", "--quantiles", "--", value]);
        assert!(put.status.success(), "{put:?}");
    }
    let near = |agent: &Agent, args: &[&str], truth: f64| {
        let close = |got: f64| (got - truth).abs() <= truth.abs() * 0.02;
        printed(agent, args).filter(|got| close(*got))
    };
    for agent in [&a, &b, &c] {
        eventually("the sum", || near(agent, &["sum", "load"], 36.0));
        eventually("the mean", || near(agent, &["avg", "load"], 12.0));
        eventually("the count", || near(agent, &["count", "load"], 3.0));
        eventually("the least", || near(agent, &["min", "load"], -4.0));
        eventually("the greatest", || near(agent, &["max", "load"], 30.0));
        eventually("the median", || near(agent, &["quantile", "load", "-q", "0.5"], 10.0));
    }
    for (part, exact) in [("count", 3.0), ("sum", 36.0), ("avg", 12.0), ("variance", 194.7)] {
        eventually(part, || printed(&a, &[part, "load"]).filter(|number| *number == exact));
    }
    let record = b.get("/v1/tidings/aggregate/load").json();
    assert_eq!((&record["max"]["node"], &record["population"]), (&json!("c"), &json!(3)));
    assert!(record["age_ms"].as_f64().is_some_and(|age| age < 60_000.0), "{record}");
    let listed = aggregate(&b, &["list"]);
    assert_eq!(String::from_utf8_lossy(&listed.stdout).trim(), "load");
    assert!(aggregate(&c, &["withdraw", "load"]).status.success());
    eventually("the sum without c", || near(&a, &["sum", "load"], 6.0));
}

#[test]
fn a_number_is_printed_once_the_members_agree() {
    let slow = || {
        let mut command = tidings();
        command.env("TIDINGS_GOSSIP_AGGREGATE_INTERVAL", "200ms"); // they agree after seconds
        command
    };
    let a = Agent::start_by(slow(), "a", &[]);
    let b = Agent::start_by(slow(), "b", &["--join", &a.gossip]);
    let c = Agent::start_by(slow(), "c", &["--join", &a.gossip]);
    eventually("all know all", || {
        [&a, &b, &c].iter().all(|agent| agent.statuses().len() == 3).then_some(())
    });
    assert!(aggregate(&a, &["put", "load", "10"]).status.success());
    assert!(aggregate(&b, &["put", "load", "30"]).status.success());
    let sum = printed(&a, &["sum", "load"]).expect("a number");
    assert!((sum - 40.0).abs() < 0.8, "{sum}");
    let mean = printed(&b, &["avg", "load"]).expect("a number");
    assert!((mean - 20.0).abs() < 0.4, "{mean}");
}

#[test]
fn invalid_contributions_are_refused() {
    let agent = Agent::start("a", &[]);
    assert!(aggregate(&agent, &["put", "load", "1"]).status.success());
    assert_eq!(aggregate(&agent, &["put", "load", "NaN"]).status.code(), Some(2));
    assert_eq!(aggregate(&agent, &["quantile", "load", "-q", "1.5"]).status.code(), Some(2));
    let none = aggregate(&agent, &["quantile", "load", "-q", "0.5"]);
    assert_eq!(none.status.code(), Some(1), "{none:?}");
}
