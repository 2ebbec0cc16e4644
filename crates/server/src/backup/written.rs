//! The write that a record of a snapshot has saved. With it, a restore can yield to later writes.

use serde::{Deserialize, Serialize};
use tidings::NodeId;
use tidings::kv::{EntryView, Hlc};
use tidings_proto::base::clocks::Dot;
use tidings_proto::limits::VALUE_BYTES_MAX;
use tidings_proto::state::entry::read_merged;
use tidings_proto::wire::codec::SEQ_MAX;

use super::record::Blob;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Written {
    timestamp: u64,
    writer: String,
    seq: u64,
    /// The encoding of a value that merges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) state: Option<Blob>,
}

impl Written {
    /// `None` for an oversized value, which one write cannot bring back.
    pub(super) fn of(entry: &EntryView) -> Option<Box<Written>> {
        let value = entry.value.as_ref().filter(|value| value.len() <= VALUE_BYTES_MAX)?;
        Some(Box::new(Written {
            timestamp: entry.timestamp.0,
            writer: entry.dot.origin.to_string(),
            seq: entry.dot.seq,
            state: entry.merged.is_some().then(|| Blob(value.clone())),
        }))
    }

    pub(super) fn timestamp(&self) -> Hlc {
        Hlc(self.timestamp)
    }

    pub(super) fn dot(&self) -> Result<Dot, String> {
        let (writer, seq) = (&self.writer, self.seq);
        let origin =
            NodeId::parse(writer).ok_or_else(|| format!("writer {writer:?}: expected an id"))?;
        if !(1..SEQ_MAX).contains(&seq) {
            return Err(format!("seq {seq}: expected at least 1, and less than {SEQ_MAX}"));
        }
        Ok(Dot { origin, seq })
    }

    pub(super) fn check(&self) -> Result<(), String> {
        self.dot()?;
        match self.state.as_deref().map(read_merged) {
            Some(Err(error)) => Err(format!("the state of a value that merges: {error}")),
            _ => Ok(()),
        }
    }
}
