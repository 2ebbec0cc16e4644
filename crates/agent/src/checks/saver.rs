//! Saves what was registered over HTTP in the background, and tries again until that succeeds. So a
//! disk that is full or hangs delays no check, and keeps no service in use.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::saved;

#[derive(Debug)]
pub(super) struct Saver {
    /// The newest document and its revision. It replaces one that is not saved yet.
    wanted: watch::Sender<(u64, Arc<Value>)>,
    /// The revision of the last attempt, and its outcome.
    tried: watch::Receiver<(u64, Result<(), String>)>,
    /// When the newest document was made.
    made: Mutex<Option<Instant>>,
}

impl Saver {
    pub(super) fn start(file: PathBuf, runtime: &Handle) -> Saver {
        let (wanted, mut documents) = watch::channel((0, Arc::default()));
        let (outcomes, tried) = watch::channel((0, Ok(())));
        runtime.spawn(async move {
            while documents.changed().await.is_ok() {
                let (revision, document) = documents.borrow_and_update().clone();
                let outcome = write(file.clone(), document).await;
                let (_, before) = outcomes.send_replace((revision, outcome.clone()));
                let Err(error) = outcome else { continue };
                if before.is_ok() {
                    tracing::error!("{error}: a restart would undo the last changes of services");
                }
                sleep(RETRY_INTERVAL).await;
                documents.mark_changed();
            }
        });
        Saver { wanted, tried, made: Mutex::default() }
    }

    pub(super) fn save(&self, mut document: Value) {
        document["saved_at"] = jiff::Timestamp::now().to_string().into();
        *self.made.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        self.wanted.send_modify(|wanted| *wanted = (wanted.0 + 1, Arc::new(document)));
    }

    pub(super) fn is_older_than(&self, age: Duration) -> bool {
        let made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        made.is_none_or(|made| made.elapsed() >= age)
    }

    /// Waits for an attempt to save the newest document, and returns its outcome.
    pub(super) async fn saved(&self) -> Result<(), String> {
        let (revision, mut tried) = (self.wanted.borrow().0, self.tried.clone());
        let attempt = tried.wait_for(|(tried, _)| *tried >= revision).await;
        attempt.map_err(|_| "the agent is shutting down")?.1.clone()
    }
}

async fn write(file: PathBuf, document: Arc<Value>) -> Result<(), String> {
    let save =
        move || saved::save(&file, &document).map_err(|e| format!("{}: {e}", file.display()));
    spawn_blocking(save).await.map_err(|error| error.to_string())?
}

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
