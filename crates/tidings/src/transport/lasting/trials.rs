//! Checks properties of lasting streams that must hold for any bytes. Only fuzzing and tests use this
//! module, through the feature `_trials`.

use tidings_proto::NodeId;
use tidings_proto::base::hash::HashKey;
use tidings_proto::wire::packet;

use super::framing::{Codec, Role};
use super::opening::{Opening, Verdict};
use crate::transport::secure::trials::agreed;

const BYTES_MAX: usize = 300;

/// Parses the input as the frames of an opening and of a verdict, and as the bytes of a stream.
pub(crate) fn stream(data: &[u8]) {
    let (cluster, me) = (HashKey::for_cluster("trials"), NodeId::from_u128(5));
    let mut sealed = Vec::new();
    packet::begin(&mut sealed, &cluster, me);
    sealed.extend_from_slice(data);
    packet::seal(&mut sealed, 0, &cluster);
    if let Some(opening) = Opening::decode(&sealed, &cluster) {
        assert!(Verdict::read(&sealed, &cluster).is_err(), "an echo accepts nothing");
        assert_eq!(Opening::decode(&opening.encode(&cluster, me), &cluster), Some(opening));
    }
    for encrypted in [false, true] {
        let messages = decode(encrypted, data, data.len().max(1));
        assert_eq!(decode(encrypted, data, 7), messages, "the size of reads does not matter");
        assert!(data.starts_with(&encode(encrypted, &messages)), "only what was sent arrives");
    }
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let (cluster, me) = (HashKey::for_cluster("trials"), NodeId::from_u128(5));
    let opening = Opening { protocol: 1, lane: 2, random: [7; 16], name: "web-1".to_owned() };
    let packets = [opening.encode(&cluster, me), Verdict::Busy.encode(&cluster, me)];
    let frames = packets.map(|packet| packet[packet::HEADER_BYTES..].to_vec());
    let messages = [b"first".to_vec(), Vec::new(), vec![9; BYTES_MAX]];
    frames.into_iter().chain([false, true].map(|encrypted| encode(encrypted, &messages))).collect()
}

fn codec(encrypted: bool, role: Role) -> Codec {
    Codec::new(encrypted.then(agreed), b"an opening", role, BYTES_MAX)
}

fn encode(encrypted: bool, messages: &[Vec<u8>]) -> Vec<u8> {
    codec(encrypted, Role::Client).encoder.encode(messages).expect("none is too long")
}

/// The messages before the first error.
fn decode(encrypted: bool, data: &[u8], read_bytes: usize) -> Vec<Vec<u8>> {
    let (mut decoder, mut messages) = (codec(encrypted, Role::Server).decoder, Vec::new());
    for read in data.chunks(read_bytes) {
        decoder.extend(read);
        while let Some(next) = decoder.next().transpose() {
            let Ok(message) = next else { return messages };
            messages.push(message);
        }
    }
    messages
}
