//! Membership and failure detection after SWIM (Das, Gupta, Motivala 2002).
//!
//! | file | what it does |
//! |---|---|
//! | `members` | decides which received records the member table admits |
//! | `installing` | writes a record into the table, and notifies watchers |
//! | `own_record` | changes, publishes and defends the record of this node |
//! | `forgetting` | drops members that have been gone for long |
//! | `removing` | removes members on the word of an operator |
//! | `joiners` | admits or refuses nodes that want to join |
//! | `sync` | compares the member table with that of a peer |
//! | `naming` | resolves name conflicts; retires identities that a new one replaces |
//! | `probing` | the life of a probe, from the choice of its target to its outcome |
//! | `pings`, `acks` | sends pings and answers them, in datagrams and over streams |
//! | `indirect` | asks helpers for pings, and helps others |
//! | `absence` | ends a probe at a closed port, or at another node |
//! | `tags` | changes the tags of this node, and finds room for those that report its condition |
//! | `diagnosing`, `lossy` | tells a closed UDP port, a cut link and lost packets apart |
//! | `sweep` | checks all members together on the small side of a cut |
//! | `recontact` | contacts lost members |
//! | `seeds` | keeps and contacts the seeds |
//! | `former_seeds` | decides which seeds may lead to another cluster |
//! | `silences` | feeds the view of how well this node is connected |
//! | `strangers` | decides whether an unknown node at a seed or a member's address belongs to this cluster |
//! | `unreachable`, `streams` | finds members that advertise a wrong address, or whose streams are blocked |
//! | `reaching` | asks members by the carrier and at the pace that `Reach` chooses |
//! | `detector` | connects the heartbeat detectors, which can replace the judgement of probes |
//! | `verdicts` | reads accusations, verdicts and refutations |
//! | `rulings` | brings evidence before the judge, and carries out its rulings |
//! | `relaying` | which accusations a relay of the broadcast tree forwards |
//! | `unconfirmed` | members that only this node considers failed |
//! | `avoiding` | names the suspects that lookups leave out |
//! | `outage` | what changes while many members are suspected at once |
//! | `vetting` | signs this node's record and accusations, and checks those of others |
//! | `flapping` | holds back the return of members that restart again and again |
//! | `partitions` | reports members that were lost together |
//! | `timing` | runs the housekeeping; adapts the timers to a start, a pause and new settings |
//! | `updates`, `report` | encodes updates for gossip; answers what operators ask |
//! | `past` | keeps recent suspicions and round trips for operators |

mod absence;
mod acks;
mod avoiding;
mod detector;
mod diagnosing;
mod flapping;
mod forgetting;
pub(crate) mod former_seeds;
mod indirect;
mod installing;
pub(crate) mod joiners;
mod lossy;
mod members;
mod naming;
mod outage;
pub(crate) mod own_record;
mod partitions;
pub(crate) mod past;
mod pings;
mod probing;
mod reaching;
mod recontact;
mod relaying;
mod removing;
pub(crate) mod report;
mod roster;
mod rulings;
mod seeds;
mod silences;
#[cfg(test)]
mod special_cases;
pub(crate) mod strangers;
mod streams;
mod sweep;
mod sync;
pub(crate) mod tags;
mod timing;
mod unconfirmed;
mod unreachable;
mod updates;
mod verdicts;
pub(crate) mod vetting;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::anti_entropy::mismatch::Mismatch;
use crate::base::hash::HashKey;
use crate::base::id::NodeId;
use crate::base::rng::Rng;
use crate::base::time::Time;
use crate::config::Config;
use crate::detection::coordinates::Coordinates;
use crate::detection::detours::Detours;
use crate::detection::freezes::Freezes;
use crate::detection::judge::Judge;
use crate::detection::local_health::LocalHealth;
use crate::detection::loss::LossMeter;
use crate::detection::message::{Fingerprints, put_accusation, put_verdict};
use crate::detection::pairing::Pairing;
use crate::detection::probe::{Probes, Purpose};
use crate::detection::reach::Reach;
use crate::detection::warm_up::WarmUp;
use crate::flow;
use crate::flow::aimd::SyncPace;
use crate::io::{CommandError, JoinFailure, MemberChange};
use crate::membership::facts::{FactStore, Facts};
use crate::membership::flaps::Flaps;
use crate::membership::record::{Accusers, Precedence, Standing, put_record};
use crate::membership::table::{ME, Slot, Table};
use crate::node::env::BytesFor;
use crate::node::env::Env;
use crate::node::env::Source;
use crate::node::gossip::rates::Limit;
use crate::node::gossip::{Gossip, GossipCx, Updates};
use crate::node::swim::detector::HeartbeatState;
use crate::node::swim::flapping::JointLosses;
use crate::node::swim::forgetting::Forgetting;
use crate::node::swim::partitions::Partitions;
use crate::node::swim::past::Past;
use crate::node::swim::recontact::Recontact;
use crate::node::swim::seeds::{Seed, SeedTurn};
use crate::node::swim::strangers::Occupants;
use crate::node::swim::sweep::Sweeper;
use crate::node::swim::sync::DISPUTE_DURATION;
use crate::node::swim::unconfirmed::Recheck;
use crate::node::swim::unreachable::Misses;
use crate::wire::codec::Decoded;
use crate::wire::packet::HEADER_BYTES;

