//! The work that the example `encryption_cost` measures. It needs only the default features.

use tidings_proto::NodeId;
use tidings_proto::base::hash::HashKey;
use tidings_proto::wire::packet as plain_packet;

use super::keyring::Keyring;
use super::packet;

pub(super) const CLUSTER: &str = "trials";

/// Encrypts and decrypts a packet of this size again and again, as two nodes would.
pub fn exchange(packet_bytes: usize, times: u64) {
    let (ring, cluster) = (ring(), HashKey::for_cluster(CLUSTER));
    let packet = plain(packet_bytes.saturating_sub(plain_packet::HEADER_BYTES));
    let mut datagram = Vec::new();
    for number in 0..times {
        packet::encrypt(&ring.keys[0], number, &packet, &mut datagram);
        assert!(packet::decrypt(&ring, &cluster, &mut datagram).is_ok());
    }
}

pub(super) fn ring() -> Keyring {
    Keyring::parse(&keyring_text(), CLUSTER).expect("valid")
}

pub(super) fn keyring_text() -> String {
    format!("# trials\n{}  old\n{}\n", "1a".repeat(32), "2b".repeat(32))
}

pub(super) fn plain(frame_bytes: usize) -> Vec<u8> {
    let (mut out, cluster) = (Vec::new(), HashKey::for_cluster(CLUSTER));
    let start = plain_packet::begin(&mut out, &cluster, NodeId::from_u128(5));
    out.extend((0..frame_bytes).map(|n| n as u8));
    plain_packet::seal(&mut out, start, &cluster);
    out
}
