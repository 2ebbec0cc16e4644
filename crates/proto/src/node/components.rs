//! Creates the contexts of the components, runs their timers and delivers their notices.

use super::aggregates::AggregatesCx;
use super::env::Phase;
use super::gossip::GossipCx;
use super::lifecycle::LifecycleCx;
use super::majority::MajorityCx;
use super::receipts::ReceiptsCx;
use super::replica::ReplicaCx;
use super::signed::{Signed, SignedCx};
use super::swim::{MemberNotice, SwimCx};
use super::{Node, housekeeping_interval};
use crate::base::time::Time;
use crate::signed::collection::Collection;

impl Node {
    pub(super) fn gossip(&mut self) -> GossipCx<'_> {
        self.swim.gossip(&mut self.env, &mut self.gossip, &self.replica)
    }

    pub(super) fn swim(&mut self) -> SwimCx<'_> {
        let Node { env, gossip, swim, majority, replica, .. } = self;
        SwimCx { env, gossip, swim, counted: majority, state: replica }
    }

    pub(super) fn majority(&mut self) -> MajorityCx<'_> {
        let Node { env, gossip, swim, majority, replica, .. } = self;
        MajorityCx { env, gossip, swim, majority, state: replica }
    }

    pub(super) fn replica(&mut self) -> ReplicaCx<'_> {
        let Node { env, gossip, swim, majority, replica, .. } = self;
        ReplicaCx { env, gossip, swim, majority, replica }
    }

    pub(super) fn signed(&mut self) -> Option<SignedCx<'_>> {
        self.documents(Collection::SignedState)
    }

    pub(super) fn documents(&mut self, collection: Collection) -> Option<SignedCx<'_>> {
        let Node { env, gossip, swim, majority, replica, signed, member_keys, .. } = self;
        let signed = match collection {
            Collection::SignedState => signed.as_mut()?,
            Collection::MemberKeys => member_keys.as_mut()?,
        };
        Some(SignedCx { env, gossip, swim, majority, replica, signed })
    }

    pub(super) fn has_documents(&self) -> bool {
        self.signed.is_some() || self.member_keys.is_some()
    }

    /// Runs this for each collection that the node holds.
    pub(super) fn with_documents(&mut self, run: impl Fn(&mut SignedCx<'_>)) {
        self.with_signed(&run);
        if let Some(mut keys) = self.documents(Collection::MemberKeys) {
            run(&mut keys);
        }
    }

    pub(super) fn with_signed(&mut self, run: impl FnOnce(&mut SignedCx<'_>)) {
        if let Some(mut signed) = self.signed() {
            run(&mut signed);
        }
    }

    pub(super) fn receipts(&mut self) -> ReceiptsCx<'_> {
        let Node { env, gossip, swim, replica, receipts, .. } = self;
        ReceiptsCx { env, gossip, swim, replica, receipts }
    }

    pub(super) fn aggregates(&mut self) -> AggregatesCx<'_> {
        let Node { env, gossip, swim, replica, aggregates, .. } = self;
        AggregatesCx { env, gossip, swim, replica, aggregates }
    }

    pub(super) fn lifecycle(&mut self) -> LifecycleCx<'_> {
        let Node { env, gossip, swim, majority, replica, receipts, lifecycle, .. } = self;
        LifecycleCx { env, gossip, swim, majority, replica, receipts, lifecycle }
    }

    /// Whether a timer is due or a component may have to react to a change of the state. Updates
    /// the deadline on the way. Most packets leave nothing to do.
    pub(super) fn has_work(&mut self) -> bool {
        let now = self.env.now.mono;
        if self.deadline <= now || self.env.phase != Phase::Running {
            return true;
        }
        self.deadline = self.compute_deadline();
        self.deadline <= now
            || self.lifecycle.follows_state()
            || !self.receipts.is_idle()
            || self.replica.follows_state(&self.env.config, now)
    }

    pub(super) fn compute_deadline(&self) -> Time {
        match self.env.phase {
            Phase::Starting => self.replica.next_disk_retry(),
            Phase::Left => Time::NEVER,
            Phase::Running | Phase::Leaving => {
                let of_documents = |documents: Option<&Signed>| {
                    documents.map_or(Time::NEVER, Signed::next_deadline).max(self.env.now.mono)
                };
                (self.swim.next_deadline())
                    .min(self.majority.next_deadline())
                    .min(self.lifecycle.next_deadline())
                    .min(self.replica.next_deadline())
                    .min(self.receipts.next_deadline())
                    .min(self.aggregates.next_deadline())
                    .min(of_documents(self.signed.as_deref()))
                    .min(of_documents(self.member_keys.as_deref()))
                    .min(self.housekeeping)
                    .min(self.gossip.next_deadline())
            }
        }
    }

    /// Gossip comes last, so that it sends what the others have just produced.
    pub(super) fn run_timers(&mut self) {
        let now = self.env.now.mono;
        match self.env.phase {
            Phase::Starting => return self.replica().retry_disk(),
            Phase::Left => {
                self.majority().run_ownership();
                self.replica().cancel_emits();
                return self.replica().cancel_readers();
            }
            Phase::Running | Phase::Leaving => {}
        }
        if self.swim.next_deadline() <= now {
            self.swim().run_timers();
            self.deliver_notices();
        }
        self.lifecycle().run_timers();
        // Otherwise the verdict that isolates this node would complete a receipt.
        self.swim.follow_silences(&self.env);
        self.receipts().run_timers();
        self.replica().run_timers();
        self.aggregates().run_timers();
        if self.housekeeping <= now {
            self.housekeeping = now + housekeeping_interval(&self.env.config);
            self.gossip.keep_house(now);
            self.swim().keep_house();
            self.replica().keep_house();
            self.transfers.drop_abandoned(now);
            self.lifecycle().remove_unmet();
            self.signed.iter_mut().for_each(|signed| signed.keep_house());
            self.deliver_notices();
        }
        if self.has_documents() {
            self.deliver_notices();
            self.with_documents(|documents| documents.run_timers());
            self.deliver_notices();
        }
        // It follows all that can fail a member, so that no caller sees the failure beside a `yes`.
        self.deliver_notices();
        if self.majority.next_deadline() <= now || self.env.phase == Phase::Left {
            self.majority().run_timers();
            self.deliver_notices();
        }
        self.gossip().run_tree();
        if self.gossip.is_round_due(now) {
            self.replica().run_gossip_round();
        }
    }

    /// Delivers the notices of `swim` and `replica` to the components above them.
    #[inline]
    pub(super) fn deliver_notices(&mut self) {
        if self.replica.has_notices() || self.swim.has_notices() {
            self.deliver_pending_notices();
        }
        if let Some(keys) = &mut self.member_keys {
            keys.on_cluster(self.swim.is_synced());
        }
        if let Some(signed) = &mut self.signed {
            signed.on_cluster(self.swim.is_synced());
            if self.replica.take_shadowed_change() {
                signed.mirror_soon(self.env.now.mono);
            }
        }
    }

    #[inline(never)] // keeps the check above small: it runs after every frame
    fn deliver_pending_notices(&mut self) {
        for (peer, in_sync) in self.replica.take_notices() {
            self.swim.on_state_synced();
            self.lifecycle().on_state_received(peer, in_sync);
        }
        for notice in self.swim.take_notices() {
            if self.signed.is_some() {
                self.notify_signed(&notice);
            }
            self.majority().on_notice(&notice);
            match notice {
                MemberNotice::Added(slot) => self.receipts.on_member_added(slot),
                MemberNotice::MayWrite(id) => self.replica().restore_writer(id),
                MemberNotice::Failed(facts) => self.replica().on_member_failed(&facts),
                MemberNotice::Down(id) => self.aggregates.on_member_down(id),
                MemberNotice::Removed(id) => self.replica.on_member_removed(id),
                MemberNotice::Warns
                | MemberNotice::Stands(..)
                | MemberNotice::Replaced(_)
                | MemberNotice::Released(_)
                | MemberNotice::Announced(_)
                | MemberNotice::OwnStanding => {}
                MemberNotice::NameLost(holder) => self.lifecycle().leave_after_conflict(holder),
            }
        }
    }

    fn notify_signed(&mut self, notice: &MemberNotice) {
        let table = self.swim.table();
        let gone = match *notice {
            MemberNotice::Added(slot) if table.in_use(slot) => table.id(slot),
            MemberNotice::Down(id) => id,
            // Its services may have no author any more.
            MemberNotice::Removed(_) => {
                return self.signed.iter_mut().for_each(|signed| signed.doubt_from(0));
            }
            MemberNotice::MayWrite(_) | MemberNotice::Warns => {
                // The member may be in `warn`, and lack what only signed state has.
                let now = self.env.now.mono;
                return self.signed.iter_mut().for_each(|signed| signed.mirror_soon(now));
            }
            _ => return,
        };
        self.swim().apply_removal(gone);
    }
}
