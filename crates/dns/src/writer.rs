//! Writes the name of each record as a pointer to the question or to a target. The library
//! compresses only the first 120 names of a message, which can double the size of a long reply.

use std::collections::HashMap;

use hickory_proto::ProtoError;
use hickory_proto::op::Message;
use hickory_proto::rr::{Name, RData, Record};
use hickory_proto::serialize::binary::{BinEncodable, BinEncoder};

use super::key::Key;
use super::offer::{Offer, POINTER_BYTES, POINTER_MAX, TARGET_OFFSET, Target};

pub(super) const HEADER_BYTES: usize = 12;

pub(super) struct Writer<'a> {
    encoder: BinEncoder<'a>,
    room: usize,
    asked: Option<&'a Name>,
    /// The names that records refer to, with their offsets.
    targets: HashMap<Key<&'a Name>, usize>,
}

/// How many records were written into two sections.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) answers: usize,
    pub(super) additionals: usize,
}

impl<'a> Writer<'a> {
    /// Begins with the header and the question.
    pub(super) fn new(
        bytes: &'a mut Vec<u8>,
        head: &'a Message,
        room: usize,
    ) -> Result<Writer<'a>, ProtoError> {
        let mut encoder = BinEncoder::new(bytes);
        head.emit(&mut encoder)?;
        let asked = head.queries.first().map(|asked| &asked.name);
        Ok(Writer { encoder, room, asked, targets: HashMap::new() })
    }

    /// Adds all of these records, or none if they do not fit.
    pub(super) fn add(&mut self, records: impl IntoIterator<Item = &'a Record>) -> bool {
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

    /// Whether a record so far refers to this name.
    pub(super) fn has_target(&self, name: &'a Name) -> bool {
        self.targets.contains_key(&Key(name))
    }

    /// Adds the last answers, and as many addresses of their targets as fit. The answers have the
    /// name of the question, or that to which an `alias` has led.
    pub(super) fn add_offer(
        &mut self,
        offer: &'a Offer,
        alias: Option<&'a Name>,
    ) -> Result<Counts, ProtoError> {
        let owner = pointer(alias.map_or(HEADER_BYTES, |name| self.targets[&Key(name)]));
        let start = self.encoder.offset();
        let room = self.room.saturating_sub(start);
        let entries = offer.choose(room);

        let mut bytes = Vec::with_capacity(room.min(64 * entries.len()));
        let mut offsets = vec![None; entries.len().min(offer.targets.len())];
        for entry in &entries {
            bytes.extend(owner);
            if let Some(target) = entry.target {
                offsets[target].get_or_insert(start + bytes.len() + TARGET_OFFSET);
            }
            bytes.extend_from_slice(&entry.body);
        }

        let mut additionals = 0;
        for (target, offset) in offer.targets.iter().zip(offsets.into_iter().flatten()) {
            match target {
                Target::HostName(name) => _ = self.targets.insert(Key(name), offset),
                Target::Known { encoded_name, addresses } => {
                    let name =
                        if offset <= POINTER_MAX { &pointer(offset) } else { &encoded_name[..] };
                    let needed: usize = addresses.iter().map(|body| name.len() + body.len()).sum();
                    if bytes.len() + needed > room {
                        break;
                    }

                    for body in addresses {
                        bytes.extend_from_slice(name);
                        bytes.extend_from_slice(body);
                    }
                    additionals += addresses.len();
                }
            }
        }

        self.encoder.emit_vec(&bytes)?;
        Ok(Counts { answers: entries.len(), additionals })
    }

    fn emit(&mut self, record: &'a Record) -> Result<(), ProtoError> {
        let encoder = &mut self.encoder;
        let earlier = match self.asked {
            Some(asked) if asked.iter().eq(record.name.iter()) => Some(HEADER_BYTES),
            _ => self.targets.get(&Key(&record.name)).copied(),
        };
        match earlier.filter(|offset| *offset <= POINTER_MAX) {
            Some(offset) => encoder.emit_vec(&pointer(offset))?,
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

fn pointer(offset: usize) -> [u8; POINTER_BYTES] {
    assert!(offset <= POINTER_MAX, "a pointer has 14 bits");
    (0xc000 | offset as u16).to_be_bytes()
}
