//! `tidings consensus backup`, `recover` and `allow-locks`.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use hyper::Method;
use hyper::body::Bytes;
use percent_encoding::percent_decode;
use tidings_files::Replacement;
use tidings_server::api::consensus::{BACKUP_BYTES_MAX, Recovered, SALVAGED_FROM, Status};
use tidings_server::backup::kind::{Kind, refuse_folder};
use tidings_server::failure::{Failure, print_error};
use tidings_server::text;

use super::{Names, ROUTE, operate, screen};
use crate::client::{Answer, Client, segment};
use crate::flags::Json;
use crate::input::{agree, read_json};
use crate::output::{confirm, counted, print, print_json, print_line};
use crate::progress::Progress;
use crate::running::block_on;

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    #[command(flatten)]
    pub(super) voters: Names,
    /// A backup; "-" reads standard input [default: the most advanced voter that answers].
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Create a Raft log without keys, because no voter has a copy and there is no backup.
    #[arg(long, conflicts_with = "from")]
    empty: bool,
    /// Replace the Raft log even if it has a quorum; with --empty, even if a voter does not answer.
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    output: Json,
}

pub(crate) fn backup(agent: &Client, path: &Path) -> Result<(), Failure> {
    if path == "-" {
        if io::stdout().is_terminal() {
            return Err(Failure::Misuse("a backup is binary: expected a file or a pipe".into()));
        }
        return print(&download(agent, "backup")?.body);
    }
    let file = Replacement::begin(path).map_err(|error| file_failure(path, &error))?;
    let backup = download(agent, "backup")?.body;
    file.finish_with(&backup).map_err(|error| file_failure(path, &error))?;
    let size = counted(backup.len(), "byte");
    print_line(&format!("saved the Raft log ({size}) to {}", path.display()))
}

pub(super) fn recover(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    let given = flags.from.as_deref().map(read).transpose()?;
    if !flags.force && !flags.empty {
        refuse_with_quorum(agent)?;
    }
    if let Some(file) = &flags.from {
        crate::origin::check_file(agent, file);
    }
    if !flags.yes {
        ask(&effect(flags))?;
    }
    let backup = match given {
        Some(backup) => backup,
        None if flags.empty => Vec::new(),
        None => salvage(agent)?,
    };
    let empty = if flags.empty { "&empty" } else { "" };
    let json = found(agent, &format!("force={}{empty}", flags.force), &flags.voters.names, backup)?;
    if flags.output.json { print_json(&json) } else { print_line(&report(&read_json(&json)?)) }
}

/// What the log of a restore takes the place of. `taken_ms` identifies the backup.
#[derive(Clone, Copy)]
pub(crate) enum Replaces {
    Nothing,
    LostLog {
        taken_ms: u64,
    },
    /// What an interrupted restore has left, which may have a quorum by now.
    UnfinishedLog {
        taken_ms: u64,
    },
}

/// Bootstraps a log from the file of a whole backup.
pub(crate) fn restore(
    agent: &Client,
    path: &Path,
    voters: &[String],
    replaces: Replaces,
) -> Result<(), Failure> {
    let query = match replaces {
        Replaces::Nothing => "force=false".to_owned(),
        Replaces::LostLog { taken_ms } => format!("force=false&restoring={taken_ms}"),
        Replaces::UnfinishedLog { taken_ms } => format!("force=true&restoring={taken_ms}"),
    };
    let done: Recovered = read_json(&found(agent, &query, voters, read(path)?)?)?;
    print_line(&format!(
        "restored {}\n{}",
        counted(done.status.keys, "strong key"),
        withheld(&done)
    ))
}

pub(super) fn allow_locks(agent: &Client, yes: bool) -> Result<(), Failure> {
    if !yes {
        ask("A program that still holds a lock of the old Raft log would share it with another.")?;
    }
    operate(agent, "ending the wait", Method::PUT, "allow-locks", Vec::new())?;
    confirm("locks are granted again")
}

fn found(
    agent: &Client,
    query: &str,
    voters: &[String],
    backup: Vec<u8>,
) -> Result<Bytes, Failure> {
    let voters = voters.iter().map(|name| format!("&voter={}", segment(name)));
    let path = format!("recover?{query}{}", voters.collect::<String>());
    operate(agent, "creating the new Raft log", Method::PUT, &path, backup)
}

