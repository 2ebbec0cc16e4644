//! Packs the frames of a datagram into one, which states only once what its entries have in common.
//!
//! The receiver gets the original frames back, with their checksums. So nothing else has to know
//! this format, and a relay can pass the updates on to a member that cannot read it.

mod columns;
mod fields;

use std::borrow::Cow;

use miniz_oxide::deflate::compress_to_vec;
use miniz_oxide::inflate::decompress_to_vec_with_limit;

use super::codec::{DecodeError, Decoded, Reader, put_bytes};
use super::frame::{Frames, kind, put_frame};
use crate::limits::BATCH_BYTES_MAX;

/// Frames in their packed form.
#[derive(Debug)]
pub struct PackedFrames {
    /// Checksums, which would not get shorter, and frames whose content no length may reveal.
    verbatim: Vec<u8>,
    columns: Vec<u8>,
    encoding: u8,
}

impl PackedFrames {
    /// Until it is compressed, the length of the result does not depend on what keys and values
    /// contain.
    pub fn new(frames: &[u8]) -> Decoded<PackedFrames> {
        let (verbatim, columns) = columns::split(frames)?;
        Ok(PackedFrames { verbatim, columns, encoding: STORED })
    }

    /// Whether there is enough to compress for an attempt to be worth its time.
    pub fn is_long(&self) -> bool {
        self.columns.len() >= COMPRESSED_FROM_BYTES
    }

    /// Compresses the columns if that saves a third of them, and returns whether it did.
    pub fn compress(&mut self) -> bool {
        assert_eq!(self.encoding, STORED, "a batch is compressed once");
        let compressed = compress_to_vec(&self.columns, LEVEL);

        let pays = 3 * compressed.len() <= 2 * self.columns.len();
        if pays {
            self.columns = compressed;
            self.encoding = DEFLATED;
        }
        pays
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::BATCH, |out| {
            out.push(self.encoding);
            put_bytes(out, &self.verbatim);
            put_bytes(out, &self.columns);
        });
    }
}

/// The frames in the body of a batch. It is refused as soon as they exceed `bytes_max`.
pub fn unpack(body: &[u8], bytes_max: usize) -> Decoded<Vec<u8>> {
    let mut reader = Reader::new(body);
    let encoding = reader.u8("batch encoding")?;
    let verbatim = reader.bytes(usize::MAX, "verbatim part")?;
    let columns = reader.bytes(usize::MAX, "columns")?;

    match encoding {
        STORED => columns::join(verbatim, columns, bytes_max),
        DEFLATED => {
            // Columns are a little longer than frames that have nothing in common.
            let columns = decompress_to_vec_with_limit(columns, 2 * bytes_max)
                .map_err(|_| DecodeError::Invalid("compressed columns"))?;
            columns::join(verbatim, &columns, bytes_max)
        }
        _ => Err(DecodeError::Invalid("batch encoding")),
    }
}

/// The frames of a packet, with those of its first batch in place of that. Any further batch stays
/// as it is, so neither repeating nor nesting can multiply the work.
pub fn unpacked_frames(packet: &[u8]) -> Decoded<Cow<'_, [u8]>> {
    let mut frames = Frames::new(packet);
    loop {
        let before = &packet[..packet.len() - frames.rest().len()];
        match frames.next() {
            Some(Ok((kind::BATCH, body))) => {
                let unpacked = unpack(body, BATCH_BYTES_MAX)?;
                return Ok(Cow::Owned([before, &unpacked, frames.rest()].concat()));
            }
            Some(Ok(_)) => {}
            Some(Err(_)) | None => return Ok(Cow::Borrowed(packet)),
        }
    }
}

const STORED: u8 = 0;
const DEFLATED: u8 = 1;
/// The lowest level with lazy matching. Of small JSON values, it leaves a fifth less than level 1.
const LEVEL: u8 = 4;
const COMPRESSED_FROM_BYTES: usize = 768;