/// The state of membership and failure detection.
pub(crate) struct Swim {
    table: Table,
    facts: FactStore,
    incarnation: u64,
    returned_at: u64,
    rng_probe: Rng,
    probes: Probes,
    next_probe: Time,
    pairing: Pairing,
    /// The next contact to lost members and seeds. Unlike `next_probe`, a node in bad local health
    /// does not delay it.
    next_contact: Time,
    /// Before this time, reports of unreachable members start no probe.
    next_reported_probe: Time,
    next_survey: Time,
    health: LocalHealth,
    heartbeats: HeartbeatState,
    coordinates: Coordinates,
    judge: Judge,
    sweeper: Sweeper,
    recheck: Recheck,
    recontact: Recontact,
    reach: Reach,
    detours: Detours,
    loss: LossMeter,
    /// The live peers that announce heavy loss.
    lossy: BTreeSet<NodeId>,
    own_tags: tags::OwnTags,
    partitions: Partitions,
    past: Box<Past>,
    flaps: Flaps,
    /// Flapping members that have returned lately, and until when lookups do without them.
    held_back: BTreeMap<NodeId, Time>,
    /// The retired identities that had announced their leave, while they are in the table.
    retired_after_leave: BTreeSet<NodeId>,
    joint_losses: JointLosses,
    freezes: Freezes,
    warm_up: WarmUp,
    forgetting: Forgetting,
    seeds: Vec<Seed>,
    seed_turn: SeedTurn,
    former: former_seeds::FormerSeeds,
    joining: Joining,
    /// How many members that were removed from the table may still be asked to announce themselves
    /// in this probe period.
    announcement_requests: usize,
    /// Live members that did not answer the last stream requests, and how many in a row.
    unanswered: BTreeMap<SocketAddr, u32>,
    /// The peers chosen last. The buffer is reused.
    picked: Vec<Slot>,
    unmet: roster::Unmet,
    silence_feed: silences::SilenceFeed,
    occupants: Occupants,
    misses: Misses,
    members_mismatch: Mismatch,
    /// The smoothed round trip over all peers, used for peers without a measurement.
    mean_rtt: Duration,
    synced: bool,
    /// A sync of members takes as long as an update to show in the fingerprints.
    members_pace: SyncPace,
    /// Until then, some member has an incarnation that one side rejects. Syncs cannot resolve that.
    disputed_until: Time,
    /// When to compare fingerprints with some peer, ahead of the regular probe.
    next_comparison: Time,
    /// The member that sent the last packet.
    sender: Slot,
    /// The facts whose signature was checked last.
    vetted: Option<Arc<Facts>>,
    /// Notices for the other components. The router delivers them.
    notices: Vec<MemberNotice>,
}

