//! After the faults end, every change finishes, and the owners end up equal, without hints, strays,
//! tombstones, needless pieces or shadows. Then every request succeeds.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings_store::Bytes;
use tidings_store::io::{Level, Operation};

use crate::history::{History, moment};
use crate::linear::keys_of;
use crate::world::{World, ms};

const PATIENCE: Duration = Duration::from_secs(90);

/// Returns what is wrong in the end.
pub(super) fn wait(world: &mut World, history: &mut History) -> Option<String> {
    let keys: BTreeSet<_> = history.calls.values().map(|call| call.key.clone()).collect();
    let ordered = (0..=history.ledger.group).flat_map(keys_of).map(|key| key.as_bytes().into());
    let all = keys.iter().cloned().chain(ordered).collect();
    // A late packet can still carry a write.
    world.run(world.last_arrival.since(world.now) + 2 * world.config.timeout);
    world.run_until(PATIENCE, |world| flaw(world, &all).is_none());
    let flaw = flaw(world, &all);
    history.take_replies(world);
    let flaw = flaw.or_else(|| note_conflicts(world, history));
    let flaw = flaw.or_else(|| look_at_groups(world, history));
    history.settled = Some(world.now);
    let mut reads = Vec::new();
    for key in &keys {
        let (node, key) = (world.rng.index(world.machines.len()), str::from_utf8(key).unwrap());
        reads.push(history.call(world, node, key, Operation::Get, Level::default()));
    }
    world.run_until(world.config.timeout + ms(1), |world| world.replies.len() == reads.len());
    history.take_replies(world);
    let failed = reads.iter().map(|id| &history.calls[id]).find(|call| call.done().is_none());
    flaw.or(failed.map(|call| format!("a read fails: {call}")))
}

fn look_at_groups(world: &mut World, history: &mut History) -> Option<String> {
    (0..=history.ledger.group).find_map(|group| {
        let (event, command) = history.ledger.begin_look(group, moment(world.now));
        let result = world.command(group % world.machines.len(), command);
        history.ledger.end(event, moment(world.now), result.clone());
        result.err().map(|error| format!("an ordered command fails: {error}"))
    })
}

/// Only the shadows of conflicts stay.
fn note_conflicts(world: &mut World, history: &mut History) -> Option<String> {
    let end = world.now + PATIENCE;
    loop {
        let conflicts = world.conflicts().map(|all| BTreeSet::from_iter(all.into_keys()));
        let shadowed = world.shadowed();
        if conflicts.as_ref() == Ok(&shadowed) {
            history.conflicts = shadowed;
            return None;
        } else if world.now > end {
            return Some(format!("{shadowed:?} have shadows, and the conflicts are {conflicts:?}"));
        }
        world.run(ms(500));
    }
}

pub(crate) fn flaw(world: &World, keys: &BTreeSet<Bytes>) -> Option<String> {
    let ring = world.ring();
    if let Some(step) = ring.step() {
        return Some(format!("epoch {} is still {step:?}", ring.epoch));
    }
    for key in keys {
        let copy = |&node: &usize| world.store(node).record(key).unwrap();
        let copies: Vec<_> = world.owners(key).iter().map(copy).collect();
        let wall_ms = (0..world.machines.len()).map(|node| world.clocks(node).wall_ms).min();
        let is_dead =
            copies.iter().flatten().any(|it| it.is_tombstone() || it.has_expired(wall_ms.unwrap()));
        if is_dead || copies.iter().any(|copy| *copy != copies[0]) {
            let copies = Vec::from_iter(copies.iter().map(|copy| copy.as_deref()));
            return Some(format!("the owners of {} have {copies:?}", key.escape_ascii()));
        }
    }
    (0..world.machines.len()).find_map(|node| {
        let report = world.store(node).report();
        let heads = keys.iter().filter_map(|key| world.store(node).record(key).unwrap());
        let heads = heads.filter(|record| record.is_split()).count() as u64;
        let has_orphans = world.splits_early()
            && world.shadowed().is_empty()
            && report.condition.split_values != heads;
        let is_idle = report.epoch == ring.epoch
            && !has_orphans
            && (report.to_copy, report.hints, report.strays) == (0, 0, 0);
        (!is_idle).then(|| format!("n{node} reports {report:?}"))
    })
}
