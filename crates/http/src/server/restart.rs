//! What the main loop of the agent knows about its files, and whether it could start again with them.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidings::threads;
use tidings_server::config::fingerprints::Fingerprints;
use tidings_server::failure::Failure;
use tidings_server::verdict::facts::Settings;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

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
pub(crate) struct Outlook {
    /// Why the agent would not start.
    pub(crate) failure: Option<String>,
    pub(crate) warnings: Vec<String>,
}

pub(crate) const CHECK_WAIT: Duration = Duration::from_secs(3);

impl Restart {
    /// `check` reads the files as a start would.
    pub fn check_with(&self, check: impl Fn() -> Result<(), Failure> + Send + 'static) {
        self.check.get_or_init(|| Arc::new(Mutex::new(Box::new(check))));
    }

    pub(crate) async fn outlook(&self) -> Outlook {
        let mut warnings = Vec::new();
        let failure = timeout(CHECK_WAIT, self.failure()).await.unwrap_or_else(|_| {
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
        Outlook { failure: failure.or(refused), warnings }
    }

    async fn failure(&self) -> Option<String> {
        let check = Arc::clone(self.check.get()?).lock_owned().await;
        threads::run(move || check.as_ref()()).await.err().map(|failure| failure.to_string())
    }
}
