//! Follows `/v1/tidings/watch` across restarts of the agent, and finds the updates in its lines.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use tidings_server::api::watch::{Line, Record};
use tidings_server::failure::{Failure, print_error};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::{Client, Events};

const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);

/// The lines of the stream. A task reads them, so a wait for one may be cancelled.
pub(crate) struct Watching(mpsc::Receiver<Result<Vec<u8>, Failure>>);

impl Client {
    /// Fails at once if there is no agent now.
    pub(crate) async fn watch(&self, query: &str) -> Result<Watching, Failure> {
        let path = format!("/v1/tidings/watch?{query}");
        let (mut events, (lines, received)) = (self.events(&path).await?, mpsc::channel(1));
        tokio::spawn(
            async move { while lines.send(next(&mut events, &path).await).await.is_ok() {} },
        );
        Ok(Watching(received))
    }
}

impl Watching {
    pub(crate) async fn next(&mut self) -> Result<Vec<u8>, Failure> {
        self.0.recv().await.expect("the task runs while somebody reads")
    }
}

async fn next(events: &mut Events, path: &str) -> Result<Vec<u8>, Failure> {
    loop {
        match events.next().await {
            Ok(line) => return Ok(line),
            Err(lost) => print_error(&format!("{lost}; trying again for a minute")),
        }
        let deadline = Instant::now() + PATIENCE;
        *events = loop {
            sleep(PAUSE).await;
            match events.agent.events(path).await {
                Err(Failure::Failed(_)) if Instant::now() < deadline => {}
                result => break result?,
            }
        };
    }
}

/// The flags or the keys that a command has seen. After a gap, the agent sends all of them again,
/// and only those that differ are updates.
#[derive(Default)]
pub(crate) struct Known {
    values: BTreeMap<Vec<u8>, u64>,
    hasher: RandomState,
    /// The `seq` of the last snapshot, which the lines of the state share.
    snapshot: Option<u64>,
    has_lagged: bool,
    /// What the state has not named since that snapshot.
    unconfirmed: BTreeSet<Vec<u8>>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Update {
    Nothing,
    /// The name and the value of the line.
    Changed(Vec<u8>, Option<String>),
    /// These were deleted during a gap.
    Gone(BTreeSet<Vec<u8>>),
}

impl Known {
    pub(crate) fn take(&mut self, Line { record, seq, .. }: Line) -> Update {
        let (name, value) = match record {
            Record::Key { key, value, .. } => (key.into_bytes(), value),
            Record::Flag { name, value, .. } => (name.into_bytes(), value),
            Record::Snapshot { .. } => {
                self.has_lagged = self.snapshot.replace(seq).is_some();
                self.unconfirmed = self.values.keys().cloned().collect();
                return Update::Nothing;
            }
            Record::Synced => {
                self.values.retain(|name, _| !self.unconfirmed.contains(name));
                return Update::Gone(std::mem::take(&mut self.unconfirmed));
            }
            _ => return Update::Nothing,
        };

        self.unconfirmed.remove(&name);
        let hash = value.as_ref().map(|value| self.hasher.hash_one(value));
        let before = match hash {
            Some(hash) => self.values.insert(name.clone(), hash),
            None => self.values.remove(&name),
        };
        match self.snapshot != Some(seq) || self.has_lagged && before != hash {
            true => Update::Changed(name, value),
            false => Update::Nothing,
        }
    }
}
