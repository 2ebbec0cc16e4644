//! `tidings store backup` and `restore`. Both hold one part of the file in memory at a time.

use std::fs::File;
use std::io::{self, BufWriter, ErrorKind, IsTerminal, Read, Seek, Write};
use std::path::Path;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use tidings_files::Replacement;
use tidings_server::api::snapshot::Outcome;
use tidings_server::api::store::NEXT;
use tidings_server::backup::kind::refuse_folder;
use tidings_server::backup::store::{Item, Reader, Writer};
use tidings_server::failure::{Failure, print_error};
use tidings_store::io::Error;
use tidings_store::slot::Position;

use super::number;
use crate::client::{Answer, Client};
use crate::input::read_json;
use crate::output::{counted, output_failure, plain, print_line};
use crate::progress::Progress;
use crate::running::block_on;

const ROUTE: &str = "/v1/tidings/store-backup";
/// A short loss of a quorum should not end long work, so a part is tried again after these pauses.
const PAUSES: [Duration; 3] =
    [Duration::from_millis(250), Duration::from_secs(1), Duration::from_secs(4)];

/// Why the work has ended early.
pub(super) struct Stop {
    pub(super) failure: Failure,
    /// Whether the same command may succeed later, with no other remedy.
    may_pass: bool,
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        Stop { failure, may_pass: false }
    }
}

pub(crate) fn save(agent: &Client, path: &Path) -> Result<(), Failure> {
    if path == "-" {
        if io::stdout().is_terminal() {
            return Err(Failure::Misuse("a backup is binary: expected a file or a pipe".into()));
        }
        let keys = download(agent, io::stdout().lock(), output_failure)?;
        print_error(&format!("saved {}", counted(keys, "key")));
        return Ok(());
    }
    let failed = |error: io::Error| Failure::Failed(format!("{path:?}: {error}"));
    let file = Replacement::begin(path).map_err(failed)?;
    let keys = download(agent, file.file(), failed)?;
    file.finish().map_err(failed)?;
    print_line(&format!("saved {} to {}", counted(keys, "key"), path.display()))
}

pub(crate) fn restore(agent: &Client, path: &Path, dry_run: bool) -> Result<(), Failure> {
    let failed = |error: io::Error| match error.kind() {
        ErrorKind::InvalidData => Failure::Misuse(format!("{path:?}: {error}")),
        _ => Failure::Failed(format!("{path:?}: {error}")),
    };
    let checked = open(path).and_then(|file| Ok((check(&file)?, file)));
    let (keys, file) = checked.map_err(|error| failed(error).after("nothing was restored"))?;
    if dry_run {
        return print_line(&format!("the backup is complete, and has {}", counted(keys, "key")));
    }
    let mut all = Outcome::default();
    let refused = upload(agent, &file, keys, &mut all, failed).map_err(|stop| {
        let advice = if stop.may_pass { "; repeat the restore" } else { "" };
        stop.failure.after(&format!("stopped after {} of {keys} keys{advice}", all.restored))
    })?;
    let text = format!("restored {}; {} had expired", counted(all.restored, "key"), all.expired);
    match refused {
        0 => print_line(&text),
        _ => Err(Failure::Failed(format!("{text}; the store refused {refused}"))),
    }
}

/// Returns the number of keys.
fn download(
    agent: &Client,
    out: impl Write,
    failed: impl Fn(io::Error) -> Failure,
) -> Result<usize, Failure> {
    let fetch = |from: u64| {
        send(agent, &Method::GET, &format!("{ROUTE}?from={from}"), &Bytes::new())
            .map_err(|stop| stop.failure)
    };
    let (mut progress, mut part, mut keys) = (Progress::new(), fetch(0)?, 0);
    let mut writer = Writer::new(BufWriter::new(out)).map_err(&failed)?;
    loop {
        let mut reader = Reader::new(&part.body[..]).map_err(|error| agent.failed(&error))?;
        while let Some(items) = reader.block().map_err(|error| agent.failed(&error))? {
            items.iter().try_for_each(|item| writer.push(item)).map_err(&failed)?;
            keys += items.len();
        }
        let Some(from) = number(&part, NEXT) else { break };
        progress.bar(from as f64 / Position::END.0 as f64, format_args!("saved {keys} keys"));
        part = fetch(from)?;
    }
    writer.finish().map_err(failed)?;
    Ok(keys)
}

