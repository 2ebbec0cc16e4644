//! The state of this node, which its tasks share.

mod admission;
mod alarms;
mod answering;
mod by_partition;
mod calls;
mod clocks;
mod collecting;
mod confirming;
mod contest;
mod damage;
mod draining;
mod fetching;
mod fresh;
mod heartbeats;
mod hints;
mod holding;
mod interruptions;
mod lanes;
mod listing;
mod needs;
mod orders;
mod parking;
mod peers;
mod reservations;
mod rights;
mod shadows;
mod speeds;
mod splits;
mod standing;
mod stopwatch;
mod tasks;
mod together;
mod unfinished;
mod voting;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_proto::wire::record::Bytes;
use tidings_proto::{Now, Time};

use self::admission::Admission;
pub(crate) use self::admission::reservation_of;
use self::alarms::{Raised, Sightings};
use self::by_partition::ByPartition;
pub(crate) use self::calls::{Ask, Caller, Scope};
use self::calls::{Calls, Waiting};
use self::clocks::Clocks;
pub(crate) use self::clocks::OwnersTime;
use self::draining::Draining;
pub(crate) use self::draining::drain;
use self::fetching::Fetching;
use self::heartbeats::Heartbeats;
use self::hints::Hints;
use self::holding::Holding;
pub(crate) use self::interruptions::Interruption;
use self::interruptions::Interruptions;
use self::lanes::Lanes;
pub(crate) use self::lanes::{LaneId, Place, REST_MIN, Served, Turn, Weight};
pub(crate) use self::needs::Needs;
use self::orders::Orders;
pub(crate) use self::orders::{Stage, Term, Ticket};
use self::parking::Parking;
use self::peers::Peers;
use self::shadows::Shadows;
use self::speeds::Speeds;
use self::splits::Splits;
pub(crate) use self::standing::Standing;
#[cfg(feature = "_trials")]
pub use self::standing::vouched_time;
use self::tasks::Tasks;
pub(crate) use self::tasks::{Shared, Task, TaskId};
pub(crate) use self::unfinished::Arrival;
use self::unfinished::Unfinished;
use crate::ballot::Pledge;
use crate::config::Config;
use crate::io::{Command, Delegated, Disk, Level, Output, Refusal, Room, Silent, Stats, Trouble};
use crate::message::Mark;
use crate::record::{Edit, Stamp};
use crate::ring::{Layout, Member, Ring, Step, StoreId};
use crate::shelf::{Note, Shelf};
use crate::slot::Partition;

pub(crate) struct Node {
    pub(crate) config: Config,
    pub(crate) id: StoreId,
    pub(crate) now: Now,
    pub(crate) rng: Rng,
    pub(crate) ring: Option<Arc<Ring>>,
    pub(crate) shelf: Shelf,
    pub(crate) peers: Peers,
    pub(crate) speeds: Speeds,
    pub(crate) hints: Hints,
    pub(crate) shadows: Shadows,
    pub(crate) splits: Splits,
    pub(crate) orders: Orders,
    pub(crate) interruptions: Interruptions,
    pub(crate) tasks: Tasks,
    pub(crate) stats: Stats,
    pub(crate) outputs: Vec<Output>,
    /// The partitions that this node has to copy in the present epoch.
    pub(crate) to_copy: BTreeSet<Partition>,
    /// Whether it has compared sums with the other owners since its start.
    pub(crate) is_warm: bool,
    /// The members with which it could not do so yet. They may have writes that its disk has lost.
    pub(crate) unheard: BTreeSet<StoreId>,
    /// Whether it has compared all partitions with every owner, and so knows the latest fences.
    pub(crate) has_heard_all: bool,
    /// Until then, the present comparison waits for hints before it reads a slot.
    pub(crate) hints_due: Time,
    /// Whether another node has asked for a comparison.
    pub(crate) should_compare: bool,
    /// Whether other nodes take rings from this one.
    pub(crate) spreads_rings: bool,
    /// Edits that other nodes have sent, and that have no task yet.
    pub(crate) forwarded: Vec<(Caller, Bytes, Edit, Level)>,
    pub(crate) delegated: VecDeque<(Caller, Arc<Delegated>)>,
    /// Reads that their bundles have given up, with their ids and when they began.
    pub(crate) unconfirmed: VecDeque<(u64, Command, Time)>,
    pub(crate) admission: Admission,
    /// The calls to settle a mark that wait for `upkeep/vouch.rs`.
    pub(crate) settling: BTreeMap<Partition, (Caller, Mark)>,
    pub(crate) room: Room,
    /// Set while partitions have waited for other owners for some time.
    pub(crate) stuck: Option<Trouble>,
    /// What was wrong with the files, until all partitions are repaired.
    damage: Option<String>,
    /// Why commits fail, or why the files cannot be opened.
    disk_failure: Option<String>,
    raised: Raised,
    sightings: Sightings,
    /// Since the last alarm about that.
    forgotten_fences: usize,
    clocks: Clocks,
    draining: Draining,
    standings: Vec<Standing>,
    pledges: ByPartition<Pledge>,
    unfinished: Unfinished,
    holding: Holding,
    fetching: Fetching,
    parking: Parking,
    heartbeats: Heartbeats,
    calls: Calls,
    lanes: Lanes,
    waiting: Waiting,
    /// After a failed commit: when to try again.
    retry_commit: Option<Time>,
    started: Now,
    /// Whether it knew at its start that its disk may have gone back.
    is_restored: bool,
    last_stamp: u64,
    is_announced: bool,
    /// When the disk was last reported for a failed read.
    read_trouble: Option<Time>,
}

