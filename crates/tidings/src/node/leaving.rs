//! The methods with which a node leaves or stops, and its subsystems with it.

use std::pin::pin;
use std::time::Duration;

use tidings_proto::io::{Command, CommandError};
use tidings_proto::limits::HANDOVER_MAX;
use tidings_proto::node::KeyDelivery;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::{Node, Options};
#[cfg(feature = "consensus")]
use crate::consensus;
use crate::driver::DriverRequest;
use crate::errors::{Error, Stopped};
use crate::members::Status;
use crate::questions;

/// How long a leaving node waits until its leases are released.
const LEASES_WAIT: Duration = Duration::from_secs(2);
/// How long the last node with data looks for another one before it leaves.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(1);
const DELIVERY_POLL: Duration = Duration::from_millis(10);
/// By so much a leave with a limit ends early, so that its caller gets the result.
const LEAVE_MARGIN: Duration = Duration::from_millis(50);

impl Node {
    /// Finishes the work of this node, announces that it leaves, and stops gossiping. Call
    /// [`Node::stop`] afterwards. Further calls wait for the result of the first one.
    ///
    /// The node refuses new questions, and gives the program up to 5 s to answer the others. It
    /// releases its leases, and then takes up to 3 s to deliver [its own keys](crate::member_keys).
    /// Only then do the peers learn that it leaves. So first withdraw whatever makes them choose
    /// this member, and keep serving while that spreads:
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = tidings::testing::Network::seeded(1).node("a").start().await?;
    /// node.member_keys().delete("ready").await?;
    /// node.services().withdraw("web"); // unlike `deregister`, this does not wait for the disk
    /// tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    ///
    /// node.leave().await?;
    /// node.stop().await;
    /// # Ok(()) }
    /// ```
    ///
    /// Two seconds are ample on a healthy network, even if a disk that hangs delays the withdrawal
    /// by one second. With such a disk, these lines take up to 10 s in all.
    ///
    /// A handler of questions can still write member keys until their delivery begins. The node
    /// then waits until up to 16 members have confirmed the keys, and the others get them by
    /// broadcast. The last node of a cluster whose other members have all left needs no
    /// confirmation.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::KeysNotDelivered`] if no member confirms the node's own keys, and with
    /// [`CommandError::NotHandedOver`] if none receives all its entries and events. Without a data
    /// directory, that includes a node with keys whose peers all leave at the same time. The node has
    /// left all the same. Fails with [`Error::Stopped`] if the node has ended.
    pub async fn leave(&self) -> Result<(), Error> {
        self.handle.hosted(self.depart()).await
    }

    /// Waits until another live member has all keys that this node has now. Fails with
    /// [`CommandError::OnlyCopy`] after `timeout`, or at once if there are keys but no such member.
    #[doc(hidden)]
    pub async fn await_copies(&self, timeout: Duration) -> Result<(), Error> {
        self.handle.command(Command::AwaitCopies { timeout }).await.map(drop)
    }

    /// As [`Node::leave`], but only a handover that makes progress goes on after `limit`. Slow steps
    /// go on beside the later ones, so that the announcement and the handover have all of their time.
    #[doc(hidden)]
    pub async fn leave_within(&self, limit: Duration) -> Result<(), Error> {
        self.handle.hosted(self.depart_within(limit)).await
    }

    async fn depart(&self) -> Result<(), Error> {
        // A handler may need all that follows, and may write keys.
        questions::finish(&self.handle).await;
        self.end_duties().await;
        self.announce_and_hand_over().await
    }

    async fn depart_within(&self, limit: Duration) -> Result<(), Error> {
        let began = Instant::now();
        let end = began + limit.saturating_sub(LEAVE_MARGIN);
        let spare = limit.saturating_sub(HANDOVER_MAX + 2 * LEAVE_MARGIN);

        let duties = timeout_at(end, self.end_duties());
        let rest = overlapping(duties, began + spare, self.announce_and_hand_over());
        let questions = timeout_at(end, questions::finish(&self.handle));
        overlapping(questions, began + spare / 2, rest).await
    }

    /// Gives up the gateway's links, the leases, and the work for the Raft log and the store.
    async fn end_duties(&self) {
        #[cfg(feature = "sites")]
        crate::sites::State::of(self.shared()).leave().await;
        // The node leaves even if a lease cannot be released.
        let _ = tokio::time::timeout(LEASES_WAIT, self.shared().leaving.announce()).await;
        #[cfg(feature = "consensus")]
        {
            self.consensus().save_quorum().await;
            self.stop_serving().await;
        }
    }

    async fn announce_and_hand_over(&self) -> Result<(), Error> {
        // It also leaves if no seed answers: then it is the last node of its cluster.
        let _ = tokio::time::timeout(SUCCESSOR_WAIT, self.find_successor()).await;
        let delivery = self.deliver_own_keys().await?;
        self.handle.command(Command::Leave).await?;
        if let Some(linger) = self.shared().state::<Options>().linger {
            tokio::time::sleep(linger).await;
        }

        match delivery {
            KeyDelivery::Unconfirmed => Err(Error::KeysNotDelivered),
            KeyDelivery::UnderWay | KeyDelivery::Done => Ok(()),
        }
    }

