//! Checks properties of keyrings, packets and handshakes that must hold for any bytes. Only fuzzing
//! and tests use this module, through the feature `_trials`.

use std::path::Path;
use std::sync::LazyLock;

use tidings_proto::NodeId;
use tidings_proto::base::hash::HashKey;
use tidings_proto::wire::packet as plain_packet;

use super::cost::{CLUSTER, keyring_text, plain, ring};
use super::handshake::{
    self, Agreed, CHALLENGE_BYTES, Challenge, Message, PROOF_BYTES, Proven, StreamHead,
};
use super::keyring::{KEYS_MAX, Keyring, KeyringFault};
use super::packet;

/// Neither a parsed keyring nor a parse error reveals a secret.
pub(crate) fn keyring(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let shown = match Keyring::parse(&text, CLUSTER) {
        Ok(ring) => {
            assert!((1..=KEYS_MAX).contains(&ring.keys.len()));
            format!("{ring:?} {ring}")
        }
        Err(fault) => format!("{fault:?} {fault}"),
    };
    let secrets = text.split_whitespace().filter(|word| word.len() >= 32 && word.is_ascii());
    secrets.for_each(|secret| assert!(!shown.contains(secret), "{shown}"));
}

/// Encrypting an accepted packet again must give the same bytes.
pub(crate) fn encrypted_packet(data: &[u8]) {
    let (ring, cluster) = (ring(), HashKey::for_cluster(CLUSTER));
    let mut datagram = data.to_vec();
    let Ok((head, plain)) = packet::decrypt(&ring, &cluster, &mut datagram) else { return };
    let (sender, _) = plain_packet::open(plain, &cluster).expect("the core accepts the header");
    assert_eq!(sender, head.sender);
    let mut again = Vec::new();
    packet::encrypt(ring.find(head.key).expect("it was used"), head.number, plain, &mut again);
    assert_eq!(again, data);
}

/// Parses the input both as a challenge and as a response.
pub(crate) fn handshake(data: &[u8]) {
    let ring = ring();
    if let Some(first) = data.first_chunk::<CHALLENGE_BYTES>() {
        let bytes = CHALLENGE_BYTES + Challenge::rest(first);
        let challenge = Challenge { bytes: data[..bytes.min(data.len())].to_vec() };
        let shared = challenge.shared_key(&ring);
        assert!(shared.is_none_or(|key| challenge.keys().any(|id| id == key.id)));
    }
    let Some((proof, rest)) = data.split_first_chunk::<PROOF_BYTES>() else { return };
    let (challenge, request) = (challenge(), Message::Request);
    let Ok(proven) = Proven::check((&ring, None), &challenge, request, *proof) else { return };
    let Some(message) = proven.open(rest.to_vec()) else { return };
    let head = StreamHead { number: proven.head.number, sender: proven.head.sender };
    let again = handshake::encrypt(proven.key(), head, &challenge, request, &message);
    assert_eq!(again, data);
}

pub(crate) fn agreed() -> &'static Agreed {
    static AGREED: LazyLock<Agreed> = LazyLock::new(|| Agreed {
        key: ring().keys[1].clone(),
        challenge: challenge(),
        peer: None,
    });
    &AGREED
}

fn challenge() -> Challenge {
    let mut bytes = vec![7; CHALLENGE_BYTES];
    bytes[CHALLENGE_BYTES - 1] = 2;
    bytes.extend(ring().keys.iter().flat_map(|key| key.id.0));
    Challenge { bytes }
}

pub(crate) fn keyrings() -> Vec<Vec<u8>> {
    let both = keyring_text();
    let many: String = (1..=KEYS_MAX).map(|n| format!("{n:064x}\r\n")).collect();
    let plain = format!("plain\n{both}");
    [both, many, plain, "# nothing\n".to_owned()].map(String::into_bytes).to_vec()
}

pub(crate) fn encrypted_packets() -> Vec<Vec<u8>> {
    let ring = ring();
    let sizes = [0, 1, 28, 300, 1376];
    let packets = sizes.iter().zip(ring.keys.iter().cycle()).zip(1..);
    packets
        .map(|((&size, key), number)| {
            let mut out = Vec::new();
            packet::encrypt(key, number << 38, &plain(size), &mut out);
            out
        })
        .collect()
}

pub(crate) fn handshakes() -> Vec<Vec<u8>> {
    let (ring, challenge) = (ring(), challenge());
    let head = StreamHead { number: 1 << 38, sender: NodeId::from_u128(5) };
    let message =
        |size| handshake::encrypt(&ring.keys[1], head, &challenge, Message::Request, &plain(size));
    vec![challenge.bytes.clone(), message(0), message(40), message(1000)]
}

/// An attacker that encrypts packets with a stolen key.
#[allow(missing_debug_implementations, reason = "it holds keys")]
pub struct Thief {
    ring: Keyring,
    number: u64,
}

impl Thief {
    pub fn new(keyring: &Path, cluster: &str) -> Result<Thief, KeyringFault> {
        Ok(Thief { ring: Keyring::read(keyring, cluster)?, number: 1 << 62 })
    }

    /// Encrypts a plaintext packet with the newest key.
    pub fn encrypt(&mut self, packet: &[u8]) -> Vec<u8> {
        let (mut out, key) = (Vec::new(), self.ring.keys.last().expect("a file has a key"));
        self.number += 1;
        packet::encrypt(key, self.number, packet, &mut out);
        out
    }
}
