//! Regression tests for failures that `tidings sim fuzz` found. `found/` lists the steps of each
//! scenario, so it does not depend on how seeds are drawn. The name of a file says what was wrong.

use std::path::Path;
use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::io::Command;
use tidings_sim::WorldConfig;
use tidings_sim::setup::joined;
use tidings_sim::swarm::{NO_RULE, Scenario, run_scenario};
use tidings_sim::trace::Text;
use tidings_sim::work::Work;

#[test]
#[ignore = "costly"]
fn scenarios_that_once_failed_now_pass() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/found");
    let mut files: Vec<_> = std::fs::read_dir(folder)
        .expect("a folder of scenarios")
        .map(|entry| entry.expect("a readable folder").path())
        .collect();
    files.sort();
    assert!(files.len() >= 4, "{files:?}");
    let failures = Work::quiet(0).map("scenarios", &files, |file| {
        let text = std::fs::read_to_string(file).expect("a readable scenario");
        let scenario = Scenario::parse(&text).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
        let violation = run_scenario(&scenario, Text::Off, NO_RULE).err()?;
        Some(format!("{}: {}", file.display(), violation.rule))
    });
    let failures: Vec<String> = failures.into_iter().flatten().flatten().collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

/// A group of writes was partly overwritten by another group before it was sent. It still becomes
/// visible by gossip alone.
#[test]
fn a_group_overwritten_by_a_group_is_complete_without_anti_entropy() {
    let config = Config { anti_entropy: false, ..Config::local() };
    let mut world = joined(1, WorldConfig::default(), 2, &config);
    let group = |keys: &[&str], value: &str| Command::Write {
        keyspace: "kv".to_owned(),
        writes: keys.iter().map(|k| (k.as_bytes().to_vec(), Some(value.into()))).collect(),
    };
    world.command(0, group(&["a", "b", "c"], "first"));
    world.command(0, group(&["b", "c", "d"], "second"));
    world.run_for(Duration::from_secs(5));
    assert_eq!(world.get(1, "d").as_deref(), Some(&b"second"[..]));
    assert_eq!(world.get(1, "a").as_deref(), Some(&b"first"[..]));
    assert_eq!(world.view(0).vector(), world.view(1).vector());
}

/// Two writes of one key are on their way to the disk. They keep their order even though the first
/// has a timestamp ahead of a slow clock.
#[test]
fn a_write_gets_a_higher_timestamp_than_one_that_waits_for_the_disk() {
    let config = Config { durable: true, ..Config::local() };
    let mut world = joined(1, WorldConfig::default(), 3, &config);
    world.clock_mut(1).step_wall(-36_000);
    world.set(2, "ahead", "v");
    world.run_for(Duration::from_millis(500));
    let both = [b"ahead".as_slice(), b"k"].map(|k| (k.to_vec(), Some(b"first".to_vec())));
    world.command(1, Command::Write { keyspace: "kv".to_owned(), writes: both.to_vec() });
    world.set(1, "k", "second");
    world.run_for(Duration::from_secs(2));
    for host in 0..3 {
        assert_eq!(world.get(host, "k").as_deref(), Some(&b"second"[..]), "at {host}");
    }
    world.crash(1);
    world.restart(1);
    world.run_for(Duration::from_secs(5));
    assert_eq!(world.get(1, "k").as_deref(), Some(&b"second"[..]));
    assert_eq!(world.check_quiet(), Ok(()));
}

/// The last event of each sender is part of the fingerprint. Here, two members forget a failed
/// sender during a cut, while the third goes on listing it.
#[test]
fn states_become_equal_when_only_some_have_forgotten_a_sender_of_events() {
    let config = Config {
        member_retention: Duration::from_secs(20),
        event_window: Duration::from_secs(10),
        ..Config::lan()
    };
    let mut world = joined(1, WorldConfig::default(), 4, &config);
    world.configure(2, Config { member_retention: Duration::from_secs(3600), ..config }).unwrap();
    world.command(3, Command::Emit { name: "deploy".to_owned(), payload: Vec::new() });
    world.run_for(Duration::from_secs(5));
    world.crash(3);
    world.run_for(Duration::from_secs(10));

    world.split_off([2]);
    world.run_for(Duration::from_secs(300));
    world.net.heal();
    world.run_for(Duration::from_secs(60));

    assert!(world.view(2).member("n3").is_some());
    assert_eq!(world.view(0).fingerprints(), world.view(2).fingerprints());
}

/// A node that is cut off drops a sender of events whose write it has yet to get.
#[test]
fn a_dropped_sender_returns_with_its_writes() {
    let config = Config { event_window: Duration::from_secs(10), ..Config::lan() };
    let mut world = joined(1, WorldConfig::default(), 4, &config);
    world.emit(3, "deploy", b"");
    world.run_for(Duration::from_secs(5));

    world.split_off([2]);
    world.set(3, "key", "value");
    world.run_for(Duration::from_secs(5));
    world.crash(3);
    world.run_for(Duration::from_secs(60));

    world.force_leave_failed(2);
    world.run_for(Duration::from_secs(300));
    assert_eq!(world.node(2).stats().writers_collected, 1);
    assert_eq!(world.get(2, "key"), None);

    world.net.heal();
    world.run_for(Duration::from_secs(120));
    assert_eq!(world.get(2, "key").as_deref(), Some(&b"value"[..]));
    assert_eq!(world.view(0).fingerprints(), world.view(2).fingerprints());
}
