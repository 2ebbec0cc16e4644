//! Remembers what clients have written and read, and finds lost writes and stale reads. It compares
//! the clients' history with the nodes' data, and does not rely on the conflicts that nodes report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings_proto::Time;
use tidings_proto::base::clocks::Dot;
use tidings_proto::base::operation::Kind;
use tidings_proto::node::EntryView;
use tidings_sim::world::{World, WorldConfig};

use super::outcome::{ContestedKey, LostWrite, Reads, Written};
use super::tracker::seconds;

/// A key in its keyspace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyName {
    pub(super) keyspace: String,
    pub(super) key: String,
}

/// A write that waits for its acknowledgement.
pub(super) struct PendingWrite {
    pub(super) name: KeyName,
    /// The CRDT of the key, or `None` if the last write wins.
    pub(super) kind: Option<Kind>,
    /// `None` for a delete.
    pub(super) value: Option<Arc<[u8]>>,
    /// The writes that it is meant to replace, because its node held them.
    replaces: Vec<Mark>,
    clock_offset_seconds: f64,
}

#[derive(Default)]
pub(super) struct History {
    keys: BTreeMap<KeyName, KeyHistory>,
    reads: Option<Reads>,
}

/// What identifies a write in the entry of a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    Dot(Dot),
    /// An element of a set, or one of the concurrent values of a register.
    Value(Arc<[u8]>),
}

#[derive(Default)]
struct KeyHistory {
    /// The acknowledged values that no writer has replaced after seeing them.
    standing: BTreeMap<Mark, Written>,
    /// The last acknowledged write, or `None` after a delete.
    latest: Option<Mark>,
    latest_by_host: BTreeMap<usize, Mark>,
}

/// The most letters of a value that are shown.
const SHOWN_LETTERS_MAX: usize = 40;

impl PendingWrite {
    /// A write that this host is about to accept.
    pub(super) fn new(
        world: &World,
        host: usize,
        name: KeyName,
        kind: Option<Kind>,
        value: Option<Arc<[u8]>>,
    ) -> PendingWrite {
        let only_adds = kind == Some(Kind::Set) && value.is_some();
        let replaces = if only_adds { Vec::new() } else { name.marks_at(world, host) };

        let true_ms = WorldConfig::default().wall_start_ms + world.now().as_millis();
        let clock_ms = world.clock(host).now(world.now()).wall_ms;
        let clock_offset_seconds = (clock_ms as f64 - true_ms as f64) / 1000.0;

        PendingWrite { name, kind, value, replaces, clock_offset_seconds }
    }
}

impl History {
    pub(super) fn acknowledged(
        &mut self,
        world: &World,
        host: usize,
        at: Time,
        write: PendingWrite,
        dot: Dot,
    ) {
        let history = self.keys.entry(write.name).or_default();
        for mark in &write.replaces {
            history.standing.remove(mark);
        }
        // A node with a disk shows its own previous write only once that is stored.
        if write.kind != Some(Kind::Set)
            && let Some(previous) = history.latest_by_host.get(&host)
        {
            history.standing.remove(previous);
        }

        let Some(value) = write.value else {
            history.latest = None;
            return;
        };
        let written = Written {
            value: shown(&value),
            by: world.name(host).to_owned(),
            host,
            at: seconds(at),
            clock_offset_seconds: write.clock_offset_seconds,
        };
        let mark = if write.kind.is_some() { Mark::Value(value) } else { Mark::Dot(dot) };

        history.standing.insert(mark.clone(), written);
        history.latest_by_host.insert(host, mark.clone());
        history.latest = Some(mark);
    }

    /// Counts a read, which is stale if the node lacks the last acknowledged write.
    pub(super) fn read(&mut self, world: &World, host: usize, name: &KeyName) {
        let held = name.marks_at(world, host);
        let is_fresh = match self.keys.get(name).map(|history| &history.latest) {
            None => true,
            Some(None) => held.is_empty(),
            Some(Some(latest)) => held.contains(latest),
        };

        let reads = self.reads.get_or_insert_default();
        reads.made += 1;
        reads.stale += u64::from(!is_fresh);
    }

    pub(super) fn reads(&self) -> Option<Reads> {
        self.reads
    }

    /// The standing writes that no running node holds, in the order in which they were made.
    pub(super) fn lost_writes(&self, world: &World) -> Vec<LostWrite> {
        let mut lost = Vec::new();
        for (name, history) in &self.keys {
            let mut missing: BTreeSet<&Mark> = history.standing.keys().collect();
            let mut hosts = world.up();
            while !missing.is_empty()
                && let Some(host) = hosts.next()
            {
                for mark in name.marks_at(world, host) {
                    missing.remove(&mark);
                }
            }

            let mut kept = history.standing.iter().filter(|(mark, _)| !missing.contains(mark));
            let winner = kept.find(|(mark, _)| matches!(mark, Mark::Dot(_)));
            lost.extend(missing.iter().map(|mark| LostWrite {
                key: name.to_string(),
                write: history.standing[mark].clone(),
                winner: winner.map(|(_, written)| written.clone()),
            }));
        }

        lost.sort_by(|first, second| first.write.at.total_cmp(&second.write.at));
        lost
    }

    /// The keys that several nodes have written, with their values at the first running node.
    pub(super) fn contested_keys(&self, world: &World) -> Vec<ContestedKey> {
        let Some(host) = world.up().next() else { return Vec::new() };
        let contested = self.keys.iter().filter(|(_, history)| history.latest_by_host.len() > 1);

        contested
            .map(|(name, _)| ContestedKey {
                key: name.to_string(),
                values: name.values_at(world, host).iter().map(|value| shown(value)).collect(),
            })
            .collect()
    }
}

impl KeyName {
    fn entry_at(&self, world: &World, host: usize) -> Option<EntryView> {
        let entry = world.view(host).entry(&self.keyspace, self.key.as_bytes())?;
        entry.value.is_some().then_some(entry)
    }

    fn values_at(&self, world: &World, host: usize) -> Vec<Arc<[u8]>> {
        let Some(entry) = self.entry_at(world, host) else { return Vec::new() };
        match entry.merged {
            Some(set) if set.kind() == Kind::Set => set.elements().cloned().collect(),
            Some(register) => register.siblings().cloned().collect(),
            None => entry.value.into_iter().collect(),
        }
    }

    /// The writes whose values this host holds.
    fn marks_at(&self, world: &World, host: usize) -> Vec<Mark> {
        match self.entry_at(world, host) {
            Some(entry) if entry.merged.is_none() => vec![Mark::Dot(entry.dot)],
            _ => self.values_at(world, host).into_iter().map(Mark::Value).collect(),
        }
    }
}

impl std::fmt::Display for KeyName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.keyspace, self.key)
    }
}

/// A short text in quotes, or else the size of the value.
fn shown(value: &[u8]) -> String {
    let is_readable = |text: &&str| {
        text.chars().count() <= SHOWN_LETTERS_MAX && !text.chars().any(char::is_control)
    };
    match std::str::from_utf8(value).ok().filter(is_readable) {
        Some(text) => format!("{text:?}"),
        None => format!("{} bytes", value.len()),
    }
}
