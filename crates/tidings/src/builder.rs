//! Starts a node: checks the settings, binds the sockets, opens the data directory, and then runs
//! the core. With a data directory, a node has started when its reserved numbers are on disk.

mod advertised;
mod signing;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use tidings_proto::base::operation::Kind;
use tidings_proto::base::policy::{Policy, Values, is_reserved};
use tidings_proto::limits::{KEYSPACE_BYTES_MAX, NAME_BYTES_MAX};
use tidings_proto::trust::Trust;
use tidings_proto::{Config, Identity, NodeId};
use tokio::sync::{mpsc, oneshot, watch};

use self::advertised::{Advertised, advertised};
use crate::driver::WeakHandle;
use crate::driver::addresses::OwnAddress;
use crate::driver::departure::{Departure, DepartureWatch};
use crate::driver::seeds::{self, Seeds};
use crate::driver::{Driver, DriverRequest, Parts};
use crate::errors::{DataDirFault, StartError};
use crate::host::disk::{Disk, LastKey, Recovered};
#[cfg(feature = "testing")]
use crate::host::memory::Network;
use crate::host::{Bound, Host};
use crate::merge::{Hook, Hooks};
use crate::node::{Node, Shared, check_tag_name};
use crate::questions;
use crate::services::{Catalog, Follower, Publisher};
use crate::signatures::Signing;
use crate::transport::Losses;
use crate::transport::allowed::AllowList;
use crate::transport::secure;
use crate::transport::secure::curve::ExchangeKey;
use crate::transport::secure::keyring::Keyring;
use crate::watch::{Indexes, Registry, Subscribers};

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
    advertise: Option<String>,
    seeds: Vec<String>,
    data_dir: Option<PathBuf>,
    tags: Vec<(String, String)>,
    config: Config,
    cluster: Option<String>,
    watch_buffer: usize,
    keyspaces: Vec<(String, Policy)>,
    merges: BTreeMap<String, (Hook, Vec<Vec<u8>>)>,
    keyring: Option<PathBuf>,
    plaintext: bool,
    allowed: Vec<String>,
    /// `None` if signatures are off.
    signing: Option<Signing>,
    refuses_signed_dir: bool,
    #[cfg(feature = "consensus")]
    pub(crate) consensus: crate::consensus::Options,
    #[cfg(feature = "store")]
    pub(crate) store: crate::store::Options,
    /// `None`: the node runs on this machine.
    #[cfg(feature = "testing")]
    network: Option<Network>,
}

