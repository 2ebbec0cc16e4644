//! The consistency guarantees for clients, checked against the history of their operations: the
//! four session guarantees (Terry et al. 1994), causal order and eventual consistency. Each file
//! contains one guarantee, with a test that breaks it.

use std::collections::BTreeMap;

use tidings_proto::base::clocks::{Dot, Hlc};

mod causal_order;
mod eventual;
mod monotonic_reads;
mod monotonic_writes;
mod read_your_writes;
mod writes_follow_reads;

pub use causal_order::causal_order;
pub use eventual::eventual;
pub use monotonic_reads::monotonic_reads;
pub use monotonic_writes::monotonic_writes;
pub use read_your_writes::read_your_writes;
pub use writes_follow_reads::writes_follow_reads;

/// A version of a key. Newer versions are greater on all nodes.
pub type Version = (Hlc, Dot);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpKind {
    Wrote,
    Read,
}

/// One operation of a client and its result.
#[derive(Clone, Copy, Debug)]
pub struct ClientOp {
    pub client: usize,
    pub key: u64,
    pub kind: OpKind,
    /// `None` means that the client read no value.
    pub version: Option<Version>,
}

/// The operations of all clients, in order for each client.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub ops: Vec<ClientOp>,
}

/// The newest version of each key that a client or writer has seen.
pub type SeenVersions = BTreeMap<u64, Version>;

/// Checks all four session guarantees.
pub fn sessions_hold(history: &History) -> Result<(), String> {
    read_your_writes(history)?;
    monotonic_reads(history)?;
    monotonic_writes(history)?;
    writes_follow_reads(history)
}

/// Checks each operation of kind `then` against earlier ones of kind `first` by the same client on
/// the same key. Its version must not be lower or, with `above`, must be higher.
fn never_below(
    history: &History,
    first: OpKind,
    then: OpKind,
    above: bool,
    rule: &str,
) -> Result<(), String> {
    let mut newest: BTreeMap<(usize, u64), Version> = BTreeMap::new();
    for (n, op) in history.ops.iter().enumerate() {
        let at = (op.client, op.key);
        if op.kind == then
            && let Some(known) = newest.get(&at)
            && (op.version < Some(*known) || above && op.version == Some(*known))
        {
            let ClientOp { client, key, version, .. } = op;
            return Err(format!(
                "{rule}: act {n} of client {client} on key {key} is {version:?} after {known:?}"
            ));
        }
        if op.kind == first && op.version > newest.get(&at).copied() {
            newest.extend(op.version.map(|version| (at, version)));
        }
    }
    Ok(())
}

#[cfg(test)]
fn op(client: usize, kind: OpKind, key: u64, timestamp: u64) -> ClientOp {
    let dot = Dot { origin: tidings_proto::NodeId::from_u128(1), seq: timestamp };
    ClientOp { client, key, kind, version: (timestamp > 0).then_some((Hlc(timestamp), dot)) }
}
