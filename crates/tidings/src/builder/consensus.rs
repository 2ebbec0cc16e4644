//! The methods of the builder for consensus.

use std::sync::Arc;
use std::time::Duration;

use tidings_consensus::Settings;
use tidings_consensus::access::Secret;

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

    /// Sends the secret of an ACL token with each request for strong keys, locks and the store.
    /// Agents with `acl_recheck = "require"` serve no such request without one. It is sent only
    /// while this node requires [signatures](crate::signatures).
    pub fn token(self, secret: impl AsRef<[u8]>) -> Builder {
        let secret = Secret { text: secret.as_ref().into() };
        self.send_tokens().tune_consensus(move |it| it.access.set_own(Some(secret.clone())))
    }

    /// Sends the tokens of clients. This exists for the agent, so any release may change it.
    #[doc(hidden)]
    pub fn send_tokens(self) -> Builder {
        self.tune_consensus(|settings| settings.access.sends = true)
    }

    /// Also requires them of other members. This exists for the agent, which has to resolve them.
    #[doc(hidden)]
    pub fn require_tokens(self) -> Builder {
        let builder = self.send_tokens();
        #[cfg(feature = "store")]
        let builder = builder.tune_store(|config| config.resolvers = Some(Arc::default()));
        builder.tune_consensus(|settings| settings.access.requires = true)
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
