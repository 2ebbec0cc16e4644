//! One row for each alarm. Its level and its remedy are in the agent's table of problems.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::policy::Policy;
use crate::io::errors::put_attempt;
use crate::io::{JoinFailure, one_line};
use crate::limits::VALUE_BYTES_MAX;

alarms! {
    /// Two live members have the same name, and `loser` cannot stay in the cluster. If this node is
    /// the loser, it raises the alarm once more when it has left, and stops.
    NameConflict {
        /// The name that both claim.
        name: String,
        /// The member that keeps it.
        holder: NodeId,
        /// The member that has to stop.
        loser: NodeId,
    } = 0, "name_conflict" {
        text: match holder == loser {
            // A process that runs on a copy of a data directory.
            true => format!("two processes have the name {name:?} and the identity {holder}: \
                the later one cannot join"),
            false => format!("two live members are named {name:?}: {holder} keeps the name, \
                {loser} cannot join"),
        },
    }
    /// Another process uses, or may use, the identity of this node, or peers have seen more writes
    /// of it than it has itself. The driver draws a new identity and puts this one into `replaces`.
    IdentityTaken {
        /// The identity that this node gives up.
        id: NodeId,
    } = 1, "identity_taken" {
        text: format!("identity {id} is in use elsewhere, or its data directory was rolled back"),
    }
    /// None of the members that this node remembers answered when it started, so it continues
    /// alone with the data of its disk.
    Alone {
        /// The identity of this node.
        id: NodeId,
    } = 19, "alone" {
        text: "no known member answers: this node continues alone",
    }
    /// No seed answers, so this node is not ready. Contains the first seed and the reason; without an
    /// address, the name of a seed does not resolve.
    NoSeed {
        /// The first seed.
        addr: Option<SocketAddr>,
        /// Why it failed.
        reason: JoinFailure,
    } = 23, "no_seed" {
        text: fmt::from_fn(|f| {
            put_attempt(f, "no seed or known member answers: ", (*addr, *reason))
        }),
    }
    /// A write of this node has a timestamp that is ahead of the local wall clock by more than the
    /// bound.
    ClockAhead {
        /// How far it is ahead.
        by: Duration,
        /// The node that made the write.
        writer: NodeId,
    } = 2, "clock_ahead" {
        source: writer,
        text: format!("a write of {writer} is {by:.1?} ahead of this node's clock"),
    }
    /// A received incarnation was refused because it rose faster than a correct node raises it.
    IncarnationJump {
        /// The identity of the member.
        id: NodeId,
        /// The incarnation that this node knows.
        from: u64,
        /// The incarnation that it refused.
        to: u64,
    } = 3, "incarnation_jump" {
        source: id,
        text: format!("incarnation of {id} jumped from {from} to {to}: refused"),
    }
    /// A packet from this address says that this node accused a member, which it did not.
    ForgedAccusation {
        /// The name of the accused member.
        name: String,
        /// The address of the sender.
        from: SocketAddr,
    } = 15, "forged_accusation" {
        source: from.ip(),
        text: format!("a packet from {from} says that this node accused {name}, which is false"),
    }
    /// Two copies of one write have different values.
    TwoValues {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
        /// The node that made the write.
        writer: NodeId,
    } = 21, "two_values" {
        source: writer,
        text: format!("a write of {writer} to {} has two values", quoted(keyspace, key)),
    }
    /// More packets or requests arrive from this address than one sender may send.
    Flood {
        /// The address of the sender.
        from: SocketAddr,
    } = 22, "flood" {
        source: from.ip(),
        text: format!("too many packets arrive from {from} (the address may be forged): \
            the rest is dropped"),
    }
    /// This member answers over streams but not over datagrams.
    DatagramsBlocked {
        /// The name of the member.
        name: String,
    } = 4, "datagrams_blocked" {
        text: format!("{name} answers over TCP but not over UDP: check its firewall and its load"),
    }
    /// This member answers over datagrams but not over streams, so large values and syncs fail.
    StreamsBlocked {
        /// The name of the member.
        name: String,
    } = 17, "streams_blocked" {
        text: format!("{name} answers over UDP but not over TCP: large values and syncs fail; \
            open its gossip port for TCP, both ways"),
    }
    /// This member answers over streams again.
    StreamsRestored {
        /// The name of the member.
        name: String,
    } = 18, "streams_restored" {
        text: format!("{name} answers over TCP again"),
    }
    /// A member leaves and comes back so often that its returns are held back from now on.
    Flapping {
        /// The name of the member.
        name: String,
    } = 14, "flapping" {
        text: format!("{name} leaves and comes back too often: its returns are held back"),
    }
    /// This process did not run for some time.
    Paused {
        /// The length of the pause.
        lasted: Duration,
    } = 5, "paused" {
        text: format!("this process was paused for {lasted:.1?}"),
    }
    /// This node and a peer have equal version vectors but different entries. They compare all
    /// entries.
    StateFault {
        /// The identity of the peer.
        peer: NodeId,
    } = 6, "state_fault" {
        text: format!("same version vector as {peer} but different entries: comparing all"),
    }
    /// The data directory refused a write. The node refuses writes until it works again.
    DiskFailed = 7, "disk_failed" {
        text: "the data directory refused a write: writes are refused",
    }
    /// The data directory accepts writes again.
    DiskRecovered = 8, "disk_recovered" {
        text: "the data directory accepts writes again",
    }
    /// Packets of another cluster arrive.
    ForeignCluster {
        /// The address of the sender.
        from: SocketAddr,
    } = 9, "foreign_cluster" {
        text: format!("packets of another cluster arrive from {from}"),
    }
    /// A keyspace was declared in two ways; `stands` is the declaration that applies.
    PolicyConflict {
        /// The name of the keyspace.
        keyspace: String,
        /// The declaration that applies.
        stands: Policy,
    } = 10, "policy_conflict" {
        text: format!("keyspace {keyspace:?} has two declarations: {stands} applies"),
    }
    /// An entry in memory is corrupt. The node fetches it again.
    BitRot {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
    } = 11, "bit_rot" {
        text: format!("{} is corrupt in memory: fetching it again", quoted(keyspace, key)),
    }
    /// The corrupt entry was replaced by a peer's copy.
    BitRotMended {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
    } = 12, "bit_rot_mended" {
        text: format!("{} was repaired", quoted(keyspace, key)),
    }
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
    } = 20, "unknown_key" {
        source: from.ip(),
        text: {
            let uses = match key.as_str() {
                "plain" => "plaintext, which this node refuses".to_owned(),
                key => format!("the key {key}, which this node lacks"),
            };
            format!("{from} uses {uses} (count: {packets}; the address may be forged): \
                all members need the same `keyring`")
        },
    }
    /// Packets from this address cannot be decrypted although they name a key of this node, or
    /// another program sent them. `packets`: as in `UnknownKey`.
    BrokenPacket {
        /// The address of the sender.
        from: SocketAddr,
        /// The number of packets since the last alarm about this address.
        packets: u64,
    } = 24, "broken_packet" {
        source: from.ip(),
        text: format!("forged or corrupt packets arrive from {from} \
            ({packets}; the address may be forged)"),
    }
    /// This address opens connections, but does not prove that it has a key. Without encryption: it
    /// sends no whole request.
    UnprovenConnection {
        /// The address of the sender.
        from: SocketAddr,
        /// The number of connections since the last alarm about this address.
        connections: u64,
    } = 25, "unproven_connection" {
        source: from.ip(),
        text: format!("{from} opens connections but proves no key ({connections} times)"),
    }
    /// An entry from a peer was refused because this limit is reached. Replicas differ until there
    /// is capacity again.
    Full {
        /// What is limited.
        what: &'static str,
        /// The limit.
        max: usize,
    } = 16, "full" {
        text: format!("limit of {max} {what} reached: further ones are refused"),
    }
    /// The application's merge function for this keyspace failed on this key. The value was not
    /// changed.
    MergeHook {
        /// The name of the keyspace.
        keyspace: Arc<str>,
        /// The key.
        key: Arc<[u8]>,
        /// Why it failed.
        reason: Arc<str>,
    } = 13, "merge_hook" {
        text: format!("merging {}: {reason}", quoted(keyspace, key)),
    }
    /// A node was not admitted, because its version of the protocol is too old.
    OlderRelease {
        /// The address of the node.
        from: SocketAddr,
    } = 26, "older_release" {
        text: format!("{from} runs too old a release: upgrade it"),
    }
    /// Some records in the data directory could not be read at the start.
    Unreadable {
        /// Their number.
        records: usize,
    } = 27, "unreadable" {
        text: format!("skipped {records} corrupt records on disk"),
    }
    /// This node had no data and has started a cluster without a majority of its seeds. If the
    /// others run, there are two clusters until they meet. [`Config::seed_majority`] prevents this.
    ///
    /// [`Config::seed_majority`]: crate::config::Config::seed_majority
    StartedAlone {
        /// The seeds that have answered, including this node if it is one.
        answered: usize,
        /// The number of seeds.
        seeds: usize,
    } = 28, "started_alone" {
        text: format!("this node starts an empty cluster with only {answered} of {seeds} seeds: \
            if the others run, it lacks their data; seed_majority makes it wait"),
    }
    /// This node has no data and is not ready, because of [`Config::seed_majority`].
    ///
    /// [`Config::seed_majority`]: crate::config::Config::seed_majority
    TooFewSeeds {
        /// The seeds that have answered, including this node if it is one.
        answered: usize,
        /// The number of seeds.
        seeds: usize,
    } = 29, "too_few_seeds" {
        text: format!("this node has no data and reaches only {answered} of {seeds} seeds: \
            it waits for more than half of them (seed_majority)"),
    }
    /// This member is heard, but never answers at the address that it advertises.
    UnreachableAddress {
        /// The name of the member.
        name: String,
        /// The address in its record.
        addr: SocketAddr,
    } = 30, "unreachable_address" {
        text: format!("{name:?} is heard but never answers at {addr}: \
            check its `advertise` address and the firewalls on the way"),
    }
    /// A node of another cluster runs at a seed or at the address of a lost member. The clusters
    /// stay apart.
    Stranger {
        /// The name of that node.
        name: String,
        /// The address.
        addr: SocketAddr,
    } = 31, "stranger" {
        text: format!("{name:?} of another cluster runs at {addr}, which is a seed or was a \
            member: correct `join`, and give each cluster its own name (`cluster`). To move this \
            node there, empty its data directory. To merge, run `tidings join`"),
    }
    /// This voter has known no leader with a majority for some seconds.
    ConsensusNoQuorum {
        /// The names of the voters that do not answer.
        silent: Vec<String>,
    } = 32, "consensus_no_quorum" {
        text: {
            let names = Vec::from_iter(silent.iter().map(|name| format!("{name:?}"))).join(", ");
            let remedy = match silent.is_empty() {
                true => "check the network between the voters, and their disks".to_owned(),
                false => format!("start the voters {names}, or see `tidings consensus status`"),
            };
            format!("no leader has a majority, so strong requests fail: {remedy}")
        },
    }
    /// The leader has a majority, but has not heard from this voter for some seconds.
    ConsensusVoterSilent {
        /// The name of the voter.
        name: String,
    } = 33, "consensus_voter_silent" {
        text: format!("the voter {name:?} does not answer the leader: \
            start it, or replace it with `tidings consensus voters set`"),
    }
    /// The leader has put another voter in the place of one that was dead or wiped.
    ConsensusVoterReplaced {
        /// The name of the voter that was removed.
        old: String,
        /// The name of the voter that took its place.
        new: String,
    } = 34, "consensus_voter_replaced" {
        text: match old == new {
            true => format!("the voter {old:?} had lost its Raft log, and was admitted again: \
                check that its data directory outlasts a restart"),
            false => format!("the spare {new:?} has replaced the voter {old:?}: \
                start another spare with --voter"),
        },
    }
    /// A voter has lost entries that it had acknowledged, so its disk was rolled back.
    ConsensusVoterRolledBack {
        /// The name of the voter.
        name: String,
    } = 35, "consensus_voter_rolled_back" {
        text: format!("the voter {name:?} has lost entries or contradicts the leader, \
            so a disk was rolled back: see `tidings consensus status`"),
    }
    /// The cluster has a second Raft log, which this node refuses.
    ConsensusForeignLog {
        /// The id of that log.
        log: String,
    } = 36, "consensus_foreign_log" {
        text: format!("the cluster has a second Raft log, {log}, which this node refuses: \
            compare `tidings consensus status` on the agents, and keep one Raft log"),
    }
    /// The file of this voter cannot be read or written. Only consensus stops.
    ConsensusStorage {
        /// The file, and what failed.
        reason: String,
    } = 37, "consensus_storage" {
        text: format!("a file of the Raft log has failed: {reason}"),
    }
    /// Strong keys and sessions use nine tenths of their limit, or three quarters of what the
    /// memory of this voter can hold.
    ConsensusNearlyFull {
        /// Their size.
        bytes: u64,
    } = 38, "consensus_nearly_full" {
        subject: "",
        text: format!("strong keys and sessions take {} MiB, which is near their limit or that of \
            this voter's memory: delete keys that you do not need", bytes >> 20),
    }
    /// Gossip has a key under a strong prefix. Reads of strong keys do not show it.
    ConsensusHiddenKey {
        /// The first such key.
        key: Arc<[u8]>,
    } = 39, "consensus_hidden_key" {
        text: format!("gossip has the key {:?}, which a strong prefix hides: upgrade its writer \
            and give it the `strong` prefixes, then delete the gossip key",
            String::from_utf8_lossy(key)),
    }
    /// The files of the store cannot be read or written. Other owners serve the keys meanwhile.
    StoreDisk {
        /// What has failed.
        reason: String,
    } = 40, "store_disk" {
        text: format!("the store cannot use its disk: {reason}"),
    }
    /// Records of the store differ on disk from what was written. Repair restores them.
    StoreDamaged {
        /// Their slot.
        slot: u16,
    } = 41, "store_damaged" {
        text: format!("records of slot {slot} have changed on disk: check the disk"),
    }
    /// The store has missed a removal of tombstones, and has dropped what the other owners have deleted.
    StoreOutdated {
        /// The number of records that have lost something.
        records: u64,
    } = 42, "store_outdated" {
        text: format!("the store has missed deletes, and discarded {records} old records"),
    }
    /// The cluster has a second ring, which the store of this node refuses.
    StoreForeignRing {
        /// The id of that ring.
        ring: String,
    } = 43, "store_foreign_ring" {
        text: format!("the cluster has a second ring, {ring}, which this node refuses"),
    }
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
    } = 44, "uncertified" {
        source: name.clone().unwrap_or_else(|| from.ip().to_string()),
        text: format!("{} {} refused because {reason}", peer(name.as_deref(), from),
            if *is_refused { "is" } else { "would be" }),
    }
    /// A peer does not accept the certificate of this node, or this node has none.
    CertificateRefused {
        /// The address of the peer.
        by: SocketAddr,
        /// The cause and the remedy.
        reason: String,
    } = 45, "certificate_refused" {
        text: format!("{by} refuses this node because {reason}"),
    }
    /// The certificate of this node is in the last part of its life.
    CertificateExpires {
        /// The time that is left; zero if it has expired.
        left: Duration,
    } = 46, "certificate_expires" {
        subject: left.is_zero(),
        text: {
            let state = match left.as_secs() {
                0 => "has expired".to_owned(),
                seconds @ ..7200 => format!("expires in {seconds} s"),
                seconds @ ..172_800 => format!("expires in {} hours", seconds / 3600),
                seconds => format!("expires in {} days", seconds / 86_400),
            };
            format!("the certificate of this node {state}: \
                renew it with `tidings authority issue`, and replace its file")
        },
    }
    /// An authority has revoked the certificates of a name. That host still has the keyring.
    Revoked {
        /// The name.
        name: String,
    } = 47, "revoked" {
        text: format!("the certificate of {name:?} is revoked, but that host still has the \
            keyring: change its key"),
    }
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
    } = 48, "rejected" {
        source: sender.clone().unwrap_or_else(|| from.ip().to_string()),
        text: format!("rejected {what} from {}: {reason}", peer(sender.as_deref(), from)),
    }
    /// Packets or connections come from an address outside the allowed networks, or a member has one.
    NetworkRefused {
        /// The address.
        from: SocketAddr,
    } = 49, "network_refused" {
        source: from.ip(),
        text: format!("{} is outside the networks that gossip may use: \
            add its network to gossip_allow if it is a member", from.ip()),
    }
    /// A file of the store was damaged or missing. This member copies its partitions again, and
    /// counts in no quorum until then. It has the name of [`Alarm::StoreDamaged`].
    StoreFileDamaged {
        /// The file, and what was wrong with it.
        reason: String,
    } = 41, "store_damaged" {
        // The alarm outlasts a short repair, so its words have to hold afterwards too.
        text: format!("the store has found corruption in its files: {reason}"),
    }
    /// The disk of the store is nearly full, so this member takes deletes but no additions.
    StoreFull {
        /// The size of the store's files.
        disk_bytes: u64,
        /// What is left on their file system.
        free_bytes: u64,
    } = 50, "store_full" {
        subject: "",
        text: format!("the store refuses additions: its files take {} MiB, and {} MiB are free",
            disk_bytes >> 20, free_bytes >> 20),
    }
    /// This member has lost writes, and too few owners can give them back.
    StoreWaiting {
        /// The number of partitions in which it does not count.
        partitions: usize,
        /// The names of their owners that are silent or damaged.
        owners: Vec<String>,
    } = 51, "store_waiting" {
        subject: "",
        text: format!("the store cannot repair {partitions} partitions, because these owners are \
            unresponsive or corrupt: {}", owners.join(", ")),
    }
    /// Some deletes are known to no owner any more, so deleted keys may have returned.
    StoreDeletesLost {
        /// The number of partitions that this concerns.
        partitions: usize,
    } = 52, "store_deletes_lost" {
        text: format!("the latest writes of {partitions} partitions may be lost, and deleted keys \
            may have returned"),
    }
    /// A clock is far off, which shifts the deadlines of the keys that are written there.
    StoreClock {
        /// The name of the node with that clock.
        name: String,
        /// How far it is off.
        by: Duration,
        /// Whether it is ahead or behind.
        is_ahead: bool,
    } = 53, "store_clock" {
        subject: name,
        text: format!("the clock of {name} is {} s {}", by.as_secs(),
            if *is_ahead { "ahead" } else { "behind" }),
    }
    /// Too few owners of some partitions answer and count. The agent raises this.
    StoreNoQuorum {
        /// How many partitions have no quorum.
        partitions: usize,
        /// The members that do not answer or count.
        owners: Vec<String>,
    } = 54, "store_no_quorum" {
        subject: "",
        text: format!("{partitions} partitions of the store have no quorum without {}",
            owners.join(", ")),
    }
    /// Some partitions have a quorum, but not all of their copies. The agent raises this.
    StoreCopiesMissing {
        /// How many partitions lack a copy.
        partitions: usize,
        /// The members that do not answer or count.
        owners: Vec<String>,
    } = 55, "store_copies_missing" {
        subject: "",
        text: format!("{partitions} partitions of the store lack their copies on {}",
            owners.join(", ")),
    }
    /// The Redis port of the agent has refused a command that it does not support.
    RedisRefused {
        /// The names of the commands that it has refused lately.
        command: String,
    } = 56, "redis_refused" {
        subject: "",
        text: format!("the Redis port has refused {command}, which it does not support"),
    }
    /// The program from which the agent takes its seeds has failed.
    JoinCommandFailed {
        /// What went wrong.
        reason: String,
    } = 57, "join_command_failed" {
        text: format!("the program of join_command has failed: {reason}"),
    }
    /// The agent cannot read what a handler watches, or its program has failed.
    WatchFailed {
        /// What the handler watches.
        watch: String,
        /// What went wrong.
        reason: String,
    } = 58, "watch_failed" {
        subject: watch,
        text: format!("a handler cannot watch {watch}: {reason}"),
    }
    /// Records from an owner that was silent have replaced acknowledged writes, and may be older
    /// than these. The store keeps the writes until an operator has decided.
    StoreConflicts {
        /// The number of such keys at this member.
        keys: u64,
    } = 59, "store_conflicts" {
        subject: "",
        text: format!("records that may be older have replaced acknowledged writes; keys: {keys}"),
    }
    /// Another agent has not confirmed published messages in time, so they were given up.
    PubsubLost {
        /// The name of that agent.
        name: String,
        /// What went wrong.
        reason: String,
    } = 60, "pubsub_lost" {
        subject: name,
        text: format!("subscribers at {name:?} may have missed messages: {reason}"),
    }
    /// The Redis port has disconnected a subscriber that reads too slowly.
    PubsubSlowSubscriber = 61, "pubsub_slow_subscriber" {
        text: "a slow subscriber was disconnected",
    }
    /// This node will never deliver some user events, because no peer had them any more when it asked.
    EventsMissed {
        /// The name of their sender.
        from: String,
    } = 62, "events_missed" {
        text: format!("some events of {from:?} have expired or were lost in its crash, and will \
            not reach this node"),
    }
    /// The keys of this node have differed from those of its peers for long, and syncs do not help.
    Diverged {
        /// The name of the last peer that differed.
        peer: String,
    } = 63, "diverged" {
        subject: "",
        text: format!("the keys of this node keep differing from those of {peer:?} and others"),
    }
    /// Concurrent writes have made a value that merges larger than one write may. It is kept whole,
    /// but accepts only writes that shrink it.
    ValueOversized {
        /// The keyspace of the value.
        keyspace: Arc<str>,
        /// Its key.
        key: Arc<[u8]>,
        /// Its size.
        bytes: usize,
    } = 64, "value_oversized" {
        subject: quoted(keyspace, key),
        text: format!("concurrent writes have grown {} to {bytes} bytes, beyond the limit of \
            {VALUE_BYTES_MAX}", quoted(keyspace, key)),
    }
    /// Many pings get no answer while others do, so the port is open but packets are lost.
    PacketLoss {
        /// The member that many others keep missing. `None` if this node loses packets with many
        /// members, so that the fault is on its own host or in the whole network.
        name: Option<String>,
    } = 65, "packet_loss" {
        text: match name {
            Some(name) => format!("many packets to or from {name} are lost: \
                check its link and its load"),
            None => "many packets between this node and the others are lost: \
                check its link and the network".to_owned(),
        },
    }
    /// This node reaches a live member only through other members.
    LinkCut {
        /// The name of the member.
        name: String,
        /// The zone of this node and that of the member, if the cut is between these zones.
        zones: Option<(String, String)>,
    } = 66, "link_cut" {
        text: match zones {
            Some((own, other)) => format!("a network partition separates the zones {own:?} and \
                {other:?}: check the routes and firewalls between them"),
            None => format!("{name} answers other members but not this node: \
                check the routes and firewalls between the two"),
        },
    }
    /// A response of this live member began to arrive, but stalled or fell below 1 KiB a second.
    TransferSlow {
        /// The name of the member.
        name: String,
    } = 67, "transfer_slow" {
        text: format!("a transfer from {name} has stalled, or was slower than 1 KiB a second"),
    }
    /// A sorted set in the store is above 80 % of its size limit.
    LargeSortedSet {
        /// The hash slot of its key.
        slot: u16,
    } = 68, "large_sorted_set" {
        subject: "",
        text: format!("a sorted set in slot {slot} is above 80 % of its size limit"),
    }
    /// A sorted set in the store has refused members at its size limit.
    SortedSetFull {
        /// The hash slot of its key.
        slot: u16,
    } = 69, "sorted_set_full" {
        subject: "",
        text: format!("a sorted set in slot {slot} has refused members at its size limit"),
    }
}

fn quoted(keyspace: &str, key: &[u8]) -> String {
    format!("{:?}", format!("{keyspace}/{}", String::from_utf8_lossy(key)))
}

fn peer(name: Option<&str>, from: &SocketAddr) -> String {
    match name {
        Some(name) => format!("{name:?} at {from}"),
        None => format!("the node at {from}"),
    }
}
