//! Rule 4: version vectors never cover a write that was not applied. For each acknowledged write
//! that a node's vector covers, the key must hold that write or a newer one. If the key was deleted
//! since, it may also be empty or hold a concurrent write.

use std::collections::BTreeMap;

use tidings_proto::NodeId;
use tidings_proto::node::EntryView;

use crate::world::World;

/// Checks all running nodes against the acknowledged writes.
pub fn vectors_hold(world: &World) -> Result<(), String> {
    for host in world.up() {
        let view = world.view(host);
        let vector: BTreeMap<NodeId, u64> = view.vector().into_iter().collect();
        for (dot, written) in &world.seen().written {
            let discarded = world.seen().discarded.contains(dot);
            if discarded || vector.get(&dot.origin).is_none_or(|&upto| upto < dot.seq) {
                continue;
            }
            let place = (written.keyspace.as_str(), written.key.as_slice());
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
        let found = vectors_hold(&world).unwrap_err();
        assert!(found.starts_with("rule 4: n0 covers"), "{found}");
    }
}
