//! Remembers the live members that pings do not reach, and the helpers that do reach them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;

#[derive(Debug, Default)]
pub(crate) struct Detours {
    /// The latest first.
    known: VecDeque<Detour>,
    /// One example of each obstacle. A large cluster would probe it too rarely for a lasting alarm.
    examples: BTreeMap<Obstacle, Obstructed>,
    next_diagnosis: Time,
}

/// Why a live member answers no ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    DatagramsBlocked,
    LinkCut,
}

#[derive(Clone, Copy, Debug)]
struct Detour {
    target: NodeId,
    helper: NodeId,
}

#[derive(Clone, Copy, Debug)]
struct Obstructed {
    member: NodeId,
    /// The probe periods since its diagnosis.
    age: u32,
}

/// Beyond this number, the oldest detour is forgotten.
const DETOURS_MAX: usize = 64;
/// The probe periods between diagnoses of new members.
const DIAGNOSIS_REST: u32 = 10;
/// An example is examined again at the first age, and forgotten at the second.
const AGE_OF_REVIEW: u32 = 20;
const AGE_MAX: u32 = 25;

impl Detours {
    pub(crate) fn on_helped(&mut self, target: NodeId, helper: NodeId) {
        self.known.retain(|detour| detour.target != target);
        self.known.push_front(Detour { target, helper });
        self.known.truncate(DETOURS_MAX);
    }

    /// The member has answered a ping, or not even helpers have reached it.
    #[inline]
    pub(crate) fn forget(&mut self, target: NodeId) {
        // This runs for every ack, and both are nearly always empty.
        if !self.known.is_empty() || !self.examples.is_empty() {
            self.known.retain(|detour| detour.target != target);
            self.examples.retain(|_, example| example.member != target);
        }
    }

    /// The helpers that probably reach this member, the best first. Those of other members count
    /// only during a cut, or one that lies could vouch for every dead member.
    pub(crate) fn helpers(&self, target: NodeId) -> impl Iterator<Item = NodeId> + '_ {
        let own = self.known.iter().filter(move |detour| detour.target == target);
        let others = self.known.iter().filter(|_| self.example_of(Obstacle::LinkCut).is_some());
        own.chain(others).map(|detour| detour.helper)
    }

    pub(crate) fn example_of(&self, obstacle: Obstacle) -> Option<NodeId> {
        self.examples.get(&obstacle).map(|example| example.member)
    }

    /// Whether a hint of this obstacle is worth a diagnosis. If so, the next one has to wait.
    pub(crate) fn takes_hint(&mut self, hint: Obstacle, period: Duration, now: Time) -> bool {
        let is_taken = self.next_diagnosis <= now && self.example_of(hint).is_none();
        if is_taken {
            self.next_diagnosis = now + period * DIAGNOSIS_REST;
        }
        is_taken
    }

    pub(crate) fn on_diagnosed(&mut self, member: NodeId, obstacle: Obstacle) {
        self.examples.insert(obstacle, Obstructed { member, age: 0 });
    }

    /// A probe period has passed. Returns the members that need another diagnosis.
    pub(crate) fn age(&mut self) -> Vec<NodeId> {
        self.examples.values_mut().for_each(|example| example.age += 1);
        self.examples.retain(|_, example| example.age < AGE_MAX);

        let due = self.examples.values().filter(|example| example.age == AGE_OF_REVIEW);
        due.map(|example| example.member).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_helper_is_preferred_for_other_members_only_while_a_cut_is_confirmed() {
        let [target, other, helper] = [1, 2, 3].map(NodeId::from_u128);
        let mut detours = Detours::default();
        detours.on_helped(target, helper);
        assert_eq!(detours.helpers(target).next(), Some(helper));
        assert_eq!(detours.helpers(other).next(), None);

        detours.on_diagnosed(target, Obstacle::LinkCut);
        assert_eq!(detours.helpers(other).next(), Some(helper));

        assert_eq!(Vec::from_iter((0..AGE_MAX).flat_map(|_| detours.age())), [target]);
        assert_eq!(detours.helpers(other).next(), None);
    }
}
