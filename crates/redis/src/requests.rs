//! Cuts the bytes of a connection into requests.
//!
//! The decoder of the library recurses, allocates what a header announces, and starts again after
//! each read. Here the headers are checked once, as they arrive, and only complete, flat arrays
//! within the limits are copied.

use std::sync::Arc;

use super::inline;

/// A longer inline command ends the connection, as in Redis.
const INLINE_BYTES_MAX: usize = 64 * 1024;
/// `*` or `$`, a number, and the end of the line.
const HEADER_BYTES_MAX: usize = 24;
/// A header with a larger number ends the connection, as in Redis.
const LENGTH_MAX: i64 = 512 << 20;
/// The least room for a read.
const READ_BYTES: usize = 8 * 1024;

/// A request beyond these is skipped without being kept.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub arguments: usize,
    pub argument_bytes: usize,
    pub request_bytes: usize,
}

#[derive(Debug, PartialEq)]
pub enum Request {
    /// The name of a command, and its arguments.
    Command(Vec<Arc<[u8]>>),
    /// What is too large, and what was expected. The connection can go on.
    TooLarge(String),
    /// Why the rest of the connection cannot be read.
    Malformed(String),
    /// Probably a web page has made a browser send this.
    Http,
}

#[derive(Default)]
pub struct Requests {
    buffer: Vec<u8>,
    /// Where the current request begins.
    start: usize,
    /// Where the check goes on. While an argument arrives, that is beyond the buffer.
    checked: usize,
    /// Inside an array, the arguments whose headers are still to come.
    left: Option<usize>,
    is_skipping: bool,
}

impl Requests {
    /// The buffer to which a read appends.
    pub fn space(&mut self) -> &mut Vec<u8> {
        self.buffer.drain(..self.start);
        self.checked -= std::mem::take(&mut self.start);
        if self.buffer.capacity() > 4 * self.checked.max(self.buffer.len()).max(READ_BYTES) {
            self.buffer.shrink_to(READ_BYTES);
        }
        self.buffer.reserve(READ_BYTES);
        &mut self.buffer
    }

