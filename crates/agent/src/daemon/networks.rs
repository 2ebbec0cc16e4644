//! Applies a new allow list of networks at a reload.

use ipnet::IpNet;
use tidings::errors::AllowListError;
use tidings::errors::OR_FORCE;
use tidings::{Member, Node, Status};
use tidings_server::failure::Failure;

/// Unless it is forced, this refuses a list that excludes another live member.
pub(super) async fn reload(networks: &[IpNet], node: &Node, force: bool) -> Result<(), Failure> {
    let is_excluded = |member: &&Member| {
        let ip = member.addr.ip().to_canonical();
        !networks.is_empty() && !networks.iter().any(|network| network.contains(&ip))
    };
    let members = node.members();
    let live = members.iter().filter(|it| !matches!(it.status, Status::Failed | Status::Left));
    if let Some(member) = live.filter(|it| it.id != node.id() && !force).find(is_excluded) {
        let (name, ip) = (&member.name, member.addr.ip());
        return Err(Failure::Misuse(format!(
            "gossip_allow would isolate {name:?} at {ip}: add its network{OR_FORCE}"
        )));
    }
    node.set_allowed_networks(networks).await.map_err(|error| match error {
        AllowListError::Stopped(_) => Failure::Failed(error.to_string()),
        _ => Failure::Misuse(format!("gossip_allow: {error}")),
    })
}
