//! The format of `consul kv export`: a list in JSON of keys, flags, and values in base64.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead, BufReader, Read};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use tidings_proto::limits::VALUE_BYTES_MAX;

use super::record::{Blob, PlainRecord, Record};
use crate::text::Decoder;

/// Reading stops at a longer entry, whose value cannot be within its limit.
const ENTRY_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;

/// The aliases are the names in an answer to `?recurse`, which Consul imports too.
#[derive(Serialize, Deserialize)]
#[serde(expecting = "an object with key, flags and value")]
pub struct Exported {
    #[serde(alias = "Key", alias = "KEY")]
    key: String,
    /// The bytes of a key that is not UTF-8. Consul ignores this field.
    #[serde(alias = "KeyB64", skip_serializing_if = "Option::is_none")]
    key_b64: Option<String>,
    #[serde(alias = "Flags", alias = "FLAGS")]
    flags: Option<u64>,
    /// It may be null but not missing, or a misspelt name would empty the key.
    #[serde(alias = "Value", alias = "VALUE", deserialize_with = "Option::deserialize")]
    value: Option<String>,
}

impl Exported {
    /// A value that merges becomes the text that readers see. `None` for the record of a keyspace.
    pub fn of(record: &Record) -> Option<Exported> {
        let (flags, value) = match record {
            Record::Keyspace(_) => return None,
            Record::Plain(plain) => (plain.flags, BASE64_STANDARD.encode(&*plain.value)),
            Record::Merging(it) => (0, BASE64_STANDARD.encode(it.value.shown().to_string())),
            Record::Flag(flag) => (0, BASE64_STANDARD.encode(&flag.value)),
        };
        let (_, key) = record.place();
        Some(Exported {
            key: String::from_utf8_lossy(key).into_owned(),
            key_b64: std::str::from_utf8(key).is_err().then(|| BASE64_STANDARD.encode(key)),
            flags: Some(flags),
            value: Some(value),
        })
    }

    /// The record for this key below `folder`, which may be empty.
    pub fn record(&self, keyspace: &str, folder: &[u8]) -> Result<Record, String> {
        let decode = |what: &str, text: &str| {
            // The program `base64` breaks its output into lines.
            let decoded = BASE64_STANDARD.decode(text.replace(char::is_whitespace, ""));
            decoded.map_err(|_| format!("{what}: expected base64"))
        };
        let mut key = match &self.key_b64 {
            Some(text) => decode("key_b64", text)?,
            None => self.key.clone().into_bytes(),
        };
        if !folder.is_empty() {
            key = [folder.strip_suffix(b"/").unwrap_or(folder), b"/", &key].concat();
        }
        let record = Record::Plain(PlainRecord {
            keyspace: keyspace.to_owned(),
            key: Blob(key.into()),
            value: Blob(decode("value", self.value.as_deref().unwrap_or(""))?.into()),
            flags: self.flags.unwrap_or(0),
            expires_ms: None,
            written: None,
        });
        record.check().map(|()| record)
    }
}

/// Passes the entries of an export to `take`, with only one of them in memory.
pub fn read(
    source: impl BufRead,
    take: impl FnMut(&Exported) -> Result<(), String>,
) -> Result<(), String> {
    let entry_bytes = &Cell::new(0);
    let source = BufReader::new(Metered { source: Decoder::new(source), entry_bytes });
    let mut json = serde_json::Deserializer::from_reader(source);
    let read = json.deserialize_seq(EachEntry { take, entry_bytes }).and_then(|()| json.end());
    read.map_err(|error| error.to_string())
}

struct EachEntry<'a, F> {
    take: F,
    entry_bytes: &'a Cell<usize>,
}

impl<'de, F: FnMut(&Exported) -> Result<(), String>> Visitor<'de> for EachEntry<'_, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the list that `kv export` prints")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        while let Some(entry) = list.next_element::<Exported>()? {
            self.entry_bytes.set(0);
            (self.take)(&entry).map_err(|error| {
                let start: String = entry.key.chars().take(80).collect();
                A::Error::custom(format!("key {start:?}: {error}"))
            })?;
        }
        Ok(())
    }
}

/// Fails when too much has been read since the last complete entry.
struct Metered<'a, R> {
    source: R,
    entry_bytes: &'a Cell<usize>,
}

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.entry_bytes.get() > ENTRY_BYTES_MAX {
            let text =
                format!("an entry is too long: expected values of at most {VALUE_BYTES_MAX} bytes");
            return Err(io::Error::other(text));
        }
        self.source.read(buffer).inspect(|bytes| self.entry_bytes.update(|sum| sum + bytes))
    }
}
