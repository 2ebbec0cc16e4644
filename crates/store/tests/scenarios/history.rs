//! What clients have asked for, and what they were answered.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::Time;
use tidings_store::Bytes;
use tidings_store::io::{Command, Done, Error, Level, Lifetime, Operation, Reply};
use tidings_store::record::Selection;
use tidings_store::slot::Position;
use tidings_store::transaction::{Action, Transacted, Transaction, Verdict};

use crate::linear::Ledger;
use crate::world::World;

#[derive(Default)]
pub(crate) struct History {
    /// By the id of the command, and so in the order of their starts.
    pub(crate) calls: BTreeMap<u64, Call>,
    /// For each machine, the lowest and the highest error that its clock has had.
    pub(crate) clock_errors_ms: BTreeMap<usize, (i64, i64)>,
    /// Each machine that was paused, and when it went on.
    pub(crate) pauses: Vec<(usize, Time)>,
    pub(crate) crashes: Vec<(usize, Time)>,
    pub(crate) has_wiped: bool,
    pub(crate) has_damaged: bool,
    pub(crate) rollback: Option<Time>,
    /// Whether that owner took its next start for a restore.
    pub(crate) knows_rollback: bool,
    pub(crate) ledger: Ledger,
    /// The events of the ledger that have no reply, by the id of the command.
    pub(crate) open: BTreeMap<u64, usize>,
    pub(crate) has_changed_ring: bool,
    pub(crate) has_removed_member: bool,
    /// From when on the owners were equal.
    pub(crate) settled: Option<Time>,
    /// The keys for which the store then reports a conflict.
    pub(crate) conflicts: BTreeSet<Bytes>,
}

pub(crate) struct Call {
    pub(crate) node: usize,
    pub(crate) key: Bytes,
    /// A scan counts as a `Get` of the first key that it should find.
    pub(crate) operation: Operation,
    pub(crate) level: Level,
    pub(crate) is_ordered: bool,
    /// An ordered `Delete` without a `Get` in its transaction. It shows only whether it found a value.
    pub(crate) is_lone_delete: bool,
    pub(crate) start: Time,
    pub(crate) reply: Option<(Time, Result<Done, Error>)>,
}

impl History {
    pub(crate) fn call(
        &mut self,
        world: &mut World,
        node: usize,
        key: &str,
        operation: Operation,
        level: Level,
    ) -> u64 {
        let key = crate::bytes(key);
        let is_ordered = level == Level::default()
            && match operation {
                Operation::Set { lifetime, .. } => lifetime == Lifetime::Unchanged,
                _ => operation != Operation::Get,
            };
        let is_lone_delete = is_ordered && operation == Operation::Delete && world.rng.chance(0.7);
        let command = match operation {
            // The rules want to know what it has read.
            Operation::Set { .. } | Operation::Delete | Operation::Expire(_)
                if is_ordered && !is_lone_delete =>
            {
                let steps = [Action::Select(Selection::Whole), operation.clone().into()]
                    .map(|it| (key.clone().into(), it));
                Command::Transact(
                    Transaction { steps: steps.into(), level, ..Transaction::default() }.into(),
                )
            }
            Operation::Get if world.rng.chance(0.2) => {
                Command::Scan { from: Position::of(&key), limit: 2, level }
            }
            Operation::Get if world.splits_early() => {
                let operation = Operation::Select(Selection::Whole);
                Command::Key { key: key.clone().into(), operation, level }
            }
            _ => Command::Key { key: key.clone().into(), operation: operation.clone(), level },
        };
        let call = Call {
            node,
            key,
            operation,
            level,
            is_ordered,
            is_lone_delete,
            start: world.now,
            reply: None,
        };
        let id = world.submit(node, command);
        world.trace(|| format!("#{id} {call}"));
        self.calls.insert(id, call);
        id
    }

