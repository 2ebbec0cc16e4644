//! Answers what replicated state needs to know about the members: who is absent, and which writers
//! have ended.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::{Now, Time};
use crate::base::writer;
use crate::membership::facts::Facts;
use crate::membership::known::Known;
use crate::membership::record::{Precedence, Standing, record_checksum};
use crate::membership::table::Slot;
use crate::node::swim::vetting::may_return;
use crate::node::swim::{MemberNotice, Swim, SwimCx};
use crate::state::disk::Recovered;

/// The members on disk of which this process has not heard yet.
#[derive(Debug, Default)]
pub(crate) struct Unmet {
    since: Time,
    members: BTreeMap<u64, Arc<Facts>>,
}

impl Unmet {
    pub(super) fn get(&self, id: NodeId) -> Option<&Facts> {
        self.members.get(&id.short()).map(Arc::as_ref)
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn contains(&self, id: NodeId) -> bool {
        self.members.contains_key(&id.short())
    }

    pub(super) fn has_namesake(&self, facts: &Facts) -> bool {
        self.members.values().any(|it| it.addr == facts.addr && it.name == facts.name)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.members.values().map(|facts| facts.id)
    }

    pub(super) fn nth(&self, place: usize) -> (NodeId, SocketAddr) {
        let facts = self.members.values().nth(place).expect("the place is below the length");
        (facts.id, facts.addr)
    }

    pub(crate) fn remove(&mut self, id: NodeId) {
        self.members.remove(&id.short());
    }
}

impl Swim {
    /// Takes the members found on disk. Those that a simulation gives are live at once.
    pub(crate) fn restore(&mut self, disk: &Recovered, live: Option<&Known>, now: Time) {
        // Most records arrive again unchanged, and then need no second copy.
        let shared = |it: &Facts| self.facts.decode(&it.bytes).expect("they were decoded before");
        let members = disk.members.iter().map(|it| (it.id.short(), shared(it))).collect();
        self.unmet = Unmet { since: now, members };
        if self.unmet.len() > 0 {
            self.silence_feed.isolation.on_members_remembered();
        }
        if let Some(known) = live {
            self.table.insert_known(known.members(), now, &mut self.rng_probe);
            self.warm_up.end();
        }
    }

    /// Whether only the disk knows the member with this short id.
    pub(crate) fn is_unmet(&self, member: u64) -> bool {
        self.unmet.members.contains_key(&member)
    }

    /// The number of members in the table or on disk, whether they are live or not.
    pub(crate) fn known(&self) -> usize {
        self.table.len() + self.unmet.members.len()
    }

    pub(crate) fn outnumbers_absent(&self) -> bool {
        self.absent().count() < self.table.size()
    }

    #[cfg(test)]
    pub(crate) fn insert(&mut self, facts: Facts, precedence: Precedence, now: Time) -> Slot {
        self.table.insert(self.facts.intern(facts), precedence, now, &mut self.rng_probe)
    }

    /// Stops waiting for a member that only the disk knows.
    pub(crate) fn forget_unmet(&mut self, id: NodeId) {
        self.unmet.remove(id);
    }

    /// The members that may hold writes which the live ones lack, each with the time since which
    /// this process has missed it.
    pub(crate) fn absent(&self) -> impl Iterator<Item = (&Facts, Time)> {
        let failed = |&slot| (&**self.table.facts(slot), self.table.since(slot));
        let unmet = self.unmet.members.values().filter(|facts| !self.is_replaced(facts));
        self.table.lost().iter().map(failed).chain(unmet.map(|facts| (&**facts, self.unmet.since)))
    }

    /// The number of absent members that only disks name. A member that has been running for a while
    /// would have named them, unless the cluster has forgotten them.
    pub(super) fn remembered(&self, now: Now) -> usize {
        let lost = self.table.lost().iter().filter(|&&slot| self.table.is_listed(slot));
        let listed = lost.filter(|&&slot| self.table.incarnation(slot) == 0).count();
        match self.unmet.len() == 0 || self.has_settled_peer(now) {
            true => listed,
            false => listed + self.absent().count() - self.table.lost().len(),
        }
    }

    /// The member that has, or had, this writer id.
    pub(crate) fn member_of(&self, writer: NodeId) -> Option<Slot> {
        self.table.find(writer).or_else(|| self.table.find_short(writer::member_of(writer)))
    }

