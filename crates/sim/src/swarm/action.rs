//! The actions of a random scenario. An action contains everything that it needs, so that a list of
//! them can be saved, replayed and shortened.

use serde::{Deserialize, Serialize};

pub const FIRST_FOREIGN_NODE: usize = 1000;
pub const FIRST_ADDED_NODE: usize = 2000;

/// One action. Hosts are given by number. An action that is impossible at the moment, such as a
/// crash of a host that is down, does nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub enum Action {
    // Users.
    /// Sets a key to a new value. `times` repeats the value to make it longer.
    Set {
        host: usize,
        key: u64,
        times: usize,
    },
    Delete {
        host: usize,
        key: u64,
    },
    /// Sets and deletes several keys in one command. `keyspace` is a number; 0 stands for `kv`.
    Group {
        host: usize,
        keyspace: u64,
        set: Vec<u64>,
        deleted: Vec<u64>,
    },
    Emit {
        host: usize,
        key: u64,
        times: usize,
    },
    Tag {
        host: usize,
        key: u64,
        unset: bool,
    },
    /// A client continues its session at this host, then reads or writes one of its keys.
    Client {
        host: usize,
        client: u64,
        key: u64,
        write: bool,
    },
    Join {
        host: usize,
        other: usize,
    },
    Leave {
        host: usize,
    },
    ForceLeave {
        host: usize,
        other: usize,
        prune: bool,
    },

    // Processes and machines.
    Crash {
        host: usize,
    },
    /// Destroys the machine with its disk.
    Destroy {
        host: usize,
    },
    Restart {
        host: usize,
    },
    /// Restarts a node that has left.
    Return {
        host: usize,
    },
    /// Destroys the host. A new host at another address takes its name.
    Replace {
        host: usize,
        other: usize,
        new: usize,
    },
    /// Adds a new node that joins through `other`. With `for_ms` it dies after that time and never
    /// comes back.
    Newcomer {
        new: usize,
        other: usize,
        durable: bool,
        for_ms: Option<u64>,
    },
    /// Both hosts restart with each other's address.
    Swap {
        host: usize,
        other: usize,
    },
    Pause {
        host: usize,
    },
    Suspend {
        host: usize,
    },
    Resume {
        host: usize,
    },
    /// Makes each input take this long. 0 ends it.
    Slow {
        host: usize,
        micros: u64,
    },
    Step {
        host: usize,
        ms: i64,
    },
    Drift {
        host: usize,
        ppm: i64,
    },
    DiskFails {
        host: usize,
        failing: bool,
    },
    DiskSlow {
        host: usize,
        ms: u64,
    },

    // Supervised processes and their data.
    /// Stops the process with SIGTERM: it leaves and ends. It may start again.
    Stop {
        host: usize,
    },
    /// Starts the process while the host is cut off from all others.
    StartApart {
        host: usize,
    },
    /// Starts all stopped processes at once.
    StartAll,
    /// Crashes and restarts the process `times` times, each `every_ms` after its start.
    CrashLoop {
        host: usize,
        times: usize,
        every_ms: u64,
    },
    /// Starts a second process with the name of a host. With `directory` it runs on a copy of the
    /// data directory.
    Double {
        host: usize,
        other: usize,
        new: usize,
        directory: bool,
    },
    /// Copies the data directory of the host.
    Backup {
        host: usize,
    },
    /// Replaces the data directory by its copy while the host is down.
    RollBack {
        host: usize,
    },
    /// Writes many keys of the same size at once.
    Burst {
        host: usize,
        keys: u64,
        bytes: usize,
    },
    /// All nodes write the same key concurrently, several times.
    Contest {
        key: u64,
        times: u64,
    },
    /// Increments a counter.
    Count {
        host: usize,
    },
    /// Writes a new key that nothing replaces.
    Record {
        host: usize,
    },
    /// Writes a key for `Revoke` to delete.
    Grant {
        host: usize,
        key: u64,
    },
    Revoke {
        host: usize,
        key: u64,
    },
    /// Increments a counter, deletes it, and writes a plain value under its key.
    Reuse {
        host: usize,
        key: u64,
    },
    /// Restarts the process `times` times. Each process increments the same counter once it is
    /// ready, and then runs for `every_ms`.
    CountStarts {
        host: usize,
        times: usize,
        every_ms: u64,
    },
    /// All nodes change one key at the same time, each in another way: as a counter, as a set and
    /// so on, by a plain write, or by a delete.
    Clash {
        key: u64,
        first: usize,
    },
    /// Writes a key in each of many keyspaces.
    Keyspaces {
        host: usize,
        count: u64,
    },
    /// Injects an entry of a faulty process, with a timestamp this many years ahead.
    Ahead {
        host: usize,
        key: u64,
        years: u64,
    },

    /// Gives a command that is rare in practice, such as for an aggregate or a flag.
    Feature {
        host: usize,
        other: usize,
        number: u64,
    },
    /// Gives a command with a value that is not round, such as a TTL in nanoseconds.
    Unround {
        host: usize,
        seed: u64,
    },

    // The network.
    /// Partitions the network: these hosts against the rest.
    Split {
        side: Vec<usize>,
    },
    Cut {
        host: usize,
        other: usize,
    },
    CutOneWay {
        host: usize,
        other: usize,
    },
    BlockDatagrams {
        host: usize,
        other: usize,
    },
    BlockStreams {
        host: usize,
        other: usize,
    },
    /// Loses a percentage of all packets that the host sends and receives.
    Lossy {
        host: usize,
        sent: u8,
        received: u8,
    },
    /// Sets latency and loss for one direction of a link.
    Link {
        host: usize,
        other: usize,
        ms: u64,
        loss: u8,
    },
    Heal,

    // Packets that no node sends now. They are chosen from the recorded ones, newest first.
    /// Delivers an old packet again, as if from `other`.
    Replay {
        host: usize,
        other: usize,
        packet: usize,
    },
    /// Delivers a packet of the other cluster.
    Foreign {
        host: usize,
        other: usize,
        packet: usize,
    },
    /// Delivers a packet with some bits flipped.
    Garble {
        host: usize,
        other: usize,
        packet: usize,
        bits: Vec<u32>,
    },
    /// Delivers random bytes.
    Noise {
        host: usize,
        other: usize,
        bytes: usize,
        seed: u64,
    },
    /// Delivers a packet of `other` whose contents were changed and sealed again.
    Lie {
        host: usize,
        other: usize,
        packet: usize,
        seed: u64,
    },
}

