//! Browses strong keys. A voter does the work, and sends only what is shown.

use std::sync::Arc;
use std::time::Duration;

use tidings_consensus::model::{Glimpse, Pick};
use tidings_consensus::{Consensus, Error};
use tidings_server::acl::Resource;
use tokio::time::Instant;

use super::walk::{Asked, Row, Searches, Source, Stretch, preview, walk};
use crate::server::waiting::hurried::Hurried;
use crate::server::{App, Caller};

/// After this time, a search leaves the remaining keys to the next page.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(800);
/// The keys of one step if this agent has to filter them.
const UNFILTERED_KEYS: u64 = 1000;

struct Logged<'a> {
    log: &'a Consensus,
    /// The caller, if it may not read all keys under the prefix.
    narrow: Option<&'a Caller>,
    reads: Hurried,
    began: Instant,
}

/// What the Raft log has, and a warning if that is outdated or missing.
pub(super) async fn list(
    app: &App,
    narrow: Option<&Caller>,
    asked: &Asked,
    searches: &Searches,
) -> (Option<Stretch>, Option<String>) {
    const STALE: &str = "no quorum has answered in time, so strong keys may be outdated";
    let (log, reads) = (app.node.consensus(), Hurried::default());
    let mut source = Logged { log, narrow, reads, began: Instant::now() };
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
        if let Some(caller) = self.narrow {
            let pick = Pick::Matches { from, limit: UNFILTERED_KEYS, search: asked.search.clone() };
            let mut found = self.read(asked, pick).await?;
            found.rows.retain(|row| caller.rights().may_read(Resource::Key, &row.key));
            return Ok(if asked.search.is_empty() {
                folded(found, asked.prefix.len())
            } else {
                found
            });
        }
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
        // A page that ends early names the next key, which may be a forbidden one.
        self.narrow.is_some() || self.began.elapsed() < SEARCH_TIME_MAX
    }
}

/// Replaces the keys in folders by these folders. `depth` is the length of the prefix.
fn folded(mut found: Stretch, depth: usize) -> Stretch {
    for row in &mut found.rows {
        let Some(slash) = row.key.iter().skip(depth).position(|&b| b == b'/') else { continue };
        let name = &row.key[..depth + slash];
        let beyond = [name, &[b'/' + 1]].concat();
        found.next = found.next.map(|next| next.max(beyond.into()));
        *row = Row { key: [name, b"/"].concat().into(), bytes: None, preview: None, kind: None };
    }
    found.rows.dedup_by(|one, other| one.key == other.key);
    found
}
