//! Encrypts and decrypts datagrams, and recognises those that were received before.
//!
//! ```text
//! 0        1         4          12           28            end - 16
//! version  key id    number     sender id    frames        tag
//! 2                             └── encrypted from 28 on; all before it is authenticated
//! ```
//! Decrypted, bytes 4 to 28 hold the header that the core expects: 20 bytes more than a plaintext
//! packet. The number rises with every packet that a node sends, whoever receives it. The next
//! start of the same identity begins above all numbers of this one, so a receiver recognises
//! recorded packets without a clock.

use std::collections::HashMap;

use tidings_proto::NodeId;
use tidings_proto::base::hash::HashKey;
use tidings_proto::wire::packet;
use tokio::time::Instant;

use super::cipher::{Cipher, NONCE_BYTES, TAG_BYTES};
use super::keyring::{KEY_ID_BYTES, Key, KeyId, Keyring};

/// Version of an encrypted datagram. Plaintext packets have 1.
pub(crate) const ENCRYPTED: u8 = 2;
/// Version of a datagram with the same layout, whose key only its two ends have.
pub(crate) const PAIRWISE: u8 = 4;
/// The bytes before the encrypted part.
pub(crate) const HEAD_BYTES: usize = 28;
/// Where the plaintext header begins once a packet is decrypted.
const PLAIN_HEADER: usize = HEAD_BYTES - packet::HEADER_BYTES;

/// Why a packet or a request was dropped before the core saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dropped {
    Plain,
    UnknownKey(KeyId),
    /// Forged, damaged, or not a packet at all.
    Broken,
    Replayed,
    /// A connection whose peer did not show that it has a key.
    Unproven,
    /// Its sender has proven no certificate. That is normal just after a start of either end.
    Unsigned,
    /// Its address is outside the allowed networks.
    Network,
}

/// The part in front of the encrypted one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) version: u8,
    pub(crate) key: KeyId,
    pub(crate) number: u64,
    pub(crate) sender: NodeId,
}

impl Head {
    pub(crate) fn encode(&self) -> [u8; HEAD_BYTES] {
        let mut head = [0; HEAD_BYTES];
        head[0] = self.version;
        head[1..4].copy_from_slice(&self.key.0);
        head[4..12].copy_from_slice(&self.number.to_be_bytes());
        head[12..].copy_from_slice(&self.sender.0);
        head
    }

    pub(crate) fn decode(head: &[u8; HEAD_BYTES]) -> Head {
        let mut key = [0; KEY_ID_BYTES];
        key.copy_from_slice(&head[1..4]);
        let mut number = [0; 8];
        number.copy_from_slice(&head[4..12]);
        let mut sender = [0; 16];
        sender.copy_from_slice(&head[12..]);
        let (number, sender) = (u64::from_be_bytes(number), NodeId(sender));
        Head { version: head[0], key: KeyId(key), number, sender }
    }

    /// The number with four bytes of the sender: one value for each packet. Should it repeat all
    /// the same, as on a copied machine, this cipher shows at most that two packets are equal.
    pub(crate) fn nonce(&self) -> [u8; NONCE_BYTES] {
        let mut nonce = [0; NONCE_BYTES];
        nonce[..8].copy_from_slice(&self.number.to_be_bytes());
        nonce[8..].copy_from_slice(&self.sender.0[..4]);
        nonce
    }
}

/// Encrypts a packet of the core into `out`, which it replaces.
pub(crate) fn encrypt(key: &Key, number: u64, plain: &[u8], out: &mut Vec<u8>) {
    encrypt_with(&key.cipher, (ENCRYPTED, key.id, number), plain, out);
}

pub(super) fn encrypt_with(
    cipher: &Cipher,
    (version, key, number): (u8, KeyId, u64),
    plain: &[u8],
    out: &mut Vec<u8>,
) {
    let mut sender = [0; 16];
    sender.copy_from_slice(&plain[packet::HEADER_BYTES - 16..packet::HEADER_BYTES]);
    let head = Head { version, key, number, sender: NodeId(sender) };
    let bytes = head.encode();
    out.clear();
    out.extend_from_slice(&bytes);
    out.extend_from_slice(&plain[packet::HEADER_BYTES..]);
    let tag = cipher.encrypt(head.nonce(), &bytes, &mut out[HEAD_BYTES..]);
    out.extend_from_slice(&tag);
}

/// Decrypts a datagram in place. What it returns is a plaintext packet with the header that the
/// core checks.
pub(crate) fn decrypt<'a>(
    ring: &Keyring,
    cluster: &HashKey,
    datagram: &'a mut [u8],
) -> Result<(Head, &'a [u8]), Dropped> {
    match datagram.first() {
        Some(&ENCRYPTED) => {}
        Some(&packet::VERSION) => return Err(Dropped::Plain),
        // Members still have the record of an earlier process that signed at this address.
        Some(&PAIRWISE) if read_head(ring, datagram).is_ok() => return Err(Dropped::Unsigned),
        _ => return Err(Dropped::Broken),
    }
    let (head, key) = read_head(ring, datagram)?;
    let plain = decrypt_with(&key.cipher, head, cluster, datagram).ok_or(Dropped::Broken)?;
    Ok((head, plain))
}

