//! Simulates nodes of other protocol versions. A newer version adds frames and fields that other
//! nodes must skip; a different packet version can only be read by its own nodes. All cores run the
//! current version, and packets are rewritten when they are sent and received.

use std::sync::Arc;

use tidings_proto::base::hash::HashKey;
use tidings_proto::limits::STREAM_BYTES_MAX;
use tidings_proto::membership::facts::TREE_SINCE;
use tidings_proto::wire::compression::plain_frames;
use tidings_proto::wire::frame::{Frames, kind, put_frame};
use tidings_proto::wire::packet;

/// The protocol version of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireVersion {
    /// The current packet version, with additional unknown frames and longer pings.
    Newer,
    /// The host skips the frames of the broadcast tree, as releases before it do. Its settings must
    /// announce [`OLDER_PROTOCOL`].
    Older,
    /// The host does not know the frames that came after release 0.5. Its settings must announce
    /// [`PREVIOUS_PROTOCOL`].
    Previous,
    /// A different packet version. The host also reads the current one.
    Version(u8),
}

pub const OLDER_PROTOCOL: u8 = TREE_SINCE - 1;
/// The protocol of release 0.5.
pub const PREVIOUS_PROTOCOL: u8 = 4;
const PREVIOUS_LAST_KIND: u8 = kind::COMPRESSED;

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
            None | Some(WireVersion::Older) => bytes,
            Some(WireVersion::Previous) => with_later_frames_unknown(&bytes, &key).unwrap_or(bytes),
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
            Some(WireVersion::Older) => {
                without_tree(&bytes, &HashKey::for_cluster(cluster)).unwrap_or(bytes)
            }
            Some(WireVersion::Previous) => {
                with_later_frames_unknown(&bytes, &HashKey::for_cluster(cluster)).unwrap_or(bytes)
            }
            _ => bytes,
        }
    }
}

/// `None` if the packet is damaged, or has only frames of release 0.5.
fn with_later_frames_unknown(bytes: &[u8], key: &HashKey) -> Option<Arc<[u8]>> {
    let (sender, body) = packet::open(bytes, key).ok()?;
    let plain = plain_frames(body, STREAM_BYTES_MAX).ok()?;
    let is_later = |frame: u8| frame > PREVIOUS_LAST_KIND && frame != UNKNOWN_KIND;
    Frames::new(&plain).flatten().find(|&(frame, _)| is_later(frame))?;

    let mut out = Vec::with_capacity(bytes.len());
    let start = packet::begin(&mut out, key, sender);
    for frame in Frames::new(&plain) {
        let (frame, body) = frame.ok()?;
        let read_as = if is_later(frame) { UNKNOWN_KIND } else { frame };
        put_frame(&mut out, read_as, |out| out.extend_from_slice(body));
    }
    packet::seal(&mut out, start, key);
    Some(Arc::from(out))
}

/// The packet without its handovers, if it belongs to the tree.
fn without_tree(bytes: &[u8], key: &HashKey) -> Option<Arc<[u8]>> {
    let (sender, body) =
        packet::open(bytes, key).ok().filter(|it| it.1.first() == Some(&kind::HANDOVER))?;
    let mut out = Vec::with_capacity(bytes.len());
    let start = packet::begin(&mut out, key, sender);
    for (frame, body) in Frames::new(body).flatten().filter(|it| it.0 != kind::HANDOVER) {
        put_frame(&mut out, frame, |out| out.extend_from_slice(body));
    }
    packet::seal(&mut out, start, key);
    Some(Arc::from(out))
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
    fn a_host_of_the_previous_release_neither_reads_nor_sends_later_frames() {
        let key = HashKey::for_cluster("c");
        let packet_with = |last| {
            let mut out = Vec::new();
            let start = packet::begin(&mut out, &key, NodeId::from_u128(7));
            put_frame(&mut out, kind::NACK, |out| out.push(1));
            put_frame(&mut out, last, |out| out.push(2));
            packet::seal(&mut out, start, &key);
            Arc::<[u8]>::from(out)
        };

        let versions = WireVersions::new(vec![Some(WireVersion::Previous)]);
        let expected = packet_with(UNKNOWN_KIND);
        assert_eq!(versions.rewrite_received(0, "c", packet_with(kind::BATCH)), expected);
        assert_eq!(versions.rewrite_sent(0, "c", packet_with(kind::BATCH), 1400), expected);
    }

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