/// Spares the user a question and a file. The agent checks this again when it counts.
fn refuse_with_quorum(agent: &Client) -> Result<(), Failure> {
    let answer = block_on(agent.answer(Method::GET, ROUTE, Bytes::new()))?;
    // Without a log there is no status, and a backup can be recovered all the same.
    if answer.status.is_success()
        && let Status { leader: Some(leader), prefixes, .. } = read_json(&answer.body)?
        // A log without an open prefix is what an interrupted recovery leaves.
        && prefixes.iter().any(|prefix| prefix.open)
    {
        return Err(Failure::Failed(format!(
            "the Raft log has a quorum and the leader {leader:?}, so nothing was changed: \
             `tidings consensus voters set` changes its voters, and --force replaces it"
        )));
    }
    Ok(())
}

fn effect(flags: &Flags) -> String {
    let source = match &flags.from {
        Some(path) => format!("the backup {path:?}"),
        None if flags.empty => "an empty one".to_owned(),
        None => "the copy of the most advanced voter that answers".to_owned(),
    };
    format!(
        "This replaces the Raft log with {source}. Later writes are lost, and all sessions end."
    )
}

fn ask(effect: &str) -> Result<(), Failure> {
    match io::stdin().is_terminal() {
        true => agree(effect),
        false => Err(Failure::Misuse(format!("{effect} Confirm it with --yes."))),
    }
}

/// Saves the survivor's copy first, because the recovery overwrites it.
fn salvage(agent: &Client) -> Result<Vec<u8>, Failure> {
    let now = jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S%.3f");
    let name = format!("consensus-{now}.backup");
    let path = std::path::absolute(&name).map_err(|error| file_failure(name.as_ref(), &error))?;
    let advice = "cannot save the survivor's copy, which needs a writable current directory";
    let failed = |error| file_failure(&path, &error).after(advice);
    let file = Replacement::begin(&path).map_err(failed)?;
    let answer = download(agent, "backup?salvage")?;
    file.finish_with(&answer.body).map_err(failed)?;
    let voter = answer.headers.get(SALVAGED_FROM).map_or(&[][..], |name| name.as_bytes());
    print_error(&format!(
        "saved the copy of {:?} to {path:?}; if the recovery fails, repeat it with --from and this file",
        percent_decode(voter).decode_utf8_lossy()
    ));
    Ok(answer.body.into())
}

fn report(recovered: &Recovered) -> String {
    let Recovered { status, kept_until, sessions_ended, .. } = recovered;
    let lost = match kept_until {
        0 => "All strong keys of the old Raft log are lost.".to_owned(),
        _ => format!(
            "Writes after index {kept_until} of the old Raft log are lost, if there were any."
        ),
    };
    format!(
        "{}\n\n{lost}\nThe recovery has ended {}.\n{}",
        screen::status(status),
        counted(sessions_ended, "session"),
        withheld(recovered)
    )
}

fn withheld(recovered: &Recovered) -> String {
    let time = tidings_settings::duration::show(Duration::from_millis(recovered.locks_withheld_ms));
    format!(
        "No lock is granted for {time}, so that former holders notice their loss first.\n\
         Once they have all stopped, `tidings consensus allow-locks` ends this wait."
    )
}

fn download(agent: &Client, path: &str) -> Result<Answer, Failure> {
    let (agent, path) = (agent.patient(), format!("{ROUTE}/{path}"));
    let request = agent.answer(Method::GET, &path, Bytes::new());
    let answer = block_on(Progress::new().during("copying the state", request))?;
    match answer.status.is_success() {
        true => Ok(answer),
        false => Err(answer.refusal()),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let bad = |why: &dyn std::fmt::Display| Failure::Misuse(format!("--from {path:?}: {why}"));
    let too_long = || bad(&format!("expected a backup of at most {BACKUP_BYTES_MAX} bytes"));
    let source: Box<dyn Read> = if path == "-" {
        Box::new(io::stdin().lock())
    } else {
        refuse_folder(path).map_err(|advice| bad(&advice))?;
        let file = File::open(text::path(path)).map_err(|error| bad(&error))?;
        if file.metadata().is_ok_and(|it| it.len() > BACKUP_BYTES_MAX as u64) {
            return Err(too_long());
        }
        Box::new(file)
    };
    let mut backup = Vec::new();
    source.take(BACKUP_BYTES_MAX as u64 + 1).read_to_end(&mut backup).map_err(|it| bad(&it))?;
    Kind::Consensus.refuse_others(&backup).map_err(|advice| bad(&advice))?;
    if backup.len() > BACKUP_BYTES_MAX { Err(too_long()) } else { Ok(backup) }
}

fn file_failure(path: &Path, error: &io::Error) -> Failure {
    Failure::Failed(format!("{path:?}: {error}"))
}
