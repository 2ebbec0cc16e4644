//! How alarms are shown: a short name, the same in logs, status output, watches and documentation,
//! and a sentence.

use std::fmt;
use std::net::SocketAddr;

use super::Alarm;
use crate::base::id::NodeId;
use crate::io::errors::put_attempt;
use crate::io::one_line;
use crate::limits::VALUE_BYTES_MAX;

impl Alarm {
    /// Indexed by [`Alarm::kind`].
    #[doc(hidden)]
    pub const NAMES: [&'static str; Alarm::KINDS] = [
        "name_conflict",
        "identity_taken",
        "clock_ahead",
        "incarnation_jump",
        "datagrams_blocked",
        "paused",
        "state_fault",
        "disk_failed",
        "disk_recovered",
        "foreign_cluster",
        "policy_conflict",
        "bit_rot",
        "bit_rot_mended",
        "merge_hook",
        "flapping",
        "forged_accusation",
        "full",
        "streams_blocked",
        "streams_restored",
        "alone",
        "unknown_key",
        "two_values",
        "flood",
        "no_seed",
        "broken_packet",
        "unproven_connection",
        "older_release",
        "unreadable",
        "started_alone",
        "too_few_seeds",
        "unreachable_address",
        "stranger",
        "consensus_no_quorum",
        "consensus_voter_silent",
        "consensus_voter_replaced",
        "consensus_voter_rolled_back",
        "consensus_foreign_log",
        "consensus_storage",
        "consensus_nearly_full",
        "consensus_hidden_key",
        "store_disk",
        "store_damaged",
        "store_outdated",
        "store_foreign_ring",
        "uncertified",
        "certificate_refused",
        "certificate_expires",
        "revoked",
        "rejected",
        "network_refused",
        "store_full",
        "store_waiting",
        "store_deletes_lost",
        "store_clock",
        "store_no_quorum",
        "store_copies_missing",
        "redis_refused",
        "join_command_failed",
        "watch_failed",
        "store_conflicts",
        "pubsub_lost",
        "pubsub_slow_subscriber",
        "events_missed",
        "diverged",
        "value_oversized",
        "packet_loss",
        "link_cut",
        "transfer_slow",
        "large_sorted_set",
        "sorted_set_full",
    ];

    /// The kind of the alarm as logs and documents name it, such as `name_conflict`.
    pub fn name(&self) -> &'static str {
        Alarm::NAMES[self.kind()]
    }

    /// Tells the alarms of one kind apart. It stays the same while the numbers in the text change,
    /// and however a node that misbehaves varies what it sends.
    #[doc(hidden)]
    pub fn subject(&self) -> String {
        match self {
            Alarm::StoreClock { name, .. }
            | Alarm::PubsubLost { name, .. }
            | Alarm::WatchFailed { watch: name, .. } => name.clone(),
            Alarm::StoreNoQuorum { .. }
            | Alarm::StoreCopiesMissing { .. }
            | Alarm::StoreFull { .. }
            | Alarm::StoreWaiting { .. }
            | Alarm::StoreConflicts { .. }
            | Alarm::RedisRefused { .. }
            | Alarm::LargeSortedSet { .. }
            | Alarm::SortedSetFull { .. }
            | Alarm::Diverged { .. }
            | Alarm::ConsensusNearlyFull { .. } => String::new(),
            Alarm::ValueOversized { keyspace, key, .. } => quoted(keyspace, key),
            Alarm::CertificateExpires { left } => left.is_zero().to_string(),
            _ => self.source().unwrap_or_else(|| self.to_string()),
        }
    }

    /// Which address or node misbehaves, for alarms about misbehaviour.
    pub fn source(&self) -> Option<String> {
        match self {
            Alarm::Rejected { sender: Some(name), .. }
            | Alarm::Uncertified { name: Some(name), .. } => Some(name.clone()),
            Alarm::ForgedAccusation { from, .. }
            | Alarm::Rejected { from, .. }
            | Alarm::Uncertified { from, .. }
            | Alarm::NetworkRefused { from }
            | Alarm::Flood { from }
            | Alarm::UnknownKey { from, .. }
            | Alarm::BrokenPacket { from, .. }
            | Alarm::UnprovenConnection { from, .. } => Some(from.ip().to_string()),
            Alarm::TwoValues { writer, .. } | Alarm::ClockAhead { writer, .. } => {
                Some(writer.to_string())
            }
            Alarm::IncarnationJump { id, .. } => Some(id.to_string()),
            _ => None,
        }
    }
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&one_line(fmt::from_fn(|f| self.describe(f))))
    }
}

