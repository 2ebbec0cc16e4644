//! `tidings restore`: checks the folder and the cluster, asks, and only then writes.

use std::io::{IsTerminal, stdin};
use std::time::{Duration, Instant};

use tidings_server::backup::manifest::{Manifest, SNAPSHOT_FILE};
use tidings_server::failure::{Failure, print_error};

use super::{Cluster, Plan, Restore, Step, folder, holders, unfinished};
use crate::client::Client;
use crate::input::agree;
use crate::output::{print_line, timestamp, warn};
use crate::progress::Progress;
use crate::running::block_on;
use crate::{backup, origin};

/// The time that a person gets to stop the restore of a new cluster.
const PAUSE: Duration = Duration::from_secs(10);
const SYNC_WAIT: Duration = Duration::from_secs(15);
const SYNC_POLL: Duration = Duration::from_millis(250);

/// What the cluster has when the restore begins.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    New,
    /// It has no keys, but has had some. Its deletes are what the restore is meant to undo.
    Emptied,
    InUse,
}

pub(super) fn restore(agent: &Client, flags: &Restore) -> Result<(), Failure> {
    let untouched = |failure: Failure| failure.after("nothing was restored");
    let manifest = folder::check(&flags.folder).map_err(untouched)?;
    let backup = format!(
        "backup of the cluster {:?} from {:.0}",
        manifest.cluster,
        timestamp(manifest.taken_ms)
    );
    if manifest.incomplete {
        backup::warn_of_incomplete("the backup");
    }
    if flags.dry_run {
        let files = Vec::from_iter(manifest.files().map(|(name, _)| name)).join(", ");
        let state = if manifest.incomplete { "is intact, but incomplete" } else { "is complete" };
        return print_line(&format!("The {backup} {state}: {files}."));
    }
    let (cluster, start, missing) = survey(agent, &manifest).map_err(untouched)?;
    origin::compare(&manifest, &cluster.name);
    let Plan { steps, effect } =
        plan(agent, &cluster, start, &manifest, flags, &backup).map_err(untouched)?;
    let is_new = manifest.consensus.is_some() && !cluster.has_log;
    let effect = effect.or(holders::effect_without(&missing));
    if is_new && manifest.members.is_empty() {
        warn(
            "no member knows a Raft log, so this counts as a new cluster. If a host of the old \
             one has survived, `tidings members` should list it as alive first. Otherwise it can \
             lose later changes, such as those of signed ACLs",
        );
    }

    match effect {
        Some(effect) if flags.yes && !missing.is_empty() => warn(&effect),
        _ if flags.yes => {}
        Some(effect) => ask(&effect)?,
        None if is_new && manifest.members.is_empty() => pause(),
        None => {}
    }

    let count = steps.len();
    for (number, Step { title, run }) in (1..).zip(steps) {
        let state = format!("the restore has stopped in step {number} of {count}");
        let done = print_line(&format!("Step {number} of {count}: {title}")).and_then(|()| run());
        done.map_err(|failure| unfinished(failure, &state))?;
    }
    print_line(&format!("The {backup} is restored."))
}

/// New voters that have just met surviving members may not know the old log and ring yet. They
/// would pass for a new cluster, and the restore would write over the surviving gossip keys.
///
/// Also returns the saved members that an empty cluster still lacks.
fn survey(agent: &Client, manifest: &Manifest) -> Result<(Cluster, Start, Vec<String>), Failure> {
    let has_log_or_ring = |cluster: &Cluster| cluster.has_log || cluster.has_ring;
    let cluster = Cluster::of(agent)?;
    // Keys that arrive after this moment are those of surviving members, and must stay.
    let was_in_use = has_log_or_ring(&cluster) || backup::has_data(agent)?;
    let missing = if was_in_use { Vec::new() } else { holders::wait(agent, manifest)? };
    let empty = if cluster.has_deleted { Start::Emptied } else { Start::New };
    let with_start = |cluster: Cluster| match was_in_use || has_log_or_ring(&cluster) {
        true => (cluster, Start::InUse, Vec::new()),
        false => (cluster, empty, missing),
    };

    if !lacks_log_or_ring(&cluster, manifest) {
        return Ok(with_start(cluster));
    }
    sync(agent, manifest).map(with_start)
}

fn lacks_log_or_ring(cluster: &Cluster, manifest: &Manifest) -> bool {
    manifest.consensus.is_some() && !cluster.has_log
        || manifest.store.is_some() && !cluster.has_ring
}

/// Gives the agent time to get what the other members have.
fn sync(agent: &Client, manifest: &Manifest) -> Result<Cluster, Failure> {
    let (patient, end) = (agent.patient(), Instant::now() + SYNC_WAIT);
    loop {
        let left = end.saturating_duration_since(Instant::now()).max(SYNC_POLL);
        let path = format!("/v1/tidings/agreement?timeout={}ms", left.as_millis());
        let agreed =
            block_on(Progress::new().during("syncing with the members", patient.get(&path)));
        let cluster = Cluster::of(agent)?;
        if agreed.is_ok() || !lacks_log_or_ring(&cluster, manifest) {
            return Ok(cluster);
        }

        // A member that never answers must not prevent the restore of a new cluster.
        if end <= Instant::now() {
            warn("this agent is not in sync with all members: `tidings status --wait` says why");
            return Ok(cluster);
        }
        // An isolated agent refuses at once, although it may be syncing with a survivor.
        std::thread::sleep(SYNC_POLL);
    }
}

/// The ring needs a log, the store a ring, and the strong keys of the snapshot need their prefixes.
fn plan<'a>(
    agent: &'a Client,
    cluster: &Cluster,
    start: Start,
    manifest: &'a Manifest,
    flags: &'a Restore,
    backup: &str,
) -> Result<Plan<'a>, Failure> {
    if let Some(plan) = super::recovery::plan(agent, cluster, manifest, flags, backup)? {
        return Ok(plan);
    }

    if !flags.voters.is_empty() && (cluster.has_log || manifest.consensus.is_none()) {
        warn("--voter has no effect, because this restore bootstraps no Raft log");
    }
    let is_in_use = start == Start::InUse;
    let write = if start == Start::New { backup::fill } else { backup::restore_all };
    let snapshot = move || write(agent, &flags.folder.join(SNAPSHOT_FILE));
    let parts = [
        super::log::plan(agent, cluster, manifest, flags)?,
        super::ring::plan(agent, cluster, manifest, &flags.folder)?,
        vec![Step::new("write the keys, flags and policies of the snapshot", snapshot)],
        super::acl::plan(agent, manifest, &flags.folder, write)?,
    ];

    let effect = format!(
        "The cluster {:?} is in use. Each key in the {backup} gets its saved value, and other keys \
         stay.",
        cluster.name
    );
    Ok(Plan { steps: parts.into_iter().flatten().collect(), effect: is_in_use.then_some(effect) })
}

/// A question would block the scripts that restore a new cluster on a terminal without `--yes`.
fn pause() {
    if stdin().is_terminal() {
        print_error(&format!("the restore begins in {PAUSE:?}, unless you press Ctrl-C"));
        std::thread::sleep(PAUSE);
    }
}

fn ask(effect: &str) -> Result<(), Failure> {
    match stdin().is_terminal() {
        true => agree(effect),
        false => Err(Failure::Misuse(format!("{effect} Confirm it with --yes."))),
    }
}
