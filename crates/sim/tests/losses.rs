//! No loss is silent: missed events, a lost write and a lasting difference are reported where they
//! matter.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::io::{Alarm, Event};
use tidings_sim::setup::{joined, noise, settle};
use tidings_sim::{Record, World, WorldConfig};

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn cluster(seed: u64, members: usize) -> World {
    let recorded = WorldConfig { record: Record::Events, ..WorldConfig::default() };
    joined(seed, recorded, members, &Config::lan())
}

/// The hosts that have raised this alarm.
fn alarmed(world: &World, name: &str) -> Vec<usize> {
    let is_it = |(_, event): &(_, Event)| matches!(event, Event::Alarm(it) if it.name() == name);
    (0..world.len()).filter(|&host| world.seen().events(host).iter().any(is_it)).collect()
}

#[test]
fn a_member_that_has_missed_events_says_so_and_a_newcomer_does_not() {
    for (events, expected) in [(500, vec![]), (800, vec![2])] {
        let mut world = cluster(1, 3);
        world.split_off([2]);
        for _ in 0..events {
            world.emit(0, "deploy", b"");
            world.run_for(Duration::from_millis(10));
        }
        world.run_for(secs(20));
        world.net.heal();
        world.add_node_with("new", Config::lan(), &[], &[0]);
        world.run_for(secs(60));
        assert_eq!(alarmed(&world, "events_missed"), expected, "{events} events");
    }
}

#[test]
fn each_member_that_has_accepted_a_losing_write_lists_it() {
    for seed in 0..10 {
        let mut world = cluster(seed, 6);
        world.net.split(vec![0, 0, 1, 1, 2, 2]);
        for writer in [0, 2, 4] {
            world.set(writer, "leader", format!("n{writer}"));
            world.run_for(secs(10));
        }
        world.net.heal();
        settle(&mut world, secs(60));
        world.run_for(secs(30));

        for loser in [0, 2] {
            let value = format!("n{loser}");
            let listed = world.view(loser).conflicts();
            let own = listed.filter(|lost| lost.value.as_deref() == Some(value.as_bytes()));
            assert_eq!(own.count(), 1, "seed {seed}, {value}");
        }
    }
}

#[test]
fn a_member_that_gets_no_long_packets_reports_its_difference_until_it_ends() {
    for short_writes in [0, 120] {
        let mut world = cluster(2, 3);
        world.net.set_mtu(2, 1300);
        world.set(0, "long", noise(1, 4000));
        for second in 0..120 {
            if second < short_writes {
                world.set(1, "short", second.to_string());
            }
            world.run_for(secs(1));
        }
        assert!(alarmed(&world, "diverged").contains(&2), "{short_writes} short writes");

        world.net.clear_faults();
        settle(&mut world, secs(60));
        let settled = world.now();
        world.run_for(secs(120));
        for (time, event) in world.up().flat_map(|host| world.seen().events(host)) {
            let Event::Alarm(alarm) = event else { continue };
            let is_good_news = matches!(alarm, Alarm::StreamsRestored { .. });
            assert!(*time <= settled || is_good_news, "{alarm}");
        }
    }
}

#[test]
fn constant_writes_are_no_lasting_difference() {
    let mut world = cluster(3, 5);
    world.net.set_host_loss(4, 0.05, 0.05);
    for number in 0..30_000 {
        world.set(number % 5, format!("key{}", number % 100), number.to_string());
        world.run_for(Duration::from_millis(4));
    }
    assert_eq!(alarmed(&world, "diverged"), [0; 0]);
}
