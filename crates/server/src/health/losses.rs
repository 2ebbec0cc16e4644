//! Gathers the facts about autoscaled hosts.

use std::collections::BTreeSet;

use tidings::{Member, Members, NodeId, Status, Stopped};
use tidings_proto::View;
use tidings_proto::membership::retention::asked_retention;
use tidings_proto::trust::certificate::NodeCertificate;
use tidings_proto::trust::delegation::Delegation;

use super::zones::{live_zones, zone_of};
use crate::agent::AgentState;
use crate::verdict::losses::{self, Autoscaled, Fate};

/// The failed members that are no problem.
pub(super) async fn expected(
    agent: &AgentState,
    members: &Members,
) -> Result<BTreeSet<NodeId>, Stopped> {
    if agent.node.with_tag_groups(|groups| groups.iter().all(|it| it.status() != Status::Failed)) {
        return Ok(BTreeSet::new());
    }

    let (members, node) = (members.clone(), agent.node.clone());
    let found = agent.node.query(move |view, _| {
        // Behind a cut, they may all be running.
        if view.connectivity().is_cut_off() {
            return BTreeSet::new();
        }

        let hosts = Vec::from_iter(members.iter().filter_map(|member| autoscaled(view, member)));
        node.with_tag_groups(|all| losses::expected(&hosts, &live_zones(all), view.now().wall_ms))
    });
    found.await
}

/// `None` unless the member has enrolled, or says by a tag that it is short-lived.
fn autoscaled<'a>(view: &View<'a>, member: &'a Member) -> Option<Autoscaled<'a>> {
    let facts = view.facts(member.id)?;
    let certificate = facts.proof.as_ref().map(|proof| &proof.certificate);
    let issuer = certificate.and_then(|signed| issuer_of(view, signed));
    if issuer.is_none() && asked_retention(&facts).is_none() {
        return None;
    }

    let had_expired = |at_ms| certificate.is_some_and(|signed| signed.grant.expires_ms <= at_ms);
    let age = view.failed_for(member.id);
    let failed_ms = age.map(|age| view.now().wall_ms.saturating_sub(age.as_millis() as u64));
    let fate = match (member.status, failed_ms) {
        // That host may still run, so nothing replaces it.
        (Status::Failed, Some(at_ms)) if had_expired(at_ms) => return None,
        (Status::Failed, Some(at_ms)) => Fate::Failed { at_ms },
        (Status::Failed, None) => Fate::FoundFailed,
        (Status::Leaving | Status::Left, _) => Fate::Left,
        (Status::Alive | Status::Suspect, _) => Fate::Live,
    };
    Some(Autoscaled {
        id: member.id,
        group: issuer.map(|issuer| &issuer.scope.names[..]),
        zone: zone_of(member),
        joined_ms: facts.accepted.wall_ms(),
        fate,
        has_lapsed_services: had_expired(view.now().wall_ms)
            && certificate.is_some_and(|signed| !signed.grant.services.is_empty()),
    })
}

fn issuer_of<'a>(view: &View<'a>, certificate: &NodeCertificate) -> Option<&'a Delegation> {
    let verifier = view.verifier()?;
    if verifier.authorities().any(|authority| authority == certificate.authority) {
        return None;
    }

    // Otherwise a change of the authority would turn all earlier losses into problems. A host that
    // still runs with such a certificate is reported as `uncertified`.
    let successor =
        || verifier.delegations().find(|issuer| issuer.scope.covers(certificate.name()));
    verifier.issuer(certificate.authority).ok().or_else(successor)
}
