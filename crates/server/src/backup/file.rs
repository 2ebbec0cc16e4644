//! Snapshot files: lines of JSON with a header, the records, and a checksum of all lines before it.

use std::io::{self, BufRead, Read, Write};

use serde::{Deserialize, Serialize};

use super::kind::Kind;
use super::record::Record;
use crate::text::Decoder;

/// A longer line is refused, unless it has a value that merges. So is a longer request to restore.
pub const LINE_BYTES_MAX: usize = 16 * 1024 * 1024;

const FORMAT: &str = "tidings-snapshot";
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Header {
    format: String,
    version: u32,
    /// The agent was isolated, so the snapshot lacks what the other members had.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    incomplete: bool,
}

#[derive(Serialize, Deserialize)]
struct Trailer {
    blake3: String,
}

/// Writes a snapshot. Each call may have another destination, such as the next chunk of an answer.
#[derive(Default)]
pub struct Writer {
    checksum: blake3::Hasher,
    incomplete: bool,
}

impl Writer {
    /// Marks the snapshot as that of an isolated agent.
    pub fn incomplete() -> Writer {
        Writer { incomplete: true, ..Writer::default() }
    }

    pub fn record(&mut self, record: &Record, out: &mut dyn Write) -> io::Result<()> {
        self.begin(out)?;
        self.line(record, out)
    }

    pub fn finish(&mut self, out: &mut dyn Write) -> io::Result<()> {
        self.begin(out)?;
        self.line(&Trailer { blake3: self.checksum.finalize().to_string() }, out)
    }

    fn begin(&mut self, out: &mut dyn Write) -> io::Result<()> {
        if self.checksum.count() > 0 {
            return Ok(());
        }
        let incomplete = self.incomplete;
        self.line(&Header { format: FORMAT.to_owned(), version: VERSION, incomplete }, out)
    }

    fn line(&mut self, content: &impl Serialize, out: &mut dyn Write) -> io::Result<()> {
        let mut line = serde_json::to_vec(content)?;
        line.push(b'\n');
        self.checksum.update(&line);
        out.write_all(&line)
    }
}

/// The records of a snapshot. They can be trusted only once the iterator has ended without an error.
pub struct Reader<R> {
    source: Decoder<R>,
    checksum: blake3::Hasher,
    lines: u64,
    ended: bool,
    incomplete: bool,
}

impl<R: BufRead> Reader<R> {
    pub fn new(mut source: R) -> Result<Reader<R>, String> {
        // The other kinds of backup are no text, so this comes before the decoding.
        Kind::Snapshot.refuse_others(source.fill_buf().map_err(|error| error.to_string())?)?;
        let source = Decoder::new(source);
        let mut reader = Reader {
            source,
            checksum: blake3::Hasher::new(),
            lines: 0,
            ended: false,
            incomplete: false,
        };
        let line = reader.line()?.unwrap_or_default();
        let header = serde_json::from_slice::<Header>(&line).ok();
        match header.filter(|header| header.format == FORMAT) {
            Some(Header { version: VERSION, incomplete, .. }) => Ok(Reader { incomplete, ..reader }),
            Some(Header { version, .. }) => Err(format!("snapshot of version {version}: this release reads version {VERSION}")),
            None => Err("not a snapshot: expected a file from `tidings kv backup`; `tidings kv import` reads exported keys".to_owned()),
        }
    }

    /// Whether an isolated agent has saved the snapshot.
    pub fn is_incomplete(&self) -> bool {
        self.incomplete
    }

    fn record(&mut self) -> Result<Option<Record>, String> {
        let before = self.checksum.clone();
        let line =
            self.line()?.ok_or("the snapshot is truncated: expected a checksum at its end")?;
        let number = self.lines;
        let damaged = |error| format!("line {number} is corrupt or truncated: {error}");
        if !line.starts_with(b"{\"blake3\"") {
            let record: Record = serde_json::from_slice(&line).map_err(damaged)?;
            record.check().map_err(|error| format!("line {number}: {error}"))?;
            return Ok(Some(record));
        }
        let trailer: Trailer = serde_json::from_slice(&line).map_err(damaged)?;
        if trailer.blake3 != before.finalize().to_string() {
            return Err("the snapshot is corrupt: its checksum does not match".to_owned());
        }
        match self.line()? {
            None => Ok(None),
            Some(_) => Err(format!("line {}: expected nothing after the checksum", self.lines)),
        }
    }

    /// The next line that is not blank. The checksum ignores how a system ends its lines.
    fn line(&mut self) -> Result<Option<Vec<u8>>, String> {
        let mut limited = (&mut self.source).take(LINE_BYTES_MAX as u64);
        let mut line = Vec::new();
        while line.is_empty() {
            self.lines += 1;
            if limited.read_until(b'\n', &mut line).map_err(|error| error.to_string())? == 0 {
                return Ok(None);
            }
            if limited.limit() == 0 && line.starts_with(b"{\"merging\"") {
                // Concurrent writers can take it to any size, which must not cost all other keys.
                if !line.ends_with(b"\n") {
                    limited
                        .get_mut()
                        .read_until(b'\n', &mut line)
                        .map_err(|error| error.to_string())?;
                }
            } else if limited.limit() == 0 {
                return Err(format!(
                    "line {}: expected less than {LINE_BYTES_MAX} bytes",
                    self.lines
                ));
            }
            line = line.trim_ascii().to_vec();
        }
        self.checksum.update(&line).update(b"\n");
        Ok(Some(line))
    }
}

impl<R: BufRead> Iterator for Reader<R> {
    type Item = Result<Record, String>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = if self.ended { None } else { self.record().transpose() };
        self.ended = !matches!(next, Some(Ok(_)));
        next
    }
}
