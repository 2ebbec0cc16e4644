//! Measures how long nodes would still send clients to a process that has ended.
//!
//! Lookups leave a suspect out before its verdict, and no event says so. So this asks the nodes.

use std::time::Duration;

use tidings_proto::{NodeId, Time};
use tidings_sim::observe::is_in_lookups;
use tidings_sim::world::World;

/// The result is exact to this time.
const LOOK_PAUSE: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(super) struct Lookups {
    ended: Vec<Ended>,
    next_look: Time,
    longest: Option<Duration>,
}

struct Ended {
    host: usize,
    id: NodeId,
    at: Time,
}

impl Lookups {
    pub(super) fn on_end(&mut self, world: &World, host: usize) {
        self.ended.push(Ended { host, id: world.id(host), at: world.now() });
    }

    pub(super) fn look(&mut self, world: &World) {
        let now = world.now();
        if self.ended.is_empty() || now < self.next_look {
            return;
        }
        self.next_look = now + LOOK_PAUSE;

        // A process that was restarted first has been in the lookups for all of its absence.
        let is_over = |ended: &mut Ended| world.is_up(ended.host) || !is_used(world, ended.id);
        for ended in self.ended.extract_if(.., is_over) {
            self.longest = self.longest.max(Some(now.since(ended.at)));
        }
    }

    /// The longest time in seconds. `None` if no process has ended, or if one is still in use.
    pub(super) fn longest(&self) -> Option<f64> {
        self.longest.filter(|_| self.ended.is_empty()).map(|longest| longest.as_secs_f64())
    }
}

fn is_used(world: &World, member: NodeId) -> bool {
    world.members().any(|host| is_in_lookups(&world.view(host), member))
}
