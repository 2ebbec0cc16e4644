//! `kv backup`, `restore`, `export` and `import`: their flags, and where their data comes from.
//! `cluster/` builds `tidings backup` and `tidings restore` on them.

pub(crate) mod cluster;
mod restore;
mod save;

use std::ffi::OsString;
use std::io::BufReader;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidings::errors::CommandError;
use tidings_proto::base::policy::{ACL, DEFAULT_KEYSPACE, LOGS};
use tidings_server::api::snapshot::{CUT_OFF, INCOMPLETE_HEADER};
use tidings_server::api::status::Status;
use tidings_server::backup::capture::Capture;
use tidings_server::backup::file::Reader;
use tidings_server::backup::record::{Record, Selection};
use tidings_server::failure::{Failure, print_error};

use crate::client::{Client, segment, segment_of_bytes};
use crate::input::read_json;
use crate::output::warn;
use crate::running::block_on;

pub(super) use self::restore::{import, open};
pub(super) use self::save::export;

const ROUTE: &str = "/v1/tidings/snapshot";

#[derive(clap::Args, Debug)]
pub(crate) struct SaveSnapshot {
    /// The file, which is replaced only by a complete snapshot; "-" is standard output.
    file: PathBuf,
    #[command(flatten)]
    part: Part,
    #[command(flatten)]
    source: Source,
}

