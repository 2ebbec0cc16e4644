//! Tests the verdict on given facts.

use std::time::Duration;

use tidings::watch::Alarm;

use super::facts::{Absent, Access, Cut, Log, Need, Outnumbered, Overdue, Ring, Tombstones};
use super::*;

fn found(facts: &Facts) -> Vec<String> {
    judge(facts).problems.iter().map(|it| format!("{} {}", it.level.as_str(), it.name)).collect()
}

#[test]
fn the_worst_problem_comes_first_and_no_name_twice() {
    let mut facts = Facts { members: 3, failed: vec!["b".into()], ..Facts::default() };
    facts.alarms = ["EVAL", "MULTI"].map(|it| Alarm::RedisRefused { command: it.into() }).into();
    facts.alarms.push(Alarm::StoreDeletesLost { partitions: 1 });
    let expected =
        ["critical store_deletes_lost", "warning members_failed", "warning redis_refused"];
    assert_eq!(found(&facts), expected);
    assert_eq!(judge(&facts).level, Level::Critical);
}

#[test]
fn an_agent_with_an_expired_certificate_does_not_blame_the_others() {
    let mut facts = Facts { members: 2, ..Facts::default() };
    facts.own.certificate_left = Some(Duration::from_secs(3 * 86_400));
    assert!(judge(&facts).summary.ends_with("expires in 3 days."));
    facts.own.certificate_left = Some(Duration::ZERO);
    assert_eq!(found(&facts), ["warning certificate_expired"]);
    (facts.own.requires_signatures, facts.own.outside) = (true, Some("it is refused".into()));
    facts.failed.push("b".into());
    assert_eq!(found(&facts), ["critical certificate_expired", "critical not_ready"]);
    facts.access.renewal_fault = Some("no issuer answers".into());
    assert!(judge(&facts).problems.iter().all(|it| it.next.starts_with("Correct ")));
}

#[test]
fn a_full_disk_is_a_problem_although_the_last_write_has_succeeded() {
    let mut facts = Facts::default();
    facts.own.free_bytes = Some(4096);
    assert_eq!(found(&facts), ["warning disk_full"]);
    facts.own.free_bytes = Some(1 << 30);
    assert_eq!(judge(&facts).level, Level::Ok);
}

#[test]
fn a_member_with_a_slow_disk_names_itself_and_tells_the_others() {
    let mut facts = Facts::default();
    facts.own.name = "b".into();
    facts.own.slow_commit = Some(Duration::from_millis(150));

    assert!(judge(&facts).summary.contains("disk of b is slow: its store takes 150 ms"));
    assert_eq!(announced::tag_of(&announced::problems(&facts)), "store_slow_disk");
}

#[test]
fn a_large_outage_has_a_short_text_and_names_stay_text() {
    let failed = (0..1000).map(|n| format!("$(n{n})")).collect();
    let verdict = judge(&Facts { members: 5000, failed, ..Facts::default() });
    assert!(verdict.summary.ends_with("$(n4) and 995 more."), "{verdict:?}");
    assert!(verdict.problems[0].next.ends_with("`tidings force-leave '$(n0)'`."), "{verdict:?}");
}

#[test]
fn an_agent_that_is_cut_off_warns_before_it_advises_to_give_up_members() {
    let mut facts = Facts { members: 3, failed: vec!["b".into(), "c".into()], ..Facts::default() };
    facts.own.cut = Some(Cut { silent: 2, alive: 1 });
    let verdict = judge(&facts);
    assert_eq!(verdict.problems[0].name, "cut_off");
    assert!(verdict.problems[1].next.starts_with("First make sure"), "{verdict:?}");
}

#[test]
fn members_that_have_died_one_by_one_are_no_cut() {
    let failed = ["w", "x", "y", "z"].map(String::from).into();
    assert_eq!(
        found(&Facts { members: 7, failed, ..Facts::default() }),
        ["warning members_failed"]
    );
}

#[test]
fn a_member_that_may_not_own_says_so_although_it_lists_all_as_alive() {
    let mut facts = Facts { members: 5, ..Facts::default() };
    facts.own.owns_by_majority = true;
    facts.own.must_not_own = true;
    assert_eq!(found(&facts), ["critical cut_off"]);
}

