//! Decides from this node's own verdicts whether its side of a cut continues.
//!
//! This serves the policies other than `keep-majority`, and that one while there is no roll. A side
//! takes over after nothing has changed for the stable time. A side that must give up does so after
//! half of that time, counted from its first verdict.

use super::keeper::{RollKeeper, Upkeep};
use super::ownership::Decision;
use super::tenure::{MEMBERS_ASSUMED, stable_time};
use crate::base::time::Time;
use crate::config::SplitPolicy;
use crate::flow;
use crate::io::{MemberChange, Ownership};
use crate::membership::split::{Voter, may_continue};
use crate::membership::table::{ME, Slot, Table};
use crate::node::env::Env;
use crate::node::swim::Swim;

#[derive(Debug, Default)]
pub(super) struct OwnSide {
    /// The last time that any member came, changed or went.
    changed: Time,
    split: Option<OpenSplit>,
    /// Until then, a lost member may still own.
    take_over_at: Time,
    unlisted: UnlistedOwners,
}

/// The losses since this side last continued.
#[derive(Clone, Copy, Debug)]
struct OpenSplit {
    first_verdict: Time,
    /// The earliest wall-clock time at which it can have begun.
    began_ms: u64,
}

/// Whether members may own that this node does not list as failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum UnlistedOwners {
    #[default]
    None,
    /// This node has lacked a majority, and its wait has not begun yet.
    OnLargerSide,
    UntilTakeOver,
}

/// The tag, and its value, by which a member shows that it holds the lease of
/// [`SplitPolicy::Lease`].
const LEASE_TAG: (&str, &str) = ("split-lease", "held");

impl OwnSide {
    pub(super) fn on_change(
        &mut self,
        change: MemberChange,
        owning: Ownership,
        swim: &Swim,
        env: &Env,
    ) {
        let is_waiting = self.take_over_at > env.now.mono && owning != Ownership::Yes;
        match change {
            MemberChange::Refute | MemberChange::Suspect => return,
            // A change of facts only matters to the lease policy.
            MemberChange::Update if env.config.split_policy != SplitPolicy::Lease => return,
            MemberChange::Failed => self.postpone_take_over(swim, env),
            // A short retention must not end the wait for a lost member.
            MemberChange::Reap if is_waiting && self.unlisted == UnlistedOwners::None => {
                self.unlisted = UnlistedOwners::UntilTakeOver;
            }
            _ => {}
        }
        self.changed = env.now.mono;
    }

    pub(super) fn decide(
        &mut self,
        before: Ownership,
        keeper: &mut RollKeeper,
        swim: &Swim,
        env: &Env,
    ) -> Decision {
        let now = env.now.mono;
        let table = swim.table();
        let is_open = |&slot: &Slot| !keeper.written_off.contains(&table.id(slot).short());
        let open = Vec::from_iter(table.lost().iter().copied().filter(is_open));
        self.split = (!open.is_empty()).then(|| self.split.unwrap_or_else(|| begin(table, env)));

        if swim.absent().count() > table.lost().len() && !keeper.is_majority(swim) {
            // After a restart, members that only the disk knows may be running on another side.
            self.note_outnumbered(env);
            return (Ownership::Undecided, now + env.config.probe_period);
        }
        if table.lost().is_empty() {
            return self.decide_without_losses(swim, env);
        }

        let stable = stable_time(env.config.probe_period, table.size() + open.len());
        let give_up_at = self.split.map_or(now, |split| split.first_verdict + stable / 2);
        let take_over_at = self.changed + stable;
        if now < give_up_at {
            (Ownership::Undecided, give_up_at)
        } else if !self.continues(&open, keeper, table, env) {
            self.note_outnumbered(env);
            (Ownership::No, Time::NEVER)
        } else if now < take_over_at && (before != Ownership::Yes || !open.is_empty()) {
            (Ownership::Undecided, take_over_at)
        } else if !open.is_empty()
            && !self.continues(&with_suspects(&open, table), keeper, table, env)
        {
            // The verdicts of a small side can be further apart than the stable time.
            (Ownership::Undecided, now + env.config.probe_period)
        } else {
            // Otherwise the next crash would be added to these, as if all were one cut.
            open.iter().for_each(|&slot| keeper.write_off(table.id(slot).short(), now));
            self.unlisted = UnlistedOwners::None;
            (Ownership::Yes, Time::NEVER)
        }
    }

    /// Nobody is listed as failed. That does not end a wait, because the lost members may only
    /// have been removed or forgotten.
    fn decide_without_losses(&mut self, swim: &Swim, env: &Env) -> Decision {
        if self.unlisted == UnlistedOwners::OnLargerSide {
            self.unlisted = UnlistedOwners::UntilTakeOver;
            self.postpone_take_over(swim, env);
        }
        if self.unlisted == UnlistedOwners::UntilTakeOver && env.now.mono < self.take_over_at {
            return (Ownership::Undecided, self.take_over_at);
        }

        self.unlisted = UnlistedOwners::None;
        (Ownership::Yes, Time::NEVER)
    }

    fn continues(&self, open: &[Slot], keeper: &RollKeeper, table: &Table, env: &Env) -> bool {
        // Others may have continued without a member before this node has joined or returned.
        let roll_tells = keeper.upkeep == Upkeep::ByOwners && keeper.is_kept_by_owners();
        let may_run =
            |slot: &&Slot| !roll_tells || keeper.roll().contains(table.id(**slot).short());
        let mut lost = Vec::from_iter(open.iter().filter(may_run).map(|&slot| voter(table, slot)));
        let is_counted_as_lost = |slot: &Slot| table.is_suspect(*slot) && open.contains(slot);
        let live = table.live().iter().filter(|slot| !is_counted_as_lost(slot)).chain([&ME]);
        let mut here = Vec::from_iter(live.map(|&slot| voter(table, slot)));

        // Each side could admit any number of members, but only one can hold the lease.
        let policy = env.config.split_policy;
        if let Some(split) = self.split.filter(|_| policy != SplitPolicy::Lease && !lost.is_empty())
        {
            here.retain(|voter| voter.accepted.wall_ms() <= split.began_ms);
            lost.retain(|voter| voter.accepted.wall_ms() <= split.began_ms);
        }
        may_continue(policy, env.config.split_quorum, &here, &lost)
    }

    fn note_outnumbered(&mut self, env: &Env) {
        if env.config.split_policy == SplitPolicy::KeepMajority {
            self.unlisted = UnlistedOwners::OnLargerSide;
        }
    }

    fn postpone_take_over(&mut self, swim: &Swim, env: &Env) {
        let members = swim.table().size().max(MEMBERS_ASSUMED);
        let at = env.now.mono + stable_time(env.config.probe_period, members);
        self.take_over_at = self.take_over_at.max(at);
    }
}

fn begin(table: &Table, env: &Env) -> OpenSplit {
    let time_to_verdict = flow::suspicion_min(&env.config, table.size());
    let began_ms = env.now.wall_ms.saturating_sub(time_to_verdict.as_millis() as u64);
    OpenSplit { first_verdict: env.now.mono, began_ms }
}

fn with_suspects(lost: &[Slot], table: &Table) -> Vec<Slot> {
    let suspects = table.live().iter().filter(|&&slot| table.is_suspect(slot));
    lost.iter().chain(suspects).copied().collect()
}

fn voter(table: &Table, slot: Slot) -> Voter {
    let facts = table.facts(slot);
    let holds_lease = facts.tags.get(LEASE_TAG.0).is_some_and(|value| **value == *LEASE_TAG.1);
    Voter { accepted: facts.accepted, id: facts.id, holds_lease }
}
