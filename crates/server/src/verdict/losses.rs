//! Separates the ordinary losses of autoscaled hosts from those that need an operator.

use std::collections::{BTreeMap, BTreeSet};

use tidings::NodeId;

/// A member that something else replaces when it dies.
pub struct Autoscaled<'a> {
    pub id: NodeId,
    /// The patterns of names that its issuer covers. Unlike the issuer, they outlast a rotation.
    pub group: Option<&'a [String]>,
    pub zone: Option<&'a str>,
    pub joined_ms: u64,
    pub fate: Fate,
    /// Its certificate allowed services and has expired, which takes them out of the catalog.
    pub has_lapsed_services: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Live,
    Left,
    Failed {
        at_ms: u64,
    },
    /// It has been missing since all members restarted, so nobody knows when it failed.
    FoundFailed,
}

/// A group that stays smaller for so long is taken to be meant that way.
const RECENT_MS: u64 = 3_600_000;
/// One host is never a mass or a zone, however small its group is.
const SEVERAL: usize = 2;

/// The failed hosts that are no problem. `live_zones` are those of all live members.
pub fn expected(
    hosts: &[Autoscaled<'_>],
    live_zones: &BTreeSet<&str>,
    now_ms: u64,
) -> BTreeSet<NodeId> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    let mut dead_zones = BTreeMap::<_, Vec<_>>::new();
    for host in hosts {
        groups.entry(host.group).or_default().push(host);
        if let Some(zone) = host.zone.filter(|zone| !live_zones.contains(zone))
            && host.recent_loss(now_ms).is_some()
        {
            dead_zones.entry(zone).or_default().push(host.id);
        }
    }

    let masses = groups.values().filter_map(|group| lost_third(group, now_ms));
    let grave = masses.chain(dead_zones.into_values()).filter(|lost| lost.len() >= SEVERAL);
    let mut grave = BTreeSet::from_iter(grave.flatten());

    // Otherwise the verdict would turn OK when the last dead instance of a service disappears.
    let extinct = groups.values().filter(|group| group.iter().all(|host| host.fate != Fate::Live));
    grave.extend(extinct.flatten().filter(|host| host.has_lapsed_services).map(|host| host.id));

    let failed =
        hosts.iter().filter(|host| matches!(host.fate, Fate::Failed { .. } | Fate::FoundFailed));
    failed.map(|host| host.id).filter(|id| !grave.contains(id)).collect()
}

/// The recent losses that no later host has made up for, if they are a third of the group.
fn lost_third(group: &[&Autoscaled<'_>], now_ms: u64) -> Option<Vec<NodeId>> {
    let losses = group.iter().filter_map(|host| Some((host.recent_loss(now_ms)?, host.id)));
    let mut missing = BTreeSet::from_iter(losses);

    // A replacement counts even if it has died since, because it is then a loss of its own.
    let mut joins = Vec::from_iter(group.iter().map(|host| host.joined_ms));
    joins.sort_unstable();
    for joined_ms in joins {
        if missing.first().is_some_and(|&(lost_ms, _)| lost_ms <= joined_ms) {
            missing.pop_first();
        }
    }

    let live = group.iter().filter(|host| host.fate == Fate::Live).count();
    (3 * missing.len() >= live + missing.len())
        .then(|| missing.into_iter().map(|(_, id)| id).collect())
}

impl Autoscaled<'_> {
    fn recent_loss(&self, now_ms: u64) -> Option<u64> {
        match self.fate {
            Fate::Failed { at_ms } if now_ms.saturating_sub(at_ms) < RECENT_MS => Some(at_ms),
            _ => None,
        }
    }
}
