//! What the store does with its node: the offer, round trips, rings and alarms. All of it runs in
//! tasks on the node's runtime, which pause and end with the node.

use std::sync::Arc;
use std::time::Duration;

use tidings_consensus::Consensus;
use tidings_proto::View;
use tidings_proto::io::{Alarm, CommandError, Member};
use tidings_store::io::{Overstep, Room, Trouble};
use tidings_store::ring::{self, Ring, StoreId};
use tidings_store::slot::slot_of;
use tokio::time::sleep;
use tracing::Instrument;

use super::deciding::{Proposals, for_the_log};
use super::inbox::Arrival;
use super::links::{MEETING_TIME, is_live};
use super::options::WEIGHT_MAX;
use super::{Attached, migration};
use crate::consensus::{Rejections, publish_ring};
use crate::driver::DriverRequest;
use crate::driver::WeakHandle;
use crate::errors::Error;
use crate::members::STORE_TAG;
use crate::signatures::Role;

pub(super) struct Gossip {
    tasks: Consensus,
    link: WeakHandle,
    rejections: Arc<Rejections>,
    /// `None` if this node keeps no keys.
    weight: Option<u64>,
}

impl Gossip {
    pub(super) fn start(
        tasks: Consensus,
        link: WeakHandle,
        attached: Arc<Attached>,
        rejections: Arc<Rejections>,
        weight: Option<u64>,
    ) -> Gossip {
        tasks.spawn(follow_round_trips(link.clone(), attached));
        Gossip { tasks, link, rejections, weight }
    }

    pub(super) fn offer(&self, id: StoreId) {
        let (link, Some(weight)) = (self.link.clone(), self.weight) else { return };
        let offering = async move {
            loop {
                match link.announce(STORE_TAG, Some(format!("{id} {weight}"))).await {
                    Ok(()) | Err(Error::Stopped) => return,
                    Err(error) => tracing::warn!("this node cannot offer its store: {error}"),
                }
                sleep(REFUSAL_PAUSE).await;
            }
        };
        self.tasks.spawn(offering.in_current_span());
    }

    /// The leader of the log spreads each ring. This is for a log that was lost before it could.
    pub(super) fn spread(&self, ring: Arc<Ring>) {
        let (link, Some(_)) = (self.link.clone(), self.weight) else { return };
        let spreading = async move {
            sleep(SPREADING_TIME).await;
            while let Err(error) = publish_ring(&link, for_the_log(&ring)).await {
                if matches!(error, Error::Refused(CommandError::Role { .. })) {
                    return; // where only voters may, the leader does this too
                }
                tracing::debug!("the ring is not spread yet: {error}");
                sleep(SPREADING_TIME).await;
            }
        };
        self.tasks.spawn(spreading.in_current_span());
    }

    pub(super) fn migrate(&self, ring: Arc<Ring>, attached: Arc<Attached>, proposals: Proposals) {
        if self.weight.is_some() {
            let migrating = migration::run(ring, self.link.clone(), attached, proposals);
            self.tasks.spawn(migrating.in_current_span());
        }
    }

