//! The messages between a node and a gateway, and their encoding. `design/sites.md` lists
//! them. A later release may append fields to each, which this one ignores.

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::detection::coordinates::{Coordinate, DIMENSIONS};
use tidings_proto::limits::{KEY_BYTES_MAX, NAME_BYTES_MAX};
use tidings_proto::wire::codec::{
    DecodeError, Decoded, Reader, put_addr, put_bytes, put_id, put_varint,
};

use super::error::{Fault, SiteError};
use super::gateway::{SITE_BYTES_MAX, is_site_name};
use super::listing::{Counts, PoolMember, Site};
use crate::members::Status;

/// The first message of the node that has opened a stream.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Hello {
    /// The name of the sender.
    pub(super) from: String,
    /// The site that it expects here.
    pub(super) site: String,
    /// The key that the pool has bound to that name. It is empty within a site.
    pub(super) identity: String,
}

/// The answer to a [`Hello`]: the gateway's first heartbeat, or why it does not serve.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Welcome(pub(super) Result<Counts, String>);

/// All later messages of a stream.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Frame<'a> {
    Beat(Counts),
    /// A part of a [`Request`] or a [`Reply`]. The first one opens its channel.
    Piece {
        channel: u64,
        opens: bool,
        is_last: bool,
        bytes: &'a [u8],
    },
    Close {
        channel: u64,
    },
    /// The sender reads compressed frames.
    Decompresses,
    /// Another frame, compressed.
    Compressed(&'a [u8]),
}

/// The first and only message that the opener of a channel sends.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Request {
    Call(Call),
    Follow { site: String, topic: Topic },
    List { asks_each: bool },
    Ping,
}

/// A request for the program on a gateway of another site. This exists for the agent, so any
/// release may change it.
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    /// The site that has to answer.
    pub site: String,
    /// A write is sent once. A read may be repeated at another gateway.
    pub is_write: bool,
    /// The key or prefix that it reads, if a kept copy may answer.
    pub kept_key: Option<Vec<u8>>,
    /// The request itself.
    pub bytes: Vec<u8>,
}

/// What a copy holds. This exists for the agent, so any release may change it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// The instances of a service, by its name in lower case.
    Service(String),
    /// The node with this name in lower case, as one instance without a service.
    Node(String),
    /// The keys under a prefix, in the encoding of the agent.
    Keys(Vec<u8>),
    /// The prepared queries by their ids, in the encoding of the agent.
    Queries,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Reply {
    Answer(Vec<u8>),
    Failed(SiteError),
    Sites(Vec<Site>),
    /// New values, and keys that are gone. They count from the next `Complete` on.
    Changes(Vec<Change>),
    /// The changes so far lead from the previous `Complete`, or from nothing, to the content.
    Complete(Condition),
}

pub(super) type Change = (Arc<[u8]>, Option<Arc<[u8]>>);

/// How far a copy can be trusted.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Condition {
    /// Without content, there is a fault.
    pub(super) has_content: bool,
    /// Why the copy does not follow its source, and for how long it has not.
    pub(super) fault: Option<(SiteError, Duration)>,
    /// The number that the source has given to the content.
    pub(super) version: Option<u64>,
}

impl Hello {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        [&self.from, &self.site, &self.identity].iter().for_each(|text| put_text(&mut out, text));
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Decoded<Hello> {
        let r = &mut Reader::new(bytes);
        version(r)?;
        let (from, site) = (text(r, NAME_BYTES_MAX, "name")?, site(r)?);
        Ok(Hello { from, site, identity: text(r, NAME_BYTES_MAX, "identity")? })
    }
}

impl Welcome {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, u8::from(self.0.is_ok())];
        match &self.0 {
            Ok(counts) => put_counts(&mut out, *counts),
            Err(reason) => put_reason(&mut out, reason),
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Decoded<Welcome> {
        let r = &mut Reader::new(bytes);
        version(r)?;
        Ok(Welcome(if flag(r)? { Ok(counts(r)?) } else { Err(reason(r)?) }))
    }
}

