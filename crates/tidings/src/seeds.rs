//! Resolves the names of seeds: briefly at the start, then in the background until the node has
//! joined.

use std::net::SocketAddr;
use std::time::Duration;

use tidings_proto::View;
use tidings_proto::io::{Command, Stats};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

use crate::driver::DriverRequest;
use crate::errors::StartError;
use crate::host::Host;

/// Checks the form `HOST:PORT`. The host may be a name that cannot be resolved yet.
pub(crate) fn check(seed: &str) -> Result<(), StartError> {
    let well_formed = seed.parse::<SocketAddr>().is_ok_and(|a| a.port() != 0)
        || seed.rsplit_once(':').is_some_and(|(host, port)| {
            let host_ok = !host.is_empty() && !host.contains([':', '/', ' ', '[']);
            host_ok && port.parse::<u16>().is_ok_and(|port| port != 0)
        });
    if well_formed {
        return Ok(());
    }
    Err(StartError::Address {
        what: "seed",
        value: seed.to_owned(),
        expected: "HOST:PORT, such as 10.0.0.1:7946",
    })
}

/// The addresses of the seeds that can be resolved, and whether these are all.
pub(crate) async fn resolve(host: &Host, seeds: &[String]) -> (Vec<SocketAddr>, bool) {
    let (mut addrs, mut complete) = (Vec::new(), true);
    let deadline = Instant::now() + LOOKUP_LIMIT;
    for seed in seeds {
        if let Ok(addr) = seed.parse() {
            addrs.push(addr);
            continue;
        }
        match timeout_at(deadline, host.resolve(seed)).await {
            Ok(Ok(found)) => addrs.extend(found),
            Ok(Err(e)) => {
                complete = false;
                tracing::warn!(seed, "cannot resolve: {e}");
            }
            Err(_) => {
                complete = false;
                tracing::warn!(seed, "cannot resolve within {LOOKUP_LIMIT:?}");
            }
        }
    }
    addrs.sort_unstable();
    addrs.dedup();
    (addrs, complete)
}

/// Whether this seed has to be resolved.
pub(crate) fn is_name(seed: &str) -> bool {
    seed.parse::<SocketAddr>().is_err()
}

/// Resolves again, with growing pauses, until all names have an address and the node has a peer.
/// A seed that restarts may come back with another address.
pub(crate) async fn keep_resolving(
    host: Host,
    seeds: Vec<String>,
    (mut known, mut complete): (Vec<SocketAddr>, bool),
    driver_requests: mpsc::WeakSender<DriverRequest>,
) {
    let mut pause = PAUSE_MIN;
    loop {
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
        let Some((synced, has_peers)) = progress(&driver_requests).await else { return };
        if has_peers && complete {
            return;
        }
        let addrs;
        (addrs, complete) = resolve(&host, &seeds).await;
        if addrs.is_empty() || addrs == known {
            continue;
        }
        known.clone_from(&addrs);
        // A node that is ready stays ready while it looks for more members.
        let join = Command::Join { addrs: addrs.clone(), retry: !synced };
        for command in [Command::SetSeeds { addrs }, join] {
            let (reply, replied) = oneshot::channel();
            let Some(driver_requests) = driver_requests.upgrade() else { return };
            if driver_requests.send(DriverRequest::Command { command, reply }).await.is_err() {
                return;
            }
            let _ = replied.await; // the core contacts the seeds again by itself
        }
    }
}

/// Whether the node is synced and has live peers; `None`: it has ended.
async fn progress(driver_requests: &mpsc::WeakSender<DriverRequest>) -> Option<(bool, bool)> {
    let (reply, replied) = oneshot::channel();
    let look = move |view: &View<'_>, _: &Stats| {
        let _ = reply.send((view.synced(), view.counts().0 > 1));
    };
    driver_requests.upgrade()?.send(DriverRequest::Query(Box::new(look))).await.ok()?;
    replied.await.ok()
}

const LOOKUP_LIMIT: Duration = Duration::from_secs(2);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
