//! Measures the free space of the data directory, without waiting long for a disk that hangs.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tidings::threads;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use crate::os;

const WAIT: Duration = Duration::from_millis(100);

pub(super) struct FreeSpace {
    /// Locked during a measurement, so that a disk that hangs holds only one thread.
    folder: Option<Arc<Mutex<PathBuf>>>,
    last: watch::Sender<Option<u64>>,
}

impl FreeSpace {
    pub(super) fn new(folder: Option<PathBuf>) -> FreeSpace {
        let folder = folder.map(|it| Arc::new(Mutex::new(it)));
        FreeSpace { folder, last: watch::Sender::default() }
    }

    /// `None` if it is unknown. A directory that is gone has an alarm of its own.
    pub(super) async fn bytes(&self) -> Option<u64> {
        if let Ok(folder) = self.folder.clone()?.try_lock_owned() {
            let last = self.last.clone();
            let measuring = threads::run(move || last.send_replace(os::free_bytes(&folder)));
            let _ = timeout(WAIT, measuring).await; // otherwise the last result serves
        }
        *self.last.borrow()
    }
}
