//! All rate limits on single members, in one table. Nothing that exceeds a limit is lost: syncs deliver it.

use crate::base::time::Time;
use crate::config::Config;
use crate::dissemination::queue::Topic;
use crate::flow::buckets::{Allowance, Buckets};

/// What is limited for each member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    /// Requests of a member that this node serves. Examining many entries costs extra.
    Requests,
    /// Beyond those, its fetches of services that are too large for a packet.
    ServiceFetches,
    /// The fetches of keys that this node sends to one address. They stay below what a member serves.
    OwnFetches,
    /// New entries and events of a member that gossip delivers.
    Writes,
    /// The same for its services, which its keys must not hold up.
    ServiceWrites,
    /// Updates that this node sends along the tree. They stay below what its peers accept.
    OwnWrites,
    /// Forwarding a higher incarnation of a member, after a refutation or a change of tags.
    Incarnations,
    /// Broadcasting the return of a member that restarts again and again, by the hash of its name.
    FlappingReturns,
}

/// In the long run, a flapping member's return is broadcast once in this many probe periods.
const FLAPPING_PERIODS: f32 = 5.0;

impl Limit {
    pub(crate) fn of_writes(topic: Topic) -> Limit {
        if topic == Topic::Service { Limit::ServiceWrites } else { Limit::Writes }
    }

    /// The burst and the sustained rate.
    fn allowance(self, config: &Config) -> Allowance {
        let (capacity, per_second) = match self {
            // A sync of 13 GB stays within this.
            Limit::Requests | Limit::ServiceFetches => (1000.0, 200.0),
            Limit::OwnFetches => (800.0, 160.0),
            Limit::Writes | Limit::ServiceWrites => {
                (4.0 * config.peer_writes as f32, config.peer_writes as f32)
            }
            Limit::OwnWrites => (2.0 * config.peer_writes as f32, config.peer_writes as f32),
            Limit::Incarnations => (64.0, 1.0),
            Limit::FlappingReturns => {
                (4.0, 1.0 / (FLAPPING_PERIODS * config.probe_period.as_secs_f32()))
            }
        };
        Allowance { capacity, per_second }
    }
}

/// What members have used of their limits. A member is its slot in the table.
#[derive(Debug, Default)]
pub(crate) struct RateLimits([Buckets; 8]);

impl RateLimits {
    pub(crate) fn allows(&self, limit: Limit, member: u32, config: &Config, now: Time) -> bool {
        self.0[limit as usize].left(member, limit.allowance(config), now) >= 1.0
    }

    /// Takes this amount, even if less is left.
    pub(crate) fn take(
        &mut self,
        limit: Limit,
        member: u32,
        amount: f32,
        config: &Config,
        now: Time,
    ) {
        self.0[limit as usize].take(member, amount, limit.allowance(config), now);
    }

    /// Takes one if it is left, and returns whether it did.
    pub(crate) fn try_take(
        &mut self,
        limit: Limit,
        member: u32,
        config: &Config,
        now: Time,
    ) -> bool {
        self.0[limit as usize].try_take(member, 1.0, limit.allowance(config), now)
    }
}
