//! The clients of the store, and their requests. All use the default quorums.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tidings::store::{Entry, Error, Store, Value};
use tidings_proto::base::rng::Rng;
use tidings_store::io::{Command, Conflict, Reply};
use tidings_store::slot::Position;
use tokio::time::sleep;

use super::copies::Copies;
use super::world::World;
use crate::cluster::NAMES;
use crate::faults::millis;

pub(super) struct Request {
    pub(super) machine: usize,
    /// Its place in `Record::keys`.
    pub(super) key: usize,
    pub(super) began: i64,
    pub(super) ended: i64,
    pub(super) act: Act,
    pub(super) outcome: Outcome,
    /// When it began and when it ended, with the owners that its node knew.
    pub(super) copies: [Copies; 2],
    /// Once the owners agree: whether the store reports a conflict for the key.
    pub(super) has_conflict: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    Get,
    Set { value: u64, lifetime: Option<Duration> },
    Delete,
    Expire(Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Nothing was changed.
    Refused,
    Unknown,
    Done,
    /// The key had no value.
    Absent,
    Value {
        value: u64,
        lifetime: Option<Duration>,
    },
}

impl Request {
    pub(super) fn is_acknowledged(&self) -> bool {
        !matches!(self.outcome, Outcome::Refused | Outcome::Unknown)
    }

    /// Whether it was acknowledged before the other began.
    pub(super) fn precedes(&self, other: &Request) -> bool {
        self.is_acknowledged() && self.ended < other.began
    }
}

impl World {
    /// Many keys are written once or deleted for good, so that a later write hides no loss.
    pub(super) async fn use_store(self: Arc<Self>, machine: usize, mut rng: Rng) {
        while !self.record().dismisses_clients {
            let count = self.record().keys.len();
            let (old, recent) = (rng.index(count), count - 1 - rng.index(4));
            let any = if rng.chance(0.5) { old } else { recent };
            let (key, act) = match rng.below(20) {
                0..3 if count < KEYS_MAX => (self.new_key(&mut rng), self.new_value(&mut rng)),
                3..5 => (recent, self.new_value(&mut rng)),
                5..8 if any >= KEYS_KEPT => (any, Act::Delete),
                8..10 => (any, Act::Expire(HOUR)),
                _ => (any, Act::Get),
            };
            self.request(machine, key, act).await;
            sleep(millis(&mut rng, 600)).await;
        }
    }

    /// Keys share a few partitions, so that the collection of one moves the fence of others.
    pub(super) fn new_key(&self, rng: &mut Rng) -> usize {
        let keys = &mut self.record().keys;
        keys.push(format!("{{{}}}{}", ["red", "green", "blue"][rng.index(3)], keys.len()));
        keys.len() - 1
    }

    pub(super) fn new_value(&self, rng: &mut Rng) -> Act {
        let lifetime = match rng.below(10) {
            0 => Some(Duration::from_millis(200) + millis(rng, 2000)),
            1..3 => Some(HOUR),
            _ => None,
        };
        let mut record = self.record();
        record.value += 1;
        Act::Set { value: record.value, lifetime }
    }

    /// `None` unless the nodes of all servers can list them.
    pub(super) async fn conflicts(&self) -> Option<BTreeSet<usize>> {
        let mut found = BTreeSet::new();
        for machine in self.servers() {
            let (store, mut from) = (self.cluster.node(machine)?.store(), Position::default());
            while from < Position::END {
                let reply = store.send(Command::Conflicts { from }).await.ok()?;
                let Reply::Conflicts { conflicts, next } = reply else { panic!("{reply:?}") };
                let keys = &self.record().keys;
                let place = |it: &Conflict| keys.iter().position(|key| *key.as_bytes() == *it.key);
                found.extend(conflicts.iter().filter_map(place));
                from = next;
            }
        }
        Some(found)
    }

    /// Returns whether it was acknowledged.
    pub(super) async fn request(&self, machine: usize, key: usize, act: Act) -> bool {
        let Some(node) = self.cluster.node(machine) else { return false };
        let name = self.record().keys[key].clone();
        let copies = || self.copies(&name, node.ring().current().as_deref());
        let (before, began) = (copies(), self.cluster.tick());
        let result = send(&node.store(), &name, act).await;
        if let Err(error) = &result {
            self.cluster.trace(&format!("{act:?} of {name} at {}: {error}", NAMES[machine]));
        }
        let (outcome, what) = match (result, act) {
            (Ok(outcome), Act::Get) => (outcome, "store reads"),
            (Ok(outcome), Act::Set { .. }) => (outcome, "store writes"),
            (Ok(outcome), Act::Delete) => (outcome, "store deletes"),
            (Ok(outcome), Act::Expire(_)) => (outcome, "store expiries"),
            (Err(Error::NoQuorum(_) | Error::NoRing), _) => {
                (Outcome::Refused, "store without quorum")
            }
            (Err(Error::Unknown(_) | Error::Stopped), _) => {
                (Outcome::Unknown, "store with unknown outcome")
            }
            (Err(error), _) => panic!("{act:?} of {name} has failed: {error}"),
        };
        self.cluster.count(what, 1);
        let (ended, copies) = (self.cluster.tick(), [before, copies()]);
        let has_conflict = self.record().conflicts.as_ref().map(|keys| keys.contains(&key));
        let request = Request { machine, key, began, ended, act, outcome, copies, has_conflict };
        let is_acknowledged = request.is_acknowledged();
        self.record().requests.push(request);
        is_acknowledged
    }
}

async fn send(store: &Store, key: &str, act: Act) -> Result<Outcome, Error> {
    let found = |had_value| if had_value { Outcome::Done } else { Outcome::Absent };
    Ok(match act {
        Act::Get => store.entry(key).await?.map_or(Outcome::Absent, shown),
        Act::Set { value, lifetime: None } => {
            store.set(key, value.to_string()).await.map(|_| Outcome::Done)?
        }
        Act::Set { value, lifetime: Some(lifetime) } => {
            store.set_for(key, value.to_string(), lifetime).await.map(|_| Outcome::Done)?
        }
        Act::Delete => found(store.delete(key).await?.outcome),
        Act::Expire(lifetime) => found(store.expire(key, lifetime).await?.outcome),
    })
}

fn shown(entry: Entry) -> Outcome {
    let Value::Bytes(bytes) = &entry.value else { panic!("nobody has written {entry:?}") };
    let value = str::from_utf8(bytes).unwrap().parse().unwrap();
    Outcome::Value { value, lifetime: entry.lifetime }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Request { machine, began, ended, act, outcome, copies: [before, after], .. } = self;
        let name = NAMES[*machine];
        write!(f, "{began}..{ended} at {name}: {act:?} -> {outcome:?}, from {before} to {after}")
    }
}

/// Longer than any history, and shorter than the largest error of a clock.
const HOUR: Duration = Duration::from_secs(3600);
/// The first keys are never deleted.
const KEYS_KEPT: usize = 4;
const KEYS_MAX: usize = 48;
