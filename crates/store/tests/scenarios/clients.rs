//! Random clients. They use few keys, so that their calls race with each other and with collection.

use tidings_proto::base::rng::Rng;
use tidings_store::io::{Level, Lifetime, Operation};
use tidings_store::record::{Edit, Value};

use crate::bytes;
use crate::history::History;
use crate::world::{START_MS, World};

pub(crate) const SLOPPY: Level = Level { read: None, write: None, is_sloppy: true };
pub(crate) const READ_ONE: Level = Level { read: Some(1), write: None, is_sloppy: false };

pub(crate) struct Clients {
    keys: Vec<Key>,
}

/// Keys differ in what is done to them. One that is never deleted shows every loss, while a delete
/// without an acknowledgement excuses every later absence.
struct Key {
    name: String,
    kind: Kind,
    sloppy: f64,
    replacing: f64,
    expiring: f64,
    writes: u32,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Plain,
    Counter,
    Set,
    Hash,
}

impl Clients {
    pub(crate) fn new(rng: &mut Rng) -> Clients {
        let kinds = [Kind::Plain, Kind::Plain, Kind::Counter, Kind::Set, Kind::Hash];
        let key = |number| {
            let kind = kinds[rng.index(kinds.len())];
            let prefix = if kind == Kind::Counter { "count" } else { "key" };
            Key {
                name: format!("{prefix}{number}{{{}}}", rng.below(4)),
                kind,
                sloppy: [0.0, 0.0, 0.3, 1.0][rng.index(4)],
                replacing: [0.0, 0.1, 0.4][rng.index(3)],
                expiring: [0.0, 0.0, 0.3][rng.index(3)],
                writes: 0,
            }
        };
        Clients { keys: (0..7).map(key).collect() }
    }

    pub(crate) fn call(&mut self, world: &mut World, history: &mut History) {
        let node = world.rng.index(world.machines.len());
        if !world.is_up(node) || world.machines[node].paused_until > world.now {
            return;
        }
        // The pauses let the tombstones of its keys go.
        if world.now.as_millis() % 4000 < 3000 {
            history.order(world, node);
        }
        // Some keys are seldom used, so that their tombstones live long enough to be removed.
        let place = world.rng.index(self.keys.len()).min(world.rng.index(self.keys.len() + 2));
        let key = &mut self.keys[place];
        let operation = key.operation(&mut world.rng, START_MS + world.now.as_millis());
        let level = match world.rng.chance(key.sloppy) {
            true if operation == Operation::Get && world.rng.chance(0.3) => READ_ONE,
            true => SLOPPY,
            false => Level::default(),
        };
        history.call(world, node, &key.name, operation, level);
    }
}

impl Key {
    fn operation(&mut self, rng: &mut Rng, wall_ms: u64) -> Operation {
        if rng.chance(0.4) || self.kind == Kind::Counter && self.writes == 30 {
            return Operation::Get;
        } else if rng.chance(self.replacing) {
            return Operation::Delete;
        }
        let lifetime = match rng.below(6) {
            _ if !rng.chance(self.expiring) => Lifetime::Unlimited,
            0 => Lifetime::Unchanged,
            1 => Lifetime::Until { wall_ms: wall_ms + 600_000 },
            2 => Lifetime::For { ms: 600_000 },
            _ => Lifetime::For { ms: 1 + rng.below(1500) },
        };
        if rng.chance(self.expiring) {
            return Operation::Expire(lifetime);
        }
        self.writes += 1;
        let (unique, removes) = (bytes(&format!("v{}", self.writes)), rng.chance(0.3));
        let field = bytes(&format!("f{}", rng.below(3)));
        let element = bytes(&format!("v{}", 1 + rng.below(self.writes.min(4).into())));
        let (value, edit) = match self.kind {
            Kind::Plain => return Operation::Set { value: Value::Bytes(unique), lifetime },
            Kind::Counter => {
                let step = 4_i64.pow(self.writes);
                (Value::Bytes(bytes(&step.to_string())), Edit::Add(step))
            }
            Kind::Set if removes => {
                (Value::Set(vec![element.clone()]), Edit::Remove(vec![element]))
            }
            Kind::Set => {
                let element = if rng.chance(0.5) { element } else { unique };
                (Value::Set(vec![element.clone()]), Edit::Insert(vec![element]))
            }
            Kind::Hash => {
                let fields = vec![(field.clone(), unique)];
                let edit = match removes {
                    true => Edit::RemoveFields(vec![field]),
                    false => Edit::SetFields(fields.clone()),
                };
                (Value::Hash(fields), edit)
            }
        };
        match rng.chance(self.replacing / 2.0) {
            true => Operation::Set { value, lifetime },
            false => Operation::Edit(edit),
        }
    }
}
