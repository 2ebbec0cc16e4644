//! The wire format of member records, and the order that decides which of two records wins.
//!
//! The order is total, so all nodes end with the same table, in whatever order and however often
//! records arrive.

use crate::base::hash::{HashKey, domain};
use crate::base::id::NodeId;
use crate::limits::{ACCUSERS_MAX, LONG_FACTS_BYTES_MAX};
use crate::trust::TaggedSignature;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_id, put_u64, put_varint};
use crate::wire::frame::{kind, put_frame};

/// The last incarnations that are reserved on disk. Refutations and the tags of users cannot have
/// them, so that a node whose disk has failed can still take its services out of use.
pub const SPARE_INCARNATIONS: u64 = 2;

/// The replicated status of a member. Suspicion is not part of it: each node has its own suspicions
/// with a deadline, and a higher incarnation ends them.
///
/// Within an incarnation the later variant wins. Leaving is a state of an incarnation like any
/// other, so a restart with the next incarnation always wins against it. `Retired` is final for an
/// identity whatever the incarnation: another identity replaced it, or an operator removed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Standing {
    Alive = 0,
    Failed = 1,
    Leaving = 2,
    Left = 3,
    Retired = 4,
}

impl Standing {
    #[inline]
    fn read(v: u8) -> Decoded<Standing> {
        Ok(match v {
            0 => Standing::Alive,
            1 => Standing::Failed,
            2 => Standing::Leaving,
            3 => Standing::Left,
            4 => Standing::Retired,
            _ => return Err(DecodeError::Invalid("standing")),
        })
    }

    /// Whether the member takes part in probing and gossip.
    pub fn is_live(self) -> bool {
        matches!(self, Standing::Alive | Standing::Leaving)
    }
}

/// Why an accuser suspects a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Cause {
    /// No answer on any path.
    Silence,
    /// The same, although the host has accepted a TCP connection. The process is probably paused.
    Unanswered,
    /// The port is closed, so the process has ended.
    Refused,
    /// A process with another identity answers at the address.
    Replaced,
}

impl Cause {
    /// What travels, and what the accuser signs. Release 0.9 rejects any further code, so an
    /// accusation marks `Unanswered` in a field of its own.
    pub fn code(self) -> u8 {
        match self {
            Cause::Silence | Cause::Unanswered => 0,
            Cause::Refused => 1,
            Cause::Replaced => 2,
        }
    }

    /// Whether it shows that the process has ended.
    pub fn is_refusal(self) -> bool {
        self >= Cause::Refused
    }

    pub fn read(v: u8) -> Decoded<Cause> {
        match v {
            0 => Ok(Cause::Silence),
            1 => Ok(Cause::Refused),
            2 => Ok(Cause::Replaced),
            _ => Err(DecodeError::Invalid("cause")),
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Cause::Silence => "silence",
            Cause::Unanswered => "connection accepted, no answer",
            Cause::Refused => "refused",
            Cause::Replaced => "another identity answers",
        }
    }
}

/// The order of two records of one identity. `sum` breaks a tie, which only two processes with the
/// same identity can cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Precedence {
    pub retired: bool,
    pub incarnation: u64,
    pub standing: Standing,
    pub sum: u64,
}

impl Precedence {
    /// The part of the checksum that covers only the facts. If it is equal, the facts are equal.
    #[inline]
    pub fn facts_sum(self) -> u64 {
        self.sum.wrapping_sub(sum_of_incarnation(self.incarnation))
    }
}

impl Precedence {
    #[inline]
    pub fn new(incarnation: u64, standing: Standing, sum: u64) -> Precedence {
        Precedence { retired: standing == Standing::Retired, incarnation, standing, sum }
    }
}

/// The first part of a record, which is enough to see whether the record is new. The rest is
/// decoded only if it is.
#[derive(Clone, Copy, Debug)]
pub struct RecordHead<'a> {
    pub id: NodeId,
    pub incarnation: u64,
    pub standing: Standing,
    pub sum: u64,
    facts: &'a [u8],
    rest: &'a [u8],
}

