//! Runs the crate `tidings-consensus` on a node. This exists for the agent, so any release may
//! change it.

mod options;

use tidings_consensus::Consensus;

pub(crate) use self::options::Options;
pub use self::options::parse_prefix;
use crate::node::Node;

impl Node {
    /// Sessions, strong keys and the operations on the Raft log. This exists for the agent, so any
    /// release may change it.
    #[doc(hidden)]
    pub fn consensus(&self) -> &Consensus {
        self.shared().consensus.get().expect("the start has set it")
    }
}
