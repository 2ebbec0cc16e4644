//! What relays send. The opener of a stream sends envelopes, and gets an answer to each, in order.

use tidings_proto::wire::record::{Bytes, record, variants};

/// What a subscription names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Channel,
    Pattern,
    /// A channel of `SSUBSCRIBE`, which no pattern matches.
    Shard,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The answer has one count: the receivers.
    Publish { kind: Kind, channel: Bytes, payload: Bytes },
    /// Asks for the number of subscribers of each name.
    Count { kind: Kind, names: Vec<Bytes> },
    /// Asks for the matching names that have subscribers.
    List { kind: Kind, pattern: Bytes },
    /// Spreads a script that a client has loaded.
    KeepScript { text: Bytes },
    /// The answer has the text as its one name, or no name.
    FindScript { hash: Bytes },
    /// `SCRIPT FLUSH`.
    ForgetScripts,
    /// Only release 0.4 sends this, to pause the scripts of a slot. It is ignored.
    Claim { slot: u64, id: u64, is_held: bool },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Counts(Vec<u64>),
    Names(Vec<Bytes>),
    /// The request or its answer exceeds a limit.
    TooLarge,
    /// This request or a later one has arrived before.
    Repeated,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Envelope {
    /// The sender has drawn it at its start.
    pub(super) run: [u8; 16],
    /// Rises within a run, from 1.
    pub(super) number: u64,
    pub(super) request: Request,
}

variants!(Kind { 1 Channel, 2 Pattern, 3 Shard });
variants!(Request {
    1 Publish { kind, channel, payload },
    2 Count { kind, names },
    3 List { kind, pattern },
    4 KeepScript { text },
    5 FindScript { hash },
    6 ForgetScripts,
    7 Claim { slot, id, is_held },
});
variants!(Answer { 1 Counts(counts), 2 Names(names), 3 TooLarge, 4 Repeated });
record!(Envelope { run, number, request });
