//! What the main loop of the agent knows about its files, and whether it could start again with them.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidings::{Error, Node, threads};
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use crate::config::fingerprints::Fingerprints;
use crate::failure::Failure;
use crate::verdict::facts::Settings;

type Check = Box<dyn Fn() -> Result<(), Failure> + Send>;

#[derive(Default)]
pub struct Restart {
    pub facts: watch::Sender<Settings>,
    /// As of the start, or of the last reload that has succeeded.
    pub files: watch::Sender<Fingerprints>,
    /// Locked while it runs, so that a file that hangs holds only one thread.
    check: OnceLock<Arc<Mutex<Check>>>,
}

/// What a restart would bring.
#[derive(Default, Serialize, Deserialize)]
pub struct Outlook {
    /// Why the agent would not start.
    pub failure: Option<String>,
    /// Why keys would be lost.
    pub loss: Option<String>,
    pub warnings: Vec<String>,
}

pub const CHECK_WAIT: Duration = Duration::from_secs(3);
/// Under load, the latest writes always need a moment to reach a member.
const COPY_WAIT: Duration = Duration::from_secs(1);

impl Restart {
    /// `check` reads the files as a start would.
    pub fn check_with(&self, check: impl Fn() -> Result<(), Failure> + Send + 'static) {
        self.check.get_or_init(|| Arc::new(Mutex::new(Box::new(check))));
    }

    pub async fn outlook(&self, node: &Node) -> Outlook {
        let mut warnings = Vec::new();
        let (failure, kept) = tokio::join!(timeout(CHECK_WAIT, self.failure()), keeps_keys(node));
        let failure = failure.unwrap_or_else(|_| {
            warnings
                .push("it could not read its files in time, so they are not checked".to_owned());
            None
        });

        let Settings { refusal, pending, .. } = self.facts.borrow().clone();
        // A start would take such files unchecked, even those of another cluster.
        let refused =
            refusal.map(|why| format!("it has refused these files at its last reload: {why}"));
        if !pending.is_empty() {
            warnings.push(format!("a restart changes {}", pending.join(", ")));
        }
        let loss = kept.err().map(|error| error.to_string());
        Outlook { failure: failure.or(refused), loss, warnings }
    }

    async fn failure(&self) -> Option<String> {
        let check = Arc::clone(self.check.get()?).lock_owned().await;
        threads::run(move || check.as_ref()()).await.err().map(|failure| failure.to_string())
    }
}

/// Succeeds if a disk or another member has the keys of this node.
async fn keeps_keys(node: &Node) -> Result<(), Error> {
    match node.query(|view, _| view.settings().durable || !view.synced()).await? {
        // A node that has not joined has accepted no write.
        true => Ok(()),
        false => node.await_copies(COPY_WAIT).await,
    }
}
