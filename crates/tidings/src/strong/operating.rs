//! Founding the log, changing its voters and prefixes, and its status.

use tidings_consensus::model::{self, Bytes};

use super::error::text;
use super::{Error, Strong};
use crate::consensus::parse_prefix;

/// The state of the Raft log. The numbers are those of the leader, or without one of the most
/// advanced voter that answers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The id of the log.
    pub log: String,
    /// The name of the voter that leads; `None` without a quorum.
    pub leader: Option<String>,
    /// Voters, learners and spares, in the order of their names.
    pub voters: Vec<Voter>,
    /// The strong prefixes.
    pub prefixes: Vec<Prefix>,
    /// Raft's term, which rises with each election.
    pub term: u64,
    /// The index of the last entry that was applied.
    pub index: u64,
    /// The number of strong keys.
    pub keys: u64,
    /// The number of sessions. Each [`Lock`](super::Lock) has one, also while it waits.
    pub sessions: u64,
    /// The size of keys and sessions, which cannot grow beyond 256 MiB.
    pub bytes: u64,
    /// No lock is granted, because the log was recovered a short time ago.
    pub withholds_locks: bool,
    /// What an operator has to do, if the log has no quorum or was rolled back.
    pub remedy: Option<String>,
}

/// A node that was started with [`Builder::voter`](crate::Builder::voter).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Voter {
    /// The name of the node.
    pub name: String,
    /// What it does now.
    pub role: Role,
    /// Why it takes no part, such as "does not answer"; `None` if it works.
    pub trouble: Option<String>,
}

/// What a [`Voter`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Role {
    /// It orders all writes.
    Leader,
    /// It keeps the log, and votes.
    Follower,
    /// It catches up, and votes afterwards.
    Learner,
    /// It is not needed until a voter has to be replaced.
    Spare,
}

/// A strong prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Prefix {
    /// As in [`Builder::strong`](crate::Builder::strong): `/` stands for all keys.
    pub text: String,
    /// False while it is being added. Nobody can write under it then.
    pub open: bool,
}

impl Strong {
    /// Founds the log with the voters of these names, and opens the prefixes of
    /// [`Builder::strong`](crate::Builder::strong). All members must be running and know each other.
    ///
    /// Call this once in the life of a cluster, and not at each start: nodes that have lost their
    /// disks during a partition would found a second log. Repeating an interrupted call resumes it.
    /// After a complete one, it fails with [`Error::Conflict`] and changes nothing.
    pub async fn init(
        &self,
        voters: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Status, Error> {
        self.found(voters.into_iter().map(Into::into).collect(), false).await
    }

    /// As [`Strong::init`], and moves the keys that gossip has under the prefixes into the log.
    pub async fn init_and_import(
        &self,
        voters: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Status, Error> {
        self.found(voters.into_iter().map(Into::into).collect(), true).await
    }

    async fn found(&self, voters: Vec<String>, import: bool) -> Result<Status, Error> {
        let joined = self.node.joined_within(JOIN_WAIT).await;
        joined.map_err(|error| Error::Blocked { reason: error.to_string() })?;
        self.hosted(self.consensus().init(voters, import)).await.map(Status::of)
    }

    /// Asks all voters, so it works without a quorum too.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let network = tidings::testing::Network::seeded(1);
    /// # let node = network.node("a").voter().data_dir("data").strong("/").start().await?;
    /// # node.joined().await?;
    /// # node.strong().init(["a"]).await?;
    /// let status = node.strong().status().await?;
    /// assert_eq!(status.leader.as_deref(), Some("a"));
    /// assert!(status.voters.iter().all(|voter| voter.trouble.is_none()));
    /// # Ok(()) }
    /// ```
    pub async fn status(&self) -> Result<Status, Error> {
        self.hosted(self.consensus().status()).await.map(Status::of)
    }

    /// Makes exactly the nodes of these names the voters. Each was started with
    /// [`Builder::voter`](crate::Builder::voter).
    pub async fn set_voters(
        &self,
        voters: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Status, Error> {
        let voters = voters.into_iter().map(Into::into).collect();
        self.hosted(self.consensus().set_voters(voters)).await.map(Status::of)
    }

    /// Replaces a log that all its voters have lost by an empty one with these voters and the same
    /// prefixes. No lock is granted for a minute, so that former holders notice their loss first.
    ///
    /// This fails with [`Error::Conflict`] and changes nothing if a voter has a copy of the log, or
    /// may have one because it neither answers nor has left.
    pub async fn recover_empty(
        &self,
        voters: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Status, Error> {
        let voters = voters.into_iter().map(Into::into).collect();
        let recovered = self.hosted(self.consensus().recover_empty(voters, false)).await;
        recovered.map(|recovered| Status::of(recovered.status))
    }

    /// Makes the keys under a prefix strong, for good. All members must confirm it. This fails if
    /// the keyspace `kv` has keys there: then use [`Strong::import_prefix`].
    pub async fn add_prefix(&self, prefix: &str) -> Result<(), Error> {
        self.hosted(self.consensus().add_prefix(parse(prefix)?, false)).await.map(drop)
    }

    /// As [`Strong::add_prefix`], but moves the keys of the keyspace `kv` under this prefix into the
    /// log. Returns their number.
    pub async fn import_prefix(&self, prefix: &str) -> Result<u64, Error> {
        self.hosted(self.consensus().add_prefix(parse(prefix)?, true)).await
    }

    /// Takes back the addition of a prefix that has not opened.
    pub async fn cancel_prefix(&self, prefix: &str) -> Result<(), Error> {
        self.hosted(self.consensus().cancel_prefix(parse(prefix)?)).await
    }
}

impl Status {
    fn of(status: model::Status) -> Status {
        let voter = |it: model::VoterStatus| Voter {
            name: it.voter.name,
            role: match it.role {
                model::Role::Leader => Role::Leader,
                model::Role::Follower => Role::Follower,
                model::Role::Learner => Role::Learner,
                model::Role::Spare => Role::Spare,
            },
            trouble: it.trouble.map(|trouble| trouble.to_string()),
        };
        let prefix = |it: model::Prefix| Prefix {
            text: if it.bytes.is_empty() { "/".to_owned() } else { text(&it.bytes) },
            open: it.open,
        };
        Status {
            log: status.log.to_string(),
            leader: status.leader,
            voters: status.voters.into_iter().map(voter).collect(),
            prefixes: status.prefixes.into_iter().map(prefix).collect(),
            term: status.term,
            index: status.index,
            keys: status.keys,
            sessions: status.sessions,
            bytes: status.bytes,
            withholds_locks: status.withholds_locks,
            remedy: status.remedy,
        }
    }
}

fn parse(prefix: &str) -> Result<Bytes, Error> {
    parse_prefix(prefix).map_err(|refused| Error::Invalid { reason: refused.to_string() })
}

/// How long `init` waits for its node to join.
const JOIN_WAIT: std::time::Duration = std::time::Duration::from_secs(3);
