//! Writes a reply that fits what the client accepts.
//!
//! A reply has all answers or the truncation flag (RFC 2181, 9). HAProxy uses a truncated reply all
//! the same, and takes down the servers that it lacks. So the same records are left out each time.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use hickory_proto::ProtoError;
use hickory_proto::op::{Edns, Message, ResponseCode};
use hickory_proto::rr::rdata::opt::EdnsCode;
use hickory_proto::rr::{Name, RData, Record};
use hickory_proto::serialize::binary::{BinEncodable, BinEncoder};

use super::key::Key;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Datagram,
    Stream,
}

/// What is known about a question, whatever its length.
#[derive(Debug, Default)]
pub(super) struct Answer {
    pub(super) code: ResponseCode,
    pub(super) authoritative: bool,
    pub(super) answers: Vec<Record>,
    pub(super) authority: Option<Record>,
    /// One group for each target of an answer. A group is sent whole or not at all.
    pub(super) additionals: Vec<Vec<Record>>,
    /// Names that only a recursor knows, each with the group for its records (`None`: the answers).
    pub(super) outside: Vec<(Name, Option<usize>)>,
}

impl Answer {
    pub(super) fn error(code: ResponseCode) -> Answer {
        Answer { code, ..Answer::default() }
    }
}

/// The parts of a reply that depend only on the query.
pub(super) struct Reply {
    /// The header and the question.
    head: Message,
    edns: Option<Edns>,
    bytes_max: usize,
    seed: u64,
}

impl Reply {
    /// `seed` chooses the records that stay if not all fit.
    pub(super) fn to(query: &Message, transport: Transport, recursion: bool, seed: u64) -> Reply {
        let mut head = Message::response(query.metadata.id, query.metadata.op_code);
        head.metadata.recursion_desired = query.metadata.recursion_desired;
        head.metadata.recursion_available = recursion;
        head.queries.extend(query.queries.first().cloned());
        let edns = query.edns.as_ref().map(|asked| {
            let mut edns = Edns::new();
            edns.set_max_payload(QUERY_BYTES_MAX);
            if let Some(subnet) = asked.option(EdnsCode::Subnet) {
                edns.options_mut().insert(subnet.clone());
            }
            edns
        });
        let accepted = query.edns.as_ref().map_or(0, |edns| usize::from(edns.max_payload()));
        let bytes_max = match transport {
            Transport::Datagram => accepted.clamp(PLAIN_BYTES, DATAGRAM_BYTES_MAX),
            Transport::Stream => usize::from(u16::MAX),
        };
        Reply { head, edns, bytes_max, seed }
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    pub(super) fn encode(mut self, mut answer: Answer) -> Vec<u8> {
        self.head.metadata.response_code = answer.code;
        self.head.metadata.authoritative = answer.authoritative;
        if let Some(edns) = &mut self.edns {
            edns.set_rcode_high(answer.code.high());
        }
        answer.additionals.retain(|group| !group.is_empty());
        let all: Vec<&Record> = answer.answers.iter().collect();
        let write = |reply: &Reply, answers: &[&Record], groups: &[Vec<Record>]| {
            reply.write(answers, answer.authority.as_ref(), groups).ok().flatten()
        };
        let has_all_answers = match write(&self, &all, &answer.additionals) {
            Some(Written { bytes, has_all_groups: true }) => return bytes,
            written => written.is_some(),
        };
        answer.additionals.sort_by_cached_key(|group| self.rank(&group[0].name));
        let groups = &answer.additionals;
        if has_all_answers && let Some(written) = write(&self, &all, groups) {
            return written.bytes;
        }
        self.head.metadata.truncation = true;
        // Aliases stay, because the other records mean nothing without them.
        let rank =
            |r: &Record| if matches!(r.data, RData::CNAME(_)) { 0 } else { self.rank(&r.data) };
        let mut ranked: Vec<usize> = (0..all.len()).collect();
        ranked.sort_by_cached_key(|&at| rank(all[at]));
        let first = |count: usize| ranked[..count].iter().map(|&at| all[at]).collect::<Vec<_>>();
        let fits =
            |count: &usize| write(&self, &first(*count), groups).is_some_and(|w| w.has_all_groups);
        let counts: Vec<usize> = (1..=all.len().min(self.bytes_max / RECORD_BYTES_MIN)).collect();
        let kept: HashSet<usize> = ranked[..counts.partition_point(fits)].iter().copied().collect();
        let kept: Vec<&Record> =
            (0..all.len()).filter(|at| kept.contains(at)).map(|at| all[at]).collect();
        write(&self, &kept, groups).map_or_else(|| self.truncated(), |written| written.bytes)
    }

    /// Passes on the reply of a recursor.
    pub(super) fn relay(self, mut bytes: Vec<u8>) -> Vec<u8> {
        if bytes.len() > self.bytes_max {
            return self.truncated();
        }
        bytes[..2].copy_from_slice(&self.head.metadata.id.to_be_bytes());
        bytes
    }

    /// A reply without records, with the truncation flag.
    pub(super) fn truncated(&self) -> Vec<u8> {
        let mut reply = self.head.clone();
        reply.metadata.truncation = true;
        reply.edns.clone_from(&self.edns);
        reply.to_vec().unwrap_or_else(|error| {
            tracing::debug!("DNS reply: {error}");
            Vec::new() // clients ignore it
        })
    }

    /// Writes the answers and as many groups of their targets as fit. `None` if the answers do not.
    fn write(
        &self,
        answers: &[&Record],
        authority: Option<&Record>,
        groups: &[Vec<Record>],
    ) -> Result<Option<Written>, ProtoError> {
        let options = self.edns.as_ref().map(|edns| Record::from(edns).to_bytes()).transpose()?;
        let mut bytes = Vec::with_capacity(PLAIN_BYTES);
        let mut writer = Writer {
            encoder: BinEncoder::new(&mut bytes),
            room: self.bytes_max.saturating_sub(options.as_ref().map_or(0, Vec::len)),
            asked: self.head.queries.first().map(|asked| &asked.name),
            targets: HashMap::with_capacity(groups.len().min(answers.len())),
        };
        self.head.emit(&mut writer.encoder)?;
        if !writer.add(answers.iter().copied().chain(authority)) {
            return Ok(None);
        }
        let (mut additionals, mut has_all_groups) = (usize::from(options.is_some()), true);
        for group in groups {
            if writer.targets.contains_key(&Key(&group[0].name)) {
                has_all_groups = writer.add(group);
                if !has_all_groups {
                    break;
                }
                additionals += group.len();
            }
        }
        bytes.extend(options.unwrap_or_default());
        let counts = [answers.len(), usize::from(authority.is_some()), additionals];
        for (field, count) in bytes[6..HEADER_BYTES].chunks_mut(2).zip(counts) {
            field.copy_from_slice(&(count as u16).to_be_bytes());
        }
        Ok(Some(Written { bytes, has_all_groups }))
    }

    fn rank(&self, item: &impl Hash) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.seed, item).hash(&mut hasher);
        hasher.finish()
    }
}