impl Alarm {
    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Alarm::NameConflict { name, holder, loser } => put_conflict(f, name, [*holder, *loser]),
            Alarm::NoSeed { addr, reason } => {
                put_attempt(f, "no seed or known member answers: ", (*addr, *reason))
            }
            Alarm::IdentityTaken { id } => write!(
                f,
                "identity {id} is in use elsewhere, or its data directory was rolled back"
            ),
            Alarm::Alone { .. } => {
                f.write_str("no known member answers: this node continues alone")
            }
            Alarm::ClockAhead { by, writer } => {
                write!(f, "a write of {writer} is {by:.1?} ahead of this node's clock")
            }
            Alarm::IncarnationJump { id, from, to } => {
                write!(f, "incarnation of {id} jumped from {from} to {to}: refused")
            }
            Alarm::DatagramsBlocked { name } => put_datagrams_blocked(f, name),
            Alarm::Flapping { name } => {
                write!(f, "{name} leaves and comes back too often: its returns are held back")
            }
            Alarm::Paused { lasted } => write!(f, "this process was paused for {lasted:.1?}"),
            Alarm::StateFault { peer } => {
                write!(f, "same version vector as {peer} but different entries: comparing all")
            }
            Alarm::OlderRelease { from } => write!(f, "{from} runs too old a release: upgrade it"),
            Alarm::Unreadable { records } => write!(f, "skipped {records} corrupt records on disk"),
            Alarm::DiskFailed => {
                f.write_str("the data directory refused a write: writes are refused")
            }
            Alarm::DiskRecovered => f.write_str("the data directory accepts writes again"),
            Alarm::ForeignCluster { from } => put_foreign(f, *from),
            Alarm::PolicyConflict { keyspace, stands } => {
                write!(f, "keyspace {keyspace:?} has two declarations: {stands} applies")
            }
            Alarm::BitRot { keyspace, key } => {
                write!(f, "{} is corrupt in memory: fetching it again", quoted(keyspace, key))
            }
            Alarm::BitRotMended { keyspace, key } => {
                write!(f, "{} was repaired", quoted(keyspace, key))
            }
            Alarm::ForgedAccusation { name, from } => {
                write!(f, "a packet from {from} says that this node accused {name}, which is false")
            }
            Alarm::UnknownKey { from, key, packets } => put_unknown_key(f, *from, key, *packets),
            Alarm::BrokenPacket { from, packets } => put_broken(f, *from, *packets),
            Alarm::UnprovenConnection { from, connections } => {
                write!(f, "{from} opens connections but proves no key ({connections} times)")
            }
            Alarm::Full { what, max } => {
                write!(f, "limit of {max} {what} reached: further ones are refused")
            }
            Alarm::StreamsBlocked { name } => put_streams_blocked(f, name),
            Alarm::TwoValues { keyspace, key, writer } => {
                write!(f, "a write of {writer} to {} has two values", quoted(keyspace, key))
            }
            Alarm::Flood { from } => put_flood(f, *from),
            Alarm::StreamsRestored { name } => write!(f, "{name} answers over TCP again"),
            Alarm::MergeHook { keyspace, key, reason } => {
                write!(f, "merging {}: {reason}", quoted(keyspace, key))
            }
            Alarm::StartedAlone { answered, seeds } => put_started_alone(f, *answered, *seeds),
            Alarm::TooFewSeeds { answered, seeds } => put_too_few_seeds(f, *answered, *seeds),
            Alarm::UnreachableAddress { name, addr } => put_unreachable(f, name, *addr),
            Alarm::Stranger { name, addr } => put_stranger(f, name, *addr),
            _ => self.describe_links(f),
        }
    }

    fn describe_links(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Alarm::PacketLoss { name: Some(name) } => {
                write!(f, "many packets to or from {name} are lost: check its link and its load")
            }
            Alarm::PacketLoss { name: None } => {
                f.write_str("many packets between this node and the others are lost: ")?;
                f.write_str("check its link and the network")
            }
            Alarm::TransferSlow { name } => {
                write!(f, "a transfer from {name} has stalled, or was slower than 1 KiB a second")
            }
            Alarm::LinkCut { zones: Some((own, other)), .. } => {
                write!(f, "a network partition separates the zones {own:?} and {other:?}: ")?;
                f.write_str("check the routes and firewalls between them")
            }
            Alarm::LinkCut { name, zones: None } => {
                write!(f, "{name} answers other members but not this node: ")?;
                f.write_str("check the routes and firewalls between the two")
            }
            _ => self.describe_consensus(f),
        }
    }

    fn describe_consensus(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Alarm::ConsensusNoQuorum { silent } if silent.is_empty() => {
                f.write_str("no leader has a majority, so strong requests fail: ")?;
                f.write_str("check the network between the voters, and their disks")
            }
            Alarm::ConsensusNoQuorum { silent } => {
                f.write_str("no leader has a majority, so strong requests fail: ")?;
                let names = Vec::from_iter(silent.iter().map(|name| format!("{name:?}")));
                write!(
                    f,
                    "start the voters {}, or see `tidings consensus status`",
                    names.join(", ")
                )
            }
            Alarm::ConsensusVoterSilent { name } => {
                write!(f, "the voter {name:?} does not answer the leader: ")?;
                f.write_str("start it, or replace it with `tidings consensus voters set`")
            }
            Alarm::ConsensusVoterReplaced { old, new } if old == new => {
                write!(f, "the voter {old:?} had lost its Raft log, and was admitted again: ")?;
                f.write_str("check that its data directory outlasts a restart")
            }
            Alarm::ConsensusVoterReplaced { old, new } => {
                write!(f, "the spare {new:?} has replaced the voter {old:?}: ")?;
                f.write_str("start another spare with --voter")
            }
            Alarm::ConsensusVoterRolledBack { name } => {
                write!(f, "the voter {name:?} has lost entries or contradicts the leader, ")?;
                f.write_str("so a disk was rolled back: see `tidings consensus status`")
            }
            Alarm::ConsensusForeignLog { log } => {
                write!(f, "the cluster has a second Raft log, {log}, which this node refuses: ")?;
                f.write_str(
                    "compare `tidings consensus status` on the agents, and keep one Raft log",
                )
            }
            Alarm::ConsensusStorage { reason } => {
                write!(f, "a file of the Raft log has failed: {reason}")
            }
            Alarm::ConsensusNearlyFull { bytes } => {
                write!(f, "strong keys and sessions take {} MiB, ", bytes >> 20)?;
                f.write_str("which is near their limit or that of this voter's memory: ")?;
                f.write_str("delete keys that you do not need")
            }
            Alarm::ConsensusHiddenKey { key } => {
                let key = String::from_utf8_lossy(key);
                write!(f, "gossip has the key {key:?}, which a strong prefix hides: ")?;
                f.write_str("upgrade its writer and give it the `strong` prefixes, then delete the gossip key")
            }
            _ => self.describe_store(f),
        }
    }

    fn describe_store(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Alarm::StoreDisk { reason } => {
                write!(f, "the store cannot use its disk: {reason}")
            }
            Alarm::StoreDamaged { slot } => {
                write!(f, "records of slot {slot} have changed on disk: check the disk")
            }
            Alarm::StoreOutdated { records } => {
                write!(f, "the store has missed deletes, and discarded {records} old records")
            }
            Alarm::StoreForeignRing { ring } => {
                write!(f, "the cluster has a second ring, {ring}, which this node refuses")
            }
            Alarm::StoreFileDamaged { reason } => {
                // The alarm outlasts a short repair, so its words have to hold afterwards too.
                write!(f, "the store has found corruption in its files: {reason}")
            }
            Alarm::StoreFull { disk_bytes, free_bytes } => write!(
                f,
                "the store refuses additions: its files take {} MiB, and {} MiB are free",
                disk_bytes >> 20,
                free_bytes >> 20
            ),
            Alarm::StoreWaiting { partitions, owners } => write!(
                f,
                "the store cannot repair {partitions} partitions, because these owners are \
                 unresponsive or corrupt: {}",
                owners.join(", ")
            ),
            Alarm::StoreDeletesLost { partitions } => write!(
                f,
                "the latest writes of {partitions} partitions may be lost, and deleted keys may have \
                 returned"
            ),
            Alarm::StoreConflicts { keys } => write!(
                f,
                "records that may be older have replaced acknowledged writes; keys: {keys}"
            ),
            Alarm::StoreClock { name, by, is_ahead } => {
                let side = if *is_ahead { "ahead" } else { "behind" };
                write!(f, "the clock of {name} is {} s {side}", by.as_secs())
            }
            _ => self.describe_agent(f),
        }
    }

    fn describe_agent(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Alarm::StoreNoQuorum { partitions, owners } => {
                let owners = owners.join(", ");
                write!(f, "{partitions} partitions of the store have no quorum without {owners}")
            }
            Alarm::StoreCopiesMissing { partitions, owners } => {
                let owners = owners.join(", ");
                write!(f, "{partitions} partitions of the store lack their copies on {owners}")
            }
            Alarm::RedisRefused { command } => {
                write!(f, "the Redis port has refused {command}, which it does not support")
            }
            Alarm::LargeSortedSet { slot } => {
                write!(f, "a sorted set in slot {slot} is above 80 % of its size limit")
            }
            Alarm::SortedSetFull { slot } => {
                write!(f, "a sorted set in slot {slot} has refused members at its size limit")
            }
            Alarm::PubsubLost { name, reason } => {
                write!(f, "subscribers at {name:?} may have missed messages: {reason}")
            }
            Alarm::PubsubSlowSubscriber => f.write_str("a slow subscriber was disconnected"),
            Alarm::EventsMissed { from } => {
                write!(
                    f,
                    "some events of {from:?} have expired or were lost in its crash, and will not reach this node"
                )
            }
            Alarm::Diverged { peer } => {
                write!(f, "the keys of this node keep differing from those of {peer:?} and others")
            }
            Alarm::ValueOversized { keyspace, key, bytes } => {
                write!(f, "concurrent writes have grown {} to {bytes} ", quoted(keyspace, key))?;
                write!(f, "bytes, beyond the limit of {VALUE_BYTES_MAX}")
            }
            Alarm::JoinCommandFailed { reason } => {
                write!(f, "the program of join_command has failed: {reason}")
            }
            Alarm::WatchFailed { watch, reason } => {
                write!(f, "a handler cannot watch {watch}: {reason}")
            }
            _ => self.describe_signatures(f),
        }
    }

    fn describe_signatures(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let peer = |name: &Option<String>, from| match name {
            Some(name) => format!("{name:?} at {from}"),
            None => format!("the node at {from}"),
        };
        match self {
            Alarm::Uncertified { name, from, reason, is_refused } => {
                let verb = if *is_refused { "is" } else { "would be" };
                write!(f, "{} {verb} refused because {reason}", peer(name, from))
            }
            Alarm::CertificateRefused { by, reason } => {
                write!(f, "{by} refuses this node because {reason}")
            }
            Alarm::CertificateExpires { left } => {
                match left.as_secs() {
                    0 => f.write_str("the certificate of this node has expired")?,
                    s @ ..7200 => write!(f, "the certificate of this node expires in {s} s")?,
                    s @ ..172_800 => {
                        write!(f, "the certificate of this node expires in {} hours", s / 3600)?;
                    }
                    s => write!(f, "the certificate of this node expires in {} days", s / 86_400)?,
                }
                f.write_str(": renew it with `tidings authority issue`, and replace its file")
            }
            Alarm::Revoked { name } => {
                write!(f, "the certificate of {name:?} is revoked, but that host still has the ")?;
                f.write_str("keyring: change its key")
            }
            Alarm::Rejected { what, reason, sender, from } => {
                write!(f, "rejected {what} from {}: {reason}", peer(sender, from))
            }
            Alarm::NetworkRefused { from } => {
                write!(f, "{} is outside the networks that gossip may use: ", from.ip())?;
                f.write_str("add its network to gossip_allow if it is a member")
            }
            other => f.write_str(other.name()),
        }
    }
}

