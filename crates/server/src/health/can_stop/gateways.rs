//! Whether this site still reaches each other site without a member.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings::{Node, Status, Stopped};

use super::Obstacle;
use crate::health::reported::{Inquiry, inquire};
use crate::verdict::announced;
use crate::verdict::rows::{self, Row};

const ANSWER_WAIT: Duration = Duration::from_millis(500);

pub async fn obstacle(node: &Node, name: &str) -> Result<Option<Obstacle>, Stopped> {
    let gateways = node.sites().gateways();
    let own_site = node.sites().name().unwrap_or_default();
    if node.sites().remembered().iter().all(|site| site.eq_ignore_ascii_case(&own_site)) {
        return Ok(None);
    }

    let idle = announcing(node, rows::GATEWAY_NOT_SERVING);
    let live = gateways.iter().filter(|(_, status)| *status == Status::Alive);
    let mut serving = BTreeSet::from_iter(live.map(|(gateway, _)| gateway.as_str()));
    serving.retain(|gateway| !idle.contains(*gateway));
    if !serving.remove(name) {
        return Ok(None);
    }
    if !serving.is_empty() {
        return last_way(node, name, &serving).await;
    }

    let is_lasting = gateways.iter().all(|(gateway, _)| gateway == name);
    let why = if is_lasting { "it is the only gateway" } else { "no other gateway serves" };
    Ok(Some(Obstacle {
        reason: format!("requests between sites would fail, because {why}"),
        is_lasting,
    }))
}

pub fn unreachable_here(node: &Node) -> BTreeSet<String> {
    node.sites().health().unreachable.keys().map(|site| site.to_ascii_lowercase()).collect()
}

/// The obstacle if `name` reaches a site that none of the `others` does.
async fn last_way(
    node: &Node,
    name: &str,
    others: &BTreeSet<&str>,
) -> Result<Option<Obstacle>, Stopped> {
    let mut sites =
        BTreeSet::from_iter(node.sites().remembered().iter().map(|site| site.to_ascii_lowercase()));
    sites.remove(&node.sites().name().unwrap_or_default().to_ascii_lowercase());

    let troubled = announcing(node, rows::SITE_UNREACHABLE);
    for gateway in others {
        match unreachable_at(node, gateway).await {
            Some(missed) => sites.retain(|site| missed.contains(site)),
            // It gives no answer, and announces only that it misses some site. That can be any.
            None if troubled.contains(*gateway) => {}
            None => sites.clear(),
        }
        if sites.is_empty() {
            return Ok(None);
        }
    }

    // Otherwise a site that is down would keep every gateway from restarting.
    let missed = unreachable_at(node, name).await.unwrap_or_default();
    let lost = Vec::from_iter(sites.difference(&missed).map(|site| format!("{site:?}")));
    let reason = format!("it is the last gateway that reaches {}", lost.join(", "));
    Ok((!lost.is_empty()).then(|| Obstacle::passing(reason)))
}

async fn unreachable_at(node: &Node, gateway: &str) -> Option<BTreeSet<String>> {
    match gateway == node.name() {
        true => Some(unreachable_here(node)),
        false => inquire(node, gateway, Inquiry::UnreachableSites, ANSWER_WAIT).await,
    }
}

/// The live members that announce this problem.
fn announcing(node: &Node, row: &'static Row) -> BTreeSet<String> {
    node.with_tag_groups(|groups| {
        let has_problem = |tag| announced::read(tag).iter().any(|problem| problem.is(row));
        let tags = groups.live_tags(announced::TAG).filter(|(_, tag)| has_problem(tag));
        BTreeSet::from_iter(tags.map(|(name, _)| name.to_owned()))
    })
}
