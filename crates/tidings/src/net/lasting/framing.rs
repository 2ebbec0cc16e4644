//! Lays out the messages of a lasting stream, and encrypts them. It does no I/O.
//!
//! ```text
//! 0                       4
//! length of the message   message   tag, 16 bytes, if it is encrypted
//! ```
//! Each direction of each stream has a key of its own, and the nonce counts its messages. So a
//! message is valid only at its place in its stream.

use std::io;

use crate::secure::cipher::{Cipher, NONCE_BYTES, TAG_BYTES};
use crate::secure::handshake::Agreed;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Client = 1,
    Server = 2,
}

/// Both directions, as one end sees them.
pub(crate) struct Codec {
    pub(crate) encoder: Encoder,
    pub(crate) decoder: Decoder,
}

pub(crate) struct Encoder(Direction);

pub(crate) struct Decoder {
    direction: Direction,
    /// The bytes that have arrived. Those before `start` were decoded.
    buffer: Vec<u8>,
    start: usize,
}

struct Direction {
    /// `None` for plaintext.
    cipher: Option<Cipher>,
    messages: u64,
    bytes_max: usize,
}

impl Codec {
    /// `opening` is the request with which the stream began.
    pub(crate) fn new(
        agreed: Option<&Agreed>,
        opening: &[u8],
        me: Role,
        bytes_max: usize,
    ) -> Codec {
        let from = |sender: Role| {
            let cipher = agreed.map(|agreed| agreed.cipher(sender as u8, opening));
            Direction { cipher, messages: 0, bytes_max }
        };
        let peer = if me == Role::Client { Role::Server } else { Role::Client };
        let decoder = Decoder { direction: from(peer), buffer: Vec::new(), start: 0 };
        Codec { encoder: Encoder(from(me)), decoder }
    }
}

impl Encoder {
    /// The bytes for these messages. If one is too long, none counts as sent.
    pub(crate) fn encode(&mut self, messages: &[Vec<u8>]) -> io::Result<Vec<u8>> {
        let Encoder(direction) = self;
        let mut bytes = 0;
        for message in messages {
            bytes += direction.bytes_on_wire(message.len(), io::ErrorKind::InvalidInput)?;
        }
        let mut out = Vec::with_capacity(bytes);
        for message in messages {
            let length = (message.len() as u32).to_le_bytes();
            out.extend_from_slice(&length);
            let start = out.len();
            out.extend_from_slice(message);
            if let Some(cipher) = &direction.cipher {
                let tag = cipher.encrypt(direction.nonce(), &length, &mut out[start..]);
                out.extend_from_slice(&tag);
            }
            direction.messages += 1;
        }
        Ok(out)
    }
}

impl Decoder {
    /// Takes bytes from the connection. Memory grows with them, not with the length that they claim.
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        self.buffer.drain(..std::mem::take(&mut self.start));
        self.buffer.extend_from_slice(bytes);
    }

    /// Whether no part of a message waits for its rest.
    pub(crate) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// The next message, if all of it has arrived.
    pub(crate) fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        let waiting = &self.buffer[self.start..];
        let Some(&length) = waiting.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let bytes = u32::from_le_bytes(length) as usize;
        let whole = self.direction.bytes_on_wire(bytes, io::ErrorKind::InvalidData)?;
        let Some(body) = waiting.get(LENGTH_BYTES..whole) else { return Ok(None) };
        let mut message = body.to_vec();
        if let Some(cipher) = &self.direction.cipher
            && !cipher.decrypt(self.direction.nonce(), &length, &mut message)
        {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a forged or damaged message"));
        }
        message.truncate(bytes);
        self.direction.messages += 1;
        self.start += whole;
        if self.start == self.buffer.len() {
            // An idle stream holds no buffer, because a node may serve thousands.
            (self.buffer, self.start) = (Vec::new(), 0);
        }
        Ok(Some(message))
    }
}

impl Direction {
    fn nonce(&self) -> [u8; NONCE_BYTES] {
        let mut nonce = [0; NONCE_BYTES];
        nonce[..8].copy_from_slice(&self.messages.to_be_bytes());
        nonce
    }

    fn bytes_on_wire(&self, message: usize, too_long: io::ErrorKind) -> io::Result<usize> {
        if message > self.bytes_max {
            let text = format!("message of {message} bytes: expected at most {}", self.bytes_max);
            return Err(io::Error::new(too_long, text));
        }
        Ok(LENGTH_BYTES + message + if self.cipher.is_some() { TAG_BYTES } else { 0 })
    }
}

const LENGTH_BYTES: usize = 4;
