//! Measures and announces this node's loss of packets, and follows what the others announce.

use crate::base::id::NodeId;
use crate::detection::loss::{LOSSY_TAG, LossLevel, VOLLEY};
use crate::flow::budget::Traffic;
use crate::io::{Alarm, Member};
use crate::node::env::Phase;
use crate::node::swim::{Swim, SwimCx};
use crate::peers;

impl Swim {
    pub(super) fn note_lossy(&mut self, member: &Member) {
        let is_offered = member.status.is_live();
        if is_offered && member.tags.contains_key(LOSSY_TAG) && member.id != self.me().id {
            self.lossy.insert(member.id);
        } else {
            self.lossy.remove(&member.id);
        }
    }

    /// If more than a third lose packets, the network is at fault, and the rest are no better.
    pub(super) fn held_back_for_loss(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.lossy.iter().copied().take_while(|_| self.lossy.len() * 3 <= self.table.size())
    }

    /// Whether loss explains that this member does not answer.
    pub(super) fn is_lossy_link(&self, member: NodeId) -> bool {
        self.loss.level() == LossLevel::Heavy || self.lossy.contains(&member)
    }
}

impl SwimCx<'_> {
    /// Runs once in a probe period.
    pub(super) fn review_loss(&mut self) {
        if self.env.phase != Phase::Running {
            return;
        }

        let is_wanted = self.swim.loss.wants_sample(self.swim.health.score(), self.env.now.mono);
        if is_wanted && self.gossip.budget_allows(Traffic::Members) {
            self.begin_sample();
        }
        self.announce_loss();

        if self.swim.loss.level() > LossLevel::Slight {
            self.env.alarm(Alarm::PacketLoss { name: None });
        } else if !self.swim.lossy.is_empty() {
            let member = self.gossip.choose(&Vec::from_iter(self.swim.lossy.iter().copied()));
            self.env.alarm(Alarm::PacketLoss { name: Some(self.swim.name_of(member)) });
        }
    }

    pub(super) fn run_sample(&mut self) {
        let period = self.env.config.probe_period;
        for (member, seq) in self.swim.loss.advance(period, self.env.now.mono) {
            if let Some(slot) = self.swim.table.find(member) {
                self.ping_bare(slot, seq);
            }
        }
    }

    fn begin_sample(&mut self) {
        let Swim { table, probes, loss, picked, .. } = &mut *self.swim;

        // Somebody may have invented an unheard member to direct traffic at its address.
        let is_unheard = |slot| table.last_heard(slot).is_none();
        peers::recent(table, VOLLEY, self.gossip.peer_rng(), is_unheard, picked);

        let members = picked.iter().map(|&slot| table.id(slot));
        loss.begin(members, probes.next_number(), self.env.now.mono);
    }

    fn announce_loss(&mut self) {
        let is_heavy = self.swim.loss.level() == LossLevel::Heavy;
        let announced = match (is_heavy, self.swim.own_tags.status.contains_key(LOSSY_TAG)) {
            (true, false) => self.set_tags(vec![(LOSSY_TAG.to_owned(), String::new())], Vec::new()),
            (false, true) => self.set_tags(Vec::new(), vec![LOSSY_TAG.to_owned()]),
            _ => return,
        };

        // The disk may have failed. The next period tries again.
        self.env.stats.record_limit += u64::from(announced.is_err());
    }
}