/// The version of what the store keeps on its disk.
const FORMAT: u64 = 1;
const COMMIT_RETRY: Duration = Duration::from_secs(1);
const TROUBLE_PAUSE: Duration = Duration::from_secs(10);

impl Node {
    pub(crate) fn open(
        config: Config,
        name: &str,
        mut rng: Rng,
        disk: Option<Box<dyn Disk>>,
        now: Now,
    ) -> io::Result<Node> {
        let is_restored = disk.as_ref().is_some_and(|it| config.assumes_restore || it.is_copy());
        let mut shelf = Shelf::open(disk)?;
        let id = identity(&mut shelf, &mut rng)?;
        let (ring, standings) = (shelf.note(Note::Ring)?, Standing::load(&mut shelf, &mut rng)?);
        let pledges = voting::load(&mut shelf)?;
        let mut node = Node {
            config,
            id,
            now,
            ring: None,
            unfinished: Unfinished::at_start(&pledges, now.mono),
            pledges,
            holding: Holding::default(),
            fetching: Fetching::default(),
            parking: Parking::default(),
            interruptions: Interruptions::default(),
            orders: Orders::default(),
            heartbeats: Heartbeats::default(),
            shadows: Shadows::load(&mut shelf)?,
            shelf,
            peers: Peers::new(name),
            speeds: Speeds::new(name),
            hints: Hints::default(),
            splits: Splits::default(),
            tasks: Tasks::default(),
            stats: Stats::default(),
            outputs: Vec::new(),
            to_copy: BTreeSet::new(),
            is_warm: false,
            unheard: BTreeSet::new(),
            has_heard_all: false,
            hints_due: Time::ZERO,
            started: now,
            is_restored,
            should_compare: false,
            spreads_rings: true,
            forwarded: Vec::new(),
            delegated: VecDeque::new(),
            unconfirmed: VecDeque::new(),
            admission: Admission::default(),
            settling: BTreeMap::new(),
            room: Room::default(),
            stuck: None,
            damage: None,
            disk_failure: None,
            raised: Raised::new(),
            sightings: Sightings::default(),
            forgotten_fences: 0,
            clocks: Clocks::default(),
            draining: Draining::default(),
            standings,
            calls: Calls::new(rng.u64() >> 16),
            lanes: Lanes::default(),
            waiting: Waiting::default(),
            retry_commit: None,
            last_stamp: 0,
            is_announced: false,
            read_trouble: None,
            rng,
        };
        node.resume(ring)?;
        Ok(node)
    }

