//! The conditions that last for a whole week, and under which all its episodes happen.

use std::time::Duration;

use tidings_proto::trust::certificate::Role;

use crate::firewall::{FirewallRule, Hosts};
use crate::network::Latency;
use crate::region::Regions;
use crate::services::Services;
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Climate {
    /// Networks and disks work, unless an episode breaks them.
    Fair,
    /// One packet in twenty is lost, and a write to a disk takes 200 ms.
    Rough,
    /// Only streams get through.
    WithoutDatagrams,
    /// Members require signatures and offer services that keep changing. They run in three zones
    /// with round trips of 2 to 70 ms, and one packet in a hundred is lost. Each input takes CPU time.
    Fleet,
}

/// No week starts more hosts.
const HOSTS_MAX: usize = 1024;
const ZONES: usize = 3;
/// What the way from one zone to another adds.
const ONE_WAY_MS: [[u64; ZONES]; ZONES] = [[0, 4, 34], [4, 0, 30], [34, 30, 0]];
/// What an input costs a member of a fleet.
pub(super) const SERVICE_TIME: Duration = Duration::from_micros(100);
const INSTANCES: usize = 20;
/// Members that join a larger cluster offer nothing.
const AUTHORS_MAX: usize = 100;

impl Climate {
    pub(super) fn apply_to_network(self, world: &mut World) {
        match self {
            Climate::Fair => {}
            Climate::Rough => world.net.conditions.loss = 0.05,
            Climate::WithoutDatagrams => {
                world
                    .net
                    .add_firewall_rule(FirewallRule::no_datagrams(Hosts::from_iter(0..HOSTS_MAX)));
            }
            Climate::Fleet => {
                let delay = |ms| Latency::Constant(Duration::from_millis(ms));
                let zones = (0..HOSTS_MAX).map(|host| (host % ZONES) as u16).collect();
                world.net.regions =
                    Some(Regions::new(ZONES, zones, |from, to| delay(ONE_WAY_MS[from][to])));
                world.net.conditions.latency = delay(1);
                world.net.conditions.loss = 0.01;
            }
        }
    }

    /// Prepares a host for its first process.
    pub(super) fn equip(self, world: &mut World, services: &mut Services, host: usize) {
        if self != Climate::Fleet {
            return;
        }

        // The operator removes the dead through any member.
        world.certify(host, &[Role::Administrator]);
        world.set_tags_at_start(host, &[("zone".to_owned(), format!("z{}", host % ZONES))]);
        if world.members().count() < AUTHORS_MAX {
            services.add(host, INSTANCES);
        }
    }

    pub(super) fn apply_to_host(self, world: &mut World, host: usize) {
        assert!(host < HOSTS_MAX, "the firewall covers every host");
        if self == Climate::Rough && world.view(host).config().durable {
            world.disk_mut(host).latency = Duration::from_millis(200);
        }
        if self == Climate::Fleet {
            world.set_service_time(host, SERVICE_TIME);
        }
    }

    /// The time allowed for a change that takes `usual` to reach all members by gossip.
    pub(super) fn allowing(self, usual: Duration) -> Duration {
        match self {
            Climate::Fair | Climate::Rough | Climate::Fleet => usual,
            Climate::WithoutDatagrams => usual + Duration::from_secs(40),
        }
    }
}
