//! The alarms: problems that an operator should look at.

mod text;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::JoinFailure;
use crate::base::id::NodeId;
use crate::base::policy::Policy;

/// A problem that an operator should look at.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Alarm {
    /// Two live members have the same name, and `loser` cannot stay in the cluster. If this node is
    /// the loser, it raises the alarm once more when it has left, and stops.
    NameConflict {
        /// The name that both claim.
        name: String,
        /// The member that keeps it.
        holder: NodeId,
        /// The member that has to stop.
        loser: NodeId,
    },
    /// Another process uses, or may use, the identity of this node, or peers have seen more writes
    /// of it than it has itself. The driver draws a new identity and puts this one into `replaces`.
    IdentityTaken {
        /// The identity that this node gives up.
        id: NodeId,
    },
    /// None of the members that this node remembers answered when it started, so it continues
    /// alone with the data of its disk.
    Alone {
        /// The identity of this node.
        id: NodeId,
    },
    /// No seed answers, so this node is not ready. Contains the first seed and the reason; without an
    /// address, the name of a seed does not resolve.
    NoSeed {
        /// The first seed.
        addr: Option<SocketAddr>,
        /// Why it failed.
        reason: JoinFailure,
    },
    /// A write of this node has a timestamp that is ahead of the local wall clock by more than the
    /// bound.
    ClockAhead {
        /// How far it is ahead.
        by: Duration,
        /// The node that made the write.
        writer: NodeId,
    },
    /// A received incarnation was refused because it rose faster than a correct node raises it.
    IncarnationJump {
        /// The identity of the member.
        id: NodeId,
        /// The incarnation that this node knows.
        from: u64,
        /// The incarnation that it refused.
        to: u64,
    },
    /// A packet from this address says that this node accused a member, which it did not.
    ForgedAccusation {
        /// The name of the accused member.
        name: String,
        /// The address of the sender.
        from: SocketAddr,
    },
    /// Two copies of one write have different values.
    TwoValues {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
        /// The node that made the write.
        writer: NodeId,
    },
    /// More packets or requests arrive from this address than one sender may send.
    Flood {
        /// The address of the sender.
        from: SocketAddr,
    },
    /// This member answers over streams but not over datagrams.
    DatagramsBlocked {
        /// The name of the member.
        name: String,
    },
    /// This member answers over datagrams but not over streams, so large values and syncs fail.
    StreamsBlocked {
        /// The name of the member.
        name: String,
    },
    /// This member answers over streams again.
    StreamsRestored {
        /// The name of the member.
        name: String,
    },
    /// A member leaves and comes back so often that its returns are held back from now on.
    Flapping {
        /// The name of the member.
        name: String,
    },
    /// This process did not run for some time.
    Paused {
        /// The length of the pause.
        lasted: Duration,
    },
    /// This node and a peer have equal version vectors but different entries. They compare all
    /// entries.
    StateFault {
        /// The identity of the peer.
        peer: NodeId,
    },
    /// The data directory refused a write. The node refuses writes until it works again.
    DiskFailed,
    /// The data directory accepts writes again.
    DiskRecovered,
    /// Packets of another cluster arrive.
    ForeignCluster {
        /// The address of the sender.
        from: SocketAddr,
    },
    /// A keyspace was declared in two ways; `stands` is the declaration that applies.
    PolicyConflict {
        /// The name of the keyspace.
        keyspace: String,
        /// The declaration that applies.
        stands: Policy,
    },
    /// An entry in memory is corrupt. The node fetches it again.
    BitRot {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
    },
    /// The corrupt entry was replaced by a peer's copy.
    BitRotMended {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
    },
    /// Packets or requests arrive that are encrypted with a key that this node does not hold, or in
    /// plaintext (`key` is `plain`). `packets`: how many came from this address since the last
    /// alarm about it.
    UnknownKey {
        /// The address of the sender.
        from: SocketAddr,
        /// The id of the key, or `plain`.
        key: String,
        /// The number of packets since the last alarm about this address.
        packets: u64,
    },
    /// Packets from this address cannot be decrypted although they name a key of this node, or
    /// another program sent them. `packets`: as in `UnknownKey`.
    BrokenPacket {
        /// The address of the sender.
        from: SocketAddr,
        /// The number of packets since the last alarm about this address.
        packets: u64,
    },
    /// This address opens connections, but does not prove that it has a key. Without encryption: it
    /// sends no whole request.
    UnprovenConnection {
        /// The address of the sender.
        from: SocketAddr,
        /// The number of connections since the last alarm about this address.
        connections: u64,
    },
    /// An entry from a peer was refused because this limit is reached. Replicas differ until there
    /// is capacity again.
    Full {
        /// What is limited.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// The application's merge function for this keyspace failed on this key. The value was not
    /// changed.
    MergeHook {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
        /// Why it failed.
        reason: Arc<str>,
    },
    /// A node was not admitted, because its version of the protocol is too old.
    OlderRelease {
        /// The address of the node.
        from: SocketAddr,
    },
    /// Some records in the data directory could not be read at the start.
    Unreadable {
        /// Their number.
        records: usize,
    },
    /// This node had no data and has started a cluster without a majority of its seeds. If the
    /// others run, there are two clusters until they meet. [`Config::seed_majority`] prevents this.
    ///
    /// [`Config::seed_majority`]: crate::config::Config::seed_majority
    StartedAlone {
        /// The seeds that have answered, including this node if it is one.
        answered: usize,
        /// The number of seeds.
        seeds: usize,
    },
    /// This node has no data and is not ready, because of [`Config::seed_majority`].
    ///
    /// [`Config::seed_majority`]: crate::config::Config::seed_majority
    TooFewSeeds {
        /// The seeds that have answered, including this node if it is one.
        answered: usize,
        /// The number of seeds.
        seeds: usize,
    },
    /// This member is heard, but never answers at the address that it advertises.
    UnreachableAddress {
        /// The name of the member.
        name: String,
        /// The address in its record.
        addr: SocketAddr,
    },
    /// A node of another cluster runs at a seed or at the address of a lost member. The clusters
    /// stay apart.
    Stranger {
        /// The name of that node.
        name: String,
        /// The address.
        addr: SocketAddr,
    },
    /// This voter has known no leader with a majority for some seconds.
    ConsensusNoQuorum {
        /// The names of the voters that do not answer.
        silent: Vec<String>,
    },
    /// The leader has a majority, but has not heard from this voter for some seconds.
    ConsensusVoterSilent {
        /// The name of the voter.
        name: String,
    },
    /// The leader has put another voter in the place of one that was dead or wiped.
    ConsensusVoterReplaced {
        /// The name of the voter that was removed.
        old: String,
        /// The name of the voter that took its place.
        new: String,
    },
    /// A voter has lost entries that it had acknowledged, so its disk was rolled back.
    ConsensusVoterRolledBack {
        /// The name of the voter.
        name: String,
    },
    /// The cluster has a second Raft log, which this node refuses.
    ConsensusForeignLog {
        /// The id of that log.
        log: String,
    },
    /// The file of this voter cannot be read or written. Only consensus stops.
    ConsensusStorage {
        /// The file, and what failed.
        reason: String,
    },
    /// Strong keys and sessions use nine tenths of their limit, or three quarters of what the
    /// memory of this voter can hold.
    ConsensusNearlyFull {
        /// Their size.
        bytes: u64,
    },
    /// Gossip has a key under a strong prefix. Reads of strong keys do not show it.
    ConsensusHiddenKey {
        /// The first such key.
        key: Arc<[u8]>,
    },
    /// The files of the store cannot be read or written. Other owners serve the keys meanwhile.
    StoreDisk {
        /// What has failed.
        reason: String,
    },
    /// Records of the store differ on disk from what was written. Repair restores them.
    StoreDamaged {
        /// Their slot.
        slot: u16,
    },
    /// The store has missed a removal of tombstones, and has dropped what the other owners have deleted.
    StoreOutdated {
        /// The number of records that have lost something.
        records: u64,
    },
    /// The cluster has a second ring, which the store of this node refuses.
    StoreForeignRing {
        /// The id of that ring.
        ring: String,
    },
    /// A peer has no valid certificate.
    Uncertified {
        /// The name that it states, if any.
        name: Option<String>,
        /// Its address.
        from: SocketAddr,
        /// The cause and the remedy.
        reason: String,
        /// Whether this node refuses it. With `signatures = warn` it does not.
        is_refused: bool,
    },
    /// A peer does not accept the certificate of this node, or this node has none.
    CertificateRefused {
        /// The address of the peer.
        by: SocketAddr,
        /// The cause and the remedy.
        reason: String,
    },
    /// The certificate of this node is in the last part of its life.
    CertificateExpires {
        /// The time that is left; zero if it has expired.
        left: Duration,
    },
    /// An authority has revoked the certificates of a name. That host still has the keyring.
    Revoked {
        /// The name.
        name: String,
    },
    /// A peer has sent something that its author has not signed, or that it may not do.
    Rejected {
        /// What it was, such as "a member record".
        what: &'static str,
        /// What was wrong with it.
        reason: String,
        /// The name of the peer, if it is a member.
        sender: Option<String>,
        /// Its address.
        from: SocketAddr,
    },
    /// Packets or connections come from an address outside the allowed networks, or a member has one.
    NetworkRefused {
        /// The address.
        from: SocketAddr,
    },
    /// A file of the store was damaged or missing. This member copies its partitions again, and
    /// counts in no quorum until then. It has the name of [`Alarm::StoreDamaged`].
    StoreFileDamaged {
        /// The file, and what was wrong with it.
        reason: String,
    },
    /// The disk of the store is nearly full, so this member takes deletes but no additions.
    StoreFull {
        /// The size of the store's files.
        disk_bytes: u64,
        /// What is left on their file system.
        free_bytes: u64,
    },
    /// This member has lost writes, and too few owners can give them back.
    StoreWaiting {
        /// The number of partitions in which it does not count.
        partitions: usize,
        /// The names of their owners that are silent or damaged.
        owners: Vec<String>,
    },
    /// Some deletes are known to no owner any more, so deleted keys may have returned.
    StoreDeletesLost {
        /// The number of partitions that this concerns.
        partitions: usize,
    },
    /// A clock is far off, which shifts the deadlines of the keys that are written there.
    StoreClock {
        /// The name of the node with that clock.
        name: String,
        /// How far it is off.
        by: Duration,
        /// Whether it is ahead or behind.
        is_ahead: bool,
    },
    /// Too few owners of some partitions answer and count. The agent raises this.
    StoreNoQuorum {
        /// How many partitions have no quorum.
        partitions: usize,
        /// The members that do not answer or count.
        owners: Vec<String>,
    },
    /// Some partitions have a quorum, but not all of their copies. The agent raises this.
    StoreCopiesMissing {
        /// How many partitions lack a copy.
        partitions: usize,
        /// The members that do not answer or count.
        owners: Vec<String>,
    },
    /// The Redis port of the agent has refused a command that it does not support.
    RedisRefused {
        /// The names of the commands that it has refused lately.
        command: String,
    },
    /// The program from which the agent takes its seeds has failed.
    JoinCommandFailed {
        /// What went wrong.
        reason: String,
    },
    /// The agent cannot read what a handler watches.
    WatchFailed {
        /// What the handler watches.
        watch: String,
        /// What went wrong.
        reason: String,
    },
    /// Records from an owner that was silent have replaced acknowledged writes, and may be older
    /// than these. The store keeps the writes until an operator has decided.
    StoreConflicts {
        /// The number of such keys at this member.
        keys: u64,
    },
    /// Another agent has not confirmed published messages in time, so they were given up.
    PubsubLost {
        /// The name of that agent.
        name: String,
        /// What went wrong.
        reason: String,
    },
    /// The Redis port has disconnected a subscriber that reads too slowly.
    PubsubSlowSubscriber,
    /// This node will never deliver some user events, because no peer had them any more when it asked.
    EventsMissed {
        /// The name of their sender.
        from: String,
    },
    /// The keys of this node have differed from those of its peers for long, and syncs do not help.
    Diverged {
        /// The name of the last peer that differed.
        peer: String,
    },
    /// Concurrent writes have made a value that merges larger than one write may. It is kept whole,
    /// but accepts only writes that shrink it.
    ValueOversized {
        /// The keyspace of the value.
        keyspace: Arc<str>,
        /// Its key.
        key: Arc<[u8]>,
        /// Its size.
        bytes: usize,
    },
    /// Many pings get no answer while others do, so the port is open but packets are lost.
    PacketLoss {
        /// The member that many others keep missing. `None` if this node loses packets with many
        /// members, so that the fault is on its own host or in the whole network.
        name: Option<String>,
    },
    /// This node reaches a live member only through other members.
    LinkCut {
        /// The name of the member.
        name: String,
        /// The zone of this node and that of the member, if the cut is between these zones.
        zones: Option<(String, String)>,
    },
    /// A response of this live member began to arrive, but stalled or fell below 1 KiB a second.
    TransferSlow {
        /// The name of the member.
        name: String,
    },
    /// A sorted set in the store is above 80 % of its size limit.
    LargeSortedSet {
        /// The hash slot of its key.
        slot: u16,
    },
    /// A sorted set in the store has refused members at its size limit.
    SortedSetFull {
        /// The hash slot of its key.
        slot: u16,
    },
}