/// How far this node has come in joining its cluster.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Joining {
    pub is_searching: bool,
    /// No synced member has sent its list to the search yet.
    pub lacks_list: bool,
    /// Why a member refuses to admit this node. Until it is admitted, the node is no member and
    /// accepts no writes.
    pub refused: Option<JoinFailure>,
    /// The first address and why it does not answer, if none does.
    pub no_answer: Option<(Option<SocketAddr>, JoinFailure)>,
    /// A seed and why it has not admitted this node, if its data keeps it from starting a cluster.
    pub kept_out: Option<(Option<SocketAddr>, JoinFailure)>,
    /// The member that has admitted this node, while it is asked for later arrivals.
    pub admitted_by: Option<NodeId>,
}

/// What membership reads of the replicated state.
pub(crate) trait Replicated: Updates {
    /// The fingerprint of all entries and events.
    fn fingerprint(&self) -> u64;

    /// Whether there is any entry or tombstone.
    fn has_entries(&self) -> bool;

    /// The same without services, which belong to their members.
    fn has_shared_entries(&self) -> bool;

    /// The writers of the version vector.
    fn writers(&self) -> Vec<NodeId>;
}

/// What membership reads of the roll.
pub(crate) trait Electorate {
    /// The short ids of the members that count for a majority. There are none before the first roll.
    fn members(&self) -> &[u64];

    /// Whether this node is with most of them.
    fn is_held(&self, swim: &Swim) -> bool;

    /// Whether a member that is not live still counts.
    fn still_counts(&self, swim: &Swim, slot: Slot) -> bool;
}

impl Swim {
    /// `own` is the record of this node.
    pub(crate) fn new(
        config: &Config,
        id: NodeId,
        seed: &[u8; 32],
        own: (FactStore, Facts, Precedence),
        now: Time,
    ) -> Swim {
        let (facts, own, precedence) = own;
        // The first probe comes at a random time within the probe period, so that nodes do not
        // probe in lockstep.
        let mut rng_probe = Rng::fork(seed, "probe");
        let first = now + config.probe_period.mul_f64(rng_probe.unit());
        let key = HashKey::for_cluster(&config.cluster);
        Swim {
            table: Table::new(key, facts.intern(own), precedence),
            facts,
            incarnation: precedence.incarnation,
            returned_at: precedence.incarnation,
            rng_probe,
            probes: Probes::new(Rng::fork(seed, "probe numbers").u32() as u16),
            next_probe: first,
            pairing: Pairing::default(),
            next_contact: first,
            next_reported_probe: Time::ZERO,
            next_survey: Time::ZERO,
            health: LocalHealth::new(config.local_health_max),
            heartbeats: HeartbeatState::new(config, id, precedence.incarnation, seed, now),
            coordinates: Coordinates::new(seed),
            judge: Judge::new(id, now),
            sweeper: Sweeper::default(),
            recheck: Recheck::default(),
            recontact: Recontact::default(),
            reach: Reach::default(),
            detours: Detours::default(),
            loss: LossMeter::default(),
            lossy: BTreeSet::new(),
            own_tags: tags::OwnTags::default(),
            partitions: Partitions::new(),
            past: Box::default(),
            flaps: Flaps::default(),
            held_back: BTreeMap::new(),
            retired_after_leave: BTreeSet::new(),
            joint_losses: JointLosses::default(),
            freezes: Freezes::default(),
            warm_up: WarmUp::default(),
            forgetting: Forgetting::default(),
            seeds: Vec::new(),
            seed_turn: SeedTurn { next: 0, countdown: config.seed_every },
            former: former_seeds::FormerSeeds::default(),
            unmet: roster::Unmet::default(),
            silence_feed: silences::SilenceFeed::default(),
            joining: Joining::default(),
            announcement_requests: 0,
            unanswered: BTreeMap::new(),
            picked: Vec::new(),
            occupants: Occupants::default(),
            misses: Misses::default(),
            members_mismatch: Mismatch::default(),
            mean_rtt: Duration::ZERO,
            synced: true,
            members_pace: SyncPace::default(),
            disputed_until: Time::ZERO,
            next_comparison: Time::NEVER,
            sender: ME,
            vetted: None,
            notices: Vec::new(),
        }
    }

