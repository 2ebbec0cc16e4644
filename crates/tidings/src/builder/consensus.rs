//! The methods of the builder for consensus.

use std::sync::Arc;
use std::time::Duration;

use tidings_consensus::Settings;

use super::Builder;

impl Builder {
    /// Lets this node keep the Raft log, which holds locks and strong keys. It votes once it is
    /// named as a voter, and is a spare until then. The start fails without [`Builder::data_dir`].
    pub fn voter(mut self) -> Builder {
        self.consensus.voter = true;
        self
    }

    /// Gives the keys under this prefix, such as `locks/`, to the Raft log; `/` stands for all keys.
    /// The keyspace `kv` refuses to set them from then on. Give every node the same prefixes.
    pub fn strong(mut self, prefix: impl Into<String>) -> Builder {
        self.consensus.prefixes.push(prefix.into());
        self
    }

    /// How long a voter must have failed before a spare takes its place: ten minutes by default.
    /// The value of the leader counts, so give all voters and spares the same.
    pub fn replace_failed_voter_after(self, wait: Duration) -> Builder {
        self.tune_consensus(move |settings| settings.replace_after = wait)
    }

    /// The same after [`Node::leave`](crate::Node::leave), which a restart may follow: one minute by
    /// default. [`Node::retire`](crate::Node::retire) does not wait.
    pub fn replace_left_voter_after(self, wait: Duration) -> Builder {
        self.tune_consensus(move |settings| settings.replace_left_after = wait)
    }

    /// Changes the settings of consensus, in the order of the calls. This exists for the tests in
    /// this repository, so any release may change it.
    #[doc(hidden)]
    pub fn tune_consensus(
        mut self,
        tune: impl Fn(&mut Settings) + Send + Sync + 'static,
    ) -> Builder {
        self.consensus.tunings.push(Arc::new(tune));
        self
    }
}
