//! External services: those of nodes that run no Tidings. Any member can register them, and they
//! are replicated state like keys, so they stay until somebody deregisters them.

mod checkers;
mod format;
mod queries;
mod reader;
mod results;
pub(super) mod withdrawn;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::View;
use tidings_proto::io::{Member, Status};
use tidings_proto::limits::WRITES_PER_COMMAND_MAX;

pub use self::checkers::Checkers;
pub use self::format::ExternalNode;
pub(super) use self::format::identity;
use self::format::{Part, encode_check, prefix};
pub(super) use self::queries::QueryChanges;
pub use self::queries::StoredQueries;
pub(super) use self::reader::Externals;
pub use self::results::{CheckOutcome, DefinedCheck};
use super::creation;
use super::record::{CHECKS_MAX, Check, ID_BYTES_MAX, NAME_BYTES_MAX, RECORD_BYTES_MAX, Service};
use crate::driver::Handle;
use crate::errors::Error;
use crate::kv::Keyspace;
use crate::mutex::locked;

/// The keyspace that holds external services. It is an ordinary one, so snapshots contain it.
pub const EXTERNAL_KEYSPACE: &str = tidings_proto::base::policy::EXTERNALS;

/// Registers nodes that run no Tidings; see [`Services::external`](super::Services::external).
///
/// Each call completes when the change is safe on this node and its catalog shows it. Of two
/// concurrent changes of the same node, service or check, the later one wins.
///
/// If a node has the meta `external-node` = `true`, the agents of the cluster run those of its checks
/// that have an HTTP, TCP or gRPC [definition](Check::definition), and every catalog shows their
/// result. Other checks keep the result that was registered last.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = tidings::testing::Network::seeded(1).node("a").start().await?;
/// use tidings::services::{ExternalNode, Registration, Service};
///
/// let host = ExternalNode::new("db-host", "db.example.com");
/// let registration = Registration::new(host).service(Service::new("db", 5432));
/// node.services().external().register(registration).await?;
/// assert_eq!(node.discover("db").instances()[0].target(), ("db.example.com".into(), 5432));
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct ExternalServices {
    node: Handle,
}

/// An external node, with a service and checks to add to it or to replace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Registration {
    node: ExternalNode,
    keeps_node: bool,
    service: Option<Service>,
    /// Each with the id of its service, which is empty for the node.
    checks: Vec<(String, Check)>,
}

/// Keys with their new values; `None` deletes.
type Writes = Vec<(Vec<u8>, Option<Vec<u8>>)>;

impl Registration {
    /// Registers this node, or replaces its description. Its services and checks stay.
    pub fn new(node: ExternalNode) -> Registration {
        Registration { node, keeps_node: false, service: None, checks: Vec::new() }
    }

    /// Leaves the description of the node as it is, if the node is registered already. A new node
    /// then needs no address.
    pub fn keep_node(mut self) -> Registration {
        self.keeps_node = true;
        self
    }

    /// Registers this service and its checks. Other checks that it has stay.
    pub fn service(mut self, mut service: Service) -> Registration {
        self.checks.extend(service.checks.drain(..).map(|check| (service.id.clone(), check)));
        self.service = Some(service);
        self
    }

    /// Registers a check of the service with this id, or of the node if there is no id.
    pub fn check(mut self, service: Option<&str>, check: Check) -> Registration {
        self.checks.push((service.unwrap_or_default().to_owned(), check));
        self
    }

    fn refuse<T>(&self, expected: impl Into<String>) -> Result<T, Error> {
        Err(Error::External { node: self.node.name.clone(), expected: expected.into() })
    }

    fn check_limits(&self) -> Result<(), Error> {
        let is_valid = |text: &str, max| text.len() <= max && !text.contains(char::is_control);
        if self.node.name.is_empty() || !is_valid(&self.node.name, NAME_BYTES_MAX) {
            return self.refuse("a name of 1 to 128 bytes without control characters");
        }
        if !is_valid(&self.node.address, ADDRESS_BYTES_MAX) {
            return self.refuse("an address of at most 255 bytes without control characters");
        }
        if self.node.encode().len() > RECORD_BYTES_MAX {
            return self.refuse("at most 16 KiB of addresses and meta");
        }
        if self.checks.len() > CHECKS_AT_ONCE_MAX {
            return self.refuse("at most 62 checks in one registration");
        }
        for (_, check) in &self.checks {
            if check.id.is_empty() || check.id.len() > ID_BYTES_MAX {
                return self.refuse("a check id of 1 to 256 bytes");
            }
            if check.encode().len() > RECORD_BYTES_MAX {
                return self.refuse(format!("at most 16 KiB in the check {:?}", check.id));
            }
        }
        self.service.iter().try_for_each(Service::check_limits)
    }

