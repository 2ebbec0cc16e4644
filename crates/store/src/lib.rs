//! The partitioned store: a ring of owners, quorums, hints, repair and the removal of tombstones.
//!
//! [`Store`] is a state machine. It has no clock, no sockets and no random source, and reads its
//! disk only through [`Disk`]. `design/store.md` explains its rules. Each module uses only
//! those above it:
//!
//! | module | contains |
//! |---|---|
//! | [`limits`], `config` | what is fixed, and what is chosen |
//! | [`glob`] | the patterns that select keys |
//! | [`slot`] | where a key belongs |
//! | [`key`] | the databases, and the names that keep their keys apart |
//! | [`access`] | the logins of clients, and their rights |
//! | [`ring`] | who owns each partition, and the steps of a change |
//! | [`record`] | what is stored for a key, and how two copies merge |
//! | [`io`], [`transaction`] | inputs, outputs, commands and their results |
//! | [`outlook`] | what the reports of all members show together |
//! | `disk` | the files of a node; only with the feature `disk`, and used only by the driver |
//! | `receipts` | the results of ordered commands that may be sent again |
//! | `message`, `ballot`, `abridged` | what nodes send to each other |
//! | `lies` | packets that no honest node sends; only for tests |
//! | `shelf` | the records of this node: the disk, the writes that wait for it, their sums and their index |
//! | `node` | the state of this node, its calls to others, and its answers to theirs |
//! | `order` | the leader that puts the commands of a partition into one order |
//! | `request` | reads and writes of clients |
//! | `upkeep` | the work in the background: hints, repair, moves, and the removal of tombstones |
//! | `store` | runs requests and upkeep as tasks |

mod abridged;
pub mod access;
mod ballot;
mod config;
#[cfg(feature = "disk")]
pub mod disk;
pub mod glob;
pub mod io;
pub mod key;
#[cfg(feature = "_trials")]
mod lies;
pub mod limits;
mod message;
mod node;
mod order;
pub mod outlook;
mod receipts;
pub mod record;
mod request;
pub mod ring;
mod shelf;
pub mod slot;
mod store;
pub mod transaction;
mod upkeep;

#[cfg(feature = "_trials")]
pub use ballot::{pending_rank, pending_records};
pub use config::{Config, Fault};
pub use io::Disk;
#[cfg(feature = "_trials")]
pub use lies::Lie;
pub use message::sender_of;
#[cfg(feature = "_trials")]
pub use node::vouched_time;
#[cfg(feature = "_trials")]
pub use shelf::audit::{audit, parse_as_ledger};
pub use store::Store;
pub use tidings_proto::wire::record::{Bytes, Wire};
