//! The services of a previous run are critical until the program registers them again.
//!
//! Otherwise clients would go to a port that is still warming up, or that a new version has closed.

use super::record::{Check, Health, Service};

/// What becomes of the health of the services in a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestoredHealth {
    Critical,
    /// The agent runs its checks again, and has its own rules for their old results.
    Kept,
}

/// `None` if the service cannot be made critical. It is then withdrawn.
pub(super) fn mark(mut service: Service) -> Option<Service> {
    unmark(&mut service);
    service.checks.iter_mut().for_each(|check| check.health = Health::Critical);

    // A service at a limit has no room for the mark, which would make readers drop it.
    let mut marked = service.clone();
    marked.checks.push(Check {
        name: "Not registered since the restart".to_owned(),
        health: Health::Critical,
        kind: KIND.to_owned(),
        ..Check::new(format!("_restored:{}", service.id))
    });
    if marked.check_limits().is_ok() {
        return Some(marked);
    }
    (!service.checks.is_empty()).then_some(service)
}

pub(super) fn unmark(service: &mut Service) {
    service.checks.retain(|check| check.kind != KIND);
}

pub(super) fn is_marked(service: &Service) -> bool {
    service.checks.iter().any(|check| check.kind == KIND)
}

const KIND: &str = "restored";
