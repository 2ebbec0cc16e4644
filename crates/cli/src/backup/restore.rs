//! `tidings kv restore` and `tidings kv import`. Both check all of their input before they send
//! any of it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Seek};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use hyper::{Method, StatusCode};
use tempfile::SpooledTempFile;
use tidings::kv::{Policy, Values};
use tidings_server::api::snapshot::Outcome;
use tidings_server::backup::file::{LINE_BYTES_MAX, Reader, Writer};
use tidings_server::backup::record::{KeyspaceRecord, Record, Selection};
use tidings_server::backup::{consul, kind};
use tidings_server::failure::{Failure, print_error};

use super::{Extent, Import, ROUTE, Records};
use crate::client::Client;
use crate::input::read_json;
use crate::output::{confirm, counted, plain, print_line, to_json, warn};
use crate::progress::Progress;
use crate::running::block_on;

/// A request is sent when it has this size.
const BATCH_BYTES: usize = 128 * 1024;
/// A record of this size fits into a request that is almost full.
const RECORD_BYTES_MAX: usize = LINE_BYTES_MAX - 2 * BATCH_BYTES;
/// Checked input of more bytes goes to a temporary file.
const IN_MEMORY_BYTES_MAX: usize = 8 * 1024 * 1024;

pub(super) fn restore(
    agent: &Client,
    route: &str,
    file: &Path,
    selection: &Selection,
    dry_run: bool,
) -> Result<Extent, Failure> {
    kind::refuse_folder(file).map_err(|advice| invalid(file, advice))?;
    let mut checked = Checked::new();
    let read = open(file).and_then(Reader::new).and_then(|records| {
        let extent = if records.is_incomplete() { Extent::Isolated } else { Extent::Complete };
        let mut selected = records.filter(|it| it.as_ref().map_or(true, |it| selection.has(it)));
        selected.try_for_each(|record| checked.add(&record?)).map(|()| extent)
    });
    let extent = read.map_err(|error| invalid(file, &error))?;
    if let (Some(keyspace), 0, true) =
        (&selection.keyspace, checked.keys, checked.policies.is_empty())
    {
        let prefix = String::from_utf8_lossy(&selection.prefix);
        return Err(invalid(file, &format!("no key in {keyspace:?} starts with {prefix:?}")));
    }
    if dry_run {
        checked.records()?.try_for_each(|record| print_line(&record?.to_string()))?;
    } else {
        print_line(&block_on(send(agent, route, checked, "restored"))?)?;
    }
    Ok(extent)
}

pub(crate) fn import(agent: &Client, flags: Import) -> Result<(), Failure> {
    let data = flags.data.as_bytes();
    let unmarked = tidings_server::text::unmarked(data);
    let (name, source): (_, Result<Box<dyn BufRead>, _>) = match unmarked.trim_ascii_start() {
        [b'[', ..] => (Path::new("DATA"), Ok(Box::new(io::Cursor::new(data.to_vec())))),
        _ => {
            let file = Path::new(OsStr::from_bytes(data.strip_prefix(b"@").unwrap_or(data)));
            (file, open(file))
        }
    };
    let (folder, mut checked) = (flags.prefix.unwrap_or_default(), Checked::new());
    let read = source.and_then(|mut source| {
        if let Some(kind) = kind::Kind::of(source.fill_buf().map_err(|error| error.to_string())?) {
            return Err(kind.advice().to_owned());
        }
        let mut run = SortedRun::default();
        consul::read(source, |entry| {
            let due = run.add(entry.record(&flags.keyspace, folder.as_bytes())?);
            due.iter().try_for_each(|record| checked.add(record))
        })?;
        run.take().iter().try_for_each(|record| checked.add(record))
    });
    read.map_err(|error| invalid(name, &error))?;
    confirm(&block_on(send(agent, &format!("{ROUTE}?import"), checked, "imported"))?)
}

/// Sorts a part of an import, because keys in random order make each commit rewrite a page for each.
#[derive(Default)]
struct SortedRun {
    records: Vec<Record>,
    bytes: usize,
}

