//! Applies the rules of [`tidings_proto::lookup`] to instances. This exists for the agent, so any
//! release may change it.

use std::sync::Arc;

pub use tidings_proto::lookup::{CutOff, Fitness, Freshness};
use tidings_proto::lookup::{Doubt, HostState, Listed, LookupCandidate, decide};
use tokio::time::Instant;

use super::instance::Host;
use super::last_known::BehindCut;
use super::packed::PackedInstance;
use super::record::Health;

/// The instances of one lookup, in their order.
#[derive(Debug)]
pub struct Chosen {
    instances: Vec<(Arc<PackedInstance>, Listed)>,
    /// If some are only last known: when that was.
    pub last_known: Option<Instant>,
}

/// Decides among the instances that match a lookup. `fitness` judges each as it last was.
pub fn choose(
    instances: Vec<Arc<PackedInstance>>,
    freshness: Freshness,
    fitness: impl Fn(&PackedInstance) -> Fitness,
) -> Result<Chosen, CutOff> {
    let candidate = |instance: &Arc<PackedInstance>| {
        let checks = match instance.host.behind_cut {
            Some(_) => fitness(&instance.as_last_known()),
            None => fitness(instance),
        };
        LookupCandidate { checks, host: instance.host.state(), doubt: instance.doubt() }
    };
    let listed = decide(&Vec::from_iter(instances.iter().map(candidate)), freshness)?;

    let mut instances = Vec::from_iter(instances.into_iter().zip(listed));
    let mut last_known = None;
    for (instance, _) in instances.iter_mut().filter(|(_, listed)| *listed == Listed::LastKnown) {
        last_known = Some(match instance.host.behind_cut {
            Some(BehindCut::Since(since)) => since,
            _ => Instant::now(), // it is of another site, and its copy has the age
        });
        *instance = Arc::new(instance.as_last_known());
    }
    Ok(Chosen { instances, last_known })
}

/// What this health means to a lookup that accepts none beyond `worst`.
pub fn fitness(health: Health, worst: Health) -> Fitness {
    match health {
        Health::Passing => Fitness::Passing,
        _ if health <= worst => Fitness::Warning,
        _ => Fitness::Unfit,
    }
}

impl Chosen {
    /// Those that clients should use.
    pub fn offered(&self) -> Vec<Arc<PackedInstance>> {
        self.with(|listed| matches!(listed, Listed::Offered | Listed::LastKnown))
    }

    /// Those that look healthy, but are left out for better ones.
    pub fn held_back(&self) -> Vec<Arc<PackedInstance>> {
        self.with(|listed| listed == Listed::HeldBack)
    }

    /// Those for a client that reads the checks itself.
    pub fn shown(&self) -> Vec<Arc<PackedInstance>> {
        self.with(|listed| listed != Listed::Withheld)
    }

    fn with(&self, is_wanted: impl Fn(Listed) -> bool) -> Vec<Arc<PackedInstance>> {
        let wanted = self.instances.iter().filter(|(_, listed)| is_wanted(*listed));
        wanted.map(|(instance, _)| Arc::clone(instance)).collect()
    }
}

impl PackedInstance {
    fn doubt(&self) -> Option<Doubt> {
        self.host.behind_cut.map(|mark| match mark {
            _ if self.is_superseded => Doubt::Superseded,
            BehindCut::Since(_) | BehindCut::Restored => Doubt::LastKnown,
            BehindCut::Unknown | BehindCut::Unlisted => Doubt::Unknown,
        })
    }

    /// Whether it keeps all last known instances of its service out of lookups.
    pub(super) fn is_passing_survivor(&self) -> bool {
        self.health == Health::Passing && self.host.behind_cut.is_none()
    }

    pub(crate) fn as_last_known(&self) -> PackedInstance {
        let behind_cut = Some(BehindCut::Restored);
        let host = Host { alive: true, behind_cut, ..Host::clone(&self.host) };
        let host = Host { avoided: false, is_unsteady: false, ..host };
        PackedInstance {
            health: self.service.health().max(host.health()),
            host: Arc::new(host),
            ..self.clone()
        }
    }
}

impl Host {
    /// Whether it is avoided because several members cannot reach it.
    #[doc(hidden)]
    pub fn is_suspect(&self) -> bool {
        self.state() == HostState::Suspect
    }

    pub(crate) fn state(&self) -> HostState {
        match self {
            Host { alive: false, .. } => HostState::Failed,
            Host { avoided: false, .. } => HostState::Steady,
            Host { is_unsteady: true, .. } => HostState::Unsteady,
            Host { .. } => HostState::Suspect,
        }
    }
}
