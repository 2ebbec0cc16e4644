//! Rule 10: a node accepts no packet from another cluster and no forged packet. All identities that
//! it reports must belong to its own cluster, and a foreign packet changes nothing but counters.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::NodeId;
use tidings_proto::base::clocks::Dot;
use tidings_proto::base::writer;
use tidings_proto::io::Event;

use crate::world::World;

/// The cluster of every identity that was ever started.
#[derive(Debug, Default)]
pub(super) struct Identities {
    clusters: BTreeMap<NodeId, String>,
    /// One for each identity and each process.
    writers: BTreeSet<NodeId>,
    /// The other writers that nodes have shown. Folds and adoptions have such writers.
    rewriters: BTreeSet<NodeId>,
}

impl Identities {
    pub(super) fn identity_started(&mut self, id: NodeId, cluster: &str) {
        self.clusters.insert(id, cluster.to_owned());
    }

    pub(super) fn count(&self) -> usize {
        self.clusters.len()
    }

    pub(super) fn writer_started(&mut self, writer: NodeId) {
        self.writers.insert(writer);
    }

    /// A fold or an adoption replaces writers that have departed, so there cannot be more of them.
    pub(super) fn writers_max(&self, running: usize) -> usize {
        let departed = self.writers.len().saturating_sub(running);
        self.writers.len() + self.rewriters.len().min(departed)
    }

    /// The write of a client has the writer of a process.
    pub(super) fn acknowledged(&self, dot: Dot) -> Option<String> {
        let is_known = self.writers.contains(&dot.origin);
        (!is_known).then(|| format!("rule 10: acknowledged {dot:?}, whose writer never started"))
    }

    pub(super) fn event(&mut self, event: &Event, cluster: &str) -> Option<String> {
        if let Event::Key { dot, .. } = event
            && !self.writers.contains(&dot.origin)
        {
            self.rewriters.insert(dot.origin);
        }
        let (what, id) = match event {
            Event::Member { member, .. } => ("member", member.id),
            Event::User(event) => ("event", event.origin),
            Event::Key { dot: Dot { origin, .. }, .. } => ("write", *origin),
            Event::Conflict(lost) => ("conflict", lost.discarded.0.origin),
            Event::Cut(_)
            | Event::Ownership(_)
            | Event::TakeOver(_)
            | Event::Flag { .. }
            | Event::Alarm(_) => {
                return None;
            }
        };
        let short = writer::member_of(id);
        let member = self.clusters.range(NodeId::first_with_short(short)..).next();
        let of_writer = member.filter(|(id, _)| id.short() == short).map(|(_, cluster)| cluster);
        match self.clusters.get(&id).or(of_writer) {
            Some(its) if its == cluster => None,
            Some(its) => Some(format!("rule 10: a {what} of {id:?}, which is of cluster {its}")),
            None => Some(format!("rule 10: a {what} of {id:?}, which never started")),
        }
    }
}

/// Gives a host a packet that it must not accept, and checks that nothing visible changes.
pub fn changes_nothing(
    world: &mut World,
    host: usize,
    deliver: impl FnOnce(&mut World),
) -> Result<(), String> {
    // Let the host run its due timers first, so that only the packet can change something.
    world.tick(host);
    let before = VisibleState::of(world, host);
    deliver(world);
    let after = VisibleState::of(world, host);
    if before == after {
        return Ok(());
    }
    Err(format!("rule 10: a packet that was not for {} changed it", world.name(host)))
}

#[derive(PartialEq)]
struct VisibleState {
    id: NodeId,
    fingerprints: (u128, u128),
    counts: (usize, usize, usize),
    vector: Vec<(NodeId, u64)>,
    indexes: (u64, u64),
    gossip: usize,
    health: u32,
    sent: (u64, u64),
}

impl VisibleState {
    fn of(world: &World, host: usize) -> VisibleState {
        let (view, stats) = (world.view(host), world.node(host).stats());
        VisibleState {
            id: world.id(host),
            fingerprints: view.fingerprints(),
            counts: view.counts(),
            vector: view.vector(),
            indexes: (view.member_index(), view.apply_index()),
            gossip: view.queued_updates(),
            health: view.local_health(),
            sent: (stats.datagrams_sent, stats.requests_sent),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::faulty_events::{key, member, user};
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use tidings_proto::Config;
    use tidings_proto::io::MemberChange;

    /// Breaks the rule: updates about a node of another cluster, and about one that never existed.
    #[test]
    fn updates_of_foreign_members_are_found() {
        let mut identities = Identities::default();
        identities.identity_started(NodeId::from_u128(1), "ours");
        identities.identity_started(NodeId::from_u128(2), "theirs");
        let join = |id| member(MemberChange::Join, id, 1);
        assert_eq!(identities.event(&join(1), "ours"), None);
        assert!(identities.event(&join(2), "ours").is_some_and(|f| f.contains("cluster theirs")));
        assert!(identities.event(&user(3, 1), "ours").is_some_and(|f| f.contains("never started")));
        let write = key("k", None, 2, 1, 1);
        assert!(
            identities.event(&write, "ours").is_some_and(|f| f.starts_with("rule 10: a write"))
        );
        assert_eq!(identities.event(&write, "theirs"), None);
    }

    /// Breaks the rule: a node takes a new writer id for every write.
    #[test]
    fn writers_that_no_process_explains_are_found() {
        let (mut identities, member) = (Identities::default(), NodeId([1; 16]));
        identities.identity_started(member, "ours");
        identities.writer_started(member);
        for boot in 0..5 {
            let origin = writer::of_process(member, boot);
            assert_eq!(identities.event(&key("k", None, origin.as_u128(), 1, 1), "ours"), None);
            assert!(identities.acknowledged(Dot { origin, seq: 1 }).is_some());
        }
        assert_eq!(identities.acknowledged(Dot { origin: member, seq: 1 }), None);
        assert_eq!(identities.writers_max(1), 1);
        identities.writer_started(writer::of_process(member, 9));
        assert_eq!(identities.writers_max(1), 3, "after a restart, one writer may be replaced");
    }

    /// Breaks the rule: the "foreign" packet belongs to the cluster.
    #[test]
    fn a_packet_that_changes_something_is_found() {
        let config = WorldConfig { packets_kept: 50, ..WorldConfig::default() };
        let mut world = joined(1, config, 3, &Config::local());
        world.split_off([2]);
        world.set(0, "k", "a new value");
        world.run_for(std::time::Duration::from_millis(100));
        let has_value = |bytes: &[u8]| bytes.windows(11).any(|part| part == b"a new value");
        let update = world.sent_last().find(|p| p.host == 0 && has_value(&p.bytes));
        let update = update.expect("n0 has sent an update").bytes.clone();
        let found = changes_nothing(&mut world, 2, |w| w.inject(2, 0, &update)).unwrap_err();
        assert!(found.starts_with("rule 10"), "{found}");
        assert_eq!(changes_nothing(&mut world, 2, |w| w.inject(2, 0, &update[1..])), Ok(()));
    }
}