impl Alarm {
    #[doc(hidden)]
    pub const KINDS: usize = 70;

    /// An alarm that is not raised again for this long has ended, unless its cause is known to last.
    #[doc(hidden)]
    pub const QUIET: Duration = Duration::from_secs(45);
}

/// Makes one exhaustive match of a table, which is too long for a function.
macro_rules! number_kinds {
    ($($alarm:pat => $kind:literal,)*) => {
        impl Alarm {
            /// A small number for each kind of alarm, so that each kind has its own rate limit.
            #[doc(hidden)]
            pub fn kind(&self) -> usize {
                match self {
                    $($alarm => $kind,)*
                }
            }
        }
    };
}

number_kinds! {
    Alarm::NameConflict { .. } => 0,
    Alarm::IdentityTaken { .. } => 1,
    Alarm::ClockAhead { .. } => 2,
    Alarm::IncarnationJump { .. } => 3,
    Alarm::DatagramsBlocked { .. } => 4,
    Alarm::Paused { .. } => 5,
    Alarm::StateFault { .. } => 6,
    Alarm::DiskFailed => 7,
    Alarm::DiskRecovered => 8,
    Alarm::ForeignCluster { .. } => 9,
    Alarm::PolicyConflict { .. } => 10,
    Alarm::BitRot { .. } => 11,
    Alarm::BitRotMended { .. } => 12,
    Alarm::MergeHook { .. } => 13,
    Alarm::Flapping { .. } => 14,
    Alarm::ForgedAccusation { .. } => 15,
    Alarm::Full { .. } => 16,
    Alarm::StreamsBlocked { .. } => 17,
    Alarm::StreamsRestored { .. } => 18,
    Alarm::Alone { .. } => 19,
    Alarm::UnknownKey { .. } => 20,
    Alarm::TwoValues { .. } => 21,
    Alarm::Flood { .. } => 22,
    Alarm::NoSeed { .. } => 23,
    Alarm::BrokenPacket { .. } => 24,
    Alarm::UnprovenConnection { .. } => 25,
    Alarm::OlderRelease { .. } => 26,
    Alarm::Unreadable { .. } => 27,
    Alarm::StartedAlone { .. } => 28,
    Alarm::TooFewSeeds { .. } => 29,
    Alarm::UnreachableAddress { .. } => 30,
    Alarm::Stranger { .. } => 31,
    Alarm::ConsensusNoQuorum { .. } => 32,
    Alarm::ConsensusVoterSilent { .. } => 33,
    Alarm::ConsensusVoterReplaced { .. } => 34,
    Alarm::ConsensusVoterRolledBack { .. } => 35,
    Alarm::ConsensusForeignLog { .. } => 36,
    Alarm::ConsensusStorage { .. } => 37,
    Alarm::ConsensusNearlyFull { .. } => 38,
    Alarm::ConsensusHiddenKey { .. } => 39,
    Alarm::StoreDisk { .. } => 40,
    Alarm::StoreDamaged { .. } | Alarm::StoreFileDamaged { .. } => 41,
    Alarm::StoreOutdated { .. } => 42,
    Alarm::StoreForeignRing { .. } => 43,
    Alarm::Uncertified { .. } => 44,
    Alarm::CertificateRefused { .. } => 45,
    Alarm::CertificateExpires { .. } => 46,
    Alarm::Revoked { .. } => 47,
    Alarm::Rejected { .. } => 48,
    Alarm::NetworkRefused { .. } => 49,
    Alarm::StoreFull { .. } => 50,
    Alarm::StoreWaiting { .. } => 51,
    Alarm::StoreDeletesLost { .. } => 52,
    Alarm::StoreClock { .. } => 53,
    Alarm::StoreNoQuorum { .. } => 54,
    Alarm::StoreCopiesMissing { .. } => 55,
    Alarm::RedisRefused { .. } => 56,
    Alarm::JoinCommandFailed { .. } => 57,
    Alarm::WatchFailed { .. } => 58,
    Alarm::StoreConflicts { .. } => 59,
    Alarm::PubsubLost { .. } => 60,
    Alarm::PubsubSlowSubscriber => 61,
    Alarm::EventsMissed { .. } => 62,
    Alarm::Diverged { .. } => 63,
    Alarm::ValueOversized { .. } => 64,
    Alarm::PacketLoss { .. } => 65,
    Alarm::LinkCut { .. } => 66,
    Alarm::TransferSlow { .. } => 67,
    Alarm::LargeSortedSet { .. } => 68,
    Alarm::SortedSetFull { .. } => 69,
}
