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
    let (path, copies) = (folder.join(STORE_FILE), status(agent)?.copies_wanted);
    backup::save(agent, &path)?;
    Ok(Store { file: folder::checksum(&path)?, copies })
}

pub(super) fn plan<'a>(
    agent: &'a Client,
    cluster: &Cluster,
    manifest: &Manifest,
    folder: &'a Path,
) -> Result<Vec<Step<'a>>, Failure> {
    let Some(Store { copies, .. }) = manifest.store else { return Ok(Vec::new()) };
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
    Ok(vec![Step::new(&title, move || commit(agent, copies)), write])
}

fn commit(agent: &Client, copies: usize) -> Result<(), Failure> {
    let (agent, path) = (agent.patient(), format!("{ROUTE}/commit?copies={copies}"));
    let json = block_on(Progress::new().during("committing", agent.put(&path, "")))?;
    for warning in read_json::<Plan>(&json)?.warnings {
        warn(&plain(&warning));
    }
    Ok(())
}

fn status(agent: &Client) -> Result<Status, Failure> {
    read_json(&block_on(agent.get(ROUTE))?)
}
