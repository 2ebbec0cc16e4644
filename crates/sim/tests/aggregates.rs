//! The accuracy of aggregates over all members, without and with loss and when members die, and
//! their cost when nobody uses them.

use std::time::Duration;

use tidings_proto::aggregation::tally::{Outcome, Tally, rounds_of_epoch};
use tidings_proto::base::rng::Rng;
use tidings_proto::io::{Command, CommandError, Contribution};
use tidings_proto::{Config, NodeId, Time};
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::soak;

fn put(world: &mut World, host: usize, value: f64, quantiles: bool) {
    let own = Some(Contribution { value, quantiles });
    let id = world.command(host, Command::Contribute { name: "load".to_owned(), own });
    assert!(matches!(world.reply_to(id), Some(Ok(_))));
}

fn outcome(world: &World, host: usize) -> Outcome {
    world.view(host).aggregate("load").unwrap_or_else(|| panic!("host {host} knows of none"))
}

fn epoch(world: &World, n: usize) -> Duration {
    world.view(0).config().aggregate_interval * rounds_of_epoch(n)
}

fn off(measured: f64, truth: f64) -> f64 {
    (measured - truth).abs() / truth.abs()
}

/// A distribution with a long tail, like latencies.
fn draw(rng: &mut Rng) -> f64 {
    let bell: f64 = (0..12).map(|_| rng.unit()).sum::<f64>() - 6.0;
    (3.0 + bell).exp()
}

fn nearest_rank(sorted: &[f64], q: f64) -> f64 {
    sorted[((q * sorted.len() as f64).ceil() as usize).clamp(1, sorted.len()) - 1]
}

#[test]
fn every_node_has_all_results_after_an_epoch() {
    let n = 100;
    let mut world = joined(1, WorldConfig::default(), n, &Config::lan());
    let mut rng = Rng::from_u64(1);
    let mut values: Vec<f64> = (0..n).map(|_| draw(&mut rng)).collect();
    for (host, &value) in values.iter().enumerate() {
        put(&mut world, host, value, true);
    }
    let wait = epoch(&world, n) * 5 / 2;
    world.run_for(wait);
    let sum: f64 = values.iter().sum();
    let mean = sum / n as f64;
    let variance = values.iter().map(|v| (v - mean).powi(2)).sum::<f64>() / n as f64;
    let last = values.iter().rposition(|v| *v == values.iter().copied().fold(0.0, f64::max));
    values.sort_by(f64::total_cmp);
    for host in 0..n {
        let result = outcome(&world, host);
        assert!(result.settled && result.population == n, "host {host}: {result:?}");
        let worst = [
            off(result.count, n as f64),
            off(result.sum, sum),
            off(result.mean, mean),
            off(result.variance, variance),
        ];
        assert!(worst.iter().all(|off| *off < 0.01), "host {host}: {worst:?}");
        assert_eq!(result.min.map(|m| m.value), values.first().copied());
        assert_eq!(
            result.max.map(|m| (m.value, m.who)),
            Some((values[n - 1], world.id(last.unwrap())))
        );
        for q in [0.1, 0.5, 0.9, 0.99] {
            let (result, truth) = (result.quantile(q).unwrap(), nearest_rank(&values, q));
            assert!(
                off(result, truth) <= 0.02,
                "host {host}: quantile {q} is {result}, not {truth}"
            );
        }
        assert!(result.age <= wait && result.error < 0.01, "host {host}: {result:?}");
    }
}

