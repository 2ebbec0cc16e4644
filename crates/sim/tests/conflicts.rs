//! No write is lost silently: if last-writer-wins discards a write for a concurrent one, a node
//! that had both reports it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings_proto::base::clocks::Dot;
use tidings_proto::base::rng::Rng;
use tidings_proto::io::Event;
use tidings_proto::limits::{CONFLICT_VALUE_BYTES_MAX, CONFLICTS_MAX};
use tidings_sim::setup::{joined, settle};
use tidings_sim::{Record, World, WorldConfig};

use tidings_proto::Config;
use tidings_sweep::soak;

fn recorded() -> WorldConfig {
    WorldConfig { record: Record::Events, ..WorldConfig::default() }
}

/// The writes that some node reported as discarded.
fn reported(world: &World) -> BTreeSet<Dot> {
    let mut reported = BTreeSet::new();
    for host in 0..world.len() {
        for (_, event) in world.seen().events(host) {
            if let Event::Conflict(lost) = event {
                reported.insert(lost.discarded.0);
            }
        }
    }
    reported
}

/// Computes which writes lost against concurrent ones: those that no other write has seen and that
/// did not win. A write has seen what its node held for the key.
struct Oracle {
    seen: BTreeSet<Dot>,
    /// Pending writes, each with what its node held.
    asked: Vec<(tidings_proto::io::CommandId, Option<Dot>)>,
}

impl Oracle {
    fn write(&mut self, world: &mut World, host: usize, key: &str, value: Option<&str>) {
        let held = world.entry(host, key).map(|entry| entry.dot);
        self.asked.push((world.write(host, key, value), held));
    }

    fn discarded(mut self, world: &World, keys: &[String]) -> BTreeSet<Dot> {
        for (command, held) in &self.asked {
            if matches!(world.reply_to(*command), Some(Ok(_))) {
                self.seen.extend(held);
            }
        }
        let winners: BTreeSet<Dot> =
            keys.iter().filter_map(|key| Some(world.entry(0, key)?.dot)).collect();
        let over = |dot: &&Dot| !self.seen.contains(dot) && !winners.contains(dot);
        world.seen().written.keys().filter(over).copied().collect()
    }
}

/// Nodes on both sides of a partition write, and nodes on the same side concurrently. Exactly the
/// lost writes are reported, with their values.
#[test]
fn every_discarded_concurrent_write_is_reported() {
    let seeds = if soak() { 300 } else { 10 };
    let mut discarded = 0;
    for seed in 0..seeds {
        let mut rng = Rng::from_u64(seed);
        let mut world = joined(seed, recorded(), 6, &Config::local());
        let keys: Vec<String> = (0..8).map(|k| format!("k{k}")).collect();
        let mut oracle = Oracle { seen: BTreeSet::new(), asked: Vec::new() };
        world.split_off(0..3);
        for round in 0..60 {
            let key = &keys[rng.index(8)];
            let value = format!("{round}");
            let value = rng.chance(0.8).then_some(value.as_str());
            oracle.write(&mut world, rng.index(6), key, value);
            world.run_for(Duration::from_millis(rng.below(60)));
        }
        world.net.heal();
        settle(&mut world, Duration::from_secs(30));
        let lost = oracle.discarded(&world, &keys);
        discarded += lost.len();
        assert_eq!(reported(&world), lost, "seed {seed}");
    }
    println!("{discarded} writes were discarded, and all of them reported");
    assert!(discarded >= 6 * seeds as usize);
}

/// Reported conflicts can be read later. The size of their values is limited, and the newest ones
/// are kept.
#[test]
fn conflicts_are_kept_within_bounds() {
    let mut world = joined(2, recorded(), 2, &Config::local());
    world.split_off([1]);
    let large = vec![7; CONFLICT_VALUE_BYTES_MAX + 100];
    for n in 0..CONFLICTS_MAX + 60 {
        world.set_patiently(0, &format!("k{n}"), &large);
    }
    world.run_for(Duration::from_millis(500));
    for n in 0..CONFLICTS_MAX + 60 {
        world.set(1, format!("k{n}"), "later");
    }
    world.net.heal();
    settle(&mut world, Duration::from_secs(30));
    let mut kept = BTreeMap::new();
    for host in 0..2 {
        kept.insert(host, world.view(host).conflicts().count());
        for lost in world.view(host).conflicts() {
            assert_eq!(lost.value.as_ref().map(|v| v.len()), Some(CONFLICT_VALUE_BYTES_MAX));
            assert_eq!((lost.value_len, lost.kept.unwrap().0.origin), (large.len(), world.id(1)));
        }
    }
    assert_eq!(kept.values().max(), Some(&CONFLICTS_MAX));
    assert_eq!(reported(&world).len(), CONFLICTS_MAX + 60);
}

/// The member at which the writes meet can get the losing one before it knows the writer again.
#[test]
fn a_write_that_loses_at_a_restarted_member_is_listed_by_its_writer() {
    for seed in 0..20 {
        let mut world = joined(seed, recorded(), 2, &Config { durable: true, ..Config::local() });
        world.write(0, "key", Some("old"));
        world.run_for(Duration::from_secs(2));
        world.crash(1);
        world.write(0, "key", Some(&*"lost".repeat(1000)));
        world.run_for(Duration::from_millis(100 * seed + 100));

        world.pause(0);
        world.restart(1);
        world.run_for(Duration::from_secs(4));
        world.write(1, "key", None::<&str>);
        world.run_for(Duration::from_millis(100));
        world.resume(0);
        world.run_for(Duration::from_secs(60));
        assert_eq!(world.view(0).conflicts().count(), 1, "seed {seed}");
    }
}
