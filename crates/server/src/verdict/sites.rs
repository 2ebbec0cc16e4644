//! The problems of gateways and other sites.

use super::facts::Sites;
use super::words::{expiry, listed, problem, renewal};
use crate::api::verdict::Level::{Critical, Warning};
use crate::api::verdict::Problem;

pub(super) fn problems(sites: &Sites) -> impl Iterator<Item = Option<Problem>> {
    [conflict(sites)]
        .into_iter()
        .chain(gateway(sites))
        .chain(other_sites(sites))
        .chain(reading(sites))
}

fn conflict(Sites { health, name, .. }: &Sites) -> Option<Problem> {
    let (level, what, cost, next) = match health.strangers.first() {
        _ if health.is_namesake => (
            Critical,
            format!("another cluster holds the name of this site, {name}"),
            "other sites send this cluster no requests",
            format!(
                "give this cluster another `datacenter`. If it replaces the other one, stop that \
                 one's gateways and run `tidings sites remove {name}` on a gateway"
            ),
        ),
        Some((gateway, other)) => (
            Warning,
            format!("this agent is in the site {name}, but its gateway {gateway} is in {other}"),
            "it reaches no other site through that gateway",
            "give all agents of this cluster the same `datacenter`, and restart them".to_owned(),
        ),
        None if health.namesakes.is_empty() => return None,
        None => (
            Warning,
            format!("a second cluster uses the name of a site: {}", listed(&health.namesakes)),
            "each site asks only the one that it has known first, even while that is down",
            "give it another `datacenter`. If it replaces the first one, run `tidings sites remove \
             NAME` here"
                .to_owned(),
        ),
    };
    Some(problem("site_conflict", level, &what, cost, &next))
}

fn gateway(sites: &Sites) -> [Option<Problem>; 4] {
    let idle = sites.health.obstacle.as_ref().filter(|_| !sites.is_starting).map(|why| {
        let what = format!("this gateway does not serve: {why}");
        let cost = "requests between sites fail, unless another gateway of this site serves";
        let next = "check `wan_join`, `wan_keyring`, `wan_certificate` and the way to the other \
            members. If its part in the pool has ended, restart it";
        problem("gateway_not_serving", Warning, &what, cost, next)
    });
    let ending = sites.certificate_left.map(|left| {
        let what = format!("the certificate of this gateway for the pool {}", expiry(left));
        let cost = "without one, other gateways refuse it";
        let next = renewal("replace `wan_certificate`, and run `tidings reload`");
        problem("gateway_certificate", Warning, &what, cost, &next)
    });
    let unknown = (sites.lacks_policy && !sites.is_starting).then(|| {
        let what = "this gateway cannot tell what the policy `wan-access` allows";
        let cost = "it refuses the requests of other sites";
        let next = "make sure that `tidings acl policy list` shows one policy of that name, and \
            that this agent can read all policies";
        problem("wan_policy_unknown", Warning, what, cost, next)
    });
    let doubts = sites.health.doubts;
    let doubting = (doubts > 0 && !sites.is_starting).then(|| {
        let what = format!("this gateway may be cut off from {doubts} of the members of its site");
        let cost =
            "unless another gateway reaches them, other sites get old lists of their services";
        let next = "check the network between this host and the failed members. If they are gone \
            for good, run `tidings force-leave --failed`";
        problem("gateway_in_doubt", Warning, &what, cost, next)
    });
    [idle, doubting, ending, unknown]
}

fn other_sites(sites: &Sites) -> [Option<Problem>; 3] {
    let unmet = (sites.expects_others && sites.health.is_alone).then(|| {
        let what = "this gateway has never reached another site through `wan_join`";
        let cost = "requests for other sites fail, and DNS denies their names";
        let next = "start the gateways of the other site, check the addresses in `wan_join`, and \
            open their port (7947 by default) for UDP and TCP";
        problem("site_never_reached", Warning, what, cost, next)
    });

    let closed = (sites.is_policy_missing && !sites.health.is_alone).then(|| {
        let what = "this site has ACLs, but no policy `wan-access`";
        let cost = "other sites find none of its services, and prepared queries skip it";
        let next = "run `tidings acl policy create wan-access --rules FILE`, with read on the nodes \
            and services that other sites may see. Without rules, it keeps them out on purpose";
        problem("wan_policy_missing", Warning, what, cost, next)
    });

    let busy = sites.is_busy.then(|| {
        let what = "too many requests of other sites wait at this gateway";
        let next =
            "add a gateway, or let the other sites keep the keys that they watch with `wan_keep`";
        problem("gateway_busy", Warning, what, "further requests get 503", next)
    });
    [unmet, closed, busy]
}

fn reading(Sites { health, is_starting, .. }: &Sites) -> [Option<Problem>; 4] {
    const COST: &str = "requests for it fail, and DNS and reads with `stale` get old answers";
    let cut_off = health.cut_off.as_ref().map(|why| {
        let what = format!("this agent reaches no gateway of its site: {why}");
        let cost = "requests for other sites fail, and DNS and reads with `stale` get old answers";
        let next = "start a gateway, or run `tidings status` on one that runs. To give up all other \
            sites, remove them there with `tidings sites remove NAME` once it is cut off from them";
        problem("gateways_lost", Warning, &what, cost, next)
    });
    let unreachable = health.unreachable.first_key_value().map(|(site, why)| {
        let what = match health.unreachable.len() {
            1 => format!("the site {site} does not answer: {why}"),
            _ => {
                let names = Vec::from_iter(health.unreachable.keys().cloned());
                format!("the sites {} do not answer", listed(&names))
            }
        };
        let next = "run `tidings sites`, and check those gateways and the way to them. If a site \
            is gone for good, run `tidings sites remove NAME` on a gateway";
        problem("site_unreachable", Warning, &what, COST, next)
    });
    let kept = health.kept.first().filter(|_| !is_starting).map(|why| {
        let what = format!("a prefix of `wan_keep` is not up to date: {why}");
        let cost = "during a cut, reads of it may get old keys or none";
        let next = "if its site is unreachable, run `tidings sites`. Otherwise check that site's \
            `wan_access` and its policy `wan-access`, and the disk of this gateway";
        problem("kept_prefix_behind", Warning, &what, cost, next)
    });
    let too_large = health.too_large.as_ref().map(|why| {
        let what = format!("a copy of another site exceeds a limit: {why}");
        let next = "split that service or prefix, or read fewer of them through this agent";
        problem("site_copy_too_large", Warning, &what, COST, next)
    });
    [cut_off, unreachable, kept, too_large]
}
