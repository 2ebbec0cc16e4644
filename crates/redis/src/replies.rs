//! Encodes the replies of a connection, in RESP2 or RESP3, and keeps them until they are sent.

use redis_protocol::resp2::types::BorrowedFrame as Frame;
use redis_protocol::resp3::types::{BorrowedFrame as Frame3, VerbatimStringFormat};
use redis_protocol::{resp2, resp3};
use tidings_store::Bytes;

use super::budget::{FREE_BYTES, Share};

/// A larger buffer is given back once it is sent.
const KEPT_BYTES_MAX: usize = 32 * 1024;

#[derive(Default)]
pub(super) struct Replies {
    pub(super) is_resp3: bool,
    buffer: Vec<u8>,
    sent: usize,
    share: Option<Share>,
}

impl Replies {
    /// Each reply counts as soon as it is written. Otherwise all connections could add a large one
    /// before the budget shows the first.
    pub(super) fn counted(share: Share) -> Replies {
        Replies { share: Some(share), ..Replies::default() }
    }

    pub(super) fn is_counted(&self) -> bool {
        self.unsent().len() > FREE_BYTES
    }

    pub(super) fn unsent(&self) -> &[u8] {
        &self.buffer[self.sent..]
    }

    pub(super) fn note_sent(&mut self, bytes: usize) {
        self.sent += bytes;
        if self.sent >= self.unsent().len() {
            self.buffer.drain(..std::mem::take(&mut self.sent));
            self.buffer.shrink_to(KEPT_BYTES_MAX);
        }
        self.count();
    }

    pub(super) fn ok(&mut self) {
        self.status("OK");
    }

    pub(super) fn status(&mut self, text: &str) {
        self.frame(&Frame::SimpleString(text.as_bytes()));
    }

    /// The text may quote a client, so it loses what would end the reply.
    pub(super) fn error(&mut self, text: &str) {
        self.frame(&Frame::Error(&text.replace(['\r', '\n'], " ")));
    }

    pub(super) fn integer(&mut self, number: i64) {
        self.frame(&Frame::Integer(number));
    }

    pub(super) fn bulk(&mut self, bytes: impl AsRef<[u8]>) {
        self.header('$', bytes.as_ref().len());
        self.buffer.reserve(bytes.as_ref().len() + 2);
        self.buffer.extend_from_slice(bytes.as_ref());
        self.buffer.extend_from_slice(b"\r\n");
        self.count();
    }

    pub(super) fn optional(&mut self, bytes: Option<impl AsRef<[u8]>>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None if self.is_resp3 => self.frame3(&Frame3::Null),
            None => self.frame(&Frame::Null),
        }
    }

    /// A number as text. `kind` is `,` for a double, or `(` for a big integer.
    pub(super) fn number(&mut self, kind: u8, text: &[u8]) {
        if !self.is_resp3 {
            return self.bulk(text);
        }

        self.buffer.push(kind);
        self.buffer
            .extend(text.iter().map(|&byte| if b"\r\n".contains(&byte) { b' ' } else { byte }));
        self.buffer.extend_from_slice(b"\r\n");
    }

    /// Lines for people, which `valkey-cli` shows without quotes.
    pub(super) fn text(&mut self, text: &str) {
        if !self.is_resp3 {
            return self.bulk(text);
        }
        let (data, format) = (text.as_bytes(), VerbatimStringFormat::Text);
        self.frame3(&Frame3::VerbatimString { data, format, attributes: None });
    }

    /// The elements follow, as after [`Replies::set`] and [`Replies::map`]. The library would need
    /// them all first, and for those two in a hash table.
    pub(super) fn array(&mut self, elements: usize) {
        self.header('*', elements);
    }

    pub(super) fn list<'a>(&mut self, all: impl ExactSizeIterator<Item = &'a Bytes>) {
        self.array(all.len());
        all.for_each(|bytes| self.bulk(bytes));
    }

    pub(super) fn members<'a>(&mut self, all: impl ExactSizeIterator<Item = &'a Bytes>) {
        self.set(all.len());
        all.for_each(|bytes| self.bulk(bytes));
    }

    pub(super) fn no_array(&mut self) {
        self.buffer.extend_from_slice(if self.is_resp3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    pub(super) fn push(&mut self, elements: usize) {
        self.header(if self.is_resp3 { '>' } else { '*' }, elements);
    }

    pub(super) fn extend(&mut self, other: &Replies) {
        self.buffer.extend_from_slice(other.unsent());
        self.count();
    }

    pub(super) fn set(&mut self, elements: usize) {
        self.header(if self.is_resp3 { '~' } else { '*' }, elements);
    }

    pub(super) fn map(&mut self, pairs: usize) {
        if self.is_resp3 { self.header('%', pairs) } else { self.array(2 * pairs) }
    }

    /// One pair of a map.
    pub(super) fn text_field(&mut self, name: &str, text: &str) {
        self.bulk(name);
        self.bulk(text);
    }

    pub(super) fn number_field(&mut self, name: &str, number: i64) {
        self.bulk(name);
        self.integer(number);
    }

    fn header(&mut self, kind: char, count: usize) {
        self.buffer.push(kind as u8);
        self.digits(count);
        self.buffer.extend_from_slice(b"\r\n");
    }

    fn digits(&mut self, number: usize) {
        if number >= 10 {
            self.digits(number / 10);
        }
        self.buffer.push(b'0' + (number % 10) as u8);
    }

    /// Apart from null, these frames are the same in both versions.
    fn frame(&mut self, frame: &Frame<'_>) {
        let encode = |space: &mut [u8]| resp2::encode::encode_borrowed(space, frame, false).ok();
        self.append(frame.encode_len(false), encode);
    }

    fn frame3(&mut self, frame: &Frame3<'_>) {
        let encode =
            |space: &mut [u8]| resp3::encode::complete::encode_borrowed(space, frame, false).ok();
        self.append(frame.encode_len(false), encode);
    }

    /// The library counts digits with a logarithm, so `estimate` can be off by one.
    fn append(&mut self, estimate: usize, encode: impl FnOnce(&mut [u8]) -> Option<usize>) {
        let start = self.buffer.len();
        self.buffer.resize(start + estimate + 1, 0);
        let bytes = encode(&mut self.buffer[start..]).expect("the frame has room");
        self.buffer.truncate(start + bytes);
        self.count();
    }

    /// The buffer can be four times as large as what is unsent.
    fn count(&mut self) {
        let bytes = if self.is_counted() { self.buffer.capacity() } else { 0 };
        self.share.iter_mut().for_each(|share| share.hold(bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_every_length_are_exact() {
        let near_powers = (0..19).flat_map(|n| [10_i64.pow(n), 10_i64.pow(n) - 1]);
        for number in near_powers.flat_map(|it| [it, -it]).chain([i64::MIN, i64::MAX]) {
            let mut replies = Replies::default();
            replies.integer(number);
            assert_eq!(replies.unsent(), format!(":{number}\r\n").as_bytes());
        }
    }

    #[test]
    fn an_error_cannot_forge_a_reply() {
        let mut replies = Replies::default();
        replies.error("ERR a\r\n+OK");
        replies.note_sent(1);
        assert_eq!(replies.unsent(), b"ERR a  +OK\r\n");
    }
}