/// A message as TCP carries it, after its length.
pub(super) fn framed(message: &[u8]) -> Vec<u8> {
    [&(message.len() as u16).to_be_bytes(), message].concat()
}

pub(super) fn leads_to_address(record: &Record) -> bool {
    matches!(record.data, RData::A(_) | RData::AAAA(_) | RData::CNAME(_))
}

struct Written {
    bytes: Vec<u8>,
    has_all_groups: bool,
}

/// Writes the name of each record as a pointer to the question or to a target. The library
/// compresses only the first 120 names of a message, which can double the size of a long reply.
struct Writer<'a> {
    encoder: BinEncoder<'a>,
    room: usize,
    asked: Option<&'a Name>,
    /// The names that records refer to, with their offsets.
    targets: HashMap<Key<&'a Name>, usize>,
}

impl<'a> Writer<'a> {
    /// Adds all of these records, or none if they do not fit.
    fn add(&mut self, records: impl IntoIterator<Item = &'a Record>) -> bool {
        let start = self.encoder.offset();
        // Writing fails only beyond the largest size of a message.
        let fits =
            records.into_iter().all(|r| self.emit(r).is_ok() && self.encoder.len() <= self.room);
        if !fits {
            self.encoder.set_offset(start);
            self.encoder.trim();
        }
        fits
    }

    fn emit(&mut self, record: &'a Record) -> Result<(), ProtoError> {
        let encoder = &mut self.encoder;
        let earlier = match self.asked {
            Some(asked) if asked.iter().eq(record.name.iter()) => Some(HEADER_BYTES),
            _ => self.targets.get(&Key(&record.name)).copied(),
        };
        match earlier.filter(|offset| *offset <= POINTER_MAX) {
            Some(offset) => encoder.emit_u16(0xc000 | offset as u16)?,
            None => record.name.emit(encoder)?,
        }
        record.record_type().emit(encoder)?;
        record.dns_class.emit(encoder)?;
        encoder.emit_u32(record.ttl)?;
        let (length, start) = (encoder.place::<u16>()?, encoder.offset());
        record.data.emit(encoder)?;
        let bytes = encoder.len_since_place(&length) as u16;
        length.replace(encoder, bytes)?;
        let (target, offset) = match &record.data {
            RData::SRV(srv) => (&srv.target, start + 6), // after priority, weight and port
            RData::CNAME(alias) => (&alias.0, start),
            RData::NS(server) => (&server.0, start),
            _ => return Ok(()),
        };
        self.targets.entry(Key(target)).or_insert(offset);
        Ok(())
    }
}

