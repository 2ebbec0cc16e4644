//! Rule 17: nodes accept the packets of other nodes, and the records that they have stored. A packet
//! that its receiver cannot read is a fault of the sender or the receiver, as long as nothing damages
//! or forges packets.

use crate::world::World;

/// Checks the counters of refused packets and frames of all running nodes.
pub fn packets_are_accepted(world: &World) -> Result<(), String> {
    if world.has_rewritten_packets() {
        return Ok(());
    }

    // A damaged packet fails its checksum, so it never counts as malformed.
    let counters = if world.has_damaged_packets() { &["drop_malformed"][..] } else { &REFUSED };
    for host in world.up() {
        let refused = |&(name, count): &(&str, u64)| count > 0 && counters.contains(&name);
        if let Some((name, count)) = world.node(host).stats().each().find(refused) {
            return Err(format!(
                "rule 17: {} refused packets of other nodes: {name} = {count}",
                world.name(host)
            ));
        }
    }
    Ok(())
}

/// Checks that no running node has skipped a record at its start. No scenario damages a disk.
pub fn records_are_accepted(world: &World) -> Result<(), String> {
    match world.up().find(|&host| world.view(host).has_found_damage()) {
        Some(host) => Err(format!("rule 17: {} cannot read its own disk", world.name(host))),
        None => Ok(()),
    }
}

/// The counters that stay 0 among nodes of the same version.
const REFUSED: [&str; 8] = [
    "drop_truncated",
    "drop_version",
    "drop_checksum",
    "drop_malformed",
    "drop_oversized",
    "frame_unknown",
    "record_checksum",
    "entry_checksum",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use std::time::Duration;
    use tidings_proto::Config;
    use tidings_proto::base::hash::HashKey;
    use tidings_proto::wire::packet::{begin, seal};

    /// Breaks the rule: a node sends a frame that ends too early.
    #[test]
    fn a_refused_packet_is_found() {
        let mut world = joined(1, WorldConfig::default(), 3, &Config::local());
        assert_eq!(packets_are_accepted(&world), Ok(()));
        let (key, mut bytes) = (HashKey::for_cluster(world.cluster(1)), Vec::new());
        let start = begin(&mut bytes, &key, world.id(1));
        bytes.extend([1, 200]);
        seal(&mut bytes, start, &key);
        world.transmit(1, world.addr(0), None, bytes.into());
        world.run_for(Duration::from_millis(100));
        let found = packets_are_accepted(&world).unwrap_err();
        assert!(found.starts_with("rule 17: n0 refused packets"), "{found}");

        world.damaged = true;
        assert_eq!(packets_are_accepted(&world), Err(found), "damage elsewhere is no excuse");
    }

    /// Breaks the rule: a node has stored a record that ends too early.
    #[test]
    fn a_skipped_record_is_found() {
        let config = Config { durable: true, ..Config::local() };
        let mut world = joined(1, WorldConfig::default(), 2, &config);
        assert_eq!(records_are_accepted(&world), Ok(()));

        world.crash(0);
        let mut pairs = world.disk(0).snapshot();
        pairs.insert(b"E\x02kvk".to_vec(), vec![0]);
        world.disk_mut(0).roll_back(pairs);
        world.restart(0);
        assert_eq!(
            records_are_accepted(&world).unwrap_err(),
            "rule 17: n0 cannot read its own disk"
        );
    }

    #[test]
    fn a_damaged_packet_may_be_refused() {
        let mut world = joined(1, WorldConfig::default(), 3, &Config::local());
        world.damaged = true;
        world.inject(0, 1, &[7; 100]);
        world.run_for(Duration::from_millis(100));
        assert_eq!(packets_are_accepted(&world), Ok(()));
    }
}
