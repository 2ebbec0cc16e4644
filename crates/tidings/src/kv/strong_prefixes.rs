//! Keeps a program away from the keys of the Raft log, even if its build has no consensus.
//!
//! Gossip does not hold these keys. A read would find none, and no agent would see a write.

use tidings_proto::View;
use tidings_proto::base::policy::{DEFAULT_KEYSPACE, LOGS};
use tidings_proto::io::{Command, CommandError};
use tidings_proto::wire::record::{Bytes, Wire, record};

use crate::driver::Handle;
use crate::errors::Error;

// The record that the leader of a log spreads. The crate `tidings-consensus` defines its format.
struct LogRecord {
    founding: FoundingRecord,
    position: u64,
    voters: Vec<VoterRecord>,
    prefixes: Vec<PrefixRecord>,
}

struct FoundingRecord {
    log: [u8; 8],
    base: u64,
    voters: Vec<VoterRecord>,
    predecessors: Vec<[u8; 8]>,
    inherited: Vec<Bytes>,
}

struct VoterRecord {
    name: String,
    id: [u8; 8],
}

struct PrefixRecord {
    bytes: Bytes,
    open: bool,
}

record!(LogRecord { founding, position, voters, prefixes });
record!(FoundingRecord { log, base, voters, predecessors, inherited });
record!(VoterRecord { name, id });
record!(PrefixRecord { bytes, open });

/// Fails if this key, or this prefix of keys, is under an open strong prefix. Until a prefix opens,
/// gossip still has its keys.
pub(super) fn check_read(view: &View<'_>, keyspace: &str, key: &[u8]) -> Result<(), CommandError> {
    if keyspace != DEFAULT_KEYSPACE {
        return Ok(());
    }
    check_outside(prefixes(view).iter().filter(|prefix| prefix.open), key)
}

pub(super) async fn check_write(node: &Handle, command: &Command) -> Result<(), Error> {
    let keys: Vec<Vec<u8>> = match command {
        Command::Write { keyspace, writes } | Command::WriteWith { keyspace, writes, .. }
            if keyspace == DEFAULT_KEYSPACE =>
        {
            writes.iter().map(|(key, _)| key.clone()).collect()
        }
        Command::Update { keyspace, key, .. } if keyspace == DEFAULT_KEYSPACE => vec![key.clone()],
        _ => return Ok(()),
    };

    let prefixes = node.query(|view, _| prefixes(view)).await?;
    Ok(keys.iter().try_for_each(|key| check_outside(&prefixes, key))?)
}

fn check_outside<'a>(
    prefixes: impl IntoIterator<Item = &'a PrefixRecord>,
    key: &[u8],
) -> Result<(), CommandError> {
    match prefixes.into_iter().any(|prefix| key.starts_with(&prefix.bytes)) {
        true => Err(CommandError::StrongKey { key: key.to_vec() }),
        false => Ok(()),
    }
}

fn prefixes(view: &View<'_>) -> Vec<PrefixRecord> {
    let records = view.entries(LOGS, b"").filter_map(|entry| entry.value);
    records.flat_map(|record| prefixes_in(&record)).collect()
}

fn prefixes_in(record: &[u8]) -> Vec<PrefixRecord> {
    let decoded = record.strip_prefix(&[RECORD_VERSION]).map(LogRecord::decode);
    let Some(Ok(log)) = decoded else {
        tracing::debug!("gossip has a record of a Raft log that this release cannot read");
        return Vec::new();
    };

    let inherited = log.founding.inherited.into_iter();
    inherited.map(|bytes| PrefixRecord { bytes, open: true }).chain(log.prefixes).collect()
}

const RECORD_VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::Network;

    #[tokio::test(start_paused = true)]
    async fn a_node_without_prefixes_of_its_own_finds_those_of_a_real_log() {
        let network = Network::seeded(1);
        let voter = network.node("a").voter().data_dir("data").strong("service/");
        let voter = voter.start().await.unwrap();
        voter.strong().init(["a"]).await.unwrap();
        voter.strong().set("service/web/limit", "250").await.unwrap();

        let program = network.node("b").start().await.unwrap();
        program.joined().await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;

        let key = b"service/web/limit".to_vec();
        let refusal = Error::Refused(CommandError::StrongKey { key: key.clone() });
        for value in [None, Some(b"500".to_vec())] {
            let writes = vec![(b"other".to_vec(), None), (key.clone(), value)];
            let command = Command::Write { keyspace: "kv".to_owned(), writes };
            assert_eq!(check_write(&program.handle, &command).await, Err(refusal.clone()));
        }

        let keys = program.keyspace("kv");
        assert_eq!(keys.get(&key).await, Err(refusal));
        assert!(keys.list("service/").await.is_err() && keys.watch("service/web").await.is_err());
        assert_eq!(keys.get("services").await, Ok(None));
        assert_eq!(program.keyspace("other").get(&key).await, Ok(None));
    }
}
