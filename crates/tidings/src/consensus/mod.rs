//! Runs the crate `tidings-consensus` on a node. This exists for the agent, so any release may
//! change it.
//!
//! | module | contains |
//! |---|---|
//! | `options` | the methods of the builder |
//! | `start` | the start, and the settings that follow from those of the node |
//! | `cluster` | the node as consensus sees it |
//! | `streams` | the protocol of consensus among the lasting streams |
//! | `parties` | the rights that roles give, and the report of what exceeds them |
//! | `gossip` | the records of logs, rings, and Consul's keys on their way into the log |
//! | `known` | the format of what a node remembers |
//! | `attachment` | the part that runs in the node's loop |
//! | `hidden` | the search for gossip keys that strong prefixes hide |

mod attachment;
mod cluster;
mod gossip;
mod hidden;
mod known;
mod options;
mod parties;
mod start;
mod streams;

use tidings_consensus::Consensus;

pub(crate) use self::attachment::{Attached, Attachment};
#[cfg(feature = "store")]
pub(crate) use self::gossip::publish_ring;
pub(crate) use self::options::Options;
pub use self::options::parse_prefix;
#[cfg(feature = "store")]
pub(crate) use self::parties::Rejections;
use crate::node::Node;

impl Node {
    /// Sessions, strong keys and the operations on the Raft log. This exists for the agent, so any
    /// release may change it.
    #[doc(hidden)]
    pub fn consensus(&self) -> &Consensus {
        self.shared().consensus.get().expect("the start has set it")
    }

    /// Hands over the leadership and frees the voter's file.
    pub(crate) async fn stop_consensus(&self) {
        if let Some(consensus) = self.shared().consensus.get() {
            consensus.stop().await;
        }
        // A stream that is refused shows its sender that nothing happened. One that ends does not.
        self.shared().streams.close();
    }
}