/// The result is within 10 % in 95 % of the epochs, at 30 % loss in both directions.
#[test]
fn sums_and_counts_survive_loss() {
    let n = 60;
    let mut world = joined(2, WorldConfig::default(), n, &Config::lan());
    world.net.conditions.loss = 0.3;
    (0..n).for_each(|host| put(&mut world, host, 1.0 + host as f64, false));
    let wait = epoch(&world, n);
    world.run_for(wait * 2);
    let (mut good, mut all, mut promised) = (0, 0, 0);
    for _ in 0..20 {
        world.run_for(wait);
        for host in (0..n).step_by(7) {
            let result = outcome(&world, host);
            let (sum, count) = (off(result.sum, 1830.0), off(result.count, 60.0));
            all += 1;
            good += u32::from(sum < 0.1 && count < 0.1);
            promised += u32::from(sum <= result.error * 3.0 + 1e-3);
        }
    }
    assert!(f64::from(good) >= 0.95 * f64::from(all), "{good} of {all}");
    assert!(f64::from(promised) >= 0.95 * f64::from(all), "error estimate: {promised} of {all}");
}

/// Contributions of dead members disappear within an epoch and a half after the failure verdicts.
/// So does an extreme value that only one of them had.
#[test]
fn aggregates_follow_the_live_members() {
    let n = 100;
    let mut world = joined(3, WorldConfig::default(), n, &Config::lan());
    (0..n).for_each(|host| put(&mut world, host, 1.0 + host as f64, false));
    let wait = epoch(&world, n);
    world.run_for(wait * 5 / 2);
    assert_eq!(outcome(&world, 0).max.map(|m| m.value), Some(100.0));
    (90..100).for_each(|host| world.crash(host));
    let gone = |w: &World| w.view(0).alive() > 90;
    world.run_while(Duration::from_secs(60), Duration::from_millis(100), gone).expect("verdicts");
    world.run_for(wait * 3 / 2);
    for host in 0..90 {
        let result = outcome(&world, host);
        assert!(off(result.sum, 90.0 * 91.0 / 2.0) < 0.01, "host {host}: {result:?}");
        assert!(off(result.count, 90.0) < 0.01);
        assert_eq!(result.max.map(|m| m.value), Some(90.0));
    }
}

/// A node that joins learns the results of an epoch, whichever members contribute, and a partition
/// leads to two sums.
#[test]
fn each_side_of_a_partition_counts_its_own_members() {
    let n = 20;
    let mut world = joined(4, WorldConfig::default(), n, &Config::local());
    (0..10).for_each(|host| put(&mut world, host, 2.0, false));
    let wait = epoch(&world, n);
    world.run_for(wait * 3);
    assert!(
        off(outcome(&world, 19).sum, 20.0) < 0.01,
        "19 puts nothing in: {:?}",
        outcome(&world, 19)
    );
    world.split_off(0..5);
    world.run_for(Duration::from_secs(60));
    assert!(off(outcome(&world, 0).sum, 10.0) < 0.01, "{:?}", outcome(&world, 0));
    assert!(off(outcome(&world, 9).sum, 10.0) < 0.01, "{:?}", outcome(&world, 9));
    world.net.heal();
    world.run_for(Duration::from_secs(15));
    for host in 0..n {
        assert!(off(outcome(&world, host).sum, 20.0) < 0.01, "{host}: {:?}", outcome(&world, host));
    }
}

#[test]
fn a_withdrawn_aggregate_is_dropped_and_costs_nothing() {
    let mut world = joined(5, WorldConfig::default(), 6, &Config::local());
    put(&mut world, 2, 7.0, false);
    world.run_for(Duration::from_secs(10));
    assert!(off(outcome(&world, 5).sum, 7.0) < 0.01);
    world.command(2, Command::Contribute { name: "load".to_owned(), own: None });
    world.run_for(Duration::from_secs(30));
    let spent = |w: &World| (0..6).map(|h| w.node(h).stats().bytes_aggregates).sum::<u64>();
    let before = spent(&world);
    world.run_for(Duration::from_secs(30));
    assert_eq!(spent(&world), before);
    assert!((0..6).all(|host| world.view(host).aggregate("load").is_none()));
}

