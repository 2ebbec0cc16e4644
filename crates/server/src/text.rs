//! Reads text as people save and type it: with a byte order mark, in UTF-16, with any line ends, in
//! any letter case, and with stray spaces.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::{Path, PathBuf};

/// The limit for files that people write. It stops a path such as `/dev/zero` or that of a database.
pub const FILE_BYTES_MAX: u64 = 64 << 20;
/// A larger file of tokens, of users or for TLS is refused. A system's bundle of all public
/// authorities is about a quarter of this.
pub const CREDENTIALS_BYTES_MAX: u64 = 1 << 20;

/// Returns the text without a byte order mark, with `\n` at the ends of lines. Errors do not name
/// the path and never quote the file, which may hold secrets.
pub fn read(path: &Path) -> io::Result<String> {
    read_from(File::open(path)?, FILE_BYTES_MAX)
}

/// The same for an open file, with another limit.
pub fn read_from(file: impl Read, bytes_max: u64) -> io::Result<String> {
    let (mut limited, mut bytes) = (file.take(bytes_max + 1), Vec::new());
    let decoded = Decoder::new(&mut limited).read_to_end(&mut bytes);
    if limited.limit() == 0 {
        let larger = format!("it is larger than {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, larger));
    }
    decoded?;
    let text = String::from_utf8(bytes).map_err(|error| {
        not_text(line_ends(&error.as_bytes()[..error.utf8_error().valid_up_to()]))
    })?;
    // Files that were joined with `cat` have a mark at the start of a later line.
    Ok(text.replace("\n\u{feff}", "\n"))
}

/// Reads a value as it is typed. If that fails, it tries without stray spaces, and then as a
/// [`word`]. So case and spaces keep their meaning wherever they have one.
pub fn as_typed<T>(text: &str, mut read: impl FnMut(&str) -> Option<T>) -> Option<T> {
    read(text).or_else(|| read(&trimmed(text))).or_else(|| read(&word(text)))
}

/// A word, or words with commas between them, in lower case and without stray spaces.
pub fn word(text: &str) -> String {
    trimmed(text).to_lowercase()
}

/// In lower case, for a search.
/// Letter by letter, because `str::to_lowercase` treats a sigma at the end of a word differently.
pub fn folded(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).map(|c| if c == 'ς' { 'σ' } else { c }).collect()
}

/// Without spaces and byte order marks at both ends.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
}

/// A path without stray spaces, unless a file has them in its name.
pub fn path(typed: impl AsRef<Path>) -> PathBuf {
    let typed = typed.as_ref();
    match typed.to_str().map(trim) {
        Some(trimmed) if !trimmed.is_empty() && !typed.exists() => trimmed.into(),
        _ => typed.to_owned(),
    }
}

/// Splits `KEY=VALUE`. The value keeps its spaces, except in `KEY = VALUE`.
pub fn pair(text: &str) -> Option<(&str, &str)> {
    let (key, value) = text.split_once('=').filter(|(key, _)| !trim(key).is_empty())?;
    Some((trim(key), if key.ends_with(char::is_whitespace) { trim(value) } else { value }))
}

/// Writes tabs, line ends and other control characters as escapes such as `\t` and `\u{0}`.
pub(crate) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}') {
            true => escaped.extend(letter.escape_default()),
            false => escaped.push(letter),
        }
    }
    escaped
}

/// An addition to a syntax error at this offset. It names a character of that line that only looks
/// like ASCII, as in text from a web page or a word processor, and is empty if there is none.
pub(crate) fn lookalike_near(text: &str, offset: usize) -> String {
    let start = text[..text.floor_char_boundary(offset)].rfind('\n').map_or(0, |end| end + 1);
    let line = text[start..].lines().next().unwrap_or_default();
    if line.trim_start().starts_with("```") {
        return "; this line is a fence of Markdown: delete it".to_owned();
    }
    let found = line.char_indices().zip(1_usize..).filter_map(|((at, letter), column)| {
        let (name, remedy) = match letter {
            '\u{2018}'..='\u{201f}' | '«' | '»' | '″' => {
                ("a curly quote", "replace it with \"")
            }
            '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", "type a plain space"),
            '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", "replace it with -"),
            '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
                ("an invisible character", "delete it")
            }
            '\u{ff01}'..='\u{ff5e}' => ("a full-width character", "type it in ASCII"),
            '\u{80}'.. if letter.is_whitespace() => ("a special space", "type a plain space"),
            _ => return None,
        };
        Some(((start + at).abs_diff(offset), column, name, u32::from(letter), remedy))
    });
    found.min().map_or_else(String::new, |(_, column, name, code, remedy)| {
        format!("; column {column} has {name} (U+{code:04X}): {remedy}")
    })
}

/// Turns a stream of any length into UTF-8 without a byte order mark, with `\n` at the ends of
/// lines. It leaves the check of UTF-8 to its reader.
pub struct Decoder<R> {
    source: R,
    /// Unknown before the first chunk.
    encoding: Option<Encoding>,
    chunk: io::Cursor<Vec<u8>>,
    /// Whether the last chunk ended with a carriage return, which a line feed may follow.
    after_return: bool,
    /// Lines of UTF-16 so far, for errors.
    lines: usize,
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
}

impl<R: Read> Decoder<R> {
    pub fn new(source: R) -> Decoder<R> {
        Decoder { source, encoding: None, chunk: Default::default(), after_return: false, lines: 0 }
    }

