//! Hard limits for everything that remote input or a user can make grow.
//!
//! The comment of each limit says what happens when it is reached. A "hole" is a received write
//! that is not stored: it is counted, the version vector does not cover it, and a later sync brings
//! it again.

use std::time::Duration;

/// The limits that a cluster can reach in ordinary use. They are in `Config` so that tests and the
/// simulator can lower them and reach them with small clusters; users cannot set them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// [`MEMBERS_MAX`].
    pub members: usize,
    /// [`KEYSPACES_MAX`].
    pub keyspaces: usize,
    /// [`ENTRIES_MAX`].
    pub entries: usize,
    /// [`VECTOR_ORIGINS_MAX`].
    pub writers: usize,
    /// [`VALUE_BYTES_MAX`], for mergeable values. The sizes in which they travel follow it.
    pub value_bytes: usize,
    /// The version of the protocol that the node announces, [`PROTOCOL`].
    pub protocol: u8,
    pub planted: Option<PlantedFault>,
}

/// A wrong rule, with which a test shows that the simulator would find it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedFault {
    /// A node takes itself for cut off whenever the roll has no majority.
    DiscoveryWaitsForVote,
    /// A node takes the things of failed members for free without their removal from the roll.
    TakesOverByOwnList,
    /// Each change of a member begins the waits for all lost members again.
    OneWaitForAllLosses,
    /// Lookups offer the last known instances for as long as their hosts are listed.
    GraceNeverEnds,
    /// A planned restart counts as a failure.
    PlannedRestartsFlap,
}

impl Limits {
    pub(crate) const DEFAULT: Limits = Limits {
        members: MEMBERS_MAX,
        keyspaces: KEYSPACES_MAX,
        entries: ENTRIES_MAX,
        writers: VECTOR_ORIGINS_MAX,
        value_bytes: VALUE_BYTES_MAX,
        protocol: PROTOCOL,
        planted: None,
    };

    /// [`MERGED_BYTES_MAX`].
    pub(crate) fn merged_bytes(&self) -> usize {
        self.value_bytes * (MERGED_BYTES_MAX / VALUE_BYTES_MAX)
    }

    /// [`STREAM_BYTES_MAX`], for responses with entries. A longer one travels in pieces.
    pub(crate) fn message_bytes(&self) -> usize {
        self.value_bytes * (STREAM_BYTES_MAX / VALUE_BYTES_MAX)
    }

    /// [`PAGE_BYTES`], for each of those pieces.
    pub(crate) fn piece_bytes(&self) -> usize {
        self.value_bytes / (VALUE_BYTES_MAX / PAGE_BYTES)
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits::DEFAULT
    }
}

