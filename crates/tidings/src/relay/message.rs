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

/// What a member without the role `store` asks for one of its clients. It gets one
/// [`Reply`] other than a message for each, in order.
#[derive(Clone, PartialEq, Eq)]
#[allow(missing_debug_implementations, reason = "it holds a password")]
pub struct Call {
    pub user: Bytes,
    pub password: Bytes,
    pub order: Order,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Asks all agents.
    Ask { request: Request },
    /// The subscriptions end with the stream.
    Subscribe { kind: Kind, names: Vec<Bytes> },
    /// Without names, this ends all of the kind.
    Unsubscribe { kind: Kind, names: Vec<Bytes> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Done {
        answers: Vec<Answer>,
    },
    /// `code` is the first word of the error for the client.
    Refused {
        code: String,
        text: String,
    },
    /// `kind` and `name` are those of the subscription.
    Message {
        kind: Kind,
        name: Bytes,
        channel: Bytes,
        payload: Bytes,
    },
}

variants!(Kind { 1 Channel, 2 Pattern, 3 Shard });
// 7 is retired.
variants!(Request {
    1 Publish { kind, channel, payload },
    2 Count { kind, names },
    3 List { kind, pattern },
    4 KeepScript { text },
    5 FindScript { hash },
    6 ForgetScripts,
});
variants!(Answer { 1 Counts(counts), 2 Names(names), 3 TooLarge, 4 Repeated });
record!(Envelope { run, number, request });
record!(Call { user, password, order });
variants!(Order { 1 Ask { request }, 2 Subscribe { kind, names }, 3 Unsubscribe { kind, names } });
variants!(Reply {
    1 Done { answers },
    2 Refused { code, text },
    3 Message { kind, name, channel, payload },
});
