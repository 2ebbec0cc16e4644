//! Every key of a scenario file. The parser accepts these, and the manual is generated from them.

use Omitted::{Is, Required, Unset};

#[derive(Clone, Copy, Debug)]
pub struct Key {
    pub name: &'static str,
    pub takes: &'static str,
    pub omitted: Omitted,
    pub meaning: &'static str,
}

/// What applies if a file lacks a key.
#[derive(Clone, Copy, Debug)]
pub enum Omitted {
    Unset,
    Required,
    Is(&'static str),
}

/// The key that says what an `[[at]]` does, and the keys that go with it.
#[derive(Clone, Copy, Debug)]
pub struct Verb {
    pub key: Key,
    pub options: &'static [Key],
    /// Whether it accepts `for`.
    pub can_be_undone: bool,
}

macro_rules! keys {
    ($($name:literal: $takes:literal, $omitted:expr, $meaning:literal;)*) => {
        [$(Key { name: $name, takes: $takes, omitted: $omitted, meaning: $meaning }),*]
    };
}

macro_rules! verbs {
    ($($name:literal: $takes:literal, can_be_undone: $undone:literal, $meaning:literal
        { $($options:tt)* }
    )*) => {
        [$(Verb {
            key: Key { name: $name, takes: $takes, omitted: Unset, meaning: $meaning },
            options: &keys! { $($options)* },
            can_be_undone: $undone,
        }),*]
    };
}

/// The top level.
pub const TOP: [Key; 20] = keys! {
    "seed": "a whole number, 0 or more", Is("1"),
        "The seed of all random numbers. `--seed` overrides it.";
    "nodes": "1 to 20,000, or `[[nodes]]` tables", Required,
        "The number of nodes, which are named `n0`, `n1` and so on, or groups of nodes.";
    "profile": "`\"local\"`, `\"lan\"` or `\"wan\"`", Is("`\"lan\"`"),
        "The profile that gives all nodes their settings.";
    "config": "a path, relative to the scenario file", Unset,
        "The settings file of an agent, to use instead of a profile.";
    "settings": "a table", Unset,
        "Changes to the gossip settings of the profile, such as `settings = { fanout = 4, tick = \
         \"100ms\" }`.";
    "durable": "true or false", Is("false; with `config`, true unless its `data_dir` is `off`"),
        "Whether nodes have a disk, and acknowledge a write only when it is stored.";
    "signatures": "`\"off\"` or `\"require\"`", Is("`\"off\"`"),
        "With `\"require\"`, each node has a certificate, and signs its record and its services.";
    "keyspaces": "a table", Unset,
        "The keyspaces that the first node declares at the start, such as `keyspaces.kv.kind = \
         \"set\"`.";
    "start": "`\"converged\"` or `\"join\"`", Is("`\"converged\"`"),
        "Whether the nodes know each other from the start, or have to join.";
    "join_every": "a duration", Is("`\"20ms\"`"),
        "With `start = \"join\"`, the time between the starts of two nodes. With 0, all start at \
         once.";
    "join_through": "nodes", Is("the first two"), "The nodes through which the others join.";
    "duration": "`\"1ms\"` to `\"24h\"`", Required, "The length of the run in virtual time.";
    "sample": "at least `\"10ms\"` and a 100,000th of `duration`", Is("`\"1s\"`"),
        "The interval between measurements of the cluster.";
    "record": "`\"summary\"` or `\"events\"`", Is("`\"summary\"`"),
        "With `\"events\"`, the output has a line of JSON for each event of each node.";
    "checks": "true or false", Is("true"), "Whether the invariants of the protocol are checked.";
    "network": "a table", Unset, "The latency, the losses and the regions of the network.";
    "at": "`[[at]]` tables", Unset, "The actions and faults of the run.";
    "expect": "a table", Unset, "The results that the run has to show.";
    "remedy": "a table of changed keys", Unset,
        "`sim run` runs the scenario a second time with these changes. `sim sweep` ignores them.";
    "sweep": "a table", Unset,
        "The combinations of values that `sim sweep` runs. `sim run` ignores them.";
};

/// `[network]`.
pub const NETWORK: [Key; 13] = keys! {
    "latency": "a duration, `{ uniform = [\"1ms\", \"5ms\"] }` or `{ exponential = [\"1ms\", \
        \"5ms\"] }`",
        Is("uniform from 0.2 to 0.8 ms"),
        "The delay in one direction. For `exponential`, give the minimum delay, and the mean of \
         what is added to it.";
    "loss": "a probability", Is("0"),
        "The probability that a packet is lost. A datagram is then gone, and a stream sends the \
         data again after 200 ms, then 400 ms, and so on.";
    "duplication": "a probability", Is("0"), "The probability that a datagram arrives twice.";
    "reordering": "a probability", Is("0"), "The probability that a datagram arrives late.";
    "reordered_by": "a duration above 0", Is("`\"50ms\"`"), "The longest delay of a late datagram.";
    "corruption": "a probability", Is("0"),
        "The probability that a datagram arrives with one bit changed.";
    "stream_bytes_per_second": "a whole number above 0", Is("100,000,000"),
        "The speed of one stream.";
    "region": "`[[network.region]]` tables", Unset,
        "The regions. The delay between two of them follows from their distance.";
    "one_way": "a table of lines such as `\"eu us\" = \"40ms\"`", Unset,
        "The delay between two regions, in place of the one that follows from their distance.";
    "jitter": "a number, 0 or more", Is("0.02"),
        "The mean random extra delay between regions, as a share of the delay.";
    "stretch": "a number above 0", Is("1.4"),
        "The length of a route, relative to the shortest distance.";
    "unreachable": "true or false", Is("true"),
        "Whether a datagram to a host without a process is reported as refused. Connections are \
         refused either way, so `false` does not simulate an unresponsive host.";
    "disk_latency": "a duration", Is("`\"2ms\"`"), "The time of a write to disk.";
};

/// `[[network.region]]`.
pub const REGION: [Key; 2] = keys! {
    "name": "text", Required,
        "The name by which `[[nodes]]` and a selection such as `\"region eu\"` refer to the \
         region.";
    "at": "latitude and longitude in degrees, such as `[50.1, 8.7]`", Unset,
        "The place of the region. It is required unless `one_way` has the delay.";
};

/// `[[nodes]]`.
pub const GROUP: [Key; 10] = keys! {
    "name": "1 to 64 letters, digits, `-` and `_`", Required,
        "The name of the group. The nodes of `web` are `web0`, `web1` and so on.";
    "count": "1 to 20,000", Is("one node, whose name has no number"), "The number of nodes.";
    "profile": "the same as at the top level", Unset,
        "Overrides the top-level `profile` for this group.";
    "config": "the same as at the top level", Unset,
        "Overrides the top-level `config` for this group.";
    "settings": "a table", Unset,
        "Gossip settings of this group, which are added to the top-level ones.";
    "tags": "a table of texts", Unset,
        "The tags at the start. With regions, `{region}` in a value stands for the region of the \
         node.";
    "region": "the name of a region", Is("the nodes are distributed over the regions"),
        "The region of the group.";
    "version": "1 to 255, or `\"newer\"`", Is("1"),
        "The version of the wire protocol that the group speaks. `\"newer\"` adds unknown frames \
         and fields.";
    "durable": "true or false", Unset, "Overrides the top-level `durable` for this group.";
    "later": "true or false", Is("false"),
        "Whether the group starts only when an action `join` names it.";
};

/// `[keyspaces.NAME]`.
pub const KEYSPACE: [Key; 3] = keys! {
    "kind": "`\"lww\"`, `\"set\"` or `\"register\"`", Is("plain values"),
        "The kind of values. With `\"lww\"`, as with plain values, the last write wins. In a \
         `\"set\"`, a `write` adds its value. In a `\"register\"`, a `write` replaces the values \
         that its node holds, and concurrent values stay.";
    "mode": "`\"push\"`, `\"pull\"` or `\"push-pull\"`", Is("`\"push\"`"),
        "How the updates spread.";
    "hot": "true or false", Is("false"),
        "Whether nodes that read a key often get its updates first.";
};

/// The keys that every `[[at]]` may have.
pub const TIMING: [Key; 4] = keys! {
    "t": "a duration, up to the end of the run", Required, "The time of the action.";
    "for": "a duration above 0", Is("the action is permanent"),
        "The action is undone after this time, if it can be undone.";
    "every": "a duration above 0", Is("the action happens once"),
        "The interval between repetitions of the action, of which there can be at most 100,000.";
    "until": "a duration", Is("the end of the run"), "The time of the last repetition.";
};

/// Each `[[at]]` has one of these.
pub const VERBS: [Verb; 27] = verbs! {
    "write": "text", can_be_undone: false,
        "Writes this key. `{n}` in the key or the value stands for a counter."
    {
        "value": "text", Unset, "The value to write.";
        "bytes": "0 to 524,288", Is("16"),
            "Writes this many random bytes instead of `value`. Compression does not shorten \
             them.";
        "by": "nodes", Is("a random node"), "Each time, one of these nodes acts.";
        "keyspace": "text", Is("`\"kv\"`"), "The keyspace of the key.";
    }
    "delete": "text", can_be_undone: false,
        "Deletes this key. `{n}` in it stands for a counter."
    {
        "by": "nodes", Is("a random node"), "Each time, one of these nodes acts.";
        "keyspace": "text", Is("`\"kv\"`"), "The keyspace of the key.";
    }
    "read": "text", can_be_undone: false,
        "Reads this key from the node's own copy."
    {
        "by": "nodes", Is("a random node"), "Each time, one of these nodes acts.";
        "keyspace": "text", Is("`\"kv\"`"), "The keyspace of the key.";
    }
    "event": "text", can_be_undone: false,
        "Sends an event with this name."
    {
        "payload": "text", Is("empty"), "The payload of the event.";
        "by": "nodes", Is("a random node"), "Each time, one of these nodes acts.";
    }
    "tag": "a table of texts", can_be_undone: false,
        "Sets these tags."
    {
        "by": "nodes", Is("a random node"), "Each time, one of these nodes acts.";
    }
    "crash": "nodes", can_be_undone: true,
        "Kills the processes of these nodes." {}
    "destroy": "nodes", can_be_undone: true,
        "Kills the processes of these nodes, and deletes their disks." {}
    "restart": "nodes", can_be_undone: false,
        "Starts these nodes again." {}
    "leave": "nodes", can_be_undone: true,
        "Makes these nodes leave gracefully." {}
    "join": "nodes", can_be_undone: false,
        "Starts these nodes, and makes them join." {}
    "pause": "nodes", can_be_undone: true,
        "Stops the processes of these nodes, as SIGSTOP does." {}
    "suspend": "nodes", can_be_undone: true,
        "Stops the processes of these nodes, and also their clocks." {}
    "resume": "nodes", can_be_undone: false,
        "Continues the processes of these nodes." {}
    "slow": "nodes", can_be_undone: true,
        "Makes these nodes slow."
    {
        "service": "a duration above 0", Required,
            "The time for each input, which is a packet, a timer or a command.";
    }
    "clock": "nodes", can_be_undone: true,
        "Changes the wall clocks of these nodes by one of `step`, `skew` and `drift_ppm`."
    {
        "step": "a duration", Unset,
            "Moves the clock forward by this much, or back if the duration begins with `-`.";
        "skew": "a duration", Unset,
            "Moves each clock by a random time up to this, forward or back.";
        "drift_ppm": "-100,000 to 100,000", Unset,
            "Makes the clock run too fast or too slowly, by this many parts per million.";
    }
    "disk_fails": "nodes", can_be_undone: true,
        "Makes writes to the disks of these nodes fail." {}
    "split": "nodes, or a list of sides", can_be_undone: true,
        "Partitions the network, so that the sides cannot reach each other. The nodes that are \
         not named form another side." {}
    "cut": "nodes", can_be_undone: true,
        "Blocks the packets of these nodes."
    {
        "to": "nodes", Is("`\"all\"`"), "The nodes at which the packets do not arrive.";
        "both": "true or false", Is("false"), "Whether the opposite direction is blocked too.";
        "only": "`\"datagrams\"` or `\"streams\"`", Is("both"), "What is blocked.";
    }
    "lossy": "nodes", can_be_undone: true,
        "Makes these nodes lose more packets than the network does."
    {
        "sent": "a probability", Is("0"), "The loss of the packets that they send.";
        "received": "a probability", Is("0"), "The loss of the packets that they receive.";
    }
    "network": "a table", can_be_undone: true,
        "Changes any of the keys of `[network]` from `latency` to `stream_bytes_per_second`." {}
    "heal": "true", can_be_undone: false,
        "Ends every `split` and `cut`." {}
    "churn": "nodes", can_be_undone: true,
        "Makes these nodes crash and restart at random."
    {
        "rate": "a number above 0, at most 1,000", Required, "The crashes in a second.";
        "down": "a duration above 0", Required, "The time from a crash to the restart.";
    }
    "offer": "nodes", can_be_undone: false,
        "Makes these nodes offer services. After each start, a node registers its services once \
         it is ready."
    {
        "instances": "1 to 1,000", Required,
            "The instances to add to each node, of about 130 bytes each.";
    }
    "deploy": "1 to 1,000", can_be_undone: false,
        "Changes this many instances of one node, or all of them if it has fewer."
    {
        "by": "nodes", Is("a random node"), "Each time, one of these nodes acts.";
    }
    "replace": "nodes", can_be_undone: false,
        "Replaces these nodes by machines with new names and addresses, which offer the same \
         services. In later selections, keep using the name of the original node."
    {
        "ends": "`\"leave\"` or `\"vanish\"`", Is("`\"leave\"`"),
            "Whether the replaced node leaves gracefully, or stops answering.";
    }
    "withhold": "nodes", can_be_undone: true,
        "These nodes probe and acknowledge as usual, but pass on no signed state of another \
         node. It needs `signatures`." {}
    "liar": "nodes", can_be_undone: true,
        "Makes these nodes send forged packets."
    {
        "does": "`\"garbage\"`, `\"replay\"`, `\"flood\"`, `\"accuse\"` or `\"incarnations\"`",
            Required,
            "The kind of forged packets.";
        "rate": "a number above 0, at most 100,000", Is("10"),
            "The packets that each liar sends in a second.";
        "victims": "nodes", Is("`\"all\"`"), "The nodes that the forged packets are about.";
    }
};

/// `[expect]`.
pub const EXPECT: [Key; 23] = keys! {
    "equal_within": "a duration", Unset,
        "All nodes have the same state this soon after the last action. A change that is still \
         on its way does not count.";
    "detected_by_one_within": "a duration", Unset,
        "The time until some node detects each ended process.";
    "detected_by_all_within": "a duration", Unset,
        "The time until all nodes detect each ended process.";
    "out_of_lookups_within": "a duration", Unset,
        "The time until no node would send clients to an ended process, exact to 50 ms.";
    "undetected": "a maximum", Unset, "The ended processes that some node never detected.";
    "convergence_p99": "a duration", Unset,
        "The time until all nodes have an update, for 99 % of the updates.";
    "convergence_max": "a duration", Unset,
        "The time until all nodes have an update, for all updates.";
    "unreached": "a maximum", Unset, "The updates that some node never got.";
    "false_deaths": "a maximum", Unset,
        "How often a node has declared a running, reachable member failed.";
    "paused_declared_failed": "a maximum", Unset,
        "The members that some node has declared failed while they were paused or suspended.";
    "partitioned_declared_failed": "a maximum", Unset,
        "The running members that some node has declared failed while it could not reach them.";
    "lost_writes": "a maximum", Unset,
        "The acknowledged values that no running node holds at the end, although no writer that \
         had seen them has replaced or deleted them. A value that may still be on the disk of a \
         crashed node does not count.";
    "stale_reads": "a maximum", Unset,
        "The reads that have missed the last acknowledged write of their key.";
    "violations": "a maximum", Is("0"), "The violations of the invariants.";
    "members_at_end": "an exact number", Unset, "The members that every node lists as alive.";
    "bytes_per_node_second": "a maximum", Unset, "The bytes that a node sends in a second.";
    "inbound_max_over_mean": "a maximum", Unset,
        "The datagrams that the busiest node has received, relative to the mean.";
    "requests_served_max": "a maximum", Unset,
        "The most requests over streams that one node has answered.";
    "bytes_served_max": "a maximum", Unset,
        "The most bytes that one node has sent in its responses over streams.";
    "bytes_per_change_and_node": "a maximum", Unset,
        "All bytes sent since the first `deploy`, including probes and joins, divided by the \
         number of changes of services and by the number of nodes.";
    "bytes_per_change_between_regions": "a maximum", Unset,
        "The bytes sent between regions since the first `deploy`, divided by the number of \
         changes of services.";
    "services_outdated": "a maximum", Unset,
        "The pairs of running nodes of which one lacks a change of the other's services at the \
         end.";
    "dead_services_within": "a duration", Unset,
        "The time until no node holds the services of an ended process, exact to 100 ms. The \
         simulator only ever drops signed services.";
};

/// `[sweep]`.
pub const SWEEP: [Key; 2] = keys! {
    "seeds": "a number of seeds, or a list of them", Is("the top-level `seed`"),
        "Each combination runs once with each seed.";
    "grid": "a table of lines such as `\"network.loss\" = [0.0, 0.1]`", Unset,
        "The values to combine. Each list stands under the full name of a key.";
};

pub(super) const fn names<const N: usize>(keys: &[Key; N]) -> [&'static str; N] {
    let mut names = [""; N];
    let mut at = 0;
    while at < N {
        names[at] = keys[at].name;
        at += 1;
    }
    names
}
