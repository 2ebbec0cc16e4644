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
    latest: Option<LastChange>,
    last_delete: Option<Written>,
    latest_by_host: BTreeMap<usize, Mark>,
}

/// The last acknowledged change of a key, which a fresh read has to show.
enum LastChange {
    Write(Mark),
    Delete,
    /// A delete of a CRDT removes only the values that its node held.
    Removal(Vec<Mark>),
}

/// The most contested keys whose values are compared on all nodes.
const CONTESTED_KEYS_MAX: usize = 10;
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

        let written = Written {
            value: write.value.as_deref().map(shown),
            by: world.name(host).to_owned(),
            host,
            at: seconds(at),
            clock_offset_seconds: write.clock_offset_seconds,
        };
        let mark = match (write.value, write.kind) {
            (Some(value), Some(_)) => Mark::Value(value),
            (Some(_), None) => Mark::Dot(dot),
            (None, kind) => {
                let removal = kind.map(|_| LastChange::Removal(write.replaces));
                history.latest = Some(removal.unwrap_or(LastChange::Delete));
                history.last_delete = Some(written);
                return;
            }
        };

        history.standing.insert(mark.clone(), written);
        history.latest_by_host.insert(host, mark.clone());
        history.latest = Some(LastChange::Write(mark));
    }

    /// Counts a read, which is stale if the node lacks the last acknowledged write.
    pub(super) fn read(&mut self, world: &World, host: usize, name: &KeyName) {
        let held = name.marks_at(world, host);
        let is_fresh = match self.keys.get(name).and_then(|history| history.latest.as_ref()) {
            None => true,
            Some(LastChange::Write(mark)) => held.contains(mark),
            Some(LastChange::Delete) => held.is_empty(),
            Some(LastChange::Removal(removed)) => !removed.iter().any(|mark| held.contains(mark)),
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
        let has_data_on_disk = |host| !world.is_up(host) && !world.disk(host).pairs().is_empty();
        let may_be_on_disk = (0..world.len()).any(has_data_on_disk);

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
            let winner = winner.map(|(_, written)| written).or(history.last_delete.as_ref());
            if winner.is_none() && may_be_on_disk {
                continue; // the key returns if that node restarts
            }

            lost.extend(missing.iter().map(|mark| LostWrite {
                key: name.to_string(),
                write: history.standing[mark].clone(),
                winner: winner.cloned(),
            }));
        }

        lost.sort_by(|first, second| first.write.at.total_cmp(&second.write.at));
        lost
    }

    /// The first keys that several nodes have written, with their values at the running nodes.
    pub(super) fn contested_keys(&self, world: &World) -> Vec<ContestedKey> {
        let contested = self.keys.iter().filter(|(_, history)| history.latest_by_host.len() > 1);
        let final_values = |name: &KeyName| {
            let running = world.up().filter(|&host| !world.is_paused(host));
            let mut held = running.map(|host| name.values_at(world, host));
            let values = held.next()?;
            let other_values = held.find(|other| *other != values);

            let show_all = |values: &[Arc<[u8]>]| values.iter().map(|value| shown(value)).collect();
            Some(ContestedKey {
                key: name.to_string(),
                values: show_all(&values),
                other_values: other_values.as_deref().map(show_all),
            })
        };

        contested.take(CONTESTED_KEYS_MAX).filter_map(|(name, _)| final_values(name)).collect()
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
        // A control character would act on the terminal.
        write!(f, "{}/{}", self.keyspace.escape_debug(), self.key.escape_debug())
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
