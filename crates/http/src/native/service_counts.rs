//! Counts the services of the cluster by their health, in one pass over the catalog.

use tidings::services::{Catalog, Health, PackedInstance};
use tidings_server::checks::is_maintenance;

/// The health of all services.
#[derive(Default)]
pub(super) struct ServiceCounts {
    /// Indexed by [`Health`].
    pub(super) instances: [usize; 3],
    pub(super) available: usize,
    /// Services that still work, but have a critical check on a live node. Instances on failed
    /// members do not count, because `tidings_members` already shows that fault.
    pub(super) degraded: usize,
    /// Services with only critical instances.
    pub(super) unavailable: Vec<String>,
    /// How many of those have no instance on a live member.
    pub(super) stranded: usize,
    /// The others of which a check warns or fails.
    pub(super) ailing: Vec<String>,
    /// Services with an instance that does not pass, for whatever reason.
    pub(super) unhealthy: usize,
}

impl ServiceCounts {
    pub(super) fn of(catalog: &Catalog) -> ServiceCounts {
        let names = catalog.names().borrow().clone();
        let mut counts = ServiceCounts::default();
        for name in names.tags.keys() {
            let listing = catalog.packed(name);
            counts.add(name, listing.named(name).map(|it| (it.health, it.host.alive)));
            counts.unhealthy +=
                usize::from(listing.named(name).any(|it| it.health != Health::Passing));
            let serves = listing.named(name).any(|it| it.health != Health::Critical);
            if serves && listing.named(name).any(|it| ails(it)) {
                counts.ailing.push(name.to_string());
            }
        }
        counts
    }

    pub(super) fn total(&self) -> usize {
        self.available + self.degraded + self.unavailable.len()
    }

    /// Takes the health of each instance, and whether its node is alive.
    pub(super) fn add(&mut self, name: &str, instances: impl IntoIterator<Item = (Health, bool)>) {
        let (mut serves, mut critical, mut check_fails) = (false, false, false);
        for (health, alive) in instances {
            self.instances[health as usize] += 1;
            serves |= health != Health::Critical;
            critical |= health == Health::Critical;
            check_fails |= health == Health::Critical && alive;
        }
        match serves {
            true if check_fails => self.degraded += 1,
            true => self.available += 1,
            false if critical => {
                self.unavailable.push(name.to_owned());
                self.stranded += usize::from(!check_fails);
            }
            false => {} // its last instance was removed after the names were read
        }
    }
}

/// Maintenance is intended, and a failed member is a problem of its own.
fn ails(instance: &PackedInstance) -> bool {
    if instance.health == Health::Passing || !instance.host.alive {
        return false;
    }
    let of_host = instance.host.checks.iter().map(|check| check.id.as_str());
    !instance.service.results().map(|(id, _)| id).chain(of_host).any(is_maintenance)
}
