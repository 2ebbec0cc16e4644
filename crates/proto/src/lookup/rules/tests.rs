//! The table of the manual as examples, and what must hold for every combination of instances.

use super::Fitness::{Passing, Unfit, Warning};
use super::Freshness::{Irrelevant, Preferred, Required};
use super::HostState::{Failed, Steady, Suspect, Unsteady};
use super::Listed::{HeldBack, LastKnown, Offered, Unhealthy, Withheld};
use super::*;

fn on(host: HostState) -> LookupCandidate {
    LookupCandidate { checks: Passing, host, doubt: None }
}

fn silent(doubt: Doubt) -> LookupCandidate {
    LookupCandidate { doubt: Some(doubt), ..on(Failed) }
}

#[test]
fn each_row_of_the_manual_holds() {
    let warning = LookupCandidate { checks: Warning, ..on(Steady) };
    let critical = LookupCandidate { checks: Unfit, ..on(Steady) };
    let recent = silent(Doubt::LastKnown);
    let unheard = LookupCandidate { host: Steady, ..recent };
    let rows = [
        ([on(Steady), on(Failed)], Preferred, Ok([Offered, Unhealthy])),
        ([on(Steady), on(Suspect)], Preferred, Ok([Offered, HeldBack])),
        ([warning, on(Suspect)], Preferred, Ok([Offered, Offered])),
        ([on(Unsteady), on(Suspect)], Preferred, Ok([Offered, HeldBack])),
        ([on(Unsteady), on(Unsteady)], Preferred, Ok([HeldBack, Offered])),
        ([on(Steady), recent], Preferred, Ok([Offered, Unhealthy])),
        ([warning, recent], Preferred, Ok([Offered, LastKnown])),
        ([critical, recent], Preferred, Ok([Unhealthy, LastKnown])),
        ([critical, recent], Required, Err(CutOff)),
        ([critical, recent], Irrelevant, Ok([Unhealthy, Offered])),
        ([on(Steady), unheard], Preferred, Ok([Offered, Offered])),
        ([on(Steady), unheard], Required, Ok([Offered, Withheld])),
        ([critical, silent(Doubt::Unknown)], Preferred, Err(CutOff)),
        ([recent, silent(Doubt::Unknown)], Preferred, Ok([LastKnown, Unhealthy])),
        ([critical, silent(Doubt::Superseded)], Preferred, Ok([Unhealthy, Unhealthy])),
        ([critical, silent(Doubt::Superseded)], Required, Err(CutOff)),
    ];
    for (candidates, freshness, expected) in rows {
        let found = decide(&candidates, freshness);
        assert_eq!(found, expected.map(Vec::from), "{candidates:?}, {freshness:?}");
    }
}

#[test]
fn unsteady_hosts_hide_a_third_of_the_instances_or_one_of_two() {
    for (instances, hidden) in [(1, 0), (2, 1), (3, 1), (5, 1), (6, 2), (100, 33)] {
        let listed = decide(&vec![on(Unsteady); instances], Preferred).unwrap();
        assert_eq!(listed.iter().filter(|&&it| it == HeldBack).count(), hidden, "of {instances}");
    }
}

#[test]
fn every_combination_of_up_to_three_instances_keeps_the_promises() {
    let doubts = [None, Some(Doubt::LastKnown), Some(Doubt::Unknown), Some(Doubt::Superseded)];
    let mut kinds = Vec::new();
    for checks in [Passing, Warning, Unfit] {
        for host in [Steady, Unsteady, Suspect, Failed] {
            kinds.extend(doubts.map(|doubt| LookupCandidate { checks, host, doubt }));
        }
    }

    for instances in 0..=3 {
        for number in 0..kinds.len().pow(instances) {
            let kind_at = |place| kinds[number / kinds.len().pow(place) % kinds.len()];
            let candidates = Vec::from_iter((0..instances).map(kind_at));
            for freshness in [Preferred, Required] {
                check_promises(&candidates, freshness);
            }
            assert!(decide(&candidates, Irrelevant).is_ok_and(|it| !it.contains(&LastKnown)));
        }
    }
}

fn check_promises(candidates: &[LookupCandidate], freshness: Freshness) {
    let case = || format!("{candidates:?}, {freshness:?}");
    let healthy = || candidates.iter().filter(|it| it.checks != Unfit);
    let survivors = || healthy().filter(|it| it.doubt.is_none() && it.host != Failed);

    let Ok(listed) = decide(candidates, freshness) else {
        let is_justified = survivors().count() == 0 && healthy().any(|it| it.doubt.is_some());
        return assert!(is_justified, "a needless error: {}", case());
    };
    let with = |wanted: Listed| {
        let pairs = candidates.iter().zip(&listed);
        pairs.filter(move |(_, listed)| **listed == wanted).map(|(candidate, _)| candidate)
    };

    for offered in with(Offered) {
        assert!(offered.checks != Unfit && offered.host != Failed, "{}", case());
        assert!(freshness == Preferred || offered.doubt.is_none(), "an old role: {}", case());
    }
    for old in with(LastKnown) {
        assert!(freshness == Preferred && old.doubt == Some(Doubt::LastKnown), "{}", case());
        assert!(old.checks != Unfit && survivors().all(|it| it.checks > old.checks), "{}", case());
    }

    assert!(with(HeldBack).all(|it| matches!(it.host, Unsteady | Suspect)), "{}", case());
    assert!(with(HeldBack).filter(|it| it.host == Unsteady).count() <= 1, "{}", case());
    let has_passing = with(Offered).any(|it| it.checks == Passing && it.host != Suspect);
    assert!(has_passing || with(HeldBack).count() == 0, "nothing better is left: {}", case());

    let is_empty = with(Offered).chain(with(LastKnown)).count() == 0;
    let is_lost = |it: &LookupCandidate| match it.doubt {
        None => it.host == Failed,
        Some(doubt) => doubt == Doubt::Superseded && freshness == Preferred,
    };
    assert!(!is_empty || healthy().all(is_lost), "an empty answer in doubt: {}", case());
}
