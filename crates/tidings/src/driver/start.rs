//! Puts the loop together, lets subsystems attach, and spawns it.

use std::any::Any;
use std::sync::Arc;

use tidings_proto::base::policy::Policy;
use tidings_proto::io::{Command, CommandError, Input, Outbox};
use tidings_proto::membership::facts::FactStore;
use tidings_proto::node::renewal::Renewal;
use tidings_proto::trust::Trust;
use tidings_proto::{Config, Identity, Tuner, View};
use tokio::sync::{mpsc, watch};

use super::addresses::OwnAddress;
use super::connection::ConnectionWatch;
use super::datagrams::WaitingDatagrams;
use super::departure::Departure;
use super::keys::KeyWatch;
use super::readers::Readers;
use super::requests::Callers;
use super::seeds::Seeds;
use super::senders::Senders;
use super::storage::Storage;
use super::streams::Exchanges;
use super::{Attachment, Driver, DriverRequest, Ended, Handle, Shared};
use crate::host::clock::Clock;
use crate::host::disk::{LastKey, StoredPairs};
use crate::host::rate_limited::RateLimitedLog;
use crate::host::runtime::Runtime;
use crate::host::udp::DATAGRAM_BYTES_MAX;
use crate::host::{Bound, Host};
use crate::transport::Listening;
use crate::transport::allowed::AllowList;
use crate::transport::lasting::Streams;
use crate::transport::secure::Security;
use crate::transport::secure::curve::ExchangeKey;
use crate::transport::secure::keyring::Keyring;
use crate::transport::tunnel::Tunnels;
use crate::watch::Registry;

/// Everything that the loop needs to run.
pub(crate) struct Parts {
    pub(crate) config: Config,
    pub(crate) identity: Identity,
    pub(crate) seed: [u8; 32],
    pub(crate) keyring: Keyring,
    pub(crate) allowed: AllowList,
    /// `None` if signatures are off.
    pub(crate) trust: Option<(Trust, ExchangeKey)>,
    /// The key that encrypted before a restart.
    pub(crate) last_key: Option<LastKey>,
    pub(crate) host: Host,
    pub(crate) bound: Bound,
    pub(crate) address: OwnAddress,
    pub(crate) seeds: Seeds,
    /// The data directory, if its data has to stay in its cluster.
    pub(crate) protected: Option<String>,
    pub(crate) storage: Storage,
}

/// A node whose loop does not run yet.
pub(crate) struct Launch {
    driver: Driver,
    shared: Shared,
    ended: watch::Sender<Option<Ended>>,
}

impl Launch {
    pub(crate) fn new(
        parts: Parts,
        pairs: &mut StoredPairs,
        runtime: Runtime,
    ) -> Result<Launch, CommandError> {
        let (callers, requests) = Callers::new();
        let (readers, registry) = Readers::new(parts.identity.id);
        let driver = Driver::new(parts, pairs, callers, readers)?;
        let (ended, has_ended) = watch::channel(None);
        let shared = driver.share(runtime, requests, registry, has_ended);
        Ok(Launch { driver, shared, ended })
    }

    pub(crate) fn view(&self) -> View<'_> {
        self.driver.core.view()
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Adds the loop's side of a subsystem. Call it before [`Launch::join`].
    pub(crate) fn attach(&mut self, attachment: impl Attachment + 'static) {
        self.driver.attachments.push(Box::new(attachment));
    }

    /// Keeps the handles' side of a subsystem for [`Shared::state`], until the last one is dropped.
    pub(crate) fn keep(&mut self, state: impl Any + Send + Sync) {
        self.shared.states.push(Box::new(state));
    }

    /// Gives the core its first inputs. It declares these keyspaces once it is synced, unless they
    /// are declared already.
    pub(crate) fn join(&mut self, keyspaces: Vec<(String, Policy)>) {
        let driver = &mut self.driver;
        driver.readers.mirror.restart(&driver.core.view(), &mut driver.attachments);
        driver.feed(Input::Tick);
        driver.restart_attachments();
        for (keyspace, policy) in keyspaces {
            driver.submit(Command::Expect { keyspace, policy }, None);
        }
        driver.join();
    }

