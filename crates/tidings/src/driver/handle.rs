//! How subsystems and their public types reach a running node.

use std::any::{Any, type_name};
use std::fmt;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::io::{Command, CommandError, Reply, Stats};
use tidings_proto::{ConnectionState, NodeId, View};
use tokio::sync::{mpsc, oneshot, watch};

use super::connection::FoundState;
use super::departure::{Departure, DepartureWatch};
use super::mirror::Mirror;
use super::weak::{RENEWAL_PAUSE, is_renewing, set_tag};
use super::{DriverRequest, WeakHandle};
use crate::errors::{Error, JoinError, Stopped};
use crate::host::Host;
use crate::host::runtime::{Hosted, Runtime};
use crate::members::Members;
use crate::transport::Losses;
use crate::transport::lasting::Streams;
use crate::watch::{Indexes, Registry};

/// A running node. It is cheap to clone, and the node ends when the last one is dropped.
#[derive(Clone)]
pub(crate) struct Handle {
    shared: Arc<Shared>,
}

/// What all handles of a node share.
pub(crate) struct Shared {
    pub(crate) name: String,
    pub(super) addr: watch::Receiver<SocketAddr>,
    pub(crate) host: Host,
    pub(crate) runtime: Runtime,
    pub(crate) id: watch::Receiver<NodeId>,
    pub(crate) driver_requests: mpsc::Sender<DriverRequest>,
    pub(crate) mirror: Arc<Mirror>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) indexes: watch::Receiver<Indexes>,
    /// Whether the node has found its cluster and has its data.
    pub(crate) synced: watch::Receiver<bool>,
    pub(super) connection: watch::Receiver<FoundState>,
    pub(crate) ended: watch::Receiver<Option<Ended>>,
    pub(crate) losses: Arc<Losses>,
    /// Becomes true when the node leaves. Leases wait for this.
    pub(crate) leaving: Departure,
    pub(crate) streams: Arc<Streams>,
    /// The setting `compression`, which only a restart changes.
    #[cfg(feature = "sites")]
    pub(crate) compresses: bool,
    pub(super) states: Vec<Box<dyn Any + Send + Sync>>,
}

/// How a node ended, with a reason if nobody requested it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ended {
    pub(crate) reason: Option<String>,
    /// Another member has the name of this node.
    pub(crate) name_taken: bool,
}

impl Shared {
    /// What a subsystem has given to [`Launch::keep`](super::Launch::keep), by its type.
    pub(crate) fn state<T: Any>(&self) -> &T {
        let kept = self.states.iter().find_map(|state| state.downcast_ref());
        kept.unwrap_or_else(|| panic!("the start has not kept a {}", type_name::<T>()))
    }

    pub(crate) fn downgrade(&self) -> WeakHandle {
        WeakHandle(self.driver_requests.downgrade())
    }
}

