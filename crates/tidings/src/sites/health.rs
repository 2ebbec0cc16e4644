//! What is wrong with the sites, as far as a node knows without asking anybody.

use std::collections::BTreeMap;
use std::time::Duration;

use super::error::Fault;
use super::state::State;
use crate::members::Status;

/// This exists for the agent, so any release may change it.
#[derive(Clone, Debug, Default)]
pub struct SiteHealth {
    /// The gateways of this cluster that give it another name, with that name.
    pub strangers: Vec<(String, String)>,
    /// This node is a gateway, and another cluster holds the name of its site.
    pub is_namesake: bool,
    /// The live gateways of any cluster that has the name of another one.
    pub namesakes: Vec<String>,
    /// This node is a gateway that has never met another site.
    pub is_alone: bool,
    /// Why this gateway does not serve.
    pub obstacle: Option<String>,
    /// How many members of its site this gateway misses, without knowing whether they have died.
    pub doubts: usize,
    /// Why this member reaches no gateway of its own site.
    pub cut_off: Option<String>,
    /// By the name of the site, why it does not answer.
    pub unreachable: BTreeMap<String, String>,
    /// Why copies exceed their limits.
    pub too_large: Option<String>,
    /// What keeps the kept prefixes from being up to date.
    pub kept: Vec<String>,
    /// By site, the age of its oldest kept prefix. `None` if one has no copy.
    pub kept_ages: BTreeMap<String, Option<Duration>>,
    /// How many copies this node holds.
    pub copies: usize,
    /// About their memory.
    pub copy_bytes: usize,
}

impl SiteHealth {
    pub(super) fn of(state: &State) -> SiteHealth {
        let (copies, copy_bytes) = state.copies.size();
        let strangers = state.strangers().into_iter().map(|it| (it.name, it.site)).collect();
        let kept = state.kept.get().map_or_else(Vec::new, |kept| kept.faults());
        let kept_ages = state.kept.get().map(|kept| kept.ages()).unwrap_or_default();
        let mut health =
            SiteHealth { strangers, kept, kept_ages, copies, copy_bytes, ..SiteHealth::default() };
        let faults = state.copies.faults();
        let too_large = faults.iter().find(|error| error.fault == Fault::TooLarge);
        let refused = state.copies.recent_refusal().or_else(|| state.exports.recent_refusal());
        health.too_large = too_large.or(refused.as_ref()).map(ToString::to_string);

        if let Some(pool) = state.pool() {
            health.obstacle = pool.standing.read(|it| it.obstacle.clone().or(it.rejection.clone()));
            health.doubts = state.sources.knowledge.get().map_or(0, |known| known.doubts());
            health.is_alone = pool.standing.read(|standing| {
                standing.records.bound.len() < 2 && standing.records.removed.is_empty()
            });
            health.namesakes = pool.namesakes();
            health.is_namesake = health.namesakes.iter().any(|name| name == pool.node.name());
            if health.obstacle.is_none() {
                health.unreachable = pool.unreachable();
            }
            return health;
        }
        let statuses = Vec::from_iter(state.roster.all().into_iter().map(|it| it.status));
        let is_gone = |status: &Status| matches!(status, Status::Failed | Status::Left);
        let is_needed = statuses.contains(&Status::Failed) || state.remembers_others();
        let have_failed = is_needed && statuses.iter().all(is_gone);
        let failed = have_failed.then(|| "all its gateways have failed or left".to_owned());
        health.cut_off = state.home.fault().or(failed);
        if health.cut_off.is_none() {
            let lost = faults.into_iter().filter(|error| error.fault == Fault::Unreachable);
            health.unreachable = lost.map(|error| (error.site, error.reason)).collect();
        }
        health
    }
}