impl Action {
    /// The name of the action in files and traces.
    pub fn kind(&self) -> String {
        let value = serde_json::to_value(self).expect("plain data has a JSON form");
        value["do"].as_str().expect("the tag is a word").to_owned()
    }

    /// Whether this is a normal user operation, which cannot affect membership.
    pub(super) fn is_user_operation(&self) -> bool {
        use Action::*;
        matches!(self, Set { .. } | Delete { .. } | Group { .. } | Burst { .. })
            || matches!(self, Count { .. } | Clash { .. } | Feature { .. } | Unround { .. })
            || matches!(self, Record { .. } | Grant { .. } | Revoke { .. } | Reuse { .. })
    }

    /// The numbers of the hosts in this action. Nodes are numbered from 0, nodes of the second
    /// cluster from [`FIRST_FOREIGN_NODE`], and nodes that are added later from
    /// [`FIRST_ADDED_NODE`], so that removing one does not renumber the others.
    pub fn hosts_mut(&mut self) -> Vec<&mut usize> {
        use Action::*;
        match self {
            Set { host, .. }
            | Delete { host, .. }
            | Group { host, .. }
            | Emit { host, .. }
            | Tag { host, .. }
            | Client { host, .. }
            | Leave { host }
            | Crash { host }
            | Destroy { host }
            | Restart { host }
            | Return { host }
            | Pause { host }
            | Suspend { host }
            | Resume { host }
            | Slow { host, .. }
            | Step { host, .. }
            | Drift { host, .. }
            | DiskFails { host, .. }
            | DiskSlow { host, .. }
            | Lossy { host, .. }
            | Stop { host }
            | StartApart { host }
            | CrashLoop { host, .. }
            | Backup { host }
            | RollBack { host }
            | Burst { host, .. }
            | Count { host }
            | Record { host }
            | Grant { host, .. }
            | Revoke { host, .. }
            | Reuse { host, .. }
            | CountStarts { host, .. }
            | Keyspaces { host, .. }
            | Unround { host, .. }
            | Ahead { host, .. } => vec![host],
            Newcomer { new, other, .. } => vec![new, other],
            Replace { host, other, new } | Double { host, other, new, .. } => {
                vec![host, other, new]
            }
            Join { host, other }
            | ForceLeave { host, other, .. }
            | Feature { host, other, .. }
            | Swap { host, other }
            | Cut { host, other }
            | CutOneWay { host, other }
            | BlockDatagrams { host, other }
            | BlockStreams { host, other }
            | Link { host, other, .. }
            | Replay { host, other, .. }
            | Foreign { host, other, .. }
            | Garble { host, other, .. }
            | Noise { host, other, .. }
            | Lie { host, other, .. } => vec![host, other],
            Split { side } => side.iter_mut().collect(),
            Heal | StartAll | Contest { .. } | Clash { .. } => Vec::new(),
        }
    }
}
