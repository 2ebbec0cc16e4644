//! Reads the Raft log for a viewer, who would rather see an old copy than wait for a quorum.

use std::time::Duration;

use tidings_consensus::Error;
use tidings_consensus::service::Consistency;
use tokio::time::timeout;

/// Together, these stay below a second.
const QUORUM_WAIT: Duration = Duration::from_millis(450);
const COPY_WAIT: Duration = Duration::from_millis(450);

/// The reads for one answer.
#[derive(Default)]
pub(crate) struct Hurried {
    /// No quorum has answered in time, so the reads go to any voter.
    pub(crate) is_stale: bool,
}

impl Hurried {
    pub(crate) async fn read<T, F: Future<Output = Result<T, Error>>>(
        &mut self,
        read: impl Fn(Consistency) -> F,
    ) -> Result<T, Error> {
        if !self.is_stale {
            match timeout(QUORUM_WAIT, read(Consistency::Linearizable)).await {
                Err(_) | Ok(Err(Error::NoQuorum { .. })) => self.is_stale = true,
                Ok(result) => return result,
            }
        }
        let late = || Error::Blocked { reason: "no voter has answered in time".to_owned() };
        timeout(COPY_WAIT, read(Consistency::Stale)).await.unwrap_or_else(|_| Err(late()))
    }
}