/// The head of a datagram that is long enough, and the key that it names.
pub(super) fn read_head<'a>(
    ring: &'a Keyring,
    datagram: &[u8],
) -> Result<(Head, &'a Key), Dropped> {
    let head = Head::decode(datagram.first_chunk().ok_or(Dropped::Broken)?);
    let key = ring.find(head.key).ok_or(Dropped::UnknownKey(head.key))?;
    if datagram.len() < HEAD_BYTES + TAG_BYTES { Err(Dropped::Broken) } else { Ok((head, key)) }
}

/// Continues after [`read_head`].
pub(super) fn decrypt_with<'a>(
    cipher: &Cipher,
    head: Head,
    cluster: &HashKey,
    datagram: &'a mut [u8],
) -> Option<&'a [u8]> {
    let (bytes, encrypted) = datagram.split_at_mut(HEAD_BYTES);
    if !cipher.decrypt(head.nonce(), bytes, encrypted) {
        return None;
    }
    let end = datagram.len() - TAG_BYTES;
    let plain = &mut datagram[PLAIN_HEADER..end];
    plain[0] = packet::VERSION;
    plain[1..4].copy_from_slice(&cluster.cluster_tag());
    packet::seal(plain, 0, cluster);
    Some(plain)
}

/// The packet numbers received from each sender, to drop replays. Only authenticated packets are
/// counted, so unknown senders cost no memory.
#[derive(Debug, Default)]
pub(crate) struct Heard {
    recent: HashMap<NodeId, Window>,
    /// Senders that were silent since `recent` was last full. They are dropped when it is full again.
    earlier: HashMap<NodeId, Window>,
}

/// The newest numbers of one sender, the newest first. Up to three packets may overtake each other.
#[derive(Clone, Copy, Debug)]
struct Window {
    numbers: [u64; 4],
    /// When the newest number arrived.
    at: Instant,
}

/// A number that its sender drew after this node had asked for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FreshNumber {
    pub(crate) sender: NodeId,
    pub(crate) number: u64,
    pub(crate) asked: Instant,
}

impl Heard {
    /// Whether this packet is new. The second call for the same packet returns false.
    pub(crate) fn accept(&mut self, sender: NodeId, number: u64, now: Instant) -> bool {
        match self.window(sender) {
            Some(window) => window.accept(number, now),
            None => {
                self.insert(sender, Window { numbers: [number; 4], at: now });
                true
            }
        }
    }

    /// Whether this is one of the last packets that were accepted.
    pub(super) fn has(&self, sender: NodeId, number: u64) -> bool {
        self.recent.get(&sender).is_some_and(|window| window.numbers.contains(&number))
    }

    /// A number that is drawn after a question is above all that were heard before it. If it is
    /// not, another process has used the identity, or its data directory was put back: its numbers
    /// count from here on.
    pub(crate) fn correct(&mut self, fresh: FreshNumber) {
        let FreshNumber { sender, number, asked } = fresh;
        let window = Window { numbers: [number; 4], at: asked };
        match self.window(sender) {
            Some(known) if known.at <= asked && known.numbers[0] >= number => *known = window,
            Some(_) => {}
            None => self.insert(sender, window),
        }
    }

    fn window(&mut self, sender: NodeId) -> Option<&mut Window> {
        if !self.recent.contains_key(&sender) {
            let window = self.earlier.remove(&sender)?;
            self.insert(sender, window);
        }
        self.recent.get_mut(&sender)
    }

    fn insert(&mut self, sender: NodeId, window: Window) {
        if self.recent.len() >= SENDERS_MAX / 2 {
            self.earlier = std::mem::take(&mut self.recent);
        }
        self.recent.insert(sender, window);
    }
}

impl Window {
    fn accept(&mut self, number: u64, now: Instant) -> bool {
        let Some(at) = self.numbers.iter().position(|&known| known <= number) else { return false };
        if self.numbers[at] == number {
            return false;
        }
        self.numbers[at..].rotate_right(1);
        self.numbers[at] = number;
        if at == 0 {
            self.at = now;
        }
        true
    }
}

