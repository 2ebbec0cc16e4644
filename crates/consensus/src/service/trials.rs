//! What must hold for any bytes that reach the decoders of frames, messages, records and backups.

use std::fmt::Debug;

use super::messages::{Envelope, Kind, Reply, Request};
use super::{backup, knowledge};
use tidings_proto::wire::record::Wire;

/// Nothing panics, and whatever is accepted means the same after it is encoded again.
pub fn run(bytes: &[u8]) {
    let content = Kind::split(bytes).map_or(bytes, |(_, _, content)| content);
    for bytes in [bytes, content] {
        round_trip::<Request>(bytes);
        round_trip::<Reply>(bytes);
        round_trip::<(u64, Envelope)>(bytes);
    }
    if let Ok(directory) = knowledge::from_record(bytes) {
        assert_eq!(knowledge::from_record(&knowledge::to_record(&directory)), Ok(directory));
    }
    if let Ok((founding, state)) = backup::decode(bytes) {
        assert!(backup::decode(&backup::encode(founding, state)()).is_ok());
    }
}

fn round_trip<T: Wire + Debug + PartialEq>(bytes: &[u8]) {
    if let Ok(value) = T::decode(bytes) {
        assert_eq!(T::decode(&value.encode()), Ok(value));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::Error;
    use crate::access::Secret;
    use crate::model::{Bytes, Command, Directory, Founding, LogId, Scope, Voter, VoterId};
    use crate::service::Wait;
    use crate::service::messages::{Answer, Hello, Origin, Read, Refusal, Subject, Task};

    fn samples() -> Vec<Vec<u8>> {
        let (log, voter, key) = (LogId(1), VoterId(2), Bytes::from(&b"locks/"[..]));
        let voters = vec![Voter { name: "a".to_owned(), id: voter }];
        let founding = Founding {
            log,
            base: 9,
            voters: voters.clone(),
            predecessors: vec![log],
            inherited: vec![key.clone()],
        };
        let directory = Directory { founding, position: 3, voters, prefixes: Vec::new() };
        let scope = Scope { key: key.clone(), is_prefix: true };
        let wait = Some(Wait { index: 4, limit: Duration::from_secs(5) });
        let read = Read { of: Subject::Keys { scope, needs: vec![key.clone()] }, wait };
        let close = Arc::new(Command::ClosePrefix { prefix: key.clone() });
        let hello = Hello {
            version: 1,
            directory: Some(directory.clone()),
            configured: vec![key.clone()],
            voter: Some(Ok(voter)),
            copy: None,
            loss: crate::model::Loss::Damaged { reason: "consensus.redb".to_owned() }.into(),
        };
        let origin = Origin { is_checked: true, votes: false, operates: false, advances: true };
        let requests = [
            Request::Relay { log, task: Task::Directory, secret: Default::default() },
            Request::Relayed { log, task: Task::Propose(close.clone()), origin },
            Request::RelayHello { log, name: "a".to_owned() },
            Request::Learn(directory.clone()),
            Request::Raft { log, voter, message: key },
            Request::Leader {
                log,
                task: Task::Read(read),
                secret: Secret { text: b"s"[..].into() }.into(),
            },
            Request::Leader { log, task: Task::Propose(close), secret: Default::default() },
        ];
        let replies: [Reply; 2] = [
            Ok(Answer::Hello(Arc::new(hello))),
            Err(Refusal::Error(Error::NoQuorum { silent: vec!["b".to_owned()] })),
        ];
        let mut samples = vec![knowledge::to_record(&directory)];
        for request in requests {
            samples.push(request.encode());
            assert_eq!(Request::decode(&request.encode()), Ok(request));
        }
        for reply in replies {
            samples.push(reply.encode());
            assert_eq!(Reply::decode(&reply.encode()), Ok(reply));
        }
        samples
    }

    #[test]
    fn changed_messages_break_nothing() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for sample in samples().iter().cycle().take(20_000) {
            let mut bytes = sample.clone();
            for _ in 0..rng.random_range(1..4) {
                let at = rng.random_range(0..bytes.len());
                bytes[at] = if rng.random() { rng.random() } else { rng.random_range(0..12) };
            }
            bytes.truncate(rng.random_range(0..4 * bytes.len()));
            run(&bytes);
        }
    }
}
