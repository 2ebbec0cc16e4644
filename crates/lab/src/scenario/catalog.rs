//! Observes the services of a scenario: what their changes cost, and what nodes hold of the dead.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::{NodeId, Time};
use tidings_sim::services::{Services, instances_held};
use tidings_sim::world::World;

use super::outcome::ServiceFigures;

pub(super) struct Catalog {
    pub services: Services,
    changes: u64,
    /// The sum of the nodes that were running at each change.
    deliveries: u64,
    before_first_change: WireBytes,
    /// The identities with services whose process has ended.
    ended: BTreeMap<NodeId, DeadOwner>,
    longest_held: Duration,
}

struct DeadOwner {
    at: Time,
    is_held: bool,
}

/// The bytes that all hosts have put on the network.
#[derive(Default)]
pub(super) struct WireBytes {
    pub bytes: u64,
    pub between_regions: u64,
}

impl Catalog {
    pub(super) fn new(seed: u64) -> Catalog {
        Catalog {
            services: Services::new(seed),
            changes: 0,
            deliveries: 0,
            before_first_change: WireBytes::default(),
            ended: BTreeMap::new(),
            longest_held: Duration::ZERO,
        }
    }

    pub(super) fn has_changed(&self) -> bool {
        self.changes > 0
    }

    pub(super) fn before_deployment(&mut self, world: &World) {
        if !self.has_changed() {
            self.before_first_change = WireBytes::of(world);
        }
    }

    pub(super) fn on_change(&mut self, world: &World) {
        self.changes += 1;
        self.deliveries += world.up().count() as u64;
    }

    pub(super) fn on_end(&mut self, world: &World, host: usize) {
        if self.services.has_instances(host) {
            self.ended.insert(world.id(host), DeadOwner { at: world.now(), is_held: true });
        }
    }

    pub(super) fn on_return(&mut self, id: NodeId) {
        self.ended.remove(&id);
    }

    pub(super) fn look(&mut self, world: &World) {
        for (&id, ended) in self.ended.iter_mut().filter(|(_, ended)| ended.is_held) {
            ended.is_held = world.members().any(|host| instances_held(&world.view(host), id) > 0);
            if ended.is_held {
                self.longest_held = self.longest_held.max(world.now().since(ended.at));
            }
        }
    }

    pub(super) fn finish(&mut self, world: &World) -> ServiceFigures {
        // Services that had gone may have come back.
        self.ended.values_mut().for_each(|ended| ended.is_held = true);
        self.look(world);

        let of_the_dead =
            |host| self.ended.keys().map(|&id| instances_held(&world.view(host), id)).sum();
        let sent = WireBytes::of(world);
        let before = &self.before_first_change;
        let per = |bytes: u64, count: u64| (count > 0).then(|| bytes as f64 / count as f64);
        ServiceFigures {
            changes: self.changes,
            bytes_per_change_and_node: per(sent.bytes - before.bytes, self.deliveries),
            bytes_per_change_between_regions: per(
                sent.between_regions - before.between_regions,
                self.changes,
            ),
            outdated: self.services.outdated(world).len(),
            dead_held_seconds: self.longest_held.as_secs_f64(),
            dead_instances_at_end: world.members().map(of_the_dead).max().unwrap_or(0),
            frames_withheld: world.frames_withheld(),
        }
    }
}

impl WireBytes {
    pub(super) fn of(world: &World) -> WireBytes {
        let mut sent = WireBytes::default();
        for traffic in (0..world.len()).map(|host| world.traffic(host)) {
            sent.bytes += traffic.bytes_sent + traffic.stream_bytes_sent;
            sent.between_regions += traffic.bytes_far;
        }
        sent
    }
}