/// The newest version of the protocol that this release understands. `design/protocol/versions.md`
/// says when to raise it.
pub const PROTOCOL: u8 = 5;
/// The oldest version that a live member may have. Stored records can have any.
pub const PROTOCOL_MIN: u8 = 5;
/// Bytes of a key, which is not empty. A write of a longer one is refused.
pub const KEY_BYTES_MAX: usize = 512;
/// Bytes of a value. A write of a longer one is refused. Concurrent writes can take a mergeable
/// value to any size; it then accepts only writes that shrink it.
pub const VALUE_BYTES_MAX: usize = 512 * 1024;
/// Bytes of a mergeable value that a request carries. A longer one travels only in responses.
pub const MERGED_BYTES_MAX: usize = 3 * VALUE_BYTES_MAX;
/// Bytes that an entry carries besides its value, including fields of later versions, which are
/// kept and forwarded. A packet with more is malformed.
pub const ENTRY_EXTRA_BYTES_MAX: usize = 4096;
/// Lifetime of an expiring entry in milliseconds: a year. A write with a longer one is refused.
pub const LIFETIME_MS_MAX: u64 = 366 * 86_400_000;
/// Bytes of a keyspace's name. A write with a longer one is refused.
pub const KEYSPACE_BYTES_MAX: usize = 64;
/// Keyspaces of one node that hold a value. Beyond it a write is refused, and a received entry is a
/// hole. As many keyspaces again may hold only deletes, so a delete frees capacity at once.
pub const KEYSPACES_MAX: usize = 1024;
/// Keys in one atomic write. A larger one is refused.
pub const WRITES_PER_COMMAND_MAX: usize = 64;
/// Bytes of a node's name. A node with a longer one does not start.
pub const NAME_BYTES_MAX: usize = 128;
/// Encoded bytes of all facts about a node (name, address, tags). A change beyond it is refused.
pub const FACTS_BYTES_MAX: usize = 768;
/// Tags of one node. A change beyond it is refused.
pub const TAGS_MAX: usize = 64;
/// The same two with the tags in which a node reports its condition. Such a record still fits the
/// smallest `changes_bytes`.
pub const LONG_FACTS_BYTES_MAX: usize = FACTS_BYTES_MAX + 192;
pub const LONG_TAGS_MAX: usize = TAGS_MAX + 8;
/// Bytes of a user event's name. A longer one is refused.
pub const EVENT_NAME_BYTES_MAX: usize = 128;
/// Bytes of a user event's payload. A longer one is refused.
pub const EVENT_PAYLOAD_BYTES_MAX: usize = 8 * 1024;
/// Bytes of a payload that fits one datagram. A longer one travels in parts.
pub const SMALL_EVENT_BYTES_MAX: usize = 700;
/// Parts of one event. A packet that names more is malformed.
pub const EVENT_PARTS_MAX: u8 = 9;
/// Events of which only some parts have arrived. Further ones are left to syncs.
pub const EVENTS_INCOMPLETE_MAX: usize = 1024;
/// Bytes of a node's own events that some member has not confirmed. Further ones wait.
pub const EVENT_LEAD_BYTES_MAX: usize = 512 * 1024;
/// Bytes of the events that wait so. A further one is refused as overloaded.
pub const EMITS_WAITING_BYTES_MAX: usize = 16 << 20;
/// Bytes of an entry's frame that gossip carries. A larger entry is advertised, and peers fetch it
/// over a stream.
pub const GOSSIP_BYTES_MAX: usize = 1000;
/// Announced keys that wait to be fetched, and as many services. A sync brings any further ones.
pub const ANNOUNCEMENTS_MAX: usize = 512;
/// Bytes of one stream message. A longer one closes the connection and is counted.
pub const STREAM_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Bytes of the responses that a node sends in pieces at one time, and of those that it receives.
/// A further one is left to a later sync. A single one may be longer.
pub const LONG_RESPONSES_BYTES_MAX: usize = 64 << 20;
/// How often a part of a transfer is repeated before the earlier parts are given up.
pub const REPEATS_MAX: u32 = 3;
/// Bytes after which a reply of records or entries is cut and continued in another one.
pub const PAGE_BYTES: usize = 256 * 1024;
/// The same for a page whose signatures the receiver checks.
pub const SIGNED_PAGE_BYTES: usize = 64 * 1024;
/// Signed documents, and those among them that are protected keyspaces. Further ones are refused.
pub const DOCUMENTS_MAX: usize = 2 * MEMBERS_MAX;
pub const PROTECTED_MAX: usize = 64;
/// Members in the table. Those that have failed or left make room for live ones. Further ones are
/// refused and counted.
pub const MEMBERS_MAX: usize = 100_000;
/// Members that one edition of the roll adds and removes, so that its proposal fits a datagram.
/// Further ones are left to the next edition.
pub const ROLL_CHANGE_MAX: usize = 96;
/// Entries with a value. Beyond it local writes are refused, and a received entry is a hole. As
/// many deletes again are kept.
pub const ENTRIES_MAX: usize = 10_000_000;
/// Members that can be preferred at once. A further one is refused. As many newcomers get direct
/// copies of updates; a further one replaces the oldest.
pub const PREFERRED_MAX: usize = 16;
/// Keys whose reads a node counts. A further one replaces the key with the fewest reads.
pub const READS_COUNTED_MAX: usize = 256;
/// Hot keys whose readers a node remembers, and readers of each: 100 KiB. A further one replaces
/// the one that was not reported for the longest time; updates still reach that one at random.
pub const HOT_KEYS_MAX: usize = 64;
pub const HOT_READERS_MAX: usize = 64;
/// Updates kept for members that pull. A further one replaces the oldest, which a sync then brings.
pub const RECENT_UPDATES_MAX: usize = 64;
/// Probes in flight: a node's own, those as a witness, and those as a helper. A further one is not
/// started.
pub const PROBES_MAX: usize = 256;
/// Accusers kept for one suspicion. Further ones are ignored.
pub const ACCUSERS_MAX: usize = 8;
/// Suspicions at once. A further accusation is counted and dropped; probing finds the failure
/// again.
pub const SUSPICIONS_MAX: usize = 4096;
/// Verdicts whose evidence `tidings why` can print. A further one replaces the oldest.
pub const EVIDENCE_MAX: usize = 1024;
/// Suspicions that `tidings why` can list, of all members. A further one replaces the oldest.
pub const PAST_SUSPICIONS_MAX: usize = 1024;
/// Those of one member. A further one replaces its oldest.
pub const PAST_SUSPICIONS_OF_MEMBER_MAX: usize = 32;
/// Round trips of single probes that wait for a reader. A further one replaces the oldest.
pub const ROUND_TRIPS_MAX: usize = 16;
/// Requests in flight from this node. A further one is not started.
pub const REQUESTS_MAX: usize = 64;
/// Writers named as the causes of one write, about 20 bytes each. With more, the write says "many",
/// and a receiver applies it only after a complete sync with a node that has it.
pub const CAUSES_MAX: usize = 32;
/// Entries held back until their causes have been applied, and their bytes. Beyond it an entry
/// received by gossip is a hole. Entries of a sync are applied as they come, and causal keyspaces
/// cannot be read until the sync is complete.
pub const HELD_MAX: usize = 65_536;
pub const HELD_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Dots of overwritten entries that travel with the entry that replaced them. The oldest beyond it
/// are left to syncs.
pub const SUPERSEDED_MAX: usize = 16;
/// Departed writers that one fold removes from a value. Further ones are left to the next.
pub const FOLDED_MAX: usize = 64;
/// What a tombstone counts towards `tombstone_bytes_max` besides its key.
pub const TOMBSTONE_OVERHEAD_BYTES: usize = 400;
/// Earlier writes that a delta of a mergeable value can remove. Beyond it the whole value is sent.
pub const DELTA_REMOVED_MAX: usize = 128;
/// Bytes of a delta that combines several writes. Beyond it the oldest write is left out.
pub const DELTA_BYTES_MAX: usize = 800;
/// Deltas kept while gossip sends them. Beyond it one is dropped, and the whole value is sent
/// instead.
pub const DELTAS_KEPT_MAX: usize = 1024;
/// Reads and writes that wait until this node has applied all writes of their session. A further
/// one is refused as busy.
pub const READERS_WAITING_MAX: usize = 1024;
/// Local writes that wait for the disk. A further one is refused as busy.
pub const PENDING_WRITES_MAX: usize = 4096;
/// Further ones that may wait if their keyspace has room of its own, as that of services has.
pub const PENDING_RESERVE: usize = 256;
/// Events of one origin that wait for an earlier event. A further one is dropped, and a sync brings
/// it again.
pub const EVENTS_WAITING_MAX: usize = 512;
/// Bytes of updates that wait to be sent to one member along the broadcast tree. Further ones are
/// left to syncs, and the member is bypassed. Of updates that pack well, four times as many may wait.
pub const LINK_BYTES_MAX: usize = 1 << 20;
/// Updates about members and services for which such a link has room even then.
pub const LINK_URGENT_MAX: usize = 1024;
/// Packets to one member that wait for their acknowledgements. Further updates wait.
pub const LINK_PACKETS_MAX: usize = 64;
/// Bytes of the frames that one packet of the tree unpacks to. A packet with more is dropped.
pub const BATCH_BYTES_MAX: usize = 64 * 1024;
/// Updates in such a packet. Further ones take the next.
pub const BATCH_UPDATES_MAX: usize = 128;
/// Bytes of received datagrams that wait for an overloaded node. Further ones are dropped, but
/// probes have an eighth more.
pub const BACKLOG_BYTES_MAX: usize = 4 << 20;
/// Bytes that wait for all members together. Beyond it a node declines to forward, and its own
/// updates wait. Beyond twice as many, updates are left to syncs.
pub const RELAY_BYTES_MAX: usize = 16 << 20;
/// Updates that a relay remembers to have forwarded, about 60 bytes each. A further one replaces
/// the oldest.
pub const FORWARDED_MAX: usize = 32_768;
/// Identities of departed members that are remembered after their records are deleted, so that a
/// peer with an old record does not bring them back.
pub const REMOVED_MEMBERS_MAX: usize = 8192;
/// Seeds.
pub const SEEDS_MAX: usize = 64;
/// Peers for which a node remembers its position in their apply order, and how they answer
/// requests. A further one replaces the oldest; the next sync with that one starts from the
/// beginning.
pub const CURSORS_MAX: usize = 256;
/// Senders whose events are remembered. Events of further ones are dropped and counted.
pub const EVENT_ORIGINS_MAX: usize = 20_000;
/// Garbage-collected senders whose last delivered event is remembered, in case they return. A
/// further one replaces the oldest.
pub const REMOVED_EVENT_ORIGINS_MAX: usize = 4096;
/// Writers in a version vector, 19 bytes each in every sync. Entries of further ones are holes.
/// From half of it on, departed writers are removed early.
pub const VECTOR_ORIGINS_MAX: usize = 65_536;
/// Events in all windows together, and their bytes. Beyond it, the oldest are dropped.
pub const EVENTS_KEPT_MAX: usize = 131_072;
/// Bytes of one sender's window, for each of its `events_per_origin`, but for at least 512. Beyond
/// it, the oldest events are dropped.
pub const WINDOW_BYTES_PER_EVENT: usize = 2048;
/// Senders with a partly used allowance, 12 bytes for each and each kind of allowance. Further ones
/// share one.
pub const BUCKETS_MAX: usize = 65_536;
/// Allowances for senders whose address belongs to no member. A hash of the address chooses one.
pub const UNKNOWN_SENDERS_MAX: u32 = 64;
/// Names that flapped recently, 40 bytes each. Changes of further ones are not suppressed.
pub const FLAPPERS_MAX: usize = 1024;
/// Records of members under one name, including replaced identities. Further ones are refused and
/// counted.
pub const SAME_NAME_MAX: usize = 64;
/// Elements listed for a range of the hash tree that cannot be divided further. Only a flood of
/// colliding hashes reaches it; the rest is left out. Other sync methods are not affected.
pub const WALK_LEAF_MAX: usize = 4096;
/// Ranges visited in one comparison of two hash trees. Beyond it the comparison ends, because
/// another method is cheaper.
pub const WALK_SPANS_MAX: usize = 1 << 18;
/// Differences found in one comparison of two hash trees. Beyond it the comparison ends, because
/// another method is cheaper.
pub const WALK_FOUND_MAX: usize = 1 << 18;
/// Bytes of one Bloom filter, with ten bits for each entry. A larger set is divided into ranges
/// with a filter each.
pub const FILTER_BYTES_MAX: usize = 1 << 20;
/// Receipts that users wait for at once. A further one is refused as busy.
pub const RECEIPTS_MAX: usize = 256;
/// Members tracked for all receipts together. A receipt that needs more is refused as busy.
pub const RECEIPT_ANSWERS_MAX: usize = 2_000_000;
/// Answers pending for members that wait for a write. A further question is counted and dropped;
/// the member asks again.
pub const PENDING_ANSWERS_MAX: usize = 4096;
/// Bytes of a flag's name. A longer one is refused.
pub const FLAG_NAME_BYTES_MAX: usize = 128;
/// Bytes of a flag's value. A longer one is refused.
pub const FLAG_VALUE_BYTES_MAX: usize = 16 * 1024;
/// Bytes of the reason for stopping a stage. A longer one is refused.
pub const FLAG_REASON_BYTES_MAX: usize = 256;
/// Flags. Beyond it a change is refused. Received flags are kept, and users read about the excess
/// at every write to a flag.
pub const FLAGS_MAX: usize = 10_000;
/// Stages that this node would stop by itself. Further ones are left to other members.
pub const STAGES_WATCHED_MAX: usize = 256;
/// Departed writers that were removed from the version vector. They are remembered so that a member
/// that was away does not bring back their deleted keys. A further one replaces the oldest.
pub const PRUNED_MAX: usize = 16_384;
/// Runs of applied writes that a node names in addition to its version vector. The rest counts as
/// not applied, so a member that was away can bring back a deleted key among them.
pub const APPLIED_RUNS_MAX: usize = 8192;
/// Writes that lost against concurrent ones and that a node can still show. A further one replaces
/// the oldest.
pub const CONFLICTS_MAX: usize = 1024;
/// Deletes whose author a node can still name, about 200 bytes each. A further one replaces the
/// oldest.
pub const DELETES_MAX: usize = 8192;
/// Bytes of their keys. Beyond it, the oldest are dropped too.
pub const DELETED_KEY_BYTES_MAX: usize = 1 << 20;
/// Bytes kept of the value of such a write. A longer one is cut, and its full length is kept.
pub const CONFLICT_VALUE_BYTES_MAX: usize = 4096;
/// Bytes of an aggregate's name. A longer one is refused.
pub const AGGREGATE_NAME_BYTES_MAX: usize = 64;
/// The magnitude of a contribution. Larger ones are refused, because the variance needs the sum of
/// the squares of all members, which must stay finite.
pub const AGGREGATE_VALUE_MAX: f64 = 1e150;
/// Aggregates of one node. A further one is refused; an exchange about it is counted and dropped.
pub const AGGREGATES_MAX: usize = 64;
/// Peers with which one epoch of an aggregate exchanges values. A further one receives no answer.
pub const AGGREGATE_PEERS_MAX: usize = 1024;

