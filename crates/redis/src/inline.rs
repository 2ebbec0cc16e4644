//! Reads inline commands: lines of words as people type them, with the quotes of Redis.

/// Whether a browser may have sent this line: as part of a request, or as the start of TLS.
pub(super) fn is_http(line: &[u8]) -> bool {
    const TLS_HANDSHAKE: u8 = 0x16;
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let first = words.next().unwrap_or_default();
    first.first() == Some(&TLS_HANDSHAKE)
        || first.eq_ignore_ascii_case(b"post")
        || first.eq_ignore_ascii_case(b"host:")
        || matches!(words.next_back(), Some(b"HTTP/1.0" | b"HTTP/1.1" | b"HTTP/2.0"))
}

/// `None` if a quote is not closed, or closed in the middle of a word.
pub(super) fn words(mut rest: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return Some(words);
        }
        let ends = |byte: &u8| byte.is_ascii_whitespace() || b"\"'".contains(byte);
        let mut word = rest.iter().copied().take_while(|byte| !ends(byte)).collect::<Vec<u8>>();
        rest = &rest[word.len()..];
        if let [quote @ (b'"' | b'\''), inside @ ..] = rest {
            rest = unquote(*quote, inside, &mut word)?;
            if rest.first().is_some_and(|byte| !byte.is_ascii_whitespace()) {
                return None;
            }
        }
        words.push(word);
    }
}

/// Appends what precedes the closing quote, and returns what follows it.
fn unquote<'a>(quote: u8, mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    loop {
        let (byte, length) = match (quote, rest) {
            (b'"', [b'\\', b'x', high, low, ..]) => match digit(high).zip(digit(low)) {
                Some((high, low)) => ((high * 16 + low) as u8, 4),
                None => (b'x', 2),
            },
            (b'"', [b'\\', b'n', ..]) => (b'\n', 2),
            (b'"', [b'\\', b'r', ..]) => (b'\r', 2),
            (b'"', [b'\\', b't', ..]) => (b'\t', 2),
            (b'"', [b'\\', b'b', ..]) => (0x08, 2),
            (b'"', [b'\\', b'a', ..]) => (0x07, 2),
            (b'"', [b'\\', byte, ..]) | (_, [b'\\', byte @ b'\'', ..]) => (*byte, 2),
            (_, [byte, after @ ..]) if *byte == quote => return Some(after),
            (_, [byte, ..]) => (*byte, 1),
            (_, []) => return None,
        };
        word.push(byte);
        rest = &rest[length..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_escapes_are_those_of_redis() {
        let found = words(br#" set  "a b\x41\n\"\xzz" 'c\'\n' d"e" "" "#).unwrap();
        assert_eq!(found, [&b"set"[..], b"a bA\n\"xzz", b"c'\\n", b"de", b""]);
        for bad in [r#"a "b"#, "a 'b", r#""a"b"#, r#""a\"#] {
            assert_eq!(words(bad.as_bytes()), None, "{bad}");
        }
    }

    #[test]
    fn any_method_of_http_is_recognised() {
        for line in ["GET /a HTTP/1.1\r\n", "SET /\"a HTTP/1.0\n", "host: a\r\n", "\x16\x03\x01\n"]
        {
            assert!(is_http(line.as_bytes()), "{line}");
        }
        assert!(!is_http(b"GET /a\r\n") && !is_http(b"SET a \"HTTP/1.1\"\r\n"));
    }
}
