//! Flags and parsers that several commands share.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tidings_proto::limits::VALUE_BYTES_MAX;
use tidings_server::config::is_datacenter;
use tidings_server::failure::Failure;

use super::input::{read_some, read_stdin};
use super::output::{counted, warn};

#[derive(clap::Args, Debug)]
pub(crate) struct Json {
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Only the commands that work in another site have this flag.
#[derive(clap::Args, Debug)]
pub(crate) struct Site {
    /// Do this in another site; `tidings sites` lists them.
    #[arg(long, alias = "datacenter", value_name = "SITE", value_parser = site)]
    pub(crate) dc: Option<String>,
}

#[derive(clap::Args, Debug)]
pub(crate) struct SiteToRead {
    #[command(flatten)]
    pub(crate) site: Site,
    /// Only with --dc: accept a local copy, which answers even while the other site is down.
    #[arg(long, requires = "dc")]
    pub(crate) stale: bool,
}

/// An empty name, as from a variable that is not set, must not mean the agent's own site.
pub(super) fn site(typed: &str) -> Result<String, &'static str> {
    let name = Some(tidings_server::text::trim(typed)).filter(|name| is_datacenter(name));
    name.map(str::to_owned).ok_or("expected 1 to 64 letters, digits, dashes and underscores")
}

/// A word that the agent or the command checks later, in any case and with stray spaces.
pub(super) fn word(text: &str) -> Result<String, !> {
    Ok(tidings_server::text::word(text))
}

/// Parses a timeout that the agent accepts.
pub(super) fn timeout(text: &str) -> Result<Duration, String> {
    let most = Duration::from_secs(600);
    let parsed = tidings_settings::duration::parse(text).filter(|timeout| *timeout <= most);
    parsed.ok_or_else(|| "expected a duration up to 10m such as 5s".to_owned())
}

/// Checks how many members have to acknowledge a write.
pub(super) fn how_many(text: &str) -> Result<String, String> {
    match text.parse::<tidings::receipt::Receipt>() {
        Ok(_) => Ok(text.to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// The value to write.
pub(super) fn read_value(
    value: Option<OsString>,
    file: Option<PathBuf>,
) -> Result<Vec<u8>, Failure> {
    let value = match (value, file) {
        (_, Some(file)) => read_file(&file)?,
        (Some(value), None) if value == "-" => read_stdin()?,
        (Some(value), None) => {
            warn_of_file(&value, "--file FILE");
            value.into_vec()
        }
        (None, None) => Vec::new(),
    };
    if value.len() > VALUE_BYTES_MAX {
        let text = format!("VALUE is too long: expected at most {VALUE_BYTES_MAX} bytes");
        return Err(Failure::Misuse(text));
    }
    Ok(value)
}

fn read_file(path: &Path) -> Result<Vec<u8>, Failure> {
    std::fs::File::open(path).and_then(read_some).map_err(|error| {
        Failure::Misuse(format!("--file {:?}: {error}: expected a readable file", path.display()))
    })
}

/// Consul and curl read the file that `@FILE` names. Here that is text, and `instead` reads a file.
fn warn_of_file(value: &OsStr, instead: &str) {
    let file = value.as_bytes().strip_prefix(b"@").map(OsStr::from_bytes);
    if file.is_some_and(|file| Path::new(file).is_file()) {
        warn(&format!("{value:?} is taken as text; to read the file, use {instead}"));
    }
}

/// The payload of an event or a query.
pub(super) fn payload(typed: &OsStr) -> Result<Vec<u8>, Failure> {
    warn_of_file(typed, "- < FILE");
    if typed == "-" { read_stdin() } else { Ok(typed.as_bytes().to_vec()) }
}

/// What is wrong with this number of voters or owners, of which a majority has to answer.
pub(super) fn weakness(count: usize, noun: &str) -> Option<String> {
    let group = counted(count, noun);
    match count {
        ..3 => Some(format!("with {group}, the quorum survives no failure")),
        _ if count.is_multiple_of(2) => {
            Some(format!("{group} survive no more failures than {}", count - 1))
        }
        _ => None,
    }
}
