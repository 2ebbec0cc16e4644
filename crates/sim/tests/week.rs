//! Simulated weeks of churn keep their rules. `SEEDS=17..18 TEXT=1` replays one with its events.

use std::collections::BTreeMap;

use tidings_proto::limits::PlantedFault;
use tidings_sim::trace::Text;
use tidings_sim::week::{self, Climate, Excuse, WeekRule};
use tidings_sim::work::Work;
use tidings_sweep::{assert_excused_as_usual, seeds, sized};

#[test]
fn weeks_of_churn_keep_their_rules() {
    expect_rules_to_hold(Climate::Fair, sized(2, 20, 5000));
}

#[test]
fn weeks_with_lost_packets_and_slow_disks_keep_their_rules() {
    expect_rules_to_hold(Climate::Rough, sized(1, 4, 500));
}

#[test]
fn weeks_without_datagrams_keep_their_rules() {
    expect_rules_to_hold(Climate::WithoutDatagrams, sized(1, 3, 500));
}

#[test]
fn weeks_in_a_signed_fleet_keep_their_rules() {
    expect_rules_to_hold(Climate::Fleet, sized(1, 1, 200));
}

#[test]
#[ignore = "costly"]
fn planted_faults_break_their_rules() {
    let faults = [
        (PlantedFault::DiscoveryWaitsForVote, WeekRule::DiscoveryNeedsNoVote),
        (PlantedFault::TakesOverByOwnList, WeekRule::OneOwner),
        (PlantedFault::GraceNeverEnds, WeekRule::GraceEnds),
        (PlantedFault::PlannedRestartsFlap, WeekRule::HealthyAreOffered),
    ];
    for (fault, rule) in faults {
        let report = |seed| week::run_with(seed, Climate::Fair, Text::Off, Some(fault));
        let found = (0..200).find(|&seed| report(seed).broken.contains_key(&rule));
        println!("{fault:?} is found in week {found:?}");
        assert!(found.is_some(), "{fault:?}");
    }
}

fn expect_rules_to_hold(climate: Climate, weeks: u64) {
    let text = if std::env::var_os("TEXT").is_some() { Text::Events } else { Text::Off };
    let seeds = Vec::from_iter(seeds(weeks));
    let reports = Work::quiet(0).map("weeks", &seeds, |&seed| week::run(seed, climate, text));

    let mut all_episodes = 0;
    let mut excuses = BTreeMap::new();
    let mut violations = BTreeMap::new();
    for (seed, report) in seeds.iter().zip(reports) {
        let report = report.expect("nothing stops the work");
        report.trace.iter().for_each(|line| println!("{line}"));
        assert_eq!(report.changes_checked > 100, climate == Climate::Fleet, "seed {seed}");
        all_episodes += report.episodes;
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

    for (excuse, episodes) in excuses {
        let share = episodes as f64 / all_episodes as f64;
        assert_excused_as_usual(excuse, share, usual_share(excuse), all_episodes as u64);
    }
}

/// The shares of all episodes in 5,000 fair weeks.
fn usual_share(excuse: Excuse) -> f64 {
    match excuse {
        Excuse::MostHaveDied => 0.088,
    }
}