    /// The deletes of leftovers, and the writes of the registration. A new service gets the creation
    /// index `fresh`.
    fn plan(
        &self,
        view: &View<'_>,
        externals: &Externals,
        fresh: u64,
    ) -> Result<(Writes, Writes), Error> {
        let name = &self.node.name;
        let known = view.entry(EXTERNAL_KEYSPACE, &Part::Node.key(name));
        let exists = known.as_ref().is_some_and(|entry| entry.value.is_some());
        let mut writes = BTreeMap::new();
        if !(exists && self.keeps_node) {
            if self.node.address.is_empty() && !self.keeps_node {
                return self.refuse("an address");
            }
            writes.insert(Part::Node.key(name), Some(self.node.encode()));
        }
        // What was registered elsewhere while the node was deregistered must not return with it.
        let leftovers = known.filter(|_| !exists).map_or(Vec::new(), |deleted| {
            let entries = view.entries(EXTERNAL_KEYSPACE, prefix(name).as_bytes());
            let older = entries.filter(|entry| entry.timestamp <= deleted.timestamp);
            older.map(|entry| (entry.key.to_vec(), None)).collect()
        });
        if let Some(service) = &self.service {
            let key = Part::Service(&service.id).key(name);
            let old =
                view.entry(EXTERNAL_KEYSPACE, &key).filter(|old| exists && old.value.is_some());
            let shown = externals.service(name, &service.id);
            let created = old.map_or(fresh, |old| creation::of_entry(&old, shown));
            writes.insert(key, Some(service.encode(Some(created))));
        }
        for (service, check) in &self.checks {
            let key = Part::Service(service).key(name);
            let is_stored =
                || view.entry(EXTERNAL_KEYSPACE, &key).is_some_and(|e| e.value.is_some());
            if !(service.is_empty() || writes.contains_key(&key) || exists && is_stored()) {
                let check = &check.id;
                return self.refuse(format!("the service {service:?} of the check {check:?}"));
            }
            writes.insert(Part::Check(&check.id).key(name), Some(encode_check(service, check)));
        }
        for service in self.checks.iter().map(|(service, _)| service).collect::<BTreeSet<_>>() {
            let stored = externals.check_keys(view, name, service);
            let kept = stored.into_iter().filter(|key| !writes.contains_key(key));
            let new = self.checks.iter().filter(|(own, _)| own == service);
            if exists && kept.count() + new.count() > CHECKS_MAX {
                return self.refuse("at most 64 checks of the node, and of each service");
            }
        }
        Ok((leftovers, writes.into_iter().collect()))
    }
}

impl ExternalServices {
    pub(super) fn new(node: Handle) -> ExternalServices {
        ExternalServices { node }
    }

    /// Stores a registration, whole or not at all.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::External`] or [`Error::Service`] if it exceeds a limit, names a service
    /// that the node does not have, or has the name of a member.
    pub async fn register(&self, registration: Registration) -> Result<(), Error> {
        registration.check_limits()?;
        self.refuse_member(&registration.node.name)?;
        let fresh = super::next_created(self.node.shared());
        let (leftovers, writes) =
            self.read(move |view, externals| registration.plan(view, externals, fresh)).await??;
        self.write(leftovers).await?;
        self.write(writes).await
    }

    /// Removes a node with its services and checks. This succeeds even if there is nothing to
    /// remove, unless the name is that of a member.
    pub async fn deregister_node(&self, node: &str) -> Result<(), Error> {
        self.delete(node, Part::Node, |view, _, node| {
            let entries = view.entries(EXTERNAL_KEYSPACE, prefix(node).as_bytes());
            entries.map(|entry| entry.key.to_vec()).collect()
        })
        .await
    }

    /// Removes a service with its checks, if it exists. The node can also be a failed member,
    /// unless this node is cut off. If that member returns, so does its service.
    pub async fn deregister_service(&self, node: &str, id: &str) -> Result<(), Error> {
        if let Some(member) = self.failed_member(node) {
            return self.withdraw(&member, Part::Service(id)).await;
        }

        let service = id.to_owned();
        self.delete(node, Part::Service(id), move |view, externals, node| {
            match service.is_empty() {
                true => Vec::new(),
                false => externals.check_keys(view, node, &service),
            }
        })
        .await
    }

    /// Removes a check, in the same way as a service.
    pub async fn deregister_check(&self, node: &str, id: &str) -> Result<(), Error> {
        match self.failed_member(node) {
            Some(member) => self.withdraw(&member, Part::Check(id)).await,
            None => self.delete(node, Part::Check(id), |_, _, _| Vec::new()).await,
        }
    }

