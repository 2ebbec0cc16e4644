//! `tidings kv backup` and `tidings kv export`.

use std::io::{self, BufWriter, IsTerminal, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use serde::Serializer;
use serde::ser::SerializeSeq;
use serde_json::ser::PrettyFormatter;
use tidings::errors::CommandError;
use tidings_files::Replacement;
use tidings_server::backup::consul::Exported;
use tidings_server::backup::file::{Reader, Writer};
use tidings_server::backup::record::{PlainRecord, Record, Selection};
use tidings_server::failure::{Failure, print_error};

use super::{Export, Extent, Records, Source};
use crate::client::Client;
use crate::output::{counted, output_failure, print_line, warn};
use crate::progress::Progress;

pub(super) fn save(
    agent: &Client,
    file: &Path,
    selection: &Selection,
    source: &Source,
    expected: Option<u64>,
) -> Result<Extent, Failure> {
    if file == "-" {
        let (records, extent) = records_to_save(agent, selection, source)?;
        return write(
            records,
            extent,
            io::stdout().lock(),
            beside_output(),
            expected,
            output_failure,
        )
        .map(|_| extent);
    }
    let failed = |error: io::Error| Failure::Failed(format!("{file:?}: {error}"));
    let partial = Replacement::begin(file).map_err(failed)?;
    let is_its_folder = |dir: &PathBuf| dir.canonicalize().is_ok_and(|it| it == partial.folder());
    if source.data_dir.as_ref().is_some_and(is_its_folder) {
        return Err(Failure::Misuse(format!("{file:?}: expected a file outside --data-dir")));
    }
    let (records, extent) = records_to_save(agent, selection, source)?;
    // Old keys must not replace a better snapshot.
    let (file, partial) = match extent != Extent::Complete && is_worth_keeping(file) {
        true => {
            let beside = file.with_added_extension("incomplete");
            let partial = Replacement::begin(&beside).map_err(failed)?;
            (beside, partial)
        }
        false => (file.to_owned(), partial),
    };
    let keys = write(records, extent, partial.file(), Progress::new(), expected, failed)?;
    partial.finish().map_err(failed)?;
    print_line(&format!("saved {} to {}", counted(keys, "key"), file.display()))?;
    Ok(extent)
}

pub(crate) fn export(agent: &Client, flags: Export) -> Result<(), Failure> {
    let selection = Selection::new(Some(flags.keyspace), Some(flags.prefix.into_vec()));
    let (records, extent) = flags.source.records(agent, &selection)?;
    if extent == Extent::Isolated {
        warn(&format!("keys may be missing, because {}", CommandError::Isolated));
    }
    let failed = |error: serde_json::Error| output_failure(error.into());
    let (mut out, mut progress) = (BufWriter::new(io::stdout().lock()), beside_output());
    let mut json =
        serde_json::Serializer::with_formatter(&mut out, PrettyFormatter::with_indent(b"\t"));
    let (mut list, mut simplified) = (json.serialize_seq(None).map_err(failed)?, 0);
    for (keys, record) in records.enumerate() {
        let record = record?;
        let Some(entry) = Exported::of(&record) else { continue };
        simplified +=
            u64::from(!matches!(record, Record::Plain(PlainRecord { expires_ms: None, .. })));
        // Exports are also read by other programs, so the value stays in it.
        if matches!(record, Record::Merging(_))
            && let Err(why) = entry.record(record.place().0, b"")
        {
            progress.erase();
            warn(&format!(
                "`kv import` will refuse this export until you delete {record} from it: {why}"
            ));
        }
        list.serialize_element(&entry).map_err(failed)?;
        progress.show(format_args!("exported {keys} keys"));
    }
    list.end().map_err(failed)?;
    writeln!(out).and_then(|()| out.flush()).map_err(output_failure)?;
    progress.erase();
    if simplified > 0 {
        print_error(&format!(
            "the export lacks the expiry or the kind of {}: `tidings kv backup` keeps both",
            counted(simplified, "key")
        ));
    }
    Ok(())
}

/// An isolated agent cannot read the strong keys, and they must not cost the others.
fn records_to_save(
    agent: &Client,
    selection: &Selection,
    source: &Source,
) -> Result<(Records, Extent), Failure> {
    let failure = match source.records(agent, selection) {
        Err(failure) if !source.gossip_only && source.data_dir.is_none() => failure,
        done => return done,
    };

    match (Source { gossip_only: true, ..source.clone() }).download(agent, selection) {
        Ok((records, Extent::Isolated)) => {
            warn("the snapshot leaves out the strong keys, which this agent cannot read");
            Ok((records, Extent::Isolated))
        }
        Ok(_) | Err(_) => Err(failure),
    }
}

fn is_worth_keeping(file: &Path) -> bool {
    file.is_file() && !super::open(file).and_then(Reader::new).is_ok_and(|it| it.is_incomplete())
}

/// Writes a snapshot, and returns the number of keys in it.
fn write(
    records: Records,
    extent: Extent,
    out: impl Write,
    mut progress: Progress,
    expected: Option<u64>,
    failed: impl Fn(io::Error) -> Failure,
) -> Result<u64, Failure> {
    let (mut out, mut keys) = (BufWriter::new(out), 0);
    let mut writer = match extent {
        Extent::Complete => Writer::default(),
        Extent::WithoutSkippedRecords | Extent::Isolated => Writer::incomplete(),
    };
    for record in records {
        let record = record?;
        writer.record(&record, &mut out).map_err(&failed)?;
        keys += u64::from(!matches!(record, Record::Keyspace(_)));
        match expected {
            Some(all) => progress.bar(keys as f64 / all as f64, format_args!("saved {keys} keys")),
            None => progress.show(format_args!("saved {keys} keys")),
        }
    }
    writer.finish(&mut out).and_then(|()| out.flush()).map_err(failed)?;
    Ok(keys)
}

/// Progress that does not mix with data on the same terminal.
fn beside_output() -> Progress {
    if io::stdout().is_terminal() { Progress::default() } else { Progress::new() }
}
