//! Saves what was registered over HTTP in the background, and tries again until that succeeds. So a
//! disk that is full or hangs delays no check, and keeps no service in use.

mod disk;
mod shape;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use parking_lot::Mutex;
use tidings::services::PackedService;
use tidings::threads;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::CheckDefinition;
use super::held::HeldChange;
use disk::Disk;
pub use disk::{Saved, trials};
pub use shape::StoredService;

/// What has to survive a restart of one service, or of the node. An empty record deletes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Record {
    /// Without checks. It is missing for the node, and for a service from a file.
    pub(super) service: Option<PackedService>,
    pub(super) checks: Vec<Arc<CheckDefinition>>,
    /// The reason, in maintenance mode.
    pub(super) maintenance: Option<String>,
    /// The service comes from Consul. Its published entry has all else that a restart needs.
    pub(super) is_mirrored: bool,
    /// The changes whose callers have yet to be checked.
    pub(super) held: Vec<HeldChange>,
}

/// By the id of the service. That of the node is empty.
type Records = BTreeMap<String, Record>;

#[derive(Debug)]
pub(super) struct Saver {
    wanted: Arc<Mutex<Wanted>>,
    /// Rises with each request to save.
    revision: watch::Sender<u64>,
    /// The revision of the last attempt, and its outcome.
    tried: watch::Receiver<(u64, Result<(), String>)>,
    /// Whether the last process has left a journal.
    found_journal: bool,
}

/// What the next attempt saves.
#[derive(Debug)]
struct Wanted {
    changes: Records,
    /// The time of the last change or report, by both clocks.
    at: Timestamp,
    made: Option<Instant>,
    is_closing: bool,
}

impl Saver {
    pub(super) fn start(dir: &Path, saved: &Saved, runtime: &Handle) -> Saver {
        let at = saved.at.unwrap_or_else(Timestamp::now);
        let wanted = Wanted { changes: Records::new(), at, made: None, is_closing: false };
        let (wanted, mut disk) = (Arc::new(Mutex::new(wanted)), Disk::new(dir));
        let (revision, mut revisions) = watch::channel(0);
        let (outcomes, tried) = watch::channel((0, Ok(())));
        let saver =
            Saver { wanted: wanted.clone(), revision, tried, found_journal: saved.has_journal };
        runtime.spawn(async move {
            while revisions.changed().await.is_ok() {
                let revision = *revisions.borrow_and_update();
                let (changes, at, whole) = {
                    let mut wanted = wanted.lock();
                    (std::mem::take(&mut wanted.changes), wanted.at, wanted.is_closing)
                };
                let attempt = threads::run(move || (disk.save(changes, at, whole), disk));
                let (outcome, returned) = attempt.await;
                disk = returned;
                let (_, before) = outcomes.send_replace((revision, outcome.clone()));
                let Err(error) = outcome else { continue };
                if before.is_ok() {
                    tracing::error!("{error}: a restart would undo the last changes of services");
                }
                sleep(RETRY_INTERVAL).await;
                revisions.mark_changed();
            }
        });
        saver
    }

    /// Names the records that the agent has started with. They are written with the first change.
    pub(super) fn begin_with(&self, records: impl IntoIterator<Item = (String, Record)>) {
        self.wanted.lock().changes.extend(records);
    }

    /// Begins to save these records and the time.
    pub(super) fn save(&self, changes: impl IntoIterator<Item = (String, Record)>) {
        let mut wanted = self.wanted.lock();
        wanted.changes.extend(changes);
        (wanted.at, wanted.made) = (Timestamp::now(), Some(Instant::now()));
        self.revision.send_modify(|revision| *revision += 1);
    }

    pub(super) fn is_older_than(&self, age: Duration) -> bool {
        self.wanted.lock().made.is_none_or(|made| made.elapsed() >= age)
    }

    /// Waits for an attempt to save the newest changes, and returns its outcome.
    pub(super) async fn saved(&self) -> Result<(), String> {
        let (revision, mut tried) = (*self.revision.borrow(), self.tried.clone());
        let attempt = tried.wait_for(|(tried, _)| *tried >= revision).await;
        attempt.map_err(|_| "the agent is shutting down")?.1.clone()
    }

    /// Replaces the journal with a whole file, and appends no more.
    pub(super) async fn close(&self) {
        self.wanted.lock().is_closing = true;
        if *self.revision.borrow() == 0 && !self.found_journal {
            return;
        }
        self.revision.send_modify(|revision| *revision += 1);
        let saved = timeout(CLOSE_WAIT, self.saved()).await;
        if let Err(error) = saved.unwrap_or_else(|_| Err("the disk takes too long".to_owned())) {
            tracing::warn!("the services were not saved again at the end: {error}");
        }
    }
}

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long a disk can delay the end of the agent.
const CLOSE_WAIT: Duration = Duration::from_secs(3);
