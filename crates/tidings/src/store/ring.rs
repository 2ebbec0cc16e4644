//! The handle for the layout: who owns a key, and changes of the members.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tidings_store::io::{Command, Reply, Survey};
use tidings_store::slot::Partition;

use super::deciding::Decider;
use super::gossip::offer_of;
use super::{Attached, Change, Error, Plan, RingError, Status, Store, start};
use crate::consensus;
use crate::driver::Handle;
use crate::errors::Stopped;

/// The layout of the store: a handle that is cheap to clone, and keeps its node running.
#[derive(Clone)]
pub struct Ring {
    node: Handle,
}

impl Ring {
    pub(crate) fn new(node: Handle) -> Ring {
        Ring { node }
    }

    /// The names of the nodes that own a key, as far as this node knows. During a change, these are
    /// the owners that serve reads. This does not wait, so a program can shard its own work by it.
    ///
    /// If a part of the key is in braces, as in `cart/{ada}`, only that part counts.
    pub fn owners(&self, key: impl AsRef<[u8]>) -> Result<Vec<String>, Error> {
        let ring = self.current().ok_or(Error::NoRing)?;
        let owners = ring.read_layout().owners(Partition::of(key.as_ref()));
        Ok(owners.map(|owner| owner.name.to_string()).collect())
    }

    /// Works out the next layout, and changes nothing.
    ///
    /// Its members are the present ones and all live nodes that offer a store, without those that
    /// `change` removes. A node that has lost its data replaces the member of its name. A member
    /// that is down stays. This asks the members for their state, as [`Ring::status`] does.
    pub async fn plan(&self, change: Change) -> Result<Plan, RingError> {
        let unavailable = |error: &dyn fmt::Display| RingError::Unavailable(error.to_string());
        // A node that has not joined would plan a second ring.
        self.node.joined_within(JOIN_WAIT).await.map_err(|error| unavailable(&error))?;
        let offers = self.offers().await.map_err(|error| unavailable(&error))?;
        let (shared, current) = (self.node.shared(), self.current());
        let id = u64::from_le_bytes(shared.host.random().map_err(|error| unavailable(&error))?);
        let survey = match &current {
            Some(ring) => Some(self.survey().await.map_err(|error| unavailable(&error))?)
                .filter(|survey| survey.ring.epoch == ring.epoch),
            None => None,
        };
        let work = move || {
            Plan::new(current.as_deref(), survey.as_ref(), id, &offers, &change)?
                .with_databases(current.as_deref(), &change)
        };
        if !shared.host.is_real() {
            return work();
        }
        self.node
            .runtime()
            .spawn(crate::threads::run(work))
            .await
            .map_err(|error| unavailable(&error))?
    }

    /// Has the Raft log decide a plan, and returns the epoch of the ring. The members then move the
    /// keys by themselves, while requests go on; [`Ring::status`] shows how far they are.
    ///
    /// The plan replaces a change that is still copying. An empty one commits nothing.
    pub async fn commit(&self, plan: &Plan) -> Result<u64, RingError> {
        consensus::of(&self.node).may_change_ring()?;
        if self.current().map_or(0, |ring| ring.epoch) != plan.epoch {
            return Err(RingError::Changed);
        }

        match plan.next_ring()? {
            Some(ring) => self.node.hosted(self.decide(ring)).await,
            None => Ok(plan.epoch),
        }
    }

    /// Asks all members for their state. Those that do not answer within a second count as silent.
    pub async fn status(&self) -> Result<Status, Error> {
        self.current().ok_or(Error::NoRing)?;
        self.survey().await.map(Status::of)
    }

    /// The latest ring that this node knows. This exists for the agent, so any release may change it.
    #[doc(hidden)]
    pub fn current(&self) -> Option<Arc<tidings_store::ring::Ring>> {
        Attached::of(self.node.shared()).ring()
    }

    /// The stores that live nodes offer. This exists for the agent too.
    #[doc(hidden)]
    pub async fn offers(&self) -> Result<Vec<tidings_store::ring::Member>, Stopped> {
        self.node
            .query(|view, _| view.members().filter_map(|it| offer_of(view, &it)).collect())
            .await
    }

    async fn decide(&self, next: tidings_store::ring::Ring) -> Result<u64, RingError> {
        if next.epoch > 1 {
            start::running(&self.node);
        }

        let consensus = consensus::of(&self.node).clone();
        let attached = Attached::of(self.node.shared()).clone();
        Decider { consensus, attached }.decide(next).await
    }

    async fn survey(&self) -> Result<Survey, Error> {
        match Store::new(self.node.clone()).send(Command::Survey).await? {
            Reply::Survey(survey) => Ok(survey),
            other => unreachable!("a survey is not answered by {other:?}"),
        }
    }
}

#[cfg(feature = "_trials")]
impl Ring {
    /// Sends any packet to the store of a member, and returns its next one. This exists for tests.
    #[doc(hidden)]
    pub async fn exchange(&self, to: &str, packet: Vec<u8>) -> std::io::Result<Vec<u8>> {
        let shared = self.node.shared();
        let addr = shared.mirror.members().get(to).ok_or(std::io::ErrorKind::NotFound)?.addr;
        let (mut sender, mut receiver) =
            shared.streams.connect((to, addr), super::links::PROTOCOL, 0).await?;
        sender.send(&[packet]).await?;
        receiver.receive().await
    }
}

impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ring").field("node", &self.node.name()).finish()
    }
}

const JOIN_WAIT: Duration = Duration::from_secs(3);
