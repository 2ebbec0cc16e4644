//! Lets the two ends of a connection agree on a key, and encrypts their messages.
//!
//! ```text
//! client                          server
//! 4 bytes: 0                  →                  "I have keys"; any other number begins a plaintext message
//!                             ←  challenge       16 random bytes, and the ids of the keys that it accepts
//! head and length, 48 bytes   →                  checked before another byte is read
//! request                     →
//!                             ←  head and length, response
//! ```
//! The client takes the newest of its keys that the server has too. Everything is bound to the
//! challenge, so an attacker can neither replay a recorded message nor remove keys from the list.
//! The response is bound to the number of its request.

use std::sync::Arc;

use tidings_proto::NodeId;
use zeroize::Zeroizing;

use super::cipher::{Cipher, TAG_BYTES};
use super::gate::Certified;
use super::keyring::{KEY_ID_BYTES, Key, KeyId, Keyring};
use super::packet::{Dropped, HEAD_BYTES, Head};

/// The head of each message on a stream.
pub(crate) const PROOF_BYTES: usize = HEAD_BYTES + LENGTH_BYTES + TAG_BYTES;
/// The random bytes of a challenge, and how many keys follow.
pub(crate) const CHALLENGE_BYTES: usize = 17;
const LENGTH_BYTES: usize = 4;
/// A server that signs puts this in front of its key ids. Clients that do not sign take it for keys
/// that they lack. No keyring has an id twice, so it cannot be mistaken.
const SIGNS: [u8; 2 * KEY_ID_BYTES] = [0xff; 2 * KEY_ID_BYTES];
/// This bit in the count of keys says that the server also accepts plaintext.
const PLAIN_TOO: u8 = 0x80;

/// The first message of a server, before its client has proven anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Challenge {
    pub(crate) bytes: Vec<u8>,
}

impl Challenge {
    pub(crate) fn new(ring: &Keyring, plain: bool, random: [u8; CHALLENGE_BYTES - 1]) -> Challenge {
        let mut bytes = random.to_vec();
        bytes.push(ring.keys.len() as u8 | if plain { PLAIN_TOO } else { 0 });
        bytes.extend(ring.keys.iter().flat_map(|key| key.id.0));
        Challenge { bytes }
    }

    /// Adds that the server signs.
    pub(crate) fn signing(mut self) -> Challenge {
        self.bytes[CHALLENGE_BYTES - 1] += (SIGNS.len() / KEY_ID_BYTES) as u8;
        self.bytes.splice(CHALLENGE_BYTES..CHALLENGE_BYTES, SIGNS);
        self
    }

    pub(crate) fn signs(&self) -> bool {
        self.bytes.get(CHALLENGE_BYTES..).is_some_and(|ids| ids.starts_with(&SIGNS))
    }

    /// The key for a connection between two processes with this secret. It has the id of `group`.
    /// `credentials` are those of the client, then those of the server.
    pub(crate) fn session_key(
        &self,
        group: &Key,
        secret: &[u8; 32],
        credentials: [&[u8]; 2],
    ) -> Key {
        let mut hasher = blake3::Hasher::new_keyed(&group.pairs);
        hasher.update(b"connection").update(secret).update(&self.bytes);
        for bytes in credentials {
            hasher.update(&(bytes.len() as u32).to_le_bytes()).update(bytes);
        }
        let secret = Zeroizing::new(*hasher.finalize().as_bytes());
        Key {
            id: group.id,
            ..Key::derive(&secret, "").expect("a build that has a key has a cipher")
        }
    }

    /// The length of the rest of the challenge.
    pub(crate) fn rest(first: &[u8; CHALLENGE_BYTES]) -> usize {
        usize::from(first[CHALLENGE_BYTES - 1] & !PLAIN_TOO) * KEY_ID_BYTES
    }

    pub(crate) fn accepts_plain(&self) -> bool {
        self.bytes.get(CHALLENGE_BYTES - 1).is_some_and(|count| count & PLAIN_TOO != 0)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = KeyId> {
        let ids = self.bytes.get(CHALLENGE_BYTES..).unwrap_or_default();
        let ids = ids.strip_prefix(&SIGNS).unwrap_or(ids);
        ids.as_chunks::<KEY_ID_BYTES>().0.iter().map(|id| KeyId(*id))
    }

    /// The newest key that both ends have.
    pub(crate) fn shared_key<'a>(&self, ring: &'a Keyring) -> Option<&'a Arc<Key>> {
        ring.keys.iter().rev().find(|key| self.keys().any(|id| id == key.id))
    }
}