    /// Goes on from what the disk holds.
    fn resume(&mut self, ring: Option<Arc<Ring>>) -> io::Result<()> {
        ring.into_iter().for_each(|ring| self.follow(ring));
        self.load_damage()?;
        if self.is_restored {
            self.mark_restored();
        }
        self.raise_alarms();
        Ok(())
    }

    /// Follows a later ring. No answer under it leaves before it is on the disk.
    pub(crate) fn adopt(&mut self, ring: Arc<Ring>) {
        match &self.ring {
            Some(own) if own.id != ring.id => self.report(Trouble::ForeignRing { id: ring.id }),
            Some(own) if !ring.supersedes(own) => {}
            _ => {
                self.shelf.set_note(Note::Ring, &ring);
                self.gain_partitions(&ring);
                self.keep_damaged_files(&ring);
                self.drop_pledges(&ring);
                // The owners that it has to hear may be others now.
                self.should_compare |= ring.epoch > 1;
                self.follow(ring);
            }
        }
    }

    /// A new owner lacks a partition until it has copied it. That is on the disk, because a node that
    /// is rolled back may never see the step in which it had to copy.
    fn gain_partitions(&mut self, ring: &Ring) {
        for partition in Partition::all().filter(|_| ring.epoch > 1) {
            if ring.owns(self.id, partition) && !self.standing(partition).is_owned {
                self.change(partition, |stored| {
                    stored.is_lacking = true;
                    stored.vouched = Mark::default();
                });
            }
        }
    }

    fn follow(&mut self, ring: Arc<Ring>) {
        // Owners that stay copy too, so that a change of the number of copies needs no other rule.
        let copies = |&partition: &Partition| {
            ring.step() == Some(Step::Copying)
                && ring.layout.owns(self.id, partition)
                && ring.moves(partition)
        };
        self.to_copy = Partition::all().filter(copies).collect();
        for (partition, standing) in Partition::all().zip(&mut self.standings) {
            standing.is_owned = ring.owns(self.id, partition);
        }
        self.outputs.push(Output::Adopted(Arc::clone(&ring)));
        self.shelf.set_ring_id(ring.id);
        self.ring = Some(ring);
        self.tasks.rouse();
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.ring.as_ref().map_or(0, |ring| ring.epoch)
    }

    pub(crate) fn awaits_migration(&self) -> bool {
        self.ring.as_ref().is_some_and(|ring| !ring.is_linearizable())
    }

    pub(crate) fn is_member(&self) -> bool {
        self.ring.as_ref().is_some_and(|ring| ring.members().any(|member| member.id == self.id))
    }

