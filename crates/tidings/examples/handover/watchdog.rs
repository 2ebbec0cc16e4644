//! Notices when shards stay without an owner, which needs the agreement of every worker.

use std::fmt;
use std::time::Duration;

use tidings::member_keys::MemberKeySnapshot;
use tidings::{Error, Member, Node};
use tokio::time::sleep;

use super::worker::{WORKER_TAG, owner};

/// Why a worker has ended before its shutdown.
#[derive(Debug)]
pub(crate) enum WorkerError {
    Node(Error),
    /// It may not hold shards although other workers may. While it runs, they cannot fail over.
    Excluded,
}

/// Warns of shards without an owner, and returns if this worker has to end.
pub(crate) async fn watch(node: &Node, shards: usize) -> Result<(), WorkerError> {
    // These add up intervals. A clock would count a pause of the process too, and end it afterwards.
    let mut excluded_for = Duration::ZERO;
    let mut unowned_for = Duration::ZERO;

    loop {
        sleep(INTERVAL).await;
        let take_over = node.take_over().await?;
        let keys = node.member_keys().snapshot();

        // Without a majority, no worker is ready, and ending this one would help nobody.
        let is_excluded = !take_over.may_hold && keys.having("ready").next().is_some();
        excluded_for = if is_excluded { excluded_for + INTERVAL } else { Duration::ZERO };
        if excluded_for >= PATIENCE {
            // An error that `main` returns is printed without its message.
            tracing::error!("{}", WorkerError::Excluded);
            return Err(WorkerError::Excluded);
        }

        let unowned = (0..shards).filter(|&shard| owner(&keys, shard).is_none()).count();
        let is_waiting = take_over.may_hold && unowned > 0;
        unowned_for = if is_waiting { unowned_for + INTERVAL } else { Duration::ZERO };
        if unowned_for >= PATIENCE {
            unowned_for = Duration::ZERO;
            let is_free = |member: &Member| take_over.free.iter().any(|free| free.id == member.id);
            warn_of_unowned(node, &keys, unowned, is_free);
        }
    }
}

fn warn_of_unowned(
    node: &Node,
    keys: &MemberKeySnapshot,
    unowned: usize,
    is_free: impl Fn(&Member) -> bool,
) {
    let members = node.members();
    let workers = members.iter().filter(|member| member.tag(WORKER_TAG).is_some());
    let absent = workers.filter(|worker| keys.get(&worker.name, "workers").is_none());
    let awaited =
        Vec::from_iter(absent.filter(|worker| !is_free(worker)).map(|worker| &worker.name));

    if awaited.is_empty() {
        tracing::warn!("{unowned} shards have no owner yet. They may still be loading");
        return;
    }
    tracing::warn!(
        "{unowned} shards have no owner, and wait for the workers {awaited:?}. Stop those that keep \
         crashing or losing their link, or do not call `hold_shards`. If they are down already, \
         look for another member whose disk refuses writes, and repair that disk"
    );
}

impl<E: Into<Error>> From<E> for WorkerError {
    fn from(error: E) -> WorkerError {
        WorkerError::Node(error.into())
    }
}

impl fmt::Display for WorkerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WorkerError::Node(error) => error.fmt(f),
            WorkerError::Excluded => write!(
                f,
                "this worker could not hold shards for {PATIENCE:?} although others can, so it \
                 ends and lets them take over: check its links, and the disks of all members"
            ),
        }
    }
}

impl std::error::Error for WorkerError {}

const INTERVAL: Duration = Duration::from_secs(5);
/// Longer than a restart or a failover takes among a few hundred members.
const PATIENCE: Duration = Duration::from_secs(60);