    /// Returns false at the end of the source.
    fn next_chunk(&mut self) -> io::Result<bool> {
        let mut bytes = Vec::new();
        if (&mut self.source).take(CHUNK_BYTES).read_to_end(&mut bytes)? == 0 {
            return Ok(false);
        }
        let (mark, encoding) = match (self.encoding, bytes.as_slice()) {
            (Some(encoding), _) => (0, encoding),
            (_, [0xff, 0xfe, 0, 0, ..] | [0, ..] | [_, 0, ..]) => return Err(not_text(0)),
            (_, [0xff, 0xfe, ..]) => (2, Encoding::Utf16(u16::from_le_bytes)),
            (_, [0xfe, 0xff, ..]) => (2, Encoding::Utf16(u16::from_be_bytes)),
            (_, [0xef, 0xbb, 0xbf, ..]) => (3, Encoding::Utf8),
            _ => (0, Encoding::Utf8),
        };
        self.encoding = Some(encoding);
        bytes.drain(..mark);
        self.chunk = io::Cursor::new(match encoding {
            Encoding::Utf8 => self.with_line_feeds(bytes),
            Encoding::Utf16(unit) => self.decode_utf16(bytes, unit)?,
        });
        Ok(true)
    }

    fn decode_utf16(
        &mut self,
        mut bytes: Vec<u8>,
        unit: fn([u8; 2]) -> u16,
    ) -> io::Result<Vec<u8>> {
        // The chunk may end between the two halves of a character.
        if bytes.last_chunk().is_some_and(|&last| (0xd800..0xdc00).contains(&unit(last))) {
            (&mut self.source).take(2).read_to_end(&mut bytes)?;
        }
        let (pairs, rest) = bytes.as_chunks();
        let mut valid = rest.is_empty();
        let text: String = char::decode_utf16(pairs.iter().copied().map(unit))
            .map_while(|decoded| decoded.inspect_err(|_| valid = false).ok())
            .collect();
        let text = self.with_line_feeds(text.into_bytes());
        self.lines += line_ends(&text);
        if valid { Ok(text) } else { Err(not_text(self.lines)) }
    }

    fn with_line_feeds(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        if self.after_return || bytes.contains(&b'\r') {
            bytes.retain_mut(|byte| {
                let repeats = self.after_return && *byte == b'\n';
                self.after_return = *byte == b'\r';
                *byte = if self.after_return { b'\n' } else { *byte };
                !repeats
            });
        }
        bytes
    }
}

impl<R: Read> BufRead for Decoder<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.chunk.fill_buf()?.is_empty() && self.next_chunk()? {}
        self.chunk.fill_buf()
    }

    fn consume(&mut self, bytes: usize) {
        self.chunk.consume(bytes);
    }
}

impl<R: Read> Read for Decoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.chunk.read(buffer)
    }
}

fn trimmed(text: &str) -> String {
    text.split(',').map(trim).collect::<Vec<_>>().join(",")
}

fn line_ends(text: &[u8]) -> usize {
    text.iter().filter(|&&byte| byte == b'\n').count()
}

fn not_text(lines_before: usize) -> io::Error {
    let line = lines_before + 1;
    let neither = format!("line {line} is neither UTF-8 nor UTF-16 with a byte order mark");
    io::Error::new(io::ErrorKind::InvalidData, neither)
}

/// An even number, so that no unit of UTF-16 is split.
const CHUNK_BYTES: u64 = 8192;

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
    fn random_text_keeps_its_lines_in_every_encoding_and_random_bytes_never_panic() {
        let mut random = blake3::Hasher::new().update(b"text").finalize_xof();
        for length in (0..200).chain([20_000]) {
            let mut bytes = vec![0; length];
            random.fill(&mut bytes);
            let pieces = ["a", " ", "ß", "€", "🦀", "\n", "\r", "\r\n"];
            let text: String = bytes.iter().map(|&byte| pieces[usize::from(byte % 8)]).collect();
            let clean = text.replace("\r\n", "\n").replace('\r', "\n");
            let marked = utf16(&format!("\u{feff}{text}"), u16::to_be_bytes);
            for saved in [text.as_bytes(), &marked] {
                assert!(read_from(saved, 1 << 20).unwrap() == clean, "{text:?}");
            }
            let read = read_from(&[&b"\xff\xfe"[..], &bytes[..]].concat()[..], 1 << 20);
            assert!(!read.is_ok_and(|text| text.contains('\r')));
        }
    }

    #[test]
    fn a_chunk_may_end_within_a_character_or_a_line_end() {
        for chunk in [CHUNK_BYTES as usize / 2, CHUNK_BYTES as usize] {
            for padding in chunk - 16..chunk {
                let clean = format!("{}🦀\n\nß\n", "x".repeat(padding));
                let marked = format!("\u{feff}{clean}").replace('\n', "\r\n");
                for bytes in [marked.as_bytes(), &utf16(&marked, u16::to_le_bytes)] {
                    assert!(read_from(bytes, 1 << 20).unwrap() == clean, "after {padding}");
                }
            }
        }
    }

    #[test]
    fn case_and_spaces_change_only_what_cannot_be_read_as_typed() {
        let one_of =
            |known: &[&str], text| as_typed(text, |it| known.iter().position(|k| *k == it));
        assert_eq!(one_of(&["a,b", "A,b", " A, b"], " A, b"), Some(2));
        assert_eq!(one_of(&["a,b", "A,b"], " A, b\r"), Some(1));
        assert_eq!(one_of(&["a,b"], "\u{feff}A\u{a0}, b"), Some(0));
        assert_eq!(pair(" Role= Web "), Some(("Role", " Web ")));
        assert_eq!(pair("role = a=b"), Some(("role", "a=b")));
        assert_eq!((pair(" =web"), pair("role")), (None, None));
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