    /// Records that a sync found a member whose incarnation one side rejects as too high. The
    /// fingerprints differ for as long as that member lives, so syncs become rare. Gossip packets
    /// alone cannot cause this.
    pub(crate) fn on_disputed_member(&mut self, now: Time) {
        self.disputed_until = now + DISPUTE_DURATION;
    }

    /// When the next probe, heartbeat, suspicion or partition needs attention.
    #[inline]
    pub(crate) fn next_deadline(&self) -> Time {
        self.next_probe
            .min(self.next_contact)
            .min(self.heartbeats.next)
            .min(self.probes.next_deadline())
            .min(self.judge.next_deadline())
            .min(self.sweeper.next_deadline())
            .min(self.reach.next_deadline())
            .min(self.loss.next_deadline())
            .min(self.partitions.next_deadline())
            .min(self.next_comparison)
    }

    /// The context in which gossip sends the updates of this component and of `state`.
    pub(crate) fn gossip<'a>(
        &'a self,
        env: &'a mut Env,
        gossip: &'a mut Gossip,
        state: &'a dyn Updates,
    ) -> GossipCx<'a> {
        GossipCx { env, gossip, table: &self.table, members: self, state }
    }

    pub(crate) fn table(&self) -> &Table {
        &self.table
    }

    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Whether this node has synced with its cluster or started it. Before that, it does not
    /// acknowledge writes.
    pub(crate) fn is_synced(&self) -> bool {
        self.synced
    }

    /// Whether some seeds may still answer.
    pub(crate) fn is_searching(&self) -> bool {
        self.joining.is_searching
    }

    /// Whether this node knows only the few members that its search has met. The whole fleet may
    /// know the same few, so only the search asks them for anything.
    pub(crate) fn awaits_list(&self) -> bool {
        !self.synced && self.joining.lacks_list
    }

    pub(crate) fn set_synced(&mut self, synced: bool) {
        self.synced = synced;
    }

    pub(crate) fn set_joining(&mut self, joining: Joining) {
        self.joining = joining;
    }

    pub(crate) fn not_synced_error(&self) -> CommandError {
        let no_seed = |(addr, reason)| CommandError::NoSeed { addr, reason };
        let refused = self.joining.refused.map(CommandError::NotAdmitted);
        let kept_out = self.joining.kept_out.zip(self.protected_directory()).map(
            |((addr, reason), directory)| CommandError::OtherCluster {
                directory: directory.to_owned(),
                addr,
                reason,
            },
        );
        let no_answer = self.joining.no_answer.map(no_seed);
        refused.or(kept_out).or(no_answer).unwrap_or(CommandError::NotSynced)
    }

    /// The fingerprints of the member table and of the replicated state.
    pub(crate) fn fingerprints(&self, state: &dyn Replicated) -> Fingerprints {
        Fingerprints { members: self.table.fingerprint().low(), state: state.fingerprint() }
    }

    pub(crate) fn decode_facts(&self, bytes: &[u8]) -> Decoded<Arc<Facts>> {
        self.facts.decode(bytes)
    }

    pub(crate) fn has_notices(&self) -> bool {
        !self.notices.is_empty()
    }

    pub(crate) fn take_notices(&mut self) -> Vec<MemberNotice> {
        std::mem::take(&mut self.notices)
    }

    pub(crate) fn me(&self) -> &Arc<Facts> {
        self.table.facts(ME)
    }

    /// The address in the record of another member.
    pub(crate) fn address_of(&self, id: NodeId) -> Option<SocketAddr> {
        self.slot_of(id).filter(|&slot| slot != ME).map(|slot| self.table.addr(slot))
    }

    /// The slot of a member. The sender of the last packet is tried first, because most lookups are
    /// for it.
    pub(crate) fn slot_of(&self, id: NodeId) -> Option<Slot> {
        let sender = Some(self.sender);
        let is = |&slot: &Slot| self.table.in_use(slot) && self.table.id(slot) == id;
        sender.filter(is).or_else(|| self.table.find(id))
    }

    /// Writes what a ping tells its target about itself: that the target is considered retired, or
    /// any accusation.
    pub(crate) fn put_buddy_or_retired(&self, id: NodeId, out: &mut Vec<u8>) {
        let retired = self.probes.is_asked(id, Purpose::Retired);
        let Some(slot) = self.slot_of(id).filter(|_| retired) else {
            return self.put_buddy(id, out);
        };
        let Precedence { incarnation, sum, .. } = self.table.precedence(slot);
        let retired = Precedence::new(incarnation, Standing::Retired, sum);
        put_record(out, retired, &self.table.facts(slot).bytes, &Accusers::default());
    }

    pub(crate) fn put_member(&self, slot: Slot, out: &mut Vec<u8>) {
        let accusers = self.accusers_of(slot);
        let facts = &self.table.facts(slot).bytes;
        put_record(out, self.table.precedence(slot), facts, accusers);
    }

    /// Writes any accusation or verdict against the receiver, so that it can refute at once (the
    /// buddy system of Lifeguard).
    #[inline(always)] // once for each ping
    pub(crate) fn put_buddy(&self, id: NodeId, out: &mut Vec<u8>) {
        let Some(slot) = self.slot_of(id) else { return };
        if let Some(s) = self.judge.suspicion(slot) {
            if !self.is_suppressed_suspicion(&s.case.accusers) {
                put_accusation(out, id, s.case.incarnation, &s.case.accusers);
            }
        } else if self.table.standing(slot) == Standing::Failed {
            put_verdict(out, id, self.table.incarnation(slot), &Accusers::default(), 0);
        } else if self.table.standing(slot) != Standing::Alive {
            self.put_member(slot, out);
        }
    }

    /// Updates the smoothed round trip. A new measurement counts for an eighth.
    pub(crate) fn note_rtt(&mut self, rtt: Duration) {
        let usual = &mut self.mean_rtt;
        *usual = if usual.is_zero() { rtt } else { *usual * 7 / 8 + rtt / 8 };
    }

    /// How long an update normally takes to reach all members. Zero if gossip is turned off.
    pub(crate) fn spread_time(&self, config: &Config) -> Duration {
        if config.gossip { flow::spread_time(config, self.table.size()) } else { Duration::ZERO }
    }

    /// Schedules a comparison with a live peer for when pending updates should have arrived, for
    /// example after a join or while a partition heals, instead of waiting for the next probe.
    pub(crate) fn schedule_comparison(&mut self, config: &Config, now: Time) {
        let at = now + self.spread_time(config);
        self.next_comparison = self.next_comparison.min(at);
    }

    /// The member that has sent a packet, if the driver authenticated it or the packet comes from
    /// its address. This runs before the packet is verified, so only rate limits may rely on it.
    #[inline(always)] // once for each ping
    pub(crate) fn identify_sender(
        &mut self,
        from: SocketAddr,
        sealed_by: Option<NodeId>,
        bytes: &[u8],
        is_datagram: bool,
    ) -> Option<Slot> {
        let claimed = bytes
            .get(HEADER_BYTES - 16..HEADER_BYTES)
            .map(|id| NodeId(id.try_into().expect("16 bytes")));
        let slot = sealed_by.or(claimed).and_then(|id| self.table.find(id));
        let lives_there = |&slot: &Slot| {
            let known = self.table.addr(slot);
            // A stream comes from an ephemeral port, so only the IP address is compared.
            sealed_by.is_some() || known == from || !is_datagram && known.ip() == from.ip()
        };
        self.sender = slot.filter(|&slot| slot != ME).filter(lives_there)?;
        Some(self.sender)
    }

    /// The estimated one-way delay from this member: half of the round trip.
    pub(crate) fn one_way_delay(&self, sender: NodeId) -> Duration {
        let rtt = self.slot_of(sender).and_then(|slot| self.table.rtt(slot));
        rtt.map_or(self.mean_rtt, |(mean, _)| mean) / 2
    }
}