impl SortedRun {
    /// Returns the records once the run is full.
    fn add(&mut self, record: Record) -> Vec<Record> {
        let value = if let Record::Plain(plain) = &record { plain.value.len() } else { 0 };
        self.bytes += size_of::<Record>() + record.place().1.len() + value;
        self.records.push(record);
        if self.bytes < IN_MEMORY_BYTES_MAX { Vec::new() } else { self.take() }
    }

    /// The sort is stable, so the later of two values of a key still wins.
    fn take(&mut self) -> Vec<Record> {
        let mut records = std::mem::take(self).records;
        records.sort_by(|a, b| a.place().cmp(&b.place()));
        records
    }
}

/// A private copy of the input, which may be a pipe, or change while it is restored.
struct Checked {
    copy: BufWriter<SpooledTempFile>,
    writer: Writer,
    keys: u64,
    policies: BTreeMap<String, Policy>,
    /// The keyspaces whose policy would refuse or alter some of their own keys.
    too_strict: BTreeSet<String>,
    progress: Progress,
}

impl Checked {
    fn new() -> Checked {
        Checked {
            copy: BufWriter::new(SpooledTempFile::new(IN_MEMORY_BYTES_MAX)),
            writer: Writer::default(),
            keys: 0,
            policies: BTreeMap::new(),
            too_strict: BTreeSet::new(),
            progress: Progress::new(),
        }
    }

    fn add(&mut self, record: &Record) -> Result<(), String> {
        let (keyspace, _) = record.place();
        if let Record::Keyspace(declared) = record {
            self.policies.insert(keyspace.to_owned(), declared.policy()?.unwrap_or_default());
        } else {
            self.keys += 1;
        }
        if self.policies.get(keyspace).is_some_and(|policy| !record.fits(*policy)) {
            self.too_strict.insert(keyspace.to_owned());
        }
        self.progress.show(format_args!("checked {} keys", self.keys));
        self.writer.record(record, &mut self.copy).map_err(copy_failed)
    }

    fn records(mut self) -> Result<Records, Failure> {
        let finished = self.writer.finish(&mut self.copy).and_then(|()| self.copy.rewind());
        let copy = finished.and_then(|()| Ok(self.copy.into_inner()?)).map_err(copy_failed);
        let reader = copy.map(BufReader::new).and_then(Reader::new).map_err(Failure::Failed)?;
        Ok(Box::new(reader.map(|record| record.map_err(Failure::Failed))))
    }

    /// The records as they are sent. A policy that is too strict gets its kind and its lifetime only
    /// after the keys.
    fn writes(mut self) -> Result<Records, Failure> {
        let declare =
            |name: &str, policy| Ok(Record::Keyspace(KeyspaceRecord::new(name, Some(policy))));
        let mut strict = std::mem::take(&mut self.policies);
        strict.retain(|name, _| self.too_strict.contains(name));
        let last: Vec<_> = strict.iter().map(|(name, policy)| declare(name, *policy)).collect();
        let relax = move |record| match record {
            Ok(Record::Keyspace(KeyspaceRecord { name, .. })) if strict.contains_key(&name) => {
                declare(&name, Policy { values: Values::Any, lifetime_ms: None, ..strict[&name] })
            }
            other => other,
        };
        Ok(Box::new(self.records()?.map(relax).chain(last)))
    }
}