    /// The bytes that have arrived, and are not yet handed out.
    pub(super) fn buffered_bytes(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// The bytes that have arrived or are announced, and are not yet handed out.
    pub fn held_bytes(&self) -> usize {
        let announced = if self.is_skipping { 0 } else { self.checked };
        self.buffer.len().max(announced) - self.start
    }

    /// `None` until more bytes have arrived.
    pub fn next(&mut self, limits: Limits) -> Option<Request> {
        loop {
            if self.is_skipping {
                self.start = self.checked.min(self.buffer.len());
            }
            if self.checked > self.buffer.len() {
                return None;
            }
            let found = match self.left {
                Some(0) => self.end_array(),
                Some(left) => self.argument(left, limits)?,
                None if *self.buffer.get(self.start)? == b'*' => self.begin_array(limits)?,
                None => self.line(limits)?,
            };
            if found.is_some() {
                return found;
            }
        }
    }

    // Each of the next three steps returns `None` if it needs more bytes.

    fn begin_array(&mut self, limits: Limits) -> Option<Option<Request>> {
        let Some(count) = self.header()? else {
            return Some(malformed("invalid multibulk length"));
        };
        let Ok(count @ 1..) = usize::try_from(count) else {
            self.start = self.checked; // Redis ignores an empty array
            return Some(None);
        };
        self.left = Some(count);
        Some(self.skip_beyond(limits.arguments, count, "a request", "arguments"))
    }

    fn argument(&mut self, left: usize, limits: Limits) -> Option<Option<Request>> {
        let kind = *self.buffer.get(self.checked)?;
        if kind != b'$' {
            return Some(malformed(&format!("expected '$', got '{}'", kind.escape_ascii())));
        }
        let Some(Ok(bytes)) = self.header()?.map(usize::try_from) else {
            return Some(malformed("invalid bulk length"));
        };
        self.checked += bytes + 2;
        self.left = Some(left - 1);
        let total = self.checked - self.start;
        let refusal = self.skip_beyond(limits.argument_bytes, bytes, "an argument", "bytes");
        Some(refusal.or_else(|| {
            self.skip_beyond(limits.request_bytes, total, "a request", "bytes or more")
        }))
    }

    fn line(&mut self, limits: Limits) -> Option<Option<Request>> {
        let limit = self.start + limits.request_bytes.min(INLINE_BYTES_MAX);
        let end = self.buffer.len().min(limit).max(self.checked);
        let Some(at) = self.buffer[self.checked..end].iter().position(|&byte| byte == b'\n') else {
            self.checked = end;
            return (end >= limit).then(|| malformed("too big inline request"));
        };
        self.checked += at + 1;
        let line = &self.buffer[std::mem::replace(&mut self.start, self.checked)..self.checked];
        if inline::is_http(line) {
            return Some(Some(Request::Http));
        }
        Some(match inline::words(line) {
            None => malformed("unbalanced quotes in request"),
            Some(words) if words.is_empty() => None,
            Some(words) => Some(Request::Command(words.into_iter().map(Arc::from).collect())),
        })
    }

    fn end_array(&mut self) -> Option<Request> {
        let array = &self.buffer[std::mem::replace(&mut self.start, self.checked)..self.checked];
        self.left = None;
        if std::mem::take(&mut self.is_skipping) {
            return None;
        }
        words_of(array).map(Request::Command).or_else(|| malformed("invalid CRLF in request"))
    }

    /// Passes a header. `Some(None)` if it has no acceptable number.
    fn header(&mut self) -> Option<Option<i64>> {
        let rest = &self.buffer[self.checked..];
        let Some(end) = rest.iter().take(HEADER_BYTES_MAX).position(|&byte| byte == b'\n') else {
            return (rest.len() >= HEADER_BYTES_MAX).then_some(None);
        };
        self.checked += end + 1;
        Some(number(&rest[1..end]).filter(|&number| number <= LENGTH_MAX))
    }

    fn skip_beyond(&mut self, most: usize, size: usize, what: &str, unit: &str) -> Option<Request> {
        if self.is_skipping || size <= most {
            return None;
        }
        self.is_skipping = true;
        Some(Request::TooLarge(format!("{what} of {size} {unit}: expected at most {most}")))
    }
}

/// The headers of the array have passed the check.
fn words_of(mut array: &[u8]) -> Option<Vec<Arc<[u8]>>> {
    let length = |rest: &mut &[u8]| {
        let end = rest.iter().position(|&byte| byte == b'\n')?;
        usize::try_from(number(rest.split_off(..=end)?.get(1..end)?)?).ok()
    };
    let mut words = Vec::with_capacity(length(&mut array)?);
    while !array.is_empty() {
        let bytes = length(&mut array)?;
        words.push(array.split_off(..bytes + 2)?.strip_suffix(b"\r\n")?.into());
    }
    Some(words)
}

/// A number as Redis writes it, before a carriage return.
fn number(text: &[u8]) -> Option<i64> {
    let (sign, digits) = match text.strip_suffix(b"\r")? {
        b"0" => return Some(0),
        digits @ [b'1'..=b'9', ..] => (1, digits),
        signed @ [b'-', b'1'..=b'9', ..] => (-1, &signed[1..]),
        _ => return None,
    };
    digits.iter().try_fold(0_i64, |sum, &digit| {
        sum.checked_mul(10)?.checked_add(sign * i64::from(char::from(digit).to_digit(10)?))
    })
}

fn malformed(why: &str) -> Option<Request> {
    Some(Request::Malformed(why.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { arguments: 6, argument_bytes: 40, request_bytes: 150 };

    /// What a connection yields if its bytes arrive in these pieces, and the most that it holds.
    fn read_all<'a>(
        pieces: impl Iterator<Item = &'a [u8]>,
        limits: Limits,
    ) -> (Vec<Request>, usize) {
        let (mut requests, mut found, mut most) = (Requests::default(), Vec::new(), 0);
        for piece in pieces {
            requests.space().extend_from_slice(piece);
            while let Some(request) = requests.next(limits) {
                let is_last = matches!(request, Request::Malformed(_) | Request::Http);
                found.push(request);
                if is_last {
                    return (found, most);
                }
            }
            most = most.max(requests.held_bytes());
        }
        (found, most)
    }

    fn array(arguments: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = format!("*{}\r\n", arguments.len()).into_bytes();
        for argument in arguments {
            bytes.extend(format!("${}\r\n", argument.len()).bytes());
            bytes.extend(argument.iter().chain(b"\r\n"));
        }
        bytes
    }

    fn random_requests(rng: &mut fastrand::Rng) -> Vec<Vec<Vec<u8>>> {
        let argument = |rng: &mut fastrand::Rng| {
            (0..rng.usize(..44)).map(|_| *rng.choice(b"\r\n*$-019a \"\\\xff").unwrap()).collect()
        };
        (0..rng.usize(1..6))
            .map(|_| (0..rng.usize(1..8)).map(|_| argument(rng)).collect())
            .collect()
    }

    fn whole(bytes: &[u8]) -> Vec<Request> {
        read_all([bytes].into_iter(), LIMITS).0
    }

    #[test]
    fn requests_are_read_or_skipped_whole_however_they_are_cut() {
        for seed in 0..2000 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let sent = random_requests(&mut rng);
            let bytes: Vec<u8> = sent.iter().flat_map(|it| array(it)).collect();
            let (found, _) = read_all(bytes.chunks(rng.usize(1..60)), LIMITS);
            assert_eq!(found.len(), sent.len(), "seed {seed}");
            for (found, sent) in found.iter().zip(sent) {
                let fits = sent.len() <= 6 && sent.iter().all(|it| it.len() <= 40);
                if fits && array(&sent).len() <= 150 {
                    let expected = Request::Command(sent.into_iter().map(Arc::from).collect());
                    assert_eq!(*found, expected, "seed {seed}");
                } else {
                    assert!(matches!(found, Request::TooLarge(_)), "seed {seed}: {found:?}");
                }
            }
        }
    }

    #[test]
    fn damaged_input_gives_the_same_in_any_pieces_and_holds_little() {
        for seed in 0..4000 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut bytes: Vec<u8> =
                random_requests(&mut rng).iter().flat_map(|it| array(it)).collect();
            for _ in 0..rng.usize(1..4) {
                let at = rng.usize(..bytes.len()) >> rng.usize(..8);
                bytes[at] = *rng.choice(b"\r\n*$-+09 '\"\\").unwrap();
            }
            let (found, held) = read_all(bytes.chunks(rng.usize(1..9)), LIMITS);
            assert_eq!(found, whole(&bytes), "seed {seed}");
            assert!(held <= LIMITS.request_bytes + HEADER_BYTES_MAX, "seed {seed}: {held}");
        }
    }

