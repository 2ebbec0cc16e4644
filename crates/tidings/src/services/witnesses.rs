//! Asks the Raft leader and probes the seeds while the node is isolated, or lookups are in doubt about
//! failed hosts. An answer shows that those hosts are dead; [`tidings_proto::lookup`] has the rules.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::io::Command;
use tidings_proto::lookup::seed_to_probe;
use tokio::time::sleep;
use tracing::Instrument;

use super::last_known::Cuts;
use crate::driver::{DriverRequest, Handle, WeakHandle};
use crate::errors::Stopped;
use crate::mutex::locked;

/// Finds out whether a leader answers, or `None` if this node knows no Raft log.
pub(crate) type LeaderCheck =
    Box<dyn Fn() -> Pin<Box<dyn Future<Output = Option<bool>> + Send>> + Send + Sync>;

const PAUSE: Duration = Duration::from_millis(500);

pub(crate) fn start(node: &Handle, leader: Option<LeaderCheck>) {
    let shared = node.shared();
    let (catalog, link) = (Arc::clone(super::catalog(shared)), shared.downgrade());
    let mut latest_id = shared.id.clone();
    let asking = async move {
        tokio::select! {
            biased;
            () = async { while latest_id.changed().await.is_ok() {} } => {} // the node has ended
            Err(Stopped) = probe_seeds(&link, catalog.cuts()) => {}
            Err(Stopped) = ask_leader(&link, catalog.cuts(), leader) => {}
        }
    };
    tokio::spawn(asking.in_current_span());
}

async fn probe_seeds(link: &WeakHandle, cuts: &Cuts) -> Result<(), Stopped> {
    loop {
        cuts.awaits_seeds.notified().await;
        if let Some(member) = link.query(seed_to_probe).await? {
            drop(link.submit(Command::Probe { member }).await?); // the core notes the answer
        }
        sleep(PAUSE).await;
    }
}

async fn ask_leader(
    link: &WeakHandle,
    cuts: &Cuts,
    check: Option<LeaderCheck>,
) -> Result<(), Stopped> {
    let Some(check) = check else { return Ok(()) };
    let now = || link.query(|view| view.now().mono);
    loop {
        cuts.awaits_leader.notified().await;
        let began = now().await?;
        match check().await {
            Some(true) => {
                locked(&cuts.leader).answered_at = Some(began);
                link.send_request(DriverRequest::LeaderAnswered(began)).await?;
            }
            Some(false) => {
                let ended = now().await?;
                locked(&cuts.leader).missed_at = Some(ended);
            }
            None => {}
        }
        sleep(PAUSE).await;
    }
}
