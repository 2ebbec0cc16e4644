//! Keeps the combined statuses of external checks in the data directory.
//!
//! Results end with their checker's run. Without this file, an agent that restarts while the checkers
//! are down would show the registered status, and so offer a dead service.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidings::Node;
use tidings::services::Health;

const FILE: &str = "external-checks.json";
const VERSION: u32 = 1;
/// The shortest time between two writes.
const PAUSE: Duration = Duration::from_secs(1);

/// By a hash of the check's node, id and definition.
type Statuses = BTreeMap<u64, Health>;

#[derive(Serialize, Deserialize)]
struct Content {
    version: u32,
    statuses: BTreeMap<u64, String>,
}

/// Restores the statuses, and stores their changes until the node stops.
pub(super) async fn keep(node: &Node, data_dir: &Path) {
    let path = data_dir.join(FILE);
    // The checkers usually report soon, so damage must not stop a start.
    let stored = read(&path).unwrap_or_else(|error| {
        tracing::warn!("{}: {error}: external checks begin as registered", path.display());
        Statuses::new()
    });

    if !stored.is_empty() {
        node.catalog().restore_statuses(stored.clone());
        // The catalog shows them at the end of this turn. A node that has stopped shows nothing.
        let _ = node.query(|_, _| ()).await;
    }
    let (node, saving) = (node.clone(), keep_saving(node.clone(), path, stored));
    tokio::spawn(async move {
        tokio::select! {
            _ = node.stopped() => {}
            () = saving => {}
        }
    });
}

async fn keep_saving(node: Node, path: PathBuf, mut stored: Statuses) {
    let mut changes = node.catalog().follow_statuses().await;
    let mut has_failed = false;
    loop {
        let statuses = node.catalog().checkers(|all| all.last_statuses());
        if statuses != stored {
            let (file, content) = (path.clone(), encode(&statuses));
            let written = tidings::threads::run(move || tidings_files::replace(&file, &content));
            let fault = written.await.err();
            if let Some(error) = fault.as_ref().filter(|_| !has_failed) {
                tracing::warn!("{}: {error}: the agent keeps trying", path.display());
            }

            has_failed = fault.is_some();
            stored = if has_failed { stored } else { statuses };
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        if changes.changed().await.is_err() {
            return; // the node has ended
        }
    }
}

fn read(path: &Path) -> io::Result<Statuses> {
    let statuses = crate::versioned::read(path, VERSION)?.map_or_default(|it: Content| it.statuses);
    let parse = |(check, status): (u64, String)| Some((check, Health::parse(&status)?));
    statuses.into_iter().map(parse).collect::<Option<_>>().ok_or(ErrorKind::InvalidData.into())
}

fn encode(statuses: &Statuses) -> Vec<u8> {
    let statuses = statuses.iter().map(|(check, it)| (*check, it.as_str().to_owned())).collect();
    serde_json::to_vec(&Content { version: VERSION, statuses }).expect("numbers and texts are JSON")
}
