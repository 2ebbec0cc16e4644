//! Warns of external nodes that have the name of a member. No agent can prevent that, because the
//! member can join after the registration.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings::services::Subject;
use tidings::{Node, Status};

/// The shortest time between two searches, however often nodes change.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) fn warnings(node: &Node) -> BTreeSet<String> {
    let (catalog, members) = (node.catalog(), node.members());
    let present = members.iter().filter(|member| member.status != Status::Left);
    let hosts = catalog.external_hosts_named(present.map(|member| &*member.name));
    let warning = |name: &str| {
        let todo = "deregister the external node, and register it under another name";
        format!(
            "external node {name:?} has the name of a member, which lookups find instead: {todo}"
        )
    };
    hosts.iter().map(|host| warning(&host.name)).collect()
}

/// Logs each warning when it begins to apply, until the node stops.
pub(super) async fn log(node: Node) {
    let mut changes = node.catalog().subscribe(Subject::Hosts);
    let mut logged = BTreeSet::new();
    loop {
        let current = warnings(&node);
        current.difference(&logged).for_each(|warning| tracing::warn!("{warning}"));
        logged = current;
        tokio::time::sleep(PAUSE).await;
        if changes.changed().await.is_err() {
            return;
        }
    }
}