/// The swim component, and what it uses of the others.
pub(crate) struct SwimCx<'a> {
    pub env: &'a mut Env,
    pub gossip: &'a mut Gossip,
    pub swim: &'a mut Swim,
    pub counted: &'a dyn Electorate,
    pub state: &'a dyn Replicated,
}

/// Changes of members that concern other components, in the order in which they happened.
#[derive(Clone, Debug)]
pub(crate) enum MemberNotice {
    /// A new member uses this slot. An earlier member may have used it before.
    Added(Slot),
    /// This member may write from now on.
    MayWrite(NodeId),
    /// The notice carries the facts because the slot may have been reused since.
    Failed(Arc<Facts>),
    /// The member failed or left.
    Down(NodeId),
    /// The record of the member was removed from the table.
    Removed(NodeId),
    /// A live member has begun to sign without requiring signatures.
    Warns,
    /// Another live member has won the conflict over this node's name.
    NameLost(NodeId),
    /// The member was added, has come or gone, or runs as another process. It stands as failed also
    /// if only this node thinks so.
    Stands(Arc<Facts>, Standing),
    /// A new identity has replaced this one, which is not in the table.
    Replaced(NodeId),
    /// The member is gone for good, on the word of an operator or an authority.
    Released(NodeId),
    /// Watchers were told of such a change. Only a split policy needs this.
    Announced(MemberChange),
    /// This node has begun to look for its cluster, or its peers may no longer accept it.
    OwnStanding,
}