/// What the two ends of an encrypted connection have agreed on.
pub(crate) struct Agreed {
    pub(crate) key: Arc<Key>,
    pub(crate) challenge: Challenge,
    /// The other end, if both sign and its certificate is valid. Then only the two have `key`.
    pub(crate) peer: Option<Certified>,
}

impl Agreed {
    /// The cipher for one direction of a lasting stream. The challenge and the opening each contain
    /// random bytes, so one end alone makes sure that no other stream has the same key.
    pub(crate) fn cipher(&self, direction: u8, opening: &[u8]) -> Cipher {
        let mut hasher = blake3::Hasher::new_keyed(&self.key.streams);
        // A challenge contains its own length.
        hasher.update(&[direction]).update(&self.challenge.bytes).update(opening);
        let key = Zeroizing::new(*hasher.finalize().as_bytes());
        Cipher::new(&key).expect("a build that has a key has a cipher")
    }
}

/// The sender of a message, and the first of the two numbers that it takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamHead {
    pub(crate) number: u64,
    pub(crate) sender: NodeId,
}

/// One of the two messages of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Message {
    Request,
    /// The response to the request with this number.
    Response(u64),
}

/// What a message holds. This is the version in its head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// The request or the response for which the connection was opened.
    Exchange = 3,
    Credentials = 5,
    Refusal = 6,
}

/// Encrypts a request or a response.
pub(crate) fn encrypt(
    key: &Key,
    head: StreamHead,
    challenge: &Challenge,
    message: Message,
    plain: &[u8],
) -> Vec<u8> {
    encrypt_content(key, head, challenge, (Content::Exchange, message, plain))
}

pub(crate) fn encrypt_content(
    key: &Key,
    StreamHead { number, sender }: StreamHead,
    challenge: &Challenge,
    (content, message, plain): (Content, Message, &[u8]),
) -> Vec<u8> {
    let mut out = Vec::with_capacity(PROOF_BYTES + plain.len() + TAG_BYTES);
    let head = Head { version: content as u8, key: key.id, number, sender };
    out.extend_from_slice(&head.encode());
    out.extend_from_slice(&(plain.len() as u32).to_le_bytes());
    let context = context(head, challenge, message);
    let tag = key.cipher.encrypt(head.nonce(), &context, &mut out[HEAD_BYTES..]);
    out.extend_from_slice(&tag);
    out.extend_from_slice(plain);
    let tag = key.cipher.encrypt(second(head).nonce(), &context, &mut out[PROOF_BYTES..]);
    out.extend_from_slice(&tag);
    out
}

/// The first part of a message, which proves its sender and the length of the second part.
#[derive(Debug)]
pub(crate) struct Proven {
    pub(crate) head: Head,
    pub(crate) content: Content,
    /// The length of the encrypted message with its tag.
    pub(crate) bytes: usize,
    key: Arc<Key>,
    context: Vec<u8>,
}

impl Proven {
    /// If the connection has a key of its own, a request or a response must have that one.
    pub(crate) fn check(
        (ring, session): (&Keyring, Option<&Arc<Key>>),
        challenge: &Challenge,
        message: Message,
        mut proof: [u8; PROOF_BYTES],
    ) -> Result<Proven, Dropped> {
        let (head, length) = proof.split_first_chunk_mut::<HEAD_BYTES>().ok_or(Dropped::Broken)?;
        let head = Head::decode(head);
        let mut contents = [Content::Exchange, Content::Credentials, Content::Refusal].into_iter();
        let content = contents.find(|it| *it as u8 == head.version).ok_or(Dropped::Broken)?;
        let key = session.filter(|_| content == Content::Exchange).or(ring.find(head.key));
        let key = key.ok_or(Dropped::UnknownKey(head.key))?.clone();
        let context = context(head, challenge, message);
        if !key.cipher.decrypt(head.nonce(), &context, length) {
            return Err(Dropped::Broken);
        }
        let length = length.first_chunk::<LENGTH_BYTES>().ok_or(Dropped::Broken)?;
        let bytes = (u32::from_le_bytes(*length) as usize).saturating_add(TAG_BYTES);
        Ok(Proven { head, content, bytes, key, context })
    }

