//! Gathers the facts about TLS, policies, enrolment and the audit log.

use std::time::Duration;

use tidings::acl::announced;
use tidings::errors::Stopped;
use tidings::members::TagGroups;
use tidings::signatures::growth::listed_bytes;

use crate::acl::KEYSPACE;
use crate::agent::AgentState;
use crate::os;
use crate::verdict::facts::Access;
use crate::verdict::gaps::Gaps;

/// A new agent has so long to receive the policies.
const FIRST_SYNC: Duration = Duration::from_secs(5);

pub(super) async fn known(agent: &AgentState) -> Result<Access, Stopped> {
    let (tls, now_ms) = (agent.tls.health(), os::unix_ms());
    let ending = tls.as_ref().filter(|it| it.expires_soon(now_ms));
    let acl = agent.acl().map(|acl| acl.health());
    let is_signed = acl.is_some() && agent.node.query(|view, _| view.is_signed(KEYSPACE)).await?;

    let mut lost_lines = agent.acl().map(|acl| acl.lost_lines()).unwrap_or_default();
    lost_lines.retain(|line| *line != "dns" || agent.about.dns.is_some());
    Ok(Access {
        is_tls_early: tls.as_ref().is_some_and(|it| it.is_early(now_ms)),
        is_tls_nameless: tls.as_ref().is_some_and(|health| !health.has_names),
        tls_left: ending.map(|it| Duration::from_millis(it.expires_ms.saturating_sub(now_ms))),
        tls_ending: ending.map(|health| health.ending).unwrap_or_default(),
        tls_objection: tls.as_ref().and_then(|health| health.objection.clone()),
        tls_refused: tls.and_then(|it| it.refused),
        gaps: Gaps::default(),
        lost_lines,
        acl_revived: agent.acl().map(|acl| acl.revived()).unwrap_or_default(),
        acl_percent_used: agent.acl().map_or(0, |acl| acl.percent_used(is_signed)),
        lacks_acl: acl.is_some_and(|it| !it.has_copy) && agent.about.started.elapsed() > FIRST_SYNC,
        acl_unreadable: acl.map_or(0, |it| it.unreadable),
        acl_duplicates: acl.map_or(0, |it| it.duplicates),
        revocation_bytes: revocations(agent).await?,
        renewal_fault: agent.enrolment.trouble(),
        issuer_obstacle: agent.enrolment.obstacle(&agent.node).await,
        has_exposed_tokens: agent.enrolment.issuing().is_some_and(|of| of.has_exposed_tokens),
        audit_fault: agent.audit.health().and_then(|it| it.fault),
    })
}

/// One member of each kind shows whether there is any gap, and only then are all names needed.
pub(super) fn gaps(groups: &TagGroups) -> Gaps {
    let among = |members: Vec<_>| Gaps::among(|| members.iter().copied());
    match among(announced(groups, 1)) {
        gaps if gaps.is_empty() => gaps,
        _ => among(announced(groups, usize::MAX)),
    }
}

async fn revocations(agent: &AgentState) -> Result<u64, Stopped> {
    if !agent.about.signs {
        return Ok(0);
    }

    let verifier = agent.node.query(|view, _| view.verifier().cloned()).await?;
    Ok(verifier.as_deref().map_or(0, listed_bytes))
}
