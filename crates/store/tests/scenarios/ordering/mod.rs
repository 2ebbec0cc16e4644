//! Ordered commands. All keys here have the slot of [`KEY`].

mod commands;
mod failover;
mod leaders;
mod linearizable;
mod migration;
mod races;
mod renewals;
mod reservations;
mod sorted_drafts;
mod time;

use tidings_store::io::{Command, Error, Level, Lifetime, Operation, Reply};
use tidings_store::record::{Edit, Value};
use tidings_store::transaction::{Action, If, Revision, Transaction, Verdict, Yield};
use tidings_store::{Config, Fault};

use crate::bytes;
use crate::world::{World, ms};

const KEY: &str = "{t}key";
const OTHER: &str = "{t}other";
const GUEST: usize = 6;
const COUNT: Action = Action::Edit(Edit::Add(1));
const DELETE: Action = Action::Delete { only: If::Always, gets: false };

/// Three members and three spares. It also returns the owners, of which the first leads.
fn cluster(seed: u64, config: Config) -> (World, [usize; 3]) {
    let world = World::cluster(seed, config, 3, 3);
    let owners = world.owners(KEY.as_bytes()).try_into().unwrap();
    (world, owners)
}

/// The script holds for all seeds, and fails for one with each of the faults.
fn needs(faults: &[Fault], seeds: u64, holds: impl Fn(&mut World, [usize; 3]) -> bool) {
    let first_failure = |fault| {
        let config = Config {
            fault,
            hints: false,
            upkeep: ms(1500),
            gathering: ms(0),
            timeout: ms(8000),
            ..Config::default()
        };
        (0..seeds).find(|&seed| {
            let (mut world, owners) = cluster(seed, config.clone());
            !holds(&mut world, owners)
        })
    };

    assert_eq!(first_failure(None), None);
    for &fault in faults {
        assert!(first_failure(Some(fault)).is_some(), "{fault:?} is not found");
    }
}

fn plain(text: &str) -> Operation {
    Operation::Set { value: Value::Bytes(bytes(text)), lifetime: Lifetime::Unlimited }
}

fn command(operation: Operation) -> Command {
    Command::Key { key: bytes(KEY).into(), operation, level: Level::default() }
}

fn set(text: &str, only: If) -> Action {
    Action::Set {
        value: Value::Bytes(bytes(text)),
        lifetime: Lifetime::Unlimited,
        only,
        gets: false,
    }
}

fn guarded(guard: Option<Revision>, steps: &[(&str, Action)]) -> Command {
    let guards = Vec::from_iter(guard.map(|revision| (bytes(KEY).into(), revision)));
    let steps = steps.iter().map(|(key, action)| (bytes(key).into(), action.clone())).collect();
    Command::Transact(Transaction { guards, steps, ..Transaction::default() }.into())
}

fn on_key(action: Action) -> Command {
    guarded(None, &[(KEY, action)])
}

/// What the first step yields.
fn first(result: Result<Reply, Error>) -> Result<Yield, Error> {
    let Reply::Transacted(done) = result? else { panic!("no reply to a transaction") };
    let Verdict::Ran(mut results) = done.verdict else { panic!("a guard has failed") };
    Ok(results.remove(0)?)
}

impl World {
    fn act(&mut self, node: usize, action: Action) -> Result<Yield, Error> {
        first(self.command(node, on_key(action)))
    }

    fn acquires(&mut self, node: usize, holder: &str) -> bool {
        self.act(node, set(holder, If::Absent)).unwrap().number == 1
    }

    /// Has a batch decided that leaves [`KEY`] alone.
    fn count_other(&mut self, node: usize) {
        first(self.command(node, guarded(None, &[(OTHER, COUNT)]))).unwrap();
    }

    /// Whether the disk of this node has no trace of the key but its fence.
    fn has_removed(&self, node: usize) -> bool {
        self.store(node).record(KEY.as_bytes()).unwrap().is_none()
    }
}