    /// The id of that member, which operators can look up; the writer id if it is not known.
    pub(crate) fn author_of(&self, writer: NodeId) -> NodeId {
        self.member_of(writer).map_or(writer, |slot| self.table.id(slot))
    }

    /// Whether a writer has ended. All writers of an absent member count as running, because its
    /// disk may hold writes of each of them that nobody else has.
    pub(crate) fn has_departed(&self, writer: NodeId) -> bool {
        let Some(slot) = self.member_of(writer) else {
            let shorts = [writer.short(), writer::member_of(writer)];
            let mut unmet = shorts.iter().filter_map(|short| self.unmet.members.get(short));
            return unmet.all(|facts| self.is_replaced(facts));
        };
        let Facts { id, boot, .. } = **self.table.facts(slot);
        match self.table.standing(slot) {
            Standing::Left | Standing::Retired => true,
            Standing::Failed => false,
            _ => writer != id && writer != writer::of_process(id, boot),
        }
    }

    /// Whether a writer ended so long ago that every member can be expected to have its writes.
    pub(crate) fn is_long_gone(&self, writer: NodeId, now: Now) -> bool {
        let ended = |slot| match self.table.standing(slot).is_live() {
            true => {
                let started = self.table.facts(slot).accepted.wall_ms();
                Duration::from_millis(now.wall_ms.saturating_sub(started))
            }
            false => now.mono.since(self.table.since(slot)),
        };
        self.absent().next().is_none()
            && self.has_departed(writer)
            && self.member_of(writer).is_none_or(|slot| ended(slot) >= SPREAD_TIME_MAX)
    }

    /// Whether some live member was running well before this process started.
    fn has_settled_peer(&self, now: Now) -> bool {
        let settling = now.mono.since(self.unmet.since) + SETTLING_TIME;
        let settled_ms = now.wall_ms.saturating_sub(settling.as_millis() as u64);
        self.table.live().iter().any(|&slot| self.table.facts(slot).accepted.wall_ms() < settled_ms)
    }

    fn is_replaced(&self, unmet: &Facts) -> bool {
        self.table.find_name(&unmet.name).is_some()
    }
}

impl SwimCx<'_> {
    /// This node has the state of its cluster now, and so may remember the members.
    pub(crate) fn on_synced(&mut self) {
        self.swim.synced = true;
        self.swim.warm_up.on_synced();
        for slot in [self.swim.table.live(), self.swim.table.lost()].concat() {
            self.persist_member(slot, true);
        }
        self.record_seeds();
    }

    /// Lists the members that only the disk knows as failed. Then operators see them, and members
    /// that join later wait for them too. Every record that such a member sends wins against this.
    ///
    /// A member that has been running for a while would have named them, unless the cluster has
    /// forgotten them. Then they stay off the lists, or each restart would bring them back.
    pub(crate) fn list_unmet(&mut self) {
        if self.swim.unmet.members.is_empty() {
            return;
        }

        let are_forgotten = self.swim.has_settled_peer(self.env.now);
        for facts in std::mem::take(&mut self.swim.unmet.members).into_values() {
            if self.swim.table.find(facts.id).is_some() {
                continue;
            }
            if self.swim.is_replaced(&facts) {
                self.swim.notices.push(MemberNotice::Replaced(facts.id));
                continue;
            }
            let guard = self.env.guard.as_ref().filter(|guard| guard.trust.requires);
            let flaw = guard.and_then(|guard| guard.flaw_of(&facts, self.env.now.wall_ms));
            if flaw.is_some_and(|flaw| !may_return(flaw)) {
                self.swim.notices.push(MemberNotice::Released(facts.id));
                continue;
            }
            let sum = record_checksum(&self.env.key, 0, &facts.bytes);
            let failed = Precedence::new(0, Standing::Failed, sum);
            let Swim { table, rng_probe, .. } = self.swim;
            let slot = table.insert(facts, failed, self.env.now.mono, rng_probe);
            self.swim.notices.push(MemberNotice::Added(slot));
            self.swim.note_standing(slot);

            if are_forgotten {
                self.swim.table.forget(slot);
            }
            if are_forgotten && !self.counted.still_counts(self.swim, slot) {
                self.remove_member(slot);
            }
        }
    }
}

/// After this time, a process lists every member that its disk names.
const SETTLING_TIME: Duration = Duration::from_secs(30);
const SPREAD_TIME_MAX: Duration = Duration::from_secs(60);
