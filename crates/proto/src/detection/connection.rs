//! Decides whether a node may speak for its cluster: it is joining, connected or isolated.
//!
//! Lookups ask whether other hosts are dead, and prefer an old answer to none (`connectivity.rs`).
//! This asks whether the node's own copy is current, and prefers no answer to a wrong one. So closed
//! ports count too, because a firewall can fake them, and both of two equal halves are isolated.

use std::time::Duration;

use super::connectivity::{Silenced, Silences, Tie};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::table::Slot;

/// Where a node stands in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum ConnectionState {
    /// It does not have the data of its cluster yet.
    Joining,
    /// Nothing suggests that the cluster goes on without it.
    Connected,
    /// It has lost at least half of the members together, or has met too few of those that it
    /// remembers. They may be running behind a network partition.
    Isolated {
        /// How long ago it last heard them; `None` if that was before its start.
        age: Option<Duration>,
    },
}

/// Whose answer shows that a node is on the side of a partition that matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WitnessKind {
    Leader,
    MostSeeds,
}

/// The losses that may have isolated this node.
#[derive(Debug)]
pub(crate) struct Isolation {
    failures: Silences,
    last_loss: Time,
    start: Start,
}

/// What [`Isolation`] needs to know of the member table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Surroundings {
    pub now: Time,
    /// Includes this node.
    pub live: usize,
    /// The absent members that only disks name. Nobody knows when they were lost.
    pub remembered: usize,
    /// Since when nobody has answered, if that is long.
    pub unanswered_since: Option<Time>,
}

/// How far the members of an earlier run have confirmed this node's copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    Unsynced,
    /// It has synced with a member, which may be behind the same partition.
    Synced,
    Confirmed,
}

impl Default for Isolation {
    fn default() -> Isolation {
        Isolation { failures: Silences::new(Tie::Cut), last_loss: Time::ZERO, start: Start::Synced }
    }
}

impl Isolation {
    /// The state of a node that has the data of its cluster.
    pub(crate) fn state(&self, around: Surroundings) -> ConnectionState {
        let isolated = |since: Option<Time>| ConnectionState::Isolated {
            age: since.map(|since| around.now.since(since)),
        };

        // 1. Its copy may be as old as its disk.
        if self.doubts_start(around) {
            return isolated(None);
        }

        // 2. At least half of the members have failed together.
        if self.failures.is_outnumbered() {
            return isolated(self.failures.witnessed_since());
        }

        // 3. Nobody answers, but the verdicts are still to come.
        match around.unanswered_since {
            None => ConnectionState::Connected,
            since => isolated(since),
        }
    }

    /// Whether [`Surroundings::remembered`] still matters. Counting them is costly.
    pub(crate) fn awaits_confirmation(&self) -> bool {
        self.start != Start::Confirmed
    }

    pub(crate) fn on_members_remembered(&mut self) {
        self.start = Start::Unsynced;
    }

    pub(crate) fn on_sync(&mut self) {
        if self.start == Start::Unsynced {
            self.start = Start::Synced;
        }
    }

    /// Otherwise members that leave would isolate the node long after its start.
    pub(crate) fn review_start(&mut self, around: Surroundings) {
        if !self.doubts_start(around) {
            self.start = Start::Confirmed;
        }
    }

    /// A witness has answered a request of this time, so the members that had failed by then are dead.
    pub(crate) fn on_witness(&mut self, asked_at: Time, live: usize, absent: usize, now: Time) {
        // A sole voter vouches for itself. Two or more others would take themselves for connected too.
        let has_rivals = live == 1 && absent > 1;
        if !has_rivals && asked_at >= self.last_loss {
            self.failures.dismiss(now);
            self.start = Start::Confirmed;
        }
    }

    pub(crate) fn on_answer(&mut self, now: Time) {
        self.failures.on_answer(now);
    }

    pub(crate) fn on_loss(
        &mut self,
        (slot, id): (Slot, NodeId),
        how: Silenced,
        now: Time,
        suspicion: Duration,
    ) {
        self.failures.add(slot, id, how, now, suspicion);
        self.last_loss = now;
    }

