//! Starts consensus on a node whose loop runs already.

use std::io;
use std::path::Path;
use std::sync::Arc;

use tidings_consensus::cluster::{Cluster, Trouble};
use tidings_consensus::raft::Location;
use tidings_consensus::{Consensus, Settings};
use tidings_proto::Config;
use tidings_proto::base::policy::LOGS;

use super::cluster::NodeCluster;
use super::{Attached, Options, Rings, known, streams};
use crate::driver::Handle;
use crate::errors::{DataDirFault, StartError};
use crate::host::Host;
use crate::host::disk::KNOWN_FILE;
use crate::transport::lasting::{Handler, Protocol};

impl Options {
    /// Returns the protocol that the node has to serve. `known` is the content of its file.
    pub(crate) async fn start(
        &self,
        node: &Handle,
        config: &Config,
        dir: Option<&Path>,
        known: Option<Vec<u8>>,
        rings: Option<Arc<dyn Rings>>,
    ) -> Result<(Protocol, Handler), StartError> {
        let (shared, unreadable) = (node.shared(), |reason| unreadable(dir, reason));
        let remembered = known.as_deref().map(known::decode).transpose();
        let mut settings = Settings {
            voter: dir.filter(|_| self.voter).and_then(|dir| location(&shared.host, dir)),
            prefixes: self.prefixes()?,
            remembered: remembered.clone().unwrap_or_default(),
            ..Settings::default()
        };
        if is_wide(config) {
            settings.heartbeat *= WIDE_FACTOR;
        }
        self.tunings.iter().for_each(|tune| tune(&mut settings));
        let (cluster, attached) = (Arc::new(NodeCluster::new(shared, rings)), Attached::of(shared));
        if let Err(reason) = remembered {
            // The file holds no vote, and gossip and the voters have its content too.
            let reason = format!("{KNOWN_FILE}: {reason}, so the node learns it again from gossip");
            cluster.alarm(Trouble::Storage { reason });
        }
        let rejections = cluster.rejections.clone();
        let consensus =
            Consensus::start(cluster, attached.tasks(), settings).await.map_err(unreadable)?;
        attached.set(consensus.clone());
        // The loop passes on later records. It runs this too, so none is lost in between.
        let learner = consensus.clone();
        let learned = node.query(move |view, _| {
            view.entries(LOGS, b"").filter_map(|it| it.value).for_each(|it| learner.learn(&it));
        });
        let _ = learned.await; // the node has ended, and `Node::stopped` says why
        Ok((streams::PROTOCOL, streams::handler(consensus, rejections)))
    }
}

/// Whether the settings expect as much jitter as the profile `wan`. Unlike the timers of probes,
/// this does not depend on how soon failures should be detected.
fn is_wide(config: &Config) -> bool {
    config.phi_min_deviation >= Config::wan().phi_min_deviation
}

/// `None` in a build without disks, whose start has refused the directory before.
#[cfg_attr(not(any(feature = "disk", feature = "testing")), allow(unused_variables))]
fn location(host: &Host, dir: &Path) -> Option<Location> {
    match host {
        #[cfg(feature = "disk")]
        Host::Real { .. } => Some(Location::Directory(dir.to_owned())),
        #[cfg(not(feature = "disk"))]
        Host::Real { .. } => None,
        #[cfg(feature = "testing")]
        Host::Virtual(machine) => Some(Location::Memory(machine.voter_disk(dir))),
    }
}

fn unreadable(dir: Option<&Path>, reason: String) -> StartError {
    let text = format!("{KNOWN_FILE}: {reason}: delete it, and the node learns it from the others");
    let reason = DataDirFault::Io(io::Error::new(io::ErrorKind::InvalidData, text));
    StartError::DataDir { path: dir.map(Path::to_owned).unwrap_or_default(), reason }
}

const WIDE_FACTOR: u32 = 5;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_the_profile_decides_whether_the_network_is_wide() {
        assert!(is_wide(&Config::wan()) && !is_wide(&Config::lan()));
        for time in [1, 600].map(Duration::from_secs) {
            assert!(is_wide(&Config::wan().detect_within(time)));
            assert!(!is_wide(&Config::lan().detect_within(time)));
        }
    }
}
