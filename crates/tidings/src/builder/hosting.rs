//! Chooses the runtime on which a node runs.

use std::io;
use std::sync::Arc;

use tokio::runtime::Handle;
use tracing::Span;

use super::Builder;
use crate::errors::StartError;
use crate::host::runtime::Hold;

impl Builder {
    /// Runs the node on a thread of its own, so that it answers its peers however busy the program
    /// is. Otherwise it takes turns with the program's tasks, and looks like a failing host if they
    /// keep it waiting. A node that is started outside tokio always gets a thread.
    ///
    /// Every method, future and stream of the node then works on any executor, and under a plain
    /// `block_on`. The thread ends with the node, and does not keep the process alive. So call
    /// [`Node::leave`](crate::Node::leave) and [`Node::stop`](crate::Node::stop) before `main` ends.
    ///
    /// Your [transport](Builder::transport) runs on the node's runtime, and your
    /// [merge function](Builder::merge) in the task that reads or writes the key.
    ///
    /// The thread is named `tidings-node`. The filter of a query, and whatever reads a watch or
    /// questions, runs in your own task. You can drop any value of the node on any thread.
    ///
    /// A node on its own thread stays healthy while the program hangs, and goes on renewing its
    /// leases. If peers must notice a hang, let the program itself keep rewriting a key that has a
    /// TTL.
    ///
    /// On a `testing::Network` this has no effect, so tests keep their virtual time.
    pub fn own_thread(mut self) -> Builder {
        self.wants_thread = true;
        self
    }

    pub(super) fn choose_runtime(&self, span: &Span) -> Result<Arc<Hold>, StartError> {
        let refused = |source: io::Error| StartError::System { what: "a runtime", source };

        #[cfg(feature = "testing")]
        if self.network.is_some() {
            let advice = "a test network runs on the clock of tokio, so use `#[tokio::test]`";
            let current = Handle::try_current().map_err(|_| refused(io::Error::other(advice)))?;
            return Ok(Hold::program(current));
        }

        match Handle::try_current() {
            Ok(current) if !self.wants_thread => Ok(Hold::program(current)),
            _ => Hold::own_thread(span).map_err(refused),
        }
    }
}