    /// Spawns the task of the node.
    pub(crate) fn spawn(self) -> Handle {
        let runtime = &self.shared.runtime;
        let hold = runtime.hold().expect("the start holds the runtime");
        let running = Box::pin(self.driver.run(self.ended));
        let task = runtime.spawn(async move {
            let _hold = hold;
            running.await;
        });

        let handles = self.shared.driver_requests.downgrade();
        self.shared.host.runs(task.abort_handle(), move || handles.strong_count() == 0);
        Handle::new(self.shared)
    }
}

impl Driver {
    fn new(
        parts: Parts,
        pairs: &mut StoredPairs,
        callers: Callers,
        readers: Readers,
    ) -> Result<Driver, CommandError> {
        let Parts { host, bound, identity, last_key, .. } = parts;
        let clock = Clock::new(host.clone());
        let (trust, exchange) = parts.trust.unzip();
        let core = tidings_proto::Node::load(
            parts.config,
            identity.clone(),
            parts.seed,
            pairs,
            FactStore::default(),
            clock.now(),
            trust,
        )?;
        let view = core.view();
        let (cluster, me) = (&view.settings().cluster, view.me());
        let mut security = Security::new(parts.keyring, cluster, me.id, me.incarnation, last_key);
        let senders = exchange.and_then(|exchange| Senders::new(exchange, &view));
        security.streams.gate = senders.as_ref().map(|senders| senders.gate.clone());
        security.streams.allowed = parts.allowed;

        let keys = security.streams.clone();
        let lasting =
            Arc::new(Streams::new(host.clone(), bound.transport, &me.name, cluster, keys));
        let Listening { listener, datagrams, .. } = bound.listening;
        let is_tunnelled = datagrams.is_none();
        let datagrams = datagrams.unwrap_or_else(|| {
            Box::new(Tunnels::new(lasting.clone(), parts.address.shown.subscribe()))
        });

        Ok(Driver {
            host,
            core,
            tuner: Tuner::default(),
            renewal: Renewal::default(),
            clock,
            outbox: Outbox::default(),
            identity,
            next_number: 0,
            security,
            senders,
            key_watch: KeyWatch::new(last_key),
            datagrams,
            is_tunnelled,
            network_log: RateLimitedLog::default(),
            buffer: vec![0; DATAGRAM_BYTES_MAX],
            waiting: WaitingDatagrams::default(),
            exchanges: Exchanges::new(listener, lasting),
            losses: Arc::default(),
            storage: parts.storage,
            callers,
            seeds: parts.seeds,
            protected: parts.protected,
            address: parts.address,
            connection: ConnectionWatch::new(),
            readers,
            attachments: Vec::new(),
            timer: bound.timer,
            ending: None,
        })
    }

    /// The handles' side of this loop.
    fn share(
        &self,
        runtime: Runtime,
        driver_requests: mpsc::Sender<DriverRequest>,
        registry: Arc<Registry>,
        ended: watch::Receiver<Option<Ended>>,
    ) -> Shared {
        Shared {
            name: self.identity.name.clone(),
            addr: self.address.shown.subscribe(),
            host: self.host.clone(),
            runtime,
            id: self.readers.id.subscribe(),
            driver_requests,
            mirror: self.readers.mirror.shared.clone(),
            registry,
            indexes: self.readers.indexes.subscribe(),
            synced: self.readers.synced.subscribe(),
            connection: self.connection.shown.subscribe(),
            ended,
            losses: self.losses.clone(),
            leaving: Departure::default(),
            streams: self.exchanges.lasting.0.clone(),
            #[cfg(feature = "sites")]
            compresses: self.core.view().config().compression,
            states: Vec::new(),
        }
    }
}
