//! Reads text files as people save them: with a byte order mark, in UTF-16, with any line ends.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The limit for files that people write. It stops a path such as `/dev/zero` or that of a database.
pub(crate) const FILE_BYTES_MAX: u64 = 64 << 20;

/// Returns the text without a byte order mark, with `\n` at the ends of lines. Errors do not name
/// the path and never quote the file, which may hold secrets.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    read_from(File::open(path)?, FILE_BYTES_MAX)
}

/// The same for an open file, with another limit.
pub(crate) fn read_from(file: impl Read, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let larger = format!("it is larger than {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, larger));
    }
    let text = match bytes.as_slice() {
        [0xff, 0xfe, 0, 0, ..] | [0, ..] | [_, 0, ..] => Err(1),
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes),
        _ => from_utf8(bytes),
    };
    let text = text.map_err(|line| {
        let neither = format!("line {line} is neither UTF-8 nor UTF-16 with a byte order mark");
        io::Error::new(io::ErrorKind::InvalidData, neither)
    })?;
    // Files that were joined with `cat` have a mark at the start of a later line.
    Ok(with_line_feeds(text.trim_start_matches('\u{feff}')).replace("\n\u{feff}", "\n"))
}

/// The text, or the number of the line where it stops being text.
fn from_utf8(bytes: Vec<u8>) -> Result<String, usize> {
    String::from_utf8(bytes).map_err(|error| {
        last_line(&String::from_utf8_lossy(&error.as_bytes()[..error.utf8_error().valid_up_to()]))
    })
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, usize> {
    let (pairs, rest) = bytes.as_chunks();
    let mut text = String::with_capacity(pairs.len());
    for decoded in char::decode_utf16(pairs.iter().copied().map(unit)) {
        text.push(decoded.map_err(|_| last_line(&text))?);
    }
    if rest.is_empty() { Ok(text) } else { Err(last_line(&text)) }
}

fn last_line(text: &str) -> usize {
    1 + with_line_feeds(text).matches('\n').count()
}

fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_way_to_save_a_text_gives_the_same_text() {
        let clean = "name = \"größe 🦀\"\n\nport = 1\n";
        for end in ["\n", "\r\n", "\r"] {
            let plain = clean.replace('\n', end);
            let marked = format!("\u{feff}{plain}");
            let (little, big) =
                (utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes));
            for bytes in [plain.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(read_from(bytes, 100).unwrap(), clean, "{bytes:?}");
            }
        }
        assert_eq!(read_from("\u{feff}a\r\n\u{feff}b".as_bytes(), 100).unwrap(), "a\nb");
        assert_eq!(read_from(&b""[..], 0).unwrap(), "");
    }

    #[test]
    fn other_encodings_are_refused_with_their_line() {
        let refused = |bytes: &[u8]| read_from(bytes, 100).unwrap_err().to_string();
        assert!(refused(b"a\r\nb\rgr\xf6\xdfe").starts_with("line 3 is neither UTF-8 nor"));
        assert!(refused(&utf16("name", u16::to_le_bytes)).starts_with("line 1 "));
        assert!(refused(&utf16("name", u16::to_be_bytes)).starts_with("line 1 "));
        assert!(refused(b"\xff\xfe\0\0a\0\0\0").starts_with("line 1 "), "UTF-32");
        assert!(refused(b"\xff\xfe\n\0a").starts_with("line 2 "), "half a character");
        assert!(refused(b"\xff\xfe\n\0\0\xd8a\0").starts_with("line 2 "), "half a pair");
    }

    #[test]
    fn a_file_past_the_limit_is_refused_without_reading_it_all() {
        assert_eq!(read_from(&b"abc"[..], 3).unwrap(), "abc");
        let refused = read_from(io::repeat(b'a'), 3).unwrap_err();
        assert_eq!(refused.to_string(), "it is larger than 3 bytes");
    }
}
