//! Decides how a gateway shows the instances on members that it misses.

use std::sync::Arc;

use tidings_proto::lookup::{CutOff, Doubt, Freshness, HostState, Listed, LookupCandidate, decide};

use super::company::{Knowledge, Loss};
use crate::services::lookup::fitness;
use crate::services::{Health, PackedInstance};

pub(super) type Pairs = Vec<(Arc<[u8]>, Arc<[u8]>)>;

pub(super) enum Reading {
    Certain(Pairs),
    /// Other sites use it only if they accept old data.
    Doubtful(Pairs),
}

/// The records of one service. After an error, other sites keep the copies that they have.
pub(super) fn export(instances: &[&PackedInstance], known: &Knowledge) -> Result<Reading, CutOff> {
    let loss_of = |instance: &PackedInstance| known.losses.get(&instance.host.id).copied();
    let candidates = Vec::from_iter(instances.iter().map(|it| candidate(it, loss_of(it))));

    let Ok(listed) = decide(&candidates, Freshness::Preferred) else {
        // A gateway that has started during the cut knows less than those copies.
        if instances.iter().any(|instance| loss_of(instance) == Some(Loss::Unknown)) {
            return Err(CutOff);
        }
        let records = instances
            .iter()
            .zip(candidates)
            .map(|(instance, candidate)| record(instance, loss_of(instance), candidate.doubt));
        return Ok(Reading::Doubtful(records.collect()));
    };

    let records = instances.iter().zip(candidates).zip(&listed);
    let records = records.map(|((instance, candidate), listed)| {
        let doubt = match listed {
            Listed::LastKnown => Some(Doubt::LastKnown),
            _ => candidate.doubt.and(Some(Doubt::Superseded)),
        };
        record(instance, loss_of(instance), doubt)
    });
    Ok(match listed.contains(&Listed::LastKnown) {
        true => Reading::Doubtful(records.collect()),
        false => Reading::Certain(records.collect()),
    })
}

fn candidate(instance: &PackedInstance, loss: Option<Loss>) -> LookupCandidate {
    let doubt = match loss {
        None | Some(Loss::Certain | Loss::Recent) => None,
        Some(_) if instance.is_superseded => Some(Doubt::Superseded),
        Some(Loss::Doubtful) => Some(Doubt::LastKnown),
        Some(Loss::Expired | Loss::Unknown) => Some(Doubt::Unknown),
    };
    let host = if loss == Some(Loss::Recent) { HostState::Steady } else { instance.host.state() };
    let checks = match loss {
        Some(_) => fitness(instance.as_last_known().health, Health::Warning),
        None => fitness(instance.health, Health::Warning),
    };
    LookupCandidate { checks, host, doubt }
}

fn record(
    instance: &PackedInstance,
    loss: Option<Loss>,
    doubt: Option<Doubt>,
) -> (Arc<[u8]>, Arc<[u8]>) {
    match doubt {
        Some(doubt) => instance.ship_in_doubt(doubt),
        None if loss == Some(Loss::Recent) => instance.ship_as_reachable(),
        None => instance.ship(),
    }
}
