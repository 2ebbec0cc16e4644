//! Members that this node alone considers failed. It takes them back as soon as they answer, and
//! meanwhile looks for a second accuser.

use crate::base::time::Time;
use crate::detection::message::put_accusation;
use crate::detection::reach::Errand;
use crate::membership::record::{Accusers, Cause};
use crate::membership::table::{Slot, Table};
use crate::node::env::BytesFor;
use crate::node::swim::SwimCx;

/// When one of these members answers, a cut may have healed, so all of them are pinged.
#[derive(Debug, Default)]
pub(super) struct Recheck {
    /// When the latest pass begins.
    pass: Option<Time>,
    /// Until then, this node accuses none of them, because it was wrong about another one.
    unsure_until: Time,
}

impl SwimCx<'_> {
    /// One such member was heard, so a cut may have healed.
    pub(super) fn recheck_unconfirmed(&mut self) {
        let now = self.env.now.mono;
        self.swim.schedule_comparison(&self.env.config, now);

        let timeouts = self.timeouts();
        let recheck = &mut self.swim.recheck;
        recheck.unsure_until = now + timeouts.max;

        // Answers that come one by one must not start a pass each.
        if recheck.pass < Some(now) {
            let at = recheck.pass.map_or(now, |last| now.max(last + timeouts.min));
            recheck.pass = Some(at);
            for slot in unconfirmed(&self.swim.table) {
                self.swim.reach.plan(self.swim.table.id(slot), Errand::Recheck, at);
            }
        }
    }

    /// Pings one such member, and accuses it to a live one. That peer either confirms the failure,
    /// or reaches the member, which then refutes. An equal member list proves nothing, because the
    /// peer may have given up the member too.
    pub(super) fn check_unconfirmed(&mut self) {
        let unconfirmed = Vec::from_iter(unconfirmed(&self.swim.table));
        if unconfirmed.is_empty() {
            return;
        }
        let slot = self.gossip.choose(&unconfirmed);
        self.search(slot);

        let is_lasting =
            self.env.now.mono.since(self.swim.table.since(slot)) >= self.timeouts().min;
        let is_sure = self.swim.recheck.unsure_until <= self.env.now.mono;
        if is_lasting && is_sure && !self.swim.table.live().is_empty() {
            let peer = self.gossip.choose(self.swim.table.live());
            let accusers = self.own_case_against(slot);
            let start = self.env.begin();
            let table = &self.swim.table;
            put_accusation(
                &mut self.env.out.bytes,
                table.id(slot),
                table.incarnation(slot),
                &accusers,
            );

            let to = table.addr(peer);
            self.gossip().count_since(BytesFor::Probe, start);
            self.gossip().send_bare(start, to);
        }
    }

    /// The accusation of a member that this node has given up.
    pub(super) fn own_case_against(&self, slot: Slot) -> Accusers {
        let member = self.swim.table.id(slot);
        let incarnation = self.swim.table.incarnation(slot);
        let case = self.swim.judge.case_at(slot, incarnation);
        let known = case.map(|case| case.accusers.clone());
        known.unwrap_or_else(|| self.own_accusation(member, incarnation, Cause::Silence))
    }
}

fn unconfirmed(table: &Table) -> impl Iterator<Item = Slot> + '_ {
    let lost = if table.has_unconfirmed() { table.lost() } else { &[] };
    lost.iter().copied().filter(|&slot| table.is_unconfirmed(slot))
}
