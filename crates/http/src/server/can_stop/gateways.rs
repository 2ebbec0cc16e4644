//! Whether this site keeps a gateway that serves, without a member.

use std::collections::BTreeSet;

use tidings::{Node, Status, Stopped};
use tidings_server::verdict::announced;

use super::Obstacle;
use crate::server::reported::live_tags;

pub(crate) async fn obstacle(node: &Node, name: &str) -> Result<Option<Obstacle>, Stopped> {
    let gateways = node.sites().gateways();
    let own_site = node.sites().name().unwrap_or_default();
    if node.sites().remembered().iter().all(|site| site.eq_ignore_ascii_case(&own_site)) {
        return Ok(None);
    }

    let idle = node.query(|view, _| {
        let tags =
            live_tags(view, announced::TAG).filter(|(_, tag)| tag.contains("gateway_not_serving"));
        BTreeSet::from_iter(tags.map(|(name, _)| name.to_owned()))
    });
    let idle = idle.await?;

    let live = gateways.iter().filter(|(_, status)| *status == Status::Alive);
    let serving =
        live.map(|(gateway, _)| gateway.as_str()).filter(|gateway| !idle.contains(*gateway));
    if !serving.eq([name]) {
        return Ok(None);
    }

    let is_lasting = gateways.iter().all(|(gateway, _)| gateway == name);
    let why = if is_lasting { "it is the only gateway" } else { "no other gateway serves" };
    Ok(Some(Obstacle {
        reason: format!("requests between sites would fail, because {why}"),
        is_lasting,
    }))
}
