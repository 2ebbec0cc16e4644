//! The conditions that last for a whole week, and under which all its episodes happen.

use std::time::Duration;

use crate::firewall::{FirewallRule, Hosts};
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Climate {
    /// Networks and disks work, unless an episode breaks them.
    Fair,
    /// One packet in twenty is lost, and a write to a disk takes 200 ms.
    Rough,
    /// Only streams get through.
    WithoutDatagrams,
}

/// No week starts more hosts.
const HOSTS_MAX: usize = 1024;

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
        }
    }

    pub(super) fn apply_to_host(self, world: &mut World, host: usize) {
        assert!(host < HOSTS_MAX, "the firewall covers every host");
        if self == Climate::Rough && world.view(host).config().durable {
            world.disk_mut(host).latency = Duration::from_millis(200);
        }
    }

    /// The time allowed for a change that takes `usual` to reach all members by gossip.
    pub(super) fn allowing(self, usual: Duration) -> Duration {
        match self {
            Climate::Fair | Climate::Rough => usual,
            Climate::WithoutDatagrams => usual + Duration::from_secs(40),
        }
    }
}