    async fn deliver_own_keys(&self) -> Result<KeyDelivery, Stopped> {
        self.handle.send_request(DriverRequest::DeliverOwnKeys).await?;
        // The core ends the delivery at its time limit.
        loop {
            match self.query(|view, _| view.key_delivery()).await? {
                KeyDelivery::UnderWay => tokio::time::sleep(DELIVERY_POLL).await,
                KeyDelivery::Done if self.is_cut_off_with_keys() => {
                    return Ok(KeyDelivery::Unconfirmed);
                }
                outcome => return Ok(outcome),
            }
        }
    }

    /// Such a node has nobody to ask. So has the last one of a cluster that shuts down, but all of
    /// its peers have left. A peer that has failed may still be running, and waiting for the keys.
    fn is_cut_off_with_keys(&self) -> bool {
        let members = self.members();
        let count = |status| members.iter().filter(|member| member.status == status).count();
        let is_alone = count(Status::Failed) + count(Status::Left) + 1 == members.len();

        let has_keys = self.member_keys().snapshot().members().any(|member| member.id == self.id());
        has_keys && is_alone && count(Status::Failed) > 0
    }

    /// As [`Node::leave`], for a node that will not come back. If it is a voter and there is a spare,
    /// this first waits until the spare has caught up and taken its place. All its sessions end.
    ///
    /// The node leaves even if that costs a quorum. A member of the store stays in the ring.
    ///
    /// # Errors
    ///
    /// Fails as [`Node::leave`] does.
    pub async fn retire(&self) -> Result<(), Error> {
        #[cfg(feature = "consensus")]
        if let Err(error) = self.handle.hosted(self.consensus().retire()).await {
            tracing::warn!("no spare has taken this voter's place: {error}");
        }
        self.leave().await
    }

    /// Ends the work for other nodes, so that none of their requests is left without an answer.
    #[cfg(feature = "consensus")]
    async fn stop_serving(&self) {
        #[cfg(feature = "store")]
        crate::store::Attached::of(self.shared()).drain().await;
        consensus::stop(&self.handle).await;
    }

    /// Gives the data to the seeds if this node has the last copy and no disk. That happens in a
    /// rolling restart: the first node comes back without seeds and without data, and the others
    /// join it one by one.
    async fn find_successor(&self) -> Result<(), Error> {
        let alone = self.members().healthy().count() == 1;
        let seeds = self.query(move |view, _| {
            let is_last = alone && view.synced() && !view.settings().durable;
            (is_last && view.entry_counts().0 > 0).then(|| view.seeds())
        });
        if let Some(seeds) = seeds.await? {
            self.join(seeds).await?;
            self.agreement().timeout(SUCCESSOR_WAIT).await?;
        }
        Ok(())
    }

    /// Declares a failed member as left; `prune` retires its identity forever. If it is a voter, a
    /// spare takes its place, and this waits up to 10 s for that.
    ///
    /// # Errors
    ///
    /// Fails with [`CommandError::UnknownMember`] if no member has the name, and with
    /// [`CommandError::MemberAlive`] if it is still running. Also fails if this node has left or ended.
    pub async fn force_leave(&self, name: impl Into<String>, prune: bool) -> Result<(), Error> {
        let name = name.into();
        self.handle.command(Command::ForceLeave { name: name.clone(), prune }).await?;
        #[cfg(feature = "consensus")]
        self.handle.hosted(self.consensus().replace_removed(name)).await;
        Ok(())
    }

    /// Does [`Node::force_leave`] for all failed members, and returns their names. The live members
    /// are then a majority, so make sure first that the others are not merely cut off.
    ///
    /// This is the way out when most members are gone for good, or have returned without their data
    /// directories, so that no node may [hold anything](Node::take_over). Call it on one node only.
    ///
    /// # Errors
    ///
    /// Fails with [`CommandError::NotSynced`] while the node takes a new identity, and also if it has
    /// left or ended.
    pub async fn force_leave_failed(&self, prune: bool) -> Result<Vec<String>, Error> {
        let (reply, answer) = oneshot::channel();
        self.handle.send_request(DriverRequest::StopCountingAbsent(reply)).await?;
        let failed = answer.await.map_err(|_| Stopped)??;

        let mut removed = Vec::new();
        for name in failed {
            match self.handle.command(Command::ForceLeave { name: name.clone(), prune }).await {
                Ok(_) => removed.push(name),
                // It has returned or was forgotten meanwhile.
                Err(Error::Refused(
                    CommandError::MemberAlive { .. } | CommandError::UnknownMember { .. },
                )) => {}
                Err(error) => return Err(error),
            }
        }

        #[cfg(feature = "consensus")]
        for name in &removed {
            self.handle.hosted(self.consensus().replace_removed(name.clone())).await;
        }
        Ok(removed)
    }

    /// Stops the node without leaving the cluster. Afterwards, its sockets are closed, and its data
    /// directory is free and holds what the node had received.
    pub async fn stop(&self) {
        #[cfg(feature = "consensus")]
        self.handle.hosted(self.stop_serving()).await;
        let _ = self.shared().driver_requests.send(DriverRequest::Stop).await; // refused: it has ended
        self.stopped().await;
    }

    /// Waits until the node has stopped. Returns the reason if nobody requested it.
    pub async fn stopped(&self) -> Option<String> {
        self.handle.stopped().await
    }
}

/// Runs two steps in turn. If the first has not ended at `latest`, the second begins beside it.
async fn overlapping<T>(first: impl Future, latest: Instant, second: impl Future<Output = T>) -> T {
    let mut first = pin!(first);
    if timeout_at(latest, &mut first).await.is_ok() {
        return second.await;
    }

    let (_, result) = tokio::join!(first, second);
    result
}