/// Returns a summary.
async fn send(
    agent: &Client,
    route: &str,
    checked: Checked,
    done: &str,
) -> Result<String, Failure> {
    let (total, mut records) = (checked.keys, checked.writes()?.peekable());
    let (mut restored, mut expired, mut refused) = (0, 0, 0);
    let (mut deleted, mut warning) = (0, None);
    let (mut progress, mut printed) = (Progress::new(), String::new());
    while records.peek().is_some() {
        let share = Some(restored as f64 / total as f64);
        let state = format!("{done} {restored} of {total} keys");
        let Batch { body, left_out } = batch(&mut records)?;
        let outcome = progress.during_part(share, &state, put(agent, route, body)).await;
        let stopped = format!("stopped after at least {restored} of {total} keys");
        let outcome = outcome.map_err(|it| if restored == 0 { it } else { it.after(&stopped) })?;
        restored += outcome.restored;
        expired += outcome.expired;
        deleted += outcome.deleted;
        warning = warning.or(outcome.warning);
        refused += left_out.len() + outcome.refused.len();
        for reason in left_out.into_iter().chain(outcome.refused) {
            if reason != printed {
                progress.erase();
                print_error(&plain(&reason));
                printed = reason;
            }
        }
    }
    progress.erase();
    if let Some(warning) = warning {
        warn(&plain(&warning));
    }
    let deleted =
        if deleted == 0 { String::new() } else { format!(", {deleted} had been deleted for good") };
    let expired = if expired == 0 { String::new() } else { format!(", {expired} had expired") };
    let summary = format!("{done} {}{expired}{deleted}", counted(restored, "key"));
    match refused {
        0 => Ok(summary),
        _ => Err(Failure::Failed(format!("{summary}, and the agent refused {refused}"))),
    }
}

struct Batch {
    body: Vec<u8>,
    /// Why records are missing from it.
    left_out: Vec<String>,
}

/// The next records as a snapshot of their own.
fn batch(records: impl Iterator<Item = Result<Record, Failure>>) -> Result<Batch, Failure> {
    let failed = |error: io::Error| Failure::Failed(error.to_string());
    let (mut body, mut writer) = (Vec::new(), Writer::default());
    let mut left_out = Vec::new();
    for record in records {
        let record = record?;
        // The agent would refuse the whole request, and so end the restore of all later keys.
        if matches!(record, Record::Merging(_)) && to_json(&record)?.len() > RECORD_BYTES_MAX {
            left_out.push(format!(
                "{record} is not restored: it has more than {RECORD_BYTES_MAX} bytes"
            ));
            continue;
        }

        writer.record(&record, &mut body).map_err(failed)?;
        if body.len() >= BATCH_BYTES {
            break;
        }
    }
    writer.finish(&mut body).map_err(failed)?;
    Ok(Batch { body, left_out })
}

async fn put(agent: &Client, route: &str, body: Vec<u8>) -> Result<Outcome, Failure> {
    let answer = agent.patient().answer(Method::PUT, route, body.into()).await?;
    match answer.status {
        StatusCode::OK | StatusCode::CONFLICT => read_json(&answer.body),
        _ => Err(Failure::Failed(String::from_utf8_lossy(&answer.body).into_owned())),
    }
}

pub(crate) fn open(file: &Path) -> Result<Box<dyn BufRead>, String> {
    if file == "-" {
        return Ok(Box::new(io::stdin().lock()));
    }
    Ok(Box::new(BufReader::new(File::open(file).map_err(|error| error.to_string())?)))
}

fn invalid(file: &Path, error: &str) -> Failure {
    Failure::Misuse(format!("{file:?}: {}; nothing was written", plain(error)))
}

fn copy_failed(error: io::Error) -> String {
    format!("cannot write a copy to {:?}, which TMPDIR sets: {error}", std::env::temp_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_sorted_and_ends_when_it_is_full() {
        let value = "A".repeat(400_000);
        let entries = (0..40).rev().map(|key| format!(r#"{{"key":"{key:02}","value":"{value}"}}"#));
        let export = format!("[{}]", Vec::from_iter(entries).join(","));

        let (mut run, mut records) = (SortedRun::default(), Vec::new());
        let read = consul::read(export.as_bytes(), |entry| {
            records.extend(run.add(entry.record("kv", b"")?));
            Ok(())
        });
        assert_eq!(read, Ok(()));
        assert_eq!((records.len(), run.take().len()), (28, 12));
        assert!(records.is_sorted_by_key(|record| record.place().1.to_vec()));
    }
}
