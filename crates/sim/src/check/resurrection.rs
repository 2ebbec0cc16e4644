//! Rule 3: deleted keys and departed members do not come back. After a delete, no write may
//! reappear that the writer of the delete had seen; a concurrent write may. After `leave` or
//! `reap`, an identity may only join again with a higher incarnation.

use std::collections::BTreeMap;

use tidings_proto::NodeId;
use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::io::{Event, MemberChange};

use super::attempts::Attempts;

/// The last write of each writer to a key.
type Writes = BTreeMap<NodeId, u64>;

#[derive(Debug, Default)]
pub(super) struct Resurrection {
    /// The state of each key, by observer and process.
    keys: BTreeMap<(usize, u64, Box<str>, Box<[u8]>), Key>,
    /// The writes that the author of each delete had seen, and their union by key.
    removed: BTreeMap<Dot, Writes>,
    over: BTreeMap<(Box<str>, Box<[u8]>), Writes>,
    departed: BTreeMap<(usize, u64, NodeId), u64>,
}

#[derive(Debug, Default)]
struct Key {
    /// Whether the value merges, its timestamp and the write. A merging value wins over any other.
    newest: Option<(bool, Hlc, Dot)>,
    deleted: bool,
    generation: u64,
    seen: Writes,
    /// The writes removed by the deletes that this observer has seen.
    removed: Writes,
}

impl Resurrection {
    /// Call this before `event`. A higher generation of a key wins whatever its timestamp is.
    /// The generation that the node has `claimed` counts only if the clients' writes explain it.
    pub(super) fn follow_generation(
        &mut self,
        host: usize,
        life: u64,
        event: &Event,
        claimed: u64,
        attempts: &Attempts,
    ) {
        let (Event::Key { keyspace, key, dot, .. }, 1..) = (event, claimed) else { return };
        let here = self.keys.entry((host, life, Box::from(&**keyspace), Box::from(&**key)));
        let here = here.or_default();
        if claimed > std::mem::replace(&mut here.generation, claimed) {
            here.newest.take_if(|(_, _, last)| attempts.may_succeed((keyspace, key), *dot, *last));
        }
    }

    pub(super) fn event(&mut self, host: usize, life: u64, event: &Event) -> Option<String> {
        match event {
            Event::Key { keyspace, key, value, dot, timestamp, kind } => {
                let name = (Box::from(&**keyspace), Box::from(&**key));
                let over = self.over.entry(name.clone()).or_default();
                let here = self.keys.entry((host, life, name.0, name.1)).or_default();
                if value.is_none() && !covers(&here.seen, dot) {
                    // The first node to report a delete is its author.
                    let removed = self.removed.entry(*dot).or_insert_with(|| {
                        join(over, &here.seen);
                        here.seen.clone()
                    });
                    join(&mut here.removed, removed);
                }
                let rank = (kind.is_some(), *timestamp, dot.origin);
                let back =
                    here.newest.filter(|&(merges, last, by)| rank < (merges, last, by.origin));
                // The previous value was deleted, whether or not this observer has seen the delete.
                let was_deleted = here.deleted || back.is_some_and(|(_, _, by)| covers(over, &by));
                // A merging value may keep parts that others added concurrently, so the rule does
                // not apply.
                let gone = value.is_some() && kind.is_none() && covers(&here.removed, dot);
                here.newest = Some((kind.is_some(), *timestamp, *dot));
                here.deleted = value.is_none();
                join(&mut here.seen, &Writes::from([(dot.origin, dot.seq)]));
                let what = if value.is_some() { "a value" } else { "a delete" };
                (back.is_some() && (gone || !was_deleted)).then(|| {
                    let key = String::from_utf8_lossy(key);
                    format!("rule 3: key {key} went back to {what} of {timestamp:?}")
                })
            }
            Event::Member { change: MemberChange::Leave | MemberChange::Reap, member } => {
                let departed = self.departed.entry((host, life, member.id)).or_default();
                *departed = (*departed).max(member.incarnation);
                None
            }
            Event::Member { change: MemberChange::Join, member } => {
                let departed = self.departed.get(&(host, life, member.id))?;
                (member.incarnation <= *departed).then(|| {
                    let (name, inc) = (&member.name, member.incarnation);
                    format!("rule 3: {name} joined again at incarnation {inc} after it departed")
                })
            }
            _ => None,
        }
    }
}

fn covers(writes: &Writes, dot: &Dot) -> bool {
    writes.get(&dot.origin).is_some_and(|&last| last >= dot.seq)
}

fn join(writes: &mut Writes, others: &Writes) {
    for (&writer, &seq) in others {
        let last = writes.entry(writer).or_default();
        *last = seq.max(*last);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::faulty_events::{key, member};

    /// Breaks the rule: an old value returns in a generation that no client has begun.
    #[test]
    fn an_invented_generation_excuses_nothing() {
        let (mut rule, old) = (Resurrection::default(), key("k", Some("old"), 1, 1, 5));
        assert_eq!(rule.event(0, 1, &old), None);
        assert_eq!(rule.event(0, 1, &key("k", None, 1, 2, 9)), None);
        rule.follow_generation(0, 1, &old, 1, &Attempts::default());
        assert!(rule.event(0, 1, &old).expect("it went back").starts_with("rule 3: key k"));
    }

    /// Breaks the rule with events that a faulty node could report.
    #[test]
    fn a_key_and_a_member_that_come_back_are_found() {
        let mut rule = Resurrection::default();
        let (seen, unseen) = (key("k", Some("old"), 1, 1, 5), key("k", Some("old"), 2, 1, 6));
        assert_eq!(rule.event(0, 1, &seen), None);
        assert_eq!(rule.event(0, 1, &key("k", None, 1, 2, 9)), None);
        assert_eq!(rule.event(1, 1, &key("k", None, 1, 2, 9)), None);
        assert_eq!(rule.event(1, 1, &unseen), None, "it may outlive the delete");
        assert_eq!(rule.event(2, 1, &key("k", None, 3, 1, 7)), None);
        assert_eq!(rule.event(2, 1, &seen), None, "the delete is on its way to this observer");
        let found = rule.event(0, 1, &seen);
        assert!(found.expect("it went back").starts_with("rule 3: key k went back to a value"));

        assert_eq!(rule.event(0, 1, &member(MemberChange::Join, 7, 3)), None);
        assert_eq!(rule.event(0, 1, &member(MemberChange::Leave, 7, 3)), None);
        assert_eq!(rule.event(0, 1, &member(MemberChange::Join, 7, 4)), None, "announced anew");
        assert_eq!(rule.event(0, 1, &member(MemberChange::Reap, 7, 4)), None);
        let found = rule.event(0, 1, &member(MemberChange::Join, 7, 4));
        assert!(found.expect("it came back").starts_with("rule 3: m7 joined again"));
    }
}