#[test]
fn a_lost_majority_is_a_problem_only_for_what_needs_one() {
    let mut facts = Facts { members: 11, ..Facts::default() };
    facts.own.outnumbered = Some(Outnumbered { counted: 7, missing: 4, unlisted: 4 });
    assert_eq!(found(&facts), [""; 0]);
    facts.own.overdue = Some(Overdue::Adopting);
    assert_eq!(found(&facts), ["warning no_majority"]);
    facts.own.owns_by_majority = true;
    assert_eq!(found(&facts), ["critical cut_off"]);

    facts.own.owns_by_majority = false;
    facts.own.must_not_own = true;
    assert_eq!(found(&facts), ["critical cut_off"]);
}

#[test]
fn a_leader_does_not_make_a_log_healthy() {
    let absent = vec![Absent { name: "b".into(), why: "hangs".into(), need: Need::Look }];
    let (mut facts, remedy) = (Facts::default(), Some("check the disks".into()));
    facts.quorums.log = Some(Log {
        voters: ["a", "b", "c"].map(String::from).into(),
        has_quorum: true,
        absent,
        remedy,
        withholds_locks: true,
        ..Log::default()
    });
    let expected = [
        "critical consensus_stuck",
        "warning consensus_voter_silent",
        "warning consensus_locks_withheld",
    ];
    assert_eq!(found(&facts), expected);
}

#[test]
fn each_fault_of_access_is_a_problem_with_the_level_of_its_row() {
    let why = Some("the cause".to_owned());
    let access = Access {
        is_tls_nameless: true,
        lost_lines: vec!["dns", "default", "agent"],
        tls_left: Some(Duration::from_secs(600)),
        tls_ending: crate::tls::Ending::Certificate,
        tls_objection: why.clone(),
        tls_refused: why.clone(),
        is_tls_early: false,
        gaps: gaps_of(&["a unset", "b allow off", "voter-1 deny require", "voter-2"]),
        acl_revived: vec!["token/1".into()],
        acl_percent_used: 80,
        revocation_bytes: 32 << 20,
        lacks_acl: true,
        acl_unreadable: 1,
        acl_duplicates: 1,
        renewal_fault: why.clone(),
        issuer_obstacle: why.clone(),
        has_exposed_tokens: true,
        audit_fault: why,
    };
    let mut facts = Facts { access, ..Facts::default() };
    let problems = judge(&facts).problems;
    assert_eq!(problems.len(), 20);
    assert_eq!(problems.iter().filter(|it| it.what.ends_with("the cause.")).count(), 5);
    for problem in problems {
        let level = rows::Row::named(&problem.name).map(|row| row.level);
        assert_eq!(level, Some(problem.level), "{}", problem.name);
    }
    facts.access.tls_left = Some(Duration::ZERO);
    assert_eq!(found(&facts)[0], "critical tls_expired");
}

/// Each member is its name and its tag. Voters have names that say so.
fn gaps_of(members: &[&str]) -> gaps::Gaps {
    gaps::Gaps::among(|| {
        members.iter().map(|it| {
            let (name, tag) = it.split_once(' ').map_or((*it, None), |it| (it.0, Some(it.1)));
            tidings::acl::Announced { name, keeps_data: name.starts_with("voter"), tag }
        })
    })
}

#[test]
fn a_member_that_announces_nothing_is_blamed_only_if_it_keeps_data_under_rechecks() {
    let found = |members: &[&str]| {
        let access = Access { gaps: gaps_of(members), ..Access::default() };
        found(&Facts { access, ..Facts::default() }).join(", ")
    };
    assert_eq!(found(&["a deny off", "old", "voter-old", "later unknown-word"]), "");
    assert_eq!(found(&["a allow off", "voter allow off"]), "");
    assert_eq!(found(&["a deny send", "old", "voter deny require later-word"]), "");
    assert_eq!(found(&["a deny send", "b deny off", "voter-old"]), "warning acl_recheck_missing");
    assert_eq!(found(&["voter allow require"]), "critical acl_recheck_missing");
}