impl<'a> RecordHead<'a> {
    #[inline]
    pub fn decode(body: &'a [u8]) -> Decoded<RecordHead<'a>> {
        let mut r = Reader::new(body);
        let incarnation = r.seq("incarnation")?;
        let standing = Standing::read(r.u8("standing")?)?;
        let sum = r.u64("record checksum")?;
        let facts = r.bytes(LONG_FACTS_BYTES_MAX, "facts")?;
        // The facts begin with the identity.
        let id = Reader::new(facts).id("member id")?;
        Ok(RecordHead { id, incarnation, standing, sum, facts, rest: r.rest() })
    }

    pub fn precedence(&self) -> Precedence {
        Precedence::new(self.incarnation, self.standing, self.sum)
    }

    pub fn read(self) -> Decoded<Record<'a>> {
        let RecordHead { id, incarnation, standing, sum, facts, rest } = self;
        let accusers = if standing == Standing::Failed {
            Accusers::decode(&mut Reader::new(rest))?
        } else {
            Accusers::default()
        };
        Ok(Record { id, incarnation, standing, sum, facts, accusers })
    }
}

/// The short identity and the precedence of a record, read as cheaply as possible. `None` means
/// that the record has to be decoded completely.
#[inline]
pub fn peek(body: &[u8]) -> Option<(u64, Precedence)> {
    let mut r = Reader::new(body);
    let incarnation = r.seq("incarnation").ok()?;
    let standing = Standing::read(r.u8("standing").ok()?).ok()?;
    let sum = r.u64("record checksum").ok()?;
    let facts = r.bytes(LONG_FACTS_BYTES_MAX, "facts").ok()?;
    let id = facts.first_chunk::<16>()?;
    Some((NodeId(*id).short(), Precedence::new(incarnation, standing, sum)))
}

/// A record from a packet. Its facts are decoded only when the record is known to be new.
#[derive(Clone, Debug)]
pub struct Record<'a> {
    pub id: NodeId,
    pub incarnation: u64,
    pub standing: Standing,
    /// The member's own checksum over incarnation and facts. It travels with the record and is
    /// verified whenever the record is applied, so corruption in memory is found too.
    pub sum: u64,
    pub facts: &'a [u8],
    /// For `Failed`: the accusers and their causes.
    pub accusers: Accusers,
}

impl<'a> Record<'a> {
    pub fn precedence(&self) -> Precedence {
        Precedence::new(self.incarnation, self.standing, self.sum)
    }

