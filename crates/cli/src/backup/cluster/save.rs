//! `tidings backup`.

use std::path::Path;

use tidings_server::backup::manifest::{Manifest, SNAPSHOT_FILE};
use tidings_server::failure::Failure;
use tidings_server::os;

use super::{Cluster, folder, unfinished};
use crate::backup;
use crate::backup::Extent;
use crate::client::Client;
use crate::output::{print_line, warn};

pub(super) fn save(agent: &Client, folder: &Path) -> Result<Extent, Failure> {
    let cluster = Cluster::of(agent)?;
    folder::create(folder)?;
    let saved = save_files(agent, &cluster, folder)
        .and_then(|(manifest, extent)| folder::finish(folder, &manifest).map(|()| extent));
    let extent = saved.inspect_err(|_| folder::discard(folder)).map_err(|failure| {
        unfinished(failure, &format!("the backup {folder:?} is unfinished and was discarded"))
    })?;

    // Otherwise the command fails, and a closed output must not turn that into a success.
    if extent == Extent::Complete {
        print_line(&format!("The backup of the cluster {:?} is complete.", cluster.name))?;
    }
    Ok(extent)
}

/// The snapshot comes last, because a restore writes its strong keys over those of the log.
fn save_files(
    agent: &Client,
    cluster: &Cluster,
    folder: &Path,
) -> Result<(Manifest, Extent), Failure> {
    let taken_ms = os::unix_ms();
    let consensus = cluster.has_log.then(|| super::log::save(agent, folder));
    let consensus = unless_out_of_reach(cluster, "the Raft log", consensus)?;
    // The ring of the store is in the log.
    let has_store = cluster.has_ring && consensus.is_some() == cluster.has_log;
    let store = has_store.then(|| super::ring::save(agent, folder));
    let store = unless_out_of_reach(cluster, "the store", store)?;
    let (acl, acl_extent) = super::acl::save(agent, folder)?.unzip();
    let path = folder.join(SNAPSHOT_FILE);
    let extent = backup::save_all(agent, &path, cluster.gossip_keys)?;
    let snapshot = folder::checksum(&path)?;
    let members = super::holders::save(agent, cluster)?;

    // The state of the agent can change between two files.
    let of_agent = cluster.is_isolated.then_some(Extent::Isolated);
    let extent = acl_extent.into_iter().chain(of_agent).fold(extent, Extent::max);
    let incomplete = extent != Extent::Complete;
    let cluster = cluster.name.clone();
    let manifest =
        Manifest { cluster, taken_ms, consensus, store, snapshot, acl, members, incomplete };
    Ok((manifest, extent))
}

/// An isolated agent may lack a quorum, and then saves the rest.
fn unless_out_of_reach<T>(
    cluster: &Cluster,
    part: &str,
    saved: Option<Result<T, Failure>>,
) -> Result<Option<T>, Failure> {
    match saved {
        Some(Err(Failure::Failed(why) | Failure::Refused(_, why))) if cluster.is_isolated => {
            warn(&format!("the backup leaves out {part}: {why}"));
            Ok(None)
        }
        saved => saved.transpose(),
    }
}
