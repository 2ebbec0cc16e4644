//! What must hold for any reply of a recursor. The fuzz target `dns_reply` and the tests call this.

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::rdata::{CNAME, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use super::reply_to;
use crate::reply::{Answer, Reply, Transport};

/// Returns whether the bytes answer the query with the id 1 for the address of `db.test`. Panics if
/// a client would get a wrong reply because of them.
pub fn run(bytes: &[u8]) -> bool {
    let Some(foreign) = reply_to(&query(1, OUTSIDE, RecordType::A), bytes) else { return false };
    let header = &foreign.metadata;
    assert_eq!((header.message_type, header.op_code), (MessageType::Response, OpCode::Query));
    let addresses = foreign.addresses();
    for transport in [Transport::Datagram, Transport::Stream] {
        relay(bytes, transport);
        complete(&addresses, RecordType::A, transport);
        complete(&addresses, RecordType::SRV, transport);
    }
    true
}

/// The client gets the reply with its own id, or is sent to TCP.
fn relay(bytes: &[u8], transport: Transport) {
    let reply = Reply::to(&query(CLIENT, OUTSIDE, RecordType::A), transport, true, 0);
    let is_bare_truncation = bytes.len() == 12 && bytes[2] & 2 != 0;
    let fits = bytes.len() <= reply.bytes_max() && !is_bare_truncation;
    let relayed = reply.relay(bytes.to_vec());
    assert_eq!(relayed[..2], CLIENT.to_be_bytes());
    if fits {
        assert_eq!(relayed[2..], bytes[2..]);
    } else {
        let relayed = Message::from_vec(&relayed).expect("a valid reply");
        assert!(relayed.metadata.truncation && relayed.answers.is_empty());
    }
}

/// The addresses of a service's outside name leave the reply valid, and arrive unchanged.
fn complete(addresses: &[Record], asked: RecordType, transport: Transport) {
    let own = |data| vec![Record::from_rdata(name(SERVICE), 0, data)];
    let (answers, additionals) = match asked {
        RecordType::SRV => (own(RData::SRV(SRV::new(1, 1, 80, name(OUTSIDE)))), addresses.to_vec()),
        _ => ([&own(RData::CNAME(CNAME(name(OUTSIDE))))[..], addresses].concat(), Vec::new()),
    };
    let mut answer = Answer { answers: answers.clone(), ..Answer::default() };
    answer.additionals.push(additionals.clone());
    let reply = Reply::to(&query(CLIENT, SERVICE, asked), transport, true, 0);
    let (bytes_max, bytes) = (reply.bytes_max(), reply.encode(answer));
    assert!(bytes.len() <= bytes_max, "{} bytes", bytes.len());
    let sent = Message::from_vec(&bytes).expect("a valid reply");
    assert!(sent.answers.iter().all(|record| answers.contains(record)));
    assert!(sent.metadata.truncation || sent.answers == answers);
    assert!(sent.additionals.is_empty() || sent.additionals == additionals);
}

fn query(id: u16, text: &str, kind: RecordType) -> Message {
    let mut query = Message::query();
    query.metadata.id = id;
    query.add_query(Query::query(name(text), kind));
    query
}

fn name(text: &str) -> Name {
    Name::from_ascii(text).expect("a valid name")
}

const OUTSIDE: &str = "db.test.";
const SERVICE: &str = "db.service.consul.";
const CLIENT: u16 = 0x1234;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reply_to_the_query_is_accepted() {
        let reply = query(1, OUTSIDE, RecordType::A).into_response().to_vec().unwrap();
        assert!(run(&reply));
        for (what, at, bits) in
            [("id", 1, 2), ("response", 2, 0x80), ("operation", 2, 5 << 3), ("name", 13, 1)]
        {
            let mut other = reply.clone();
            other[at] ^= bits;
            assert!(reply_to(&query(1, OUTSIDE, RecordType::A), &other).is_none(), "{what}");
        }
    }

    #[test]
    fn a_cut_reply_and_a_bare_refusal_are_accepted_but_no_answer_without_its_question() {
        let mut reply = query(1, OUTSIDE, RecordType::A).into_response();
        reply.metadata.truncation = true;
        let address = |last| RData::from(std::net::IpAddr::from([10, 0, 0, last]));
        reply.add_answers((0..60).map(|last| Record::from_rdata(name(OUTSIDE), 0, address(last))));
        let whole = reply.to_vec().unwrap();
        assert!(run(&whole[..512]) && run(&whole[..12]));

        for (code, is_accepted) in [(5, true), (2, true), (0, false), (3, false)] {
            for questions in [0, 1] {
                assert_eq!(run(&[0, 1, 0x80, code, 0, questions, 0, 0, 0, 0, 0, 0]), is_accepted);
            }
        }
    }

    #[test]
    fn whatever_mutation_of_the_corpus_is_accepted_gives_clients_a_valid_reply() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/dns_reply");
        let files = std::fs::read_dir(folder).unwrap();
        let mut inputs: Vec<_> =
            files.map(|it| std::fs::read(it.unwrap().path()).unwrap()).collect();
        inputs.sort();
        assert!(inputs.iter().filter(|input| run(input)).count() >= 3);
        let rounds = if tidings_sweep::soak() { 25_000 } else { 500 };
        let (mut random, mut accepted) = (fastrand::Rng::with_seed(1), 0);
        for _ in 0..rounds {
            let mut bytes = inputs[random.usize(..inputs.len())].clone();
            for _ in 0..random.usize(1..4) {
                let at = random.usize(..bytes.len());
                bytes[at] ^= 1 << random.u8(..8);
            }
            accepted += usize::from(run(&bytes));
        }
        assert!(accepted > rounds / 10, "{accepted}");
    }
}
