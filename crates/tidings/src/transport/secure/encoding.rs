//! The encodings in which editors save a keyring file. All copies of its text are wiped after use.

use zeroize::Zeroizing;

#[derive(Clone, Copy)]
pub(crate) enum Encoding {
    Utf8,
    Utf16Le,
    Utf16Be,
}

impl Encoding {
    /// The encoding that the byte order mark names.
    pub(crate) fn of(bytes: &[u8]) -> Encoding {
        match bytes {
            [0xff, 0xfe, ..] => Encoding::Utf16Le,
            [0xfe, 0xff, ..] => Encoding::Utf16Be,
            _ => Encoding::Utf8,
        }
    }

    /// The text without byte order marks, with `\n` at the ends of lines. Invalid bytes become `?`,
    /// which is harmless in a note and refused in a key.
    pub(crate) fn decode(self, bytes: &[u8]) -> Zeroizing<String> {
        // A file of authorities can have many megabytes, which seldom need a change.
        if let (Encoding::Utf8, Ok(text)) = (self, str::from_utf8(bytes))
            && !text.contains('\r')
            && !text.contains('\u{feff}')
        {
            return Zeroizing::new(text.to_owned());
        }

        let (mut text, mut last) = (Zeroizing::new(String::with_capacity(2 * bytes.len())), ' ');
        let mut push = |c: char| match (std::mem::replace(&mut last, c), c) {
            (_, '\u{feff}') | ('\r', '\n') => {}
            (_, '\r') => text.push('\n'),
            _ => text.push(c),
        };
        let unit = match self {
            Encoding::Utf16Le => u16::from_le_bytes,
            Encoding::Utf16Be => u16::from_be_bytes,
            Encoding::Utf8 => {
                for chunk in bytes.utf8_chunks() {
                    let invalid = chunk.invalid().iter().map(|_| '?');
                    chunk.valid().chars().chain(invalid).for_each(&mut push);
                }
                return text;
            }
        };
        let units = bytes.as_chunks().0.iter().copied().map(unit);
        char::decode_utf16(units).for_each(|c| push(c.unwrap_or('?')));
        text
    }

    /// The bytes to append to a file in this encoding.
    pub(crate) fn encode(self, text: &str) -> Zeroizing<Vec<u8>> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(2 * text.len()));
        match self {
            Encoding::Utf8 => bytes.extend_from_slice(text.as_bytes()),
            Encoding::Utf16Le => bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes)),
            Encoding::Utf16Be => bytes.extend(text.encode_utf16().flat_map(u16::to_be_bytes)),
        }
        bytes
    }
}
