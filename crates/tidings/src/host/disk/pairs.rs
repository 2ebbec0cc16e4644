//! Hands the pairs of a data directory to the core one by one, so that they are never all in memory
//! beside the entries that are made of them.

use std::fmt;

use tidings_proto::state::disk::DiskPair;

use crate::errors::DataDirFault;

/// Ends early if the disk fails, so call [`StoredPairs::finish`] before you use what was read.
pub(crate) struct StoredPairs {
    source: Box<dyn Iterator<Item = Result<DiskPair, DataDirFault>> + Send>,
    outcome: Result<(), DataDirFault>,
}

impl StoredPairs {
    pub(crate) fn new(
        source: impl Iterator<Item = Result<DiskPair, DataDirFault>> + Send + 'static,
    ) -> StoredPairs {
        StoredPairs { source: Box::new(source), outcome: Ok(()) }
    }

    #[cfg(feature = "disk")]
    pub(super) fn followed_by(self, last: Option<DiskPair>) -> StoredPairs {
        StoredPairs { source: Box::new(self.source.chain(last.map(Ok))), ..self }
    }

    pub(crate) fn finish(self) -> Result<(), DataDirFault> {
        self.outcome
    }
}

impl Default for StoredPairs {
    fn default() -> StoredPairs {
        StoredPairs::new(std::iter::empty())
    }
}

impl Iterator for StoredPairs {
    type Item = DiskPair;

    fn next(&mut self) -> Option<DiskPair> {
        self.outcome.as_ref().ok()?;
        self.source.next()?.map_err(|fault| self.outcome = Err(fault)).ok()
    }
}

impl fmt::Debug for StoredPairs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredPairs").field("outcome", &self.outcome).finish_non_exhaustive()
    }
}
