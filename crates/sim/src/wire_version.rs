//! Simulates nodes of other protocol versions. A newer version adds frames and fields that other
//! nodes must skip; a different packet version can only be read by its own nodes. All cores run the
//! current version, and packets are rewritten when they are sent and received.

use std::sync::Arc;

use tidings_proto::base::hash::HashKey;
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::wire::packet;

/// The protocol version of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireVersion {
    /// The current packet version, with additional unknown frames and longer pings.
    Newer,
    /// A different packet version. The host also reads the current one.
    Version(u8),
}

/// A frame kind that no version uses.
const UNKNOWN_KIND: u8 = 250;
const UNKNOWN_BODY: &[u8] = b"later";
const UNKNOWN_FIELD: &[u8] = &[1, 2, 3];

/// The version of each host. Hosts beyond the list use the current one.
pub(crate) struct WireVersions {
    of: Vec<Option<WireVersion>>,
}

impl WireVersions {
    pub(crate) fn new(of: Vec<Option<WireVersion>>) -> WireVersions {
        WireVersions { of }
    }

    /// Rewrites a packet that this host sends, if the result fits into `bytes_max`.
    pub(crate) fn rewrite_sent(
        &self,
        host: usize,
        cluster: &str,
        bytes: Arc<[u8]>,
        bytes_max: usize,
    ) -> Arc<[u8]> {
        let key = HashKey::for_cluster(cluster);
        match self.of.get(host).copied().flatten() {
            None => bytes,
            Some(WireVersion::Newer) => match extended(&bytes, &key) {
                Some(longer) if longer.len() <= bytes_max => Arc::from(longer),
                _ => bytes,
            },
            Some(WireVersion::Version(version)) => with_version(&bytes, version, &key),
        }
    }

    /// Rewrites a packet that this host receives.
    pub(crate) fn rewrite_received(
        &self,
        host: usize,
        cluster: &str,
        bytes: Arc<[u8]>,
    ) -> Arc<[u8]> {
        match self.of.get(host).copied().flatten() {
            Some(WireVersion::Version(version)) if bytes.first() == Some(&version) => {
                with_version(&bytes, packet::VERSION, &HashKey::for_cluster(cluster))
            }
            _ => bytes,
        }
    }
}

fn with_version(bytes: &[u8], version: u8, key: &HashKey) -> Arc<[u8]> {
    let mut packet = bytes.to_vec();
    packet[0] = version;
    packet::seal(&mut packet, 0, key);
    Arc::from(packet)
}

fn extended(bytes: &[u8], key: &HashKey) -> Option<Vec<u8>> {
    let (sender, body) = packet::open(bytes, key).ok()?;
    if Frames::new(body).flatten().any(|(frame, _)| frame == kind::DELTA_END) {
        // An unknown frame among entries would be data that the reader must not count as applied.
        return None;
    }
    let mut out = Vec::with_capacity(bytes.len() + 16);
    let start = packet::begin(&mut out, key, sender);
    for frame in Frames::new(body) {
        let (frame, body) = frame.ok()?;
        put_frame(&mut out, frame, |out| {
            out.extend_from_slice(body);
            if matches!(frame, kind::PING | kind::SHORT_PING) {
                out.extend_from_slice(UNKNOWN_FIELD);
            }
        });
        put_frame(&mut out, UNKNOWN_KIND, |out| out.extend_from_slice(UNKNOWN_BODY));
    }
    packet::seal(&mut out, start, key);
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidings_proto::NodeId;
    use tidings_proto::wire::packet::Unreadable;

    #[test]
    fn another_packet_version_is_read_by_its_own_nodes_only() {
        let key = HashKey::for_cluster("c");
        let mut out = Vec::new();
        let start = packet::begin(&mut out, &key, NodeId::from_u128(7));
        put_frame(&mut out, kind::NACK, |out| out.push(1));
        packet::seal(&mut out, start, &key);
        let packet: Arc<[u8]> = Arc::from(out);
        let wire_versions = WireVersions::new(vec![Some(WireVersion::Version(2)), None]);
        let foreign = wire_versions.rewrite_sent(0, "c", Arc::clone(&packet), 1400);
        assert_eq!(packet::open(&foreign, &key), Err(Unreadable::Version));
        assert_eq!(wire_versions.rewrite_received(0, "c", Arc::clone(&foreign)), packet);
        assert_eq!(wire_versions.rewrite_received(1, "c", Arc::clone(&foreign)), foreign);
        let newer =
            WireVersions::new(vec![Some(WireVersion::Newer)]).rewrite_sent(0, "c", packet, 1400);
        let (_, body) = packet::open(&newer, &key).expect("this version reads it");
        let kinds: Vec<u8> = Frames::new(body).map(|f| f.expect("whole frames").0).collect();
        assert_eq!(kinds, [kind::NACK, UNKNOWN_KIND]);
    }
}
