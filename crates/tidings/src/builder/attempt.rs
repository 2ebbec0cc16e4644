//! Lets a start wait until an earlier one, which was dropped or has failed, has freed the directory.
//!
//! Threads close the files, and a `Drop` must not wait for them. Without this, a retry after a timeout
//! would find the directory in use.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::mutex::locked;

/// One call of `start`. It counts as abandoned if it is dropped before [`Attempt::succeed`].
pub(super) struct Attempt {
    dir: Option<PathBuf>,
    users: Vec<Users>,
}

/// Each thread that has files of the directory holds a receiver.
type Users = watch::Sender<()>;

impl Attempt {
    pub(super) async fn begin(dir: Option<&Path>) -> Attempt {
        let abandoned = locked(&ABANDONED).clone();
        let earlier = abandoned.into_iter().filter(|(used, _)| Some(used.as_path()) == dir);
        for users in Vec::from_iter(earlier.flat_map(|(_, users)| users)) {
            if !users.is_closed() && timeout(PATIENCE, users.closed()).await.is_err() {
                break; // the start goes on, and reports that the directory is in use
            }
        }
        Attempt { dir: dir.map(Path::to_owned), users: Vec::new() }
    }

    /// For a thread that is about to open files. It drops this when they are free.
    pub(super) fn new_user(&mut self) -> watch::Receiver<()> {
        let (users, user) = watch::channel(());
        self.include(users);
        user
    }

    pub(super) fn include(&mut self, users: Users) {
        self.users.push(users);
    }

    pub(super) fn succeed(mut self) {
        self.users.clear();
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut abandoned = locked(&ABANDONED);
        abandoned.extend(self.dir.take().map(|dir| (dir, std::mem::take(&mut self.users))));
        abandoned.retain(|(_, users)| !users.iter().all(Users::is_closed));
    }
}

static ABANDONED: Mutex<Vec<(PathBuf, Vec<Users>)>> = Mutex::new(Vec::new());

/// The store may check its files for 20 seconds before it notices the end of its node.
const PATIENCE: Duration = Duration::from_secs(60);