impl<'a> Frame<'a> {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Frame::Beat(counts) => {
                out.push(1);
                put_counts(&mut out, counts);
            }
            Frame::Piece { channel, opens, is_last, bytes } => {
                out.extend([2, u8::from(opens) | u8::from(is_last) << 1]);
                put_varint(&mut out, channel);
                put_bytes(&mut out, bytes);
            }
            Frame::Close { channel } => {
                out.push(3);
                put_varint(&mut out, channel);
            }
            Frame::Decompresses => out.push(4),
            Frame::Compressed(block) => {
                out.push(5);
                put_bytes(&mut out, block);
            }
        }
        out
    }

    /// `None` for a frame of a later release.
    pub(super) fn decode(bytes: &'a [u8]) -> Decoded<Option<Frame<'a>>> {
        let r = &mut Reader::new(bytes);
        Ok(Some(match r.u8("kind")? {
            1 => Frame::Beat(counts(r)?),
            2 => {
                let (flags, channel) = (r.u8("flags")?, r.varint("channel")?);
                let bytes = r.bytes(PIECE_BYTES_MAX, "piece")?;
                Frame::Piece { channel, opens: flags & 1 != 0, is_last: flags & 2 != 0, bytes }
            }
            3 => Frame::Close { channel: r.varint("channel")? },
            4 => Frame::Decompresses,
            5 => Frame::Compressed(r.bytes(PIECE_BYTES_MAX, "compressed frame")?),
            _ => return Ok(None),
        }))
    }
}

impl Request {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Request::Call(call) => {
                out.extend([1, u8::from(call.is_write)]);
                put_text(&mut out, &call.site);
                put_option(&mut out, call.kept_key.as_deref(), put_bytes);
                put_bytes(&mut out, &call.bytes);
            }
            Request::Follow { site, topic } => {
                let (kind, name) = match topic {
                    Topic::Service(name) => (1, name.as_bytes()),
                    Topic::Node(name) => (2, name.as_bytes()),
                    Topic::Keys(prefix) => (3, &prefix[..]),
                    Topic::Queries => (4, &[][..]),
                };
                out.extend([2, kind]);
                put_text(&mut out, site);
                put_bytes(&mut out, name);
            }
            Request::List { asks_each } => out.extend([3, u8::from(*asks_each)]),
            Request::Ping => out.push(4),
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Decoded<Request> {
        let r = &mut Reader::new(bytes);
        Ok(match r.u8("kind")? {
            1 => Request::Call(Call {
                is_write: flag(r)?,
                site: site(r)?,
                kept_key: option(r, |r| Ok(r.bytes(KEY_BYTES_MAX, "key")?.to_vec()))?,
                bytes: r.bytes(CALL_BYTES_MAX, "request")?.to_vec(),
            }),
            2 => {
                let (kind, site) = (r.u8("topic")?, site(r)?);
                let topic = match kind {
                    1 => Topic::Service(r.text(TOPIC_BYTES_MAX, "service")?.to_owned()),
                    2 => Topic::Node(r.text(TOPIC_BYTES_MAX, "node")?.to_owned()),
                    3 => Topic::Keys(r.bytes(KEY_BYTES_MAX, "prefix")?.to_vec()),
                    4 => r.bytes(0, "name").map(|_| Topic::Queries)?,
                    _ => return Err(DecodeError::Invalid("topic")),
                };
                Request::Follow { site, topic }
            }
            3 => Request::List { asks_each: flag(r)? },
            4 => Request::Ping,
            _ => return Err(DecodeError::Invalid("kind")),
        })
    }
}