    /// Sends a random ordered command.
    pub(crate) fn order(&mut self, world: &mut World, node: usize) {
        let (event, command) = self.ledger.begin(&mut world.rng, moment(world.now));
        self.open.insert(world.submit(node, command), event);
    }

    pub(crate) fn take_replies(&mut self, world: &mut World) {
        while let Some((id, (at, result))) = world.replies.pop_first() {
            if let Some(event) = self.open.remove(&id) {
                self.ledger.end(event, moment(at), result);
                continue;
            }
            let call = self.calls.get_mut(&id).expect("a reply has a call");
            let result = result.map(|reply| match reply {
                Reply::Done(done) => done,
                Reply::Transacted(Transacted { verdict: Verdict::Ran(all), copies }) => {
                    let [read, done] = [0, 1].map(|place| all[place].clone().unwrap());
                    Done { entry: read.entry, number: done.number, copies }
                }
                Reply::Page(page) => {
                    assert!(page.next > Position::of(&call.key), "a scan has not advanced");
                    let found = page.entries.into_iter().find(|(key, _)| key.bytes == call.key);
                    Done { entry: found.map(|(_, entry)| entry), ..Done::default() }
                }
                other => panic!("{other:?} was not asked for"),
            });
            call.reply = Some((at, result));
            world.trace(|| format!("#{id} {call}"));
        }
    }

    pub(crate) fn set_clock(&mut self, world: &mut World, node: usize, error_ms: i64) {
        world.trace(|| format!("the clock of n{node} is off by {error_ms} ms"));
        world.machines[node].clock_error_ms = error_ms;
        let (lowest, highest) = self.clock_errors_ms.entry(node).or_default();
        (*lowest, *highest) = (error_ms.min(*lowest), error_ms.max(*highest));
    }

    pub(crate) fn crash(&mut self, world: &mut World, node: usize) {
        self.crashes.push((node, world.now));
        world.crash(node);
    }
}

impl Call {
    pub(crate) fn is_strict(&self) -> bool {
        self.level == Level::default()
    }

    pub(crate) fn done(&self) -> Option<(Time, &Done)> {
        self.reply.as_ref().and_then(|(at, result)| Some((*at, result.as_ref().ok()?)))
    }

    /// Whether the store has said that nothing was changed.
    pub(crate) fn was_refused(&self) -> bool {
        matches!(&self.reply, Some((_, Err(error))) if !matches!(error, Error::Unknown(_)))
    }
}

impl std::fmt::Display for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (key, start) = (self.key.escape_ascii(), self.start.as_secs_f64());
        let level = match self.level {
            Level { is_sloppy: true, .. } => " sloppy",
            Level { read: Some(_), .. } => " r=1",
            _ => "",
        };
        write!(f, "[{start:.4}] n{} {key}{level} {}", self.node, legible(&self.operation))?;
        match &self.reply {
            None => Ok(()),
            Some((at, Err(error))) => write!(f, " -> [{:.4}] {error}", at.as_secs_f64()),
            Some((at, Ok(Done { entry, number, .. }))) => {
                let value = legible(&entry.as_ref().map(|it| (&it.value, it.deadline_ms)));
                write!(f, " -> [{:.4}] {number} {value}", at.as_secs_f64())
            }
        }
    }
}

pub(crate) fn moment(time: Time) -> i64 {
    time.since(Time::ZERO).as_nanos() as i64
}

/// As `Debug`, but with lists of bytes as text.
fn legible(value: &impl std::fmt::Debug) -> String {
    let as_text = |part: &str| {
        let (list, rest) = part.split_once(']')?;
        let bytes: Option<Vec<u8>> = list.split(", ").map(|it| it.parse().ok()).collect();
        Some(format!("'{}'{rest}", bytes?.escape_ascii()))
    };
    let debug = format!("{value:?}");
    let parts = debug.split('[').map(|part| as_text(part).unwrap_or_else(|| format!("[{part}")));
    parts.collect::<String>().split_off(1)
}