    /// For the members that return, leave or are forgotten.
    pub(crate) fn failures(&mut self) -> &mut Silences {
        &mut self.failures
    }

    fn doubts_start(&self, Surroundings { live, remembered, .. }: Surroundings) -> bool {
        match self.start {
            Start::Confirmed => false,
            Start::Synced => remembered >= live,
            Start::Unsynced => remembered + live > 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::ConnectionState::{Connected, Isolated};
    use super::*;

    const SUSPICION: Duration = Duration::from_secs(5);

    struct Observer {
        isolation: Isolation,
        around: Surroundings,
        members: usize,
    }

    impl Observer {
        fn among(live: usize) -> Observer {
            let now = Time::from_secs(100);
            let around = Surroundings { now, live, remembered: 0, unanswered_since: None };
            Observer { isolation: Isolation::default(), around, members: live }
        }

        /// Their ports close, and the verdicts come two seconds later.
        fn kill(&mut self, members: Range<u8>) {
            let how = Silenced::Closed { last_heard: Some(self.around.now) };
            self.around.now += Duration::from_secs(2);
            for number in members {
                let member = (number.into(), NodeId([number; 16]));
                self.isolation.on_loss(member, how, self.around.now, SUSPICION);
                self.around.live -= 1;
                self.isolation.failures().count(self.around.live, self.around.now);
            }
            self.around.now += Duration::from_secs(1);
        }

        fn witness(&mut self, asked_at: Time) {
            let Surroundings { live, now, .. } = self.around;
            self.isolation.on_witness(asked_at, live, self.members - live, now);
        }

        fn state(&self) -> ConnectionState {
            self.isolation.state(self.around)
        }
    }

    #[test]
    fn a_node_that_loses_at_least_half_together_is_isolated_since_it_heard_them() {
        for members in 2..10 {
            for lost in 1..members {
                let mut node = Observer::among(members.into());
                node.kill(0..lost);
                let age = Some(Duration::from_secs(3));
                let expected = if 2 * lost >= members { Isolated { age } } else { Connected };
                assert_eq!(node.state(), expected, "{lost} of {members}");
            }
        }
    }

    #[test]
    fn hosts_that_die_one_by_one_isolate_nobody_who_has_company() {
        let mut node = Observer::among(9);
        for number in 0..7 {
            node.kill(number..number + 1);
            assert_eq!(node.state(), Connected);
        }
    }

    #[test]
    fn only_a_witness_that_was_asked_after_the_last_loss_ends_the_isolation() {
        let mut node = Observer::among(6);
        let before = node.around.now;
        node.kill(0..3);
        node.witness(before);
        assert_ne!(node.state(), Connected);

        node.witness(node.around.now);
        node.kill(3..4);
        assert_eq!(node.state(), Connected, "the first three no longer count");

        node.kill(4..5);
        node.witness(node.around.now);
        assert_ne!(node.state(), Connected, "it is alone");
    }

    #[test]
    fn a_sole_voter_that_is_alone_vouches_for_itself_only_against_one_other() {
        for members in [2, 3] {
            let mut node = Observer::among(members.into());
            node.kill(1..members);
            node.witness(node.around.now);
            assert_eq!(node.state() == Connected, members == 2);
        }
    }

    #[test]
    fn a_restarted_node_has_to_sync_and_to_outnumber_those_that_it_only_remembers() {
        let mut node = Observer::among(2);
        node.isolation.on_members_remembered();
        assert_eq!(node.state(), Isolated { age: None });

        node.isolation.on_sync();
        node.around.remembered = 2;
        node.isolation.review_start(node.around);
        assert_eq!(node.state(), Isolated { age: None });

        node.around.live = 3;
        node.isolation.review_start(node.around);
        node.around.live = 2;
        assert_eq!(node.state(), Connected, "a member that leaves isolates nobody");
    }
}