fn quoted(keyspace: &str, key: &[u8]) -> String {
    format!("{:?}", format!("{keyspace}/{}", String::from_utf8_lossy(key)))
}

fn put_started_alone(f: &mut fmt::Formatter<'_>, answered: usize, seeds: usize) -> fmt::Result {
    write!(f, "this node starts an empty cluster with only {answered} of {seeds} seeds: ")?;
    f.write_str("if the others run, it lacks their data; seed_majority makes it wait")
}

fn put_too_few_seeds(f: &mut fmt::Formatter<'_>, answered: usize, seeds: usize) -> fmt::Result {
    write!(f, "this node has no data and reaches only {answered} of {seeds} seeds: ")?;
    f.write_str("it waits for more than half of them (seed_majority)")
}

fn put_unreachable(f: &mut fmt::Formatter<'_>, name: &str, addr: SocketAddr) -> fmt::Result {
    write!(f, "{name:?} is heard but never answers at {addr}: ")?;
    f.write_str("check its `advertise` address and the firewalls on the way")
}

fn put_stranger(f: &mut fmt::Formatter<'_>, name: &str, addr: SocketAddr) -> fmt::Result {
    write!(f, "{name:?} of another cluster runs at {addr}, which is a seed or was a member: ")?;
    f.write_str("correct `join`, and give each cluster its own name (`cluster`). ")?;
    f.write_str("To move this node there, empty its data directory. To merge, run `tidings join`")
}