    pub fn decode(body: &'a [u8]) -> Decoded<Record<'a>> {
        RecordHead::decode(body)?.read()
    }

    pub fn has_valid_checksum(&self, key: &HashKey) -> bool {
        self.sum == record_checksum(key, self.incarnation, self.facts)
    }
}

/// Appends a member frame.
pub fn put_record(out: &mut Vec<u8>, precedence: Precedence, facts: &[u8], accusers: &Accusers) {
    put_frame(out, kind::MEMBER, |out| {
        put_varint(out, precedence.incarnation);
        out.push(precedence.standing as u8);
        put_u64(out, precedence.sum);
        put_bytes(out, facts);
        if precedence.standing == Standing::Failed {
            accusers.put(out);
        }
    });
}

/// A checksum over the facts (which include the identity) plus a term for the incarnation. A
/// receiver can see from it that the facts have not changed, and need not decode them again for
/// each incarnation.
pub fn record_checksum(key: &HashKey, incarnation: u64, facts: &[u8]) -> u64 {
    let of_facts = key.checksum(domain::RECORD, &[facts]);
    of_facts.wrapping_add(sum_of_incarnation(incarnation))
}

/// A different term for each incarnation.
fn sum_of_incarnation(incarnation: u64) -> u64 {
    incarnation.wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

/// Distinct accusers with their causes, in order of arrival, at most [`ACCUSERS_MAX`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accusers(Vec<(NodeId, Cause, Option<Box<TaggedSignature>>)>);

impl Accusers {
    pub const NONE: Accusers = Accusers(Vec::new());

    /// Adds an accuser, or raises its cause if the new one is stronger. In a full list, it replaces
    /// one with a weaker cause. Returns whether anything changed.
    pub fn add(&mut self, accuser: NodeId, cause: Cause) -> bool {
        self.add_signed(accuser, cause, None)
    }

    /// The same with the accuser's signature of this cause.
    pub fn add_signed(
        &mut self,
        accuser: NodeId,
        cause: Cause,
        by: Option<TaggedSignature>,
    ) -> bool {
        let added = (accuser, cause, by.map(Box::new));
        let known = self.0.iter().position(|known| known.0 == accuser);
        if known.is_none() && self.0.len() < ACCUSERS_MAX {
            self.0.push(added);
            return true;
        }

        // A full list must still take the news of a pause or a closed port.
        let weakest = || (0..self.0.len()).rev().min_by_key(|&at| self.0[at].1);
        let weaker = known.or_else(weakest).filter(|&at| cause > self.0[at].1);
        weaker.map(|at| self.0[at] = added).is_some()
    }

    pub fn iter(&self) -> impl Iterator<Item = (NodeId, Cause)> + '_ {
        self.0.iter().map(|&(accuser, cause, _)| (accuser, cause))
    }

    pub fn signed(&self) -> impl Iterator<Item = (NodeId, Cause, Option<&TaggedSignature>)> {
        self.0.iter().map(|(accuser, cause, signature)| (*accuser, *cause, signature.as_deref()))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of accusers that found the process gone.
    pub fn refusals(&self) -> usize {
        self.iter().filter(|(_, cause)| cause.is_refusal()).count()
    }

    /// Whether any accuser has found the host running, and only the process silent.
    pub fn show_pause(&self) -> bool {
        self.iter().any(|(_, cause)| cause == Cause::Unanswered)
    }

    pub fn is_only(&self, id: NodeId) -> bool {
        self.len() == 1 && self.contains(id)
    }

    pub fn contains(&self, id: NodeId) -> bool {
        self.iter().any(|(known, _)| known == id)
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.0.len() as u64);
        for (id, cause) in self.iter() {
            put_id(out, id);
            out.push(cause.code());
        }
        self.put_signatures(out, ACCUSERS_MAX);
    }

    /// Appends the signatures of the first accusers, after a bit for each that has one. Without
    /// signatures it appends nothing.
    pub fn put_signatures(&self, out: &mut Vec<u8>, accusers: usize) {
        let signatures = || self.signed().take(accusers).map(|(.., signature)| signature);
        let bits =
            signatures().enumerate().map(|(at, it)| u8::from(it.is_some()) << at).sum::<u8>();
        out.extend((bits != 0).then_some(bits));
        signatures().flatten().for_each(|signature| out.extend_from_slice(signature));
    }

    pub fn decode(r: &mut Reader<'_>) -> Decoded<Accusers> {
        let mut listed = Vec::new();
        for _ in 0..r.count(ACCUSERS_MAX, 17, "accusers")? {
            listed.push((r.id("accuser")?, Cause::read(r.u8("cause")?)?));
        }
        let (signatures, mut accusers) = (read_signatures(r, listed.len()), Accusers::default());
        for (at, (id, cause)) in listed.into_iter().enumerate() {
            accusers.add_signed(id, cause, signatures.get(at).copied().flatten());
        }
        Ok(accusers)
    }
}

/// The signature of each accuser, or none at all if no valid list follows them.
pub fn read_signatures(r: &mut Reader<'_>, accusers: usize) -> Vec<Option<TaggedSignature>> {
    let bits = r.u8("signed accusers").unwrap_or(0);
    let read = |at| (bits >> at & 1 == 1).then(|| r.array("signature")).transpose();
    let signatures: Decoded<Vec<_>> = (0..accusers).filter(|_| bits != 0).map(read).collect();
    signatures.ok().filter(|all| all.iter().any(Option::is_some)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the order for all pairs of small states: a refutation wins against an accusation of
    /// the same or a lower incarnation, leaving against failure, and retirement against everything.
    #[test]
    fn precedence_table() {
        let p = |i, s| Precedence::new(i, s, 0);
        use Standing::*;
        for i in 1..4 {
            assert!(p(i, Failed) > p(i, Alive));
            assert!(p(i, Leaving) > p(i, Failed));
            assert!(p(i, Left) > p(i, Leaving));
            for s in [Alive, Failed, Leaving, Left] {
                assert!(p(i + 1, Alive) > p(i, s), "a new announcement beats {s:?}");
                assert!(p(1, Retired) > p(i, s));
            }
        }
    }
}
