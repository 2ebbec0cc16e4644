//! One row for each setting of the protocol, with its kind of value and its description.

use std::time::Duration;

use tidings_proto::config::{
    Avoidance, Broadcast, Damping, Detector, PeerChoice, ProbeOrder, Reconciliation, SplitPolicy,
    Zones,
};

use crate::{Setting, Written};

macro_rules! settings {
    ($($name:ident: $kind:ty => $about:literal),* $(,)?) => {
        &[$(Setting {
            name: stringify!($name),
            key: concat!("gossip.", stringify!($name)),
            about: $about,
            expected: <$kind as Written>::EXPECTED,
            read: |config, text| {
                config.$name = Written::read(text)?;
                Some(())
            },
            show: |config| Written::show(&config.$name),
            copy: |to, from| to.$name.clone_from(&from.$name),
            is_list: <$kind as Written>::IS_LIST,
        }),*]
    };
}

/// All settings but the cluster's name, and `durable`, which a data directory decides.
pub const SETTINGS: &[Setting] = settings! {
    probe_period: Duration =>
        "Each node probes one member in each period. A shorter one detects failures sooner, with \
         more traffic.",
    probe_timeout: Duration =>
        "How long a node waits for the answer to a ping before it tries other paths. Choose more \
         than the longest normal round trip. The upper bound is nine tenths of `probe_period`.",
    indirect_probes: usize =>
        "How many other members are asked to ping a member that has not answered.",
    stream_probe: bool =>
        "Whether a node also tries a TCP connection to a member that has not answered. Without \
         it, a killed process is detected as slowly as an unresponsive one.",
    pause_tolerated: Duration =>
        "A member that is unresponsive for a shorter time is not declared failed. A paused \
         process gets twice this time.",
    suspicion_alpha: f64 =>
        "Among n members, a suspicion lasts at least `suspicion_alpha * log10(n)` probe periods.",
    suspicion_beta: f64 =>
        "A suspicion that no other member confirms lasts this many times longer.",
    suspicion_confirmations: usize =>
        "This many confirmations shorten the suspicion to its minimum. In a small cluster, half \
         of the members always suffice, unless `accusers_required` is higher.",
    accusers_required: usize =>
        "How many members must accuse a member before it is declared failed. With 2, one badly \
         connected node cannot cause that alone.",
    witnesses: usize =>
        "How many members probe a suspect at once, and how many others each of them probes for \
         further deaths. With fewer, there is less traffic, and the decision comes later.",
    refused_wait: Duration =>
        "The time that a suspect has to refute the suspicion. It counts from the first refused \
         connection or, for an unresponsive suspect, from the last time that the node asks it \
         before declaring it failed. Choose more than two network delays.",
    local_health_max: u32 =>
        "A node that is itself overloaded or badly connected slows its probes by at most this \
         factor plus 1.",
    detector: Detector =>
        "The failure detector. All except `swim` cost traffic in proportion to the number of \
         members. If you change it, do so on all nodes within a few probe periods.",
    heartbeat_rounds: u32 =>
        "With the detector `heartbeat`, a member is suspected after this many probe periods \
         without a heartbeat.",
    heartbeat_fanout: usize =>
        "With any detector except `swim`, this many peers get the heartbeats in each probe \
         period.",
    phi_threshold: f64 =>
        "The level at which the `phi` detectors suspect a member. At level x, about one \
         heartbeat in 10^x causes a wrong suspicion.",
    phi_window: usize =>
        "How many past heartbeats the estimate of `phi` uses. Each takes 8 bytes for each \
         member. With fewer, the estimate adapts sooner.",
    phi_min_deviation: Duration =>
        "The least jitter that `phi` assumes. Choose more than a busy host has.",
    phi_pause: Duration =>
        "The time that `phi` adds to every detection.",
    tick: Duration =>
        "The interval between rounds of gossip. The tree waits up to five ticks between \
         retransmissions.",
    fanout: usize =>
        "How many peers a node sends gossiped updates to in each round. More peers spread an \
         update faster, with more duplicates.",
    eager_fanout: usize =>
        "The number of branches at each step of the tree within a zone, where 1 acts as 2. It is \
         also the number of peers that get a new gossiped update at once. A higher value saves \
         hops, and puts more load on the relays. If nodes have different values, fewer updates \
         share a packet.",
    batch: Duration =>
        "An idle node sends an update at once. Those that follow wait up to this long to share a \
         packet. In the tree, they wait at each hop, and the wait is a quarter of the round trip \
         if that is longer than `batch`.",
    transmit_factor: f64 =>
        "Among n members, each node sends a gossiped update `transmit_factor * log2(n + 1)` \
         times. With a lower value, more updates miss a member and have to be repaired by a \
         sync.",
    damping: Damping =>
        "When a node stops repeating a gossiped update. `sends` follows `transmit_factor`, while \
         `counter`, `coin` and `age` stop earlier and leave more for syncs to repair.",
    damping_threshold: u32 =>
        "With `damping = \"counter\"`, a node stops after this many duplicates. With `coin`, \
         each duplicate stops it with odds of one in this number. With `age`, it stops after \
         this many ticks.",
    pull_interval: Duration =>
        "With `broadcast = \"gossip\"`, keyspaces with the mode `pull` or `push-pull` ask a peer \
         at this interval. The tree ignores modes.",
    datagram_bytes: usize =>
        "The largest datagram. Choose the MTU of the path less 28 (IPv4) or 48 (IPv6).",
    changes_bytes: usize =>
        "The part of a datagram that gossiped updates may use; the tree fills whole datagrams. \
         The upper bound is 100 less than `datagram_bytes`.",
    burst_packets: usize =>
        "How many packets a node sends to a peer at once when it has a backlog. The tree starts \
         with this many. More may overflow receive buffers.",
    queue_max: usize =>
        "The capacity of each queue of updates, at about 60 bytes for each update. When unsent \
         updates fill half of it, the node applies back-pressure: writers wait, and events are \
         refused.",
    spread_target: Duration =>
        "The time within which gossiped updates should reach all nodes.",
    bytes_per_second: usize =>
        "The budget for the bytes that each node sends in a second.",
    aggregate_interval: Duration =>
        "The pace of aggregates. Among n members, a result is `8 + 3 ln(n)` of these intervals \
         old.",
    seed_every: u32 =>
        "The probe periods between attempts to contact the seeds that are not live members. \
         These contacts reunite a cluster after a partition. A seed that was lost in the last \
         minute is contacted more often.",
    recontacts: usize =>
        "How often per period the cluster as a whole tries to contact each failed member. With \
         0, only the seeds reunite a cluster after a partition.",
    cut_quiet: Duration =>
        "Members that are lost within this time of each other are reported as one event.",
    split_policy: SplitPolicy =>
        "Which side of a network partition may own shards or singletons. With `none`, no side \
         may. If you need a policy, take `keep-majority`.",
    split_quorum: usize =>
        "With `split_policy = \"static-quorum\"`, a side needs this many members. Choose more \
         than half of the cluster's largest size.",
    member_retention: Duration =>
        "How long failed and left members stay listed. A member's tag `member-retention` \
         shortens it for that member.",
    anti_entropy: bool =>
        "Whether syncs repair the differences between members. Turn it off only in tests.",
    gossip: bool =>
        "Whether the node sends updates. Turn it off only in tests.",
    flap_half_life: Duration =>
        "A member that fails three times within about this time is flapping, and its returns are \
         held back. 0 turns this off.",
    peer_allowance: u32 =>
        "How many bytes of redundant data a node accepts from one sender per second. It drops \
         further ones unread.",
    peer_writes: u32 =>
        "How many writes a node accepts from one member per second. Syncs bring the rest later. \
         Choose several times your busiest member's rate.",
    state_bytes_max: usize =>
        "The limit for the bytes of all keys and values, which take more memory than that. At \
         the limit, writes are refused. Services have a separate limit of the same size.",
    keyspace_bytes_max: usize =>
        "The limit for the bytes of the keys and values of one keyspace.",
    tombstone_bytes_max: usize =>
        "The memory for tombstones that wait for failed members. Beyond it, the oldest \
         tombstones are removed, and an older write that such a member holds can bring their \
         deleted keys back. With 0, tombstones never wait.",
    syncs_max: usize =>
        "How many syncs a node starts at the same time. With more, it catches up faster, and \
         puts more load on its peers.",
    reconciliation: Reconciliation =>
        "How a sync finds differences. `auto` is cheapest; `sketch`, `merkle` and `digest` are \
         for tests.",
    scrub_cycle: Duration =>
        "How often each entry in memory is checked for corruption. 0 turns this off.",
    event_window: Duration =>
        "How long events are kept for members that join later.",
    events_per_origin: usize =>
        "How many events are kept from each sender. They take at most 1 MiB, or this number \
         times 2 KiB if that is more. Below 64, connected members can miss events of a burst.",
    clock_bound: Duration =>
        "The tolerated clock skew. A clock that is further ahead raises the alarm `clock_ahead`.",
    gc_interval: Duration =>
        "How often tombstones are removed. 0 turns this off.",
    peer_choice: PeerChoice =>
        "How a node chooses the peers for gossiped updates. `uniform` is random, `shuffled` \
         prefers the peers that it has not contacted for longest, and `zoned` keeps most gossip \
         within a zone.",
    broadcast: Broadcast =>
        "Whether updates spread along a broadcast tree or by gossip.",
    hot_threshold: u32 =>
        "In a `hot` keyspace, a node that reads a key this often within `hot_window` receives \
         its new values first.",
    hot_window: Duration =>
        "For `hot_threshold`, a read counts half as much after this time.",
    hot_bias: f64 =>
        "The share of `eager_fanout` that goes directly to the frequent readers of a key.",
    hot_shed: usize =>
        "A reader with more pending updates than this is not preferred.",
    zone_crossing: f64 =>
        "With `peer_choice = \"zoned\"`, this share of the contacts still goes to other zones. A \
         lower value saves traffic and delays updates.",
    zones: Zones =>
        "The permitted values of this node's tag `zone`, such as `eu,us`. Without a list, any \
         value is permitted.",
    probe_order: ProbeOrder =>
        "`paired` probes every member in every period. With `random`, each node chooses by \
         itself whom to probe, as in SWIM.",
    avoid_suspects: Avoidance =>
        "`on` makes lookups leave out an unresponsive member before it is declared failed, and \
         `off` keeps it until then. `auto` means `on` if `pause_tolerated` is at most five \
         periods. So it means `off` with `wan`, and with `lan` if you tolerate more than 5 s.",
    compression: bool =>
        "Whether the node compresses the batches of updates, syncs, large values and copies for \
         other sites that it sends. With ACLs, keys are not compressed together.",
};
