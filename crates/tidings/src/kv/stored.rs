//! Reads the data of a stopped node.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::SystemTime;

use tidings_proto::base::hash::HashKey;
use tidings_proto::membership::facts::FactStore;
use tidings_proto::state::disk;
use tidings_proto::state::store::Store;
use tidings_proto::{Config, Identity, Node, NodeId, Now, Time};

use crate::errors::{DataDirFault, StartError};
use crate::host::disk::files;

/// A core with the data of a directory. Nothing drives it, so it neither writes nor joins anything.
/// `cluster` is needed if the directory does not record the name and it is not the default.
///
/// This exists for the agent. It shows the internals of the core, so any release may change it.
pub fn read_directory(dir: &Path, cluster: Option<&str>) -> Result<Node, StartError> {
    read_unsigned(dir, cluster).map(|(node, _)| node)
}

/// The same, and whether the directory also holds signed state, which that core does not show.
pub fn read_unsigned(dir: &Path, cluster: Option<&str>) -> Result<(Node, bool), StartError> {
    let refused = |reason| StartError::DataDir { path: dir.to_owned(), reason };
    let (_lock, stored) = files::read_only(dir)?;
    let mut config = Config::lan();
    if let Some(name) = cluster.or(stored.cluster.as_deref()) {
        name.clone_into(&mut config.cluster);
    }
    stored.check_cluster(&config.cluster).map_err(refused)?;
    let wall_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as u64);
    let (now, key) =
        (Now { mono: Time::from_secs(1), wall_ms }, HashKey::for_cluster(&config.cluster));
    // A running node gets such records from its peers. A backup would silently lack them.
    let unreadable = stored
        .with_pairs(|pairs| disk::recover(pairs, &mut Store::new(key, false), &key, now).unreadable)
        .map_err(refused)?;
    if unreadable > 0 {
        let text = format!("{unreadable} of its {} records cannot be read", stored.survey.count);
        return Err(refused(DataDirFault::Corrupt(text)));
    }
    let identity = Identity {
        id: NodeId([1; 16]),
        name: "reader".to_owned(),
        addr: (Ipv4Addr::LOCALHOST, 1).into(),
        tags: Vec::new(),
        boot: 0,
        replaces: None,
        fresh: true,
    };
    let facts = FactStore::default();
    let node =
        stored.with_pairs(|pairs| Node::load(config, identity, [0; 32], pairs, facts, now, None));
    Ok((node.map_err(refused)?.map_err(StartError::Refused)?, stored.survey.has_signed))
}
