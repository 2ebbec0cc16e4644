//! Goes through keys in short steps, and remembers which keys a long search has found.
//!
//! Their values are always read anew. Only a key that has appeared since the search can be missing.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::server::caches::kept::Kept;

/// While keys come and go, a search is repeated after this time for each of its steps.
const REUSE_PER_STEP: Duration = Duration::from_millis(800);
const SEARCHES_MAX: usize = 64;
const PREVIEW_CHARS: usize = 80;

pub(super) type Searches = Kept<(&'static str, Asked), Arc<Search>, SEARCHES_MAX>;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Asked {
    pub(super) keyspace: String,
    pub(super) prefix: Arc<[u8]>,
    /// The lowest key, which is not below `prefix`.
    pub(super) from: Arc<[u8]>,
    /// Empty for the content of a folder.
    pub(super) search: String,
    pub(super) limit: usize,
}

pub(super) struct Row {
    pub(super) key: Arc<[u8]>,
    /// `None` for a folder.
    pub(super) bytes: Option<u64>,
    pub(super) preview: Option<String>,
    pub(super) kind: Option<&'static str>,
}

/// What a source has found in a range of keys.
pub(super) struct Stretch {
    pub(super) rows: Vec<Row>,
    /// The first key that was not examined.
    pub(super) next: Option<Arc<[u8]>>,
    /// Changes at least when a key appears or disappears.
    pub(super) version: u64,
}

pub(super) struct Search {
    keys: Vec<Arc<[u8]>>,
    next: Option<Arc<[u8]>>,
    version: u64,
    until: Instant,
}

/// Gossip or the Raft log.
pub(super) trait Source {
    const NAME: &str;
    type Error;

    /// Examines a bounded number of keys, and stops at `limit` rows.
    fn step(
        &mut self,
        asked: &Asked,
        from: &Arc<[u8]>,
        limit: usize,
    ) -> impl Future<Output = Result<Stretch, Self::Error>> + Send;

    /// Those of these keys that exist.
    fn fetch(
        &mut self,
        asked: &Asked,
        keys: &[Arc<[u8]>],
    ) -> impl Future<Output = Result<Stretch, Self::Error>> + Send;

    /// Whether there is time for another step.
    fn may_go_on(&self) -> bool {
        true
    }
}

/// Finds one row more than the limit, which shows whether there is a next page.
pub(super) async fn walk<S: Source>(
    source: &mut S,
    asked: &Asked,
    searches: &Searches,
) -> Result<Stretch, S::Error> {
    let (name, wanted) = ((S::NAME, asked.clone()), asked.limit + 1);
    if let Some(known) = searches.get(&name) {
        let fetched = source.fetch(asked, &known.keys).await?;
        let is_whole = known.next.is_none() || known.keys.len() == wanted;
        if is_whole && fetched.version == known.version || Instant::now() < known.until {
            return Ok(Stretch { next: known.next.clone(), ..fetched });
        }
    }
    let (mut found, mut steps) = (source.step(asked, &asked.from, wanted).await?, 1);
    while let Some(from) = found.next.as_ref().filter(|_| found.rows.len() < wanted) {
        if !source.may_go_on() {
            break;
        }
        tokio::task::yield_now().await;
        let more = source.step(asked, from, wanted - found.rows.len()).await?;
        found.rows.extend(more.rows);
        (found.next, steps) = (more.next, steps + 1);
    }
    if steps > 1 && !asked.search.is_empty() {
        let keys = found.rows.iter().map(|row| Arc::clone(&row.key)).collect();
        let (next, until) = (found.next.clone(), Instant::now() + REUSE_PER_STEP * steps);
        searches.put(name, Arc::new(Search { keys, next, version: found.version, until }));
    }
    Ok(found)
}

/// The first characters of a value, if they are text. `head` may end within a later character.
pub(super) fn preview(head: &[u8]) -> Option<String> {
    let head = &head[..head.len().min(4 * PREVIEW_CHARS)];
    let valid = head.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let text: String = valid.chars().take(PREVIEW_CHARS).collect();
    let is_whole = valid.len() == head.len() || text.chars().count() == PREVIEW_CHARS;
    (is_whole && text.chars().all(|c| !c.is_control() || c.is_whitespace())).then_some(text)
}