    /// The failed member that a deregistration of this node concerns. This exists for the agent,
    /// so any release may change it.
    #[doc(hidden)]
    pub fn failed_member(&self, node: &str) -> Option<Member> {
        if super::catalog(self.node.shared()).external_host(node).is_some() {
            return None;
        }

        let members = self.node.members();
        let in_any_case = members.iter().filter(|member| member.name.eq_ignore_ascii_case(node));
        let named = members.get(node).or_else(|| in_any_case.min_by_key(|member| member.status));
        named.filter(|member| member.status == Status::Failed).cloned()
    }

    /// Whether the members that this node lists as failed may be the rest of the cluster. This
    /// exists for the agent, so any release may change it.
    #[doc(hidden)]
    pub async fn may_be_cut_off(&self) -> Result<bool, Error> {
        self.read(|view, _| view.connection() != tidings_proto::ConnectionState::Connected).await
    }

    /// Stores or deletes a prepared query. This exists for the agent, so any release may change it.
    #[doc(hidden)]
    pub async fn put_query(&self, id: &str, value: Option<Vec<u8>>) -> Result<(), Error> {
        self.write(vec![(queries::key(id.as_bytes()), value)]).await
    }

    async fn withdraw(&self, member: &Member, part: Part<'_>) -> Result<(), Error> {
        // The member never has to refute the verdict of a node that is cut off. Its incarnation
        // would stay, and the mark would hide its service at every later cut.
        if self.may_be_cut_off().await? {
            let expected = "a request at a node that hears most members".to_owned();
            return Err(Error::External { node: member.name.clone(), expected });
        }

        let outdated = self.read(|view, _| withdrawn::outdated(view)).await?;
        self.write(outdated).await?;
        self.write(withdrawn::mark(member, part)).await
    }

    /// Deletes the part even if it is unknown here, as its registration may be on its way. It goes
    /// first, so that readers see what depends on it disappear at the same moment.
    async fn delete(
        &self,
        node: &str,
        part: Part<'_>,
        dependent: impl FnOnce(&View<'_>, &Externals, &str) -> Vec<Vec<u8>> + Send + 'static,
    ) -> Result<(), Error> {
        self.refuse_member(node)?;
        let (name, first) = (node.to_owned(), part.key(node));
        let mut keys = self.read(move |view, externals| dependent(view, externals, &name)).await?;
        keys.retain(|key| *key != first);
        self.write([first].into_iter().chain(keys).map(|key| (key, None)).collect()).await
    }

    /// An external node that had its name before the member can still be changed.
    fn refuse_member(&self, node: &str) -> Result<(), Error> {
        let is_named = |member: &Member| {
            member.name.eq_ignore_ascii_case(node)
                && !matches!(member.status, Status::Left | Status::Leaving)
        };
        if super::catalog(self.node.shared()).external_host(node).is_some()
            || !self.node.members().iter().any(is_named)
        {
            return Ok(());
        }
        let expected = "a name that no member has; this is a member, so ask its own agent";
        Err(Error::External { node: node.to_owned(), expected: expected.to_owned() })
    }

    fn keyspace(&self) -> Keyspace {
        Keyspace::new(self.node.clone(), EXTERNAL_KEYSPACE.to_owned())
    }

    /// Fails before this node has the state of its cluster.
    async fn read<R: Send + 'static>(
        &self,
        read: impl FnOnce(&View<'_>, &Externals) -> R + Send + 'static,
    ) -> Result<R, Error> {
        let catalog = Arc::clone(super::catalog(self.node.shared()));
        self.keyspace().read(move |view, _| Ok(read(view, &locked(&catalog.externals)))).await
    }

    /// Waits until the catalog shows the writes.
    async fn write(&self, writes: Writes) -> Result<(), Error> {
        let keyspace = self.keyspace().patient(PATIENCE);
        for group in writes.chunks(WRITES_PER_COMMAND_MAX) {
            keyspace.write(group.to_vec()).await?;
        }
        self.shown().await
    }

    /// Waits until the catalog shows what this node has. This exists for the agent, so any release
    /// may change it.
    #[doc(hidden)]
    pub async fn shown(&self) -> Result<(), Error> {
        let mut is_behind = super::catalog(self.node.shared()).is_behind.subscribe();
        is_behind.wait_for(|behind| !behind).await.map(drop).map_err(|_| Error::Stopped)
    }
}

/// Bytes of a node's address: the longest name in DNS. A longer one is refused.
const ADDRESS_BYTES_MAX: usize = 255;
/// Checks in one registration, which is one group of writes. One with more is refused.
const CHECKS_AT_ONCE_MAX: usize = WRITES_PER_COMMAND_MAX - 2;
/// How long a write waits for room in the backlog of gossip.
const PATIENCE: Duration = Duration::from_secs(10);