impl Reply {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Reply::Answer(bytes) => {
                out.push(1);
                put_bytes(&mut out, bytes);
            }
            Reply::Failed(error) => {
                out.push(2);
                put_error(&mut out, error);
            }
            Reply::Sites(sites) => {
                out.push(3);
                put_records(&mut out, sites, put_site);
            }
            Reply::Changes(changes) => {
                out.push(4);
                put_varint(&mut out, changes.len() as u64);
                for (key, value) in changes {
                    put_bytes(&mut out, key);
                    put_option(&mut out, value.as_deref(), put_bytes);
                }
            }
            Reply::Complete(condition) => {
                out.extend([5, u8::from(condition.has_content)]);
                put_option(&mut out, condition.fault.as_ref(), |out, (error, age)| {
                    put_error(out, error);
                    put_duration(out, *age);
                });
                put_option(&mut out, condition.version, put_varint);
            }
        }
        out
    }

    /// `site` is the one that was asked for.
    pub(super) fn decode(bytes: &[u8], site: &str) -> Decoded<Reply> {
        let r = &mut Reader::new(bytes);
        Ok(match r.u8("kind")? {
            1 => Reply::Answer(r.bytes(ANSWER_BYTES_MAX, "answer")?.to_vec()),
            2 => Reply::Failed(error(r, site)?),
            3 => Reply::Sites(records(r, SITES_MAX, read_site)?),
            4 => {
                let count = r.count(CHANGES_MAX, 2, "changes")?;
                let change = |_| {
                    let key = r.bytes(KEY_BYTES_MAX, "key")?.into();
                    Ok((key, option(r, |r| Ok(r.bytes(ITEM_BYTES_MAX, "value")?.into()))?))
                };
                Reply::Changes((0..count).map(change).collect::<Decoded<_>>()?)
            }
            5 => {
                let has_content = flag(r)?;
                let fault = option(r, |r| Ok((error(r, site)?, duration(r)?)))?;
                if !has_content && fault.is_none() {
                    return Err(DecodeError::Invalid("condition"));
                }
                let version = if r.is_empty() { None } else { option(r, |r| r.varint("version"))? };
                Reply::Complete(Condition { has_content, fault, version })
            }
            _ => return Err(DecodeError::Invalid("kind")),
        })
    }
}

fn put_site(out: &mut Vec<u8>, site: &Site) {
    put_text(out, &site.name);
    put_records(out, &site.gateways, |out, gateway| {
        put_id(out, gateway.id);
        put_text(out, &gateway.name);
        put_addr(out, gateway.addr);
        let status = STATUSES.iter().position(|it| *it == gateway.status).unwrap_or(0);
        out.extend([status as u8, u8::from(gateway.is_namesake)]);
        put_option(out, gateway.coordinate, put_coordinate);
    });
    put_option(out, site.round_trip, put_duration);
    put_option(out, site.members, put_counts);
    put_option(out, site.fault.as_deref(), put_reason);
}

fn read_site(r: &mut Reader<'_>) -> Decoded<Site> {
    let gateway = |r: &mut Reader<'_>| {
        Ok(PoolMember {
            id: r.id("id")?,
            name: text(r, NAME_BYTES_MAX, "gateway")?,
            addr: r.addr("address")?,
            status: *STATUSES.get(usize::from(r.u8("status")?)).unwrap_or(&Status::Failed),
            is_namesake: flag(r)?,
            coordinate: option(r, coordinate)?,
        })
    };
    Ok(Site {
        name: site(r)?,
        gateways: records(r, GATEWAYS_MAX, gateway)?,
        round_trip: option(r, duration)?,
        members: option(r, counts)?,
        fault: option(r, reason)?,
    })
}

/// Each record has its length, so that it can get more fields.
fn put_records<T>(out: &mut Vec<u8>, records: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
    put_varint(out, records.len() as u64);
    for record in records {
        let mut bytes = Vec::new();
        put(&mut bytes, record);
        put_bytes(out, &bytes);
    }
}

fn records<T>(
    r: &mut Reader<'_>,
    max: usize,
    read: impl Fn(&mut Reader<'_>) -> Decoded<T>,
) -> Decoded<Vec<T>> {
    let count = r.count(max, 1, "records")?;
    (0..count).map(|_| read(&mut Reader::new(r.bytes(ITEM_BYTES_MAX, "record")?))).collect()
}

fn put_option<T>(out: &mut Vec<u8>, value: Option<T>, put: impl FnOnce(&mut Vec<u8>, T)) {
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        put(out, value);
    }
}

fn option<'a, T>(
    r: &mut Reader<'a>,
    read: impl FnOnce(&mut Reader<'a>) -> Decoded<T>,
) -> Decoded<Option<T>> {
    flag(r)?.then(|| read(r)).transpose()
}

fn put_error(out: &mut Vec<u8>, error: &SiteError) {
    // For the node that has asked, a gateway that stops is one that it cannot reach.
    out.push(FAULTS.iter().position(|it| *it == error.fault).unwrap_or(0) as u8);
    put_reason(out, &error.reason);
}

/// A fault of a later release promises nothing.
fn error(r: &mut Reader<'_>, site: &str) -> Decoded<SiteError> {
    let fault = *FAULTS.get(usize::from(r.u8("fault")?)).unwrap_or(&Fault::OutcomeUnknown);
    Ok(SiteError::new(site, fault, reason(r)?))
}