/// The limit on senders, 64 bytes each. Beyond it, those that were silent for longest are dropped.
const SENDERS_MAX: usize = 131_072;

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    const SENDER: NodeId = NodeId([7; 16]);

    fn ring(cluster: &str, secrets: &[u8]) -> Keyring {
        let lines: Vec<String> =
            secrets.iter().map(|s| format!("{s:02x}").repeat(32) + "\n").collect();
        Keyring::parse(&lines.concat(), cluster).unwrap()
    }

    fn plain(cluster: &HashKey, frames: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        let start = packet::begin(&mut out, cluster, SENDER);
        out.extend_from_slice(frames);
        packet::seal(&mut out, start, cluster);
        out
    }

    fn encrypted(ring: &Keyring, number: u64, plain: &[u8]) -> Vec<u8> {
        let mut out = vec![1, 2, 3];
        encrypt(&ring.keys[0], number, plain, &mut out);
        out
    }

    proptest! {
        #[test]
        fn a_packet_arrives_as_it_was_sent(
            frames in prop::collection::vec(any::<u8>(), 0..1500),
            number: u64,
        ) {
            let (ring, cluster) = (ring("c", &[1, 2]), HashKey::for_cluster("c"));
            let packet = plain(&cluster, &frames);
            let mut datagram = encrypted(&ring, number, &packet);
            prop_assert_eq!(datagram.len(), packet.len() + 20);
            let (head, opened) = decrypt(&ring, &cluster, &mut datagram).unwrap();
            prop_assert_eq!((head.sender, head.number), (SENDER, number));
            prop_assert_eq!(opened, &packet[..]);
        }

        #[test]
        fn random_bytes_are_never_accepted(mut bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let (ring, cluster) = (ring("c", &[1]), HashKey::for_cluster("c"));
            if let Some(first) = bytes.first_mut() {
                *first = ENCRYPTED;
            }
            if let Some(id) = bytes.get_mut(1..4) {
                id.copy_from_slice(&ring.keys[0].id.0);
            }
            prop_assert_eq!(decrypt(&ring, &cluster, &mut bytes), Err(Dropped::Broken));
        }
    }

    #[test]
    fn every_bit_flip_and_truncation_is_detected() {
        let (ring, cluster) = (ring("c", &[1]), HashKey::for_cluster("c"));
        let whole = encrypted(&ring, 5, &plain(&cluster, b"some frames"));
        for bit in 0..whole.len() * 8 {
            let mut broken = whole.clone();
            broken[bit / 8] ^= 1 << (bit % 8);
            assert!(decrypt(&ring, &cluster, &mut broken).is_err(), "bit {bit}");
        }
        for len in 0..whole.len() {
            assert!(decrypt(&ring, &cluster, &mut whole[..len].to_vec()).is_err(), "cut to {len}");
        }
    }

    #[test]
    fn other_keys_other_clusters_and_plaintext_are_told_apart() {
        let cluster = HashKey::for_cluster("c");
        let packet = plain(&cluster, b"frames");
        let foreign = ring("another", &[1]);
        let mut datagram = encrypted(&foreign, 1, &packet);
        let ours = ring("c", &[1, 2]);
        let unknown = Err(Dropped::UnknownKey(foreign.keys[0].id));
        assert_eq!(decrypt(&ours, &cluster, &mut datagram), unknown);
        assert_eq!(decrypt(&ours, &cluster, &mut packet.clone()), Err(Dropped::Plain));
        assert_eq!(decrypt(&ours, &cluster, &mut []), Err(Dropped::Broken));
        let mut datagram = encrypted(&ring("c", &[2]), 1, &packet);
        assert!(decrypt(&ours, &cluster, &mut datagram).is_ok(), "any key of the file");
    }

    #[test]
    fn a_packet_is_accepted_once_even_if_three_overtake_it() {
        let (mut heard, now) = (Heard::default(), Instant::now());
        let mut accept = |number| heard.accept(SENDER, number, now);
        assert!(accept(100) && !accept(100) && !accept(99));
        assert!(accept(101) && accept(105) && accept(104) && accept(103));
        assert!(!accept(101) && !accept(103) && !accept(104) && !accept(105));
        assert!(accept(110) && !accept(102), "older than the fourth");
        for number in 0..=105 {
            assert!(!accept(number), "{number}");
        }
    }

    #[test]
    fn a_sender_whose_numbers_were_used_up_is_heard_after_a_question() {
        let (mut heard, start) = (Heard::default(), Instant::now());
        let later = start + Duration::from_secs(1);
        assert!(heard.accept(SENDER, u64::MAX, start));
        assert!(!heard.accept(SENDER, 7, start));
        heard.correct(FreshNumber { sender: SENDER, number: 7, asked: later });
        assert!(!heard.accept(SENDER, 7, later) && heard.accept(SENDER, 8, later));
        // An honest sender's packets may overtake its answer: they still count once.
        assert!(heard.accept(SENDER, 20, later + Duration::from_millis(1)));
        heard.correct(FreshNumber { sender: SENDER, number: 15, asked: later });
        assert!(!heard.accept(SENDER, 20, later));
    }

    #[test]
    fn memory_is_bounded_and_the_latest_senders_are_remembered() {
        let (mut heard, now) = (Heard::default(), Instant::now());
        for n in 0..3 * SENDERS_MAX as u128 {
            assert!(heard.accept(NodeId::from_u128(n), 1, now));
            assert!(n % 1000 != 0 || !heard.accept(SENDER, 1, now) || n == 0);
        }
        assert!(heard.recent.len() + heard.earlier.len() <= SENDERS_MAX);
        assert!(!heard.accept(SENDER, 1, now), "heard all the time");
    }
}
