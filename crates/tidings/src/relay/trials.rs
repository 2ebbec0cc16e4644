//! What must hold for any bytes from another relay. The tests and the fuzz target check it.

use tidings_proto::wire::record::{Bytes, Wire};

use super::message::{Answer, Call, Envelope, Kind, Order, Reply, Request};

pub(crate) fn message(data: &[u8]) {
    comes_back_whole_or_not_at_all::<Envelope>(data);
    comes_back_whole_or_not_at_all::<Answer>(data);
    comes_back_whole_or_not_at_all::<Call>(data);
    comes_back_whole_or_not_at_all::<Reply>(data);
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let name = || Bytes::from(&b"news*"[..]);
    let requests = [
        Request::Publish { kind: Kind::Channel, channel: name(), payload: vec![7; 200].into() },
        Request::Count { kind: Kind::Shard, names: vec![name(), name()] },
        Request::List { kind: Kind::Pattern, pattern: name() },
        Request::KeepScript { text: name() },
    ];
    let sent = requests.map(|request| Envelope { run: [1; 16], number: 300, request }.encode());
    let answers = [Answer::Counts(vec![0, 300]), Answer::Names(vec![name()]), Answer::Repeated];
    let order = Order::Subscribe { kind: Kind::Pattern, names: vec![name()] };
    let delegated = [
        Call { user: name(), password: name(), order }.encode(),
        Reply::Done { answers: answers.to_vec() }.encode(),
        Reply::Message { kind: Kind::Shard, name: name(), channel: name(), payload: name() }
            .encode(),
    ];
    answers.iter().map(Wire::encode).chain(sent).chain(delegated).collect()
}

fn comes_back_whole_or_not_at_all<T: Wire + PartialEq>(data: &[u8]) {
    let Ok(value) = T::decode(data) else { return };
    let bytes = value.encode();
    assert!(bytes.len() <= data.len() && T::decode(&bytes[..bytes.len() - 1]).is_err());
    assert!(T::decode(&bytes) == Ok(value));
}
