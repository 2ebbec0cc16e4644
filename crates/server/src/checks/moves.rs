//! What a registration inherits from the mirrored instance that it replaces, so that a move from
//! Consul changes no health.

use tidings::services::Health;

use super::cut;
use super::state::{NODE, State, is_maintenance};

/// It is empty if the registration replaces no mirrored instance.
#[derive(Default)]
pub(super) struct Inherited {
    /// The reason, if Consul has the instance or its node in maintenance mode, or if a check of its
    /// node fails that this agent lacks.
    pub(super) maintenance: Option<String>,
    /// The worst status of its other checks.
    health: Option<Health>,
}

impl Inherited {
    /// This has to come before the service is registered.
    pub(super) fn by(id: &str, state: &State) -> Inherited {
        let Some(offer) = state.mirror.offer(id).filter(|_| state.is_mirrored(id)) else {
            return Inherited::default();
        };
        let (maintenance, others): (Vec<_>, Vec<_>) =
            offer.checks.into_iter().partition(|check| is_maintenance(&check.id));

        // No check would go on reporting that failure, so the instance would pass.
        let is_copied = |id: &str| state.checks_of(NODE).any(|own| own.definition.id == id);
        let lost = state.mirror.failing_node_checks(id).find(|check| !is_copied(&check.id));
        let lost = lost.map(|check| format!("The node check {:?} failed in Consul.", check.id));
        Inherited {
            maintenance: maintenance.into_iter().next().map(|check| check.notes).or(lost).map(cut),
            health: Some(others.iter().map(|check| check.health).max().unwrap_or(Health::Passing)),
        }
    }

    /// The status of a new check until it has a result. One that Consul lacks, for example because
    /// it has got another id, begins with the health of the instance.
    pub(super) fn status(&self, state: &State, id: &str, check: &str) -> Option<Health> {
        state.mirror.status(id, check).or(self.health)
    }

    /// Makes Consul's maintenance one of this agent.
    pub(super) fn maintain(&self, state: &mut State, id: &str) {
        if self.maintenance.is_some() {
            state.set_maintenance(id, self.maintenance.clone());
        }
    }
}