#[test]
fn invalid_contributions_are_refused() {
    let mut world = joined(6, WorldConfig::default(), 2, &Config::local());
    let mut refused = |name: &str, value: f64, quantiles: bool| {
        let own = Some(Contribution { value, quantiles });
        let id = world.command(0, Command::Contribute { name: name.to_owned(), own });
        world.reply_to(id).cloned().expect("answered at once").err()
    };
    for value in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, f64::MAX, -1e151] {
        let error = refused("load", value, false).expect("refused").to_string();
        assert_eq!(error, "aggregate \"load\": expected a finite number from -1e150 to 1e150");
    }
    assert_eq!(refused("load", 1.0, false), None);
    let changed = refused("load", 1.0, true).expect("refused").to_string();
    assert!(changed.contains("withdraw it first"), "{changed}");
    let long = "x".repeat(65);
    assert!(matches!(refused(&long, 1.0, false), Some(CommandError::Aggregate { .. })));
}

/// In synchronous rounds without packets, the p99 estimate is within 2 % at every one of 10,000
/// nodes (1,000 in the quick version).
#[test]
fn the_p99_of_many_nodes_is_within_two_per_cent_everywhere() {
    let n = if soak() { 10_000 } else { 1_000 };
    let mut rng = Rng::from_u64(7);
    let id = |i: usize| NodeId::from_u128(i as u128 + 1);
    let mut values: Vec<f64> = (0..n).map(|_| draw(&mut rng)).collect();
    let mut tallies: Vec<Tally> = (0..n)
        .map(|i| {
            let own = Some(Contribution { value: values[i], quantiles: true });
            Tally::new(own, 1, id(i), Time::ZERO)
        })
        .collect();
    for _ in 0..rounds_of_epoch(n) {
        for at in 0..n {
            let peer = (at + 1 + rng.index(n - 1)) % n;
            for part in tallies[at].parts().collect::<Vec<_>>() {
                let ask = tallies[at].ask("load", part, id(peer)).unwrap();
                let answer = tallies[peer].answer(&ask, id(at)).expect("in step");
                tallies[at].settle(&answer, id(peer));
            }
        }
    }
    values.sort_by(f64::total_cmp);
    let truth = nearest_rank(&values, 0.99);
    for (at, tally) in tallies.iter().enumerate() {
        let result = tally.outcome(n, Time::ZERO).quantile(0.99).unwrap();
        assert!(off(result, truth) <= 0.02, "node {at}: {result}, not {truth}");
    }
}

#[test]
fn a_number_leaves_the_sum_after_its_lifetime_unless_it_is_put_again() {
    let mut world = joined(7, WorldConfig::default(), 5, &Config::lan());
    let lifetime = Duration::from_secs(10);
    for (hosts, sum) in [(0..5, 500.0), (0..4, 400.0)] {
        for _ in 0..5 {
            hosts.clone().for_each(|host| world.contribute_for(host, "load", 100.0, lifetime));
            world.run_for(Duration::from_secs(5));
        }
        (0..5).for_each(|host| assert!(off(outcome(&world, host).sum, sum) < 0.01));
    }
}

#[test]
fn the_last_number_disappears_everywhere_within_three_epochs() {
    let n = 50;
    for lifetime in [None, Some(Duration::from_secs(20))] {
        let mut world = joined(8, WorldConfig::default(), n, &Config::lan());
        let (name, own) = ("load".to_owned(), Contribution { value: 3.0, quantiles: false });
        match lifetime {
            Some(lifetime) => world.contribute_for(0, &name, own.value, lifetime),
            None => _ = world.command(0, Command::Contribute { name, own: Some(own) }),
        }
        world.run_for(Duration::from_secs(20));
        assert!(off(outcome(&world, n - 1).sum, 3.0) < 0.05);

        if lifetime.is_none() {
            world.command(0, Command::Contribute { name: "load".to_owned(), own: None });
        }
        let wait = epoch(&world, n) * 3;
        world.run_for(wait);
        (0..n).for_each(|host| assert_eq!(world.view(host).aggregate("load"), None, "{host}"));
    }
}
