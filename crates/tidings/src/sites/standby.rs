//! Tries the routes that no client uses. Otherwise a missing link would show only on the day that it is
//! needed, because gossip finds its way around one.
//!
//! A route in use costs several times as much as the gossip of the pool. So a gateway opens one only if
//! it has not heard from that site directly, and once in a while, because TCP alone may be blocked.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::View;
use tokio::time::{Instant, sleep};

use super::pool::{Pool, is_of};
use super::route::Lease;
use crate::members::Member;

const LOOK_PERIOD: Duration = Duration::from_secs(1);
const TRIAL_PERIOD: Duration = Duration::from_secs(600);

/// Runs until it is dropped.
pub(super) async fn keep_trying(pool: &Pool) {
    let mut reached = BTreeMap::<String, Instant>::new();
    let mut trials = BTreeMap::<String, Lease>::new();

    loop {
        sleep(LOOK_PERIOD).await;
        for (site, _) in trials.extract_if(.., |_, lease| lease.is_up()) {
            reached.insert(site, Instant::now());
        }

        let mut sites = pool.standing.read(|standing| standing.records.bound.clone());
        sites.remove(&pool.site.to_ascii_lowercase());
        reached.retain(|site, _| sites.contains_key(site));
        trials.retain(|site, _| sites.contains_key(site));

        let ages = Vec::from_iter(
            sites.into_keys().map(|site| (reached.get(&site).map(Instant::elapsed), site)),
        );
        let due = pool.node.query(|view, _| {
            let members = Vec::from_iter(view.members());
            let due = ages
                .into_iter()
                .filter(|(age, site)| age.is_none_or(|age| is_due(view, &members, site, age)));
            Vec::from_iter(due.map(|(_, site)| site))
        });

        // A gateway that has ended or does not serve gets no lease, and its health says why.
        for site in due.await.unwrap_or_default() {
            if let Ok(lease) = pool.lease(&site) {
                trials.insert(site, lease.without_lingering());
            }
        }
    }
}

/// `age` is the time since the last trial.
fn is_due(view: &View<'_>, members: &[Member], site: &str, age: Duration) -> bool {
    let gateways = Vec::from_iter(members.iter().filter(|member| is_of(member, site)));
    let heard = gateways.iter().filter_map(|gateway| view.contact(gateway.id)?.last_heard).max();
    let silence = heard.map_or(age, |at| view.now().mono.since(at).min(age));

    // In this time, the probes of this gateway reach one of them on average.
    let turns = view.alive().div_ceil(gateways.len().max(1)) as u32;
    age >= TRIAL_PERIOD || silence > view.config().probe_period * (turns + 1)
}
