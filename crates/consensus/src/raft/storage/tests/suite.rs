//! Openraft's own tests of a store.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::*;
use crate::raft::Types;

#[tokio::test(start_paused = true)]
async fn the_file_passes_the_suite_of_openraft() {
    run(Builder { is_real: true }).await;
}

#[tokio::test(start_paused = true)]
async fn the_disk_in_memory_passes_the_suite_of_openraft() {
    run(Builder { is_real: false }).await;
}

async fn run(builder: Builder) {
    Tasks::new([0; 32], None).run(Suite::test_all(builder)).await.unwrap().unwrap();
}

struct Builder {
    is_real: bool,
}

impl StoreBuilder<Types, Log, StateMachine, Option<TempDir>> for Builder {
    async fn build(&self) -> Result<(Option<TempDir>, Log, StateMachine), StorageError<Types>> {
        let directory = self.is_real.then(|| tempfile::tempdir().unwrap());
        let location = match &directory {
            Some(directory) => Location::Directory(directory.path().to_owned()),
            None => Location::Memory(MemoryDisk::default()),
        };
        let Running { log, applier, .. } = Running::start(&location, 1).await;
        Ok((directory, log, applier))
    }
}

impl From<u64> for VoterId {
    fn from(number: u64) -> VoterId {
        VoterId(number)
    }
}