    pub(super) fn report(&self, trouble: Trouble) {
        let alarm = match trouble {
            Trouble::Disk { reason } => Alarm::StoreDisk { reason },
            Trouble::DiskRecovered => return tracing::info!("the store can use its disk again"),
            Trouble::SlowDisk(slow) => {
                return tracing::warn!(
                    "store: the disk is slow: a commit takes {} ms here, and {} ms elsewhere",
                    slow.own_ms,
                    slow.usual_ms
                );
            }
            Trouble::Oversized { key } => {
                return tracing::warn!("store: the copies of {key} are too large to merge");
            }
            // Every reader of the status sees an alarm, so only the log names the key.
            Trouble::LargeSortedSet { key } => {
                tracing::warn!("store: the sorted set {key} is near its size limit");
                Alarm::LargeSortedSet { slot: slot_of(&key.bytes) }
            }
            Trouble::FullSortedSet { key } => {
                tracing::warn!("store: the sorted set {key} has refused members at its size limit");
                Alarm::SortedSetFull { slot: slot_of(&key.bytes) }
            }
            Trouble::Rejected { peer, overstep } => {
                let (what, reason) = in_words(overstep);
                return self.rejections.report(Some(&peer), what, reason);
            }
            Trouble::Damaged { slot } => Alarm::StoreDamaged { slot },
            Trouble::FileDamaged { reason } => Alarm::StoreFileDamaged { reason },
            Trouble::DeletesLost { partitions } => Alarm::StoreDeletesLost { partitions },
            Trouble::Conflicts { keys } => Alarm::StoreConflicts { keys },
            Trouble::Waiting { partitions, owners } => Alarm::StoreWaiting { partitions, owners },
            Trouble::Full(Room { disk_bytes, free_bytes, .. }) => {
                Alarm::StoreFull { disk_bytes, free_bytes }
            }
            Trouble::Clock { name, ahead_ms } => Alarm::StoreClock {
                name,
                by: Duration::from_millis(ahead_ms.unsigned_abs()),
                is_ahead: ahead_ms > 0,
            },
            Trouble::Outdated { records } => Alarm::StoreOutdated { records },
            Trouble::ForeignRing { id } => Alarm::StoreForeignRing { ring: format!("{id:016x}") },
        };
        let link = self.link.clone();
        self.tasks.spawn(async move {
            let _ = link.send_request(DriverRequest::Report(alarm)).await; // the node has ended
        });
    }
}

/// The store that a live node offers. The member has to come from the core, which shows all tags.
pub(super) fn offer_of(view: &View<'_>, member: &Member) -> Option<ring::Member> {
    let has_role = || Some(view.facts(member.id)?.proof.as_ref()?.certificate.has(Role::Store));
    let may = view.trust().is_none_or(|trust| !trust.requires) || has_role() == Some(true);
    let mut words = member.tag(STORE_TAG).filter(|_| may && is_live(member))?.split(' ');
    Some(ring::Member {
        id: StoreId(u64::from_str_radix(words.next()?, 16).ok()?),
        name: member.name.as_str().into(),
        zone: member.tag("zone").unwrap_or_default().into(),
        weight: words.next()?.parse::<u64>().ok()?.clamp(1, WEIGHT_MAX),
    })
}

fn in_words(overstep: Overstep) -> (&'static str, &'static str) {
    let no_store = "its certificate lacks the role store";
    match overstep {
        Overstep::Upkeep => ("a call for the upkeep of the store", no_store),
        Overstep::Answer => ("the answer of an owner", no_store),
        Overstep::Timestamp => {
            ("a write to the store", "it is stamped over an hour ahead: check its clock")
        }
        Overstep::NoLogin => ("a request to the store", crate::alarms::NO_LOGIN),
        Overstep::Ring => ("a ring", "its certificate lacks the role voter"),
    }
}

async fn follow_round_trips(link: WeakHandle, attached: Arc<Attached>) {
    sleep(MEETING_TIME).await;
    loop {
        let ring = attached.ring();
        let times = link.query(move |view| {
            let me = view.me().id;
            let rtt = |name: &str| Some(view.rtt(me, view.member(name)?.id)?.estimate);
            let members = ring.iter().flat_map(|ring| ring.members());
            members.map(|member| (member.name.clone(), rtt(&member.name))).collect()
        });
        let Ok(times) = times.await else { return };
        attached.inbox.push(Arrival::RoundTrips(times));
        sleep(ROUND_TRIP_PAUSE).await;
    }
}

const REFUSAL_PAUSE: Duration = Duration::from_secs(60);
const SPREADING_TIME: Duration = Duration::from_secs(10);
const ROUND_TRIP_PAUSE: Duration = Duration::from_secs(10);
