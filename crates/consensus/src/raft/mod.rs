//! Runs openraft. No type of openraft leaves this module, reaches the disk or crosses the network.

#[allow(private_interfaces, reason = "its aliases of the types of openraft name `Types`")]
mod format;
mod freshness;
mod network;
mod replica;
mod runtime;
mod storage;

pub(crate) use network::Peers;
#[cfg(feature = "_trials")]
pub use network::decode_message;
#[cfg(feature = "_trials")]
pub(crate) use network::heartbeat;
pub(crate) use replica::{RaftError, Replica, ReplicaStatus, Timing};
pub use runtime::{Gate, Tasks};
#[cfg(feature = "testing")]
pub use storage::MemoryDisk;
#[cfg(all(feature = "disk", feature = "_trials"))]
pub use storage::trials as file_trials;
pub use storage::{Location, Store};

use crate::Error;
use crate::model::{Command, Outcome, VoterId};

openraft::declare_raft_types!(
    /// The `Node` of a voter is the name of its member.
    pub(crate) Types:
        D = std::sync::Arc<Command>,
        R = Result<Outcome, Error>,
        NodeId = VoterId,
        Node = String,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, VoterId>,
        AsyncRuntime = runtime::Runtime,
);

type Raft = openraft::Raft<Types, storage::StateMachine>;
