//! The plain data of consensus, with its encoding.

mod browse;
mod command;
mod directory;
mod keys;
mod list;
mod sessions;
mod status;

pub use browse::{Browsed, Glimpse, Lock, LockSearch, Locks, Pick};
pub use command::{Command, DecidedRing, Outcome};
pub use directory::{Directory, Founding, LogId, Prefix, Voter, VoterId};
pub use keys::{Age, Entry, Failed, Failure, Holder, Listing, Operation, Scope, Transacted};
pub use list::{List, Listed};
pub(crate) use list::{PIECE_BYTES, Pieces};
pub use sessions::{Behavior, Session, SessionId, SessionScope, SessionSpec, Sessions};
pub use status::{Loss, Recovered, Role, Status, VoterStatus, VoterTrouble};

pub use tidings_proto::wire::record::Bytes;