const HEADER_BYTES: usize = 12;
const RECORD_BYTES_MIN: usize = 12;
/// The largest offset that a pointer can hold.
const POINTER_MAX: usize = 0x3fff;
/// Clients that do not say how much they accept get at most this in a datagram (RFC 1035).
const PLAIN_BYTES: usize = 512;
/// What the agent says that it accepts: no more than arrives without fragments.
const QUERY_BYTES_MAX: u16 = 1232;
/// The most that UDP carries. Other systems refuse to send datagrams of more than about 9 KiB.
const DATAGRAM_BYTES_MAX: usize = if cfg!(target_os = "linux") { 65_507 } else { 8192 };

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use hickory_proto::op::Query;
    use hickory_proto::rr::RecordType;
    use hickory_proto::rr::rdata::{A, SRV};

    use super::*;

    /// The reply with these instances, each of which has the address with its number.
    fn reply(instances: &[u32], accepted: u16, seed: u64) -> Message {
        let name = Name::from_ascii("web.service.consul.").unwrap();
        let mut query = Message::query();
        query.add_query(Query::query(name.clone(), RecordType::SRV));
        let mut edns = Edns::new();
        edns.set_max_payload(accepted);
        query.set_edns(edns);
        let mut answer = Answer::default();
        for &n in instances {
            let target = Name::from_ascii(format!("{n:08x}.addr.dc1.consul.")).unwrap();
            let srv = RData::SRV(SRV::new(1, 1, 80, target.clone()));
            answer.answers.push(Record::from_rdata(name.clone(), 0, srv));
            answer.additionals.push(vec![Record::from_rdata(target, 0, RData::A(A(n.into())))]);
        }
        let bytes = Reply::to(&query, Transport::Datagram, false, seed).encode(answer);
        assert!(bytes.len() <= usize::from(accepted));
        let reply = Message::from_vec(&bytes).unwrap();
        assert!(reply.edns.is_some() && reply.answers.iter().all(|record| record.name == name));
        for record in &reply.additionals {
            let RData::A(ip) = record.data else { panic!("{record}") };
            assert_eq!(record.name.to_ascii(), format!("{:08x}.addr.dc1.consul.", ip.to_bits()));
        }
        reply
    }

    fn set(records: &[Record]) -> BTreeSet<String> {
        records.iter().map(|record| record.data.to_string()).collect()
    }

    #[test]
    fn a_reply_is_complete_or_truncated_and_the_same_in_any_order() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..60 {
            let mut instances: Vec<u32> = (0..random.u32(1..150)).collect();
            let accepted = random.u16(512..8192);
            let first = reply(&instances, accepted, 7);
            assert_eq!(first.metadata.truncation, first.answers.len() < instances.len());
            if first.metadata.truncation {
                assert_eq!(first.answers.len(), usize::from(accepted - 47) / 60);
                assert_eq!(first.additionals.len(), first.answers.len());
            }
            random.shuffle(&mut instances);
            let second = reply(&instances, accepted, 7);
            assert_eq!(set(&first.answers), set(&second.answers));
            assert_eq!(set(&first.additionals), set(&second.additionals));
        }
    }

    #[test]
    fn a_hundred_instances_fit_into_8192_bytes_and_the_longest_reply_is_valid() {
        let all = reply(&Vec::from_iter(0..100), 8192, 7);
        assert_eq!((all.answers.len(), all.additionals.len()), (100, 100));
        let most = reply(&Vec::from_iter(0..2000), u16::MAX, 7);
        assert!(most.metadata.truncation && most.answers.len() > 100);
    }

    #[test]
    fn a_subset_loses_only_the_instance_that_has_gone_and_differs_between_agents() {
        let before = set(&reply(&Vec::from_iter(0..100), 1232, 7).answers);
        for gone in 0..20 {
            let rest: Vec<u32> = (0..100).filter(|n| *n != gone).collect();
            let after = set(&reply(&rest, 1232, 7).answers);
            assert!(before.difference(&after).all(|srv| srv.contains(&format!("{gone:08x}"))));
        }
        assert_ne!(before, set(&reply(&Vec::from_iter(0..100), 1232, 8).answers));
    }
}
