//! Follows the default policy of the administrators: keeps it on disk, and tells the other members.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidings::acl::{AclReplica, Heard, TAG};
use tidings::{Node, Stopped, threads};
use tokio::sync::watch;

use super::policy::{Follower, Remembered};
use super::topics::Topics;
use crate::api::status::{AclPolicy, Acls};
use crate::config::access::DefaultPolicy;
use crate::config::stance::Stance;

const FILE: &str = "acl.json";
const VERSION: u32 = 1;
const RETRY_PAUSE: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
struct PolicyFile {
    version: u32,
    #[serde(flatten)]
    remembered: Remembered,
}

/// When this returns, `in_force` is up to date, and stays so. Each change of policy also wakes
/// the readers of `topics`.
pub(super) async fn begin(
    node: &Node,
    data_dir: Option<&Path>,
    in_force: &watch::Sender<Acls>,
    topics: &Arc<Topics>,
) -> Result<(), Stopped> {
    let (path, mut follower) = (data_dir.map(|dir| dir.join(FILE)), Follower::default());
    match path.as_deref().map_or(Ok(None), read) {
        Ok(remembered) => follower.remembered = remembered,
        Err(error) => {
            tracing::warn!(
                "acl: {FILE}: {error}: denying by default until the policy is announced; if the \
                 cluster has no ACLs, delete that file from the data directory and restart"
            );
            follower.has_records = true;
        }
    }

    let (remembered, unsaved) = watch::channel(follower.remembered.clone());
    let (shown, topics) = (in_force.clone(), Arc::clone(topics));
    let listener = move |heard: &Heard<'_>| {
        let before = follower.in_force.default_policy;
        follower.hear(heard);
        shown.send_modify(|it| *it = Acls { fault: it.fault.take(), ..follower.in_force.clone() });
        if follower.in_force.default_policy != before {
            topics.note_settings();
        }
        if *remembered.borrow() != follower.remembered {
            remembered.send_replace(follower.remembered.clone());
        }
    };
    AclReplica::new(node.clone()).listen(Box::new(listener)).await?;

    let (node, in_force) = (node.clone(), in_force.clone());
    tokio::spawn(async move {
        tokio::select! {
            _ = node.stopped() => {}
            _ = async {
                tokio::join!(keep_saving(path, unsaved, &in_force), keep_announcing(&node, &in_force))
            } => {}
        }
    });
    Ok(())
}

/// An agent that has the setting does not keep the file up to date, so it must not find it later.
pub fn forget_followed(data_dir: &Path) -> io::Result<()> {
    let path = data_dir.join(FILE);
    if path.exists() { std::fs::remove_file(path) } else { Ok(()) }
}

fn read(path: &Path) -> io::Result<Option<Remembered>> {
    Ok(crate::versioned::read(path, VERSION)?.map(|file: PolicyFile| file.remembered))
}

async fn keep_saving(
    path: Option<PathBuf>,
    mut unsaved: watch::Receiver<Option<Remembered>>,
    in_force: &watch::Sender<Acls>,
) {
    let Some(path) = path else { return };
    while unsaved.changed().await.is_ok() {
        let Some(remembered) = unsaved.borrow_and_update().clone() else { continue };
        let (file, path) = (PolicyFile { version: VERSION, remembered }, path.clone());
        let saved =
            threads::run(move || tidings_files::replace(&path, &serde_json::to_vec(&file)?));

        let fault = saved.await.err().map(|error: io::Error| format!("{FILE}: {error}"));
        let has_failed = fault.is_some();
        if let Some(fault) = fault.as_ref().filter(|_| in_force.borrow().fault.is_none()) {
            tracing::warn!("acl: a restart would forget the default policy: {fault}");
        }
        in_force.send_modify(|acls| acls.fault = fault);
        if has_failed {
            tokio::time::sleep(RETRY_PAUSE).await;
            unsaved.mark_changed();
        }
    }
}

/// The tag lets the others see that this agent sends no tokens.
async fn keep_announcing(node: &Node, in_force: &watch::Sender<Acls>) {
    let (mut in_force, mut announced) = (in_force.subscribe(), AclPolicy::Off);
    let failed = |error| tracing::warn!("acl: cannot announce the default policy: {error}");

    while let Ok(acls) =
        in_force.wait_for(|it| it.default_policy != announced).await.map(|it| it.clone())
    {
        tracing::info!("acl: the default policy is now {acls}");
        announced = acls.default_policy;
        let follows = |default| node.announce(TAG, Stance::Follows(default).to_string(), failed);
        let told = match announced {
            AclPolicy::Off => node.unset_reserved_tag(TAG).await,
            AclPolicy::Allow => follows(DefaultPolicy::Allow).await,
            AclPolicy::Deny => follows(DefaultPolicy::Deny).await,
        };
        told.unwrap_or_else(failed);
    }
}
