//! The health of other members reaches the disk seldom, and all else within seconds.

use tidings_proto::base::policy::SERVICES;
use tidings_sim::World;

use super::cluster::{SECOND, durable, start, write};

const AUTHOR: usize = 1;
const BYSTANDER: usize = 2;

/// A service without tags and meta, with one check.
fn record(port: u8, status: u8) -> Vec<u8> {
    [&[3, b'w', b'e', b'b', 0, 0, port, 0, 0, 1, 1, 1][..], &[5, status, 0, 0, 0, 0]].concat()
}

fn offer(world: &mut World, record: Vec<u8>) -> Vec<u8> {
    write(world, AUTHOR, (SERVICES, "web"), Some(record))
}

fn is_on_disk(world: &mut World, host: usize, record: &[u8]) -> bool {
    let has_record = |value: &[u8]| value.windows(record.len()).any(|part| part == record);
    world.disk_mut(host).pairs().iter().any(|(_, value)| has_record(value))
}

#[test]
fn a_change_of_health_waits_five_minutes_unless_its_service_changes_too() {
    let mut world = start(3, &durable());
    offer(&mut world, record(80, 0));
    world.run_for(11 * SECOND);
    assert!(is_on_disk(&mut world, BYSTANDER, &record(80, 0)));

    let transactions = world.disk_mut(BYSTANDER).transactions();
    for status in [2, 0, 1, 2] {
        offer(&mut world, record(80, status));
        world.run_for(60 * SECOND);
        assert!(is_on_disk(&mut world, AUTHOR, &record(80, status)));
    }
    assert_eq!(world.disk_mut(BYSTANDER).transactions(), transactions);
    world.run_for(61 * SECOND);
    assert!(is_on_disk(&mut world, BYSTANDER, &record(80, 2)));

    offer(&mut world, record(80, 0));
    world.run_for(SECOND);
    offer(&mut world, record(81, 0));
    world.run_for(11 * SECOND);
    assert!(is_on_disk(&mut world, BYSTANDER, &record(81, 0)));
    assert!(!is_on_disk(&mut world, BYSTANDER, &record(80, 2)), "the stored version is replaced");
}

#[test]
fn a_member_that_crashes_has_the_present_health_when_it_is_ready_again() {
    let mut world = start(3, &durable());
    offer(&mut world, record(80, 0));
    world.run_for(11 * SECOND);
    let key = offer(&mut world, record(80, 2));
    world.run_for(11 * SECOND);

    world.crash(BYSTANDER);
    assert!(is_on_disk(&mut world, BYSTANDER, &record(80, 0)));
    world.restart(BYSTANDER);
    let is_starting = |world: &World| !world.view(BYSTANDER).synced();
    world.run_while(10 * SECOND, SECOND / 1000, is_starting).expect("it becomes ready");

    let shown = world.view(BYSTANDER).entry(SERVICES, &key).and_then(|entry| entry.value);
    assert_eq!(shown.as_deref(), Some(&record(80, 2)[..]));
}
