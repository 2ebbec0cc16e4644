//! The handle for the layout: who owns a key, and changes of the members.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tidings_store::io::{Command, Refusal, Reply, Report, Survey};
use tidings_store::slot::Partition;
use tokio::time::{Instant, sleep};

use super::deciding::Decider;
use super::gossip::{DATABASES, ORDERING, lacks, offer_of};
use super::plan::Releases;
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
        let older = self.node.query(|view, _| {
            [DATABASES, ORDERING].map(|feature| {
                Vec::from_iter(view.members().filter(|it| lacks(it, feature)).map(|it| it.name))
            })
        });
        let older = older.await.map_err(|error| unavailable(&error))?;
        let releases = self.releases().await.map_err(|error| unavailable(&error))?;
        let work = move || {
            change.check_split_values(survey.as_ref())?;
            Plan::new(current.as_deref(), survey.as_ref(), id, &offers, &change)?
                .with_databases(current.as_deref(), &change, &older[0])?
                .with_ordering(current.as_deref(), &change, &older[1])?
                .with_linearizable(current.as_deref(), &change, &releases)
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
    ///
    /// A plan that turns [linearizable slots](Change::linearizable) off waits up to 20 s for all
    /// members. After [`RingError::Unavailable`], plan and commit it again, even if it is empty.
    pub async fn commit(&self, plan: &Plan) -> Result<u64, RingError> {
        consensus::of(&self.node).may_change_ring()?;
        let current = self.current();
        if current.as_ref().map_or(0, |ring| ring.epoch) != plan.epoch {
            return Err(RingError::Changed);
        }

        let mut epoch = plan.epoch;
        let mut next = plan.next_ring()?;
        if let (Some(change), Some(ring)) = (&plan.after_batches, current) {
            epoch = self.node.hosted(self.end_linearizable(&ring)).await?;

            // The ring has moved on, and the last batches may have split a value.
            let rest = self.plan(change.clone()).await?;
            if rest.epoch != epoch || rest.remaining().ne(plan.remaining()) {
                return Err(RingError::Changed);
            }
            next = rest.next_ring()?;
        }

        match next {
            Some(ring) => self.node.hosted(self.decide(ring)).await,
            None => Ok(epoch),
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

    async fn releases(&self) -> Result<Releases, Stopped> {
        let directory = consensus::of(&self.node).directory();
        let voters = directory.iter().flat_map(|directory| &directory.voters);
        let names = voters.map(|voter| voter.name.clone()).collect();
        self.node.query(move |view, _| Releases::of(view, names)).await
    }

    async fn decide(&self, next: tidings_store::ring::Ring) -> Result<u64, RingError> {
        if next.epoch > 1 {
            start::running(&self.node);
        }

        let consensus = consensus::of(&self.node).clone();
        let attached = Attached::of(self.node.shared()).clone();
        Decider { consensus, attached }.decide(next).await
    }

    /// Turns the field off in an epoch of its own, and waits until no acknowledged write is only in
    /// a pending batch. Returns the epoch at which all members have said so.
    async fn end_linearizable(&self, ring: &tidings_store::ring::Ring) -> Result<u64, RingError> {
        let mut off_since = ring.epoch;
        if ring.is_linearizable() {
            let mut next = ring.clone().with_linearizable(false);
            next.epoch += 1;
            off_since = self.decide(next).await?;
        }

        let deadline = Instant::now() + BATCHES_WAIT;
        loop {
            let survey = self.survey().await;
            let survey = survey.map_err(|error| RingError::Unavailable(error.to_string()))?;
            if survey.ring.epoch > off_since && survey.ring.is_linearizable() {
                return Err(RingError::Changed);
            }

            let epoch = survey.ring.epoch.max(off_since);
            let awaited = Vec::from_iter(survey.members.iter().filter_map(|(member, report)| {
                Some(format!("{} {}", member.name, why_awaited(report, epoch)?))
            }));
            if awaited.is_empty() {
                return Ok(epoch);
            }
            if Instant::now() >= deadline {
                return Err(RingError::Unavailable(format!(
                    "linearizable slots are off, but some writes may not be applied yet: {}. Start \
                     those members, or remove them in a commit of its own, and repeat this one",
                    awaited.join("; ")
                )));
            }
            sleep(SURVEY_PAUSE).await;
        }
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

/// `None` once the member has written all its batches from before this epoch.
fn why_awaited(report: &Result<Report, Refusal>, epoch: u64) -> Option<String> {
    let report = match report {
        Err(refusal) => return Some(refusal.to_string()),
        Ok(report) if report.epoch < epoch => return Some(format!("is at epoch {}", report.epoch)),
        Ok(report) if !report.is_loaded => return Some(Refusal::Unready.to_string()),
        Ok(report) => report,
    };

    let condition = report.condition.0.as_ref()?;
    if condition.has_disk_failed {
        return Some(Refusal::Disk.to_string());
    }
    let batches = condition.unfinished_batches.0.filter(|&batches| batches > 0)?;
    Some(format!("has {batches} unfinished batches"))
}

/// Owners finish their batches within seconds. After this time, the commit fails.
const BATCHES_WAIT: Duration = Duration::from_secs(20);
const SURVEY_PAUSE: Duration = Duration::from_millis(100);
const JOIN_WAIT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use tidings_store::io::Condition;

    use super::*;

    #[test]
    fn a_member_is_awaited_until_it_has_the_epoch_and_no_unfinished_batch() {
        let why = |epoch, batches: u64| {
            let condition =
                Condition { unfinished_batches: batches.into(), ..Condition::default() };
            let condition = condition.into();
            why_awaited(&Ok(Report { epoch, is_loaded: true, condition, ..Report::default() }), 5)
        };
        assert_eq!(why(4, 0).unwrap(), "is at epoch 4");
        assert_eq!(why(5, 2).unwrap(), "has 2 unfinished batches");
        assert_eq!([why(5, 0), why(6, 0)], [None, None]);
    }
}
