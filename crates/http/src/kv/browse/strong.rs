//! Browses strong keys. A voter does the work, and sends only what is shown.

use std::sync::Arc;
use std::time::Duration;

use tidings_consensus::model::{Glimpse, Pick};
use tidings_consensus::{Consensus, Error};
use tokio::time::Instant;

use super::walk::{Asked, Row, Searches, Source, Stretch, preview, walk};
use crate::server::App;
use crate::server::hurried::Hurried;

/// After this time, a search leaves the remaining keys to the next page.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(800);

struct Logged<'a> {
    log: &'a Consensus,
    reads: Hurried,
    began: Instant,
}

/// What the log has, and a warning if that is outdated or missing.
pub(super) async fn list(
    app: &App,
    asked: &Asked,
    searches: &Searches,
) -> (Option<Stretch>, Option<String>) {
    const STALE: &str = "no quorum has answered in time, so strong keys may be outdated";
    let (log, reads) = (app.node.consensus(), Hurried::default());
    let mut source = Logged { log, reads, began: Instant::now() };
    match walk(&mut source, asked, searches).await {
        Ok(stretch) => (Some(stretch), source.reads.is_stale.then(|| STALE.to_owned())),
        Err(error) => (None, Some(format!("strong keys are not listed: {error}"))),
    }
}

impl Logged<'_> {
    async fn read(&mut self, asked: &Asked, pick: Pick) -> Result<Stretch, Error> {
        let log = self.log;
        let read = |consistency| log.browse(asked.prefix.clone(), pick.clone(), consistency);
        let browsed = self.reads.read(read).await?;
        let row = |Glimpse { key, bytes, head }| Row {
            key,
            bytes,
            preview: bytes.and_then(|_| preview(&head)),
            kind: None,
        };
        let rows = browsed.items.into_iter().map(row).collect();
        Ok(Stretch { rows, next: browsed.next, version: browsed.index })
    }
}

impl Source for Logged<'_> {
    const NAME: &'static str = "strong";
    type Error = Error;

    async fn step(
        &mut self,
        asked: &Asked,
        from: &Arc<[u8]>,
        limit: usize,
    ) -> Result<Stretch, Error> {
        let (from, limit) = (Arc::clone(from), limit as u64);
        let pick = match asked.search.is_empty() {
            true => Pick::Children { from, limit },
            false => Pick::Matches { from, limit, search: asked.search.clone() },
        };
        self.read(asked, pick).await
    }

    async fn fetch(&mut self, asked: &Asked, keys: &[Arc<[u8]>]) -> Result<Stretch, Error> {
        self.read(asked, Pick::Named(keys.to_vec())).await
    }

    fn may_go_on(&self) -> bool {
        self.began.elapsed() < SEARCH_TIME_MAX
    }
}
