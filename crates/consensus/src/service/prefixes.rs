//! Makes prefixes strong: the log closes them, every member confirms that, and the log opens them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep};

use super::answering::blocked;
use super::knowledge::shown;
use super::messages::{Answer, Found, Request, Subject, Task};
use super::recovery::check_recovered;
use super::survey::Absent;
use super::{Consistency, Shared};
use crate::Error;
use crate::limits::TRANSACTION_BYTES_MAX;
use crate::model::{Bytes, Command, Directory, Entry, Scope};

impl Shared {
    pub(super) async fn add_prefix(
        self: &Arc<Self>,
        prefix: Bytes,
        import: bool,
    ) -> Result<u64, Error> {
        crate::state::check(&Command::ClosePrefix { prefix: prefix.clone() })?;
        let directory = self.latest_directory().await?;
        check_recovered(&directory)?;
        if is_open(&directory, &prefix) {
            return self.delete_originals(prefix, import).await.map(|()| 0);
        }
        // What is known to fail should not leave the prefix closed.
        self.greet_all(Absent::Block).await?;
        self.keys_to_import(std::slice::from_ref(&prefix), import).await?;
        self.add_prefixes(&[prefix], import).await.map_err(Error::midway)
    }

    /// Returns how many keys it has imported.
    pub(super) async fn add_prefixes(
        self: &Arc<Self>,
        prefixes: &[Bytes],
        import: bool,
    ) -> Result<u64, Error> {
        let closed = self.close_prefixes(prefixes).await?;
        let marks = self.ask_all(&Request::Learn(closed.clone()), Absent::Block).await?;
        let catch_up = |(name, answer): (String, Answer)| async move {
            let Answer::Bytes(mark) = answer else { return Err(answer.unexpected()) };
            self.cluster.catch_up(&name, mark.0.into()).await.map_err(blocked)
        };
        stream::iter(marks).map(catch_up).buffer_unordered(16).try_collect::<()>().await?;
        let mut entries = self.keys_to_import(prefixes, import).await?;
        // Gossip entries under a prefix that is open already are no part of its data.
        entries.retain(|entry| !is_open(&closed, &entry.key));
        self.import(&entries).await?;
        if self.patiently(|| self.latest_directory()).await?.position != closed.position {
            return Err(blocked(
                "the prefixes or the voters have changed meanwhile: repeat the command".to_owned(),
            ));
        }
        self.open_prefixes(prefixes, None).await?;
        let originals = entries.iter().map(|entry| entry.key.clone()).collect();
        self.cluster.delete_gossip_keys(originals).await.map_err(blocked)?;
        Ok(entries.len() as u64)
    }

    pub(super) async fn close_prefixes(
        self: &Arc<Self>,
        prefixes: &[Bytes],
    ) -> Result<Directory, Error> {
        for prefix in prefixes {
            self.commit(Command::ClosePrefix { prefix: prefix.clone() }).await?;
        }
        self.patiently(|| self.latest_directory()).await
    }

    pub(super) async fn open_prefixes(
        self: &Arc<Self>,
        prefixes: &[Bytes],
        withhold: Option<Duration>,
    ) -> Result<(), Error> {
        for prefix in prefixes {
            self.commit(Command::OpenPrefix { prefix: prefix.clone(), withhold }).await?;
        }
        self.patiently(|| self.latest_directory()).await.map(drop)
    }

    pub(super) async fn import(self: &Arc<Self>, mut entries: &[Arc<Entry>]) -> Result<(), Error> {
        let total = entries.len();
        while !entries.is_empty() {
            let mut bytes = 0;
            let fitting = entries.iter().take_while(|entry| {
                bytes += entry.key.len() + entry.value.len() + ENTRY_BYTES;
                bytes <= TRANSACTION_BYTES_MAX / 4
            });
            let (batch, rest) = entries.split_at(fitting.count().max(1));
            self.commit(Command::Import { entries: batch.to_vec() }).await?;
            tracing::debug!("{} of {total} keys are imported", total - rest.len());
            entries = rest;
        }
        Ok(())
    }

