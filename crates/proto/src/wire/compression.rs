//! Compresses the messages of streams with LZ4, where that makes them clearly shorter.
//!
//! A compressed block is the original length as a varint, and then one block of LZ4.

use std::borrow::Cow;

use lz4_flex::block;

use super::codec::{DecodeError, Decoded, Reader, put_varint};
use super::frame::{Frames, kind, put_frame};
use crate::base::policy::ACL;

/// Returns `None` if compression would not save an eighth of the bytes.
pub fn compress(plain: &[u8]) -> Option<Vec<u8>> {
    if plain.len() < PLAIN_BYTES_MIN || !looks_compressible(plain) {
        return None;
    }

    let mut compressed = Vec::new();
    put_varint(&mut compressed, plain.len() as u64);
    compressed.extend(block::compress(plain));
    pays(plain, &compressed).then_some(compressed)
}

/// Refuses a block that claims more than `bytes_max`, before it allocates anything.
pub fn decompress(compressed: &[u8], bytes_max: usize) -> Decoded<Vec<u8>> {
    let mut reader = Reader::new(compressed);
    let claimed = reader.varint("decompressed length")?;
    let body = reader.rest();
    let possible = body.len().saturating_mul(EXPANSION_MAX);
    if claimed > bytes_max.min(possible) as u64 {
        return Err(DecodeError::TooLong("decompressed message"));
    }

    let mut plain = vec![0; claimed as usize];
    match block::decompress_into(body, &mut plain) {
        Ok(written) if written == plain.len() => Ok(plain),
        _ => Err(DecodeError::Invalid("compressed message")),
    }
}

/// Replaces the frames from `start` on by one compressed frame, if that pays.
pub fn compress_frames(out: &mut Vec<u8>, start: usize) {
    let frames = &out[start..];
    if !has_acl_entry(frames)
        && let Some(compressed) = compress(frames)
    {
        out.truncate(start);
        put_frame(out, kind::COMPRESSED, |frame| frame.extend(compressed));
    }
}

/// The frames of a message, whether it is compressed or not. A compressed frame within another
/// stays as it is, so nesting cannot multiply the work.
pub fn plain_frames(body: &[u8], bytes_max: usize) -> Decoded<Cow<'_, [u8]>> {
    match Frames::new(body).next() {
        Some(Ok((kind::COMPRESSED, block))) => decompress(block, bytes_max).map(Cow::Owned),
        _ => Ok(Cow::Borrowed(body)),
    }
}

/// The compressed length would then let a client test guesses at the records of ACLs.
pub(crate) fn has_acl_entry(frames: &[u8]) -> bool {
    let mut entries = Frames::new(frames).flatten().filter(|&(frame, _)| frame == kind::ENTRY);
    entries.any(|(_, entry)| {
        let after_checksum = entry.get(1 + size_of::<u32>()..).unwrap_or_default();
        Reader::new(after_checksum).bytes(usize::MAX, "keyspace") == Ok(ACL.as_bytes())
    })
}

/// Whether the compressed length would show how much two unsigned keys or events have in common. A
/// client that may write one could then test guesses at the other.
pub(crate) fn has_several_keys(frames: &[u8]) -> bool {
    let keys_in = |(frame, _)| match frame {
        kind::ENTRY | kind::ENTRY_DELTA | kind::CONFLICT | kind::EVENT | kind::EVENT_PART => 1,
        // The steps of a comparison list keys.
        kind::FETCH..=kind::FILTER => 2,
        _ => 0,
    };
    Frames::new(frames).flatten().map(keys_in).sum::<usize>() > 1
}

/// Tries a few parts of a long message, so that random data costs hardly any time.
fn looks_compressible(plain: &[u8]) -> bool {
    if plain.len() < 2 * SAMPLES * SAMPLE_BYTES {
        return true;
    }

    let mut samples = plain.chunks_exact(plain.len() / SAMPLES).map(|part| &part[..SAMPLE_BYTES]);
    samples.any(|sample| pays(sample, &block::compress(sample)))
}

