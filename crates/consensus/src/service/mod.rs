//! The consensus of one node: requests, the duties of a voter, and operations.

use std::sync::Arc;
use std::time::Duration;

use crate::Error;
use crate::cluster::{Cluster, Stream};
use crate::model::*;
use crate::raft::{Location, Tasks};

pub struct Settings {
    /// Where a voter keeps its log. Other nodes have none.
    pub voter: Option<Location>,
    /// The configured strong prefixes. An empty one covers all keys.
    pub prefixes: Vec<Bytes>,
    /// What was last given to [`Cluster::remember`].
    pub remembered: Option<Vec<u8>>,
    /// 100 ms, or five times that in a wide network. All other times are multiples of it.
    pub heartbeat: Duration,
    /// How long a voter must be both failed and silent before a spare replaces it.
    pub replace_after: Duration,
    /// Entries between two snapshots.
    pub snapshot_entries: u64,
    /// A planted fault: voters answer linearizable reads from their own copy.
    #[cfg(feature = "_trials")]
    pub stale_reads: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            voter: None,
            prefixes: Vec::new(),
            remembered: None,
            heartbeat: Duration::from_millis(100),
            replace_after: Duration::from_secs(600),
            snapshot_entries: 10_000,
            #[cfg(feature = "_trials")]
            stale_reads: false,
        }
    }
}

/// Where the keys of a scope live. Configured and closing prefixes count as strong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Gossip,
    Strong,
    /// Only for a prefix: it contains a strong one, and other keys too.
    Both,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    Linearizable,
    /// Linearizable if there is a quorum; otherwise the copy of any voter.
    Preferred,
    /// The copy of any voter.
    Stale,
}

/// A blocking query: waits at most `limit` for a change after `index`, and then reads. If the
/// quorum is lost, a linearizable one fails before the leader can end a session of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    pub index: u64,
    pub limit: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionScope {
    All,
    One(SessionId),
    Node(String),
}

/// For metrics: what this node knows without asking.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Requests that began on this node, and those of them that failed in these two ways.
    pub requests: u64,
    pub no_quorum: u64,
    pub outcome_unknown: u64,
    pub voter: Option<VoterCounters>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterCounters {
    pub leads: bool,
    pub has_leader: bool,
    pub term: u64,
    pub last: u64,
    pub applied: u64,
    pub voters: u64,
    /// On the leader: the voters that have not answered for some seconds.
    pub silent: u64,
    pub keys: u64,
    pub sessions: u64,
    pub bytes: u64,
}

/// A cheap handle. On a node that is no voter, nothing runs until a request arrives.
///
/// Without a quorum, every request fails within 28 heartbeats.
#[derive(Clone)]
pub struct Consensus {}

impl Consensus {
    /// Fails only if the remembered record is unreadable. A voter opens its file first; if that
    /// fails, it raises an alarm and runs as any other node.
    pub async fn start(
        cluster: Arc<dyn Cluster>,
        tasks: Tasks,
        settings: Settings,
    ) -> Result<Consensus, String> {
        Ok(Consensus {})
    }
    /// Hands over the leadership, closes the file and ends all tasks. `Tasks::end` is a crash.
    pub async fn stop(&self) {}
    /// Serves a stream that another node has opened, until it ends. Dropping the future closes it.
    pub async fn serve(&self, stream: Stream) {}
    /// Takes a record of [`Cluster::publish`], whenever gossip has a new one, and at the start.
    pub fn learn(&self, record: &[u8]) {}

    /// This is cheap, and takes no lock in a cluster without strong prefixes.
    pub fn place(&self, key: &[u8], is_prefix: bool) -> Place {
        Place::Gossip
    }
    /// Completes when the answers of `place` may have changed since this call.
    pub fn next_places(&self) -> impl Future<Output = ()> + Send + use<> {
        std::future::pending()
    }
    /// Whether this node knows a log, is a voter, or has configured prefixes.
    pub fn is_used(&self) -> bool {
        false
    }
    pub fn counters(&self) -> Counters {
        Counters::default()
    }

    /// A transaction that only reads and checks writes nothing to the log.
    pub async fn transact(&self, operations: Vec<Operation>) -> Result<Transacted, Error> {
        todo!()
    }
    /// For a scope in `Place::Both`, this gives the strong part.
    pub async fn read(
        &self,
        scope: Scope,
        consistency: Consistency,
        wait: Option<Wait>,
    ) -> Result<Listing, Error> {
        todo!()
    }
    /// Refuses a node that is not alive, and checks that are missing or critical, as `Invalid`.
    pub async fn create_session(&self, spec: SessionSpec) -> Result<Arc<Session>, Error> {
        todo!()
    }
    /// Fails with `UnknownSession` if the session has ended.
    pub async fn renew_session(&self, id: SessionId) -> Result<Arc<Session>, Error> {
        todo!()
    }
    pub async fn destroy_session(&self, id: SessionId) -> Result<(), Error> {
        todo!()
    }
    pub async fn sessions(
        &self,
        scope: SessionScope,
        consistency: Consistency,
        wait: Option<Wait>,
    ) -> Result<Sessions, Error> {
        todo!()
    }

    /// Asks all voters and spares, so it works without a quorum too.
    pub async fn status(&self) -> Result<Status, Error> {
        todo!()
    }
    /// Founds the log, and opens the configured prefixes of this node and of the voters. Repeating
    /// an interrupted call resumes it; after a complete one, it fails with `Conflict`.
    pub async fn init(&self, voters: Vec<String>, import: bool) -> Result<Status, Error> {
        todo!()
    }
    /// Returns how many gossip keys it has imported.
    pub async fn add_prefix(&self, prefix: Bytes, import: bool) -> Result<u64, Error> {
        todo!()
    }
    pub async fn cancel_prefix(&self, prefix: Bytes) -> Result<(), Error> {
        todo!()
    }
    pub async fn set_voters(&self, voters: Vec<String>) -> Result<Status, Error> {
        todo!()
    }
    /// A linearizable copy of the state, as a file with a version and a checksum.
    pub async fn backup(&self) -> Result<Vec<u8>, Error> {
        todo!()
    }
    /// The same kind of file, without a quorum: all entries of the most advanced voter that answers.
    /// Also returns its name.
    pub async fn salvage(&self) -> Result<(String, Vec<u8>), Error> {
        todo!()
    }
    /// Founds a successor log with the content of a backup. Without `force`, it fails with
    /// `Conflict` while the present log has a quorum.
    pub async fn recover(
        &self,
        voters: Vec<String>,
        backup: Vec<u8>,
        force: bool,
    ) -> Result<Recovered, Error> {
        todo!()
    }
}
