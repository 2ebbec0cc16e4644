//! Enrolled hosts under wrong clocks, expiry, damaged files and replacement.

use std::fs;

use tidings::signatures::{Role, read_certificate};

use super::fleet::{Fleet, LIFETIME, assert_refused, certificate_of, terms, wait_for_problem};
use crate::support::{eventually, sleep};

const DAY_MS: i64 = 86_400_000;

#[test]
fn a_wrong_clock_is_named_and_the_host_is_back_after_its_correction() {
    for machine in ["admin-1", "web-1"] {
        for error_ms in [DAY_MS, -DAY_MS] {
            let fleet = Fleet::new();
            let host = fleet.host("web-1");
            let before = certificate_of(&host);
            host.network().set_clock_error(machine, error_ms);
            wait_for_problem(&host, "differ by 8640");
            sleep(LIFETIME);
            assert_eq!(certificate_of(&host), before);
            host.network().set_clock_error(machine, 0);
            eventually("it renews", || (certificate_of(&host) != before).then_some(()));
            fleet.assert_stay(&["web-1"], LIFETIME);
        }
    }
}

#[test]
fn clocks_that_differ_by_a_fifth_of_the_lifetime_do_no_harm() {
    let fleet = Fleet::new();
    let _hosts = [("web-1", 6000), ("web-2", -6000)].map(|(name, error_ms)| {
        let host = fleet.host(name);
        host.network().set_clock_error(name, error_ms);
        host
    });
    fleet.assert_stay(&["web-1", "web-2"], 3 * LIFETIME);
}

#[test]
fn hosts_that_have_all_expired_return_without_a_token_when_an_issuer_does() {
    let (fleet, names) = (Fleet::new(), ["web-1", "web-2", "web-3"]);
    let hosts = names.map(|name| fleet.host(name));
    fs::remove_file(fleet.path("token")).unwrap();
    fleet.disconnect();
    wait_for_problem(&hosts[0], "renewal_failing");
    sleep(2 * LIFETIME);
    assert!(names.iter().all(|name| fleet.admin.sees(name, "failed")));
    fleet.connect(&fleet.admin);
    fleet.assert_stay(&names, LIFETIME);
    assert!(hosts.iter().all(|it| it.app().enrolment.trouble().is_none()));
}

#[test]
fn a_host_that_renews_late_does_not_report_its_own_earlier_record() {
    let fleet = Fleet::new();
    let host = fleet.host("web-1");
    fleet.disconnect();
    fleet.admin.pause();
    sleep(2 * LIFETIME);
    host.network().resume("admin-1");
    fleet.connect(&fleet.admin);
    eventually("it is back", || host.sees("admin-1", "alive").then_some(()));
    let verdict = host.get("/v1/tidings/verdict").text();
    assert!(!verdict.contains("uncertified"), "{verdict}");
}

#[test]
fn a_key_renews_for_thirty_days_after_the_expiry_and_then_needs_the_token() {
    let fleet = Fleet::new();
    drop(fleet.host("web-1"));
    let applicant = fleet.applicant("web-1", "web-1");
    fleet.admin.network().set_clock_error("admin-1", 30 * DAY_MS);
    assert_eq!(fleet.send("renew", "", &applicant).status, 200);
    sleep(LIFETIME);
    assert_refused(fleet.send("renew", "", &applicant), 403, "30 days");
    assert_eq!(fleet.send("enrol", &fleet.token, &applicant).status, 200);
}

#[test]
fn a_restart_needs_an_issuer_only_after_the_expiry() {
    let fleet = Fleet::new();
    drop(fleet.host("web-1"));
    fs::remove_file(fleet.path("token")).unwrap();
    fleet.disconnect();
    drop(fleet.host("web-1"));
    sleep(LIFETIME);
    assert_eq!(fleet.try_host("web-1").err().unwrap(), "it waits");
    fleet.connect(&fleet.admin);
    let _host = fleet.host("web-1");
    fleet.wait_for("web-1", "alive");
}

#[test]
fn a_running_host_repairs_its_file_and_stays_although_it_cannot_write() {
    let fleet = Fleet::new();
    let (host, file) = (fleet.host("web-1"), fleet.path("web-1.cert"));
    let is_whole = || read_certificate(&file).ok().filter(|it| *it == certificate_of(&host));
    let old = fs::read_to_string(&file).unwrap();
    fs::remove_file(fleet.path("web-1.authorities")).unwrap();
    fs::remove_file(&file).unwrap();
    fs::create_dir(&file).unwrap();
    fleet.assert_stay(&["web-1"], 2 * LIFETIME);
    wait_for_problem(&host, "web-1.cert");
    fs::remove_dir(&file).unwrap();
    eventually("the file is back", is_whole);
    for damaged in ["", &old[..old.len() / 2], &"\0".repeat(4096), &old] {
        fleet.write("web-1.cert", damaged);
        eventually("the file is repaired", is_whole);
    }
}

#[test]
fn a_start_replaces_only_a_file_that_an_enrolment_has_written() {
    let fleet = Fleet::new();
    let read = |name| fs::read_to_string(fleet.path(name)).unwrap();
    let _first = fleet.host("web-1");
    let whole = read("web-1.cert");
    for other in [&whole[..whole.len() / 2], &read("key")] {
        fleet.write("web-2.cert", other);
        assert!(fleet.try_host("web-2").err().unwrap().contains("without that file"));
        assert_eq!(read("web-2.cert"), other);
    }
    fleet.write("web-2.cert", &whole);
    let _cloned = fleet.host("web-2");
    assert!(
        !read("web-2.cert").contains(whole.lines().find(|it| it.starts_with("node-key")).unwrap())
    );
    // This has a valid certificate, but not its key.
    let at = whole.find("node-key ").unwrap() + 9;
    fleet.write("flipped.cert", &[&whole[..at], &"0".repeat(64), &whole[at + 64..]].concat());
    assert_refused(
        fleet.send("renew", "", &fleet.applicant("web-1", "flipped")),
        403,
        "no renewal",
    );
    let offline = fleet.authority.issue(&terms("web-3"), &fleet.path("web-3.cert")).unwrap();
    fleet.write("web-3.authorities", &read("authorities"));
    assert_eq!(certificate_of(&fleet.host("web-3")), offline);
}

#[test]
fn every_host_and_the_issuer_can_be_replaced_in_turn() {
    let (mut fleet, names) = (Fleet::new(), ["web-1", "web-2", "web-3"]);
    let mut hosts = names.map(|name| fleet.host(name));
    let successor = fleet.certified("admin-2", Role::Administrator);
    fleet.connect(&successor);
    fleet.admin = successor;
    for (host, name) in hosts.iter_mut().zip(names) {
        fleet.wait_for(name, "alive");
        host.kill();
        let replaced = fleet.applicant(name, name);
        for file in ["cert", "authorities"] {
            fs::remove_file(fleet.path(&format!("{name}.{file}"))).unwrap();
        }
        *host = fleet.host(name);
        assert_refused(fleet.send("renew", "", &replaced), 409, "a live member");
    }
    fleet.assert_stay(&names, 2 * LIFETIME);
}