fn put_counts(out: &mut Vec<u8>, counts: Counts) {
    put_varint(out, counts.alive.into());
    put_varint(out, counts.failed.into());
    put_varint(out, counts.lost_sites.into());
}

fn counts(r: &mut Reader<'_>) -> Decoded<Counts> {
    let mut count = || r.varint("members")?.try_into().map_err(|_| DecodeError::TooLong("members"));
    Ok(Counts { alive: count()?, failed: count()?, lost_sites: count()? })
}

fn put_coordinate(out: &mut Vec<u8>, Coordinate { vector, height, adjustment, error }: Coordinate) {
    let numbers = vector.into_iter().chain([height, adjustment, error]);
    numbers.for_each(|number| put_varint(out, (number as f32).to_bits().into()));
}

fn coordinate(r: &mut Reader<'_>) -> Decoded<Coordinate> {
    let mut numbers = [0.0; DIMENSIONS + 3];
    for number in &mut numbers {
        let read = r.varint("coordinate")?.try_into().ok().map(f32::from_bits);
        *number =
            read.filter(|it| it.is_finite()).ok_or(DecodeError::Invalid("coordinate"))?.into();
    }
    let [vector @ .., height, adjustment, error] = numbers;
    Ok(Coordinate { vector, height, adjustment, error })
}

fn put_duration(out: &mut Vec<u8>, duration: Duration) {
    put_varint(out, duration.as_micros().try_into().unwrap_or(u64::MAX));
}

fn duration(r: &mut Reader<'_>) -> Decoded<Duration> {
    r.varint("duration").map(Duration::from_micros)
}

fn put_reason(out: &mut Vec<u8>, reason: &str) {
    put_text(out, &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)]);
}

fn reason(r: &mut Reader<'_>) -> Decoded<String> {
    text(r, REASON_BYTES_MAX, "reason")
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_bytes(out, text.as_bytes());
}

/// The text reaches logs and terminals, so it loses its control characters.
fn text(r: &mut Reader<'_>, max: usize, what: &'static str) -> Decoded<String> {
    Ok(r.text(max, what)?.replace(char::is_control, " "))
}

fn site(r: &mut Reader<'_>) -> Decoded<String> {
    let name = r.text(SITE_BYTES_MAX, "site")?;
    is_site_name(name).then(|| name.to_owned()).ok_or(DecodeError::Invalid("site"))
}

fn flag(r: &mut Reader<'_>) -> Decoded<bool> {
    Ok(r.u8("flag")? != 0)
}

/// Each end speaks the lower of the two versions, so a higher one is no obstacle.
fn version(r: &mut Reader<'_>) -> Decoded<()> {
    (r.u8("version")? >= VERSION).then_some(()).ok_or(DecodeError::Invalid("version"))
}

const VERSION: u8 = 1;
/// Longer messages travel in pieces, so that none delays a heartbeat or the other channels.
pub(super) const PIECE_BYTES_MAX: usize = 32 * 1024;
/// A longer request is refused.
pub(super) const CALL_BYTES_MAX: usize = 4 << 20;
/// In place of a longer answer, the caller gets an error.
pub const ANSWER_BYTES_MAX: usize = 16 << 20;
/// A copy with a longer value gets an error.
pub const ITEM_BYTES_MAX: usize = 1 << 20;
/// Further changes go into the next message.
pub(super) const CHANGES_MAX: usize = 256;
/// A longer name is refused. No service or node has one.
pub(super) const TOPIC_BYTES_MAX: usize = 512;
/// Further sites are ignored.
pub(super) const SITES_MAX: usize = 4096;
/// Further gateways of a site are not listed.
pub(super) const GATEWAYS_MAX: usize = 64;
/// A longer reason is cut.
const REASON_BYTES_MAX: usize = 1024;
/// The position is the number on the wire.
const FAULTS: [Fault; 8] = {
    use Fault::*;
    [Unreachable, Unknown, Removed, OutcomeUnknown, Denied, Conflict, TooLarge, Refused]
};
const STATUSES: [Status; 5] =
    [Status::Alive, Status::Suspect, Status::Leaving, Status::Left, Status::Failed];
