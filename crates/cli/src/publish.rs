//! `tidings publish`: replaces all keys of a protected keyspace by a folder, an export or a snapshot.

use std::fs::{self, File};
use std::io::{self, BufRead};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tidings_proto::limits::VALUE_BYTES_MAX;
use tidings_server::api::signatures;
use tidings_server::backup::file::Reader;
use tidings_server::backup::record::Record;
use tidings_server::backup::version::Version;
use tidings_server::failure::Failure;
use tidings_server::text::{self, Decoder};

use super::backup;
use super::client::{Client, segment};
use super::input::{read_json, read_some};
use super::output::{counted, plain, print_json, print_line, to_json};
use super::running::block_on;

/// Folders that are read. Links can make a walk much longer than the tree is large.
const FOLDERS_MAX: usize = 100_000;

#[derive(clap::Args, Debug)]
#[command(after_help = "\
    A key that occurs twice, has flags, has a TTL or is a CRDT is an error. So is a link that \
    leads out of the folder.")]
pub(crate) struct Flags {
    /// A keyspace that the agent protects.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    keyspace: String,
    /// A folder, in which each file that is not hidden is a key; or a file from `kv export` or
    /// `kv backup`; "-" reads standard input.
    source: PathBuf,
    /// Publish a version without keys, which removes all.
    #[arg(long)]
    allow_empty: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    let (keyspace, source) = (&flags.keyspace, text::path(&flags.source));
    let invalid =
        |why: &str| Failure::Misuse(format!("{source:?}: {}; nothing was published", plain(why)));
    let read = match source != Path::new("-") && source.is_dir() {
        true => read_folder(keyspace, &source),
        false => read_file(keyspace, &source),
    };
    let version = read.map_err(|why| invalid(&why))?;
    if version.keys().len() == 0 && !flags.allow_empty {
        return Err(invalid("no keys: expected some, or --allow-empty to remove all"));
    }
    let query = if flags.allow_empty { "?allow-empty" } else { "" };
    let path = format!("/v1/tidings/published/{}{query}", segment(keyspace));
    let agent = agent.with_extra_timeout(Some(Duration::from_secs(120)));
    let json = block_on(agent.put(&path, to_json(&version.exported())?))?;
    if flags.json {
        return print_json(&json);
    }
    let signatures::Version { keyspace, version, keys } = read_json(&json)?;
    print_line(&format!("{}: version {version} with {}", plain(&keyspace), counted(keys, "key")))
}

fn read_file(keyspace: &str, file: &Path) -> Result<Version, String> {
    let mut source = Decoder::new(backup::open(file)?);
    let start = source.fill_buf().map_err(|error| error.to_string())?;
    match start.trim_ascii_start() {
        [b'[', ..] => return Version::of_export(keyspace, source),
        start if start.starts_with(br#"{"format""#) => {}
        _ => return Err("expected a folder, or a file from `kv export` or `kv backup`".into()),
    }
    let mut version = Version::new(keyspace);
    for record in Reader::new(source)? {
        let record = record?;
        if record.place().0 == keyspace && !matches!(record, Record::Keyspace(_)) {
            let name = record.to_string();
            version.add(record).map_err(|why| format!("{name}: {why}"))?;
        }
    }
    Ok(version)
}

/// Each key is the path of a file within the folder.
fn read_folder(keyspace: &str, folder: &Path) -> Result<Version, String> {
    let root = folder.canonicalize().map_err(|error| error.to_string())?;
    let (mut version, mut waiting) = (Version::new(keyspace), vec![PathBuf::new()]);
    for _ in 0..FOLDERS_MAX {
        let Some(parent) = waiting.pop() else { return Ok(version) };
        let entries =
            fs::read_dir(root.join(&parent)).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        for entry in entries.map_err(|error| format!("{:?}: {error}", folder.join(&parent)))? {
            if entry.file_name().as_bytes().starts_with(b".") {
                continue;
            }
            let key = parent.join(entry.file_name());
            let added = match read_entry(&root, &key) {
                Ok(Some(value)) => version.insert(key.as_os_str().as_bytes(), &value),
                Ok(None) => {
                    waiting.push(key);
                    continue;
                }
                Err(error) => Err(error.to_string()),
            };
            added.map_err(|why| format!("{key:?}: {why}"))?;
        }
    }
    Err(format!("expected at most {FOLDERS_MAX} folders"))
}

/// The content of a file, or `None` for a folder. A link within the root counts as its target, as in
/// a mounted ConfigMap. One that leaves it could publish any file of this host.
fn read_entry(root: &Path, key: &Path) -> io::Result<Option<Vec<u8>>> {
    let target = root.join(key).canonicalize()?;
    if !target.starts_with(root) {
        return Err(io::Error::other("expected no link that leads out of the folder"));
    }
    match fs::metadata(&target)? {
        kind if kind.is_dir() => Ok(None),
        kind if !kind.is_file() => Err(io::Error::other("expected a regular file or a folder")),
        kind if kind.len() > VALUE_BYTES_MAX as u64 => {
            let bytes = kind.len();
            Err(io::Error::other(format!("{bytes} bytes: expected at most {VALUE_BYTES_MAX}")))
        }
        _ => read_some(File::open(target)?).map(Some),
    }
}