impl Builder {
    pub(crate) fn new(name: String) -> Builder {
        Builder {
            name,
            bind: "127.0.0.1:0".to_owned(),
            advertise: None,
            seeds: Vec::new(),
            data_dir: None,
            tags: Vec::new(),
            config: Config::lan(),
            cluster: None,
            watch_buffer: WATCH_BUFFER,
            keyspaces: Vec::new(),
            merges: BTreeMap::new(),
            keyring: None,
            plaintext: false,
            allowed: Vec::new(),
            signing: None,
            refuses_signed_dir: false,
            #[cfg(feature = "consensus")]
            consensus: Default::default(),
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
    /// Anything else requires [`Builder::keyring`] or [`Builder::plaintext`].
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

    /// Nodes to join, as `HOST:PORT` or as a [`SocketAddr`]. They are retried forever. All nodes
    /// can have the same list, including their own address; see [`Config::seed_majority`]. Names
    /// are resolved again every 15 seconds.
    pub fn join(mut self, seeds: impl IntoIterator<Item = impl ToString>) -> Builder {
        self.seeds.extend(seeds.into_iter().map(|seed| seed.to_string()));
        self
    }

    /// Encrypts all packets with the keys of this file, and accepts no others. All members need the
    /// same file; `tidings keygen FILE` or [`add_key`](crate::keyring::add_key) creates it.
    pub fn keyring(mut self, file: impl Into<PathBuf>) -> Builder {
        self.keyring = Some(file.into());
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
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Builder {
        self.data_dir = Some(dir.into());
        self
    }

    /// Adds a tag, which describes this node to the others.
    pub fn tag(mut self, key: impl Into<String>, value: impl ToString) -> Builder {
        self.tags.push((key.into(), value.to_string()));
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

    /// Starts the node on the current tokio runtime, which needs time and I/O enabled. The node
    /// then looks for its cluster; [`Node::joined`] waits for that.
    pub async fn start(self) -> Result<Node, StartError> {
        let (node, starting, known) = self.launch().await?;
        let ready = self.ready(&node, starting, known).await;
        if ready.is_err() {
            node.stop().await;
        }
        ready.map(|()| node)
    }

    /// Checks the settings and binds the sockets. A refusal leaves the data directory as it is.
    async fn prepare(&self) -> Result<(Host, Prepared), StartError> {
        let (config, bind, advertise) = self.checked()?;
        let allowed = AllowList::parse(&self.allowed)?;
        let (keyring, host) = (self.read_keyring(bind, &config.cluster)?, self.host(bind)?);
        let trust = self.read_trust(&host, &keyring, &config)?;
        let (bound, seeds) = (host.bind(bind)?, self.find_seeds(&host).await);
        let address = advertised(&host, advertise, bound.addr, &seeds);
        allowed.check_own(address.get())?;
        Ok((host, Prepared { config, keyring, allowed, trust, bound, seeds, address }))
    }

    /// Starts the node's task. Also returns what the data directory knows about the Raft log.
    async fn launch(&self) -> Result<(Node, Starting, Option<Vec<u8>>), StartError> {
        let ((host, prepared), leaving) = (self.prepare().await?, Departure::default());
        let Prepared { config, keyring, allowed, trust, bound, seeds, address } = prepared;
        let (fresh_id, losses) = (self.draw_id(&host)?, Arc::new(Losses::default()));
        let (mut disk, mut recovered) = self.open_data_dir(&host, &keyring, fresh_id).await?;
        let before = self.bind_identity(&mut disk, &mut recovered, fresh_id).await?;
        let identity = self.identity(&host, &keyring, address.get(), &recovered, fresh_id)?;
        let (driver_requests, orders_in) = mpsc::channel(REQUESTS_WAITING_MAX);
        let ((registry, wakeup), (id_out, id)) = (Registry::new(), watch::channel(identity.id));
        let (indexes_out, indexes) = watch::channel(Indexes { members: 1, entries: 1, events: 1 });
        let ((ready, starting), (ended_out, ended)) = (oneshot::channel(), watch::channel(None));
        let ((synced_out, synced), services) = (watch::channel(false), Follower::default());
        let (links, addr) = (services.links(), address.shown.subscribe());
        let (questions_out, questions) = mpsc::channel(questions::WAITING_MAX);
        let mut driver = Driver::new(Parts {
            config,
            keyring,
            allowed,
            trust,
            last_key: recovered.last_key,
            identity,
            pairs: recovered.pairs,
            seed: random(&host)?,
            host: host.clone(),
            bound,
            address,
            seeds,
            ready: disk.is_some().then_some(ready),
            disk,
            driver_requests: orders_in,
            subscribers: Subscribers::new(registry.clone()),
            wakeup,
            losses: losses.clone(),
            indexes: indexes_out,
            synced: synced_out,
            id: id_out,
            questions: questions_out,
            services,
        })
        .map_err(|refused| self.refused(refused))?;
        driver.expect(self.keyspaces.clone()).join();
        let publisher = self.publisher(links, leaving.subscribe(), &driver_requests, &id);
        let node = Node::from_shared(Shared {
            name: self.name.clone(),
            addr,
            host,
            id,
            driver_requests,
            mirror: driver.mirror(),
            registry,
            watch_buffer: self.watch_buffer,
            indexes,
            synced,
            ended,
            losses,
            leaving,
            hooks: self.hooks(),
            keyring: self.keyring.clone().map(|file| (file, self.cluster_name().to_owned())),
            services: publisher.start(driver.offers(before)),
            questions: Mutex::new(Some(questions)),
            queries: Default::default(),
            streams: driver.streams(),
            #[cfg(feature = "consensus")]
            consensus: driver.consensus.shared.clone(),
            #[cfg(feature = "store")]
            store: driver.store.0.clone(),
        });
        node.run(driver, ended_out);
        Ok((node, starting, recovered.known))
    }

    /// How this node introduces itself to the others.
    fn identity(
        &self,
        host: &Host,
        keyring: &Keyring,
        addr: SocketAddr,
        recovered: &Recovered,
        fresh_id: NodeId,
    ) -> Result<Identity, StartError> {
        let (id, replaces, name) = (recovered.id, recovered.replaces, self.name.clone());
        let mut tags = self.tags.clone();
        tags.extend(secure::announced(keyring).map(|ids| (secure::KEYS_TAG.to_owned(), ids)));
        let boot = u64::from_le_bytes(random(host)?);
        Ok(Identity { id, name, addr, tags, boot, replaces, fresh: id == fresh_id })
    }

    /// Waits until the disk has the first reserved numbers, and starts what needs them.
    #[cfg_attr(not(feature = "consensus"), allow(unused_variables))]
    async fn ready(
        &self,
        node: &Node,
        starting: Starting,
        known: Option<Vec<u8>>,
    ) -> Result<(), StartError> {
        let dir = self.data_dir.as_deref();
        if let (Ok(Err(reason)), Some(path)) = (starting.await, dir) {
            return Err(StartError::DataDir { path: path.to_owned(), reason });
        }
        let protocols = [
            Some(node.shared().queries.served()),
            #[cfg(feature = "consensus")]
            Some(self.consensus.start(node, &self.config, dir, known).await?),
            #[cfg(feature = "store")]
            self.store.start(node, dir).await?,
        ];
        node.shared().streams.start(protocols.into_iter().flatten());
        Ok(())
    }

    fn cluster_name(&self) -> &str {
        self.cluster.as_ref().unwrap_or(&self.config.cluster)
    }

    fn publisher(
        &self,
        (catalog, disturbed): (Arc<Catalog>, watch::Receiver<u64>),
        leaving: DepartureWatch,
        driver_requests: &mpsc::Sender<DriverRequest>,
        id: &watch::Receiver<NodeId>,
    ) -> Publisher {
        let (link, id) = (WeakHandle(driver_requests.downgrade()), id.clone());
        Publisher { catalog, disturbed, leaving, link, id, durable: self.data_dir.is_some() }
    }

    /// The machine on which the node will run.
    fn host(&self, bind: SocketAddr) -> Result<Host, StartError> {
        #[cfg(feature = "testing")]
        if let Some(network) = &self.network {
            return Ok(Host::Virtual(network.machine(&self.name)));
        }
        Host::real(bind.ip())
    }

    async fn find_seeds(&self, host: &Host) -> Seeds {
        #[cfg(feature = "testing")]
        if let (true, Host::Virtual(machine)) = (self.seeds.is_empty(), host) {
            return Seeds::fixed(machine.neighbours());
        }
        Seeds::resolve(host, self.seeds.clone()).await
    }

    /// Without a keyring, other hosts may reach this node only if `plaintext` is set.
    fn read_keyring(&self, bind: SocketAddr, cluster: &str) -> Result<Keyring, StartError> {
        match &self.keyring {
            Some(path) => Keyring::read(path, cluster)
                .map_err(|fault| StartError::Keyring { path: path.clone(), fault }),
            None if self.plaintext || bind.ip().to_canonical().is_loopback() => Ok(Keyring::none()),
            None => Err(StartError::Exposed { addr: bind }),
        }
    }

    async fn open_data_dir(
        &self,
        host: &Host,
        keyring: &Keyring,
        fresh_id: NodeId,
    ) -> Result<(Option<Box<dyn Disk>>, Recovered), StartError> {
        let cluster = self.cluster_name();
        let (disk, recovered) = open_disk(host, self.data_dir.clone(), cluster, fresh_id).await?;
        let checked = self.check_last_key(keyring, recovered.last_key);
        match (checked.and_then(|()| self.check_unsigned(&recovered)), disk) {
            (Ok(()), disk) => Ok((disk, recovered)),
            (Err(refused), disk) => {
                if let Some(disk) = disk {
                    disk.close().await; // the next start finds the directory free
                }
                Err(refused)
            }
        }
    }

    /// A node that has encrypted goes back to plaintext only if `plaintext` is set instead of a
    /// keyring.
    fn check_last_key(&self, ring: &Keyring, last: Option<LastKey>) -> Result<(), StartError> {
        let (Some(LastKey(last)), Some(dir)) = (last, &self.data_dir) else { return Ok(()) };
        if self.keyring.is_none() && !self.plaintext {
            return Err(StartError::Encrypted { path: dir.clone() });
        }
        if let Some((last, file)) = last.zip(self.keyring.as_ref())
            && ring.find(last).is_none()
        {
            tracing::warn!(
                "keyring {}: it lacks the key {last}, which this node used last: if no member can be \
                 reached, copy the keyring of a member",
                file.display()
            );
        }
        Ok(())
    }

    fn hooks(&self) -> Hooks {
        let rules = self.merges.iter().map(|(name, (rule, _))| (name.clone(), rule.clone()));
        Hooks::new(rules.collect())
    }

    fn checked(&self) -> Result<(Config, SocketAddr, Option<Advertised>), StartError> {
        let mut config = self.config.clone();
        if let Some(cluster) = &self.cluster {
            config.cluster.clone_from(cluster);
        }
        config.durable = self.data_dir.is_some();
        config.check()?;
        #[cfg(feature = "consensus")]
        self.consensus.check(config.durable)?;
        #[cfg(feature = "store")]
        self.store.check(config.durable)?;
        if self.name.is_empty() || self.name.len() > NAME_BYTES_MAX {
            let expected = "1 to 128 bytes";
            return Err(StartError::Address { what: "name", value: self.name.clone(), expected });
        }
        let bind = self.bind.parse().map_err(|_| StartError::Address {
            what: "bind address",
            value: self.bind.clone(),
            expected: "IP:PORT, such as 0.0.0.0:7946",
        })?;
        let mut names = self.tags.iter().map(|(name, _)| name);
        names.try_for_each(|name| check_tag_name(name)).map_err(StartError::Refused)?;
        let advertise = self.advertise.as_deref().map(Advertised::parse).transpose()?;
        self.seeds.iter().try_for_each(|seed| seeds::check(seed))?;
        self.keyspaces.iter().try_for_each(|(name, _)| check_keyspace(name))?;
        for (keyspace, (rule, samples)) in &self.merges {
            crate::merge::check(|a, b| rule(a, b), samples)
                .map_err(|broken| StartError::Merge { keyspace: keyspace.clone(), broken })?;
        }
        Ok((config, bind, advertise))
    }
}

/// What a node has before it opens its data directory.
struct Prepared {
    config: Config,
    keyring: Keyring,
    allowed: AllowList,
    trust: Option<(Trust, ExchangeKey)>,
    bound: Bound,
    seeds: Seeds,
    address: OwnAddress,
}

/// Says when the first reserved numbers are on disk.
type Starting = oneshot::Receiver<Result<(), DataDirFault>>;

fn check_keyspace(name: &str) -> Result<(), StartError> {
    if name.is_empty() || name.len() > KEYSPACE_BYTES_MAX || is_reserved(name) {
        let expected = "1 to 64 bytes without a leading dot";
        return Err(StartError::Address { what: "keyspace", value: name.to_owned(), expected });
    }
    Ok(())
}

async fn open_disk(
    host: &Host,
    dir: Option<PathBuf>,
    cluster: &str,
    fresh_id: NodeId,
) -> Result<(Option<Box<dyn Disk>>, Recovered), StartError> {
    match dir {
        Some(dir) => host
            .open_disk(dir, cluster, fresh_id)
            .await
            .map(|(disk, recovered)| (Some(disk), recovered)),
        None => {
            let (replaces, pairs, last_key, known) = (None, Vec::new(), None, None);
            Ok((None, Recovered { id: fresh_id, replaces, pairs, last_key, known }))
        }
    }
}

fn random<const N: usize>(host: &Host) -> Result<[u8; N], StartError> {
    host.random().map_err(|source| StartError::System { what: "randomness", source })
}

const WATCH_BUFFER: usize = 16_384;
/// Commands and queries that wait for the loop. If the queue is full, callers wait.
const REQUESTS_WAITING_MAX: usize = 256;