impl Swim {
    fn note_standing(&mut self, slot: Slot) {
        let is_lost = self.table.is_lost(slot);
        let standing = if is_lost { Standing::Failed } else { self.table.standing(slot) };
        self.notices.push(MemberNotice::Stands(Arc::clone(self.table.facts(slot)), standing));
    }

    /// Whether this node was admitted so recently that some members may not know it.
    pub(crate) fn is_newcomer(&self) -> bool {
        self.joining.admitted_by.is_some()
    }

    /// Whether this node broadcasts a new member. It does not if the member that admitted this node
    /// announced it, because nodes that joined there fetch such records themselves.
    pub(crate) fn broadcasts_newcomer(&self, via: Source) -> bool {
        match via {
            Source::Joining | Source::Tree(..) => false,
            Source::Gossip(from, _) => self.joining.admitted_by != Some(from),
            Source::Sync | Source::Own => true,
        }
    }
}

impl SwimCx<'_> {
    pub(crate) fn run_timers(&mut self) {
        self.run_probes();
        self.run_housekeeping();
        self.run_heartbeats();
        self.run_suspicions();
        self.run_sweep();
        self.run_errands();
        self.run_sample();
        self.run_partitions();
        self.run_comparison();
    }

    pub(crate) fn fingerprints(&self) -> Fingerprints {
        self.swim.fingerprints(self.state)
    }

    pub(crate) fn gossip(&mut self) -> GossipCx<'_> {
        self.swim.gossip(self.env, self.gossip, self.state)
    }

    /// Sends a packet of the failure detector, together with heartbeat counters and updates.
    #[inline(always)] // once for each ping
    pub(crate) fn send(&mut self, spent: BytesFor, start: usize, to: SocketAddr) {
        self.gossip().count_since(spent, start);
        self.piggyback_counters(start);
        self.gossip().fill_and_send(start, to);
    }

    /// Like `SwimCx::send`, but for the regular probes, which go to all zones. Updates are only
    /// added as often as gossip rounds would cross zones.
    pub(crate) fn send_probe(
        &mut self,
        spent: BytesFor,
        start: usize,
        (id, to): (NodeId, SocketAddr),
    ) {
        if self.swim.slot_of(id).is_some_and(|slot| self.swim.table.last_heard(slot).is_none()) {
            // Somebody may have invented this member to direct traffic at its address.
            self.gossip().count_since(spent, start);
            return self.gossip().send_bare(start, to);
        }
        if self.gossip.queue().is_empty() || self.gossip().crosses(id) {
            return self.send(spent, start, to);
        }
        self.gossip().count_since(spent, start);
        self.piggyback_counters(start);
        self.gossip().send_bare(start, to);
    }

    /// Whether the rate limit allows broadcasting a higher incarnation of this member.
    pub(crate) fn may_broadcast_incarnation(&mut self, slot: Slot) -> bool {
        let (config, now) = (&self.env.config, self.env.now.mono);
        let allowed = self.gossip.limits().try_take(Limit::Incarnations, slot, config, now);
        if !allowed {
            self.env.stats.limited_rises += 1;
            self.swim.members_pace.overrun();
        }
        allowed
    }
}
