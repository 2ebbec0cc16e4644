//! Says whether this node is on the side of a network partition that matters: the one with the Raft
//! leader, or with most of its seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::Status;
use crate::node::View;

/// The contact of this node with the Raft leader, or with most of its seeds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Witness {
    /// When the last request began that got an answer.
    pub answered_at: Option<Time>,
    /// When the witness was last out of reach.
    pub missed_at: Option<Time>,
}

/// Only answers count, because a node whose own packets are dropped still hears its seeds.
#[derive(Debug, Default)]
pub struct SeedAnswers {
    /// When the last probe was sent that each has answered.
    probed_at: BTreeMap<SocketAddr, Time>,
    missed_at: Option<Time>,
}

/// The other seeds that nobody suspects, and how many of them make a majority of all seeds.
struct ReachableSeeds {
    others: BTreeSet<SocketAddr>,
    needed: usize,
}

/// The seed whose answer is oldest, unless too few are left for a majority. In a large cluster, the
/// regular probes would take minutes to reach the seeds.
pub fn seed_to_probe(view: &View<'_>) -> Option<NodeId> {
    let seeds = ReachableSeeds::of(view)?;
    let members = view.members().filter(|it| it.status == Status::Alive);
    let answered_at =
        |seed: &NodeId| view.measurements().filter(|it| it.member == *seed).map(|it| it.at).max();
    members.filter(|it| seeds.others.contains(&it.addr)).map(|it| it.id).min_by_key(answered_at)
}

impl Witness {
    /// Whether it has answered since this verdict.
    ///
    /// When a partition heals, the witness may be back before the other hosts are. If its first
    /// answer counted, proxies would drop their backends at that moment.
    pub(super) fn confirms(self, verdict: Time, healing: Duration) -> bool {
        let healed_at = self.missed_at.map(|at| at + healing);
        self.answered_at >= healed_at.max(Some(verdict))
    }
}

impl SeedAnswers {
    pub fn review(&mut self, view: &View<'_>) -> Witness {
        let Some(seeds) = ReachableSeeds::of(view) else {
            self.missed_at = Some(view.now().mono);
            return Witness { answered_at: None, missed_at: self.missed_at };
        };

        for answer in view.measurements() {
            let sent = answer.at - Duration::from_micros(answer.micros.into());
            self.probed_at.extend(view.facts(answer.member).map(|facts| (facts.addr, sent)));
        }
        self.probed_at.retain(|addr, _| seeds.others.contains(addr));

        let mut times = Vec::from_iter(self.probed_at.values().copied());
        times.sort_unstable();
        let answered_at = times.into_iter().nth_back(seeds.needed - 1);
        Witness { answered_at, missed_at: self.missed_at }
    }
}

impl ReachableSeeds {
    /// `None` if they are too few.
    fn of(view: &View<'_>) -> Option<ReachableSeeds> {
        let all = BTreeSet::from_iter(view.seeds());
        let own = view.me().addr;

        // A sole seed is the evidence of every member that reaches it, so it has the same once one
        // answers. Alone, it would vouch for itself against all others.
        let counts = |addr: &SocketAddr| all.contains(addr) || all.iter().eq([&own]);
        let mut others = BTreeSet::from_iter(view.unsuspected_addresses().filter(counts));
        let is_seed = others.remove(&own);
        let needed = (all.len() / 2 + usize::from(!is_seed)).max(1);
        (others.len() >= needed).then_some(ReachableSeeds { others, needed })
    }
}
