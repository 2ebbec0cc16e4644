//! Starts a node: checks the settings, binds the sockets, opens the data directory, and then runs
//! the core. With a data directory, a node has started when its reserved numbers are on disk.

use std::net::SocketAddr;
use std::path::PathBuf;

use tidings_proto::base::policy::{PLANNED_TAG, RELEASE_TAG, is_reserved};
use tidings_proto::limits::{KEYSPACE_BYTES_MAX, NAME_BYTES_MAX};
use tidings_proto::trust::Trust;
use tidings_proto::{Config, Identity, NodeId};

use super::advertised::{Advertised, advertised};
use super::attempt::Attempt;
use super::{Builder, random};
use crate::driver::addresses::OwnAddress;
use crate::driver::seeds::{self, Seeds};
use crate::driver::storage::{Starting, Storage};
use crate::driver::{Launch, Parts};
use crate::errors::StartError;
use crate::host::disk::{Disk, LastKey, Recovered};
use crate::host::runtime::{Runtime, node_span};
use crate::host::{Bound, Host};
use crate::node::{KeysFrom, Node, Options, check_tag_name};
use crate::services::{self, RestoredHealth};
use crate::transport::allowed::AllowList;
use crate::transport::secure;
use crate::transport::secure::curve::ExchangeKey;
use crate::transport::secure::keyring::Keyring;
use crate::transport::secure::keys::{KeySource, Keys};

impl Builder {
    /// Starts the node. It then looks for its cluster; [`Node::joined`] waits for that.
    ///
    /// Outside tokio, and with [`Builder::own_thread`], the node gets a thread of its own. Otherwise
    /// it runs on the current runtime, which needs time and I/O enabled.
    ///
    /// Plain threads can call a node on the program's runtime too, but that runtime must keep
    /// running until their calls have returned. A node on a `testing::Network` always runs on the
    /// test's runtime, so its start fails outside tokio.
    ///
    /// # Errors
    ///
    /// The usual causes are an address that is in use ([`StartError::Bind`]), one that other hosts can
    /// reach while the node has no keys ([`StartError::Exposed`]), and a data directory that is locked
    /// or damaged ([`StartError::DataDir`]). [`StartError::misuse`] tells wrong settings from a fault of
    /// the environment. A seed that does not answer or resolve is no error: the node keeps trying.
    pub async fn start(self) -> Result<Node, StartError> {
        let span = node_span(&self.name);
        let hold = self.choose_runtime(&span)?;
        let runtime = hold.runtime(span);

        // In a task, a dropped start would end too late for the next one to wait for its files.
        runtime.hosted(self.start_on(&runtime)).await
    }

    async fn start_on(&self, runtime: &Runtime) -> Result<Node, StartError> {
        let mut attempt = Attempt::begin(self.data_dir.as_deref()).await;
        let node = self.start_node(runtime, &mut attempt).await?;
        #[cfg(feature = "sites")]
        if let Err(error) = Box::pin(self.start_gateway(&node, &mut attempt)).await {
            node.stop().await;
            return Err(error);
        }

        attempt.succeed();
        Ok(node)
    }

    /// A gateway starts two nodes.
    pub(super) async fn start_node(
        &self,
        runtime: &Runtime,
        attempt: &mut Attempt,
    ) -> Result<Node, StartError> {
        let (node, starting, known) = self.launch(runtime, attempt).await?;
        #[cfg(feature = "consensus")]
        attempt.include(crate::consensus::file_users(&node.handle));

        let ready = self.ready(&node, starting, known).await;
        if ready.is_err() {
            node.stop().await;
        }
        ready.map(|()| node)
    }

    /// Starts the node's task. Also returns what the data directory knows about the Raft log.
    async fn launch(
        &self,
        runtime: &Runtime,
        attempt: &mut Attempt,
    ) -> Result<(Node, Starting, Option<Vec<u8>>), StartError> {
        let (host, prepared) = self.prepare().await?;
        let Prepared { config, keyring, allowed, trust, bound, seeds, address } = prepared;
        let fresh_id = self.draw_id(&host)?;
        let (mut disk, mut recovered) =
            self.open_data_dir(&host, &keyring, fresh_id, attempt).await?;
        let before = self.bind_identity(&mut disk, &mut recovered, fresh_id).await?;
        let identity = self.identity(&host, &keyring, address.get(), &recovered, fresh_id)?;
        let Recovered { mut pairs, mut last_key, known, .. } = recovered;
        if self.keyring.is_none() {
            // A key of its own counts as stored, or a later start would ask for its keyring.
            last_key = keyring.keys.first().map(|key| LastKey(Some(key.id))).or(last_key);
        }
        let seed = random(&host)?;
        let (storage, starting) = Storage::new(disk);
        let parts = Parts {
            config,
            identity,
            seed,
            keyring,
            allowed,
            trust,
            last_key,
            host,
            bound,
            address,
            seeds,
            protected: self.protected_directory(),
            storage,
        };
        let launch = Launch::new(parts, &mut pairs, runtime.clone());
        if let Some(dir) = &self.data_dir {
            pairs.finish().map_err(|reason| StartError::DataDir { path: dir.clone(), reason })?;
        }
        let mut launch = launch.map_err(|refused| self.refused(refused))?;
        let publisher = self.attach_subsystems(&mut launch, &seed);
        launch.join(self.keyspaces.clone());
        publisher.start(&mut launch, before, self.restored_health);
        launch.keep(self.options());
        Ok((Node { handle: launch.spawn() }, starting, known))
    }

    fn protected_directory(&self) -> Option<String> {
        // Sites start apart, and their gateways have rules of their own for whom they trust.
        #[cfg(feature = "sites")]
        if self.sites.in_pool.is_some() {
            return None;
        }
        self.data_dir.as_ref().map(|dir| dir.display().to_string())
    }

