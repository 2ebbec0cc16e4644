//! The store in a whole backup. A restore makes the first ring where there is none.

use std::path::Path;

use tidings_server::api::ring::{Plan, Status};
use tidings_server::backup::manifest::{Manifest, STORE_FILE, Store};
use tidings_server::failure::Failure;

use super::{Cluster, Step, folder};
use crate::client::Client;
use crate::progress::Progress;
use crate::store::backup;
use crate::{block_on, plain, read_json, warn};

const ROUTE: &str = "/v1/tidings/ring";

pub(super) fn save(agent: &Client, folder: &Path) -> Result<Store, Failure> {
    let Status { copies_wanted: copies, databases, ordering, linearizable, .. } = status(agent)?;
    let path = folder.join(STORE_FILE);
    backup::save(agent, &path)?;
    Ok(Store { file: folder::checksum(&path)?, copies, databases, ordering, linearizable })
}

pub(super) fn plan<'a>(
    agent: &'a Client,
    cluster: &Cluster,
    manifest: &Manifest,
    folder: &'a Path,
) -> Result<Vec<Step<'a>>, Failure> {
    let Some(Store { copies, databases, ordering, linearizable, .. }) = manifest.store else {
        return Ok(Vec::new());
    };
    let write = || backup::restore(agent, &folder.join(STORE_FILE), false);
    let write = Step::new("write the keys of the store", write);
    if cluster.has_ring {
        return match status(agent)?.why_no_quorum() {
            Some(why) => Err(Failure::Failed(plain(&why))),
            None => Ok(vec![write]),
        };
    }
    let plan: Plan = read_json(&block_on(agent.get(&format!("{ROUTE}/plan?copies={copies}")))?)?;
    let members = Vec::from_iter(plan.members.into_iter().map(|it| it.name)).join(", ");
    let title = format!("make the ring of the store with {members}");
    // The programs of the saved store rely on its choice. An earlier release takes no such parameter.
    let databases = (plan.databases != databases).then(|| format!("&databases={databases}"));
    let ordering = (plan.ordering != ordering).then(|| format!("&ordering={ordering}"));
    let linearizable =
        (plan.linearizable != linearizable).then(|| format!("&linearizable={linearizable}"));
    let choices = String::from_iter([databases, ordering, linearizable].into_iter().flatten());
    let query = format!("copies={copies}{choices}");
    Ok(vec![Step::new(&title, move || commit(agent, &query)), write])
}

fn commit(agent: &Client, query: &str) -> Result<(), Failure> {
    let (agent, path) = (agent.patient(), format!("{ROUTE}/commit?{query}"));
    let json = block_on(Progress::new().during("committing", agent.put(&path, "")))?;
    for warning in read_json::<Plan>(&json)?.warnings {
        warn(&plain(&warning));
    }
    Ok(())
}

fn status(agent: &Client) -> Result<Status, Failure> {
    read_json(&block_on(agent.get(ROUTE))?)
}
