//! `tidings backup` and `tidings restore`: the Raft log, the store and all other keys in one folder.

mod acl;
mod folder;
mod holders;
mod log;
mod recovery;
mod restore;
mod ring;
mod save;
mod series;
mod survivors;

use std::num::NonZeroUsize;
use std::path::PathBuf;

use tidings_server::api::status::{Connection, Status};
use tidings_server::failure::ErrorCode;
use tidings_server::failure::Failure;

use crate::client::Client;
use crate::input::read_json;
use crate::output::plain;
use crate::running::block_on;

#[derive(clap::Args, Debug)]
pub(crate) struct Backup {
    /// A new or empty folder, or with --keep the folder of all backups.
    folder: PathBuf,
    /// Save into a new subfolder that is named after the time, and then keep only the newest N.
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
}

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Restore {
    /// A folder that `tidings backup` wrote. If it has several backups from --keep, the newest is
    /// restored.
    folder: PathBuf,
    /// A voter for a cluster whose Raft log is lost, or that has none yet; may be repeated
    /// [default: as in the backup].
    #[arg(long = "voter", value_name = "NAME")]
    voters: Vec<String>,
    /// Only check the folder. This needs no agent.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before replacing keys in a cluster that is in use, or before going on without
    /// hosts that may have later ACLs.
    #[arg(long, short)]
    yes: bool,
}

pub(crate) fn save(agent: &Client, flags: &Backup) -> Result<(), Failure> {
    let rights = "a backup needs `acl` write, `agent` read and `operator` read";
    let saved = match flags.keep {
        Some(keep) => series::extend(&flags.folder, keep, |folder| save::save(agent, folder)),
        None => save::save(agent, &flags.folder),
    };
    saved.map_err(|failure| with_rights(failure, rights))?.require_whole("the backup")
}

pub(crate) fn restore(agent: &Client, flags: &Restore) -> Result<(), Failure> {
    let rights = "a restore needs `acl` write, `agent` read and `operator` write";
    let folder = series::choose(&flags.folder)
        .map_err(|failure| unfinished(failure, "nothing was restored"))?;
    restore::restore(agent, &Restore { folder, ..flags.clone() })
        .map_err(|failure| with_rights(failure, rights))
}

/// The agent names only the right for one request, so each try would reveal one more.
fn with_rights(failure: Failure, rights: &str) -> Failure {
    match failure {
        Failure::Refused(ErrorCode::Denied, text) => {
            Failure::Failed(format!("{}; {rights}", text.trim_end()))
        }
        other => other,
    }
}

/// A path as part of a command that the user is told to run.
fn typed(path: &std::path::Path) -> String {
    let text = path.to_string_lossy();
    let parts = text.split('/').map(tidings_proto::base::shell::word);
    Vec::from_iter(parts).join("/")
}

/// All that a restore will do.
struct Plan<'a> {
    steps: Vec<Step<'a>>,
    /// What the steps do to keys that clients may have written, which the user has to confirm.
    effect: Option<String>,
}

/// One part of a restore. All are planned before the first one runs.
struct Step<'a> {
    title: String,
    run: Box<dyn FnOnce() -> Result<(), Failure> + 'a>,
}

impl<'a> Step<'a> {
    fn new(title: &str, run: impl FnOnce() -> Result<(), Failure> + 'a) -> Step<'a> {
        Step { title: plain(title), run: Box::new(run) }
    }
}

/// What the agent's cluster has.
struct Cluster {
    name: String,
    is_isolated: bool,
    has_log: bool,
    has_ring: bool,
    gossip_keys: u64,
    has_deleted: bool,
    requires_signatures: bool,
}

impl Cluster {
    /// An agent that has not synced may know neither the log nor the ring.
    fn of(agent: &Client) -> Result<Cluster, Failure> {
        let status: Status = read_json(&block_on(agent.get("/v1/tidings/status"))?)?;
        if !status.synced {
            let why = plain(&status.not_ready.unwrap_or_default());
            return Err(Failure::Failed(format!("the agent is not ready: {why}")));
        }
        Ok(Cluster {
            name: status.cluster,
            is_isolated: status.connection == Some(Connection::Isolated),
            has_log: status.consensus.is_some_and(|it| it.log.is_some()),
            has_ring: status.store.is_some_and(|it| it.epoch.is_some()),
            requires_signatures: status.signatures.is_some_and(|it| it.mode == "require"),
            has_deleted: status.tombstones.count > 0 || status.tombstones.has_collected,
            gossip_keys: status.entries.live as u64,
        })
    }
}

/// A closed output would exit with 0, but here it has ended the work halfway.
fn unfinished(failure: Failure, state: &str) -> Failure {
    match failure {
        Failure::PipeClosed => Failure::Failed(format!("{state}: {failure}")),
        other => other.after(state),
    }
}