/// The file is read twice, so a pipe is copied to a temporary file first.
fn open(path: &Path) -> io::Result<File> {
    refuse_folder(path).map_err(|advice| io::Error::new(ErrorKind::InvalidData, advice))?;
    let mut pipe: Box<dyn Read> = match path == "-" {
        true => Box::new(io::stdin().lock()),
        false if path.is_file() => return File::open(path),
        false => Box::new(File::open(path)?),
    };
    let copy = tempfile::tempfile().map_err(|error| {
        let dir = std::env::temp_dir();
        io::Error::other(format!("cannot copy it to {dir:?}: {error}; TMPDIR names another place"))
    });
    let (mut copy, mut progress) = (copy?, Progress::new());
    // Checking on the way ends input that is no backup, however long it is.
    let mut reader = Reader::new(Copying { from: &mut pipe, to: &mut copy })?;
    while reader.block()?.is_some() {
        progress.show(format_args!("received {} MiB", reader.offset() >> 20));
    }
    Ok(copy)
}

/// Writes what it reads.
struct Copying<'a> {
    from: &'a mut dyn Read,
    to: &'a mut File,
}

impl Read for Copying<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(buffer)?;
        self.to.write_all(&buffer[..count]).map(|()| count)
    }
}

fn from_start(mut file: &File) -> io::Result<Reader<&File>> {
    file.rewind()?;
    Reader::new(file)
}

/// Reads the whole file, and returns the number of keys.
fn check(file: &File) -> io::Result<usize> {
    let (mut reader, bytes) = (from_start(file)?, file.metadata()?.len());
    let (mut progress, mut keys) = (Progress::new(), 0);
    while let Some(items) = reader.block()? {
        keys += items.len();
        progress.bar(reader.offset() as f64 / bytes as f64, format_args!("checking the file"));
    }
    Ok(keys)
}

/// Names each key that the store refuses, and returns their number.
fn upload(
    agent: &Client,
    file: &File,
    keys: usize,
    all: &mut Outcome,
    failed: impl Fn(io::Error) -> Failure,
) -> Result<usize, Stop> {
    let mut reader = from_start(file).map_err(&failed)?;
    let (mut progress, mut sent, mut refused) = (Progress::new(), 0, 0);
    while let Some(items) = reader.block().map_err(&failed)? {
        progress.bar(sent as f64 / keys as f64, format_args!("restored {} keys", all.restored));
        let outcome = write(agent, "", &items)?;
        all.restored += outcome.restored;
        all.expired += outcome.expired;
        for reason in &outcome.refused {
            progress.erase();
            print_error(&plain(reason));
        }
        (sent, refused) = (sent + items.len(), refused + outcome.refused.len());
    }
    Ok(refused)
}

pub(super) fn write(agent: &Client, query: &str, items: &[Item]) -> Result<Outcome, Stop> {
    let part = part(items).map_err(|error| Failure::Failed(error.to_string()))?;
    Ok(read_json(&send(agent, &Method::PUT, &format!("{ROUTE}{query}"), &part)?.body)?)
}

fn part(items: &[Item]) -> io::Result<Bytes> {
    let mut writer = Writer::new(Vec::new())?;
    items.iter().try_for_each(|item| writer.push(item))?;
    writer.finish().map(Bytes::from)
}

fn send(agent: &Client, method: &Method, path: &str, body: &Bytes) -> Result<Answer, Stop> {
    let (agent, mut pauses) = (agent.with_extra_timeout(Some(PART_WAIT)), PAUSES.into_iter());
    loop {
        let answer = block_on(agent.answer(method.clone(), path, body.clone()));
        let answer = answer.map_err(|failure| Stop {
            may_pass: matches!(failure, Failure::Failed(_) | Failure::Refused(..)),
            failure,
        })?;
        if answer.status.is_success() {
            return Ok(answer);
        }
        let failure = answer.refusal();
        let may_pass = answer.status == StatusCode::TOO_MANY_REQUESTS
            || answer.status.is_server_error() && failure.to_string() != Error::NoRing.to_string();
        match pauses.next().filter(|_| may_pass) {
            Some(pause) => std::thread::sleep(pause),
            None => return Err(Stop { failure, may_pass }),
        }
    }
}

/// A part may wait for another restore, or for other large answers.
const PART_WAIT: Duration = Duration::from_secs(600);
