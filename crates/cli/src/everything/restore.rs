//! `tidings restore`: checks the folder and the cluster, asks, and only then writes.

use std::io::{IsTerminal, stdin};

use tidings_server::backup::manifest::{Manifest, SNAPSHOT_FILE};
use tidings_server::failure::Failure;

use super::{Cluster, Restore, Step, check_build, folder, unfinished};
use crate::client::Client;
use crate::{agree, backup, origin, print_line, timestamp, warn};

pub(super) fn restore(agent: &Client, flags: &Restore) -> Result<(), Failure> {
    let untouched = |failure: Failure| failure.after("nothing was restored");
    let manifest = folder::check(&flags.folder).map_err(untouched)?;
    let backup = format!(
        "backup of the cluster {:?} from {:.0}",
        manifest.cluster,
        timestamp(manifest.taken_ms)
    );
    if flags.dry_run {
        let files = Vec::from_iter(manifest.files().map(|(name, _)| name)).join(", ");
        return print_line(&format!("The {backup} is complete: {files}."));
    }
    let cluster = Cluster::of(agent).map_err(untouched)?;
    origin::compare(&manifest, &cluster.name);
    let steps = plan(agent, &cluster, &manifest, flags).map_err(untouched)?;
    if !flags.yes && (cluster.has_log || cluster.has_ring || backup::has_data(agent)?) {
        ask(&cluster, &backup)?;
    }
    let count = steps.len();
    for (number, Step { title, run }) in (1..).zip(steps) {
        let state = format!("the restore has stopped in step {number} of {count}");
        let done = print_line(&format!("Step {number} of {count}: {title}")).and_then(|()| run());
        done.map_err(|failure| unfinished(failure, &state))?;
    }
    print_line(&format!("The {backup} is restored."))
}

/// The ring needs a log, the store a ring, and the strong keys of the snapshot need their prefixes.
fn plan<'a>(
    agent: &'a Client,
    cluster: &Cluster,
    manifest: &'a Manifest,
    flags: &'a Restore,
) -> Result<Vec<Step<'a>>, Failure> {
    check_build(manifest.consensus.is_some(), manifest.store.is_some())?;
    if !flags.voters.is_empty() && (cluster.has_log || manifest.consensus.is_none()) {
        warn("--voter has no effect, because this restore founds no Raft log");
    }
    let snapshot = || backup::restore_all(agent, &flags.folder.join(SNAPSHOT_FILE));
    let parts = [
        #[cfg(feature = "consensus")]
        super::log::plan(agent, cluster, manifest, flags)?,
        #[cfg(feature = "store")]
        super::ring::plan(agent, cluster, manifest, &flags.folder)?,
        vec![Step::new("write the keys, flags and policies of the snapshot", snapshot)],
        super::acl::plan(agent, manifest, &flags.folder)?,
    ];
    Ok(parts.into_iter().flatten().collect())
}

fn ask(cluster: &Cluster, backup: &str) -> Result<(), Failure> {
    let effect = format!(
        "The cluster {:?} is in use. Each key in the {backup} gets its saved value, and other keys \
         stay.",
        cluster.name
    );
    match stdin().is_terminal() {
        true => agree(&effect),
        false => Err(Failure::Misuse(format!("{effect} Confirm it with --yes."))),
    }
}