    /// The owners in this layout that gossip lists as failed.
    pub(crate) fn failed_owners<'a>(
        &self,
        layout: &'a Layout,
        partition: Partition,
    ) -> impl Iterator<Item = &'a Member> {
        layout.owners(partition).filter(|owner| self.peers.health(&owner.name).has_failed)
    }

    pub(crate) fn has_live_majority(&self, partition: Partition) -> bool {
        self.ring.iter().flat_map(|ring| ring.write_layouts()).all(|layout| {
            layout.copies() - self.failed_owners(layout, partition).count() >= layout.majority()
        })
    }

    /// A timestamp above `time`. It does not move this node's clock, so a wrong clock elsewhere
    /// affects only the keys that were written there.
    pub(crate) fn stamp_above(&mut self, time: u64) -> Stamp {
        let wall = tidings_proto::base::clocks::Hlc::new(self.clocks.wall_ms(self.now), 0).0;
        let was_set_back = self.last_stamp.saturating_sub(wall) >> 16 > 1000;
        self.last_stamp = if was_set_back { wall } else { wall.max(self.last_stamp + 1) };
        Stamp { time: self.last_stamp.max(time.saturating_add(1)), tie: self.rng.u64() }
    }

    /// The time of day of this node, unless most other clocks contradict it.
    pub(crate) fn usual_wall_ms(&self) -> u64 {
        self.clocks.wall_ms(self.now)
    }

    pub(crate) fn as_silent(&self, why: Refusal) -> Vec<Silent> {
        vec![Silent { name: self.peers.name().clone(), why }]
    }

    pub(crate) fn report(&mut self, trouble: Trouble) {
        self.outputs.push(Output::Trouble(trouble));
    }

    /// Uses the shelf, and reports it if the disk cannot be read.
    pub(crate) fn with_shelf<T>(
        &mut self,
        action: impl FnOnce(&mut Shelf) -> io::Result<T>,
    ) -> Result<T, Refusal> {
        let result = action(&mut self.shelf);
        if !self.shelf.damaged.is_empty() {
            self.take_damage();
            return Err(Refusal::Unready);
        }
        result.map_err(|error| {
            let is_new = self.read_trouble.is_none_or(|at| self.now.mono >= at + TROUBLE_PAUSE);
            if is_new && !self.has_disk_failed() {
                self.read_trouble = Some(self.now.mono);
                self.report(Trouble::Disk { reason: error.to_string() });
            }
            Refusal::Disk
        })
    }

    pub(crate) fn has_disk_failed(&self) -> bool {
        self.disk_failure.is_some()
    }

    pub(crate) fn end_commit(&mut self, result: Result<(), String>) {
        self.shelf.journal.end_commit(result.is_ok());
        self.speeds.own.end(self.now.mono);
        self.retry_commit = result.is_err().then_some(self.now.mono + COMMIT_RETRY);
        let had_failed = std::mem::replace(&mut self.disk_failure, result.err()).is_some();
        if had_failed != self.has_disk_failed() {
            self.raise_alarms();
            self.outputs.extend(had_failed.then_some(Output::Trouble(Trouble::DiskRecovered)));
        }
        self.send_waiting();
    }

    /// Moves the packets and the commit of this turn to `outputs`.
    pub(crate) fn end_turn(&mut self) {
        self.peers.drain(&mut self.outputs);
        let fetches = self.fetching.take(self.now.mono);
        self.outputs.extend((!fetches.is_empty()).then_some(Output::Fetch(fetches)));

        let is_due = self.shelf.journal.due <= self.now.mono || !self.waiting.is_empty();
        if is_due && self.retry_commit.is_none_or(|at| at <= self.now.mono) {
            self.retry_commit = self.retry_commit.map(|_| Time::NEVER);
            let bytes = self.shelf.journal.unwritten_bytes();
            if let Some(changes) = self.shelf.begin_commit() {
                self.speeds.own.begin(self.now.mono, bytes);
                self.outputs.push(Output::Persist(changes));
            }
        }
        self.speeds.own.look(self.now.mono);
        let is_durable =
            || self.shelf.journal.has_disk() && self.shelf.commit_of_note(Note::Id) == 0;
        if !self.is_announced && is_durable() {
            self.is_announced = true;
            self.outputs.push(Output::Opened(self.id));
        }
    }

    pub(crate) fn next_deadline(&self) -> Time {
        // A commit that is due already begins when the running one ends.
        let delayed = Some(self.shelf.journal.due).filter(|&due| due > self.now.mono);
        let commit =
            self.retry_commit.or(delayed).unwrap_or(Time::NEVER).min(self.speeds.own.next_look());
        let timers = self.tasks.next_deadline().min(self.calls.next_deadline());
        timers.min(commit).min(self.interruptions.next_search).min(self.parking.next_deadline())
    }
}

/// The id on the disk; a new one if the disk is empty.
fn identity(shelf: &mut Shelf, rng: &mut Rng) -> io::Result<StoreId> {
    let refused = |text| Err(io::Error::new(io::ErrorKind::InvalidData, text));
    match (shelf.note::<u64>(Note::Format)?, shelf.note(Note::Id)?) {
        (Some(FORMAT), Some(id)) => Ok(id),
        (None, None) => {
            let id = StoreId(rng.u64());
            shelf.set_note(Note::Format, &FORMAT);
            shelf.set_note(Note::Id, &id);
            Ok(id)
        }
        (Some(FORMAT) | None, _) => refused("the store has lost its format or its id".to_owned()),
        (Some(format), _) => {
            refused(format!("the store has format {format}: expected {FORMAT}, or a later release"))
        }
    }
}
