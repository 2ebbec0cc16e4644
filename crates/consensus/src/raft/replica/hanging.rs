//! Replaces a leader whose disk hangs while the disks of a majority work.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use super::Shared;

impl Shared {
    /// Only new entries that commit without this disk prove that the others work. Shared storage
    /// stops and resumes at slightly different times, and no election could end while it pauses.
    pub(super) async fn watch_disk(self: Arc<Self>) {
        let (pause, mut proofs) = (self.heartbeat * LOOK, 0);
        while self.is_running() {
            sleep(pause).await;
            let leads = self.leading(&self.metrics.borrow_watched()).is_some();
            if !leads || self.log.stalled_for() < self.heartbeat * HANG {
                proofs = 0;
                continue;
            }
            let began = Instant::now();
            let committed = matches!(self.call(self.raft.write_blank()).await, Some(Ok(_)));
            proofs = if committed && began.elapsed() < pause { proofs + 1 } else { 0 };
            if proofs >= PROOFS {
                tracing::warn!("the disk of this leader hangs, so another voter takes over");
                self.hand_over().await;
            }
        }
    }
}

/// In heartbeats: the time between two looks at the disk, and the longest that a proof may take.
const LOOK: u32 = 5;
/// In heartbeats: a disk that flushes nothing for this long hangs.
const HANG: u32 = 10;
const PROOFS: u32 = 3;
