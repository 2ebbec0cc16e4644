//! What an agent says about itself.

use std::net::SocketAddr;
use std::path::PathBuf;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::config::Settings;
use crate::config::sites::WanAccess;
use crate::os;

/// Facts about the agent itself. Only a reload changes some of them.
pub struct AgentInfo {
    pub http: Option<SocketAddr>,
    pub https: Option<SocketAddr>,
    /// Where DNS queries are answered, if anywhere.
    pub dns: Option<SocketAddr>,
    pub cluster: String,
    pub datacenter: String,
    pub wan_access: WanAccess,
    pub has_wan_seeds: bool,
    profile: Mutex<String>,
    pub data_dir: Option<PathBuf>,
    /// Whether signatures are on.
    pub signs: bool,
    pub is_acl_chosen: bool,
    pub keyring_warning: Option<String>,
    pub hashes_indexes: bool,
    pub is_voter: bool,
    pub offers_store: bool,
    pub started: Instant,
    pub started_ms: u64,
}

impl AgentInfo {
    pub fn new(
        settings: &Settings,
        http: Option<SocketAddr>,
        dns: Option<SocketAddr>,
    ) -> AgentInfo {
        AgentInfo {
            http,
            https: settings.https,
            dns,
            cluster: settings.gossip.cluster.clone(),
            datacenter: settings.datacenter.clone(),
            wan_access: settings.sites.access,
            has_wan_seeds: !settings.sites.join.is_empty(),
            profile: Mutex::new(settings.profile.clone()),
            data_dir: settings.data_dir.clone(),
            signs: settings.signatures.is_on(),
            is_acl_chosen: settings.is_acl_chosen,
            keyring_warning: settings.keyring_warning(),
            hashes_indexes: settings.hashed_indexes,
            is_voter: settings.voter,
            offers_store: settings.store,
            started: Instant::now(),
            started_ms: os::unix_ms(),
        }
    }

    pub fn set_profile(&self, name: &str) {
        name.clone_into(&mut self.profile.lock());
    }

    pub fn profile(&self) -> String {
        self.profile.lock().clone()
    }
}
