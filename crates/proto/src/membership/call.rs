//! The messages of a roll call, in which one node asks all members.

use std::time::Duration;

use super::roll::{Ballot, Edition, Proposal, RollOrigin, Votes};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_u32, put_varint};
use crate::wire::frame::{kind, put_frame};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Matches the answers with the call.
    pub round: u32,
    /// The caller's roll. A member with an earlier one catches up.
    pub edition: Edition,
    pub request: Request,
    pub origin: Option<RollOrigin>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Asks only for an answer.
    Count,
    /// Asks for a promise to accept no lower ballot.
    Prepare(Ballot),
    Accept(Proposal),
    /// Tells the members that the caller's edition was chosen.
    Chosen,
}

/// The state of a member after it has handled a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RollAnswer {
    pub round: u32,
    pub edition: Edition,
    pub votes: Votes,
    pub origin: Option<RollOrigin>,
    /// No later edition had been chosen this long ago.
    pub confirmed: Option<Duration>,
}

impl Request {
    /// Whether the answer is a vote, which must be on disk first.
    pub fn is_vote(&self) -> bool {
        matches!(self, Request::Prepare(_) | Request::Accept(_))
    }

    pub fn is_result(&self) -> bool {
        *self == Request::Chosen
    }
}

impl Call {
    /// Whether newcomers that answer are put on the next edition.
    pub fn seeks_newcomers(&self) -> bool {
        matches!(self.request, Request::Prepare(_)) || self.edition.number == 0
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::ROLL_CALL, |out| {
            put_u32(out, self.round);
            self.edition.put(out);
            match &self.request {
                Request::Count => out.push(COUNT),
                Request::Prepare(ballot) => {
                    out.push(PREPARE);
                    ballot.put(out);
                }
                Request::Accept(proposal) => {
                    out.push(ACCEPT);
                    proposal.put(out);
                }
                Request::Chosen => out.push(CHOSEN),
            }
            RollOrigin::put(self.origin, out);
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<Call> {
        let mut reader = Reader::new(body);
        let round = reader.u32("round")?;
        let edition = Edition::read(&mut reader)?;
        let request = match reader.u8("request")? {
            COUNT => Request::Count,
            PREPARE => Request::Prepare(Ballot::read(&mut reader)?),
            ACCEPT => Request::Accept(Proposal::read(&mut reader)?),
            CHOSEN => Request::Chosen,
            _ => return Err(DecodeError::Invalid("request")),
        };
        Ok(Call { round, edition, request, origin: RollOrigin::read(&mut reader)? })
    }
}

impl RollAnswer {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::ROLL_ANSWER, |out| {
            put_u32(out, self.round);
            self.edition.put(out);
            self.votes.put(out);
            RollOrigin::put(self.origin, out);
            if let Some(age) = self.confirmed {
                // Rounding down would make a confirmation younger each time that it is passed on.
                put_varint(out, age.as_nanos().div_ceil(1_000_000) as u64);
            }
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<RollAnswer> {
        let mut reader = Reader::new(body);
        let round = reader.u32("round")?;
        let edition = Edition::read(&mut reader)?;
        let votes = Votes::read(&mut reader)?;
        let origin = RollOrigin::read(&mut reader)?;
        let confirmed = (!reader.is_empty()).then(|| read_age(&mut reader)).transpose()?;
        Ok(RollAnswer { round, edition, votes, origin, confirmed })
    }
}

/// Reads milliseconds. The limit of a century keeps all sums with them from overflowing.
pub fn read_age(reader: &mut Reader<'_>) -> Decoded<Duration> {
    const CENTURY_MS: u64 = 36_525 * 86_400_000;
    Ok(Duration::from_millis(reader.varint("age")?.min(CENTURY_MS)))
}

const COUNT: u8 = 0;
const PREPARE: u8 = 1;
const ACCEPT: u8 = 2;
const CHOSEN: u8 = 3;
// 4 is retired.

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::ROLL_CHANGE_MAX;
    use crate::membership::roll::{Change, Roll};
    use crate::wire::frame::Frames;
    use proptest::prelude::*;

    fn body(frame: &[u8]) -> &[u8] {
        Frames::new(frame).next().unwrap().unwrap().1
    }

    #[test]
    fn the_longest_messages_are_read_as_written_and_fit_every_datagram() {
        let ballot = Ballot { number: 1 << 50, caller: u64::MAX };
        let change = Change { removed: vec![1], added: vec![2; ROLL_CHANGE_MAX - 1] };
        let proposal = Proposal { ballot, change };
        let edition = Edition { number: 1 << 50, sum: 9 };
        let origin = Roll::first([1]).origin();

        let requests = [
            Request::Count,
            Request::Prepare(ballot),
            Request::Accept(proposal.clone()),
            Request::Chosen,
        ];
        for request in requests {
            let call = Call { round: 7, edition, request, origin };
            let mut frame = Vec::new();
            call.put(&mut frame);
            assert_eq!(Call::decode(body(&frame)), Ok(call));
        }

        let votes = Votes { promised: ballot, accepted: Some(proposal) };
        let confirmed = Some(Duration::from_millis(70));
        let answer = RollAnswer { round: 7, edition, votes, origin, confirmed };
        let mut frame = Vec::new();
        answer.put(&mut frame);
        assert_eq!(RollAnswer::decode(body(&frame)), Ok(answer));
        assert!(frame.len() < 1000, "{}", frame.len());
    }

    proptest! {
        #[test]
        fn whatever_random_bytes_decode_to_can_be_sent_again(bytes: Vec<u8>) {
            if let Ok(call) = Call::decode(&bytes) {
                let mut frame = Vec::new();
                call.put(&mut frame);
                prop_assert_eq!(Call::decode(body(&frame)), Ok(call));
            }
            if let Ok(answer) = RollAnswer::decode(&bytes) {
                let mut frame = Vec::new();
                answer.put(&mut frame);
                prop_assert_eq!(RollAnswer::decode(body(&frame)), Ok(answer));
            }
        }
    }
}