impl Handle {
    pub(super) fn new(shared: Shared) -> Handle {
        Handle { shared: Arc::new(shared) }
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub(crate) fn runtime(&self) -> &Runtime {
        &self.shared.runtime
    }

    /// See [`Runtime::hosted`].
    pub(crate) fn hosted<F: Future>(&self, work: F) -> Hosted<F> {
        self.runtime().hosted(work)
    }

    pub(crate) fn id(&self) -> NodeId {
        *self.shared.id.borrow()
    }

    pub(crate) fn name(&self) -> &str {
        &self.shared.name
    }

    pub(crate) fn addr(&self) -> SocketAddr {
        *self.shared.addr.borrow()
    }

    pub(crate) fn members(&self) -> Members {
        self.shared.mirror.members()
    }

    pub(crate) fn connection(&self) -> ConnectionState {
        self.shared.connection.borrow().now()
    }

    pub(crate) async fn query<R: Send + 'static>(
        &self,
        question: impl FnOnce(&View<'_>, &Stats) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        let answer =
            self.query_any(Box::new(|view, stats| Box::new(question(view, stats)))).await?;
        Ok(*answer.downcast().expect("the question has returned it"))
    }

    /// It is not generic, or each of hundreds of callers would compile it and its channel again.
    async fn query_any(
        &self,
        question: Box<dyn FnOnce(&View<'_>, &Stats) -> Box<dyn Any + Send> + Send>,
    ) -> Result<Box<dyn Any + Send>, Stopped> {
        let (answer, answered) = oneshot::channel();
        let boxed: Box<dyn for<'a> FnOnce(&View<'a>, &Stats) + Send> =
            Box::new(move |view, stats| {
                // Nothing of the node can be left half changed, because it is only read.
                let result = catch_unwind(AssertUnwindSafe(|| question(view, stats)));
                let _ = answer.send(result); // the caller gave up
            });
        self.shared.driver_requests.send(DriverRequest::Query(boxed)).await.map_err(|_| Stopped)?;
        let result = answered.await.map_err(|_| Stopped)?;
        Ok(result.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    pub(crate) async fn joined(&self) -> Result<(), JoinError> {
        let mut synced = self.shared.synced.clone();
        // The channel closes when the node ends.
        if synced.wait_for(|synced| *synced).await.is_ok() && synced.has_changed().is_ok() {
            return Ok(());
        }
        let reason = self.stopped().await;
        let ended = self.shared.ended.borrow();
        match (ended.as_ref().is_some_and(|ended| ended.name_taken), reason) {
            (true, Some(reason)) => Err(JoinError::NameTaken { name: self.name().into(), reason }),
            _ => Err(JoinError::Stopped),
        }
    }

    pub(crate) async fn joined_within(&self, limit: Duration) -> Result<(), JoinError> {
        self.hosted(self.joined_or_cause(limit)).await
    }

    async fn joined_or_cause(&self, limit: Duration) -> Result<(), JoinError> {
        if let Ok(joined) = tokio::time::timeout(limit, self.joined()).await {
            return joined;
        }
        let cause = tokio::time::timeout(CAUSE_WAIT, self.query(|view, _| view.why_not_synced()));
        match cause.await.unwrap_or(Ok(Some(CommandError::NotSynced))) {
            Ok(None) => Ok(()),
            Ok(Some(cause)) => Err(JoinError::Timeout { limit, cause }),
            Err(Stopped) => self.joined().await,
        }
    }

    pub(crate) async fn stopped(&self) -> Option<String> {
        let mut ended = self.shared.ended.clone();
        match ended.wait_for(Option::is_some).await {
            Ok(ended) => ended.as_ref().and_then(|e| e.reason.clone()),
            Err(_) if !self.shared.host.is_real() => Some("the node crashed".to_owned()),
            Err(_) => Some("the node's task was cancelled or panicked".to_owned()),
        }
    }

    pub(crate) fn leaving(&self) -> DepartureWatch {
        self.shared.leaving.subscribe()
    }

    pub(crate) async fn send_request(&self, request: DriverRequest) -> Result<(), Stopped> {
        self.shared.driver_requests.send(request).await.map_err(|_| Stopped)
    }

    pub(crate) async fn command(&self, command: Command) -> Result<Reply, Error> {
        let (reply, replied) = oneshot::channel();
        let request = DriverRequest::Command { command, reply };
        self.shared.driver_requests.send(request).await.map_err(|_| Error::Stopped)?;
        replied.await.map_err(|_| Error::Stopped)?.map_err(Error::Refused)
    }

    /// As [`WeakHandle::announce`], for a caller that cannot wait for the end of a renewal. Then a
    /// task keeps trying, and gives its error to `failed`.
    pub(crate) async fn announce(
        &self,
        tag: &str,
        value: String,
        failed: impl FnOnce(Error) + Send + 'static,
    ) -> Result<(), Error> {
        let result = self.command(set_tag(tag, Some(value.clone()))).await.map(drop);
        if !is_renewing(&result) {
            return result;
        }
        let (node, tag) = (self.shared.downgrade(), tag.to_owned());
        self.runtime().spawn(async move {
            tokio::time::sleep(RENEWAL_PAUSE).await;
            node.announce(&tag, Some(value)).await.unwrap_or_else(failed);
        });
        Ok(())
    }
}

/// Public types show their handle as the node that it stands for.
impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("name", &self.name()).field("addr", &self.addr()).finish()
    }
}

/// How long a node that has not joined in time may take to say why.
const CAUSE_WAIT: Duration = Duration::from_millis(100);