fn put_conflict(
    f: &mut fmt::Formatter<'_>,
    name: &str,
    [holder, loser]: [NodeId; 2],
) -> fmt::Result {
    if holder == loser {
        // A process that runs on a copy of a data directory.
        return write!(
            f,
            "two processes have the name {name:?} and the identity {holder}: the later one cannot join"
        );
    }
    write!(f, "two live members are named {name:?}: {holder} keeps the name, {loser} cannot join")
}

fn put_datagrams_blocked(f: &mut fmt::Formatter<'_>, name: &str) -> fmt::Result {
    write!(f, "{name} answers over TCP but not over UDP: check its firewall and its load")
}

fn put_streams_blocked(f: &mut fmt::Formatter<'_>, name: &str) -> fmt::Result {
    write!(f, "{name} answers over UDP but not over TCP: large values and syncs fail; ")?;
    f.write_str("open its gossip port for TCP, both ways")
}

fn put_unknown_key(
    f: &mut fmt::Formatter<'_>,
    from: SocketAddr,
    key: &str,
    packets: u64,
) -> fmt::Result {
    match key {
        "plain" => write!(f, "{from} uses plaintext, which this node refuses")?,
        key => write!(f, "{from} uses the key {key}, which this node lacks")?,
    }
    write!(f, " (count: {packets}; the address may be forged)")?;
    f.write_str(": all members need the same `keyring`")
}

fn put_broken(f: &mut fmt::Formatter<'_>, from: SocketAddr, packets: u64) -> fmt::Result {
    write!(f, "forged or corrupt packets arrive from {from} ({packets}; the address may be forged)")
}

fn put_foreign(f: &mut fmt::Formatter<'_>, from: SocketAddr) -> fmt::Result {
    write!(f, "packets of another cluster arrive from {from}")
}

fn put_flood(f: &mut fmt::Formatter<'_>, from: SocketAddr) -> fmt::Result {
    write!(
        f,
        "too many packets arrive from {from} (the address may be forged): the rest is dropped"
    )
}
