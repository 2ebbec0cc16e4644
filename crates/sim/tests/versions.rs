//! A node with too old a protocol is never listed as live.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::io::{Alarm, Event};
use tidings_proto::limits::PROTOCOL_MIN;
use tidings_sim::setup::{joined, settle};
use tidings_sim::{Record, World, WorldConfig};

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn a_newcomer_with_an_old_protocol_is_refused_until_its_upgrade() {
    let mut world = cluster();
    let old = world.add_node_with("old", with_protocol(PROTOCOL_MIN - 1), &[], &[0]);
    world.run_for(MINUTE);
    assert_refused_until_upgrade(&mut world, old);
}

#[test]
fn a_known_member_that_returns_with_an_old_protocol_is_refused_until_its_upgrade() {
    let mut world = cluster();
    world.crash(2);
    world.run_for(MINUTE);
    restart_with(&mut world, 2, PROTOCOL_MIN - 1);
    world.run_for(MINUTE);
    assert_refused_until_upgrade(&mut world, 2);
}

fn assert_refused_until_upgrade(world: &mut World, old: usize) {
    let id = world.view(old).me().id;
    assert!(!world.view(0).is_live(id) && !world.view(1).is_live(id));
    let mut events = (0..2).flat_map(|host| world.seen().events(host));
    assert!(events.any(|(_, event)| matches!(event, Event::Alarm(Alarm::OlderRelease { .. }))));

    world.set(0, "key", "value");
    world.crash(old);
    restart_with(world, old, PROTOCOL_MIN);
    settle(world, MINUTE);
    assert!(world.view(0).is_live(id) && world.get(old, "key").is_some());
}

fn cluster() -> World {
    let recording = WorldConfig { record: Record::Events, ..WorldConfig::default() };
    joined(1, recording, 3, &with_protocol(PROTOCOL_MIN))
}

fn with_protocol(protocol: u8) -> Config {
    let mut config = Config { durable: true, ..Config::lan() };
    config.limits.protocol = protocol;
    config
}

fn restart_with(world: &mut World, host: usize, protocol: u8) {
    world.reconfigure(host, with_protocol(protocol));
    world.restart(host);
}
