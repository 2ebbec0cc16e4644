//! Simulated weeks of churn keep their rules. `SEEDS=17..18 TEXT=1` replays one with its events.

use std::collections::BTreeMap;

use tidings_sim::setup::soak;
use tidings_sim::trace::Text;
use tidings_sim::week::{self, Climate};
use tidings_sim::work::Work;

#[test]
fn weeks_of_churn_keep_their_rules() {
    expect_rules_to_hold(Climate::Fair, if soak() { 5000 } else { 20 });
}

#[test]
fn weeks_with_lost_packets_and_slow_disks_keep_their_rules() {
    expect_rules_to_hold(Climate::Rough, if soak() { 500 } else { 4 });
}

#[test]
fn weeks_without_datagrams_keep_their_rules() {
    expect_rules_to_hold(Climate::WithoutDatagrams, if soak() { 500 } else { 3 });
}

fn expect_rules_to_hold(climate: Climate, weeks: u64) {
    let text = if std::env::var_os("TEXT").is_some() { Text::Events } else { Text::Off };
    let seeds = Vec::from_iter(seeds(weeks));
    let reports = Work::quiet(0).map("weeks", &seeds, |&seed| week::run(seed, climate, text));

    let mut excuses = BTreeMap::new();
    let mut violations = BTreeMap::new();
    for (seed, report) in seeds.iter().zip(reports) {
        let report = report.expect("nothing stops the work");
        report.trace.iter().for_each(|line| println!("{line}"));
        for (excuse, episodes) in report.excuses {
            *excuses.entry(excuse).or_insert(0) += episodes;
        }
        for (rule, found) in report.broken {
            println!("seed {seed} breaks {rule:?} at {found}");
            *violations.entry(rule).or_insert(0) += 1;
        }
    }

    println!("{} weeks, {climate:?}; excused episodes: {excuses:?}", seeds.len());
    assert!(violations.is_empty(), "weeks that break each rule: {violations:?}");
}

/// In this week, a node misses a `force-leave`, and a peer pushes the records to it a minute later.
#[test]
fn a_late_departure_does_not_begin_its_retention_again() {
    let broken = week::run(652, Climate::Fair, Text::Off).broken;
    assert!(broken.is_empty(), "{broken:?}");
}

/// In this week, the last accusation of a crashed member arrives a second after its restart.
#[test]
fn a_late_accusation_does_not_fail_a_member_that_has_restarted() {
    let broken = week::run(2841, Climate::Fair, Text::Off).broken;
    assert!(broken.is_empty(), "{broken:?}");
}

/// In this week, five of nine members vanish, and the first accusations reach few of the others.
#[test]
fn a_lost_accusation_is_sent_again() {
    let broken = week::run(31, Climate::Fair, Text::Off).broken;
    assert!(broken.is_empty(), "{broken:?}");
}

/// In this week, three members are cut apart while their tables hold about a hundred dead ones.
#[test]
fn a_cut_heals_soon_among_many_dead_members() {
    let broken = week::run(136, Climate::Fair, Text::Off).broken;
    assert!(broken.is_empty(), "{broken:?}");
}

fn seeds(weeks: u64) -> std::ops::Range<u64> {
    let Ok(range) = std::env::var("SEEDS") else { return 0..weeks };
    let (from, to) = range.split_once("..").expect("SEEDS is a range, such as 17..18");
    from.parse().expect("a first seed")..to.parse().expect("an end")
}
