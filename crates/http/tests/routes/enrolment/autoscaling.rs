//! The verdict while enrolled hosts die without leaving, and others take their place.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use tidings::NodeId;
use tidings_server::verdict::losses::{Autoscaled, Fate, expected};
use tidings_sweep::sized;

use super::fleet::Fleet;
use crate::support::{Agent, Dice, block_on, eventually, sleep};
use crate::verdict::{expect, expect_calm_cluster, expect_in_cluster};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

struct Group {
    fleet: Fleet,
    hosts: Vec<Agent>,
    started: usize,
}

impl Group {
    /// The certificates are so short-lived that those of dead hosts expire during a test.
    fn of(size: usize) -> Group {
        let fleet = Fleet::with("deny", 2 * MINUTE, "lan");
        let mut group = Group { fleet, hosts: Vec::new(), started: 0 };
        (0..size).for_each(|_| group.grow());
        sleep(5 * SECOND);
        group
    }

    fn grow(&mut self) {
        self.started += 1;
        let host = self.fleet.host(&format!("web-{}", self.started));
        assert_eq!(host.put("/v1/agent/service/register", br#"{"Name":"web"}"#).status, 200);
        self.hosts.push(host);
    }

    fn found_log(&self) -> [Agent; 3] {
        let voters = ["admin-a", "admin-b", "admin-c"].map(|name| self.fleet.voter(name));
        let body = br#"{"voters":["admin-a","admin-b","admin-c"]}"#;
        sleep(5 * SECOND);

        assert_eq!(voters[0].put("/v1/tidings/consensus/init", body).status, 200);
        expect_calm_cluster(&voters[0], 30);
        voters
    }
}

fn verdict(agent: &Agent) -> Value {
    agent.get("/v1/tidings/verdict").json()["cluster"].take()
}

/// With `SOAK=1` and `--nocapture`, this prints the figures of the full size.
#[test]
fn the_verdict_is_ok_nine_tenths_of_the_time() {
    let losses = sized(2, 3, 60);
    let mut group = Group::of(sized(3, 3, 8));
    let mut dice = Dice::new(1);
    let mut silent = Vec::new();
    let mut troubles = BTreeMap::<String, usize>::new();

    for minute in 0..losses {
        let host = group.hosts.remove(dice.below(group.hosts.len()));
        if minute % 2 == 0 {
            host.pause();
            silent.push(host);
        } else {
            drop(host);
        }

        for second in 0..60 {
            if second == 45 {
                group.grow();
            }
            sleep(SECOND);

            let seen = [&group.fleet.admin, group.hosts.last().unwrap()].map(verdict);
            if let Some(bad) = seen.iter().find(|verdict| verdict["level"] != "ok") {
                *troubles.entry(bad["problems"][0]["what"].to_string()).or_default() += 1;
            }
        }
    }

    let bad: usize = troubles.values().sum();
    println!("{bad} of {} seconds were not OK: {troubles:#?}", 60 * losses);
    assert!(10 * bad <= 60 * losses);

    let gauge = format!("\ntidings_expected_losses {losses}\n");
    assert!(group.fleet.admin.get("/metrics").text().contains(&gauge));
}

#[test]
fn an_ordinary_loss_neither_holds_back_a_voter_nor_hides_its_death() {
    let mut group = Group::of(2);
    let mut voters = group.found_log();
    group.hosts.truncate(1);
    eventually("it has failed", || voters[0].sees("web-2", "failed").then_some(()));
    assert_eq!(verdict(&voters[0])["level"], "ok");
    assert_eq!(voters[0].get("/v1/tidings/can-stop").json()["can_stop"], true);

    voters[2].kill();
    let problem = expect_in_cluster(&voters[0], "members_failed", "has failed: admin-c.");
    assert_eq!(problem["includes"][0], "consensus_voter_silent");
}

#[test]
fn a_mass_loss_is_a_problem_until_the_hosts_are_replaced() {
    let mut group = Group::of(5);
    group.hosts.truncate(3);
    expect_in_cluster(&group.fleet.admin, "members_failed", "web-4 and web-5");
    sleep(3 * MINUTE);
    expect(&group.fleet.admin, "warning", "members_failed", "web-4 and web-5");

    (0..2).for_each(|_| group.grow());
    expect_calm_cluster(&group.fleet.admin, 2);
}

#[test]
fn an_agent_that_starts_after_a_mass_loss_judges_it_as_its_peers_do() {
    let mut group = Group::of(4);
    group.hosts.truncate(1);
    sleep(3 * MINUTE);

    group.grow();
    expect(&group.hosts[1], "warning", "members_failed", "web-");

    (0..2).for_each(|_| group.grow());
    expect_calm_cluster(&group.hosts[3], 5);
    assert_eq!(verdict(&group.hosts[3])["expected_losses"], 3);
}

#[test]
fn a_lost_zone_is_a_problem_although_its_hosts_are_replaced_elsewhere() {
    let mut group = Group::of(3);
    let move_west = |host: &Agent| block_on(host.app().node.set_tag("zone", "west")).unwrap();
    group.hosts[1..].iter().for_each(move_west);
    sleep(2 * SECOND);

    group.hosts.truncate(1);
    expect_in_cluster(&group.fleet.admin, "members_failed", "web-2 and web-3");
    (0..2).for_each(|_| group.grow());
    sleep(5 * SECOND);
    expect(&group.fleet.admin, "warning", "members_failed", "web-2 and web-3");

    move_west(&group.hosts[2]);
    expect_calm_cluster(&group.fleet.admin, 3);
}

#[test]
fn a_service_that_has_lost_its_last_host_stays_a_problem() {
    let mut group = Group::of(1);
    group.hosts.clear();
    expect_in_cluster(&group.fleet.admin, "service_unavailable", "web");
    sleep(MINUTE);
    expect(&group.fleet.admin, "critical", "service_unavailable", "web");

    // The instance disappears with the certificate of its host.
    sleep(65 * MINUTE);
    expect(&group.fleet.admin, "warning", "members_failed", "web-1");

    group.grow();
    expect_calm_cluster(&group.fleet.admin, 5);
}

#[test]
fn a_host_that_fails_because_it_cannot_renew_is_no_ordinary_loss() {
    let mut group = Group::of(1);
    group.fleet.disconnect();
    sleep(4 * MINUTE);

    group.hosts.clear();
    group.fleet.connect(&group.fleet.admin);
    group.grow();
    expect(&group.fleet.admin, "warning", "members_failed", "web-1");
}

#[test]
fn without_signatures_a_tag_marks_a_host_as_short_lived() {
    let a = Agent::start("a", &[]);
    let spot = Agent::start("spot", &["--join", &a.gossip, "--tag", "member-retention=1h"]);
    eventually("it has joined", || a.sees("spot", "alive").then_some(()));

    drop(spot);
    eventually("it has failed", || (verdict(&a)["expected_losses"] == 1).then_some(()));
    assert_eq!(verdict(&a)["level"], "ok");
}

#[test]
fn each_group_is_judged_by_its_own_size_and_only_for_an_hour() {
    let patterns = [["web-*".to_owned()], ["job-*".to_owned()]];
    let host = |number: u8, group: usize, fate| Autoscaled {
        id: NodeId([number; 16]),
        group: Some(&patterns[group]),
        zone: None,
        joined_ms: 0,
        fate,
        has_lapsed_services: false,
    };

    for (live, minutes, count) in [(4, 59, 0), (5, 0, 2), (4, 60, 2)] {
        let mut hosts = Vec::from_iter((100..200).map(|number| host(number, 1, Fate::Live)));
        hosts.extend((0..live).map(|number| host(number, 0, Fate::Live)));
        hosts.extend([50, 51].map(|number| host(number, 0, Fate::Failed { at_ms: 1 })));
        assert_eq!(expected(&hosts, &[].into(), 1 + minutes * 60_000).len(), count);
    }
}