    #[test]
    fn a_header_is_enough_for_a_refusal() {
        let too_large = |text: &str| Request::TooLarge(text.to_owned());
        let malformed = |text| malformed(text).unwrap();
        for (bytes, expected) in [
            ("*7\r\n", too_large("a request of 7 arguments: expected at most 6")),
            ("*1\r\n$41\r\n", too_large("an argument of 41 bytes: expected at most 40")),
            ("*1\r\n*", malformed("expected '$', got '*'")),
            ("*1\r\n$-1\r\n", malformed("invalid bulk length")),
            ("*1\r\n$9223372036854775807\r\n", malformed("invalid bulk length")),
            ("*1\r\n$1\r\nabc", malformed("invalid CRLF in request")),
            ("*99999999999999999999999999", malformed("invalid multibulk length")),
            (&"a".repeat(150), malformed("too big inline request")),
            ("POST / HTTP/1.1\r\nSET a b\r\n", Request::Http),
        ] {
            assert_eq!(whole(bytes.as_bytes()), [expected], "{bytes}");
        }
        assert_eq!(whole(b"*0\r\n*-1\r\n\r\n\nA\n"), [Request::Command(vec![b"A"[..].into()])]);
    }

    #[test]
    fn a_trickle_is_checked_once() {
        let limits = Limits { arguments: 1000, argument_bytes: 1000, request_bytes: 1 << 20 };
        for bytes in [array(&vec![b"ab".to_vec(); 1000]), vec![b'a'; 5000]] {
            let mut requests = Requests::default();
            for (arrived, &byte) in bytes[..bytes.len() - 1].iter().enumerate() {
                requests.space().push(byte);
                assert_eq!(requests.next(limits), None);
                assert!(requests.checked + HEADER_BYTES_MAX > arrived);
            }
        }
    }
}