    /// The keys that gossip has under these prefixes. Without `import`, there must be none.
    pub(super) async fn keys_to_import(
        &self,
        prefixes: &[Bytes],
        import: bool,
    ) -> Result<Vec<Arc<Entry>>, Error> {
        let conflict = |reason| Error::Conflict { reason };
        let mut all = Vec::new();
        for prefix in prefixes {
            let entries = self.cluster.gossip_keys(prefix.clone()).await.map_err(conflict)?;
            if let Some(first) = entries.first().filter(|_| !import) {
                return Err(conflict(format!(
                    "gossip has keys under {:?}, such as {:?} ({} in all): move them into the Raft \
                     log with --import, or delete them",
                    shown(prefix),
                    shown(&first.key),
                    entries.len()
                )));
            }
            all.extend(entries);
        }
        Ok(all)
    }

    /// Finishes an import that was interrupted after its prefix had opened. A gossip key that
    /// differs from the strong one may never have been imported, so it stays.
    async fn delete_originals(self: &Arc<Self>, prefix: Bytes, import: bool) -> Result<(), Error> {
        if !import {
            return Ok(());
        }
        let originals = self.keys_to_import(std::slice::from_ref(&prefix), true).await?;
        let needs = vec![prefix.clone()];
        let of = Subject::Keys { scope: Scope { key: prefix, is_prefix: true }, needs };
        let Found::Keys(strong) = self.read(of, Consistency::Linearizable, None).await? else {
            return Err(Answer::Done.unexpected());
        };
        let (copied, others): (Vec<_>, Vec<_>) = originals.iter().partition(|original| {
            let at = strong.entries.binary_search_by(|entry| entry.key.cmp(&original.key));
            at.is_ok_and(|at| strong.entries[at].value == original.value)
        });
        let copied = copied.iter().map(|entry| entry.key.clone()).collect();
        self.cluster.delete_gossip_keys(copied).await.map_err(blocked)?;
        let Some(first) = others.first() else { return Ok(()) };
        let reason = format!(
            "the prefix is open, so nothing more is imported; gossip still has other values under \
             it, such as that of {:?} ({} in all): copy what you need, and delete them",
            shown(&first.key),
            others.len()
        );
        Err(Error::Conflict { reason })
    }

    pub(super) async fn latest_directory(self: &Arc<Self>) -> Result<Directory, Error> {
        match self.ask_leader(|| Task::Directory).await? {
            Answer::Directory(directory) => {
                self.hear(&directory);
                Ok(directory)
            }
            other => Err(other.unexpected()),
        }
    }

    /// Commits a step that does no harm if it is applied twice, so an election does not end it.
    async fn commit(self: &Arc<Self>, command: Command) -> Result<(), Error> {
        self.patiently(|| self.propose(command.clone())).await.map(drop)
    }

    /// Repeats a step of an operation while there is no leader. An ordinary request would give up
    /// too soon for the first election of a log: within a moment, if this node's lease has run out.
    async fn patiently<T, F>(&self, step: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let end = Instant::now() + self.beats(ELECTION_BEATS);
        loop {
            match step().await {
                Err(Error::NoQuorum { .. } | Error::OutcomeUnknown { .. })
                    if Instant::now() < end =>
                {
                    sleep(self.heartbeat).await;
                }
                outcome => return outcome,
            }
        }
    }
}

/// In order, and without those that another one contains.
pub(super) fn outermost(prefixes: impl Iterator<Item = Bytes>) -> Vec<Bytes> {
    let mut prefixes: Vec<Bytes> = prefixes.collect();
    prefixes.sort();
    prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
    prefixes
}

pub(super) fn is_open(directory: &Directory, key: &[u8]) -> bool {
    directory.prefixes.iter().any(|prefix| prefix.open && key.starts_with(&prefix.bytes))
}

/// What an entry adds to a command besides its key and value, at most.
const ENTRY_BYTES: usize = 64;
/// How long a step waits for a leader.
const ELECTION_BEATS: u32 = 300;