#[derive(clap::Args, Debug)]
pub(crate) struct RestoreSnapshot {
    /// A file of `kv backup`, or a .snapshot file of `tidings backup`; "-" reads standard input.
    file: PathBuf,
    #[command(flatten)]
    part: Part,
    /// Check the file and list what would be restored. This needs no agent.
    #[arg(long)]
    dry_run: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Export {
    /// Export only the keys that start with this.
    #[arg(default_value = "")]
    prefix: OsString,
    /// The keyspace to read.
    #[arg(long, default_value = "kv", value_name = "NAME")]
    keyspace: String,
    #[command(flatten)]
    source: Source,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Import {
    /// FILE, @FILE, "-" for standard input, or the JSON itself.
    data: OsString,
    /// Put the keys below PREFIX/.
    #[arg(long)]
    prefix: Option<OsString>,
    /// The keyspace to write.
    #[arg(long, default_value = "kv", value_name = "NAME")]
    keyspace: String,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Part {
    /// Only this keyspace; "flags" holds the flags [default: all, or "kv" if --prefix is given].
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Only the keys that start with PREFIX, and no policy.
    #[arg(long)]
    prefix: Option<OsString>,
}

#[derive(clap::Args, Clone, Debug, Default)]
pub(crate) struct Source {
    /// Read the directory of a stopped agent, without changing it.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Name of its cluster [default: the name in the directory, or else tidings].
    #[arg(long, value_name = "NAME", requires = "data_dir")]
    cluster: Option<String>,
    /// Save only gossip keys, without the keys of the Raft log; with --data-dir, also without
    /// signed keys.
    #[arg(long)]
    gossip_only: bool,
}

pub(crate) fn save_snapshot(
    agent: &Client,
    SaveSnapshot { file, part, source }: SaveSnapshot,
) -> Result<(), Failure> {
    save::save(agent, &file, &part.selection()?, &source, None)?.require_whole("the snapshot")?;
    if source.has_store(agent) {
        print_error("the snapshot leaves out the store: `tidings backup` saves everything");
    }
    Ok(())
}

pub(crate) fn restore_snapshot(agent: &Client, flags: RestoreSnapshot) -> Result<(), Failure> {
    let RestoreSnapshot { file, part, dry_run } = flags;
    if !dry_run {
        crate::origin::check_file(agent, &file);
    }
    if restore::restore(agent, ROUTE, &file, &part.selection()?, dry_run)? == Extent::Isolated {
        warn_of_incomplete("the snapshot");
    }
    Ok(())
}

fn warn_of_incomplete(what: &str) {
    warn(&format!(
        "{what} is incomplete: its agent was isolated or lacked records, so it may have old values, \
         and may lack keys, the strong ones among them"
    ));
}

/// Saves all keys of an agent. `expected` is about their number.
pub(crate) fn save_all(agent: &Client, file: &Path, expected: u64) -> Result<Extent, Failure> {
    save::save(agent, file, &Selection::new(None, None), &Source::default(), Some(expected))
}

pub(crate) fn save_acl(agent: &Client, file: &Path) -> Result<Extent, Failure> {
    let selection = Selection::new(Some(ACL.to_owned()), None);
    save::save(agent, file, &selection, &Source::default(), None)
}

pub(crate) fn restore_all(agent: &Client, file: &Path) -> Result<(), Failure> {
    restore::restore(agent, ROUTE, file, &Selection::new(None, None), false).map(drop)
}

/// The same for a cluster that has none of this data. Members that join meanwhile keep their changes.
pub(crate) fn fill(agent: &Client, file: &Path) -> Result<(), Failure> {
    let route = format!("{ROUTE}?new-cluster");
    restore::restore(agent, &route, file, &Selection::new(None, None), false).map(drop)
}

/// Whether an agent without a Raft log has a key, a flag or a policy that a restore could replace.
pub(crate) fn has_data(agent: &Client) -> Result<bool, Failure> {
    // The record of a lost log may just have arrived, and nobody can read its strong keys.
    let source = Source { gossip_only: true, ..Source::default() };
    let (records, _) = source.download(agent, &Selection::new(None, None))?;
    for record in records {
        if !matches!(record?, Record::Keyspace(keyspace) if matches!(keyspace.policy(), Ok(None))) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Part {
    fn selection(self) -> Result<Selection, Failure> {
        // A variable that is not set must not turn the restore of a few keys into that of all.
        if self.prefix.as_ref().is_some_and(|prefix| prefix.is_empty()) {
            return Err(Failure::Misuse("--prefix is empty: leave it out for all keys".to_owned()));
        }
        Ok(Selection::new(self.keyspace, self.prefix.map(OsString::into_vec)))
    }
}

type Records = Box<dyn Iterator<Item = Result<Record, Failure>>>;

/// Whether a snapshot has all keys of the cluster, as far as its agent knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    Complete,
    WithoutSkippedRecords,
    /// It lacks what the other members have written since the agent last heard them.
    Isolated,
}

impl Extent {
    /// Fails a command that has saved only what its agent has.
    fn require_whole(self, what: &str) -> Result<(), Failure> {
        let why = match self {
            Extent::Complete => return Ok(()),
            Extent::WithoutSkippedRecords => "this agent has skipped corrupt records".to_owned(),
            Extent::Isolated => CommandError::Isolated.to_string(),
        };
        Err(Failure::Failed(format!("{what} is saved but incomplete, because {why}")))
    }
}

impl Source {
    fn records(&self, agent: &Client, selection: &Selection) -> Result<(Records, Extent), Failure> {
        let Some(dir) = &self.data_dir else {
            let (records, extent) = self.download(agent, selection)?;
            if extent == Extent::WithoutSkippedRecords {
                warn(
                    "keys may be missing, because this agent has skipped corrupt records on its \
                     disk: ask another agent, or repeat this once `tidings status --wait` succeeds",
                );
            }
            return Ok((records, extent));
        };
        let read = tidings::kv::read_unsigned(dir, self.cluster.as_deref());
        let (node, has_signed) = read.map_err(|error| Failure::Failed(error.to_string()))?;
        if has_signed && !self.gossip_only {
            return Err(Failure::Failed(format!(
                "{dir:?} was used with signatures, and only a running agent can give protected \
                 keyspaces and signed external services: add --gossip-only to leave them out"
            )));
        }
        let view = node.view();
        // A node that remembers members begins by joining them.
        if view.vector().is_empty() && !view.joining() {
            return Err(Failure::Failed(format!("{dir:?} has never received a write or a member")));
        }
        let has_log = view.entries(LOGS, b"").next().is_some() || has_consensus_files(dir);
        if has_log && selection.has_keyspace(DEFAULT_KEYSPACE) && !self.gossip_only {
            return Err(Failure::Failed(format!(
                "{dir:?} belongs to a cluster with consensus, whose strong keys only a running agent \
                 can give: add --gossip-only to leave them out"
            )));
        }
        let list = |keyspace: &str| Arc::new(view.entries(keyspace, &selection.prefix).collect());
        let capture = Capture::take(&view, selection, list).map_err(Failure::Failed)?;
        Ok((Box::new(capture.records().map(Ok)), Extent::Complete))
    }

    /// This is only for a hint after a complete snapshot, so an agent that does not answer has none.
    fn has_store(&self, agent: &Client) -> bool {
        if let Some(dir) = &self.data_dir {
            return dir.join("store").is_dir();
        }
        let status = block_on(agent.get("/v1/tidings/status")).and_then(|it| read_json(&it));
        status.is_ok_and(|status: Status| status.store.is_some_and(|store| store.epoch.is_some()))
    }

    fn download(
        &self,
        agent: &Client,
        selection: &Selection,
    ) -> Result<(Records, Extent), Failure> {
        let part = selection.keyspace.as_ref().map(|name| {
            format!("keyspace={}&prefix={}", segment(name), segment_of_bytes(&selection.prefix))
        });
        // An agent of 0.9 names the writes only if it is asked.
        let options = self.gossip_only.then_some("gossip-only").into_iter().chain(["with-writes"]);
        let query = Vec::from_iter(part.as_deref().into_iter().chain(options));
        let (body, agent) =
            (agent.download(&format!("{ROUTE}?{}", query.join("&")))?, agent.clone());
        let extent = match body.headers.get(INCOMPLETE_HEADER) {
            None => Extent::Complete,
            Some(flaw) if flaw == CUT_OFF => Extent::Isolated,
            Some(_) => Extent::WithoutSkippedRecords,
        };

        let reader = Reader::new(BufReader::new(body)).map_err(|error| agent.failed(&error))?;
        let records = reader.map(move |record| record.map_err(|error| agent.failed(&error)));
        Ok((Box::new(records), extent))
    }
}

/// An agent writes these files at once, and the log's record on gossip only some time later.
fn has_consensus_files(dir: &Path) -> bool {
    let mut files = dir.read_dir().into_iter().flatten().flatten();
    files.any(|file| Path::new(&file.file_name()).file_stem() == Some("consensus".as_ref()))
}
