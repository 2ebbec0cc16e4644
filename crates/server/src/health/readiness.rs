//! Whether this agent can serve clients, and whether gossip takes another member for running.

use std::time::{Duration, Instant};

use tidings::errors::CommandError;
use tidings_proto::View;

const READY_CHECK: Duration = Duration::from_millis(50);

/// Waits until this node can serve clients. An error is the reason why it cannot after this time.
pub async fn ready(node: &tidings::Node, within: Duration) -> Result<(), String> {
    let deadline = Instant::now() + within;

    // Polling during a long join would take CPU time from it. The loop finds any failure again.
    let _ = tokio::time::timeout(within, node.joined()).await;
    while let Some(reason) =
        node.query(|view, _| why_not_ready(view)).await.map_err(|error| error.to_string())?
    {
        if Instant::now() >= deadline {
            return Err(reason);
        }
        tokio::time::sleep(READY_CHECK).await;
    }
    Ok(())
}

pub fn why_not_ready(view: &View<'_>) -> Option<String> {
    let disk = || "the data directory does not accept writes".to_owned();
    why_outside(view).or_else(|| view.writes_refused().then(disk))
}

/// Why this node takes no part in its cluster.
pub(super) fn why_outside(view: &View<'_>) -> Option<String> {
    if view.left() {
        return Some("this node has left the cluster".to_owned());
    }
    if view.is_leaving() {
        return Some("this node is leaving the cluster".to_owned());
    }
    // Its peers refuse it, so what it knows is out of date.
    let own = view.trust().filter(|trust| trust.requires).map(|trust| &trust.certificate.grant);
    if own.is_some_and(|grant| grant.expires_ms <= view.now().wall_ms) {
        return Some("the certificate of this node has expired: renew its file".to_owned());
    }
    if let Some((peer, flaw)) = view.refusal() {
        return Some(format!("no peer accepts this node, and {peer} refuses it because {flaw}"));
    }
    match view.why_not_synced() {
        Some(_) if let Some(awaited) = view.awaited_seeds() => Some(awaited),
        Some(CommandError::NotSynced) if let Some(bytes) = view.bytes_fetched() => {
            Some(format!("not yet synchronised: fetching the state, {} kB so far", bytes / 1000))
        }
        Some(CommandError::NotSynced) if view.awaited_author().is_some() => {
            Some("not yet synchronised: still fetching signed state over TCP".to_owned())
        }
        Some(CommandError::NotSynced) => {
            let seeds: Vec<String> = view.seeds().iter().map(ToString::to_string).collect();
            Some(match seeds.is_empty() {
                true => "not yet synchronised with a known member".to_owned(),
                false => format!("not yet synchronised through any of: {}", seeds.join(", ")),
            })
        }
        Some(error) => Some(error.to_string()),
        None => None,
    }
}

/// Why gossip takes another member for stopped. A suspect is alive until it is declared failed.
pub(super) fn why_down(members: &tidings::Members, name: &str) -> Option<&'static str> {
    use tidings::Status;
    match members.get(name).map(|member| member.status) {
        Some(Status::Alive | Status::Suspect) => None,
        Some(Status::Failed) => Some("has failed"),
        Some(Status::Leaving | Status::Left) => Some("has left"),
        None => Some("is not in the cluster"),
    }
}
