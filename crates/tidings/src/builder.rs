//! What a program says about a node before it starts.

mod advertised;
mod attempt;
#[cfg(feature = "consensus")]
mod consensus;
mod hosting;
mod network;
mod signing;
#[cfg(feature = "sites")]
mod sites;
mod start;
#[cfg(feature = "store")]
mod store;
mod subsystems;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use tidings_proto::Config;
use tidings_proto::base::operation::Kind;
use tidings_proto::base::policy::{Policy, Values};

use crate::errors::StartError;
use crate::host::Host;
use crate::host::any_transport::AnyTransport;
#[cfg(feature = "testing")]
use crate::host::memory::Network;
use crate::kv::Hook;
use crate::node::Node;
use crate::services::RestoredHealth;
use crate::signatures::Signing;
use crate::transport::secure::keys::{KeySource, Keys};

/// The configuration of a node, made by [`Node::builder`].
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
/// use tidings::{Config, Node};
///
/// let node = Node::builder("web-1")
///     .bind("127.0.0.1:0")
///     .cluster("shop")
///     .tag("zone", "eu-west")
///     .config(Config::lan().detect_within(Duration::from_secs(3)))
///     .start()
///     .await?;
/// assert_eq!(node.name(), "web-1");
/// # Ok(()) }
/// ```
#[derive(Clone)]
#[must_use = "a builder does nothing until it is started"]
pub struct Builder {
    name: String,
    bind: String,
    /// `None`: that of the machine, at `bind`.
    transport: Option<AnyTransport>,
    advertise: Option<String>,
    seeds: Vec<String>,
    lacks_seeds: bool,
    data_dir: Option<PathBuf>,
    tags: Vec<(String, String)>,
    acl_tag: Option<String>,
    release_tag: Option<String>,
    follows_planned_stop: bool,
    restored_health: RestoredHealth,
    config: Config,
    cluster: Option<String>,
    wants_thread: bool,
    watch_buffer: usize,
    keyspaces: Vec<(String, Policy)>,
    merges: BTreeMap<String, (Hook, Vec<Vec<u8>>)>,
    keyring: Option<KeySource>,
    plaintext: bool,
    needs_keys_for_members: bool,
    allowed: Vec<String>,
    /// `None` if signatures are off.
    signing: Option<Signing>,
    refuses_signed_dir: bool,
    #[cfg(feature = "consensus")]
    consensus: crate::consensus::Options,
    #[cfg(feature = "sites")]
    sites: sites::Options,
    #[cfg(feature = "store")]
    store: crate::store::Options,
    /// `None`: the node runs on this machine.
    #[cfg(feature = "testing")]
    network: Option<Network>,
}

impl Node {
    /// Describes a node; [`Builder::start`] starts it. The name is unique in the cluster.
    pub fn builder(name: impl Into<String>) -> Builder {
        Builder::new(name.into())
    }
}

impl Builder {
    fn new(name: String) -> Builder {
        Builder {
            name,
            bind: "127.0.0.1:0".to_owned(),
            transport: None,
            advertise: None,
            seeds: Vec::new(),
            lacks_seeds: false,
            data_dir: None,
            tags: Vec::new(),
            acl_tag: None,
            release_tag: None,
            follows_planned_stop: false,
            restored_health: RestoredHealth::Critical,
            config: Config::lan(),
            cluster: None,
            wants_thread: false,
            watch_buffer: WATCH_BUFFER,
            keyspaces: Vec::new(),
            merges: BTreeMap::new(),
            keyring: None,
            plaintext: false,
            needs_keys_for_members: false,
            allowed: Vec::new(),
            signing: None,
            refuses_signed_dir: false,
            #[cfg(feature = "consensus")]
            consensus: Default::default(),
            #[cfg(feature = "sites")]
            sites: Default::default(),
            #[cfg(feature = "store")]
            store: Default::default(),
            #[cfg(feature = "testing")]
            network: None,
        }
    }

    #[cfg(feature = "testing")]
    pub(crate) fn on_network(name: String, network: Network) -> Builder {
        Builder { network: Some(network), ..Builder::new(name) }
    }

    /// Where to listen, UDP and TCP, as `IP:PORT`; port 0 picks a free one. Default: loopback.
    /// Anything else requires [`Builder::keyring`], [`Builder::keys`] or [`Builder::plaintext`].
    pub fn bind(mut self, addr: impl ToString) -> Builder {
        self.bind = addr.to_string();
        self
    }

    /// The address that other nodes use, as `IP:PORT` or `IP`. Default: the bound address; for a
    /// wildcard, the address towards the seeds or else that of the default route. In that case the
    /// node announces a new address when the host's changes.
    pub fn advertise(mut self, addr: impl ToString) -> Builder {
        self.advertise = Some(addr.to_string());
        self
    }

    /// Nodes to join, as `HOST:PORT` or as a [`SocketAddr`](std::net::SocketAddr). They are retried
    /// forever. All nodes can have the same list, including their own address; see
    /// [`Config::seed_majority`]. Names are resolved again every 15 seconds.
    pub fn join(mut self, seeds: impl IntoIterator<Item = impl ToString>) -> Builder {
        self.seeds.extend(seeds.into_iter().map(|seed| seed.to_string()));
        self
    }

    /// Whether a source of seeds has failed, such as the agent's `join_command`. It then counts as a
    /// name without an address, so that the node does not take itself for the first of a cluster.
    #[doc(hidden)]
    pub fn lacks_seeds(mut self, lacks_some: bool) -> Builder {
        self.lacks_seeds = lacks_some;
        self
    }