/// How long a leaving node tries to hand its data over without progress. It then leaves all the same.
pub const HANDOVER_MAX: Duration = Duration::from_secs(4);
/// The same while a member answers. Docker kills a container ten seconds after SIGTERM.
pub(crate) const HANDOVER_WITH_PROGRESS_MAX: Duration = Duration::from_secs(8);
/// Bytes of local writes that no other member has confirmed, on the slowest link and on the fastest.
/// Further writers wait.
pub(crate) const UNCONFIRMED_BYTES_MIN: usize = 1 << 20;
pub(crate) const UNCONFIRMED_BYTES_MAX: usize = 64 << 20;
/// Elements that one request can make a node encode into symbols. For more, the node answers with
/// fewer symbols, and the peer asks for smaller ranges.
pub const CODED_ELEMENTS_MAX: usize = 65_536;
/// Changes to the live entries that are not yet part of the set used for syncs. Beyond it the set
/// takes them in; larger batches are cheaper for each change.
pub const LIVE_CHANGES_MAX: usize = 512;
/// Coded symbols in one answer. The peer asks again for more.
pub const SYMBOLS_MAX: usize = 16_384;
/// Entries requested by fingerprint in one request. A request with more is malformed.
pub const WANTS_MAX: usize = 4_096;
/// Differences that one sync holds at once. It fetches them before it looks for further ones.
pub const DIFFERENCES_MAX: usize = 65_536;
/// Requests of one sync. Beyond it the sync ends; the entries received so far stay, and the next
/// sync continues.
pub const SYNC_REQUESTS_MAX: u32 = 10_000;
/// Entries checked for memory corruption in one step. If more are due, a cycle takes longer than
/// configured.
pub const SCRUB_STEP_MAX: usize = 4_096;
/// Corrupt entries that wait to be fetched again. The next cycle finds further ones again.
pub const CORRUPTED_MAX: usize = 256;
/// Peers remembered because a sync with them made no progress. A further one replaces the one
/// with the lowest identity.
pub const BACKOFFS_MAX: usize = 256;
