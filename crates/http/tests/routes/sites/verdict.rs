//! Neither the verdict nor `can-stop` says that all is well while sites do not work.

use std::time::Duration;

use super::{Site, Sites, WRITABLE};
use crate::support::{Agent, block_on, sleep};
use crate::verdict::{expect_calm_cluster, expect_in_cluster};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn the_last_gateway_that_serves_cannot_stop() {
    let sites = Sites::start(Site::default(), Site::default());
    let answer = || sites.west.get("/v1/tidings/can-stop?name=wg");
    assert!(answer().text().contains("it is the only gateway"), "{}", answer().text());

    let mut second =
        Site::default().gateway("wg2", "west", &sites.dirs, &["--join", &sites.west.gossip]);
    sleep(10 * SECOND);
    assert_eq!(answer().json()["can_stop"], true);

    second.kill();
    sleep(10 * SECOND);
    assert!(answer().text().contains("no other gateway serves"), "{}", answer().text());
}

#[test]
fn the_last_gateway_that_reaches_a_site_cannot_stop() {
    let sites = Sites::start(Site::default(), Site::default());
    let second =
        Site::default().gateway("wg2", "west", &sites.dirs, &["--join", &sites.west.gossip]);
    let reasons = |agent: &Agent, name| {
        agent.get(&format!("/v1/tidings/can-stop?name={name}")).json()["reasons"].to_string()
    };
    let cut_off = |gateway| {
        second.network().cut_link(gateway, "eg.east");
        second.network().cut_link("eg.east", gateway);
        sleep(40 * SECOND);
    };
    sleep(30 * SECOND);

    cut_off("wg2.west");
    for agent in [&sites.west, &second] {
        assert_eq!(reasons(agent, "wg"), r#"["it is the last gateway that reaches \"east\""]"#);
        assert_eq!(reasons(agent, "wg2"), "[]");
    }

    cut_off("wg.west");
    assert_eq!(reasons(&sites.west, "wg"), "[]");
}

#[test]
fn a_site_that_was_never_reached_is_a_problem() {
    let dirs = tempfile::tempdir().unwrap();
    let west = Site::default().gateway("wg", "west", &dirs, &[]);
    west.network().partition(["wg.west"]);
    let gateway = Site::default().gateway("eg", "east", &dirs, &["--wan-join", "wg.west"]);
    let east = Agent::start("e", &["--datacenter", "east", "--join", &gateway.gossip]);

    expect_in_cluster(&east, "site_never_reached", "7947");
    west.network().heal();
    expect_calm_cluster(&east, 60);
}

#[test]
fn a_missing_link_is_found_although_nobody_uses_it() {
    let sites = Sites::start(Site::default(), Site::default());
    let _north = Site::default().gateway("ng", "north", &sites.dirs, &["--wan-join", "eg.east"]);
    sleep(120 * SECOND);

    sites.west.network().cut_link("wg.west", "ng.north");
    sites.west.network().cut_link("ng.north", "wg.west");
    sleep(20 * SECOND);
    expect_in_cluster(&sites.west, "site_unreachable", "north");
    sites.west.network().heal();
    expect_calm_cluster(&sites.west, 60);
}

#[test]
fn gateways_that_grant_different_rights_are_named() {
    let sites = Sites::start(Site::default(), WRITABLE);
    let second =
        Site::default().gateway("wg2", "west", &sites.dirs, &["--join", &sites.west.gossip]);
    expect_in_cluster(&sites.west, "settings_differ", "discovery at wg2, but write at wg");

    block_on(second.app().node.leave()).unwrap();
    expect_calm_cluster(&sites.west, 10);
}

#[test]
fn acls_without_a_policy_for_other_sites_are_a_problem() {
    let sites = Sites::start(Site::default(), Site { acl: Some("deny"), ..Site::default() });
    expect_in_cluster(&sites.west, "wan_policy_missing", "At wg: ");

    sites.west.put("/v1/acl/policy", br#"{"Name":"wan-access"}"#);
    expect_calm_cluster(&sites.west, 10);
}

#[test]
#[ignore = "costly"]
fn a_gateway_with_too_many_waiting_requests_is_named() {
    let sites = Sites::start(Site::default(), WRITABLE);
    sites.east.put("/v1/kv/a?dc=west", b"1");
    let path = format!("/v1/kv/a?dc=west&index={}", sites.east.get("/v1/kv/a?dc=west").index());
    for _ in 0..42 {
        for agent in [&sites.east, &sites.east_gateway].repeat(100) {
            agent.begin("GET", &path, b"");
        }
        sleep(SECOND / 10);
    }

    expect_in_cluster(&sites.west, "gateway_busy", "At wg: ");
    sites.west.put("/v1/kv/a", b"2");
    expect_calm_cluster(&sites.west, 60);
}

#[test]
fn a_copy_that_is_older_than_max_stale_is_refused() {
    let sites = Sites::start(Site::default(), Site::default());
    let read = |age| {
        sites.east.get(&format!("/v1/health/service/web?dc=west&stale&max_stale={age}")).status
    };
    assert_eq!(read("5s"), 200);

    sites.cut();
    sleep(20 * SECOND);
    assert_eq!([read("5s"), read("1m")], [500, 200]);
}