fn pays(plain: &[u8], compressed: &[u8]) -> bool {
    compressed.len() <= plain.len() - plain.len() / 8
}

/// A shorter message fits into one packet anyway.
const PLAIN_BYTES_MIN: usize = 1024;
const SAMPLES: usize = 4;
const SAMPLE_BYTES: usize = 8 * 1024;
/// One byte of LZ4 stands for at most this many.
const EXPANSION_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Rng;

    fn noise(rng: &mut Rng, bytes: usize) -> Vec<u8> {
        (0..bytes).map(|_| rng.u64() as u8).collect()
    }

    /// Random words, some of which are repeated.
    fn message(rng: &mut Rng) -> Vec<u8> {
        let mut message = Vec::new();
        for _ in 0..rng.index(40) {
            let word_bytes = 1 + rng.index(300);
            let word = noise(rng, word_bytes);
            let times = if rng.chance(0.2) { rng.index(200) } else { 1 };
            message.extend(word.repeat(times));
        }
        message
    }

    #[test]
    fn what_is_compressed_is_shorter_and_returns_whole_within_its_limit() {
        let mut compressed_messages = 0;
        for seed in 0..300 {
            let plain = message(&mut Rng::from_u64(seed));
            let Some(compressed) = compress(&plain) else { continue };
            compressed_messages += 1;

            assert!(compressed.len() < plain.len(), "seed {seed}");
            assert!(decompress(&compressed, plain.len() - 1).is_err(), "seed {seed}");
            assert_eq!(decompress(&compressed, plain.len()), Ok(plain), "seed {seed}");
        }
        assert!(compressed_messages > 200, "{compressed_messages}");
    }

    #[test]
    fn a_cut_block_is_refused_and_a_damaged_one_keeps_the_limit() {
        for seed in 0..300 {
            let mut rng = Rng::from_u64(seed);
            let plain = message(&mut rng);
            let Some(mut block) = compress(&plain) else { continue };
            let place = rng.index(block.len());
            assert!(decompress(&block[..place], plain.len()).is_err(), "seed {seed}");

            block[place] ^= 1 << rng.index(8);
            let length = decompress(&block, plain.len()).map_or(0, |damaged| damaged.len());
            assert!(length <= plain.len(), "seed {seed}");
        }
    }

    #[test]
    fn a_short_block_that_claims_a_huge_size_is_refused_whatever_the_limit() {
        for claimed in [1 << 12, 1 << 21, 1 << 40, u64::MAX] {
            let mut block = Vec::new();
            put_varint(&mut block, claimed);
            block.extend([0x1F, b'a', 1, 0, 0xFF, 0]);

            let refusal = DecodeError::TooLong("decompressed message");
            assert_eq!(decompress(&block, usize::MAX), Err(refusal));
        }
    }

    #[test]
    fn the_best_possible_compression_is_accepted() {
        let plain = vec![b'a'; 2 << 20];
        assert_eq!(decompress(&compress(&plain).unwrap(), plain.len()), Ok(plain));
    }

    #[test]
    fn short_and_random_messages_stay_as_they_are() {
        let mut rng = Rng::from_u64(1);
        assert_eq!(compress(&[0; PLAIN_BYTES_MIN - 1]), None);
        for bytes in [2000, 300_000] {
            assert_eq!(compress(&noise(&mut rng, bytes)), None);
        }
    }

    #[test]
    fn only_the_outer_one_of_nested_frames_is_opened() {
        let mut inner = vec![0; 1 << 20];
        compress_frames(&mut inner, 0);
        let mut outer = inner.clone();
        compress_frames(&mut outer, 0);

        assert!(outer.len() < inner.len());
        assert_eq!(plain_frames(&outer, 1 << 20).unwrap(), inner);
    }
}