    /// Decrypts the second part.
    pub(crate) fn open(&self, mut message: Vec<u8>) -> Option<Vec<u8>> {
        let nonce = second(self.head).nonce();
        if !self.key.cipher.decrypt(nonce, &self.context, &mut message) {
            return None;
        }
        message.truncate(message.len() - TAG_BYTES);
        Some(message)
    }

    pub(crate) fn key(&self) -> &Arc<Key> {
        &self.key
    }
}

fn second(head: Head) -> Head {
    Head { number: head.number.wrapping_add(1), ..head }
}

fn context(head: Head, challenge: &Challenge, message: Message) -> Vec<u8> {
    let mut context = Vec::with_capacity(HEAD_BYTES + challenge.bytes.len() + 9);
    context.extend_from_slice(&head.encode());
    context.extend_from_slice(&challenge.bytes);
    match message {
        Message::Request => context.push(1),
        Message::Response(request) => {
            context.push(2);
            context.extend_from_slice(&request.to_be_bytes());
        }
    }
    context
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use super::*;

    fn ring(secrets: &str) -> Keyring {
        let lines: Vec<String> =
            secrets.chars().map(|s| format!("{s}0").repeat(32) + "\n").collect();
        Keyring::parse(&lines.concat(), "c").unwrap()
    }

    fn head(number: u64) -> StreamHead {
        StreamHead { number, sender: NodeId([9; 16]) }
    }

    fn open(
        ring: &Keyring,
        challenge: &Challenge,
        message: Message,
        bytes: &[u8],
    ) -> Result<Vec<u8>, Dropped> {
        let (proof, rest) = bytes.split_first_chunk().ok_or(Dropped::Broken)?;
        let proven = Proven::check((ring, None), challenge, message, *proof)?;
        assert_eq!(proven.bytes, rest.len(), "the length is proven");
        proven.open(rest.to_vec()).ok_or(Dropped::Broken)
    }

    #[test]
    fn both_ends_take_the_newest_key_that_both_have() {
        let server = ring("123");
        let challenge = Challenge::new(&server, false, [1; 16]);
        let chosen = |client: &str| challenge.shared_key(&ring(client)).map(|key| key.id);
        assert_eq!(chosen("1234"), Some(server.keys[2].id));
        assert_eq!(chosen("421"), Some(server.keys[0].id), "the newest line of the client's file");
        assert_eq!(chosen("45"), None);
        let (first, rest) = challenge.bytes.split_first_chunk().unwrap();
        assert_eq!(Challenge::rest(first), rest.len());
        assert!(!challenge.accepts_plain());
        let plain = Challenge::new(&Keyring::none(), true, [1; 16]);
        assert!(plain.accepts_plain() && plain.keys().next().is_none());
    }

    #[test]
    fn a_message_is_valid_only_in_its_own_handshake() {
        let ring = ring("12");
        let challenge = Challenge::new(&ring, false, [1; 16]);
        let key = &ring.keys[1];
        let request = encrypt(key, head(7), &challenge, Message::Request, b"read all");
        assert_eq!(open(&ring, &challenge, Message::Request, &request).unwrap(), b"read all");
        let other = Challenge::new(&ring, false, [2; 16]);
        let broken = Err(Dropped::Broken);
        assert_eq!(open(&ring, &other, Message::Request, &request), broken, "recorded");
        assert_eq!(open(&ring, &challenge, Message::Response(7), &request), broken, "returned");
        let shorter = Challenge { bytes: challenge.bytes[..20].to_vec() };
        assert_eq!(open(&ring, &shorter, Message::Request, &request), broken, "another list");
        let response = encrypt(key, head(9), &challenge, Message::Response(7), b"");
        assert_eq!(open(&ring, &challenge, Message::Response(7), &response).unwrap(), b"");
        assert_eq!(open(&ring, &challenge, Message::Response(8), &response), broken);
    }

    #[test]
    fn every_flipped_bit_is_found() {
        let ring = ring("1");
        let challenge = Challenge::new(&ring, false, [1; 16]);
        let whole = encrypt(&ring.keys[0], head(7), &challenge, Message::Request, b"some frames");
        for bit in 0..whole.len() * 8 {
            let mut broken = whole.clone();
            broken[bit / 8] ^= 1 << (bit % 8);
            assert!(open(&ring, &challenge, Message::Request, &broken).is_err(), "bit {bit}");
        }
    }
}
