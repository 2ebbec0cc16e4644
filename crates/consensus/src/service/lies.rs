//! Requests that no honest node sends, for the tests of who may send what.

use std::sync::Arc;

use super::Consensus;
use super::messages::{Origin, Request, Task};
use super::survey::explain;
use super::times::LEASE_BEATS;
use crate::Error;
use crate::cluster::Lane;
use crate::model::{Command, Directory, VoterId};

/// Each names the log that the liar knows, and the voter id of its receiver.
#[derive(Clone, Debug)]
pub enum Lie {
    /// A message of Raft: the voter with this id leads in this term.
    Leads(VoterId, u64),
    Learn(Directory),
    Accept,
    Initialize,
    Discard,
    Salvage,
    Propose(Command),
    /// A sign of life of the node with this name.
    Lives(String),
    /// Asks the receiver to relay one of the last two.
    Relay(Box<Lie>),
    /// Claims to relay one of them for a voter.
    Relayed(Box<Lie>),
}

impl Consensus {
    /// Sends a request on the lane that is open to all. Fails unless the receiver takes it.
    pub async fn lie(&self, to: &str, lie: Lie) -> Result<(), Error> {
        let request = self.forge(to, lie)?;
        explain(to, self.0.ask(to, request, self.0.beats(4 * LEASE_BEATS)).await).map(drop)
    }

    fn forge(&self, to: &str, lie: Lie) -> Result<Request, Error> {
        let directory = self.0.directory()?;
        let listed = directory.voters.iter().find(|voter| voter.name == to);
        let (log, voter) = (directory.founding.log, listed.map_or(VoterId(0), |voter| voter.id));
        let task = |lie: Box<Lie>| match self.forge(to, *lie)? {
            Request::Leader { task, .. } => Ok(task),
            _ => Err(Error::Invalid { reason: "only a task can be relayed".to_owned() }),
        };
        let origin = Origin { is_checked: true, votes: true, operates: true, advances: true };
        Ok(match lie {
            Lie::Relay(lie) => Request::Relay { log, task: task(lie)?, secret: Default::default() },
            Lie::Relayed(lie) => Request::Relayed { log, task: task(lie)?, origin },
            Lie::Leads(leader, term) => {
                Request::Raft { log, voter, message: crate::raft::heartbeat(leader, term).into() }
            }
            Lie::Learn(directory) => Request::Learn(directory),
            Lie::Accept => Request::Accept { voter, founding: directory.founding.clone() },
            Lie::Initialize => Request::Initialize { log, voter },
            Lie::Discard => Request::Discard { log, voter, begun: true },
            Lie::Salvage => Request::Salvage { log, voter },
            Lie::Propose(it) => Request::Leader {
                log,
                task: Task::Propose(Arc::new(it)),
                secret: Default::default(),
            },
            Lie::Lives(node) => Request::Leader {
                log,
                task: Task::Contact { node, patient: false },
                secret: Default::default(),
            },
        })
    }

    /// Whether a member accepts a stream on this lane.
    pub async fn can_open(&self, to: &str, lane: Lane) -> bool {
        self.0.cluster.connect(to, lane).await.is_ok()
    }

    /// Takes a directory from nowhere, so that this node reports it to all who ask.
    pub fn believe(&self, directory: &Directory) {
        self.0.hear(directory);
    }
}
