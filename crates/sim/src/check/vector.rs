//! Rule 4: version vectors never cover a write that was not applied. For each acknowledged write
//! that a node's vector covers, the key must hold that write or a newer one. If the key was deleted
//! since, it may also be empty or hold a concurrent write. A value that merges must include the
//! write, also on the disk that a crash leaves behind.

use std::collections::BTreeMap;

use tidings_proto::NodeId;
use tidings_proto::node::EntryView;
use tidings_proto::state::store::Store;

use crate::observe::Observed;
use crate::world::World;

/// Checks all running nodes against the acknowledged writes.
pub fn vectors_hold(world: &World) -> Result<(), String> {
    for host in world.up() {
        let view = world.view(host);
        let vector: BTreeMap<NodeId, u64> = view.vector().into_iter().collect();
        for (dot, written) in &world.seen().written {
            let place = (written.keyspace.as_str(), written.key.as_slice());
            // A world without checks keeps no history by which to judge a reported conflict.
            let discarded = world.seen().discarded.contains(dot)
                && (!world.config.checks || world.checker.attempts.may_be_outranked(place, *dot));
            // Readers of a keyspace that has become signed no longer see its entries.
            let is_hidden = view.is_signed(&written.keyspace);
            if discarded || is_hidden || vector.get(&dot.origin).is_none_or(|&upto| upto < dot.seq)
            {
                continue;
            }
            let clock = (written.timestamp, dot.origin);
            let entry = view.entry(place.0, place.1);
            let stands = |e: &EntryView| (e.timestamp, e.dot.origin) >= clock;
            let deleted = || written.value.is_none() || world.seen().deleted_after(place, clock);
            if !entry.as_ref().is_some_and(stands) && !deleted() {
                return Err(format!(
                    "rule 4: {} covers {dot:?} of key {} but holds {:?}",
                    world.name(host),
                    String::from_utf8_lossy(&written.key),
                    entry.map(|e| (e.timestamp, e.dot))
                ));
            }
        }
    }
    Ok(())
}

/// Checks the values that merge in the state that survived a crash. Values that were cleared are
/// skipped, because they may have been garbage-collected. A fold removes the names of
/// writers, so only rule 19 can tell whether it counts their writes.
pub(super) fn missing_on_disk(disk: &Store, seen: &Observed) -> Option<String> {
    let mut keys = seen.updated.iter().filter(|(place, _)| !seen.cleared.contains(place));
    keys.find_map(|((keyspace, key), updates)| {
        let entry = disk.find(keyspace, key).map(|kept| &kept.entry);
        let value = entry.and_then(|entry| entry.merged.as_ref());
        let (dot, _) = updates.iter().find(|&&(dot, kind)| {
            let included = value.is_some_and(|value| {
                let last = value.context().upto(dot.origin.short());
                let is_folded = last == 0
                    && (value.last_fold().is_some()
                        || entry.is_some_and(|it| it.fields.generation() > 0));
                value.kind() > kind || last >= dot.seq || is_folded
            });
            disk.vector().covers(dot) && !included
        })?;
        let key = String::from_utf8_lossy(key);
        Some(format!(
            "rule 4: the disk covers {dot:?} of key {key}, but its value lacks that write"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use std::time::Duration;
    use tidings_proto::Config;

    /// Breaks the rule: the record is changed so that a covered dot belongs to a write that was
    /// never applied.
    #[test]
    fn a_vector_that_covers_what_is_not_there_is_found() {
        let mut world = joined(1, WorldConfig::default(), 3, &Config::local());
        world.set(0, "k", "v");
        world.run_for(Duration::from_secs(2));
        assert_eq!(vectors_hold(&world), Ok(()));
        let (&dot, written) = world.seen.written.iter().next().expect("one write");
        let mut other = written.clone();
        other.key = b"never applied".to_vec();
        world.seen.written.insert(dot, other);
        world.seen.discarded.insert(dot); // no client has caused this conflict
        let found = vectors_hold(&world).unwrap_err();
        assert!(found.starts_with("rule 4: n0 covers"), "{found}");
    }

    #[test]
    fn a_disk_that_covers_a_missing_count_is_found() {
        let config = Config { durable: true, ..Config::local() };
        let mut world = joined(1, WorldConfig::default(), 2, &config);
        world.set(0, "k", "v");
        world.run_for(Duration::from_secs(2));
        let dot = *world.seen.written.keys().next().expect("one write");
        let count = (dot, tidings_proto::base::operation::Kind::Counter);
        world.seen.updated.insert(("kv".to_owned(), b"hits".to_vec()), vec![count]);
        world.crash(1);
        assert!(world.check_running().unwrap_err().contains("rule 4: the disk covers"));
    }
}