    /// Encrypts all packets with the keys of this file, and accepts no others. All members need the
    /// same file; `tidings keyring add FILE` or [`add_key`](crate::keyring::add_key) creates it.
    pub fn keyring(mut self, file: impl Into<PathBuf>) -> Builder {
        self.keyring = Some(KeySource::File(file.into()));
        self
    }

    /// As [`Builder::keyring`], with keys that need no file. The later of the two calls counts.
    /// [`Node::set_keys`] rotates them.
    pub fn keys(mut self, keys: Keys) -> Builder {
        self.keyring = Some(KeySource::Memory(keys));
        self
    }

    /// Allows a node without a keyring on an address that other hosts can reach. Anybody who can
    /// send it a packet can then read and change all data.
    pub fn plaintext(mut self) -> Builder {
        self.plaintext = true;
        self
    }

    /// Exchanges packets only with these networks, such as `10.0.0.0/8`, and single addresses.
    /// Packets and connections from elsewhere are dropped unread. The list must contain the address
    /// of this node. Default: all addresses.
    pub fn allow_networks(mut self, networks: impl IntoIterator<Item = impl ToString>) -> Builder {
        self.allowed.extend(networks.into_iter().map(|network| network.to_string()));
        self
    }

    /// Keeps the identity and the state in this directory. Without it, nothing is written to disk.
    /// This needs the feature `disk`, except on a test network.
    ///
    /// A node that crashes without one returns as a new member, and its old vote counts as missing.
    /// So give one to each node that needs [a majority](crate::owners#one-owner-for-each-shard).
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Builder {
        self.data_dir = Some(dir.into());
        self
    }

    /// Adds a tag, which describes this node to the others.
    pub fn tag(mut self, key: impl Into<String>, value: impl ToString) -> Builder {
        self.tags.push((key.into(), value.to_string()));
        self
    }

    /// Without keys and without [`Builder::plaintext`], the node then stays alone. Otherwise any user
    /// of its host could join it, and read what its ACLs deny.
    #[doc(hidden)]
    pub fn needs_keys_for_members(mut self) -> Builder {
        self.needs_keys_for_members = true;
        self
    }

    /// Tells the other members how the agent checks tokens. It is in the node's first record, so
    /// that no start looks like one without these checks.
    #[doc(hidden)]
    pub fn acl_tag(mut self, value: String) -> Builder {
        self.acl_tag = Some(value);
        self
    }

    /// Tells the other members which release the agent is.
    #[doc(hidden)]
    pub fn release_tag(mut self, release: String) -> Builder {
        self.release_tag = Some(release);
        self
    }

    /// Tells the other members that the previous process was stopped on purpose, so that they do not
    /// count this start as flapping.
    #[doc(hidden)]
    pub fn after_planned_stop(mut self) -> Builder {
        self.follows_planned_stop = true;
        self
    }

    /// Restores services with their last results. This exists for the agent.
    #[doc(hidden)]
    pub fn keep_restored_health(mut self) -> Builder {
        self.restored_health = RestoredHealth::Kept;
        self
    }

    /// The protocol settings. The default, [`Config::lan`], detects a killed process in about two
    /// seconds and a silent host in about seven. [`Config::detect_within`] changes that.
    pub fn config(mut self, config: Config) -> Builder {
        self.config = config;
        self
    }

    /// The name of the cluster; nodes of other clusters are refused. Overrides the name in the
    /// settings.
    pub fn cluster(mut self, name: impl Into<String>) -> Builder {
        self.cluster = Some(name.into());
        self
    }

    /// The number of changes kept for each reader that is behind, with at most 64 MiB of values. If
    /// there are more, the reader loses them and gets a notice.
    pub fn watch_buffer(mut self, changes: usize) -> Builder {
        self.watch_buffer = changes.max(1);
        self
    }

    /// Declares a keyspace as soon as the node is synced, unless a declaration exists. A different
    /// one stays in force and is reported ([`Alarm::PolicyConflict`]).
    ///
    /// [`Alarm::PolicyConflict`]: crate::watch::Alarm::PolicyConflict
    pub fn keyspace(mut self, name: impl Into<String>, policy: Policy) -> Builder {
        self.keyspaces.push((name.into(), policy));
        self
    }

    /// Merges concurrent writes to a keyspace with the program's own function, whenever this node
    /// reads or writes a key. The keyspace is declared to hold registers. The start fails if the
    /// function breaks one of the [laws](crate::merge::Law) for the samples or for merges of them.
    ///
    /// Each write sends the whole merged value to every member, so give each row of a table
    /// [a key of its own](crate::merge#what-it-costs).
    pub fn merge<S: AsRef<[u8]>>(
        mut self,
        keyspace: impl Into<String>,
        rule: impl Fn(&[u8], &[u8]) -> Vec<u8> + Send + Sync + 'static,
        samples: &[S],
    ) -> Builder {
        let samples = samples.iter().map(|sample| sample.as_ref().to_vec()).collect();
        let keyspace = keyspace.into();
        let registers = Policy::default().values(Values::Merging(Kind::Register));
        self.keyspaces.push((keyspace.clone(), registers));
        self.merges.insert(keyspace, (Arc::new(rule), samples));
        self
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("name", &self.name)
            .field("cluster", &self.cluster_name())
            .field("bind", &self.bind)
            .field("advertise", &self.advertise)
            .field("seeds", &self.seeds)
            .field("tags", &self.tags)
            .field("data_dir", &self.data_dir)
            .field("keyring", &self.keyring.as_ref().map(KeySource::to_string))
            .field("own_thread", &self.wants_thread)
            .finish_non_exhaustive()
    }
}

fn random<const N: usize>(host: &Host) -> Result<[u8; N], StartError> {
    host.random().map_err(|source| StartError::System { what: "randomness", source })
}

const WATCH_BUFFER: usize = 16_384;
