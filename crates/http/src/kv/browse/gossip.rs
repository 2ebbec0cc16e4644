//! Browses the keys on gossip, in the copy of the HTTP thread.

use std::sync::Arc;

use tidings::kv::EntryView;

use super::is_under;
use super::walk::{Asked, Row, Source, Stretch, preview};
use crate::kv::render::readable;
use crate::server::Caller;
use crate::server::caches::keys::Keys;
use crate::server::message::page::Page;

/// Other requests get their turn after this many keys.
const STEP_KEYS: usize = 8192;
/// A longer value that merges has no preview, because that renders all of it.
const MERGED_BYTES_MAX: usize = 1024;

pub(super) struct Gossiped<'a> {
    pub(super) keys: &'a Keys,
    pub(super) page: &'a Page,
    /// The strong prefixes, under which the keys of gossip do not count.
    pub(super) hidden: &'a [Arc<[u8]>],
    /// The caller, if it may not read all keys under the prefix.
    pub(super) narrow: Option<&'a Caller>,
}

impl Source for Gossiped<'_> {
    const NAME: &'static str = "gossip";
    type Error = !;

    async fn step(&mut self, asked: &Asked, from: &Arc<[u8]>, limit: usize) -> Result<Stretch, !> {
        let (table, depth) = (self.keys.now(), asked.prefix.len());
        let mut found = Stretch { rows: Vec::new(), next: None, version: table.names_version() };
        let (mut rest, mut examined) = (table.range(&asked.keyspace, from), 0);
        while let Some((key, entry)) = rest.next().filter(|it| it.0.starts_with(&asked.prefix)) {
            if examined == STEP_KEYS || found.rows.len() == limit {
                found.next = Some(Arc::clone(key));
                break;
            }
            examined += 1;
            if self.narrow.is_some_and(|caller| !caller.sees_key(&asked.keyspace, key))
                || !self.page.matches(&String::from_utf8_lossy(key))
                || is_under(self.hidden, key)
            {
                continue;
            }
            match key[depth..].iter().position(|&b| b == b'/').filter(|_| asked.search.is_empty()) {
                None => found.rows.push(row(entry)),
                Some(slash) => {
                    let slash = depth + slash;
                    let folder = key[..=slash].into();
                    found.rows.push(Row { key: folder, bytes: None, preview: None, kind: None });
                    rest = table.range(&asked.keyspace, &[&key[..slash], &[b'/' + 1]].concat());
                }
            }
        }
        Ok(found)
    }

    async fn fetch(&mut self, asked: &Asked, keys: &[Arc<[u8]>]) -> Result<Stretch, !> {
        let table = self.keys.now();
        let entry = |key| table.range(&asked.keyspace, key).next().filter(|it| **it.0 == *key);
        let visible = keys.iter().map(|key| &**key).filter(|key| !is_under(self.hidden, key));
        let rows = visible.filter_map(entry).map(|(_, entry)| row(entry)).collect();
        Ok(Stretch { rows, next: None, version: table.names_version() })
    }
}

fn row(entry: &EntryView) -> Row {
    let bytes = entry.value.as_ref().map_or(0, |value| value.len());
    let is_cheap = entry.merged.is_none() || bytes <= MERGED_BYTES_MAX;
    Row {
        key: Arc::clone(&entry.key),
        bytes: Some(bytes as u64),
        preview: is_cheap.then(|| preview(&readable(entry)?)).flatten(),
        kind: entry.merged.as_ref().map(|merged| merged.kind().as_str()),
    }
}
