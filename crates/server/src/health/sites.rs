//! Gathers the facts about gateways and other sites, without asking any of them.

use std::time::Duration;

use tidings::watch::Alarm;

use crate::acl::WAN_POLICY;
use crate::agent::AgentState;
use crate::verdict::facts::Sites;

/// A new gateway has so long to join its site and the pool.
const FIRST_JOIN: Duration = Duration::from_secs(10);

pub(super) async fn known(agent: &AgentState) -> Sites {
    let pool = agent.node.pool();
    let certificate_left = match &pool {
        // If its node has ended, the health says so.
        Some(pool) => {
            pool.query(|view, _| super::gathering::certificate_left(view)).await.unwrap_or(None)
        }
        None => None,
    };
    let acl = agent.acl().filter(|_| pool.is_some());
    Sites {
        name: agent.datacenter().to_owned(),
        health: agent.node.sites().health(),
        is_starting: agent.about.started.elapsed() < FIRST_JOIN,
        certificate_left,
        lacks_policy: acl.is_some_and(|acl| acl.rights_of_other_sites().is_none()),
        is_policy_missing: acl.is_some_and(|acl| {
            acl.rights_of_other_sites().is_some_and(|rights| rights.is_empty())
                && acl.policy_named(WAN_POLICY).is_none()
        }),
        expects_others: agent.about.has_wan_seeds && agent.about.started.elapsed() > FIRST_JOIN / 2,
        is_busy: agent.gateway_busy_at.borrow().is_some_and(|at| at.elapsed() < Alarm::QUIET),
    }
}
