//! Runs `scenarios/fleet.toml` at several sizes. With `SOAK=1` and `--nocapture`, the tests print the
//! figures behind design/protocol/signatures.md#a-simulated-fleet.

use std::time::Duration;

use tidings_lab::report;
use tidings_lab::scenario::outcome::{Summary, Traffic};
use tidings_lab::scenario::{self, Scenario};
use tidings_sim::work::Work;
use tidings_sweep::{seeds, sized};

#[test]
fn changes_arrive_soon_and_cheaply_and_the_dead_are_dropped() {
    let members = sized(30, 30, 1000);
    let text = fleet(sized(24, 24, 100), members);

    // This limit includes the probes, which each member sends across zones.
    let text = edited(&text, "regions = 15000", &format!("regions = {}", 10_000 + 40 * members));
    for seed in seeds(1) {
        let summary = run(&read(&text), seed);
        assert_all_arrive(&summary, 10.0);
        assert!(summary.passed(), "seed {seed}: {:?}", summary.expectations);
    }
}

#[test]
fn members_that_withhold_can_only_delay_a_change() {
    let text = fleet(sized(24, 24, 100), sized(30, 30, 1000));
    let text = edited(&text, "at = [", r#"at = [{ t = "9s", withhold = "random 10%" },"#);
    for seed in seeds(1) {
        let summary = run(&read(&text), seed);
        assert_all_arrive(&summary, 15.0);
        assert!(summary.services.expect("it has services").frames_withheld > 0);
    }
}

#[test]
fn a_change_costs_each_member_the_same_in_a_larger_fleet() {
    let sizes = [sized(15, 15, 100), sized(30, 30, 1000), sized(60, 90, 3000)];
    let costs = sizes.map(|members| cost_of_a_change(&fleet(sized(5, 5, 50), members)).bytes);

    let least = costs.into_iter().fold(f64::INFINITY, f64::min);
    assert!(costs.iter().all(|&bytes| bytes <= least * 4.0 / 3.0), "{sizes:?}: {costs:?}");
}

#[test]
fn signatures_at_most_triple_the_bytes_of_a_change() {
    let text = fleet(sized(5, 5, 50), sized(30, 30, 100));
    let signed = cost_of_a_change(&text);
    let unsigned = cost_of_a_change(&edited(&text, "\"require\"", "\"off\""));
    assert!(unsigned.bytes < signed.bytes && signed.bytes <= 3.0 * unsigned.bytes);
    assert!(signed.between_zones <= 5.0 * unsigned.between_zones);
}

#[test]
fn a_signed_cluster_starts_formed() {
    let summary = run(&read("nodes = 40\nsignatures = \"require\"\nduration = \"3s\""), 1);
    assert_eq!(summary.equal_seconds, Some(0.0));
    assert_eq!(summary.traffic.updates_sent, 0, "no node has had to correct its record");
}

/// `n2` hears of `n0` only through `n1`.
#[test]
fn a_member_that_withholds_passes_on_only_its_own_services() {
    let outdated = |lasting: &str| {
        let text = format!(
            r#"nodes = 3
            signatures = "require"
            duration = "100s"
            at = [
                {{ t = "2s", cut = "n0", to = "n2", both = true }},
                {{ t = "2s", withhold = "n1"{lasting} }},
                {{ t = "3s", offer = "n0, n1", instances = 200 }},
                {{ t = "5s", deploy = 1, by = "n0" }},
            ]"#
        );
        let summary = run(&read(&text), 1);
        (summary.updates.unreached, summary.services.expect("it has services").outdated)
    };

    assert_eq!(outdated(""), (1, 1));
    assert_eq!(outdated(r#", for = "10s""#), (0, 0));
}

#[test]
fn services_that_outlast_their_host_fail_the_expectation() {
    let text = r#"nodes = 4
        signatures = "require"
        duration = "20s"
        at = [{ t = "2s", offer = "all", instances = 7 }, { t = "5s", replace = "n0" }]
        expect = { dead_services_within = "1m" }"#;
    let summary = run(&read(text), 1);
    assert!(!summary.passed(), "the default retention is three days");

    let services = summary.services.expect("it has services");
    assert_eq!((services.dead_instances_at_end, services.outdated), (7, 0));
    assert_eq!(services.dead_held_seconds, 15.0);
}

struct Cost {
    /// For each member.
    bytes: f64,
    between_zones: f64,
}

/// The traffic of ten seconds of the fleet, less that of the same run without deployments.
fn cost_of_a_change(fleet: &str) -> Cost {
    let mut scenario = read(fleet);
    scenario.expectations.clear();
    scenario.actions.retain(|action| action.at < MEASURED_UNTIL);
    scenario.actions.iter_mut().for_each(|action| action.until = action.until.min(MEASURED_UNTIL));
    scenario.duration = MEASURED_UNTIL + Duration::from_secs(8);
    let busy = run(&scenario, 1);
    assert_all_arrive(&busy, 10.0);

    let deploy = scenario.actions.iter().position(|action| action.verb == "deploy");
    let deploy = scenario.actions.remove(deploy.expect("the fleet deploys"));
    let changes =
        (deploy.last() - deploy.at).div_duration_f64(deploy.every.expect("steadily")) + 1.0;
    let calm = run(&scenario, 1);

    let per_change = |count: fn(&Traffic) -> u64| {
        (count(&busy.traffic) as f64 - count(&calm.traffic) as f64) / changes
    };
    let members = busy.nodes as f64;
    let bytes = per_change(|traffic| traffic.bytes) / members;
    let between_zones = per_change(|traffic| traffic.bytes_between_regions);
    println!(
        "a change costs each of {members} members {bytes:.0} B, {:.2} datagrams and {:.3} requests; \
         {between_zones:.0} B cross zones",
        per_change(|traffic| traffic.datagrams) / members,
        per_change(|traffic| traffic.requests) / members,
    );
    Cost { bytes, between_zones }
}

fn assert_all_arrive(summary: &Summary, within_seconds: f64) {
    assert!(summary.updates.made >= 100);
    assert_eq!(summary.updates.reached, summary.updates.made);
    assert!(summary.convergence.max <= Some(within_seconds), "{:?}", summary.convergence);
    assert_eq!(summary.services.as_ref().expect("it has services").outdated, 0);
    assert_eq!(summary.commands_refused, 0);
    assert!(summary.violations.is_empty(), "{:?}", summary.violations);
}

fn fleet(authors: u64, members: u64) -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scenarios/fleet.toml");
    let text = std::fs::read_to_string(path).expect("the example is there");
    let text = edited(&text, "\"web\", count = 100", &format!("\"web\", count = {authors}"));
    edited(&text, "\"other\", count = 20", &format!("\"other\", count = {}", members - authors))
}

fn edited(text: &str, old: &str, new: &str) -> String {
    assert_eq!(text.matches(old).count(), 1, "{old}");
    text.replace(old, new)
}

fn read(text: &str) -> Scenario {
    let scenario = scenario::read("fleet.toml", text, &|_| Err("it names no file".to_owned()));
    scenario.unwrap_or_else(|refusal| panic!("{refusal}"))
}

fn run(scenario: &Scenario, seed: u64) -> Summary {
    let outcome = scenario::run(scenario, seed, &Work::quiet(1), &mut |_| {});
    println!("{}", report::summary::statistics(&outcome));
    outcome.summary
}

const MEASURED_UNTIL: Duration = Duration::from_secs(20);
