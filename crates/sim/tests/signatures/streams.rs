//! What is signed also spreads where only streams get through.

use std::time::Duration;

use tidings_proto::Config;
use tidings_sim::firewall::{FirewallRule, Hosts};
use tidings_sim::{World, WorldConfig};

use super::scenario::{PUBLISHERS, roles_of};
use super::scheme::{self, PROTECTED};

const MEMBERS: usize = 10;

#[test]
fn without_datagrams_all_have_a_new_version_within_fifteen_seconds() {
    for seed in 0..5 {
        let mut world = signing_cluster(seed);
        world.net.add_firewall_rule(FirewallRule::no_datagrams(Hosts::from_iter(0..MEMBERS)));
        world.run_for(Duration::from_secs(5));

        world.publish(PUBLISHERS[0], PROTECTED, vec![(b"key".to_vec(), b"value".to_vec())]);
        world.run_for(Duration::from_secs(15));

        let has_version = |host: &usize| world.view(*host).published(PROTECTED).is_some();
        assert_eq!(world.members().filter(has_version).count(), MEMBERS, "seed {seed}");
    }
}

fn signing_cluster(seed: u64) -> World {
    scheme::reset(None);
    let mut world = World::new(seed, WorldConfig::default());
    let issued_ms = WorldConfig::default().wall_start_ms - 1;
    for host in 0..MEMBERS {
        let name = format!("n{host}");
        world.place(&name, Config::lan());
        world.set_trust_at_start(host, scheme::issue(&name, roles_of(host), issued_ms));
        world.set_join(host, &[0]);
        world.start(host);
    }

    world.run_for(Duration::from_secs(10));
    world
}
