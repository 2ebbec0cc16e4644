//! Reads a table without its index, block by block, so that damage costs only the blocks it hits.
//!
//! A table is its blocks, a byte with its version before the last one, a list of its sections, and
//! a trailer. Each block has a checksum, and so has its header.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;

use lsm_tree::coding::Decode;
use lsm_tree::table::block::decoder::ParsedItem;
use lsm_tree::table::block::{BlockType, Header};
use lsm_tree::table::{Block, DataBlock};
use lsm_tree::{CompressionType, InternalValue};
use xxhash_rust::xxh3::xxh3_128;

pub(super) struct Blocks {
    /// The places of the intact blocks with records.
    pub(super) data: Vec<Range<usize>>,
    /// No byte of the file is damaged.
    pub(super) is_whole: bool,
}

pub(super) fn find(file: &[u8]) -> Blocks {
    let (mut blocks, mut at) = (Blocks { data: Vec::new(), is_whole: true }, 0);
    while !is_ending(&file[at..], at as u64) {
        if let Some(header) = header_at(file, at) {
            let start = at + Header::serialized_len();
            let end = start.saturating_add(header.data_length as usize).min(file.len());
            if xxh3_128(&file[start..end]) != header.checksum.into_u128() {
                blocks.is_whole = false;
            } else if header.block_type == BlockType::Data {
                blocks.data.push(at..end);
            }
            at = end;
        } else if at < file.len() {
            let is_last = |next: Header| next.block_type == BlockType::Meta;
            blocks.is_whole &= file[at] == VERSION && header_at(file, at + 1).is_some_and(is_last);
            at += 1;
        } else {
            blocks.is_whole = false;
            break;
        }
    }
    blocks
}

/// The entries of a block that [`find`] has accepted.
pub(super) fn entries(mut block: &[u8]) -> io::Result<Vec<InternalValue>> {
    let unreadable = |error| io::Error::new(io::ErrorKind::InvalidData, error);
    let header = Header::decode_from(&mut &*block).map_err(unreadable)?;
    // fjall compresses only if a program has enabled that feature of it.
    let is_compressed = header.data_length != header.uncompressed_length;
    let compression =
        CompressionType::decode_from(&mut &[u8::from(is_compressed)][..]).map_err(unreadable)?;
    let block = DataBlock::new(Block::from_reader(&mut block, compression).map_err(unreadable)?);
    Ok(block.iter().map(|entry| entry.materialize(block.as_slice())).collect())
}

/// Whether the list of sections is intact. fjall trusts its counts before it compares its checksum.
pub(super) fn has_ending(path: &Path) -> io::Result<bool> {
    let mut file = File::open(path)?;
    let start = file.metadata()?.len().saturating_sub(ENDING_BYTES_MAX);
    file.seek(SeekFrom::Start(start))?;

    let mut tail = Vec::new();
    file.read_to_end(&mut tail)?;
    Ok((0..tail.len()).any(|at| is_ending(&tail[at..], start + at as u64)))
}

fn header_at(file: &[u8], at: usize) -> Option<Header> {
    let mut rest = file.get(at..).filter(|rest| rest.starts_with(b"LSM\x03"))?;
    Header::decode_from(&mut rest).ok()
}

/// Whether an intact list of sections and the trailer are all that is left.
fn is_ending(rest: &[u8], at: u64) -> bool {
    let parts = rest.split_last_chunk::<TRAILER_BYTES>();
    parts.is_some_and(|(list, trailer)| {
        let (start, length) = (at.to_le_bytes(), (list.len() as u64).to_le_bytes());
        list.starts_with(b"TOC!")
            && trailer[22..] == [start, length].concat()
            && trailer[..22] == [&b"SFA!\x01\0"[..], &xxh3_128(list).to_le_bytes()].concat()
    })
}

const VERSION: u8 = 3;
/// A table with a longer list is read in full.
const ENDING_BYTES_MAX: u64 = 1024;
const TRAILER_BYTES: usize = 38;