    fn options(&self) -> Options {
        let keys = match &self.keyring {
            None => KeysFrom::Nowhere,
            Some(KeySource::File(path)) => KeysFrom::File(path.clone()),
            Some(KeySource::Memory(_)) => KeysFrom::Memory,
        };
        let linger = self.transport.is_some().then_some(self.config.probe_timeout);
        Options {
            watch_buffer: self.watch_buffer,
            cluster: self.cluster_name().to_owned(),
            keys,
            linger,
        }
    }

    /// Waits until the disk has the first reserved numbers, and starts what needs them.
    async fn ready(
        &self,
        node: &Node,
        starting: Starting,
        known: Option<Vec<u8>>,
    ) -> Result<(), StartError> {
        if let (Ok(Err(reason)), Some(path)) = (starting.await, &self.data_dir) {
            return Err(StartError::DataDir { path: path.clone(), reason });
        }
        // Otherwise the first lookups would miss instances that the data directory has.
        services::catalog(node.handle.shared()).loaded().await;
        self.start_subsystems(&node.handle, known).await
    }

    /// Checks the settings and binds the sockets. A refusal leaves the data directory as it is.
    async fn prepare(&self) -> Result<(Host, Prepared), StartError> {
        let (config, bind, advertise) = self.checked()?;
        let allowed = AllowList::parse(&self.allowed)?;
        let (mut keyring, host) = (self.read_keyring(bind, &config.cluster)?, self.host(bind)?);
        let trust = self.read_trust(&host, &keyring, &config)?;
        if self.needs_keys_for_members && self.keyring.is_none() && !self.plaintext {
            // Nobody else has this key.
            let keys = Keys::from_secrets(&[random(&host)?]).derive(&config.cluster);
            keyring = keys.map_err(|fault| StartError::Keys { fault })?;
        }
        let bound = self.listen(&host, bind).await?;
        let host = host.bound_to(bound.listening.addr.ip());
        let seeds = self.find_seeds(&host).await;
        let address = advertised(&host, advertise, bound.listening.addr, &seeds);
        allowed.check_own(address.get())?;
        Ok((host, Prepared { config, keyring, allowed, trust, bound, seeds, address }))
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
        tags.extend(self.acl_tag.clone().map(|value| (crate::acl::TAG.to_owned(), value)));
        tags.extend(self.release_tag.clone().map(|release| (RELEASE_TAG.to_owned(), release)));
        tags.extend(self.follows_planned_stop.then(|| (PLANNED_TAG.to_owned(), String::new())));
        tags.extend(secure::announced(keyring).map(|ids| (secure::KEYS_TAG.to_owned(), ids)));
        if id != fresh_id && self.restored_health == RestoredHealth::Critical {
            tags.push(services::tag_at_restart());
        }
        let boot = u64::from_le_bytes(random(host)?);
        Ok(Identity { id, name, addr, tags, boot, replaces, fresh: id == fresh_id })
    }

    pub(super) fn cluster_name(&self) -> &str {
        self.cluster.as_ref().unwrap_or(&self.config.cluster)
    }

    /// The machine on which the node will run.
    fn host(&self, bind: SocketAddr) -> Result<Host, StartError> {
        #[cfg(all(feature = "testing", feature = "sites"))]
        if let Some(Host::Virtual(machine)) = &self.sites.beside {
            return Ok(Host::Virtual(machine.guest(&self.name)));
        }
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
        Seeds::resolve(host, self.seeds.clone(), self.lacks_seeds).await
    }

    /// Without a keyring, other hosts may reach this node only if `plaintext` is set.
    fn read_keyring(&self, bind: SocketAddr, cluster: &str) -> Result<Keyring, StartError> {
        match &self.keyring {
            Some(KeySource::File(path)) => Keyring::read(path, cluster)
                .map_err(|fault| StartError::Keyring { path: path.clone(), fault }),
            Some(KeySource::Memory(keys)) => {
                keys.derive(cluster).map_err(|fault| StartError::Keys { fault })
            }
            None if self.plaintext => Ok(Keyring::none()),
            None if self.transport.is_some() => Err(StartError::TransportWithoutKeys),
            None if bind.ip().to_canonical().is_loopback() => Ok(Keyring::none()),
            None => Err(StartError::Exposed { addr: bind }),
        }
    }

    async fn open_data_dir(
        &self,
        host: &Host,
        keyring: &Keyring,
        fresh_id: NodeId,
        attempt: &mut Attempt,
    ) -> Result<(Option<Box<dyn Disk>>, Recovered), StartError> {
        let cluster = self.cluster_name();
        let (disk, recovered) =
            open_disk(host, self.data_dir.clone(), cluster, fresh_id, attempt).await?;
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
        if let Some((last, source)) = last.zip(self.keyring.as_ref())
            && ring.find(last).is_none()
        {
            tracing::warn!(
                "keyring {}: it lacks the key {last}, which this node used last: if no member can be \
                 reached, copy the keyring of a member",
                source
            );
        }
        Ok(())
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
        #[cfg(feature = "sites")]
        self.check_sites()?;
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
    attempt: &mut Attempt,
) -> Result<(Option<Box<dyn Disk>>, Recovered), StartError> {
    match dir {
        Some(dir) => host
            .open_disk(dir, cluster, fresh_id, attempt.new_user())
            .await
            .map(|(disk, recovered)| (Some(disk), recovered)),
        None => {
            let (replaces, pairs, has_signed, last_key, known) = Default::default();
            Ok((None, Recovered { id: fresh_id, replaces, pairs, has_signed, last_key, known }))
        }
    }
}