#[test]
fn tombstones_are_a_problem_only_if_they_are_many_and_cannot_be_removed() {
    let problem = |count, ring| {
        let tombstones = vec![Tombstones { member: "a".into(), count, free_bytes: 10 << 30 }];
        let mut facts = Facts::default();
        facts.quorums.ring = Some(Ring { tombstones, ..ring });
        judge(&facts).problems.into_iter().find(|problem| problem.name == "store_tombstones")
    };
    let failed = || Absent { name: "c".into(), why: "has failed".into(), need: Need::Start };
    let down = || Ring { absent: vec![failed()], ..Ring::default() };
    assert!(problem(6_000_000, Ring::default()).is_none());
    assert!(problem(6_000_000, Ring { is_changing: true, ..Ring::default() }).is_some());
    assert!(problem(5_000_000, down()).is_none());

    let next = problem(6_000_000, down()).unwrap().next;
    assert!(next.starts_with("Start c ") && next.contains("ring commit --remove c`"), "{next}");
}

#[test]
fn loss_and_a_cut_between_zones_are_named_and_only_the_cut_is_announced() {
    let zones = Some(("east".into(), "west".into()));
    let alarms = vec![
        Alarm::PacketLoss { name: Some("b".into()) },
        Alarm::LinkCut { name: "c".into(), zones },
    ];
    let facts = Facts { members: 9, alarms, ..Facts::default() };
    assert_eq!(found(&facts), ["warning link_cut", "warning packet_loss"]);
    assert!(judge(&facts).summary.contains(r#"zones "east" and "west""#));

    // A third zone reaches both, and would otherwise never learn of it.
    assert_eq!(announced::tag_of(&announced::problems(&facts)), "link_cut");
}

#[test]
fn a_failing_check_is_the_headline_unless_there_is_another_problem() {
    let mut facts = Facts { members: 3, ..Facts::default() };
    facts.services.total = 4;
    facts.services.ailing = ["db", "mail", "web"].map(String::from).into();

    let headline = |facts: &Facts| judge_with(facts, &[]).widest().summary.clone();
    assert_eq!(
        headline(&facts),
        "3 of 4 services have a check that does not pass: db, mail and web."
    );
    assert!(judge(&facts).problems[0].is_of_applications());

    facts.alarms.push(Alarm::RedisRefused { command: "EVAL".into() });
    assert_eq!(found(&facts), ["warning redis_refused", "warning service_degraded"]);
}

#[test]
fn hosts_that_await_a_restart_for_different_settings_each_name_theirs() {
    let report = |(member, setting): (&str, &str)| {
        let mut facts = Facts::default();
        facts.settings.pending.push(setting.into());
        Report { member: member.into(), problems: judge(&facts).problems }
    };
    let reports = [("b", "dns"), ("c", "log_json"), ("d", "dns")].map(report);

    let verdict = judge_with(&Facts::default(), &reports);
    let expected =
        "At b: A change of dns awaits a restart. At c: A change of log_json awaits a restart.";
    assert_eq!(verdict.widest().problems[0].what, expected);
}

#[test]
fn advice_names_setup_only_in_a_cluster_that_has_one() {
    let with_setup = |has_setup| {
        let access = Access {
            tls_left: Some(Duration::ZERO),
            tls_objection: Some("wrong".into()),
            lost_lines: vec!["dns", "agent"],
            revocation_bytes: 32 << 20,
            ..Access::default()
        };
        let mut facts = Facts { has_setup, access, members: 3, ..Facts::default() };
        (facts.own.certificate_left, facts.settings.lacks_gateway) = (Some(Duration::ZERO), true);
        facts.sites.certificate_left = Some(Duration::ZERO);
        let problems = judge(&facts).problems;
        (problems.iter().filter(|it| it.next.contains("setup")).count(), problems.len())
    };
    assert_eq!([with_setup(false), with_setup(true)], [(0, 8), (8, 8)]);

    // Only a file that `setup` writes can report this one.
    let naming = rows::ALL.iter().filter(|row| row.remedy.contains("setup"));
    assert!(naming.eq([&rows::ENROL_TOKEN_EXPOSED]));
}

#[test]
fn setup_rotates_a_ca_that_expires() {
    let (tls_left, tls_ending) = (Some(Duration::ZERO), crate::tls::Ending::Authority);
    let access = Access { tls_left, tls_ending, ..Access::default() };
    let problems = judge(&Facts { has_setup: true, access, ..Facts::default() }).problems;
    let expired = problems.iter().find(|it| it.is(rows::TLS_EXPIRED)).unwrap();
    assert!(expired.next.contains("rotate FOLDER tls-authority"), "{}", expired.next);
}
